//! `samples/1` is a backup in format 1, which version 0.5.0 wrote. Every later version must read it, so it never changes.

use crate::history::{encode, in_directory, ms, restore_at};
use primacy_backup_store::Window;
use std::path::Path;

#[tokio::test]
async fn a_backup_in_format_1_opens() {
    let backup = in_directory(&Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/samples/1"), "ab");
    let verified = backup.verify(&|_, _| {}).await.unwrap();
    assert_eq!((verified.faults, verified.windows), (vec![], vec![Window { from: ms(1), until: ms(50) }]));
    assert_eq!(restore_at(&backup, 20).await.unwrap(), encode("SET first 1; SELECT 3; SET a 1; SET a lost"));
    assert_eq!(
        restore_at(&backup, 40).await.unwrap(),
        encode("SET first 1; SELECT 3; SET a 1; MULTI; FLUSHALL; EXEC")
    );
    assert_eq!(backup.base_info(&backup.catalogue().await.unwrap().bases()[0]).await.unwrap().database, 7);
}
