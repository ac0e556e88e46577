//! `[sentinel]`: who may ask the listener for clients of Sentinel.

use super::credentials::{self, Secret, read_certificate, read_password, read_username};
use super::node::NodeSection;
use super::section::{Findings, Section, ValueError, boolean, duration, plain_address, string, word};
use super::tls::{TlsMode, TlsSection};
use primacy_core::{Address, DEFAULT_USER};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use toml::Value;

/// Longer than an election with the timings of every profile.
const STALE_MAX: Duration = Duration::from_secs(3);

/// The checked section, with the defaults of a node that has only `node.sentinel`.
#[derive(Clone, Debug)]
pub struct SentinelSection {
    /// Where clients reach this listener.
    pub announce: Address,
    /// The user of `password`.
    pub username: String,
    /// What clients send by `AUTH`.
    pub password: Option<Secret>,
    /// Whether plain connections are refused.
    pub needs_tls: bool,
    /// TLS with a certificate of this port, in place of that of the node.
    pub own_tls: Option<Arc<rustls::ServerConfig>>,
    /// How long the node answers without contact to the leader.
    pub stale_max: Duration,
    /// What clients are given as the primary.
    pub primary: SentinelPrimary,
}

/// What clients of Sentinel are given as the primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SentinelPrimary {
    /// The Redis server.
    Server,
    /// A gate, if the group has one.
    Gate,
}

/// None if the node has no such listener.
pub(super) fn read(
    section: Section<'_>,
    node: Option<&NodeSection>,
    tls: Option<&TlsSection>,
    base: &Path,
    warned: &Findings,
) -> Option<SentinelSection> {
    // This key may wait for the day on which the port is opened.
    let is_given = section.names().any(|key| key != "primary");
    let primary = section.optional("primary", |v| {
        word(v, &[("server", SentinelPrimary::Server), ("gate", SentinelPrimary::Gate)])
    });
    let announce = section.optional("announce", announced);
    let (username, password) = (read_username(&section), read_password(&section, base, warned));
    let own_tls = read_own_tls(&section, base, warned);
    let is_required = own_tls.is_some() || tls.is_some_and(|tls| tls.mode == TlsMode::Require);
    let needs_tls = section.optional("tls", boolean).unwrap_or(is_required);
    let stale_max = section.optional("stale_max", |v| duration(v, "\"3s\"")).unwrap_or(STALE_MAX);
    if username.is_some() && !section.names().any(|key| key == "password_file") {
        section.wrong("username", ValueError::new("a user needs a password", "add password_file"));
    }
    if needs_tls && tls.is_none() && own_tls.is_none() {
        section.wrong(
            "tls",
            ValueError::new("this node has no certificate", "add the section [tls], or correct it"),
        );
    }
    if is_given && node.is_some_and(|node| node.sentinel.is_none()) {
        section.findings().add(
            "node.sentinel",
            "it is missing, and [sentinel] is given",
            "add sentinel = \"0.0.0.0:26379\"",
        );
    }
    section.finish();
    let (listen, advertise) = (node?.sentinel?, node?.advertise.parse::<Address>().ok()?);
    let host = if listen.ip().is_unspecified() { advertise.host } else { listen.ip().to_string() };
    let announce = announce.unwrap_or(Address { host, port: listen.port(), tls: false });
    Some(SentinelSection {
        announce,
        username: username.unwrap_or_else(|| DEFAULT_USER.to_owned()),
        password,
        needs_tls,
        own_tls,
        stale_max,
        primary: primary.unwrap_or(SentinelPrimary::Gate),
    })
}

fn read_own_tls(section: &Section<'_>, base: &Path, warned: &Findings) -> Option<Arc<rustls::ServerConfig>> {
    let given = |key: &str| section.names().any(|name| name == key);
    for (has, lacks) in [("cert_file", "key_file"), ("key_file", "cert_file")] {
        if given(has) && !given(lacks) {
            let remedy = format!("add {lacks}, or remove {has}");
            section.wrong(lacks, ValueError::new(format!("it is missing, and {has} is set"), remedy));
        }
    }
    let shown = read_certificate(section, ["cert_file", "key_file"], base, warned)?;
    let server = credentials::tls::server(&rustls::RootCertStore::empty(), &shown, false);
    server.map(Arc::new).map_err(|wrong| section.wrong("key_file", wrong)).ok()
}

/// Reads an address that clients are told.
pub(super) fn announced(value: &Value) -> Result<Address, ValueError> {
    plain_address(string(value, "an address", "\"redis.east.example:6379\"")?, "write HOST:PORT")
}
