//! `[redis.default]` and `[redis.NAME]`: credentials, which must not be replicated. The files are read when
//! the configuration is loaded, so that an error is found before the node starts. Their content is never
//! printed.

pub(super) mod tls;

use super::section::{Findings, Section, ValueError, string};
use super::text;
use super::{Problems, TlsFiles};
use primacy_core::{GroupName, GroupPattern};
use primacy_redis::Passwords;
use std::collections::BTreeMap;
use std::fmt;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use toml::Value;

/// A text that does not appear in logs, errors or debug output.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(String);

impl Secret {
    /// Wraps `text`.
    pub fn new(text: impl Into<String>) -> Secret {
        Secret(text.into())
    }

    /// Reads a password from a file that contains nothing else.
    ///
    /// # Errors
    /// If the file cannot be read, or has no text or more than one line.
    pub fn load(file: &Path) -> Result<Secret, Problems> {
        text::read_line(file).map(Secret).map_err(|wrong| wrong.of("password"))
    }

    /// The text itself, only for sending it to a server.
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

/// How this node logs in to the members of a group.
#[derive(Clone, Debug, Default)]
pub struct Credentials {
    /// The ACL user; `None` is Redis' user `default`.
    pub username: Option<String>,
    /// The password of the ACL user.
    pub password: Option<Secret>,
    /// Used when a server refuses the first one: during a change of the password, each server accepts one or
    /// both.
    pub second_password: Option<Secret>,
    /// The passwords that the files have named before, if `[passwords]` is set.
    pub former_passwords: Vec<Secret>,
    /// Settings for `rediss://` addresses.
    pub tls: Option<Tls>,
}

impl Credentials {
    /// All passwords, in the order in which they are tried.
    pub fn passwords(&self) -> Option<Passwords> {
        let second = self.second_password.as_ref().map(|secret| secret.expose().to_owned());
        let former = self.former_passwords.iter().map(|secret| secret.expose().to_owned()).collect();
        self.password.as_ref().map(|secret| Passwords::from(secret.expose()).or(second).formerly(former))
    }
}

/// TLS between this node and the members of a group, in both directions.
#[derive(Clone, Debug)]
pub struct Tls {
    /// The certificates that this node trusts, and the one that it presents to servers.
    pub client: Arc<rustls::ClientConfig>,
    /// For replicas that read the tail of a lost primary from this node. Presents the same certificate, if
    /// there is one.
    pub server: Option<Arc<rustls::ServerConfig>>,
    /// The files that both come from.
    pub files: TlsFiles,
}

/// The remedy for a missing `cert_file`.
pub const NAME_CERTIFICATE: &str =
    "name one that the servers trust, such as that of the Redis server beside this node, and its key_file";

/// A setting for the members of each group.
#[derive(Clone, Debug, Default)]
pub struct ByGroup<T> {
    /// The setting for groups without a section of their own.
    pub default: T,
    /// For single groups. Such a section takes nothing from the default.
    pub groups: BTreeMap<GroupName, T>,
    /// For the other groups that match, such as the shards of a Redis Cluster. The longest pattern counts.
    pub patterns: Vec<(GroupPattern, T)>,
}

impl<T> ByGroup<T> {
    /// The setting of a group.
    pub fn of(&self, group: &GroupName) -> &T {
        self.section_of(group).1
    }

    /// The setting of a group, with the name of its section.
    pub fn section_of(&self, group: &GroupName) -> (&str, &T) {
        let own = self.groups.get_key_value(group).map(|(name, setting)| (name.as_str(), setting));
        let matching = self.patterns.iter().filter(|(pattern, _)| pattern.matches(group));
        let matching = matching.map(|(pattern, setting)| (pattern.as_str(), setting));
        own.or_else(|| matching.max_by_key(|(name, _)| name.len())).unwrap_or(("default", &self.default))
    }

