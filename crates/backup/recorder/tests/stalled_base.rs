//! A base whose store keeps a part waiting, or refuses it.

use crate::group::{Group, run, until};
use async_trait::async_trait;
use bytes::Bytes;
use primacy_backup_recorder::Trouble;
use primacy_backup_store::{Backup, Entry, Keys, Location, Medium, MediumResult, Memory, Store};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

const STALL: Duration = Duration::from_secs(9);

#[derive(Clone, Copy, Default, PartialEq)]
enum SecondPart {
    #[default]
    Passes,
    Waits,
    IsRefused,
}

#[derive(Default)]
struct Faulty {
    objects: Memory,
    second_part: watch::Sender<SecondPart>,
}

#[async_trait]
impl Medium for Faulty {
    async fn put(&self, name: &str, bytes: Bytes) -> MediumResult<()> {
        if name.contains("/parts/") && name.ends_with("/000001") {
            let fault = *self.second_part.subscribe().wait_for(|it| *it != SecondPart::Waits).await?;
            if fault == SecondPart::IsRefused {
                return Err("the store is full".into());
            }
        }
        self.objects.put(name, bytes).await
    }

    async fn get(&self, name: &str) -> MediumResult<Option<Bytes>> {
        self.objects.get(name).await
    }

    async fn list(&self, folder: &str) -> MediumResult<Vec<Entry>> {
        self.objects.list(folder).await
    }

    async fn delete(&self, names: Vec<String>) -> MediumResult<()> {
        self.objects.delete(names).await
    }
}

#[tokio::test]
async fn long_a_stalled_part_keeps_its_base_and_a_refused_one_is_counted() {
    let (mut group, store) = (Group::start(None).await, Arc::new(Faulty::default()));
    let (name, keys) = (group.backup.group().clone(), Keys::parse(&"a".repeat(64)).unwrap());
    group.backup = Backup::new(Store::over(Location::Directory("/memory".into()), store.clone()), name, keys);
    group.write("SETRANGE a 70000000 x").await;
    run(
        &group.servers[1],
        "CONFIG SET rdbcompression no repl-diskless-sync yes repl-diskless-sync-delay 0 repl-timeout 4",
    )
    .await;
    let recorder = group.record(&[1]).await;
    let copies = async || group.servers[1].info_field("sync_full").await.unwrap().parse::<u64>().unwrap();
    for saves in ["", "3600 1"] {
        let mut connection = group.servers[1].connection().await.unwrap();
        redis::cmd("CONFIG")
            .arg(&["SET", "appendonly", "no", "save"])
            .arg(saves)
            .exec_async(&mut connection)
            .await
            .unwrap();
        let (before, copies_before) = (recorder.status().last_base, copies().await);
        store.second_part.send_replace(SecondPart::Waits);
        recorder.take_base();
        tokio::time::sleep(STALL).await;
        store.second_part.send_replace(SecondPart::Passes);
        until(&recorder, "the base", |status| status.last_base > before).await;
        assert_eq!(copies().await, copies_before + 1, "save {saves:?}");
    }

    let before = recorder.status().stored_bytes;
    store.second_part.send_replace(SecondPart::IsRefused);
    recorder.take_base();
    until(&recorder, "the failure", |status| {
        status.troubles.contains_key(&Trouble::Store) && !status.is_taking_base
    })
    .await;
    let (leftovers, listed) = (recorder.leftovers(), group.backup.unfinished_bases().await.unwrap());
    assert!(
        !leftovers.is_empty() && leftovers.iter().all(|folder| listed.contains_key(folder)),
        "{leftovers:?}"
    );
    assert!(recorder.status().stored_bytes >= before + listed[&leftovers[0]]);
}
