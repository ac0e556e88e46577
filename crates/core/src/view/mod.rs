//! What the leader sees: the reports of all nodes. This is soft state and never in the log.

mod backup;
mod boot_fault;
mod busy;
mod canary;
pub mod claims;
pub mod compare;
mod condition;
mod current;
pub mod direct_clients;
mod entrance;
mod failed_copies;
mod failed_promotions;
pub mod failing_sites;
mod group_entries;
mod growth;
mod home;
mod member;
mod mirror;
mod news;
mod node_faults;
mod period;
mod rate;
mod reports;
mod resources;
pub mod series;
mod shard;
mod transactions;
mod turns;
mod unlinked;
pub mod vouch;

pub use backup::{AbandonedBranch, BackupReport, BackupView, Recording, StoreAccess, StoreView, Trouble};
pub use boot_fault::BootFault;
pub use busy::BusyReport;
pub use canary::{CanaryFailure, CanaryMeasure, CanaryPath, CanaryReport};
pub use condition::{Condition, DataMark, LocalFacts, LogAtStart, Persistence, UnsavedUsers};
pub use current::{CURRENT_WITHIN, IDLE_EVERY, NODE_SILENCE_MAX, PROBE_EVERY, UNWATCHED_AFTER};
pub use entrance::{Bypass, BypassKind, EntranceReport};
pub use failed_copies::FullCopies;
pub use group_entries::{GroupKey, MemberKey, group_entries, retain_in_group};
pub use growth::Growth;
pub use home::HealthyHome;
pub use member::{AttachedReplica, BootFence, FENCED_MIN_REPLICAS, MemberRole, MemberStatus};
pub use mirror::{MirrorEnding, MirrorItem, MirrorReport, SyncReport};
pub use node_faults::{AddressProof, LogFault};
pub use period::{MirrorPeriod, MirrorWork};
pub use primacy_base::{Alignment, MirrorLag, MirrorMode};
pub use primacy_base::{ClusterStatus, OrphanExport, PartitionList, Reset};
pub use rate::StreamRate;
pub use reports::{AppliedRevision, GateReport, GateRequests, RemoteCopyReport, WitnessGrant, WitnessReport};
pub use resources::Resources;
pub use shard::{ReplicationLogin, SETTLES_AFTER, ShardClaim, ShardStatus, SlotOwner, WrongSetting};
pub use transactions::Sighting;
pub use transactions::{BoundaryWait, Listing};
pub use turns::{TURN_COVERED, Turns};
pub use unlinked::UnlinkedStandby;

use crate::{
    AccessFailure, ActionKey, CollectOrdered, Group, GroupName, Lineage, MemberName, Moment, NodeId,
    SiteName, State, Term, WallTime,
};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// How an established connection ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkEnd {
    /// The connection ended by EOF: the peer's kernel closed it.
    Eof,
    /// The connection ended by a reset, or another socket error.
    Reset,
    /// The node gave up waiting for an answer.
    Unanswered,
}

/// How the last attempt to connect failed, since the connection ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConnectFailure {
    /// No process listens.
    Refused,
    /// No answer to the attempt, or no route.
    Unreachable,
    /// The name does not resolve.
    NameUnknown,
    /// TCP works and the protocol does not: wrong password, TLS mismatch, not Redis.
    Protocol,
}

/// What a node knows of a member at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reach {
    /// The member answered. Several places keep the status, and it seldom changes, so they share it.
    Up(Arc<MemberStatus>),
    /// The member does not answer at this moment.
    Down {
        /// Since when this node finds it down. That is when its process exited or a connection was refused
        /// for the first time; before that, when the last connection ended or a probe was not answered.
        since: Moment,
        /// How the last established connection ended; none if there never was one, or if it is still open.
        ended: Option<LinkEnd>,
        /// How the last attempt to connect since then failed; none if no attempt has finished.
        connect: Option<ConnectFailure>,
        /// The process that has exited, as seen by a node on the same host.
        exited_pid: Option<u32>,
        /// Why the member does not answer although it runs, if that is known.
        access: Option<AccessFailure>,
        /// Since when the member has worked on one command. A node on the same host sees its main thread use the CPU.
        busy_since: Option<Moment>,
        /// The error in words, for `primacy status`.
        detail: String,
    },
}

