//! The mirrors into Kafka clusters that this node runs, each under a lease.
//!
//! The problem: two mirrors into one cluster would both write, and a mirror that copies from a cluster that
//! is no longer active would write wrong records. The idea: the leader leases each mirror to one node at a
//! time, for one epoch. A mirror checks before each write that its lease is valid, and is stopped when it is
//! not. A mirror that starts again finds out from the target where to continue.
//!
//! This module must not know how records are copied: that is the task of `primacy_kafka_mirror`.

mod deleted;
mod ending;
mod external;
mod figures;
mod link;
mod proof;

use super::{Intent, SiteServices, intent};
use crate::credentials::cluster_access;
use crate::exports;
use crate::telemetry::Gauges;
use external::ExternalMonitor;
use figures::report_of;
use parking_lot::{Mutex, MutexGuard};
use primacy_core::state::shared_clusters::foreign_patterns;
use primacy_core::view::{MirrorEnding, MirrorReport};
use primacy_core::{
    Address, CollectOrdered, Entrance, Epoch, ForeignPatterns, GapPolicy, Group, GroupName, KafkaSpec,
    LagBudget, MemberName, MirrorEngine, MirrorSpec, Moment, OnNoSite, Revision, State, SyncStage,
    Transition,
};
use primacy_kafka::{ClusterAccess, Continuity, PatternError, Patterns};
use primacy_kafka_mirror::external::ExternalPlan;
use primacy_kafka_mirror::{Authority, Deletions, Exports, Gaps, Mirror, MirrorPlan, RateLimit};
use primacy_rules::decide::lease;
use primacy_runtime::{Task, now, sleep, spawn, timeout};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tracing::{error, info};

/// How often a mirror's figures are read.
const FIGURES_EVERY: Duration = Duration::from_millis(250);

type Key = (GroupName, MemberName);

/// The mirrors that this node runs.
#[derive(Default)]
pub(super) struct Mirrors {
    running: Mutex<BTreeMap<Key, RunningMirror>>,
    /// One limit for all mirrors of a group, so that they share the rate fairly.
    limits: Mutex<BTreeMap<GroupName, (u64, RateLimit)>>,
    gauges: Mutex<Gauges>,
    deleted: deleted::Sweeper,
}

/// The parameters of a mirror. When they change, a new mirror replaces it.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Job {
    epoch: Epoch,
    source: Vec<Address>,
    target: Vec<Address>,
    spec: MirrorSpec,
    /// The keys of a group whose gates wait for a standby.
    held: Option<KafkaSpec>,
    foreign: ForeignPatterns,
    /// The digest of the credentials.
    credentials: u64,
    /// The active member, and its cluster id when it was made active, as far as known.
    from: MemberName,
    source_id: String,
    /// Whether another cluster was the active one before.
    is_after_change: bool,
    /// Whether an operator has accepted that the active cluster has lost data.
    is_after_loss: bool,
    /// Whether the leader has found that the active cluster has lost its data. This node may know less.
    is_source_reset: bool,
}

/// Until when a mirror may write, shared with its writers: in microseconds of this node's clock.
#[derive(Clone)]
struct Until(Arc<AtomicU64>);

impl Until {
    fn new(until: Moment) -> Until {
        Until(Arc::new(AtomicU64::new(until.0)))
    }

    /// Does nothing after [`Until::end`].
    fn renew(&self, until: Moment) {
        let _ =
            self.0.try_update(Ordering::AcqRel, Ordering::Acquire, |before| (before > 0).then_some(until.0));
    }

    fn end(&self) {
        self.0.store(0, Ordering::Release);
    }

    fn has_ended(&self) -> bool {
        self.0.load(Ordering::Acquire) == 0
    }

    fn holds(&self, at: Moment) -> bool {
        at.0 < self.0.load(Ordering::Acquire)
    }
}

