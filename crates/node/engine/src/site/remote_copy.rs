//! The remote copy: a copy of a primary's stream at another site, which replies may rely on.
//!
//! The problem: a gate releases a reply because this node has the stream with its write, and the primary's
//! whole site may be lost a moment later. Then this copy is the only one, so this node must not acknowledge
//! bytes that could not be used. The idea: the node that is committed as `copy_node` follows the tail of the
//! primary's witness. It acknowledges an offset only while no transition has begun against the primary, the
//! copy is not sealed, and the copy joins the data of a candidate outside the primary's site, by the last
//! answer of that candidate that still counts. The copy stays until its epoch is over, even when another node becomes
//! `copy_node`: it may reach further than any other.
//!
//! The remote copy must not count as a witness: it does not keep the primary open.

use super::pauses::{PAUSE_MAX, Pauses};
use super::tails::{SIGN_OF_LIFE_EVERY, SealedTail};
use super::{Intent, SiteServices, intent};
use futures::future::BoxFuture;
use parking_lot::{Mutex, MutexGuard};
use primacy_core::view::RemoteCopyReport;
use primacy_core::{Durability, Epoch, Group, GroupName, MemberName, Moment, NodeId};
use primacy_redis::{Read, Tail};
use primacy_runtime::{Task, now, sleep, spawn, timeout, watch};
use primacy_wire::v1;
use primacy_wire::v1::site_client::SiteClient;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::Notify;

/// A witness that sends nothing for this long is asked again. It sends a sign of life six times as often.
const SILENT_AFTER: Duration = Duration::from_millis(1_500);
/// How often the leader is told how far the copy reaches.
const TOLD_EVERY: Duration = Duration::from_millis(100);
/// How long one check of state and candidates stays valid.
const JUDGED_FOR: Duration = Duration::from_millis(5);
const CHUNK_BYTES: usize = 1024 * 1024;

/// The copy of one primary's stream under one epoch. Dropping it ends the copying.
pub(super) struct RemoteCopy {
    pub(super) epoch: Epoch,
    copy: Arc<Copy>,
    /// `Some` while this node is `copy_node`.
    following: Option<Task<()>>,
}

struct Copy {
    /// The transition for which the copy was sealed. It is locked while the tail is replaced and while it is acknowledged, because
    /// a task that is dropped may still be running.
    sealed_for: Mutex<Option<Epoch>>,
    tail: Mutex<Option<Tail>>,
    /// Notified when a tail has begun.
    begun: Notify,
    /// When the witness last sent something.
    fed_at: Mutex<Moment>,
    /// Whether this node acknowledges the copy, and since when that is so.
    covers: Mutex<(bool, Moment)>,
    acknowledged: watch::Sender<u64>,
}

impl Copy {
    fn new(at: Moment) -> Copy {
        let (acknowledged, _) = watch::channel(0);
        Copy {
            sealed_for: Mutex::default(),
            tail: Mutex::default(),
            begun: Notify::new(),
            fed_at: Mutex::default(),
            covers: Mutex::new((false, at)),
            acknowledged,
        }
    }

    fn tail(&self) -> Option<Tail> {
        self.tail.lock().clone()
    }

    fn sealed_for(&self) -> Option<Epoch> {
        *self.sealed_for.lock()
    }

    /// Makes a change, unless the copy is sealed.
    fn unless_sealed(&self, change: impl FnOnce()) {
        let sealed_for = self.sealed_for.lock();
        if sealed_for.is_none() {
            change();
        }
    }

    /// Changes whether the copy is acknowledged. Returns whether that is news.
    fn set_covers(&self, covers: bool, at: Moment) -> bool {
        let mut known = self.covers.lock();
        let news = known.0 != covers;
        if news {
            *known = (covers, at);
        }
        news
    }

