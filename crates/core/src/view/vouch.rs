//! When the probes of the node at a member's site stand in for those of another site (ADR 0083).
//!
//! The problem: the probes of a healthy member show every node the same. The idea: the node at the member's site
//! vouches for each answer that it gets. Another node relies on that while the answers equal its own last one, and only
//! checks its path now and then. When a vouch is late or differs, that node probes at once.
//!
//! A vouch never says that a member is down. Each site that counts towards a verdict has asked the member itself.

use crate::view::{
    Condition, IDLE_EVERY, MemberRole, MemberStatus, Observation, PROBE_EVERY, Reach, StreamRate,
};
use crate::{Address, Group, GroupKind, Moment, NodeId};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::mem::discriminant;
use std::sync::Arc;
use std::time::Duration;

/// How often a node sends its new vouches.
pub const SEND_EVERY: Duration = PROBE_EVERY;
/// How often a node probes a Redis member while it relies on vouches.
pub const PATH_EVERY: Duration = Duration::from_secs(5);
/// How many groups a node can probe at the full pace without being overloaded.
pub const FULL_PACE_GROUPS: usize = 30;
/// How long after a probe its vouch may arrive. That covers [`SEND_EVERY`] and a round trip between sites.
const ARRIVES_WITHIN: Duration = Duration::from_millis(300);
/// A shorter `down_after` has no room for a late vouch and then an unanswered probe.
const DOWN_AFTER_MIN_MS: u64 = 1_000;

/// What vouches may stand in for, in one group and at one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reliance {
    /// The pause between the probes of a member that is vouched for; none if this node needs its own answers.
    pub pause: Option<Duration>,
    /// Whether a vouch for an idle primary also stands for the standbys that acknowledge its stream.
    pub covers_standbys: bool,
}

impl Reliance {
    /// None if every node must probe the group itself.
    pub fn of(group: &Group, node: NodeId) -> Option<Reliance> {
        let primary = group.open_primary()?;
        let pause = match group.spec.kind {
            // With short leases, the copy node keeps the full pace, so that it notices a silent standby soonest.
            GroupKind::Redis(_) if group.spec.has_only_gate_clients() && primary.copy_node == Some(node) => {
                None
            }
            GroupKind::Redis(_) => Some(PATH_EVERY.saturating_sub(PROBE_EVERY)),
            // No replication link shows a broken path to an endpoint or a Kafka cluster.
            GroupKind::Endpoint | GroupKind::Kafka(_) => Some(IDLE_EVERY.saturating_sub(2 * PROBE_EVERY)),
        };
        // Only with a fence quorum does the node beside the primary find an overdue acknowledgement.
        let covers_standbys = group.spec.has_fence_quorum() && !group.spec.has_only_gate_clients();
        (group.spec.down_after_ms >= DOWN_AFTER_MIN_MS).then_some(Reliance { pause, covers_standbys })
    }
}

/// How much longer a node waits for vouches while it is short of CPU.
///
/// Its own probes would be as late as the vouches. And they cost several times more, so the node would never catch up.
#[derive(Clone, Copy, Debug, Default)]
pub struct Grace {
    length: Duration,
    until: Moment,
}

impl Grace {
    const LAG_MIN: Duration = Duration::from_millis(50);
    /// How often a probe and its vouch wait for a CPU on their way.
    const WAITS: u32 = 8;
    const LENGTH_MAX: Duration = Duration::from_secs(2);
    const KEPT: Duration = Duration::from_secs(5);

    /// Takes in how late a timer was at a node with so many groups. Returns the grace from now on.
    pub fn after_lag(&mut self, lag: Duration, groups: usize, now: Moment) -> Duration {
        let counts = lag >= Self::LAG_MIN && groups > FULL_PACE_GROUPS;
        let length = if counts { (lag * Self::WAITS).min(Self::LENGTH_MAX) } else { Duration::ZERO };
        if length >= self.length || now >= self.until {
            *self = Grace { length, until: now.after(Self::KEPT) };
        }
        self.length
    }
}

/// One answer of a member to the node at its site, in brief.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Vouch {
    /// When the member answered. A receiver never dates that too late.
    pub at: Moment,
    /// The node probes again within this time.
    pub every: Duration,
    /// A hash of what seldom changes in an answer. If two builds hash differently, their nodes probe for themselves.
    pub digest: u64,
    /// The offset of the member's stream.
    pub offset_bytes: u64,
    /// The number of client connections of the member.
    pub clients: u64,
    /// The member's highest recent write rate, as in [`Observation::rate_peak_bytes`].
    pub rate_peak_bytes: Option<u64>,
}

/// What one node knows of one member, by its own probes and by vouches.
#[derive(Clone, Debug, Default)]
pub struct MemberWatch {
    /// This node's last observation and its digest, if the member answered.
    own: Option<(Observation, u64)>,
    /// The last answer that this node has from a vouch.
    vouched: Option<Observation>,
    vouched_until: Option<Moment>,
    /// The time of the last answer that this node has vouched for.
    vouched_for: Moment,
}

impl MemberWatch {
    /// Takes in an observation of this node, and completes it with what only vouches have shown. So silence and the
    /// estimate of a loss count from the last answer at the member's site.
    pub fn complete(&mut self, seen: &mut Observation) {
        let own = seen.status().filter(|status| !needs_every_site(status)).map(digest);
        if own != self.own.as_ref().map(|(_, digest)| *digest) {
            self.vouched_until = None;
        }
        let differs = own.is_some() && own != self.vouched.as_ref().and_then(Observation::status).map(digest);
        if let Some(vouched) = self.vouched.as_mut().filter(|_| differs) {
            // An answer is dated by its question, so a changed one may seem older than the last vouch.
            vouched.at = vouched.at.min(seen.at);
        }
        self.vouched.take_if(|vouched| {
            seen.is_of_the_next_process(vouched)
                || seen.last_answer().is_none_or(|(at, _)| at.since(vouched.at) > StreamRate::PEAK_OF)
        });
        if let Some(vouched) = &self.vouched {
            seen.rate_peak_bytes = seen.rate_peak_bytes.max(vouched.rate_peak_bytes);
            if seen.last_up.as_ref().is_some_and(|(at, _)| *at < vouched.at) {
                seen.last_up = vouched.last_answer().map(|(at, status)| (at, status.clone()));
            }
        }
        self.own = own.map(|digest| (seen.clone(), digest));
    }

