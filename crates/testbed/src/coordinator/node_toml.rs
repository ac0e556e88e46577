//! The text of a node's node.toml.

use std::fmt::Write as _;
use std::fs::OpenOptions;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use anyhow::{Context, Result};

use super::ClusterOptions;
use crate::{Distance, ports};

const OPEN: &str = "[node]\nopen = true\n";
const PASSWORD_FILE: &str = "redis.password";
/// The ports of a Kafka gate for brokers.
const KAFKA_PORTS: u16 = 6;
/// The ports of a gate for the shards of a Redis Cluster.
pub(super) const SHARD_PORTS: u16 = 16;

/// A founding node, as each node's configuration lists it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Peer {
    pub(super) id: u64,
    pub(super) site: String,
    pub(super) address: String,
}

/// The content of one node's configuration file.
pub(super) struct NodeText<'a> {
    pub(super) peer: &'a Peer,
    pub(super) http: &'a str,
    pub(super) tails: &'a str,
    pub(super) sentinel: Option<&'a str>,
    /// (group, `host:port`) of each gate.
    pub(super) gates: &'a [(String, String)],
    pub(super) founding: &'a [Peer],
    pub(super) options: &'a ClusterOptions,
}

/// Writes node.toml with the section `tls` at its end, and the password that it names, into `dir`.
pub(super) fn write(dir: &Path, text: &NodeText<'_>, tls: &str) -> Result<()> {
    let path = dir.join("node.toml");
    std::fs::write(&path, text.render()? + tls)
        .with_context(|| format!("cannot write {}", path.display()))?;
    if let Some(credentials) = &text.options.redis {
        let path = dir.join(PASSWORD_FILE);
        OpenOptions::new()
            .create(true)
            .truncate(true)
            .write(true)
            .mode(0o600)
            .open(&path)
            .and_then(|mut file| file.write_all(credentials.password.as_bytes()))
            .with_context(|| format!("cannot write {}", path.display()))?;
    }
    Ok(())
}

/// Adds `open = true` to the file of a node without TLS, before `program` starts on a host of a WAN, which is a namespace of
/// the test. The last release does not know the key, so an upgrade adds it as an operator would.
pub(super) fn declare_open(dir: &Path, program: &Path) -> Result<()> {
    let path = dir.join("node.toml");
    let text = std::fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))?;
    if text.contains("[tls]") || text.contains(OPEN) {
        return Ok(());
    }
    let version = std::process::Command::new(program).arg("--version").output()?.stdout;
    if String::from_utf8_lossy(&version).contains(" 0.6.") {
        return Ok(());
    }
    std::fs::write(&path, text.replacen("[node]\n", OPEN, 1))
        .with_context(|| format!("cannot write {}", path.display()))
}

