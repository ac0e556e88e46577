//! Writes transitions and periods into the journal, once a second, and starts the drills that are due.

use super::super::super::Shared;
use super::draft::{self, Draft, key_of_epoch, key_of_number};
use super::outlook::above_rpo;
use super::{RECORD_EVERY, plans, runs, schedule};
use crate::telemetry::Gauges;
use primacy_core::detect::{self, Health};
use primacy_core::view::View;
use primacy_core::{
    BlockReason, Cause, Group, GroupName, Hindrance, Moment, Revision, State, Transition, TransitionOutcome,
    WallTime,
};
use primacy_runtime::now;
use primacy_wire::v1::{self, PeriodKind};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// After the loss of all nodes, up to so much watched time counts as unwatched.
const MARK_EVERY: Duration = Duration::from_secs(30);
/// A risk begins and ends a period only when it lasts.
const LASTS: Duration = Duration::from_secs(5);

/// What the leader remembers between its rounds.
#[derive(Default)]
pub(super) struct Recorder {
    last_round: Moment,
    /// The revision of each group up to which its transitions are in the journal.
    copied: BTreeMap<GroupName, Revision>,
    /// The delay of each group while it was last well.
    at_risk_ms: BTreeMap<GroupName, u64>,
    /// Since when the risk of a group differs from what is recorded.
    differs_since: BTreeMap<GroupName, Moment>,
    gauges: Gauges,
}

/// The periods that hold now, each with its begin and its detail.
type Holding = BTreeMap<(String, PeriodKind), (WallTime, String)>;

impl Recorder {
    /// Its last round was not committed, or another node leads.
    pub(super) fn forget(&mut self) {
        self.gauges.end();
        *self = Recorder { gauges: std::mem::take(&mut self.gauges), ..Recorder::default() };
    }

    pub(super) fn record(&mut self, shared: &Shared, draft: &mut Draft<'_>) {
        let at = now();
        if at.since(self.last_round) < RECORD_EVERY / 2 {
            return;
        }
        self.last_round = at;
        mark(shared, draft, at);
        let (surroundings, open) = (shared.surroundings(), draft.progress.open.clone());
        let open: BTreeSet<_> = open.iter().map(|period| (period.group.as_str(), period.kind())).collect();
        let (mut holding, mut links) = (Holding::new(), BTreeMap::new());
        let mut due = Vec::new();
        let led = shared.cluster_view.read(|view| {
            shared.consensus.read(|state| {
                for (name, group) in &state.groups {
                    self.copy(state, group, draft);
                    let Some(outlook) = surroundings.outlook(state, group, view, at) else { continue };
                    let is_open = |kind| open.contains(&(name.as_str(), kind));
                    let periods = [
                        (PeriodKind::Managed, Some((draft.at, String::new()))),
                        (
                            PeriodKind::Outage,
                            outage(group, view, (at, draft.at), is_open(PeriodKind::Outage)),
                        ),
                        (
                            PeriodKind::AboveRpo,
                            self.risk(group, &outlook, (at, draft.at), is_open(PeriodKind::AboveRpo)),
                        ),
                        (
                            PeriodKind::DrillOverdue,
                            outlook.drill_overdue.then(|| (draft.at, "a drill is overdue".to_owned())),
                        ),
                    ];
                    holding.extend(
                        periods
                            .into_iter()
                            .filter_map(|(kind, period)| Some(((name.to_string(), kind), period?))),
                    );
                    self.measure(name, &outlook, &mut links);
                    announce(state, name, &outlook, draft);
                    due.extend(
                        outlook
                            .drill_planned_us
                            .filter(|planned| *planned <= primacy_runtime::wall().0)
                            .map(|_| name.clone()),
                    );
                }
                let exists =
                    |group: &str| GroupName::new(group).is_ok_and(|group| state.groups.contains_key(&group));
                draft.progress.drilled.retain(|drilled| exists(&drilled.group));
                draft.progress.evacuated.retain(|evacuated| exists(&evacuated.group));
            });
        });
        if led.is_none() {
            return;
        }
        self.gauges.end();
        let mut trends = shared.recovery.links.lock();
        trends.retain(|link, _| links.contains_key(link));
        for (link, us) in links {
            trends.entry(link).or_default().add(us);
        }
        drop(trends);
        periods(holding, draft);
        start_drill(shared, &due, draft);
    }