struct RunningMirror {
    job: Job,
    handle: Handle,
    /// Whether the history has what only the target had: see [`Exports::is_counted`].
    is_counted: Arc<AtomicBool>,
    /// Drains and stops the mirror for the transition of this epoch.
    ending: Option<(Epoch, Task<()>)>,
    /// Proves that the target is complete for this appointment.
    proving: Option<(Revision, Task<()>)>,
    /// Reports the mirror's state to the leader.
    _teller: Task<()>,
}

/// What the tasks of a running mirror share.
#[derive(Clone)]
struct Handle {
    epoch: Epoch,
    until: Until,
    work: Work,
    ended: Arc<Mutex<Option<MirrorEnding>>>,
    complete_for: Arc<Mutex<Option<Revision>>>,
}

/// What the committed state asks of the mirror into one member.
struct MirrorTarget {
    job: Job,
    /// The transition away from the source. No mirror starts during it.
    transition: Option<Transition>,
    /// How long the mirror may drain for it.
    drain_within: Duration,
    is_counted: bool,
    /// The appointment for which the target is to be proven complete.
    awaited: Option<Revision>,
    /// What this node knows of the state of the source.
    continuity: Continuity,
}

/// The program that copies.
#[derive(Clone)]
enum Work {
    Ours(Arc<Mirror>),
    Others(Arc<ExternalMonitor>),
}

impl Work {
    fn is_superseded(&self) -> bool {
        match self {
            Work::Ours(mirror) => mirror.is_superseded(),
            Work::Others(_) => false,
        }
    }
}

impl Handle {
    fn has_stopped(&self) -> bool {
        self.until.has_ended() || matches!(&self.work, Work::Ours(mirror) if mirror.is_stopped())
    }

    fn is_ready(&self) -> bool {
        match &self.work {
            Work::Ours(mirror) => mirror.is_ready(),
            Work::Others(_) => false,
        }
    }

    fn report(&self, at: Moment) -> MirrorReport {
        let (epoch, leased) = (self.epoch, self.until.holds(at));
        let report = match &self.work {
            Work::Ours(mirror) => mirror.with_status(|status| report_of(status, epoch, leased, at)),
            Work::Others(watched) => watched.report(epoch, leased, at),
        };
        MirrorReport { ending: self.ended.lock().clone(), sync: self.sync_report(at), ..report }
    }
}

impl SiteServices {
    /// Starts the mirrors that have a lease and stops the others.
    pub(super) fn reconcile_mirrors(self: &Arc<Self>, at: Moment) {
        let wanted = self.consensus.read(|state| {
            let of = |group: &Group| {
                let of_member = |member: MemberName| {
                    wanted(self, state, group, &member)
                        .map(|wanted| ((group.spec.name.clone(), member), wanted))
                };
                mirrored_to(group).into_iter().filter_map(of_member).collect::<Vec<_>>()
            };
            state.groups.values().flat_map(of).collect_ordered::<BTreeMap<Key, MirrorTarget>>()
        });
        let delays = wanted.iter().map(|((group, _), wanted)| (group, wanted.job.spec.delete_after_ms));
        self.mirrors.deleted.sweep(&self.config.node.data_dir, delays, at);
        let mut running = self.mirrors.running();
        running.retain(|key, mirror| {
            let leased = self.leases.mirror(&key.0, &key.1, mirror.job.epoch, at).is_some();
            let is_wanted = wanted.get(key).is_some_and(|wanted| mirror.is(wanted));
            let goes_on = leased && is_wanted && self.wrong_cluster(key, &mirror.job).is_none();
            // A mirror that another node's mirror superseded starts anew once this node has the lease again.
            let goes_on = goes_on && !mirror.handle.work.is_superseded();
            if !goes_on {
                info!(group = %key.0, member = %key.1, epoch = mirror.job.epoch.0, "the mirror on this node stops");
                // The mirror checks its lease before each write, so it writes nothing more.
                mirror.handle.until.end();
                self.report_mirror(key, mirror.handle.report(at));
            }
            goes_on
        });
        self.cluster_view.keep_mirrors(|group, member| wanted.contains_key(&(group.clone(), member.clone())));
        for (key, MirrorTarget { job, transition, drain_within, is_counted, awaited, continuity }) in wanted {
            let Some(until) = self.leases.mirror(&key.0, &key.1, job.epoch, at) else { continue };
            if let Some(mirror) = running.get_mut(&key) {
                mirror.is_counted.store(is_counted, Ordering::Release);
                mirror.prove(awaited);
                mirror.handle.until.renew(until);
                if let Work::Ours(ours) = &mirror.handle.work {
                    ours.expect_switchover(self.leases.holds_transactions(&key.0, job.epoch));
                }
                mirror.ending.take_if(|(epoch, _)| transition.as_ref().is_none_or(|t| t.epoch != *epoch));
                if mirror.ending.is_none() {
                    let t = transition.filter(|t| t.to == key.1);
                    mirror.ending = t.and_then(|t| self.end_mirror(&key, &mirror.handle, &t, drain_within));
                }
                continue;
            }
            if transition.is_some() {
                continue;
            }
            if let Some(trouble) = self.wrong_cluster(&key, &job) {
                let idle = MirrorReport::nothing(at, job.epoch);
                self.report_mirror(&key, MirrorReport { trouble: Some(trouble), ..idle });
                continue;
            }
            if let Some(mut mirror) = self.start_mirror(&key, job, until, is_counted, continuity) {
                mirror.prove(awaited);
                running.insert(key, mirror);
            }
        }
    }

