//! What this node does at its own site, so that only the primary accepts writes: leases, witnesses, gates,
//! mirrors.
//!
//! The problem: the leader cannot reach a site that is cut off, so whatever keeps a primary open there must
//! end by itself. The idea: everything here holds only under a lease, and each service stops itself when its
//! lease ends. The [`SiteServices`] follow the committed state and the leases. They attach the witness if
//! this node is appointed, seal its tail when an unplanned transition begins, and report both to the leader
//! at once.
//!
//! This module must not decide which member is the primary. When a lease ends, it detaches the witness and closes
//! gates, and never tells Redis to refuse writes: a failure of the coordinator nodes must not stop Redis.

mod ask;
mod covered;
mod early_leases;
mod gates;
mod kill;
mod leases;
mod mirrors;
mod orphans;
mod remote_copy;
mod stale_replicas;
mod tails;
mod witness_session;

pub(crate) use gates::Gates;
pub(crate) use remote_copy::watch_remote_copy;
pub(crate) use stale_replicas::watch_stale_replicas;
pub(crate) use tails::{Asked, TailError, send};

use crate::config::NodeConfig;
use crate::lead::ClusterView;
use crate::observe::{News, until};
use crate::peers::Peers;
use crate::telemetry::Gauges;
use leases::{Leases, Want};
use metrics::counter;
use mirrors::Mirrors;
use orphans::Orphan;
use parking_lot::{Mutex, MutexGuard};
use primacy_consensus::Consensus;
use primacy_core::lease;
use primacy_core::view::GateReport;
use primacy_core::{
    Durability, Epoch, FencePolicy, Group, GroupKind, GroupName, Moment, NodeId, RepliesOn, State,
};
use primacy_redis::{Links, Tail, TailServer, WitnessOptions};
use primacy_runtime::{now, spawn, wall, watch};
use remote_copy::RemoteCopy;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tracing::{error, warn};
use witness_session::WitnessSession;

/// While the last connections of a closing gate end, the gates are checked this often.
const CLOSING: Duration = Duration::from_millis(2);

/// The site services of one node.
pub(crate) struct SiteServices {
    pub(crate) me: NodeId,
    pub(crate) config: Arc<NodeConfig>,
    pub(crate) consensus: Consensus,
    pub(crate) links: Links,
    pub(crate) cluster_view: Arc<ClusterView>,
    pub(crate) news: Arc<News>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) tails: TailServer,
    /// The address at which replicas fetch tails from this node, and under which a primary lists its witness.
    pub(crate) announce: (String, u16),
    pub(crate) gates: Gates,
    /// Lock order: witness sessions, remote copies, cluster view.
    witness_sessions: Mutex<BTreeMap<GroupName, WitnessSession>>,
    /// The remote copies: streams of primaries at other sites.
    remote_copies: Mutex<BTreeMap<GroupName, RemoteCopy>>,
    leases: Leases,
    /// Locked before the cluster view.
    mirrors: Mirrors,
    wake: Notify,
    /// Rises whenever a witness session begins, attaches or ends. Tasks that follow its tail watch this.
    changed: watch::Sender<u64>,
    gauges: Mutex<Gauges>,
}

/// What the site services are built from.
pub(crate) struct Parts {
    pub(crate) me: NodeId,
    pub(crate) config: Arc<NodeConfig>,
    pub(crate) consensus: Consensus,
    pub(crate) links: Links,
    pub(crate) cluster_view: Arc<ClusterView>,
    pub(crate) news: Arc<News>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) announce: (String, u16),
    pub(crate) gates: Gates,
}

impl SiteServices {
    pub(crate) fn new(parts: Parts) -> Arc<SiteServices> {
        let Parts { me, config, consensus, links, cluster_view, news, peers, announce, gates } = parts;
        let (changed, _) = watch::channel(0);
        links.show_store(consensus.store_id());
        Arc::new(SiteServices {
            me,
            config,
            consensus,
            links,
            cluster_view,
            news,
            peers,
            tails: TailServer::new(),
            announce,
            gates,
            witness_sessions: Mutex::default(),
            remote_copies: Mutex::default(),
            leases: Leases::new(now(), wall()),
            mirrors: Mirrors::default(),
            wake: Notify::new(),
            changed,
            gauges: Mutex::default(),
        })
    }

    /// Runs until it is dropped.
    pub(crate) async fn run(self: Arc<Self>) {
        let mut revisions = self.consensus.revision_watch();
        let mut asking = leases::Asking::default();
        let mut early = early_leases::EarlyLeaseRequests::default();
        loop {
            let (wanted, to_come) =
                self.consensus.read(|state| (self.wanted(state), self.wanted_early(state)));
            let ask_at = asking.plan(&self, wanted, now());
            let ahead_at = early.plan(&self, &to_come, now());
            let end_at = self.reconcile();
            let wake_at = [ask_at, ahead_at, end_at].into_iter().flatten().min();
            tokio::select! {
                biased;
                // Handled before the promotion that the request waited for, so that the witness can attach at
                // once.
                answer = early.answered() => early.take_in(&self, &answer, now()),
                changed = revisions.changed() => if changed.is_err() { return },
                answer = asking.answered() => asking.take_in(&self, answer),
                () = self.wake.notified() => {}
                () = until(wake_at) => {}
            }
        }
    }

    /// The leases that this node needs: as witness, for its gates, and for the mirrors that it could run.
    fn wanted(&self, state: &State) -> BTreeMap<GroupName, Want> {
        let of = |(name, group): (&GroupName, &Group)| {
            let primary = group.primary.as_ref()?;
            let witness = primary.witness == Some(self.me) && group.spec.kind == GroupKind::Redis;
            let on_witness = self.gates.has(name) && group.replies_on() == RepliesOn::Witness;
            let mirrors = mirrors::mirrored_to(group);
            (witness || !mirrors.is_empty() || self.gates.has(name))
                .then(|| (name.clone(), Want { epoch: primary.epoch, witness, on_witness, mirrors }))
        };
        state.groups.iter().filter_map(of).collect()
    }

