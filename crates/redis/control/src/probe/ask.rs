//! The questions of a probe, and how the answers are read.
//!
//! Each probe asks for what changes: whether the server is loading (`PING`), `INFO replication`, and
//! `min-replicas-*`. Values that are fixed for the life of a process, and counters, are asked first on a
//! connection and then once a second, or every five seconds in an idle group.
//! While a primary stands still, three of four probes only ask for its `ROLE`.
//! Each `INFO` names one section: only Redis 7.0 and later accept several.

use super::condition;
use crate::link::{PackedCommands, info, reply};
use crate::probe::boot;
use primacy_core::view::{Condition, ConnectFailure, MemberStatus};
use primacy_core::{AccessFailure, WriteObstacle};
use redis::{Pipeline, Value};
use std::sync::LazyLock;
use std::time::Duration;

/// The channel on which Redis Sentinels find each other. They publish to it on the server that they watch.
const SENTINELS: &str = "__sentinel__:hello";

static ROLE: LazyLock<PackedCommands> = LazyLock::new(|| PackedCommands::from(&*redis::pipe().cmd("ROLE")));
static BRIEF: LazyLock<PackedCommands> = LazyLock::new(|| PackedCommands::from(&brief()));
static FULL: LazyLock<PackedCommands> = LazyLock::new(|| PackedCommands::from(&full()));
static FULL_AND_MARK: LazyLock<PackedCommands> = LazyLock::new(|| PackedCommands::from(&full_and_mark()));
static FULL_MARK_AND_DUMPS: LazyLock<PackedCommands> = LazyLock::new(|| {
    let mut pipeline = full_and_mark();
    condition::ask_dumps(&mut pipeline);
    PackedCommands::from(&pipeline)
});

fn full_and_mark() -> Pipeline {
    let mut pipeline = full();
    condition::ask_mark(&mut pipeline);
    pipeline
}

fn full() -> Pipeline {
    let mut pipeline = brief();
    pipeline.cmd("INFO").arg("server");
    pipeline.cmd("INFO").arg("clients");
    pipeline.cmd("INFO").arg("keyspace");
    pipeline.cmd("CONFIG").arg("GET").arg("repl-timeout");
    pipeline.cmd("CONFIG").arg("GET").arg("timeout");
    pipeline.cmd("PUBSUB").arg("NUMSUB").arg(SENTINELS);
    condition::ask(&mut pipeline);
    pipeline
}

fn brief() -> Pipeline {
    let mut pipeline = redis::pipe();
    pipeline.cmd("PING");
    pipeline.cmd("INFO").arg("replication");
    pipeline.cmd("CONFIG").arg("GET").arg("min-replicas-*");
    pipeline
}

/// How much a probe asks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scope {
    /// Whether a primary still answers, with the same offset and replicas.
    Role,
    /// Only what changes quickly.
    Brief,
    /// Everything except the mark in the data, which the server or the user's rights refuse.
    Full,
    /// Everything.
    FullAndMark,
}

/// The questions.
pub(super) fn questions(scope: Scope, known: Option<&FullProbeValues>) -> PackedCommands {
    match scope {
        Scope::Role => ROLE.clone(),
        Scope::Brief => BRIEF.clone(),
        Scope::Full => FULL.clone(),
        Scope::FullAndMark if known.is_some_and(|known| known.shares_functions) => {
            FULL_MARK_AND_DUMPS.clone()
        }
        Scope::FullAndMark => FULL_AND_MARK.clone(),
    }
}

/// The values that only a full probe gets.
#[derive(Clone, Debug, Default)]
pub(super) struct FullProbeValues {
    pub(super) server: info::Server,
    pub(super) clients: u64,
    pub(super) blocked_clients: u64,
    pub(super) keys: u64,
    /// Whether a primary closes silent links in time. True for a replica: it gets the shorter `repl-timeout`
    /// before it accepts writes.
    pub(super) closes_silent_links: bool,
    /// Seconds without a command after which the server closes a client's connection; 0 for never.
    pub(super) idle_timeout_s: u64,
    pub(super) sentinels: u64,
    pub(super) condition: Condition,
    /// Whether the server refused to return the mark in its data.
    pub(super) refuses_mark: bool,
    /// Whether applications use functions, whose dumps include the mark.
    shares_functions: bool,
}

