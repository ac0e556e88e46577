//! Serves the real page from this process, with many copies of the status of one real group.
//!
//! So many real groups would leave the browser no CPU. The figures lack the time in which a leader computes the status.

use axum::http::{Extensions, Request, Response};
use primacy_core::{
    AccessRole, AuditEntry, Epoch, EventBatch, GroupName, Identity, NodeId, Revision, Scope, Transition,
};
use primacy_web::{Backend, Committed, Options, Visitor};
use primacy_wire::{Refusal, v1};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tonic::Status;
use tonic::body::Body;

/// Returns the address, and the task that serves until it is dropped.
pub(super) async fn serve(
    mut status: v1::StatusResponse,
    groups: usize,
) -> anyhow::Result<(String, JoinSet<std::io::Result<()>>)> {
    status.groups = status.groups.into_iter().cycle().take(groups).collect();
    for (n, group) in status.groups.iter_mut().enumerate() {
        group.spec.get_or_insert_default().name = format!("group-{n:03}");
        group.summary.get_or_insert_default().group = format!("group-{n:03}");
    }
    let options = Options {
        node: NodeId(1),
        host: String::new(),
        origins: vec![],
        has_logins: false,
        anonymous_actions: false,
        session: Duration::ZERO,
    };
    let (listener, mut server) = (TcpListener::bind("127.0.0.1:0").await?, JoinSet::new());
    let address = listener.local_addr()?.to_string();
    server.spawn(axum::serve(listener, primacy_web::router(Box::new(Copies(status)), options)).into_future());
    Ok((address, server))
}

struct Copies(v1::StatusResponse);

struct AnonymousVisitor;

#[tonic::async_trait]
impl Backend for Copies {
    fn is_tls(&self, _: &Extensions) -> bool {
        false
    }

    fn admit(&self, _: &Extensions, _: Option<&str>) -> Result<Arc<dyn Visitor>, Refusal> {
        Ok(Arc::new(AnonymousVisitor))
    }

    async fn status(&self) -> Result<v1::StatusResponse, Status> {
        Ok(self.0.clone())
    }

    fn revision(&self) -> Revision {
        Revision(0)
    }

    async fn changed(&self, _: Revision) {
        std::future::pending::<()>().await;
    }

    async fn stopped(&self) {
        std::future::pending::<()>().await;
    }
}

#[tonic::async_trait]
impl Visitor for AnonymousVisitor {
    fn identity(&self) -> Option<&Identity> {
        None
    }

    fn may(&self, _: AccessRole, _: Scope<'_>) -> bool {
        true
    }

    async fn call(&self, _: Request<Body>) -> Response<Body> {
        Status::unavailable("the copies have only a status").into_http()
    }

    fn committed(&self) -> Committed {
        Committed::default()
    }

    fn check_approval(&self, _: &str) -> Result<(), Refusal> {
        Ok(())
    }

    fn decisions(&self, _: usize) -> Vec<AuditEntry> {
        Vec::new()
    }

    fn events(&self, _: usize) -> Vec<EventBatch> {
        Vec::new()
    }

    fn transition(&self, _: &GroupName, _: Epoch) -> Option<Transition> {
        None
    }

    fn history(&self, _: &GroupName) -> Option<v1::HistoryResponse> {
        None
    }
}
