//! Whether a server would start, be fenced and accept the present passwords, according to its configuration on
//! disk.
//!
//! The problem: a fence at run time does not survive a restart; the restarted server is what its file makes
//! of it. The idea: read that file as the server will, and check the settings that decide. This is possible
//! only for a file on this host, and only where the process is known to be that server's. Everything else is
//! reported as unproven.
//!
//! This module changes no file, and must not know what follows from its verdict.

pub(crate) mod faults;
pub(crate) mod files;
pub(crate) mod users;

use crate::Link;
use crate::link::cluster::{Topology, bus};
use crate::link::users::{User, hash};
use crate::link::{info, reply};
use crate::probe::{Claim, age_of, cgroup, is_here, locate};
use faults::{Logins, is_nowhere};
use files::Files;
use parking_lot::Mutex;
use primacy_core::Moment;
use primacy_core::servers::tuning::MIB;
use primacy_core::view::{
    BootFence, FENCED_MIN_REPLICAS, LocalFacts, LogAtStart, MemberRole, MemberStatus, UnsavedUsers,
};
use primacy_core::{Address, DEFAULT_USER, GroupName};
use primacy_runtime::{Task, now, sleep_until, spawn, watch};
use redis::{Pipeline, Value};
use std::cell::Cell;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;

/// An operator may edit the file, and `CONFIG REWRITE` overwrites it with the settings in force.
const LOOK_EVERY: Duration = Duration::from_secs(30);
/// How often the files are read while they lack a change of a user, which a unit of systemd may be about to save.
const UNSAVED_EVERY: Duration = Duration::from_secs(3);
/// How long the verdict waits for an answer of the running server.
const ASK_WITHIN: Duration = Duration::from_secs(1);

/// The verdict before the file was read.
pub(crate) fn unread() -> BootFence {
    BootFence::Unproven { why: "its configuration was not read yet".to_owned() }
}

/// The verdict on one process, renewed every [`LOOK_EVERY`].
pub(crate) struct BootWatch {
    verdict: watch::Receiver<(BootFence, LocalFacts)>,
    bus_unreachable: watch::Receiver<bool>,
    /// Has the files and the disk read at once, which was last asked for at `looked_at`.
    has_trouble: Arc<Notify>,
    looked_at: Mutex<Moment>,
    _task: Task<()>,
}

impl BootWatch {
    /// Starts to read the configuration of the server behind `link`. A file system that hangs delays nothing
    /// else. Later readings are spread over the period: all at once they would take a thread each, and delay probes.
    pub(crate) fn start(server: info::Server, group: GroupName, link: Arc<Link>) -> Self {
        let (tell, verdict) = watch::channel((unread(), LocalFacts::default()));
        let (tell_bus, bus_unreachable) = watch::channel(false);
        let (started, has_trouble) = (now(), Arc::new(Notify::new()));
        let trouble = has_trouble.clone();
        let task = spawn(async move {
            let (mut server, mut pid) = (server, None);
            let uptime_s = server.uptime_s;
            let mut users = link.application_users.subscribe();
            loop {
                server.uptime_s = uptime_s + now().since(started).as_secs();
                drop(users.borrow_and_update());
                let (verdict, local) = look(&server, &link, &mut pid).await;
                let is_readable = !matches!(verdict, BootFence::Unproven { .. });
                let is_amiss = local.unsaved_users.is_some() || local.disk_free_bytes == Some(0);
                let pause = if is_amiss { UNSAVED_EVERY } else { LOOK_EVERY };
                tell.send((verdict, local));
                tell_bus.send(server.is_in_cluster() && is_bus_unreachable(&link).await);
                tokio::select! {
                    biased;
                    Ok(()) = users.changed(), if is_readable => {}
                    () = trouble.notified() => {}
                    () = sleep_until(link.ticks.next(&group, now(), pause)) => {}
                }
            }
        });
        Self { verdict, bus_unreachable, has_trouble, looked_at: Mutex::new(started), _task: task }
    }

