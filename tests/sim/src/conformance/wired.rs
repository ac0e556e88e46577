//! Gives the orders of a script to servers that speak the Redis protocol.

use super::{Look, Order, Servers, Written};
use primacy_resp::{Decoder, Limits, Protocol, Value, command};
use std::collections::BTreeMap;
use std::io::{BufReader, Read, Write};
use std::time::Duration;

/// A running server answers within this time, also on a busy machine.
pub const PATIENCE: Duration = Duration::from_secs(1);
const ACKNOWLEDGE_EVERY_MS: u64 = 100;

/// The lines of `primacy redis-conf` that the models also implement.
const FENCED: &[&str] = &[
    "replicaof 127.0.0.1 1",
    "min-replicas-to-write 1000000",
    "min-replicas-max-lag 1",
    "repl-timeout 2",
    "repl-ping-replica-period 1",
    "repl-diskless-sync yes",
    "repl-diskless-sync-delay 0",
    "repl-backlog-ttl 0",
];

/// Real or modelled servers, by their numbers.
pub trait Machines {
    /// A connection to a server.
    type Connection: Connection;
    /// Starts one server for each `redis.conf`.
    fn boot(confs: Vec<String>) -> Self;
    /// `HOST:PORT`.
    fn address(&self, at: usize) -> String;
    /// None if the connection is refused.
    fn dial(&self, at: usize) -> Option<Self::Connection>;
    /// Lets time pass.
    fn wait(&self, time: Duration);
    /// The time since `boot`.
    fn elapsed(&self) -> Duration;
    /// Kills a process, or starts it again.
    fn set_running(&mut self, at: usize, runs: bool);
    /// Freezes a process, or lets it go on.
    fn set_frozen(&mut self, at: usize, is_frozen: bool);
}

/// A connection on which a read fails after [`PATIENCE`].
pub trait Connection: Read + Write {
    /// Drops what has arrived, without waiting.
    fn discard_input(&mut self);
}

pub(super) struct Wired<M: Machines> {
    /// The connection on which the answer to the last write to each server arrives, if it arrives.
    writes: Vec<Option<BufReader<M::Connection>>>,
    /// The connection for the commands of the script to each server.
    sessions: BTreeMap<usize, BufReader<M::Connection>>,
    attached: Option<Attached<M::Connection>>,
    /// Resyncs of ended processes, and the resyncs that `Attach` caused, which do not count.
    before: (u64, u64),
    uncounted: u64,
    machines: M,
}

/// A replica that acknowledges offset 0.
struct Attached<C> {
    connection: C,
    silent: bool,
    acknowledged_ms: u64,
}

impl<M: Machines> Wired<M> {
    pub(super) fn start(count: usize, backlog_bytes: u64) -> Self {
        let conf = |at: usize| {
            let mut lines: Vec<String> = FENCED.iter().map(|line| (*line).to_owned()).collect();
            lines.push(format!("repl-backlog-size {backlog_bytes}"));
            lines.extend((0..count).map(|other| format!("user {} on nopass +@all", user(other))));
            lines.push(format!("masteruser {}\nmasterauth any", user(at)));
            lines.join("\n")
        };
        let (machines, writes) =
            (M::boot((0..count).map(conf).collect()), (0..count).map(|_| None).collect());
        Wired { writes, sessions: BTreeMap::new(), attached: None, before: (0, 0), uncounted: 0, machines }
    }

    fn dial(&self, at: usize) -> Option<BufReader<M::Connection>> {
        self.machines.dial(at).map(BufReader::new)
    }

    fn ask(&self, at: usize, line: &str) -> Option<String> {
        let mut conn = self.dial(at)?;
        conn.get_mut().write_all(&encoded(line)).ok()?;
        reply(&mut conn)
    }

    fn change(&self, at: usize, command: &str) {
        let answer = self.ask(at, command).unwrap_or_else(|| panic!("no answer to {command}"));
        assert!(!answer.starts_with('-'), "{command}: {answer}");
    }

    fn info(&self, at: usize) -> Option<Info> {
        self.ask(at, "INFO default").map(Info)
    }

    fn promote(&mut self, at: usize) {
        self.change(at, "REPLICAOF NO ONE");
        if self.info(at).unwrap().field("repl_backlog_active") == "1" {
            return;
        }
        let mut conn = self.dial(at).unwrap();
        ask_for_all(&mut conn);
        self.uncounted += 1;
    }

    fn synced(&self, at: usize) -> (u64, u64) {
        let count = |info: &Info, name: &str| info.field(name).parse::<u64>().unwrap();
        self.info(at).map_or((0, 0), |info| (count(&info, "sync_full"), count(&info, "sync_partial_ok")))
    }

    fn attach(&mut self, at: usize) {
        let mut conn = self.dial(at).unwrap();
        ask_for_all(&mut conn);
        let (connection, acknowledged_ms) = (conn.into_inner(), self.now_ms());
        self.attached = Some(Attached { connection, silent: false, acknowledged_ms });
    }
}

impl<M: Machines> Servers for Wired<M> {
    fn wait(&mut self, ms: u64) {
        self.machines.wait(Duration::from_millis(ms));
        let now_ms = self.now_ms();
        let Some(attached) = &mut self.attached else { return };
        attached.connection.discard_input();
        if !attached.silent && now_ms >= attached.acknowledged_ms + ACKNOWLEDGE_EVERY_MS {
            attached.acknowledged_ms = now_ms;
            // The server may have closed the connection. The scripts check the state of the server instead.
            let _ = attached.connection.write_all(&encoded("REPLCONF ACK 0"));
        }
    }

