//! A server with its role, its log and its connections. Its data is the log of the runs that have written. The shared
//! model decides whether it accepts a write.

use super::commands::Command;
use super::executor::{Task, below, has_come, now, one_in, until};
use super::group::Group;
use super::history::{Action, History, Login};
use super::invariants::ensure;
use super::network::Socket;
use crate::buffer::Buffer;
use primacy_core::Moment;
use primacy_redis_model::WriteCheck;
use primacy_resp::{Decoder, Limits, Protocol, Value};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;

/// What an entry of the log takes of the replication stream.
pub(super) const ENTRY_BYTES: u64 = 40;

#[derive(Default)]
pub(super) struct Member {
    /// Rises with each restart.
    pub(super) process: usize,
    pub(super) role: Role,
    /// The epoch of the history that it holds; 0 after a restart.
    pub(super) epoch: usize,
    pub(super) log: Vec<usize>,
    pub(super) writes: WriteCheck,
    /// Until then it closes some shared links instead of sending their replies.
    pub(super) evicts_until: Moment,
    pub(super) frozen_until: Moment,
    /// Where the member's scans begin.
    pub(super) first_key: usize,
    /// Whether some replies and messages are long.
    pub(super) pads: bool,
    pub(super) is_shard: bool,
    pub(super) peers: BTreeMap<usize, Box<Peer>>,
    pub(super) last_id: usize,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Role {
    Primary,
    #[default]
    Replica,
    Dead,
}

/// A connection as the server has it.
pub(super) struct Peer {
    pub(super) id: usize,
    pub(super) state: PeerState,
    task: Task,
    socket: Socket,
    decoder: Decoder,
    commands: VecDeque<Command>,
    output: Buffer,
}

#[derive(Default)]
pub(super) struct PeerState {
    pub(super) login: Login,
    /// The dialogue of the peer's last operation.
    pub(super) dialogue: Option<usize>,
    pub(super) is_shared: bool,
    /// The length of the log that `WAIT` would wait for.
    pub(super) awaited_position: usize,
    pub(super) is_read_only: bool,
    pub(super) is_asking: bool,
    pub(super) is_subscribed: bool,
    pub(super) watched_from: Option<usize>,
    pub(super) queued: Option<Vec<Command>>,
    pub(super) is_aborted: bool,
    /// The timeout of its first command.
    pub(super) blocked_until: Option<Moment>,
    pub(super) stream_read: Option<usize>,
}

impl Peer {
    pub(super) fn send(&mut self, value: &Value) {
        let mut bytes = Vec::new();
        value.encode(if self.state.login.is_resp3 { Protocol::Resp3 } else { Protocol::Resp2 }, &mut bytes);
        self.output.append(&bytes);
    }

    pub(super) fn wake(&self) {
        self.task.wake_at(now());
    }

    fn flush(&mut self) {
        self.output.drop_first(self.socket.write(&self.output));
    }
}

/// Serves a connection to the member at `site`.
pub(super) async fn serve(group: Rc<Group>, site: usize, socket: Socket) {
    let Some(id) = group.member(site).accept(socket) else { return };
    until(|| {
        let mut member = group.member(site);
        if !has_come(member.frozen_until) {
            return false;
        }
        // After a restart the id may be that of another connection.
        if member.peers.get(&id).is_none_or(|peer| peer.task != Task::current()) {
            return true;
        }
        let (mut peer, length) = (member.peers.remove(&id).unwrap(), member.log.len());
        let is_open = member.serve(&mut peer, &mut group.history.borrow_mut());
        member.peers.extend(is_open.then_some((id, peer)));
        if member.log.len() > length {
            group.written.notify();
        }
        !is_open
    })
    .await;
}

impl Member {
    pub(super) fn offset(&self) -> u64 {
        self.log.len() as u64 * ENTRY_BYTES
    }

    /// Whether `min-replicas-to-write` fences the member.
    pub(super) fn is_fenced(&self) -> bool {
        self.writes.primary_refusal().is_some()
    }

    pub(super) fn lift_fence(&mut self) {
        self.writes = WriteCheck::default();
        self.peers.values().for_each(|peer| peer.wake());
    }

