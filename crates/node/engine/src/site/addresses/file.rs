//! The addresses of names in the data directory, with which a node starts while the name service is down.

use super::host_of;
use primacy_config::NodeSection;
use primacy_core::servers::address_book::{AddressBook, NodeAddresses, ReplicateBy};
use primacy_core::{CollectOrdered, NodeId};
use primacy_runtime::names;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write};
use std::net::IpAddr;
use std::path::Path;

const FILE: &str = "addresses.json";

/// The content of the file.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct SavedAddresses {
    own: BTreeMap<String, IpAddr>,
    others: BTreeMap<u64, SavedNode>,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct SavedNode {
    site: String,
    host: String,
    needs_names: bool,
    ips: BTreeMap<String, IpAddr>,
}

/// Where the node with this data directory has reached each `HOST:PORT`.
pub fn saved_ips(dir: &Path) -> BTreeMap<String, IpAddr> {
    read(dir).own
}

fn read(dir: &Path) -> SavedAddresses {
    serde_json::from_slice(&fs::read(dir.join(FILE)).unwrap_or_default()).unwrap_or_default()
}

impl SavedAddresses {
    /// Reads the file, and lets connections use its addresses. A missing or damaged file has none.
    pub(crate) fn load(dir: &Path) -> SavedAddresses {
        let saved = read(dir);
        let mut hosts = BTreeMap::<String, Vec<IpAddr>>::new();
        for (authority, ip) in &saved.own {
            hosts.entry(host_of(authority)).or_default().push(*ip);
        }
        for (host, mut ips) in hosts {
            ips.dedup();
            names::suggest(&host, &ips);
        }
        saved
    }

    /// Begins the book of `node`. What its links have noted already is newer.
    pub(crate) fn restore(&self, node: &NodeSection, book: &mut AddressBook) {
        let SavedAddresses { own: mut ips, others } = self.clone();
        ips.append(&mut book.own.ips);
        let (site, host) = (node.site.to_string(), host_of(&node.advertise));
        book.own = NodeAddresses { site, host, replicate_by: node.replicate_by, ips };
        for (id, SavedNode { site, host, needs_names, ips }) in others {
            let replicate_by = if needs_names { ReplicateBy::Name } else { ReplicateBy::Ip };
            book.others.insert(NodeId(id), NodeAddresses { site, host, replicate_by, ips });
        }
    }

    pub(super) fn of(book: &AddressBook) -> SavedAddresses {
        let others = book.others.iter().map(|(id, node)| {
            let NodeAddresses { site, host, replicate_by, ips } = node.clone();
            (id.0, SavedNode { site, host, needs_names: replicate_by == ReplicateBy::Name, ips })
        });
        SavedAddresses { own: book.own.ips.clone(), others: others.collect_ordered() }
    }

    /// Whether this node has reached nothing by a name.
    pub(super) fn is_empty(&self) -> bool {
        self.own.is_empty()
    }

    pub(super) fn write(&self, dir: &Path) -> io::Result<()> {
        let next = dir.join(FILE).with_extension("new");
        let mut file = File::create(&next)?;
        file.write_all(&serde_json::to_vec(self)?)?;
        file.sync_all()?;
        fs::rename(next, dir.join(FILE))
    }
}
