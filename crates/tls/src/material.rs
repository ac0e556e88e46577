//! Checks a set of PEM files, and makes the configurations of rustls from it.

use crate::Certificate;
use primacy_core::WallTime;
use rustls::client::danger::ServerCertVerifier;
use rustls::client::{Resumption, WebPkiServerVerifier};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

const NAME_PEM: &str = "name a PEM file with -----BEGIN CERTIFICATE-----";

/// The content of the files.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Pems {
    /// The authorities that are trusted.
    pub ca: Vec<u8>,
    /// The own certificate with its intermediates behind it, and its key.
    pub own: Option<(Vec<u8>, Vec<u8>)>,
    /// Lists of revoked certificates.
    pub crl: Option<Vec<u8>>,
}

impl fmt::Debug for Pems {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pems").finish_non_exhaustive()
    }
}

/// Why a file cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{key}: {reason}; {remedy}")]
pub struct Unusable {
    /// `ca_file`, `cert_file`, `key_file` or `crl_file`.
    pub key: &'static str,
    /// What is wrong.
    pub reason: String,
    /// What to do.
    pub remedy: String,
}

impl Unusable {
    pub(crate) fn new(key: &'static str, reason: impl Into<String>, remedy: impl Into<String>) -> Unusable {
        Unusable { key, reason: reason.into(), remedy: remedy.into() }
    }
}

/// What one set of files gives.
pub(crate) struct TlsConfigs {
    pub(crate) client: ClientConfig,
    /// None without an own certificate.
    pub(crate) server: Option<ServerConfig>,
    pub(crate) chain: Vec<CertificateDer<'static>>,
    /// When the own certificate ends, or an intermediate, or the last authority.
    pub(crate) ends_at: WallTime,
    of_servers: Arc<WebPkiServerVerifier>,
    of_clients: Arc<dyn ClientCertVerifier>,
}

impl TlsConfigs {
    pub(crate) fn new(pems: &Pems, now: WallTime) -> Result<TlsConfigs, Unusable> {
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let (roots, mut ends_at) = roots(&pems.ca, now)?;
        let crls = pems.crl.as_deref().map(crls).transpose()?.unwrap_or_default();
        let bad_list =
            |e| Unusable::new("crl_file", format!("it is not usable: {e}"), "create the list anew");
        let of_servers = WebPkiServerVerifier::builder_with_provider(roots.clone(), provider.clone());
        let of_servers =
            of_servers.with_crls(crls.clone()).allow_unknown_revocation_status().build().map_err(bad_list)?;
        let of_clients = WebPkiClientVerifier::builder_with_provider(roots, provider.clone()).with_crls(crls);
        // A caller may have a token instead.
        let of_clients =
            of_clients.allow_unknown_revocation_status().allow_unauthenticated().build().map_err(bad_list)?;
        let mismatch = |e: rustls::Error| {
            Unusable::new(
                "key_file",
                format!("it does not work with the certificate: {e}"),
                "name the key of that certificate",
            )
        };
        let client =
            ClientConfig::builder_with_provider(provider.clone()).with_safe_default_protocol_versions();
        let client = client.map_err(mismatch)?.with_webpki_verifier(of_servers.clone());
        let (mut client, server, chain) = match &pems.own {
            None => (client.with_no_client_auth(), None, Vec::new()),
            Some((certificate, key)) => {
                let chain = certificates("cert_file", certificate)?;
                for (_, certificate) in &chain {
                    check_validity("cert_file", certificate, now)?;
                    ends_at = ends_at.min(certificate.ends_at);
                }
                let (chain, key): (Vec<_>, _) =
                    (chain.into_iter().map(|(der, _)| der).collect(), private_key(key)?);
                let server =
                    ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
                let server = server.map_err(mismatch)?.with_client_cert_verifier(of_clients.clone());
                let mut server = server.with_single_cert(chain.clone(), key.clone_key()).map_err(mismatch)?;
                (server.session_storage, server.send_tls13_tickets) =
                    (Arc::new(NoServerSessionStorage {}), 0);
                (client.with_client_auth_cert(chain.clone(), key).map_err(mismatch)?, Some(server), chain)
            }
        };
        // A resumed session would skip the check of the certificate.
        client.resumption = Resumption::disabled();
        Ok(TlsConfigs { client, server, chain, ends_at, of_servers, of_clients })
    }

