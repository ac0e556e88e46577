//! What a server reports of its Redis Cluster, and what the leader remembers of each shard.

use super::{MemberRole, MemberStatus, Observation, View};
use crate::{Group, GroupName, MemberName, Moment, MoveDirection, SiteName, SlotMove, Slots};
use std::sync::Arc;
use std::time::Duration;

/// The nodes read the id of a restarted server within this time.
const WINNER_KNOWN_WITHIN: Duration = Duration::from_secs(10);

/// The place of a server in its Redis Cluster, by its own table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct ShardStatus {
    /// The id of the server on the cluster bus. The id lasts as long as nodes.conf.
    pub id: String,
    /// The server of which gossip makes it a replica; none for a primary.
    pub primary_id: Option<String>,
    /// The slots of the server, or those of its primary: what the server would claim after a promotion.
    pub slots: Slots,
    /// The config epoch of that claim.
    pub config_epoch: u64,
    /// The slots that it gives away or receives now.
    pub moves: Vec<SlotMove>,
    /// The slots that have any owner.
    pub assigned: Slots,
    /// The other servers with slots. Only a primary reports them.
    pub owners: Vec<SlotOwner>,
    /// How many servers it knows, with itself; 0 while it loads its data and has not shown its table.
    pub known_nodes: u32,
    /// Whether the server answers `CLUSTERDOWN`.
    pub is_down: bool,
    /// Where the server could log in as a replica.
    pub login: ReplicationLogin,
    /// Whether an action has promoted this process, and none has made it follow since.
    pub is_promoted: bool,
    /// The settings in force with which Redis would act by itself, or stop healthy shards.
    pub wrong_settings: Vec<WrongSetting>,
    /// Whether Primacy was not tested with the cluster bus of its version.
    pub untested: bool,
    /// The slots of which a primary has keys, though it neither owns nor imports them. Redis 8 hides such keys.
    pub stranded: Slots,
    /// Some of the operator's users that may start the atomic migration of Redis 8.
    pub migration_users: Vec<String>,
    /// The ids of the members of its shard that its table lacks. Only a primary of Valkey reports them.
    pub forgotten_ids: Vec<String>,
}

/// The login of a server for replication.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum ReplicationLogin {
    /// No server accepts the login.
    #[default]
    None,
    /// The login is valid only at the source that gossip assigns to the server.
    ForSource,
    /// The login is valid only at a member other than that source.
    ForOther,
    /// Primacy has not given it, so it may be good anywhere.
    Foreign,
}

/// The slots that a table binds to one server.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct SlotOwner {
    /// The id of the server.
    pub id: String,
    /// Its slots.
    pub slots: Slots,
}

/// A setting that must change.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct WrongSetting {
    /// The name of the setting, as in redis.conf.
    pub name: String,
    /// The value that it needs.
    pub wanted: String,
}

/// The last answer in which a committed primary of a shard claimed slots for itself, or showed that it has none left.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardClaim {
    /// The Redis Cluster of the shard.
    pub cluster: GroupName,
    /// The primary that has answered.
    pub(crate) member: MemberName,
    /// The site of that primary.
    pub site: SiteName,
    /// Whether the shard was paused then.
    pub is_paused: bool,
    /// When the primary answered.
    pub at: Moment,
    /// The answer of the primary.
    pub status: Arc<ShardStatus>,
    /// The slots that this leader has seen the shard give away.
    pub released: Slots,
    /// When this leader saw the first claim of the shard.
    pub(crate) known_since: Moment,
    /// When the shard's slots or its moves last changed.
    pub(crate) changed_at: Option<Moment>,
    /// When the shard was last seen to import a slot or to have a new one.
    pub(crate) received_at: Option<Moment>,
    /// The slots that the open primary has last lost to a server that serves no shard. That may have been a resharding.
    lost: Option<(Moment, SlotOwner)>,
    /// The last such loss to a member that was not promoted.
    pub seized: Option<Seizure>,
}

/// Slots that a standby has won from a primary. The primary has deleted their keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Seizure {
    /// When the leader saw the slots change their owner.
    pub at: Moment,
    /// The standby and the slots that it has won.
    pub by: SlotOwner,
    /// The shard and the name of that standby.
    pub winner: (GroupName, MemberName),
}

