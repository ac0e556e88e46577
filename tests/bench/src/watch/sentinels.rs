//! Three Redis Sentinels that watch many groups, with `down-after-milliseconds 1000`.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use primacy_testbed::{RedisOptions, RedisSentinel, RedisServer, SentinelOptions, Workdir, wait_for};

use crate::plan::WatchPlan;

const DISCOVERY_DEADLINE: Duration = Duration::from_mins(1);

/// Dropping it kills all processes and removes their data.
pub(super) struct Sentinels {
    all: Vec<RedisSentinel>,
    _servers: Vec<RedisServer>,
    // The last field, so that the processes end before their data is removed.
    _workdir: Workdir,
}

impl Sentinels {
    /// Returns when each Sentinel knows every replica and the other two. `config` has lines for each server.
    pub(super) async fn start(watch: WatchPlan, config: &[&str]) -> Result<Sentinels> {
        let (workdir, mut servers) = (Workdir::create()?, Vec::<RedisServer>::new());
        for n in 0..watch.groups * watch.members {
            let name = format!("server-{n}");
            let mut options = RedisOptions::new(&name, workdir.path().join(&name));
            options.config.extend(config.iter().map(ToString::to_string));
            let primary = servers.get(n - n % watch.members);
            options.config.extend(primary.map(|primary| format!("replicaof 127.0.0.1 {}", primary.port())));
            servers.push(RedisServer::start(options).await?);
        }
        let mut all = Vec::new();
        for name in ["east", "north", "west"] {
            let mut primaries = servers.iter().step_by(watch.members);
            let first = primaries.next().context("there is no group")?;
            let options =
                SentinelOptions::new(name, workdir.path().join(name), first.name(), first.address());
            let down_after_ms = options.down_after.as_millis() as u64;
            let sentinel = RedisSentinel::start(options).await?;
            let mut connection = sentinel.connection().await?;
            for primary in primaries {
                let mut commands = redis::pipe();
                commands.cmd("SENTINEL").arg(("MONITOR", primary.name(), "127.0.0.1", primary.port(), 2));
                commands.cmd("SENTINEL").arg((
                    "SET",
                    primary.name(),
                    "down-after-milliseconds",
                    down_after_ms,
                ));
                commands.exec_async(&mut connection).await?;
            }
            all.push(sentinel);
        }
        let known = format!("slaves={},sentinels=3", watch.members - 1);
        for sentinel in &all {
            wait_for("a Sentinel to know all groups", DISCOVERY_DEADLINE, async || {
                let mut connection = sentinel.connection().await?;
                let info: String = redis::cmd("INFO").arg("sentinel").query_async(&mut connection).await?;
                let whole = info.matches(&known).count();
                ensure!(whole == watch.groups, "it knows {whole}");
                Ok(())
            })
            .await?;
        }
        Ok(Sentinels { all, _servers: servers, _workdir: workdir })
    }

    pub(super) fn pids(&self) -> Vec<u32> {
        self.all.iter().map(|sentinel| sentinel.process().pid()).collect()
    }
}
