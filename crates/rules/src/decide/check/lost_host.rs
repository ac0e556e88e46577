//! Says beforehand whether a fault of the primary would leave a group waiting for an operator.

use crate::decide::check::majority;
use crate::decide::detect::{self, Fault};
use crate::decide::writes::absent;
use crate::decide::{hindrances, shards};
use primacy_core::state::findings::{Finding, FindingKind, Remedy};
use primacy_core::view::{SafetyTimes, View};
use primacy_core::{
    Estimate, FailoverMode, Group, GroupKind, GroupSpec, LagBudget, LossTime, MaxLoss, MemberName, Moment,
};
use std::time::Duration;

/// None if the group would fail over by itself, or is not meant to. `election` is the time without a leader that the
/// same fault causes.
pub fn lost_host(group: &Group, view: &View, election: Duration, now: Moment) -> Option<Finding> {
    let (why, remedies) = why_stops(Fault::LostHost { election }, group, view, now)?;
    Some(stops(&group.primary.as_ref()?.member, &why).remedies(remedies))
}

/// Why writes would stop after a fault, and the remedies.
pub(crate) fn why_stops(
    fault: Fault,
    group: &Group,
    view: &View,
    now: Moment,
) -> Option<(String, Vec<Remedy>)> {
    let (spec, primary) = (&group.spec, group.open_primary()?);
    let answers = || view.answer(&spec.name, &primary.member, now).is_some();
    if spec.failover == FailoverMode::Manual || group.blocked.is_some() || !answers() {
        return None;
    }
    let would_block = |why: &str, remedies: Vec<Remedy>| Some((why.to_owned(), remedies));
    let Some((to, estimate)) = detect::failover_after(fault, group, view, now) else {
        let mut remedies = absent::any_standby(group, view, now, |standby| standby.priority > 0);
        if remedies.is_empty() {
            remedies.push(Remedy::edit_groups("add a standby with a priority above 0"));
        }
        return would_block("no standby could be promoted", remedies);
    };
    if let Some(remedy) = detect::kafka::why_no_gates(group, view, now).filter(|_| spec.is_kafka()) {
        return would_block("no gate serves its clients", vec![Remedy::Repair(remedy)]);
    }
    if let Some(why) = detect::kafka::why_unproven(group, to, view) {
        return would_block(&why, absent::any_standby(group, view, now, |standby| standby.priority > 0));
    }
    if shards::is_loss_unknown_with_site(group, view)
        && !spec.max_loss().allows(primacy_core::Estimate::UNKNOWN)
    {
        return would_block("its slots are moving", vec![Remedy::repair("finish the resharding")]);
    }
    if let Some(obstacle) = hindrances::would_refuse(group, to, view) {
        let remedy = Remedy::Repair(obstacle.remedy(&spec.name, &spec.locate(to)));
        return would_block(&format!("{to} would take over, and refuse them"), vec![remedy]);
    }
    if fault != Fault::Death && spec.has_fence_quorum() && !detect::can_be_waited_out(group, view, now) {
        let why = format!("nothing could prove that {} refuses writes", primary.member);
        let missing = absent::all_members(group, view, now);
        let strangers = (missing.is_none() || detect::unmanaged_replicas(group, view) > 0)
            .then(|| format!("stop the replicas of {} that are not members", spec.locate(&primary.member)));
        let remedies = missing.into_iter().chain(strangers.map(Remedy::Repair));
        return would_block(&why, remedies.collect());
    }
    if spec.is_redis()
        && group.needs_proof_of_no_loss()
        && !detect::would_keep_tail(fault, group, view, to, now)
    {
        let why = format!("{}, and {to} may lack those writes", primary.alone_words());
        return would_block(&why, absent::second_site(group, view, now).1);
    }
    let (key, budget, is_allowed) = match spec.mirror() {
        Some(mirror) => (
            "max_lag",
            mirror.max_lag.to_string(),
            detect::kafka::is_within_budget(group, to, view, estimate),
        ),
        None => ("max_loss", spec.max_loss().to_string(), spec.max_loss().allows(estimate)),
    };
    (!is_allowed).then(|| {
        let why = format!(
            "a failover to {to} would lose {}, and {key} is {budget}",
            super::common::amount(estimate)
        );
        let link = absent::any_standby(group, view, now, |standby| standby.name == *to);
        (why, remedies(key, estimate, &spec.locate(to), link))
    })
}

/// The finding that the nodes at the other sites than the primary's could promote nothing.
pub(crate) fn lost_majority(group: &Group, view: &View, now: Moment) -> Option<Finding> {
    let primary = group.primary_member()?;
    majority::ends_majority(view, &primary.site, now).then(|| {
        stops(&primary.name, "the nodes at the other sites are no majority")
            .remedy(majority::majority_remedy(view, now, |id| absent::node(id, view)))
    })
}

fn stops(primary: &MemberName, why: &str) -> Finding {
    let detail = format!("If the host of {primary} were lost now, writes would stop: {why}");
    Finding::new(FindingKind::WouldBlock, detail)
}

/// `link` lets the standby `to` follow again.
fn remedies(key: &str, estimate: Estimate, to: &str, link: Vec<Remedy>) -> Vec<Remedy> {
    let (repairs, change) = match estimate.time {
        _ if MaxLoss::Auto.allows(estimate) => (vec![], format!("set {key} = \"auto\"")),
        Some(_) => (vec![Remedy::repair(format!("let {to} catch up"))], format!("raise {key}")),
        None => (link, format!("set {key} = \"any\"")),
    };
    repairs.into_iter().chain([Remedy::edit_groups(change)]).collect()
}

/// The load from which the budget blocks the failover of a lost host, although a standby is in sync. None if it
/// never does. This needs no observation, so it holds for a group that does not exist yet.
pub fn blocks_under_load(spec: &GroupSpec, times: &SafetyTimes) -> Option<String> {
    let window = match spec.kind {
        GroupKind::Redis(_) => detect::window_max(spec, times),
        GroupKind::Kafka(_) | GroupKind::Endpoint => {
            times.lease_ttl + times.lease_margin + detect::kafka::FRESH
        }
    };
    let window_ms = LossTime::new(Duration::ZERO, window).ms();
    let too_short = |key: &'static str, ms: u64| {
        (ms < window_ms).then(|| {
            (key, format!("at any load, because its window can last {} s", window_ms.div_ceil(1_000)))
        })
    };
    let (key, when) = match (spec.mirror().map(|mirror| mirror.max_lag), spec.max_loss()) {
        _ if spec.failover == FailoverMode::Manual => None,
        _ if spec.kafka().is_some_and(|kafka| kafka.enforce_lag || kafka.holds_every_record()) => None,
        (Some(LagBudget::Auto | LagBudget::Any), _) | (None, MaxLoss::Auto | MaxLoss::Any) => None,
        (Some(LagBudget::Ms(ms)), _) => too_short("max_lag", ms),
        (None, MaxLoss::Ms(ms)) => too_short("max_loss", ms),
        (Some(LagBudget::Records(records)), _) => Some((
            "max_lag",
            format!("from about {} records a second", records.saturating_mul(1_000) / window_ms),
        )),
        // The estimate doubles the rate.
        (None, MaxLoss::Bytes(bytes)) => {
            let when = match bytes / 2 / window_ms {
                0 => "at any load".to_owned(),
                kb => format!("from about {kb} KB of writes a second"),
            };
            Some(("max_loss", when))
        }
    }?;
    Some(format!(
        "with this {key} a lost host can block the group {when}; {key} = \"auto\" fails over at any load"
    ))
}
