//! Sends the keys of some slots from one primary to another.
//!
//! `MIGRATE` blocks its server until the target has answered. So each is small, and none is sent in a pipeline with
//! another: the server answers its clients and the probes in between.

use super::primary::{RETRY_PAUSE, number};
use super::{ReshardError, ShardPrimary, numbers, set_of};
use crate::link::reply;
use primacy_core::{Address, Slots};
use primacy_runtime::{now, sleep};
use redis::{Cmd, Pipeline, Value, cmd};
use std::fs::OpenOptions;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::time::Duration;

const LISTED_KEYS_MAX: usize = 2_000;
const MIGRATE_KEYS_MAX: usize = 250;
/// A larger key travels alone.
const MIGRATE_BYTES_MAX: u64 = 1 << 20;
const KEYS_NAMED_MAX: usize = 5;

type Key = Vec<u8>;

/// What happens to a key that has different values at two shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnConflict<'a> {
    /// In an open move the value that clients read stays, and a command that restores the other is appended to this file.
    /// A stranded key keeps both values, and the transfer fails: its hidden value may be the one that clients miss.
    SaveHidden(&'a Path),
    /// The value at the owner of the slot stays, which is the one that clients read.
    KeepVisible,
}

/// The way of keys from one primary to another.
#[derive(Debug)]
pub struct Transfer<'a> {
    /// The primary that has the keys.
    pub from: &'a ShardPrimary,
    /// The primary that gets them.
    pub to: &'a ShardPrimary,
    /// Where `MIGRATE` connects: that primary, or a gate to it.
    pub target: Address,
    /// How long `MIGRATE` waits for each answer of its target.
    pub timeout: Duration,
    /// What happens to a key that both have, with different values.
    pub on_conflict: OnConflict<'a>,
}

/// Where keys are at the sender.
#[derive(Clone, Copy)]
struct Place {
    database: u32,
    /// The slot of stranded keys, which a server shows only while it imports that slot. None in an open move.
    foreign_slot: Option<u16>,
}

