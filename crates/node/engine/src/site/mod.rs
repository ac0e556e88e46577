//! What this node does at its own site, so that only the primary accepts writes: leases, witnesses, gates,
//! mirrors. Hooks run here too.
//!
//! The problem: the leader cannot reach a site that is cut off, so whatever keeps a primary open there must
//! end by itself. The idea: everything here holds only under a lease, and each service stops itself when its
//! lease ends. The [`SiteServices`] follow the committed state and the leases. They attach the witness if
//! this node is appointed, seal its tail when an unplanned transition begins, and report both to the leader
//! at once.
//!
//! This module must not decide which member is the primary. When a lease ends, it detaches the witness and closes
//! the gates for which the standbys do not confirm. It never tells Redis to refuse writes: a failure of the
//! coordinator nodes must not stop Redis.

mod addresses;
mod ask;
pub(crate) mod backup;
pub(crate) mod canary;
mod comparisons;
mod covered;
mod drain;
mod early_leases;
pub mod exports;
mod gates;
pub(crate) mod hooks;
mod kill;
mod leases;
mod mirrors;
pub(crate) mod orphans;
mod pauses;
mod remote_copy;
mod rescue_starts;
mod rewind;
mod sentinel_gates;
mod spares;
mod tails;
mod transactions;
mod users;
mod witness_session;

pub(crate) use addresses::SavedAddresses;
pub use addresses::saved_ips;
pub use gates::ClientFilter;
pub(crate) use gates::{Gates, sample_gates};
pub use remote_copy::{relay_remote_copy, watch_remote_copy};
pub use sentinel_gates::GateNaming;
pub use tails::{RescueRequest, TailError, send};

use crate::changes::Changes;
use crate::latest_config::LatestConfig;
use crate::observe::{ClusterView, News, ProbeRequests, until};
use crate::peers::Peers;
use crate::telemetry::Gauges;
use crate::timers::Timers;
use leases::{LeaseLength, LeaseNeed, Leases};
use mirrors::Mirrors;
use parking_lot::{Mutex, MutexGuard};
use primacy_config::NodeConfig;
use primacy_consensus::Consensus;
use primacy_core::view::{AppliedRevision, EntranceReport, GateReport, GateRequests, View};
use primacy_core::{
    Durability, Epoch, FencePolicy, Group, GroupName, GroupSpec, HostPort, Moment, NodeId, RepliesOn,
    Revision,
};
use primacy_redis::{Links, Tail, TailServer, WitnessOptions};
use primacy_rules::decide::lease;
use primacy_runtime::{now, wall, watch};
use remote_copy::RemoteCopy;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
pub use users::users_file;
use witness_session::WitnessSession;

/// While the last connections of a closing gate end, the gates are checked this often.
const CLOSING: Duration = Duration::from_millis(2);

/// After this time no node's earlier answer of a silent member counts any more.
const LOOK_WITHIN: Duration = Duration::from_secs(3);

/// The site services of one node.
pub struct SiteServices {
    /// This node.
    pub me: NodeId,
    /// The node.toml of the start.
    pub config: Arc<NodeConfig>,
    latest: LatestConfig,
    /// The committed state.
    pub consensus: Consensus,
    /// The connections to Redis servers.
    pub links: Links,
    /// What the nodes observe.
    pub cluster_view: Arc<ClusterView>,
    pub(crate) news: Arc<News>,
    probe_requests: Arc<ProbeRequests>,
    /// The channels to the other nodes.
    pub peers: Arc<Peers>,
    pub(crate) tails: TailServer,
    /// The address at which replicas fetch tails from this node, and under which a primary lists its witness.
    pub(crate) announce: HostPort,
    pub(crate) gates: Gates,
    /// Locked alone.
    gate_offers: sentinel_gates::GateOffers,
    /// Lock order: witness sessions, remote copies, cluster view.
    witness_sessions: Mutex<BTreeMap<GroupName, WitnessSession>>,
    /// The remote copies: streams of primaries at other sites.
    remote_copies: Mutex<BTreeMap<GroupName, RemoteCopy>>,
    comparisons: comparisons::Comparisons,
    /// Locked alone.
    rescue_starts: rescue_starts::RescueStarts,
    leases: Leases,
    /// Locked before the cluster view.
    mirrors: Mirrors,
    /// Locked alone.
    transaction_listers: transactions::Listers,
    /// Locked last.
    kafka_spares: spares::KafkaSpares,
    /// Locked alone.
    recorders: backup::Recorders,
    /// The groups whose witnesses or gates have news. `wake` is notified of them.
    told: Mutex<BTreeSet<GroupName>>,
    /// The groups whose gates a reload has changed, likewise.
    regated: Mutex<BTreeSet<GroupName>>,
    wake: Notify,
    /// Rises whenever a witness session begins, attaches or ends. Tasks that follow its tail watch this.
    changed: watch::Sender<u64>,
    gauges: Mutex<Gauges>,
}

