#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod backup;
mod gate;
mod groups;
mod hostile;
mod identity;
mod kafka;

use super::{NodeConfig, lease_arithmetic};
use primacy_core::GroupName;
use primacy_core::{Profile, Timings};
use std::fmt::Write;
use std::path::Path;

const NODE: &str = r#"
[node]
id = 1
site = "east"
data_dir = "data"
listen = "10.0.0.1:7101"
http = "0.0.0.0:7103"
open = true

[cluster]
name = "prod"
profile = "lan"
[[cluster.peer]]
id = 1
site = "east"
address = "10.0.0.1:7101"
[[cluster.peer]]
id = 2
site = "west"
address = "10.0.0.2:7101"
[[cluster.peer]]
id = 3
site = "north"
address = "north.example:7101"
"#;

fn problems_of_node(text: &str) -> String {
    match NodeConfig::parse(text, Path::new("/etc/primacy")) {
        Ok(_) => "accepted".to_owned(),
        Err(problems) => problems.to_string(),
    }
}

/// Each case replaces the first text by the second and expects exactly the third as the message.
fn table(base: &str, problems: impl Fn(&str) -> String, cases: &[(&str, &str, &str)]) {
    let mut wrong = String::new();
    for (from, to, expected) in cases {
        assert!(base.contains(from), "the base has no {from:?}");
        let found = problems(&base.replacen(from, to, 1));
        if found != *expected {
            writeln!(wrong, "--- {from:?} -> {to:?}\nexpected: {expected}\nfound:    {found}").unwrap();
        }
    }
    assert!(wrong.is_empty(), "\n{wrong}");
}

#[test]
fn an_arbiter_may_have_no_gate() {
    let arbiter = NODE.replace("[node]", "[node]\narbiter = true");
    assert_eq!(problems_of_node(&arbiter), "accepted");
    let problems =
        problems_of_node(&format!("{arbiter}[[gate]]\ngroup = \"a\"\nlisten = \"0.0.0.0:6400\"\n"));
    assert!(problems.starts_with("node.arbiter: it is true, but the data would pass"), "{problems}");
}

#[test]
fn a_good_node_file_is_read_whole() {
    let config = NodeConfig::parse(NODE, Path::new("/etc/primacy")).unwrap();
    assert_eq!(config.node.id.0, 1);
    assert_eq!(config.node.data_dir, Path::new("/etc/primacy/data"));
    assert_eq!(config.node.advertise, "10.0.0.1:7101");
    assert_eq!(config.cluster.profile, Profile::Lan);
    assert_eq!(config.cluster.timings, Timings::of(Profile::Lan));
    assert_eq!(config.cluster.peers[2].address, "north.example:7101");
    assert_eq!(config.warnings, []);
    let later = NODE.replacen("id = 1", "id = 4", 1).replacen("10.0.0.1:7101", "10.0.0.4:7101", 1);
    assert_eq!(
        problems_of_node(&later),
        "accepted",
        "a node that is added later is not in the founding list"
    );
}

#[test]
fn gates_and_the_witness_are_read() {
    let text = format!(
        "{}{}",
        NODE.replacen("http =", "witness = \"0.0.0.0:7102\"\nhttp =", 1),
        "[[gate]]\ngroup = \"features\"\nlisten = \"0.0.0.0:6400\"\n\
         [[gate]]\ngroup = \"features\"\nlisten = \"0.0.0.0:6401\"\nproxy_protocol = true\nconnections_max = 5\n",
    );
    let config = NodeConfig::parse(&text, Path::new("")).unwrap();
    assert_eq!(config.node.witness.map(|at| at.port()), Some(7_102));
    let gates: Vec<_> =
        config.gates.iter().map(|g| (g.listen.port(), g.proxy_protocol, g.connections_max)).collect();
    assert_eq!(gates, [(6_400, false, 10_000), (6_401, true, 5)]);
    let plain = NodeConfig::parse(NODE, Path::new("")).unwrap();
    assert_eq!((plain.node.witness, plain.gates.len()), (None, 0));
}