impl Transfer<'_> {
    /// Sends some keys of slots that are open at both ends. Returns how many, and 0 once the giver has none.
    pub async fn send_moving(&self, slots: &Slots) -> Result<u64, ReshardError> {
        let mut sent = 0;
        for database in self.from.databases().await? {
            sent += self.send(Place { database, foreign_slot: None }, slots).await?;
        }
        Ok(sent)
    }

    /// Sends some stranded keys to the owner of their slot. Returns how many, and 0 once there are none.
    ///
    /// The leader takes an import that lasts for a move, and opens its other end. Then this returns 0 too, and the
    /// next plan finishes that move.
    pub async fn send_stranded(&self, slot: u16) -> Result<u64, ReshardError> {
        let mut sent = 0;
        for database in self.from.databases().await? {
            sent += self.send(Place { database, foreign_slot: Some(slot) }, &set_of([slot])).await?;
        }
        Ok(sent)
    }

    async fn send(&self, place: Place, slots: &Slots) -> Result<u64, ReshardError> {
        let list = |slot| cmd("CLUSTER").arg(("GETKEYSINSLOT", slot, LISTED_KEYS_MAX)).clone();
        let lists = self.ask_sender(place, numbers(slots).map(list).collect()).await?;
        self.from.check(&lists)?;
        let lists: Vec<Vec<Key>> = lists.into_iter().map(strings).collect();
        let measure = |key| cmd("MEMORY").arg("USAGE").arg(key).clone();
        let sizes = self.ask_sender(place, lists.iter().flatten().map(measure).collect()).await?;
        let (mut sizes, mut sent) = (sizes.iter().map(|size| number(size).unwrap_or(0)), 0);
        for keys in lists {
            for keys in portions(keys.into_iter().zip(&mut sizes)) {
                match self.migrate(place, &keys, &[]).await? {
                    None => {}
                    Some(line) if line.contains("BUSYKEY") => self.resolve(place, &keys).await?,
                    Some(line) if place.foreign_slot.is_some() && line.contains(": ASK ") => return Ok(0),
                    Some(line) => return Err(self.failure(&line)),
                }
                sent += keys.len() as u64;
            }
        }
        Ok(sent)
    }

    /// Returns the refusal, if there is one. A primary that has lost a standby may refuse writes for a moment.
    async fn migrate(
        &self,
        place: Place,
        keys: &[Key],
        options: &[&str],
    ) -> Result<Option<String>, ReshardError> {
        let (Address { host, port, .. }, access) = (&self.target, &self.to.access);
        let mut command = cmd("MIGRATE");
        command.arg((host, port, "", place.database, self.timeout.as_millis() as u64)).arg(options);
        if let (Some(user), Some(password)) = (&access.username, &access.password) {
            command.arg("AUTH2").arg(user).arg(password);
        }
        command.arg("KEYS").arg(keys);
        let deadline = now().after(self.from.within);
        loop {
            let answers = self.ask_sender(place, vec![command.clone()]).await?;
            match answers.iter().find_map(reply::refusal) {
                Some(refused) if refused.line.contains("NOREPLICAS") && now() < deadline => {
                    sleep(RETRY_PAUSE).await;
                }
                refused => return Ok(refused.map(|refused| refused.line)),
            }
        }
    }

    fn failure(&self, line: &str) -> ReshardError {
        let (from, to, target) = (&self.from.shard, &self.to.shard, self.target.authority());
        let why = format!("{from} cannot send keys to {to} at {target}: {line}");
        if line.starts_with("IOERR") {
            return ReshardError::Target(format!(
                "{why}; both may have the last keys now, and one that a client deletes before the move is finished can come back"
            ));
        }
        ReshardError::Server(why)
    }

    /// Leaves one copy of each of these keys that both primaries have.
    async fn resolve(&self, place: Place, keys: &[Key]) -> Result<(), ReshardError> {
        let (mut doubles, mut different) = (Vec::new(), Vec::new());
        let types =
            self.ask_both(place, keys.iter().map(|key| cmd("TYPE").arg(key).clone()).collect()).await?;
        for (key, (own, other)) in keys.iter().zip(&types) {
            let [own, other] = [own, other].map(|answer| reply::text(answer).filter(|kind| *kind != "none"));
            let (Some(kind), Some(other)) = (own, other) else { continue };
            if let OnConflict::SaveHidden(file) = self.on_conflict
                && (kind != other || self.differs(place, key, kind).await?)
                && (place.foreign_slot.is_some() || !self.save_hidden(place, key, file).await?)
            {
                different.push(format!("\"{}\"", key.escape_ascii()));
            } else {
                doubles.push(key.clone());
            }
            if different.len() == KEYS_NAMED_MAX {
                break;
            }
        }
        if !different.is_empty() {
            let (from, to, keys) = (&self.from.shard, &self.to.shard, different.join(", "));
            let owner = if place.foreign_slot.is_some() { to } else { from };
            return Err(ReshardError::Conflict(format!(
                "{from} and {to} have different values for some keys, such as {keys}; clients read those of {owner}"
            )));
        }
        if doubles.is_empty() {
            return Ok(());
        }
        // A client may have written to the owner since the comparison, so the owner's copy is the one that stays.
        if place.foreign_slot.is_some() {
            let deletions = doubles.iter().map(|key| cmd("UNLINK").arg(key).clone()).collect();
            return self.from.check(&self.ask_sender(place, deletions).await?);
        }
        self.migrate(place, &doubles, &["REPLACE"]).await?.map_or(Ok(()), |line| Err(self.failure(&line)))
    }

    /// Appends the receiver's value of a key to a file. Returns false if that file cannot be written.
    async fn save_hidden(&self, place: Place, key: &Key, file: &Path) -> Result<bool, ReshardError> {
        let questions = ["DUMP", "PEXPIRETIME"].map(|name| cmd(name).arg(key).clone());
        let answers = self.to.ask(&asking(place.database, &questions)).await?;
        self.to.check(&answers)?;
        let [Value::BulkString(value), Value::Int(expires_ms)] = &answers_of(answers)[..] else {
            return Ok(true);
        };
        let mut restore = redis::pipe();
        restore.cmd("SELECT").arg(place.database);
        restore.cmd("RESTORE").arg(key).arg(expires_ms.max(&0)).arg(value).arg(&["REPLACE", "ABSTTL"]);
        let opened = OpenOptions::new().create(true).append(true).mode(0o600).open(file);
        let saved = opened.and_then(|mut file| {
            file.write_all(&restore.get_packed_pipeline()).and_then(|()| file.sync_data())
        });
        Ok(saved.is_ok())
    }

    /// Two servers dump equal sets and hashes in different orders, and may encode other types differently.
    async fn differs(&self, place: Place, key: &Key, kind: &str) -> Result<bool, ReshardError> {
        let (name, arguments, unordered_words): (_, &[&str], _) = match kind {
            "string" => ("GET", &[], None),
            "list" => ("LRANGE", &["0", "-1"], None),
            "zset" => ("ZRANGE", &["0", "-1", "WITHSCORES"], None),
            "set" => ("SMEMBERS", &[], Some(1)),
            "hash" => ("HGETALL", &[], Some(2)),
            _ => ("DUMP", &[], None),
        };
        let sorted = |value, words| {
            let mut entries: Vec<_> = strings(value).chunks(words).map(<[Key]>::to_vec).collect();
            entries.sort_unstable();
            entries
        };
        let values = self.ask_both(place, vec![cmd(name).arg(key).arg(arguments).clone()]).await?;
        Ok(values.into_iter().any(|(own, other)| match unordered_words {
            _ if reply::refusal(&own).is_some() => true,
            Some(words) => sorted(own, words) != sorted(other, words),
            None => own != other,
        }))
    }

    async fn ask_both(&self, place: Place, commands: Vec<Cmd>) -> Result<Vec<(Value, Value)>, ReshardError> {
        let questions = asking(place.database, &commands);
        let (own, other) = futures::try_join!(self.ask_sender(place, commands), self.to.ask(&questions))?;
        self.to.check(&other[..1])?;
        Ok(own.into_iter().zip(answers_of(other)).collect())
    }

    /// A foreign slot is imported only within this one request, so that the leader sees no move.
    async fn ask_sender(&self, place: Place, commands: Vec<Cmd>) -> Result<Vec<Value>, ReshardError> {
        let (from, inner) = (self.from, asking(place.database, &commands));
        // `MIGRATE` may wait once for the connection, and once for the answer.
        let within = from.within + 2 * self.timeout;
        let Some(slot) = place.foreign_slot else {
            let answers = from.ask_within(&inner, within).await?;
            return from.check(&answers[..1]).map(|()| answers_of(answers));
        };
        let mut request = redis::pipe();
        request.cmd("CLUSTER").arg(("SETSLOT", slot, "IMPORTING", self.to.id()));
        for command in inner.cmd_iter() {
            request.add_command(command.clone());
        }
        request.cmd("CLUSTER").arg(("SETSLOT", slot, "STABLE"));
        let mut answers = from.ask_within(&request, within).await?;
        if answers.pop().as_ref().and_then(reply::refusal).is_some() {
            from.forget_move(&set_of([slot])).await?;
        }
        from.check(&answers[..2]).map(|()| answers_of(answers.split_off(1)))
    }
}

