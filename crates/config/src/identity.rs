//! Lets all nodes share one node.toml: finds the node's own entry among the peers, and fills in what follows from it.

use super::Problems;
use super::section::ValueError;
use primacy_core::Address;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use toml::{Table, Value};

/// Each key of `[node]` that differs between nodes, and its key in `[[cluster.peer]]`.
const KEYS: [(&str, &str); 3] = [("id", "id"), ("site", "site"), ("advertise", "address")];

/// Values that replace those of `[node]`. One of them suffices to choose an entry of `[[cluster.peer]]`.
#[derive(Clone, Debug, Default)]
pub struct OwnEntry {
    /// `node.id`.
    pub id: Option<String>,
    /// `node.site`.
    pub site: Option<String>,
    /// `node.advertise`.
    pub advertise: Option<String>,
}

impl OwnEntry {
    /// Takes what is missing from `PRIMACY_ID`, `PRIMACY_SITE` and `PRIMACY_ADVERTISE`.
    pub(super) fn or_environment(self) -> OwnEntry {
        let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
        OwnEntry {
            id: self.id.or_else(|| variable("PRIMACY_ID")),
            site: self.site.or_else(|| variable("PRIMACY_SITE")),
            advertise: self.advertise.or_else(|| variable("PRIMACY_ADVERTISE")),
        }
    }
}

/// Completes `[node]`, and replaces `{id}`, `{site}` and `{host}` in paths and in `announce`. The parser reports
/// what is still missing or wrong afterwards.
pub(super) fn complete(file: &mut Table, own: OwnEntry) -> Result<(), Problems> {
    let peers = file.get("cluster").and_then(|cluster| cluster.get("peer")?.as_array()).cloned();
    let Some(node) = file.get_mut("node").and_then(Value::as_table_mut) else { return Ok(()) };
    let not_a_number = |id: &str| {
        ValueError::new(format!("{id:?} is not a whole number"), "correct --id or PRIMACY_ID").of("node.id")
    };
    let id = own.id.map(|id| id.trim().parse().map(Value::Integer).map_err(|_| not_a_number(&id)));
    let given = [id.transpose()?, own.site.map(Value::String), own.advertise.map(Value::String)];
    node.extend(KEYS.iter().zip(given).filter_map(|((key, _), value)| Some(((*key).to_owned(), value?))));
    if let Some(entry) = entry_of(node, &peers.unwrap_or_default())? {
        for (key, value) in KEYS.iter().filter_map(|(key, of_peer)| Some((key, entry.get(of_peer)?))) {
            node.entry(*key).or_insert_with(|| value.clone());
        }
    }
    let values = [
        ("{id}", node.get("id").map(ToString::to_string)),
        ("{site}", node.get("site").and_then(Value::as_str).map(str::to_owned)),
        ("{host}", node.get("advertise").or(node.get("listen")).and_then(host_of)),
    ];
    for (placeholder, value) in values {
        value.inspect(|value| replace(file, placeholder, value));
    }
    Ok(())
}

/// The entry that agrees with the keys of `[node]`, and is on this host if several do.
fn entry_of(node: &Table, peers: &[Value]) -> Result<Option<Value>, Problems> {
    let listen = node.get("listen").and_then(|listen| listen.as_str()?.parse::<SocketAddr>().ok());
    let has_address = node.contains_key("advertise") || listen.is_some_and(|at| !at.ip().is_unspecified());
    if peers.is_empty() || (node.contains_key("id") && node.contains_key("site") && has_address) {
        return Ok(None);
    }
    let agrees = |peer: &&Value| {
        KEYS.iter().all(|(key, of_peer)| node.get(*key).is_none_or(|own| peer.get(of_peer) == Some(own)))
    };
    let mut entries: Vec<&Value> = peers.iter().filter(agrees).collect();
    let hostname = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    let hostname = hostname.trim();
    if entries.len() > 1 {
        entries
            .retain(|peer| peer.get("address").and_then(host_of).is_some_and(|host| is_own(&host, hostname)));
    }
    match entries[..] {
        [entry] => Ok(Some(entry.clone())),
        _ if node.contains_key("id") => Ok(None),
        _ => {
            let keys = KEYS.iter().filter_map(|(key, _)| Some(format!("{key} {}", node.get(*key)?)));
            let wanted = keys.reduce(|a, b| format!("{a} and {b}"));
            let wanted =
                wanted.unwrap_or_else(|| format!("the name {hostname} or an IP address of this host"));
            let count = if entries.is_empty() { "no" } else { "more than one" };
            let reason = format!("it is missing, and {count} [[cluster.peer]] has {wanted}");
            let remedy = "choose an entry by PRIMACY_SITE or PRIMACY_ID, or add a line such as id = 1";
            Err(ValueError::new(reason, remedy).of("node.id"))
        }
    }
}

fn host_of(address: &Value) -> Option<String> {
    Some(address.as_str()?.parse::<Address>().ok()?.host)
}

/// Only an address of this host can be bound. Names are not looked up: in a pod they do not resolve at first.
fn is_own(host: &str, hostname: &str) -> bool {
    let extends = |long: &str, short: &str| {
        format!("{long}.").to_lowercase().starts_with(&format!("{short}.").to_lowercase())
    };
    match host.parse::<IpAddr>() {
        Ok(ip) => UdpSocket::bind((ip, 0)).is_ok(),
        Err(_) => extends(host, hostname) || extends(hostname, host),
    }
}

fn replace(table: &mut Table, placeholder: &str, by: &str) {
    for (key, value) in table.iter_mut() {
        let has_placeholders = key.ends_with("_file") || key == "data_dir" || key == "announce";
        let items = match value {
            Value::Array(items) => items.as_mut_slice(),
            other => std::slice::from_mut(other),
        };
        for item in items {
            match item {
                Value::String(text) if has_placeholders => *text = text.replace(placeholder, by),
                Value::Table(table) => replace(table, placeholder, by),
                _ => {}
            }
        }
    }
}
