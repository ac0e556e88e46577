//! What a fault would cost a group now, beside its objectives.

use super::{PresentOutage, Trend};
use crate::decide::check::forecast::{self, Forecast};
use crate::decide::check::{self, majority};
use crate::decide::detect::{self, Fault};
use crate::decide::writes::{absent, block_remedies};
use crate::decide::{plan, shards, short_leases, sync_standby};
use crate::report::run::schedule::AnnouncedDrill;
use crate::report::{canary, run};
use primacy_core::state::findings::{Finding, FindingKind, Remedy};
use primacy_core::view::SafetyTimes;
use primacy_core::view::{Facts, MemberRole, View};
use primacy_core::{
    CollectOrdered, Durability, FailoverMode, Group, GroupKind, GroupName, MemberName, MemberSpec, Moment,
    Period, Precision, Rpo, SiteName, Timings, WallTime,
};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// An older observation says nothing about a link, unless its node has announced a longer pause.
const FRESH: Duration = Duration::from_secs(3);
/// The offsets of two servers are read up to so far apart. A smaller backlog cannot be seen.
const SAMPLES_APART: Duration = Duration::from_millis(300);

/// What a fault would cost a group now.
#[derive(Clone, Debug)]
pub struct Outlook {
    /// One for each kind of fault.
    pub forecasts: Vec<Forecast>,
    /// What the loss of the primary's site would lose; none if that is unknown.
    pub at_risk: Option<AtRisk>,
    /// Exact if gates hold every write for another site. That holds for their clients only.
    pub at_risk_precision: Precision,
    /// One for each standby.
    pub links: Vec<LinkDelay>,
    /// Why an objective would be missed.
    pub problems: Vec<Finding>,
    /// When the last drill passed.
    pub drill_passed_at: Option<WallTime>,
    /// When the last drill started, if it has failed.
    pub drill_failed_at: Option<WallTime>,
    /// Where the canary fails now, and why.
    pub canary_failure: Option<String>,
    /// When the announced drill may start.
    pub drill_planned_at: Option<WallTime>,
    /// Whether that drill has missed its window.
    pub drill_overdue: bool,
    /// Why the gates of a Kafka group go on without a synchronous standby, in all topics or in some.
    pub degraded: Option<Finding>,
    /// Why the loss of the primary's host would block the group.
    pub would_block: Option<Finding>,
    /// How much longer an automatic failover would pause.
    pub failover_pause: Option<Duration>,
    /// Set while clients cannot write.
    pub outage: Option<PresentOutage>,
    /// What holds back a drill that is due, with the remedy.
    pub drill_waits_because: Option<String>,
}

/// The acknowledged writes that a standby lacks.
#[derive(Clone, Copy, Debug, Default)]
pub struct AtRisk {
    /// The size of the writes that the standby lacks.
    pub bytes: u64,
    /// For Kafka: the number of records that the standby lacks.
    pub records: Option<u64>,
    /// The time in which they were written.
    pub ms: u64,
}

/// How far a standby is behind.
#[derive(Clone, Debug)]
pub struct LinkDelay {
    /// The standby.
    pub member: MemberName,
    /// The site of the standby.
    pub site: SiteName,
    /// The round trip between both sites.
    pub round_trip: Duration,
    /// The rest of the delay; none while the link is down.
    pub processing: Option<Duration>,
    /// Where the delay goes.
    pub trend: Trend,
    /// None while the link is down.
    pub at_risk: Option<AtRisk>,
    /// The rate of the link.
    pub bytes_per_second: u64,
}

/// The trend of each link, by group and standby.
pub type Trends = BTreeMap<(GroupName, MemberName), Trend>;

/// A round trip that a node has measured.
#[derive(Clone, Debug)]
pub struct SiteDelay {
    /// The site that measures.
    pub from: SiteName,
    /// The site to which the round trip goes.
    pub to: SiteName,
    /// The mean of the last seconds.
    pub round_trip: Duration,
}

/// The times that are the same for all groups.
#[derive(Clone, Debug)]
pub struct ClusterTimes {
    /// The configured timings.
    pub timings: Timings,
    /// The site of the leader.
    pub site: SiteName,
    /// The measured round trips between sites.
    pub delays: Vec<SiteDelay>,
}

impl ClusterTimes {
    /// The longest round trip between two sites.
    pub fn rtt(&self) -> Duration {
        self.delays.iter().map(|delay| delay.round_trip).max().unwrap_or(self.timings.rtt)
    }

