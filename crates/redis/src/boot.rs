//! Whether a server accepts writes after a restart, according to its configuration on disk.
//!
//! The problem: a fence at run time does not survive a restart; the restarted server is what its file makes
//! of it. The idea: read that file as the server will, and check the settings that decide. This is possible
//! only for a file on this host, and only where the process is known to be that server's. Everything else is
//! reported as unproven.
//!
//! This module changes no file, and must not know what follows from its verdict.

use crate::info;
use crate::probe::{Claim, age_of, runs_here};
use primacy_core::Address;
use primacy_core::view::{BootFence, FENCED_MIN_REPLICAS, MemberRole};
use primacy_runtime::{Task, now, sleep, spawn, watch};
use std::cell::Cell;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// A larger file is not a redis.conf.
const FILE_BYTES_MAX: u64 = 1 << 20;
/// An operator may edit the file, and `CONFIG REWRITE` overwrites it with the settings in force.
const LOOK_EVERY: Duration = Duration::from_secs(30);

/// The verdict before the file was read.
pub(crate) fn unread() -> BootFence {
    BootFence::Unproven { why: "its configuration was not read yet".to_owned() }
}

/// The verdict on one process, renewed every [`LOOK_EVERY`].
pub(crate) struct BootWatch {
    verdict: watch::Receiver<BootFence>,
    _task: Task<()>,
}

impl BootWatch {
    /// Starts to read the configuration of the server at `address`. A file system that hangs delays nothing
    /// else.
    pub(crate) fn start(server: info::Server, address: Address) -> Self {
        let (tell, verdict) = watch::channel(unread());
        let started = now();
        let task = spawn(async move {
            let mut server = server;
            let uptime_s = server.uptime_s;
            loop {
                server.uptime_s = uptime_s + now().since(started).as_secs();
                tell.send(look(&server, &address).await);
                sleep(LOOK_EVERY).await;
            }
        });
        Self { verdict, _task: task }
    }

    /// The latest verdict.
    pub(crate) fn verdict(&self) -> BootFence {
        self.verdict.borrow().clone()
    }
}

/// Whether the server at `address` is fenced after a restart.
pub(crate) async fn look(server: &info::Server, address: &Address) -> BootFence {
    look_and_date(server, address).await.0
}

/// [`look`], and whether the server was started with the files as they are now.
pub(crate) async fn look_and_date(server: &info::Server, address: &Address) -> (BootFence, bool) {
    if server.config_file.is_empty() {
        let why = "it was started without a configuration file, so nothing fences it after a restart";
        return (open(why), false);
    }
    let claim = Claim {
        address: address.clone(),
        pid: server.pid,
        uptime_s: server.uptime_s,
        executable: server.executable.clone(),
    };
    let path = PathBuf::from(&server.config_file);
    let looked = primacy_runtime::blocking(move || {
        if !runs_here(&claim) {
            let why = format!("its configuration {} is on another host", path.display());
            return (BootFence::Unproven { why }, false);
        }
        let runs_for = age_of(claim.pid).unwrap_or(Duration::MAX);
        let older = Cell::new(true);
        let read_and_date = |path: &Path| {
            let age = std::fs::metadata(path).and_then(|about| about.modified()).map(|at| at.elapsed());
            older.set(older.get() && age.is_ok_and(|age| age.is_ok_and(|age| age >= runs_for)));
            read(path)
        };
        (of_file(&path, &read_and_date), older.get())
    });
    let failed = || BootFence::Unproven { why: "reading its configuration failed".to_owned() };
    looked.await.unwrap_or_else(|_| (failed(), false))
}

/// Whether a command changed a setting since the server started. `commands` is its `INFO commandstats`.
pub(crate) fn was_reconfigured(commands: &str) -> bool {
    succeeded(commands, "config|set")
}