    /// Why nothing may be copied: an address leads to the wrong cluster, or this node does not know yet where
    /// it leads.
    fn wrong_cluster(&self, (group, member): &Key, job: &Job) -> Option<String> {
        let Some((_, source)) = self.cluster_view.own_answer(group, &job.from) else {
            return Some(format!("{} has not answered this node yet", job.from));
        };
        if !job.source_id.is_empty() && source.run_id != job.source_id {
            return Some(format!(
                "nothing is copied, because {} answers as cluster {}, and cluster {} was made active; correct its \
                 bootstrap addresses",
                job.from, source.run_id, job.source_id
            ));
        }
        if let Some(reset) = source.as_cluster().and_then(|cluster| cluster.reset.as_ref()) {
            return Some(format!("nothing is copied, because {} {}", job.from, reset.reason));
        }
        if job.is_source_reset {
            return Some(format!("nothing is copied, because {} has lost what it had", job.from));
        }
        let target = self.cluster_view.own_answer(group, member);
        target.is_some_and(|(_, target)| target.run_id == source.run_id).then(|| {
            format!(
                "{member} and {} are the same cluster ({}); correct the bootstrap addresses of one of them",
                job.from, source.run_id
            )
        })
    }

    fn start_mirror(
        self: &Arc<Self>,
        key: &Key,
        job: Job,
        until: Moment,
        is_counted: bool,
        continuity: Continuity,
    ) -> Option<RunningMirror> {
        let (group, member) = key;
        let (until, is_counted) = (Until::new(until), Arc::new(AtomicBool::new(is_counted)));
        let mut source = self.access_with_spares(group, &job.source);
        source.continuity = Some(continuity);
        let work = match job.spec.engine {
            MirrorEngine::Builtin => {
                Work::Ours(self.start_ours(key, &job, source, &until, is_counted.clone())?)
            }
            MirrorEngine::External => Work::Others(ExternalMonitor::start(ExternalPlan {
                source,
                target: cluster_access(&self.latest().kafka, group, &job.target),
                topics: topics(key, &job.spec)?,
                source_name: job.from.to_string(),
                target_name: member.to_string(),
            })),
        };
        let handle =
            Handle { epoch: job.epoch, until, work, ended: Arc::default(), complete_for: Arc::default() };
        let teller = spawn(forward_reports(Arc::downgrade(self), key.clone(), handle.clone()));
        Some(RunningMirror { job, handle, is_counted, ending: None, proving: None, _teller: teller })
    }

