//! The operator's connections to the primary of one shard.
//!
//! A server that has restarted has its former id and slots, and may be empty. So no connection is opened again, and a
//! trial write proves that the process is the promoted one: the leader opens no other.

use super::{ReshardError, numbers};
use crate::link::cluster::{Mode, has_atomic_migration, write_refusal};
use crate::link::{self, DialError, Session, reply};
use crate::{Access, Topology};
use futures::future::try_join_all;
use primacy_core::{Address, Slots};
use primacy_resp::info;
use primacy_runtime::{now, sleep};
use redis::{Pipeline, Value};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::time::Duration;

/// Each `SETSLOT` of Valkey waits for the standbys, so several connections share that work.
const VALKEY_CONNECTIONS: usize = 16;
/// Valkey refuses `SETSLOT` until it has dropped a standby that is cut off, at the latest after its `repl-timeout`.
const STANDBY_DROPPED_WITHIN: Duration = Duration::from_secs(75);
/// A server counts the keys of this many slots in about 20 ms.
const COUNTED_AT_ONCE: usize = 1_024;
/// The share of `maxmemory` above which a server gets no more slots.
const FULL_PERCENT: u64 = 90;
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The process that was the primary of a shard when the command connected.
#[derive(Debug)]
pub struct ShardPrimary {
    /// The name of the shard.
    pub shard: String,
    /// The server's table when the command connected.
    pub table: Topology,
    pub(super) access: Access,
    pub(super) within: Duration,
    address: Address,
    sessions: Vec<Session>,
    hides_keys: bool,
}

impl ShardPrimary {
    /// Logs in, and reads the table. The server has `within` for each answer.
    pub async fn connect(
        shard: &str,
        address: &Address,
        access: &Access,
        within: Duration,
    ) -> Result<ShardPrimary, ReshardError> {
        let fault = |why: &dyn Display| format!("the primary of {shard} at {address}: {why}");
        let open = async || {
            link::log_in(address, access, "primacy-reshard", within).await.map_err(|error| match error {
                DialError::NoPassword | DialError::WrongPassword(_) | DialError::NoPermission(_) => {
                    ReshardError::Login(fault(&error))
                }
                error => ReshardError::Server(fault(&error)),
            })
        };
        let (first, mut questions) = (open().await?, redis::pipe());
        questions.cmd("INFO").arg("server").cmd("CLUSTER").arg("NODES");
        let answers = first.ask_until(&questions, now().after(within)).await;
        let answers = answers.map_err(|error| ReshardError::Server(fault(&error)))?;
        let [server, table] = [0, 1].map(|index| reply::text(&answers[index]).unwrap_or_default());
        let table = Topology::parse(table)
            .ok_or_else(|| ReshardError::Login(fault(&"it does not answer CLUSTER NODES")))?;
        let count = if info::field(server, "valkey_version").is_some() { VALKEY_CONNECTIONS } else { 1 };
        let mut sessions = vec![first];
        sessions.extend(try_join_all((1..count).map(|_| open())).await?);
        let hides_keys = info::field(server, "redis_version").is_some_and(has_atomic_migration);
        let (shard, address, access) = (shard.to_owned(), address.clone(), access.clone());
        Ok(ShardPrimary { shard, table, access, within, address, sessions, hides_keys })
    }

    /// Whether the server counts the keys of a foreign slot only while it imports that slot, as Redis 8.4 does.
    pub fn hides_keys(&self) -> bool {
        self.hides_keys
    }

    /// The present table of a server that accepts writes.
    pub async fn table_if_open(&self) -> Result<Topology, ReshardError> {
        let mut questions = redis::pipe();
        questions.add_command(redis::Cmd::new()).arg(Mode::Cluster.probe_write()).cmd("CLUSTER").arg("NODES");
        let answers = self.ask(&questions).await?;
        if let Some(refused) = write_refusal(&answers[0]) {
            return Err(self.fault(format!("it accepts no writes: {}", refused.line)));
        }
        self.parse_table(&answers[1])
    }

    /// Whether more keys would soon make the server evict others, or refuse writes.
    pub async fn is_nearly_full(&self) -> Result<bool, ReshardError> {
        let answers = self.ask(redis::pipe().cmd("INFO").arg("memory")).await?;
        self.check(&answers)?;
        let bytes = |name| crate::link::info::number(reply::text(&answers[0]).unwrap_or_default(), name);
        let used_bytes = bytes("used_memory").saturating_sub(bytes("mem_not_counted_for_evict"));
        Ok(bytes("maxmemory") > 0 && used_bytes > bytes("maxmemory") / 100 * FULL_PERCENT)
    }

    /// The number of keys in each of these slots that has some, in all databases.
    pub async fn count_keys(&self, slots: &Slots) -> Result<BTreeMap<u16, u64>, ReshardError> {
        self.count_by(slots, |questions, slot| {
            questions.cmd("CLUSTER").arg(("COUNTKEYSINSLOT", slot));
        })
        .await
    }

    /// Like [`Self::count_keys`], for slots that are closed and foreign. Each is imported for the instant of its count.
    pub async fn count_hidden_keys(&self, slots: &Slots) -> Result<BTreeMap<u16, u64>, ReshardError> {
        self.count_by(slots, |questions, slot| {
            questions.cmd("CLUSTER").arg(("SETSLOT", slot, "IMPORTING", self.any_source()));
            questions.cmd("CLUSTER").arg(("COUNTKEYSINSLOT", slot));
            questions.cmd("CLUSTER").arg(("SETSLOT", slot, "STABLE"));
        })
        .await
    }