impl ShardStatus {
    /// The slots that it receives now.
    pub fn imported(&self) -> Slots {
        let incoming = self.moves.iter().filter(|one| one.direction == MoveDirection::In);
        incoming.flat_map(|one| one.slots.ranges()).collect()
    }
}

impl MemberStatus {
    /// Shows a server in cluster mode as the member of a plain group that has the same data and can get the same.
    ///
    /// A replica without a login is detached, wherever gossip points it. A server that nodes.conf has started as a
    /// primary is a detached replica with the history of its snapshot.
    #[must_use]
    pub fn into_plain_member(mut self) -> MemberStatus {
        let Some(shard) = self.condition.shard.clone() else { return self };
        let has_login = matches!(shard.login, ReplicationLogin::ForSource | ReplicationLogin::Foreign);
        let (read_offset_bytes, read_only) = match &self.role {
            MemberRole::Replica { link_up: false, read_offset_bytes, read_only, .. }
                if !has_login && !self.condition.syncing =>
            {
                (*read_offset_bytes, *read_only)
            }
            MemberRole::Primary { .. }
                if self.is_fenced() && !shard.is_promoted && self.counted().all(|r| r.offset_bytes == 0) =>
            {
                if let Some(replid) = self.replid2.take() {
                    self.replid = replid;
                    self.offset_bytes = std::mem::take(&mut self.second_offset_bytes).saturating_sub(1);
                }
                self.condition.from_disk = true;
                (self.offset_bytes, true)
            }
            MemberRole::Primary { .. }
            | MemberRole::Replica { .. }
            | MemberRole::Endpoint
            | MemberRole::Cluster(_) => return self,
        };
        let (host, port) = ("127.0.0.1".to_owned(), 1);
        self.role = MemberRole::Replica { host, port, link_up: false, read_offset_bytes, read_only };
        self
    }

    /// Whether the server is a primary on the cluster bus. Such a server answers reads, and can read no tail.
    pub fn is_primary_by_gossip(&self) -> bool {
        self.condition.shard.as_ref().is_some_and(|shard| shard.primary_id.is_none() && shard.known_nodes > 0)
    }
}

impl View {
    /// Takes in an observation of the group's primary.
    pub(super) fn note_claim(&mut self, group: &Group, seen: &Observation) {
        let (Some(shard), Some(primary), Some(member), Some((at, answer))) =
            (group.spec.shard(), &group.primary, group.primary_member(), seen.last_answer())
        else {
            return;
        };
        // If the leader has no answer of the promoted process, the nodes.conf of the next one is the best record.
        let stands_in = |status: &Arc<ShardStatus>| {
            !self.claims.contains_key(&group.spec.name) && status.known_nodes > 1 && !status.slots.is_empty()
        };
        let is_own = (answer.run_id == primary.lineage.run_id
            || answer.condition.shard.as_ref().is_some_and(stands_in))
            && answer.is_primary_by_gossip()
            && !answer.loading;
        let status = match &answer.condition.shard {
            Some(status) if is_own => status.clone(),
            Some(status) if super::claims::shows_dissolved(group, self, status) => Arc::new(ShardStatus {
                slots: Slots::default(),
                moves: Vec::new(),
                ..ShardStatus::clone(status)
            }),
            Some(_) | None => return,
        };
        let lost = self.lost_slots(group, &status, at);
        let seized = lost.as_ref().and_then(|lost| self.seizure(lost));
        let claim = self.claims.entry(group.spec.name.clone()).or_insert_with(|| ShardClaim {
            cluster: shard.cluster.clone(),
            member: member.name.clone(),
            site: member.site.clone(),
            is_paused: false,
            at,
            status: status.clone(),
            released: Slots::default(),
            known_since: at,
            changed_at: None,
            received_at: None,
            lost: None,
            seized: None,
        });
        let has_changed = (&claim.status.slots, &claim.status.moves) != (&status.slots, &status.moves);
        if has_changed {
            claim.changed_at = claim.changed_at.max(Some(at));
        }
        if at >= claim.at {
            let has_more = || !status.slots.without(&claim.status.slots).is_empty();
            if !status.imported().is_empty() || (claim.status.slots != status.slots && has_more()) {
                claim.received_at = Some(at);
            }
            // A winner that has become the primary has the keys.
            claim.seized = seized.or(claim.seized.take()).filter(|it| it.by.id != status.id);
            claim.lost = lost;
            if claim.member != member.name {
                (claim.member, claim.site) = (member.name.clone(), member.site.clone());
            }
            if claim.status.slots != status.slots {
                claim.released = claim.released.union(&claim.status.slots).without(&status.slots);
            }
            let given = has_changed.then(|| {
                let outgoing = claim.status.moves.iter().filter(|one| one.direction == MoveDirection::Out);
                let before = outgoing.fold(claim.status.slots.clone(), |all, one| all.union(&one.slots));
                (before.without(&status.slots), claim.at)
            });
            (claim.at, claim.status, claim.is_paused) = (at, status, group.paused.is_some());
            if let Some((slots, owned_at)) = given {
                self.date_receipt(&shard.cluster, &slots, owned_at);
            }
        }
    }