    fn start_ours(
        self: &Arc<Self>,
        key: &Key,
        job: &Job,
        source: ClusterAccess,
        until: &Until,
        is_counted: Arc<AtomicBool>,
    ) -> Option<Arc<Mirror>> {
        let (group, member) = key;
        let holds = until.clone();
        let plan = MirrorPlan {
            group: group.to_string(),
            standby: member.to_string(),
            epoch: job.epoch.0,
            source,
            target: self.access_with_spares(group, &job.target),
            topics: topics(key, &job.spec)?.without(patterns(key, &job.foreign.topics)?),
            groups: patterns(key, &job.spec.groups)?.without(patterns(key, &job.foreign.groups)?),
            gaps: match job.spec.gaps {
                GapPolicy::Translate => Gaps::Translate,
                GapPolicy::Refuse => Gaps::Refuse,
                GapPolicy::Fill if job.spec.entrance == Entrance::Gate => Gaps::Hide,
                GapPolicy::Fill => Gaps::Fill,
            },
            clients_use_gates: job.spec.entrance == Entrance::Gate,
            rate: job.spec.rate_max_bytes.map(|rate| self.mirrors.limit(group, rate)),
            authority: Authority::new(move || holds.holds(now())),
            buffer_bytes_max: MirrorPlan::BUFFER_BYTES_MAX,
            hold: job
                .held
                .as_ref()
                .and_then(|kafka| self.hold(group, job.epoch, kafka, Some(member.clone())))
                .map(Arc::new),
            deletions: Some(Deletions {
                dir: exports::deleted_dir(&self.config.node.data_dir, group),
                after: Duration::from_millis(job.spec.delete_after_ms),
                is_after_loss: job.is_after_loss,
            }),
            exports_dir: exports::dir(&self.config.node.data_dir, group, member, job.epoch),
            exports: job.is_after_change.then(|| Exports {
                is_counted: Authority::new(move || is_counted.load(Ordering::Acquire)),
                is_recent: job.spec.rejoin == primacy_core::Rejoin::Recent,
            }),
        };
        info!(%group, %member, from = %job.from, epoch = job.epoch.0, "the mirror on this node starts");
        Some(Arc::new(Mirror::start(plan)))
    }

    fn report_mirror(&self, (group, member): &Key, report: MirrorReport) {
        if self.cluster_view.note_mirror(group, member, report) {
            self.news.notify();
        }
    }
}

impl Mirrors {
    /// Records the metrics of each mirror.
    pub(super) fn record(&self, at: Moment) {
        let mut gauges = self.gauges.lock();
        for ((group, member), running) in self.running().iter() {
            let report = running.handle.report(at);
            figures::record(&mut gauges, group, member, &report, at);
            if let Work::Ours(mirror) = &running.handle.work {
                figures::record_parts(&mut gauges, group, member, &mirror.status());
                figures::record_troubles(&mut gauges, group, member, mirror.confirmer());
            }
        }
        gauges.end();
    }

    fn limit(&self, group: &GroupName, rate: u64) -> RateLimit {
        let mut limits = self.limits.lock();
        let known = limits.get(group).filter(|(known, _)| *known == rate);
        if let Some((_, limit)) = known {
            return limit.clone();
        }
        let limit = RateLimit::new(rate);
        limits.insert(group.clone(), (rate, limit.clone()));
        limit
    }

    fn running(&self) -> MutexGuard<'_, BTreeMap<Key, RunningMirror>> {
        self.running.lock()
    }
}

impl RunningMirror {
    /// Whether this is the wanted mirror. One that was stopped for a transition starts anew after a rollback.
    fn is(&self, wanted: &MirrorTarget) -> bool {
        let under_way = wanted.transition.as_ref().map(|t| t.epoch);
        let is_ending = self.ending.as_ref().is_some_and(|(epoch, _)| Some(*epoch) == under_way);
        self.job == wanted.job && (is_ending || !self.handle.has_stopped())
    }
}

