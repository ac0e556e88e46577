//! `[[gate]]` for Redis.

use super::NODE;
use crate::{GroupsFile, NodeConfig, Problems, Reads};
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
        (gate.reads, gate.stale_max, gate.relays_bytes),
        (Reads::Strong, Duration::from_secs(1), false)
    );
    assert!(!gate.is_same_gate(&parse("reads = 'session'").unwrap().gates[0]));
    for (lines, key) in [
        ("reads = 'local'", "reads"),
        ("on_missed_messages = 'drop'", "on_missed_messages"),
        ("on_missed_messages = 'close'\nrelay = 'bytes'", "on_missed_messages"),
        ("share_connections = false", "share_connections"),
        ("share_connections = 'always'\nrelay = 'bytes'", "share_connections"),
        ("standby_commands = ['bf.card']", "standby_commands"),
        ("reads = 'session'\nstandby_commands = 'bf.card'", "standby_commands"),
        ("reads = 'session'\nstandby_commands = ['xinfo stream']", "standby_commands"),
        ("reads = 'session'\nstandby_commands = ['bf.*']", "standby_commands"),
        ("plain_clients = true\nrelay = 'bytes'", "plain_clients"),
        ("stale_max = '10ms'", "stale_max"),
        ("reads = 'session'\nrelay = 'bytes'", "reads"),
        ("reads = 'session'\nports = '9200'\nannounce = 'kafka'", "reads"),
    ] {
        let keys: Vec<_> = parse(lines).unwrap_err().0.into_iter().map(|problem| problem.key).collect();
        assert_eq!(keys, [format!("gate[0].{key}")], "{lines}");
    }
}

#[test]
fn local_reads_need_commands_that_the_gate_can_read() {
    let node = parse("reads = 'eventual'").unwrap();
    for (kind, scheme, problems) in [("redis", "", 0), ("redis", "rediss://", 1), ("endpoint", "", 1)] {
        let member = |site| {
            format!("[[{kind}.member]]\nname = '{site}'\nsite = '{site}'\naddress = '{scheme}{site}:1'\n")
        };
        let groups =
            GroupsFile::parse(&format!("[[{kind}]]\nname = 'shop'\n{}{}", member("east"), member("west")));
        assert_eq!(node.unusable_gates(&groups.unwrap()).len(), problems, "{kind} {scheme}");
    }
}

#[test]
fn another_treatment_of_commands_subscribers_or_connections_makes_another_gate() {
    let gate = |line: &str| parse(&format!("reads = 'session'\n{line}")).unwrap().gates.remove(0);
    let with_commands = gate("standby_commands = ['XINFO|Stream', 'bf.card']");
    assert_eq!(with_commands.standby_commands, ["bf.card", "xinfo|stream"]);
    assert!(!gate("").is_same_gate(&with_commands));
    assert!(!gate("").is_same_gate(&gate("on_missed_messages = 'close'")));
    assert!(gate("").is_same_gate(&gate("on_missed_messages = 'ignore'")));
    assert!(!gate("").is_same_gate(&gate("share_connections = 'never'")));
    assert!(gate("").is_same_gate(&gate("share_connections = 'busy'")));
}
