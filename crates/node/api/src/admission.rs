//! Admits gRPC requests before their messages are read: the identity, the least role, and the limits.
//!
//! A method that the table does not know is for nodes alone. The services check the role for a single group, because
//! only the message names that.

use super::caller::{CALLER, Caller, bearer, text_of};
use super::guard::Guard;
use super::limits::{self, BoundBy, Slot, Slots};
use futures::FutureExt;
use futures::future::BoxFuture;
use metrics::counter;
use primacy_consensus::ProvenNode;
use primacy_core::{AccessRole, AuditAction, Identity, Scope};
use primacy_node_grpc::Origin;
use primacy_runtime::timeout;
use primacy_wire::Refusal;
use primacy_wire::refusal::MISSING_ROLE;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::{Request, Response};
use tonic::metadata::MetadataMap;
use tower::Service;

/// No request takes longer than a minute. So a request that is still open has a slow sender.
const REQUEST_WITHIN: Duration = Duration::from_secs(70);

/// What the caller of a method must be.
#[derive(Clone, Copy)]
enum Needs {
    Nothing,
    /// A role, and the name of the method in the audit trail.
    Role(AccessRole, Scope<'static>, &'static str),
    Node,
}

fn needs(path: &str) -> Needs {
    use AccessRole::{Admin, Operator, Viewer};
    let (role, scope, action) = match path.strip_prefix("/primacy.v1.").unwrap_or(path) {
        "/grpc.health.v1.Health/Check" | "/grpc.health.v1.Health/Watch" => return Needs::Nothing,
        reflection if reflection.starts_with("/grpc.reflection.") => (Viewer, Scope::Some, "reflection"),
        "Directory/GetPrimary" => (Viewer, Scope::Some, "primary"),
        "Directory/ListGroups" => (Viewer, Scope::Some, "groups"),
        "Directory/Watch" => (Viewer, Scope::Some, "watch"),
        "Admin/Status" | "Admin/ClusterStatus" => (Viewer, Scope::Some, "status"),
        "Admin/History" | "Restores/GetRestore" => (Viewer, Scope::Some, "history"),
        "Admin/Clients" => (Viewer, Scope::Some, "clients"),
        "Access/GetSettings" => (Viewer, Scope::Some, "access list"),
        "Recovery/Records" | "Recovery/GetRun" | "Series/ReadSeries" => (Viewer, Scope::Some, "report"),
        "Recovery/StartRun" => (Operator, Scope::Some, "drill or evacuation"),
        "Access/Audit" => (Viewer, Scope::Cluster, "audit"),
        "Admin/Switchover" => (Operator, Scope::Some, "switchover"),
        "Admin/Failover" => (Operator, Scope::Some, AuditAction::Failover.word()),
        "Admin/Pause" => (Operator, Scope::Some, "pause"),
        "Admin/Resume" => (Operator, Scope::Some, "resume"),
        "Access/Approve" => (Operator, Scope::Some, "approve"),
        "DryRuns/DryRun" => (Operator, Scope::Some, super::admin::DRY_RUN),
        "Admin/ApplyGroups" => (Admin, Scope::Some, "apply"),
        "Backups/ListBackup" | "Backups/ReadBackup" => (Admin, Scope::Some, super::backups::ACTION),
        "Backups/AskRecorder" => (Operator, Scope::Some, super::backups::BASE_ACTION),
        "Admin/CopyUsers" => (Admin, Scope::Some, "users"),
        "Restores/PlanRestore" | "Restores/StartRestore" | "Restores/CancelRestore" => {
            (Admin, Scope::Some, "restore")
        }
        "Admin/AddNode" => (Admin, Scope::Cluster, "cluster add"),
        "Admin/PromoteNode" => (Admin, Scope::Cluster, "cluster promote"),
        "Admin/RemoveNode" => (Admin, Scope::Cluster, "cluster remove"),
        "Admin/TransferLeadership" => (Admin, Scope::Cluster, "cluster transfer"),
        "Admin/Snapshot" => (Admin, Scope::Cluster, "cluster snapshot"),
        "Access/ChangeSettings" => (Admin, Scope::Cluster, "settings"),
        _ => return Needs::Node,
    };
    Needs::Role(role, scope, action)
}

