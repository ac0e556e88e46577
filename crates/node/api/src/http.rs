//! HTTP for load balancers, probes, Prometheus and scripts. The answers come from this node's copy of the
//! state and include its age, which stays within the configured bound.

use super::Api;
use super::acceptor::ConnectionAcceptor;
use super::answer;
use super::caller::{Caller, bearer};
use super::refusals;
use axum::extract::connect_info::{ConnectInfo, Connected};
use axum::extract::{Path, Query, Request, State};
use axum::http::{StatusCode, header};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::serve::IncomingStream;
use axum::{Json, Router};
use metrics::gauge;
use primacy_core::{
    AccessRole, Block, BlockReason, CollectOrdered, Group, GroupName, GroupState, Hindrance, MemberSpec,
    Scope,
};
use primacy_node::telemetry;
use primacy_node_grpc::{Origin, Silence};
use primacy_rules::decide::detect::{self, Health};
use primacy_runtime::now;
use primacy_show::fence::FenceReport;
use primacy_tls::Protocol;
use primacy_wire::Refusal;
use primacy_wire::v1;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;

type Node = State<Arc<Api>>;

/// How long a connection may be silent. Requests are short, and clients that keep a connection use it again
/// soon.
const SILENCE_MAX: Duration = Duration::from_mins(1);

/// Serves until `stop` is done.
pub(crate) async fn serve(
    api: Arc<Api>,
    listener: TcpListener,
    stop: impl Future<Output = ()> + Send + 'static,
) -> std::io::Result<()> {
    let router = Router::new()
        .route("/primary/{group}", get(primary))
        .route("/standby/{group}", get(standby))
        .route("/ready/{group}", get(ready))
        .route("/gate", get(gate))
        .route("/gate/{group}", get(gate))
        .route("/healthz", get(|| async { "ok\n" }))
        .route("/readyz", get(readyz))
        .route("/metrics", get(metrics))
        .route("/v1/status", get(status))
        .layer(from_fn_with_state(api.clone(), admit))
        .with_state(api.clone());
    // In this order, unknown paths still pass `admit`.
    let router = super::web::router(&api).merge(router);
    let acceptor =
        ConnectionAcceptor::new(listener, &api, "http", Protocol::Other, Silence::Between(SILENCE_MAX), None);
    axum::serve(acceptor, router.into_make_service_with_connect_info::<Connection>())
        .with_graceful_shutdown(stop)
        .await
}

/// The connection of a request.
#[derive(Clone)]
pub(super) struct Connection(pub(super) Arc<Origin>);

impl Connected<IncomingStream<'_, ConnectionAcceptor>> for Connection {
    fn connect_info(stream: IncomingStream<'_, ConnectionAcceptor>) -> Connection {
        Connection(stream.io().origin.clone())
    }
}

/// A viewer gets everything. Other callers get only the status code of the paths for load balancers.
async fn admit(
    State(api): Node,
    ConnectInfo(Connection(origin)): ConnectInfo<Connection>,
    request: Request,
    next: Next,
) -> Response {
    let identity = api.guard.identify(&origin, bearer(request.headers()));
    let mut parts = request.uri().path().split('/').skip(1);
    if matches!(parts.next(), Some("primary" | "standby" | "ready" | "gate" | "healthz" | "readyz")) {
        let sees = |identity: Option<_>| {
            let (is_served, caller) =
                (identity.is_some() || !api.config.is_closed(), Caller { identity, ..Caller::default() });
            is_served
                && parts.next().is_none_or(|group| api.consensus.read(|state| caller.sees(state, group)))
        };
        let sees = identity.is_ok_and(sees);
        let answer = next.run(request).await;
        return if sees { answer } else { answer.status().into_response() };
    }
    let permitted = identity.and_then(|identity| match identity {
        None => api.guard.check_open(&origin),
        identity => api.guard.permit(
            &Caller { identity, ..Caller::default() },
            AccessRole::Viewer,
            Scope::Cluster,
            "http",
        ),
    });
    match permitted.map_err(|refusal: Refusal| (refusal.code(), refusal.to_string())) {
        Ok(()) => next.run(request).await,
        Err((tonic::Code::Unauthenticated, why)) => {
            ([(header::WWW_AUTHENTICATE, "Bearer")], refuse(StatusCode::UNAUTHORIZED, why)).into_response()
        }
        Err((_, why)) => refuse(StatusCode::FORBIDDEN, why),
    }
}

/// `?member=` asks about one member, as a load balancer does for each of its servers.
#[derive(Deserialize)]
struct MemberQuery {
    member: Option<String>,
}