    fn between(&self, from: &SiteName, to: &SiteName) -> Duration {
        let measured = self.delays.iter().find(|delay| (&delay.from, &delay.to) == (from, to));
        measured
            .map_or_else(|| if from == to { Duration::ZERO } else { self.rtt() }, |delay| delay.round_trip)
    }
}

impl Outlook {
    /// Whether the group would serve again by itself after the loss of the primary's site.
    pub(crate) fn survives_site(&self) -> bool {
        self.forecasts.iter().any(|one| one.fault == forecast::SITE_LOST && one.ms.is_some())
    }

    /// None without a primary. `recorded` is the group's open outage in the record.
    pub fn of(
        facts: &Facts<'_>,
        group: &Group,
        times: &ClusterTimes,
        trends: &Trends,
        recorded: Option<&Period>,
    ) -> Option<Outlook> {
        let Facts { state, view, now, wall } = *facts;
        let (spec, primary) =
            (&group.spec, group.primary_member().filter(|_| !shards::is_dissolved(group, view))?);
        let standbys = spec.members.iter().filter(|member| member.name != primary.name);
        let links: Vec<_> =
            standbys.map(|standby| link(facts, group, primary, standby, times, trends)).collect();
        let remote = links.iter().filter(|link| link.site != primary.site).filter_map(|link| link.at_risk);
        let is_held = spec.holds_every_write()
            && !group.primary.as_ref()?.degraded
            && !shards::is_loss_unknown_with_site(group, view);
        let is_proven = links.iter().any(|link| sync_standby::proof(group, &link.member, view).is_some());
        let is_covered = view.copy_node(group).is_some_and(|(_, copy)| copy.covers);
        let at_risk = remote
            .min_by_key(|risk| (risk.records, risk.bytes, risk.ms))
            .map(|risk| if is_held { AtRisk::default() } else { risk })
            .or_else(|| (is_held && is_proven).then(AtRisk::default));
        let (forecasts, would_block) = forecasts(facts, group, &primary.site, times, &links);
        let pause =
            plan::failover_pause(group, view, now).filter(|_| spec.failover == FailoverMode::Automatic);
        let late = forecasts.iter().filter_map(|forecast| late(forecast, primary, spec.policy.rto_ms?));
        let lossy = above_rpo(facts, group, at_risk)
            .or_else(|| never_lossless(group))
            .or_else(|| cut_misses_rpo(group, &view.times));
        let drills = state.admin.journal.progress.drills.get(&spec.name);
        let announced = drills.and_then(|drills| AnnouncedDrill::of(state, &spec.name, drills));
        let drill_planned_at = announced.as_ref().map(|drill| drill.next(wall));
        let drill_overdue = announced.is_some_and(|drill| drill.is_overdue(wall));
        let is_due = drill_overdue || drill_planned_at.is_some_and(|at| at <= wall);
        let is_drilled = || canary::step_of(state).is_some_and(|step| step.group == spec.name);
        let failed = drills.filter(|drills| drills.tried_at > drills.passed_at && !is_drilled());
        Some(Outlook {
            drill_failed_at: failed.and_then(|drills| drills.tried_at),
            canary_failure: canary::failure(facts, group),
            outage: PresentOutage::of(facts, group, recorded),
            drill_waits_because: is_due
                .then(|| run::why_drill_waits(facts, &spec.name, times.rtt()))
                .flatten(),
            problems: late.chain(lossy).collect(),
            at_risk_precision: match at_risk {
                None => Precision::Unknown,
                Some(_) if is_held && (is_proven || is_covered) => Precision::Exact,
                Some(_) => Precision::Estimate,
            },
            degraded: sync_standby::why_degraded(group, view, now),
            forecasts,
            would_block,
            failover_pause: pause.map(|pause| pause.until.since(now)),
            at_risk,
            links,
            drill_passed_at: drills.and_then(|drills| drills.passed_at),
            drill_planned_at,
            drill_overdue,
        })
    }
}

