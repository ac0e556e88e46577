//! Checks that standbys do answer reads. A gate that sent every read to the primary would pass all checks of
//! the history.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, ensure};
use primacy_testbed::{http, wait_for};

use super::Violation;
use crate::fault::SITES;
use crate::history::Level;
use crate::world::{NodeAddresses, World};

const WITHIN: Duration = Duration::from_secs(30);

/// The reads that standbys had answered at the last look, by process id of the node and level.
#[derive(Debug, Default)]
pub(crate) struct LocalReads(BTreeMap<(u32, Level), u64>);

impl LocalReads {
    /// The reads of a level that standbys have answered. A node that ended after the last look had more.
    pub(crate) fn count(&self, level: Level) -> u64 {
        self.0.iter().filter(|((_, of), _)| *of == level).map(|(_, count)| count).sum()
    }

    /// At rest, waits until each standby answers further reads of both local levels. No standby may ever have
    /// answered a strong read.
    pub(crate) async fn check(&mut self, world: &World, primary: &str) -> Option<Violation> {
        let looked = self.look(world, primary).await;
        looked.err().map(|error| Violation::new("reads_are_local", format!("{error:#}")))
    }

    async fn look(&mut self, world: &World, primary: &str) -> Result<()> {
        for (site, node) in world.address_book.all().iter().enumerate().filter(|(_, node)| !node.is_old) {
            let before = wait_for("the metrics", WITHIN, || counts(world, node)).await?;
            let what = format!("the standby at {} to answer session and eventual reads", SITES[site]);
            let now = wait_for(&what, WITHIN, async || {
                let now = counts(world, node).await?;
                let rose = [Level::Session, Level::Eventual].iter().all(|level| now[level] > before[level]);
                ensure!(rose || World::member(site) == primary, "it has answered {now:?}");
                Ok(now)
            })
            .await?;
            ensure!(now[&Level::Strong] == 0, "the standby at {} has answered {now:?}", SITES[site]);
            self.0.extend(now.into_iter().map(|(level, count)| ((node.pid, level), count)));
        }
        Ok(())
    }
}

async fn counts(world: &World, node: &NodeAddresses) -> Result<BTreeMap<Level, u64>> {
    let metrics = world.dialer.get(&node.http, "/metrics").await?;
    Ok(Level::ALL.map(|level| (level, http::reads_by_standby(&metrics, node.gate(level)))).into())
}
