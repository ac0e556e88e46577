//! A search from the newest object backwards reads what the last incident needs, and no more.

use crate::history::{Recording, in_medium, ms, restore};
use async_trait::async_trait;
use bytes::Bytes;
use primacy_backup_store::{Backup, Entry, Matches, Medium, MediumResult, Memory, Search, Subject};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

#[derive(Default)]
struct Counted {
    objects: Memory,
    reads: AtomicU64,
    listed: AtomicU64,
}

#[async_trait]
impl Medium for Counted {
    async fn put(&self, name: &str, bytes: Bytes) -> MediumResult<()> {
        self.objects.put(name, bytes).await
    }

    async fn get(&self, name: &str) -> MediumResult<Option<Bytes>> {
        self.reads.fetch_add(1, Ordering::Relaxed);
        self.objects.get(name).await
    }

    async fn list(&self, folder: &str) -> MediumResult<Vec<Entry>> {
        self.objects
            .list(folder)
            .await
            .inspect(|all| _ = self.listed.fetch_add(all.len() as u64, Ordering::Relaxed))
    }

    async fn delete(&self, names: Vec<String>) -> MediumResult<()> {
        self.objects.delete(names).await
    }
}

/// One segment for each of these seconds.
async fn write_seconds(chain: &mut Recording, seconds: std::ops::Range<u64>, commands: &str) {
    for second in seconds {
        chain.write(&[(second * 1_000, commands)]).await;
    }
}

async fn search(backup: &Backup, subject: Subject, until: Option<&Matches>) -> Matches {
    let search =
        Search { subject, since: None, until: until.and_then(|later| later.searched_from), limit: 9 };
    backup.find_newest(&search).await.unwrap().1
}

fn seconds(matches: &Matches) -> Vec<u64> {
    matches.found.iter().map(|found| found.time.0 / 1_000_000).collect()
}

#[tokio::test]
async fn long_the_cost_of_the_last_incident_does_not_grow_with_the_retention() {
    let mut costs = Vec::new();
    for end in [3_500, 6_500] {
        let store = Arc::new(Counted::default());
        let backup = in_medium(store.clone(), "a");
        let mut chain = Recording::start(&backup).await;
        chain.write(&[(1_000, "FLUSHALL")]).await;
        write_seconds(&mut chain, 2..end - 1_400, "INCR n").await;
        chain.base((end - 1_401) * 1_000).await;
        write_seconds(&mut chain, end - 1_400..end - 60, "INCR n").await;
        let wanted = chain.data.clone();
        chain.write(&[((end - 60) * 1_000, "FLUSHALL")]).await;
        write_seconds(&mut chain, end - 59..end, "INCR n").await;

        let all = Search { subject: Subject::Destructive, since: None, until: None, limit: 9 };
        let (catalogue, last) = backup.find_newest(&all).await.unwrap();
        costs.push([&store.reads, &store.listed].map(|count| count.load(Ordering::Relaxed)));
        assert_eq!(seconds(&last), [end - 60]);
        assert!(last.searched_from.unwrap() <= ms((end - 960) * 1_000), "a quarter of an hour");
        assert_eq!(restore(&backup, &catalogue, &last.found[0].before).await.unwrap(), wanted);
        let earlier = search(&backup, Subject::Destructive, Some(&last)).await;
        assert_eq!((seconds(&earlier), earlier.searched_from), (vec![1], None));
    }
    assert!(costs[0][0] == costs[1][0] && costs[0][1].abs_diff(costs[1][1]) < 20, "{costs:?}");
}

#[tokio::test]
async fn long_a_base_that_has_shrunk_leads_to_the_first_command_of_an_incident() {
    let backup = in_medium(Arc::new(Memory::default()), "a");
    let mut chain = Recording::start(&backup).await;
    write_seconds(&mut chain, 1..100, "INCR n").await;
    chain.base(99_000).await;
    chain.write(&[(100_000, "FLUSHALL")]).await;
    write_seconds(&mut chain, 101..3_000, "INCR n").await;
    chain.base_of(b"empty", 2_999_000).await;
    chain.write(&[(3_000_000, "FLUSHALL")]).await;
    assert_eq!(seconds(&search(&backup, Subject::Command("FLUSHALL".into()), None).await), [100, 3_000]);
}

#[tokio::test]
async fn long_a_base_between_two_deletions_of_a_key_does_not_hide_the_first() {
    let backup = in_medium(Arc::new(Memory::default()), "a");
    let mut chain = Recording::start(&backup).await;
    chain.write(&[(1_000, "DEL orders")]).await;
    for ms in 2_000..4_000 {
        chain.write(&[(ms, "INCR n")]).await;
    }
    chain.base(4_000).await;
    chain.write(&[(5_000, "DEL orders")]).await;
    assert_eq!(seconds(&search(&backup, Subject::Command("DEL orders".into()), None).await), [1, 5]);
}

#[tokio::test]
async fn long_steady_deletions_are_no_burst_where_the_search_stops() {
    let backup = in_medium(Arc::new(Memory::default()), "a");
    let (mut chain, steady) = (Recording::start(&backup).await, format!("DEL{}", " k".repeat(120)));
    write_seconds(&mut chain, 1..1_500, &steady).await;
    chain.write(&[(1_500_000, &format!("DEL{}", " k".repeat(9_000)))]).await;
    let found = search(&backup, Subject::Destructive, None).await;
    assert!(found.searched_from.is_some() && matches!(seconds(&found)[..], [1_499..=1_500]), "{found:?}");
}
