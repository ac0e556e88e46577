//! Raises the cluster version while this node leads.

use crate::Api;
use crate::router::UNARY_WITHIN;
use primacy_core::view::Facts;
use primacy_core::{AdminCommand, Version};
use primacy_rules::upkeep::cluster_version;
use primacy_runtime::{now, sleep_until, slot_within, wall};
use std::sync::Arc;
use std::time::Duration;

const EVERY: Duration = Duration::from_secs(1);

/// Runs until it is dropped. It rests once the cluster has the version of this program.
pub(crate) async fn raise(api: Arc<Api>) {
    let own = Version::own();
    while api.consensus.read(|state| state.version < own) {
        sleep_until(slot_within(EVERY)).await;
        let next = api.cluster_view.read(|view| {
            api.consensus
                .read(|state| cluster_version::next(&Facts { state, view, now: now(), wall: wall() }, own))
        });
        let Some(version) = next.flatten() else { continue };
        match api.consensus.propose(AdminCommand::RaiseVersion(version).into(), UNARY_WITHIN).await {
            Ok(_) => {
                tracing::info!("the cluster version is {version}; no node can go back to an earlier one");
            }
            Err(error) => tracing::debug!("the cluster version is not raised yet: {error}"),
        }
    }
    std::future::pending::<()>().await;
}