/// What one node saw of one member, in the leader's monotonic time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Observation {
    /// When the observation was made, by the leader's clock; for that of another node at most as late as it was
    /// sent.
    pub at: Moment,
    /// What the node saw.
    pub reach: Reach,
    /// The last answer and its time, kept while the member is down.
    pub last_up: Option<(Moment, Arc<MemberStatus>)>,
    /// The highest rate at which its offset grew in the last ten seconds while it accepted writes, in bytes a
    /// second; none if the node did not watch it for long enough in that time.
    pub rate_peak_bytes: Option<u64>,
    /// How much later than at the full pace the node makes the next one.
    pub pause: Duration,
    /// While a primary is down: the offsets that the node saw of the process that gave the last answer, the oldest
    /// first. A new leader has not seen them itself.
    pub offsets: Vec<(Moment, u64)>,
}

impl Observation {
    /// An observation at the full pace, of a member that the node has not watched before.
    pub fn new(at: Moment, reach: Reach) -> Observation {
        Observation {
            at,
            reach,
            last_up: None,
            rate_peak_bytes: None,
            pause: Duration::ZERO,
            offsets: Vec::new(),
        }
    }

    /// The last answer and its time.
    pub fn last_answer(&self) -> Option<(Moment, &Arc<MemberStatus>)> {
        match &self.reach {
            Reach::Up(status) => Some((self.at, status)),
            Reach::Down { .. } => self.last_up.as_ref().map(|(at, status)| (*at, status)),
        }
    }

    /// The status, if the member answered.
    pub fn status(&self) -> Option<&MemberStatus> {
        match &self.reach {
            Reach::Up(status) => Some(status),
            Reach::Down { .. } => None,
        }
    }

    /// Whether another process answered than in `before`. The answer of the previous process is worth
    /// keeping: that may have been the primary, and the next leader needs to know its offset.
    pub fn is_of_the_next_process(&self, before: &Observation) -> bool {
        let answers = before.last_answer().zip(self.last_answer());
        answers.is_some_and(|((_, last), (_, now))| last.run_id != now.run_id)
    }
}

/// An action that failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// How often the action failed in a row.
    pub count: u32,
    /// When the action last failed.
    pub at: Moment,
    /// What went wrong.
    pub message: String,
    /// Whether the same attempt can never work: the server has another lineage, refuses the user, ...
    pub permanent: bool,
}

/// The times on which the proofs of the fence rest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SafetyTimes {
    /// How long a lease holds, counted from the request.
    pub lease_ttl: Duration,
    /// How long a lease of an earlier leader with another configuration may hold, as committed.
    pub lease_ttl_before: Duration,
    /// What clock drift and scheduling may add to a lease.
    pub lease_margin: Duration,
    /// Within this time a primary notices that a replica is silent, whatever it had received from it.
    pub passive_bound: Duration,
    /// The longest round trip between two nodes. Only the waits for gates depend on it, and no proof does.
    pub rtt: Duration,
}

impl SafetyTimes {
    /// Whether a Redis group keeps this objective although its replies wait for no other site. A primary that is cut off
    /// acknowledges writes until its leases are over, and it has noticed that its replicas are gone. No size bounds those.
    pub fn keeps_without_second_site(&self, rpo: crate::Rpo) -> bool {
        matches!(rpo, crate::Rpo::Ms(ms) if Duration::from_millis(ms) >= self.lease_ttl + self.lease_margin + self.passive_bound)
    }

    /// `ttl` with its margin (1 % of drift, 100 ms of scheduling), and the passive bound of Redis with
    /// `min-replicas-max-lag` 1 and `repl-timeout` 2: both count whole seconds.
    pub fn of(lease_ttl: Duration) -> SafetyTimes {
        SafetyTimes {
            lease_ttl,
            lease_ttl_before: Duration::ZERO,
            lease_margin: lease_ttl / 100 + Duration::from_millis(100),
            passive_bound: Duration::from_millis(3_200),
            rtt: Duration::ZERO,
        }
    }

    /// From this time on, no node relies on a lease that was granted at `granted`.
    pub fn lease_over(&self, granted: Moment) -> Moment {
        let longer = self.lease_ttl_before.saturating_sub(self.lease_ttl);
        granted.after(self.lease_ttl + self.lease_margin + longer + longer / 100)
    }
}

impl Default for SafetyTimes {
    fn default() -> Self {
        SafetyTimes::of(Duration::from_secs(3))
    }
}

