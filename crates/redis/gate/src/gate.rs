//! One gate: it accepts clients, and follows its route.

use crate::clients::GateClient;
use crate::cluster::Shard;
use crate::commands::Commands;
use crate::primary::{Primary, REFUSALS_HIDDEN_FOR};
use crate::route::{GateTls, RedisGateOptions, Route, Stage};
use crate::shared::{Job, ReadReason, Shared};
use crate::sharing::SharedCount;
use crate::threads::Threads;
use crate::traffic::Traffic;
use crate::{scripts, sockets};
use parking_lot::Mutex;
use primacy_core::Address;
use primacy_redis::{Server, TrialWrite};
use primacy_relay::{GateStats, Port, add};
use primacy_runtime::{Backoff, Listener, Socket, Task, now, sleep, spawn, timeout, watch};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

/// How long requests wait until a new primary has the scripts, and accepts writes.
const READY_WITHIN: Duration = Duration::from_secs(2);
/// The pause between two questions for that, at first and later.
const READY_PAUSES: (Duration, Duration) = (Duration::from_millis(1), Duration::from_millis(50));
/// For so long the table of commands of the previous primary stays. Reading one would delay the requests that have waited.
const TABLE_KEPT_FOR: Duration = Duration::from_secs(1);
/// The first and the longest pause after the table of commands could not be read.
const TABLE_PAUSES: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(10));

/// A gate to a group of Redis servers. Dropping it closes the listener and every connection.
pub struct RedisGate {
    pub(crate) shared: Arc<Shared>,
    leading: Mutex<Leading>,
    /// None for a shard.
    port: Option<Port>,
    _jobs: Task<()>,
}

/// The tasks of the present route.
#[derive(Default)]
struct Leading {
    primary: Option<Task<()>>,
    standby: Option<Task<()>>,
    rollback: Option<Task<()>>,
    loading: Option<Loading>,
}

/// The gate's scripts on their way to the next primary.
struct Loading {
    address: Address,
    is_done: watch::Receiver<bool>,
    _task: Task<()>,
}

impl RedisGate {
    /// Accepts connections on `listener`. Their requests wait until there is a route.
    pub fn spawn(listener: Listener, options: RedisGateOptions, tls: GateTls) -> RedisGate {
        let mut gate = RedisGate::without_port(options, tls, None);
        let (shared, name) = (gate.shared.clone(), gate.shared.options.name.clone());
        gate.port = Some(Port::open(listener, name, move |client| admit(&shared, client)));
        gate
    }

    pub(crate) fn without_port(options: RedisGateOptions, tls: GateTls, shard: Option<Shard>) -> RedisGate {
        let (sender, jobs) = unbounded_channel();
        let threads = Threads::take_next(options.threads);
        let shared = Arc::new(Shared::new(options, shard, tls, sender, threads, now()));
        RedisGate {
            _jobs: spawn(do_jobs(shared.clone(), jobs)),
            shared,
            leading: Mutex::default(),
            port: None,
        }
    }

    /// New connections use these settings.
    pub fn renew_tls(&self, tls: GateTls) {
        *self.shared.tls.lock() = tls;
    }