#[derive(Serialize)]
struct PrimaryBody {
    group: String,
    kind: &'static str,
    member: Option<String>,
    site: Option<String>,
    address: Option<String>,
    epoch: u64,
    revision: u64,
    state: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
    consistency: &'static str,
    age_ms: u64,
}

fn refuse(code: StatusCode, reason: impl Into<String>) -> Response {
    (code, Json(json!({ "reason": reason.into() }))).into_response()
}

/// 200 if the group has a primary that should accept writes, and with `member`, if that member is the
/// primary; else 503.
async fn primary(State(api): Node, Path(group): Path<String>, Query(query): Query<MemberQuery>) -> Response {
    let group = match GroupName::new(group) {
        Ok(group) => group,
        Err(error) => return refuse(StatusCode::BAD_REQUEST, error.to_string()),
    };
    let fresh = match api.local() {
        Ok(fresh) => fresh,
        Err(refusal) => return refuse(StatusCode::SERVICE_UNAVAILABLE, refusal.to_string()),
    };
    let found = api.consensus.read(|state| {
        let group = state.groups.get(&group)?;
        Some((answer::primary(group, &api.neighbours.gates, state.revision, fresh), open(group)))
    });
    let Some((primary, open)) = found else {
        return refuse(StatusCode::NOT_FOUND, format!("there is no group {group}"));
    };
    let meant = query.member.is_none_or(|member| primary.member.as_ref() == Some(&member));
    let code = if open && meant { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    (code, Json(body(primary))).into_response()
}

/// Whether the committed state has a primary that serves. A primary that refuses the nodes may still serve
/// its clients. One that refuses writes still answers reads and deletes keys, and no other member can do
/// more.
fn open(group: &Group) -> bool {
    let has_primary = group.primary.is_some();
    let answers = |blocked: &Block| match &blocked.reason {
        BlockReason::PrimaryHindered { hindrance, .. } => match hindrance {
            Hindrance::RefusesWrites(_) | Hindrance::RefusesNodes(_) => true,
            Hindrance::Busy { .. } => false,
        },
        BlockReason::FenceUnproven { .. }
        | BlockReason::LossOverBudget { .. }
        | BlockReason::NoCandidate { .. }
        | BlockReason::ManualFailover { .. }
        | BlockReason::NoFirstPrimary { .. }
        | BlockReason::ClusterDown { .. } => false,
    };
    match group.state() {
        GroupState::Serving | GroupState::Paused => has_primary,
        GroupState::Blocked => has_primary && group.blocked.as_ref().is_some_and(answers),
        GroupState::Unassigned | GroupState::Switching => false,
    }
}

fn body(p: v1::Primary) -> PrimaryBody {
    PrimaryBody {
        kind: kind_word(p.kind()),
        state: state_word(p.state()),
        group: p.group,
        member: p.member,
        site: p.site,
        address: p.address,
        epoch: p.epoch,
        revision: p.revision,
        reason: p.reason,
        consistency: "local",
        age_ms: p.age_ms,
    }
}

/// 200 if a standby follows with its link up, and with `member`, if that member does; else 503.
async fn standby(State(api): Node, Path(group): Path<String>, Query(query): Query<MemberQuery>) -> Response {
    let group = match GroupName::new(group) {
        Ok(group) => group,
        Err(error) => return refuse(StatusCode::BAD_REQUEST, error.to_string()),
    };
    if let Err(refusal) = api.local() {
        return refuse(StatusCode::SERVICE_UNAVAILABLE, refusal.to_string());
    }
    let at = now();
    let ready = api.with_view(at, |view| {
        api.consensus.read(|state| {
            let group = state.groups.get(&group)?;
            let usable = |m: &&detect::Candidate<'_>| {
                m.in_lineage && detect::verdict(group, &m.member.name, view, at).health == Health::Up
            };
            let candidates = detect::candidates(group, view, at);
            Some(candidates.iter().filter(usable).map(|c| c.member.name.to_string()).collect::<Vec<_>>())
        })
    });
    let Some(ready) = ready else {
        return refuse(StatusCode::NOT_FOUND, format!("there is no group {group}"));
    };
    let meant = match &query.member {
        Some(member) => ready.contains(member),
        None => !ready.is_empty(),
    };
    let code = if meant { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    (code, Json(json!({ "group": group.as_str(), "standbys_ready": ready }))).into_response()
}

/// 200 if this node is ready, and each member at its site is the primary or a standby in sync; else 503. `member`
/// names another member.
async fn ready(State(api): Node, Path(group): Path<String>, Query(query): Query<MemberQuery>) -> Response {
    if let Some(why) = super::health::unready(&api) {
        return refuse(StatusCode::SERVICE_UNAVAILABLE, why);
    }
    let (at, site) = (now(), &api.config.node.site);
    let is_meant =
        |m: &&MemberSpec| query.member.as_ref().map_or(m.site == *site, |name| m.name.as_str() == name);
    let members = api.with_view(at, |view| {
        api.consensus.read(|state| {
            let group = state.groups.get(&GroupName::new(&group).ok()?)?;
            let judge = |m: &MemberSpec| (m.name.to_string(), detect::why_unready(group, &m.name, view, at));
            Some(group.spec.members.iter().filter(is_meant).map(judge).collect_ordered::<BTreeMap<_, _>>())
        })
    });
    let Some(members) = members else {
        return refuse(StatusCode::NOT_FOUND, format!("there is no group {group}"));
    };
    match members.iter().find_map(|(name, why)| Some(format!("{name}: {}", (*why)?))) {
        Some(why) => refuse(StatusCode::SERVICE_UNAVAILABLE, why),
        None if members.is_empty() => {
            let meant = query.member.unwrap_or_else(|| format!("at site {site}"));
            refuse(StatusCode::NOT_FOUND, format!("{group} has no member {meant}"))
        }
        None => Json(json!({ "group": group, "ready": members.keys().collect::<Vec<_>>() })).into_response(),
    }
}

/// 200 if a gate of this node passes replies; with `name`, one to that group or Redis Cluster. While no group has a primary
/// to lead to, no other node does better, so a node that is ready keeps its clients.
///
/// The answer names no other group, because the caller may not know of every one.
async fn gate(State(api): Node, name: Option<Path<String>>) -> Response {
    let name = name.as_ref().map(|Path(name)| name.as_str());
    let (own, why_unready) = (api.cluster_view.passing_gates(), super::health::unready(&api));
    let gates: Vec<(bool, bool)> = api.consensus.read(|state| {
        let gates = own.iter().filter_map(|(group, passes)| {
            let known = state.groups.get(group)?;
            let is_meant = name
                .is_none_or(|name| [group, known.spec.service_name()].iter().any(|it| it.as_str() == name));
            is_meant.then(|| (*passes, open(known)))
        });
        gates.collect()
    });
    let passing = gates.iter().filter(|(passes, _)| *passes).count();
    let has_primary = gates.iter().any(|(_, is_open)| *is_open);
    let why = why_unready.or_else(|| has_primary.then(|| "no gate passes replies".to_owned()));
    match (why.filter(|_| passing == 0 || api.cluster_view.is_leaving()), name) {
        (Some(why), _) => refuse(StatusCode::SERVICE_UNAVAILABLE, why),
        (None, Some(name)) if gates.is_empty() => {
            refuse(StatusCode::NOT_FOUND, format!("this node has no gate to {name}"))
        }
        (None, _) => Json(json!({ "group": name, "passing": passing })).into_response(),
    }
}

async fn readyz(State(api): Node) -> Response {
    match super::health::unready(&api) {
        None => "ok\n".into_response(),
        Some(why) => (StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n")).into_response(),
    }
}

async fn metrics(State(api): Node) -> Response {
    let Some(handle) = telemetry::metrics() else {
        return refuse(StatusCode::NOT_FOUND, "this process records its metrics elsewhere");
    };
    api.services.record();
    refusals::record(&api);
    super::assessment_metrics::record(&api);
    gauge!("primacy_revision").set(api.consensus.read(|state| state.revision.0) as f64);
    let kind = [(header::CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")];
    (kind, handle.render()).into_response()
}

/// What this node knows and sees. On the leader that includes the reports of all nodes.
async fn status(State(api): Node) -> Response {
    match api.status(None) {
        Ok(status) => Json(status_json(status)).into_response(),
        Err(refusal) => refuse(StatusCode::SERVICE_UNAVAILABLE, refusal.to_string()),
    }
}

fn status_json(status: v1::StatusResponse) -> Value {
    let cluster = status.cluster.unwrap_or_default();
    let node = |n: v1::NodeStatus| {
        json!({
            "id": n.id, "site": n.site, "address": n.address, "voter": n.voter, "reachable": n.reachable,
            "last_heard_ms": n.last_heard_ms, "matched_index": n.matched_index, "version": n.version,
        })
    };
    json!({
        "cluster": cluster.cluster,
        "revision": cluster.revision,
        "leader": cluster.leader,
        "warnings": cluster.warnings,
        "findings": findings_json(&cluster.findings),
        "own_view_of": cluster.own_view_of,
        "nodes": cluster.nodes.into_iter().map(node).collect::<Vec<_>>(),
        "groups": status.groups.into_iter().map(group_json).collect::<Vec<_>>(),
    })
}

fn group_json(group: v1::GroupStatus) -> Value {
    let summary = group.summary.unwrap_or_default();
    let blocked = group.blocked.map(|b| json!({ "code": b.code, "reason": b.reason, "remedy": b.remedy }));
    let paused = group.paused.map(|p| json!({ "by": p.by, "reason": p.reason }));
    json!({
        "group": summary.group,
        "kind": kind_word(summary.kind()),
        "state": state_word(summary.state()),
        "reason": summary.reason,
        "remedy": summary.remedy,
        "primary": summary.primary.and_then(|p| p.member),
        "epoch": group.epoch,
        "standbys_ready": summary.standbys_ready,
        "standbys_total": summary.standbys_total,
        "members": group.members.iter().map(member_json).collect::<Vec<_>>(),
        "fence": group.fence.map(FenceReport::from),
        "blocked": blocked,
        "paused": paused,
        "wait": group.wait,
        "notes": group.notes,
        "assessment": group.assessment.as_ref().map(assessment_json),
    })
}

fn assessment_json(a: &v1::GroupAssessment) -> Value {
    let loss =
        |l: &v1::SiteLoss| json!({ "site": l.site, "effect": l.effect, "ends_majority": l.ends_majority });
    let site_losses: Value = a.site_losses.iter().map(loss).collect();
    json!({ "writes": a.writes, "site_losses": site_losses, "findings": findings_json(&a.findings) })
}

fn findings_json(findings: &[v1::AssessedFinding]) -> Value {
    let finding = |f: &v1::AssessedFinding| json!({ "code": f.code, "severity": f.severity, "member": f.member, "detail": f.detail, "remedies": f.remedies });
    findings.iter().map(finding).collect()
}

fn member_json(m: &v1::MemberStatus) -> Value {
    let role = match m.role() {
        v1::Role::Primary => "primary",
        v1::Role::Standby => "standby",
        v1::Role::Unspecified => "unknown",
    };
    let mut member = json!({
        "name": m.name, "site": m.site, "address": m.address, "role": role, "health": m.health,
        "reachable_from": m.reachable_from, "offset_bytes": m.offset_bytes, "lag_bytes": m.lag_bytes,
        "link_up": m.link_up, "shut": m.shut, "rtt_us": m.rtt_us, "version": m.version,
        "eligible": m.eligible, "why_not": m.why_not, "priority": m.priority,
    });
    if let Some(answer) = m.cluster.as_ref().and_then(|c| c.answer.as_ref()) {
        member["cluster"] = json!({
            "cluster_id": m.cluster.as_ref().map(|c| &c.cluster_id), "brokers": answer.brokers,
            "topics": answer.topics, "partitions": answer.partitions, "end_records": answer.end_records,
            "leaderless": answer.leaderless.as_ref().map(|p| p.count),
            "under_replicated": answer.under_replicated.as_ref().map(|p| p.count),
            "problems": answer.problems,
        });
    }
    if let Some(mirror) = &m.mirror
        && let Some(report) = &mirror.report
    {
        member["mirror"] = mirror_json(mirror.node_id, report);
    }
    member
}

fn mirror_json(node: u64, report: &v1::MirrorReport) -> Value {
    let lag = report.lag.as_ref();
    let mode = report.mode().as_str_name().trim_start_matches("MIRROR_MODE_").to_lowercase();
    json!({
        "node": node, "running": report.running, "mode": mode, "done_records": report.done_records,
        "total_records": report.total_records, "eta_ms": report.eta_ms,
        "lag_records": lag.map(|l| l.records), "lag_bytes": lag.and_then(v1::MirrorLag::known_bytes),
        "lag_ms": lag.map(|l| l.ms), "sample_age_ms": report.sampled_age_us.map(|us| us / 1_000),
        "source_unreachable_ms": report.lasting_ms(v1::MirrorWork::SourceUnreachable),
        "target_unreachable_ms": report.lasting_ms(v1::MirrorWork::TargetUnreachable),
        "trouble": report.trouble, "writes_as": report.writes_as,
    })
}

fn kind_word(kind: v1::GroupKind) -> &'static str {
    match kind {
        v1::GroupKind::Redis => "redis",
        v1::GroupKind::Endpoint => "endpoint",
        v1::GroupKind::Kafka => "kafka",
        v1::GroupKind::Unspecified => "unknown",
    }
}

fn state_word(state: v1::GroupState) -> &'static str {
    match state {
        v1::GroupState::Unassigned => GroupState::Unassigned.word(),
        v1::GroupState::Serving => GroupState::Serving.word(),
        v1::GroupState::Switching => GroupState::Switching.word(),
        v1::GroupState::Blocked => GroupState::Blocked.word(),
        v1::GroupState::Paused => GroupState::Paused.word(),
        v1::GroupState::Unspecified => "unknown",
    }
}
