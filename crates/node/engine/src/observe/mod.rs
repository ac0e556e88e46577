//! Observes the members of all groups, and reports to the leader at once.
//!
//! The problem: a failover is only as fast as the detection of a death, and a death is certain only when
//! several nodes see it and the standbys agree. The idea: one prober for each member, started and stopped
//! with the committed configuration. Observations go into the [`ClusterView`]. That is the leader's view if
//! this node leads; otherwise they are streamed to the leader. When a connection ends, the whole group is
//! probed at once, so that the standbys' view is known within a round trip and not only at the next probe.
//! The members of an idle Redis group are probed less often, and so are those for which the node at their site vouches.
//!
//! This module must not judge: the leader decides what an observation means.

mod active_clusters;
mod cluster_view;
mod endpoint;
mod gate_table;
mod kafka;
mod neighbours;
mod node_records;
pub(crate) mod orphan_files;
mod pace;
mod probe_task;
pub(crate) mod probe_threads;
mod recheck;
mod report;
mod report_window;
mod stale_replicas;
mod vouches;
mod watched_group;

pub(crate) use report::run as report_to_leader;

use crate::changes::Changes;
use crate::latest_config::LatestConfig;
pub(crate) use active_clusters::ActiveClusters;
pub use cluster_view::{ClusterView, LeaseAsk, LeaseGrants, learners, voters};
pub use gate_table::GateTable;
pub use neighbours::{Neighbours, NodeHosts};
use pace::Pace;
use parking_lot::Mutex;
use primacy_consensus::Consensus;
use primacy_core::view::{LinkEnd, Reach, vouch};
use primacy_core::{Group, GroupName, Moment, SiteName};
use primacy_redis::{Links, Sighting};
use primacy_runtime::{now, sleep_until, slot_within};
use recheck::Rechecks;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, mpsc};
use vouches::NamedVouch;
use watched_group::WatchedGroup;

/// Sightings that wait to be taken in. Without room, a prober replaces its own sighting.
const SIGHTINGS_MAX: usize = 1_024;
/// Sightings that are taken in at once.
const BATCH_MAX: usize = 64;
/// How often the pace of the groups that are not idle is set again.
const PACE_EVERY: Duration = Duration::from_millis(500);
/// The shortest time between two passes over the vouches of all groups.
const VOUCHES_APART_MIN: Duration = Duration::from_millis(20);
/// A node vouches and relies only while it has heard the leader within this time. Otherwise the leader may lack its
/// reports, and a gate without a lease needs the probes of its own node.
const LEADER_HEARD_WITHIN: Duration = Duration::from_secs(1);

/// Watches the members of all groups.
pub(crate) struct Observer {
    pub(crate) site: SiteName,
    pub(crate) consensus: Consensus,
    pub(crate) links: Links,
    pub(crate) config: LatestConfig,
    pub(crate) cluster_view: Arc<ClusterView>,
    /// Notified of each sighting that has news.
    pub(crate) news: Arc<News>,
    /// The groups that must be probed now.
    pub(crate) probe_requests: Arc<ProbeRequests>,
}

/// Groups whose members are probed now instead of at the next interval.
#[derive(Default)]
pub(crate) struct ProbeRequests {
    groups: Mutex<BTreeSet<GroupName>>,
    wake: Notify,
}

impl ProbeRequests {
    /// Probes all members of a group now, because one of them has probably changed.
    pub(crate) fn ask(&self, group: &GroupName) {
        self.groups.lock().insert(group.clone());
        self.wake.notify_one();
    }

    async fn next(&self) -> BTreeSet<GroupName> {
        self.wake.notified().await;
        std::mem::take(&mut *self.groups.lock())
    }
}

/// Wakes the reporter when news cannot wait for the next batch.
#[derive(Default)]
pub(crate) struct News(Notify);

impl News {
    pub(crate) fn notify(&self) {
        self.0.notify_one();
    }

    pub(crate) async fn heard(&self) {
        self.0.notified().await;
    }
}

/// The probers of all groups.
#[derive(Default)]
struct Groups {
    all: BTreeMap<GroupName, WatchedGroup>,
    /// The groups that were not at rest at the last look.
    active: BTreeSet<GroupName>,
    changes: Changes,
    rechecks: Rechecks,
    /// When vouches are sent and checked next.
    vouches_at: Moment,
    grace: vouch::Grace,
}

