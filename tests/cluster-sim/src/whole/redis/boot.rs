//! The configuration of a starting server: the lines that `primacy redis-conf` prints.

use super::users::User;
use std::collections::BTreeMap;

/// The configuration in force.
#[derive(Clone, Debug, Default)]
pub(super) struct Conf {
    pub(super) settings: BTreeMap<String, String>,
    pub(super) users: BTreeMap<String, User>,
    pub(super) source: Option<(String, u16)>,
}

/// The defaults of Redis.
const DEFAULTS: [(&str, &str); 27] = [
    ("appendfsync", "everysec"),
    ("appendonly", "no"),
    ("client-output-buffer-limit", "normal 0 0 0 slave 268435456 67108864 60 pubsub 33554432 8388608 60"),
    ("databases", "16"),
    ("dynamic-hz", "yes"),
    ("hz", "10"),
    ("masterauth", ""),
    ("masteruser", ""),
    ("maxclients", "10000"),
    ("maxmemory-policy", "noeviction"),
    ("no-appendfsync-on-rewrite", "no"),
    ("notify-keyspace-events", ""),
    ("repl-backlog-size", "1048576"),
    ("repl-diskless-load", "disabled"),
    ("repl-diskless-sync", "yes"),
    ("save", "3600 1 300 100 60 10000"),
    ("stop-writes-on-bgsave-error", "yes"),
    ("timeout", "0"),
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
        let mut default_user = User::with(&["on", "nopass", "~*", "&*", "+@all"]);
        for line in text.lines().filter(|line| !line.starts_with('#')) {
            let words: Vec<&str> = line.split_whitespace().collect();
            match words.as_slice() {
                ["replicaof", host, port] => {
                    conf.source = port.parse().ok().map(|port| ((*host).to_owned(), port));
                }
                ["user", name, rules @ ..] => {
                    conf.users.insert((*name).to_owned(), User::with(rules));
                }
                ["requirepass", password] => default_user.apply(&format!(">{}", password.trim_matches('"'))),
                [name, value] => {
                    conf.settings.insert((*name).to_owned(), (*value).to_owned());
                }
                _ => {}
            }
        }
        conf.users.entry("default".to_owned()).or_insert(default_user);
        conf
    }

    pub(super) fn text(&self, name: &str) -> &str {
        self.settings.get(name).map_or("", String::as_str)
    }

    pub(super) fn number(&self, name: &str) -> u64 {
        self.text(name).parse().unwrap_or(0)
    }
}
