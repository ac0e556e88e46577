//! The replicated state and the one way to change it.
//!
//! Every node applies the same commands in the same order and must reach the same state, so this module reads
//! only its arguments. A command that no longer fits the state is rejected, never adapted: its sender planned
//! against an older state.

mod admin;
pub mod archive;
mod configure;
mod guards;
mod invariants;
mod refound;
mod rejected;
mod short_leases;
mod sync_standby;
mod transition;

pub use admin::AdminState;
pub use configure::{Unlisted, check as check_groups};
pub use refound::{FormerNode, NamingError, RefoundRequest, Refounding};
pub use rejected::Rejected;

use crate::{
    Acknowledgements, Block, BlockReason, Command, Epoch, Estimate, Event, EventBatch, Group, GroupName,
    NodeId, Pause, Revision, Term, Version, WallTime,
};
use std::collections::{BTreeMap, VecDeque};

/// The leader that plans, and since when.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leadership {
    /// The leader.
    pub node: NodeId,
    /// The Raft term of the leader.
    pub term: Term,
    /// The revision of its `AssumeLeadership`.
    pub revision: Revision,
    /// The longest lease, in microseconds, that this leader or an earlier one may have granted. 0 if it was
    /// written by a version that did not record it.
    pub lease_ttl_us: u64,
}

/// The requested events are no longer kept. The watcher must list the groups again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "revision {asked} is compacted: events are kept from revision {oldest}; list the groups, then watch from there"
)]
pub struct Compacted {
    /// The requested revision.
    pub asked: Revision,
    /// The oldest revision from which a watch can begin.
    pub oldest: Revision,
}

/// All that the nodes agree on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct State {
    /// The groups by name.
    pub groups: BTreeMap<GroupName, Group>,
    /// The present leader.
    pub leadership: Option<Leadership>,
    /// The log index of the last applied command that changed something.
    pub revision: Revision,
    /// Recent events, oldest first, at most [`State::EVENTS_MAX`] batches.
    pub events: VecDeque<EventBatch>,
    /// Events up to and including this revision are deleted.
    pub compacted: Revision,
    /// Who may do what, and who did what.
    pub admin: AdminState,
    /// Set once the cluster was founded anew.
    pub refounding: Option<Refounding>,
    /// The cluster version: every node runs at least this release. What a release adds begins when this reaches it.
    pub version: Version,
}

impl State {
    /// How many batches of events are kept for watchers that reconnect.
    pub const EVENTS_MAX: usize = 4_096;