impl Groups {
    /// Something has happened to a group, so it is not idle.
    fn note_event(&mut self, name: &GroupName, at: Moment) {
        self.quicken(name, at, Pace::note_event);
    }

    /// Tells the pace of a group what has happened, and counts the group as active.
    fn quicken(&mut self, name: &GroupName, at: Moment, note: fn(&mut Pace, Moment)) {
        let Some(watched) = self.all.get_mut(name) else { return };
        note(&mut watched.pace, at);
        self.active.insert(name.clone());
        watched.set_pace(self.active.len(), at);
    }

    fn set_paces(&mut self, at: Moment) {
        let active = self.active.len();
        self.active.retain(|name| {
            let Some(watched) = self.all.get_mut(name) else { return false };
            watched.set_pace(active, at);
            !watched.pace.is_at_rest(at)
        });
    }
}

impl Observer {
    /// Runs until it is dropped.
    pub(crate) async fn run(self) {
        let (sink, mut sightings) = mpsc::channel(SIGHTINGS_MAX);
        let mut revisions = self.consensus.revision_watch();
        let mut reloads = self.config.clone();
        let mut groups = Groups { vouches_at: now(), ..Groups::default() };
        let mut pace_due = sleep_until(slot_within(PACE_EVERY));
        let mut vouches_due = (groups.vouches_at, sleep_until(groups.vouches_at));
        let mut batch = Vec::with_capacity(BATCH_MAX);
        self.follow_configuration(&mut groups, &sink);
        loop {
            let recheck_at = groups.rechecks.next_at();
            if vouches_due.0 != groups.vouches_at {
                vouches_due = (groups.vouches_at, sleep_until(groups.vouches_at));
            }
            tokio::select! {
                // First what slows the probers down: a node that is short of CPU always has sightings.
                biased;
                () = &mut pace_due => {
                    groups.set_paces(now());
                    pace_due = sleep_until(slot_within(PACE_EVERY));
                }
                received = self.cluster_view.vouches.received() => {
                    for (from, vouches) in received.iter().filter(|_| self.hears_leader()) {
                        self.rely(from, vouches, &mut groups);
                    }
                }
                () = &mut vouches_due.1 => self.send_and_check_vouches(&mut groups),
                _ = sightings.recv_many(&mut batch, BATCH_MAX) => {
                    for sighting in batch.drain(..) {
                        self.take_in(sighting, &mut groups);
                    }
                }
                requested = self.probe_requests.next() => {
                    for name in &requested {
                        groups.note_event(name, now());
                        groups.all.get(name).inspect(|watched| watched.probe_now(|_| true));
                    }
                }
                () = until(recheck_at) => {
                    for (name, member) in groups.rechecks.take_due(now()) {
                        groups.all.get(&name).inspect(|watched| watched.probe_now(|m| *m == member));
                    }
                }
                Ok(()) = reloads.changed() => self.follow_credentials(&mut groups, &sink),
                changed = revisions.changed() => match changed {
                    Ok(()) => self.follow_configuration(&mut groups, &sink),
                    Err(_) => return,
                },
            }
        }
    }

    /// Makes the probers of each changed group equal to its committed members.
    fn follow_configuration(&self, groups: &mut Groups, sink: &mpsc::Sender<Sighting>) {
        let (at, mut ended) = (now(), BTreeSet::new());
        self.consensus.read(|state| {
            let changed = groups.changes.since_last(state);
            // First, because the pace of each depends on their number.
            self.links.ticks().set_groups(state.groups.len());
            groups.active.extend(changed.iter().cloned());
            for name in changed {
                self.links.set_group(&name, state.groups.get(&name).map(|group| &group.spec));
                let members = if let Some(group) = state.groups.get(&name) {
                    groups.all.entry(name.clone()).or_default().follow(self, group, sink, at)
                } else {
                    groups.rechecks.forget(&name);
                    groups.all.remove(&name).map_or_default(WatchedGroup::end)
                };
                groups.note_event(&name, at);
                ended.extend(members.into_iter().map(|member| (name.clone(), member)));
            }
        });
        if !ended.is_empty() {
            self.cluster_view.keep_own(|group, member| !ended.contains(&(group.clone(), member.clone())));
        }
    }

