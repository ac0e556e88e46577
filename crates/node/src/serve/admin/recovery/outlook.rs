//! What a fault would cost a group now, beside its objectives.

use super::super::super::Shared;
use super::{draft, schedule};
use crate::config::Timings;
use crate::forecast;
use crate::trend::Trend;
use primacy_core::view::{MemberRole, View};
use primacy_core::{
    Durability, FailoverMode, Group, GroupKind, GroupName, MemberName, MemberSpec, Moment, Rpo, SiteName,
    State, check, detect, plan,
};
use primacy_runtime::wall;
use primacy_wire::v1;
use std::collections::BTreeMap;
use std::time::Duration;

/// An older observation says nothing about a link.
const FRESH: Duration = Duration::from_secs(3);
/// The offsets of two servers are read up to so far apart. A smaller backlog cannot be seen.
const SAMPLES_APART: Duration = Duration::from_millis(300);

/// What is the same for all groups.
pub(crate) struct Surroundings {
    timings: Timings,
    site: SiteName,
    delays: Vec<v1::SiteDelay>,
    trends: BTreeMap<(GroupName, MemberName), Trend>,
    drilled: BTreeMap<String, v1::Drilled>,
}

impl Shared {
    pub(crate) fn surroundings(&self) -> Surroundings {
        let drilled = self.consensus.read(draft::progress).unwrap_or_default().drilled;
        Surroundings {
            timings: self.config.cluster.timings,
            site: self.config.node.site.clone(),
            delays: self.facts().into_values().flat_map(|facts| facts.delays).collect(),
            trends: self.recovery.links.lock().clone(),
            drilled: drilled.into_iter().map(|drilled| (drilled.group.clone(), drilled)).collect(),
        }
    }
}

impl Surroundings {
    /// The longest round trip between two sites.
    pub(super) fn rtt(&self) -> Duration {
        self.delays
            .iter()
            .map(|delay| Duration::from_micros(delay.round_trip_us))
            .max()
            .unwrap_or(self.timings.rtt)
    }

    /// None without a primary.
    pub(crate) fn outlook(
        &self,
        state: &State,
        group: &Group,
        view: &View,
        at: Moment,
    ) -> Option<v1::Outlook> {
        let (spec, serving) = (&group.spec, group.primary.as_ref()?);
        let primary = spec.member(&serving.member)?;
        let standbys = spec.members.iter().filter(|member| member.name != primary.name);
        let links: Vec<v1::LinkDelay> =
            standbys.map(|standby| self.link(group, (primary, standby), view, at)).collect();
        let remote =
            links.iter().filter(|link| link.site != primary.site.as_str()).filter_map(|link| link.at_risk);
        let is_held = spec.durability() == Durability::Site && !serving.degraded;
        let at_risk = remote
            .min_by_key(|risk| (risk.records, risk.bytes, risk.ms))
            .map(|risk| if is_held { v1::AtRisk::default() } else { risk });
        let loses_leader = primary.site == self.site;
        let mut forecasts = forecast::faults(spec, &self.timings, self.rtt(), loses_leader);
        let would_block = check::lost_host(group, view, forecast::election(&self.timings, loses_leader), at);
        if let Some((lost_site, would_block)) = forecasts.last_mut().zip(would_block.as_ref()) {
            lost_site.ms = None;
            lost_site.remedy.clone_from(&would_block.remedy);
        }
        let pause =
            plan::failover_pause(group, view, at).filter(|_| spec.failover == FailoverMode::Automatic);
        let late = forecasts.iter().filter_map(|forecast| late(forecast, spec.policy.rto_ms?));
        let lossy = above_rpo(group, at_risk).or_else(|| never_lossless(group));
        let drilled = self.drilled.get(spec.name.as_str());
        let due = drilled.and_then(|drilled| schedule::Due::of(state, &spec.name, drilled));
        Some(v1::Outlook {
            problems: late.chain(lossy).collect(),
            forecasts,
            would_block: would_block.map(|would_block| would_block.to_string()),
            failover_pause_ms: pause.map(|pause| pause.until.since(at).as_millis() as u64),
            at_risk,
            links,
            drill_passed_us: drilled.and_then(|drilled| drilled.passed_at_us),
            drill_planned_us: due.as_ref().map(|due| due.next(wall()).0),
            drill_overdue: due.is_some_and(|due| due.is_overdue(wall())),
        })
    }