/// Answers that give no status.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Unusable {
    /// Set when the failure will not pass by itself.
    pub(super) failure: Option<ConnectFailure>,
    /// Which access rule refuses this node, where that is known.
    pub(super) access: Option<AccessFailure>,
    /// The reason, for operators.
    pub(super) detail: String,
}

/// Reads the answers. Those of a full probe replace `known`.
pub(super) fn status(
    replies: &[Value],
    known: &mut Option<FullProbeValues>,
    round_trip: Duration,
) -> Result<MemberStatus, Unusable> {
    let [ping, replication, min_replicas, rest @ ..] = replies else {
        return Err(not_redis("answers are missing"));
    };
    // A server that loads its data refuses PING and answers the other commands.
    let refusal = reply::refusal(ping);
    let loading = refusal.as_ref().is_some_and(|r| r.code == "LOADING");
    // A server that cannot write to its disk refuses PING too, so each probe shows that.
    let of_disk = refusal.filter(|r| r.code == "MISCONF").map(|r| {
        if r.line.contains("RDB") { WriteObstacle::SnapshotFailed } else { WriteObstacle::LogFailed }
    });
    if let Some(refused) = [replication, min_replicas].into_iter().find_map(reply::refusal) {
        return Err(refused_us(&refused));
    }
    let of_replication = reply::text(replication).unwrap_or_default();
    let replication = info::Replication::parse(of_replication)
        .ok_or_else(|| not_redis("INFO replication has no role or no history"))?;
    if let [server, clients, keyspace, repl_timeout, idle_timeout, sentinels, condition @ ..] = rest {
        let keyspace = reply::text(keyspace).unwrap_or_default();
        let timeout_s = reply::setting_number(repl_timeout).unwrap_or_default();
        let of_clients = |name| info::number(reply::text(clients).unwrap_or_default(), name);
        let (clients, clients_max) = (of_clients("connected_clients"), of_clients("maxclients"));
        // Replicas and the bus of a cluster count towards the limit, and are no clients.
        let replicas = info::number(of_replication, "connected_slaves");
        let connections = clients + replicas + of_clients("cluster_connections");
        *known = Some(FullProbeValues {
            server: info::Server::parse(reply::text(server).unwrap_or_default()),
            clients,
            blocked_clients: of_clients("blocked_clients"),
            keys: info::sum_over_databases(keyspace, "keys"),
            closes_silent_links: !replication.is_primary() || (1..=2).contains(&timeout_s),
            idle_timeout_s: reply::setting_number(idle_timeout).unwrap_or_default(),
            // 0 if the user may not ask.
            sentinels: reply::listeners(sentinels).unwrap_or_default(),
            condition: Condition {
                refuses_connections: (1..=connections).contains(&clients_max),
                ..condition::read(condition, info::sum_over_databases(keyspace, "expires"))
            },
            refuses_mark: condition::refuses_mark(condition),
            shares_functions: condition::shares_functions(condition),
        });
    }
    let known = known.as_ref().ok_or_else(|| not_redis("INFO server is missing"))?;
    let setting = |name: &str| reply::setting_named(min_replicas, name).and_then(|n| n.parse::<u64>().ok());
    let max_lag_s = setting("min-replicas-max-lag");
    let min_replicas =
        setting("min-replicas-to-write").ok_or_else(|| not_redis("it has no min-replicas-to-write"))?;
    Ok(MemberStatus {
        run_id: known.server.run_id.clone(),
        pid: known.server.pid,
        uptime_s: known.server.uptime_s,
        version: known.server.version.clone(),
        role: replication.role,
        replid: replication.replid,
        replid2: replication.replid2,
        second_offset_bytes: replication.second_offset_bytes,
        offset_bytes: replication.offset_bytes,
        min_replicas,
        notices_silence: max_lag_s == Some(1) && known.closes_silent_links,
        loading,
        keys: known.keys,
        clients: known.clients,
        sentinels: known.sentinels,
        boot: boot::unread(),
        condition: Condition {
            obstacle: of_disk.or(known.condition.obstacle),
            syncing: replication.syncing,
            from_disk: replication.from_disk,
            ..known.condition.clone()
        },
        rtt_us: round_trip.as_micros() as u64,
    })
}

