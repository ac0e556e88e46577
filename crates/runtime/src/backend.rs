//! The interface of a backend, and the backend that is installed on this thread.

use crate::{Listener, Socket};
use futures::future::BoxFuture;
use primacy_base::{Moment, WallTime};
use std::cell::RefCell;
use std::io;
use std::marker::PhantomData;
use std::net::SocketAddr;
use std::sync::Arc;

/// A task that a backend runs.
pub type Job = BoxFuture<'static, ()>;

/// Replaces tokio and the machine's clocks, for instance in a simulation.
pub trait Backend: Send + Sync {
    /// The local monotonic time.
    fn now(&self) -> Moment;
    /// The wall clock time.
    fn wall(&self) -> WallTime;
    /// 64 random bits.
    fn random_u64(&self) -> u64;
    /// Runs `job` concurrently with other tasks until it ends.
    fn spawn(&self, job: Job);
    /// Completes once [`Backend::now`] has reached `at`.
    fn sleep_until(&self, at: Moment) -> BoxFuture<'static, ()>;
    /// Opens a connection to `authority` (`host:port`). The caller sets the time limit.
    fn connect(&self, authority: &str) -> BoxFuture<'static, io::Result<Socket>>;
    /// Opens a port. A backend has none by default.
    fn listen(&self, _address: SocketAddr) -> io::Result<Listener> {
        Err(io::ErrorKind::Unsupported.into())
    }
    /// The free space for the server at `host`, if the caller runs on that host. A backend has no disks by default.
    fn free_disk_bytes(&self, _host: &str) -> Option<u64> {
        None
    }
}

thread_local! {
    static INSTALLED: RefCell<Option<Arc<dyn Backend>>> = const { RefCell::new(None) };
}

/// Installs `backend` on this thread until the guard is dropped.
#[must_use = "dropping the guard removes the backend again"]
pub fn install(backend: Arc<dyn Backend>) -> Installed {
    let previous = INSTALLED.with(|cell| cell.borrow_mut().replace(backend));
    Installed { previous, bound_to_thread: PhantomData }
}

/// Restores the previous backend when it is dropped.
pub struct Installed {
    previous: Option<Arc<dyn Backend>>,
    bound_to_thread: PhantomData<*const ()>,
}

impl Drop for Installed {
    fn drop(&mut self) {
        let gone = INSTALLED.with(|cell| std::mem::replace(&mut *cell.borrow_mut(), self.previous.take()));
        // Dropped after the borrow has ended: the backend's destructor may drop tasks that use this crate.
        drop(gone);
    }
}

/// Runs `f` with the installed backend. The thread-local is not borrowed meanwhile, so `f` may use this
/// crate.
pub(crate) fn with<R>(f: impl FnOnce(Option<&dyn Backend>) -> R) -> R {
    let installed = INSTALLED.try_with(|cell| cell.borrow().clone()).ok().flatten();
    f(installed.as_deref())
}