    /// Adds the latest verdict.
    pub(crate) fn complete(&self, status: &mut MemberStatus) {
        // A full disk may be why a copy fails, or a write.
        let is_troubled = status.condition.syncing || status.condition.obstacle.is_some();
        let mut looked_at = self.looked_at.lock();
        if is_troubled && now().since(*looked_at) >= UNSAVED_EVERY {
            *looked_at = now();
            self.has_trouble.notify_one();
        }
        (status.boot, status.condition.local) = self.verdict.borrow().clone();
        status.condition.bus_unreachable = *self.bus_unreachable.borrow();
    }
}

/// Whether the cluster bus fails twice, each time right after the server has answered a command.
async fn is_bus_unreachable(link: &Link) -> bool {
    for _ in 0..2 {
        let nodes = ask(link, redis::pipe().cmd("CLUSTER").arg("NODES")).await;
        let Some(topology) = nodes.first().and_then(reply::text).and_then(Topology::parse) else {
            return false;
        };
        if bus::send(link.address(), topology.myself.bus_port, &link.access(), &[], 3 * ASK_WITHIN)
            .await
            .is_ok()
        {
            return false;
        }
    }
    true
}

/// The free space for the data of a server, in whole MiB.
async fn disk_free_bytes(link: &Link, dir: Option<&Value>) -> Option<u64> {
    let (host, dir) = (link.address().host.clone(), dir.and_then(reply::setting).map(PathBuf::from));
    let free = primacy_runtime::blocking(move || primacy_runtime::free_disk_bytes(&host, dir.as_deref()));
    free.await.ok()?.map(|bytes| bytes - bytes % MIB)
}

/// The verdict on the files of a member, which must also have the passwords that work now. `pid` keeps the id of its
/// process from the look that has found it: the id holds for as long as that process answers.
async fn look(server: &info::Server, link: &Link, pid: &mut Option<u32>) -> (BootFence, LocalFacts) {
    let (claim, path, known) = (claim_of(server, link.address()), PathBuf::from(&server.config_file), *pid);
    let read = primacy_runtime::blocking(move || {
        let pid = known.or_else(|| locate(&claim));
        let container_bytes = pid.and_then(|pid| cgroup::memory_limit(Path::new("/proc"), pid));
        (pid, container_bytes, read_files(&claim, pid, &path, &files::read))
    });
    let (found, container_bytes, files) = read.await.unwrap_or_else(|_| (known, None, Err(unreadable())));
    *pid = found;
    let mut questions = redis::pipe();
    // A server in a container has another id there, and other paths than this node.
    if found == Some(server.pid) {
        questions.cmd("CONFIG").arg(&["GET", "dir"]).cmd("CONFIG").arg(&["GET", "appendonly"]);
        questions.cmd("ACL").arg(&["GETUSER", DEFAULT_USER]);
    }
    let answers = ask(link, &questions).await;
    let [dir, in_force, default] = [0, 1, 2].map(|at| answers.get(at));
    let disk_free_bytes = disk_free_bytes(link, dir).await;
    let mut local = LocalFacts { container_bytes, disk_free_bytes, ..LocalFacts::default() };
    let files = match files {
        Ok(files) => files,
        Err(verdict) => return (verdict, local),
    };
    let access = link.access();
    let hashes = access.password.iter().flat_map(|passwords| passwords.all().map(hash)).collect();
    let running = link.application_users.borrow().clone().filter(|(run_id, _)| *run_id == server.run_id);
    let unsaved = running.map_or_default(|(_, users)| users.unsaved_in(&files, access.own_user()));
    local.unsaved_users = UnsavedUsers::new(unsaved, &server.config_file);
    let logins = Logins {
        control: access.own_user().map(|name| (name.to_owned(), hashes)),
        default: default.and_then(User::from_reply),
    };
    local.log_at_start = match (in_force.and_then(reply::setting), files.has_log()) {
        (Some("no"), true) => Some(LogAtStart::SwitchedOn),
        (Some("yes"), false) => Some(LogAtStart::SwitchedOff),
        _ => None,
    };
    (faults::verdict(&files, &logins), local)
}