/// What the site services are built from.
pub(crate) struct SiteDependencies {
    pub(crate) me: NodeId,
    pub(crate) latest: LatestConfig,
    pub(crate) consensus: Consensus,
    pub(crate) links: Links,
    pub(crate) cluster_view: Arc<ClusterView>,
    pub(crate) news: Arc<News>,
    pub(crate) probe_requests: Arc<ProbeRequests>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) announce: HostPort,
    pub(crate) gates: Gates,
}

/// What the report of a group's gates takes from the applied state.
struct AppliedGroup {
    epoch: Epoch,
    revision: Revision,
    intent: Intent,
    entrance: EntranceReport,
}

impl SiteServices {
    pub(crate) fn new(parts: SiteDependencies) -> Arc<SiteServices> {
        let SiteDependencies {
            me,
            latest,
            consensus,
            links,
            cluster_view,
            news,
            probe_requests,
            peers,
            announce,
            gates,
        } = parts;
        let config = latest.borrow().clone();
        let (changed, _) = watch::channel(0);
        links.show_store(consensus.store_id());
        Arc::new(SiteServices {
            me,
            config,
            latest,
            consensus,
            links,
            cluster_view,
            news,
            probe_requests,
            peers,
            tails: TailServer::new(),
            announce,
            gates,
            gate_offers: Mutex::default(),
            witness_sessions: Mutex::default(),
            remote_copies: Mutex::default(),
            rescue_starts: rescue_starts::RescueStarts::default(),
            comparisons: comparisons::Comparisons::default(),
            leases: Leases::new(now(), wall()),
            mirrors: Mirrors::default(),
            transaction_listers: Mutex::default(),
            kafka_spares: Mutex::default(),
            recorders: Mutex::default(),
            told: Mutex::default(),
            regated: Mutex::default(),
            wake: Notify::new(),
            changed,
            gauges: Mutex::default(),
        })
    }

    /// The node.toml that was loaded last.
    pub fn latest(&self) -> Arc<NodeConfig> {
        self.latest.borrow().clone()
    }

    /// Probes the members of these groups now. Waits until each member and each node that answered before has answered
    /// anew, or counts as silent. So a request is decided on what is younger than itself.
    pub async fn look_now(&self, groups: &[GroupName]) {
        if groups.is_empty() {
            return;
        }
        let (asked_at, mut members) = (now(), Vec::new());
        for name in groups {
            self.probe_requests.ask(name);
            let spec = self.consensus.read(|state| state.groups.get(name).map(|group| group.spec.clone()));
            let of_redis = spec.into_iter().filter(GroupSpec::is_redis).flat_map(|spec| spec.members);
            members.extend(of_redis.map(|member| (name, member.name)));
        }
        let has_older_word = |view: &View| {
            let mut nodes =
                view.nodes.keys().filter(|node| **node != self.me && view.is_heard(**node, now()));
            let mut answers = members.iter().filter_map(|(group, member)| view.answer(group, member, now()));
            nodes.any(|node| view.heard_at(*node) < asked_at)
                || answers.any(|(at, status)| at.before(Duration::from_micros(status.rtt_us)) < asked_at)
        };
        let is_done = || self.cluster_view.read(has_older_word) != Some(true);
        drain::wait(LOOK_WITHIN, is_done).await;
    }

    /// For how many members this node relies on the node at their site.
    pub fn members_vouched(&self) -> usize {
        self.cluster_view.vouches.members()
    }

    /// Has these groups reconciled as if they had changed.
    pub(crate) fn note_gates_changed(&self, groups: impl IntoIterator<Item = GroupName>) {
        self.regated.lock().extend(groups);
        self.wake.notify_one();
    }

    /// A function that has the group reconciled.
    fn waker(self: &Arc<Self>, group: &GroupName) -> impl Fn() + Send + Sync + use<> {
        let (services, group) = (Arc::downgrade(self), group.clone());
        move || {
            if let Some(services) = services.upgrade() {
                services.told.lock().insert(group.clone());
                services.wake.notify_one();
            }
        }
    }

