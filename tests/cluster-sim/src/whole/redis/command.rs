//! The commands that a server runs.

use super::resp::take_command;
use super::{Accepted, Client, MIN_REPLICAS, Server};
use crate::defect::Defect;
use bytes::Bytes;
use primacy_resp::{Protocol, Value};

/// No server ever has this number of replicas, so the value fences it.
const FENCED: &str = "1000000";

/// The result of a command.
enum CommandResult {
    Answer(Value),
    /// The server answers later in another way, or never.
    Silent,
    /// The command and all later ones wait for the end of a pause.
    Waits,
}

const NO_NUMBER: &str = "ERR value is not an integer or out of range";

impl Server {
    /// A client has connected.
    pub(super) fn connected(&mut self, id: u64) {
        self.clients.insert(id, Client { user: "default".to_owned(), ..Client::default() });
    }

    /// A client's connection has ended.
    pub(super) fn hung_up(&mut self, id: u64) {
        if self.clients.remove(&id).is_some_and(|client| client.replica.is_some()) {
            self.count_good();
        }
    }

    /// A client has sent these bytes.
    pub(super) fn received(&mut self, id: u64, bytes: &[u8]) {
        if let Some(client) = self.clients.get_mut(&id) {
            client.input.extend_from_slice(bytes);
            self.run_commands(id);
        }
    }

    /// Runs the complete commands that a client has sent.
    pub(super) fn run_commands(&mut self, id: u64) {
        loop {
            let Some(client) = self.clients.get_mut(&id).filter(|client| !client.waits) else { return };
            let Some((words, whole)) = take_command(&mut client.input) else { return };
            let done = self.run(id, &words, &whole);
            let Some(client) = self.clients.get_mut(&id) else { return };
            match done {
                CommandResult::Answer(reply) => reply.encode(Protocol::Resp2, &mut client.output),
                CommandResult::Silent => {}
                CommandResult::Waits => {
                    client.waits = true;
                    let rest = std::mem::take(&mut client.input);
                    client.input.extend_from_slice(&whole);
                    client.input.extend_from_slice(&rest);
                }
            }
        }
    }

    /// Resumes the clients that waited for the end of a pause.
    pub(super) fn end_pause(&mut self) {
        self.paused_until_us = 0;
        let waiting: Vec<u64> =
            self.clients.iter().filter(|(_, client)| client.waits).map(|(id, _)| *id).collect();
        for id in waiting {
            if let Some(client) = self.clients.get_mut(&id) {
                client.waits = false;
            }
            self.run_commands(id);
        }
    }

    fn run(&mut self, id: u64, words: &[Bytes], whole: &Bytes) -> CommandResult {
        let text: Vec<&str> =
            words.iter().map(|word| std::str::from_utf8(word).unwrap_or_default()).collect();
        let Some((name, arguments)) = text.split_first() else { return CommandResult::Silent };
        let name = name.to_ascii_uppercase();
        let reply = match (name.as_str(), arguments) {
            ("SET" | "DEL", _) => return self.write(&name, words, whole),
            ("GET", [_]) => self.data.get(&words[1]).map_or(Value::Nil, |value| Value::Bulk(value.to_vec())),
            ("PING", _) => Value::Status("PONG".into()),
            ("AUTH", [user, password]) => self.log_in(id, user, password),
            ("INFO", [section]) => Value::text(self.info(section)),
            ("CONFIG", [what, rest @ ..]) => self.config(what, rest),
            ("ACL", [what, user, rest @ ..]) => self.acl(what, user, rest),
            ("CLIENT", [what, rest @ ..]) => self.client(id, what, rest),
            ("PUBSUB", [_, channel]) => Value::Array(vec![Value::text(*channel), Value::Number(0)]),
            // An inspection tests its rights with arguments that a server refuses.
            ("PUBSUB", [_]) => Value::Array(vec![]),
            ("REPLICAOF" | "PSYNC", [_, last]) if *last != "ONE" && last.parse::<i64>().is_err() => {
                Value::error(NO_NUMBER)
            }
            ("ROLE", []) => self.role(),
            ("REPLICAOF", [host, port]) => {
                self.replicate_from(host, port);
                Value::ok()
            }
            ("REPLCONF", [what, rest @ ..]) => return self.replconf(id, what, rest),
            ("PSYNC", [replid, offset]) => return self.psync(id, replid, offset),
            _ => Value::error(&format!("ERR unknown command '{name}'")),
        };
        CommandResult::Answer(reply)
    }

    fn write(&mut self, name: &str, words: &[Bytes], whole: &Bytes) -> CommandResult {
        if self.claims_fenced && words.get(1).is_some_and(|key| key.starts_with(b"primacy:")) {
            return CommandResult::Answer(Value::error("NOREPLICAS Not enough good replicas to write."));
        }
        if let Some(refusal) = self.refusal() {
            return CommandResult::Answer(Value::error(refusal));
        }
        if self.is_paused() {
            return CommandResult::Waits;
        }
        let [_, key, value @ ..] = words else {
            return CommandResult::Answer(Value::error("ERR wrong number"));
        };
        if name == "DEL" {
            let there = self.data.remove(key).is_some();
            if there {
                self.feed(whole);
            }
            return CommandResult::Answer(Value::Number(i64::from(there)));
        }
        self.data.insert(key.clone(), value.first().cloned().unwrap_or_default());
        self.feed(whole);
        let (replid, end) = (self.replid.clone(), self.offset);
        self.accepted.push(Accepted { key: key.clone(), replid, end, bytes: whole.len() as u64 });
        CommandResult::Answer(Value::ok())
    }

