//! A new shard gets the users and functions of the others by the remedy that `status` prints.

use super::adoption::{says, write};
use super::{CLUSTER, ok, primary, status_when};
use crate::harness::eventually;
use primacy_testbed::ShardedDeployment;
use serde_json::Value;

const LIBRARY: &str = "#!lua name=carts\nredis.register_function('total', function() return 7 end)";

/// Only the first shard has them, so the command first goes through all shards.
pub async fn all_shards_get_a_user_and_a_function(d: &ShardedDeployment) {
    write(d, 0, "ACL SETUSER carts on >s3cret-carts ~* +get").await;
    eventually("the function", async || {
        let mut client = primary(d, 0).await.connection().await?;
        Ok(redis::cmd("FUNCTION").arg(("LOAD", "REPLACE", LIBRARY)).exec_async(&mut client).await?)
    })
    .await;
    says(
        &ok(d, &format!("users {CLUSTER} --from {CLUSTER}-1 --dry-run")).await,
        "load the function library carts",
    );
    status_when(d, 1, "the difference", lacks_both).await;
    eventually("the copy", async || {
        d.cli(["users", CLUSTER, "--from", &format!("{CLUSTER}-1")]).await?.success()
    })
    .await;
    status_when(d, 1, "equal shards", |status| finding(status).is_none()).await;
}

pub async fn the_remedy_prepares_a_new_shard(d: &ShardedDeployment, shard: usize) {
    let told = finding(&status_when(d, shard, "the difference", lacks_both).await).unwrap();
    let command = format!("users {CLUSTER}-{} --from {CLUSTER}-1", shard + 1);
    says(&told, "Move no slots");
    says(&told, &format!("primacy {command}"));
    eventually("the copy", async || d.cli(command.split(' ')).await?.success()).await;
    status_when(d, shard, "equal shards", |status| finding(status).is_none()).await;
    assert_eq!(primary(d, shard).await.query::<u64>("FCALL total 0").await.unwrap(), 7);
    // The files of the servers lack this user, which `status` would report.
    for server in d.redis.servers() {
        assert_ne!(server.query::<redis::Value>("ACL GETUSER carts").await.unwrap(), redis::Value::Nil);
    }
    for server in d.redis.servers() {
        server.query::<()>("ACL DELUSER carts").await.unwrap();
    }
}

fn finding(status: &Value) -> Option<String> {
    let all = status["assessment"]["findings"].as_array()?;
    all.iter().find(|finding| finding["code"] == "shard_differs").map(Value::to_string)
}

fn lacks_both(status: &Value) -> bool {
    finding(status)
        .is_some_and(|told| told.contains("lacks the user carts, lacks the function library carts"))
}
