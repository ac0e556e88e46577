//! Lists the clients of this node's gates.
//!
//! The problem: a server sees only the gate's address. The idea: a gate remembers the source address of each
//! connection that it opens for a client, so an address from the server's logs leads back to that client.

use super::entrance::Relay;
use crate::site::SiteServices;
use primacy_core::{GroupName, MemberSpec, Moment};
use primacy_redis_gate::{ClientLink, GateClient};
use primacy_runtime::{now, wall};
use primacy_wire::{Refusal, v1};
use std::cmp::Reverse;
use std::net::{IpAddr, SocketAddr};

/// The size of one node's answer. gRPC accepts 4 MiB.
const ANSWER_BYTES_MAX: usize = 4_000_000;
/// What the tags, lengths and numbers of a client and of a link take at most.
const CLIENT_BYTES: usize = 48;
const LINK_BYTES: usize = 8;
const TEXT_CHARS_MAX: usize = 128;

/// Which clients are asked for.
#[derive(Clone, Copy)]
pub struct ClientFilter {
    address: Option<(IpAddr, Option<u16>)>,
    is_only_closed: bool,
}

impl ClientFilter {
    /// The filter that a request asks for.
    pub fn of(request: &v1::ClientsRequest) -> Result<ClientFilter, Refusal> {
        let parse = |text: &str| {
            let with_port = text.parse().map(|address: SocketAddr| (address.ip(), Some(address.port())));
            let parsed = with_port.or_else(|_| text.trim_matches(['[', ']']).parse().map(|ip| (ip, None)));
            parsed.map_err(|_| Refusal::Invalid {
                field: "address".to_owned(),
                reason: format!("{:?} is no IP address", shortened(text)),
                remedy: "write IP or IP:PORT, such as 10.0.0.1:51234".to_owned(),
            })
        };
        let address = request.address.as_deref().map(parse).transpose()?;
        Ok(ClientFilter { address, is_only_closed: request.closed })
    }

    fn matches(self, client: &GateClient) -> bool {
        let is_closed = client.closed_at.is_some();
        let Some((ip, port)) = self.address else { return is_closed == self.is_only_closed };
        let is_it = |at: SocketAddr| {
            at.ip().to_canonical() == ip.to_canonical() && port.is_none_or(|port| port == at.port())
        };
        (is_closed || !self.is_only_closed)
            && (is_it(client.address)
                || client.links.iter().chain(&client.shared_links).any(|link| is_it(link.source)))
    }
}

impl SiteServices {
    /// The connections of a group's gates on this node.
    pub fn clients(&self, group: &GroupName, filter: ClientFilter) -> v1::NodeClients {
        let (mut found, mut unknown) = (Vec::new(), Vec::new());
        for entrance in self.gates.of(group) {
            let listen = entrance.config.listen;
            let mut note = |why: &str| unknown.push(format!("the gate at {listen} {why}"));
            match &*entrance.relay() {
                Relay::Redis(gate) => found.extend(gate.clients().into_iter().map(|client| (listen, client))),
                Relay::Unknown => note("has not accepted its clients yet"),
                Relay::Tcp(_) => note("passes bytes on to an endpoint, and keeps no list of clients"),
                Relay::Kafka(_) => note("leads to Kafka, and keeps no list of clients"),
            }
        }
        found.retain(|(_, client)| filter.matches(client));
        found.sort_by_key(|(_, client)| Reverse(client.opened_at));
        let members = self
            .consensus
            .read(|state| Some(state.groups.get(group)?.spec.members.clone()))
            .unwrap_or_default();
        let clients = fitting(found.iter().map(|(gate, client)| to_wire(*gate, client, &members)));
        if clients.len() < found.len() {
            let more = found.len() - clients.len();
            unknown.push(format!("{more} older connections do not fit into the answer; select by --address"));
        }
        v1::NodeClients { node_id: self.me.0, clients, unknown }
    }
}

/// The first clients, as many as fit into an answer.
fn fitting(clients: impl Iterator<Item = v1::GateClient>) -> Vec<v1::GateClient> {
    let mut bytes = 0;
    let fits = |client: &v1::GateClient| {
        bytes +=
            CLIENT_BYTES + client.gate.len() + client.address.len() + client.user.len() + client.name.len();
        bytes +=
            client.links.iter().map(|link| LINK_BYTES + link.member.len() + link.source.len()).sum::<usize>();
        bytes <= ANSWER_BYTES_MAX
    };
    clients.take_while(fits).collect()
}

fn to_wire(gate: SocketAddr, client: &GateClient, members: &[MemberSpec]) -> v1::GateClient {
    let wall_us = |at: Moment| wall().before(now().since(at)).0;
    let link = |link: &ClientLink| {
        let member = members.iter().find(|member| member.address == link.member);
        let member = member.map_or_else(|| link.member.to_string(), |member| member.name.to_string());
        v1::ClientLink { member, source: link.source.to_string() }
    };
    v1::GateClient {
        gate: gate.to_string(),
        address: client.address.to_string(),
        user: shortened(&client.user),
        name: shortened(&client.name),
        opened_at_us: wall_us(client.opened_at),
        closed_at_us: client.closed_at.map(wall_us),
        refused_logins: client.refused_logins,
        links: client.links.iter().chain(&client.shared_links).map(link).collect(),
    }
}

fn shortened(text: &str) -> String {
    text.chars().take(TEXT_CHARS_MAX).collect()
}