/// All that the leader sees.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct View {
    /// This node.
    pub me: NodeId,
    /// The Raft term in which this node leads.
    pub term: Term,
    /// Since when this node leads.
    pub leading_since: Moment,
    /// Since when this node leads, by its wall clock. The times that earlier leaders recorded are compared with it.
    pub leading_since_wall: WallTime,
    /// The voting nodes and their sites.
    pub nodes: BTreeMap<NodeId, SiteName>,
    /// The nodes that do not vote, and their sites. They may hold leases too.
    pub learners: BTreeMap<NodeId, SiteName>,
    /// The host of each node, for remedies.
    pub hosts: BTreeMap<NodeId, String>,
    /// The nodes that have not acknowledged the log lately. They may still report.
    pub without_log: BTreeSet<NodeId>,
    /// The pairs of running nodes of which the first does not reach the second.
    pub cut_lines: BTreeSet<(NodeId, NodeId)>,
    /// The versions of the other nodes, as far as they have reported them.
    pub versions: BTreeMap<NodeId, crate::Version>,
    /// The nodes that vote and observe, and get no data of any group.
    pub arbiters: BTreeSet<NodeId>,
    /// The nodes that are about to stop.
    pub leaving: BTreeSet<NodeId>,
    /// The sites that are evacuated, by the committed state.
    pub evacuated: BTreeSet<String>,
    /// Which sites keep failing.
    pub site_watch: crate::view::failing_sites::SiteWatch,
    /// The begin of each outage of all clients that an earlier leader has recorded, and that lasts.
    pub earlier_outages: BTreeMap<GroupName, WallTime>,
    /// When each outage began that the record has open.
    pub outages_since: BTreeMap<GroupName, WallTime>,
    /// When each node last reported to the leader, this node included.
    pub heard: BTreeMap<NodeId, Moment>,
    /// Since when this node has been awake without a gap. What arrived while it slept may not be read yet.
    pub awake_since: Moment,
    /// What each node saw of each member.
    pub seen: BTreeMap<MemberKey, BTreeMap<NodeId, Observation>>,
    /// The last report of each member that worked on one command.
    pub busy: BTreeMap<MemberKey, BusyReport>,
    /// The answer of a group's primary with the highest offset in its own lineage. A process that was
    /// restarted reports another lineage, and must not replace this answer.
    pub last_of_primary: BTreeMap<GroupName, (Moment, Arc<MemberStatus>)>,
    /// The slots of each shard of a Redis Cluster.
    pub claims: BTreeMap<GroupName, ShardClaim>,
    /// How fast each node saw the streams of the group's present and earlier primaries grow.
    pub rates: BTreeMap<(GroupName, NodeId), Vec<StreamRate>>,
    /// How the stream of a group's primary grew until its last answer.
    pub growth: BTreeMap<GroupName, Growth>,
    /// The standbys that have no link to a source.
    pub unlinked: BTreeMap<MemberKey, UnlinkedStandby>,
    /// The standbys that have begun a full copy, and have had no link since.
    pub full_copies: BTreeMap<MemberKey, FullCopies>,
    /// The healthy homes of the groups that are to return to them.
    pub homes: BTreeMap<GroupName, HealthyHome>,
    /// How long the event loop of a group's primary takes for a turn.
    pub turns: BTreeMap<GroupName, Turns>,
    /// How the standbys of each Redis group differ from its primary, by this node's own readings.
    pub comparisons: BTreeMap<GroupName, Arc<crate::view::compare::Comparison>>,
    /// The actions that run now.
    pub running: BTreeSet<ActionKey>,
    /// Since when the start of a group's transition waits for those of other groups.
    pub queued: BTreeMap<GroupName, Moment>,
    /// The last wait of a switchover for the transactions of each Kafka group.
    pub boundary_waits: BTreeMap<GroupName, crate::view::BoundaryWait>,
    /// The open transactions of those groups.
    pub transactions: BTreeMap<GroupName, crate::view::Listing>,
    /// The failures of actions, until the action works or [`View::forget_old_actions`] drops them.
    pub failures: BTreeMap<ActionKey, Failure>,
    /// The times on which the proofs of the fence rest.
    pub times: SafetyTimes,
    /// When this leader last granted each node a lease on a group's primary.
    pub granted: BTreeMap<(GroupName, NodeId), Moment>,
    /// The last of these leases for a witness. A former witness still gets leases for its gates.
    pub witness_granted: BTreeMap<(GroupName, NodeId), WitnessGrant>,
    /// When this leader last granted any node a lease on a group without short leases.
    pub long_granted: BTreeMap<GroupName, Moment>,
    /// What nodes report of their witness connections.
    pub witnesses: BTreeMap<(GroupName, NodeId), WitnessReport>,
    /// What nodes report of the remote copies that they keep. No primary counts them as replicas.
    pub remote_copies: BTreeMap<(GroupName, NodeId), RemoteCopyReport>,
    /// What nodes report of the mirrors that they run into members.
    pub mirrors: BTreeMap<MemberKey, BTreeMap<NodeId, MirrorReport>>,
    /// The node to which this leader last granted the lease for the mirror into a member, and when.
    pub mirror_granted: BTreeMap<MemberKey, (NodeId, Moment)>,
    /// Since when this leader knows the present `copy_node`, `sync_standby` and `degraded` of a group.
    pub copy_node_since: BTreeMap<GroupName, Moment>,
    /// What nodes report of their gates, present or not.
    pub gates: BTreeMap<(GroupName, NodeId), GateReport>,
    /// What nodes report of backups, and which node has the lease of each.
    pub backups: BTreeMap<GroupName, crate::view::BackupView>,
    /// What nodes report of their canaries.
    pub canaries: BTreeMap<(GroupName, NodeId), CanaryReport>,
    /// Since when a member has been missing from the primary's list of replicas.
    pub unattached: BTreeMap<MemberKey, Moment>,
    /// When each action last worked. Earlier observations are out of date.
    pub done: BTreeMap<ActionKey, Moment>,
    /// Since when this leader knows the present primary of a group.
    pub primary_since: BTreeMap<GroupName, Moment>,
    /// Since when this leader knows the present phase of a group's transition.
    pub phase_since: BTreeMap<GroupName, Moment>,
}

