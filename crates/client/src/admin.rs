//! The operator's requests, typed.

use crate::call::{RetryPolicy, answer};
use crate::channel::Channel;
use crate::endpoint::Endpoint;
use crate::error::AttemptError;
use crate::pool::Pool;
use crate::{ClientError, v1};
use futures::future::BoxFuture;
use futures::{Stream, StreamExt, stream};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;
use tokio::time::timeout;
use tonic::{Response, Status, Streaming};
use v1::admin_client::AdminClient;
use v1::dry_runs_client::DryRunsClient;

/// The operator's requests. The client finds the leader, and repeats a request until its deadline where
/// repeating is safe.
#[derive(Clone, Debug)]
pub struct Admin {
    pool: Arc<Pool>,
}

type Node = AdminClient<Channel>;

/// The client of a service; then each request, whether it may be repeated, and its answer.
macro_rules! unary {
    ($client:ident: $($(#[$doc:meta])* $name:ident($request:ident) -> $answer:ident, $policy:ident, $what:literal;)+) => {
        impl Admin {
            $(
                $(#[$doc])*
                ///
                /// # Errors
                /// A refusal of the cluster, or a cluster that cannot be reached: see [`ClientError`].
                pub async fn $name(&self, request: v1::$request) -> Result<v1::$answer, ClientError> {
                    let ask = |channel, request| async move { $client::new(channel).$name(request).await };
                    self.unary(RetryPolicy::$policy, $what, request, ask).await
                }
            )+
        }
    };
}
pub(crate) use unary;

unary! {
    AdminClient:
    /// Replaces the replicated groups by the given ones. The answer lists problems; they are not errors.
    apply_groups(ApplyGroupsRequest) -> ApplyGroupsResponse, Repeatable, "apply";
    /// Stops automatic action for a group.
    pause(PauseRequest) -> RevisionResponse, Repeatable, "pause";
    /// Resumes automatic action for a group.
    resume(ResumeRequest) -> RevisionResponse, Repeatable, "resume";
    /// Gives all Redis servers of a group the applications' users of one member.
    copy_users(CopyUsersRequest) -> CopyUsersResponse, Repeatable, "users";
    /// The transitions of a group, oldest first.
    history(HistoryRequest) -> HistoryResponse, Read, "history";
    /// The clients of a group's gates on all nodes.
    clients(ClientsRequest) -> ClientsResponse, Read, "clients";
    /// Adds a node as learner.
    add_node(AddNodeRequest) -> ClusterStatusResponse, Once, "cluster add";
    /// Makes a learner a voter.
    promote_node(PromoteNodeRequest) -> ClusterStatusResponse, Once, "cluster promote";
    /// Removes a node permanently.
    remove_node(RemoveNodeRequest) -> ClusterStatusResponse, Once, "cluster remove";
    /// Transfers leadership to another node.
    transfer_leadership(TransferLeadershipRequest) -> ClusterStatusResponse, Once, "cluster transfer";
    /// Takes a snapshot on the node that answers.
    snapshot(SnapshotRequest) -> SnapshotResponse, Once, "cluster snapshot";
}

unary! {
    DryRunsClient:
    /// Says what a request would do, and changes nothing.
    dry_run(DryRunRequest) -> ChangeResponse, Download, "dry run";
}

impl Admin {
    pub(crate) fn new(pool: Arc<Pool>) -> Self {
        Self { pool }
    }

    /// Starts a switchover and streams its progress. The call returns with the first message. The result of a
    /// dry run is a message, even when the cluster would refuse the switchover.
    ///
    /// The client's deadline covers the first message only. The caller decides how long to wait for the rest.
    ///
    /// # Errors
    /// Before the first message, as for every request. A later error ends the stream. When the connection
    /// breaks, that error is [`ClientError::TimedOut`] with `outcome_unknown` set.
    pub async fn switchover(
        &self,
        request: v1::SwitchoverRequest,
    ) -> Result<impl Stream<Item = Result<v1::TransitionProgress, ClientError>> + Send + 'static, ClientError>
    {
        let policy = transition_retry_policy(request.dry_run);
        let ask = |mut node: Node, request| async move { node.switchover(request).await };
        self.progress(policy, "switchover", request, ask).await
    }

    /// Starts a failover and streams its progress, like [`Admin::switchover`].
    ///
    /// # Errors
    /// As [`Admin::switchover`].
    pub async fn failover(
        &self,
        request: v1::FailoverRequest,
    ) -> Result<impl Stream<Item = Result<v1::TransitionProgress, ClientError>> + Send + 'static, ClientError>
    {
        let policy = transition_retry_policy(request.dry_run);
        let ask = |mut node: Node, request| async move { node.failover(request).await };
        self.progress(policy, "failover", request, ask).await
    }

    /// Nodes, groups and members, with the latest observations of them.
    ///
    /// # Errors
    /// A refusal of the cluster, or a cluster that cannot be reached: see [`ClientError`].
    pub async fn status(&self, request: v1::StatusRequest) -> Result<v1::StatusResponse, ClientError> {
        let ask = |mut node: Node, request| async move { node.status(request).await };
        let led = |answer: &v1::StatusResponse| answer.cluster.as_ref().is_some_and(|c| c.leader.is_some());
        self.best_informed("status", request, ask, led).await
    }

    /// The coordinator nodes alone.
    ///
    /// # Errors
    /// A refusal of the cluster, or a cluster that cannot be reached: see [`ClientError`].
    pub async fn cluster_status(
        &self,
        request: v1::ClusterStatusRequest,
    ) -> Result<v1::ClusterStatusResponse, ClientError> {
        let ask = |mut node: Node, request| async move { node.cluster_status(request).await };
        self.best_informed("cluster status", request, ask, |answer| answer.leader.is_some()).await
    }

    /// Prefers the answer of a node that knows a leader. A node that knows none may be cut off or removed
    /// from the cluster, so its answer counts only when no other node knows a leader.
    async fn best_informed<Q, A, F, Fut>(
        &self,
        what: &str,
        request: Q,
        ask: F,
        led: impl Fn(&A) -> bool + Sync,
    ) -> Result<A, ClientError>
    where
        Q: Clone + Sync,
        F: Fn(Node, Q) -> Fut + Sync,
        Fut: Future<Output = Result<Response<A>, Status>> + Send,
        A: Send + 'static,
    {
        let leaderless: Mutex<BTreeMap<String, A>> = Mutex::default();
        let (request, ask, led, leaderless) = (&request, &ask, &led, &leaderless);
        let ask = |endpoint: Arc<Endpoint>| async move {
            let client = AdminClient::new(endpoint.channel()?)
                .max_decoding_message_size(primacy_wire::ANSWER_BYTES_MAX);
            let said = answer(ask(client, request.clone()).await)?;
            let mut before = leaderless.lock();
            // When a node is asked a second time, all the others were asked as well.
            if led(&said) || before.contains_key(endpoint.address()) {
                return Ok(said);
            }
            before.insert(endpoint.address().to_owned(), said);
            Err(AttemptError::Later(format!("{} knows no leader", endpoint.address())))
        };
        match self.pool.call(RetryPolicy::Read, what, ask).await {
            // Silent nodes have used up the time for a second question.
            Err(error @ ClientError::NoLeader { .. }) => {
                leaderless.lock().pop_first().map(|(_, said)| said).ok_or(error)
            }
            outcome => outcome,
        }
    }

    pub(crate) async fn unary<Q, A, F, Fut>(
        &self,
        policy: RetryPolicy,
        what: &str,
        request: Q,
        ask: F,
    ) -> Result<A, ClientError>
    where
        Q: Clone + Sync,
        F: Fn(Channel, Q) -> Fut + Sync,
        Fut: Future<Output = Result<Response<A>, Status>> + Send,
        A: Send + 'static,
    {
        self.locate_leader(policy).await?;
        let (request, ask) = (&request, &ask);
        let ask =
            |endpoint: Arc<Endpoint>| async move { answer(ask(endpoint.channel()?, request.clone()).await) };
        self.pool.call(policy, what, ask).await
    }

    async fn progress<Q, F, Fut>(
        &self,
        policy: RetryPolicy,
        what: &str,
        request: Q,
        ask: F,
    ) -> Result<
        impl Stream<Item = Result<v1::TransitionProgress, ClientError>> + Send + use<Q, F, Fut>,
        ClientError,
    >
    where
        Q: Clone + Sync,
        F: Fn(Node, Q) -> Fut + Sync,
        Fut: Future<Output = Result<Response<Streaming<v1::TransitionProgress>>, Status>> + Send,
    {
        self.locate_leader(policy).await?;
        let (request, ask) = (&request, &ask);
        let ask = |endpoint: Arc<Endpoint>| async move {
            let mut news = answer(ask(AdminClient::new(endpoint.channel()?), request.clone()).await)?;
            let first = news.message().await?;
            Ok((first, news))
        };
        let (first, rest) = self.pool.call(policy, what, ask).await?;
        let rest = stream::unfold(Some(rest), |rest| async move {
            let mut rest = rest?;
            match rest.message().await.transpose()? {
                Ok(news) => Some((Ok(news), Some(rest))),
                Err(status) => Some((Err(AttemptError::from(status).into()), None)),
            }
        });
        Ok(stream::iter(first.map(Ok)).chain(rest))
    }

    /// Finds the leader for a request that must not be repeated. A follower that hangs at the first attempt
    /// would leave the outcome unknown. So would a leader that this client cannot reach, as while the name service
    /// is down. The node that has just answered then forwards the request.
    async fn locate_leader(&self, policy: RetryPolicy) -> Result<(), ClientError> {
        match policy {
            RetryPolicy::Read | RetryPolicy::Download | RetryPolicy::Repeatable => return Ok(()),
            RetryPolicy::Once => {}
        }
        let status = self.cluster_status(v1::ClusterStatusRequest {}).await?;
        if let Some(leader) = status.leader.and_then(|leader| self.pool.known(&leader.address))
            && !self.pool.is_preferred(&leader)
            && self.reaches(&leader).await
        {
            self.pool.prefer(&leader);
        }
        Ok(())
    }

    fn reaches<'a>(&'a self, node: &'a Endpoint) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            let Ok(mut node) = node.channel().map(AdminClient::new) else { return false };
            let question = node.cluster_status(v1::ClusterStatusRequest {});
            timeout(self.pool.settings.attempt_max, question).await.is_ok_and(|said| said.is_ok())
        })
    }
}

fn transition_retry_policy(dry_run: bool) -> RetryPolicy {
    if dry_run { RetryPolicy::Read } else { RetryPolicy::Once }
}
