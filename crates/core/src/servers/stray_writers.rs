//! Finds the clients that go on writing to a former primary.
//!
//! The problem: a former primary closes its connections once. A load balancer notices the change only at its next
//! check, and leads the clients back until then. They keep those connections, and every write is refused. Other
//! clients read from that member on purpose, and must keep theirs. The idea: the server counts its refusals for each
//! command, and lists the last command of each connection. So a connection is closed when its last command is one
//! that the server has just refused.
//!
//! A client that reads after each write never shows a write. So when refusals go on and no connection explains them,
//! the active connections that began soon after the change are closed, with growing pauses.

use crate::Moment;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A load balancer leads clients to a former primary for at most this long.
pub const MISLED_MAX: Duration = Duration::from_mins(2);
/// A server counts ages in whole seconds.
const ROUNDING: Duration = Duration::from_secs(1);
/// After so many looks with unexplained refusals, connections are closed on suspicion for the first time.
const UNEXPLAINED_MIN: u32 = 4;

/// The counters of a standby.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Refusals {
    /// The writes that it has refused because it is no primary.
    pub writes: u64,
    /// The connections that it has accepted.
    pub connections: u64,
    /// The refused calls of each command, for any reason.
    pub calls: BTreeMap<String, u64>,
}

/// A connection of an application.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientConnection {
    /// The id of the connection at the server.
    pub id: u64,
    /// The last command on the connection.
    pub command: String,
    /// The time since it began.
    pub age: Duration,
    /// The time since its last command.
    pub idle: Duration,
    /// Whether the connection has told the server that it means to read from a standby.
    pub is_reader: bool,
}

/// Writes that a standby has refused between two looks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RefusedWrites {
    commands: BTreeSet<String>,
    since: Moment,
    /// Whether the writes may all come from connections that have ended: short ones, or those closed at the last look.
    may_have_left: bool,
}

/// What is known of the writers at one former primary.
#[derive(Clone, Debug)]
pub struct StrayWriters {
    replaced_at: Moment,
    last: Option<(Moment, Refusals)>,
    unexplained: u32,
    has_closed: bool,
}

impl StrayWriters {
    /// Starts to watch a member that was replaced at `replaced_at`.
    pub fn new(replaced_at: Moment) -> StrayWriters {
        StrayWriters { replaced_at, last: None, unexplained: 0, has_closed: false }
    }

    /// Takes in the counters that the member was asked for `at` that moment. Returns what it has refused since the
    /// last look, if that includes a write.
    pub fn take_in(&mut self, counted: Refusals, at: Moment) -> Option<RefusedWrites> {
        let before = self.last.take().filter(|(_, before)| counted.writes > before.writes);
        let has_closed = std::mem::take(&mut self.has_closed);
        let refused = before.map(|(since, before)| {
            let risen = counted.calls.iter().filter(|(name, calls)| before.calls.get(*name) < Some(calls));
            let connections = counted.connections.saturating_sub(before.connections);
            let may_have_left = has_closed || connections >= counted.writes - before.writes;
            RefusedWrites { commands: risen.map(|(name, _)| name.clone()).collect(), since, may_have_left }
        });
        self.last = Some((at, counted));
        refused
    }

    /// The ids of the connections to close, of those that the member had `at` that moment.
    pub fn choose(&mut self, refused: &RefusedWrites, clients: &[ClientConnection], at: Moment) -> Vec<u64> {
        let active = clients.iter().filter(|client| client.idle <= at.since(refused.since) + ROUNDING);
        let writers = active.clone().filter(|client| refused.commands.contains(&client.command));
        let writers: Vec<u64> = writers.map(|client| client.id).collect();
        if !writers.is_empty() || refused.may_have_left {
            self.has_closed = !writers.is_empty();
            return writers;
        }
        self.unexplained = self.unexplained.saturating_add(1);
        if self.unexplained < UNEXPLAINED_MIN || !self.unexplained.is_power_of_two() {
            return Vec::new();
        }
        self.has_closed = true;
        let may_be_misled = |client: &&ClientConnection| {
            !client.is_reader && client.age + MISLED_MAX >= at.since(self.replaced_at)
        };
        active.filter(may_be_misled).map(|client| client.id).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client(id: u64, command: &str, age_s: u64, idle_s: u64) -> ClientConnection {
        let (age, idle) = (Duration::from_secs(age_s), Duration::from_secs(idle_s));
        ClientConnection { id, command: command.to_owned(), age, idle, is_reader: false }
    }

    fn look(strays: &mut StrayWriters, second: u64, sets: u64, clients: &[ClientConnection]) -> Vec<u64> {
        let (at, calls) = (Moment(second * 1_000_000), [("set".to_owned(), sets), ("get".to_owned(), 7)]);
        let refused = strays.take_in(Refusals { writes: sets, connections: 0, calls: calls.into() }, at);
        refused.map_or_default(|refused| strays.choose(&refused, clients, at))
    }

    #[test]
    fn only_a_connection_whose_write_was_just_refused_is_closed() {
        let mut strays = StrayWriters::new(Moment(0));
        let clients = [client(1, "set", 3, 0), client(2, "get", 3, 0), client(3, "set", 90, 60)];
        assert_eq!(look(&mut strays, 3_600, 5, &clients), [], "these refusals may be old");
        assert_eq!(look(&mut strays, 3_601, 5, &clients), []);
        assert_eq!(look(&mut strays, 3_602, 6, &clients), [1]);
        assert_eq!(look(&mut strays, 3_603, 0, &clients), [], "the counters were reset");
    }

    #[test]
    fn writers_that_connect_for_each_write_cost_no_reader_its_connection() {
        let mut strays = StrayWriters::new(Moment(0));
        for n in 0..20 {
            let counted = Refusals { writes: n, connections: n, calls: [("set".to_owned(), n)].into() };
            let Some(refused) = strays.take_in(counted, Moment(n)) else { continue };
            assert_eq!(strays.choose(&refused, &[client(1, "get", 0, 0)], Moment(n)), []);
        }
    }

    #[test]
    fn unexplained_refusals_close_the_connections_of_the_change_ever_more_seldom() {
        let mut strays = StrayWriters::new(Moment(0));
        let reader = ClientConnection { is_reader: true, ..client(2, "get", 600, 0) };
        let clients = [client(1, "get", 600, 0), reader, client(3, "get", 60, 0), client(4, "get", 600, 60)];
        let closed = (0..20).map(|n| (n, look(&mut strays, 600 + n, n, &clients)));
        let closed: Vec<_> = closed.filter(|(_, ids)| !ids.is_empty()).collect();
        assert_eq!(closed, [(4, vec![1]), (9, vec![1]), (18, vec![1])]);
    }
}
