//! One gate: it accepts clients, and follows its route.

use crate::commands::Commands;
use crate::primary::Primary;
use crate::route::{GateTls, RedisGateOptions, Route, Stage};
use crate::shared::{ReadReason, Shared, View};
use crate::standby::Standby;
use crate::{connection, scripts};
use parking_lot::Mutex;
use primacy_core::Address;
use primacy_gate::{GateStats, Port, add};
use primacy_redis::Server;
use primacy_runtime::{Task, now, sleep, spawn, timeout, watch};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::net::TcpListener;

/// How long requests wait until a new primary has the scripts, and accepts writes.
const READY_WITHIN: Duration = Duration::from_secs(2);
const READY_PAUSE: Duration = Duration::from_millis(1);
/// The first and the longest pause after the table of commands could not be read.
const TABLE_PAUSES: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(10));

/// A gate to a group of Redis servers. Dropping it closes the listener and every connection.
pub struct RedisGate {
    shared: Arc<Shared>,
    leading: Mutex<Leading>,
    port: Port,
}

/// The tasks of the present route.
#[derive(Default)]
struct Leading {
    primary: Option<Task<()>>,
    standby: Option<Task<()>>,
    loading: Option<Loading>,
    /// The primary that a switchover replaces, while subscribers may still be there.
    left: Option<Arc<Primary>>,
}

/// The gate's scripts on their way to the next primary.
struct Loading {
    address: Address,
    is_done: watch::Receiver<bool>,
    _task: Task<()>,
}

impl RedisGate {
    /// Accepts connections on `listener`. Their requests wait until there is a route.
    pub fn spawn(listener: TcpListener, options: RedisGateOptions, tls: GateTls) -> RedisGate {
        let shared = Arc::new(Shared::new(options, tls, now()));
        let (gate, ids) = (shared.clone(), AtomicU64::new(0));
        let port = Port::open(listener, shared.options.name.clone(), move |client| {
            let is_serving = connection::may_serve(&gate.view(), &gate.options, now());
            let Some(slot) = gate.counters.slot(gate.options.connections_max).filter(|_| is_serving) else {
                return add(&gate.counters.refused, 1);
            };
            add(&gate.counters.accepted, 1);
            spawn(connection::serve(client, gate.clone(), ids.fetch_add(1, Ordering::Relaxed), slot))
                .detach();
        });
        RedisGate { shared, leading: Mutex::default(), port }
    }

    /// New connections use these settings.
    pub fn renew_tls(&self, tls: GateTls) {
        *self.shared.tls.lock() = tls;
    }

    /// Leads to the primary of `route`. Without one, requests wait.
    pub fn lead(&self, route: Option<&Route>) {
        let (mut leading, before) = (self.leading.lock(), self.shared.view());
        let mut view = View::clone(&before);
        if let Some(old) = view.primary.take_if(|old| route.is_none_or(|route| route.epoch != old.epoch)) {
            leading.hand_over(old, route);
            view.standby = None;
        }
        let mut is_news = false;
        if let Some(route) = route {
            is_news = self.follow(route, &mut view, &mut leading, before.primary.is_some());
        }
        let stage = route.map(|route| &route.stage).filter(|_| view.primary.is_some());
        view.may_connect = matches!(stage, Some(Stage::Open(_) | Stage::Opening));
        view.closed_since =
            if let Some(Stage::Open(_)) = stage { None } else { before.closed_since.or(Some(now())) };
        view.next =
            if let Some(Stage::Leaving { next, .. }) = stage { Some(next.address().clone()) } else { None };
        let of = |view: &View| {
            let members = (view.primary.as_ref().map(Arc::as_ptr), view.standby.as_ref().map(Arc::as_ptr));
            (members, view.next.clone(), view.may_connect, view.closed_since)
        };
        if is_news || of(&view) != of(&before) {
            let (gate, epoch) = (&self.shared.options.name, route.map(|route| route.epoch.0));
            if view.closed_since.is_some() != before.closed_since.is_some() {
                tracing::info!(
                    gate,
                    epoch,
                    "the gate {}",
                    if view.closed_since.is_some() { "holds requests" } else { "opened" }
                );
            }
            self.shared.change(|shown| {
                let (commands, is_draining) = (shown.commands.clone(), shown.is_draining);
                *shown = View { commands, is_draining, is_ended: false, ..view };
            });
        }
    }

