//! The clients that read, watch and write during the faults. They reach every site, whatever is cut. So what
//! they see is caused by the service and not by their network.

pub(crate) mod applications;
mod ask;
mod connection;
pub(crate) mod levels;
pub(crate) mod pulse;
mod watch;
mod write;

pub(crate) use write::{direct_delay, gate_name, shard_writers};

use std::future::Future;

use anyhow::Result;
use primacy_testbed::{Ledger, Load};
use tokio::task::JoinSet;

use crate::record::Record;
use crate::schedule::Entrance;
use crate::world::World;

/// All clients of an act. Dropping it stops them.
#[derive(Debug)]
pub(crate) struct Clients {
    /// Writers that follow the primary, and one direct writer for each member. None if all clients use gates.
    pub(crate) direct: Option<Load>,
    /// Writers that use the gates.
    pub(crate) gated: Load,
    tasks: JoinSet<()>,
}

impl Clients {
    /// Starts all clients.
    pub(crate) fn start(world: &World, record: &Record) -> Result<Self> {
        let direct =
            (world.setting.entrance == Entrance::Direct).then(|| write::direct(world)).transpose()?;
        let gated = write::gated(world)?;
        let mut tasks = JoinSet::new();
        ask::start(world, record, &mut tasks);
        watch::start(world, record, &mut tasks);
        levels::start(world, record, &mut tasks);
        Ok(Self { direct, gated, tasks })
    }

    /// The writers, each with its kind.
    pub(crate) fn loads(&self) -> impl Iterator<Item = (&Load, &'static str)> {
        self.direct.iter().map(|direct| (direct, "direct")).chain([(&self.gated, "gated")])
    }

    /// The present ledgers of the writers: direct, and through the gates.
    pub(crate) fn ledgers(&self) -> (Ledger, Ledger) {
        (
            self.direct.as_ref().map_or_else(|| self.gated.ledger().emptied(), Load::ledger),
            self.gated.ledger(),
        )
    }

    /// Stops all clients, and returns the ledgers.
    pub(crate) async fn stop(mut self) -> (Ledger, Ledger) {
        self.tasks.shutdown().await;
        let direct = match self.direct {
            Some(direct) => direct.stop().await,
            None => self.gated.ledger().emptied(),
        };
        (direct, self.gated.stop().await)
    }
}

/// The result of `call`; none if it fails or takes longer than `limit`.
async fn within<T, E>(limit: std::time::Duration, call: impl Future<Output = Result<T, E>>) -> Option<T> {
    tokio::time::timeout(limit, call).await.ok()?.ok()
}
