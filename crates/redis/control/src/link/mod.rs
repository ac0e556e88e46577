//! The control connection to a member. There is one, it stays open, and the prober and the actions share it.
//!
//! The problem: a failover in milliseconds has no time to connect and log in. And a node that connects anew
//! for each action cannot tell a dead server from a slow one. The idea: a [`Link`] holds the present session.
//! The prober keeps it open, and actions use it.
//!
//! The names of Primacy's connections begin with `primacy-`, so that they are not closed with the clients of
//! an old primary. The name of a control connection ends with the store id of its node, so that a second
//! cluster notices that another one controls the server.

pub(crate) mod access;
pub(crate) mod application_users;
pub mod cluster;
mod dial;
pub(crate) mod info;
pub(crate) mod logins;
mod naming;
pub(crate) mod pace;
mod record;
mod redials;
pub(crate) mod replies;
pub(crate) mod reply;
mod requests;
pub(crate) mod resources;
mod session;
mod shard;
pub(crate) mod ticks;
pub(crate) mod users;

pub(crate) use dial::{DialError, accept_greeting, greeting};
pub(crate) use record::Ending;
#[cfg(test)]
pub(crate) use record::Recording;
pub(crate) use requests::{Answer, PackedCommands};
pub(crate) use session::{AskError, Quiet, Resync, Session};

use crate::link::cluster::Shards;
use crate::{Access, Ticks};
use futures::future::BoxFuture;
use naming::Naming;
use parking_lot::{Mutex, MutexGuard};
use primacy_core::servers::address_book::AddressBook;
use primacy_core::{Address, GroupName, GroupSpec, MemberName, Moment};
use primacy_runtime::{Inbox, Stream, now};
use redials::Redials;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;
use tokio::sync::Notify;

/// The names of Primacy's connections begin with this.
pub(crate) const NAME_PREFIX: &str = "primacy-";
const NAME_CONTROL: &str = "primacy-control";
/// A node sends a command at least every five seconds. After this many seconds without one, the node is gone.
const CONTROLLER_SILENT_S: u64 = 10;
const NAME_QUIET: &str = "primacy-quiet";

/// The time limit for a connection of the prober, with TLS and the login.
pub(crate) const LOGIN_WITHIN: Duration = Duration::from_secs(10);

/// How far [`Link::reopen`] has come.
pub(crate) enum Reopening {
    Ended(Result<Arc<Session>, DialError>),
    /// What to report meanwhile, and the rest of the attempt. That installs its session if the caller runs it.
    Late(DialError, BoxFuture<'static, Result<Arc<Session>, DialError>>),
}

/// A node that controls a server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Controller {
    /// The store id of its data directory.
    pub store_id: u64,
    /// The address that it connects from.
    pub address: String,
}

impl Controller {
    /// Parses a line of `CLIENT LIST`. A silent connection belongs to a node that is gone, and gives none.
    pub(crate) fn read(line: &str) -> Option<Self> {
        let value = |key: &str| line.split(' ').find_map(|part| part.strip_prefix(key));
        let id = value("name=")?.strip_prefix(NAME_CONTROL)?.strip_prefix('@')?;
        let idle_s: u64 = value("idle=")?.parse().ok()?;
        let store_id = u64::from_str_radix(id, 16).ok().filter(|_| idle_s < CONTROLLER_SILENT_S)?;
        Some(Controller { store_id, address: value("addr=")?.to_owned() })
    }
}

/// Opens a session. If the server refuses the password, tries the other ones.
pub(crate) async fn log_in(
    address: &Address,
    access: &Access,
    name: &str,
    within: Duration,
) -> Result<Session, DialError> {
    let mut refusal = DialError::NoPassword;
    for attempt in access.each_password() {
        match Session::open(address, &attempt, name, within).await {
            Err(wrong @ DialError::WrongPassword(_)) => refusal = wrong,
            opened => return opened.inspect(|_| access.prefer_that_of(&attempt)),
        }
    }
    Err(refusal)
}

/// Opens a connection whose end tells nothing about the server. Nothing has been sent on it.
pub(crate) async fn open_unwatched(
    address: &Address,
    access: &Access,
    within: Duration,
) -> Result<Box<dyn Stream>, DialError> {
    dial::open_stream(address, access, &Arc::new(Ending::for_reader()), within).await
}

/// The control connection to one member.
#[derive(Debug)]
pub struct Link {
    address: Address,
    naming: Naming,
    shards: Arc<Mutex<Shards>>,
    access: Mutex<Arc<Access>>,
    store_id: StoreId,
    pub(crate) redials: Arc<Redials>,
    pub(crate) ticks: Ticks,
    /// The run id and the users of the last profile.
    pub(crate) application_users: primacy_runtime::watch::Sender<Option<(String, crate::ApplicationUsers)>>,
    session: Mutex<Option<Arc<Session>>>,
    /// Locked while a session is being opened, so that there is one attempt at a time.
    opening: tokio::sync::Mutex<()>,
    /// Locked while an action is checked and put into the send queue.
    turn: Mutex<()>,
    installed: Notify,
}

