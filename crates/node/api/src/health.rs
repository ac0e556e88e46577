//! Readiness: a node is ready when it knows a leader and has applied what that leader had committed.
//! `grpc.health.v1`, `/readyz` and the metrics agree on it.

use super::Api;
use metrics::gauge;
use primacy_runtime::interval;
use std::sync::Arc;
use std::time::Duration;
use tonic_health::ServingStatus;
use tonic_health::server::HealthReporter;

const LOOK_EVERY: Duration = Duration::from_millis(500);
/// The services that need a connection to the cluster.
const SERVICES: [&str; 3] = ["", "primacy.v1.Directory", "primacy.v1.Admin"];

/// Why this node is not ready, when it is not.
pub(super) fn unready(api: &Api) -> Option<String> {
    if api.cluster_view.is_leaving() {
        return Some("this node stops".to_owned());
    }
    if api.consensus.leadership().borrow().leader.is_none() {
        return Some(api.consensus.waiting().unwrap_or_else(|| "no leader is known".to_owned()));
    }
    api.local().err().map(|refusal| refusal.to_string())
}

/// Publishes the readiness until it is dropped.
pub(crate) async fn run(api: Arc<Api>, reporter: HealthReporter) {
    let mut leadership = api.consensus.leadership();
    let mut look = interval(LOOK_EVERY);
    let mut before = None;
    loop {
        let ready = unready(&api).is_none();
        if before != Some(ready) {
            before = Some(ready);
            gauge!("primacy_node_ready").set(f64::from(u8::from(ready)));
            let status = if ready { ServingStatus::Serving } else { ServingStatus::NotServing };
            for service in SERVICES {
                reporter.set_service_status(service, status).await;
            }
        }
        tokio::select! {
            biased;
            changed = leadership.changed() => if changed.is_err() { return },
            () = look.tick() => {}
        }
    }
}
