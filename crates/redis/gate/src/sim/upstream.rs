//! What a node asks the members for a gate: barriers, confirmations, and the position of the standby.

use super::executor::{has_come, ms, now, sleep, spawn, timeout, trace, until, up_to};
use super::group::Term;
use super::member::{ENTRY_BYTES, Member, Role};
use super::node::Node;
use crate::primary::Primary;
use crate::standby::Standby;
use crate::tracker::{DurabilityTracker, StreamEnd};
use futures::future::BoxFuture;
use primacy_core::view::MemberRole;
use primacy_redis::ServerPosition;
use primacy_runtime::watch;
use std::cell::Cell;
use std::io;
use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

const RETRY_PAUSE: Duration = ms(50);
const MEASURE_EVERY: Duration = ms(125);

/// The primary of one term, as a node has it.
pub(super) struct Upstream {
    pub(super) term: Rc<Term>,
    primary: Arc<Primary>,
    pub(super) tracker: Arc<Tracker>,
    is_confirming: Cell<bool>,
}

impl Upstream {
    fn is_current(&self) -> bool {
        self.primary.durability.handover().is_none()
    }
}

impl Node {
    /// Starts the tasks for the primary that the gate has just got.
    pub(super) fn start_upstream(self: &Rc<Node>, term: Rc<Term>, tracker: Arc<Tracker>) {
        let view = self.shared.view();
        let primary = view.primary.clone().unwrap();
        let upstream = Rc::new(Upstream { term, primary, tracker, is_confirming: Cell::new(false) });
        spawn(self.clone().make_ready(upstream.clone()));
        spawn(self.clone().follow_witness(upstream.clone()));
        if let Some(standby) = &view.standby {
            spawn(self.clone().sample_primary(upstream.clone(), standby.clone()));
            spawn(self.clone().ask_standby(upstream.clone(), standby.clone()));
        }
        self.upstream.replace(Some(upstream));
    }

    async fn make_ready(self: Rc<Node>, upstream: Rc<Upstream>) {
        let ready = async {
            while self.ask(upstream.term.site, Member::is_fenced).await != Some(false) {
                timeout(RETRY_PAUSE, self.group.decided.next()).await;
            }
        };
        timeout(ms(3_000), ready).await;
        upstream.primary.is_ready.store(true, Ordering::SeqCst);
        self.shared.wake_all();
    }

    async fn follow_witness(self: Rc<Node>, upstream: Rc<Upstream>) {
        let durable_bytes = || upstream.term.durable.borrow().len() as u64 * ENTRY_BYTES;
        while upstream.is_current() {
            let known_bytes = *upstream.tracker.covered.borrow();
            self.group.copied.until(|| durable_bytes() > known_bytes || !upstream.is_current()).await;
            sleep(up_to(2 * self.group.delay)).await;
            upstream.tracker.covered.send(durable_bytes());
            self.settle();
        }
    }

    pub(super) fn settle(self: &Rc<Node>) {
        let upstream = self.upstream.borrow().clone().unwrap();
        let covered_bytes = *upstream.tracker.covered.borrow();
        let needs = upstream.primary.durability.settle(&*upstream.tracker, covered_bytes);
        if let Some(generation) = needs.barrier {
            let (node, upstream) = (self.clone(), upstream.clone());
            spawn(async move {
                let offset = node.barrier(&upstream.term).await;
                trace!("node {}: barrier {generation} finds {offset:?}", node.site);
                if upstream.is_current() {
                    upstream.primary.durability.note_answer(generation, offset.map(StreamEnd::At), now());
                    node.settle();
                }
            });
        }
        if let Some((generation, offset)) =
            needs.confirmation.filter(|_| !upstream.is_confirming.replace(true))
        {
            let node = self.clone();
            spawn(async move {
                if node.confirm(&upstream.term, offset).await {
                    upstream.primary.durability.note_confirmed(generation);
                }
                upstream.is_confirming.set(false);
                node.settle();
            });
        }
    }

