//! Faults of the Redis servers, and requests of an operator.

use super::operator;
use super::setup::site_of;
use crate::cluster::{Cluster, Crash};
use primacy_sim::Dice;

/// A fault of a server or of a whole site.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// The process is killed, and starts again when the fault ends.
    Kill,
    /// The host loses power.
    PowerLoss,
    /// The process freezes.
    Freeze,
    /// The server and the node at its site freeze, like a suspended host.
    Suspend,
    /// The server and the node at its site lose power.
    SiteLoss,
    /// An operator requests a switchover.
    Switchover,
}

/// The number of kinds.
pub(crate) const KINDS: u64 = 6;

impl Kind {
    pub(crate) fn of(number: u64) -> Kind {
        match number {
            0 => Kind::Kill,
            1 => Kind::PowerLoss,
            2 => Kind::Freeze,
            3 => Kind::Suspend,
            4 => Kind::SiteLoss,
            _ => Kind::Switchover,
        }
    }

    /// The name of its counter.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Kind::Kill => "server_kill",
            Kind::PowerLoss => "server_power_loss",
            Kind::Freeze => "server_freeze",
            Kind::Suspend => "suspend",
            Kind::SiteLoss => "site_loss",
            Kind::Switchover => "switchover",
        }
    }
}

/// Begins the fault at the server of `site` or at the primary, and repairs it once `over` completes.
pub(crate) async fn strike(
    cluster: &Cluster,
    kind: Kind,
    site: u64,
    primary: bool,
    over: impl Future<Output = ()>,
) {
    let Some(servers) = cluster.servers().cloned() else { return };
    let serving =
        cluster.checker().truth.group.as_ref().and_then(|g| Some(site_of(&g.primary.as_ref()?.member)));
    let site = serving.filter(|_| primary).unwrap_or(site);
    match kind {
        Kind::Kill | Kind::PowerLoss => {
            servers.kill(cluster, site, if kind == Kind::PowerLoss { Crash::Host } else { Crash::Process });
            over.await;
            servers.start(cluster, site);
        }
        Kind::Freeze => {
            servers.freeze(cluster, site);
            over.await;
            servers.thaw(cluster, site);
        }
        Kind::Suspend => {
            servers.freeze(cluster, site);
            cluster.freeze(site);
            over.await;
            cluster.thaw(site);
            servers.thaw(cluster, site);
        }
        Kind::SiteLoss => {
            servers.kill(cluster, site, Crash::Host);
            cluster.kill(site, Crash::Host);
            over.await;
            cluster.start(site);
            servers.start(cluster, site);
        }
        Kind::Switchover => {
            let mut dice = Dice::new(cluster.setup().seed, 720 + cluster.executor().now_us());
            let to = dice.chance(50).then(|| 1 + dice.below(servers.names().count() as u64));
            operator::switchover(cluster, 1 + dice.below(cluster.setup().nodes), to).await;
        }
    }
}
