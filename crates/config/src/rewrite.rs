//! Changes the text of a node.toml or a groups.toml. A table that stays as it is keeps its comments.

mod groups;
mod named_keys;

pub use groups::{groups, with_line, with_shard};
pub use named_keys::{NamedKeys, keeping, same_value};

use crate::{NodeSection, Peer};
use primacy_core::Address;
use toml::Value;

/// The node.toml of `node`, from the `text` of the node `model`.
pub fn node(text: &str, model: &NodeSection, node: &Peer, peers: &[Peer]) -> String {
    let host = |address: &str| address.parse::<Address>().map_or_default(|at| at.host);
    let (model_host, host) = (host(&model.advertise), host(&node.address));
    let on_host = |value: &str| match value.parse::<Address>() {
        Ok(at) if at.host == model_host => Some(Address { host: host.clone(), ..at }.authority()),
        Ok(at) if at.host == "0.0.0.0" && host.contains(':') => Some(format!("[::]:{}", at.port)),
        Ok(_) | Err(_) => (value == model_host).then(|| host.clone()),
    };
    let changed = |table: &str, line: &str| {
        let (key, value) = line.parse::<toml::Table>().ok()?.into_iter().next()?;
        let value = match (table, key.as_str()) {
            ("node", "id") => node.id.to_string(),
            ("node", "site") => quoted(&node.site),
            (table, "cert_file" | "key_file" | "member_cert_file" | "member_key_file") => {
                let own = if key.ends_with("key_file") { "key" } else { "crt" };
                let is_of_node =
                    table == "tls" || value.as_str()? == format!("certs/node-{}.{own}", model.id);
                is_of_node.then(|| format!("\"certs/node-{}.{own}\"", node.id))?
            }
            ("node" | "gate" | "sentinel", _) => quoted(on_host(value.as_str()?)?),
            _ => return None,
        };
        Some(format!("{}= {value}\n", line.split_once('=')?.0))
    };
    let peer = |Peer { id, site, address }: &Peer| {
        format!("\n[[cluster.peer]]\nid      = {id}\nsite    = \"{site}\"\naddress = \"{address}\"\n")
    };
    let mut next = String::new();
    for table in tables(text).iter().filter(|table| table.name != "cluster.peer") {
        let lines = table.text.split_inclusive('\n');
        next.extend(lines.map(|line| changed(table.name, line).unwrap_or_else(|| line.to_owned())));
        if table.name == "cluster" {
            next.extend(peers.iter().map(peer));
        }
    }
    next
}

/// A table with the comments above it.
struct TableText<'a> {
    name: &'a str,
    text: String,
}

fn tables(text: &str) -> Vec<TableText<'_>> {
    let (mut tables, mut lines) = (vec![TableText { name: "", text: String::new() }], String::new());
    for line in text.trim_start_matches('\u{feff}').lines() {
        lines.extend([line, "\n"]);
        let code = line.split('#').next().unwrap_or_default().trim();
        if code.starts_with('[') && code.ends_with(']') {
            tables.push(TableText { name: code.trim_matches(['[', ']', ' ']), text: String::new() });
        }
        if let Some(table) = tables.last_mut().filter(|_| !code.is_empty()) {
            table.text += &std::mem::take(&mut lines);
        }
    }
    tables
}

fn quoted(value: impl std::fmt::Display) -> String {
    Value::from(format!("{value}")).to_string()
}