/// The verdict on a server that started with the lines of `redis_conf`, but is not fenced as they say although
/// no command changed it: an option of its command line overrides the files.
pub(crate) fn overridden(role: &MemberRole, min_replicas: u64, commands: &str) -> Option<BootFence> {
    let done = |name: &str| succeeded(commands, name);
    // Servers before 7.0 do not count subcommands, so a reset of the counts would go unnoticed.
    if ["replicaof", "slaveof", "config|resetstat"].into_iter().any(done) || !done("config|get") {
        return None;
    }
    let (does, option) = match role {
        MemberRole::Primary { .. } => ("as a primary".to_owned(), "--replicaof no one"),
        MemberRole::Replica { host, port, .. } if !is_nowhere(host, &port.to_string()) => {
            (format!("as a replica of {host}:{port}"), "--replicaof")
        }
        MemberRole::Replica { .. } if min_replicas < FENCED_MIN_REPLICAS && !was_reconfigured(commands) => {
            (format!("with min-replicas-to-write {min_replicas}"), "--min-replicas-to-write")
        }
        MemberRole::Replica { .. } | MemberRole::Endpoint | MemberRole::Cluster(_) => return None,
    };
    Some(open(format!(
        "it started {does} although its configuration has the lines of `primacy redis-conf`: an option of its command \
         line, such as {option}, or a later line overrides them; remove that and restart the server"
    )))
}

/// Failed calls do not count: an inspection makes some.
fn succeeded(commands: &str, name: &str) -> bool {
    let stat =
        info::fields(commands).find_map(|(n, v)| (n.strip_prefix("cmdstat_") == Some(name)).then_some(v));
    let count = |what: &str| stat?.split(',').find_map(|part| part.strip_prefix(what)?.parse::<u64>().ok());
    count("calls=").unwrap_or(0) > count("failed_calls=").unwrap_or(0)
}

fn open(why: impl Into<String>) -> BootFence {
    BootFence::Open { why: why.into() }
}

fn read(path: &Path) -> Result<String, String> {
    let cannot = |e: std::io::Error| format!("{} cannot be read: {e}", path.display());
    let about = std::fs::metadata(path).map_err(cannot)?;
    if !about.is_file() || about.len() > FILE_BYTES_MAX {
        return Err(format!("{} is no configuration file", path.display()));
    }
    std::fs::read(path).map(|bytes| String::from_utf8_lossy(&bytes).into_owned()).map_err(cannot)
}

/// The settings that decide. The last line that gives a setting is in force.
#[derive(Default)]
struct Settings {
    source: Option<(String, String)>,
    min_replicas: Option<String>,
    max_lag: Option<String>,
    read_only: Option<String>,
}

fn of_file(path: &Path, read: &dyn Fn(&Path) -> Result<String, String>) -> BootFence {
    let mut settings = Settings::default();
    match settings.take_file(path, read, true) {
        Ok(()) => settings.verdict(path),
        Err(why) => BootFence::Unproven { why },
    }
}

impl Settings {
    /// Reads the lines of a file in order. The lines of an included file count at the place of the `include`.
    fn take_file(
        &mut self,
        path: &Path,
        read: &dyn Fn(&Path) -> Result<String, String>,
        follow: bool,
    ) -> Result<(), String> {
        for line in read(path)?.lines() {
            let words = words(line);
            match words.split_first() {
                Some((directive, [included])) if directive.eq_ignore_ascii_case("include") => {
                    let included = included_by(path, included, follow)?;
                    self.take_file(&included, read, false)?;
                }
                Some((directive, values)) => self.take(&directive.to_lowercase(), values),
                None => {}
            }
        }
        Ok(())
    }

    fn take(&mut self, directive: &str, values: &[String]) {
        let value = || values.first().cloned();
        match directive {
            "replicaof" | "slaveof" => {
                let source = values.first().zip(values.get(1)).map(|(h, p)| (h.clone(), p.clone()));
                self.source = source.filter(|(host, port)| {
                    !(host.eq_ignore_ascii_case("no") && port.eq_ignore_ascii_case("one"))
                });
            }
            "min-replicas-to-write" | "min-slaves-to-write" => self.min_replicas = value(),
            "min-replicas-max-lag" | "min-slaves-max-lag" => self.max_lag = value(),
            "replica-read-only" | "slave-read-only" => self.read_only = value(),
            _ => {}
        }
    }