pub(super) fn not_redis(why: &str) -> Unusable {
    Unusable {
        failure: Some(ConnectFailure::Protocol),
        access: None,
        detail: format!("it does not answer as Redis does: {why}"),
    }
}

pub(super) fn refused_us(refused: &reply::Refusal) -> Unusable {
    let denied = |access| Unusable {
        failure: Some(ConnectFailure::Protocol),
        access: Some(access),
        detail: format!("it refuses our user: {}", refused.line),
    };
    let passing = |detail| Unusable { failure: None, access: None, detail };
    match refused.code.as_str() {
        "NOAUTH" | "WRONGPASS" => denied(AccessFailure::Login),
        "NOPERM" => denied(AccessFailure::Permission),
        "BUSY" => passing(format!("a script blocks it: {}", refused.line)),
        _ => passing(format!("it refuses to report its state: {}", refused.line)),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn bulk(text: &str) -> Value {
        Value::BulkString(text.as_bytes().to_vec())
    }

    fn error(line: &str) -> Value {
        redis::parse_redis_value(format!("-{line}\r\n").as_bytes()).unwrap()
    }

    fn setting(value: &str) -> Value {
        Value::Array(vec![
            bulk("min-replicas-max-lag"),
            bulk("1"),
            bulk("min-replicas-to-write"),
            bulk(value),
        ])
    }

    const PRIMARY: &str = "# Replication\r\nrole:master\r\nmaster_replid:aa\r\nmaster_repl_offset:7\r\n";

    #[test]
    fn a_brief_answer_is_completed_from_the_last_full_one() {
        let mut known = None;
        let full = [
            Value::SimpleString("PONG".into()),
            bulk(PRIMARY),
            setting("0"),
            bulk("run_id:r1\r\nprocess_id:77\r\nredis_version:7.0.15\r\n"),
            bulk("connected_clients:3\r\ncluster_connections:2\r\nmaxclients:5\r\n"),
            bulk("db0:keys=2,expires=0\r\ndb3:keys=5,expires=1\r\n"),
            Value::Array(vec![bulk("repl-timeout"), bulk("2")]),
            Value::Array(vec![bulk("timeout"), bulk("0")]),
            Value::Array(vec![bulk(SENTINELS), Value::Int(3)]),
        ];
        let first = status(&full, &mut known, Duration::from_micros(90)).unwrap();
        assert_eq!((first.keys, first.clients, first.pid, first.rtt_us), (7, 3, 77, 90));
        assert_eq!((first.sentinels, first.condition.refuses_connections), (3, true));
        let brief = [error("LOADING wait"), bulk(PRIMARY), setting("1000000")];
        let second = status(&brief, &mut known, Duration::ZERO).unwrap();
        assert_eq!((second.run_id.as_str(), second.loading, second.min_replicas), ("r1", true, 1_000_000));
        assert!(!second.accepts_writes() && second.notices_silence);
    }

    #[test]
    fn unusable_answers_say_why() {
        let pong = || Value::SimpleString("PONG".into());
        let busy = status(&[pong(), error("BUSY script"), setting("0")], &mut None, Duration::ZERO);
        assert_eq!(busy.unwrap_err().failure, None);
        let denied = status(&[pong(), bulk(PRIMARY), error("NOPERM no")], &mut None, Duration::ZERO);
        assert_eq!(denied.unwrap_err().failure, Some(ConnectFailure::Protocol));
        let other = status(
            &[pong(), bulk("hello"), setting("0")],
            &mut Some(FullProbeValues::default()),
            Duration::ZERO,
        );
        assert!(other.unwrap_err().detail.contains("no role"));
    }
}
