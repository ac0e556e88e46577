//! The threads on which gates serve their clients.
//!
//! The problem: a scheduler that balances tasks wakes another thread for most requests, which costs more than the request.
//! The idea: a client stays on one thread, with the shared links that it uses. That thread runs its tasks in the order in
//! which they were woken, so a shared link finds the requests of all clients that were ready before it.

use futures::future::BoxFuture;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::runtime::{Builder, Handle};

/// More threads would make the batches of a gate smaller, and its one server no faster.
const OF_GATE_MAX: usize = 4;

/// Each starts at its first use, and serves all gates of this process.
static ALL: Mutex<BTreeMap<usize, Option<Handle>>> = Mutex::new(BTreeMap::new());

/// The threads of one gate.
#[derive(Clone, Copy)]
pub(crate) struct Threads {
    pub(crate) first: usize,
    /// The number of threads that serve all gates of the process.
    pub(crate) all: usize,
}

impl Threads {
    pub(crate) fn take_next(all: usize) -> Threads {
        static NEXT: AtomicUsize = AtomicUsize::new(0);
        Threads { first: NEXT.fetch_add(all.min(OF_GATE_MAX), Ordering::Relaxed), all }
    }

    pub(crate) fn thread_for_connection(self, id: u64) -> Thread {
        Thread((self.first + id as usize % self.all.min(OF_GATE_MAX)) % self.all)
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Thread(usize);

impl Thread {
    /// Runs `task` to its end. If the thread cannot be started, the caller's runtime does.
    pub(crate) fn spawn(self, task: BoxFuture<'static, ()>) {
        if primacy_runtime::is_simulated() {
            return primacy_runtime::spawn(task).detach();
        }
        let mut all = ALL.lock();
        let handle = all.entry(self.0).or_insert_with(|| {
            start().inspect_err(|error| tracing::warn!(%error, "the gates get no thread of their own")).ok()
        });
        handle.clone().unwrap_or_else(Handle::current).spawn(task);
    }
}

fn start() -> io::Result<Handle> {
    let (started, handle) = std::sync::mpsc::channel();
    // The caller is a task, and must not be left with a runtime to drop.
    std::thread::Builder::new().name("gates".to_owned()).spawn(
        move || match Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => {
                let _ = started.send(Ok(runtime.handle().clone()));
                runtime.block_on(std::future::pending::<()>());
            }
            Err(error) => drop(started.send(Err(error))),
        },
    )?;
    handle.recv().map_err(io::Error::other)?
}