    /// The vouch for this node's last answer, once. The full pace has a probe each `every`. `confirmed` says when a
    /// short probe has last confirmed the answer of a given time.
    pub fn next_vouch(
        &mut self,
        every: Duration,
        confirmed: impl FnOnce(Moment) -> Option<Moment>,
    ) -> Option<Vouch> {
        let (seen, digest) = self.own.as_ref()?;
        let at = Some(confirmed(seen.at).unwrap_or(seen.at)).filter(|at| *at > self.vouched_for)?;
        let MemberStatus { offset_bytes, clients, .. } = *seen.status()?;
        let every = every + seen.pause;
        (self.vouched_for, self.vouched_until) = (at, Some(at.after(every + ARRIVES_WITHIN)));
        Some(Vouch {
            at,
            every,
            digest: *digest,
            offset_bytes,
            clients,
            rate_peak_bytes: seen.rate_peak_bytes,
        })
    }

    /// Takes in a vouch. The member must be probed each `every_max`, and this node makes a `pause` while it relies.
    /// Returns the answer that the vouch stands for, if that is the latest one.
    pub fn rely(
        &mut self,
        vouch: &Vouch,
        every_max: Duration,
        pause: Duration,
        now: Moment,
    ) -> Option<&Observation> {
        let Some((own, _)) = self.own.as_ref().filter(|(_, digest)| *digest == vouch.digest) else {
            self.vouched_until = None;
            return None;
        };
        let until = vouch.at.after(vouch.every.min(every_max) + ARRIVES_WITHIN);
        self.vouched_until = self.vouched_until.max(Some(until)).filter(|until| now < *until);
        let last = self.vouched.as_ref().filter(|vouched| vouched.at > own.at).unwrap_or(own);
        let mut status = last.last_answer().filter(|(at, _)| *at < vouch.at)?.1.clone();
        if (status.offset_bytes, status.clients) != (vouch.offset_bytes, vouch.clients) {
            let status = Arc::make_mut(&mut status);
            (status.offset_bytes, status.clients) =
                (status.offset_bytes.max(vouch.offset_bytes), vouch.clients);
        }
        // A node that has just started knows no rate.
        let rate_peak_bytes =
            vouch.rate_peak_bytes.or(last.rate_peak_bytes.filter(|_| status.accepts_writes()));
        Some(self.vouched.insert(Observation {
            rate_peak_bytes,
            pause,
            ..Observation::new(vouch.at, Reach::Up(status))
        }))
    }

    /// Whether this primary is vouched for, and has the acknowledgements of a standby whose own last answer agrees.
    pub fn covers(&self, standby: &MemberWatch, address: &Address) -> bool {
        let is_linked =
            |status: &MemberStatus| matches!(status.role, MemberRole::Replica { link_up: true, .. });
        self.vouched_until.is_some()
            && self.status().is_some_and(|status| status.counts(address))
            && standby.status().is_some_and(is_linked)
    }

    /// When the next vouch is late; none unless this node makes vouches or relies on them.
    pub fn vouched_until(&self) -> Option<Moment> {
        self.vouched_until
    }

    /// Ends a vouch whose successor is late, so that this node probes the member itself.
    pub fn expire(&mut self, now: Moment) {
        self.vouched_until.take_if(|until| *until <= now);
    }

    fn status(&self) -> Option<&MemberStatus> {
        self.own.as_ref()?.0.status()
    }
}

/// A verdict on a Kafka cluster that is unavailable or set back needs recent answers to a quorum of sites.
fn needs_every_site(status: &MemberStatus) -> bool {
    status.as_cluster().is_some_and(|cluster| cluster.unavailable_ms > 0 || cluster.reset.is_some())
}

/// Covers what the proof of a fence or the choice of a candidate takes from an answer, except the offset.
fn digest(status: &MemberStatus) -> u64 {
    let hasher = &mut DefaultHasher::new();
    (
        &status.run_id,
        &status.replid,
        status.min_replicas,
        status.notices_silence,
        status.loading,
        status.keys == 0,
    )
        .hash(hasher);
    let Condition { syncing, obstacle, persistence, mark, from_disk, writes_wait, .. } = &status.condition;
    (syncing, obstacle.as_ref().map(discriminant), discriminant(persistence), from_disk, writes_wait)
        .hash(hasher);
    (mark.as_ref().map(|mark| mark.epoch.0), status.condition.refuses_connections).hash(hasher);
    if let Some(shard) = &status.condition.shard {
        shard.hash(hasher);
    }
    match &status.role {
        MemberRole::Primary { replicas } => {
            for replica in replicas {
                // Offset 0 tells a witness from a replica.
                (&replica.host, replica.port, replica.online, replica.offset_bytes == 0).hash(hasher);
            }
        }
        MemberRole::Replica { host, port, link_up, read_only, .. } => {
            (host, port, link_up, read_only).hash(hasher);
        }
        MemberRole::Cluster(cluster) => {
            (cluster.brokers, cluster.controller.is_some(), cluster.is_degraded()).hash(hasher);
        }
        MemberRole::Endpoint => {}
    }
    hasher.finish()
}
