//! What a recorder finds out about its store: damage, lost keys, failed bases, and the rights of folders.

use crate::history::{Recording, encode, in_directory, in_medium, ms};
use async_trait::async_trait;
use bytes::Bytes;
use primacy_backup_store::{Backup, Damage, Entry, Medium, MediumResult, Memory};
use primacy_testbed::Workdir;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::sync::Arc;

/// The windows in milliseconds, and the faults.
async fn survey(backup: &Backup, damage: &mut Damage, suspects: &[&str]) -> (Vec<[u64; 2]>, String) {
    let catalogue =
        backup.survey(damage, &suspects.iter().map(|name| (*name).to_owned()).collect()).await.unwrap();
    let windows = catalogue.windows().iter().map(|it| [it.from, it.until].map(|at| at.0 / 1_000)).collect();
    (windows, damage.faults(&catalogue).iter().map(ToString::to_string).collect::<Vec<_>>().join("; "))
}

#[tokio::test]
async fn damage_cuts_the_window_for_the_next_recorder_too_until_it_is_repaired() {
    let store = Arc::new(Memory::default());
    let backup = in_medium(store.clone(), "a");
    let mut chain = Recording::start(&backup).await;
    let (sound, spoilt) = (chain.write(&[(10, "SET a 1")]).await, chain.write(&[(20, "SET a 2")]).await);
    chain.write(&[(30, "SET a 3")]).await;
    let path = format!("features/{spoilt}");
    let intact = store.0.lock().insert(path.clone(), "x".into()).unwrap();
    backup.verify(&|_, _| {}).await.unwrap();
    assert_eq!(backup.take_suspects(), [spoilt.as_str()]);

    let (damage, cut) = (&mut Damage::default(), vec![[1, 10]]);
    let said = format!("the object {spoilt} is damaged, or belongs to another backup");
    assert_eq!(survey(&backup, damage, &[&sound, "../other", &spoilt]).await, (cut.clone(), said.clone()));
    assert_eq!(survey(&backup, &mut Damage::default(), &[]).await, (cut.clone(), said));
    store.0.lock().remove(&path);
    let (windows, said) = survey(&backup, damage, &[]).await;
    assert!(windows == cut && said.ends_with("is missing"), "{said}");
    store.0.lock().insert(path, intact);
    assert_eq!(survey(&backup, damage, &[]).await, (vec![[1, 30]], String::new()));
}

#[tokio::test]
async fn damage_before_the_first_base_adds_no_window() {
    let store = Arc::new(Memory::default());
    let backup = in_medium(store.clone(), "a");
    let mut chain = Recording::new(&backup, 1, None, &encode("SET first 1"), 1).await;
    let spoilt = chain.idle(10).await;
    chain.idle(20).await;
    chain.base(30).await;
    chain.write(&[(40, "SET a 1")]).await;
    let (whole, _) = survey(&backup, &mut Damage::default(), &[]).await;
    store.0.lock().insert(format!("features/{spoilt}"), "x".into());
    let (cut, said) = survey(&backup, &mut Damage::default(), &[&spoilt]).await;
    assert!(said.contains("is damaged"), "{said}");
    assert_eq!([whole, cut], [[[30, 40]], [[30, 40]]]);
}

#[tokio::test]
async fn a_key_that_is_gone_takes_its_chains_and_bases_out_of_the_window() {
    let store = Arc::new(Memory::default());
    let mut old = Recording::start(&in_medium(store.clone(), "a")).await;
    old.write(&[(10, "SET a 1")]).await;
    old.backup = in_medium(store.clone(), "ab");
    let mut new = old.continue_after(&[], 20).await;
    new.write(&[(30, "SET a 2")]).await;
    new.base(30).await;
    new.write(&[(40, "SET a 3")]).await;
    assert_eq!(survey(&new.backup, &mut Damage::default(), &[]).await, (vec![[1, 40]], String::new()));
    let (windows, said) = survey(&in_medium(store, "b"), &mut Damage::default(), &[]).await;
    assert!(windows == [[30, 40]] && said.matches("needs the key").count() == 3, "{windows:?} {said}");
}

#[tokio::test]
async fn only_the_parts_of_an_unfinished_base_are_counted_and_removed() {
    let backup = in_medium(Arc::new(Memory::default()), "a");
    let chain = Recording::start(&backup).await;
    let (failed, late) = (chain.unfinished_base(5).await, chain.unfinished_base(6).await);
    let folders = [failed.folder(), late.folder()];
    assert!(backup.unfinished_bases().await.unwrap().keys().eq(&folders));
    late.finish(&backup, primacy_backup_store::BaseInfo::default()).await.unwrap();
    backup.remove_unfinished(&folders).await.unwrap();
    assert_eq!(backup.unfinished_bases().await.unwrap().len(), 0);
    let verified = backup.verify(&|_, _| {}).await.unwrap();
    assert_eq!((verified.bases, verified.faults), (2, vec![]));
}

