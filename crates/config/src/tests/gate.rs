//! `[[gate]]` for Redis.

use super::NODE;
use crate::{GroupsFile, NodeConfig, OnMissedMessages, Problems, Reads};
use std::path::Path;
use std::time::Duration;

fn parse(lines: &str) -> Result<NodeConfig, Problems> {
    let text = format!("{NODE}[[gate]]\ngroup = \"shop\"\nlisten = \"0.0.0.0:6400\"\n{lines}");
    NodeConfig::parse(&text, Path::new(""))
}

#[test]
fn keys_without_an_effect_are_refused() {
    let gate = parse("").unwrap().gates.remove(0);
    assert_eq!(
        (gate.reads, gate.stale_max, gate.on_missed_messages),
        (Reads::Strong, Duration::from_secs(1), OnMissedMessages::Close)
    );
    assert!(!gate.is_same_gate(&parse("reads = 'session'").unwrap().gates[0]));
    for (lines, key) in [
        ("reads = 'local'", "reads"),
        ("on_missed_messages = 'drop'", "on_missed_messages"),
        ("share_connections = false", "share_connections"),
        ("standby_commands = ['bf.card']", "standby_commands"),
        ("reads = 'session'\nstandby_commands = 'bf.card'", "standby_commands"),
        ("reads = 'session'\nstandby_commands = ['xinfo stream']", "standby_commands"),
        ("reads = 'session'\nstandby_commands = ['bf.*']", "standby_commands"),
        ("relay = 'bytes'", "relay"),
        ("stale_max = '10ms'", "stale_max"),
        ("reads = 'session'\nports = '9200'\nannounce = 'kafka'", "reads"),
    ] {
        let keys: Vec<_> = parse(lines).unwrap_err().0.into_iter().map(|problem| problem.key).collect();
        assert_eq!(keys, [format!("gate[0].{key}")], "{lines}");
    }
}

#[test]
fn a_gate_without_tls_leads_to_servers_with_tls_only_if_its_file_says_so() {
    for (lines, kind, scheme, problems) in [
        ("reads = 'eventual'", "redis", "", 0),
        ("", "redis", "rediss://", 1),
        ("plain_clients = true", "redis", "rediss://", 0),
        ("", "endpoint", "", 0),
        ("reads = 'eventual'", "endpoint", "", 1),
    ] {
        let node = parse(lines).unwrap();
        let member = |site| {
            format!("[[{kind}.member]]\nname = '{site}'\nsite = '{site}'\naddress = '{scheme}{site}:1'\n")
        };
        let groups =
            GroupsFile::parse(&format!("[[{kind}]]\nname = 'shop'\n{}{}", member("east"), member("west")));
        assert_eq!(node.unusable_gates(&groups.unwrap()).len(), problems, "{kind} {scheme}");
    }
}

#[test]
fn a_gate_to_a_cluster_has_a_port_for_each_number() {
    let parse = |lines: &str| {
        NodeConfig::parse(&format!("{NODE}[[gate]]\nlisten = '0.0.0.0:6400'\n{lines}"), Path::new(""))
    };
    let shard = |scheme: &str| {
        let member = |site| format!("{{ name = '{site}', site = '{site}', address = '{scheme}{site}:1' }}");
        let members = ["east", "west"].map(member).join(", ");
        GroupsFile::parse(&format!(
            "[[redis]]\nname = 'shop'\n[[redis.shard]]\nnumber = 3\nmember = [{members}]"
        ))
        .unwrap()
    };
    let node = parse("cluster = 'shop'\nports = '6401-6403'\nreads = 'session'").unwrap();
    let part = node.gates[0].for_group(&shard("")[0]).unwrap();
    assert_eq!((part.group.as_str(), part.listen.port()), ("shop-3", 6403));
    assert!(part.is_same_gate(&node.gates[0]) && node.unusable_gates(&shard("")).is_empty());
    for (lines, scheme, key) in [
        ("cluster = 'shop'", "", "ports"),
        ("cluster = 'shop'\nports = '6400-6403'", "", "ports"),
        ("cluster = 'shop'\nports = '6401-6402'", "", "ports"),
        ("cluster = 'shop'\nports = '6401-6403'\nrelay = 'bytes'", "", "relay"),
        ("cluster = 'shop'\nports = '6401-6403'\ngroup = 'shop'", "", "group"),
        ("cluster = 'shop'\nports = '6401-6403'", "rediss://", "cert_file"),
        ("cluster = 'shop-3'\nports = '6401-6403'", "", "cluster"),
        ("group = 'shop'", "", "group"),
        ("group = 'shop-3'", "", "group"),
    ] {
        let problems =
            parse(lines).map_or_else(|problems| problems.0, |node| node.unusable_gates(&shard(scheme)));
        let keys: Vec<_> = problems.into_iter().map(|problem| problem.key).collect();
        assert_eq!(keys, [format!("gate[0].{key}")], "{lines}");
    }
}

#[test]
fn another_treatment_of_commands_subscribers_or_connections_makes_another_gate() {
    let gate = |line: &str| parse(&format!("reads = 'session'\n{line}")).unwrap().gates.remove(0);
    let with_commands = gate("standby_commands = ['XINFO|Stream', 'bf.card']");
    assert_eq!(with_commands.standby_commands, ["bf.card", "xinfo|stream"]);
    assert!(!gate("").is_same_gate(&with_commands));
    assert!(gate("").is_same_gate(&gate("on_missed_messages = 'close'\nplain_clients = true")));
    assert!(!gate("").is_same_gate(&gate("on_missed_messages = 'ignore'")));
    assert!(!gate("").is_same_gate(&gate("share_connections = 'never'")));
    assert!(gate("").is_same_gate(&gate("share_connections = 'busy'")));
}