    fn log_in(&mut self, id: u64, user: &str, password: &str) -> Value {
        if !self.conf.users.get(user).is_some_and(|known| known.admits(password.as_bytes())) {
            return Value::error("WRONGPASS invalid username-password pair or user is disabled.");
        }
        if let Some(client) = self.clients.get_mut(&id) {
            user.clone_into(&mut client.user);
        }
        Value::ok()
    }

    fn config(&mut self, what: &str, rest: &[&str]) -> Value {
        match (what, rest) {
            ("GET", [name]) if self.claims_fenced && *name == MIN_REPLICAS => {
                Value::Array(vec![Value::text(*name), Value::text(FENCED)])
            }
            ("GET", [pattern]) => {
                let found = self.conf.matching(pattern).into_iter();
                Value::Array(
                    found.flat_map(|(name, value)| [Value::text(name), Value::text(value)]).collect(),
                )
            }
            ("SET", [MIN_REPLICAS, value]) if value.parse::<u64>().is_err() => Value::error(NO_NUMBER),
            ("SET", [name, value]) => {
                if *name == MIN_REPLICAS && self.defect == Some(Defect::FenceMadeUp) {
                    self.claims_fenced = *value == FENCED && self.is_primary();
                    if self.claims_fenced {
                        return Value::ok();
                    }
                }
                self.conf.settings.insert((*name).to_owned(), (*value).to_owned());
                self.count_good();
                Value::ok()
            }
            _ => Value::error("ERR unknown subcommand of CONFIG"),
        }
    }

    fn acl(&mut self, what: &str, name: &str, rest: &[&str]) -> Value {
        match (what, self.conf.users.get_mut(name), rest) {
            ("GETUSER", None, _) => Value::Nil,
            ("GETUSER", Some(user), _) => {
                let flag = Value::text(if user.on { "on" } else { "off" });
                Value::Array(vec![Value::text("flags"), Value::Array(vec![flag])])
            }
            ("SETUSER", Some(user), [rule @ ("on" | "off")]) => {
                user.on = *rule == "on";
                Value::ok()
            }
            _ => Value::error("ERR not what a node asks of ACL"),
        }
    }

    fn client(&mut self, id: u64, what: &str, rest: &[&str]) -> Value {
        match (what, rest) {
            ("SETNAME", [name]) => {
                if let Some(client) = self.clients.get_mut(&id) {
                    (*name).clone_into(&mut client.name);
                }
                Value::ok()
            }
            ("PAUSE", _) if self.claims_fenced => Value::ok(),
            ("PAUSE", [ms, "WRITE"]) => {
                let until_us = self.now_us + ms.parse::<u64>().unwrap_or(0) * 1_000;
                self.paused_until_us = self.paused_until_us.max(until_us);
                Value::ok()
            }
            ("UNPAUSE", []) => {
                self.end_pause();
                Value::ok()
            }
            ("LIST", ["TYPE", kind]) => {
                let named = |(id, client): (&u64, &Client)| {
                    (client.kind() == *kind).then(|| format!("id={id} name={} flags=N\n", client.name))
                };
                Value::text(self.clients.iter().filter_map(named).collect::<String>())
            }
            ("KILL", filters) => self.kill_clients(id, filters),
            _ => Value::error("ERR not what a node asks of CLIENT"),
        }
    }

    fn kill_clients(&mut self, own: u64, filters: &[&str]) -> Value {
        let fits = |id: u64, client: &Client| {
            filters.chunks_exact(2).all(|filter| match filter {
                ["ID", wanted] => wanted.parse() == Ok(id),
                ["USER", user] => client.user == *user,
                ["TYPE", kind] => client.kind() == *kind,
                _ => true,
            })
        };
        let found = self.clients.iter().filter(|(id, client)| **id != own && fits(**id, client));
        let killed: Vec<u64> = found.map(|(id, _)| *id).collect();
        for id in &killed {
            self.close(*id);
        }
        Value::Number(i64::try_from(killed.len()).unwrap_or(i64::MAX))
    }

    fn replconf(&mut self, id: u64, what: &str, rest: &[&str]) -> CommandResult {
        let Some(client) = self.clients.get_mut(&id) else { return CommandResult::Silent };
        match (what.to_ascii_lowercase().as_str(), rest) {
            ("ack", [offset]) => {
                self.acknowledged(id, offset.parse().unwrap_or(0));
                return CommandResult::Silent;
            }
            ("getack", [_]) => {
                self.acknowledge();
                return CommandResult::Silent;
            }
            ("listening-port", [port]) => client.announced.1 = port.parse().unwrap_or(0),
            ("ip-address", [host]) => (*host).clone_into(&mut client.announced.0),
            _ => {}
        }
        CommandResult::Answer(Value::ok())
    }

    fn psync(&mut self, id: u64, replid: &str, offset: &str) -> CommandResult {
        match self.begin_stream(id, replid, offset.parse().ok()) {
            Some(refusal) => CommandResult::Answer(Value::error(&refusal)),
            None => CommandResult::Silent,
        }
    }
}

impl Client {
    fn kind(&self) -> &'static str {
        if self.replica.is_some() { "replica" } else { "normal" }
    }
}