    fn report(&self, epoch: Epoch, at: Moment) -> RemoteCopyReport {
        // Read first: the end of a sealed copy is final.
        let sealed_for = self.sealed_for().unwrap_or(Epoch(0));
        let tail = self.tail();
        let (covers, since) = *self.covers.lock();
        RemoteCopyReport {
            at,
            epoch,
            start_bytes: tail.as_ref().map_or(0, Tail::start),
            end_bytes: tail.as_ref().map_or(0, Tail::end),
            sealed: tail.as_ref().is_some_and(Tail::sealed),
            sealed_for,
            replid: tail.map(|tail| tail.replid()),
            covers,
            since,
        }
    }
}

impl RemoteCopy {
    fn new(epoch: Epoch, at: Moment) -> RemoteCopy {
        RemoteCopy { epoch, copy: Arc::new(Copy::new(at)), following: None }
    }

    pub(super) fn tail(&self) -> Option<Tail> {
        self.copy.tail()
    }

    pub(super) fn report(&self, at: Moment) -> RemoteCopyReport {
        self.copy.report(self.epoch, at)
    }

    /// Stops copying and acknowledging, for the transition of `epoch`.
    fn seal(&mut self, epoch: Epoch) -> Option<Tail> {
        self.following = None;
        let mut sealed_for = self.copy.sealed_for.lock();
        *sealed_for = Some(epoch).max(*sealed_for);
        self.copy.set_covers(false, now());
        let tail = self.copy.tail();
        if let Some(tail) = &tail {
            tail.seal();
        }
        tail
    }

    /// The transition for which the copy was sealed was rolled back: continues from the same offset.
    fn reopen(&self, bytes_max: u64) {
        *self.copy.sealed_for.lock() = None;
        let mut tail = self.copy.tail.lock();
        if let Some(sealed) = tail.as_ref().filter(|tail| tail.sealed()) {
            *tail = Some(again(sealed, bytes_max));
        }
    }
}

/// An open tail with the same bytes.
fn again(sealed: &Tail, bytes_max: u64) -> Tail {
    let mut at = sealed.start();
    let open = Tail::new(sealed.replid(), at, bytes_max);
    while let Read::Bytes(bytes) = sealed.read(at, CHUNK_BYTES) {
        if open.append(at, &bytes).is_err() {
            break;
        }
        at += bytes.len() as u64;
    }
    open
}

impl SiteServices {
    /// Makes this node's copy match the committed state of a group. True if the leader needs a report.
    pub(super) fn reconcile_remote_copy(
        self: &Arc<Self>,
        remote_copies: &mut BTreeMap<GroupName, RemoteCopy>,
        name: &GroupName,
        group: &Group,
        at: Moment,
    ) -> bool {
        let Some(primary) = &group.primary else { return false };
        if remote_copies.get(name).is_some_and(|remote_copy| remote_copy.epoch != primary.epoch) {
            remote_copies.remove(name);
        }
        let mine = group.spec.durability() == Durability::Site && primary.copy_node == Some(self.me);
        if mine && !remote_copies.contains_key(name) {
            remote_copies.insert(name.clone(), RemoteCopy::new(primary.epoch, at));
        }
        let Some(remote_copy) = remote_copies.get_mut(name) else { return false };
        let intent = intent(group);
        let before = (remote_copy.following.is_some(), remote_copy.copy.sealed_for());
        match remote_copy.copy.sealed_for() {
            // The leader asked to seal the copy for a transition that this node has not applied yet. It stays
            // sealed.
            Some(epoch) if epoch > group.epoch_last() => {}
            _ if intent == Intent::Unplanned => drop(remote_copy.seal(group.epoch_last())),
            _ if !mine => {
                remote_copy.following = None;
                remote_copy.copy.set_covers(false, at);
            }
            _ => {
                if remote_copy.copy.sealed_for().is_some() {
                    remote_copy.reopen(group.spec.tail_max_bytes());
                }
                if remote_copy.following.is_none() {
                    remote_copy.following = Some(self.follow(name, primary.epoch, &remote_copy.copy));
                }
            }
        }
        before != (remote_copy.following.is_some(), remote_copy.copy.sealed_for())
    }

