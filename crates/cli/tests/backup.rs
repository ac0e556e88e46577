//! `primacy backup` on a copy of the stored sample, without a node.

use assert_cmd::Command;
use expect_test::expect;
use std::fs;
use std::os::unix::fs::PermissionsExt;

#[test]
fn a_backup_is_listed_searched_verified_and_pruned_with_only_its_keys() {
    let dir = tempfile::tempdir().unwrap();
    let sample = concat!(env!("CARGO_MANIFEST_DIR"), "/../backup/store/tests/samples/1");
    Command::new("cp").args(["-r", sample, "store"]).current_dir(&dir).assert().success();
    for digit in ["a", "b"] {
        fs::write(dir.path().join(digit), digit.repeat(64)).unwrap();
    }
    let run = |code, words: &str| {
        let mut command = Command::cargo_bin("primacy").unwrap();
        let done = command.current_dir(&dir).arg("backup").args(words.split(' ')).assert().code(code);
        String::from_utf8([&done.get_output().stdout[..], &done.get_output().stderr].concat()).unwrap()
    };
    let store = "features --store store --backup-key-file a --backup-key-file";
    let said = ["list", "find", "find --key a --last 2", "prune --retention 1d", "verify"];
    expect![[r#""#]].assert_eq(&said.map(|words| run(0, &format!("{words} {store} b"))).concat());

    assert!(run(0, "key new").contains("Keep another copy"));
    let (path, key) = (dir.path().join("new"), fs::read_to_string(dir.path().join("new")).unwrap());
    assert!(!run(0, "key new").contains(key.trim()));
    assert_eq!(
        (fs::read_to_string(&path).unwrap(), path.metadata().unwrap().permissions().mode() & 0o777),
        (key, 0o600)
    );
    for (code, words, expected) in [
        (1, format!("verify {store} new"), "needs the key"),
        (1, format!("find {store} new"), "not complete"),
        (1, format!("list other-{store} b"), "no base of other-features"),
        (2, "list features --store store".into(), "--backup-key-file"),
        (2, "prune features --retention 1d".into(), "--store"),
    ] {
        let said = run(code, &words);
        assert!(said.contains(expected), "{said}");
    }
}