impl Link {
    fn new(address: Address, naming: Naming, access: Access, links: &Links) -> Self {
        Link {
            address,
            naming,
            shards: links.shards.clone(),
            access: Mutex::new(Arc::new(access)),
            store_id: links.store_id.clone(),
            redials: links.redials.clone(),
            ticks: links.ticks.clone(),
            application_users: primacy_runtime::watch::channel(None).0,
            session: Mutex::default(),
            opening: tokio::sync::Mutex::default(),
            turn: Mutex::default(),
            installed: Notify::new(),
        }
    }

    /// The member's address.
    pub fn address(&self) -> &Address {
        &self.address
    }

    pub(crate) fn access(&self) -> Arc<Access> {
        self.access.lock().clone()
    }

    /// While the guard lives, no other action on this member is checked or put into the send queue.
    pub(crate) fn turn(&self) -> MutexGuard<'_, ()> {
        self.turn.lock()
    }

    /// The present session, while its connection is open.
    pub(crate) fn live(&self) -> Option<Arc<Session>> {
        self.held().as_ref().filter(|s| s.ended().is_none()).cloned()
    }

    /// The present session, or a new one. The returned session was open a moment ago.
    pub(crate) async fn session(&self, within: Duration) -> Result<Arc<Session>, DialError> {
        if let Some(session) = self.live() {
            return Ok(session);
        }
        let opening = async {
            let _one_at_a_time = self.opening.lock().await;
            match self.live() {
                Some(session) => Ok(session),
                None => self.open_and_install(within).await,
            }
        };
        let late = || DialError::Unreachable(format!("no connection within {within:?}"));
        primacy_runtime::timeout(within, opening).await.unwrap_or_else(|_| Err(late()))
    }

    /// Runs `exchange` on the present session, and again on a new one if that ends first. A fence of any node closes the
    /// session, also one that was sent into a cut and arrives after it. So `exchange` must be harmless when it is repeated.
    pub(crate) async fn repeat_if_closed<T, E: From<DialError>, F: Future<Output = Result<T, E>>>(
        &self,
        deadline: Moment,
        exchange: impl Fn(Arc<Session>) -> F,
    ) -> Result<T, E> {
        loop {
            let session = match self.session(deadline.since(now())).await {
                // The fence may also have closed the connection during its login.
                Err(DialError::Unreachable(_)) if now() < deadline => {
                    self.session(deadline.since(now())).await?
                }
                opened => opened?,
            };
            match exchange(session.clone()).await {
                Err(_) if now() < deadline && session.ended().is_some() => {}
                done => return done,
            }
        }
    }

    /// Opens a new session in place of the present one. The present one stays until the new one has answered.
    /// Other attempts wait for this one for `within` at most.
    pub(crate) async fn reopen(self: &Arc<Self>, within: Duration) -> Reopening {
        let before = self.live();
        let _one_at_a_time = self.opening.lock().await;
        // Another caller may have opened a session meanwhile.
        if let Some(new) = self.live().filter(|now| before.is_none_or(|before| !Arc::ptr_eq(now, &before))) {
            return Reopening::Ended(Ok(new));
        }
        let link = self.clone();
        let mut attempt = Box::pin(async move { link.open_and_install(LOGIN_WITHIN).await });
        if let Ok(outcome) = primacy_runtime::timeout(within, &mut attempt).await {
            return Reopening::Ended(outcome);
        }
        let causes = if self.address.tls {
            "cut off, frozen, or does not speak TLS there"
        } else {
            "cut off or frozen"
        };
        let why = format!("a new connection got no answer for {within:?}: it is {causes}");
        Reopening::Late(DialError::Unreachable(why), attempt)
    }

    async fn open_and_install(&self, within: Duration) -> Result<Arc<Session>, DialError> {
        let name = match self.store_id.get() {
            Some(id) => format!("{NAME_CONTROL}@{id:016x}"),
            None => NAME_CONTROL.to_owned(),
        };
        let session = Arc::new(log_in(&self.address, &self.access(), &name, within).await?);
        self.identify(&session, within).await?;
        *self.held() = Some(session.clone());
        self.installed.notify_one();
        Ok(session)
    }

    /// Waits until a caller has opened a session.
    pub(crate) async fn wait_installed(&self) {
        self.installed.notified().await;
    }

    /// Opens a second connection that only shows how it ends.
    pub(crate) fn open_quiet(&self, within: Duration) -> Quiet {
        Quiet::open(self.address.clone(), Access::clone(&self.access()), NAME_QUIET, within)
    }

    /// Opens a second connection whose bytes the caller reads and writes. Nothing has been sent on it.
    pub(crate) async fn open_raw(&self, within: Duration) -> Result<Raw, DialError> {
        let ending = Arc::new(Ending::for_reader());
        let (stream, inbox) = if self.address.tls {
            (dial::open_stream(&self.address, &self.access(), &ending, within).await?, None)
        } else {
            dial::open_plain(&self.address, &ending, within).await?
        };
        Ok(Raw { stream, inbox, ending })
    }

    /// Opens a connection for the reader of a backup. Also returns the arguments of its `AUTH`, if it needs one.
    ///
    /// # Errors
    /// The server cannot be reached, or refuses both passwords.
    pub async fn open_reader(&self, within: Duration) -> std::io::Result<(Box<dyn Stream>, Vec<String>)> {
        let (access, failed) = (self.access(), |error: DialError| std::io::Error::other(error.to_string()));
        // The control connection outlives a change of the password, and does not tell which one holds now.
        log_in(&self.address, &access, "primacy-login", within).await.map_err(failed)?;
        let password = access.password.iter().map(|passwords| passwords.present().to_owned());
        let login = access.username.iter().cloned().chain(password).collect();
        Ok((self.open_raw(within).await.map_err(failed)?.stream, login))
    }

    fn held(&self) -> MutexGuard<'_, Option<Arc<Session>>> {
        self.session.lock()
    }
}