/// Selects the database, and puts `ASKING` before each command.
fn asking(database: u32, commands: &[Cmd]) -> Pipeline {
    let mut pipeline = redis::pipe();
    pipeline.cmd("SELECT").arg(database);
    for command in commands {
        pipeline.cmd("ASKING").add_command(command.clone());
    }
    pipeline
}

/// The answers to the commands that [`asking`] was given.
fn answers_of(all: Vec<Value>) -> Vec<Value> {
    all.into_iter().skip(2).step_by(2).collect()
}

fn strings(list: Value) -> Vec<Key> {
    let Value::Array(items) = list else { return Vec::new() };
    items
        .into_iter()
        .filter_map(|item| if let Value::BulkString(bytes) = item { Some(bytes) } else { None })
        .collect()
}

/// Divides keys, each with its size, among `MIGRATE` commands.
fn portions(keys: impl Iterator<Item = (Key, u64)>) -> Vec<Vec<Key>> {
    let (mut all, mut bytes) = (Vec::<Vec<Key>>::new(), 0);
    for (key, size_bytes) in keys {
        bytes += size_bytes;
        match all.last_mut() {
            Some(last) if last.len() < MIGRATE_KEYS_MAX && bytes <= MIGRATE_BYTES_MAX => last.push(key),
            _ => {
                all.push(vec![key]);
                bytes = size_bytes;
            }
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_portion_is_bounded_in_keys_and_in_bytes() {
        let sizes = [1, 2 * MIGRATE_BYTES_MAX].into_iter().chain([1; MIGRATE_KEYS_MAX + 1]);
        let lengths: Vec<_> = portions(sizes.map(|size| (Key::new(), size))).iter().map(Vec::len).collect();
        assert_eq!(lengths, [1, 1, MIGRATE_KEYS_MAX, 1]);
    }
}
