//! The commands of the model server. It refuses, delays and queues them in the order in which Redis does.

use super::executor::{has_come, ms, now, pick, trace};
use super::history::{Action, History, LIMITED_USER, Run, number};
use super::invariants::ensure;
use super::member::{Member, Peer, PeerState, Role};
use crate::commands::Commands;
use primacy_core::Moment;
use primacy_redis::CommandInfo;
use primacy_redis_model::Refusal;
use primacy_resp::Value;
use std::time::Duration;

const MOVED: &str = "MOVED 1 127.0.0.1:1";

#[derive(Clone)]
pub(super) struct Command {
    words: Vec<Vec<u8>>,
    /// The word `#7` names the operation 7.
    operation: Option<(usize, Action)>,
    sent_at: Moment,
    is_shared: bool,
}

impl Command {
    pub(super) fn new(words: Vec<Vec<u8>>, sent_at: Moment, of: &PeerState, history: &History) -> Command {
        let id = words.iter().find_map(|word| number(word.strip_prefix(b"#")?));
        Command {
            words,
            operation: id.map(|id| (id, history.operations[id].action)),
            sent_at,
            is_shared: of.is_shared,
        }
    }

    pub(super) fn is_read(&self) -> bool {
        matches!(self.operation, Some((_, Action::Get)))
    }

    pub(super) fn is_asking(&self) -> bool {
        self.words[0] == b"ASKING"
    }

    fn number(&self, at: usize) -> Option<usize> {
        number(self.words.get(at)?)
    }
}

/// What a gate makes of the answer to `COMMAND`.
pub(super) fn table() -> Commands {
    let reads = ["get", "xread", "scan", "module.add"].map(|name| (name, true));
    let writes = ["set", "rpush", "blpop", "xadd", "client|unblock"].map(|name| (name, false));
    let info = |(name, is_read_only): (&str, bool)| CommandInfo {
        name: name.to_owned(),
        is_read_only,
        is_write: !is_read_only && name != "client|unblock",
        may_block: matches!(name, "blpop" | "xread"),
        is_of_module: name.contains('.'),
    };
    Commands::new(&reads.into_iter().chain(writes).map(info).collect::<Vec<_>>(), &[])
}

impl Member {
    /// None while the command is blocked or delayed.
    pub(super) fn answer(
        &mut self,
        peer: &mut Peer,
        command: &Command,
        history: &mut History,
    ) -> Option<Value> {
        let (name, state) = (&command.words[0][..], &mut peer.state);
        if state.blocked_until.is_some() {
            return self.operate(peer, command, history);
        }
        let all =
            state.queued.as_deref().filter(|_| name == b"EXEC").unwrap_or(std::slice::from_ref(command));
        let has =
            |test: fn(Action) -> bool| all.iter().filter_map(|one| one.operation).any(|(_, it)| test(it));
        let error = match name {
            b"GET" if command.words.len() == 1 => Some("ERR wrong number of arguments for 'get' command"),
            b"ROLE" if state.login.user == LIMITED_USER => Some("NOPERM this user may not run 'role'"),
            b"PING" | b"SUBSCRIBE" | b"SSUBSCRIBE" => None,
            _ if state.is_subscribed && !state.login.is_resp3 => Some("ERR not allowed in this context"),
            b"FUNCTION" => self.refusal(),
            b"EVAL" if command.operation.is_none() => self.refusal(),
            // A server that has restarted still claims its slots.
            _ if self.is_shard && self.role == Role::Replica && self.epoch > 0 => {
                let has_key = name == b"XREVRANGE" || has(Action::has_key);
                (has(Action::is_write) || (has_key && !state.is_read_only)).then_some(MOVED)
            }
            _ => self.refusal().filter(|_| has(Action::is_write)),
        };
        if let Some(error) = error {
            if name == b"EXEC" {
                (state.queued, state.watched_from) = (None, None);
                let before = if error == MOVED { "" } else { "EXECABORT Transaction discarded because of: " };
                return Some(Value::error(&format!("{before}{error}")));
            }
            state.is_aborted = true;
            return Some(Value::error(error));
        }
        if has(Action::is_paused) && !has_come(Moment(self.writes.paused_until_us)) {
            return None;
        }
        match (name, &mut state.queued) {
            (b"EXEC", Some(_)) => Some(self.execute(peer, command.sent_at, history)),
            (b"DISCARD", Some(_)) => {
                (state.queued, state.watched_from) = (None, None);
                Some(Value::ok())
            }
            (_, Some(queued)) => {
                queued.push(command.clone());
                Some(Value::Status(b"QUEUED".into()))
            }
            (_, None) => self.operate(peer, command, history),
        }
    }