    /// Seals the copy of `of` for the transition of `epoch`.
    pub(super) fn seal_remote_copy(
        &self,
        group: &GroupName,
        epoch: Epoch,
        of: Epoch,
    ) -> Option<(SealedTail, Tail)> {
        let mut remote_copies = self.remote_copies();
        let remote_copy = remote_copies.get_mut(group).filter(|h| h.epoch == of)?;
        let tail = remote_copy.seal(epoch);
        self.report_remote_copy(group, |at| remote_copy.report(at));
        let tail = tail?;
        let sealed = SealedTail {
            replid: tail.replid(),
            start_bytes: tail.start(),
            end_bytes: tail.end(),
            // The last bytes of the primary may never have left its site.
            complete: false,
            run_id: String::new(),
        };
        Some((sealed, tail))
    }

    /// The offsets that this node acknowledges as `copy_node` of epoch `of`, while it is that.
    pub fn acknowledged(&self, group: &GroupName, of: Epoch) -> Option<watch::Receiver<u64>> {
        let remote_copies = self.remote_copies();
        let remote_copy = remote_copies.get(group).filter(|h| h.epoch == of && h.following.is_some())?;
        Some(remote_copy.copy.acknowledged.subscribe())
    }

    pub(super) fn remote_copies(&self) -> MutexGuard<'_, BTreeMap<GroupName, RemoteCopy>> {
        self.remote_copies.lock()
    }

    pub(super) fn report_remote_copy(
        &self,
        group: &GroupName,
        report_at: impl FnOnce(Moment) -> RemoteCopyReport,
    ) {
        if self.cluster_view.note_remote_copy(group, report_at) {
            self.news.notify();
        }
    }

    fn follow(self: &Arc<Self>, group: &GroupName, epoch: Epoch, copy: &Arc<Copy>) -> Task<()> {
        let of =
            || Follower { services: Arc::downgrade(self), group: group.clone(), epoch, copy: copy.clone() };
        let (filling, judging) = (of(), of());
        spawn(async move {
            tokio::select! {
                biased;
                () = filling.fill() => {}
                () = judging.judge() => {}
            }
        })
    }
}

/// Follows the stream of one epoch, until it is dropped.
struct Follower {
    services: Weak<SiteServices>,
    group: GroupName,
    epoch: Epoch,
    copy: Arc<Copy>,
}

/// The committed state of the stream.
struct Stream {
    witness: Option<NodeId>,
    replid: String,
    tail_max_bytes: u64,
    /// The members outside the primary's site that may be promoted.
    candidates: Vec<MemberName>,
    /// No transition has begun against the primary, and this node is its `copy_node`.
    relied_on: bool,
}

impl Follower {
    /// Copies from the witness, and connects again after each failure.
    async fn fill(&self) {
        let (mut gap, mut pauses) = (false, Pauses::new());
        loop {
            let Some(services) = self.services.upgrade() else { return };
            let source = self.source(&services, gap);
            // The copy begins at a candidate that follows the new primary, which the next regular probe would show late.
            if source.is_none() && pauses.are_short() {
                services.probe_requests.ask(&self.group);
            }
            drop(services);
            if let Some((witness, client, from)) = source {
                let taken = self.take_in(witness, client, from).await;
                gap = taken.is_err();
                if let Err(why) = taken {
                    tracing::debug!(group = %self.group, witness = witness.0, why, "the witness's tail cannot be followed");
                }
            }
            sleep(pauses.take()).await;
        }
    }

    fn stream(&self, services: &SiteServices) -> Option<Stream> {
        services.consensus.read(|state| {
            let group = state.groups.get(&self.group)?;
            let primary = group.primary.as_ref().filter(|p| p.epoch == self.epoch)?;
            let site = &group.spec.member(&primary.member)?.site;
            let elsewhere = group.spec.members.iter().filter(|m| m.site != *site && m.priority > 0);
            Some(Stream {
                witness: primary.witness,
                replid: primary.lineage.start.replid.clone(),
                tail_max_bytes: group.spec.tail_max_bytes(),
                candidates: elsewhere.map(|m| m.name.clone()).collect(),
                relied_on: primary.copy_node == Some(services.me) && intent(group) == Intent::None,
            })
        })
    }

