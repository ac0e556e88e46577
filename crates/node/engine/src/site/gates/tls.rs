//! The TLS of a gate towards the members of its group.

use primacy_config::GateConfig;
use rustls::client::{ResolvesClientCert, Resumption};
use rustls::sign::CertifiedKey;
use rustls::{ClientConfig, SignatureScheme};
use std::sync::Arc;

/// The node's `own` settings with the gate's certificate. The node's certificate would give the node's rights to every
/// client, and so would a resumed session.
pub(super) fn for_clients(own: &ClientConfig, gate: &GateConfig) -> Arc<ClientConfig> {
    let mut tls = own.clone();
    tls.client_auth_cert_resolver = Arc::new(Certificate(gate.upstream_certificate.clone()));
    tls.resumption = Resumption::disabled();
    Arc::new(tls)
}

/// The certificate that members get, if any.
#[derive(Debug)]
struct Certificate(Option<Arc<CertifiedKey>>);

impl ResolvesClientCert for Certificate {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.0.clone()
    }

    fn has_certs(&self) -> bool {
        self.0.is_some()
    }
}
