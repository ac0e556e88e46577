//! The slots of a shard and of its Redis Cluster, and what is wrong with them or with its servers.

use super::differences::member_host;
use crate::decide::shards::{self, ReportedMove};
use crate::state::findings::{Finding, FindingKind, Remedy, shell_word};
use crate::view::{Facts, MoveDirection, MoveMethod, ReplicationLogin, ShardClaim, ShardStatus};
use crate::{Group, GroupName, Loss, MemberSpec, Phase, Slots, Transition};
use std::time::Duration;

/// A slot that stays open for this long has probably lost the client that moved it.
const ABANDONED_AFTER: Duration = Duration::from_mins(1);
/// Redis 8 hides stranded keys from the probes, so a warning follows each unknown loss. It ends after this time.
const STRANDED_SHOWN: Duration = Duration::from_hours(24);

/// The slots of one shard, and those of its Redis Cluster that no shard has.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShardAssessment {
    /// What the shard's primary has claimed last; none if no node has had an answer of that process.
    pub slots: Option<Slots>,
    /// The slots that it gives away or receives now.
    pub moves: Vec<MovingSlots>,
    /// The slots of the Redis Cluster that have no owner, or one that is fenced for good or unknown to their receiver.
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
    let assessment = ShardAssessment {
        slots: view.claims.get(&group.spec.name).map(|claim| shards::slots_left(group, view, claim)),
        moves: moves.iter().map(moving).collect(),
        unserved: unserved.union(&refused_by_receiver(facts, cluster)),
        unmanaged,
    };
    let mut findings = slot_coverage_findings(facts, cluster, &assessment);
    findings.extend(shards::slots_move(group, view).then(|| moving_slots_finding(facts, cluster, &moves)));
    findings.extend(group.spec.members.iter().flat_map(|member| member_findings(facts, group, member)));
    findings.extend(stranded_slots_finding(facts, cluster, group));
    findings.extend(transition_findings(facts, group));
    (Some(assessment), findings)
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
    let assigned: Slots = known().flat_map(|status| status.assigned.ranges()).collect();
    let unmanaged = owned.common(&assigned).without(&at_members);
    (rest.without(&unmanaged), unmanaged)
}

/// The last claims of all shards.
fn primaries<'a>(&Facts { state, view, .. }: &Facts<'a>, cluster: &GroupName) -> Vec<&'a ShardStatus> {
    state
        .shards_of(cluster)
        .filter_map(|shard| view.claims.get(&shard.spec.name))
        .map(|claim| &*claim.status)
        .collect()
}

/// Redis 7.0 learns no new owner of a slot that it imports, and then answers `CLUSTERDOWN` for the keys that it has got.
fn refused_by_receiver(facts: &Facts<'_>, cluster: &GroupName) -> Slots {
    primaries(facts, cluster)
        .into_iter()
        .fold(Slots::default(), |all, status| all.union(&status.imported().without(&status.assigned)))
}