    /// The furthest offset of a candidate, as far as this node knows.
    fn reach(&self, services: &SiteServices, stream: &Stream) -> Option<u64> {
        let reach = |m: &MemberName| services.cluster_view.own_reach(&self.group, m, &stream.replid, now());
        stream.candidates.iter().filter_map(reach).max()
    }

    /// The witness to ask, and from which offset: the end of the copy. Without a copy, or after a gap, the
    /// offset of a candidate that has everything before it.
    fn source(
        &self,
        services: &SiteServices,
        gap: bool,
    ) -> Option<(NodeId, SiteClient<crate::peers::Channel>, From)> {
        let stream = self.stream(services)?;
        let witness = stream.witness.filter(|node| *node != services.me)?;
        let (end, reach) = (self.copy.tail().map(|tail| tail.end()), self.reach(services, &stream));
        let at = match end {
            Some(end) if !gap => From { at: end, anew: None },
            _ => {
                let at = reach.filter(|reach| end.is_none_or(|end| *reach >= end))?;
                From { at, anew: Some((stream.replid, stream.tail_max_bytes)) }
            }
        };
        Some((witness, SiteClient::new(services.channel_to(witness)?), at))
    }

    async fn take_in(
        &self,
        witness: NodeId,
        mut client: SiteClient<crate::peers::Channel>,
        from: From,
    ) -> Result<(), String> {
        let replid = match &from.anew {
            Some((replid, _)) => replid.clone(),
            None => self.copy.tail().map_or_default(|tail| tail.replid()),
        };
        let request = v1::FetchTailRequest {
            group: self.group.as_str().to_owned(),
            of_epoch: self.epoch.0,
            replid,
            from_bytes: from.at,
            follow: true,
        };
        let silent = |_| "the witness does not answer".to_owned();
        let said = |status: tonic::Status| status.message().to_owned();
        let chunks = timeout(SILENT_AFTER, client.fetch_tail(request)).await.map_err(silent)?;
        let mut chunks = chunks.map_err(said)?.into_inner();
        let mut anew = from.anew;
        loop {
            let chunk = timeout(SILENT_AFTER, chunks.message()).await;
            let Ok(chunk) = chunk else { return Ok(()) };
            let Some(chunk) = chunk.map_err(said)? else { return Ok(()) };
            // The old copy is dropped only when the first bytes of the new one have arrived.
            if let Some((replid, bytes_max)) = anew.take() {
                self.copy
                    .unless_sealed(|| *self.copy.tail.lock() = Some(Tail::new(replid, from.at, bytes_max)));
                self.copy.begun.notify_one();
            }
            let Some(tail) = self.copy.tail() else { return Ok(()) };
            tail.append(chunk.at_bytes, &chunk.data).map_err(|gap| gap.to_string())?;
            *self.copy.fed_at.lock() = now();
            if !self.is_witness(witness) {
                return Ok(());
            }
        }
    }

    fn is_witness(&self, node: NodeId) -> bool {
        let Some(services) = self.services.upgrade() else { return false };
        services.consensus.read(|state| {
            let primary = state.groups.get(&self.group).and_then(|g| g.primary.as_ref());
            primary.is_some_and(|p| p.epoch == self.epoch && p.witness == Some(node))
        })
    }

