//! What the replies of each Redis group wait for, and until when its gates pass requests on.
//!
//! The problem: the lease and the copy of the stream come from other nodes, and the loss of a node must not stop a
//! healthy group. The idea: the standbys stand in for both (ADR 0065). Their answers to this node's probes keep the
//! gates open, and their answers to new questions release replies.

use super::Gates;
use super::copy::Source;
use super::stalls::StallWatch;
use super::standbys::Standbys;
use super::trial::{Stall, TRY_EVERY, Trials};
use crate::site::SiteServices;
use crate::site::covered::DurableOffset;
use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use primacy_core::{Durability, Epoch, Group, GroupName, MemberSpec, Moment, Proof, RepliesOn};
use primacy_redis::StreamOffset;
use primacy_redis_gate::{DurabilityTracker, StreamEnd};
use primacy_rules::decide::standby_confirmation;
use primacy_runtime::{Task, now, sleep, spawn, watch};
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Held replies time out after 15 s. This bounds the wait for the primary's answer about its stream, and the
/// wait until the stream is durable up to there: several times what a change of witness takes.
const HELD_MAX: Duration = Duration::from_secs(15);
/// How often the probes are looked at while there is no lease, or while it is about to end.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// The trackers of a node's groups.
#[derive(Default)]
pub(super) struct Trackers {
    followed: Mutex<BTreeMap<GroupName, ReplyWait>>,
    /// Until when this node's probes confirm the primary of an epoch.
    confirmed: Mutex<BTreeMap<GroupName, (Epoch, Moment)>>,
}

/// What the replies of a group wait for. When it changes, the new tracker takes over the held replies.
struct ReplyWait {
    epoch: Epoch,
    on: RepliesOn,
    durability: Durability,
    members: Vec<MemberSpec>,
    since: Moment,
    stalls: StallWatch,
    trials: Arc<Trials>,
    tracker: Arc<ReplyTracker>,
    /// The highest offset of the lineage in the answers to this node's probes.
    probed_bytes: u64,
    /// `None` once the primary is lost. From then on the next primary's history decides which replies are
    /// durable.
    following: Option<Task<()>>,
}

impl ReplyWait {
    fn is_for(&self, group: &Group, epoch: Epoch) -> bool {
        (self.epoch, self.on, self.durability) == (epoch, group.replies_on(), group.spec.durability())
            && self.members == group.spec.members
            && self.following.is_some()
    }
}

/// Whether the primary has all that its predecessor wrote. In a switchover the old primary is fenced, and the new one is
/// promoted only after it has read the last byte.
pub(super) fn has_all(group: &Group) -> bool {
    group.promotion().is_some_and(|t| t.planned && matches!(t.proof, Some(Proof::Acknowledged { .. })))
}

impl Gates {
    /// What replies wait for under the current epoch; `None` without a primary. The tracker learns of a renewed lease
    /// by this call. With `durability = "async"` it follows no copy, so its covered offset stays 0.
    pub(super) fn tracker(
        &self,
        services: &Arc<SiteServices>,
        name: &GroupName,
        group: &Group,
        at: Moment,
    ) -> Option<Arc<dyn DurabilityTracker>> {
        let epoch = group.primary.as_ref()?.epoch;
        let mut followed = self.trackers.followed.lock();
        if !followed.get(name).is_some_and(|known| known.is_for(group, epoch)) {
            let trials =
                followed.get(name).filter(|known| known.epoch == epoch).map(|known| known.trials.clone());
            followed.insert(name.clone(), follow(services, group, trials.unwrap_or_default(), at)?);
        }
        let tracker = followed.get(name)?.tracker.clone();
        let leased_until = if group.primary.as_ref()?.degraded {
            services.leases.degraded_replies(name, epoch)
        } else {
            services.leases.replies(name, epoch)
        };
        if let Some(until) = leased_until
            && tracker.leased_until_us.fetch_max(until.0, Ordering::SeqCst) < until.0
        {
            tracker.renewals.send(until);
        }
        Some(tracker)
    }