    fn link(
        &self,
        group: &Group,
        (primary, standby): (&MemberSpec, &MemberSpec),
        view: &View,
        at: Moment,
    ) -> v1::LinkDelay {
        let is_between =
            |delay: &&v1::SiteDelay| delay.from == primary.site.as_str() && delay.to == standby.site.as_str();
        let unmeasured = if primary.site == standby.site { Duration::ZERO } else { self.rtt() };
        let round_trip = self
            .delays
            .iter()
            .find(is_between)
            .map_or(unmeasured, |delay| Duration::from_micros(delay.round_trip_us));
        let measured = match group.spec.kind {
            GroupKind::Redis(_) => redis(group, (primary, standby), view, at),
            GroupKind::Kafka(_) => kafka(group, standby, view, at),
            GroupKind::Endpoint => {
                detect::why_not(group, &standby.name, view, at).is_none().then(Measured::default)
            }
        };
        let at_risk = measured.map(|Measured { processing, bytes_per_second, lag, .. }| {
            let delay = round_trip + processing;
            let bytes = (bytes_per_second as f64 * delay.as_secs_f64()).ceil() as u64;
            let ms = if bytes_per_second > 0 || lag.is_some_and(|(_, records)| records > 0) {
                delay.as_millis().max(1) as u64
            } else {
                0
            };
            v1::AtRisk {
                bytes: lag.map_or(bytes, |(lag, _)| lag),
                records: lag.map(|(_, records)| records),
                ms,
            }
        });
        let trend = self.trends.get(&(group.spec.name.clone(), standby.name.clone()));
        v1::LinkDelay {
            member: standby.name.to_string(),
            site: standby.site.to_string(),
            round_trip_us: round_trip.as_micros() as u64,
            processing_us: measured.map(|measured| measured.processing.as_micros() as u64),
            trend: trend.copied().unwrap_or_default().word().to_owned(),
            at_risk,
            bytes_per_second: measured.map_or(0, |measured| measured.bytes_per_second),
        }
    }
}

#[derive(Clone, Copy, Default)]
struct Measured {
    processing: Duration,
    bytes_per_second: u64,
    /// The bytes and the records that a mirror has counted.
    lag: Option<(u64, u64)>,
}

/// The processing is the time in which the standby answers, and that of the stream which it is behind.
fn redis(
    group: &Group,
    (primary, standby): (&MemberSpec, &MemberSpec),
    view: &View,
    at: Moment,
) -> Option<Measured> {
    let name = &group.spec.name;
    let fresh =
        |member: &MemberSpec| view.freshest(name, &member.name).filter(|(seen, _)| at.since(*seen) <= FRESH);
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
    Some(Measured { processing, bytes_per_second, lag: None })
}

fn kafka(group: &Group, standby: &MemberSpec, view: &View, at: Moment) -> Option<Measured> {
    let (_, report) = detect::kafka::mirror(group, &standby.name, view)?;
    report.sampled_at.filter(|sampled| at.since(*sampled) <= 3 * FRESH)?;
    let (processing, lag) =
        (Duration::from_millis(report.lag.ms), Some((report.lag.bytes, report.lag.records)));
    Some(Measured { processing, bytes_per_second: report.bytes_per_second, lag })
}

fn late(forecast: &v1::Forecast, rto_ms: u64) -> Option<String> {
    let time = |ms| humantime::format_duration(Duration::from_millis(ms)).to_string();
    let takes = forecast
        .ms
        .map_or_else(|| "waits for an operator".to_owned(), |ms| format!("takes about {}", time(ms)));
    let problem =
        format!("rto {} would be missed: {} {takes}; {}", time(rto_ms), forecast.fault, forecast.remedy);
    forecast.ms.is_none_or(|ms| ms > rto_ms).then_some(problem)
}

/// Why more is at risk now than the objective allows.
pub(super) fn above_rpo(group: &Group, at_risk: Option<v1::AtRisk>) -> Option<String> {
    let rpo = group.spec.policy.rpo?;
    let Some(v1::AtRisk { bytes, records, ms }) = at_risk else {
        return Some(format!(
            "rpo {rpo} would be missed: no standby at another site follows; bring one back"
        ));
    };
    let amount = records.map_or(Rpo::Bytes(bytes), Rpo::Records);
    let remedy =
        if records.is_some() { "raise mirror_rate, or the bandwidth between the sites" } else { BY_GATES };
    let is_within = rpo.allows(Some(bytes), records, Some(ms)) == Some(true);
    (!is_within)
        .then(|| format!("rpo {rpo} would be missed: {amount} of the last {ms} ms are at risk; {remedy}"))
}

const BY_GATES: &str = "set durability = \"site\", and write through gates";

/// An idle group has nothing at risk, but its next write would be.
fn never_lossless(group: &Group) -> Option<String> {
    let rpo = group.spec.policy.rpo.filter(|rpo| rpo.is_zero())?;
    let remedy = match group.spec.kind {
        GroupKind::Redis(_) if group.spec.durability() != Durability::Site => BY_GATES,
        GroupKind::Kafka(_) => "no setting makes a mirror wait, so choose an rpo such as \"5s\"",
        GroupKind::Redis(_) | GroupKind::Endpoint => return None,
    };
    Some(format!("rpo {rpo} would be missed: a write is acknowledged before another site has it; {remedy}"))
}