    /// Leads to the primary of `route`. Without one, requests wait.
    pub fn lead(&self, route: Option<&Route>) {
        let (mut leading, before) = (self.leading.lock(), self.shared.view());
        let stays = |primary: &Arc<Primary>| {
            route.is_some_and(|route| {
                route.epoch == primary.epoch && !matches!(route.stage, Stage::Leaving { .. })
            })
        };
        if let Some(primary) =
            before.primary.clone().filter(|primary| before.next.is_some() && stays(primary))
        {
            primary.is_ready.store(false, Ordering::SeqCst);
            leading.rollback = Some(spawn(make_ready(self.shared.clone(), primary, None)));
        }
        self.shared.follow(route, now());
        let view = self.shared.view();
        if view.primary.as_ref().map(Arc::as_ptr) != before.primary.as_ref().map(Arc::as_ptr) {
            leading.primary = view.primary.clone().map(|primary| {
                let scripts =
                    before.primary.is_some().then(|| leading.load_scripts(&primary.server, &self.shared));
                spawn(serve(self.shared.clone(), primary, scripts))
            });
        }
        if view.standby.as_ref().map(Arc::as_ptr) != before.standby.as_ref().map(Arc::as_ptr) {
            let members = view.standby.clone().zip(view.primary.clone());
            leading.standby =
                members.map(|(standby, primary)| spawn(async move { standby.measure(&primary).await }));
        }
        match route.map(|route| &route.stage) {
            Some(Stage::Open(_)) => drop(leading.loading.take_if(|loading| *loading.is_done.borrow())),
            Some(Stage::Leaving { next, .. }) => drop(leading.load_scripts(next, &self.shared)),
            Some(Stage::Closed | Stage::Stalled { .. } | Stage::Opening) | None => {}
        }
        if view.closed_since.is_some() != before.closed_since.is_some() {
            let (gate, epoch) = (&self.shared.options.name, route.map(|route| route.epoch.0));
            let does = if view.closed_since.is_some() { "holds requests" } else { "opened" };
            tracing::info!(gate, epoch, "the gate {does}");
        }
    }

    /// Has `wake` called when [`Self::has_stopped`] or [`Self::is_closed`] may have become true. Only the first call counts.
    pub fn on_change(&self, wake: impl Fn() + Send + Sync + 'static) {
        self.shared.on_change.get_or_init(|| Box::new(wake));
    }

    /// In a switchover: whether it holds new requests and has read its last replies, so that the primary may be fenced.
    pub fn has_stopped(&self) -> bool {
        self.shared.view().has_stopped()
    }

    /// The names in `standby_commands` that have no effect. None before a primary has listed its commands.
    pub fn ignored_commands(&self) -> Vec<String> {
        self.shared.ignored_commands.lock().clone()
    }

    /// The gate's open connections, and the last ones that were closed.
    pub fn clients(&self) -> Vec<GateClient> {
        self.shared.clients.lock().list()
    }

    /// Closes the listener, and ends each connection once its requests have their replies.
    pub fn drain(&self) {
        self.port.iter().for_each(Port::drain);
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
        let view = self.shared.view();
        view.closed_since.is_some() && !view.has_subscribers_to_move() && (view.left.is_none() || !is_loading)
    }

    /// What the gate has counted so far.
    pub fn stats(&self) -> GateStats {
        self.shared.counters.snapshot()
    }

    /// The reads that went to a member for this reason.
    pub fn reads_total(&self, reason: ReadReason) -> u64 {
        self.shared.reads[reason as usize].load(Ordering::Relaxed)
    }

    /// What servers have seen of it.
    pub fn traffic(&self) -> Arc<Traffic> {
        self.shared.traffic.clone()
    }

    /// What the gate's shared connections have done so far.
    pub fn shared_total(&self, what: SharedCount) -> u64 {
        self.shared.links.totals[what as usize].load(Ordering::Relaxed)
    }

