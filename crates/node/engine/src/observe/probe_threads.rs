//! The threads on which the probers run.
//!
//! The problem: tasks that are ready wait in one queue. When thousands of members change at once, a heartbeat
//! of Raft would wait behind all their probers, and the cluster would lose its leader. The idea: the probers have
//! threads of their own, so the kernel shares the CPU between them and all else.

use std::sync::LazyLock;
use tokio::runtime::{Builder, Handle, Runtime};

/// The runtime of the probe threads, shared by all nodes of this process. `None` in a simulation, or if the threads
/// cannot be started.
pub(crate) fn handle() -> Option<&'static Handle> {
    static RUNTIME: LazyLock<Option<Runtime>> = LazyLock::new(|| {
        let threads = primacy_runtime::cores().div_ceil(2);
        let built =
            Builder::new_multi_thread().worker_threads(threads).thread_name("probes").enable_all().build();
        built.inspect_err(|error| tracing::warn!(%error, "the probers get no threads of their own")).ok()
    });
    if primacy_runtime::is_simulated() { None } else { RUNTIME.as_ref().map(Runtime::handle) }
}
