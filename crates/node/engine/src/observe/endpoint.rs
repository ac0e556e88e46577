//! Probes an endpoint: whether it accepts a connection, or passes a health check.
//!
//! Each probe has a connection of its own: a service that was restarted must not be probed over a connection to the
//! previous process. A late probe goes on beside the next ones. Only the status of an HTTP answer is read.

use super::probe_task::{Failure, ProbeTask, Schedule, Teller};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use primacy_core::view::{ConnectFailure, MemberStatus};
use primacy_core::{Address, GroupName, MemberName, Moment, Probe};
use primacy_http::{Cause, RequestError};
use primacy_redis::Sighting;
use primacy_runtime::{Task, Unsent, now, spawn, timeout_at};
use reqwest::Client;
use rustls::RootCertStore;
use std::future::ready;
use std::io;
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use tokio::sync::mpsc;

const TCP_EVERY: Duration = Duration::from_millis(100);
const HTTP_EVERY: Duration = Duration::from_millis(200);

/// The time limit of one probe.
const GIVE_UP: Duration = Duration::from_secs(10);
/// The most late probes that keep their connections. Further ones are given up.
const LATE_PROBES_MAX: usize = 3;

/// Sends the health checks of all endpoints. It keeps no connection.
static CLIENT: LazyLock<Result<Client, RequestError>> = LazyLock::new(|| {
    primacy_http::client(RootCertStore::empty(), |client| {
        client.connect_timeout(GIVE_UP).pool_max_idle_per_host(0)
    })
});

/// Starts the prober of one endpoint.
pub(super) fn watch(
    group: GroupName,
    member: MemberName,
    address: Address,
    probe: Probe,
    sink: mpsc::Sender<Sighting>,
) -> ProbeTask {
    let every = match probe {
        Probe::Http { .. } => HTTP_EVERY,
        Probe::Tcp | Probe::Native | Probe::Cluster { .. } => TCP_EVERY,
    };
    let eye = Eye { address, probe, teller: Teller::new(group, member, sink), late: FuturesUnordered::new() };
    ProbeTask::start(every, |schedule| eye.run(schedule))
}

struct Eye {
    address: Address,
    probe: Probe,
    teller: Teller,
    /// Each probe that passes yields the time at which it began.
    late: FuturesUnordered<Task<Option<(Moment, MemberStatus)>>>,
}

impl Eye {
    async fn run(mut self, schedule: Arc<Schedule>) {
        while !self.teller.is_done() {
            self.teller.pause = schedule.pause();
            self.look().await;
            schedule.next(self.teller.pause).await;
        }
    }

    async fn look(&mut self) {
        let asked_at = now();
        let (address, probe) = (self.address.clone(), self.probe.clone());
        let mut answer = Box::pin(async move {
            ask(&address, &probe)
                .await
                .map(|()| MemberStatus::endpoint(now().since(asked_at).as_micros() as u64))
        });
        let outcome = loop {
            let mut passed = self.late.by_ref().filter_map(|ended| ready(ended.ok().flatten()));
            tokio::select! {
                biased;
                outcome = self.teller.wait_for(asked_at, &mut answer) => break outcome,
                Some((asked_at, status)) = passed.next() => self.teller.late(asked_at, status),
            }
        };
        match outcome {
            Some(Ok(status)) => {
                self.late.clear();
                self.teller.up(status);
            }
            Some(Err(failure)) => self.teller.down(asked_at, failure),
            None if self.late.len() < LATE_PROBES_MAX => self.late.push(spawn(async move {
                let status = timeout_at(asked_at.after(GIVE_UP), answer).await.ok()?.ok()?;
                Some((asked_at, status))
            })),
            // The silence was reported during the wait.
            None => {}
        }
    }
}

async fn ask(address: &Address, probe: &Probe) -> Result<(), Failure> {
    let authority = address.authority();
    match probe {
        Probe::Tcp | Probe::Native | Probe::Cluster { .. } => connect(&authority).await,
        Probe::Http { path } => get(&authority, path).await,
    }
}

