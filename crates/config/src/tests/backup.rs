//! The keys of a backup, in both files.

use super::NODE;
use crate::{GroupsFile, NodeConfig, Problems};
use primacy_core::GroupSpec;

fn group(lines: &str) -> Result<GroupSpec, Problems> {
    let members = "member = [{ name = 'a', site = 'a', address = 'localhost:1' }, { name = 'b', site = 'b', address = 'localhost:2' }]";
    GroupsFile::parse(&format!("[[redis]]\nname = 'shop'\n{members}\n{lines}")).map(|mut all| all.remove(0))
}

#[test]
fn a_group_takes_only_names_and_repeats_no_secret() {
    for (lines, key) in [
        ("backup_store = 's3://user:secret@bucket'", "backup_store"),
        ("backup_retention = '7d'", "backup_retention"),
        ("backup_store = 'a'\nbackup_key = '/secret'", "backup_key"),
        ("backup_store = 'a'\nbackup_retention = '7ms'", "backup_retention"),
        ("backup_store = 'a'\nbackup_test = 'never'", "backup_test"),
    ] {
        let problem = group(lines).unwrap_err().0.remove(0);
        assert_eq!(problem.key, format!("redis.shop.{key}"));
        assert!(!problem.to_string().contains("secret"), "{problem}");
    }
}

#[test]
fn a_node_needs_its_keys_but_not_its_mount_and_refuses_keys_without_an_effect() {
    let dir = tempfile::tempdir().unwrap();
    let node = |lines: &str| NodeConfig::parse(&format!("{NODE}[backup]\n{lines}"), dir.path());
    for (lines, key) in [
        ("stores.a.url = 'relative'", "stores.a.url"),
        ("stores.a.url = 's3://bucket'", "stores.a.credentials_file"),
        ("stores.a = { url = 's3://bucket', credentials_file = 'missing' }", "stores.a.credentials_file"),
        ("stores.a = { url = '/mnt', credentials_file = 's3.toml' }", "stores.a.credentials_file"),
        ("keys.a.file = 'missing'", "keys.a.file"),
        ("scratch = { address = 'localhost:1', program = 'redis-server' }", "scratch.program"),
    ] {
        assert_eq!(node(lines).unwrap_err().0[0].key, format!("backup.{key}"));
    }
    for name in ["a", "b"] {
        std::fs::write(dir.path().join(name), name.repeat(64)).unwrap();
    }
    let backup = node("stores.a.url = '/not/mounted'\nkeys.a.file = 'a'\nkeys.b.file = 'b'").unwrap().backup;
    for name in ["a", "b"] {
        let (_, keys) =
            backup.parts(&group(&format!("backup_store = 'a'\nbackup_key = '{name}'")).unwrap()).unwrap();
        assert_eq!(keys.id(), backup.keys[name].id());
    }
    assert_eq!(
        backup.parts(&group("backup_store = 'a'").unwrap()).unwrap_err(),
        "node.toml has no [backup.keys.default]"
    );
}
