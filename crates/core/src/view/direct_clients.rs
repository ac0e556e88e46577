//! Finds the clients that write to a Redis primary without a gate.
//!
//! The problem: a server lists only the connections of this moment, each with its last command. So it never shows a write
//! of a client that connects for each request, or reads after each write. The idea: two comparisons. A connection that no
//! gate claims is direct. And writes that the server counts beyond those that the gates have sent are direct too.
//!
//! A client that shows no write is found only by chance while scripts or modules write in every second, if it writes
//! less than about 1 % of what the gates write, or if it sends only `DEL` or blocking commands. Behind NAT the counts
//! alone decide, and the leader waits a silent primary out while they cannot be compared.
//!
//! This module must not know how the server and the nodes are asked.

use crate::{CollectOrdered, Moment};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

/// Stands for the address of a writer whose connections are too short to be listed.
pub const UNSEEN: &str = "an unknown address";
/// How long a client counts after it was last seen.
pub const COUNTS_FOR: Duration = Duration::from_secs(30);
/// How long a gate remembers a closed connection. A server that was cut off may list it for minutes.
pub const KNOWN_FOR_MAX: Duration = Duration::from_mins(10);
/// Requests that were delayed on their way cause one surplus of writes. A second one within this time has a client.
const SURPLUS_AGAIN_WITHIN: Duration = Duration::from_secs(150);
/// A server counts times in whole seconds.
const ROUNDING: Duration = Duration::from_secs(1);

/// What the last command of a connection says of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Usage {
    /// The connection belongs to Primacy.
    Own,
    /// The connection has written, or has run a script or a transaction.
    Write,
    /// The connection has read data.
    Read,
    /// The connection has touched no data, as with a health check.
    Other,
}

/// A connection as the primary lists it.
#[derive(Clone, Debug)]
pub struct ListedClient {
    /// The server never uses it again.
    pub id: u64,
    /// `IP:PORT`, or the path of a Unix socket.
    pub address: String,
    /// What the connection has done last.
    pub usage: Usage,
    /// The time since then.
    pub idle: Duration,
    /// The time since the connection was opened.
    pub age: Duration,
}

/// What the primary shows at one moment.
#[derive(Clone, Debug, Default)]
pub struct ClientList {
    /// The client connections of the primary.
    pub clients: Vec<ListedClient>,
    /// The calls of the write commands that gates count too.
    pub writes: u64,
    /// The calls that cause writes which no gate counts, such as scripts.
    pub opaque_calls: u64,
}

/// What the gates say after the primary has answered.
#[derive(Clone, Debug, Default)]
pub struct GateClaims {
    /// The listed connections that the gates have opened.
    pub ids: BTreeSet<u64>,
    /// The hosts from which the gates connect to the primary.
    pub hosts: BTreeSet<IpAddr>,
    /// The IP addresses at which the nodes listen. A node that has just started has no connection to the primary yet.
    pub nodes: BTreeSet<IpAddr>,
    /// The IP addresses of the nodes that were removed since this one started.
    pub removed_nodes: BTreeSet<IpAddr>,
    /// The writes that the gates have sent; none unless every node has answered.
    pub writes: Option<u64>,
    /// How far back the gates know their connections. A connection idle for longer may be left from an earlier process.
    pub known_for: Duration,
}

/// The result of one look.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DirectWriters {
    /// The address of each, and until when it counts.
    pub found: Vec<(String, Moment)>,
    /// False if a connection may write, and nothing shows whether it is of a gate.
    pub is_conclusive: bool,
}

