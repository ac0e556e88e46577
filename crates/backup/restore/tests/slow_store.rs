//! A restore in place writes faster than the store of its backup takes it.

use crate::common::{Kind, Recorded};
use crate::in_place::{Node, new_id};
use async_trait::async_trait;
use bytes::Bytes;
use primacy_backup_restore::Undo;
use primacy_backup_store::{Entry, Location, Medium, MediumResult, Memory, Store};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::Mutex;

/// While it is slow, it takes five objects a second, one after the other.
#[derive(Default)]
struct Slow {
    objects: Memory,
    is_limited: AtomicBool,
    line: Mutex<()>,
}

#[async_trait]
impl Medium for Slow {
    async fn put(&self, name: &str, bytes: Bytes) -> MediumResult<()> {
        if self.is_limited.load(Ordering::Relaxed) {
            let _line = self.line.lock().await;
            tokio::time::sleep(Duration::from_millis(200)).await;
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
async fn long_a_restore_of_many_backlogs_leaves_no_gap_in_its_own_backup() {
    let medium = Arc::new(Slow::default());
    let store = Store::over(Location::Directory("/memory".into()), medium.clone());
    let group = Recorded::start_over(Some(store), Kind::Redis7, "", "").await;
    // These values do not shrink in a dump, and the script writes 100 MB with few bytes of stream.
    let value = "local~t={}for~i=1,2500~do~t[i]=redis.sha1hex(i)end~redis.call('SET','a',table.concat(t))";
    group
        .primary
        .run(&format!("EVAL {value} 0; EVAL for~i=1,999~do~redis.call('COPY','a',i)end 0; FLUSHALL"))
        .await;
    let recipe = group.before("FLUSHALL").await;
    group.standby.run("CONFIG SET client-output-buffer-limit replica~16mb~0~0").await;
    medium.is_limited.store(true, Ordering::Relaxed);

    assert_eq!(Node::of(&group).restore(&group, &recipe, new_id(), Undo::Required).await.unwrap(), 1_000);
    group.latest().await;
    assert_eq!(group.backup.catalogue().await.unwrap().windows().len(), 1);
}
