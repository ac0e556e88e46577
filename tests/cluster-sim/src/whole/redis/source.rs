//! A server as the source of a stream: its backlog, partial and full resyncs, and the count of its replicas.

use super::Server;
use super::resp::take_command;
use crate::defect::Defect;
use bytes::{Bytes, BytesMut};
use std::collections::VecDeque;

/// The longest duration of a full copy in microseconds.
const COPY_MAX_US: u64 = 400_000;

/// The last part of the stream, kept for replicas that reconnect.
#[derive(Debug)]
pub(super) struct Backlog {
    /// The offset of its first byte.
    pub(super) first: u64,
    bytes: VecDeque<u8>,
}

/// A connection that receives the stream.
#[derive(Debug)]
pub(super) struct Replica {
    pub(super) host: String,
    pub(super) port: u16,
    pub(super) online: bool,
    /// The second, by the server's wall clock, in which the replica last sent something.
    pub(super) heard_s: u64,
    /// Whether the replica's last message arrived while the server was frozen.
    pub(super) heard_late: bool,
    pub(super) acknowledged: u64,
    /// When the replica's full copy is ready. None if it needs no copy or has received it.
    pub(super) copy_at_us: Option<u64>,
    /// The part of the stream that is still to be sent to it.
    pub(super) stream: BytesMut,
}

impl Server {
    /// Counts the replicas that are attached and were not silent for long.
    pub(super) fn count_good(&mut self) {
        let (at, mut lag) = (self.unix_s(), self.conf.number("min-replicas-max-lag"));
        if self.defect == Some(Defect::SilenceCounts) {
            lag = u64::MAX;
        }
        let replicas = self.clients.values().filter_map(|client| client.replica.as_ref());
        let good = replicas.filter(|replica| replica.online && at.saturating_sub(replica.heard_s) <= lag);
        self.good = good.count() as u64;
    }

    /// Appends bytes to the stream. The replicas receive them at the end of the turn.
    pub(super) fn feed(&mut self, bytes: &Bytes) {
        let Some(backlog) = &mut self.backlog else {
            // Like Redis: the offset rises, but no replica could continue from here.
            self.offset += 1;
            return;
        };
        self.offset += bytes.len() as u64;
        backlog.bytes.extend(bytes);
        let surplus = (backlog.bytes.len() as u64).saturating_sub(self.conf.number("repl-backlog-size"));
        backlog.bytes.drain(..surplus as usize);
        backlog.first += surplus;
        for replica in self.clients.values_mut().filter_map(|client| client.replica.as_mut()) {
            replica.stream.extend_from_slice(bytes);
        }
    }

    /// A client asks for the stream from `first` on. Returns the reason of a refusal.
    pub(super) fn begin_stream(&mut self, id: u64, replid: &str, first: Option<u64>) -> Option<String> {
        if !self.is_primary() && self.follows().is_none() {
            return Some("NOMASTERLINK Can't SYNC while not connected with my master".to_owned());
        }
        let client = self.clients.get(&id)?;
        if !client.output.is_empty() {
            return Some("ERR SYNC and PSYNC are invalid with pending output".to_owned());
        }
        let (host, port) = client.announced.clone();
        let rest = first.and_then(|first| self.rest_of(replid, first));
        if rest.is_none() && self.backlog.is_none() {
            self.replid = super::hex_id(&mut self.dice);
            self.replid2 = None;
            self.open_backlog();
        }
        *if rest.is_none() { &mut self.resyncs.0 } else { &mut self.resyncs.1 } += 1;
        let copy_at_us = rest.is_none().then(|| self.now_us + self.dice.range(5_000, COPY_MAX_US));
        let line = match rest {
            Some(_) => format!("+CONTINUE {}\r\n", self.replid),
            None => format!("+FULLRESYNC {} {}\r\n", self.replid, self.offset),
        };
        let replica = Replica {
            host,
            port,
            online: rest.is_some(),
            heard_s: self.unix_s(),
            heard_late: false,
            acknowledged: 0,
            copy_at_us,
            stream: rest.unwrap_or_default(),
        };
        // The copy contains the data at the time of the request. The stream continues from there.
        let copy = copy_at_us.map(|_| self.copy());
        let client = self.clients.get_mut(&id)?;
        client.output.extend_from_slice(line.as_bytes());
        client.replica = Some(replica);
        client.copy = copy;
        self.count_good();
        None
    }

    /// The stream from `first` on, if it belongs to that history and is still in the backlog.
    fn rest_of(&self, replid: &str, first: u64) -> Option<BytesMut> {
        let before = self.replid2.as_ref().is_some_and(|(id, end)| id == replid && first <= *end);
        let backlog = self.backlog.as_ref().filter(|_| replid == self.replid || before)?;
        let skipped = first.checked_sub(backlog.first)? as usize;
        let mut rest: Option<BytesMut> =
            (skipped <= backlog.bytes.len()).then(|| backlog.bytes.iter().skip(skipped).copied().collect());
        if self.defect == Some(Defect::GapInStream) {
            // The replica reads the next command from its beginning on.
            let _ = rest.as_mut().and_then(take_command);
        }
        rest
    }

    pub(super) fn open_backlog(&mut self) {
        self.backlog = Some(Backlog { first: self.offset + 1, bytes: VecDeque::new() });
    }

    fn copy(&mut self) -> Bytes {
        let mark = super::hex_id(&mut self.dice);
        let mut copy = BytesMut::from(format!("$EOF:{mark}\r\n").as_bytes());
        copy.extend_from_slice(&self.data.dump());
        copy.extend_from_slice(mark.as_bytes());
        copy.freeze()
    }

    /// Sends the copies that are ready.
    pub(super) fn send_copies(&mut self) {
        let now_us = self.now_us;
        for client in self.clients.values_mut() {
            let Some(replica) = &mut client.replica else { continue };
            if replica.copy_at_us.is_some_and(|at_us| at_us <= now_us) {
                replica.copy_at_us = None;
                client.output.extend_from_slice(&client.copy.take().unwrap_or_default());
            }
        }
    }

    /// A replica reports its offset. After a copy its stream begins with the first report.
    pub(super) fn acknowledged(&mut self, id: u64, offset: u64) {
        let (heard_s, late) = (self.unix_s(), self.first_turn);
        let replica = self.clients.get_mut(&id).and_then(|client| client.replica.as_mut());
        let Some(replica) = replica else { return };
        (replica.heard_s, replica.heard_late) = (heard_s, late);
        replica.acknowledged = replica.acknowledged.max(offset);
        if !replica.online && replica.copy_at_us.is_none() {
            replica.online = true;
            self.count_good();
        }
    }

    /// Closes the connections of all replicas. They must connect again and ask for the current history.
    pub(super) fn disconnect_replicas(&mut self) {
        let all = self.clients.iter().filter(|(_, client)| client.replica.is_some());
        let all: Vec<u64> = all.map(|(id, _)| *id).collect();
        for id in all {
            self.close(id);
        }
    }
}
