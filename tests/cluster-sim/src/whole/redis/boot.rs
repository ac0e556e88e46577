//! The state of a starting server: the lines that `primacy redis-conf` prints, and the data on its disk.

use bytes::Bytes;
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::fmt::Write;

/// The keys and their values.
pub(crate) type Data = BTreeMap<Bytes, Bytes>;

/// A user of the server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct User {
    pub(super) on: bool,
    /// The hash of the password. None for a user without a password.
    hash: Option<String>,
}

impl User {
    pub(super) fn admits(&self, password: &[u8]) -> bool {
        self.on && self.hash.as_ref().is_none_or(|hash| *hash == hashed(password))
    }
}

fn hashed(password: &[u8]) -> String {
    Sha256::digest(password).iter().fold(String::with_capacity(64), |mut text, byte| {
        // Writing to a string cannot fail.
        let _ = write!(text, "{byte:02x}");
        text
    })
}

/// The configuration in force.
#[derive(Clone, Debug, Default)]
pub(super) struct Conf {
    pub(super) settings: BTreeMap<String, String>,
    pub(super) users: BTreeMap<String, User>,
    pub(super) source: Option<(String, u16)>,
}

/// The defaults of Redis.
const DEFAULTS: [(&str, &str); 9] = [
    ("cluster-enabled", "no"),
    ("maxmemory", "0"),
    ("requirepass", ""),
    ("min-replicas-to-write", "0"),
    ("min-replicas-max-lag", "10"),
    ("repl-timeout", "60"),
    ("repl-ping-replica-period", "10"),
    ("repl-backlog-ttl", "3600"),
    ("replica-read-only", "yes"),
];

impl Conf {
    /// Reads a `redis.conf`.
    pub(super) fn read(text: &str) -> Conf {
        let mut conf = Conf::default();
        conf.settings.extend(DEFAULTS.map(|(name, value)| (name.to_owned(), value.to_owned())));
        for line in text.lines().filter(|line| !line.starts_with('#')) {
            let words: Vec<&str> = line.split_whitespace().collect();
            match words.as_slice() {
                ["replicaof", host, port] => {
                    conf.source = port.parse().ok().map(|port| ((*host).to_owned(), port));
                }
                ["user", name, rules @ ..] => {
                    let hash = rules.iter().find_map(|rule| rule.strip_prefix('#')).map(str::to_owned);
                    conf.users.insert((*name).to_owned(), User { on: rules.contains(&"on"), hash });
                }
                [name, value] => {
                    conf.settings.insert((*name).to_owned(), (*value).to_owned());
                }
                _ => {}
            }
        }
        conf
    }

    pub(super) fn text(&self, name: &str) -> &str {
        self.settings.get(name).map_or("", String::as_str)
    }

    pub(super) fn number(&self, name: &str) -> u64 {
        self.text(name).parse().unwrap_or(0)
    }
}

/// The data of a server on its disk.
#[derive(Clone, Debug, Default)]
pub(crate) struct DiskData {
    pub(crate) data: Data,
    /// The replication id and the offset of the data. A dump contains them, an append-only file does not.
    pub(crate) place: Option<(String, u64)>,
}
