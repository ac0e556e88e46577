//! What the canary demands of a drill.
//!
//! A group leaves its home only when every path works. After that, a fault of the canary fails the drill, but never
//! keeps the group from its way back.

use super::{GroupReports, place};
use primacy_core::view::{CanaryMeasure, CanaryPath, Facts};
use primacy_core::{CanaryMode, CanaryResult, Epoch, GroupName, RunCheck, RunKind, RunStep};
use std::time::Duration;

/// How long a step waits for the canary, before its transition and again after it.
const WITHIN: Duration = Duration::from_secs(45);
/// A path that failed during the transition gets so long to work again.
const RECOVERS_WITHIN: Duration = Duration::from_secs(10);

/// The check before a drill; none for a group without a canary.
pub(crate) fn check(facts: &Facts<'_>, group: &GroupName) -> Option<RunCheck> {
    has_canary(facts, group).then(|| {
        let problem = obstacle(&GroupReports::of(facts, group, |_| true));
        let passed = problem.is_none();
        let detail = problem.unwrap_or_else(|| "no node reports a fault of its canary; the drill itself tries every path before it moves the group".to_owned());
        RunCheck { name: "canary".to_owned(), passed, detail }
    })
}

/// Why the transition of the step with this `name` must not start yet, and after what time the step fails for that.
pub(crate) fn delays_start(
    facts: &Facts<'_>,
    kind: RunKind,
    step: &RunStep,
    name: &str,
    waited: Duration,
) -> Option<(Duration, String)> {
    if kind != RunKind::Drill || !has_canary(facts, &step.group) {
        return None;
    }
    let reports = GroupReports::of(facts, &step.group, |report| report.step.as_deref() == Some(name));
    let leaves_home = step.after.is_empty() && !step.undoes;
    if let Some(why) = obstacle(&reports).filter(|_| leaves_home) {
        return Some((Duration::ZERO, why));
    }
    let why = unfinished(&reports, |path| path.measure.is_some() || path.failure.is_some())?;
    (leaves_home || waited < WITHIN).then_some((WITHIN, why))
}

/// Notes in a step whose transition has opened what the canary saw. True while the step must wait for that.
pub(crate) fn delays_end(facts: &Facts<'_>, kind: RunKind, step: &mut RunStep, name: &str) -> bool {
    let is_due = kind == RunKind::Drill && step.canary.is_none() && has_canary(facts, &step.group);
    let Some(epoch) = step.epoch.filter(|_| is_due) else { return false };
    let reports = GroupReports::of(facts, &step.group, |report| report.step.as_deref() == Some(name));
    let promoted_at = facts.view.primary_since.get(&step.group).copied().unwrap_or(facts.view.leading_since);
    let waited = facts.now.since(promoted_at);
    let has_ended = |path: &CanaryPath| {
        path.measure.is_some_and(|measure| measure.last_epoch >= epoch)
            || (path.failure.is_some() && waited >= RECOVERS_WITHIN)
    };
    let unfinished = unfinished(&reports, has_ended);
    if unfinished.is_some() && waited < WITHIN {
        return true;
    }
    let measures = || reports.paths().filter_map(|(_, path)| path.measure);
    let longest = |of: fn(CanaryMeasure) -> Duration| measures().map(of).max().unwrap_or_default();
    let broken = || broken_promise(&reports, epoch, step.rto_ms);
    step.canary = Some(CanaryResult {
        paths: reports.paths().count() as u32,
        outage_us: longest(|measure| measure.outage).as_micros() as u64,
        read_delay_us: longest(|measure| measure.read_delay).as_micros() as u64,
        lost_writes: measures().map(|measure| measure.lost_writes).sum(),
        problem: obstacle(&reports).or(unfinished).or_else(broken),
    });
    false
}

/// Whether the canary has found nothing wrong in a step.
pub(crate) fn accepts(step: &RunStep) -> bool {
    step.canary.as_ref().is_none_or(|result| result.problem.is_none())
}

fn has_canary(facts: &Facts<'_>, group: &GroupName) -> bool {
    facts.state.groups.get(group).is_some_and(|group| group.spec.policy.canary != CanaryMode::Off)
}

fn obstacle(reports: &GroupReports<'_>) -> Option<String> {
    let has_no_path = reports.awaited.is_none() && reports.paths().next().is_none();
    let remedy = "add a [[gate]] to node.toml, or remove the key `canary` from the group";
    let no_path = || format!("no node has a gate or a Sentinel port for the canary; {remedy}");
    reports.failure().or_else(|| has_no_path.then(no_path))
}

/// What the step still waits for.
fn unfinished(reports: &GroupReports<'_>, has_ended: impl Fn(&CanaryPath) -> bool) -> Option<String> {
    if let Some(node) = reports.awaited {
        return Some(format!("n{node} has not reported on its canary"));
    }
    let (node, path) = reports.paths().find(|(_, path)| !has_ended(path))?;
    Some(format!("no write of the canary has come back at {}", place(node, path)))
}

/// A planned change loses nothing, and keeps the objective.
fn broken_promise(reports: &GroupReports<'_>, epoch: Epoch, rto_ms: Option<u64>) -> Option<String> {
    reports.paths().find_map(|(node, path)| {
        let CanaryMeasure { first_epoch, outage, lost_writes, .. } = path.measure?;
        let what = match rto_ms {
            _ if lost_writes > 0 => format!("has lost {lost_writes} of its acknowledged writes"),
            _ if first_epoch >= epoch => {
                "did not work before the change, so it has not measured it".to_owned()
            }
            Some(rto_ms) if outage > Duration::from_millis(rto_ms) => {
                format!("could not write for {} ms, and rto is {rto_ms} ms", outage.as_millis())
            }
            Some(_) | None => return None,
        };
        Some(format!("the canary at {} {what}", place(node, path)))
    })
}