    /// Runs until it is dropped. A group is reconciled when it changes, when its leases do, and when its witness
    /// has news.
    pub(crate) async fn run(self: Arc<Self>) {
        let mut revisions = self.consensus.revision_watch();
        let mut asking = leases::LeaseRequests::default();
        let mut early = early_leases::EarlyLeaseRequests::default();
        let (mut changes, mut timers, mut due) = (Changes::default(), Timers::default(), BTreeSet::new());
        loop {
            let changed = self.consensus.read(|state| {
                let mut changed = changes.since_last(state);
                changed.extend(std::mem::take(&mut *self.regated.lock()));
                self.gates.set_shards(&self.links, state, changed.iter());
                for name in &changed {
                    let group = state.groups.get(name);
                    asking.want(name, group.and_then(|group| self.wanted(group)));
                    early.want(name, group.and_then(|group| self.wanted_early(group)));
                }
                BTreeSet::from_iter(changed)
            });
            let ask_at = asking.plan(&self, now());
            let ahead_at = early.plan(&self, now());
            due.extend(changed.iter().cloned().chain(timers.take_due(now())));
            due.append(&mut self.told.lock());
            self.reconcile(&std::mem::take(&mut due), &changed, &mut timers);
            let wake_at = [ask_at, ahead_at, timers.next()].into_iter().flatten().min();
            tokio::select! {
                biased;
                // Handled before the promotion that the request waited for, so that the witness can attach at
                // once.
                answer = early.answered() => due.extend(early.take_in(&self, answer, now())),
                // Before changes: while many groups change, the leases of the others must not end.
                answer = asking.answered() => due.extend(asking.take_in(&self, answer)),
                changed = revisions.changed() => if changed.is_err() { return },
                () = self.wake.notified() => {}
                () = until(wake_at) => {}
            }
        }
    }

    /// The leases that this node needs: as witness, for its gates, and for the mirrors that it could run.
    fn wanted(&self, group: &Group) -> Option<LeaseNeed> {
        let (primary, has_gate) = (group.primary.as_ref()?, self.gates.has(&group.spec.name));
        let witness = primary.witness == Some(self.me) && group.spec.is_redis();
        let (on_witness, copy_node) = match group.replies_on() {
            RepliesOn::Witness => (has_gate, None),
            RepliesOn::RemoteCopy(node) => (false, has_gate.then_some(node)),
            RepliesOn::NoNode => (false, None),
        };
        let mirrors = if self.config.node.is_arbiter { Vec::new() } else { mirrors::mirrored_to(group) };
        (witness || !mirrors.is_empty() || has_gate).then_some(LeaseNeed {
            epoch: primary.epoch,
            sync_since: lease::terms(group),
            length: if group.short_leases().is_some() { LeaseLength::Short } else { LeaseLength::Long },
            witness,
            on_witness,
            copy_node,
            mirrors,
            switchover: lease::kafka_switchover(group).map(|t| t.epoch),
        })
    }

    /// The leases that this node will need once the transition under way has made its primary.
    fn wanted_early(&self, group: &Group) -> Option<LeaseNeed> {
        let t = group.transition.as_ref().filter(|t| lease::may_come(group, t.epoch))?;
        let beside = group.spec.member(&t.to).is_some_and(|to| to.site == self.config.node.site);
        let (witness, has_gate) = (beside && group.spec.is_redis(), self.gates.has(&group.spec.name));
        let on_witness = has_gate && group.spec.durability() != Durability::Site;
        // Producers will wait for one of these mirrors.
        let standbys =
            group.spec.members.iter().filter(|m| beside && group.spec.has_sync_standby() && m.name != t.to);
        let mirrors: Vec<_> = standbys.map(|m| m.name.clone()).collect();
        (witness || !mirrors.is_empty() || has_gate).then_some(LeaseNeed {
            epoch: t.epoch,
            sync_since: Revision(t.epoch.0),
            length: LeaseLength::Long,
            witness,
            on_witness,
            copy_node: None,
            mirrors,
            switchover: None,
        })
    }