    fn verdict(&self, path: &Path) -> BootFence {
        let file = path.display();
        match &self.source {
            None => {
                return open(format!(
                    "{file} has no replicaof in force: it starts as a primary, and an empty one wipes its replicas"
                ));
            }
            Some((host, port)) if !is_nowhere(host, port) => {
                return open(format!("{file} has replicaof {host} {port}: it then follows that server"));
            }
            Some(_) => {}
        }
        let shut = self.min_replicas.as_ref().and_then(|n| n.parse::<u64>().ok());
        if shut.is_none_or(|n| n < FENCED_MIN_REPLICAS) {
            let given = self.min_replicas.as_deref().unwrap_or("none");
            return open(format!(
                "{file} has {given} for min-replicas-to-write, where {FENCED_MIN_REPLICAS} keeps it fenced"
            ));
        }
        if self.max_lag.as_deref() == Some("0") {
            return open(format!(
                "{file} has min-replicas-max-lag 0, which switches min-replicas-to-write off"
            ));
        }
        if self.read_only.as_ref().is_some_and(|value| value.eq_ignore_ascii_case("no")) {
            return open(format!("{file} has replica-read-only no: it accepts writes as a replica"));
        }
        BootFence::Fenced
    }
}

/// The address in the lines of `redis_conf`, where no server listens.
fn is_nowhere(host: &str, port: &str) -> bool {
    matches!(host, "127.0.0.1" | "::1" | "localhost") && port == "1"
}

fn included_by(path: &Path, included: &str, follow: bool) -> Result<PathBuf, String> {
    let file = path.display();
    if !follow {
        return Err(format!("{file} is included and includes {included}, which is not followed"));
    }
    if !Path::new(included).is_absolute() {
        return Err(format!("{file} includes {included}, which is relative to where the server was started"));
    }
    if included.contains(['*', '?', '[']) {
        return Err(format!("{file} includes {included}, which is a pattern"));
    }
    Ok(PathBuf::from(included))
}

