//! Writes transitions and periods into the journal, once a second, and starts the drills that are due.

use super::super::super::Shared;
use super::draft::{self, Draft, key_of_epoch, key_of_number};
use super::outlook::above_rpo;
use super::{RECORD_EVERY, plans, runs, schedule};
use crate::telemetry::Gauges;
use crate::trend::Trend;
use primacy_core::detect::{self, Health};
use primacy_core::view::{View, retain_in_group};
use primacy_core::{
    BlockReason, Cause, Group, GroupName, Hindrance, MemberName, Moment, Revision, State, Transition,
    TransitionOutcome, WallTime,
};
use primacy_runtime::now;
use primacy_wire::v1::{self, PeriodKind};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// After the loss of all nodes, up to so much watched time counts as unwatched.
const MARK_EVERY: Duration = Duration::from_secs(30);
/// A risk begins and ends a period only when it lasts.
const LASTS: Duration = Duration::from_secs(5);
/// How often an idle group is looked at, while nothing is wrong with it.
const IDLE_EVERY: Duration = Duration::from_secs(5);

/// What the leader remembers between its rounds.
#[derive(Default)]
pub(super) struct Recorder {
    last_round: Moment,
    groups: BTreeMap<GroupName, Recorded>,
}

/// What the leader remembers of one group.
#[derive(Default)]
struct Recorded {
    /// The revision up to which its transitions are in the journal.
    copied: Option<Revision>,
    /// Its delay while it was last well.
    at_risk_ms: Option<u64>,
    /// Since when its risk differs from what is recorded.
    differs_since: Option<Moment>,
    /// Until when it needs no look, if it stays idle.
    rests_until: Moment,
    gauges: Gauges,
}

impl Drop for Recorded {
    fn drop(&mut self) {
        self.gauges.end();
    }
}

/// The periods that hold now, each with its begin and its detail.
type Holding = BTreeMap<(GroupName, PeriodKind), (WallTime, String)>;

impl Recorder {
    /// Its last round was not committed, or another node leads.
    pub(super) fn forget(&mut self) {
        *self = Recorder::default();
    }

    pub(super) fn record(&mut self, shared: &Shared, draft: &mut Draft<'_>) {
        let at = now();
        if at.since(self.last_round) < RECORD_EVERY / 2 {
            return;
        }
        self.last_round = at;
        mark(shared, draft, at);
        let surroundings = shared.surroundings();
        let troubled = draft.progress.open.iter().filter(|period| period.kind() != PeriodKind::Managed);
        let open: BTreeSet<_> = troubled.map(|period| (period.group.clone(), period.kind())).collect();
        let (mut holding, mut due) = (Holding::new(), Vec::new());
        let led = shared.cluster_view.read(|view| {
            shared.consensus.read(|state| {
                let mut trends = shared.recovery.links.lock();
                for (name, group) in &state.groups {
                    let recorded = self.groups.entry(name.clone()).or_default();
                    recorded.copy(state, group, draft);
                    if group.primary.is_some() {
                        holding.insert((name.clone(), PeriodKind::Managed), (draft.at, String::new()));
                    }
                    if at < recorded.rests_until && view.is_idle(group, at) {
                        continue;
                    }
                    let outlook = surroundings.outlook(state, group, view, at);
                    recorded.measure(name, outlook.as_ref(), &mut trends);
                    let Some(outlook) = outlook else { continue };
                    let is_open = |kind| open.contains(&(name.to_string(), kind));
                    let periods = recorded.periods(group, view, &outlook, (at, draft.at), is_open);
                    holding.extend(periods.into_iter().map(|(kind, period)| ((name.clone(), kind), period)));
                    announce(state, name, &outlook, draft);
                    if outlook.drill_planned_us.is_some_and(|planned| planned <= primacy_runtime::wall().0) {
                        due.push(name.clone());
                    }
                }
                if self.groups.len() > state.groups.len() {
                    self.groups.retain(|name, _| state.groups.contains_key(name));
                    trends.retain(|(name, _), _| state.groups.contains_key(name));
                }
                let exists =
                    |group: &str| GroupName::new(group).is_ok_and(|group| state.groups.contains_key(&group));
                draft.progress.drilled.retain(|drilled| exists(&drilled.group));
                draft.progress.evacuated.retain(|evacuated| exists(&evacuated.group));
            });
        });
        if led.is_some() {
            periods(holding, draft);
            start_drill(shared, &due, draft);
        }
    }
}

