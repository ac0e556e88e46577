//! One direction of a stream: items arrive in order, each after its network delay.

use super::Net;
use futures::Stream;
use futures::stream;
use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender};
use tonic::Status;

/// The sending end.
pub(super) struct Inlet<T> {
    net: Net,
    from: u64,
    to: u64,
    queue: UnboundedSender<(u64, T)>,
    last_us: u64,
}

/// The receiving end.
pub(super) struct Outlet<T> {
    net: Net,
    from: u64,
    to: u64,
    /// The host that has opened the stream, and the one that it has called.
    call: (u64, u64),
    queue: UnboundedReceiver<(u64, T)>,
}

type Pipe<T> = (Inlet<T>, Outlet<T>);

/// The pipes for the requests and for the answers of one call.
pub(super) fn pipes<Q, A>(net: &Net, caller: u64, called: u64) -> (Pipe<Q>, Pipe<A>) {
    (pipe(net, caller, called, (caller, called)), pipe(net, called, caller, (caller, called)))
}

fn pipe<T>(net: &Net, from: u64, to: u64, call: (u64, u64)) -> Pipe<T> {
    let (sender, receiver) = mpsc::unbounded_channel();
    let inlet = Inlet { net: net.clone(), from, to, queue: sender, last_us: 0 };
    (inlet, Outlet { net: net.clone(), from, to, call, queue: receiver })
}

impl<T> Inlet<T> {
    /// Sends an item. Returns false if the receiving end is gone.
    pub(super) fn put(&mut self, item: T) -> bool {
        self.last_us = self.last_us.max(self.net.arrival_us(self.from, self.to));
        self.queue.send((self.last_us, item)).is_ok()
    }

    /// Completes once the receiving end is gone.
    pub(super) async fn closed(&self) {
        self.queue.closed().await;
    }
}

impl<T: Send + 'static> Outlet<T> {
    /// The next item. None if the sending end is gone, which also takes one network delay to notice.
    pub(super) async fn next(&mut self) -> Option<Result<T, Status>> {
        match self.queue.recv().await {
            Some(_) if self.net.refuses_node(self.call.0, self.call.1) => Some(Err(super::reset())),
            Some((due_us, item)) => Some(self.net.arrive(self.from, self.to, due_us).await.map(|()| item)),
            None => self.net.cross(self.from, self.to).await.err().map(Err),
        }
    }

    /// All items up to the first one that does not arrive.
    pub(super) fn until_broken(self) -> impl Stream<Item = T> + Send + 'static {
        stream::unfold(self, |mut outlet| async move {
            let item = outlet.next().await?.ok()?;
            Some((item, outlet))
        })
    }
}