/// What is known of the clients of one primary under one epoch.
#[derive(Debug, Default)]
pub struct DirectClients {
    origins: BTreeMap<u64, ClientOrigin>,
    counts: Option<WriteCounts>,
    surplus_at: Option<Moment>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ClientOrigin {
    Gate,
    DirectReader,
    DirectWriter,
    /// The connection is older than a gate or comes from the host of a removed node, and was last used at this age. A server
    /// that was frozen or cut off runs the last requests of an earlier process late. Only a further use shows a client.
    MayBeLeftOver(Duration),
}

#[derive(Clone, Copy, Debug)]
struct WriteCounts {
    at: Moment,
    of_server: u64,
    of_gates: u64,
    opaque_calls: u64,
    /// How many writes of the gates may still have been on their way.
    under_way: Option<u64>,
}

/// The writes of the primary since the last look, beside those of the gates.
#[derive(Clone, Copy, PartialEq, Eq)]
enum WriteBalance {
    Even,
    /// There is no earlier look to compare with.
    Pending,
    /// Scripts have run, so any connection that was used in this time may have written.
    Opaque(Duration),
    /// The primary has had more, for the second time within this time.
    Surplus(Duration),
}

impl DirectClients {
    /// The connections about which the gates must be asked.
    pub fn unclaimed<'a>(&'a self, list: &'a ClientList) -> impl Iterator<Item = &'a ListedClient> {
        let is_open = |id| matches!(self.origins.get(id), None | Some(ClientOrigin::MayBeLeftOver(_)));
        list.clients.iter().filter(move |client| client.touches_data() && is_open(&client.id))
    }

    /// Takes in one look. A connection that has written once is a writer for as long as it is open.
    pub fn take_in(&mut self, list: &ClientList, claims: &GateClaims, at: Moment) -> DirectWriters {
        let (balance, node_hosts) = (self.balance(list, claims, at), node_hosts(list));
        // Every node has a connection of its own. If none comes from the host of a gate, NAT or a proxy lies between.
        let is_translated = !claims.hosts.is_subset(&node_hosts);
        let before = std::mem::take(&mut self.origins);
        let (mut addresses, mut is_conclusive) = (Vec::new(), true);
        for client in &list.clients {
            let (known, first_use) = match before.get(&client.id).copied() {
                Some(ClientOrigin::MayBeLeftOver(first_use)) => (None, first_use),
                known => (known, client.last_use()),
            };
            let predates_a_gate =
                claims.known_for < KNOWN_FOR_MAX && client.age + ROUNDING > claims.known_for;
            let is_of_removed_node = client.host().is_some_and(|ip| claims.removed_nodes.contains(&ip));
            let may_be_left_over =
                (predates_a_gate || is_of_removed_node) && client.last_use() <= first_use + ROUNDING;
            let is_of_node = |ip| node_hosts.contains(&ip) || claims.nodes.contains(&ip);
            let may_be_gate = claims.writes.is_none() || client.host().is_some_and(is_of_node);
            let origin = match known {
                Some(ClientOrigin::DirectReader) | None if claims.ids.contains(&client.id) => {
                    ClientOrigin::Gate
                }
                None if !client.touches_data()
                    || (may_be_gate && client.idle + ROUNDING > claims.known_for) =>
                {
                    continue;
                }
                None if claims.writes.is_none() || (may_be_gate && is_translated) => {
                    is_conclusive &= balance == WriteBalance::Even;
                    continue;
                }
                None if (may_be_gate || is_of_removed_node) && may_be_left_over => {
                    is_conclusive &= balance == WriteBalance::Even;
                    ClientOrigin::MayBeLeftOver(first_use)
                }
                Some(ClientOrigin::DirectReader) | None if client.usage == Usage::Write => {
                    ClientOrigin::DirectWriter
                }
                Some(origin) => origin,
                None => ClientOrigin::DirectReader,
            };
            let is_suspect = known == Some(ClientOrigin::DirectReader)
                && matches!(balance, WriteBalance::Opaque(time) | WriteBalance::Surplus(time) if client.idle <= time + ROUNDING);
            if origin == ClientOrigin::DirectWriter || is_suspect {
                addresses.push(client.address.clone());
            }
            self.origins.insert(client.id, origin);
        }
        let mut counts_for = COUNTS_FOR;
        if let WriteBalance::Surplus(pause) = balance {
            counts_for = counts_for.max(2 * pause);
            if addresses.is_empty() {
                addresses.push(UNSEEN.to_owned());
            }
        }
        let found = addresses.into_iter().map(|address| (address, at.after(counts_for))).collect();
        DirectWriters { found, is_conclusive }
    }

