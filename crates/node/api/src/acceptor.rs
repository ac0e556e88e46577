//! The connections of a port: their limits and their handshakes.
//!
//! A port takes TLS and plain connections, and tells them apart by the first byte. Each handshake has a task of its own,
//! so a slow one delays no other. Clients' handshakes compute one at a time, so a burst of them does not delay Raft.
//! Connections beyond a limit are closed at once.
//!
//! This module must not know the protocol above TLS, or what a caller may do.

use super::Api;
use super::limits::{self, BoundBy, Rate, Slot, Slots};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use metrics::counter;
use parking_lot::Mutex;
use primacy_config::TlsSection;
use primacy_node::certificates::{PortCertificate, note_failed_handshake};
use primacy_node::observe::NodeHosts;
use primacy_node_grpc::{ClientConnection, Origin, Silence};
use primacy_runtime::{Stream, Task, now, sleep, spawn, timeout};
use primacy_tls::Protocol;
use rustix::net::sockopt;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};

/// The pause after `accept` fails. While file descriptors are short, it would fail again at once.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
const HANDSHAKE_WITHIN: Duration = Duration::from_secs(5);
const KEEPALIVE_AFTER: Duration = Duration::from_mins(1);
/// The first byte of a TLS handshake.
const HANDSHAKE: u8 = 22;
/// What a port accepts.
struct Rules {
    /// The label in the metrics.
    port: &'static str,
    silence: Silence,
    protocol: Protocol,
    tls: Option<TlsSection>,
    /// Takes the place of `tls`.
    certificate: Option<PortCertificate>,
    hosts: Arc<NodeHosts>,
    clients: Arc<super::clients::Clients>,
    slots: Arc<Slots>,
    handshakes: Mutex<Rate>,
    /// Held while a client's handshake computes.
    computing: tokio::sync::Mutex<()>,
}

/// A listener that accepts only as many connections as its limits permit.
pub(crate) struct ConnectionAcceptor {
    listener: TcpListener,
    rules: Arc<Rules>,
    handshaking: FuturesUnordered<Task<Option<ClientConnection>>>,
}

impl ConnectionAcceptor {
    /// `port` is the label in the metrics.
    pub(crate) fn new(
        listener: TcpListener,
        api: &Api,
        port: &'static str,
        protocol: Protocol,
        silence: Silence,
        certificate: Option<PortCertificate>,
    ) -> Self {
        let (tls, hosts) = (api.config.tls.clone(), api.neighbours.hosts.clone());
        let (slots, handshakes) =
            (Slots::new(limits::CONNECTIONS), Mutex::new(Rate::new(limits::HANDSHAKES)));
        let computing = tokio::sync::Mutex::default();
        let clients = api.guard.clients.clone();
        let rules = Arc::new(Rules {
            port,
            silence,
            protocol,
            tls,
            certificate,
            hosts,
            clients,
            slots,
            handshakes,
            computing,
        });
        Self { listener, rules, handshaking: FuturesUnordered::new() }
    }

