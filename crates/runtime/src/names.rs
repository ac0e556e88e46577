//! The addresses of host names.
//!
//! The problem: each new connection to a name asks the name service. When the name service does not answer,
//! or has removed the name of a dead server, connections wait for seconds. A refused connection would show at
//! once that the server is dead. The idea: keep the last addresses of each name. A new connection gives the
//! name service a moment to report other addresses, and then uses the last ones. Only one lookup runs for
//! each name, however many connections ask.

use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

/// How long a connection to a known name waits for the name service.
const ANSWER_WITHIN: Duration = Duration::from_millis(50);

static NAMES: LazyLock<Names> = LazyLock::new(|| {
    Names::new(|authority| async move { Ok(tokio::net::lookup_host(authority).await?.collect()) }.boxed())
});

/// The addresses of `authority` (`host:port`), and whether the name service has just reported them.
pub(crate) async fn resolve(authority: &str) -> io::Result<Addresses> {
    match authority.parse() {
        Ok(address) => Ok(Addresses { addresses: vec![address], current: true }),
        Err(_) => NAMES.resolve(authority).await,
    }
}

/// The addresses of a host: the last known ones, or those of the name service. Blocks while it asks the name
/// service.
pub fn addresses_of(host: &str, port: u16) -> Vec<IpAddr> {
    let known = NAMES.known(&format!("{host}:{port}"));
    let addresses = known.or_else(|| (host, port).to_socket_addrs().map(Iterator::collect).ok());
    addresses.into_iter().flatten().map(|address| address.ip()).collect()
}

/// The addresses of a name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Addresses {
    pub(crate) addresses: Vec<SocketAddr>,
    /// False for the last known addresses, when the name service does not answer or reports none.
    pub(crate) current: bool,
}

/// The result of a lookup. Keeps the kind and the text of an error, because several connections may need a
/// copy.
type Found = Result<Vec<SocketAddr>, (io::ErrorKind, String)>;
type Lookup = Shared<BoxFuture<'static, Found>>;
type Ask = dyn Fn(String) -> BoxFuture<'static, io::Result<Vec<SocketAddr>>> + Send + Sync;

#[derive(Default)]
struct Name {
    known: Option<Vec<SocketAddr>>,
    /// The lookup under way, and when it started.
    lookup: Option<(Instant, Lookup)>,
}

struct Names {
    ask: Box<Ask>,
    names: Arc<Mutex<BTreeMap<String, Name>>>,
}

impl Names {
    fn new(
        ask: impl Fn(String) -> BoxFuture<'static, io::Result<Vec<SocketAddr>>> + Send + Sync + 'static,
    ) -> Self {
        Names { ask: Box::new(ask), names: Arc::default() }
    }

    async fn resolve(&self, authority: &str) -> io::Result<Addresses> {
        let (known, (since, lookup)) = self.look_up(authority);
        let found = if known.is_none() {
            Some(lookup.await)
        } else {
            let patience = ANSWER_WITHIN.saturating_sub(since.elapsed());
            tokio::time::timeout(patience, lookup).await.ok()
        };
        match (found, known) {
            (Some(Ok(addresses)), _) => Ok(Addresses { addresses, current: true }),
            (Some(Err(_)) | None, Some(addresses)) => Ok(Addresses { addresses, current: false }),
            (Some(Err((kind, words))), None) => Err(io::Error::new(kind, words)),
            (None, None) => Err(io::ErrorKind::TimedOut.into()),
        }
    }

    /// The known addresses, and the lookup under way. Starts a lookup if there is none.
    fn look_up(&self, authority: &str) -> (Option<Vec<SocketAddr>>, (Instant, Lookup)) {
        let mut names = self.names.lock();
        let name = names.entry(authority.to_owned()).or_default();
        let running = name.lookup.take().filter(|(_, lookup)| lookup.peek().is_none());
        let lookup = running.unwrap_or_else(|| (Instant::now(), self.start(authority)));
        name.lookup = Some(lookup.clone());
        (name.known.clone(), lookup)
    }

    /// Asks the name service in a separate task, so that the answer is kept even when the connection that
    /// asked is gone.
    fn start(&self, authority: &str) -> Lookup {
        let (asking, names, key) =
            ((self.ask)(authority.to_owned()), self.names.clone(), authority.to_owned());
        let task = tokio::spawn(async move {
            let found = asking.await.map_err(|error| (error.kind(), error.to_string()))?;
            if found.is_empty() {
                return Err((io::ErrorKind::NotFound, format!("failed to lookup address: {key} has none")));
            }
            names.lock().entry(key).or_default().known = Some(found.clone());
            Ok(found)
        });
        let cancelled = |error: tokio::task::JoinError| Err((io::ErrorKind::Interrupted, error.to_string()));
        task.map(move |found| found.unwrap_or_else(cancelled)).boxed().shared()
    }

    fn known(&self, authority: &str) -> Option<Vec<SocketAddr>> {
        self.names.lock().get(authority)?.known.clone()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use std::sync::atomic::{AtomicUsize, Ordering};

    const NAME: &str = "redis-0.east.example:6379";

    fn at(last: u8) -> Vec<SocketAddr> {
        vec![SocketAddr::from(([192, 0, 2, last], 6379))]
    }

    /// The answer of the name service: the last byte of an address, or an error. None for no answer.
    type Says = Arc<Mutex<Option<io::Result<u8>>>>;

    fn service() -> (Names, Says, Arc<AtomicUsize>) {
        let says = Says::new(Mutex::new(Some(Ok(1))));
        let asked = Arc::new(AtomicUsize::new(0));
        let (answers, count) = (says.clone(), asked.clone());
        let names = Names::new(move |_| {
            count.fetch_add(1, Ordering::SeqCst);
            let answer = answers.lock().as_ref().map(|answer| match answer {
                Ok(last) => Ok(at(*last)),
                Err(error) => Err(error.kind().into()),
            });
            async move {
                match answer {
                    Some(answer) => answer,
                    None => std::future::pending().await,
                }
            }
            .boxed()
        });
        (names, says, asked)
    }

    #[tokio::test]
    async fn a_changed_address_is_used() {
        let (names, says, _) = service();
        assert_eq!(names.resolve(NAME).await.unwrap(), Addresses { addresses: at(1), current: true });
        *says.lock() = Some(Ok(2));
        assert_eq!(names.resolve(NAME).await.unwrap(), Addresses { addresses: at(2), current: true });
    }

    #[tokio::test]
    async fn the_last_address_is_used_while_the_name_service_has_no_answer() {
        let (names, says, asked) = service();
        names.resolve(NAME).await.unwrap();
        *says.lock() = Some(Err(io::ErrorKind::NotFound.into()));
        assert_eq!(names.resolve(NAME).await.unwrap(), Addresses { addresses: at(1), current: false });
        *says.lock() = None;
        let before = asked.load(Ordering::SeqCst);
        for _ in 0..5 {
            assert_eq!(names.resolve(NAME).await.unwrap(), Addresses { addresses: at(1), current: false });
        }
        assert_eq!(asked.load(Ordering::SeqCst), before + 1, "one lookup at a time");
        assert_eq!(names.known(NAME), Some(at(1)));
    }

    #[tokio::test]
    async fn an_unknown_name_is_an_error() {
        let (names, says, _) = service();
        *says.lock() = Some(Err(io::ErrorKind::NotFound.into()));
        assert_eq!(names.resolve(NAME).await.unwrap_err().kind(), io::ErrorKind::NotFound);
    }
}
