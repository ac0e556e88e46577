//! `[[webhook]]`: where the leader sends alerts.
//!
//! URLs and headers are often secrets, so no message of this module repeats one.

mod headers;
mod proxy;

use super::credentials::{Secret, file_of, warn_if_open};
use super::section::{Findings, Section, ValueError, duration, parsed, string, word};
use super::text;
use primacy_core::GroupName;
use proxy::Proxy;
use reqwest::header::HeaderMap;
use reqwest::{Client, Url};
use rustls::RootCertStore;
use rustls::pki_types::{CertificateDer, pem::PemObject};
use std::path::{Path, PathBuf};
use std::time::Duration;

const EXAMPLE: &str = "\"https://alerts.example/api/v2/alerts\"";
/// The lowest first.
const SEVERITIES: [&str; 3] = ["info", "warning", "critical"];

/// One receiver of alerts.
#[derive(Clone, Debug)]
pub struct Webhook {
    /// Unique in node.toml. The journal keeps its progress under this name.
    pub name: String,
    /// The receiver. Its path and its query may hold a token.
    pub url: Secret,
    /// What the receiver understands.
    pub format: WebhookFormat,
    /// The login and the operator's other headers, all marked as sensitive.
    pub headers: HeaderMap,
    /// Signs each message.
    pub secret: Option<Secret>,
    /// How often the receiver is told that the cluster has a leader.
    pub heartbeat: Option<Duration>,
    /// Has the proxy and the authorities of this webhook.
    pub client: Client,
    /// The severities below `severity_min`.
    unwanted: &'static [&'static str],
}

impl Webhook {
    /// Whether the receiver gets alerts of that severity.
    pub fn wants(&self, severity: &str) -> bool {
        !self.unwanted.contains(&severity)
    }
}

/// The body of the requests to a receiver.
#[derive(Clone, Debug)]
pub enum WebhookFormat {
    /// Primacy's own.
    Json,
    /// The API v2 of Alertmanager.
    Alertmanager,
    /// An incoming webhook of Slack.
    Slack,
    /// The Events API v2 of PagerDuty.
    PagerDuty {
        /// The key of the integration.
        routing_key: Secret,
    },
}

/// A section, and what is needed to read the files that it names.
struct Keys<'a> {
    section: Section<'a>,
    base: &'a Path,
    warned: &'a Findings,
}

impl Keys<'_> {
    fn has(&self, key: &str) -> bool {
        self.section.names().any(|name| name == key)
    }

    /// Reads the file that `key` names, which other users should not be able to read.
    fn secret_file<T>(&self, key: &'static str, read: impl Fn(&Path) -> Result<T, ValueError>) -> Option<T> {
        self.section.optional(key, |v| {
            let file = file_of(v, self.base)?;
            warn_if_open(&self.section, key, &file, self.warned);
            read(&file)
        })
    }

    fn secret(&self, key: &'static str) -> Option<Secret> {
        self.secret_file(key, text::read_line).map(Secret::new)
    }

    /// Reads a URL that stands either under `key`, or in the file that `file_key` names.
    fn url<T>(
        &self,
        [key, file_key]: [&'static str; 2],
        parse: impl Fn(&str) -> Result<T, ValueError>,
    ) -> Option<T> {
        self.exclude(key, file_key);
        let in_file = self.secret_file(file_key, |file| parse(&text::read_line(file)?));
        self.section.optional(key, |v| parse(string(v, "a URL", EXAMPLE)?)).or(in_file)
    }

    fn exclude(&self, one: &str, other: &str) {
        if self.has(one) && self.has(other) {
            self.section.wrong(other, ValueError::new(format!("{one} is set too"), "remove one of the two"));
        }
    }
}

