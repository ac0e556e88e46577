//! While this node leads, it repairs the tables of the servers of each Redis Cluster.
//!
//! [`primacy_rules::upkeep::tables`] has the rule, and this module the pace. No promotion waits for a repair, so it is no part of the plan.

use crate::site::SiteServices;
use futures::stream::{self, StreamExt};
use primacy_core::servers::tables::Table;
use primacy_rules::upkeep::tables::{self};
use primacy_runtime::{now, sleep, wall};
use std::sync::Arc;
use std::time::Duration;
use tracing::info;

/// Longer than the time between two readings of a table, so that a repair shows before it is repeated.
const PAUSE: Duration = Duration::from_secs(2);
const UNDER_WAY_MAX: usize = 16;

/// Runs until it is dropped.
pub(crate) async fn run(site: Arc<SiteServices>) {
    loop {
        sleep(PAUSE).await;
        if site.consensus.has_authority() {
            let doubtful = stream::iter(site.links.doubtful_tables());
            doubtful.for_each_concurrent(UNDER_WAY_MAX, |table| repair(&site, table)).await;
        }
    }
}

async fn repair(site: &SiteServices, table: Table) {
    let repairs =
        site.cluster_view.read_facts(&site.consensus, now(), wall(), |facts| tables::repairs(facts, &table));
    let Some(repairs) = repairs.filter(|_| site.consensus.has_authority()) else { return };
    for change in site.links.repair_table(&table, repairs).await {
        info!(group = %table.group, member = %table.member, change, "the table of a server was repaired");
    }
}
