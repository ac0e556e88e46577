//! Notices what an admin must know about the identities of clients: two persons who share one, a grant that no longer
//! reaches its certificates, and tokens that end.
//!
//! A node knows only the certificates that were shown to it, so each node warns by itself.

use super::Api;
use metrics::gauge;
use parking_lot::Mutex;
use primacy_config::TlsSection;
use primacy_core::{Identity, State, WallTime};
use primacy_runtime::{sleep_until, slot_within, wall};
use primacy_tls::Certificate;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const LOOK_EVERY: Duration = Duration::from_secs(1);
/// A certificate is forgotten so long after its last handshake.
const KEPT_FOR: Duration = Duration::from_hours(24);
const KEPT_MAX: usize = 4_096;
const WARNINGS_MAX: usize = 3;

/// The certificates of recent clients, by identity and holder.
#[derive(Default)]
pub(super) struct Clients(Mutex<BTreeMap<(String, String), WallTime>>);

impl Clients {
    /// The identity that a certificate proves.
    pub(super) fn identify(&self, certificate: &Certificate, tls: &TlsSection) -> Option<Identity> {
        let identity = certificate.identity(&tls.names, tls.client_name)?;
        if let Identity::Client(name) = &identity {
            let (mut seen, key) = (self.0.lock(), (name.clone(), certificate.holder()));
            if seen.len() < KEPT_MAX || seen.contains_key(&key) {
                seen.insert(key, wall());
            }
        }
        Some(identity)
    }

    fn warning(&self, state: &State, at: WallTime) -> Option<String> {
        let mut seen = self.0.lock();
        seen.retain(|_, seen| at.since(*seen) < KEPT_FOR);
        let pairs = seen.keys().zip(seen.keys().skip(1));
        let shared = pairs.filter(|((name, _), (next, _))| name == next && has_grant(state, name));
        let shared = shared.map(|((name, one), (_, other))| {
            format!(
                "{one} and {other} share the identity {name} and its roles; if they are two persons, set tls.client_name"
            )
        });
        shared.take(WARNINGS_MAX).reduce(|all, next| format!("{all}. {next}"))
    }
}

fn has_grant(state: &State, name: &str) -> bool {
    state
        .admin
        .settings
        .grants
        .iter()
        .any(|grant| matches!(&grant.identity, Identity::Client(of) if of == name))
}

/// Keeps the warning of `status` and the metric up to date until it is dropped.
pub(crate) async fn follow(api: Arc<Api>) {
    let mut before = None;
    while api.config.tls.is_some() {
        let at = wall();
        let (warning, ending) = api.consensus.read(|state| {
            let tokens = state.admin.settings.tokens.values();
            let ending = tokens.filter(|token| token.ends_at > at && token.ends_near(at)).count();
            (api.guard.clients.warning(state, at), ending)
        });
        gauge!("primacy_tokens_ending").set(ending as f64);
        if warning != before {
            if let Some(warning) = &warning {
                tracing::warn!("{warning}");
            }
            api.neighbours.note_file_problem("clients", warning.clone());
            before = warning;
        }
        sleep_until(slot_within(LOOK_EVERY)).await;
    }
}
