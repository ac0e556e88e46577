//! One gate: its tasks, and how they end.

use crate::accept::Acceptor;
use crate::port::Port;
use crate::stats::{Counters, GateStats};
use crate::upstream::{Upstream, UpstreamController};
use primacy_runtime::{Listener, Task, spawn, watch};
use std::sync::Arc;
use std::time::Duration;

/// How a gate is configured.
#[derive(Clone, Debug)]
pub struct GateOptions {
    /// The gate's name in the log.
    pub name: String,
    /// Whether the gate sends the client's address to the target, in a PROXY protocol v2 header before the
    /// first byte.
    pub proxy_protocol: bool,
    /// The gate refuses further connections above this number.
    pub connections_max: usize,
    /// How long connecting to the target may take, name resolution included.
    pub connect_within: Duration,
    /// How long a connection stays open after its target closed it while the client sends nothing. Connection
    /// pools leave unused connections like that.
    pub left_open_max: Duration,
}

/// A gate, open while its upstream says so. Dropping it closes the listener and every connection.
pub struct Gate {
    controller: Arc<UpstreamController>,
    counters: Arc<Counters>,
    keeping: Task<()>,
    port: Port,
}

impl Gate {
    /// Accepts connections on `listener` and relays them to the current `upstream`. The gate closes a new
    /// connection at once while `upstream` is `None`, has expired, or has lost its sender.
    pub fn spawn(
        listener: Listener,
        mut upstream: watch::Receiver<Option<Upstream>>,
        options: GateOptions,
    ) -> Gate {
        let counters = Arc::new(Counters::default());
        let controller = Arc::new(UpstreamController::new(options.name.clone(), counters.clone()));
        // Before the first accept, so that clients already in the listener's queue are not refused.
        controller.follow(&mut upstream);
        let name = options.name.clone();
        let acceptor = Acceptor::new(options, controller.clone(), counters.clone());
        let keeping = spawn(controller.clone().keep(upstream));
        let port = Port::open(listener, name, move |client| acceptor.admit(client));
        Gate { controller, counters, keeping, port }
    }

    /// Closes the listener, and ends each connection once its last request has a reply and the target has sent nothing
    /// more for `quiet`. The gate does not read the protocol, so any byte of the target counts as that reply.
    pub fn drain(&self, quiet: Duration) {
        self.port.drain();
        self.controller.drain(quiet);
    }

    /// What the gate has counted so far.
    pub fn stats(&self) -> GateStats {
        self.counters.snapshot()
    }

    /// Whether the gate has no connection. Once the upstream is `None`, this stays true until there is another upstream.
    pub fn is_closed(&self) -> bool {
        self.controller.is_closed()
    }

    /// The number of open connections.
    pub fn connections(&self) -> usize {
        self.counters.open()
    }
}

impl Drop for Gate {
    fn drop(&mut self) {
        self.keeping.abort();
        self.port.close();
        self.controller.close();
    }
}