async fn connect(authority: &str) -> Result<(), Failure> {
    primacy_runtime::connect(authority, GIVE_UP, Unsent::Delivered).await.map(drop).map_err(|error| {
        let detail = error.to_string();
        let kind = match error.kind() {
            io::ErrorKind::ConnectionRefused => ConnectFailure::Refused,
            _ if detail.contains("failed to lookup address") => ConnectFailure::NameUnknown,
            _ => ConnectFailure::Unreachable,
        };
        Failure { ended: None, connect: Some(kind), detail }
    })
}

/// Sends a GET. A status from 200 to 399 is a success.
async fn get(authority: &str, path: &str) -> Result<(), Failure> {
    let (kind, detail) = match status_of(format!("http://{authority}{path}")).await {
        Ok(200..=399) => return Ok(()),
        Ok(status) => (ConnectFailure::Protocol, format!("GET {path}: status {status}")),
        Err(error) => match error.cause {
            Cause::NameUnknown => (ConnectFailure::NameUnknown, error.to_string()),
            Cause::Refused => (ConnectFailure::Refused, error.to_string()),
            Cause::Unreachable => (ConnectFailure::Unreachable, error.to_string()),
            Cause::Invalid | Cause::Tls | Cause::Exchange => {
                (ConnectFailure::Protocol, format!("GET {path}: {error}"))
            }
        },
    };
    Err(Failure { ended: None, connect: Some(kind), detail })
}