    /// `REPLICAOF` answers and closes blocked clients. Commands that the pause has delayed run afterwards.
    pub(super) fn demote(&mut self) {
        let had_slots = std::mem::take(&mut self.role) == Role::Primary && self.is_shard;
        for peer in self.peers.values_mut().filter(|peer| had_slots && peer.state.is_subscribed) {
            peer.state.is_subscribed = false;
            peer.send(&Value::Push(vec![Value::text("sunsubscribe"), Value::text("news"), Value::Number(0)]));
        }
        for (_, mut peer) in self.peers.extract_if(.., |_, peer| peer.state.blocked_until.is_some()) {
            peer.send(&Value::error(
                "UNBLOCKED force unblock from blocking operation, instance state changed",
            ));
            peer.flush();
        }
        self.lift_fence();
    }

    pub(super) fn kill(&mut self) {
        self.role = Role::Dead;
        for peer in std::mem::take(&mut self.peers).into_values() {
            peer.socket.reset();
        }
    }

    pub(super) fn restart(&mut self) {
        *self = Member {
            process: self.process + 1,
            first_key: below(8),
            pads: self.pads,
            is_shard: self.is_shard,
            ..Member::default()
        };
    }

    /// Takes the stream of a primary, or a full copy if its own history is another one.
    pub(super) fn replicate(&mut self, epoch: usize, log: &[usize], history: &History) {
        match log.strip_prefix(&self.log[..]).filter(|_| self.epoch > 0) {
            Some(new) => new.iter().for_each(|run| self.append(*run, history)),
            None if self.epoch == epoch => {}
            None => self.log = log.to_vec(),
        }
        self.epoch = epoch;
    }

    pub(super) fn append(&mut self, run: usize, history: &History) {
        self.log.push(run);
        let action = history.operation_of(run).action;
        if action == Action::Publish {
            self.publish(run);
        } else if matches!(action, Action::Push | Action::Append) {
            self.peers
                .values()
                .filter(|peer| peer.state.blocked_until.is_some())
                .for_each(|peer| peer.wake());
        }
    }

    pub(super) fn publish(&mut self, run: usize) {
        let message = self.message(run);
        for peer in self.peers.values_mut().filter(|peer| peer.state.is_subscribed) {
            peer.send(&message);
            peer.wake();
        }
    }

    pub(super) fn message(&self, run: usize) -> Value {
        Value::Push(vec![Value::text("message"), Value::text("news"), self.receipt(run)])
    }

    pub(super) fn receipt(&self, run: usize) -> Value {
        Value::text(run.to_string() + &".".repeat(if self.pads && one_in(6) { below(120_000) } else { 0 }))
    }

    fn accept(&mut self, socket: Socket) -> Option<usize> {
        (self.role != Role::Dead).then(|| {
            self.last_id += 1;
            let (id, task, decoder) = (self.last_id, Task::current(), Decoder::new(&Limits::REPLIES));
            let (state, commands, output) = Default::default();
            self.peers.insert(id, Box::new(Peer { id, state, task, socket, decoder, commands, output }));
            id
        })
    }

    /// Returns false at the end of the connection, which drops a blocked or delayed command.
    fn serve(&mut self, peer: &mut Peer, history: &mut History) -> bool {
        loop {
            while let Some(command) = peer.commands.pop_front() {
                let Some(reply) = self.answer(peer, &command, history) else {
                    let holds_read = peer.state.is_shared && peer.commands.iter().any(Command::is_read);
                    ensure!(PauseSparesReads, !holds_read, "a read waits behind the write of another client");
                    peer.commands.push_front(command);
                    break;
                };
                (peer.state.blocked_until, peer.state.stream_read) = (None, None);
                peer.state.is_asking = command.is_asking();
                peer.send(&reply);
            }
            if peer.state.is_shared && now() < self.evicts_until && !peer.output.is_empty() && one_in(2) {
                return false;
            }
            peer.flush();
            let Some(segment) = peer.socket.read() else { return true };
            let mut rest = &segment.bytes[..];
            if rest.is_empty() {
                let is_paused = peer.state.is_shared && !peer.commands.is_empty() && !self.is_fenced();
                ensure!(PauseSparesLinks, !is_paused, "the gate ends a shared link with paused writes");
                return false;
            }
            while !rest.is_empty() {
                let words = peer.decoder.command(&mut rest).unwrap().filter(|words| !words.is_empty());
                peer.commands
                    .extend(words.map(|words| Command::new(words, segment.written_at, &peer.state, history)));
            }
        }
    }
}