    fn balance(&mut self, list: &ClientList, claims: &GateClaims, at: Moment) -> WriteBalance {
        let before = self.counts.take();
        let Some(of_gates) = claims.writes else { return WriteBalance::Pending };
        // A gate that starts again counts from 0.
        let before = before.filter(|before| at.since(before.at) < claims.known_for);
        let sent = before.and_then(|before| of_gates.checked_sub(before.of_gates));
        let (of_server, opaque_calls) = (list.writes, list.opaque_calls);
        let counts =
            self.counts.insert(WriteCounts { at, of_server, of_gates, opaque_calls, under_way: sent });
        let Some((before, sent)) = before.zip(sent) else { return WriteBalance::Pending };
        if before.opaque_calls != opaque_calls {
            return WriteBalance::Opaque(at.since(before.at));
        }
        let Some((under_way, run)) = before.under_way.zip(of_server.checked_sub(before.of_server)) else {
            return WriteBalance::Pending;
        };
        if let Some(left) = under_way.saturating_add(sent).checked_sub(run) {
            // The server does not count what it refuses, and that must not excuse later writes.
            counts.under_way = Some(left.min(sent));
            return WriteBalance::Even;
        }
        let pause = self.surplus_at.replace(at).map(|last| at.since(last));
        pause
            .filter(|pause| *pause <= SURPLUS_AGAIN_WITHIN)
            .map_or(WriteBalance::Pending, WriteBalance::Surplus)
    }
}

impl ListedClient {
    fn touches_data(&self) -> bool {
        matches!(self.usage, Usage::Write | Usage::Read)
    }

    /// The age of the connection at its last command.
    fn last_use(&self) -> Duration {
        self.age.saturating_sub(self.idle)
    }

    fn host(&self) -> Option<IpAddr> {
        self.address.parse().ok().map(|address: SocketAddr| address.ip().to_canonical())
    }
}

/// The hosts under which the primary sees the nodes.
fn node_hosts(list: &ClientList) -> BTreeSet<IpAddr> {
    list.clients
        .iter()
        .filter(|client| client.usage == Usage::Own)
        .filter_map(ListedClient::host)
        .collect_ordered()
}

#[cfg(test)]
mod tests {
    use super::*;

    const APPLICATION: &str = "10.0.0.9:4000";

    /// A primary with one connection of a node at 10.0.0.1, and one of its gate.
    struct Scene {
        rule: DirectClients,
        list: ClientList,
        claims: GateClaims,
        at: Moment,
    }

    impl Scene {
        fn new() -> Scene {
            let hosts = [IpAddr::from([10, 0, 0, 1])].into();
            let claims = GateClaims {
                ids: [1].into(),
                hosts,
                nodes: [].into(),
                removed_nodes: [].into(),
                writes: Some(0),
                known_for: Duration::from_mins(1),
            };
            let mut scene =
                Scene { rule: DirectClients::default(), list: ClientList::default(), claims, at: Moment(0) };
            scene.connect("10.0.0.1:3000", Usage::Own);
            scene.connect("10.0.0.1:3001", Usage::Write);
            scene.after(3, 100, 100);
            scene
        }

        fn connect(&mut self, address: &str, usage: Usage) {
            let (id, address) = (self.list.clients.len() as u64, address.to_owned());
            self.list.clients.push(ListedClient {
                id,
                address,
                usage,
                idle: Duration::ZERO,
                age: Duration::ZERO,
            });
        }

        /// All that is found in so many seconds, in each of which so many writes are sent and run. `?` is a doubt.
        fn after(&mut self, seconds: u32, sent: u64, run: u64) -> String {
            let mut all = BTreeSet::new();
            for _ in 0..seconds {
                self.at = self.at.after(Duration::from_secs(1));
                self.list.writes += run;
                self.claims.writes = self.claims.writes.map(|writes| writes + sent);
                let writers = self.rule.take_in(&self.list, &self.claims, self.at);
                all.extend(writers.found.into_iter().map(|(address, _)| address));
                all.extend((!writers.is_conclusive).then(|| "?".to_owned()));
            }
            Vec::from_iter(all).join(" ")
        }
    }

