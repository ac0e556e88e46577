//! Accepts or refuses new connections.

use crate::connection::Connection;
use crate::gate::GateOptions;
use crate::stats::{Counters, add};
use crate::upstream::UpstreamController;
use primacy_runtime::sleep;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};

/// The pause after `accept` fails. While file descriptors are short, it would fail again at once.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// Gives each connection of `listener` to `admit`, for ever. `gate` is the name in the log.
pub async fn accept(listener: TcpListener, gate: &str, admit: impl Fn(TcpStream)) {
    loop {
        match listener.accept().await {
            Ok((client, _)) => admit(client),
            Err(error) if is_the_peers(&error) => {}
            Err(error) => {
                tracing::warn!(gate, %error, "the gate cannot accept connections");
                sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

pub(crate) struct Acceptor {
    options: Arc<GateOptions>,
    controller: Arc<UpstreamController>,
    counters: Arc<Counters>,
}

impl Acceptor {
    pub(crate) fn new(
        options: GateOptions,
        controller: Arc<UpstreamController>,
        counters: Arc<Counters>,
    ) -> Self {
        Self { options: Arc::new(options), controller, counters }
    }

    /// Accepts connections for ever.
    pub(crate) async fn accept(self, listener: TcpListener) {
        accept(listener, &self.options.name, |client| self.admit(client)).await;
    }

    /// Connects `client` to the target, or closes the connection at once.
    fn admit(&self, client: TcpStream) {
        let slot = self.counters.slot(self.options.connections_max);
        let (Some(session), Some(slot)) = (self.controller.session(), slot) else {
            return add(&self.counters.refused, 1);
        };
        add(&self.counters.accepted, 1);
        let connection = Connection { client, session: session.clone(), slot };
        session.run(connection.serve(self.options.clone()));
    }
}

/// Whether the client closed the connection before it was accepted. That is no fault of the gate.
fn is_the_peers(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::ConnectionAborted | io::ErrorKind::ConnectionReset)
}