    /// Makes the witnesses, copies, gates and mirrors of the `due` groups match the state and the leases. Sets the
    /// timer of each to the end of its first lease. The `changed` ones are among them.
    fn reconcile(
        self: &Arc<Self>,
        due: &BTreeSet<GroupName>,
        changed: &BTreeSet<GroupName>,
        timers: &mut Timers,
    ) {
        let (mut has_other_tail, mut has_mirrors) = (false, false);
        for name in due {
            let at = now();
            let look_at = self.gates.note_probes(self, name, at);
            let (mut witness_sessions, mut remote_copies) = (self.witness_sessions(), self.remote_copies());
            let found = self.consensus.read(|state| {
                let group = state.groups.get(name)?;
                has_other_tail |= self.reconcile_witness_session(&mut witness_sessions, name, group, at);
                has_mirrors |= group.spec.is_kafka();
                self.gates.set_kafka_scope(state, group);
                let copy_changed = self.reconcile_remote_copy(&mut remote_copies, name, group, at);
                let known = AppliedGroup {
                    epoch: group.epoch_last(),
                    revision: group.revision,
                    intent: intent(group),
                    entrance: self.gates.entrance_report(group, at),
                };
                Some((copy_changed, known, self.gates.follow(self, name, group, at)))
            });
            if found.is_none() {
                has_other_tail |= witness_sessions.remove(name).is_some();
                remote_copies.remove(name);
                has_mirrors = true;
            }
            if !witness_sessions.contains_key(name) {
                self.cluster_view.forget_witness(name);
            }
            if !remote_copies.contains_key(name) {
                self.cluster_view.forget_remote_copy(name);
            }
            if let (Some((true, ..)), Some(copy)) = (&found, remote_copies.get(name)) {
                self.report_remote_copy(name, |at| copy.report(at));
            }
            drop((witness_sessions, remote_copies));
            let Some((_, known, leads)) = found else {
                self.gates.close(name);
                self.cluster_view.forget_gates(name);
                self.cluster_view.kafka.forget(name);
                continue;
            };
            let is_told = self.gates.has(name) || changed.contains(name);
            let again = (is_told && self.notify_gates(name, known, leads, at)).then(|| at.after(CLOSING));
            let next = [self.leases.next_end(name, at), again, look_at, self.gates.waits_until(name, at)];
            timers.set(name, next.into_iter().flatten().min());
        }
        if has_other_tail {
            self.notify_followers();
        }
        if has_mirrors {
            self.reconcile_mirrors(now());
            self.consensus.read(|state| self.reconcile_spares(state));
        }
    }

    /// Tells followers that there may be another tail.
    fn notify_followers(&self) {
        self.changed.send_modify(|n| *n += 1);
    }

    /// Tells the leader the last epoch and the revision of a group, and whether its gates are open. Returns whether they are
    /// still closing.
    fn notify_gates(
        &self,
        name: &GroupName,
        AppliedGroup { epoch, revision, intent, entrance }: AppliedGroup,
        leads: bool,
        at: Moment,
    ) -> bool {
        // Read first: a last reply may make its client a subscriber, which keeps the gate open.
        let requests = self.gates.requests(name, intent, leads);
        let open = leads || self.gates.are_open(name);
        let applied = Some(AppliedRevision { revision, since: now() });
        let shut_since = self.gates.stalled_since(name).or((!leads && self.gates.has(name)).then_some(at));
        // Read last: a gate that is closed changes no setting any more.
        let settings_changed_at = self.gates.settings_changed_at(name);
        let report = GateReport {
            at,
            epoch,
            open,
            applied,
            shut_since,
            last_shut: None,
            requests,
            entrance,
            settings_changed_at,
        };
        if self.cluster_view.note_gates(name, &report) {
            self.news.notify();
        }
        !leads && (open || requests == GateRequests::UnderWay)
    }

