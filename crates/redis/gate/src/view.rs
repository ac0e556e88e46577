//! Where a gate leads, and how a route changes that.

use crate::commands::Commands;
use crate::primary::Primary;
use crate::route::{Route, Stage};
use crate::shared::Shared;
use crate::standby::Standby;
use parking_lot::Mutex;
use primacy_core::{Address, Moment};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

#[derive(Clone)]
pub(crate) struct View {
    pub(crate) primary: Option<Arc<Primary>>,
    pub(crate) standby: Option<Arc<Standby>>,
    /// The member that is about to become the primary.
    pub(crate) next: Option<Address>,
    /// The primary that a switchover replaces, until the gate opens again.
    pub(crate) left: Option<Arc<Primary>>,
    /// From the start of a switchover until the promotion: the connections that may have requests under way.
    pub(crate) stopping: Option<Arc<Mutex<BTreeSet<u64>>>>,
    /// When the last switchover began; none once a failover has followed.
    pub(crate) switchover_at: Option<Moment>,
    /// Whether connections to the primary may be opened.
    pub(crate) may_connect: bool,
    /// None while the gate is open.
    pub(crate) closed_since: Option<Moment>,
    /// Whether a client with a request at the primary waits on, although the gate is closed for long.
    pub(crate) awaits_sent: bool,
    pub(crate) commands: Arc<Commands>,
    pub(crate) is_draining: bool,
    pub(crate) is_ended: bool,
}

impl View {
    pub(crate) fn closed(at: Moment) -> View {
        View {
            primary: None,
            standby: None,
            next: None,
            left: None,
            stopping: None,
            switchover_at: None,
            may_connect: false,
            closed_since: Some(at),
            awaits_sent: false,
            commands: Arc::new(Commands::new(&[], &[])),
            is_draining: false,
            is_ended: false,
        }
    }

    /// Since when the gate is closed, or its primary is lost without a successor.
    pub(crate) fn without_primary_since(&self) -> Option<Moment> {
        // A gate that holds no replies serves also where its node cannot log in.
        let holding = self.primary.as_ref().filter(|primary| primary.durability.holds_replies());
        self.closed_since.or_else(|| holding?.durability.failing_since())
    }

    /// Whether a fence would meet no request of this gate, except blocked ones.
    pub(crate) fn has_stopped(&self) -> bool {
        self.closed_since.is_some() && self.stopping.as_ref().is_none_or(|busy| busy.lock().is_empty())
    }

    pub(crate) fn has_subscribers_to_move(&self) -> bool {
        self.left.as_ref().is_some_and(|left| left.has_subscribers())
    }

    fn hand_over(&mut self, old: Arc<Primary>, next: Option<&Route>, at: Moment) {
        let next = next.filter(|next| next.lineage.previous.as_ref() == Some(&old.replid));
        let is_complete = next.is_some_and(|next| next.has_all);
        old.until_us.store(0, Ordering::SeqCst);
        old.durability.hand_over(next);
        // A gate may hear of the start and of the promotion at once.
        let began = self.switchover_at.filter(|_| self.stopping.is_some()).unwrap_or(at);
        self.switchover_at = is_complete.then_some(began);
        (self.standby, self.stopping, self.left) = (None, None, is_complete.then_some(old));
    }

    /// What a route decides.
    fn summary(&self) -> impl PartialEq {
        let primaries = [&self.primary, &self.left].map(|primary| primary.as_ref().map(Arc::as_ptr));
        let stage = (&self.next, self.may_connect, self.closed_since, self.awaits_sent, self.switchover_at);
        (primaries, self.standby.as_ref().map(Arc::as_ptr), stage)
    }
}

impl Shared {
    /// Leads to the primary of `route`. A primary that replaces another one takes requests once it is made ready.
    pub(crate) fn follow(&self, route: Option<&Route>, at: Moment) {
        let before = self.view();
        let mut view = View::clone(&before);
        if let Some(old) = view.primary.take_if(|old| route.is_none_or(|route| route.epoch != old.epoch)) {
            view.hand_over(old, route, at);
        }
        if let Some(route) = route.filter(|_| view.primary.is_none()) {
            let primary = route.tracker.clone().map(|tracker| Arc::new(Primary::new(route, tracker)));
            view.primary =
                primary.inspect(|new| new.is_ready.store(before.primary.is_none(), Ordering::SeqCst));
        }
        let led = route.zip(view.primary.clone());
        let is_news = led.as_ref().is_some_and(|(route, primary)| self.renew(route, primary, &mut view, at));
        let stage = led.map_or(&Stage::Closed, |(route, _)| &route.stage);
        let is_stopping = matches!(stage, Stage::Leaving { is_planned: true, .. });
        view.awaits_sent = matches!(stage, Stage::Stalled { may_answer: true, .. });
        view.may_connect = matches!(stage, Stage::Open(_) | Stage::Opening);
        (view.next, view.closed_since) = (None, view.closed_since.or(Some(at)));
        match stage {
            Stage::Open(_) => (view.left, view.closed_since) = (None, None),
            Stage::Leaving { next, .. } => {
                view.next = Some(next.address().clone());
                view.left = view.primary.clone().filter(|_| is_stopping);
                let since = view.switchover_at.filter(|_| view.stopping.is_some());
                view.switchover_at = is_stopping.then(|| since.unwrap_or(at));
            }
            Stage::Stalled { since, .. } => view.closed_since = view.closed_since.min(Some(*since)),
            Stage::Closed | Stage::Opening => {}
        }
        if is_news || view.summary() != before.summary() {
            self.change(|shown| {
                // Under the lock of the view: a connection that is not listed yet will find the gate closed.
                let all = || Arc::new(Mutex::new(self.clients.lock().ids().collect()));
                let stopping = is_stopping.then(|| view.stopping.take().unwrap_or_else(all));
                let (commands, is_draining) = (shown.commands.clone(), shown.is_draining);
                *shown = View { stopping, commands, is_draining, is_ended: false, ..view };
            });
        }
    }

    /// Returns whether connections must be woken although the view is the same.
    fn renew(&self, route: &Route, primary: &Primary, view: &mut View, at: Moment) -> bool {
        self.standbys.lock().clone_from(&route.standbys);
        let until_us = match route.stage {
            Stage::Open(until) => until.map_or(u64::MAX, |until| until.0),
            Stage::Leaving { .. } | Stage::Closed | Stage::Stalled { .. } | Stage::Opening => 0,
        };
        primary.durability.note_probed(route.probed_bytes);
        let has_changed = primary.durability.renew(route.tracker.as_ref(), route.holds_replies);
        let was_over = primary.until_us.swap(until_us, Ordering::SeqCst) <= at.0;
        let wanted = route.local_standby.as_ref().zip(self.options.local_reads);
        if wanted.map(|(server, _)| server.address())
            != view.standby.as_ref().map(|known| known.server.address())
        {
            view.standby =
                wanted.map(|(server, reads)| Arc::new(Standby::new(server.clone(), reads.stale_max)));
        }
        has_changed || (was_over && until_us > 0)
    }
}