    /// Applies the command of log entry `index`. Returns the events; none if the command changed nothing.
    ///
    /// # Errors
    /// [`Rejected`] names the rule. The state is then unchanged.
    pub fn apply(&mut self, index: u64, command: &Command) -> Result<Vec<Event>, Rejected> {
        let revision = Revision(index);
        let (events, at) = match command {
            Command::ConfigureGroups { groups, prune, at, .. } => {
                (configure::apply(self, revision, groups, *prune)?, *at)
            }
            Command::AssumeLeadership {
                node,
                term,
                lease_ttl_us,
                longer_are_over,
                knows_short_leases,
                at,
            } => {
                let leadership =
                    Leadership { node: *node, term: *term, revision, lease_ttl_us: *lease_ttl_us };
                let events = self.assume_leadership(leadership, *longer_are_over)?;
                if !knows_short_leases {
                    short_leases::withdraw_all(self, revision);
                }
                (events, *at)
            }
            Command::StartTransition(start) => (transition::start(self, revision, start)?, start.at),
            Command::ConfirmFence {
                group,
                epoch,
                proof,
                end,
                drained_us,
                closed_at,
                rescue,
                lost,
                lost_time,
                at,
            } => {
                let fence = transition::Fence {
                    proof: proof.clone(),
                    end: end.clone(),
                    drained_us: *drained_us,
                    closed_at: *closed_at,
                    rescue: *rescue,
                    lost: lost.map(|lost| Estimate { lost, time: *lost_time }),
                };
                (transition::confirm_fence(self, revision, group, *epoch, &fence, *at)?, *at)
            }
            Command::ConfirmRescue {
                group,
                epoch,
                end,
                fetched_bytes,
                lost,
                lost_time,
                aborted_transactions,
                note,
                at,
            } => {
                let rescue = transition::Rescue {
                    aborted_transactions: aborted_transactions.clone(),
                    end: end.clone(),
                    fetched_bytes: *fetched_bytes,
                    lost: Estimate { lost: *lost, time: *lost_time },
                    note: note.clone(),
                };
                (transition::confirm_rescue(self, revision, group, *epoch, rescue, *at)?, *at)
            }
            Command::ConfirmPromotion { group, epoch, lineage, fence, witness, at } => {
                let promotion = transition::Promotion { lineage, fence, witness: *witness };
                (transition::confirm_promotion(self, revision, group, *epoch, &promotion, *at)?, *at)
            }
            Command::ChangeFence { group, epoch, fence, established, at } => {
                (guards::change_fence(self, revision, group, *epoch, fence, established)?, *at)
            }
            Command::AppointWitness { group, epoch, node, at } => {
                (guards::appoint_witness(self, revision, group, *epoch, *node)?, *at)
            }
            Command::RecordOrphaned { group, epoch, member, bytes, records, partitions, lost, at } => {
                let orphaned = transition::OrphanedData {
                    member,
                    bytes: *bytes,
                    records: *records,
                    partitions,
                    lost: *lost,
                };
                (transition::record_orphaned(self, revision, group, *epoch, orphaned)?, *at)
            }
            Command::RecordRewind { group, epoch, rewind } => {
                transition::record_rewind(self, revision, group, *epoch, rewind)?;
                return Ok(vec![]);
            }
            Command::AppointCopyNode { group, epoch, node, degraded, at } => {
                (guards::appoint_copy_node(self, revision, group, *epoch, *node, *degraded, *at)?, *at)
            }
            Command::SetShortLeases { group, revision: planned_at, stage, at } => {
                short_leases::set(self, revision, group, *planned_at, *stage)?;
                (vec![], *at)
            }
            Command::SetSyncStandby { group, revision: planned_at, standby, node, at } => {
                let events = sync_standby::set(self, revision, group, *planned_at, standby.clone(), *node)?;
                sync_standby::note_alone(self.group_mut(group)?, *at);
                transition::end_outage_if_complete(self.group_mut(group)?, *at);
                // A higher stage has no event.
                crate::state::types::lost_sites::follow(self.group_mut(group)?);
                (events, *at)
            }
            Command::ConfirmOpen { group, epoch, acknowledgements: Acknowledgements::Since(since), at } => {
                (transition::confirm_acknowledgements(self, group, *epoch, *since)?, *at)
            }
            Command::ConfirmOpen { group, epoch, acknowledgements, at } => {
                (transition::confirm_open(self, revision, group, *epoch, *acknowledgements, *at)?, *at)
            }
            Command::Settle { group, epoch, note, outage_lasts, at } => {
                (transition::settle(self, revision, group, *epoch, note, *outage_lasts, *at)?, *at)
            }
            Command::RollBack { group, epoch, failure, at } => {
                (transition::roll_back(self, revision, group, *epoch, failure, *at)?, *at)
            }
            Command::ConfirmRollBack { group, epoch, acknowledgements, at } => {
                (transition::confirm_roll_back(self, revision, group, *epoch, *acknowledgements, *at)?, *at)
            }
            Command::Pause { group, by, reason, at } => {
                (self.pause(revision, group, by, reason.as_deref(), *at)?, *at)
            }
            Command::Resume { group, by, at } => (self.resume(revision, group, by)?, *at),
            Command::Block { group, epoch, reason, since, at } => {
                (self.block(revision, group, *epoch, reason, since.unwrap_or(*at))?, *at)
            }
            Command::Unblock { group, at } => (self.unblock(revision, group)?, *at),
            Command::Admin(command) => return admin::apply(self, index, command),
        };
        for name in events.iter().filter_map(Event::group) {
            self.groups.get_mut(name).into_iter().for_each(crate::state::types::lost_sites::follow);
        }
        if cfg!(debug_assertions) {
            events.iter().filter_map(|event| self.groups.get(event.group()?)).for_each(invariants::check);
        }
        self.publish(revision, at, &events);
        Ok(events)
    }

    /// The batches after `after`, oldest first.
    ///
    /// # Errors
    /// [`Compacted`] if some of them are deleted.
    pub fn events_after(&self, after: Revision) -> Result<impl Iterator<Item = &EventBatch>, Compacted> {
        if after < self.compacted {
            return Err(Compacted { asked: after, oldest: self.compacted });
        }
        let first = self.events.partition_point(|batch| batch.revision <= after);
        Ok(self.events.range(first..))
    }

