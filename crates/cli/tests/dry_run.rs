//! A dry run of a command on files ends as the real run does, and leaves the files alone.

use assert_cmd::Command;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

fn content(path: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let below = fs::read_dir(path).into_iter().flatten().flat_map(|entry| content(&entry.unwrap().path()));
    below.chain([(path.to_owned(), fs::read(path).unwrap_or_default())]).collect()
}

#[test]
fn a_dry_run_has_the_outcome_of_the_real_run_and_writes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("redis.conf"), "appendonly yes\n").unwrap();
    fs::write(dir.path().join("dump.rdb"), "REDIS").unwrap();
    let init = "init --sites east=127.0.0.1,north=127.0.0.2,west=127.0.0.3";
    let conf = "redis-conf -c east/node.toml --write";
    for (words, code) in [
        (init, 0),
        (init, 2),
        (&format!("{init} --dir dump.rdb/hosts"), 1),
        ("cert create-client alice", 2),
        ("cert create-ca", 0),
        ("cert create-ca", 2),
        ("cert create-node -c east/node.toml", 0),
        ("cert create-client alice", 0),
        ("cert create-client alice", 0),
        ("cert revoke certs/client-alice.crt", 0),
        ("backup key backup.key", 0),
        ("backup key nowhere/backup.key", 1),
        (&format!("{conf} primacy.conf"), 0),
        (&format!("{conf} certs/ca.key"), 2),
        (&format!("{conf} certs"), 1),
        ("redis-prepare redis.conf", 0),
        ("man pages/man1", 0),
        ("man dump.rdb", 1),
    ] {
        let run = |flags: &[&str]| {
            let mut command = Command::cargo_bin("primacy").unwrap();
            let output = command.current_dir(dir.path()).args(words.split(' ')).args(flags).output().unwrap();
            assert_eq!(output.status.code(), Some(code), "{words} {flags:?}: {output:?}");
            String::from_utf8(output.stdout).unwrap()
        };
        let before = content(dir.path());
        let said = run(&["--dry-run"]);
        assert!(content(dir.path()) == before, "{words}");
        run(&[]);
        assert_eq!(said.contains("would "), content(dir.path()) != before, "{words}: {said}");
    }
}
