//! Opens the logs that earlier versions wrote: format 1 is a sled database, and format 2 has segments.
//! Both hold entries of all kinds in two terms, a vote, a snapshot, a purge and a truncation.

use crate::common::{all, append, assorted, content, marked, reopen, sample, snapshot_meta};
use openraft::RaftLogReader;
use openraft::storage::{LogState, RaftLogStorage};
use primacy_storage::{Entry, Payload, Proposal, Vote, log_id};
use std::fs;
use std::path::Path;

/// The schema version in the identity file: the first field after the frame.
fn schema(dir: &Path) -> u8 {
    fs::read(dir.join("log/identity")).unwrap()[6]
}

#[tokio::test]
async fn a_log_of_schema_version_1_is_converted() {
    let dir = sample("format-1");
    assert_eq!(schema(dir.path()), 1);
    assert_opens_whole(dir.path()).await;
    // An older version reads this field first, and refuses an unknown version.
    assert_eq!(schema(dir.path()), 2);
    assert!(!dir.path().join("log/sled").exists());
}

#[tokio::test]
async fn a_log_of_schema_version_2_opens() {
    let dir = sample("format-2");
    assert_opens_whole(dir.path()).await;
    assert_eq!(schema(dir.path()), 2, "the version that wrote it can open it again");
}

/// The stored bytes of a command name the format of their time.
fn encoded_anew(mut entry: Entry) -> Entry {
    if let Payload::Normal(Proposal::Command(stored)) = &mut entry.payload {
        *stored = primacy_wire::decode_command(stored.bytes()).unwrap().into();
    }
    entry
}

/// Opens the log three times, and appends an entry each time.
async fn assert_opens_whole(dir: &Path) {
    let entry = |index| assorted(log_id(if index < 440 { 2 } else { 3 }, index));
    let mut entries: Vec<Entry> = (100..445).map(entry).collect();
    let mut store_ids = Vec::new();
    for next in 445..448 {
        let mut opened = reopen(dir).unwrap();
        store_ids.push(opened.store_id);
        assert!(!opened.fresh);
        assert_eq!(all(&mut opened.log).await.into_iter().map(encoded_anew).collect::<Vec<_>>(), entries);
        assert_eq!(opened.log.read_vote().await.unwrap(), Some(Vote::new_committed(3, 7)));
        assert_eq!(opened.log.read_committed().await.unwrap(), Some(log_id(2, 430)));
        let last = entries.last().map(|entry| entry.log_id);
        let state = LogState { last_purged_log_id: Some(log_id(2, 99)), last_log_id: last };
        assert_eq!(opened.log.get_log_state().await.unwrap(), state);
        let snapshot = opened.snapshots.load().await.unwrap();
        assert_eq!(snapshot, Some((snapshot_meta(log_id(2, 99)), "the state machine".into())));
        entries.push(marked(log_id(3, next), next));
        append(&mut opened.log, entries[entries.len() - 1..].to_vec()).await.unwrap();
    }
    assert!(store_ids.iter().all(|id| *id == store_ids[0]));
}

#[tokio::test]
async fn a_damaged_log_of_schema_version_1_is_refused_unchanged() {
    let dir = sample("format-1");
    let database = dir.path().join("log/sled/db");
    let mut bytes = fs::read(&database).unwrap();
    let used = bytes.iter().rposition(|byte| *byte != 0).unwrap();
    bytes.truncate(used / 2);
    fs::write(&database, bytes).unwrap();
    let before = content(dir.path());
    let error = reopen(dir.path()).unwrap_err().to_string();
    assert!(error.contains("log/sled/db") && error.contains("set the data directory aside"), "{error}");
    assert_eq!(content(dir.path()), before);
}