    /// Checks the chain of a server with that name, or that of a client. A client may have none.
    pub(crate) fn verify(
        &self,
        chain: &[CertificateDer<'static>],
        server: Option<&ServerName<'static>>,
        at: UnixTime,
    ) -> Result<(), rustls::Error> {
        match (chain.split_first(), server) {
            (None, _) => Ok(()),
            (Some((own, rest)), Some(name)) => {
                self.of_servers.verify_server_cert(own, rest, name, &[], at).map(drop)
            }
            (Some((own, rest)), None) => self.of_clients.verify_client_cert(own, rest, at).map(drop),
        }
    }
}

pub(crate) fn unix(at: WallTime) -> UnixTime {
    UnixTime::since_unix_epoch(Duration::from_micros(at.0))
}

pub(crate) fn certificates(
    key: &'static str,
    pem: &[u8],
) -> Result<Vec<(CertificateDer<'static>, Certificate)>, Unusable> {
    let read = |der: Result<CertificateDer<'static>, _>| {
        let der = der.ok()?;
        Certificate::read(&der).map(|certificate| (der, certificate))
    };
    match CertificateDer::pem_slice_iter(pem).map(read).collect::<Option<Vec<_>>>() {
        None => Err(Unusable::new(key, "a certificate in it is damaged", "copy the file again")),
        Some(all) if all.is_empty() => {
            let remedy = format!("{NAME_PEM}; `openssl x509 -inform der` converts a binary one");
            Err(Unusable::new(key, "it holds no PEM certificate", remedy))
        }
        Some(all) => Ok(all),
    }
}

/// The authorities, and when the last of them ends. During a change of the authority the old one may have ended.
fn roots(pem: &[u8], now: WallTime) -> Result<(Arc<RootCertStore>, WallTime), Unusable> {
    let (mut roots, mut all) = (RootCertStore::empty(), certificates("ca_file", pem)?);
    all.sort_by_key(|(_, certificate)| certificate.ends_at);
    all.last().map_or(Ok(()), |(_, last)| check_validity("ca_file", last, now))?;
    let ends_at = all.last().map(|(_, last)| last.ends_at).unwrap_or_default();
    for (der, _) in all {
        roots.add(der).map_err(|e| {
            Unusable::new("ca_file", format!("a certificate in it is not usable: {e}"), NAME_PEM)
        })?;
    }
    Ok((Arc::new(roots), ends_at))
}

fn crls(pem: &[u8]) -> Result<Vec<CertificateRevocationListDer<'static>>, Unusable> {
    let all = CertificateRevocationListDer::pem_slice_iter(pem).collect::<Result<Vec<_>, _>>();
    all.ok().filter(|all| !all.is_empty()).ok_or_else(|| {
        let remedy =
            "name a PEM file with -----BEGIN X509 CRL-----; `openssl crl -inform der` converts a binary one";
        Unusable::new("crl_file", "it holds no PEM list of revoked certificates", remedy)
    })
}

fn private_key(pem: &[u8]) -> Result<PrivateKeyDer<'static>, Unusable> {
    let is_encrypted = String::from_utf8_lossy(pem).contains("ENCRYPTED");
    PrivateKeyDer::from_pem_slice(pem).ok().filter(|_| !is_encrypted).ok_or_else(|| {
        if is_encrypted {
            return Unusable::new(
                "key_file",
                "it has a passphrase",
                "remove that: openssl pkey -in OLD -out NEW",
            );
        }
        Unusable::new(
            "key_file",
            "it holds no PEM private key",
            "name a PEM file with -----BEGIN PRIVATE KEY-----",
        )
    })
}

fn check_validity(key: &'static str, certificate: &Certificate, now: WallTime) -> Result<(), Unusable> {
    let name = certificate.name.as_deref().unwrap_or_default();
    if now > certificate.ends_at {
        let reason = format!("the certificate {name:?} has expired on {}", certificate.ends_at);
        return Err(Unusable::new(key, reason, "renew it, with `primacy cert` or at your own authority"));
    }
    if now < certificate.begins_at {
        let reason = format!("the certificate {name:?} is valid only from {}", certificate.begins_at);
        return Err(Unusable::new(key, reason, "check the clock of this host, and that of the authority"));
    }
    Ok(())
}