/// What each fault at the primary's `site` would cost, and why a lost host would block the group.
fn forecasts(
    facts: &Facts<'_>,
    group: &Group,
    site: &SiteName,
    times: &ClusterTimes,
    links: &[LinkDelay],
) -> (Vec<Forecast>, Option<Finding>) {
    let Facts { view, now, .. } = *facts;
    let (spec, loses_leader) = (&group.spec, *site == times.site);
    let fence = forecast::SilentFence::present(group, view, now);
    let is_unlinked =
        |m: &MemberSpec| links.iter().any(|link| link.member == m.name && link.processing.is_none());
    let unlinked = absent::any_standby(group, view, now, is_unlinked);
    let repairs = short_leases::obstacle(group, view, now)
        .filter(|_| forecast::SilentFence::intended(spec) == forecast::SilentFence::Gates)
        .map_or_else(|| unlinked.clone(), |obstacle| absent::against_obstacle(group, &obstacle, view, now));
    let kept_open_by = forecast::KeptOpenBy::present(group, view, now);
    let mut forecasts =
        forecast::faults(spec, kept_open_by, fence, &times.timings, times.rtt(), loses_leader, &repairs);
    let death_shows_after = detect::death_shows_after(group, view, now);
    if let [killed, frozen, ..] = &mut forecasts[..] {
        match death_shows_after {
            Some(doubt) => killed.ms = killed.ms.map(|ms| ms + doubt.as_millis() as u64),
            None => *killed = Forecast { fault: killed.fault, ..frozen.clone() },
        }
    }
    if let Some(block) = &group.blocked {
        need_operator(&mut forecasts, &block_remedies(facts, group, &block.reason));
    }
    let would_block = check::lost_host(group, view, forecast::election(&times.timings, loses_leader), now);
    // No fault of the process blocks a group that would survive the loss of its host.
    let faults = [death_shows_after.map_or(Fault::Silence, |_| Fault::Death), Fault::Silence];
    for (forecast, fault) in forecasts.iter_mut().zip(faults).filter(|_| would_block.is_some()) {
        if let Some((_, remedies)) = check::why_stops(fault, group, view, now) {
            need_operator([forecast], &remedies);
        }
    }
    let would_block = would_block.or_else(|| check::lost_majority(group, view, now));
    if group.needs_second_site() {
        // The next primary needs a standby at another site than its own.
        let next = detect::likely_next(group, view, now).filter(|_| spec.is_redis());
        let (counted, cut_off): (Vec<_>, Vec<_>) =
            links.iter().partition(|link| would_follow_next(facts, group, next, link));
        let mut sites: BTreeSet<&SiteName> = counted.iter().map(|link| &link.site).collect_ordered();
        let mut remedies = unlinked;
        if remedies.is_empty() {
            let lines = cut_off
                .iter()
                .filter_map(|link| Some(absent::catch_up(group, next?, spec.member(&link.member)?)));
            remedies.extend(lines.map(Remedy::Repair));
        }
        if remedies.is_empty() {
            remedies.push(Remedy::edit_groups("add a member at a third site"));
        }
        remedies.push(Remedy::degrade());
        if sites.len() < 2 {
            need_operator(forecasts.iter_mut().filter(|forecast| forecast.ms.is_some()), &remedies);
        }
        sites.remove(site);
        if sites.len() < 2 || sync_standby::stops_after_failover(spec).is_some() {
            need_operator(forecasts.last_mut(), &remedies);
        }
    }
    if let Some(block) = &would_block {
        need_operator(forecasts.last_mut(), &block.remedies);
    }
    if group.paused.is_some() {
        need_operator(&mut forecasts, &[Remedy::resume(&spec.name)]);
    }
    if group.short_leases().is_some() && forecasts.last().is_some_and(|site_lost| site_lost.ms.is_some()) {
        let is_beside_standby = !loses_leader && links.iter().any(|link| link.site == times.site);
        let election = forecast::election(&times.timings, is_beside_standby);
        forecasts.push(forecast::standby_site_lost(spec, election, times.rtt()));
    }
    (forecasts, would_block)
}

/// Whether a standby would be the next primary, or follow it. For Redis that depends on the line to the `next` one,
/// and not on the one to the present primary.
fn would_follow_next(
    &Facts { view, now, .. }: &Facts<'_>,
    group: &Group,
    next: Option<&MemberSpec>,
    link: &LinkDelay,
) -> bool {
    let (name, follows) = (&group.spec.name, link.processing.is_some());
    let Some((next, member)) = next.zip(group.spec.member(&link.member)) else { return follows };
    let is_reached_from = |site: &SiteName, member: &MemberName| {
        let seen = view.current(name, member, now).filter(|(_, from, _)| *from == site);
        seen.map(|(_, _, seen)| seen.status().is_some()).max()
    };
    let primary = group.primary_member();
    let home = primary.map(|primary| &primary.site);
    // If no node reports from the standby's site, the other direction tells of the line, and the other sites of the port.
    // An idle group is probed only from its own sites.
    let reaches = is_reached_from(&link.site, &next.name).unwrap_or_else(|| {
        let others = view.nodes.values().filter(|site| **site != next.site);
        let is_closed = others.filter_map(|site| is_reached_from(site, &next.name)).max() == Some(false);
        let misses_primary = primary.is_some_and(|primary| {
            [is_reached_from(&primary.site, &link.member), is_reached_from(&next.site, &primary.name)]
                .contains(&Some(false))
        });
        !is_closed
            && is_reached_from(&next.site, &link.member)
                .map_or(follows, |is_linked| is_linked && (follows || misses_primary))
    });
    let runs = |node| majority::answers(view, node, now) || majority::is_behind_line(view, node);
    let has_nodes = member == next || check::can_keep_copy(group, view, now, [next, member], &runs);
    // A node that reaches both takes over the leadership, and attaches the standby.
    let is_reached = view.nodes.iter().filter(|(_, site)| Some(*site) != home).any(|(node, _)| {
        [&next.name, &link.member].into_iter().all(|member| !view.misses(*node, name, member, now))
    });
    // Only a node beside a standby sees whether its disk has room for the copy.
    let is_watched = view.nodes.iter().any(|(node, site)| *site == link.site && runs(*node));
    let is_fit = view.answer(name, &link.member, now).is_some_and(|(_, status)| {
        status.condition.obstacle.is_none() && (is_watched || !status.condition.syncing)
    });
    (member == next || reaches)
        && is_reached
        && has_nodes
        && (follows
            || (is_fit && member.priority > 0 && absent::failing_copy(group, member, view, now).is_none()))
}

