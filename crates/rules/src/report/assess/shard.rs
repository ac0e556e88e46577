//! The slots of a shard and of its Redis Cluster, and what is wrong with them or with its servers.

use super::differences::member_host;
use crate::decide::shards::{self, ReportedMove};
use primacy_core::state::findings::{Finding, FindingKind, Remedy};
use primacy_core::view::{Facts, ReplicationLogin, ShardClaim, ShardStatus};
use primacy_core::{
    CollectOrdered, Group, GroupName, MemberSpec, MoveDirection, MoveMethod, Slots, Transition,
};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A slot that stays open for this long has probably lost the client that moved it.
const ABANDONED_AFTER: Duration = Duration::from_mins(1);
const DELETION_SHOWN_FOR: Duration = Duration::from_hours(1);

/// The slots of one shard, and those of its Redis Cluster that no shard has.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShardAssessment {
    /// What the shard's primary has claimed last; none if no node has had an answer of that process.
    pub slots: Option<Slots>,
    /// The slots that it gives away or receives now.
    pub moves: Vec<MovingSlots>,
    /// The slots of the Redis Cluster of which clients cannot reach some keys, although their shard serves or there is none.
    pub unserved: Slots,
    /// The slots that belong to a server in no group.
    pub unmanaged: Slots,
}

/// Slots on their way to or from another shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MovingSlots {
    /// The slots.
    pub slots: Slots,
    /// Seen from the assessed shard.
    pub direction: MoveDirection,
    /// The shard at the other end of the move, if it is a group.
    pub peer: Option<GroupName>,
}

/// Nothing for a group that is no shard.
pub(super) fn assess(facts: &Facts<'_>, group: &Group) -> (Option<ShardAssessment>, Vec<Finding>) {
    let Some(cluster) = group.spec.shard().map(|shard| &shard.cluster) else { return (None, Vec::new()) };
    let Facts { state, view, .. } = *facts;
    let moves = shards::moves(group, view);
    let moving = |one: &ReportedMove<'_>| MovingSlots {
        slots: one.reported.slots.clone(),
        direction: one.direction,
        peer: state
            .shards_of(cluster)
            .find(|peer| shards::has_server(peer, view, one.peer_id))
            .map(|peer| peer.spec.name.clone()),
    };
    let (unserved, unmanaged) = unclaimed(facts, cluster);
    let broken = in_all_shards(facts, cluster, broken_slots);
    let assessment = ShardAssessment {
        slots: view.claims.get(&group.spec.name).map(|claim| shards::slots_left(group, view, claim)),
        moves: moves.iter().map(moving).collect(),
        unserved: unserved.union(&broken).union(&in_all_shards(facts, cluster, stranded_slots)),
        unmanaged,
    };
    let mut findings = slot_coverage_findings(facts, cluster, &assessment);
    findings.extend(
        shards::slots_move(group, view).then(|| moving_slots_finding(facts, cluster, group, &moves, &broken)),
    );
    findings.extend(group.spec.members.iter().flat_map(|member| member_findings(facts, group, member)));
    findings.extend(stranded_slots_finding(facts, cluster, group));
    findings.extend(deleted_keys_finding(facts, group));
    findings.extend(open_takeover_finding(facts, group));
    (Some(assessment), findings)
}

/// Why clients miss keys, for each shard that has or imports their slots. The first shard stands for all other slots.
pub(crate) fn unserved_by_shard(facts: &Facts<'_>) -> BTreeMap<GroupName, String> {
    let Facts { state, view, .. } = *facts;
    let clusters: BTreeSet<_> = view.claims.values().map(|claim| &claim.cluster).collect_ordered();
    let mut found = BTreeMap::new();
    for cluster in clusters {
        let unserved = [broken_slots, stranded_slots]
            .into_iter()
            .fold(unclaimed(facts, cluster).0, |all, of| all.union(&in_all_shards(facts, cluster, of)));
        if unserved.is_empty() {
            continue;
        }
        let names: Vec<_> = state.shards_of(cluster).map(|shard| &shard.spec.name).collect();
        let held = |name| view.claims.get(name).map(|it| it.status.slots.union(&it.status.imported()));
        let mut parts: Vec<_> =
            names.iter().map(|name| held(*name).unwrap_or_default().common(&unserved)).collect();
        let unowned = parts.iter().fold(unserved, |rest, part| rest.without(part));
        parts.iter_mut().take(1).for_each(|first| *first = first.union(&unowned));
        // The record outlasts the leader that has seen a deletion.
        let deleted = names.iter().filter_map(|name| deleted_keys(facts, name));
        let deleted = deleted.map(|words| format!("; {words}")).collect::<Vec<_>>().concat();
        for (name, part) in names.into_iter().zip(parts).filter(|(_, part)| !part.is_empty()) {
            found
                .insert(name.clone(), format!("clients cannot reach some keys of {}{deleted}", part.words()));
        }
    }
    found
}