    /// The next connection that is ready for its protocol.
    pub(crate) async fn next(&mut self) -> ClientConnection {
        loop {
            let accepted = tokio::select! {
                biased;
                Some(ready) = self.handshaking.next() => match ready {
                    Ok(Some(connection)) => return connection,
                    Ok(None) | Err(_) => continue,
                },
                accepted = self.listener.accept() => accepted,
            };
            let rules = &self.rules;
            match accepted {
                Ok((stream, address)) => {
                    // An IPv4 caller of an IPv6 socket has a mapped address.
                    let address = SocketAddr::new(address.ip().to_canonical(), address.port());
                    let bound_by =
                        if rules.hosts.contains(address.ip()) { BoundBy::AddressOnly } else { BoundBy::Both };
                    match rules.slots.take(address.ip(), bound_by) {
                        Some(slot) => {
                            self.handshaking.push(spawn(handshake(rules.clone(), stream, address, slot)));
                        }
                        None => rules.count_refusal(),
                    }
                }
                // The client has closed the connection before it was accepted.
                Err(e)
                    if matches!(
                        e.kind(),
                        io::ErrorKind::ConnectionAborted | io::ErrorKind::ConnectionReset
                    ) => {}
                Err(error) => {
                    tracing::warn!(port = rules.port, %error, "connections cannot be accepted");
                    sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }
}

impl Rules {
    /// Runs a handshake within its limits.
    async fn complete<T>(
        &self,
        handshake: impl Future<Output = io::Result<T>>,
        from: SocketAddr,
    ) -> Option<T> {
        let is_node = self.hosts.contains(from.ip());
        let handshake = async {
            if is_node { handshake.await } else { limits::in_turn(&self.computing, handshake).await }
        };
        let secured = timeout(HANDSHAKE_WITHIN, handshake).await;
        let secured = secured.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
        secured.inspect_err(|error| note_failed_handshake(self.port, &from, error)).ok()
    }

    fn count_refusal(&self) {
        counter!("primacy_connections_refused_total", "port" => self.port).increment(1);
    }
}

async fn handshake(
    rules: Arc<Rules>,
    stream: TcpStream,
    address: SocketAddr,
    slot: Slot,
) -> Option<ClientConnection> {
    // Small messages must not wait. If the option cannot be set, they only take longer.
    let _ = stream.set_nodelay(true);
    // Without these, a silent peer that is gone keeps its slot until the next write.
    let _ =
        sockopt::set_socket_keepalive(&stream, true).and(sockopt::set_tcp_keepidle(&stream, KEEPALIVE_AFTER));
    let connection = |stream: Box<dyn Stream>, is_tls, certified| {
        let origin = Origin { address, is_tls, certified, refusals: AtomicU32::new(0) };
        Some(ClientConnection::new(stream, origin, rules.silence, Box::new(slot)))
    };
    if rules.tls.is_none() && rules.certificate.is_none() {
        return connection(Box::new(stream), false, None);
    }
    let mut first = [0];
    timeout(rules.silence.limit(), stream.peek(&mut first)).await.ok()?.ok()?;
    if first != [HANDSHAKE] {
        return connection(Box::new(stream), false, None);
    }
    let is_node = rules.hosts.contains(address.ip());
    if !is_node && !rules.handshakes.lock().admits(address.ip(), now()) {
        rules.count_refusal();
        return None;
    }
    if let Some(certificate) = &rules.certificate {
        return connection(rules.complete(certificate.accept(stream), address).await?, true, None);
    }
    let tls = rules.tls.as_ref()?;
    let secured = rules.complete(tls.present.accept(stream, rules.protocol), address).await?;
    let certified = secured.peer().and_then(|peer| Some((rules.clients.identify(&peer, tls)?, peer.ends_at)));
    connection(Box::new(secured), true, certified)
}

impl axum::serve::Listener for ConnectionAcceptor {
    type Io = ClientConnection;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (ClientConnection, SocketAddr) {
        let connection = self.next().await;
        let address = connection.origin.address;
        (connection, address)
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    const LONG: Duration = Duration::from_secs(30);

    async fn acceptor(all: u32, one: u32, silence: Silence) -> (ConnectionAcceptor, SocketAddr) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let rules = Rules {
            port: "test",
            silence,
            protocol: Protocol::Other,
            tls: None,
            certificate: None,
            hosts: Arc::default(),
            clients: Arc::default(),
            slots: Slots::new(limits::Bounds { all, one }),
            handshakes: Mutex::new(Rate::new(limits::HANDSHAKES)),
            computing: tokio::sync::Mutex::default(),
        };
        (
            ConnectionAcceptor { listener, rules: Arc::new(rules), handshaking: FuturesUnordered::new() },
            address,
        )
    }

    /// Whether the other side closes the connection instead of being silent.
    async fn is_closed(stream: &mut TcpStream) -> bool {
        matches!(stream.read(&mut [0; 1]).await, Ok(0) | Err(_))
    }

    #[tokio::test]
    async fn connections_beyond_the_limit_of_an_address_are_refused_until_one_closes() {
        let (mut acceptor, address) = acceptor(9, 2, Silence::BeforePreface(LONG)).await;
        let _first = TcpStream::connect(address).await.unwrap();
        let _second = TcpStream::connect(address).await.unwrap();
        let held = acceptor.next().await;
        let _also = acceptor.next().await;
        let mut third = TcpStream::connect(address).await.unwrap();
        tokio::select! {
            _ = acceptor.next() => panic!("a third was let in"),
            closed = is_closed(&mut third) => assert!(closed),
        }
        drop(held);
        let _fourth = TcpStream::connect(address).await.unwrap();
        acceptor.next().await;
    }

    #[tokio::test]
    async fn a_silent_connection_is_closed() {
        let limit = Duration::from_millis(20);
        for silence in [Silence::BeforePreface(limit), Silence::Between(limit)] {
            let (mut acceptor, address) = acceptor(1, 1, silence).await;
            let mut stream = TcpStream::connect(address).await.unwrap();
            let mut connection = acceptor.next().await;
            let error = connection.read_u8().await.unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::TimedOut);
            drop(connection);
            assert!(is_closed(&mut stream).await);
        }
    }

    #[tokio::test]
    async fn silence_closes_a_connection_within_the_preface_and_after_it_only_under_between() {
        let limit = Duration::from_millis(50);
        let before = Silence::BeforePreface(limit);
        for (silence, sent, lives) in
            [(before, 24, true), (before, 23, false), (Silence::Between(limit), 24, false)]
        {
            let (mut acceptor, address) = acceptor(1, 1, silence).await;
            let mut stream = TcpStream::connect(address).await.unwrap();
            stream.write_all(&vec![0; sent]).await.unwrap();
            let mut connection = acceptor.next().await;
            connection.read_exact(&mut vec![0; sent]).await.unwrap();
            let again = tokio::time::timeout(limit * 4, connection.read_u8()).await;
            assert_eq!(again.is_err(), lives, "{silence:?}: {again:?}");
        }
    }
}