impl NodeText<'_> {
    fn render(&self) -> Result<String> {
        let Peer { id, site, address } = self.peer;
        let ClusterOptions { name, profile, timings, leader_moves, redis, data_dirs, .. } = self.options;
        let elsewhere = data_dirs.iter().find(|(of, _)| of == id);
        let data_dir = elsewhere.map_or_else(|| "data".into(), |(_, dir)| dir.to_string_lossy());
        let reached_at = |address: &str| match self.options.distance {
            Some(_) => Distance::front(address),
            None => address.to_owned(),
        };
        let (advertise, is_arbiter) = (reached_at(address), self.options.arbiter.as_ref() == Some(site));
        let mut text = format!(
            "[node]\nid = {id}\nsite = {site:?}\ndata_dir = {data_dir:?}\nlisten = {address:?}\nadvertise = {advertise:?}\n\
             http = {http:?}\nwitness = {tails:?}\n{sentinel}{arbiter}\n[cluster]\nname = {name:?}\nprofile = {profile:?}\n",
            http = self.http,
            tails = self.tails,
            arbiter = if is_arbiter { "arbiter = true\n" } else { "" },
            sentinel = self.sentinel.map_or_default(|at| format!("sentinel = {at:?}\n")),
        );
        if !leader_moves {
            text.push_str("leader_placement = \"manual\"\n");
        }
        // Writing to a string cannot fail.
        for (key, value) in timings {
            let _ = writeln!(text, "{key} = {value:?}");
        }
        for Peer { id, site, address } in self.founding {
            let address = reached_at(address);
            let _ = write!(text, "\n[[cluster.peer]]\nid = {id}\nsite = {site:?}\naddress = {address:?}\n");
        }
        if let Some(credentials) = redis {
            let username = &credentials.username;
            let _ = write!(
                text,
                "\n[redis.default]\nusername = {username:?}\npassword_file = {PASSWORD_FILE:?}\n"
            );
        }
        let (of_groups, sharded) = self.gates.split_at(self.gates.len() - self.options.sharded_gates.len());
        for (index, (group, listen)) in of_groups.iter().enumerate().filter(|_| !is_arbiter) {
            let _ = write!(text, "\n[[gate]]\ngroup = {group:?}\nlisten = {listen:?}\n");
            if let Some(lines) = self.options.gate_lines.get(index) {
                let _ = writeln!(text, "{lines}");
            }
            if let Some((_, lines)) = self.options.kafka_gates.iter().find(|(of, _)| of == group) {
                let (first, last) = ports::free_range(KAFKA_PORTS)?.into_inner();
                let host = listen.rsplit_once(':').map_or("", |(host, _)| host);
                let _ = writeln!(text, "ports = \"{first}-{last}\"\nannounce = {host:?}\n{lines}");
            }
        }
        for ((name, listen), (_, lines)) in sharded.iter().zip(&self.options.sharded_gates) {
            let port = listen.parse::<std::net::SocketAddr>()?.port();
            let ports = format!("{}-{}", port + 1, port + SHARD_PORTS);
            let _ = writeln!(
                text,
                "\n[[gate]]\ncluster = {name:?}\nlisten = {listen:?}\nports = {ports:?}\n{lines}"
            );
        }
        text.push_str(&self.options.node_toml);
        Ok(text)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]
    use super::*;
    use crate::redis_address::Credentials;

    #[test]
    fn the_configuration_file_has_all_options() {
        let founding = [
            Peer { id: 1, site: "east".into(), address: "127.0.0.1:1".into() },
            Peer { id: 2, site: "west".into(), address: "127.0.0.1:2".into() },
        ];
        let mut options = ClusterOptions::new("primacy");
        options.timings = vec![("heartbeat".into(), "50ms".into())];
        options.redis = Some(Credentials { username: "primacy".into(), password: "secret".into() });
        let gates = [("features".into(), "127.0.0.1:4".into())];
        let text = NodeText {
            peer: &founding[1],
            http: "127.0.0.1:3",
            tails: "127.0.0.1:5",
            sentinel: None,
            gates: &gates,
            founding: &founding,
            options: &options,
        };
        let expected = r#"[node]
id = 2
site = "west"
data_dir = "data"
listen = "127.0.0.1:2"
advertise = "127.0.0.1:2"
http = "127.0.0.1:3"
witness = "127.0.0.1:5"

[cluster]
name = "testbed"
profile = "lan"
heartbeat = "50ms"

[[cluster.peer]]
id = 1
site = "east"
address = "127.0.0.1:1"

[[cluster.peer]]
id = 2
site = "west"
address = "127.0.0.1:2"

[redis.default]
username = "primacy"
password_file = "redis.password"

[[gate]]
group = "features"
listen = "127.0.0.1:4"
"#;
        assert_eq!(text.render().unwrap(), expected);

        let manual = ClusterOptions { leader_moves: false, ..options.clone() };
        let text = NodeText { options: &manual, ..text }.render().unwrap();
        assert!(text.contains("leader_placement = \"manual\""), "{text}");
    }
}