fn in_all_shards(facts: &Facts<'_>, cluster: &GroupName, of: fn(&Facts<'_>, &Group) -> Slots) -> Slots {
    facts.state.shards_of(cluster).fold(Slots::default(), |all, shard| all.union(&of(facts, shard)))
}

/// The unserved slots and the unmanaged ones.
fn unclaimed(&Facts { state, view, now, .. }: &Facts<'_>, cluster: &GroupName) -> (Slots, Slots) {
    let claims: Vec<Option<&ShardClaim>> =
        state.shards_of(cluster).map(|shard| view.claims.get(&shard.spec.name)).collect();
    let known = || claims.iter().flatten().map(|claim| &claim.status);
    let rest = Slots::all().without(&known().flat_map(|status| status.slots.ranges()).collect());
    if rest.is_empty() {
        return Default::default();
    }
    // A shard that is down has its own outage, and may have got slots after its last claim.
    let down = state
        .shards_of(cluster)
        .filter(|shard| !view.serves(shard, now) && !shards::was_emptied(shard, view));
    let rest = rest.without(
        &down
            .flat_map(|shard| shards::last_answers(shard, view))
            .flat_map(|status| status.slots.ranges())
            .collect(),
    );
    // Other servers go on naming an owner that has dropped a slot. One without slots may only just have joined.
    let tables = known().filter(|status| !status.slots.is_empty());
    let owned = tables.fold(rest.clone(), |owned, status| owned.common(&status.assigned));
    // The two sides of a move do not answer at the same moment.
    if claims.iter().any(|claim| claim.is_none_or(ShardClaim::is_changing)) {
        return (rest.without(&owned), Slots::default());
    }
    let members = state.shards_of(cluster).flat_map(|shard| shards::last_answers(shard, view));
    let at_members: Slots = members
        .filter(|status| status.primary_id.is_none())
        .flat_map(|status| status.slots.ranges())
        .collect();
    let is_member = |id: &str| state.shards_of(cluster).any(|shard| shards::has_server(shard, view, id));
    let at_strangers = known().fold(Slots::default(), |all, status| {
        let members = status.owners.iter().filter(|owner| is_member(&owner.id));
        all.union(&status.assigned.without(&members.flat_map(|owner| owner.slots.ranges()).collect()))
    });
    let unmanaged = owned.common(&at_strangers).without(&at_members);
    (rest.without(&unmanaged), unmanaged)
}

/// The slots on their way to this shard for which clients are sent to the wrong server.
fn broken_slots(facts: &Facts<'_>, receiver: &Group) -> Slots {
    let broken = shards::broken_moves(receiver, facts.view);
    let broken: Slots = broken.iter().flat_map(|one| one.slots.ranges()).collect();
    // A giver may still name a move that has ended.
    facts.view.claims.get(&receiver.spec.name).map_or_default(|own| broken.without(&own.status.slots))
}

/// Each node searches at its own pace, so the report of any one counts.
fn stranded_slots(facts: &Facts<'_>, group: &Group) -> Slots {
    let seen = group
        .primary
        .iter()
        .flat_map(|primary| facts.view.current(&group.spec.name, &primary.member, facts.now));
    seen.filter_map(|(_, _, seen)| seen.status()?.condition.shard.as_deref())
        .flat_map(|status| status.stranded.ranges())
        .collect()
}

fn slot_coverage_findings(
    facts: &Facts<'_>,
    cluster: &GroupName,
    ShardAssessment { unserved, unmanaged, .. }: &ShardAssessment,
) -> Vec<Finding> {
    let unserved = (!unserved.is_empty()).then(|| {
        let detail = format!(
            "Some keys cannot be read or written: no shard of {cluster} serves all keys of {}",
            unserved.words()
        );
        Finding::new(FindingKind::SlotsUnserved, detail).remedy(fix(
            facts,
            cluster,
            "bring the keys of each slot to its owner",
        ))
    });
    let unmanaged = (!unmanaged.is_empty()).then(|| {
        let detail = format!(
            "No gate leads to {} of {cluster}, and no failover protects those keys. Their server is in no group",
            unmanaged.words()
        );
        Finding::new(FindingKind::SlotsUnmanaged, detail).remedy(Remedy::repair(
            "adopt its shard, as `primacy adopt --help` shows, or move the slots back",
        ))
    });
    unserved.into_iter().chain(unmanaged).collect()
}