    /// Until when requests may go to the present primary: the later of the end of the lease, and of the time for
    /// which this node's probes confirm it. A lease does not count once no node has kept a copy for too long.
    /// Neither counts once no reply has passed for too long, unless the primary may still answer.
    fn until(&self, services: &SiteServices, name: &GroupName, group: &Group, at: Moment) -> Option<Moment> {
        let epoch = group.primary.as_ref()?.epoch;
        let lacks_copy = self.trackers.followed.lock().get(name).is_some_and(|known| {
            (known.epoch, known.on) == (epoch, RepliesOn::NoNode)
                && at.since(known.since) >= RepliesOn::NO_NODE_MAX
        });
        let leased = services.leases.until(name, epoch, at).filter(|_| !lacks_copy);
        let confirmed = self.trackers.confirmed.lock().get(name).copied();
        let confirmed = confirmed.filter(|(of, until)| *of == epoch && *until > at).map(|(_, until)| until);
        let is_hopeless =
            self.stall(name).is_some_and(Stall::closes) && !self.may_answer(services, group, at);
        leased.max(confirmed).filter(|_| !is_hopeless)
    }

    /// Whether no reply passes only because the primary may work on a long command. The leader must still count on it.
    pub(super) fn may_answer(&self, services: &SiteServices, group: &Group, at: Moment) -> bool {
        let name = &group.spec.name;
        self.stall(name).is_some_and(Stall::may_be_busy)
            && group.blocked.is_none()
            && group
                .primary
                .as_ref()
                .is_some_and(|primary| services.leases.until(name, primary.epoch, at).is_some())
    }

    /// Set while no reply passes the gates of a group, whatever their lease says.
    pub(super) fn stall(&self, name: &GroupName) -> Option<Stall> {
        self.trackers.followed.lock().get(name)?.trials.stall()
    }

    /// Since when no reply has passed the gates of a group, if that is long.
    pub(in crate::site) fn stalled_since(&self, name: &GroupName) -> Option<Moment> {
        self.trackers.followed.lock().get(name)?.trials.failing_since()
    }

    /// Like `until`, but new requests also wait during a long command, and under short
    /// leases after this node has stalled.
    pub(super) fn requests_until(
        &self,
        services: &SiteServices,
        group: &Group,
        at: Moment,
    ) -> Option<Moment> {
        let name = &group.spec.name;
        let until =
            self.until(services, name, group, at).filter(|_| !self.stall(name).is_some_and(Stall::closes));
        let Some(primary) = group.primary.as_ref().filter(|_| group.short_leases().is_some()) else {
            return until;
        };
        let leased_until = services.leases.replies(name, primary.epoch);
        until.min(self.trackers.followed.lock().get_mut(name)?.stalls.look(leased_until, at))
    }

    /// Takes in what this node's probes say of a group with gates. Returns when to look again. The caller must not
    /// hold the state.
    pub(in crate::site) fn note_probes(
        &self,
        services: &SiteServices,
        name: &GroupName,
        at: Moment,
    ) -> Option<Moment> {
        if !self.has(name) {
            return None;
        }
        self.note_slots(services, name, at);
        let (epoch, until, probed_bytes) =
            services.cluster_view.with_own_answers(&services.consensus, name, |group, answers| {
                let primary = group.primary.as_ref().filter(|_| group.spec.is_redis())?;
                let statuses = group.spec.members.iter().filter_map(|member| Some(answers(&member.name)?.1));
                let of_lineage = statuses.filter(|status| status.replid == primary.lineage.start.replid);
                let probed_bytes = of_lineage.map(|status| status.offset_bytes).max().unwrap_or(0);
                Some((primary.epoch, standby_confirmation::until(group, answers), probed_bytes))
            })??;
        if let Some(known) = self.trackers.followed.lock().get_mut(name).filter(|known| known.epoch == epoch)
        {
            known.probed_bytes = probed_bytes;
        }
        let until = until.filter(|_| services.may_rely_on_standbys()).unwrap_or_default();
        self.trackers.confirmed.lock().insert(name.clone(), (epoch, until));
        let lease_ends_soon = services.leases.replies(name, epoch).map(|until| until.before(LOOK_EVERY));
        Some(lease_ends_soon.filter(|soon| *soon > at).unwrap_or(at.after(LOOK_EVERY)))
    }

