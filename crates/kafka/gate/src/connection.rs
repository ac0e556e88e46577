//! One connection, from its client to a broker.

use crate::leased::{LeasedStream, Peer};
use crate::peers::GateAddresses;
use crate::pipe::Pipe;
use crate::session::{Session, Stage};
use crate::{requests, responses};
use primacy_kafka::LinkError;
use primacy_kafka::link::secure;
use primacy_runtime::{Socket, Stream, Unsent, now, open_socket, sleep, timeout};
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_rustls::TlsAcceptor;

/// How long connecting to one broker may take, TLS included. Then the gate tries the next one.
const CONNECT_WITHIN: Duration = Duration::from_secs(3);

/// The pause when no broker can be reached.
const CONNECT_AGAIN_AFTER: Duration = Duration::from_millis(250);

/// How long a client may take for its TLS handshake.
const HANDSHAKE_WITHIN: Duration = Duration::from_secs(10);

/// How long a switchover waits for one connection. Then the gate cuts it, because its client may have
/// stopped reading. If that loses the answer to an idempotent write, the switchover is rolled back.
const DRAIN_WITHIN: Duration = Duration::from_millis(600);

/// The most requests of one connection that wait for their answers.
const PIPELINED_MAX: usize = 1_024;

/// What both directions of a connection share.
pub(crate) struct Connection<'a> {
    pub(crate) session: &'a Arc<Session>,
    /// The host of the client.
    pub(crate) client: Option<IpAddr>,
    /// The port of a broker that the client connected to; none for the bootstrap port.
    pub(crate) port: Option<usize>,
    /// The address of the broker that it leads to.
    pub(crate) broker: String,
    /// Each request of this connection that a switchover waits for holds a reference.
    pub(crate) awaited: Arc<()>,
}

/// A connection to a broker, and the address of that broker.
pub(crate) type BrokerConnection = (Box<dyn Stream>, String);

/// Relays until either side is done.
pub(crate) async fn serve(
    client: Socket,
    broker: BrokerConnection,
    port: Option<usize>,
    session: &Arc<Session>,
) {
    let (group, peer) = (&session.options.group, client.peer_addr().ok());
    match relay(client, broker, port, session).await {
        Err(error) if error.kind() == io::ErrorKind::InvalidData => {
            tracing::info!(group, ?peer, %error, "the Kafka gate closed a connection");
        }
        // Both peers see how the connection ends.
        Ok(()) | Err(_) => {}
    }
}

async fn relay(
    client: Socket,
    (broker, address): BrokerConnection,
    port: Option<usize>,
    session: &Arc<Session>,
) -> io::Result<()> {
    let host = client.peer_addr().ok().map(|peer| peer.ip());
    let client = client_handshake(client, session).await?;
    let connection = Connection { session, client: host, port, broker: address, awaited: Arc::default() };
    let ((from_client, to_client), (from_broker, to_broker)) =
        (tokio::io::split(client), tokio::io::split(broker));
    let (sent, expected) = mpsc::channel(PIPELINED_MAX);
    let requests = async {
        requests::run(Pipe::new(from_client, to_broker), sent, &connection).await?;
        // The broker reads what the client has sent, and closes the connection then.
        std::future::pending().await
    };
    tokio::select! {
        ended = requests => ended,
        ended = responses::run(Pipe::new(from_broker, to_client), expected, session) => ended,
        () = connection.delays_a_switch() => {
            let (group, broker) = (&session.options.group, &connection.broker);
            tracing::warn!(group, client = ?host, broker, "the Kafka gate cut a connection that delayed a switchover: its broker does not answer, or its client does not read");
            Ok(())
        }
    }
}

async fn client_handshake(client: Socket, session: &Arc<Session>) -> io::Result<Box<dyn Stream>> {
    client.keep_alive()?;
    let client = LeasedStream { stream: client, peer: Peer::Client, session: session.clone() };
    let Some(tls) = session.tls().clients else { return Ok(Box::new(client)) };
    let handshake =
        timeout(HANDSHAKE_WITHIN, primacy_tls::explained(TlsAcceptor::from(tls).accept(client))).await;
    Ok(Box::new(handshake.map_err(|_| io::ErrorKind::TimedOut)??))
}

/// Connects to the broker of the port, or else to another broker, whose metadata tells the client where its
/// partitions are. Tries until a broker accepts.
pub(crate) async fn connect(port: Option<usize>, session: &Arc<Session>) -> BrokerConnection {
    session.learn_brokers().await;
    loop {
        let addresses = session.brokers.lock().addresses_for(port, &session.access().bootstrap);
        for address in addresses {
            let opened = timeout(CONNECT_WITHIN, open(&address, session)).await;
            match opened.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
                Ok(broker) => return (broker, address),
                Err(error) => tracing::debug!(address, %error, "the Kafka gate cannot reach a broker"),
            }
        }
        sleep(CONNECT_AGAIN_AFTER).await;
    }
}

async fn open(address: &str, session: &Arc<Session>) -> io::Result<Box<dyn Stream>> {
    // What the kernel still buffers for the broker must not arrive after the end of the session.
    let stream = open_socket(address, Unsent::Forgotten).await?;
    match session.access().confirm(address).await {
        // Clients log in themselves. A fault of the node's own login must not keep them out.
        Ok(())
        | Err(LinkError::Authentication { .. } | LinkError::Tls { .. } | LinkError::Protocol { .. }) => {}
        Err(error) => return Err(io::Error::other(error)),
    }
    let broker = Box::new(LeasedStream { stream, peer: Peer::Broker, session: session.clone() });
    secure(broker, address, session.tls().brokers.as_ref()).await.map_err(io::Error::other)
}

impl Connection<'_> {
    /// The gate of the client, if that is another one and it lives.
    pub(crate) fn peer(&self) -> Option<Arc<GateAddresses>> {
        let port = self.port.filter(|port| self.session.brokers.lock().address_at(*port).is_none())?;
        self.session.gate.peers.lock().gate_at(port, now())
    }

    /// Returns when a pause has waited too long for this connection.
    async fn delays_a_switch(&self) {
        loop {
            self.session.reaches(|stage| stage == Stage::Paused).await;
            // Together with the wait for transactions, this must stay below the leader's limit.
            let within = DRAIN_WITHIN.saturating_sub(self.session.gate.producers.waited() / 2);
            tokio::select! {
                biased;
                () = self.session.reaches(|stage| stage == Stage::Serving) => {}
                () = sleep(within) => if Arc::strong_count(&self.awaited) > 1 {
                    return;
                },
            }
        }
    }
}
