//! The probers of one group.

mod vouching;

use super::pace::Pace;
use super::probe_task::ProbeTask;
use super::stale_replicas::Replicas;
use super::{Observer, endpoint, kafka};
use crate::credentials::cluster_access;
use primacy_core::view::vouch::{MemberWatch, Reliance};
use primacy_core::view::{ConnectFailure, Growth, Observation, PROBE_EVERY, Reach, TURN_COVERED};
use primacy_core::{
    Address, Group, GroupName, MemberName, MemberSpec, MirrorSpec, Moment, Probe, SiteName, TopicPatterns,
};
use primacy_redis::{Prober, ProberHandle, Sighting};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::{mpsc, watch};

#[derive(Default)]
pub(super) struct WatchedGroup {
    /// Boxed, because a map has room for eleven values.
    members: BTreeMap<MemberName, Box<Member>>,
    pub(super) pace: Pace,
    replicas: Option<Replicas>,
    /// The digest of the credentials with which the probers of Kafka clusters log in.
    credentials: u64,
    /// None if the group has no vouches.
    reliance: Option<Reliance>,
    /// Whether a member at this site may have an answer without a vouch.
    may_have_answer: bool,
    /// How much longer than usual this node waits for a vouch.
    pub(super) grace: Duration,
    /// When the first vouch is late.
    pub(super) late_at: Option<Moment>,
    /// For how many members at other sites this node relies on vouches.
    pub(super) members_vouched: usize,
}

struct Member {
    address: Address,
    probe: Probe,
    prober: Watcher,
    growth: Growth,
    /// The site of the member; none if it is this node's site.
    other_site: Option<SiteName>,
    watch: MemberWatch,
}

/// The prober of a member.
enum Watcher {
    Redis(ProberHandle),
    Kafka(ProbeTask, kafka::Topics),
    Endpoint(ProbeTask),
}

impl WatchedGroup {
    /// Makes the probers equal to the committed members. Returns the members whose probers have ended.
    pub(super) fn follow(
        &mut self,
        observer: &Observer,
        group: &Group,
        sink: &mpsc::Sender<Sighting>,
        at: Moment,
    ) -> Vec<MemberName> {
        let ended = self.members.extract_if(.., |name, member| {
            group.spec.member(name).is_none_or(|m| m.address != member.address || m.probe != member.probe)
        });
        let ended = ended.map(|(name, _)| name).collect();
        let credentials = *observer.config.borrow().kafka_digests.of(&group.spec.name);
        if std::mem::replace(&mut self.credentials, credentials) != credentials {
            self.members.retain(|_, member| !matches!(member.prober, Watcher::Kafka(..)));
        }
        // The topics of a Kafka group, on which this node's rights are checked.
        let topics = group.spec.mirror().map_or_default(MirrorSpec::topic_patterns);
        for spec in &group.spec.members {
            let member = self.members.entry(spec.name.clone()).or_insert_with(|| {
                Box::new(Member {
                    address: spec.address.clone(),
                    probe: spec.probe.clone(),
                    prober: start(observer, group, spec, &topics, sink.clone()),
                    growth: Growth::default(),
                    other_site: None,
                    watch: MemberWatch::default(),
                })
            });
            member.other_site = Some(spec.site.clone()).filter(|site| *site != observer.site);
            if let Watcher::Kafka(_, told) = &member.prober {
                observer.cluster_view.kafka.follow(group, &spec.name);
                told.send_if_modified(|known| std::mem::replace(known, topics.clone()) != topics);
            }
        }
        self.pace.follow(group, at);
        self.reliance = Reliance::of(group, observer.config.borrow().node.id);
        self.replicas = Replicas::of(group, &observer.site, self.replicas.take());
        ended
    }

    /// Ends all probers, and returns their members.
    pub(super) fn end(self) -> Vec<MemberName> {
        self.members.into_keys().collect()
    }

    /// Sets the pauses while so many groups are not idle.
    pub(super) fn set_pace(&mut self, active: usize, at: Moment) {
        let relying_pause = self.relying_pause(active, at);
        self.members_vouched = 0;
        for (name, member) in &self.members {
            let vouched_pause = relying_pause.filter(|_| self.is_vouched_for(member, at));
            self.members_vouched += usize::from(vouched_pause.is_some() && member.other_site.is_some());
            match &member.prober {
                Watcher::Redis(prober) => {
                    let pause = vouched_pause.unwrap_or_else(|| self.pace.pause(name, active, at));
                    prober.set_pause(pause, vouched_pause.is_none() && !self.has_detached());
                }
                Watcher::Endpoint(prober) | Watcher::Kafka(prober, _) => {
                    prober.set_pause(vouched_pause.unwrap_or_default());
                }
            }
        }
    }