    fn refusal(&self) -> Option<&'static str> {
        let is_primary = self.role == Role::Primary;
        if is_primary { self.writes.primary_refusal() } else { self.writes.replica_refusal() }
            .map(Refusal::text)
    }

    fn execute(&mut self, peer: &mut Peer, sent_at: Moment, history: &mut History) -> Value {
        let queued = peer.state.queued.replace(Vec::new()).unwrap();
        let since = peer.state.watched_from.take().and_then(|from| self.log.get(from..)).unwrap_or_default();
        let reply = if peer.state.is_aborted {
            Value::error("EXECABORT Transaction discarded because of previous errors.")
        } else if history.entries(since, Action::Push).next().is_some() {
            Value::NilArray
        } else {
            let run = |command| self.operate(peer, &Command { sent_at, ..command }, history).unwrap();
            Value::Array(queued.into_iter().map(run).collect())
        };
        peer.state.queued = None;
        reply
    }

    fn operate(&mut self, peer: &mut Peer, command: &Command, history: &mut History) -> Option<Value> {
        let Some((id, action)) = command.operation else {
            return Some(self.converse(peer, command, history));
        };
        let (asked, state) = (&history.operations[id], &mut peer.state);
        let is_same = (asked.login, asked.is_queued) == (state.login, state.queued.is_some());
        ensure!(SessionIsKept, is_same, "#{id} runs with {:?}: {asked:?}", state.login);
        state.dialogue = Some(asked.dialogue);
        if action == Action::Wait || action.is_script() {
            let behind = self.log.iter().skip(state.awaited_position).map(|run| &history.runs[*run]);
            let missed = behind
                .filter(|run| run.is_shared)
                .map(|run| run.operation)
                .find(|write| *write < id && history.operations[*write].dialogue == asked.dialogue);
            ensure!(
                WaitCountsWrites,
                missed.is_none() || self.role != Role::Primary,
                "#{id} misses {missed:?}"
            );
        }
        let count = |action| history.entries(&self.log, action).count();
        match (action, self.refusal()) {
            (Action::Pop, _) if count(Action::Push) == count(Action::Pop) => {
                let seconds = str::from_utf8(&command.words[3]).unwrap().parse().unwrap();
                block(peer, Duration::from_secs_f64(seconds))
            }
            (Action::ReadStream, _) => {
                let last = self.last_in_stream(history);
                let run = *state.stream_read.get_or_insert_with(|| self.record(command, history));
                let behind = *history.runs[run].reads_behind.get_or_insert(command.number(7).unwrap_or(last));
                if last > behind {
                    Some(self.receipt(run))
                } else {
                    block(peer, ms(command.number(4)? as u64))
                }
            }
            (Action::Call | Action::FeignRefusal, Some(refusal)) => Some(Value::error(refusal)),
            (Action::FeignRefusal, None) => {
                let words = pick(&["READONLY by", "NOREPLICAS by", "REDIRECT by", "BUSY by"]);
                Some(Value::error(&format!("{words}:{}", self.record(command, history))))
            }
            (Action::Scan(_), _) => {
                let cursor = command.number(1)? % 8;
                let key = Value::text(((self.first_key + cursor) % 8).to_string());
                let run = self.record(command, history);
                let keys = Value::Array(vec![key, self.receipt(run)]);
                Some(Value::Array(vec![Value::text(((cursor + 1) % 8).to_string()), keys]))
            }
            (Action::Unblock { dialogue }, _) => {
                let Some(target) = command.number(2) else { return Some(Value::error("ERR not an integer")) };
                if let Some(other) = self.peers.get_mut(&target).filter(|it| it.state.blocked_until.is_some())
                {
                    ensure!(
                        IdsNameOneClient,
                        other.state.dialogue == Some(dialogue),
                        "#{id} wakes another client"
                    );
                    other.state.blocked_until = Some(now());
                    other.wake();
                }
                Some(Value::text(self.record(command, history).to_string()))
            }
            (Action::Wait, _) => Some(Value::text(self.record(command, history).to_string())),
            (Action::Watch, _) => {
                state.watched_from.get_or_insert(self.log.len());
                Some(Value::text(self.record(command, history).to_string()))
            }
            (_, _) => {
                let run = self.record(command, history);
                if action == Action::Publish && state.is_subscribed {
                    peer.send(&self.message(run));
                }
                Some(self.receipt(run))
            }
        }
    }

    /// Gives an operation its effect, and returns the run.
    fn record(&mut self, command: &Command, history: &mut History) -> usize {
        let ((operation, action), run) = (command.operation.unwrap(), history.runs.len());
        let epoch = (self.role == Role::Primary).then_some(self.epoch);
        let has_written = epoch.is_some() && action.has_effect() && !(action.is_script() && self.is_fenced());
        let position = self.log.len() + usize::from(has_written);
        let last_entry = if has_written { Some(run) } else { self.log.last().copied() };
        let sent_at = command.sent_at;
        history.runs.push(Run {
            operation,
            epoch,
            has_written,
            position,
            last_entry,
            reads_behind: None,
            is_shared: command.is_shared,
            is_after_restart: self.epoch == 0,
            sent_at,
        });
        trace!("run {run}: #{operation} {action:?} in epoch {epoch:?} at position {position}");
        if has_written {
            self.append(run, history);
        } else if action == Action::Publish {
            self.publish(run);
        }
        run
    }

    /// The id of an entry is one more than its run.
    fn last_in_stream(&self, history: &History) -> usize {
        history.entries(&self.log, Action::Append).next_back().map_or(0, |run| run + 1)
    }

    /// Answers a command that is no operation.
    fn converse(&self, peer: &mut Peer, command: &Command, history: &History) -> Value {
        let (state, id) = (&mut peer.state, Value::Number(peer.id.try_into().unwrap()));
        match &command.words[0][..] {
            b"AUTH" => state.login.user = command.number(1).unwrap(),
            b"SELECT" => state.login.database = command.number(1).unwrap(),
            b"MULTI" => (state.queued, state.is_aborted) = (Some(Vec::new()), false),
            b"CLIENT" => return id,
            b"SPUBLISH" if self.is_shard => return Value::Number(0),
            b"SPUBLISH" | b"FUNCTION" => state.awaited_position = self.log.len(),
            b"READONLY" => state.is_read_only = true,
            b"GET" if !state.is_asking => return Value::error("MOVED 2 127.0.0.1:3"),
            b"ASKING" | b"GET" | b"EVAL" => {}
            b"HELLO" => {
                state.is_shared |= command.words.len() > 2;
                state.login.is_resp3 = command.number(1).map_or(state.login.is_resp3, |version| version == 3);
                let role = if self.role == Role::Primary { "master" } else { "replica" };
                return Value::map([("id", id), ("role", Value::text(role))]);
            }
            b"ROLE" if self.role == Role::Primary => {
                let offset = Value::Number(self.offset().cast_signed());
                return Value::Array(vec![Value::text("master"), offset, Value::Array(Vec::new())]);
            }
            b"ROLE" => return Value::texts(["slave", "host", "port", "connected", "offset"]),
            b"PING" if state.is_subscribed && !state.login.is_resp3 => return Value::texts(["pong", ""]),
            b"PING" => return Value::Status(b"PONG".into()),
            b"SUBSCRIBE" | b"SSUBSCRIBE" => {
                state.is_subscribed = true;
                return Value::Push(vec![Value::text("subscribe"), Value::text("news"), Value::Number(1)]);
            }
            b"XREVRANGE" => {
                let last = Some(self.last_in_stream(history)).filter(|id| *id > 0);
                return Value::Array(last.iter().map(|id| Value::texts([format!("{id}-0")])).collect());
            }
            _ => return Value::error("ERR unknown command"),
        }
        Value::ok()
    }
}

fn block(peer: &mut Peer, timeout: Duration) -> Option<Value> {
    has_come(*peer.state.blocked_until.get_or_insert(now().after(timeout))).then_some(Value::NilArray)
}