/// What the leader knows at one moment.
#[derive(Clone, Copy, Debug)]
pub struct Facts<'a> {
    /// The committed state.
    pub state: &'a State,
    /// What the nodes see.
    pub view: &'a View,
    /// The time for decisions.
    pub now: Moment,
    /// The time for records and calendars.
    pub wall: WallTime,
}

/// While a node is awake, it reports to itself more often than this.
const GAP: Duration = Duration::from_millis(250);

impl View {
    /// Takes in how long the leases of earlier leaders may hold, which of their outages last, and which sites to avoid.
    pub fn follow_leadership(&mut self, state: &State) {
        let longest = state.leadership.map_or(0, |l| l.lease_ttl_us);
        self.times.lease_ttl_before = Duration::from_micros(longest);
        self.evacuated = crate::state::evacuated::sites(state);
        self.claims.retain(|name, _| state.groups.get(name).is_some_and(|group| group.primary.is_some()));
        self.site_watch.follow(&state.admin.journal.progress);
        let outages = state.admin.journal.progress.outages();
        self.outages_since =
            outages.into_iter().map(|(group, period)| (group.clone(), period.from)).collect_ordered();
        let open = state.admin.journal.progress.open.iter();
        let earlier = open.filter(|p| {
            p.kind == crate::PeriodKind::Outage && !p.gates_only && p.from < self.leading_since_wall
        });
        self.earlier_outages =
            earlier.filter_map(|period| Some((period.group.clone()?, period.from))).collect_ordered();
    }

    /// When the primary failed, for the record. A node that has started since has `seen` only a part of that.
    pub fn failed_at(&self, group: &crate::Group, seen: WallTime) -> WallTime {
        let opened_at = group.newest_first().find_map(|t| t.opened_at);
        let earlier = self.earlier_outages.get(&group.spec.name).filter(|from| Some(**from) > opened_at);
        // The record knows if a gate has served long after most nodes lost the primary.
        let later =
            self.outages_since.get(&group.spec.name).filter(|from| from.since(seen) > self.times.lease_ttl);
        // Writes have passed since `seen`, and the record has no outage. So they passed until the last leader was lost.
        let served_at = group.newest_first().find_map(crate::Transition::outage_ended_at);
        let served_at =
            served_at.filter(|at| *at > seen && !self.outages_since.contains_key(&group.spec.name));
        let seen = served_at.map_or(seen, |at| at.max(self.leading_since_wall.before(UNWATCHED_AFTER)));
        later.copied().unwrap_or(earlier.map_or(seen, |from| seen.min(*from)))
    }

