//! Commits and reads a second.

use anyhow::{Result, ensure};

use super::{Client, RaftCluster, clients_of_leader};
use crate::closed_loop::{self, Call};
use crate::figure::{Figure, Goal};
use crate::plan::Plan;
use crate::progress;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Kind {
    Commit,
    Read,
}

/// The two sides take turns in beginning a round.
pub(super) async fn figure(
    ours: &impl RaftCluster,
    peer: &impl RaftCluster,
    clients: usize,
    kind: Kind,
    name: &'static str,
    plan: &Plan,
) -> Result<Figure> {
    let (what, goal) = match kind {
        Kind::Commit => ("commits", Goal::RatioAtLeast(1.2)),
        Kind::Read => ("linearizable reads", Goal::RatioAtLeast(2.0)),
    };
    let title = format!("{what}/s, {clients} {}", if clients == 1 { "client" } else { "clients" });
    let (mut ours_rates, mut peer_rates) = (Vec::new(), Vec::new());
    for round in 0..plan.rate_rounds {
        if round % 2 == 0 {
            ours_rates.push(rate(ours, clients, kind, plan).await?);
            peer_rates.push(rate(peer, clients, kind, plan).await?);
        } else {
            peer_rates.push(rate(peer, clients, kind, plan).await?);
            ours_rates.push(rate(ours, clients, kind, plan).await?);
        }
        if let (Some(ours), Some(peer)) = (ours_rates.last(), peer_rates.last()) {
            progress!("{title}: {ours:.0}, peer {peer:.0}");
        }
    }
    Figure::of(name, title, "1/s", ours_rates, goal)?.compared_with("etcd", peer_rates)
}

async fn rate<C: RaftCluster>(cluster: &C, clients: usize, kind: Kind, plan: &Plan) -> Result<f64> {
    let mut clients = clients_of_leader(cluster, clients).await?;
    if kind == Kind::Read {
        for client in &mut clients {
            client.commit().await?;
        }
        let readers = clients.into_iter().map(Reader).collect();
        return Ok(closed_loop::run(readers, plan.rate_bounds).await?.per_second);
    }
    let before = cluster.log_index().await?;
    let round = closed_loop::run(clients.into_iter().map(Committer).collect(), plan.rate_bounds).await?;
    let entries = cluster.log_index().await?.saturating_sub(before);
    ensure!(
        entries >= round.answered,
        "{} answered {} commits, but its log grew by only {entries} entries",
        C::NAME,
        round.answered
    );
    Ok(round.per_second)
}

struct Committer<C>(C);

impl<C: Client> Call for Committer<C> {
    async fn call(&mut self) -> Result<()> {
        self.0.commit().await
    }
}

struct Reader<C>(C);

impl<C: Client> Call for Reader<C> {
    async fn call(&mut self) -> Result<()> {
        self.0.read().await
    }
}
