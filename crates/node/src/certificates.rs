//! Takes up renewed certificates while the node runs, and reports handshakes that fail.

use crate::observe::Neighbours;
use metrics::{counter, gauge};
use parking_lot::Mutex;
use primacy_config::{NodeConfig, tls_of_node};
use primacy_core::Moment;
use primacy_runtime::{blocking, now, sleep, wall};
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

const READ_EVERY: Duration = Duration::from_secs(1);
/// Any caller can cause a failed handshake, and must not be able to fill the log.
const LOGGED_EVERY: Duration = Duration::from_secs(1);

/// Reads the files of `[tls]` regularly. Files that cannot be used leave the ones before in use.
pub(crate) async fn follow(config: Arc<NodeConfig>, neighbours: Arc<Neighbours>) {
    gauge!("primacy_cluster_open").set(f64::from(u8::from(!config.is_closed())));
    let Some(tls) = config.tls.clone() else { return };
    let mut in_use = None;
    loop {
        let files = tls.files.clone();
        let Ok(read) = blocking(move || files.read()).await else { return };
        let taken = read.and_then(|pems| {
            if in_use.as_ref() != Some(&pems) {
                tls.present.replace(&tls_of_node(&pems, tls.node, &tls.names)?);
                tracing::info!(ends_at = %tls.present.ends_at(), "the certificates are in use");
                in_use = Some(pems);
            }
            Ok(())
        });
        let problem = taken.err().map(|problem| format!("tls.{problem}"));
        if neighbours.note_tls_problem(problem.clone())
            && let Some(problem) = problem
        {
            tracing::warn!("the certificates from before stay in use: {problem}");
        }
        gauge!("primacy_certificate_left_seconds").set(tls.present.ends_at().since(wall()).as_secs_f64());
        sleep(READ_EVERY).await;
    }
}

/// Counts a failed handshake, and logs some.
pub(crate) fn note_failed_handshake(port: &'static str, peer: &dyn Display, error: &dyn Display) {
    static LOGGED_AT: Mutex<Option<Moment>> = Mutex::new(None);
    counter!("primacy_handshakes_failed_total", "port" => port).increment(1);
    let mut logged_at = LOGGED_AT.lock();
    if logged_at.is_none_or(|at| now().since(at) >= LOGGED_EVERY) {
        *logged_at = Some(now());
        tracing::warn!(port, %peer, "a TLS handshake has failed: {error}");
    }
}
