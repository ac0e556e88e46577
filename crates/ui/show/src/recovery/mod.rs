//! `primacy report`: what the record proves.

mod axis;
mod charts;
mod findings;
mod html;
mod sections;
mod series;
mod table;
mod text;
mod verdict;
mod words;

pub use axis::TimeAxis;
pub use charts::{charted, line_chart, marks_legend};
pub use html::{STYLE, html};
pub use series::{Quantity, SeriesReport};
pub use text::text;
pub use verdict::{LastDrill, Standing, Verdict, caveat, headline, json, verdicts};
pub use words::{date, percent};

use super::outlook::{OutlookReport, affected_clients};
use super::restore::RestoreReport;
use super::run::RunReport;
use super::transition::{LostReport, TransitionReport};
use super::{Stamp, ms};
use crate::assessment::{AssessmentReport, FindingReport};
use crate::backup::BackupStatusReport;
use crate::vocabulary::{AffectedClients, SpanKind};
use primacy_core::{GroupName, GroupSpec, Period, PeriodKind, Policy, Restore, Rpo, Transition, WallTime};
use primacy_rules::report::record::{self, Availability, ClientLoss, Incident, Outage, Tier, Vault};
use primacy_wire::WireError;
use primacy_wire::v1;
use serde::Serialize;
use std::collections::BTreeMap;

const GIB: f64 = (1_u64 << 30) as f64;
const MONTH_SECONDS: u64 = 30 * 86_400;

