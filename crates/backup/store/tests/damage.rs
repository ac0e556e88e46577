//! A damaged, missing or foreign object is named, and never gives wrong data.

use crate::history::{Recording, in_directory, keys, ms, restore, restore_at};
use primacy_backup_store::{Error, Fault, Keys, Location, Window};
use primacy_base::Execution;
use primacy_testbed::Workdir;
use std::fs;
use std::time::Duration;

#[tokio::test]
async fn each_changed_byte_and_each_exchange_of_a_segment_is_found() {
    let dir = Workdir::create().unwrap();
    let (backup, path) = (in_directory(dir.path(), "a"), |name: &str| dir.path().join("features").join(name));
    let mut chain = Recording::start(&backup).await;
    let (first, before) = (chain.write(&[(10, "SET a 1")]).await, chain.data.clone());
    let name = chain.write(&[(20, "SET a 2")]).await;
    let inner = chain.write_large(30, "SET a 3").await;
    let sound = fs::read(path(&name)).unwrap();
    let flipped = (0..sound.len()).map(|at| [&sound[..at], &[sound[at] ^ 2], &sound[at + 1..]].concat());
    let others = [
        vec![],
        sound[..sound.len() - 1].to_vec(),
        [&sound[..], &[0]].concat(),
        fs::read(path(&first)).unwrap(),
    ];
    for bytes in flipped.chain(others) {
        fs::write(path(&name), bytes).unwrap();
        let Err(Error::Object { name: named, reachable, .. }) = restore_at(&backup, 30).await else {
            panic!()
        };
        assert_eq!((&named, reachable), (&name, Some(ms(10))));
    }
    assert_eq!(restore_at(&backup, 10).await.unwrap(), before);
    let verified = backup.verify(&|_, _| {}).await.unwrap();
    assert_eq!(verified.faults, [Fault::Damaged.of(&name)]);
    assert_eq!(verified.windows, [Window { from: ms(1), until: ms(10) }]);

    fs::write(path(&name), &sound).unwrap();
    for stray in [format!("{name}0"), format!("{name}.bak"), "base/notes".into()] {
        fs::write(path(&stray), &sound).unwrap();
    }
    assert_eq!(restore_at(&backup, 30).await.unwrap(), chain.data);

    let listed = backup.catalogue().await.unwrap();
    fs::remove_file(path(&inner)).unwrap();
    for restored in
        [restore(&backup, &listed, &listed.latest().unwrap()).await, restore_at(&backup, 30).await]
    {
        let Err(Error::Object { fault: Fault::Missing, reachable, .. }) = restored else {
            panic!("{restored:?}")
        };
        assert_eq!(reachable, Some(ms(20)));
    }
    assert_eq!(backup.verify(&|_, _| {}).await.unwrap().faults.len(), 1);
}

#[tokio::test]
async fn an_older_base_stands_in_for_a_damaged_one_and_is_not_pruned() {
    let dir = Workdir::create().unwrap();
    let backup = in_directory(dir.path(), "a");
    let mut chain = Recording::start(&backup).await;
    chain.write(&[(10, "SET a 1")]).await;
    chain.base(20).await;
    chain.write(&[(30, "SET a 2")]).await;
    let folders = fs::read_dir(dir.path().join("features/parts")).unwrap();
    let part = folders.map(|folder| folder.unwrap().path()).max().unwrap().join("000001");
    fs::write(&part, "rot").unwrap();
    let error = restore_at(&backup, 30).await.unwrap_err();
    let prune = || backup.prune(Duration::from_secs(1), ms(9_000), Execution::Real);
    assert!(prune().await.unwrap_err().to_string().contains(&error.to_string()));
    let catalogue = backup.catalogue_without(&[error.object().unwrap().into()]).await.unwrap();
    assert_eq!(restore(&backup, &catalogue, &catalogue.latest().unwrap()).await.unwrap(), chain.data);
    fs::remove_file(part).unwrap();
    prune().await.unwrap();
    assert_eq!(restore_at(&backup, 30).await.unwrap(), chain.data);
}

#[tokio::test]
async fn old_keys_still_read_and_a_missing_one_is_named() {
    let dir = Workdir::create().unwrap();
    let with = |digits| in_directory(dir.path(), digits);
    let mut chain = Recording::start(&with("a")).await;
    chain.backup = with("ab");
    chain.write(&[(10, "SET a 1")]).await;
    assert_eq!(restore_at(&with("ba"), 10).await.unwrap(), chain.data);
    for (has, lacks) in [("a", "b"), ("b", "a")] {
        let Err(Error::Object { fault, .. }) = restore_at(&with(has), 10).await else { panic!() };
        assert_eq!(fault, Fault::UnknownKey(keys(lacks).id()));
    }
    assert_eq!(keys("b").with_older(&keys("ab")), keys("ab"));
    assert_ne!(
        Keys::parse(&Keys::new_line().unwrap()).unwrap(),
        Keys::parse(&Keys::new_line().unwrap()).unwrap()
    );
    let said = Keys::parse("# a note\nhunter2").unwrap_err().to_string();
    assert!(said.contains("line 2") && !said.contains("hunter2"), "{said}");
}

#[tokio::test]
async fn a_directory_must_exist_and_no_name_leads_out_of_it() {
    let dir = Workdir::create().unwrap();
    let said = in_directory(&dir.path().join("unmounted"), "a").store_id().await.unwrap_err().to_string();
    assert!(said.contains("does not exist"), "{said}");
    let [one, same, other] =
        ["one", "one", "other"].map(|name| in_directory(&dir.subdir(name).unwrap(), "a"));
    let ids = tokio::try_join!(one.store_id(), same.store_id(), other.store_id()).unwrap();
    assert!(ids.0 == ids.1 && ids.0 != ids.2, "{ids:?}");
    assert!(matches!(one.objects().list("../../other/").await, Err(Error::Config(_))));
    assert!(matches!(one.verify(&|_, _| {}).await, Err(Error::Empty { .. })));
    for text in ["relative", "s3://", "s3://user:secret@bucket", "s3://bucket/../a"] {
        assert!(text.parse::<Location>().is_err(), "{text}");
    }
}