fn link(
    &Facts { view, now, .. }: &Facts<'_>,
    group: &Group,
    primary: &MemberSpec,
    standby: &MemberSpec,
    times: &ClusterTimes,
    trends: &Trends,
) -> LinkDelay {
    let round_trip = times.between(&primary.site, &standby.site);
    let sample = match group.spec.kind {
        GroupKind::Redis(_) => redis(group, primary, standby, view, now),
        GroupKind::Kafka(_) => kafka(group, standby, view, now),
        GroupKind::Endpoint => {
            detect::why_not(group, &standby.name, view, now).is_none().then(LinkSample::default)
        }
    };
    let at_risk = sample.map(|LinkSample { processing, bytes_per_second, lag }| {
        let delay = round_trip + processing;
        let bytes = (bytes_per_second as f64 * delay.as_secs_f64()).ceil() as u64;
        let is_written = bytes_per_second > 0 || lag.is_some_and(|(_, records)| records > 0);
        AtRisk {
            bytes: lag.map_or(bytes, |(lag, _)| lag),
            records: lag.map(|(_, records)| records),
            ms: if is_written { delay.as_millis().max(1) as u64 } else { 0 },
        }
    });
    LinkDelay {
        member: standby.name.clone(),
        site: standby.site.clone(),
        round_trip,
        processing: sample.map(|sample| sample.processing),
        trend: trends.get(&(group.spec.name.clone(), standby.name.clone())).copied().unwrap_or_default(),
        at_risk,
        bytes_per_second: sample.map_or(0, |sample| sample.bytes_per_second),
    }
}

#[derive(Clone, Copy, Default)]
struct LinkSample {
    processing: Duration,
    bytes_per_second: u64,
    /// The bytes and the records that a mirror has counted.
    lag: Option<(u64, u64)>,
}

/// The processing is the time in which the standby answers, and that of the stream which it is behind.
fn redis(
    group: &Group,
    primary: &MemberSpec,
    standby: &MemberSpec,
    view: &View,
    at: Moment,
) -> Option<LinkSample> {
    let name = &group.spec.name;
    let fresh = |member: &MemberSpec| {
        let recent = view.freshest(name, &member.name).filter(|(seen, _)| at.since(*seen) <= FRESH);
        recent.or_else(|| view.answer(name, &member.name, at))
    };
    let ((_, source), (answered, copy)) = (fresh(primary)?, fresh(standby)?);
    if !copy.role.follows(&primary.address) || !matches!(copy.role, MemberRole::Replica { link_up: true, .. })
    {
        return None;
    }
    let bytes_per_second =
        view.of(name, &primary.name).filter_map(|(_, _, seen)| seen.rate_peak_bytes).max().unwrap_or(0);
    let offset_bytes = view.offset_beside(name, answered, source.offset_bytes);
    let behind = offset_bytes.saturating_sub(copy.offset_bytes) as f64 / bytes_per_second.max(1 << 10) as f64;
    let answers_in = view
        .of(name, &standby.name)
        .filter(|(_, site, _)| **site == standby.site)
        .filter_map(|(_, _, seen)| Some(seen.status()?.rtt_us))
        .min();
    let processing = Duration::from_micros(answers_in.unwrap_or(0))
        + Duration::from_secs_f64(behind).saturating_sub(SAMPLES_APART);
    Some(LinkSample { processing, bytes_per_second, lag: None })
}