async fn status_of(url: String) -> Result<u16, RequestError> {
    let request = CLIENT.clone()?.get(url).header("connection", "close");
    Ok(request.send().await?.status().as_u16())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]
    use super::*;
    use primacy_core::view::{LinkEnd, Reach};
    use primacy_runtime::{sleep, timeout};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    /// A server that answers each request with `answer`, or never if it is `None`.
    async fn server(answer: Option<&'static str>) -> (Address, Task<()>) {
        slow_server(answer, Duration::ZERO).await
    }

    async fn slow_server(answer: Option<&'static str>, takes: Duration) -> (Address, Task<()>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string().parse().unwrap();
        let serving = spawn(async move {
            let mut silent = Vec::new();
            loop {
                let (mut stream, _) = listener.accept().await.unwrap();
                let mut request = vec![0; 4096];
                let n = stream.read(&mut request).await.unwrap_or(0);
                match answer {
                    Some(answer) => {
                        let asked = String::from_utf8_lossy(&request[..n]).to_lowercase();
                        assert!(
                            n == 0
                                || (asked.starts_with("get /healthz http/1.1")
                                    && asked.contains("host: 127"))
                        );
                        sleep(takes).await;
                        let _ = stream.write_all(answer.as_bytes()).await;
                    }
                    None => silent.push(stream),
                }
            }
        });
        (address, serving)
    }

    fn http() -> Probe {
        Probe::Http { path: "/healthz".to_owned() }
    }

    async fn asked(probe: Probe, address: &Address) -> Result<(), (Option<ConnectFailure>, String)> {
        ask(address, &probe).await.map_err(|f| (f.connect, f.detail))
    }

    #[tokio::test]
    async fn a_status_from_200_to_399_is_up() {
        for (answer, up) in [
            ("HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok", true),
            ("HTTP/1.1 204 No Content\r\n\r\n", true),
            ("HTTP/1.0 302 Found\r\nlocation: /elsewhere\r\n\r\n", true),
            ("HTTP/1.1 404 Not Found\r\ncontent-length: 0\r\n\r\n", false),
            ("HTTP/1.1 503 Service Unavailable\r\n\r\n", false),
            ("+PONG\r\n", false),
            ("", false),
        ] {
            let (address, _serving) = server(Some(answer)).await;
            let found = asked(http(), &address).await;
            assert_eq!(found.is_ok(), up, "{answer:?}: {found:?}");
            if let Err((connect, detail)) = found {
                assert_eq!(connect, Some(ConnectFailure::Protocol));
                assert!(detail.starts_with("GET /healthz: "), "{detail}");
            }
        }
    }

    #[tokio::test]
    async fn a_tcp_probe_needs_only_a_connection_and_a_closed_port_is_refused() {
        let (address, serving) = server(None).await;
        assert_eq!(asked(Probe::Tcp, &address).await, Ok(()));
        serving.abort();
        let free = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let unused: Address = free.local_addr().unwrap().to_string().parse().unwrap();
        drop(free);
        for probe in [Probe::Tcp, http()] {
            let (connect, _) = asked(probe, &unused).await.unwrap_err();
            assert_eq!(connect, Some(ConnectFailure::Refused));
        }
        let (connect, _) = asked(Probe::Tcp, &"no.such.host.invalid:1".parse().unwrap()).await.unwrap_err();
        assert_eq!(connect, Some(ConnectFailure::NameUnknown));
    }

    #[tokio::test]
    async fn long_an_endpoint_that_never_answers_is_reported_down_repeatedly() {
        let (address, _serving) = server(None).await;
        let (sink, mut sightings) = mpsc::channel(16);
        let (group, member) = (GroupName::new("model").unwrap(), MemberName::new("east").unwrap());
        let _prober = watch(group, member, address, http(), sink);
        let mut since = None;
        for _ in 0..5 {
            let seen = timeout(Duration::from_secs(2), sightings.recv()).await.unwrap().unwrap();
            let Reach::Down { since: at, ended, .. } = seen.reach else { panic!("{:?}", seen.reach) };
            assert_eq!(ended, Some(LinkEnd::Unanswered));
            assert_eq!(*since.get_or_insert(at), at, "down since the first question");
        }
    }

    /// The leader keeps the newer of the two reports.
    #[tokio::test]
    async fn an_endpoint_that_answers_late_is_reported_down_and_then_up() {
        let answer = "HTTP/1.1 204 No Content\r\n\r\n";
        let (address, _serving) = slow_server(Some(answer), Duration::from_millis(450)).await;
        let (sink, mut sightings) = mpsc::channel(16);
        let (group, member) = (GroupName::new("model").unwrap(), MemberName::new("east").unwrap());
        let _prober = watch(group, member, address, http(), sink);
        let late = sightings.recv().await.unwrap();
        assert!(matches!(late.reach, Reach::Down { .. }), "{:?}", late.reach);
        let up = sightings.recv().await.unwrap();
        assert!(matches!(up.reach, Reach::Up(_)) && up.at > late.at, "{up:?}");
    }

    #[tokio::test]
    async fn long_a_health_check_of_two_seconds_counts_from_its_question() {
        let takes = Duration::from_secs(2);
        let (address, _serving) = slow_server(Some("HTTP/1.1 204 No Content\r\n\r\n"), takes).await;
        let (sink, mut sightings) = mpsc::channel(16);
        let (group, member) = (GroupName::new("model").unwrap(), MemberName::new("east").unwrap());
        let _prober = watch(group, member, address, http(), sink);
        let age = timeout(GIVE_UP, async {
            loop {
                let seen = sightings.recv().await.unwrap();
                assert!(matches!(seen.reach, Reach::Down { .. }), "{:?}", seen.reach);
                if let Some((answered_at, _)) = seen.last_up {
                    break seen.at.since(answered_at);
                }
            }
        });
        assert!(age.await.unwrap() >= takes);
    }

    #[tokio::test]
    async fn an_endpoint_that_goes_down_keeps_its_last_answer() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string().parse().unwrap();
        let (sink, mut sightings) = mpsc::channel(16);
        let (group, member) = (GroupName::new("model").unwrap(), MemberName::new("east").unwrap());
        let prober = watch(group, member, address, Probe::Tcp, sink);
        let first = sightings.recv().await.unwrap();
        assert!(matches!(first.reach, Reach::Up(_)), "{:?}", first.reach);
        drop(listener);
        prober.probe_now();
        let down = loop {
            let seen = timeout(Duration::from_secs(2), sightings.recv()).await.unwrap().unwrap();
            if matches!(seen.reach, Reach::Down { .. }) {
                break seen;
            }
        };
        assert!(down.last_up.is_some());
        drop(sightings);
    }
}