    fn publish(&mut self, revision: Revision, at: WallTime, events: &[Event]) {
        if events.is_empty() {
            return;
        }
        self.revision = revision;
        self.events.push_back(EventBatch { revision, at, events: events.to_vec() });
        while self.events.len() > Self::EVENTS_MAX {
            if let Some(gone) = self.events.pop_front() {
                self.compacted = gone.revision;
            }
        }
    }

    fn group_mut(&mut self, name: &GroupName) -> Result<&mut Group, Rejected> {
        self.groups.get_mut(name).ok_or_else(|| Rejected::UnknownGroup { group: name.clone() })
    }

    fn assume_leadership(
        &mut self,
        mut next: Leadership,
        longer_are_over: bool,
    ) -> Result<Vec<Event>, Rejected> {
        let (node, term) = (next.node, next.term);
        let Some(known) = self.leadership else {
            self.leadership = Some(next);
            return Ok(vec![Event::LeadershipAssumed { node, term }]);
        };
        if known.term > term {
            return Err(Rejected::StaleTerm { term, current: known.term });
        }
        let again = (known.node, known.term) == (node, term);
        // The leader may have planned this, even twice, before it applied the last entries of its
        // predecessor.
        if !(again && longer_are_over) {
            next.lease_ttl_us = next.lease_ttl_us.max(known.lease_ttl_us);
        }
        if again {
            next.revision = known.revision;
        }
        self.leadership = Some(next);
        Ok(if again { vec![] } else { vec![Event::LeadershipAssumed { node, term }] })
    }

    fn pause(
        &mut self,
        revision: Revision,
        name: &GroupName,
        by: &str,
        reason: Option<&str>,
        at: WallTime,
    ) -> Result<Vec<Event>, Rejected> {
        let group = self.group_mut(name)?;
        if let Some(t) = group.transition.as_ref().filter(|t| t.phase.refuses_writes()) {
            return Err(Rejected::TransitionInProgress { group: name.clone(), epoch: t.epoch });
        }
        if group.paused.is_some() {
            return Ok(vec![]);
        }
        group.paused = Some(Pause { by: by.to_owned(), reason: reason.map(str::to_owned), at });
        group.revision = revision;
        Ok(vec![Event::GroupPaused { group: name.clone(), by: by.to_owned() }])
    }

    fn resume(&mut self, revision: Revision, name: &GroupName, by: &str) -> Result<Vec<Event>, Rejected> {
        let group = self.group_mut(name)?;
        if group.paused.take().is_none() {
            return Ok(vec![]);
        }
        group.revision = revision;
        Ok(vec![Event::GroupResumed { group: name.clone(), by: by.to_owned() }])
    }

    fn block(
        &mut self,
        revision: Revision,
        name: &GroupName,
        epoch: Epoch,
        reason: &BlockReason,
        since: WallTime,
    ) -> Result<Vec<Event>, Rejected> {
        let group = self.group_mut(name)?;
        let found = group.epoch_last();
        if found != epoch {
            return Err(Rejected::StaleEpoch { group: name.clone(), given: epoch, found });
        }
        if group.blocked.as_ref().is_some_and(|b| b.reason == *reason) {
            return Ok(vec![]);
        }
        group.blocked = Some(Block { reason: reason.clone(), since });
        group.revision = revision;
        Ok(vec![Event::GroupBlocked { group: name.clone(), reason: reason.clone() }])
    }

    fn unblock(&mut self, revision: Revision, name: &GroupName) -> Result<Vec<Event>, Rejected> {
        let group = self.group_mut(name)?;
        if group.blocked.take().is_none() {
            return Ok(vec![]);
        }
        group.revision = revision;
        Ok(vec![Event::GroupUnblocked { group: name.clone() }])
    }
}

impl State {
    /// The shards of a Redis Cluster, in the order of their names.
    pub fn shards_of<'a>(&'a self, cluster: &GroupName) -> impl Iterator<Item = &'a Group> + use<'a> {
        let (prefix, name) = (cluster.clone(), cluster.clone());
        let alike = self
            .groups
            .range(cluster.clone()..)
            .take_while(move |(group, _)| group.as_str().starts_with(prefix.as_str()));
        alike
            .map(|(_, group)| group)
            .filter(move |group| group.spec.shard().is_some_and(|shard| shard.cluster == name))
    }

    /// Whether a change of the settings needs an approval. An admin could otherwise create the second person, or remove
    /// the audit trail.
    pub fn settings_need_approval(&self) -> bool {
        self.groups.values().any(|group| group.spec.policy.needs_approval)
    }
}