    /// Replaces the probers of Kafka clusters whose credentials have changed.
    fn follow_credentials(&self, groups: &mut Groups, sink: &mpsc::Sender<Sighting>) {
        self.consensus.read(|state| {
            for (name, watched) in &mut groups.all {
                // A group that has changed as well is left to `follow_configuration`.
                let is_known = |group: &&Group| groups.changes.revision(name) == Some(group.revision);
                if let Some(group) =
                    state.groups.get(name).filter(is_known).filter(|group| group.spec.is_kafka())
                {
                    watched.follow(self, group, sink, now());
                }
            }
        });
    }

    fn hears_leader(&self) -> bool {
        self.consensus.staleness().is_some_and(|age| age <= LEADER_HEARD_WITHIN)
    }

    fn rely(&self, from: &SiteName, vouches: &[NamedVouch], groups: &mut Groups) {
        let (active, at) = (groups.active.len(), now());
        for vouch in vouches {
            let watched = groups.all.get_mut(&vouch.0);
            if watched.is_some_and(|watched| watched.rely(&self.cluster_view, from, vouch, active, at)) {
                groups.note_event(&vouch.0, at);
            }
        }
    }

    fn send_and_check_vouches(&self, groups: &mut Groups) {
        let (active, at) = (groups.active.len(), now());
        let may_vouch = !self.cluster_view.is_leaving() && self.hears_leader();
        let (mut vouches, mut members, mut next_at) = (Vec::new(), 0, slot_within(vouch::SEND_EVERY));
        let grace = groups.grace.after_lag(at.since(groups.vouches_at), groups.all.len(), at);
        metrics::gauge!("primacy_vouch_grace_seconds").set(grace.as_secs_f64());
        for (name, watched) in &mut groups.all {
            watched.grace = grace;
            if may_vouch {
                watched.vouch(name, active, at, &mut vouches);
            }
            if watched.late_at.is_some_and(|late_at| late_at <= at) {
                watched.expire_vouches(active, at);
            }
            members += watched.members_vouched;
            next_at = watched.late_at.unwrap_or(next_at).min(next_at);
        }
        self.cluster_view.vouches.send(vouches);
        self.cluster_view.vouches.set_members(members);
        groups.vouches_at = next_at.max(now().after(VOUCHES_APART_MIN));
    }

    fn take_in(&self, sighting: Sighting, groups: &mut Groups) {
        let (group, member) = (sighting.group.clone(), sighting.member.clone());
        let is_repeat = sighting.is_repeat;
        // The member may have been removed meanwhile.
        let Some(watched) = groups.all.get_mut(&group) else { return };
        let Some((address, observation)) = watched.complete(sighting) else { return };
        let stays_here = is_repeat && self.cluster_view.note_repeat(&group, &member, &observation);
        let is_news =
            !stays_here && self.cluster_view.see(now(), &self.consensus, &group, &member, &observation);
        if is_news {
            self.news.notify();
            groups.rechecks.note(&group, &member, address, &observation);
            if link_ended(&observation.reach) {
                watched.probe_now(|other| *other != member);
                tracing::debug!(%group, %member, "a connection ended; probing the whole group");
            }
        }
        if observation.status().is_none() && watched.pace.is_primary(&member) {
            let site = self
                .consensus
                .read(|state| Some(state.groups.get(&group)?.spec.member(&member)?.site.clone()));
            site.inspect(|site| self.consensus.suspect_site(site));
        }
        let is_primary = watched.pace.is_primary(&member);
        let is_event = (is_primary && watched.take_in_primary(self, &group, &observation)) || is_news;
        if !is_event && is_primary && watched.is_slow_turn(&observation) {
            if watched.pace.is_at_rest(now()) {
                self.news.notify();
            }
            groups.quicken(&group, now(), Pace::note_slow_turn);
        } else if is_event {
            if observation.status().is_some() && watched.pace.is_calm(now()) {
                // The other sites may rely on this node's probes. The estimate of a loss needs the first write at once.
                groups.vouches_at = groups.vouches_at.min(now().after(VOUCHES_APART_MIN));
                self.news.notify();
            }
            groups.note_event(&group, now());
        }
    }
}

fn link_ended(reach: &Reach) -> bool {
    matches!(reach, Reach::Down { ended: Some(LinkEnd::Eof | LinkEnd::Reset), .. })
}

/// Waits until `at`, or for ever if it is `None`.
pub(crate) async fn until(at: Option<Moment>) {
    match at {
        Some(at) => sleep_until(at).await,
        None => std::future::pending().await,
    }
}