/// Empty if the server does not answer in time.
async fn ask(link: &Link, questions: &Pipeline) -> Vec<Value> {
    let Some(session) = link.live() else { return Vec::new() };
    session.ask_until(questions, now().after(ASK_WITHIN)).await.unwrap_or_default()
}

fn claim_of(server: &info::Server, address: &Address) -> Claim {
    Claim {
        address: address.clone(),
        pid: server.pid,
        uptime_s: server.uptime_s,
        executable: server.executable.clone(),
    }
}

/// The verdict on the files of the server at `address`, and whether it was started with them as they are now.
pub(crate) async fn look_and_date(server: &info::Server, address: &Address) -> (BootFence, bool) {
    match load(server, address).await {
        Ok((files, older)) => (faults::verdict(&files, &Logins::default()), older),
        Err(verdict) => (verdict, false),
    }
}

/// The files of the server at `address`, and whether all are older than its process.
///
/// # Errors
/// The verdict, if it has no file or its files cannot be read here.
pub(crate) async fn load(server: &info::Server, address: &Address) -> Result<(Files, bool), BootFence> {
    let (claim, path) = (claim_of(server, address), PathBuf::from(&server.config_file));
    let read = primacy_runtime::blocking(move || {
        let (runs_for, older) = (age_of(claim.pid).unwrap_or(Duration::MAX), Cell::new(true));
        let read_and_date = |path: &Path| {
            let age = std::fs::metadata(path).and_then(|about| about.modified()).map(|at| at.elapsed());
            older.set(older.get() && age.is_ok_and(|age| age.is_ok_and(|age| age >= runs_for)));
            files::read(path)
        };
        read_files(&claim, locate(&claim), &path, &read_and_date).map(|files| (files, older.get()))
    });
    read.await.unwrap_or_else(|_| Err(unreadable()))
}

fn unreadable() -> BootFence {
    BootFence::Unproven { why: "reading its configuration failed".to_owned() }
}