/// A connection on which nothing has been sent.
pub(crate) struct Raw {
    pub(crate) stream: Box<dyn Stream>,
    /// Gives access to the received bytes in the kernel. None with TLS, where they are encrypted.
    pub(crate) inbox: Option<Inbox>,
    pub(crate) ending: Arc<Ending>,
}

/// Weak: a link lives as long as its prober, or the action that uses it.
type Registry = BTreeMap<(GroupName, MemberName), Weak<Link>>;
/// The store id of this node's data directory, once it is known.
type StoreId = Arc<OnceLock<u64>>;
type AccessFor = dyn Fn(&GroupName) -> Access + Send + Sync;

/// The links of a node, one for each member, shared by probers and actions. Cheap to clone.
#[derive(Clone)]
pub struct Links {
    access_for: Arc<AccessFor>,
    store_id: StoreId,
    redials: Arc<Redials>,
    ticks: Ticks,
    registry: Arc<Mutex<Registry>>,
    book: Arc<Mutex<AddressBook>>,
    shards: Arc<Mutex<Shards>>,
}

impl Links {
    /// `access_for` returns the access to the members of a group. It is called once for each link, and
    /// again by [`Links::renew_access`].
    pub fn new(access_for: impl Fn(&GroupName) -> Access + Send + Sync + 'static) -> Self {
        Links {
            access_for: Arc::new(access_for),
            store_id: Arc::default(),
            redials: Arc::default(),
            ticks: Ticks::default(),
            registry: Arc::default(),
            book: Arc::default(),
            shards: Arc::default(),
        }
    }

    /// Takes the present spec of a group; none if it was removed. The members of an unknown group count as plain servers.
    pub fn set_group(&self, name: &GroupName, spec: Option<&GroupSpec>) {
        self.address_book().set_group(name, spec);
        self.shards().set_group(name, spec);
    }

    /// Where the nodes reach the members that have names. Take no other lock while the guard lives.
    pub fn address_book(&self) -> MutexGuard<'_, AddressBook> {
        self.book.lock()
    }

    /// When the periodic work for each group is due.
    pub fn ticks(&self) -> &Ticks {
        &self.ticks
    }

    /// Shows the store id of this node's data directory on each server that it controls.
    pub fn show_store(&self, store_id: u64) {
        self.store_id.get_or_init(|| store_id);
    }

    /// Asks anew for the access of each link. Open connections stay as they are.
    pub fn renew_access(&self) {
        for ((group, _), link) in &*self.registry.lock() {
            if let Some(link) = link.upgrade() {
                let access = (self.access_for)(group);
                // The server may not have the new password yet.
                access.prefer_that_of(&link.access());
                *link.access.lock() = Arc::new(access);
            }
        }
    }

    /// The link to a member. After a change of its address the member gets a new link.
    pub fn link(&self, group: &GroupName, member: &MemberName, address: &Address) -> Arc<Link> {
        let mut links = self.registry.lock();
        let key = (group.clone(), member.clone());
        if let Some(link) = links.get(&key).and_then(Weak::upgrade).filter(|l| l.address == *address) {
            return link;
        }
        // Dropped links are removed only now and then. Otherwise adding many members would take quadratic time.
        if links.len().is_power_of_two() {
            links.retain(|_, link| link.strong_count() > 0);
        }
        let access = (self.access_for)(group);
        let naming = Naming {
            book: self.book.clone(),
            group: group.clone(),
            member: member.clone(),
            was_announced: false.into(),
        };
        let link = Arc::new(Link::new(address.clone(), naming, access, self));
        links.insert(key, Arc::downgrade(&link));
        link
    }
}

impl fmt::Debug for Links {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Links").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_known_by_the_name_of_its_connection() {
        let read = |name: &str, idle: u64| {
            Controller::read(&format!("id=9 addr=10.0.0.1:388 fd=8 name={name} age=70 idle={idle} flags=N"))
        };
        let node = Controller { store_id: 0x2a, address: "10.0.0.1:388".to_owned() };
        assert_eq!(read("primacy-control@000000000000002a", 0), Some(node));
        assert_eq!(read("primacy-control@000000000000002a", 60), None, "its host is gone");
        assert_eq!(read("primacy-control", 0), None, "an earlier version does not say");
        assert_eq!(read("app@2a", 0), None);
    }
}