impl Recorded {
    /// A transition is written again when its loss has been counted.
    fn copy(&mut self, state: &State, group: &Group, draft: &mut Draft<'_>) {
        if self.copied.replace(group.revision) == Some(group.revision) {
            return;
        }
        self.rests_until = Moment(0);
        for t in group.history.iter().filter(|t| t.started_at > state.overseen.journal.dropped_until) {
            let (key, transition) = (key_of_epoch(t.epoch.0), Some(t.into()));
            let record = draft::record(state, key).unwrap_or_else(|| {
                alert(t, draft);
                let objectives = v1::Policy {
                    rto_ms: group.spec.policy.rto_ms,
                    rpo: group.spec.policy.rpo.map(|rpo| rpo.to_string()),
                    ..Default::default()
                };
                v1::RecoveryRecord {
                    objectives: Some(objectives),
                    at_risk_ms: self.at_risk_ms,
                    ..Default::default()
                }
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

    /// The periods of trouble that hold now. Without any, and without a planned drill, an idle group rests.
    fn periods(
        &mut self,
        group: &Group,
        view: &View,
        outlook: &v1::Outlook,
        (at, wall): (Moment, WallTime),
        is_open: impl Fn(PeriodKind) -> bool,
    ) -> Vec<(PeriodKind, (WallTime, String))> {
        let periods = [
            (PeriodKind::Outage, outage(group, view, (at, wall), is_open(PeriodKind::Outage))),
            (PeriodKind::AboveRpo, self.risk(group, outlook, (at, wall), is_open(PeriodKind::AboveRpo))),
            (
                PeriodKind::DrillOverdue,
                outlook.drill_overdue.then(|| (wall, "a drill is overdue".to_owned())),
            ),
        ];
        let periods: Vec<_> =
            periods.into_iter().filter_map(|(kind, period)| Some((kind, period?))).collect();
        let is_well =
            periods.is_empty() && self.differs_since.is_none() && outlook.drill_planned_us.is_none();
        self.rests_until = if is_well && view.is_idle(group, at) { at.after(IDLE_EVERY) } else { at };
        periods
    }

    fn risk(
        &mut self,
        group: &Group,
        outlook: &v1::Outlook,
        (at, wall): (Moment, WallTime),
        is_open: bool,
    ) -> Option<(WallTime, String)> {
        let above = above_rpo(group, outlook.at_risk);
        if let Some(at_risk) = outlook.at_risk.filter(|_| group.transition.is_none()) {
            self.at_risk_ms = Some(at_risk.ms);
        }
        if above.is_some() == is_open {
            self.differs_since = None;
        } else if at.since(*self.differs_since.get_or_insert(at)) < LASTS {
            return is_open.then(|| (wall, String::new()));
        }
        above.map(|detail| (wall.before(LASTS), detail))
    }

    /// Sets the gauges of the group, and the trends of its links.
    fn measure(
        &mut self,
        group: &GroupName,
        outlook: Option<&v1::Outlook>,
        trends: &mut BTreeMap<(GroupName, MemberName), Trend>,
    ) {
        let links = outlook.map(|outlook| self.set_gauges(group, outlook)).unwrap_or_default();
        self.gauges.end();
        retain_in_group(trends, group, |(_, member)| links.contains_key(member));
        for (member, us) in links {
            trends.entry((group.clone(), member)).or_default().add(us);
        }
    }

    /// Returns the delay of each measured link, in microseconds.
    fn set_gauges(&mut self, group: &GroupName, outlook: &v1::Outlook) -> BTreeMap<MemberName, u64> {
        let mut links = BTreeMap::new();
        let of_group = [("group", group.to_string())];
        self.gauges.set(
            "primacy_objective_at_risk",
            &of_group,
            f64::from(u8::from(!outlook.problems.is_empty())),
        );
        self.gauges.set(
            "primacy_failover_would_block",
            &of_group,
            f64::from(u8::from(outlook.would_block.is_some())),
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
            links.extend(MemberName::new(&link.member).map(|member| (member, us)));
        }
        links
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
        if GroupName::new(&period.group).is_ok_and(|group| holding.remove(&(group, period.kind())).is_some())
        {
            draft.progress.open.push(period);
        } else {
            alert(draft, &period, "resolved");
            close(period, draft.at, draft);
        }
    }
    for ((group, kind), (from, detail)) in holding {
        let period = v1::RecordedPeriod {
            kind: kind.into(),
            group: group.to_string(),
            from_us: from.0,
            to_us: None,
            detail,
        };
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