    /// Whether an operator has evacuated a site.
    pub fn is_evacuated(&self, site: &SiteName) -> bool {
        self.evacuated.contains(site.as_str())
    }

    /// Remembers a lease. Two requests may be answered at the same time, so no remembered time goes back.
    pub fn grant(&mut self, group: &Group, node: NodeId, now: Moment) {
        let raise = |last: &mut Moment| *last = now.max(*last);
        raise(self.granted.entry((group.spec.name.clone(), node)).or_default());
        if group.short_leases().is_none() {
            raise(self.long_granted.entry(group.spec.name.clone()).or_default());
        }
    }

    /// Remembers a lease for the witness. Two requests of one node may be answered at the same time, so
    /// within an epoch no remembered time goes back.
    pub fn grant_witness(&mut self, group: &GroupName, node: NodeId, grant: WitnessGrant) {
        let last = self.witness_granted.entry((group.clone(), node)).or_insert(grant);
        *last = WitnessGrant {
            epoch: grant.epoch,
            at: grant.at.max(last.at),
            closed_before: grant.closed_before.max(last.closed_before),
        };
    }

    /// The part of `primacy_rules::decide::detect::observe` that needs no verdict.
    pub fn store_observation(
        &mut self,
        group: &Group,
        member: &MemberName,
        node: NodeId,
        observation: Observation,
    ) {
        let name = &group.spec.name;
        self.record_rate(group, member, node, &observation);
        self.note_busy(name, member, &observation);
        if let Some(spec) = group.spec.member(member) {
            self.site_watch.observe(&spec.site, &observation);
        }
        if let Some(primary) = group.primary.as_ref().filter(|p| p.member == *member) {
            let answer = observation.last_answer();
            let ours = |s: &MemberStatus| is_the_one(s, &primary.lineage);
            let known = self.last_of_primary.get(name);
            let known = known.filter(|(_, s)| ours(s)).map(|(at, s)| (s.offset_bytes, *at));
            match answer.filter(|(_, s)| ours(s)) {
                Some((at, status)) if known.is_none_or(|k| k < (status.offset_bytes, at)) => {
                    self.last_of_primary.insert(name.clone(), (at, status.clone()));
                }
                Some(_) | None => {}
            }
        }
        let counts = group.spec.is_redis();
        if counts && group.primary.as_ref().is_some_and(|p| p.member == *member) {
            self.note_attached(group, &observation);
            self.note_claim(group, &observation);
        }
        let key = (name.clone(), member.clone());
        self.note_link(&key, &observation);
        self.note_copy(&key, &observation);
        self.seen.entry(key).or_default().insert(node, observation);
    }

    /// Remembers since when members have been missing from the primary's list of replicas.
    fn note_attached(&mut self, group: &Group, observation: &Observation) {
        let Reach::Up(status) = &observation.reach else { return };
        let primary = group.primary.as_ref().map(|p| &p.member);
        let said_at = primary.map_or(observation.at, |p| self.said_at(&group.spec.name, p, observation.at));
        for spec in &group.spec.members {
            let key = (group.spec.name.clone(), spec.name.clone());
            // The primary is not in its own list, and must not count as missing once it is replaced.
            let is_it = primary == Some(&spec.name);
            if is_it || status.counts(&spec.address) {
                self.unattached.remove(&key);
            } else {
                self.unattached.entry(key).or_insert(said_at);
            }
        }
    }

    /// Records that a node has reported at `at` or later. The first reports of a stream can be dated too early.
    pub fn hear(&mut self, node: NodeId, at: Moment) {
        let last = self.heard.get(&node).copied();
        self.heard.insert(node, last.map_or(at, |last| last.max(at)));
        if node == self.me && last.is_some_and(|last| at.since(last) > GAP) {
            self.awake_since = at;
        }
        if node == self.me {
            self.count_failures(at);
        }
    }

    /// When a node last reported. For a node that has not reported to this leader, that is when this leader
    /// began: an earlier one may have heard from it just before.
    pub fn heard_at(&self, node: NodeId) -> Moment {
        self.heard.get(&node).copied().unwrap_or(self.leading_since)
    }