    fn now_ms(&self) -> u64 {
        self.machines.elapsed().as_millis() as u64
    }

    fn order(&mut self, at: usize, order: Order) {
        match order {
            Order::Promote => self.promote(at),
            Order::Follow(Some(whom)) => {
                self.change(at, &format!("REPLICAOF {}", self.machines.address(whom).replace(':', " ")));
            }
            Order::Follow(None) => self.change(at, "REPLICAOF 127.0.0.1 1"),
            Order::MinReplicas(min) => self.change(at, &format!("CONFIG SET min-replicas-to-write {min}")),
            Order::Patience(seconds) => self.change(at, &format!("CONFIG SET repl-timeout {seconds}")),
            Order::Pause => self.change(at, "CLIENT PAUSE 60000 WRITE"),
            Order::Unpause => self.change(at, "CLIENT UNPAUSE"),
            Order::Admit(whom, true) => self.change(at, &format!("ACL SETUSER {} on", user(whom))),
            Order::Admit(whom, false) => {
                self.change(at, &format!("ACL SETUSER {} off", user(whom)));
                self.change(at, &format!("CLIENT KILL USER {}", user(whom)));
            }
            Order::Save => self.change(at, "SAVE"),
            Order::Kill => {
                let synced = self.synced(at);
                self.before = (self.before.0 + synced.0, self.before.1 + synced.1);
                self.machines.set_running(at, false);
            }
            Order::Start => self.machines.set_running(at, true),
            Order::Freeze => self.machines.set_frozen(at, true),
            Order::Thaw => self.machines.set_frozen(at, false),
            Order::Attach => self.attach(at),
            Order::Silence(silent) => self.attached.as_mut().unwrap().silent = silent,
            Order::Detach => self.attached = None,
        }
    }

    fn write(&mut self, at: usize, bytes: usize) -> Written {
        let Some(mut conn) = self.dial(at) else { return Written::NoConnection };
        conn.get_mut().write_all(&command(&["SET", "key", &"x".repeat(bytes)])).unwrap();
        self.writes[at] = Some(conn);
        self.answer(at)
    }

    fn answer(&mut self, at: usize) -> Written {
        let Some(answer) = reply(self.writes[at].as_mut().unwrap()) else { return Written::NoAnswer };
        match answer.split_whitespace().next().unwrap_or_default() {
            "+OK" => Written::Accepted,
            "-NOREPLICAS" => Written::NoReplicas,
            "-READONLY" => Written::ReadOnly,
            _ => panic!("{answer}"),
        }
    }

    fn send(&mut self, at: usize, words: &[&str]) -> Option<String> {
        let mut conn = self.sessions.remove(&at).or_else(|| self.dial(at))?;
        conn.get_mut().write_all(&command(words)).ok()?;
        let said = reply(&mut conn)?;
        self.sessions.insert(at, conn);
        Some(said.split_whitespace().collect::<Vec<_>>().join(" "))
    }

    fn look(&mut self, at: usize) -> Option<Look> {
        let info = self.info(at)?;
        let source = format!("{}:{}", info.field("master_host"), info.field("master_port"));
        Some(Look {
            primary: info.field("role") == "master",
            follows: (0..self.writes.len()).find(|at| self.machines.address(*at) == source),
            linked: info.field("master_link_status") == "up",
            history: info.field("master_replid").to_owned(),
            before: Some(info.field("master_replid2").to_owned()).filter(|id| id.contains(|c| c != '0')),
            offset: info.field("master_repl_offset").parse().unwrap(),
            replicas: info.0.matches(",state=online,").count() as u64,
        })
    }

    fn resyncs(&mut self) -> (u64, u64) {
        let now = (0..self.writes.len()).map(|at| self.synced(at));
        let all = now.fold(self.before, |sum, synced| (sum.0 + synced.0, sum.1 + synced.1));
        (all.0 - self.uncounted, all.1)
    }
}

/// The user name under which a server replicates.
fn user(at: usize) -> String {
    format!("server-{at}")
}

/// Becomes a replica without data. Without the capability `eof` the server writes the copy to its disk first,
/// and would find it there after a restart. The server refuses PSYNC while another answer to this client is
/// still queued.
fn ask_for_all(conn: &mut BufReader<impl Connection>) {
    for (command, answer) in [("REPLCONF capa eof", "+OK"), ("PSYNC ? -1", "+FULLRESYNC")] {
        conn.get_mut().write_all(&encoded(command)).unwrap();
        let said = reply(conn).unwrap();
        assert!(said.starts_with(answer), "{command}: {said}");
    }
}

fn encoded(line: &str) -> Vec<u8> {
    command(&line.split(' ').collect::<Vec<_>>())
}

/// Reads one answer: a line with its sign, or a bulk string. None if no answer arrives.
fn reply(conn: &mut BufReader<impl Connection>) -> Option<String> {
    let mut decoder = Decoder::new(&Limits::REPLIES);
    let value =
        conn.bytes().map_while(Result::ok).find_map(|byte| decoder.value(&mut &[byte][..]).unwrap())?;
    if let Value::Bulk(text) = value {
        return String::from_utf8(text).ok();
    }
    let mut line = Vec::new();
    value.encode(Protocol::Resp2, &mut line);
    String::from_utf8(line).ok()
}

struct Info(String);

impl Info {
    fn field(&self, name: &str) -> &str {
        primacy_resp::info::field(&self.0, name).unwrap_or_default()
    }
}
