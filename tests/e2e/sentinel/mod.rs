//! Clients that find the primary without a change: by the protocol of Sentinel, by gRPC, or through a load balancer.

mod clients;
mod former_primary;
mod gate;
mod protocol;
mod without_majority;

use crate::harness::{self, GROUP, PATIENCE};
use anyhow::{Result, ensure};
use primacy_testbed::{Deployment, DeploymentOptions, RedisAddress, wait_for};
use redis::FromRedisValue;
use std::collections::BTreeMap;

type Entry = BTreeMap<String, String>;

/// Every node knows the others and both standbys.
async fn deployment(change: impl FnOnce(&mut DeploymentOptions)) -> Deployment {
    let mut options = harness::options();
    options.cluster.sentinel = true;
    change(&mut options);
    let d = Deployment::start_serving(options).await.unwrap();
    for node in d.cluster.sentinels() {
        wait_for("a node to know all", PATIENCE, async || {
            let primary: Entry = ask(&node, &format!("SENTINEL MASTER {GROUP}")).await?;
            ensure!(primary["num-other-sentinels"] == "2", "{primary:?}");
            let replicas: Vec<Entry> = ask(&node, &format!("SENTINEL REPLICAS {GROUP}")).await?;
            ensure!(
                replicas.iter().filter(|replica| replica["flags"] == "slave").count() == 2,
                "{replicas:?}"
            );
            Ok(())
        })
        .await
        .unwrap();
    }
    harness::at_rest(&d).await;
    d
}

async fn ask<T: FromRedisValue>(address: &str, words: &str) -> Result<T> {
    let mut command = redis::Cmd::new();
    command.arg(words.split(' ').collect::<Vec<_>>());
    Ok(command.query_async(&mut RedisAddress::new(address).connect().await?).await?)
}
