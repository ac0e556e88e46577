//! The leader corrects the tables of the servers, which Redis would leave wrong for an hour.

use super::{id, site_of};
use crate::harness::{PATIENCE, eventually};
use anyhow::ensure;
use primacy_testbed::{ShardedDeployment, ports};
use std::io::Write;

/// Two servers that have both moved never find each other. Another port of the bus stands for another IP address.
/// Most get the former address of another server, for which Valkey flags that one as failed.
pub async fn servers_find_each_other_at_new_addresses(d: &mut ShardedDeployment) {
    let mut bus_ports = vec![ports::free().unwrap().to_string()];
    for server in d.redis.servers() {
        let (_, port): (String, String) = server.query("CONFIG GET cluster-port").await.unwrap();
        bus_ports.push(port);
    }
    for (server, port) in d.redis.servers().zip(bus_ports) {
        server.kill().unwrap();
        let mut file = std::fs::File::options().append(true).open(server.dir().join("redis.conf")).unwrap();
        writeln!(file, "\ncluster-port {port}").unwrap();
    }
    for shard in &mut d.redis.shards {
        for site in super::SITES {
            shard.at_mut(site).unwrap().restart().await.unwrap();
        }
    }
    d.wait_settled(PATIENCE).await.unwrap();
    eventually("all tables to have the same addresses", async || {
        let mut all = std::collections::BTreeSet::new();
        for server in d.redis.servers() {
            let table: String = server.query("CLUSTER NODES").await?;
            ensure!(!table.contains(",fail"), "{table}");
            all.extend(table.lines().filter_map(|line| line.split([' ', ',']).nth(1)).map(str::to_owned));
        }
        ensure!(all.len() == d.redis.servers().count(), "{all:#?}");
        Ok(())
    })
    .await;
}

pub async fn clients_are_offered_a_standby_only_while_it_runs(d: &mut ShardedDeployment) {
    let site = if site_of(d, 0).await == "west" { "north" } else { "west" };
    let standby = id(d.redis.shards[0].at(site).unwrap()).await;
    offered(d, &standby, true).await;
    d.redis.shards[0].at(site).unwrap().kill().unwrap();
    offered(d, &standby, false).await;
    d.redis.shards[0].at_mut(site).unwrap().restart().await.unwrap();
    offered(d, &standby, true).await;
}

async fn offered(d: &ShardedDeployment, id: &str, is_wanted: bool) {
    eventually("the answers to CLUSTER SLOTS", async || {
        for server in d.redis.shards[1].group.servers() {
            let slots: redis::Value = server.query("CLUSTER SLOTS").await?;
            ensure!(format!("{slots:?}").contains(id) == is_wanted, "{id} in {slots:?}");
        }
        Ok(())
    })
    .await;
}