#[tokio::test]
async fn a_plan_names_each_primary_of_its_stream_and_the_clock_at_its_end() {
    let backup = in_medium(Arc::new(Memory::default()), "a");
    let version = |version: &str| primacy_backup_store::ServerVersion {
        server: "redis".into(),
        version: version.into(),
    };
    let mut old = Recording::start(&backup).await;
    old.writer.primary = Some(version("7.0.15"));
    old.write(&[(10, "SET a 1")]).await;
    let mut new = old.fail_over(old.data.len(), 20).await;
    (new.writer.primary, new.writer.clock_ahead_ms) = (Some(version("8.8.0")), Some(-2_000));
    new.write(&[(30, "SET a 2")]).await;
    let catalogue = backup.catalogue().await.unwrap();
    for (at_ms, versions, clock) in [(10, &["7.0.15"][..], None), (30, &["7.0.15", "8.8.0"], Some(-2_000))] {
        let plan = catalogue.plan(&backup.at(&catalogue, ms(at_ms), None).await.unwrap()).unwrap();
        let found = backup.provenance(&catalogue, &plan).await.unwrap();
        assert_eq!(
            (found.primaries, found.clock_ahead_ms),
            (versions.iter().map(|it| version(it)).collect(), clock)
        );
    }
}

#[tokio::test]
async fn folders_and_files_get_the_rights_of_the_store() {
    let dir = Workdir::create().unwrap();
    fs::set_permissions(dir.path(), Permissions::from_mode(0o2770)).unwrap();
    let backup = in_directory(dir.path(), "a");
    let file =
        dir.path().join("features").join(Recording::start(&backup).await.write(&[(10, "SET a 1")]).await);
    let modes: Vec<_> = file
        .ancestors()
        .take(5)
        .map(|path| fs::metadata(path).unwrap().permissions().mode() & 0o7777)
        .collect();
    assert_eq!(modes, [0o660, 0o2770, 0o2770, 0o2770, 0o2770]);
    backup.check_folders().await.unwrap();
}

#[tokio::test]
async fn a_changed_byte_anywhere_costs_only_the_time_up_to_the_next_base() {
    let store = Arc::new(Memory::default());
    let backup = in_medium(store.clone(), "a");
    let mut chain = Recording::start(&backup).await;
    chain.write(&[(10, "SET a 1")]).await;
    let spoilt = chain.write(&[(20, "SET a 2")]).await;
    chain.write(&[(30, "SET a 3")]).await;
    chain.base(30).await;
    chain.write(&[(40, "SET a 4")]).await;
    let path = format!("features/{spoilt}");
    let intact = store.0.lock()[&path].clone();
    for at in 0..intact.len() {
        let mut changed = intact.to_vec();
        changed[at] ^= 1;
        store.0.lock().insert(path.clone(), changed.into());
        assert_eq!(survey(&backup, &mut Damage::default(), &[&spoilt]).await.0, [[1, 10], [30, 40]], "{at}");
    }
}

/// Refuses the objects whose names contain a text.
#[derive(Default)]
struct Archiving(Memory, std::sync::OnceLock<String>);

#[async_trait]
impl Medium for Archiving {
    async fn put(&self, name: &str, bytes: Bytes) -> MediumResult<()> {
        self.0.put(name, bytes).await
    }

    async fn get(&self, name: &str) -> MediumResult<Option<Bytes>> {
        if self.1.get().is_some_and(|text| name.contains(text)) {
            return Err("InvalidObjectState".into());
        }
        self.0.get(name).await
    }

    async fn list(&self, folder: &str) -> MediumResult<Vec<Entry>> {
        self.0.list(folder).await
    }

    async fn delete(&self, names: Vec<String>) -> MediumResult<()> {
        self.0.delete(names).await
    }
}

#[tokio::test]
async fn an_object_that_the_store_refuses_is_damage_unless_it_refuses_all() {
    for refuses_all in [false, true] {
        let store = Arc::new(Archiving::default());
        let backup = in_medium(store.clone(), "a");
        let mut chain = Recording::start(&backup).await;
        chain.write(&[(10, "SET a 1")]).await;
        let oldest = backup.catalogue().await.unwrap().bases()[0].name();
        chain.base(10).await;
        chain.write(&[(20, "SET a 2")]).await;
        store.1.set(if refuses_all { "/".into() } else { oldest }).unwrap();
        // A new process has read nothing yet.
        let (backup, damage) = (in_medium(store, "a"), &mut Damage::default());
        if refuses_all {
            backup.survey(damage, &[].into()).await.unwrap_err();
        } else {
            let (windows, said) = survey(&backup, damage, &[]).await;
            assert!(windows == [[10, 20]] && said.ends_with("InvalidObjectState"), "{windows:?} {said}");
        }
    }
}
