//! `primacy backup` on a copy of the stored sample, without a node.

use assert_cmd::Command;
use expect_test::expect;
use std::collections::BTreeMap;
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
    let said =
        ["list", "find", "find --key a --last 2", "prune --retention 1d", "prune --retention 1s", "verify"];
    expect![[r"
        The backup of features takes 2.4 KiB.

        PERIOD  FROM                      UNTIL                     LENGTH
        window  1970-01-01T00:00:00.001Z  1970-01-01T00:00:00.050Z   49 ms

        BRANCH    EPOCH  FROM                      UNTIL                     PARENT    ABANDONED
        01010101      1  1970-01-01T00:00:00.001Z  1970-01-01T00:00:00.020Z  -              30 B
        02020202      2  1970-01-01T00:00:00.030Z  1970-01-01T00:00:00.050Z  01010101        0 B

        BASE                      BRANCH     SIZE
        1970-01-01T00:00:00.001Z  01010101   31 B
        1970-01-01T00:00:00.046Z  02020202  155 B
        Found in the backup of features:

        TIME                      MOMENT BEFORE             DB  COMMAND
        1970-01-01T00:00:00.040Z  1970-01-01T00:00:00.039Z   3  FLUSHALL
        note: the backup ends at 1970-01-01T00:00:00.050Z
        The last 2 of 3 in the backup of features; see --last:

        TIME                      MOMENT BEFORE             DB  COMMAND
        1970-01-01T00:00:00.020Z  1970-01-01T00:00:00.019Z   3  SET a (abandoned on branch 01010101)
        1970-01-01T00:00:00.040Z  1970-01-01T00:00:00.039Z   3  FLUSHALL
        note: the backup ends at 1970-01-01T00:00:00.050Z
        Deleted 0 bases and 0 segments of features, 0 B.
        Deleted 1 base and 6 segments of features, 1.5 KiB.
        Read 982 B of features: 1 base and 2 segments are sound.

        PERIOD  FROM                      UNTIL                     LENGTH
        window  1970-01-01T00:00:00.046Z  1970-01-01T00:00:00.050Z  4.0 ms
    "]]
    .assert_eq(&said.map(|words| run(0, &format!("{words} {store} b"))).concat());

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
        (2, format!("find --command= {store} b"), "one to three words"),
        (2, "list features --store nowhere".into(), "nowhere is no directory"),
        (2, "list features --store store".into(), "--backup-key-file"),
        (2, "prune features --retention 1d".into(), "--store"),
    ] {
        let said = run(code, &words);
        assert!(said.contains(expected), "{said}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pod_logs_in_with_its_role_at_the_service_that_is_named() {
    const LOGIN: [(&str, &str); 5] = [
        ("AccessKeyId", "a"),
        ("SecretAccessKey", "b"),
        ("Token", "granted"),
        ("SessionToken", "granted"),
        ("Expiration", "2099-01-01T00:00:00Z"),
    ];
    let answer = |request: axum::extract::Request| async move {
        let has = |name: &str, value: &str| request.headers().get(name).is_some_and(|given| given == value);
        if has("x-amz-security-token", "granted") {
            "<ListBucketResult></ListBucketResult>".to_owned()
        } else if has("authorization", "of-the-pod") {
            serde_json::to_string(&BTreeMap::from(LOGIN)).unwrap()
        } else {
            assert!(request.uri().query().unwrap().contains("WebIdentityToken=of-the-pod"));
            let element = |name: &str, text: &str| format!("<{name}>{text}</{name}>");
            let login = element("Credentials", &LOGIN.map(|(name, text)| element(name, text)).concat());
            element("Response", &element("AssumeRoleWithWebIdentityResult", &login))
        }
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, axum::Router::new().fallback(answer)).into_future());
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("key"), "a".repeat(64)).unwrap();
    fs::write(dir.path().join("token"), "of-the-pod").unwrap();
    for (role, of_token, other) in [
        ("web-identity", "AWS_WEB_IDENTITY_TOKEN_FILE", ("AWS_ROLE_ARN", "backup")),
        (
            "container",
            "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
            ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &*url),
        ),
    ] {
        let file = format!("endpoint = '{url}'\nmetadata_endpoint = '{url}'\nrole = '{role}'");
        fs::write(dir.path().join("s3.toml"), file).unwrap();
        let mut command = Command::cargo_bin("primacy").unwrap();
        let words =
            "backup list features --store s3://vault --credentials-file s3.toml --backup-key-file key";
        command.current_dir(&dir).env_clear().args(words.split(' '));
        for ((name, value), expected) in [(other, of_token), ((of_token, "token"), "no base of features")] {
            let said = String::from_utf8(command.env(name, value).output().unwrap().stderr).unwrap();
            assert!(said.contains(expected), "{role}: {said}");
        }
    }
}
