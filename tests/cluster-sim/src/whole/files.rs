//! The configuration of a run: what `primacy init` writes for six sites, cut down to the sites of the run.
//!
//! A test of the command line keeps the files in `installation/` equal to its output.

use super::servers::scratch_of;
use super::store::MemoryStore;
use crate::net::ip_of;
use crate::setup::Setup;
use primacy_backup_restore::{Endpoint, Scratch};
use primacy_backup_store::{Location, Store};
use primacy_config::{GroupsFile, NodeConfig};
use primacy_core::{Address, Durability, GroupSpec, MemberName, SiteName};
use primacy_redis::{ConfSecrets, redis_conf};
use std::sync::Arc;
use tempfile::TempDir;

const NODE_FILE: &str = include_str!("../../installation/node.toml");
const GROUPS_FILE: &str = include_str!("../../installation/groups.toml");

/// The sites, in the order of their numbers. The node of a site has that number as its id.
const SITES: [&str; 6] = ["east", "west", "north", "south", "hill", "coast"];
pub(super) const GROUP: &str = "features";
pub(super) const APP_PASSWORD: &str = "of-applications";
const NODE_PASSWORD: &str = "of-nodes";

/// How the clients of a run reach the primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Entrance {
    Gates,
    Direct,
}

/// In what a run differs from the files of `primacy init`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Layout {
    /// The first so many sites have a server and a gate.
    pub(super) members: u64,
    /// Whether the other nodes are arbiters, as by `primacy init --arbiter`.
    pub(super) has_arbiter: bool,
    pub(super) entrance: Entrance,
    pub(super) durability: Durability,
    pub(super) has_backup: bool,
    /// A further line for the gate at the second site.
    pub(super) gate_line: &'static str,
    /// A further line for each `redis.conf`.
    pub(super) server_line: &'static str,
    /// A further line for the group.
    pub(super) group_line: &'static str,
}

impl Layout {
    pub(super) fn is_arbiter(self, node: u64) -> bool {
        self.has_arbiter && node > self.members
    }
}

/// The files of all hosts.
pub(crate) struct Files {
    /// Has the passwords, and the data directories without their logs.
    dir: TempDir,
    pub(super) nodes: u64,
    layout: Layout,
    profile: &'static str,
    store: Store,
    pub(super) spec: GroupSpec,
}

impl Files {
    pub(super) fn new(setup: &Setup, layout: Layout, store: Arc<MemoryStore>) -> Option<Files> {
        // Syncs in memory cost no time.
        let dir = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).ok()?;
        let key = "5a".repeat(32);
        for (name, text) in
            [("redis.password", NODE_PASSWORD), ("app.password", APP_PASSWORD), ("backup.key", &key)]
        {
            std::fs::write(dir.path().join(name), text).ok()?;
        }
        let profile = match 2 * setup.link_quality.delay_max_us / 1_000 {
            0..=5 => "lan",
            6..=50 => "continent",
            _ => "wan",
        };
        let store = Store::over(bucket(), store);
        Some(Files { dir, nodes: setup.nodes, layout, profile, store, spec: group(layout)? })
    }

    /// The `node.toml` of a node.
    pub(crate) fn node_config(&self, node: u64) -> Option<NodeConfig> {
        let data_dir = self.dir.path().join(format!("node-{node}"));
        std::fs::create_dir_all(&data_dir).ok()?;
        let text = for_sites(NODE_FILE, self.nodes);
        let (own, rest) = text.split_once("\n\n")?;
        let own = own
            .replace("id        = 1", &format!("id = {node}"))
            .replace(SITES[0], site_name(node))
            .replace(&node_address(1), &node_address(node))
            .replace("/var/lib/primacy", data_dir.to_str()?);
        let is_arbiter = self.layout.is_arbiter(node);
        let own = format!("{own}\narbiter = {is_arbiter}");
        let (rest, gate) = rest.split_at(rest.find("[[gate]]")?);
        let rest = if is_arbiter { &rest[..rest.find("[backup.")?] } else { rest };
        let gate = if node <= self.layout.members { gate } else { "" };
        let gate_line = if node == 2 { self.layout.gate_line } else { "" };
        let text = format!("{own}\n{}{gate}{gate_line}", rest.replace("continent", self.profile));
        let mut config = NodeConfig::parse(&text, self.dir.path()).ok()?;
        for store in config.backup.stores.values_mut() {
            (store.location, store.stand_in) = (bucket(), Some(self.store.clone()));
        }
        config.backup.scratch = Scratch::Server(scratch_server(scratch_of(node)));
        Some(config)
    }

    /// The `redis.conf` of the member at a site.
    pub(super) fn server_conf(&self, site: u64) -> Option<String> {
        self.conf_in(&self.spec, site)
    }

    /// The redis.conf of the member of any group at this site.
    pub(super) fn conf_in(&self, group: &GroupSpec, site: u64) -> Option<String> {
        let secrets = ConfSecrets { username: "primacy".to_owned(), password: Some(NODE_PASSWORD.into()) };
        let own = redis_conf(group, &member_name(site)?, &secrets).ok()?;
        Some(format!("appendonly yes\nrequirepass \"{APP_PASSWORD}\"\n{own}{}\n", self.layout.server_line))
    }
}

fn bucket() -> Location {
    Location::S3 { bucket: "backups".to_owned(), prefix: String::new() }
}

fn group(layout: Layout) -> Option<GroupSpec> {
    let on_no_site = if layout.has_arbiter { "on_no_site = \"degrade\"\n" } else { "" };
    let durability =
        format!("durability = \"{}\"\n{on_no_site}{}\n", layout.durability.word(), layout.group_line);
    let is_left_out = |line: &str| match line.split(' ').next().unwrap_or_default() {
        "backup_store" => !layout.has_backup,
        "entrance" => layout.entrance == Entrance::Direct,
        "rpo" => layout.durability != Durability::Site,
        _ => false,
    };
    let text = for_sites(GROUPS_FILE, layout.members).replace("\nrto ", &format!("\n{durability}rto "));
    let lines: Vec<&str> = text.lines().filter(|line| !is_left_out(line)).collect();
    GroupsFile::parse(&lines.join("\n")).ok()?.pop()
}

/// A file without the tables that name a later site.
fn for_sites(file: &str, sites: u64) -> String {
    let stays =
        |table: &&str| !SITES[sites as usize..].iter().any(|site| table.contains(&format!("\"{site}\"")));
    file.split("\n\n").filter(stays).collect::<Vec<_>>().join("\n\n")
}

pub(super) fn site_name(site: u64) -> &'static str {
    SITES[site as usize - 1]
}

pub(super) fn number_of(site: &SiteName) -> u64 {
    (1..).zip(SITES).find(|(_, name)| *name == site.as_str()).map_or(0, |(number, _)| number)
}

pub(super) fn member_name(site: u64) -> Option<MemberName> {
    MemberName::new(format!("{}-a", site_name(site))).ok()
}

pub(super) fn node_address(node: u64) -> String {
    format!("{}:7101", ip_of(node))
}

pub(super) fn gate_address(site: u64) -> String {
    format!("{}:6400", ip_of(site))
}

pub(super) fn server_address(site: u64) -> String {
    format!("{}:6379", ip_of(site))
}

pub(super) fn scratch_server(site: u64) -> Endpoint {
    let address = Address { host: ip_of(site).to_string(), port: 6379, tls: false };
    Endpoint { address, username: None, passwords: Vec::new(), tls: None }
}