fn kafka(group: &Group, standby: &MemberSpec, view: &View, at: Moment) -> Option<LinkSample> {
    let (_, report) = detect::kafka::mirror(group, &standby.name, view)?;
    report.sampled_at.filter(|sampled| at.since(*sampled) <= 3 * FRESH)?;
    let (processing, lag) =
        (Duration::from_millis(report.lag.ms), Some((report.lag.bytes, report.lag.records)));
    Some(LinkSample { processing, bytes_per_second: report.bytes_per_second, lag })
}

fn late(forecast: &Forecast, primary: &MemberSpec, rto_ms: u64) -> Option<Finding> {
    let time = |ms| humantime::format_duration(Duration::from_millis(ms)).to_string();
    forecast.ms.is_none_or(|ms| ms > rto_ms).then(|| {
        let fault = match forecast.fault {
            forecast::PROCESS_KILLED => format!("{} crashed now and stayed down", primary.name),
            forecast::PROCESS_FROZEN => format!("{} froze now", primary.name),
            forecast::SITE_LOST => format!("the site {} were lost now", primary.site),
            _ => "the site of a standby were lost now".to_owned(),
        };
        let length = forecast
            .ms
            .map_or_else(|| "until an operator acts".to_owned(), |ms| format!("for about {}", time(ms)));
        let detail = format!("If {fault}, writes would stop {length}. The rto is {}", time(rto_ms));
        Finding::new(FindingKind::WouldMiss, detail).remedies(forecast.remedies.clone())
    })
}

fn need_operator<'a>(forecasts: impl IntoIterator<Item = &'a mut Forecast>, remedies: &[Remedy]) {
    for forecast in forecasts {
        (forecast.ms, forecast.remedies) = (None, remedies.to_vec());
    }
}

/// Why more is at risk now than the objective allows.
pub(super) fn above_rpo(facts: &Facts<'_>, group: &Group, at_risk: Option<AtRisk>) -> Option<Finding> {
    let rpo = group.spec.policy.rpo?;
    let second_site = || {
        let work = Remedy::any_of(&absent::second_site(group, facts.view, facts.now).1).unwrap_or_default();
        Remedy::repair(format!("{work}, so that a standby follows"))
    };
    let Some(AtRisk { bytes, records, ms }) = at_risk else {
        return Some(misses_rpo(rpo, "no standby at another site follows", second_site()));
    };
    let amount = records.map_or(Rpo::Bytes(bytes), Rpo::Records);
    let is_degraded = group.primary.as_ref().is_some_and(|primary| primary.degraded);
    let remedy = match records {
        Some(_) => Remedy::edit_groups("raise mirror_rate, or the bandwidth between the sites"),
        None if is_degraded => second_site(),
        None => Remedy::edit_groups(BY_GATES),
    };
    let is_within = rpo.allows(Some(bytes), records, Some(ms)) == Some(true);
    (!is_within)
        .then(|| misses_rpo(rpo, &format!("an estimated {amount} of the last {ms} ms are at risk"), remedy))
}

const BY_GATES: &str = "set durability = \"site\", and write through gates";

/// An idle group has nothing at risk, but its next write would be.
fn never_lossless(group: &Group) -> Option<Finding> {
    let rpo = group.spec.policy.rpo.filter(|rpo| rpo.is_zero())?;
    let change = match group.spec.kind {
        GroupKind::Redis(_) | GroupKind::Kafka(_) if group.spec.durability() != Durability::Site => BY_GATES,
        GroupKind::Kafka(_) if !group.spec.holds_every_write() => "remove site_topics",
        GroupKind::Redis(_) | GroupKind::Endpoint | GroupKind::Kafka(_) => return None,
    };
    Some(misses_rpo(rpo, "a write is acknowledged before another site has it", Remedy::edit_groups(change)))
}

/// A primary whose site is cut off acknowledges writes for seconds, whatever its standbys lack now.
fn cut_misses_rpo(group: &Group, times: &SafetyTimes) -> Option<Finding> {
    let rpo = group
        .spec
        .policy
        .rpo
        .filter(|_| group.spec.is_redis() && group.spec.durability() != Durability::Site)?;
    let why = "a primary whose site is cut off goes on acknowledging writes for some seconds";
    (!times.keeps_without_second_site(rpo)).then(|| misses_rpo(rpo, why, Remedy::edit_groups(BY_GATES)))
}

fn misses_rpo(rpo: Rpo, why: &str, remedy: Remedy) -> Finding {
    Finding::new(FindingKind::WouldMiss, format!("A failover could lose more than the rpo of {rpo}: {why}"))
        .remedy(remedy)
}
