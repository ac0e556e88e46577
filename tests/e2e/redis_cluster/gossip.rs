//! Gossip never decides who has the data. In a stock cluster each of these events loses writes, or a server.

use super::{CLUSTER, SITES, at_rest, goes_on, load, primary, reckon, site_of, tables, when_possible};
use crate::harness::eventually;
use anyhow::ensure;
use primacy_testbed::{RedisServer, ShardedDeployment, ShardedOptions, info_fields};

/// Above every epoch that the nodes give.
const HIGH_EPOCH: u64 = 1 << 40;

pub async fn a_higher_epoch_and_a_takeover_by_hand_move_no_data(options: ShardedOptions) {
    let mut d = ShardedDeployment::start_serving(options).await.unwrap();
    let load = load(&d).await;
    let site = site_of(&d, 0).await;
    let old = d.redis.shards[0].at(&site).unwrap();
    old.query::<()>("SAVE").await.unwrap();
    old.kill().unwrap();
    goes_on(&d, &load, &SITES).await;
    raise_epoch(old);
    d.redis.shards[0].at_mut(&site).unwrap().restart().await.unwrap();
    at_rest(&d, &load).await;
    assert_ne!(site_of(&d, 0).await, site);
    assert!(epoch(primary(&d, 0).await).await > HIGH_EPOCH, "the old primary never had the higher epoch");

    let standby = d.redis.shards[1].at(standby_site(&d, 1).await).unwrap();
    standby.query::<()>("CLUSTER FAILOVER TAKEOVER").await.unwrap();
    reckon(&d, load).await;
}

/// Each shard has one of the three faults, all at once.
pub async fn servers_return_without_their_data_or_their_nodes_conf(options: ShardedOptions) {
    let mut d = ShardedDeployment::start_serving(options).await.unwrap();
    let load = load(&d).await;
    let sites = [site_of(&d, 0).await, site_of(&d, 1).await, standby_site(&d, 2).await.to_owned()];
    for ((shard, site), lost) in
        d.redis.shards.iter_mut().zip(&sites).zip(["dump.rdb", "nodes.conf", "nodes.conf"])
    {
        let server = shard.at_mut(site).unwrap();
        server.query::<()>("SAVE").await.unwrap();
        server.kill().unwrap();
        std::fs::remove_file(server.dir().join(lost)).unwrap();
        server.restart().await.unwrap();
    }
    at_rest(&d, &load).await;
    for (shard, site) in d.redis.shards.iter().zip(&sites) {
        when_possible(&d, &format!("switchover {} --to {site}-a", shard.group.name())).await;
    }
    reckon(&d, load).await;
    eventually("all servers to forget the former ids", async || {
        for server in d.redis.servers() {
            let table: String = server.query("CLUSTER NODES").await?;
            ensure!(table.lines().count() == d.redis.servers().count(), "{table}");
        }
        Ok(())
    })
    .await;
}

/// The first shard has just failed over, so two of its servers start as primaries. The stale one starts first.
pub async fn after_a_restart_of_everything_the_newest_data_leads(mut options: ShardedOptions) {
    // A killed process loses nothing of a file that it does not sync.
    options.redis.lines.extend(["appendonly yes", "appendfsync no"].map(str::to_owned));
    let mut d = ShardedDeployment::start_serving(options).await.unwrap();
    let load = load(&d).await;
    when_possible(&d, &format!("switchover {CLUSTER}-2 --to west-a")).await;
    at_rest(&d, &load).await;
    primary(&d, 0).await.kill().unwrap();
    goes_on(&d, &load, &SITES).await;
    for shard in 0..3 {
        let mark = format!("{} ", d.primary(shard).await.unwrap().epoch);
        eventually("the mark of the epoch", async || {
            let found: redis::Value =
                primary(&d, shard).await.query("FUNCTION LIST LIBRARYNAME primacy*").await?;
            ensure!(format!("{found:?}").contains(&mark), "{found:?}");
            Ok(())
        })
        .await;
    }
    d.cluster.nodes().iter().for_each(|node| node.kill().unwrap());
    d.redis.servers().for_each(|server| server.kill().unwrap());
    for site in SITES {
        d.restart_site(site).await.unwrap();
    }
    reckon(&d, load).await;
    tables::servers_find_each_other_at_new_addresses(&mut d).await;
    tables::clients_are_offered_a_standby_only_while_it_runs(&mut d).await;
}

async fn standby_site(d: &ShardedDeployment, shard: usize) -> &'static str {
    let primary = site_of(d, shard).await;
    SITES.into_iter().rfind(|site| *site != primary).unwrap()
}

async fn epoch(server: &RedisServer) -> u64 {
    let info: String = server.query("CLUSTER INFO").await.unwrap();
    info_fields(&info)["cluster_my_epoch"].parse().unwrap()
}

/// Changes the file of a stopped server, as collisions and moves of slots do while a site is cut off.
fn raise_epoch(server: &RedisServer) {
    let (file, epoch) = (server.dir().join("nodes.conf"), HIGH_EPOCH.to_string());
    let raised = |line: &str| {
        let mut words: Vec<&str> = line.split(' ').collect();
        if line.contains("myself") {
            words[6] = &epoch;
        } else if line.starts_with("vars currentEpoch") {
            words[2] = &epoch;
        }
        words.join(" ") + "\n"
    };
    std::fs::write(&file, std::fs::read_to_string(&file).unwrap().lines().map(raised).collect::<String>())
        .unwrap();
}