    /// A transition is written again when its loss has been counted.
    fn copy(&mut self, state: &State, group: &Group, draft: &mut Draft<'_>) {
        if self.copied.insert(group.spec.name.clone(), group.revision) == Some(group.revision) {
            return;
        }
        for t in group.history.iter().filter(|t| t.started_at > state.overseen.journal.dropped_until) {
            let (key, transition) = (key_of_epoch(t.epoch.0), Some(t.into()));
            let record = draft::record(state, key).unwrap_or_else(|| {
                alert(t, draft);
                let objectives = v1::Policy {
                    rto_ms: group.spec.policy.rto_ms,
                    rpo: group.spec.policy.rpo.map(|rpo| rpo.to_string()),
                    ..Default::default()
                };
                let at_risk_ms = self.at_risk_ms.get(&group.spec.name).copied();
                v1::RecoveryRecord { objectives: Some(objectives), at_risk_ms, ..Default::default() }
            });
            if record.transition != transition {
                draft.put(
                    key,
                    t.opened_at.unwrap_or(t.started_at),
                    &v1::RecoveryRecord { transition, ..record },
                );
            }
        }
    }

    fn risk(
        &mut self,
        group: &Group,
        outlook: &v1::Outlook,
        (at, wall): (Moment, WallTime),
        is_open: bool,
    ) -> Option<(WallTime, String)> {
        let (name, above) = (&group.spec.name, above_rpo(group, outlook.at_risk));
        if let Some(at_risk) = outlook.at_risk.filter(|_| group.transition.is_none()) {
            self.at_risk_ms.insert(name.clone(), at_risk.ms);
        }
        if above.is_some() == is_open {
            self.differs_since.remove(name);
        } else if at.since(*self.differs_since.entry(name.clone()).or_insert(at)) < LASTS {
            return is_open.then(|| (wall, String::new()));
        }
        above.map(|detail| (wall.before(LASTS), detail))
    }

    fn measure(
        &mut self,
        group: &GroupName,
        outlook: &v1::Outlook,
        links: &mut BTreeMap<(String, String), u64>,
    ) {
        let of_group = [("group", group.to_string())];
        self.gauges.set(
            "primacy_objective_at_risk",
            &of_group,
            f64::from(u8::from(!outlook.problems.is_empty())),
        );
        self.gauges.set("primacy_drill_overdue", &of_group, f64::from(u8::from(outlook.drill_overdue)));
        for link in &outlook.links {
            let Some((processing_us, at_risk)) = link.processing_us.zip(link.at_risk) else { continue };
            let (labels, us) = (
                [("group", group.to_string()), ("member", link.member.clone())],
                link.round_trip_us + processing_us,
            );
            self.gauges.set("primacy_link_delay_seconds", &labels, us as f64 / 1e6);
            self.gauges.set("primacy_link_at_risk_bytes", &labels, at_risk.bytes as f64);
            if let Some(records) = at_risk.records {
                self.gauges.set("primacy_link_at_risk_records", &labels, records as f64);
            }
            links.insert((group.to_string(), link.member.clone()), us);
        }
    }
}

/// Records the time that no leader has watched, and how far the record reaches.
fn mark(shared: &Shared, draft: &mut Draft<'_>, at: Moment) {
    let recorded = WallTime(draft.progress.watched_until_us);
    let mut contact = shared.recovery.contact.lock();
    contact.note(at, primacy_runtime::wall());
    let (gap, watched_until) = (contact.gap(recorded), contact.since.max(draft.at));
    if let Some((from, to)) = gap {
        let detail = format!("no leader is known to have watched from {from} to {to}");
        draft.alert("unwatched", "", ("warning", "event"), detail.clone());
        close(
            v1::RecordedPeriod {
                kind: PeriodKind::Unwatched.into(),
                group: String::new(),
                from_us: from.0,
                to_us: None,
                detail,
            },
            to,
            draft,
        );
    }
    if gap.is_some() || draft.at.since(recorded) >= MARK_EVERY {
        draft.progress.watched_until_us = watched_until.0;
    }
}

fn close(period: v1::RecordedPeriod, to: WallTime, draft: &mut Draft<'_>) {
    let (key, period) =
        (key_of_number(draft.next_number()), Some(v1::RecordedPeriod { to_us: Some(to.0), ..period }));
    draft.put(key, to, &v1::RecoveryRecord { period, ..Default::default() });
}

