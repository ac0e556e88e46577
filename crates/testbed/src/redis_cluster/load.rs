//! Load on all shards of a Redis Cluster. Each writer stays with one shard, so no shard hides the outage of another.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::future::join_all;

use super::{RedisCluster, ShardedDeployment};
use crate::ledger::Lost;
use crate::load::StaticLocate;
use crate::{Host, Ledger, Load, LoadOptions, RedisServer, Target, wait_for};

/// Writers for each shard at some sites. Dropping it stops them.
#[derive(Debug)]
pub struct ShardedLoad {
    /// (shard, site, load).
    writers: Vec<(usize, String, Load)>,
    /// For each shard, a direct writer at each server.
    strays: Vec<Load>,
    shards: usize,
}

/// What the clients of one shard saw.
#[derive(Debug)]
pub struct ShardLedger {
    /// The writers at each site.
    pub sites: Vec<(String, Ledger)>,
    strays: Option<Ledger>,
}

impl ShardedLoad {
    /// One writer for each shard and site, at a pace that leaves the CPU to the servers.
    pub fn light(key_prefix: &str) -> LoadOptions {
        LoadOptions {
            writers: 1,
            pace: Some(Duration::from_millis(20)),
            retry_pause: Duration::from_millis(10),
            duration_max: Duration::from_mins(10),
            key_prefix: key_prefix.to_owned(),
            ..LoadOptions::default()
        }
    }

    /// Writers that use the gate of their site, and wait as long as it holds a request.
    pub fn through_gates(d: &ShardedDeployment, sites: &[&str], options: LoadOptions) -> Result<Self> {
        let patience = Duration::from_secs(30);
        let options = LoadOptions {
            through_gate: true,
            connect_timeout: patience,
            response_timeout: patience,
            ..options
        };
        Self::start(&d.redis, sites, &options, |site, shard| {
            Ok(vec![Target::new("gate", d.shard_gate(site, shard)?)])
        })
    }

    /// Writers that try the servers of their shard in turn.
    pub fn direct(redis: &RedisCluster, sites: &[&str], options: &LoadOptions) -> Result<Self> {
        Self::start(redis, sites, options, |_, shard| Ok(redis.shards[shard].group.targets()))
    }

    /// Adds a direct writer at each server, by which a second writer shows.
    pub fn with_strays(mut self, redis: &RedisCluster) -> Result<Self> {
        for shard in &redis.shards {
            let (strays, stray_pace) = (shard.group.targets(), Duration::from_millis(10));
            let options = LoadOptions { writers: 0, strays, stray_pace, ..Self::light(&shard.tag) };
            self.strays.push(Load::start(options, StaticLocate::new([]))?);
        }
        Ok(self)
    }

    /// Waits until each shard has acknowledged that many more writes at each of these sites.
    pub async fn goes_on(&self, sites: &[&str], writes: u64, deadline: Duration) -> Result<()> {
        let writers = self.writers.iter().filter(|(_, site, _)| sites.contains(&site.as_str()));
        let goals: Vec<_> = writers.map(|writer| (writer, writer.2.progress().acked + writes)).collect();
        ensure!(!goals.is_empty(), "{sites:?} have no writers");
        wait_for("writes to every shard", deadline, async || {
            for ((shard, site, load), goal) in &goals {
                ensure!(
                    load.progress().acked >= *goal,
                    "shard {} at {site}: {:?}",
                    shard + 1,
                    load.progress()
                );
            }
            Ok(())
        })
        .await
    }

    /// The first error of each writer that had one.
    pub fn errors(&self) -> Vec<(Duration, String)> {
        self.writers.iter().filter_map(|(.., load)| load.progress().first_failure).collect()
    }

    /// Lets each writer finish its attempt, and returns the ledger of each shard.
    pub async fn stop(self) -> Vec<ShardLedger> {
        let stopping = self
            .writers
            .into_iter()
            .map(|(shard, site, load)| async move { (shard, site, load.stop().await) });
        let stopped = join_all(stopping).await;
        let mut strays = join_all(self.strays.into_iter().map(Load::stop)).await.into_iter();
        let mut all: Vec<_> =
            (0..self.shards).map(|_| ShardLedger { sites: Vec::new(), strays: strays.next() }).collect();
        for (shard, site, ledger) in stopped {
            all[shard].sites.push((site, ledger));
        }
        all
    }

    fn start(
        redis: &RedisCluster,
        sites: &[&str],
        options: &LoadOptions,
        targets: impl Fn(&str, usize) -> Result<Vec<Target>>,
    ) -> Result<Self> {
        let mut writers = Vec::new();
        for (index, shard) in redis.shards.iter().enumerate() {
            for site in sites {
                let key_prefix = format!("{}{}-{site}", shard.tag, options.key_prefix);
                let (options, locate) =
                    (LoadOptions { key_prefix, ..options.clone() }, StaticLocate::new(targets(site, index)?));
                let load = match Host::among(&redis.options.hosts, site)? {
                    Some(host) => Load::start_at(&host, options, move || Ok(locate))?,
                    None => Load::start(options, locate)?,
                };
                writers.push((index, (*site).to_owned(), load));
            }
        }
        Ok(Self { writers, strays: Vec::new(), shards: redis.shards.len() })
    }
}

impl ShardLedger {
    /// How many writes were acknowledged.
    pub fn acked(&self) -> u64 {
        self.sites.iter().map(|(_, ledger)| ledger.acked()).sum()
    }

    /// The acknowledged writes that the shard's primary lacks.
    pub async fn lost(&self, primary: &RedisServer) -> Result<Lost> {
        let mut lost = Lost::default();
        for (_, ledger) in &self.sites {
            lost.records.extend(ledger.lost(primary.redis_address()).await?.records);
        }
        Ok(lost)
    }

    /// The longest time without an acknowledgement at one of these sites.
    pub fn outage(&self, sites: &[&str], from: Instant, to: Instant) -> Duration {
        let ledgers = self.sites.iter().filter(|(site, _)| sites.contains(&site.as_str()));
        ledgers.map(|(_, ledger)| ledger.longest_gap(from..to).length()).max().unwrap_or_default()
    }

    /// All clients together, for overlaps. None without [`ShardedLoad::with_strays`].
    pub fn joined(&self) -> Option<Ledger> {
        Some(self.sites.iter().fold(self.strays.clone()?, |all, (_, ledger)| all.joined(ledger)))
    }
}
