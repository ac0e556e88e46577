//! Tasks that end when their owner is dropped.

use crate::backend;
use futures::FutureExt;
use futures::future::{AbortHandle, Abortable, BoxFuture};
use std::future::Future;
use std::num::NonZero;
use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::sync::LazyLock;
use std::task::{Context, Poll};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

/// The task ended without a result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the task {}", if *.panicked { "panicked" } else { "was cancelled" })]
pub struct Cancelled {
    /// Whether the task panicked.
    pub panicked: bool,
}

/// A running task. Await it for its result. Dropping it aborts the task, so that no task outlives its owner
/// unnoticed.
#[must_use = "dropping a task aborts it; keep it, await it or detach it"]
#[derive(Debug)]
pub struct Task<T> {
    run: Run<T>,
    aborts_on_drop: bool,
}

#[derive(Debug)]
enum Run<T> {
    Tokio(JoinHandle<T>),
    Installed { result: oneshot::Receiver<Result<T, Cancelled>>, abort: AbortHandle },
}

/// Runs `future` concurrently with the caller.
pub fn spawn<F>(future: F) -> Task<F::Output>
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    spawn_boxed(Box::pin(future))
}

/// The code of a task is large. With a box it is compiled once for each type of result, and not for each future.
fn spawn_boxed<T: Send + 'static>(future: BoxFuture<'static, T>) -> Task<T> {
    let run = backend::with(|installed| match installed {
        None => Run::Tokio(tokio::spawn(future)),
        Some(backend) => {
            let (tell, result) = oneshot::channel();
            let (abort, registration) = AbortHandle::new_pair();
            let future = Abortable::new(AssertUnwindSafe(future).catch_unwind(), registration);
            backend.spawn(Box::pin(async move {
                let outcome = match future.await {
                    Ok(Ok(value)) => Ok(value),
                    Ok(Err(_)) => Err(Cancelled { panicked: true }),
                    Err(_) => Err(Cancelled { panicked: false }),
                };
                // The owner may have dropped the task.
                let _ = tell.send(outcome);
            }));
            Run::Installed { result, abort }
        }
    });
    Task { run, aborts_on_drop: true }
}

/// Whether a backend is installed. It then runs all tasks on this thread, so the caller must start no other one.
pub fn is_simulated() -> bool {
    backend::with(|installed| installed.is_some())
}

/// The number of cores that this process may use. A simulation has one, so that a seed runs alike on every machine.
pub fn cores() -> usize {
    static CORES: LazyLock<usize> =
        LazyLock::new(|| std::thread::available_parallelism().map_or(1, NonZero::get));
    if is_simulated() { 1 } else { *CORES }
}

/// Lets the other tasks that are ready run first.
pub async fn yield_now() {
    if !is_simulated() {
        return tokio::task::yield_now().await;
    }
    let mut has_yielded = false;
    std::future::poll_fn(|cx| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

/// Runs blocking work on a thread where it delays no other task. In a simulation the work runs at once and
/// takes no time.
///
/// # Errors
/// [`Cancelled`] when the work panicked or the runtime stopped.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, Cancelled> {
    if is_simulated() {
        return Ok(work());
    }
    tokio::task::spawn_blocking(work).await.map_err(|e| Cancelled { panicked: e.is_panic() })
}

impl<T> Task<T> {
    /// Stops the task at its next await.
    pub fn abort(&self) {
        match &self.run {
            Run::Tokio(handle) => handle.abort(),
            Run::Installed { abort, .. } => abort.abort(),
        }
    }

    /// Lets the task run to its end without an owner.
    pub fn detach(mut self) {
        self.aborts_on_drop = false;
    }

    /// Lets the task run on when this handle is dropped. It can still be awaited.
    pub fn unbound(mut self) -> Self {
        self.aborts_on_drop = false;
        self
    }

    /// Whether the task has ended.
    pub fn is_finished(&self) -> bool {
        match &self.run {
            Run::Tokio(handle) => handle.is_finished(),
            Run::Installed { result, .. } => !result.is_empty() || result.is_terminated(),
        }
    }
}

impl<T> Drop for Task<T> {
    fn drop(&mut self) {
        if self.aborts_on_drop {
            self.abort();
        }
    }
}

impl<T> Future for Task<T> {
    type Output = Result<T, Cancelled>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        match &mut self.run {
            Run::Tokio(handle) => {
                handle.poll_unpin(cx).map(|r| r.map_err(|e| Cancelled { panicked: e.is_panic() }))
            }
            Run::Installed { result, .. } => {
                result.poll_unpin(cx).map(|r| r.unwrap_or(Err(Cancelled { panicked: false })))
            }
        }
    }
}