/// A Redis server does not answer a PROXY header, so the client would wait for ever.
#[test]
fn a_gate_to_redis_speaks_no_proxy_protocol() {
    let gate = "[[gate]]\ngroup = \"features\"\nlisten = \"0.0.0.0:6400\"\nproxy_protocol = true\n";
    let node = NodeConfig::parse(&format!("{NODE}{gate}"), Path::new("")).unwrap();
    let member = |address: &str| {
        format!(
            "name = \"features\"\n[[KIND.member]]\nname = \"a\"\nsite = \"east\"\naddress = \"{address}\"\n\
                 [[KIND.member]]\nname = \"b\"\nsite = \"west\"\naddress = \"{address}1\"\n"
        )
    };
    let found = |kind: &str| {
        let groups = format!("[[{kind}]]\n{}", member("10.0.0.1:637").replace("KIND", kind));
        let found = node.unusable_gates(&super::GroupsFile::parse(&groups).unwrap());
        found.iter().map(|problem| problem.key.clone()).collect::<Vec<_>>()
    };
    assert_eq!(found("redis"), ["gate[0].proxy_protocol"]);
    assert_eq!(found("endpoint"), Vec::<String>::new());
}

#[test]
fn every_bad_key_of_a_gate_is_named() {
    let base = format!("{NODE}[[gate]]\ngroup = \"features\"\nlisten = \"0.0.0.0:6400\"\n");
    table(
        &base,
        problems_of_node,
        &[
            (
                "group =",
                "groups =",
                "gate[0].group: it is missing; add a line such as group = \"features\"\ngate[0].groups: there is no such key; did you mean group?",
            ),
            (
                "6400\"",
                "6400\"\nproxy_protocoll = true",
                "gate[0].proxy_protocoll: there is no such key; did you mean proxy_protocol?",
            ),
            (
                "6400\"",
                "6400\"\nproxy_protocol = 2",
                "gate[0].proxy_protocol: it is an integer, not true or false; write true or false, without quotes",
            ),
            (
                "6400\"",
                "6400\"\nconnections_max = 0",
                "gate[0].connections_max: 0 is out of range; write a whole number from 1 to 1000000, without quotes",
            ),
            (
                "6400\"",
                "6400\"\nports = \"9200-9215\"",
                "gate[0].announce: it is missing, and ports is set; add announce, or remove ports",
            ),
            (
                "0.0.0.0:6400",
                "0.0.0.0:7101",
                "gate[0].listen: it is the address of node.listen as well; give each a port of its own",
            ),
            (
                "6400\"",
                "6400\"\n[[gate]]\ngroup = \"g\"\nlisten = \"127.0.0.1:6400\"",
                "gate[1].listen: it is the address of gate[0].listen as well; give each a port of its own",
            ),
        ],
    );
}

#[test]
fn the_timings_of_leases_are_explained_in_one_line() {
    assert_eq!(
        lease_arithmetic(&Timings::of(Profile::Lan)),
        "lease 3s, renewed every 900ms: a silent primary refuses writes after at most 6.33s"
    );
    assert_eq!(
        lease_arithmetic(&Timings::of(Profile::Continent)),
        "lease 2600ms, renewed every 800ms: a silent primary refuses writes after at most 5.93s"
    );
    assert_eq!(
        lease_arithmetic(&Timings::of(Profile::Wan)),
        "lease 4s, renewed every 1s: a silent primary refuses writes after at most 7.34s"
    );
}

