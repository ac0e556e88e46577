//! Fills the [address book](primacy_core::servers::address_book), and keeps it for the next start.

mod file;

pub(crate) use file::SavedAddresses;
pub use file::saved_ips;

use super::SiteServices;
use primacy_core::servers::address_book::{NodeAddresses, ReplicateBy};
use primacy_core::view::AddressProof;
use primacy_core::{Action, Address, CollectOrdered, NodeId};
use primacy_runtime::{Task, blocking, interval, names, spawn, timeout};
use primacy_wire::v1;
use primacy_wire::v1::site_client::SiteClient;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

const EVERY: Duration = Duration::from_secs(1);
const ANSWER_WITHIN: Duration = Duration::from_secs(3);
/// While the name service answers, this node's own name is looked up in one round of so many.
const ROUNDS_PER_LOOKUP: u64 = 10;

impl SiteServices {
    /// Runs until it is dropped. Neither a silent node nor a silent name service delays the rest.
    ///
    /// A node that has moved while the name service is down is reached only after it has told its new address.
    pub(crate) async fn keep_addresses(self: Arc<Self>, mut saved: SavedAddresses) {
        timeout(EVERY, self.consensus.reached()).await.unwrap_or_default();
        let (mut ticks, mut asking) = (interval(EVERY), BTreeMap::<NodeId, Task<()>>::new());
        let mut has_warned = false;
        for round in 0..u64::MAX {
            ticks.tick().await;
            asking.retain(|_, question| !question.is_finished());
            let nodes = self.consensus.membership().nodes.into_iter();
            let nodes: BTreeMap<NodeId, Address> =
                nodes.filter_map(|(id, node)| Some((id, node.address.parse().ok()?))).collect_ordered();
            let next = self.note_nodes(&nodes);
            for (id, address) in nodes {
                let is_due = round.is_multiple_of(ROUNDS_PER_LOOKUP) || !names::is_current(&address.host);
                if id == self.me && address.ip().is_none() && is_due {
                    asking.entry(id).or_insert_with(|| spawn(self.clone().look_up_own(address)));
                } else if id != self.me && !next.is_empty() {
                    asking.entry(id).or_insert_with(|| spawn(self.clone().exchange_with(id)));
                }
            }
            if next != saved {
                let dir = self.config.node.data_dir.clone();
                match blocking(move || next.write(&dir).map(|()| next)).await {
                    Ok(Ok(written)) => (saved, has_warned) = (written, false),
                    Ok(Err(error)) if !has_warned => {
                        tracing::warn!(%error, "cannot save the addresses of names; the next start may need the name service");
                        has_warned = true;
                    }
                    Ok(Err(_)) | Err(_) => {}
                }
            }
        }
    }

    /// Takes the addresses of another node, whose connection comes from `source`. Returns those of this one.
    pub fn exchange_addresses(&self, told: v1::NodeAddresses, source: Option<IpAddr>) -> v1::NodeAddresses {
        // A node that has moved is found without the name service, if its connection confirms its word.
        if let Some(address) = self.address_of(NodeId(told.node_id)).and_then(|at| at.parse::<Address>().ok())
            && let Some(source) = source.map(|ip| ip.to_canonical()).filter(|ip| !ip.is_loopback())
            && told.ips.get(&address.authority()).is_some_and(|own| own.parse() == Ok(source))
        {
            names::suggest(&address.host, &[source]);
        }
        self.note_addresses(told);
        self.own_addresses()
    }

    /// Where the candidate of a rescue reads tails from this node.
    pub(super) fn tail_address(&self, action: &Action) -> Address {
        let (host, port) = self.announce.clone();
        let own = self.config.node.advertise.parse::<Address>().ok().filter(|own| own.host == host);
        let ip = own.and_then(|own| self.links.address_book().ip_for(&action.group, &action.member, &own));
        Address { host: ip.map_or(host, |ip| ip.to_string()), port, tls: action.address.tls }
    }

    /// Notes where the other nodes were reached, and drops what has left the cluster.
    fn note_nodes(&self, nodes: &BTreeMap<NodeId, Address>) -> SavedAddresses {
        let has_caught_up = self.consensus.staleness().is_some();
        let mut book = self.links.address_book();
        for (_, address) in nodes.iter().filter(|(id, _)| **id != self.me) {
            if let Some(ip) = names::reached(&address.host, address.port) {
                book.note_reached(address, ip);
            }
        }
        if has_caught_up && !book.own.ips.is_empty() {
            let used: BTreeSet<_> =
                book.members().chain(nodes.values()).map(Address::authority).collect_ordered();
            book.own.ips.retain(|authority, _| used.contains(authority));
            book.others.retain(|id, _| nodes.contains_key(id));
        }
        SavedAddresses::of(&book)
    }

    async fn look_up_own(self: Arc<Self>, own: Address) {
        let Ok(found) = names::resolve(&own.authority()).await else { return };
        let listen = self.config.node.witness.unwrap_or(self.config.node.listen);
        let ips = found.addresses.iter().map(SocketAddr::ip);
        if let Some(ip) = ips.min_by_key(|ip| ip.is_ipv4() != listen.is_ipv4()) {
            self.links.address_book().note_reached(&own, ip);
        }
    }

    async fn exchange_with(self: Arc<Self>, node: NodeId) {
        let Some(mut client) = self.channel_to(node).map(SiteClient::new) else { return };
        let (mut own, proof) = (self.own_addresses(), *self.consensus.address_proof().borrow());
        match proof {
            AddressProof::Given => {}
            // A copy would tell the old addresses of the members.
            AddressProof::Missing => {
                let name = self.address_of(self.me).and_then(|at| at.parse::<Address>().ok());
                own.ips
                    .retain(|authority, _| name.as_ref().is_some_and(|name| name.authority() == *authority));
            }
            AddressProof::Refuted => return,
        }
        if let Ok(Ok(told)) = timeout(ANSWER_WITHIN, client.exchange_addresses(own)).await
            && told.get_ref().node_id == node.0
        {
            self.note_addresses(told.into_inner());
        }
    }

    fn own_addresses(&self) -> v1::NodeAddresses {
        let book = self.links.address_book();
        v1::NodeAddresses {
            node_id: self.me.0,
            ips: book.own.ips.iter().map(|(authority, ip)| (authority.clone(), ip.to_string())).collect(),
            needs_names: book.own.replicate_by == ReplicateBy::Name,
        }
    }

    fn note_addresses(&self, told: v1::NodeAddresses) {
        let id = NodeId(told.node_id);
        let Some(node) = self.consensus.membership().nodes.remove(&id).filter(|_| id != self.me) else {
            return;
        };
        let addresses = NodeAddresses {
            site: node.site.to_string(),
            host: host_of(&node.address),
            replicate_by: if told.needs_names { ReplicateBy::Name } else { ReplicateBy::Ip },
            ips: told.ips.into_iter().filter_map(|(at, ip)| Some((at, ip.parse().ok()?))).collect_ordered(),
        };
        let moved = self.links.address_book().note_other(id, addresses);
        for (authority, ip) in moved {
            names::suggest(&host_of(&authority), &[ip]);
        }
    }
}

fn host_of(authority: &str) -> String {
    authority.parse::<Address>().map_or_default(|address| address.host)
}