pub(super) fn read_all(root: &Section<'_>, base: &Path, warned: &Findings) -> Vec<Webhook> {
    let sections = root.sections("webhook").into_iter();
    let all: Vec<Webhook> = sections.filter_map(|section| read(Keys { section, base, warned })).collect();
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

fn read(keys: Keys<'_>) -> Option<Webhook> {
    let section = &keys.section;
    let name =
        section.required("name", "name = \"pager\"", |v| parsed::<GroupName>(v, "a name", "\"pager\""));
    let url = keys.url(["url", "url_file"], receiver);
    if !keys.has("url") && !keys.has("url_file") {
        let remedy = format!("add a line such as url = {EXAMPLE}, or url_file");
        section.wrong("url", ValueError::new("it is missing", remedy));
    }
    let format = read_format(&keys);
    let pages = matches!(format, Some(WebhookFormat::PagerDuty { .. }));
    let heartbeat = section.optional("heartbeat", |v| duration(v, "\"1m\""));
    if pages && heartbeat.is_some() {
        let remedy = "remove it, and send heartbeats to another webhook";
        section.wrong("heartbeat", ValueError::new("each one would open an incident in PagerDuty", remedy));
    }
    let below =
        section.optional("severity_min", |v| word(v, &SEVERITIES.into_iter().zip(0..).collect::<Vec<_>>()));
    let unwanted = &SEVERITIES[..below.unwrap_or(usize::from(pages))];
    let (headers, secret) = (headers::read(&keys), keys.secret("secret_file"));
    let proxy = proxy::read(&keys, url.as_ref());
    let ca_file = section.optional("ca_file", |v| file_of(v, keys.base));
    let is_https = url.iter().any(|url| url.scheme() == "https") || proxy.iter().any(|proxy| proxy.is_https);
    let roots = if is_https { authorities(ca_file) } else { Ok(RootCertStore::empty()) };
    let roots = roots.map_err(|wrong| section.wrong("ca_file", wrong)).ok();
    let client =
        roots.and_then(|roots| client(roots, proxy).map_err(|wrong| section.wrong("proxy", wrong)).ok());
    keys.section.finish();
    Some(Webhook {
        name: name?.to_string(),
        url: Secret::new(String::from(url?)),
        format: format?,
        headers,
        secret,
        heartbeat,
        client: client?,
        unwanted,
    })
}

fn receiver(text: &str) -> Result<Url, ValueError> {
    let wrong = || ValueError::new("it is no http or https URL", format!("write one such as {EXAMPLE}"));
    let url = http_url(text).ok_or_else(wrong)?;
    if url.authority().contains('@') {
        return Err(ValueError::new("it has a login", "give that as username and password_file"));
    }
    Ok(url)
}

/// The parser alone would encode a blank, which is more likely a mistake.
fn http_url(text: &str) -> Option<Url> {
    let url = Url::parse(text).ok().filter(|_| !text.contains(char::is_whitespace))?;
    ["http", "https"].contains(&url.scheme()).then_some(url)
}

fn read_format(keys: &Keys<'_>) -> Option<WebhookFormat> {
    const KEY: &str = "routing_key_file";
    let words = ["json", "alertmanager", "slack", "pagerduty"].map(|word| (word, word));
    let (format, routing_key) = (keys.section.optional("format", |v| word(v, &words)), keys.secret(KEY));
    let wrong = |reason, remedy| keys.section.wrong(KEY, ValueError::new(reason, remedy));
    match (format == Some("pagerduty"), keys.has(KEY)) {
        (true, false) => wrong("it is missing", "name a file with the integration key of the service"),
        (false, true) => wrong("only PagerDuty needs it", "remove it, or set format = \"pagerduty\""),
        (true, true) | (false, false) => {}
    }
    Some(match format {
        Some("alertmanager") => WebhookFormat::Alertmanager,
        Some("slack") => WebhookFormat::Slack,
        Some("pagerduty") => WebhookFormat::PagerDuty { routing_key: routing_key? },
        _ => WebhookFormat::Json,
    })
}

fn client(authorities: RootCertStore, proxy: Option<Proxy>) -> Result<Client, ValueError> {
    let client = primacy_http::client(authorities, |client| match proxy {
        Some(proxy) => client.proxy(proxy.setting),
        None => client,
    });
    client.map_err(|error| ValueError::new(error.to_string(), "set it to another proxy, or to \"none\""))
}

/// The authorities in the file, or else those of the system.
fn authorities(ca_file: Option<PathBuf>) -> Result<RootCertStore, ValueError> {
    let (certificates, lacking) = match ca_file {
        Some(file) => (
            CertificateDer::pem_slice_iter(&text::read_pem(&file)?).flatten().collect(),
            ValueError::new(
                format!("{} has no certificate", file.display()),
                "name the authority of the receiver, as PEM",
            ),
        ),
        None => (
            rustls_native_certs::load_native_certs().certs,
            ValueError::new(
                "it is not set, and this system has no authorities",
                "install the package ca-certificates, or name the authority of the receiver",
            ),
        ),
    };
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(certificates);
    if roots.is_empty() { Err(lacking) } else { Ok(roots) }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    /// The webhooks as `Debug` shows them, and the problems.
    fn read_text(lines: &str) -> (String, String) {
        let dir = tempfile::tempdir().unwrap();
        for (name, text) in [
            ("secret", "sesame\n"),
            ("url", "http://localhost/sesame\n"),
            ("headers", "# the gateway\nAuthorization: Key sesame\n"),
            ("no-colon", "X-Team: a\nsesame\n"),
            ("own", "Content-Length: 1\n"),
        ] {
            std::fs::write(dir.path().join(name), text).unwrap();
        }
        let table = format!("[[webhook]]\nname = \"a\"\n{}", lines.replace("; ", "\n")).parse().unwrap();
        let (findings, warned) = (Findings::default(), Findings::default());
        let all = read_all(&Section::new("", &table, &findings), dir.path(), &warned);
        let problems = findings.into_vec().into_iter().map(|one| format!("{}: {}", one.key, one.reason));
        (format!("{all:?}"), problems.collect::<Vec<_>>().join("\n"))
    }

    #[test]
    fn debug_shows_no_secret() {
        let (shown, problems) = read_text(
            "url_file = 'url'; format = 'pagerduty'; routing_key_file = 'secret'; headers_file = 'headers'; \
             secret_file = 'secret'; proxy = 'http://ops:sesame@localhost:3128'",
        );
        assert_eq!(problems, "");
        assert!(shown.contains("3128") && !shown.contains("sesame") && !shown.contains("Basic"), "{shown}");
    }

    #[test]
    fn each_mistake_is_named_without_its_secret() {
        for (lines, expected) in [
            ("", "url: it is missing"),
            ("url = 'localhost/sesame'", "url: it is no http or https URL"),
            ("url = 'http://localhost:99999/sesame'", "url: it is no http or https URL"),
            ("url = 'http://ops:sesame@localhost/'", "url: it has a login"),
            ("url_file = 'url'; url = 'http://localhost'", "url_file: url is set too"),
            ("url_file = 'url'; username = 'ops'", "password_file: it is missing"),
            ("url_file = 'url'; password_file = 'secret'", "username: it is missing"),
            ("url_file = 'url'; token_file = 'secret'; headers_file = 'headers'", "has Authorization"),
            ("url_file = 'url'; headers_file = 'no-colon'", "line 2 of"),
            ("url_file = 'url'; headers_file = 'own'", "sets content-length"),
            ("url_file = 'url'; format = 'pagerduty'", "routing_key_file: it is missing"),
            ("url_file = 'url'; routing_key_file = 'secret'", "only PagerDuty"),
            (
                "url_file = 'url'; format = 'pagerduty'; routing_key_file = 'secret'; heartbeat = '1m'",
                "incident",
            ),
            ("url_file = 'url'; proxy = 'socks5://ops:sesame@localhost'", "proxy: it is no http or https"),
        ] {
            let (_, problems) = read_text(lines);
            assert!(problems.contains(expected) && !problems.contains("sesame"), "{lines}: {problems}");
        }
    }
}