    /// Like the real one it knows the process, and not the epoch.
    async fn barrier(&self, term: &Term) -> Option<u64> {
        let offset =
            |it: &Member| ((it.role, it.process) == (Role::Primary, term.process)).then(|| it.offset());
        let offset = self.ask(term.site, offset).await.flatten();
        if offset.is_none() {
            sleep(RETRY_PAUSE).await;
        }
        offset
    }

    pub(super) async fn try_write(self: Rc<Node>, has_run: Arc<OnceLock<bool>>) {
        let site = self.upstream.borrow().as_ref().unwrap().term.site;
        let runs =
            |it: &Member| it.role == Role::Primary && !it.is_fenced() && it.writes.paused_until_us <= now().0;
        let ran = self.ask(site, runs).await;
        has_run.get_or_init(|| ran == Some(true));
    }

    async fn confirm(&self, term: &Term, offset: u64) -> bool {
        let has_it = |standby: &Member| standby.epoch == term.epoch && standby.offset() >= offset;
        let has_it = self.ask(1 - term.site, has_it).await == Some(true);
        if !has_it {
            timeout(RETRY_PAUSE, self.group.copied.next()).await;
        }
        has_it
    }

    async fn sample_primary(self: Rc<Node>, upstream: Rc<Upstream>, standby: Arc<Standby>) {
        while upstream.is_current() {
            let asked_at = now();
            if let Some(offset) = self.barrier(&upstream.term).await
                && (upstream.tracker.is_leased() || self.confirm(&upstream.term, offset).await)
            {
                standby.note_sample(asked_at, offset);
                self.standby_wanted.notify();
            }
            sleep(MEASURE_EVERY).await;
        }
    }

    async fn ask_standby(self: Rc<Node>, upstream: Rc<Upstream>, standby: Arc<Standby>) {
        let position = |member: &Member| ServerPosition {
            // The gate goes by the history alone.
            role: MemberRole::Endpoint,
            replid: member.epoch.to_string(),
            previous_replid: member.epoch.checked_sub(1).map(|epoch| epoch.to_string()),
            applied_bytes: member.offset(),
            is_syncing: member.epoch == 0,
            run_id: member.process.to_string().into(),
        };
        while upstream.is_current() {
            let question = standby.begin_question();
            let position = timeout(ms(500), self.ask(self.site, position)).await.flatten();
            if standby.note_position(question, position.as_ref(), &upstream.primary.replid, now()) {
                sleep(ms(3)).await;
            } else {
                timeout(MEASURE_EVERY, self.standby_wanted.next()).await;
            }
        }
    }

    /// A question of the control user; none if the member is dead.
    async fn ask<T>(&self, site: usize, read: impl FnOnce(&Member) -> T) -> Option<T> {
        self.paths[site].cross().await;
        until(|| has_come(self.group.member(site).frozen_until)).await;
        let answer = Some(&*self.group.member(site)).filter(|member| member.role != Role::Dead).map(read);
        self.paths[site].cross().await;
        answer
    }
}

/// The node sends barriers and confirmations itself.
pub(super) struct Tracker {
    covered: watch::Sender<u64>,
    pub(super) leased_until_us: AtomicU64,
}

impl Tracker {
    pub(super) fn new() -> Arc<Tracker> {
        Arc::new(Tracker { covered: watch::channel(0).0, leased_until_us: AtomicU64::new(0) })
    }
}

impl DurabilityTracker for Tracker {
    fn barrier(&self) -> BoxFuture<'static, io::Result<StreamEnd>> {
        unreachable!()
    }

    fn covered(&self) -> watch::Receiver<u64> {
        self.covered.subscribe()
    }

    fn is_leased(&self) -> bool {
        now().0 < self.leased_until_us.load(Ordering::SeqCst)
    }

    fn confirm(&self, _: u64) -> BoxFuture<'static, io::Result<()>> {
        unreachable!()
    }

    fn want(&self, _: u64) {}

    fn patience(&self) -> Duration {
        ms(15_000)
    }
}
