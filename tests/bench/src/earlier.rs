//! A killed primary and a switchover, compared with version 0.1.0. Both versions take turns under the same load.

use std::path::Path;

use anyhow::{Context, Result};
use primacy_testbed::load::StaticLocate;

use crate::fault::{FailoverSystem, Fault, PrimacyDeployment, Writers, cost, options};
use crate::figure::{Figure, Goal};
use crate::phases::{Phases, last_transition};
use crate::plan::Plan;
use crate::progress;
use crate::switchover::{SwitchoverSamples, switch_ours};

/// The deployment of one version, and its samples.
struct Version {
    system: PrimacyDeployment,
    outages_ms: Vec<f64>,
    phases: Phases,
    switchovers: SwitchoverSamples,
}

pub(crate) async fn figures(binary: &Path, earlier: Option<&Path>, plan: &Plan) -> Result<Vec<Figure>> {
    let earlier =
        earlier.context("name the program of version 0.1.0 with --earlier, or use scripts/bench")?;
    progress!("earlier: starting a deployment of each version");
    let (mut ours, mut peer) = (Version::start(binary).await?, Version::start(earlier).await?);
    for round in 0..plan.switchover_rounds {
        for version in [&mut ours, &mut peer] {
            version.measure(round).await?;
        }
    }
    let figure = |name, title: &str, (ours, peer), phases: [&Phases; 2]| {
        let figure = Figure::of(name, title.to_owned(), "ms", ours, Goal::RatioAtMost(1.0))?;
        let note = phases.map(|phases| phases.text().unwrap_or_default()).join("; 0.1.0: ");
        anyhow::Ok(Figure { note: Some(note), ..figure.beside("0.1.0", peer) })
    };
    Ok(vec![
        figure(
            "earlier.first_ack",
            "primary killed: time to the next acknowledged record",
            (ours.outages_ms, peer.outages_ms),
            [&ours.phases, &peer.phases],
        )?,
        figure(
            "earlier.switchover",
            "switchover under load: longest wait of a writer",
            (ours.switchovers.waits_ms, peer.switchovers.waits_ms),
            [&ours.switchovers.phases, &peer.switchovers.phases],
        )?,
    ])
}

impl Version {
    async fn start(binary: &Path) -> Result<Version> {
        let mut options = options(binary, &[]);
        // Version 0.1.0 has no key that keeps the leader in its place.
        options.cluster.leader_moves = true;
        let system = PrimacyDeployment::start_with(options).await?;
        Ok(Version {
            system,
            outages_ms: Vec::new(),
            phases: Phases::default(),
            switchovers: SwitchoverSamples::default(),
        })
    }

    async fn measure(&mut self, round: usize) -> Result<()> {
        let cost =
            cost(&mut self.system, Fault::Kill, Writers::at_full_speed(), &format!("kill-{round}")).await?;
        self.outages_ms.push(cost.outage.as_secs_f64() * 1e3);
        self.phases.add(cost.caused_us, &last_transition(&self.system.deployment).await?);
        self.system.ready().await?;
        let deployment = &self.system.deployment;
        let members = StaticLocate::new(deployment.targets());
        switch_ours(deployment, members, format!("switch-{round}"), &mut self.switchovers).await
    }
}
