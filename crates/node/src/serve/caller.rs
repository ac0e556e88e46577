//! Who makes a request, and whether it has the role for it.

use super::Shared;
use super::guests::Origin;
use metrics::counter;
use primacy_core::{AccessRole, GroupName, Identity, Scope, State};
use primacy_runtime::wall;
use primacy_wire::Refusal;
use primacy_wire::refusal::{EMERGENCY, MISSING_ROLE, NO_IDENTITY};
use std::sync::atomic::Ordering;
use tonic::metadata::{BinaryMetadataValue, MetadataMap};

/// The proven identity; empty without one. Only the admission of this node and other nodes set it.
pub(super) const CALLER: &str = "primacy-caller-bin";
/// The node that has named the caller, by its certificate.
const VIA: &str = "primacy-via-bin";

/// The maker of a request.
#[derive(Clone, Debug, Default)]
pub(crate) struct Caller {
    /// None if it has proven none. Only an open node serves such a caller, and lets it do everything.
    pub(crate) identity: Option<Identity>,
    pub(crate) via: Option<String>,
    /// The reason for which it wants to go without an approval.
    pub(crate) emergency: Option<String>,
}

pub(super) fn text_of(metadata: &MetadataMap, key: &str) -> Option<String> {
    let bytes = metadata.get_bin(key)?.to_bytes().ok()?;
    Some(String::from_utf8_lossy(&bytes).into_owned())
}

impl Caller {
    /// The caller of an admitted request.
    pub(super) fn of(metadata: &MetadataMap) -> Caller {
        let identity = text_of(metadata, CALLER).and_then(|text| text.parse().ok());
        Caller { identity, via: text_of(metadata, VIA), emergency: text_of(metadata, EMERGENCY) }
    }

    /// Puts this caller into a request, in the place of whatever that says.
    pub(super) fn mark(&self, metadata: &mut MetadataMap) {
        let identity = self.identity.as_ref().map(ToString::to_string).unwrap_or_default();
        for (key, value) in
            [(CALLER, Some(&identity)), (VIA, self.via.as_ref()), (EMERGENCY, self.emergency.as_ref())]
        {
            match value {
                Some(value) => metadata.insert_bin(key, BinaryMetadataValue::from_bytes(value.as_bytes())),
                None => metadata.remove_bin(key),
            };
        }
    }

    /// The proven identity, or else the name that the caller claims.
    pub(super) fn name(&self, claimed: &str) -> String {
        self.identity.as_ref().map_or_else(|| claimed.to_owned(), ToString::to_string)
    }

    pub(super) fn may(&self, state: &State, role: AccessRole, scope: Scope<'_>) -> bool {
        self.identity.as_ref().is_none_or(|identity| state.overseen.settings.permits(identity, role, scope))
    }

    /// Whether it may read about a group.
    pub(crate) fn sees(&self, state: &State, group: &str) -> bool {
        self.identity.is_none()
            || GroupName::new(group)
                .is_ok_and(|group| self.may(state, AccessRole::Viewer, Scope::Group(&group)))
    }
}

impl Shared {
    /// The identity that a token proves, or else the certificate of the connection.
    pub(crate) fn identify(&self, origin: &Origin, token: Option<&str>) -> Result<Option<Identity>, Refusal> {
        match (token, &origin.certified) {
            // A node without `[tls]` knows no tokens, and serves every caller.
            (Some(_), _) if self.config.tls.is_none() => Ok(None),
            (Some(_), _) if !origin.is_tls => {
                Err(stranger(origin, "a token counts only over TLS; this one is exposed: revoke it"))
            }
            (Some(secret), _) => {
                let known =
                    self.consensus.read(|state| state.overseen.settings.token_of(secret.trim(), wall()));
                known.map(Some).ok_or_else(|| {
                    stranger(origin, "the token is unknown, revoked or has ended; ask an admin for a new one")
                })
            }
            // A node keeps its connections when it renews its certificate.
            (None, Some((identity, ends_at)))
                if matches!(identity, Identity::Node(_)) || wall() <= *ends_at =>
            {
                Ok(Some(identity.clone()))
            }
            (None, Some(_)) => Err(stranger(
                origin,
                "the certificate of this connection has expired; connect with a new one",
            )),
            (None, None) => Ok(None),
        }
    }

    /// Refuses a caller without an identity, unless this node is open.
    pub(crate) fn check_open(&self, origin: &Origin) -> Result<(), Refusal> {
        if self.config.is_closed() {
            let message = "this cluster serves only callers with an identity; name its authority and your certificate or \
                           token: --ca-file, with --cert-file and --key-file, or with --token-file";
            return Err(stranger(origin, message));
        }
        counter!("primacy_plain_requests_total").increment(1);
        Ok(())
    }

    /// Refuses a caller without that role. The audit trail gets the refusal if the caller has any role.
    pub(crate) fn permit(
        &self,
        caller: &Caller,
        role: AccessRole,
        scope: Scope<'_>,
        action: &str,
    ) -> Result<(), Refusal> {
        if self.consensus.read(|state| caller.may(state, role, scope)) {
            return Ok(());
        }
        counter!("primacy_requests_refused_total", "reason" => "role").increment(1);
        let (name, role) = (caller.name(""), role.word());
        let (place, flag, groups) = match scope {
            Scope::Group(group) => {
                (format!(" for group {group}"), format!(" --groups {group}"), vec![group.clone()])
            }
            Scope::Cluster => (" for all groups".to_owned(), String::new(), vec![]),
            Scope::Some => Default::default(),
        };
        let lack = format!("{name} lacks the role {role}{place}");
        self.note_refusal(caller, action, groups, &lack);
        Err(Refusal::rule(
            MISSING_ROLE,
            format!("{lack}; an admin grants it: primacy access grant {name} {role}{flag}"),
        ))
    }
}

/// Strangers are only counted, so that they cannot fill the log of Raft.
pub(super) fn stranger(origin: &Origin, message: &str) -> Refusal {
    counter!("primacy_requests_refused_total", "reason" => "no_identity").increment(1);
    origin.refusals.fetch_add(1, Ordering::Relaxed);
    Refusal::rule(NO_IDENTITY, message)
}

/// The token in the value of the header `authorization`.
pub(super) fn bearer(headers: &tonic::codegen::http::HeaderMap) -> Option<&str> {
    let (scheme, token) = headers.get("authorization")?.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then_some(token)
}
