//! Runs openraft on `primacy_runtime`: its tasks, timers, clock, random numbers and watches.
//!
//! The problem: elections must run the same way in production and in a simulation that controls time and the
//! order of tasks. The idea: [`SeamRuntime`] passes each request of openraft to the free functions of
//! `primacy_runtime`, which use the installed backend. tokio's channels and mutexes wake waiters in a fixed
//! order, so they serve both.

mod clock;
mod rng;
mod watch;

pub use clock::SeamInstant;
pub use rng::SeamRng;
pub use watch::{SeamWatch, SeamWatchReceiver, SeamWatchSender};

use openraft::rt::AsyncRuntime;
use openraft_rt_tokio::{TokioMpsc, TokioMutex, TokioOneshot, TokioRuntime};
use primacy_runtime::{Cancelled, Elapsed, Sleep, Task, Timeout};
use std::future::Future;
use std::time::Duration;

/// The runtime of [`TypeConfig`](crate::TypeConfig).
#[derive(Debug)]
pub struct SeamRuntime(TokioRuntime);

impl AsyncRuntime for SeamRuntime {
    type JoinError = Cancelled;
    type JoinHandle<T: Send + 'static> = Task<T>;
    type Sleep = Sleep;
    type Instant = SeamInstant;
    type TimeoutError = Elapsed;
    type Timeout<R, T: Future<Output = R> + Send> = Timeout<T>;
    type ThreadLocalRng = SeamRng;
    type Mpsc = TokioMpsc;
    type Watch = SeamWatch;
    type Oneshot = TokioOneshot;
    type Mutex<T: Send + 'static> = TokioMutex<T>;

    /// Dropping the handle does not abort the task: openraft ends its tasks by message, and drops handles of
    /// running tasks.
    fn spawn<T>(future: T) -> Task<T::Output>
    where
        T: Future + Send + 'static,
        T::Output: Send + 'static,
    {
        primacy_runtime::spawn(future).unbound()
    }

    fn sleep(duration: Duration) -> Sleep {
        primacy_runtime::sleep(duration)
    }

    fn sleep_until(deadline: SeamInstant) -> Sleep {
        primacy_runtime::sleep_until(deadline.moment())
    }

    fn timeout<R, F: Future<Output = R> + Send>(duration: Duration, future: F) -> Timeout<F> {
        primacy_runtime::timeout(duration, future)
    }

    fn timeout_at<R, F: Future<Output = R> + Send>(deadline: SeamInstant, future: F) -> Timeout<F> {
        primacy_runtime::timeout_at(deadline.moment(), future)
    }

    fn is_panic(join_error: &Cancelled) -> bool {
        join_error.panicked
    }

    fn thread_rng() -> SeamRng {
        SeamRng
    }

    /// Used only by openraft's own test suites, which have no executor.
    fn new(threads: usize) -> Self {
        Self(TokioRuntime::new(threads))
    }

    fn block_on<F: Future<Output = T>, T>(&mut self, future: F) -> T {
        self.0.block_on(future)
    }
}