/// `pid` is the id that the process has for this node.
fn read_files(
    claim: &Claim,
    pid: Option<u32>,
    path: &Path,
    read: &dyn Fn(&Path) -> std::io::Result<String>,
) -> Result<Files, BootFence> {
    if path.as_os_str().is_empty() {
        return Err(open(
            "it was started without a configuration file, so nothing fences it after a restart",
        ));
    }
    if pid != Some(claim.pid) {
        let place = if is_here(&claim.address) {
            "in another container: the server does not run in the PID namespace of the node"
        } else {
            "on another host, or in another container"
        };
        return Err(BootFence::Unproven { why: format!("its configuration {} is {place}", path.display()) });
    }
    Files::load(path, read).map_err(|why| BootFence::Unproven { why })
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

/// The answer to one command; none if the connection ends.
pub(crate) async fn ask_once(session: &crate::link::Session, words: &[&str]) -> Option<Value> {
    let (command, arguments) = words.split_first()?;
    session.ask(redis::pipe().cmd(command).arg(arguments)).await.ok()?.pop()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    const FENCED: &str = "replicaof 127.0.0.1 1\nmin-replicas-to-write 1000000\n";

    fn verdict(files: &[(&str, &str)]) -> BootFence {
        verdict_with(files, &Logins::default())
    }

    fn verdict_with(files: &[(&str, &str)], logins: &Logins) -> BootFence {
        let files: BTreeMap<&Path, &str> =
            files.iter().map(|(path, text)| (Path::new(*path), *text)).collect();
        let read = |path: &Path| match files.get(path) {
            Some(text) => Ok((*text).to_owned()),
            None if path.ends_with("gone") => Err(std::io::ErrorKind::NotFound.into()),
            None => Err(std::io::ErrorKind::PermissionDenied.into()),
        };
        let files = Files::load(Path::new("/etc/redis.conf"), &read);
        files.map_or_else(|why| BootFence::Unproven { why }, |files| faults::verdict(&files, logins))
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
            // The last lines are in force, whatever comes before them. An included file may not exist, and a
            // user may be defined twice.
            let found = alone(&format!("{before}\n{FENCED}min-replicas-max-lag 1\nreplica-read-only yes"));
            let known = ["fenced", "unproven", "open: it would not start"];
            prop_assert!(known.iter().any(|start| found.starts_with(start)), "{found}");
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
    fn a_member_of_a_shard_starts_without_a_login_and_admits_no_replica() {
        let lines = "cluster-enabled yes\ncluster-replica-no-failover yes\ncluster-allow-replica-migration no\n\
            min-replicas-to-write 1000000\nuser primacy-repl-a@a off >r\nmasteruser primacy-repl-a\nmasterauth r\n";
        assert_eq!(alone(lines), "fenced");
        for (more, why) in [
            ("user primacy-repl-b@a on >r", "write `off` in line 8"),
            ("masteruser primacy-repl-a@b", "end that file with `masteruser primacy-repl-a`"),
            ("cluster-slave-no-failover no", "end that file with `cluster-replica-no-failover yes`"),
            ("replicaof 127.0.0.1 1", "would not start"),
        ] {
            let found = alone(&format!("{lines}{more}"));
            assert!(found.contains(why), "{more}: {found}");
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
            let files = [("/etc/redis.conf", main), ("/etc/deep.conf", "include /etc/deep.conf")];
            let found = verdict(&files);
            let BootFence::Unproven { why: found } = found else { panic!("{main}: {found:?}") };
            assert!(found.contains(why), "{main}: {found}");
        }
    }

    #[test]
    fn a_default_user_that_is_off_only_until_a_restart_is_named() {
        let logins = Logins { control: None, default: Some(User::from_rules(&["off".to_owned()])) };
        let is_named = |line: &str| {
            let verdict = verdict_with(&[("/etc/redis.conf", &format!("{FENCED}{line}"))], &logins);
            matches!(verdict, BootFence::Open { why } if why.contains("write `user default off`"))
        };
        assert_eq!(
            ["requirepass app", "user default on", "user default off"].map(is_named),
            [true, true, false]
        );
    }

    #[test]
    fn a_fault_names_the_lines_to_change() {
        let ours = format!(
            "{FENCED}user primacy on >node\nuser primacy-repl-a on >r\nmasteruser primacy-repl-a\nmasterauth r"
        );
        let logins = Logins {
            control: Some(("primacy".to_owned(), [hash("node")].into())),
            default: Some(User::from_rules(&["on".to_owned(), ">app".to_owned()])),
        };
        let told = |ours: &str, after: &str| {
            let main = format!("requirepass app\ninclude /etc/primacy.conf\n{after}");
            let files = [("/etc/redis.conf", &*main), ("/etc/primacy.conf", ours), ("/etc/users.acl", "")];
            let BootFence::Open { why } = verdict_with(&files, &logins) else { return None };
            crate::BootFault::read(&why).map(|fault| (fault.text.to_owned(), fault.starts_fenced))
        };
        assert_eq!(told(&ours, "user default on >app >next +@all\nmasterauth \"r\""), None);
        for (after, says, starts_fenced) in [
            (
                "user primacy on\nuser a\nuser a",
                "a, primacy twice; remove lines 3, 4 of /etc/redis.conf",
                false,
            ),
            ("aclfile /etc/users.acl", "move lines 3, 4 of /etc/primacy.conf to /etc/users.acl", false),
            ("include /etc/gone", "would not start: line 3 of /etc/redis.conf names /etc/gone", false),
            ("slaveof 10.0.0.1 6379", "end that file with `replicaof 127.0.0.1 1`", false),
            ("primaryauth old", "replication user; remove line 3 of /etc/redis.conf", true),
            ("user default on >old +@all", "line 3 of /etc/redis.conf does not have the password", true),
            ("user default on nopass +@all", "requirepass has no effect beside it", true),
            ("requirepass old", "line 3 of /etc/redis.conf does not have the password", true),
        ] {
            let found = told(&ours, after).unwrap();
            assert!(found.0.contains(says) && found.1 == starts_fenced, "{after}: {found:?}");
        }
        let (stale, _) = told(&ours.replace(">node", ">old"), "").unwrap();
        assert!(stale.contains("the password of the nodes; give /etc/primacy.conf"), "{stale}");
    }
}
