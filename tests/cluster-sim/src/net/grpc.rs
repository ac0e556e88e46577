//! gRPC between nodes. The services of the called node answer in the process of that node.
//!
//! The simulation transports what HTTP/2 would: headers and frames in each direction. It leaves out the
//! connections, flow control and timers of tonic, because they run on tokio only. If a caller cancels a call,
//! the handler stops after one network delay.

use super::pipe::{Inlet, Outlet, pipes};
use super::{BROKEN_AFTER, Net, StopsOnDrop, reset};
use bytes::Bytes;
use futures::future::{AbortHandle, Abortable};
use futures::{FutureExt, Stream, StreamExt, stream};
use http_body_util::{BodyExt, StreamBody};
use primacy_node::Channel;
use tokio::sync::oneshot;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::{Request, Response, request, response};
use tonic::service::Routes;
use tower::util::BoxCloneService;
use tower::{ServiceExt, service_fn};

type Frame = http_body::Frame<Bytes>;

/// A frame, or the regular end of a body.
type Part = Option<Result<Frame, Status>>;

impl Net {
    /// The channel from `from` to the node with the address `address`.
    pub(crate) fn channel(&self, from: u64, address: &str) -> Option<Channel> {
        let (net, to) = (self.clone(), self.host_of(address)?);
        let ask = service_fn(move |request| net.clone().ask(from, to, request));
        Some(BoxCloneService::new(ask))
    }

    async fn ask(self, from: u64, to: u64, request: Request<Body>) -> Result<Response<Body>, Status> {
        let (head, body) = request.into_parts();
        let ((questions, asked), (answers, answered)) = pipes(&self, from, to);
        let pump = self.pump(body, questions);
        let (tell, told) = oneshot::channel();
        drop(self.in_the_world(self.clone().bring(from, to, head, asked, answers, tell)));
        let head = told.await.unwrap_or_else(|_| Err(reset()))?;
        let frames = read(self, to, answered, Some(pump));
        Ok(Response::from_parts(head, Body::new(StreamBody::new(frames))))
    }

    /// Sends a body frame by frame, in the process that has the body.
    fn pump(&self, body: Body, mut into: Inlet<Part>) -> StopsOnDrop {
        self.run_here(async move { send(body, &mut into).await })
    }

    /// Delivers a request, and returns the headers of the answer.
    async fn bring(
        self,
        from: u64,
        to: u64,
        head: request::Parts,
        asked: Outlet<Part>,
        answers: Inlet<Part>,
        mut tell: oneshot::Sender<Result<response::Parts, Status>>,
    ) {
        let (place, routes) = match self.reach_routes(from, to).await {
            Ok(reached) => reached,
            Err(status) => return drop(tell.send(Err(status))),
        };
        let body = Body::new(StreamBody::new(read(self.clone(), from, asked, None)));
        let (begun, mut head_of) = oneshot::channel();
        let (abort, registration) = AbortHandle::new_pair();
        let serving = serve(routes, Request::from_parts(head, body), begun, answers);
        self.executor().spawn_at(place, Abortable::new(serving, registration).map(drop));
        let head = tokio::select! {
            biased;
            head = &mut head_of => head.map_err(|_| reset()),
            () = tell.closed() => {
                // The cancellation needs time to arrive as well.
                let _ = self.cross(from, to).await;
                return abort.abort();
            }
        };
        let crossed = self.cross(to, from).await;
        let _ = tell.send(crossed.and(head));
    }
}

async fn serve(
    routes: Routes,
    request: Request<Body>,
    begun: oneshot::Sender<response::Parts>,
    mut answers: Inlet<Part>,
) {
    let Ok(response) = routes.oneshot(request).await;
    let (head, body) = response.into_parts();
    if begun.send(head).is_ok() {
        send(body, &mut answers).await;
    }
}

/// Sends the frames of a body and then its end.
async fn send(mut body: Body, into: &mut Inlet<Part>) {
    loop {
        let frame = tokio::select! {
            biased;
            () = into.closed() => return,
            frame = body.frame() => frame,
        };
        let over = frame.is_none();
        if !into.put(frame) || over {
            return;
        }
    }
}

/// The frames from `from` as they arrive. A body without a regular end was interrupted.
fn read(
    net: Net,
    from: u64,
    parts: Outlet<Part>,
    pump: Option<StopsOnDrop>,
) -> impl Stream<Item = Result<Frame, Status>> + Send + 'static {
    let state = Some((net, parts, pump));
    let frames = stream::unfold(state, move |state| async move {
        let (net, mut parts, pump) = state?;
        match parts.next().await {
            Some(Ok(Some(Ok(frame)))) => Some((Ok(frame), Some((net, parts, pump)))),
            Some(Ok(Some(Err(status))) | Err(status)) => Some((Err(status), None)),
            Some(Ok(None)) => None,
            None => {
                if net.has_no_power(from) {
                    // The host is without power and sends nothing, so the caller gives up the
                    // connection after some time.
                    primacy_runtime::sleep(BROKEN_AFTER).await;
                }
                Some((Err(reset()), None))
            }
        }
    });
    frames.boxed()
}
