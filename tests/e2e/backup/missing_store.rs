//! A group names a store that no node has.

use crate::harness::{self, eventually};
use anyhow::ensure;
use primacy_testbed::Deployment;

#[tokio::test(flavor = "multi_thread")]
async fn apply_and_the_report_say_that_no_node_has_the_store() {
    let d = Deployment::start_serving(harness::options()).await.unwrap();
    let file = d.cluster.dir().join("changed.toml");
    std::fs::write(&file, d.group.toml(&["backup_store = 'unnamed'".to_owned()])).unwrap();
    let apply = format!("apply -f {}", file.display());
    let applied = eventually("the change", async || d.cli(apply.split(' ')).await?.success()).await;
    assert!(applied.stdout.contains("no [backup.stores.unnamed]"), "{applied:?}");
    eventually("the period in the report", async || {
        let report = d.cli(["report", "-o", "json"]).await?.success()?.stdout;
        ensure!(report.contains("no node records the backup"), "{report}");
        Ok(())
    })
    .await;
}