#[test]
fn each_timing_can_be_set_by_itself() {
    let text = NODE.replacen(
        "profile = \"lan\"",
        "profile = \"wan\"\nelection = \"700ms .. 1300ms\"\nrtt = \"80ms\"",
        1,
    );
    let timings = NodeConfig::parse(&text, Path::new("")).unwrap().cluster.timings;
    assert_eq!(timings.election_max.as_millis(), 1_300);
    assert_eq!(timings.rtt.as_millis(), 80);
    assert_eq!(timings.heartbeat, Timings::of(Profile::Wan).heartbeat);
}

#[test]
fn every_profile_is_accepted_as_it_is() {
    for (word, profile) in [("lan", Profile::Lan), ("continent", Profile::Continent), ("wan", Profile::Wan)] {
        let text = NODE.replacen("profile = \"lan\"", &format!("profile = \"{word}\""), 1);
        let cluster = NodeConfig::parse(&text, Path::new("")).unwrap().cluster;
        assert_eq!((cluster.profile, cluster.timings), (profile, Timings::of(profile)));
    }
}

#[test]
fn a_cluster_at_two_sites_causes_a_warning() {
    let text = NODE.replacen("site = \"north\"", "site = \"west\"", 1);
    let config = NodeConfig::parse(&text, Path::new("")).unwrap();
    assert_eq!(
        config.warnings[0].to_string(),
        "cluster.peer: the founding nodes are at 2 site(s); use three sites or more, so that the loss of any one leaves a majority"
    );
}

#[test]
fn every_bad_key_of_a_node_file_is_named() {
    table(
        NODE,
        problems_of_node,
        &[
            ("http =", "htp =", "node.htp: there is no such key; did you mean http?"),
            (
                "http =",
                "qqq =",
                "node.qqq: there is no such key; remove it; known here: advertise, arbiter, data_dir, directory, groups_file, http, id, listen, open, peers_file, rejoin, replicate_by, sentinel, server_error_file, site, witness",
            ),
            (
                "http =",
                "witness = \"10.0.0.1:7101\"\nhttp =",
                "node.witness: it is the address of node.listen as well; give each a port of its own",
            ),
            (
                "http =",
                "witness = \"10.0.0.1\"\nhttp =",
                "node.witness: \"10.0.0.1\" is not an IP address with a port; write IP:PORT, such as \"0.0.0.0:7101\"",
            ),
            (
                "[node]",
                "[sentinel]\nstale_max = \"1s\"\n[node]",
                "node.sentinel: it is missing, and [sentinel] is given; add sentinel = \"0.0.0.0:26379\"",
            ),
            (
                "[node]",
                "[nodes]",
                "node: it is missing; add a line such as [node]\nnodes: there is no such key; did you mean node?",
            ),
            (
                "[node]",
                "x = [",
                "node.toml: line 3: unexpected `=` in array, expected value, `]`; correct the line; text stands in quotes, as in site = \"east\" (TOML 1.0)",
            ),
            (
                "site = \"east\"",
                "site = east",
                "node.toml: line 4: string values must be quoted, expected literal string; correct the line; text stands in quotes, as in site = \"east\" (TOML 1.0)",
            ),
            ("id = 1\n", "", "accepted"),
            (
                "id = 1\nsite = \"east\"",
                "site = \"south\"",
                "node.id: it is missing, and no [[cluster.peer]] has site \"south\"; choose an entry by PRIMACY_SITE or PRIMACY_ID, or add a line such as id = 1",
            ),
            (
                "id = 1",
                "id = \"1\"",
                "node.id: it is a string, not a whole number; write a whole number from 1 to 9223372036854775807, without quotes",
            ),
            (
                "id = 1",
                "id = 0",
                "node.id: 0 is out of range; write a whole number from 1 to 9223372036854775807, without quotes",
            ),
            (
                "site = \"east\"",
                "site = 7",
                "node.site: it is an integer, not a site's name; write it in quotes: \"east\"",
            ),
            (
                "site = \"east\"",
                "site = \"e st\"",
                "node.site: \"e st\" is not a valid name: it has a character outside the allowed set; use 1 to 63 of a-z A-Z 0-9 . _ - and begin with a letter or digit",
            ),
            ("data_dir = \"data\"", "data_dir = \"\"", "node.data_dir: it is empty; write a path"),
            (
                "listen = \"10.0.0.1:7101\"",
                "listen = \"10.0.0.1\"",
                "node.listen: \"10.0.0.1\" is not an IP address with a port; write IP:PORT, such as \"0.0.0.0:7101\"",
            ),
            (
                "listen = \"10.0.0.1:7101\"",
                "listen = \"10.0.0.1:0\"",
                "node.listen: port 0 is not a fixed port; write IP:PORT, such as \"0.0.0.0:7101\"",
            ),
            (
                "id = 1\nsite = \"east\"\ndata_dir = \"data\"\nlisten = \"10.0.0.1:7101\"",
                "id = 4\nsite = \"east\"\ndata_dir = \"data\"\nlisten = \"0.0.0.0:7101\"",
                "node.advertise: it is missing, and others cannot connect to 0.0.0.0:7101; add the address that others reach this node by",
            ),
            (
                "0.0.0.0:7103",
                "10.0.0.1:7101",
                "node.http: it is the address of node.listen as well; give each a port of its own",
            ),
            (
                "http =",
                "advertise = \"0.0.0.0:1\"\nhttp =",
                "node.advertise: other nodes cannot connect to 0.0.0.0:1; write HOST:PORT, such as \"10.0.0.1:7101\"",
            ),
            (
                "http =",
                "advertise = \"http://a:1\"\nhttp =",
                "node.advertise: \"http://a:1\" has a scheme; write HOST:PORT, such as \"10.0.0.1:7101\"",
            ),
            (
                "http =",
                "advertise = \"a\"\nhttp =",
                "node.advertise: \"a\" is not an address: the port is missing; write HOST:PORT, such as \"10.0.0.1:7101\"",
            ),
        ],
    );
}

