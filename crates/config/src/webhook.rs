//! `[[webhook]]`: where the leader sends alerts.

use super::credentials::{Secret, file_of, warn_if_open};
use super::section::{Findings, Section, ValueError, duration, parsed, string, word};
use super::text;
use hyper::Uri;
use primacy_core::GroupName;
use rustls::pki_types::{CertificateDer, pem::PemObject};
use rustls::{ClientConfig, RootCertStore};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// Where Debian and its relatives keep the public authorities.
const PUBLIC_AUTHORITIES: &str = "/etc/ssl/certs/ca-certificates.crt";

/// One receiver of alerts.
#[derive(Clone, Debug)]
pub struct Webhook {
    /// Unique in node.toml. The journal keeps its progress under this name.
    pub name: String,
    /// Its path is often a secret.
    pub url: Secret,
    /// Whether it gets the format of Alertmanager.
    pub is_alertmanager: bool,
    /// Signs each message.
    pub secret: Option<Secret>,
    /// How often it is told that the cluster has a leader.
    pub heartbeat: Option<Duration>,
    /// Set for `https`.
    pub tls: Option<Arc<ClientConfig>>,
}

pub(super) fn read_all(root: &Section<'_>, base: &Path, warned: &Findings) -> Vec<Webhook> {
    let all: Vec<Webhook> =
        root.sections("webhook").into_iter().filter_map(|section| read(section, base, warned)).collect();
    if let Some((_, twice)) =
        all.iter().enumerate().find(|(n, one)| all[..*n].iter().any(|other| other.name == one.name))
    {
        root.wrong(
            "webhook",
            ValueError::new(format!("two have the name {}", twice.name), "give each its own name"),
        );
    }
    all
}

fn read(section: Section<'_>, base: &Path, warned: &Findings) -> Option<Webhook> {
    const EXAMPLE: &str = "\"https://alerts.example/api/v2/alerts\"";
    let name =
        section.required("name", "name = \"pager\"", |v| parsed::<GroupName>(v, "a name", "\"pager\""));
    let url = section.required("url", &format!("url = {EXAMPLE}"), |v| {
        let is_usable = |url: &Uri| {
            matches!(url.scheme_str(), Some("http" | "https"))
                && url.authority().is_some_and(|a| !a.as_str().contains('@'))
        };
        let url = string(v, "a URL", EXAMPLE)?.parse().ok().filter(is_usable);
        url.ok_or_else(|| {
            ValueError::new(
                "it is no http or https URL without a user",
                format!("write one such as {EXAMPLE}"),
            )
        })
    });
    let is_alertmanager =
        section.optional("format", |v| word(v, &[("json", false), ("alertmanager", true)])).unwrap_or(false);
    let secret = section.optional("secret_file", |v| {
        let file = file_of(v, base)?;
        warn_if_open(&section, "secret_file", &file, warned);
        text::read_line(&file).map(Secret::new)
    });
    let heartbeat = section.optional("heartbeat", |v| duration(v, "\"1m\""));
    let ca_file = section
        .optional("ca_file", |v| file_of(v, base))
        .unwrap_or_else(|| PathBuf::from(PUBLIC_AUTHORITIES));
    let is_https = url.as_ref().is_some_and(|url| url.scheme_str() == Some("https"));
    let tls = is_https.then(|| client(&ca_file).map_err(|wrong| section.wrong("ca_file", wrong))).transpose();
    section.finish();
    Some(Webhook {
        name: name?.to_string(),
        url: Secret::new(url?.to_string()),
        is_alertmanager,
        secret,
        heartbeat,
        tls: tls.ok()?,
    })
}

fn client(ca_file: &Path) -> Result<Arc<ClientConfig>, ValueError> {
    let (pem, mut roots) = (text::read_pem(ca_file)?, RootCertStore::empty());
    roots.add_parsable_certificates(CertificateDer::pem_slice_iter(&pem).flatten());
    let builder = ClientConfig::builder_with_provider(rustls::crypto::ring::default_provider().into());
    let builder = builder.with_safe_default_protocol_versions().ok().filter(|_| !roots.is_empty());
    let wrong = || {
        ValueError::new(
            format!("{} has no certificate", ca_file.display()),
            "name the authority of the receiver, as PEM",
        )
    };
    Ok(Arc::new(builder.ok_or_else(wrong)?.with_root_certificates(roots).with_no_client_auth()))
}
