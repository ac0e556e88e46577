//! What a search finds, and the point before it.

use crate::history::{Recording, encode, in_directory, ms, restore};
use primacy_backup_store::{Backup, Commands, Found, Matches, Search, Subject};
use primacy_testbed::Workdir;

async fn find(backup: &Backup, subject: Subject, at_ms: Option<u64>, limit: usize) -> Matches {
    let search = Search { subject, since: at_ms.map(ms), until: at_ms.map(ms), limit };
    backup.find(&backup.catalogue().await.unwrap(), &search).await.unwrap()
}

fn lines(matches: &Matches) -> Vec<String> {
    let line = |Found { time, database, command, is_abandoned, .. }: &Found| {
        format!(
            "{} db{} {command}{}",
            time.0 / 1_000,
            database.unwrap(),
            if *is_abandoned { " lost" } else { "" }
        )
    };
    matches.found.iter().map(line).collect()
}

#[tokio::test]
async fn commands_and_keys_are_found_once_and_before_their_transaction() {
    let dir = Workdir::create().unwrap();
    let backup = in_directory(dir.path(), "a");
    let mut chain = Recording::start(&backup).await;
    let first =
        chain.write(&[(5, "SET k secret; SET v k; SET kk 1; PUBLISH k 1; FUNCTION DELETE primacy_1")]).await;
    let (before, mut twin) = (chain.data.clone(), chain.continue_after(&[], 6).await);
    for chain in [&mut chain, &mut twin] {
        chain
            .write_large(
                10,
                "MULTI; SELECT 2; flushall; MSET a 1 k 2; SET a long-enough-to-fill-a-third; EXEC",
            )
            .await;
    }
    chain.write(&[(20, "FLUSHDB")]).await;
    chain.fail_over(twin.data.len(), 30).await.write(&[(40, "RENAME a k; function flush")]).await;

    let destructive = find(&backup, Subject::Destructive, None, 9).await;
    assert_eq!(lines(&destructive), ["10 db2 FLUSHALL", "20 db2 FLUSHDB lost", "40 db2 FUNCTION flush"]);
    let catalogue = backup.catalogue().await.unwrap();
    assert_eq!(restore(&backup, &catalogue, &destructive.found[0].before).await.unwrap(), before);
    assert_eq!(
        find(&backup, Subject::Command("FlushAll".into()), Some(10), 9).await.found,
        destructive.found[..1]
    );
    assert_eq!(lines(&find(&backup, Subject::Command("set k".into()), None, 9).await), ["5 db7 SET k"]);
    let of_key = find(&backup, Subject::Key(b"k".into()), None, 4).await;
    assert_eq!(
        lines(&of_key),
        ["10 db2 FLUSHALL", "10 db2 MSET a", "20 db2 FLUSHDB lost", "40 db2 RENAME a k"]
    );
    assert_eq!(of_key.omitted, 1);

    std::fs::write(dir.path().join("features").join(&first), "rot").unwrap();
    let partly = find(&backup, Subject::Destructive, None, 9).await;
    assert_eq!((partly.found.len(), partly.unreadable[0].object()), (3, Some(first.as_str())));
}

#[tokio::test]
async fn a_burst_stands_out_from_keys_that_expire() {
    let dir = Workdir::create().unwrap();
    let backup = in_directory(dir.path(), "a");
    let mut chain = Recording::start(&backup).await;
    for second in 1..60 {
        let keys = if (40..43).contains(&second) { 1_000 } else { 20 };
        chain.write(&[(second * 1_000, &format!("UNLINK{}", " k".repeat(keys)))]).await;
    }
    let found = find(&backup, Subject::Destructive, None, 9).await.found;
    assert_eq!(
        found.iter().map(|one| (one.time, one.deleted_keys)).collect::<Vec<_>>(),
        [(ms(39_000), Some(3_020))]
    );
}

#[test]
fn a_stream_is_read_the_same_wherever_it_is_cut() {
    let whole =
        [encode("SELECT 4; ping"), primacy_resp::command(&["SET", "", "*1\r\n$5\r\nMULTI\r\n"])].concat();
    let stream = [whole.clone(), encode("multi; SELECT 5; INCR a")].concat();
    for length in 1..=stream.len() {
        let mut commands = Commands::new(0, None);
        let writes: u64 = stream.chunks(length).map(|piece| commands.read(piece).unwrap()).sum();
        assert_eq!((writes, commands.boundary()), (2, (whole.len() as u64, Some(4))));
    }
    assert!(Commands::new(0, None).read(&stream[1..]).is_err());
}