    /// The shared connections that are open, or being opened.
    pub fn shared_connections(&self) -> usize {
        self.shared.links.open.load(Ordering::Relaxed)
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

/// Serves a new client, or closes its connection at once.
pub(crate) fn admit(gate: &Arc<Shared>, client: Socket) {
    let is_serving = gate.may_serve(&gate.view(), now());
    let Some(slot) = gate.counters.slot(gate.options.connections_max).filter(|_| is_serving) else {
        return add(&gate.counters.refused, 1);
    };
    add(&gate.counters.accepted, 1);
    let (Ok(client), id) = (client.detach(), gate.next_id.fetch_add(1, Ordering::Relaxed)) else { return };
    gate.threads.thread_for_connection(id).spawn(Box::pin(sockets::serve(client, gate.clone(), id, slot)));
}

async fn do_jobs(shared: Arc<Shared>, mut jobs: UnboundedReceiver<Job>) {
    while let Some(job) = jobs.recv().await {
        let (primary, shared) = (shared.view().primary.clone(), shared.clone());
        let work = async move {
            match (job, primary) {
                (Job::LookUp(rights), Some(primary)) => rights.look_up(&primary.server).await,
                (Job::TryWrite(has_run), Some(primary)) => {
                    let ran = primary.server.runs_write(trial_write(&shared)).await;
                    has_run.get_or_init(|| ran.unwrap_or(false));
                }
                (Job::LookUp(_) | Job::TryWrite(_), None) => {}
                (Job::LoadScript(member, body), _) => scripts::load(&member, &[body]).await,
                (Job::Multiplex(link), _) => {
                    link.thread.spawn(Box::pin(sockets::multiplex(shared, link.clone())));
                }
            }
        };
        spawn(work).detach();
    }
}

/// Lets requests pass once the primary has the scripts and accepts writes. After a promotion or a rollback it refuses them
/// until its replicas count, and a script may hide that from its client.
async fn make_ready(shared: Arc<Shared>, primary: Arc<Primary>, scripts: Option<watch::Receiver<bool>>) {
    // The messages of a shard are not in its stream. So this write tells a subscriber that comes late of their beginning.
    let write = trial_write(&shared);
    let mut ready = pin!(async {
        let began = now();
        while primary.server.is_fenced(write).await.unwrap_or(true) {
            sleep(if now().since(began) < READY_WITHIN { READY_PAUSES.0 } else { READY_PAUSES.1 }).await;
        }
        Some(scripts?.wait_for(|is_done| *is_done).await.is_ok())
    });
    // Requests go on in either case. The time counts from when the leader has opened the primary.
    let late = async {
        while shared.view().closed_since.is_some() {
            sleep(READY_PAUSES.1).await;
        }
        sleep(READY_WITHIN).await;
    };
    let is_late = tokio::select! {
        biased;
        _ = &mut ready => false,
        () = late => true,
    };
    primary.delays_scripts.store(is_late, Ordering::SeqCst);
    primary.is_ready.store(true, Ordering::SeqCst);
    shared.wake_all();
    if is_late {
        // Scripts go on in either case, when the refusals of plain writes begin to show.
        let _ = timeout(REFUSALS_HIDDEN_FOR, ready).await;
        primary.delays_scripts.store(false, Ordering::SeqCst);
        shared.wake_all();
    }
}

fn trial_write(shared: &Shared) -> TrialWrite {
    if shared.replicates_messages() { TrialWrite::WithKey } else { TrialWrite::Replicated }
}

/// What a gate does for the primary of one epoch. `scripts` is none unless it has just replaced another one.
async fn serve(shared: Arc<Shared>, primary: Arc<Primary>, scripts: Option<watch::Receiver<bool>>) {
    let prepare = async {
        if scripts.is_some() {
            make_ready(shared.clone(), primary.clone(), scripts).await;
        }
        read_commands(&shared, &primary.server).await;
    };
    tokio::join!(primary.durability.run(&shared.counters), prepare);
}

async fn read_commands(shared: &Shared, primary: &Server) {
    if shared.view().commands.knows_reads() {
        sleep(TABLE_KEPT_FOR).await;
    }
    let (pause_min, pause_max) = TABLE_PAUSES;
    let mut backoff = Backoff::new(pause_min, pause_max);
    loop {
        let pause = backoff.next_pause();
        match primary.commands().await {
            Ok(commands) => {
                let commands = Arc::new(Commands::new(&commands, &shared.options.standby_commands));
                let ignored = shared.options.standby_commands.iter().filter(|name| !commands.is_read(name));
                *shared.ignored_commands.lock() = ignored.cloned().collect();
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
    }
}