    #[test]
    fn a_connection_is_a_writer_from_its_first_write_until_it_closes() {
        let mut scene = Scene::new();
        scene.connect("10.0.0.1:3002", Usage::Other);
        for (usage, found) in
            [(Usage::Read, ""), (Usage::Write, "10.0.0.1:3002"), (Usage::Other, "10.0.0.1:3002")]
        {
            scene.list.clients[2].usage = usage;
            assert_eq!(scene.after(2, 100, 100), found, "{usage:?}");
        }
        scene.connect(APPLICATION, Usage::Write);
        scene.list.clients.remove(2);
        scene.list.clients[2].idle = 2 * scene.claims.known_for;
        assert_eq!(scene.after(1, 100, 100), APPLICATION, "no gate has left it behind");
    }

    #[test]
    fn the_counts_show_a_writer_that_the_list_hides() {
        let mut scene = Scene::new();
        assert_eq!(scene.after(600, 100, 50), "", "the server refuses half of them");
        assert_eq!(scene.after(22, 100, 110), UNSEEN);
        scene.connect(APPLICATION, Usage::Read);
        assert_eq!(scene.after(11, 100, 110), APPLICATION);
    }

    #[test]
    fn delayed_writes_and_scripts_of_gates_are_no_direct_client() {
        let mut scene = Scene::new();
        assert_eq!(scene.after(5, 100, 0) + &scene.after(1, 100, 600) + &scene.after(5, 100, 100), "");
        scene.connect(APPLICATION, Usage::Read);
        for found in ["", APPLICATION] {
            scene.list.opaque_calls += 1;
            assert_eq!(scene.after(1, 100, 900), found, "nothing shows that a lasting connection only reads");
        }
    }

    #[test]
    fn a_connection_from_before_the_start_of_a_gate_is_named_once_it_is_used_again() {
        let mut scene = Scene::new();
        scene.connect("10.0.0.1:3002", Usage::Write);
        scene.list.clients[2].age = 2 * scene.claims.known_for;
        assert_eq!(scene.after(3, 100, 100), "", "the server has run the last request of a killed gate late");
        scene.list.opaque_calls += 1;
        assert_eq!(scene.after(1, 100, 100), "?");
        scene.list.clients[2].age += Duration::from_secs(2);
        assert_eq!(scene.after(1, 100, 100), "10.0.0.1:3002");
    }

    #[test]
    fn what_a_node_has_left_behind_is_not_named_before_that_node_has_connected() {
        let mut scene = Scene::new();
        scene.connect("10.0.0.2:3000", Usage::Write);
        (scene.list.clients[2].age, scene.list.clients[2].idle) = (Duration::from_mins(1), ROUNDING);
        (scene.claims.known_for, scene.claims.nodes) = (ROUNDING / 2, [[10, 0, 0, 2].into()].into());
        assert_eq!(scene.after(1, 100, 100), "");
    }

    #[test]
    fn a_connection_from_the_host_of_a_removed_node_is_named_once_it_is_used_again() {
        let mut scene = Scene::new();
        scene.claims.removed_nodes = [[10, 0, 0, 2].into()].into();
        scene.after(1, 100, 100);
        scene.connect("10.0.0.2:3001", Usage::Write);
        assert_eq!(scene.after(3, 100, 100), "");
        scene.list.clients[2].age = 3 * ROUNDING;
        assert_eq!(scene.after(1, 100, 100), "10.0.0.2:3001");
    }

    #[test]
    fn a_connection_that_may_be_of_a_gate_is_not_named() {
        let mut scene = Scene::new();
        scene.claims.writes = None;
        assert_eq!(scene.after(1, 100, 100), "", "the silent node has claimed its connection");
        scene.connect("10.0.0.1:3002", Usage::Write);
        assert_eq!(scene.after(1, 100, 100), "?");
        (scene.claims.writes, scene.list.clients[2].idle) = (Some(0), scene.claims.known_for);
        assert_eq!(scene.after(3, 100, 100), "", "the node has restarted");
        scene.claims.hosts = [IpAddr::from([192, 168, 0, 1])].into();
        scene.connect("10.0.0.1:3003", Usage::Write);
        assert_eq!(scene.after(3, 100, 100), "", "behind NAT the counts decide");
        scene.list.opaque_calls += 1;
        assert_eq!(scene.after(1, 100, 100), "?");
    }
}
