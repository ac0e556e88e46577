//! Raft calls from one node to another.

use super::pipe::{Inlet, Outlet, pipes};
use super::{Net, StopsOnDrop, reset};
use crate::copies::COPY_HOSTS_FROM;
use crate::defect::{self, Defect};
use crate::executor::Place;
use futures::future::{AbortHandle, Abortable, BoxFuture};
use futures::{FutureExt, StreamExt, stream};
use primacy_consensus::{Link, Replies, Reply, Requests};
use primacy_wire::v1;
use std::sync::Arc;
use tokio::sync::oneshot;
use tonic::Status;

/// The path from one node to another.
#[derive(Clone)]
pub(super) struct Direction {
    pub(super) net: Net,
    pub(super) from: u64,
    pub(super) to: u64,
}

impl Direction {
    /// Runs `work` in the process `place`, until the work is done or the process ends.
    fn handle<T: Send + 'static>(
        &self,
        place: Place,
        work: BoxFuture<'static, T>,
    ) -> (AbortHandle, oneshot::Receiver<T>) {
        let (tell, told) = oneshot::channel();
        let (abort, registration) = AbortHandle::new_pair();
        let job = Abortable::new(work, registration).map(|done| {
            if let Ok(answer) = done {
                // The caller may have ended.
                let _ = tell.send(answer);
            }
        });
        self.net.executor().spawn_at(place, job);
        (abort, told)
    }

    fn call<Q, A>(
        &self,
        request: Q,
        ask: impl FnOnce(Arc<dyn Link>, Q) -> Reply<A> + Send + 'static,
    ) -> Reply<A>
    where
        Q: Send + 'static,
        A: Send + 'static,
    {
        let way = self.clone();
        async move {
            let (tell, told) = oneshot::channel();
            let work = way.clone().serve(request, ask, tell);
            drop(way.net.in_the_world(work));
            told.await.unwrap_or_else(|_| Err(reset()))
        }
        .boxed()
    }

    /// Delivers the request and returns the answer. If a caller cancels the call, the
    /// handler may stop or not.
    async fn serve<Q: Send + 'static, A: Send + 'static>(
        self,
        request: Q,
        ask: impl FnOnce(Arc<dyn Link>, Q) -> Reply<A> + Send + 'static,
        mut tell: oneshot::Sender<Result<A, Status>>,
    ) {
        let Direction { net, from, to } = &self;
        let (place, service) = match net.reach(*from, *to).await {
            Ok(reached) => reached,
            Err(status) => return drop(tell.send(Err(status))),
        };
        let work = async move { ask(service, request).await };
        let (abort, answer) = self.handle(place, work.boxed());
        let stops = net.inner().dice.chance(50);
        tokio::pin!(answer);
        let answer = tokio::select! {
            biased;
            answer = &mut answer => answer,
            () = tell.closed(), if stops => {
                abort.abort();
                return;
            }
        };
        let answer = answer.unwrap_or_else(|_| Err(reset()));
        let answer = net.cross(*to, *from).await.and(answer);
        // The caller may have given up.
        let _ = tell.send(answer);
    }

    /// Puts the caller's requests into the pipe, in the caller's process.
    fn pump<T: Send + 'static>(&self, mut requests: Requests<T>, mut into: Inlet<T>) -> StopsOnDrop {
        self.net.run_here(async move {
            loop {
                let request = tokio::select! {
                    biased;
                    () = into.closed() => return,
                    request = requests.next() => request,
                };
                let Some(request) = request else { return };
                if !into.put(request) {
                    return;
                }
            }
        })
    }
}

/// Serves a stream of appends. First reports whether the stream is open, then puts each answer into the pipe.
async fn answer_stream(
    service: Arc<dyn Link>,
    requests: Requests<v1::AppendRequest>,
    opened: oneshot::Sender<Result<(), Status>>,
    mut answers: Inlet<Option<Result<v1::AppendResponse, Status>>>,
) {
    let mut replies = match service.append(requests).await {
        Ok(replies) => replies,
        Err(status) => return drop(opened.send(Err(status))),
    };
    if opened.send(Ok(())).is_err() {
        return;
    }
    loop {
        let reply = tokio::select! {
            biased;
            () = answers.closed() => return,
            reply = replies.next() => reply,
        };
        let over = reply.is_none();
        if !answers.put(reply) || over {
            return;
        }
    }
}