    /// [`ShardClaim::lost`] after the primary's answer of `at`. None once the nodes would have seen the winner.
    fn lost_slots(&self, group: &Group, status: &ShardStatus, at: Moment) -> Option<(Moment, SlotOwner)> {
        let ShardClaim { status: before, lost, .. } = self.claims.get(&group.spec.name)?;
        let has_changed =
            group.open_primary().is_some() && before.id == status.id && before.slots != status.slots;
        let serves_none =
            |it: &&SlotOwner| has_changed && self.claims.values().all(|claim| claim.status.id != it.id);
        let owners = status.owners.iter().filter(serves_none);
        let new = owners
            .map(|it| SlotOwner { id: it.id.clone(), slots: it.slots.common(&before.slots) })
            .find(|it| !it.slots.is_empty());
        new.map(|by| (at, by))
            .or_else(|| lost.clone().filter(|(since, _)| at.since(*since) < WINNER_KNOWN_WITHIN))
    }

    /// None unless the server that has those slots is a standby.
    fn seizure(&self, (at, by): &(Moment, SlotOwner)) -> Option<Seizure> {
        let is_winner = |seen: &Observation| {
            let shard = seen.status().and_then(|it| it.condition.shard.as_deref());
            shard.is_some_and(|it| it.id == by.id && !it.is_promoted && it.primary_id.is_none())
        };
        // The primary of a shard that is being adopted is not promoted yet.
        let mut members = self.seen.iter().filter(|((shard, _), _)| self.claims.contains_key(shard));
        let (winner, _) = members.find(|(_, by_node)| by_node.values().any(is_winner))?;
        Some(Seizure { at: *at, by: by.clone(), winner: winner.clone() })
    }

    /// A new leader has not seen slots arrive at a receiver that has failed since. They did so after the giver's last claim.
    fn date_receipt(&mut self, cluster: &GroupName, slots: &Slots, owned_at: Moment) {
        let has_them = |claim: &ShardClaim| !claim.status.slots.common(slots).is_empty();
        for receiver in self.claims.values_mut().filter(|it| it.cluster == *cluster && has_them(it)) {
            receiver.changed_at = receiver.changed_at.max(Some(owned_at));
            receiver.received_at = receiver.received_at.max(Some(owned_at));
        }
    }
}

/// A resharding opens one slot after the other, and probes see few of them. So a shard's slots count as moving for this
/// long after each change. By then its standbys have the keys, and know the new owner.
pub const SETTLES_AFTER: Duration = Duration::from_secs(2);

impl ShardClaim {
    /// Whether the shard's slots or its moves had changed just before this answer.
    pub fn is_changing(&self) -> bool {
        self.changed_at.is_some_and(|changed| self.at.since(changed) < SETTLES_AFTER)
    }

    /// Whether the shard had received keys or slots just before this answer.
    pub fn receives(&self) -> bool {
        self.received_at.is_some_and(|received| self.at.since(received) < SETTLES_AFTER)
    }

    /// For how long this leader has seen the same slots and moves.
    pub fn unchanged_for(&self) -> Duration {
        self.at.since(self.changed_at.map_or(self.known_since, |at| at.max(self.known_since)))
    }
}