/// The members that are copied to. Each node requests a lease on each; the leader prefers nodes at the
/// member's site.
pub(super) fn mirrored_to(group: &Group) -> Vec<MemberName> {
    let Some(primary) = group.primary.as_ref().filter(|_| group.spec.is_kafka()) else { return Vec::new() };
    let standbys = group.spec.members.iter().filter(|m| m.name != primary.member);
    standbys.map(|m| m.name.clone()).collect()
}

fn wanted(
    services: &SiteServices,
    state: &State,
    group: &Group,
    member: &MemberName,
) -> Option<MirrorTarget> {
    let primary = group.primary.as_ref()?;
    let replaced = group.replacement_of(member);
    // An operator names the first cluster when the nodes were founded anew, and any other may have been active before.
    let is_first = group.promotion().is_some_and(|t| t.from.is_none() && t.requested_by.is_none());
    let held = group.spec.kafka().filter(|_| group.spec.has_sync_standby());
    let awaited = group
        .sync_standby()
        .filter(|standby| standby.member == *member && standby.stage == SyncStage::Awaited);
    let awaited = awaited.map(|standby| standby.since);
    let job = Job {
        epoch: primary.epoch,
        source: group.spec.member(&primary.member)?.addresses().to_vec(),
        target: group.spec.member(member)?.addresses().to_vec(),
        // A mirror that starts anew does not know its lag for a moment, and the budget is not its concern.
        spec: MirrorSpec { max_lag: LagBudget::Any, ..group.spec.mirror()?.clone() },
        held: held.map(|kafka| KafkaSpec {
            on_no_site: OnNoSite::Refuse,
            transaction_wait_ms: 0,
            drain_timeout_ms: 0,
            ..kafka.clone()
        }),
        credentials: *services.latest().kafka_digests.of(&group.spec.name),
        foreign: foreign_patterns(state, &group.spec),
        from: primary.member.clone(),
        source_id: primary.lineage.run_id.clone(),
        is_after_change: !is_first,
        is_after_loss: group.promotion().is_some_and(Transition::keeps_primary),
        is_source_reset: group.reset_since().is_some(),
    };
    let transition = group.transition.clone().filter(|_| intent(group) != Intent::None);
    let is_counted = replaced.is_none_or(|t| t.orphaned_bytes.is_some());
    let continuity = services.cluster_view.kafka.follow(group, &primary.member);
    let lease_ttl = services.config.cluster.timings.lease_ttl;
    let drain_within = transition.as_ref().map_or_default(|t| lease::drain_within(&group.spec, t, lease_ttl));
    Some(MirrorTarget { job, transition, drain_within, is_counted, awaited, continuity })
}

fn topics(key: &Key, spec: &MirrorSpec) -> Option<Patterns> {
    usable(key, Patterns::from_topics(&spec.topic_patterns()))
}

fn patterns(key: &Key, texts: &[String]) -> Option<Patterns> {
    usable(key, Patterns::new(texts))
}

fn usable((group, member): &Key, compiled: Result<Patterns, PatternError>) -> Option<Patterns> {
    let log = |error: &PatternError| {
        error!(%group, %member, %error, "nothing is mirrored; correct the pattern in groups.toml");
    };
    compiled.inspect_err(log).ok()
}

/// Reports the state of a mirror to the leader, until the mirror stops.
async fn forward_reports(services: Weak<SiteServices>, key: Key, handle: Handle) {
    loop {
        let Some(services) = services.upgrade() else { return };
        let was_ready = handle.is_ready();
        services.report_mirror(&key, handle.report(now()));
        drop(services);
        match &handle.work {
            // The outage of a transition ends with the next report.
            Work::Ours(mirror) if !was_ready => drop(timeout(FIGURES_EVERY, mirror.until_ready()).await),
            Work::Ours(_) | Work::Others(_) => sleep(FIGURES_EVERY).await,
        }
    }
}
