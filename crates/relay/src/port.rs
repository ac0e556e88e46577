//! A port of a gate.
//!
//! The problem: a client whose connection a draining gate ends connects again at once. If the port is still open, the
//! kernel accepts that connection and then resets it, and the client cannot tell whether its write was applied. The
//! idea: the owner closes the listener itself. An aborted task would close it only when that task runs next.

use parking_lot::Mutex;
use primacy_runtime::{Listener, Socket, Task, sleep, spawn};
use std::future::poll_fn;
use std::io;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

/// The pause after `accept` fails. While file descriptors are short, it would fail again at once.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// Linux queues no more connections for a listener by default.
const QUEUED_MAX: usize = 4096;

type Admit = Arc<dyn Fn(Socket) + Send + Sync>;

/// A listener and the task that accepts its connections. Dropping it closes the listener.
pub struct Port {
    listener: Arc<Mutex<Option<Listener>>>,
    admit: Admit,
    _accepting: Task<()>,
}

impl Port {
    /// Gives each connection of `listener` to `admit`. `gate` is the name in the log.
    pub fn open(listener: Listener, gate: String, admit: impl Fn(Socket) + Send + Sync + 'static) -> Port {
        let admit: Admit = Arc::new(admit);
        let listener = Arc::new(Mutex::new(Some(listener)));
        Port { _accepting: spawn(accept(listener.clone(), gate, admit.clone())), listener, admit }
    }

    /// Closes the listener, and admits the connections in its queue. The kernel would reset them.
    pub fn drain(&self) {
        let Some(listener) = self.listener.lock().take() else { return };
        let queued: Vec<_> = std::iter::from_fn(|| listener.take_queued()).take(QUEUED_MAX).collect();
        drop(listener);
        queued.into_iter().for_each(&*self.admit);
    }

    /// The listener is closed when this returns.
    pub fn close(&self) {
        *self.listener.lock() = None;
    }
}

impl Drop for Port {
    fn drop(&mut self) {
        self.close();
    }
}

async fn accept(listener: Arc<Mutex<Option<Listener>>>, gate: String, admit: Admit) {
    loop {
        match poll_fn(|cx| listener.lock().as_ref().map_or(Poll::Pending, |open| open.poll_accept(cx))).await
        {
            Ok((client, _)) => admit(client),
            Err(error) if is_the_peers(&error) => {}
            Err(error) => {
                tracing::warn!(gate, %error, "the gate cannot accept connections");
                sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

/// Whether the client closed the connection before it was accepted. That is no fault of the gate.
fn is_the_peers(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::ConnectionAborted | io::ErrorKind::ConnectionReset)
}