/// The answers as the caller reads them. A stream without a regular end was interrupted.
fn read_answers(
    answers: Outlet<Option<Result<v1::AppendResponse, Status>>>,
    pump: StopsOnDrop,
) -> Replies<v1::AppendResponse> {
    let state = Some((answers, pump));
    stream::unfold(state, |state| async move {
        let (mut answers, pump) = state?;
        match answers.next().await {
            Some(Ok(Some(Ok(answer)))) => Some((Ok(answer), Some((answers, pump)))),
            Some(Ok(Some(Err(status))) | Err(status)) => Some((Err(status), None)),
            Some(Ok(None)) => None,
            None => Some((Err(reset()), None)),
        }
    })
    .boxed()
}

impl Link for Direction {
    fn append(&self, requests: Requests<v1::AppendRequest>) -> Reply<Replies<v1::AppendResponse>> {
        let way = self.clone();
        async move {
            let Direction { net, from, to } = way.clone();
            let ((inlet, outlet), (answers_in, answers_out)) = pipes(&net, from, to);
            let sending = net.clone();
            let requests = requests.map(move |request| defect::on_sending(&sending, from, request));
            let pump = way.pump(requests.boxed(), inlet);
            let opening = way.clone();
            let opened = net.in_the_world(async move {
                let (place, service) = opening.net.reach(from, to).await?;
                let (tell, told) = oneshot::channel();
                let made = opening.net.defect();
                let requests = outlet.until_broken().map(move |request| defect::on_arrival(made, request));
                let serving = answer_stream(service, requests.boxed(), tell, answers_in);
                opening.net.executor().spawn_at(place, serving);
                let opened = told.await.unwrap_or_else(|_| Err(reset()));
                opening.net.cross(to, from).await.and(opened)
            });
            opened.await.unwrap_or_else(|| Err(reset()))?;
            Ok(read_answers(answers_out, pump))
        }
        .boxed()
    }

    fn append_once(&self, request: v1::AppendRequest) -> Reply<v1::AppendResponse> {
        self.net.note_taking_part(self.from);
        let request = defect::on_sending(&self.net, self.from, request);
        let made = self.net.defect();
        self.call(request, move |link, request| link.append_once(defect::on_arrival(made, request)))
    }

    fn vote(&self, request: v1::VoteRequest) -> Reply<v1::VoteResponse> {
        self.net.note_taking_part(self.from);
        let request = defect::on_vote(self.net.defect(), request);
        let forged = defect::on_granted(self.net.defect(), &request);
        let reply = self.call(request, |link, request| link.vote(request));
        async move { reply.await.map(forged) }.boxed()
    }

    fn pre_vote(&self, request: v1::VoteRequest) -> Reply<v1::VoteResponse> {
        self.net.note_taking_part(self.from);
        let request = defect::on_vote(self.net.defect(), request);
        self.call(request, |link, request| link.pre_vote(request))
    }

    fn install_snapshot(
        &self,
        parts: Requests<v1::InstallSnapshotRequest>,
    ) -> Reply<v1::InstallSnapshotResponse> {
        let way = self.clone();
        async move {
            way.net.count_snapshot();
            let ((inlet, outlet), _) = pipes::<_, ()>(&way.net, way.from, way.to);
            let _pump = way.pump(parts, inlet);
            way.call(outlet, |link, parts| link.install_snapshot(parts.until_broken().boxed())).await
        }
        .boxed()
    }

    fn transfer_leader(&self, request: v1::TransferLeaderRequest) -> Reply<v1::TransferLeaderResponse> {
        self.call(request, |link, request| link.transfer_leader(request))
    }

    fn identify(&self, request: v1::IdentifyRequest) -> Reply<v1::IdentifyResponse> {
        let copy = COPY_HOSTS_FROM + self.to;
        let is_for_successor = request.header.as_ref().is_some_and(|header| header.to_node != self.to);
        match self.net.defect() {
            Some(Defect::CopyIsCalled) if self.net.listener(copy).is_some() => {
                Direction { to: copy, ..self.clone() }.call(request, |link, request| link.identify(request))
            }
            Some(Defect::OwnCallCounts) => Direction { from: self.to, ..self.clone() }
                .call(request, |link, request| link.identify(request)),
            Some(Defect::QuestionHalts) if is_for_successor => self.call(request, |link, request| {
                let header = request.header.clone().map(|header| v1::RaftHeader { to_store_id: 1, ..header });
                let news = link.append_once(v1::AppendRequest { header, ..Default::default() });
                news.then(move |_| link.identify(request)).boxed()
            }),
            _ => self.call(request, |link, request| link.identify(request)),
        }
    }
}