    /// Acknowledges what replies may rely on, and reports to the leader.
    async fn judge(&self) {
        let mut told_at = Moment::default();
        let mut judged = CopyCheck::default();
        loop {
            let Some(services) = self.services.upgrade() else { return };
            let (tail, at) = (self.copy.tail(), now());
            if at.since(judged.at) >= JUDGED_FOR {
                judged = self.look(&services, at);
            }
            let covers = tail.as_ref().is_some_and(|tail| judged.covers(tail));
            if let Some(tail) = tail.as_ref().filter(|_| covers) {
                self.copy.unless_sealed(|| raise(&self.copy.acknowledged, tail.end()));
            }
            let fed = at.since(*self.copy.fed_at.lock()) < SILENT_AFTER;
            if self.copy.set_covers(covers && fed, at) || at.since(told_at) >= TOLD_EVERY {
                told_at = at;
                services.report_remote_copy(&self.group, |at| self.copy.report(self.epoch, at));
            }
            drop(services);
            match tail {
                None => {
                    let _ = timeout(PAUSE_MAX, self.copy.begun.notified()).await;
                    judged = CopyCheck::default();
                }
                Some(tail) => {
                    let mut progress = tail.progress();
                    if *progress.borrow_and_update() == *self.copy.acknowledged.borrow() || !covers {
                        let _ = timeout(PAUSE_MAX, progress.changed()).await;
                    }
                }
            }
        }
    }

    fn look(&self, services: &SiteServices, at: Moment) -> CopyCheck {
        let Some(stream) = self.stream(services) else { return CopyCheck { at, ..CopyCheck::default() } };
        let reach = self.reach(services, &stream).filter(|_| stream.relied_on);
        CopyCheck { at, replid: stream.replid, reach }
    }
}

/// The offset from which the stream is requested. `anew`: starts a new copy of that history with this maximum
/// size.
struct From {
    at: u64,
    anew: Option<(String, u64)>,
}

/// The result of one check of state and candidates.
#[derive(Default)]
struct CopyCheck {
    at: Moment,
    replid: String,
    /// How far the furthest candidate reaches, while replies rely on this node.
    reach: Option<u64>,
}

impl CopyCheck {
    fn covers(&self, tail: &Tail) -> bool {
        let joins = self.reach.is_some_and(|reach| reach >= tail.start());
        joins && !tail.sealed() && tail.replid() == self.replid
    }
}

/// Sends the offsets that this node acknowledges as `copy_node` of epoch `of`, while it is that.
pub fn watch_remote_copy<'a>(
    services: &'a SiteServices,
    group: &'a GroupName,
    of: Epoch,
    ends: &'a tokio::sync::mpsc::Sender<Result<v1::TailEnd, tonic::Status>>,
) -> BoxFuture<'a, ()> {
    Box::pin(async move {
        let Some(mut acknowledged) = services.acknowledged(group, of) else { return };
        while services.acknowledged(group, of).is_some() {
            let end_bytes = *acknowledged.borrow_and_update();
            if ends.send(Ok(v1::TailEnd { end_bytes, relayed_from_node: None })).await.is_err() {
                return;
            }
            let _ = timeout(SIGN_OF_LIFE_EVERY, acknowledged.changed()).await;
        }
    })
}

/// Passes on what another node acknowledges, for a caller that cannot reach that node.
pub fn relay_remote_copy<'a>(
    services: &'a SiteServices,
    to: NodeId,
    request: v1::WatchTailRequest,
    ends: &'a tokio::sync::mpsc::Sender<Result<v1::TailEnd, tonic::Status>>,
) -> BoxFuture<'a, Option<()>> {
    Box::pin(async move {
        let mut client = SiteClient::new(services.channel_to(to)?);
        let asking = client.watch_tail(v1::WatchTailRequest { relay_to_node: None, ..request });
        let mut answers = timeout(SILENT_AFTER, asking).await.ok()?.ok()?.into_inner();
        loop {
            let end = timeout(SILENT_AFTER, answers.message()).await.ok()?.ok()??;
            ends.send(Ok(v1::TailEnd { relayed_from_node: Some(to.0), ..end })).await.ok()?;
        }
    })
}

fn raise(acknowledged: &watch::Sender<u64>, to: u64) {
    acknowledged.send_if_modified(|at| {
        let news = to > *at;
        *at = to.max(*at);
        news
    });
}