    /// The leases that this node will need once the transitions under way have made their primaries.
    fn wanted_early(&self, state: &State) -> BTreeMap<GroupName, Want> {
        let of = |(name, group): (&GroupName, &Group)| {
            let t = group.transition.as_ref().filter(|t| lease::may_come(group, t.epoch))?;
            let beside = group.spec.member(&t.to).is_some_and(|to| to.site == self.config.node.site);
            let witness = beside && group.spec.kind == GroupKind::Redis;
            let on_witness = self.gates.has(name) && group.spec.durability != Durability::Site;
            let want = Want { epoch: t.epoch, witness, on_witness, mirrors: Vec::new() };
            (witness || self.gates.has(name)).then(|| (name.clone(), want))
        };
        state.groups.iter().filter_map(of).collect()
    }

    /// Makes witnesses, copies and gates match the state and the leases. Returns when the first lease ends.
    fn reconcile(self: &Arc<Self>) -> Option<Moment> {
        let at = now();
        let (mut changed, mut gates) = (false, BTreeMap::new());
        {
            let (mut witness_sessions, mut remote_copies) = (self.witness_sessions(), self.remote_copies());
            let mut held = Vec::new();
            self.consensus.read(|state| {
                let before = witness_sessions.len();
                witness_sessions.retain(|name, _| state.groups.contains_key(name));
                remote_copies.retain(|name, _| state.groups.contains_key(name));
                changed |= witness_sessions.len() != before;
                for (name, group) in &state.groups {
                    changed |= self.reconcile_witness_session(&mut witness_sessions, name, group, at);
                    let report = self.reconcile_remote_copy(&mut remote_copies, name, group, at);
                    held.extend(report.map(|report| (name.clone(), report)));
                    let leads = self.gates.follow(self, name, group, at);
                    gates.insert(name.clone(), (group.epoch_last(), leads));
                }
            });
            self.cluster_view.keep_witnesses(|group| witness_sessions.contains_key(group));
            self.cluster_view.keep_remote_copies(|group| remote_copies.contains_key(group));
            for (group, report) in &held {
                self.tell_remote_copy(group, report);
            }
        }
        self.gates.close_others(|group| gates.contains_key(group));
        if changed {
            self.tell_followers();
        }
        self.reconcile_mirrors(at);
        let again = self.tell_gates(gates, at).then(|| at.after(CLOSING));
        [self.leases.next_end(at), again].into_iter().flatten().min()
    }

    /// Tells followers that there may be another tail.
    fn tell_followers(&self) {
        self.changed.send_modify(|n| *n += 1);
    }

    /// Tells the leader the last epoch of each group, and whether its gates are open. Returns whether some
    /// gates are still closing.
    fn tell_gates(&self, gates: BTreeMap<GroupName, (Epoch, bool)>, at: Moment) -> bool {
        self.cluster_view.keep_gates(|group| gates.contains_key(group));
        let mut closing = false;
        for (name, (epoch, leads)) in gates {
            let open = leads || self.gates.are_open(&name);
            closing |= open && !leads;
            if self.cluster_view.note_gates(&name, &GateReport { at, epoch, open }) {
                self.news.tell();
            }
        }
        closing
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
            self.keep_orphan(name, group, &witness_session);
        }
        if witness_sessions.get_mut(name).is_some_and(WitnessSession::ends_now) {
            // Noted after the witness closed, so that a lease that was requested earlier does not count.
            self.leases.let_go(name, now());
        }
        let intent = intent(group);
        let lease = self.leases.witness(name, epoch, at);
        let mine = group.spec.fence == FencePolicy::Witness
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

    /// Saves the part of a replaced primary's tail that the new primary does not have.
    fn keep_orphan(&self, name: &GroupName, group: &Group, witness_session: &WitnessSession) {
        witness_session.close();
        let orphan = Orphan::of(name, group, witness_session.tail(), &witness_session.member);
        let Some(orphan) = orphan else { return };
        let (name, data_dir) = (name.clone(), self.config.node.data_dir.clone());
        let saving = async move {
            match primacy_runtime::blocking(move || orphan.write(&data_dir)).await {
                Ok(Ok((path, bytes))) => warn!(
                    group = %name,
                    bytes,
                    file = %path.display(),
                    "the old primary sent writes that the new one does not have; they are saved in a file"
                ),
                Ok(Err(error)) => {
                    error!(group = %name, %error, "writes that only the old primary's witness has could not be saved");
                }
                Err(_) => {}
            }
        };
        spawn(saving).detach();
    }

    /// Records the metrics of leases, witnesses and gates.
    pub(crate) fn record(&self) {
        let at = now();
        self.gates.record();
        self.mirrors.record(at);
        let mut gauges = self.gauges.lock();
        for (group, witness_session) in self.witness_sessions().iter() {
            let (status, labels) = (witness_session.status(), [("group", group.to_string())]);
            gauges.set("primacy_witness_attached", &labels, f64::from(u8::from(status.attached)));
            let kept_bytes = status.end_bytes - status.start_bytes;
            gauges.set("primacy_witness_tail_bytes", &labels, kept_bytes as f64);
            counter!("primacy_witness_copies_total", &labels).absolute(status.copies);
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
            tail_max_bytes: group.spec.tail_max_bytes,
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
    fn tell(&self, group: &GroupName, report: &primacy_core::view::WitnessReport) {
        if self.cluster_view.note_witness(now(), group, report) {
            self.news.tell();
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