    /// Fails if `section` is neither a name nor a pattern.
    pub(super) fn insert(&mut self, section: &str, setting: T) -> Result<(), ValueError> {
        match (GroupName::new(section), section.parse()) {
            _ if section == "default" => self.default = setting,
            (Ok(group), _) => drop(self.groups.insert(group, setting)),
            (Err(_), Ok(pattern)) => self.patterns.push((pattern, setting)),
            (Err(e), Err(_)) => return Err(ValueError::new(e.reason, "name the section like the group")),
        }
        Ok(())
    }
}

/// The credentials by group.
pub type RedisAccess = ByGroup<Credentials>;

pub(super) fn read(section: &Section<'_>, base: &Path, warned: &Findings) -> RedisAccess {
    read_by_group(section, |child| read_one(child, base, warned))
}

/// Reads the section `default` and the sections named after groups.
pub(super) fn read_by_group<T: Default>(
    section: &Section<'_>,
    read_one: impl Fn(Section<'_>) -> T,
) -> ByGroup<T> {
    let mut access = ByGroup::default();
    for name in section.names() {
        let Some(child) = section.child(name) else { continue };
        if let Err(wrong) = access.insert(name, read_one(child)) {
            section.wrong(name, wrong);
        }
    }
    access
}

pub(super) fn read_username(section: &Section<'_>) -> Option<String> {
    section.optional("username", username)
}

pub(super) fn username(v: &Value) -> Result<String, ValueError> {
    let text = string(v, "a user's name", "\"primacy\"")?;
    let plain = !text.is_empty() && !text.contains(char::is_whitespace);
    plain
        .then(|| text.to_owned())
        .ok_or_else(|| ValueError::new(format!("{text:?} is not a user's name"), "write it without blanks"))
}

pub(super) fn read_password(section: &Section<'_>, base: &Path, warned: &Findings) -> Option<Secret> {
    section.optional("password_file", |v| password(section, v, base, warned))
}

fn password(section: &Section<'_>, v: &Value, base: &Path, warned: &Findings) -> Result<Secret, ValueError> {
    let file = file_of(v, base)?;
    let line = text::read_line(&file)?;
    warn_if_open(section, "password_file", &file, warned);
    Ok(Secret(line))
}

/// Reads one file, or a list of two. The second password is used when a server refuses the first.
fn read_passwords(section: &Section<'_>, base: &Path, warned: &Findings) -> [Option<Secret>; 2] {
    let read = |v: &Value| password(section, v, base, warned);
    let both = section.optional("password_file", |v| match v.as_array().map(Vec::as_slice) {
        None => Ok([Some(read(v)?), None]),
        Some([one]) => Ok([Some(read(one)?), None]),
        Some([first, second]) => Ok([Some(read(first)?), Some(read(second)?)]),
        Some(files) => {
            let reason = format!("it names {} files", files.len());
            Err(ValueError::new(
                reason,
                "name one, or while the password is changed the new one and the old one",
            ))
        }
    });
    both.unwrap_or_default()
}

fn read_one(section: Section<'_>, base: &Path, warned: &Findings) -> Credentials {
    let username = read_username(&section);
    let [password, second_password] = read_passwords(&section, base, warned);
    let given = |key: &str| section.names().any(|name| name == key);
    if given("username") && !given("password_file") {
        section.wrong(
            "password_file",
            ValueError::new("it is missing, and username is set", "name the file with the user's password"),
        );
    }
    if given("ca_file") && !given("cert_file") && !given("key_file") {
        let reason = "it is missing, so standbys cannot read a lost primary's tail here over TLS";
        warned.add(section.key("cert_file"), reason, NAME_CERTIFICATE);
    }
    let tls = read_tls(&section, base, password.is_some(), warned);
    section.finish();
    Credentials { username, password, second_password, former_passwords: vec![], tls }
}

/// Reads `ca_file`, `cert_file` and `key_file` for connections to Redis servers.
pub(super) fn read_tls(
    section: &Section<'_>,
    base: &Path,
    has_password: bool,
    warned: &Findings,
) -> Option<Tls> {
    let ca =
        section.optional("ca_file", |v| text::read_pem(&file_of(v, base)?).and_then(|pem| tls::roots(&pem)));
    let shown = read_certificate(section, ["cert_file", "key_file"], base, warned);
    let file = |key| section.optional(key, |v| file_of(v, base));
    let own = shown.as_ref().and_then(|_| file("cert_file").zip(file("key_file")));
    let given = |key: &str| section.names().any(|name| name == key);
    let pairs = [("cert_file", "key_file"), ("key_file", "cert_file"), ("cert_file", "ca_file")];
    for (has, lacks) in pairs.into_iter().filter(|(has, lacks)| given(has) && !given(lacks)) {
        section.wrong(
            lacks,
            ValueError::new(format!("it is missing, and {has} is set"), "name the file, or remove both keys"),
        );
    }
    ca.and_then(|roots| {
        // Without a password, only its certificate identifies a replica.
        let server = shown.as_ref().map(|shown| tls::server(&roots, shown, !has_password)).transpose();
        let both = server.and_then(|server| Ok((server, tls::client(roots, shown)?)));
        let both = both.map_err(|wrong| section.wrong("key_file", wrong)).ok();
        let files = TlsFiles { ca: file("ca_file")?, own, crl: None };
        both.map(|(server, client)| Tls { client: Arc::new(client), server: server.map(Arc::new), files })
    })
}

/// Reads a certificate and its key from the files that these two keys name.
pub(super) fn read_certificate(
    section: &Section<'_>,
    [chain, key]: [&'static str; 2],
    base: &Path,
    warned: &Findings,
) -> Option<tls::CertificateAndKey> {
    let chain = section.optional(chain, |v| tls::chain(&text::read_pem(&file_of(v, base)?)?));
    chain.zip(section.optional(key, |v| {
        let file = file_of(v, base)?;
        let private = tls::key(&text::read_pem(&file)?)?;
        warn_if_open(section, key, &file, warned);
        Ok(private)
    }))
}

pub(super) fn file_of(value: &Value, base: &Path) -> Result<PathBuf, ValueError> {
    string(value, "a path", "\"/etc/primacy/redis.password\"").map(|text| base.join(text))
}

pub(super) fn warn_if_open(section: &Section<'_>, key: &str, file: &Path, warned: &Findings) {
    let mode = std::fs::metadata(file).map_or(0, |m| m.permissions().mode());
    if mode & 0o004 != 0 {
        let reason = format!("every user of this host can read {}", file.display());
        warned.add(section.key(key), reason, format!("chmod 600 {}", file.display()));
    }
}
