use super::NODE;
use crate::{NodeConfig, OwnEntry, Problems};

fn load(text: &str, own: OwnEntry) -> Result<NodeConfig, Problems> {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("node.toml"), text).unwrap();
    NodeConfig::load_as(&dir.path().join("node.toml"), own)
}

fn shared() -> String {
    NODE.replacen("id = 1\nsite = \"east\"\n", "", 1)
        .replacen("10.0.0.1:7101", "0.0.0.0:7101", 1)
        .replace("10.0.0.", "other.example.n")
}

#[test]
fn each_of_the_three_keys_chooses_an_entry() {
    let some = |text: &str| Some(text.to_owned());
    let text = shared().replace("\"data\"", "\"data-{id}-{site}-{host}\"");
    for own in [
        OwnEntry { id: some("3"), ..OwnEntry::default() },
        OwnEntry { site: some("north"), ..OwnEntry::default() },
        OwnEntry { advertise: some("north.example:7101"), ..OwnEntry::default() },
    ] {
        let node = load(&text, own).unwrap().node;
        assert_eq!((node.id.0, node.site.as_str(), &*node.advertise), (3, "north", "north.example:7101"));
        assert!(node.data_dir.ends_with("data-3-north-north.example"));
    }
    let mistyped = load(&text, OwnEntry { id: some("three"), ..OwnEntry::default() }).unwrap_err();
    assert!(mistyped.to_string().contains("correct --id or PRIMACY_ID"), "{mistyped}");
}

#[test]
fn a_node_finds_its_entry_by_the_name_or_an_address_of_its_host() {
    let hostname = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap();
    for host in ["127.0.0.1".to_owned(), format!("{}.nodes.example", hostname.trim())] {
        assert_eq!(
            load(&shared().replace("other.example.n2", &host), OwnEntry::default()).unwrap().node.id.0,
            2
        );
    }
    for (text, count) in
        [(shared(), "no"), (shared().replace("other.example.n", "127.0.0."), "more than one")]
    {
        let problem = load(&text, OwnEntry::default()).unwrap_err().to_string();
        assert!(problem.contains(&format!("and {count} [[cluster.peer]] has the name")), "{problem}");
    }
}