#[test]
fn every_bad_key_of_the_cluster_is_named() {
    table(
        NODE,
        problems_of_node,
        &[
            (
                "profile = \"lan\"",
                "profile = \"LAN\"",
                "cluster.profile: \"LAN\" is not known; write \"lan\" or \"continent\" or \"wan\"",
            ),
            (
                "profile = \"lan\"",
                "heartbeat = 100",
                "cluster.heartbeat: it is an integer, not a duration; write it in quotes: \"100ms\"",
            ),
            (
                "profile = \"lan\"",
                "heartbeat = \"100\"",
                "cluster.heartbeat: \"100\" is not a duration: time unit needed, for example 100sec or 100ms; write a number with its unit, such as \"100ms\"",
            ),
            (
                "profile = \"lan\"",
                "heartbeat = \"0s\"",
                "cluster.heartbeat: it is zero; write a longer time, such as \"100ms\"",
            ),
            (
                "profile = \"lan\"",
                "stale_max = \"2days\"",
                "cluster.stale_max: 2days is longer than a day; write a shorter time, such as \"60s\"",
            ),
            (
                "profile = \"lan\"",
                "heartbeat = \"101ms\"",
                "cluster.heartbeat: heartbeat x 3 <= least election timeout does not hold: 101ms x 3 = 303ms > 300ms; lower heartbeat or raise election, so that a follower misses three heartbeats before it acts",
            ),
            (
                "profile = \"lan\"",
                "lease_renew = \"1100ms\"",
                "cluster.lease_renew: lease_renew x 3 <= lease_ttl does not hold: 1100ms x 3 = 3300ms > 3s; lower lease_renew or raise lease_ttl, so that two renewals may fail",
            ),
            (
                "profile = \"lan\"",
                "election = \"300ms..1100ms\"",
                "cluster.lease_ttl: lease_ttl > lease_renew + 2 x most election timeout + rtt does not hold: 3s <= 900ms + 2 x 1100ms + 0ms = 3100ms; raise lease_ttl or lower election, so that the loss of the leader's site stops no healthy primary",
            ),
            (
                "profile = \"lan\"",
                "election = \"600ms\"",
                "cluster.election: \"600ms\" is not a range; write the least and the most: \"300ms..600ms\"",
            ),
            (
                "profile = \"lan\"",
                "election = \"600ms..300ms\"",
                "cluster.election: 600ms is not below 300ms; write the least first, and leave room for chance: \"300ms..600ms\"",
            ),
            (
                "profile = \"lan\"",
                "lease_tll = \"3s\"",
                "cluster.lease_tll: there is no such key; did you mean lease_ttl?",
            ),
            ("id = 2", "id = 1", "cluster.peer[1].id: node 1 is listed twice; give each node its own id"),
            (
                "10.0.0.2:7101",
                "10.0.0.1:7101",
                "cluster.peer[1].address: 10.0.0.1:7101 is the address of another peer as well; give each node its own address",
            ),
            (
                "10.0.0.2:7101",
                "10.0.0.2",
                "cluster.peer[1].address: \"10.0.0.2\" is not an address: the port is missing; write HOST:PORT, such as \"10.0.0.1:7101\"",
            ),
            (
                "site = \"west\"",
                "sites = \"west\"",
                "cluster.peer[1].site: it is missing; add a line such as site = \"east\"\ncluster.peer[1].sites: there is no such key; did you mean site?",
            ),
            (
                "id = 1\nsite = \"east\"\naddress",
                "id = 1\nsite = \"west\"\naddress",
                "cluster.peer[0].site: it is west, and node.site of this node is east; make the two equal",
            ),
            (
                "listen = \"10.0.0.1:7101\"",
                "listen = \"10.0.0.9:7101\"",
                "cluster.peer[0].address: it is 10.0.0.1:7101, and this node advertises 10.0.0.9:7101; make the two equal",
            ),
            (
                "id = 1\n",
                "id = 4\n",
                "node.advertise: node 1 has that address in the list of peers, and this node has id 4; correct node.id or the address; where this node replaces node 1, take that one out of this list",
            ),
            (
                "[[cluster.peer]]\nid = 3\nsite = \"north\"\naddress = \"north.example:7101\"",
                "[cluster.peers]",
                "cluster.peers: there is no such key; did you mean peer?",
            ),
        ],
    );
    let without = &NODE[..NODE.find("[[cluster.peer]]").unwrap()];
    assert_eq!(
        problems_of_node(without),
        "cluster.peer: no founding node is named; list the founding nodes, the same on each: [[cluster.peer]] with id, site and address"
    );
    assert_eq!(
        problems_of_node(&format!("{without}peer = [1]")),
        "cluster.peer[0]: it is an integer, not a table; write each as a table of its own: [[cluster.peer]]"
    );
}

