//! Notices what an admin must know about the identities of clients: two persons who share one, and certificates
//! and tokens that end.
//!
//! A node knows only the certificates that were shown to it, so each node warns by itself.

use super::Api;
use metrics::gauge;
use parking_lot::Mutex;
use primacy_config::{RENEW_BEFORE, TlsSection};
use primacy_core::state::findings::shell_word;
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
pub(super) struct Clients(Mutex<BTreeMap<(String, String), Sighting>>);

struct Sighting {
    at: WallTime,
    /// The latest end of this holder's certificates, so a renewal ends the warning.
    ends_at: WallTime,
}

impl Clients {
    /// The identity that a certificate proves.
    pub(super) fn identify(&self, certificate: &Certificate, tls: &TlsSection) -> Option<Identity> {
        let identity = certificate.identity(&tls.names, tls.client_name)?;
        if let Identity::Client(name) = &identity {
            self.note(name, certificate.holder(), certificate.ends_at, wall());
        }
        Some(identity)
    }

    fn note(&self, name: &str, holder: String, ends_at: WallTime, at: WallTime) {
        let (mut seen, key) = (self.0.lock(), (name.to_owned(), holder));
        if seen.len() < KEPT_MAX || seen.contains_key(&key) {
            let ends_at = seen.get(&key).map_or(ends_at, |before| before.ends_at.max(ends_at));
            seen.insert(key, Sighting { at, ends_at });
        }
    }

    fn warning(&self, state: &State, at: WallTime) -> Option<String> {
        let mut seen = self.0.lock();
        seen.retain(|_, seen| at.since(seen.at) < KEPT_FOR);
        let pairs = seen.keys().zip(seen.keys().skip(1));
        let shared = pairs.filter(|((name, _), (next, _))| name == next && has_grant(state, name));
        let shared = shared.map(|((name, one), (_, other))| {
            format!(
                "{one} and {other} share the identity {name} and its roles; if they are two persons, set tls.client_name"
            )
        });
        let ending = seen
            .iter()
            .filter(|((name, _), seen)| seen.ends_at.since(at) < RENEW_BEFORE && has_grant(state, name));
        let ending = ending.map(|((name, _), Sighting { ends_at, .. })| {
            format!(
                "The client {name} has a certificate that ends at {ends_at}; have a new one issued, as by: primacy cert create-client {} --dir admin",
                shell_word(name)
            )
        });
        shared.chain(ending).take(WARNINGS_MAX).reduce(|all, next| format!("{all}. {next}"))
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

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use primacy_core::{AccessRole, Grant};

    fn day(number: u64) -> WallTime {
        WallTime(0).after(Duration::from_hours(24 * number))
    }

    #[test]
    fn a_client_with_a_role_is_warned_of_until_it_shows_a_renewed_certificate() {
        let (clients, mut state) = (Clients::default(), State::default());
        let calls = |state: &State, ends, at| {
            clients.note("jo", "jo".to_owned(), day(ends), day(at));
            clients.warning(state, day(at))
        };
        assert_eq!(calls(&state, 365, 340), None, "it has no role");
        let grant = Grant {
            identity: Identity::Client("jo".to_owned()),
            role: AccessRole::Viewer,
            groups: "*".parse().unwrap(),
        };
        state.admin.settings.grants.insert(grant);
        assert_eq!(calls(&state, 365, 330), None);
        assert!(calls(&state, 365, 340).is_some_and(|warning| warning.contains("create-client jo ")));
        assert_eq!((calls(&state, 700, 340), calls(&state, 365, 340)), (None, None));
    }
}