    /// An offset that a member has had in the lineage of `epoch`; 0 if this node's probes have found none.
    pub(super) fn probed_bytes(&self, name: &GroupName, epoch: Epoch) -> u64 {
        let followed = self.trackers.followed.lock();
        followed.get(name).filter(|known| known.epoch == epoch).map_or(0, |known| known.probed_bytes)
    }

    /// From now on only the next primary's history makes replies durable.
    pub(super) fn stop_following(&self, name: &GroupName) {
        if let Some(followed) = self.trackers.followed.lock().get_mut(name) {
            followed.following = None;
        }
    }

    /// Ends the wait and the trials of a group whose replies were held, and are no longer.
    pub(super) fn forget_held(&self, name: &GroupName) {
        let mut followed = self.trackers.followed.lock();
        if followed.get(name).is_some_and(|known| known.durability != Durability::Async) {
            followed.remove(name);
        }
    }

    /// Forgets the tracker of a group that is removed, or has no gate any more.
    pub(super) fn forget_tracker(&self, name: &GroupName) {
        self.trackers.followed.lock().remove(name);
        self.trackers.confirmed.lock().remove(name);
    }
}

/// Begins to follow the stream of the present primary.
fn follow(services: &Arc<SiteServices>, group: &Group, trials: Arc<Trials>, at: Moment) -> Option<ReplyWait> {
    let (name, primary, member) = (&group.spec.name, group.primary.as_ref()?, group.primary_member()?);
    let (epoch, on, run_id) = (primary.epoch, group.replies_on(), &primary.lineage.run_id);
    let tracker = Arc::new(ReplyTracker {
        offset: StreamOffset::new(&services.links, name, &member.name, &member.address, run_id, HELD_MAX),
        covered: Arc::new(DurableOffset::new()),
        standbys: Arc::new(Standbys::new(services, group)?),
        leased_until_us: AtomicU64::new(0),
        renewals: watch::channel(Moment::default()).0,
    });
    let source = Source { services: Arc::downgrade(services), group: name.clone(), epoch, on };
    let (covered, standbys, is_held) =
        (tracker.covered.clone(), tracker.standbys.clone(), group.spec.holds_replies());
    // The tail of a new lineage rescues nothing until a standby has joined that lineage.
    let is_new = group.transition.as_ref().is_some_and(|t| t.epoch == epoch && t.from.is_some());
    covered.count_copy(!is_new);
    let trying =
        tracker.clone().keep_trying(trials.clone(), member.address.authority(), services.waker(name));
    let following = spawn(async move {
        let joining = async {
            if is_new {
                standbys.wait_for_first().await;
                covered.count_copy(true);
            }
        };
        if is_held {
            tokio::select! {
                biased;
                ((), ()) = futures::future::join(joining, source.follow(covered.clone())) => {}
                () = standbys.stand_in(&covered) => {}
                () = trying => {}
            }
        }
    });
    Some(ReplyWait {
        epoch,
        on,
        durability: group.spec.durability(),
        members: group.spec.members.clone(),
        since: at,
        stalls: StallWatch::default(),
        trials,
        tracker,
        probed_bytes: 0,
        following: Some(following),
    })
}