#[test]
fn a_line_with_a_lookalike_character_is_named() {
    table(
        NODE,
        problems_of_node,
        &[
            (
                "profile =",
                "profile\u{a0}=",
                "node.toml: line 12: the space before or after a word is a no-break space, U+00A0; type an ordinary space",
            ),
            (
                "\"lan\"",
                "\u{201c}lan\u{201d}",
                "node.toml: line 12: \u{201c} (U+201C) means nothing here; type the ordinary character: text stands in \
                 straight quotes, as in site = \"east\"",
            ),
        ],
    );
}

#[test]
fn all_problems_are_listed_at_once() {
    let text = NODE
        .replacen("data_dir", "datadir", 1)
        .replacen("profile = \"lan\"", "profile = \"man\"\nelection = 3", 1)
        .replacen("id = 2", "id = -2", 1);
    assert_eq!(problems_of_node(&text).lines().count(), 5, "{}", problems_of_node(&text));
}

#[test]
fn credentials_are_read_from_files_that_must_exist() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name);
    std::fs::write(path("good"), " secret \n").unwrap();
    std::fs::write(path("empty"), "\n").unwrap();
    let load = |section: &str| NodeConfig::parse(&format!("{NODE}{section}"), dir.path());

    let config =
        load("[redis.default]\nusername = \"primacy\"\npassword_file = \"good\"\n[redis.features]\n")
            .unwrap();
    assert_eq!(config.redis.default.password.as_ref().map(super::Secret::expose), Some("secret"));
    assert!(!format!("{config:?}").contains("secret"), "no debug output shows a password");
    assert_eq!(config.redis.of(&GroupName::new("features").unwrap()).username, None);
    let warning = config.warnings.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n");
    assert!(
        warning.starts_with("redis.default.password_file: every user of this host can read"),
        "{warning}"
    );

    std::fs::write(path("new"), "\u{feff}fresh\r\n").unwrap();
    std::fs::write(path("noted"), "secret\n# of Primacy\n").unwrap();
    let both = load("[redis.default]\npassword_file = [\"new\", \"good\"]").unwrap().redis.default;
    let passwords = [both.password, both.second_password].map(|secret| secret.unwrap().expose().to_owned());
    assert_eq!(passwords, ["fresh", "secret"]);

    let shown = |section: &str| {
        load(section).unwrap_err().to_string().replace(&dir.path().display().to_string(), "DIR")
    };
    for (section, expected) in [
        (
            "[redis.default]\nusername = \"a\"",
            "redis.default.password_file: it is missing, and username is set; name the file with the user's password",
        ),
        (
            "[redis.default]\npassword_file = \"none\"",
            "redis.default.password_file: DIR/none cannot be read: No such file or directory (os error 2); name a file that exists and that this user may read",
        ),
        (
            "[redis.default]\npassword_file = \"empty\"",
            "redis.default.password_file: DIR/empty is empty; write the password into the file",
        ),
        (
            "[redis.default]\npassword_file = \"noted\"",
            "redis.default.password_file: DIR/noted has more than one line; write the password alone into the file",
        ),
        (
            "[redis.default]\npassword_file = [\"new\", \"good\", \"good\"]",
            "redis.default.password_file: it names 3 files; name one, or while the password is changed the new one and the old one",
        ),
        (
            "[redis.default]\npasword_file = \"good\"",
            "redis.default.pasword_file: there is no such key; did you mean password_file?",
        ),
        (
            "[redis.default]\nca_file = \"good\"",
            "redis.default.ca_file: it holds no PEM certificate; name a PEM file with -----BEGIN CERTIFICATE-----",
        ),
        (
            "[redis.default]\nusername = \"\"\npassword_file = \"good\"",
            "redis.default.username: \"\" is not a user's name; write it without blanks",
        ),
        (
            "[redis]\ndefault = \"x\"",
            "redis.default: it is a string, not a table; write it as a table: [redis.default]",
        ),
        (
            "[redis.\"a b\"]",
            "redis.a b: it has a character outside the allowed set; name the section like the group",
        ),
    ] {
        assert_eq!(shown(section), expected);
    }
}

#[test]
fn a_node_without_tls_listens_beyond_loopback_only_if_it_is_declared_open() {
    let keys = |text: &str| {
        let problems = NodeConfig::parse(text, Path::new("")).err().map_or_default(|problems| problems.0);
        problems.into_iter().map(|problem| problem.key).collect::<Vec<_>>()
    };
    let undeclared = NODE.replace("open = true", "");
    let behind_http = undeclared
        .replace("listen = \"10.0.0.1:7101\"", "listen = \"[::1]:7101\"\nadvertise = \"10.0.0.1:7101\"");
    assert_eq!([NODE, &undeclared, &behind_http].map(keys), [vec![], vec!["tls"], vec!["tls"]]);
    assert_eq!(keys(&behind_http.replace("0.0.0.0", "127.0.0.1")), [""; 0]);
}