/// The words of a line, without quotes; none for a comment.
fn words(line: &str) -> Vec<String> {
    let line = line.trim();
    if line.starts_with('#') {
        return vec![];
    }
    let mut words = Vec::new();
    let mut rest = line;
    while let Some(first) = rest.chars().next() {
        let end = |from: usize, at: fn(char) -> bool| rest[from..].find(at).map_or(rest.len(), |n| from + n);
        let (word, next) = match first {
            '"' => (1, end(1, |c| c == '"')),
            '\'' => (1, end(1, |c| c == '\'')),
            _ => (0, end(0, char::is_whitespace)),
        };
        words.push(rest[word..next].to_owned());
        rest = rest[next..].trim_start_matches(|c: char| word == 1 && (c == '"' || c == '\'')).trim_start();
    }
    words
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    const FENCED: &str = "replicaof 127.0.0.1 1\nmin-replicas-to-write 1000000\n";

    fn verdict(files: &[(&str, &str)]) -> BootFence {
        let files: BTreeMap<PathBuf, String> =
            files.iter().map(|(path, text)| (PathBuf::from(path), (*text).to_owned())).collect();
        let read = move |path: &Path| {
            files.get(path).cloned().ok_or_else(|| format!("{} cannot be read: gone", path.display()))
        };
        of_file(Path::new("/etc/redis.conf"), &read)
    }

    fn alone(text: &str) -> String {
        match verdict(&[("/etc/redis.conf", text)]) {
            BootFence::Fenced => "fenced".to_owned(),
            BootFence::Open { why } => format!("open: {why}"),
            BootFence::Unproven { why } => format!("unproven: {why}"),
        }
    }

    proptest! {
        #[test]
        fn any_file_has_a_verdict(
            before in prop_oneof![
                ".{0,200}",
                "((include|replicaof|min-replicas-to-write|user) ?[\"' a-z0-9/.]{0,20}\n){0,12}",
            ],
        ) {
            // The last lines are in force, whatever comes before them. An included file may not exist.
            let found = alone(&format!("{before}\n{FENCED}min-replicas-max-lag 1\nreplica-read-only yes"));
            prop_assert!(found == "fenced" || found.starts_with("unproven"), "{found}");
        }
    }

    #[test]
    fn the_lines_of_redis_conf_fence_a_restarted_server() {
        assert_eq!(alone(FENCED), "fenced");
        assert_eq!(alone("SlaveOf \"127.0.0.1\" '1'\n  min-slaves-to-write 1000000"), "fenced");
        assert_eq!(alone(&format!("replicaof 10.0.0.1 6379\nmin-replicas-to-write 1\n{FENCED}")), "fenced");
    }

    #[test]
    fn each_setting_that_lifts_the_fence_is_named() {
        for (text, why) in [
            ("port 6379\n# replicaof 127.0.0.1 1\nmin-replicas-to-write 1000000", "no replicaof in force"),
            (
                "replicaof 127.0.0.1 1\nmin-replicas-to-write 1000000\nreplicaof no one",
                "no replicaof in force",
            ),
            (
                "replicaof 10.0.0.2 6379\nmin-replicas-to-write 1000000",
                "replicaof 10.0.0.2 6379: it then follows",
            ),
            ("replicaof 127.0.0.1 1", "none for min-replicas-to-write"),
            (&format!("{FENCED}min-replicas-to-write 1"), "1 for min-replicas-to-write"),
            (&format!("{FENCED}min-replicas-max-lag 0"), "min-replicas-max-lag 0"),
            (&format!("{FENCED}replica-read-only no"), "replica-read-only no"),
        ] {
            let found = alone(text);
            assert!(
                found.starts_with("open: /etc/redis.conf has ") && found.contains(why),
                "{text}: {found}"
            );
        }
    }

    #[test]
    fn included_lines_count_where_they_are_included() {
        let opened = "min-replicas-to-write 0\n";
        let with = |main: &str, included: &str| {
            verdict(&[("/etc/redis.conf", main), ("/etc/primacy.conf", included)])
        };
        let include = "include /etc/primacy.conf\n";
        assert_eq!(with(include, FENCED), BootFence::Fenced);
        assert_eq!(with(&format!("{opened}{include}"), FENCED), BootFence::Fenced);
        let after = with(&format!("{include}{opened}"), FENCED);
        assert!(matches!(after, BootFence::Open { .. }), "{after:?}");
    }

    #[test]
    fn a_role_that_no_command_set_comes_from_the_command_line() {
        let primary = MemberRole::Primary { replicas: vec![] };
        let overridden = |role: &MemberRole, commands: &str| overridden(role, FENCED_MIN_REPLICAS, commands);
        let ours =
            "cmdstat_config|get:calls=9,failed_calls=0\r\ncmdstat_replicaof:calls=2,failed_calls=2\r\n";
        let Some(BootFence::Open { why }) = overridden(&primary, ours) else { panic!("not noticed") };
        assert!(why.contains("it started as a primary") && why.contains("--replicaof no one"), "{why}");
        for ordered in ["replicaof:calls=3,failed_calls=2", "slaveof:calls=1", "config|resetstat:calls=1"] {
            assert_eq!(overridden(&primary, &format!("cmdstat_{ordered}\r\n{ours}")), None, "{ordered}");
        }
        assert_eq!(overridden(&primary, "cmdstat_config:calls=9"), None, "before 7.0 nothing is certain");
        let replica = |port| {
            let host = "127.0.0.1".to_owned();
            MemberRole::Replica { host, port, link_up: false, read_offset_bytes: 0, read_only: true }
        };
        assert_eq!(overridden(&replica(1), ours), None);
        assert!(overridden(&replica(6379), ours).is_some());
    }

    #[test]
    fn an_include_that_cannot_be_read_is_unproven() {
        for (main, why) in [
            ("include /etc/none.conf", "/etc/none.conf cannot be read"),
            ("include conf.d/a.conf", "relative"),
            ("include /etc/conf.d/*.conf", "pattern"),
            ("include /etc/deep.conf", "not followed"),
        ] {
            let files = [("/etc/redis.conf", main), ("/etc/deep.conf", "include /etc/deeper.conf")];
            let found = verdict(&files);
            let BootFence::Unproven { why: found } = found else { panic!("{main}: {found:?}") };
            assert!(found.contains(why), "{main}: {found}");
        }
    }

    #[test]
    fn words_are_split_as_redis_splits_them() {
        assert_eq!(words("  user \"a b\" 'c'  d "), ["user", "a b", "c", "d"]);
        assert!(words("# user a").is_empty() && words("").is_empty());
    }
}
