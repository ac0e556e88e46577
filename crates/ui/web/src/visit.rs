//! One request of an admitted visitor, and what that visitor may see.

use crate::backend::Channel;
use crate::params::Params;
use crate::problem::Problem;
use crate::snapshot::{GroupView, Snapshot};
use crate::{Committed, Visitor, Web, login};
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use primacy_core::{AccessRole, CollectOrdered, Scope};
use primacy_wire::ANSWER_BYTES_MAX;
use primacy_wire::v1::access_client::AccessClient;
use primacy_wire::v1::admin_client::AdminClient;
use primacy_wire::v1::recovery_client::RecoveryClient;
use primacy_wire::v1::series_client::SeriesClient;
use std::collections::BTreeSet;
use std::sync::Arc;

pub(crate) struct Visit {
    pub(crate) web: Arc<Web>,
    pub(crate) request: Parts,
    pub(crate) params: Params,
    pub(crate) visitor: Arc<dyn Visitor>,
    pub(crate) has_session: bool,
    pub(crate) sees_all: bool,
    pub(crate) snapshot: Arc<Snapshot>,
    pub(crate) committed: Committed,
    pub(crate) now_us: u64,
    /// The places of the visitor's groups in the snapshot.
    visible: Vec<usize>,
}

impl Visit {
    pub(crate) async fn new(web: Arc<Web>, request: Parts) -> Result<Visit, Problem> {
        let token = login::token(&web, &request.headers);
        let visitor = web.backend.admit(&request.extensions, token.as_ref().map(|token| token.as_str()))?;
        let snapshot = web.snapshots.latest(&*web.backend).await?;
        let sees_all = visitor.may(AccessRole::Viewer, Scope::Cluster);
        let sees = |at: &usize| {
            sees_all || visitor.may(AccessRole::Viewer, Scope::Group(snapshot.groups[*at].name()))
        };
        Ok(Visit {
            visible: (0..snapshot.groups.len()).filter(sees).collect(),
            params: Params::parse(request.uri.query().unwrap_or_default()),
            committed: visitor.committed(),
            has_session: token.is_some(),
            now_us: primacy_runtime::wall().0,
            web,
            request,
            visitor,
            snapshot,
            sees_all,
        })
    }

    pub(crate) fn groups(&self) -> impl Iterator<Item = &GroupView> {
        self.visible.iter().map(|at| &self.snapshot.groups[*at])
    }

    pub(crate) fn group(&self, name: &str) -> Result<&GroupView, Problem> {
        self.groups()
            .find(|group| group.name().as_str() == name)
            .ok_or_else(|| Problem::missing("group", name))
    }

    pub(crate) fn sites(&self) -> Vec<&str> {
        let mut sites: BTreeSet<_> =
            self.snapshot.cluster.nodes.iter().map(|node| node.site.as_str()).collect_ordered();
        sites.extend(self.groups().flat_map(|group| &group.spec.members).map(|member| member.site.as_str()));
        sites.into_iter().collect()
    }

    /// Whether the status is that of a leader with a majority.
    pub(crate) fn has_leader(&self) -> bool {
        self.snapshot.cluster.leader.is_some()
    }

    /// The API lets a caller without an identity do everything. The page does not.
    pub(crate) fn check_not_anonymous(&self) -> Result<(), Problem> {
        if self.visitor.identity().is_some() || self.web.options.anonymous_actions {
            return Ok(());
        }
        Err(Problem::forbidden(
            "this page is read-only without a login; anonymous_actions = true in `[web]` of node.toml allows more",
        ))
    }

    /// Says beforehand why an action would be refused.
    pub(crate) fn check_may_act(&self, scope: Scope<'_>) -> Result<(), Problem> {
        self.check_not_anonymous()?;
        self.check_role(AccessRole::Operator, scope)?;
        self.has_leader()
            .then_some(())
            .ok_or_else(|| Problem::unavailable("this page is read-only while there is no leader"))
    }

    pub(crate) fn check_role(&self, role: AccessRole, scope: Scope<'_>) -> Result<(), Problem> {
        let place = match scope {
            _ if self.visitor.may(role, scope) => return Ok(()),
            Scope::Group(group) => format!(" for group {group}"),
            Scope::Cluster => " for all groups".to_owned(),
            Scope::Some => String::new(),
        };
        Err(Problem::forbidden(format!(
            "you lack the role {}{place}; an admin grants it with `primacy access grant`",
            role.word()
        )))
    }

    pub(crate) fn admin(&self) -> AdminClient<Channel> {
        AdminClient::new(Channel(self.visitor.clone())).max_decoding_message_size(ANSWER_BYTES_MAX)
    }

    pub(crate) fn access(&self) -> AccessClient<Channel> {
        AccessClient::new(Channel(self.visitor.clone()))
    }

    pub(crate) fn recovery(&self) -> RecoveryClient<Channel> {
        RecoveryClient::new(Channel(self.visitor.clone())).max_decoding_message_size(ANSWER_BYTES_MAX)
    }

    pub(crate) fn series(&self) -> SeriesClient<Channel> {
        SeriesClient::new(Channel(self.visitor.clone())).max_decoding_message_size(ANSWER_BYTES_MAX)
    }
}

impl FromRequestParts<Arc<Web>> for Visit {
    type Rejection = Response;

    async fn from_request_parts(request: &mut Parts, web: &Arc<Web>) -> Result<Visit, Response> {
        Visit::new(web.clone(), request.clone()).await.map_err(|problem| {
            if problem.status.is_client_error() {
                login::required(web, request, &problem)
            } else {
                problem.into_response()
            }
        })
    }
}