    /// Whether a primary at this site lacks a member. The passive bound then needs each of this node's own answers.
    fn has_detached(&self) -> bool {
        self.replicas.as_ref().is_some_and(|replicas| replicas.has_detached)
    }

    /// Probes these members now instead of at the next interval.
    pub(super) fn probe_now(&self, is_meant: impl Fn(&MemberName) -> bool) {
        for (_, member) in self.members.iter().filter(|(name, _)| is_meant(name)) {
            match &member.prober {
                Watcher::Redis(prober) => prober.probe_now(),
                Watcher::Endpoint(prober) | Watcher::Kafka(prober, _) => prober.probe_now(),
            }
        }
    }

    /// Makes the observation of a sighting: adds whether the member is busy, and the past offsets of a primary that is
    /// down. Returns its address too. `None` if it is no member.
    pub(super) fn complete(&mut self, mut sighting: Sighting) -> Option<(&Address, Observation)> {
        let member = self.members.get_mut(&sighting.member)?;
        let mut offsets = Vec::new();
        if let Watcher::Redis(prober) = &member.prober {
            prober.note_if_busy(&mut sighting);
            match &sighting.reach {
                Reach::Up(status) => member.growth.record(sighting.at, status),
                Reach::Down { .. } => {
                    // The sighting of the last answer may have been replaced by this one.
                    if let Some((at, status)) = &sighting.last_up {
                        member.growth.record(*at, status);
                    }
                    if self.pace.is_primary(&sighting.member) {
                        offsets = member.growth.offsets().to_vec();
                    }
                }
            }
        }
        let Sighting { at, reach, last_up, rate_peak_bytes, pause, .. } = sighting;
        let mut seen = Observation { at, reach, last_up, rate_peak_bytes, pause, offsets };
        let was_vouched_for = member.watch.vouched_until().is_some();
        member.watch.complete(&mut seen);
        if was_vouched_for && member.watch.vouched_until().is_none() {
            self.late_at = Some(at);
        }
        self.may_have_answer |= member.other_site.is_none();
        Some((&member.address, seen))
    }

    /// Takes in an observation of the primary. Returns whether the group needs the full pace because of it.
    pub(super) fn take_in_primary(
        &mut self,
        observer: &Observer,
        name: &GroupName,
        seen: &Observation,
    ) -> bool {
        let is_written =
            seen.status().is_some_and(|status| self.pace.note_offset(seen.at, status.offset_bytes));
        self.pace.is_refused =
            matches!(seen.reach, Reach::Down { connect: Some(ConnectFailure::Refused), .. });
        let pause_max = self.pace.primary_pause_max();
        let is_overdue =
            self.replicas.as_mut().is_some_and(|replicas| replicas.take_in(observer, name, seen, pause_max));
        self.pace.has_overdue_replica = is_overdue;
        is_written || is_overdue || self.has_detached()
    }

    /// Whether an answer of the primary took longer than the passive bound allows for. Only a node at its site can tell.
    pub(super) fn is_slow_turn(&self, seen: &Observation) -> bool {
        self.replicas.is_some()
            && seen.status().is_some_and(|status| Duration::from_micros(status.rtt_us) > TURN_COVERED)
    }
}

fn start(
    observer: &Observer,
    of: &Group,
    spec: &MemberSpec,
    topics: &TopicPatterns,
    sink: mpsc::Sender<Sighting>,
) -> Watcher {
    let (group, name) = (of.spec.name.clone(), spec.name.clone());
    match &spec.probe {
        Probe::Native => {
            Watcher::Redis(Prober::spawn(&observer.links, group, name, &spec.address, PROBE_EVERY, sink))
        }
        Probe::Tcp | Probe::Http { .. } => {
            Watcher::Endpoint(endpoint::watch(group, name, spec.address.clone(), spec.probe.clone(), sink))
        }
        Probe::Cluster { bootstrap } => {
            let mut access = cluster_access(&observer.config.borrow().kafka, &group, bootstrap);
            access.continuity = Some(observer.cluster_view.kafka.follow(of, &name));
            let (told, topics) = watch::channel(topics.clone());
            Watcher::Kafka(kafka::watch(group, name, access, topics, sink), told)
        }
    }
}