    /// The report of the witness of a group's present primary, if it is of this epoch.
    pub fn witness(&self, group: &Group) -> Option<(NodeId, &WitnessReport)> {
        let primary = group.primary.as_ref()?;
        let node = primary.witness?;
        let report = self.witnesses.get(&(group.spec.name.clone(), node))?;
        (report.epoch == primary.epoch).then_some((node, report))
    }

    /// The report of the node with the remote copy for the present primary, if it is of this epoch.
    pub fn copy_node(&self, group: &Group) -> Option<(NodeId, &RemoteCopyReport)> {
        let primary = group.primary.as_ref()?;
        let node = primary.copy_node?;
        let report = self.remote_copies.get(&(group.spec.name.clone(), node))?;
        (report.epoch == primary.epoch).then_some((node, report))
    }

    /// The copies of the present primary's stream besides that of the witness, with their ranges. They
    /// include those of former witnesses and copy nodes: earlier replies relied on them.
    pub fn copies<'a>(&'a self, group: &'a Group) -> impl Iterator<Item = (NodeId, Range<u64>)> + 'a {
        let is_former = |(_, node): &(GroupName, NodeId)| {
            group.primary.as_ref().is_some_and(|p| p.witness != Some(*node))
        };
        let held = group_entries(&self.remote_copies, &group.spec.name)
            .map(|(of, r)| (of, r.epoch, &r.replid, r.start_bytes..r.end_bytes));
        let former = group_entries(&self.witnesses, &group.spec.name).filter(move |(of, _)| is_former(of));
        let former = former.map(|(of, r)| (of, r.epoch, &r.replid, r.start_bytes..r.end_bytes));
        held.chain(former).filter_map(move |((_, node), epoch, replid, range)| {
            let primary = group.primary.as_ref().filter(|p| p.epoch == epoch)?;
            (replid.as_ref() == Some(&primary.lineage.start.replid)).then_some((*node, range))
        })
    }

    /// Whether a node has not reached a member for longer than `patience`, while another node reaches it.
    pub fn is_cut_off(
        &self,
        node: NodeId,
        group: &GroupName,
        member: &MemberName,
        patience: Duration,
        now: Moment,
    ) -> bool {
        let Some(seen) = self.seen.get(&(group.clone(), member.clone())) else { return false };
        let Some(&Reach::Down { since, .. }) = seen.get(&node).map(|o| &o.reach) else { return false };
        // Nodes notice a failure at different times. An answer from just after `since` may be the member's last one.
        let not_before = now.before(patience).max(since.after(patience / 2));
        let reaches = |o: &Observation| matches!(o.reach, Reach::Up(_)) && o.at >= not_before;
        now.since(since) > patience && seen.values().any(reaches)
    }

    /// The answer of the group's present primary with the highest offset in its lineage, if there is one.
    pub fn last_of_primary(&self, group: &Group) -> Option<(Moment, &MemberStatus)> {
        let lineage = &group.primary.as_ref()?.lineage;
        let (at, status) = self.last_of_primary.get(&group.spec.name)?;
        is_the_one(status, lineage).then_some((*at, &**status))
    }

    /// The sites that have a voting node.
    pub fn sites(&self) -> BTreeSet<&SiteName> {
        self.nodes.values().collect_ordered()
    }

    /// How many sites make a quorum.
    pub fn site_quorum(&self) -> usize {
        self.sites().len() / 2 + 1
    }

    /// What each node saw of a member.
    pub fn of<'a>(
        &'a self,
        group: &GroupName,
        member: &MemberName,
    ) -> impl Iterator<Item = (NodeId, &'a SiteName, &'a Observation)> + 'a {
        let seen = self.seen.get(&(group.clone(), member.clone()));
        seen.into_iter().flatten().filter_map(|(id, o)| self.nodes.get(id).map(|site| (*id, site, o)))
    }

    /// The latest answer of a member to any node.
    pub fn freshest(&self, group: &GroupName, member: &MemberName) -> Option<(Moment, &MemberStatus)> {
        self.of(group, member).filter_map(|(_, _, o)| o.status().map(|s| (o.at, s))).max_by_key(|(at, _)| *at)
    }
}

/// Whether this is the process that was promoted, with its lineage. A process that loaded a snapshot may
/// report the same replication id, but it does not show where the stream had ended.
fn is_the_one(status: &MemberStatus, lineage: &Lineage) -> bool {
    let ours = status.replid == lineage.start.replid || lineage.previous.as_ref() == Some(&status.replid);
    ours && status.run_id == lineage.run_id
}