fn slot_coverage_findings(
    facts: &Facts<'_>,
    cluster: &GroupName,
    ShardAssessment { unserved, unmanaged, .. }: &ShardAssessment,
) -> Vec<Finding> {
    let unserved = (!unserved.is_empty()).then(|| {
        let detail =
            format!("Some keys cannot be read or written: no shard of {cluster} serves {}", unserved.words());
        Finding::new(FindingKind::SlotsUnserved, detail).remedies(fix(
            facts,
            cluster,
            "give each slot to the shard that has its keys",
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

fn moving_slots_finding(facts: &Facts<'_>, cluster: &GroupName, moves: &[ReportedMove<'_>]) -> Finding {
    const LIMITS: &str = "Keys that move can be lost in a fault, the shard does not switch over, and the loss of a failover is unknown";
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
            "send CLUSTER MIGRATION CANCEL ALL to both primaries, and reshard with redis-cli --cluster";
        return Finding::new(FindingKind::UnsafeMigration, detail).remedy(Remedy::repair(remedy));
    }
    if let Some(slots) = slots(&|one| shards::has_lost_peer(facts.state, facts.view, one)) {
        let detail = format!(
            "Keys that have moved may read as missing: a change of primary has interrupted the move of {slots}"
        );
        return Finding::new(FindingKind::SlotMoveAbandoned, detail).remedies(fix(
            facts,
            cluster,
            "end the move",
        ));
    }
    if let Some(slots) = slots(&is_abandoned) {
        return Finding::new(
            FindingKind::SlotMoveAbandoned,
            format!("{LIMITS}. The move of {slots} has not ended for over a minute"),
        )
        .remedies(fix(facts, cluster, "unless a resharding still runs, finish the move"));
    }
    let slots = slots(&|_| true).unwrap_or_else(|| "slots".to_owned());
    let detail = format!("{LIMITS}. This lasts while a resharding moves {slots}");
    Finding::new(FindingKind::SlotsMoving, detail)
}

/// Each node searches at its own pace, so the report of any one counts.
fn stranded_slots_finding(facts: &Facts<'_>, cluster: &GroupName, group: &Group) -> Option<Finding> {
    let name = &group.primary_member()?.name;
    let stranded: Slots = facts
        .view
        .current(&group.spec.name, name, facts.now)
        .filter_map(|(_, _, seen)| seen.status()?.condition.shard.as_deref())
        .flat_map(|status| status.stranded.ranges())
        .collect();
    let slot = *stranded.ranges().next()?.start();
    let owner = primaries(facts, cluster).into_iter().find(|status| status.slots.contains(slot));
    let owner = owner.map_or("OWNER-ID", |status| status.id.as_str());
    let detail = format!(
        "Some keys read as missing: {name} has keys of {}, which it does not serve",
        stranded.words()
    );
    let receiver = format!("{name} on {}", member_host(group, name));
    Some(Finding::new(FindingKind::KeysStranded, detail).about(name).remedy(reopen(slot, owner, &receiver)))
}

fn reopen(slot: u16, owner_id: &str, receiver: &str) -> Remedy {
    Remedy::repair(format!(
        "send `CLUSTER SETSLOT {slot} IMPORTING {owner_id}` to {receiver}; then, while all shards serve, run redis-cli --cluster fix"
    ))
}

/// What must precede the stock repair of an open slot. Redis 8 hides the keys of a slot that it does not import, so the
/// repair would close the slot without them.
fn before_fix(facts: &Facts<'_>, cluster: &GroupName) -> Option<Remedy> {
    let all = primaries(facts, cluster);
    all.iter().find_map(|source| {
        let mut outgoing = source
            .moves
            .iter()
            .filter(|one| one.direction == MoveDirection::Out && one.method == MoveMethod::Keys);
        let one = outgoing.find(|one| {
            all.iter().all(|other| other.id != one.peer_id && other.imported().common(&one.slots).is_empty())
        })?;
        let peer =
            facts.state.shards_of(cluster).find(|peer| shards::has_server(peer, facts.view, &one.peer_id));
        let host =
            peer.and_then(Group::primary_member).map(|primary| format!(" on {}", primary.address.host));
        let peer = peer.map_or("the receiving shard", |peer| peer.spec.name.as_str());
        let slot = *one.slots.ranges().next()?.start();
        Some(reopen(slot, &source.id, &format!("the primary of {peer}{}", host.unwrap_or_default())))
    })
}

fn transition_findings(&Facts { view, now, wall, .. }: &Facts<'_>, group: &Group) -> Vec<Finding> {
    let open = shards::open_takeover(group, view, now).map(|Transition { to, .. }| {
        let detail = format!(
            "If slots move before {to} is back, its return deletes their keys and those of the shard. \
             It may have taken over before a rollback"
        );
        Finding::new(FindingKind::TakeoverOpen, detail).about(to).remedy(Remedy::repair(format!(
            "do not reshard until {to} is back, or delete its nodes.conf on {} before its start",
            member_host(group, to)
        )))
    });
    // The log does not say why a loss was unknown.
    let mut recent = group.newest_first().take_while(|t| wall.since(t.started_at) < STRANDED_SHOWN);
    let blind = recent.find(|t| {
        t.phase == Phase::Settle
            && t.lost == Loss::Unknown
            && t.from.as_ref().is_some_and(|from| *from != t.to)
    });
    let stranded = blind.map(|t| {
        let detail = format!("If slots were moving, keys may lie at a shard that does not serve them. \
             The failover on {} had an unknown loss", t.started_at);
        let remedy = "while all shards serve, and before a server restarts, send CLUSTER SETSLOT SLOT IMPORTING OWNER-ID \
            for each such slot to the primary that was receiving it, then run redis-cli --cluster fix; if only former primaries are unreachable, add the option that it asks for";
        Finding::new(FindingKind::KeysMayBeStranded, detail).remedy(Remedy::repair(remedy))
    });
    open.into_iter().chain(stranded).collect()
}

fn is_abandoned(ReportedMove { claim, reported, .. }: &ReportedMove<'_>) -> bool {
    let since = claim.changed_at.map_or(claim.known_since, |at| at.max(claim.known_since));
    reported.method == MoveMethod::Keys && claim.at.since(since) >= ABANDONED_AFTER
}

/// The stock tool's repair. It believes a restarted primary, and would give away a slot whose keys only the standbys have.
fn fix(facts: &Facts<'_>, cluster: &GroupName, purpose: &str) -> Option<Remedy> {
    let Facts { state, view, now, .. } = *facts;
    if let Some(emptied) = state.shards_of(cluster).find(|shard| shards::was_emptied(shard, view)) {
        return Some(Remedy::repair(format!(
            "save the data of the other members of {}, then fail over to the one that has the keys: gossip has taken the slots and the keys of its primary",
            emptied.spec.name
        )));
    }
    let mut with_slots =
        state.shards_of(cluster).filter(|shard| !shards::is_dissolved(shard, view)).peekable();
    let first = *with_slots.peek()?;
    if let Some(down) = with_slots.find(|shard| !view.serves(shard, now)) {
        return Some(Remedy::repair(format!(
            "first let {0} serve again, as `primacy status {0}` shows",
            down.spec.name
        )));
    }
    if let Some(step) = before_fix(facts, cluster) {
        return Some(step);
    }
    let primary = first.primary_member()?;
    let tls = if primary.address.tls { " --tls" } else { "" };
    Some(Remedy::Run {
        purpose: format!(
            "{purpose}, with --user and REDISCLI_AUTH of a user who may reshard (if only former primaries are unreachable, add the option that it asks for)"
        ),
        command: format!("redis-cli{tls} --cluster fix {}", shell_word(&primary.address.authority())),
    })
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
