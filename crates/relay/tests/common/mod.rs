//! Gates, targets and clients for the tests: real sockets on loopback.

#![allow(dead_code, unreachable_pub, clippy::unwrap_used, clippy::expect_used, clippy::panic)]

use primacy_base::{Address, Epoch, Moment};
use primacy_relay::{Gate, GateOptions, Upstream};
use primacy_runtime::{now, watch};
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

/// A limit for steps that take milliseconds unless something is broken.
pub const SOON: Duration = Duration::from_secs(20);

pub struct TestGate {
    pub gate: Gate,
    pub address: SocketAddr,
    pub upstream: watch::Sender<Option<Upstream>>,
}

pub fn options() -> GateOptions {
    GateOptions {
        name: "shop".to_owned(),
        proxy_protocol: false,
        connections_max: 20_000,
        connect_within: Duration::from_secs(5),
        left_open_max: SOON,
    }
}

pub fn address_of(target: SocketAddr) -> Address {
    Address { host: target.ip().to_string(), port: target.port(), tls: false }
}

pub fn upstream_to(target: SocketAddr) -> Upstream {
    Upstream { epoch: Epoch(7), target: address_of(target), until: in_time(Duration::from_hours(1)) }
}

pub fn in_time(duration: Duration) -> Moment {
    now().after(duration)
}

impl TestGate {
    pub async fn new(upstream: Option<Upstream>) -> TestGate {
        TestGate::with(upstream, options()).await
    }

    pub async fn with(upstream: Option<Upstream>, options: GateOptions) -> TestGate {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let (sender, receiver) = watch::channel(upstream);
        TestGate { gate: Gate::spawn(listener.into(), receiver, options), address, upstream: sender }
    }

    pub async fn client(&self) -> TcpStream {
        TcpStream::connect(self.address).await.unwrap()
    }

    /// A client whose connection through the gate is proven: its first byte came back from an echo.
    pub async fn echoed_client(&self) -> TcpStream {
        let mut client = self.client().await;
        assert_eq!(exchange(&mut client, b"x").await.unwrap(), b"x");
        client
    }
}

/// Waits until `holds` returns true.
pub async fn eventually(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let began = std::time::Instant::now();
    while !holds().await {
        assert!(began.elapsed() < SOON, "waited in vain for {what}");
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}

/// The result of `future`, within [`SOON`].
pub async fn soon<T>(what: &str, future: impl Future<Output = T>) -> T {
    tokio::time::timeout(SOON, future).await.unwrap_or_else(|_| panic!("waited in vain for {what}"))
}

/// Sends `bytes` and reads the same number of bytes.
pub async fn exchange(stream: &mut TcpStream, bytes: &[u8]) -> std::io::Result<Vec<u8>> {
    stream.write_all(bytes).await?;
    let mut back = vec![0; bytes.len()];
    soon("an echo", stream.read_exact(&mut back)).await?;
    Ok(back)
}

/// Reads until the stream ends, in order or by an error, and returns the bytes.
pub async fn read_to_the_end(stream: &mut TcpStream) -> Vec<u8> {
    let mut all = Vec::new();
    let _ = soon("the end of a connection", stream.read_to_end(&mut all)).await;
    all
}

/// A server that runs `serve` for each connection. It ends with the test's runtime.
pub async fn server<F>(serve: impl Fn(TcpStream) -> F + Send + 'static) -> (SocketAddr, JoinHandle<()>)
where
    F: Future<Output = ()> + Send + 'static,
{
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let accepting = tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(serve(stream));
        }
    });
    (address, accepting)
}

/// Raises this process's limit of open files to `wanted`, as far as the system permits. Returns the new
/// limit.
pub fn raise_open_files(wanted: u64) -> u64 {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let limit = getrlimit(Resource::Nofile);
    let hard = limit.maximum.unwrap_or(u64::MAX);
    // Only a privileged process may exceed the hard limit.
    let _ = setrlimit(Resource::Nofile, Rlimit { current: Some(wanted), maximum: Some(hard.max(wanted)) })
        .or_else(|_| setrlimit(Resource::Nofile, Rlimit { current: Some(hard.min(wanted)), ..limit }));
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// A server that sends back what it receives and keeps no buffer for idle connections.
pub async fn unbuffered_echo() -> SocketAddr {
    let serve = |stream: TcpStream| async move {
        while stream.readable().await.is_ok() {
            let mut buffer = [0; 64];
            match stream.try_read(&mut buffer) {
                Ok(0) => break,
                Ok(read) => assert_eq!(stream.try_write(&buffer[..read]).unwrap(), read),
                Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => {}
                Err(_) => break,
            }
        }
    };
    server(serve).await.0
}

/// A server that sends back what it receives.
pub async fn echo() -> SocketAddr {
    let serve = |mut stream: TcpStream| async move {
        let (mut from, mut to) = stream.split();
        let _ = tokio::io::copy(&mut from, &mut to).await;
    };
    server(serve).await.0
}
