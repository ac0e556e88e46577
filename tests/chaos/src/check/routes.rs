//! Checks that standbys do answer reads, and that gates do share connections. A gate that did neither would pass all
//! checks of the history.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, ensure};
use primacy_testbed::{http, wait_for};

use super::Violation;
use crate::fault::SITES;
use crate::history::Level;
use crate::world::{NodeAddresses, World};

const WITHIN: Duration = Duration::from_secs(30);

/// A count of the gates at the last look, by process id of the node and level. A node that ended after it had more.
type Counts = BTreeMap<(u32, Level), u64>;

/// Which ways the requests have taken.
#[derive(Debug, Default)]
pub(crate) struct Routes {
    by_standbys: Counts,
    shared: Counts,
}

impl Routes {
    /// The reads of a level that standbys have answered.
    pub(crate) fn by_standbys(&self, level: Level) -> u64 {
        sum(&self.by_standbys, level)
    }

    /// The requests that the gates of a level have sent over shared connections.
    pub(crate) fn shared(&self, level: Level) -> u64 {
        sum(&self.shared, level)
    }

    /// At rest, waits until each standby answers further reads of both local levels, and each gate shares further
    /// requests if it should. No standby may ever have answered a strong read.
    pub(crate) async fn check(&mut self, world: &World, primary: &str) -> Vec<Violation> {
        let (local, shared) = tokio::join!(
            look_at_standbys(world, primary, &mut self.by_standbys),
            look_at_sharing(world, &mut self.shared)
        );
        [("reads_are_local", local), ("gates_share", shared)]
            .into_iter()
            .filter_map(|(name, looked)| Some(Violation::new(name, format!("{:#}", looked.err()?))))
            .collect()
    }
}

async fn look_at_standbys(world: &World, primary: &str, found: &mut Counts) -> Result<()> {
    for (site, node) in world.address_book.all().iter().enumerate() {
        let before = wait_for("the metrics", WITHIN, || counts(world, node, http::reads_by_standby)).await?;
        let what = format!("the standby at {} to answer session and eventual reads", SITES[site]);
        let now = wait_for(&what, WITHIN, async || {
            let now = counts(world, node, http::reads_by_standby).await?;
            let rose = [Level::Session, Level::Eventual].iter().all(|level| now[level] > before[level]);
            ensure!(rose || World::member(site) == primary, "it has answered {now:?}");
            Ok(now)
        })
        .await?;
        ensure!(now[&Level::Strong] == 0, "the standby at {} has answered {now:?}", SITES[site]);
        found.extend(now.into_iter().map(|(level, count)| ((node.pid, level), count)));
    }
    Ok(())
}

async fn look_at_sharing(world: &World, found: &mut Counts) -> Result<()> {
    for (site, node) in world.address_book.all().iter().enumerate() {
        let before = wait_for("the metrics", WITHIN, || counts(world, node, http::shared_requests)).await?;
        let now = wait_for(&format!("each gate at {} to share", SITES[site]), WITHIN, async || {
            let now = counts(world, node, http::shared_requests).await?;
            let rose = Level::ALL.iter().all(|level| now[level] > before[level]);
            ensure!(rose || !world.setting.shares, "they have shared {now:?}");
            Ok(now)
        })
        .await?;
        found.extend(now.into_iter().map(|(level, count)| ((node.pid, level), count)));
    }
    Ok(())
}

fn sum(counts: &Counts, level: Level) -> u64 {
    counts.iter().filter(|((_, of), _)| *of == level).map(|(_, count)| count).sum()
}

async fn counts(
    world: &World,
    node: &NodeAddresses,
    read: fn(&str, &str) -> u64,
) -> Result<BTreeMap<Level, u64>> {
    let metrics = world.dialer.get(&node.http, "/metrics").await?;
    Ok(Level::ALL.map(|level| (level, read(&metrics, node.gate(level)))).into())
}