#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct RecoveryReport {
    /// The name of the cluster.
    pub cluster: String,
    /// The begin of the period. It is later than was asked for if the record begins later.
    pub since: Stamp,
    /// The end of the period.
    pub until: Stamp,
    /// The report of each group, including removed groups.
    pub groups: Vec<GroupRecoveryReport>,
    /// Drills, evacuations and returns.
    pub runs: Vec<RunReport>,
    /// The times in which no leader is known to have watched.
    pub unwatched: Vec<SpanReport>,
    /// The present round trips between the sites.
    pub delays: Vec<DelayReport>,
    /// The lag, the round trip and the write rate of each group that was measured.
    pub series: Vec<SeriesReport>,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct GroupRecoveryReport {
    /// The group.
    pub group: String,
    /// The group's present recovery time objective.
    pub rto_ms: Option<u64>,
    /// The group's present recovery point objective.
    pub rpo: Option<String>,
    /// Whether every outage and every change kept the `rto` of its time. `null` without an objective, or if that is not proven.
    pub rto_met: Option<bool>,
    /// Whether every change kept the `rpo` of its time. `null` without an objective, or if that is not proven.
    pub rpo_met: Option<bool>,
    /// How much of the time the group served.
    pub availability: AvailabilityReport,
    /// The group's changes of primary, the oldest first.
    pub incidents: Vec<IncidentReport>,
    /// The group's restores in place, the oldest first.
    pub restores: Vec<RestoreReport>,
    /// The group's unplanned times without writes, with or without a failover, the oldest first.
    pub outages: Vec<OutageReport>,
    /// The periods in the group's outages, and the times above `rpo` or with an overdue drill.
    pub spans: Vec<SpanReport>,
    /// What a fault would cost now. `null` for a removed group.
    pub outlook: Option<OutlookReport>,
    /// What the group is technically capable of, by each standard.
    pub tiers: Vec<TierReport>,
    /// The status of the group's backup. `null` without a backup.
    pub backup: Option<BackupStatusReport>,
    /// The traffic between sites in 30 days, at the present rate.
    pub traffic_bytes: u64,
    /// The memory of the group's Redis standbys.
    pub standby_memory_bytes: Option<u64>,
    /// What the traffic and the standby memory cost in 30 days, as far as prices were given.
    pub cost: Option<f64>,
    /// The times in which the group existed, for its timeline.
    #[serde(skip)]
    managed: Vec<SpanReport>,
    /// The present findings about the group and about the cluster.
    #[serde(skip)]
    findings: Vec<FindingReport>,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct AvailabilityReport {
    /// The time in which the group is known to have served.
    pub up_ms: f64,
    /// The time of unplanned outages.
    pub down_ms: f64,
    /// The time without writes in planned changes.
    pub planned_ms: f64,
    /// The time in which no leader watched. It is in no ratio.
    pub unknown_ms: f64,
    /// The number of unplanned outages.
    pub failures: usize,
    /// `up_ms` / `failures`. `null` without a failure.
    pub mtbf_ms: Option<f64>,
    /// `down_ms` / `failures`. `null` without a failure.
    pub mttr_ms: Option<f64>,
    /// MTBF / (MTBF + MTTR). `null` if no time is known.
    pub ratio: Option<f64>,
    /// The share of the time that the group was up, with planned time counted as down.
    pub ratio_with_planned: Option<f64>,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct TierReport {
    /// `SHARE 78` or `GB/T 20988-2007`.
    pub standard: &'static str,
    /// The tier or level. 0: none.
    pub tier: u32,
    /// Why not the next higher one. `null` for the highest.
    pub why_not_higher: Option<&'static str>,
    /// What the tier needs besides, and Primacy does not see. `null` if that is nothing.
    pub provided: Option<&'static str>,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct IncidentReport {
    /// The transition, with its evidence.
    pub transition: TransitionReport,
    /// From the fault, or from the begin of a planned outage, until writes were accepted.
    pub recovery_ms: f64,
    /// The objective of that time.
    pub rto_ms: Option<u64>,
    /// Whether the change, and the whole outage around it, kept the objective. `null` without one.
    pub rto_met: Option<bool>,
    /// The objective of that time.
    pub rpo: Option<String>,
    /// Whether clients of gates lost no more than the RPO, as in `gates`.
    pub rpo_met: Option<bool>,
    /// What is proven for clients of gates. The same as `direct` if the group has no gates that hold replies.
    pub gates: ClientLossReport,
    /// What is proven for clients that connect directly.
    pub direct: ClientLossReport,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct ClientLossReport {
    /// The amount.
    pub lost: LostReport,
    /// The lost writes were accepted within this time. `null`: unknown.
    pub lost_ms: Option<u64>,
    /// `null` without an objective, or if nothing proves either verdict.
    pub rpo_met: Option<bool>,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct OutageReport {
    /// When the outage began.
    pub from: Stamp,
    /// When the outage ended. `null` while it lasts.
    pub to: Option<Stamp>,
    /// The length of the outage so far.
    pub ms: f64,
    /// `all`, or `gates` if clients that connect directly could write.
    pub clients: AffectedClients,
    /// What was found, the oldest first.
    pub reasons: Vec<String>,
    /// The epochs of the failovers in the outage.
    pub epochs: Vec<u64>,
    /// The objective of that time.
    pub rto_ms: Option<u64>,
    /// `null` without an objective, or while it lasts and is still within it.
    pub rto_met: Option<bool>,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct SpanReport {
    /// `outage`, `above_rpo`, `drill_overdue` or `unwatched`.
    pub kind: SpanKind,
    /// When the period began.
    pub from: Stamp,
    /// When the period ended. `null` while it lasts.
    pub to: Option<Stamp>,
    /// What was found when the period began.
    pub detail: String,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct DelayReport {
    /// The site that measures.
    pub from: String,
    /// The site to which the round trip is measured.
    pub to: String,
    /// The mean of the last seconds.
    pub round_trip_ms: f64,
    /// `rising`, `steady` or `falling`.
    pub trend: String,
}

/// The prices for one GiB of traffic and of memory.
#[derive(Clone, Copy, Default)]
pub struct Prices {
    pub traffic: Option<f64>,
    pub memory: Option<f64>,
}

/// What is known of one group.
#[derive(Default)]
struct GroupRecords {
    transitions: Vec<(Transition, Policy)>,
    periods: Vec<Period>,
    restores: Vec<RestoreReport>,
    present: Option<(GroupSpec, Option<v1::Outlook>, String)>,
    memory: Option<u64>,
    backup: Option<BackupStatusReport>,
    findings: Vec<FindingReport>,
    /// When the last transition that may have lost writes began, if the journal does not have it yet.
    unrecorded_at: Option<WallTime>,
}

impl RecoveryReport {
    pub fn new(
        all: v1::RecordsResponse,
        status: v1::StatusResponse,
        since: WallTime,
        only: &[GroupName],
        prices: Prices,
    ) -> Result<Self, WireError> {
        let (mut groups, mut runs) = (BTreeMap::<String, GroupRecords>::new(), Vec::new());
        let is_wanted = |group: &str| only.is_empty() || only.iter().any(|name| name.as_str() == group);
        for v1::RecoveryRecord { transition, period, run, restore, objectives, .. } in all.records {
            if let Some(transition) = transition {
                let recorded = &mut groups.entry(transition.group.clone()).or_default().transitions;
                recorded.push((transition.try_into()?, objectives.unwrap_or_default().try_into()?));
            }
            if let Some(period) = period {
                groups.entry(period.group.clone()).or_default().periods.push(period.try_into()?);
            }
            if let Some(restore) = restore {
                let restore = RestoreReport::from(&Restore::try_from(restore)?);
                groups.entry(restore.group.clone()).or_default().restores.push(restore);
            }
            runs.extend(
                run.filter(|run| only.is_empty() || run.steps.iter().any(|step| is_wanted(&step.group)))
                    .map(RunReport::from),
            );
        }
        for group in status.groups {
            let backup = BackupStatusReport::of(&group);
            let mut findings = AssessmentReport::of(&group).findings;
            findings.extend(
                status.cluster.iter().flat_map(|cluster| &cluster.findings).cloned().map(FindingReport::from),
            );
            let spec = GroupSpec::try_from(group.spec.ok_or_else(|| WireError::missing("spec"))?)?;
            let summary = group.summary.unwrap_or_default();
            let latest = [group.transition, summary.last_transition];
            let site = summary.primary.and_then(|primary| primary.site).unwrap_or_default();
            let recorded = groups.entry(spec.name.to_string()).or_default();
            let is_unrecorded = |t: &&v1::Transition| {
                t.lost.is_none_or(|lost| lost.amount != Some(v1::loss::Amount::ExactBytes(0)))
                    && recorded.transitions.iter().all(|(known, _)| known.epoch.0 != t.epoch)
            };
            let unrecorded = latest.iter().flatten().find(is_unrecorded);
            recorded.unrecorded_at = unrecorded.map(|t| WallTime(t.started_at_us));
            recorded.findings = findings;
            recorded.backup = backup;
            recorded.present = Some((spec, group.outlook, site));
        }
        for memory in all.memory {
            groups.entry(memory.group).or_default().memory = Some(memory.bytes);
        }
        let (unwatched, cluster) =
            (groups.remove("").unwrap_or_default().periods, status.cluster.unwrap_or_default());
        groups.retain(|name, _| is_wanted(name));
        let begins = groups.values().filter_map(GroupRecords::begin).min().map_or(all.now_us, |at| at.0);
        let window =
            WallTime(since.0.max(all.dropped_until_us).max(begins).min(all.now_us))..WallTime(all.now_us);
        let delays = cluster.nodes.into_iter().filter_map(|node| node.facts).flat_map(|facts| facts.delays);
        Ok(RecoveryReport {
            cluster: cluster.cluster,
            series: vec![],
            since: Stamp(window.start.0),
            until: Stamp(window.end.0),
            groups: groups
                .into_iter()
                .map(|(name, recorded)| recorded.report(name, &window, &unwatched, prices))
                .collect(),
            runs,
            unwatched: unwatched
                .iter()
                .filter(|period| period.to.is_none_or(|to| to > window.start))
                .map(span)
                .collect(),
            delays: delays
                .map(|d| DelayReport {
                    from: d.from,
                    to: d.to,
                    round_trip_ms: ms(d.round_trip_us),
                    trend: d.trend,
                })
                .collect(),
        })
    }
}

fn span(period: &Period) -> SpanReport {
    SpanReport {
        kind: period.kind.word().into(),
        from: Stamp(period.from.0),
        to: period.to.map(|to| Stamp(to.0)),
        detail: period.detail.clone(),
    }
}

impl From<Availability> for AvailabilityReport {
    fn from(a: Availability) -> Self {
        AvailabilityReport {
            up_ms: ms(a.up_us),
            down_ms: ms(a.down_us),
            planned_ms: ms(a.planned_us),
            unknown_ms: ms(a.unknown_us),
            failures: a.failures,
            mtbf_ms: a.mtbf_us().map(|us| us / 1e3),
            mttr_ms: a.mttr_us().map(|us| us / 1e3),
            ratio: a.ratio(),
            ratio_with_planned: a.ratio_with_planned(),
        }
    }
}

impl From<&Outage> for OutageReport {
    fn from(outage: &Outage) -> Self {
        OutageReport {
            from: Stamp(outage.span.start.0),
            to: (!outage.lasts).then_some(Stamp(outage.span.end.0)),
            ms: ms(outage.lasted().as_micros() as u64),
            clients: affected_clients(outage.gates_only),
            reasons: outage.reasons.clone(),
            epochs: outage.epochs.iter().map(|epoch| epoch.0).collect(),
            rto_ms: outage.rto_ms,
            rto_met: outage.rto_met(),
        }
    }
}

/// False if any verdict is. Otherwise true if none is open, and there is one or `has_objective`.
fn all_met(verdicts: impl Iterator<Item = Option<bool>>, has_objective: bool) -> Option<bool> {
    let verdicts: Vec<_> = verdicts.collect();
    if verdicts.contains(&Some(false)) {
        return Some(false);
    }
    (!verdicts.contains(&None) && (has_objective || !verdicts.is_empty())).then_some(true)
}

impl GroupRecords {
    /// When the group's record begins. The history of a group can be older than the journal.
    fn begin(&self) -> Option<WallTime> {
        let managed = self.periods.iter().filter(|period| period.kind == PeriodKind::Managed);
        managed.map(|period| period.from).chain(self.transitions.iter().map(|(t, _)| t.started_at)).min()
    }

    fn note_earlier_primaries(&mut self) {
        if self.present.as_ref().is_some_and(|(spec, ..)| !spec.has_data()) {
            return;
        }
        for period in self.periods.iter().filter(|period| period.kind == PeriodKind::Managed) {
            let within = self.transitions.iter_mut().map(|(t, _)| t);
            within
                .filter(|t| period.from < t.started_at && period.to.is_none_or(|to| t.started_at < to))
                .for_each(Transition::note_earlier_primary);
        }
    }

    /// Whether writes may be lost that no recorded transition accounts for.
    fn has_open_loss(&self, window: &std::ops::Range<WallTime>, outages: &[Outage]) -> bool {
        let is_canary_loss =
            |period: &Period| period.kind == PeriodKind::Canary && period.to == Some(period.from);
        let allows_none =
            self.present.as_ref().is_some_and(|(spec, ..)| spec.policy.rpo.is_some_and(Rpo::is_zero));
        self.unrecorded_at.is_some_and(|at| window.contains(&at))
            || outages.iter().any(|outage| outage.lasts)
            || (allows_none && self.periods.iter().any(is_canary_loss))
    }

    fn report(
        mut self,
        group: String,
        window: &std::ops::Range<WallTime>,
        unwatched: &[Period],
        prices: Prices,
    ) -> GroupRecoveryReport {
        self.note_earlier_primaries();
        let transitions: Vec<_> = self.transitions.iter().map(|(t, ..)| t).collect();
        let periods: Vec<_> = self.periods.iter().chain(unwatched).collect();
        let availability = Availability::of(window, &transitions, &periods);
        let judged: Vec<_> = self.transitions.iter().map(|(t, objectives)| (t, objectives.rto_ms)).collect();
        let outages = Outage::all(window, &judged, &periods);
        let has_open_loss = self.has_open_loss(window, &outages);
        let incidents = self.transitions.iter();
        let incidents: Vec<_> =
            incidents.filter_map(|(t, objectives)| incident(t, objectives, &outages, window.start)).collect();
        let (spec, outlook, site) = self
            .present
            .map_or_default(|(spec, outlook, site)| (Some(spec), outlook.map(OutlookReport::from), site));
        let remote = outlook.iter().flat_map(|outlook| &outlook.links).filter(|link| link.site != site);
        let traffic_bytes = remote
            .map(|link| link.bytes_per_second.saturating_mul(MONTH_SECONDS))
            .fold(0, u64::saturating_add);
        let costs =
            [prices.traffic.zip(Some(traffic_bytes)), prices.memory.zip(self.memory)].into_iter().flatten();
        let Policy { rto_ms, rpo, .. } = spec.as_ref().map_or_default(|spec| spec.policy.clone());
        let in_time = outages.iter().map(Outage::rto_met).chain(incidents.iter().map(|one| one.rto_met));
        let in_time = in_time.chain(self.restores.iter().map(|one| one.rto_met));
        let with_rpo = incidents.iter().filter(|one| one.rpo.is_some()).map(|one| one.rpo_met);
        let restored = self.restores.iter().filter(|one| one.counts_for_rpo()).map(|one| one.rpo_met);
        GroupRecoveryReport {
            group,
            rto_ms,
            rpo: rpo.map(|rpo| rpo.to_string()),
            rto_met: all_met(in_time.flatten().map(Some), rto_ms.is_some()).filter(|met| {
                !met || availability.could_show_miss(rto_ms.or(incidents.last().and_then(|one| one.rto_ms)))
            }),
            rpo_met: all_met(with_rpo.chain(restored), rpo.is_some())
                .filter(|met| !met || (availability.could_show_miss(None) && !has_open_loss)),
            availability: availability.into(),
            incidents,
            restores: self.restores,
            outages: outages.iter().map(Into::into).collect(),
            spans: self
                .periods
                .iter()
                .filter(|period| period.kind != PeriodKind::Managed)
                .map(span)
                .collect(),
            tiers: spec
                .iter()
                .zip(&outlook)
                .flat_map(|(spec, outlook)| {
                    record::tiers(
                        spec,
                        outlook.at_risk.map(|risk| risk.ms),
                        self.backup.as_ref().map_or(Vault::None, |it| {
                            if it.proven { Vault::Proven } else { Vault::Unproven }
                        }),
                    )
                })
                .map(|Tier { standard, tier, why_not_higher, provided }| TierReport {
                    standard,
                    tier,
                    why_not_higher,
                    provided,
                })
                .collect(),
            outlook,
            managed: self.periods.iter().filter(|p| p.kind == PeriodKind::Managed).map(span).collect(),
            findings: self.findings,
            backup: self.backup,
            traffic_bytes,
            standby_memory_bytes: self.memory,
            cost: costs.map(|(price, bytes)| price * bytes as f64 / GIB).reduce(|a, b| a + b),
        }
    }
}

fn incident(
    t: &Transition,
    objectives: &Policy,
    outages: &[Outage],
    since: WallTime,
) -> Option<IncidentReport> {
    let Incident { recovery_us, rto_met, gates, direct } = Incident::of(t, objectives, outages, since)?;
    let transition = TransitionReport::from(t);
    let omits_transactions = transition.lost.omits_transactions;
    let loss = |ClientLoss { lost, lost_ms, rpo_met }| ClientLossReport {
        lost: LostReport { omits_transactions, ..lost.into() },
        lost_ms,
        rpo_met,
    };
    Some(IncidentReport {
        transition,
        recovery_ms: ms(recovery_us),
        rto_ms: objectives.rto_ms,
        rto_met,
        rpo: objectives.rpo.map(|rpo| rpo.to_string()),
        rpo_met: gates.rpo_met,
        gates: loss(gates),
        direct: loss(direct),
    })
}

#[cfg(test)]
mod layout_tests;
#[cfg(test)]
mod tests;