    pub(super) fn id(&self) -> &str {
        &self.table.myself.id
    }

    /// The id for an import by which no key arrives.
    pub(super) fn any_source(&self) -> &str {
        let source = self.table.others.iter().filter(|node| node.is_primary).max_by_key(|it| it.config_epoch);
        source.map_or(self.id(), |node| &node.id)
    }

    pub(super) async fn present_table(&self) -> Result<Topology, ReshardError> {
        self.parse_table(&self.ask(redis::pipe().cmd("CLUSTER").arg("NODES")).await?[0])
    }

    /// The databases that may have keys. Only Valkey has several in cluster mode.
    pub(super) async fn databases(&self) -> Result<BTreeSet<u32>, ReshardError> {
        let answers = self.ask(redis::pipe().cmd("INFO").arg("keyspace")).await?;
        self.check(&answers)?;
        let fields = info::fields(reply::text(&answers[0]).unwrap_or_default());
        let used = fields.filter_map(|(name, _)| name.strip_prefix("db")?.parse().ok());
        Ok(used.chain([0]).collect())
    }

    /// Sends `CLUSTER SETSLOT` with these words for each slot. Repeats it while the server waits for a standby, or has
    /// not heard of a promotion yet.
    pub(super) async fn set_slots(&self, slots: &Slots, words: &[&str]) -> Result<(), ReshardError> {
        let slots: Vec<u16> = numbers(slots).collect();
        let share = slots.len().div_ceil(self.sessions.len()).max(1);
        let at_once = if self.sessions.len() == 1 { share } else { 1 };
        let shares = self.sessions.iter().zip(slots.chunks(share)).map(async |(session, slots)| {
            for slots in slots.chunks(at_once) {
                self.set_slots_on(session, slots, words).await?;
            }
            Ok(())
        });
        try_join_all(shares).await.map(drop)
    }

    /// Returns all answers, refusals included.
    pub(super) async fn ask(&self, commands: &Pipeline) -> Result<Vec<Value>, ReshardError> {
        self.ask_within(commands, self.within).await
    }

    pub(super) async fn ask_within(
        &self,
        commands: &Pipeline,
        within: Duration,
    ) -> Result<Vec<Value>, ReshardError> {
        self.sessions[0].ask_until(commands, now().after(within)).await.map_err(|error| self.fault(error))
    }

    /// Fails if one of the answers is a refusal.
    pub(super) fn check(&self, answers: &[Value]) -> Result<(), ReshardError> {
        let refused = answers.iter().find_map(reply::refusal);
        refused.map_or(Ok(()), |refused| Err(self.fault(format!("it refuses a command: {}", refused.line))))
    }

    pub(super) fn fault(&self, why: impl Display) -> ReshardError {
        ReshardError::Server(format!("the primary of {} at {}: {why}", self.shard, self.address))
    }

    fn parse_table(&self, answer: &Value) -> Result<Topology, ReshardError> {
        let table = reply::text(answer).and_then(Topology::parse);
        table.ok_or_else(|| self.fault("it does not answer CLUSTER NODES"))
    }

    async fn count_by(
        &self,
        slots: &Slots,
        add_question: impl Fn(&mut Pipeline, u16),
    ) -> Result<BTreeMap<u16, u64>, ReshardError> {
        let (slots, mut counts) = (numbers(slots).collect::<Vec<_>>(), BTreeMap::new());
        for database in self.databases().await? {
            for slots in slots.chunks(COUNTED_AT_ONCE) {
                let mut questions = redis::pipe();
                questions.cmd("SELECT").arg(database);
                for slot in slots {
                    add_question(&mut questions, *slot);
                }
                let answers = self.ask(&questions).await?;
                self.check(&answers)?;
                for (slot, keys) in slots.iter().zip(answers.iter().filter_map(number)) {
                    *counts.entry(*slot).or_default() += keys;
                }
            }
        }
        counts.retain(|_, keys| *keys > 0);
        Ok(counts)
    }

    async fn set_slots_on(
        &self,
        session: &Session,
        slots: &[u16],
        words: &[&str],
    ) -> Result<(), ReshardError> {
        let (began, mut commands) = (now(), redis::pipe());
        for slot in slots {
            commands.cmd("CLUSTER").arg(("SETSLOT", slot)).arg(words);
        }
        loop {
            let answers = session.ask_until(&commands, now().after(self.within)).await;
            let answers = answers.map_err(|error| self.fault(error))?;
            let Some(refused) = answers.iter().find_map(reply::refusal) else { return Ok(()) };
            let patience = match refused.code.as_str() {
                "NOREPLICAS" => STANDBY_DROPPED_WITHIN,
                _ if refused.line.contains("SETSLOT only with") => Duration::ZERO,
                _ => self.within,
            };
            if now().since(began) >= patience {
                return Err(self.fault(format!("it refuses CLUSTER SETSLOT {}: {}", words[0], refused.line)));
            }
            sleep(RETRY_PAUSE).await;
        }
    }
}

pub(super) fn number(answer: &Value) -> Option<u64> {
    if let Value::Int(number) = answer { u64::try_from(*number).ok() } else { None }
}