    fn reconcile_witness_session(
        self: &Arc<Self>,
        witness_sessions: &mut BTreeMap<GroupName, WitnessSession>,
        name: &GroupName,
        group: &Group,
        at: Moment,
    ) -> bool {
        let epoch = group.primary.as_ref().map(|p| p.epoch);
        let outdated =
            witness_sessions.get(name).is_some_and(|witness_session| Some(witness_session.epoch) != epoch);
        if outdated && let Some(witness_session) = witness_sessions.remove(name) {
            orphans::save(group, &witness_session, &self.config.node.data_dir);
        }
        if witness_sessions.get_mut(name).is_some_and(WitnessSession::ends_now) {
            // Noted after the witness closed, so that a lease that was requested earlier does not count.
            self.leases.let_go(name, now());
        }
        let intent = intent(group);
        let lease = self.leases.witness(name, epoch, at);
        let mine = group.spec.fence() == FencePolicy::Witness
            && group.primary.as_ref().is_some_and(|p| p.witness == Some(self.me));
        match witness_sessions.get_mut(name) {
            // The leader asked to seal this tail for a transition that this node has not applied yet. It
            // stays sealed.
            Some(witness_session) if witness_session.sealed_for.is_some_and(|e| e > group.epoch_last()) => {
                outdated
            }
            Some(witness_session) if intent == Intent::Unplanned => {
                witness_session.seal(group.epoch_last());
                outdated
            }
            Some(witness_session) if !mine || lease.is_none() => {
                witness_session.close();
                outdated
            }
            Some(witness_session) if witness_session.has_ended() && intent == Intent::None => {
                let kept = witness_sessions.remove(name).and_then(|witness_session| witness_session.tail());
                self.attach(witness_sessions, name, group, lease, kept);
                true
            }
            Some(witness_session) => {
                if let Some(until) = lease {
                    witness_session.keep_until(until);
                }
                outdated
            }
            None if mine && lease.is_some() && intent == Intent::None => {
                self.attach(witness_sessions, name, group, lease, None);
                true
            }
            None => outdated,
        }
    }

    /// Records the metrics of leases, witnesses and gates.
    pub fn record(&self) {
        let at = now();
        self.gates.record();
        self.mirrors.record(at);
        let mut gauges = self.gauges.lock();
        for (group, witness_session) in self.witness_sessions().iter() {
            let (status, labels) = (witness_session.status(), [("group", group.to_string())]);
            gauges.set("primacy_witness_attached", &labels, f64::from(u8::from(status.attached)));
            let kept_bytes = status.end_bytes - status.start_bytes;
            gauges.set("primacy_witness_tail_bytes", &labels, kept_bytes as f64);
            witness_session.totals.record("primacy_witness_copies_total", &labels, status.copies);
            let left = self
                .leases
                .witness(group, Some(witness_session.epoch), at)
                .map_or(0.0, |until| until.since(at).as_secs_f64());
            gauges.set("primacy_lease_left_seconds", &labels, left);
        }
        for (group, remote_copy) in self.remote_copies().iter() {
            let (report, labels) = (remote_copy.report(at), [("group", group.to_string())]);
            gauges.set("primacy_holder_covers", &labels, f64::from(u8::from(report.covers)));
            let copied_bytes = report.end_bytes - report.start_bytes;
            gauges.set("primacy_holder_copy_bytes", &labels, copied_bytes as f64);
        }
        gauges.end();
    }

    fn attach(
        self: &Arc<Self>,
        witness_sessions: &mut BTreeMap<GroupName, WitnessSession>,
        name: &GroupName,
        group: &Group,
        lease: Option<Moment>,
        kept: Option<Tail>,
    ) {
        let Some(primary) = &group.primary else { return };
        let (Some(member), Some(until)) = (group.spec.member(&primary.member), lease) else { return };
        let options = WitnessOptions {
            group: name.clone(),
            member: member.name.clone(),
            address: member.address.clone(),
            announce: self.announce.clone(),
            tail_max_bytes: group.spec.tail_max_bytes(),
            // A witness at another site does not fetch the older part of the stream for detached standbys: it
            // is too far away.
            standbys: if member.site == self.config.node.site { group.spec.members.len() - 1 } else { 0 },
            lineage: primary.lineage.clone(),
            kept,
            until,
        };
        let services = Arc::downgrade(self);
        witness_sessions
            .insert(name.clone(), WitnessSession::open(&self.links, options, primary.epoch, services));
    }

    /// Reports the state of a witness to the leader.
    fn report_witness(&self, group: &GroupName, report: &primacy_core::view::WitnessReport) {
        if self.cluster_view.note_witness(now(), group, report) {
            self.news.notify();
            self.told.lock().insert(group.clone());
            self.wake.notify_one();
        }
    }

    fn witness_sessions(&self) -> MutexGuard<'_, BTreeMap<GroupName, WitnessSession>> {
        self.witness_sessions.lock()
    }
}

/// The transition under way against the current primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Intent {
    None,
    /// A switchover: the primary refuses writes by itself, and may remain the primary.
    Planned,
    Unplanned,
}

pub(super) fn intent(group: &Group) -> Intent {
    let epoch = group.primary.as_ref().map(|p| p.epoch);
    match group.transition.as_ref().filter(|t| Some(t.epoch) != epoch && t.phase.refuses_writes()) {
        Some(t) if t.planned => Intent::Planned,
        Some(_) => Intent::Unplanned,
        None => Intent::None,
    }
}