/// The services of a port behind their admission.
#[derive(Clone)]
pub(super) struct Admission<S> {
    services: S,
    guard: Arc<Guard>,
    requests: Arc<Slots>,
}

/// The layer for one port.
pub(super) fn layer<S>(guard: Arc<Guard>) -> impl tower::Layer<S, Service = Admission<S>> + Clone {
    let requests = Slots::new(limits::REQUESTS);
    tower::layer::layer_fn(move |services| Admission {
        services,
        guard: guard.clone(),
        requests: requests.clone(),
    })
}

impl<S> Admission<S> {
    /// Returns the slot of a request that counts against the limits.
    fn admit<B>(&self, request: &mut Request<B>) -> Result<Option<Slot>, Refusal> {
        let unknown = || Refusal::Unavailable { message: "the connection has no origin".to_owned() };
        let origin = request.extensions().get::<Arc<Origin>>().cloned().ok_or_else(unknown)?;
        let (guard, path) = (&self.guard, request.uri().path());
        let (needs, is_raft) = (needs(path), path.starts_with("/primacy.v1.Raft/"));
        let token = bearer(request.headers());
        // The answer to this question stops a node that the cluster was founded anew without.
        let proven = if path == "/primacy.v1.Raft/Identify" {
            guard.identify_even_retired(&origin, token)?
        } else {
            guard.identify(&origin, token)?
        };
        let mut metadata = MetadataMap::from_headers(std::mem::take(request.headers_mut()));
        let mut caller = Caller { identity: proven.clone(), via: None, ..Caller::of(&metadata) };
        if let Some(Identity::Node(node)) = proven {
            // Raft must hear a leader that was added while this node was away.
            if !is_raft && !guard.may_be_member(node) {
                return Err(guard.not_a_member(&origin, node));
            }
            if let Some(named) = text_of(&metadata, CALLER) {
                (caller.identity, caller.via) = (named.parse().ok(), Some(Identity::Node(node).to_string()));
            }
            request.extensions_mut().insert(ProvenNode(node));
        }
        caller.mark(&mut metadata);
        *request.headers_mut() = metadata.into_headers();
        match (needs, proven) {
            (Needs::Nothing, _) => {}
            (Needs::Node, Some(Identity::Node(_))) => return Ok(None),
            (Needs::Node, None) => return guard.check_open(&origin).map(|()| None),
            (Needs::Node, Some(other)) => {
                counter!("primacy_requests_refused_total", "reason" => "role").increment(1);
                let message = format!("{other} is no node, and only nodes call {}", request.uri().path());
                guard.trail.note_refusal(&caller, "node request", vec![], &message);
                return Err(Refusal::rule(MISSING_ROLE, message));
            }
            (Needs::Role(..), _) if caller.identity.is_none() => guard.check_open(&origin)?,
            (Needs::Role(role, scope, action), _) => guard.permit(&caller, role, scope, action)?,
        }
        self.requests.take(origin.address.ip(), BoundBy::Both).map(Some).ok_or_else(|| {
            counter!("primacy_requests_refused_total", "reason" => "overload").increment(1);
            let limits::Bounds { all, one } = limits::REQUESTS;
            let message = format!(
                "too many requests at once: a node takes {one} of one address, {all} in all; send fewer"
            );
            Refusal::Unavailable { message }
        })
    }
}

impl<S, B> Service<Request<B>> for Admission<S>
where
    S: Service<Request<B>, Response = Response<Body>, Future: Send + 'static, Error: Send + 'static>,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<Response<Body>, S::Error>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.services.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<B>) -> Self::Future {
        match self.admit(&mut request) {
            Err(refusal) => std::future::ready(Ok(Status::from(refusal).into_http())).boxed(),
            Ok(None) => self.services.call(request).boxed(),
            Ok(Some(slot)) => {
                let answer = self.services.call(request);
                let late = || {
                    Ok(Status::deadline_exceeded("the request was not complete within a minute").into_http())
                };
                async move {
                    let _slot = slot;
                    timeout(REQUEST_WITHIN, answer).await.unwrap_or_else(|_| late())
                }
                .boxed()
            }
        }
    }
}