/// Holds replies until another node, or every standby, has the stream that carries their writes.
struct ReplyTracker {
    offset: StreamOffset,
    /// Shared with the task that follows the copy: it outlives that task for as long as a gate uses it.
    covered: Arc<DurableOffset>,
    standbys: Arc<Standbys>,
    /// The end of this node's lease on the epoch.
    leased_until_us: AtomicU64,
    /// Tells the replies that wait each new end of the lease.
    renewals: watch::Sender<Moment>,
}

impl ReplyTracker {
    /// Runs until it is dropped. An idle gate costs nothing.
    async fn keep_trying(self: Arc<Self>, trials: Arc<Trials>, primary: String, tell: impl Fn() + Sync) {
        loop {
            if !trials.is_pending() {
                self.covered.until_expected().await;
            }
            trials.run(self.ask_patiently().map(|offset| self.pass_reply(offset)), &primary, &tell).await;
            sleep(TRY_EVERY).await;
        }
    }

    /// Waits until the primary tells the end of its stream. None if a script keeps it busy.
    async fn ask_patiently(&self) -> Option<u64> {
        loop {
            match self.offset.ask().await {
                Ok(offset) => return Some(offset),
                Err(error) if error.kind() == io::ErrorKind::ResourceBusy => return None,
                Err(_) => sleep(LOOK_EVERY).await,
            }
        }
    }

    /// Waits until a reply at `offset` would pass. Under load that may be an earlier one.
    async fn pass_reply(&self, offset: Option<u64>) {
        // The clients of a busy primary get its error at once, and one of them may end the script.
        let Some(offset) = offset else { return };
        // The first word of a copy may name an offset that it has had for long.
        let covered = *self.covered().borrow();
        let next = if covered == 0 { offset } else { offset.min(covered.saturating_add(1)) };
        self.covered.want(offset);
        let confirmed = async {
            sleep(LOOK_EVERY).await;
            while self.standbys.confirm(offset).await.is_err() {
                sleep(LOOK_EVERY).await;
            }
        };
        tokio::select! {
            biased;
            Some(()) = self.covered_under_lease(next) => {}
            () = confirmed => {}
        }
    }

    /// Ready once the copy has reached `offset`, and this node has a lease after that.
    fn covered_under_lease(&self, offset: u64) -> impl Future<Output = Option<()>> + use<> {
        let (mut covered, mut renewals) = (self.covered(), self.renewals.subscribe());
        async move {
            covered.wait_for(|to| *to >= offset).await.ok()?;
            renewals.wait_for(|until| now() < *until).await.ok()
        }
    }
}

impl DurabilityTracker for ReplyTracker {
    fn barrier(&self) -> BoxFuture<'static, io::Result<StreamEnd>> {
        self.expect_replies();
        let offset = self.offset.clone();
        Box::pin(async move {
            match offset.ask().await {
                Ok(offset) => Ok(StreamEnd::At(offset)),
                Err(error) if error.kind() == io::ErrorKind::ResourceBusy => Ok(StreamEnd::Busy),
                Err(error) => Err(error),
            }
        })
    }

    fn covered(&self) -> watch::Receiver<u64> {
        self.covered.subscribe()
    }

    fn is_leased(&self) -> bool {
        now() < Moment(self.leased_until_us.load(Ordering::SeqCst))
    }

    fn confirm(&self, offset: u64) -> BoxFuture<'static, io::Result<()>> {
        // A silent standby must not hold replies once the lease is back.
        let (standbys, leased) = (self.standbys.clone(), self.covered_under_lease(offset));
        Box::pin(async move {
            tokio::select! {
                biased;
                confirmed = standbys.confirm(offset) => confirmed.map(drop),
                Some(()) = leased => Ok(()),
            }
        })
    }

    fn want(&self, offset: u64) {
        self.covered.want(offset);
    }

    fn expect_replies(&self) {
        self.covered.expect_replies();
    }

    fn patience(&self) -> Duration {
        HELD_MAX
    }
}