    /// Returns whether connections must be woken although the view is the same.
    fn follow(&self, route: &Route, view: &mut View, leading: &mut Leading, is_successor: bool) -> bool {
        self.shared.standbys.lock().clone_from(&route.standbys);
        if view.primary.is_none() {
            let Some(tracker) = route.tracker.clone() else { return false };
            let primary = Arc::new(Primary::new(route, tracker));
            let scripts = is_successor.then(|| leading.load_scripts(&route.primary, &self.shared));
            leading.primary = Some(spawn(serve(self.shared.clone(), primary.clone(), scripts)));
            view.primary = Some(primary);
        }
        let Some(primary) = view.primary.clone() else { return false };
        let until_us = match &route.stage {
            Stage::Open(until) => {
                leading.left = None;
                leading.loading.take_if(|loading| *loading.is_done.borrow());
                until.map_or(u64::MAX, |until| until.0)
            }
            Stage::Leaving { next, is_planned } => {
                leading.left = is_planned.then(|| primary.clone());
                leading.load_scripts(next, &self.shared);
                0
            }
            Stage::Closed | Stage::Opening => 0,
        };
        let has_changed = primary.durability.renew(route.tracker.as_ref(), route.holds_replies);
        let was_over = primary.until_us.swap(until_us, Ordering::SeqCst) <= now().0;
        let wanted = route.local_standby.as_ref().zip(self.shared.options.local_reads);
        if wanted.map(|(server, _)| server.address())
            != view.standby.as_ref().map(|known| known.server.address())
        {
            view.standby =
                wanted.map(|(server, reads)| Arc::new(Standby::new(server.clone(), reads.stale_max)));
            leading.standby =
                view.standby.clone().map(|standby| spawn(async move { standby.measure(&primary).await }));
        }
        has_changed || (was_over && until_us > 0)
    }

    /// Closes the listener, and ends each connection once its requests have their replies.
    pub fn drain(&self) {
        self.port.drain();
        self.shared.change(|view| view.is_draining = true);
    }

    /// Closes every connection, and refuses new ones until it gets a route.
    pub fn close(&self) {
        if !self.shared.view().is_ended {
            self.lead(None);
            self.shared.change(|view| view.is_ended = true);
        }
    }

    /// Whether no request passes. In a switchover the subscribers and the scripts must also be at the next primary.
    pub fn is_closed(&self) -> bool {
        let leading = self.leading.lock();
        let is_loading = leading.loading.as_ref().is_some_and(|loading| !*loading.is_done.borrow());
        let is_moving = leading.left.as_ref().is_some_and(|left| left.has_subscribers() || is_loading);
        self.shared.view().closed_since.is_some() && !is_moving
    }

    /// What the gate has counted so far.
    pub fn stats(&self) -> GateStats {
        self.shared.counters.snapshot()
    }

    /// The reads that went to a member for this reason.
    pub fn reads_total(&self, reason: ReadReason) -> u64 {
        self.shared.reads[reason as usize].load(Ordering::Relaxed)
    }

    /// The connections that have outlived a primary.
    pub fn moved_total(&self) -> u64 {
        self.shared.moved.load(Ordering::Relaxed)
    }
}

impl Drop for RedisGate {
    fn drop(&mut self) {
        self.close();
    }
}

impl Leading {
    fn hand_over(&mut self, old: Arc<Primary>, next: Option<&Route>) {
        let next = next.filter(|next| next.lineage.previous.as_ref() == Some(&old.replid));
        let is_complete = next.is_some_and(|next| next.has_all);
        old.until_us.store(0, Ordering::SeqCst);
        old.durability.hand_over(next.map(|next| next.lineage.start.offset_bytes), is_complete);
        (self.primary, self.standby, self.left) = (None, None, is_complete.then_some(old));
    }

    /// Returns whether that is done.
    fn load_scripts(&mut self, into: &Server, shared: &Shared) -> watch::Receiver<bool> {
        self.loading.take_if(|loading| loading.address != *into.address());
        let loading = self.loading.get_or_insert_with(|| {
            let (server, bodies) = (into.clone(), shared.scripts.lock().bodies());
            let (done, is_done) = watch::channel(bodies.is_empty());
            let task = spawn(async move {
                scripts::load(&server, &bodies).await;
                done.send(true);
            });
            Loading { address: into.address().clone(), is_done, _task: task }
        });
        loading.is_done.clone()
    }
}

/// What a gate does for the primary of one epoch. `scripts` is none unless it has just replaced another one.
async fn serve(shared: Arc<Shared>, primary: Arc<Primary>, scripts: Option<watch::Receiver<bool>>) {
    let prepare = async {
        if let Some(mut scripts) = scripts {
            // A new primary refuses writes until a replica attaches. It would accept the rest of a pipeline then.
            let ready = async {
                while primary.server.is_fenced().await.unwrap_or(true) {
                    sleep(READY_PAUSE).await;
                }
                scripts.wait_for(|is_done| *is_done).await
            };
            // Requests go on in either case.
            let _ = timeout(READY_WITHIN, ready).await;
        }
        primary.is_ready.store(true, Ordering::SeqCst);
        shared.wake_all();
        read_commands(&shared, &primary.server).await;
    };
    tokio::join!(primary.durability.run(&shared.counters), prepare);
}

async fn read_commands(shared: &Shared, primary: &Server) {
    let (mut pause, pause_max) = TABLE_PAUSES;
    loop {
        match primary.commands().await {
            Ok(commands) => {
                let commands = Arc::new(Commands::new(&commands));
                return shared.change(|view| view.commands = commands);
            }
            Err(error) if (pause_max / 2..pause_max).contains(&pause) => tracing::warn!(
                gate = shared.options.name,
                %error,
                "the primary does not answer COMMAND, so the gate may take reads for writes; give the control user \
                 the rights that `primacy redis-conf` prints"
            ),
            Err(_) => {}
        }
        sleep(pause).await;
        pause = (pause * 2).min(pause_max);
    }
}
