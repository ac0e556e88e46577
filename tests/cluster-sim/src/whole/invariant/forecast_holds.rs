//! `forecast_holds`: the run reads the forecast of a fault, and then causes that fault. Writes go on or stop as it said,
//! within its time and its loss.

use super::{LEASE_MAX, SECOND_US, TRIAL_FAULT, next_write, serves};
use crate::whole::Scene;
use crate::whole::api::Report;
use crate::whole::fault::{self, Fault, Kind, Lasts, Target};
use crate::whole::files::site_name;
use crate::whole::gate_client::PAUSE_MAX_US;
use primacy_runtime::sleep;
use std::time::Duration;

/// A forecast says "about". The gap may be longer by a half, and by this.
const MARGIN_US: u64 = SECOND_US + PAUSE_MAX_US;
/// After this time without a write, writes count as stopped.
const STOPPED_AFTER: Duration = Duration::from_secs(20);

/// What `status` says about a fault.
#[derive(Debug)]
enum Said {
    Stops,
    /// With the time without writes in milliseconds, if it has one.
    GoesOn(Option<u64>),
}

/// Returns whether it has caused the fault. A forecast speaks of a fault now, so no time passes between the two.
pub(in crate::whole) async fn check(scene: &Scene, target: Target, kind: Kind) -> bool {
    let Some(report) = &scene.best_status().await else { return false };
    let site = target.site(scene);
    let Some(said) = read(scene, report, site, kind).filter(|_| serves(scene)) else { return false };
    let (at_us, losses) = (scene.now_us(), scene.cluster.checker().truth.history.losses_us.len());
    scene.cluster.trace(|| format!("the forecast of {kind:?} at {site}: {said:?}"));
    let unreached =
        report.cluster.nodes.iter().filter(|node| !node.reachable && scene.cluster.is_awake(node.id)).count();
    let fault = Fault::new(at_us, Lasts::UntilRepaired, Target::Site(site), kind);
    scene.cluster.beside(fault::strike(scene.clone(), TRIAL_FAULT, fault));
    sleep(LEASE_MAX).await;
    let resumed = next_write(scene, STOPPED_AFTER.saturating_sub(LEASE_MAX)).await;
    scene.count("forecasts_tried");
    let checker = scene.cluster.checker();
    let history = &checker.truth.history;
    let gap_us = history.gaps().filter(|gap| gap.end > at_us).map(|gap| gap.end - gap.start.max(at_us)).max();
    let is_lossless = report.group.outlook.as_ref().is_some_and(|outlook| outlook.at_risk_is_exact);
    let untruth = match (&said, resumed.and(gap_us)) {
        (Said::Stops, None) => None,
        // Nodes that the leader does not reach may be a majority of their own, which it cannot know.
        (Said::Stops, Some(_)) if unreached > 1 => None,
        (Said::Stops, Some(gap_us)) => Some(format!("writes went on after {} ms", gap_us / 1_000)),
        (Said::GoesOn(_), None) => Some("writes stopped".to_owned()),
        (Said::GoesOn(Some(ms)), Some(gap_us)) if gap_us > ms * 1_500 + MARGIN_US => {
            Some(format!("writes stopped for {} ms", gap_us / 1_000))
        }
        (Said::GoesOn(_), Some(_)) => (is_lossless && history.losses_us.len() > losses)
            .then(|| "the failover reports a loss".to_owned()),
    };
    drop(checker);
    if let Some(text) = untruth {
        scene.violate("forecast_holds", format!("{kind:?} at {site}: {said:?}, but {text}\n   {report}"));
    }
    true
}

fn read(scene: &Scene, report: &Report, site: u64, kind: Kind) -> Option<Said> {
    let forecasts = &report.group.outlook.as_ref().filter(|_| report.assessment.writes == "pass")?.forecasts;
    let time_of =
        |fault: &str| forecasts.iter().find(|forecast| forecast.fault == fault).map(|forecast| forecast.ms);
    let by_time = |fault| Some(time_of(fault)?.map_or(Said::Stops, |ms| Said::GoesOn(Some(ms))));
    match kind {
        Kind::ServerKill => by_time("process killed"),
        Kind::ServerFreeze => by_time("process frozen"),
        _ => {
            let loss = report.assessment.site_losses.iter().find(|loss| loss.site == site_name(site))?;
            let fault = if scene.primary_site() == Some(site) { "site lost" } else { "standby's site lost" };
            Some(if loss.effect == "stops" { Said::Stops } else { Said::GoesOn(time_of(fault).flatten()) })
        }
    }
}