fn moving_slots_finding(
    facts: &Facts<'_>,
    cluster: &GroupName,
    group: &Group,
    moves: &[ReportedMove<'_>],
    broken: &Slots,
) -> Finding {
    let limits = if shards::is_loss_unknown(group, facts.view) {
        "The shard does not switch over, and the loss of a failover is unknown"
    } else {
        "The shard does not switch over"
    };
    let slots = |is: &dyn Fn(&ReportedMove<'_>) -> bool| {
        let slots: Slots =
            moves.iter().filter(|one| is(one)).flat_map(|one| one.reported.slots.ranges()).collect();
        (!slots.is_empty()).then(|| slots.words())
    };
    if let Some(slots) = slots(&|one| one.reported.method == MoveMethod::UnsafeAtomic) {
        let detail = format!(
            "Keys can be lost: CLUSTER MIGRATION moves {slots}, and deletes the keys if its target lacks a standby for a moment"
        );
        let remedy =
            "send CLUSTER MIGRATION CANCEL ALL to both primaries, and move the slots with `primacy reshard`";
        return Finding::new(FindingKind::UnsafeMigration, detail).remedy(Remedy::repair(remedy));
    }
    let finish = || fix(facts, cluster, "unless a resharding still runs, finish the move");
    if let Some(slots) = slots(&|one| !one.reported.slots.common(broken).is_empty()) {
        let detail = format!(
            "Keys that have moved cannot be reached until the leader has opened the move of {slots} at both ends"
        );
        return Finding::new(FindingKind::SlotMoveAbandoned, detail).remedy(finish());
    }
    let interrupted: Slots = facts
        .state
        .shards_of(cluster)
        .filter_map(|shard| shard.promotion()?.slots.as_ref())
        .flat_map(|record| &record.moves)
        .flat_map(|one| one.slots.ranges())
        .collect();
    if let Some(slots) = slots(&|one| !one.reported.slots.common(&interrupted).is_empty()) {
        let detail =
            format!("{limits}. A change of primary has interrupted the move of {slots}, which stays open");
        return Finding::new(FindingKind::SlotMoveAbandoned, detail).remedy(finish());
    }
    if let Some(slots) = slots(&is_abandoned) {
        return Finding::new(
            FindingKind::SlotMoveAbandoned,
            format!("{limits}. The move of {slots} has not ended for over a minute"),
        )
        .remedy(finish());
    }
    let slots = slots(&|_| true).unwrap_or_else(|| "slots".to_owned());
    let detail = format!("{limits}. This lasts while a resharding moves {slots}");
    Finding::new(FindingKind::SlotsMoving, detail)
}

fn stranded_slots_finding(facts: &Facts<'_>, cluster: &GroupName, group: &Group) -> Option<Finding> {
    let (name, stranded) = (&group.primary_member()?.name, stranded_slots(facts, group));
    (!stranded.is_empty()).then(|| {
        let detail = format!(
            "Some keys may read as missing: {name} on {} has keys of {}, which it does not serve",
            member_host(group, name),
            stranded.words()
        );
        Finding::new(FindingKind::KeysStranded, detail).about(name).remedy(fix(
            facts,
            cluster,
            "send them to their owner",
        ))
    })
}

/// The leader takes such slots back, and then no answer shows the loss any more.
fn deleted_keys(&Facts { view, now, .. }: &Facts<'_>, name: &GroupName) -> Option<String> {
    let seized = view.claims.get(name)?.seized.as_ref().filter(|it| now.since(it.at) < DELETION_SHOWN_FOR)?;
    let (shard, member) = &seized.winner;
    let slots = seized.by.slots.words();
    Some(format!(
        "{member} of {shard} has won {slots} by gossip, so the primary of {name} has deleted any keys there"
    ))
}

fn deleted_keys_finding(facts: &Facts<'_>, group: &Group) -> Option<Finding> {
    let detail = format!("Keys are lost: {}", deleted_keys(facts, &group.spec.name)?);
    Some(Finding::new(FindingKind::KeysDeleted, detail).remedies([
        Remedy::repair("restore those keys from a backup, as `primacy restore --help` shows"),
        Remedy::repair("on Redis 7.0, read them from a standby that has not taken a full copy since, and write them again"),
    ]))
}

fn open_takeover_finding(&Facts { view, now, .. }: &Facts<'_>, group: &Group) -> Option<Finding> {
    let Transition { to, .. } = shards::open_takeover(group, view, now)?;
    let detail = format!(
        "If slots move before {to} is back, its return deletes their keys and those of the shard. \
         It may have taken over before a rollback"
    );
    Some(Finding::new(FindingKind::TakeoverOpen, detail).about(to).remedy(Remedy::repair(format!(
        "do not reshard until {to} is back, or delete its nodes.conf on {} before its start",
        member_host(group, to)
    ))))
}

fn is_abandoned(ReportedMove { claim, reported, .. }: &ReportedMove<'_>) -> bool {
    reported.method == MoveMethod::Keys && claim.unchanged_for() >= ABANDONED_AFTER
}

/// The command that ends open moves and sends stranded keys to their owner, or what must come before it.
fn fix(facts: &Facts<'_>, cluster: &GroupName, purpose: &str) -> Remedy {
    let Facts { state, view, now, .. } = *facts;
    if let Some(emptied) = state.shards_of(cluster).find(|shard| shards::was_emptied(shard, view)) {
        return Remedy::repair(format!(
            "save the data of the other members of {}, then fail over to the one that has the keys: gossip has taken the slots and the keys of its primary",
            emptied.spec.name
        ));
    }
    let mut with_slots = state.shards_of(cluster).filter(|shard| !shards::is_dissolved(shard, view));
    match with_slots.find(|shard| !view.serves(shard, now)) {
        Some(down) => Remedy::repair(format!(
            "first let {0} serve again, as `primacy status {0}` shows",
            down.spec.name
        )),
        None => Remedy::run(
            format!(
                "{purpose}, on the host of a node, with the password of the Redis user admin in that file"
            ),
            format!("reshard {cluster} --password-file admin.password"),
        ),
    }
}

fn migration_users_finding(member: &str, shard: &ShardStatus) -> Option<Finding> {
    let first = shard.migration_users.first()?;
    let detail = format!(
        "Keys could be lost: {member} lets {} run CLUSTER MIGRATION, which deletes the keys if its target is fenced",
        shard.migration_users.join(", ")
    );
    Some(Finding::new(FindingKind::MigrationAllowed, detail).remedy(Remedy::repair(format!(
        "send `ACL SETUSER {first} -cluster|migration` to each server of the shard, and add that rule to the user in their files"
    ))))
}

fn member_findings(
    &Facts { view, now, .. }: &Facts<'_>,
    group: &Group,
    MemberSpec { name, address, .. }: &MemberSpec,
) -> Vec<Finding> {
    let Some((_, status)) = view.answer(&group.spec.name, name, now) else { return Vec::new() };
    let Some(shard) = &status.condition.shard else { return Vec::new() };
    let host = &address.host;
    let wrong = |detail: String, lines: &str| {
        Finding::new(FindingKind::ClusterSetting, detail)
            .remedy(Remedy::repair(format!("give {name} {lines}, by CONFIG SET and in redis.conf on {host}")))
    };
    let lines: Vec<String> =
        shard.wrong_settings.iter().map(|one| format!("`{} {}`", one.name, one.wanted)).collect();
    let settings = (!lines.is_empty()).then(|| {
        let lines = lines.join(", ");
        wrong(
            format!("Redis may change roles by itself or stop healthy shards: {name} lacks {lines}"),
            &lines,
        )
    });
    // The leader replaces the login of a standby.
    let is_primary =
        group.transition.is_none() && group.primary.as_ref().is_some_and(|primary| primary.member == *name);
    let login = (is_primary && shard.login == ReplicationLogin::Foreign).then(|| {
        let detail = format!(
            "Gossip could have the data of the shard overwritten: the primary {name} has a login for replication"
        );
        wrong(detail, "the user for replication that `primacy redis-conf` prints")
    });
    let untested = shard.untested.then(|| {
        let detail = format!(
            "A failover may lose the last writes: {name} runs version {}, whose cluster bus is untested",
            status.version
        );
        Finding::new(FindingKind::UntestedVersion, detail).remedy(Remedy::repair(format!(
            "on {host}, run a version that deploy/manual/redis-cluster.md lists"
        )))
    });
    let cut_off = view
        .current(&group.spec.name, name, now)
        .filter(|(_, _, seen)| seen.status().is_some_and(|status| status.condition.bus_unreachable));
    let nodes: Vec<String> = cut_off.map(|(node, ..)| format!("n{node}")).collect();
    let bus = (!nodes.is_empty()).then(|| {
        let detail = format!(
            "A failover to {name} may lose the last writes: the cluster bus of {name} does not answer {}",
            nodes.join(", ")
        );
        Finding::new(FindingKind::BusUnreachable, detail).remedy(Remedy::repair(
            format!("open the port of the cluster bus on {host} to the nodes; with tls-cluster, give them a client certificate"),
        ))
    });
    // Not every node reads the users.
    let users = view.current(&group.spec.name, name, now).find_map(|(_, _, seen)| {
        migration_users_finding(name.as_str(), seen.status()?.condition.shard.as_deref()?)
    });
    [bus, settings, login, untested, users].into_iter().flatten().map(|finding| finding.about(name)).collect()
}