/// The time of a transition is in its own record.
fn outage(
    group: &Group,
    view: &View,
    (at, wall): (Moment, WallTime),
    is_open: bool,
) -> Option<(WallTime, String)> {
    let primary = &group.primary.as_ref()?.member;
    let verdict = detect::verdict(group, primary, view, at);
    let since = wall.before(verdict.since.map_or(Duration::ZERO, |since| at.since(since)));
    let serves = |reason: &BlockReason| {
        matches!(reason, BlockReason::PrimaryHindered { hindrance: Hindrance::RefusesNodes(_), .. })
    };
    match (&group.blocked, verdict.health) {
        (Some(blocked), _) => {
            (!serves(&blocked.reason)).then(|| (since.min(blocked.since), blocked.reason.to_string()))
        }
        _ if group.transition.as_ref().is_some_and(|t| t.phase.refuses_writes()) => {
            is_open.then(|| (wall, String::new()))
        }
        (None, Health::Dead | Health::Silent | Health::Restarted | Health::Demoted) => {
            Some((since, format!("{primary} is {}", verdict.health.word())))
        }
        (None, Health::Unseen) => is_open.then(|| (wall, String::new())),
        (None, Health::Up | Health::Suspected | Health::Busy) => None,
    }
}

fn periods(mut holding: Holding, draft: &mut Draft<'_>) {
    let alert = |draft: &mut Draft<'_>, period: &v1::RecordedPeriod, status| {
        let (name, severity) = match period.kind() {
            PeriodKind::Outage => ("outage", "critical"),
            PeriodKind::AboveRpo => ("above_rpo", "warning"),
            PeriodKind::DrillOverdue => ("drill_overdue", "warning"),
            PeriodKind::Managed | PeriodKind::Unwatched | PeriodKind::Unspecified => return,
        };
        draft.alert(name, &period.group, (severity, status), period.detail.clone());
    };
    for period in std::mem::take(&mut draft.progress.open) {
        if holding.remove(&(period.group.clone(), period.kind())).is_some() {
            draft.progress.open.push(period);
        } else {
            alert(draft, &period, "resolved");
            close(period, draft.at, draft);
        }
    }
    for ((group, kind), (from, detail)) in holding {
        let period = v1::RecordedPeriod { kind: kind.into(), group, from_us: from.0, to_us: None, detail };
        alert(draft, &period, "firing");
        draft.progress.open.push(period);
    }
}

fn alert(t: &Transition, draft: &mut Draft<'_>) {
    let (name, severity) = match (t.outcome, t.planned) {
        // The history of an upgraded cluster is no news.
        _ if t.cause == Cause::Initial || draft.at.since(t.phase_since) > Duration::from_hours(24) => return,
        (Some(TransitionOutcome::RolledBack), _) => ("rolled_back", "warning"),
        (_, true) => ("switchover", "info"),
        (_, false) => ("failover", "warning"),
    };
    let from = t.from.as_ref().map_or("", |from| from.as_str());
    let result = t
        .failure
        .clone()
        .unwrap_or_else(|| format!("{:.0} ms without writes, {}", t.outage_ms().unwrap_or(0.0), t.lost));
    draft.alert(
        name,
        t.group.as_str(),
        (severity, "event"),
        format!("{from} to {} ({}): {result}", t.to, t.cause.word()),
    );
}

fn announce(state: &State, group: &GroupName, outlook: &v1::Outlook, draft: &mut Draft<'_>) {
    let (at, is_near) = (draft.at, schedule::is_near(state, group, outlook.drill_passed_us, draft.at));
    if is_near
        && outlook.drill_planned_us.is_none()
        && draft.drilled(group.as_str()).announced_at_us.is_none()
    {
        let drilled = draft.drilled(group.as_str());
        drilled.announced_at_us = Some(at.0);
        if let Some(due) = schedule::Due::of(state, group, drilled) {
            draft.alert(
                "drill_announced",
                group.as_str(),
                ("info", "event"),
                format!("a drill starts at {}", due.next(at)),
            );
        }
    } else if !is_near
        && let Some(drilled) =
            draft.progress.drilled.iter_mut().find(|drilled| drilled.group == group.as_str())
    {
        drilled.announced_at_us = None;
    }
}

/// A drill starts by itself only while no group is down, no site is evacuated, and its own checks pass.
fn start_drill(shared: &Shared, due: &[GroupName], draft: &mut Draft<'_>) {
    let is_down = draft.progress.open.iter().any(|period| period.kind() == PeriodKind::Outage);
    if is_down || draft.progress.run.is_some() || !draft.progress.evacuated.is_empty() {
        return;
    }
    let plan = |group: &GroupName| {
        let (kind, requested_by) = (v1::RunKind::Drill.into(), "schedule".to_owned());
        let request =
            v1::StartRunRequest { kind, subject: group.to_string(), requested_by, ..Default::default() };
        plans::plan(shared, request, &draft.progress)
            .ok()
            .filter(|run| run.checks.iter().all(|check| check.passed))
    };
    if let Some(run) = due.iter().find_map(plan) {
        runs::start(run, draft);
    }
}
