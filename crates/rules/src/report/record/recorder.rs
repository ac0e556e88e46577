//! Writes transitions and periods into the journal, and announces and starts the drills that are due.

use super::outlook::{ClusterTimes, Outlook, Trends, above_rpo};
use super::periods::{self, PresentPeriods};
use super::{Contact, gate_nodes};
use crate::decide::writes::{self, OutageCause, Writes};
use crate::report::assess::unserved_by_shard;
use crate::report::canary;
use crate::report::run::{self, schedule};
use primacy_core::view::{Facts, retain_in_group};
use primacy_core::{
    Acknowledgements, AlertStatus, ArchiveSeries, Cause, CollectOrdered, Draft, Epoch, Group, GroupName,
    Journal, Moment, Period, PeriodKind, Policy, Record, Revision, State, Transition, TransitionOutcome,
    WallTime,
};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

/// A cause that also appears for a moment while all is well begins an outage only when it lasts.
const OUTAGE_LASTS: Duration = Duration::from_secs(1);
/// A leader has closed an outage so long after its end, or has lost its leadership before.
const CLOSED_WITHIN: Duration = Duration::from_secs(3);
/// Gates and leader notice an outage at different moments. So a shorter part of it is not added later.
const MISSED_MIN: Duration = Duration::from_secs(2);
/// A risk begins and ends a period only when it lasts.
pub(super) const LASTS: Duration = Duration::from_secs(5);
/// How often an idle group is looked at, while nothing is wrong with it.
const IDLE_EVERY: Duration = Duration::from_secs(5);

/// Nodes ask each other once a second. After this time the leader has what they found without one.
const NODES_TELL_WITHIN: Duration = Duration::from_secs(4);
/// A new leader takes up a time without a leader that has ended so recently. All nodes still remember it.
const GAP_RESUMED_WITHIN: Duration = Duration::from_secs(8);
/// How far back it reads the journal for gaps in a row.
const GAPS_JOINED_WITHIN: Duration = Duration::from_mins(10);

/// What the leader remembers between its rounds. It needs a new one when a round was not committed.
#[derive(Debug)]
pub struct Recorder {
    decode: fn(&[u8]) -> Option<Record>,
    last_round: Option<Moment>,
    /// The last time without a leader, and when it was recorded, until its outages are recorded too.
    gap: Option<(Range<WallTime>, Moment)>,
    groups: BTreeMap<GroupName, GroupMemory>,
}

/// What the leader remembers of one group.
#[derive(Debug, Default)]
struct GroupMemory {
    /// The revision up to which its transitions are in the journal, and the one whose outage had not ended then.
    copied: Option<(Revision, Option<Epoch>)>,
    /// The time span of the writes at risk, as last measured while no transition ran.
    at_risk_ms: Option<u64>,
    /// Since when the group's risk differs from what is recorded.
    differs_since: Option<Moment>,
    /// Until when the group needs no look, if it stays idle.
    rests_until: Moment,
    /// The first and the last of the looks in a row at which writes failed.
    failing: Option<(Moment, WallTime)>,
    /// The last look at which writes passed.
    passed_at: Option<WallTime>,
    /// When writes passed again after the last outage, if a transition has recorded that.
    reopened_at: Option<WallTime>,
    /// Until when the record has all times in which the gates passed no reply.
    gates_compared_until: WallTime,
}

impl Recorder {
    /// How often the leader calls [`Recorder::record`] at least.
    pub const EVERY: Duration = Duration::from_secs(1);

    /// `decode` reads the bytes of a record.
    pub fn new(decode: fn(&[u8]) -> Option<Record>) -> Recorder {
        Recorder { decode, last_round: None, gap: None, groups: BTreeMap::new() }
    }

    /// When the next round should follow. The begin and the end of an outage need a closer look.
    pub fn pause(&self) -> Duration {
        if self.groups.values().any(|memory| memory.failing.is_some()) {
            Self::EVERY / 2
        } else {
            Self::EVERY
        }
    }

    /// Records the outages of the last time without a leader, once. `found` returns the periods of each node's
    /// [`OwnRecord`](super::OwnRecord).
    pub fn record_leaderless(
        &mut self,
        facts: &Facts<'_>,
        found: &dyn Fn() -> Vec<Period>,
        draft: &mut Draft,
    ) {
        if let Some((mut gap, _)) = self.gap.take_if(|(_, at)| facts.now.since(*at) >= NODES_TELL_WITHIN) {
            // Between gaps in a row, no leader may have lasted long enough to record their outages.
            let earlier = recorded(facts, self.decode, PeriodKind::Unwatched, &|at| {
                gap.start.since(at) <= GAPS_JOINED_WITHIN
            });
            for period in earlier.iter().rev() {
                if period.to.is_some_and(|to| gap.start.since(to) <= GAP_RESUMED_WITHIN) {
                    gap.start = gap.start.min(period.from);
                }
            }
            periods::record_ended(facts, unrecorded(facts, self.decode, &gap, found()), draft);
        }
    }

    /// One round, unless the last one was a moment ago. Returns the outlook of each group that it has looked at.
    pub fn record(
        &mut self,
        facts: &Facts<'_>,
        times: &ClusterTimes,
        contact: &mut Contact,
        trends: &mut Trends,
        draft: &mut Draft,
    ) -> Vec<(GroupName, Option<Outlook>)> {
        let Facts { state, view, now, wall } = *facts;
        if self.last_round.is_some_and(|last| now.since(last) < Self::EVERY / 2) {
            return vec![];
        }
        contact.note(now, wall, draft.progress.watched_until);
        if contact.awaits_others(wall, draft.progress.watched_until) {
            return vec![];
        }
        if self.last_round.replace(now).is_none() {
            let recent = recorded(facts, self.decode, PeriodKind::Unwatched, &|at| {
                wall.since(at) <= GAP_RESUMED_WITHIN
            });
            self.gap =
                recent.first().zip(recent.last()).and_then(|(first, last)| Some((first.from..last.to?, now)));
        }
        if let Some(gap) = periods::mark_watched(facts, contact, draft) {
            let start = self.gap.take().map_or(gap.start, |(earlier, _)| earlier.start);
            self.gap = Some((start..gap.end, now));
        }
        let troubled = draft.progress.open.iter().filter(|period| period.kind != PeriodKind::Managed);
        let open: BTreeSet<_> =
            troubled.filter_map(|period| Some((period.group.clone()?, period.kind))).collect_ordered();
        let (mut present, mut due, mut outlooks) = (PresentPeriods::new(), Vec::new(), Vec::new());
        let outages = state.admin.journal.progress.outages();
        let inherited_at =
            self.gap.as_ref().map_or(wall.before(now.since(view.leading_since)), |(gap, _)| gap.start);
        let fresh_gap = self.gap.as_ref().filter(|(gap, _)| wall.since(gap.end) <= 2 * Self::EVERY);
        let unwatched_from = fresh_gap.map(|(gap, _)| gap.start);
        let mut unserved = unserved_by_shard(facts);
        for (name, group) in &state.groups {
            let memory = self.groups.entry(name.clone()).or_default();
            memory.copy_transitions(state, group, self.decode, draft);
            gate_nodes::follow_nodes(group, view, &mut draft.progress);
            let mut add = |period: Period| drop(present.insert((name.clone(), period.kind), period));
            let period = |kind, (from, detail)| Period::new(kind, Some(name.clone()), from, detail);
            if group.primary.is_some() || group.has_served() {
                add(period(PeriodKind::Managed, (wall, String::new())));
            }
            let is_open = open.contains(&(name.clone(), PeriodKind::Outage));
            let writes = writes_to_all_keys(facts, group, unserved.remove(name));
            if let Some(outage) = memory.outage(facts, group, writes, is_open, inherited_at, unwatched_from) {
                let passed_at = memory.passed_at.unwrap_or(inherited_at);
                add(if is_open {
                    outage
                } else {
                    after_earlier_outages(outage, passed_at, facts, self.decode)
                });
            }
            if !is_open && self.gap.is_none() {
                memory.record_missed_outage(facts, group, self.decode, draft);
            }
            if now < memory.rests_until && memory.failing.is_none() && view.is_idle(group, now) {
                continue;
            }
            let outlook = Outlook::of(facts, group, times, trends, outages.get(name).copied());
            follow_trends(name, outlook.as_ref(), trends);
            if let Some(outlook) = &outlook {
                let is_above_rpo = open.contains(&(name.clone(), PeriodKind::AboveRpo));
                for (kind, found) in memory.periods(facts, group, outlook, is_above_rpo) {
                    add(period(kind, found));
                }
                announce_drill(state, name, outlook, draft);
                due.extend(outlook.drill_planned_at.filter(|planned| *planned <= wall).map(|_| name.clone()));
            }
            outlooks.push((name.clone(), outlook));
        }
        if self.groups.len() > state.groups.len() {
            self.groups.retain(|name, _| state.groups.contains_key(name));
            trends.retain(|(name, _), _| state.groups.contains_key(name));
        }
        draft.progress.drills.retain(|name, _| state.groups.contains_key(name));
        draft.progress.gate_nodes.retain(|name, _| state.groups.contains_key(name));
        primacy_core::state::evacuated::forget_returned(state, &mut draft.progress);
        primacy_core::view::failing_sites::record(view, &mut draft.progress);
        present.extend(canary::record(facts, draft));
        present.extend(crate::upkeep::backup::record(facts, draft));
        periods::open_and_close(present, |name| self.groups.get(name)?.reopened_at, draft);
        run::start_scheduled(facts, &due, times.rtt(), draft);
        if draft.has_changes() {
            draft.progress.watched_until = draft.progress.watched_until.max(draft.at);
        }
        outlooks
    }
}

impl GroupMemory {
    /// A transition is written again when its loss has been counted, and when its outage has ended.
    fn copy_transitions(
        &mut self,
        state: &State,
        group: &Group,
        decode: fn(&[u8]) -> Option<Record>,
        draft: &mut Draft,
    ) {
        let present = (group.revision, group.unacknowledged_transition().map(|t| t.epoch));
        if self.copied.replace(present) == Some(present) {
            return;
        }
        self.rests_until = Moment(0);
        let journal = &state.admin.journal;
        for t in group.history.iter().filter(|t| t.started_at > journal.dropped_until) {
            if journal.has_archived(group, t.epoch) {
                continue;
            }
            let key = Journal::key_of_epoch(t.epoch);
            let mut latest = Box::new(t.clone());
            let (objectives, at_risk_ms) =
                match journal.records.get(&key).and_then(|record| decode(&record.bytes)) {
                    Some(Record::Transition { transition, objectives, at_risk_ms }) => {
                        // A snapshot of version 0.3.0 has dropped this from the history.
                        latest.lost_time = latest.lost_time.or(transition.lost_time);
                        // One of version 0.4.0 has dropped this.
                        if let Acknowledgements::Since(_) = transition.acknowledgements {
                            latest.acknowledgements = transition.acknowledgements;
                        }
                        if transition == latest {
                            continue;
                        }
                        (objectives, at_risk_ms)
                    }
                    Some(Record::Period(_) | Record::Run(_) | Record::Restore(_)) | None => {
                        alert_transition(t, draft);
                        let Policy { rto_ms, rpo, .. } = group.spec.policy;
                        (Policy { rto_ms, rpo, ..Policy::default() }, self.at_risk_ms)
                    }
                };
            let record = Record::Transition { transition: latest, objectives, at_risk_ms };
            draft.put(key, t.outage_ended_at().or(t.opened_at).unwrap_or(t.started_at), record);
        }
    }

    /// The outage that holds now. `is_open` says whether the record has it already. The previous leader watched until
    /// `inherited_at`. `unwatched_from` is the begin of a time without a leader that has just ended.
    fn outage(
        &mut self,
        facts: &Facts<'_>,
        group: &Group,
        writes: Writes,
        is_open: bool,
        inherited_at: WallTime,
        unwatched_from: Option<WallTime>,
    ) -> Option<Period> {
        let Facts { now, wall, .. } = *facts;
        let period = |from, detail, gates_only| Period {
            rto_ms: group.spec.policy.rto_ms,
            gates_only,
            ..Period::new(PeriodKind::Outage, Some(group.spec.name.clone()), from, detail)
        };
        let opened_at = group.newest_first().next().and_then(|t| t.outage_ended_at().or(t.opened_at));
        // The gates know when their last reply passed, also where the leader has seen the cause only later.
        let shut_since =
            writes::failing_since(facts, group).map(|since| since.max(opened_at.unwrap_or_default()));
        let (cause, since, is_certain) = match writes {
            Writes::Fail { cause, since, is_certain } if group.transition.is_some() => {
                (cause, since, is_certain)
            }
            Writes::Fail { cause, since, is_certain } => {
                let has_lasted = shut_since.is_some_and(|since| wall.since(since) >= OUTAGE_LASTS);
                (cause, since.into_iter().chain(shut_since).min(), is_certain || has_lasted)
            }
            Writes::Unknown if is_open => return Some(period(wall, String::new(), true)),
            Writes::Unknown => {
                self.failing = None;
                return None;
            }
            Writes::Pass => {
                self.passed_at = Some(wall);
                // Gates to Redis can recover without a leader. What the nodes have found meanwhile is recorded by itself.
                let last_known = unwatched_from.filter(|_| self.failing.is_none() && group.spec.is_redis());
                let failed_at = self.failing.take().map_or(inherited_at.before(CLOSED_WITHIN), |(_, at)| at);
                self.reopened_at = opened_at.filter(|at| *at >= failed_at).or(last_known);
                return None;
            }
        };
        let first = self.failing.map_or(now, |(first, _)| first);
        self.failing = Some((first, wall));
        let from = since.unwrap_or(wall).min(wall.before(now.since(first)));
        // Gates stay closed from a planned change on, which is not part of the outage.
        let from = if cause.gates_only { from.max(opened_at.unwrap_or_default()) } else { from };
        // A gate that has served until now may be gone, and with it the time at which it stopped.
        let from = self.passed_at.filter(|at| cause.gates_only && at.since(from) > LASTS).unwrap_or(from);
        // A rollback ends before the standbys follow again. Its outage goes on until writes pass.
        let from =
            group.unacknowledged_transition().and_then(|t| t.opened_at).map_or(from, |at| from.min(at));
        (is_open || is_certain || now.since(first) >= OUTAGE_LASTS)
            .then(|| period(from, cause.reason, cause.gates_only))
    }

    /// The gates remember when no reply passed. Leaders may have missed that, between elections or without reports.
    fn record_missed_outage(
        &mut self,
        facts: &Facts<'_>,
        group: &Group,
        decode: fn(&[u8]) -> Option<Record>,
        draft: &mut Draft,
    ) {
        let Some(shut) = writes::last_shut(facts, group).filter(|_| self.passed_at == Some(facts.wall))
        else {
            return;
        };
        // A transition has a record of its own.
        let opened_at =
            group.newest_first().next().and_then(Transition::outage_ended_at).unwrap_or(facts.wall);
        // Records that have left the journal cannot be compared.
        let admin = &facts.state.admin;
        let archived_until = admin.archive.as_ref().map(|archive| archive.head(ArchiveSeries::Records).until);
        let known_from = admin.journal.dropped_until.max(archived_until.unwrap_or_default());
        let shut = shut.start.max(opened_at).max(known_from).max(self.gates_compared_until)..shut.end;
        if shut.end.since(shut.start) >= MISSED_MIN {
            self.gates_compared_until = shut.end;
            let (name, detail) = (Some(group.spec.name.clone()), "no reply passed any gate".to_owned());
            let outage = Period::new(PeriodKind::Outage, name, shut.start, detail);
            let outage = Period { to: Some(shut.end), gates_only: true, ..outage };
            let mut missed = unrecorded(facts, decode, &shut, vec![outage]);
            missed.retain(|part| part.to.is_some_and(|to| to.since(part.from) >= MISSED_MIN));
            periods::record_ended(facts, missed, draft);
        }
    }

    /// The periods of risk that hold now. Without any, and without a planned drill, an idle group rests.
    fn periods(
        &mut self,
        facts: &Facts<'_>,
        group: &Group,
        outlook: &Outlook,
        is_above_rpo: bool,
    ) -> Vec<(PeriodKind, (WallTime, String))> {
        let periods = [
            (PeriodKind::AboveRpo, self.risk(facts, group, outlook, is_above_rpo)),
            (PeriodKind::Degraded, outlook.degraded.as_ref().map(|why| (facts.wall, why.to_string()))),
            (
                PeriodKind::DrillOverdue,
                outlook.drill_overdue.then(|| {
                    let why = outlook.drill_waits_because.as_ref().map(|why| format!(": {why}"));
                    (facts.wall, format!("a drill is overdue{}", why.unwrap_or_default()))
                }),
            ),
        ];
        let periods: Vec<_> =
            periods.into_iter().filter_map(|(kind, period)| Some((kind, period?))).collect();
        let is_well = periods.is_empty()
            && self.failing.is_none()
            && self.differs_since.is_none()
            && outlook.drill_planned_at.is_none();
        let rests = is_well && facts.view.is_idle(group, facts.now);
        self.rests_until = if rests { facts.now.after(IDLE_EVERY) } else { facts.now };
        periods
    }

    fn risk(
        &mut self,
        facts: &Facts<'_>,
        group: &Group,
        outlook: &Outlook,
        is_open: bool,
    ) -> Option<(WallTime, String)> {
        let Facts { now, wall, .. } = *facts;
        // Nothing is at risk while no write passes, and the links of a transition are not yet measured.
        let takes_writes = group.transition.is_none()
            && outlook.outage.as_ref().is_none_or(|outage| outage.cause.gates_only);
        let above = above_rpo(facts, group, outlook.at_risk).filter(|_| takes_writes);
        if let Some(at_risk) = outlook.at_risk.filter(|_| group.transition.is_none()) {
            self.at_risk_ms = Some(at_risk.ms);
        }
        if above.is_some() == is_open {
            self.differs_since = None;
        } else if now.since(*self.differs_since.get_or_insert(now)) < LASTS {
            return is_open.then(|| (wall, String::new()));
        }
        above.map(|why| (wall.before(LASTS), why.to_string()))
    }
}

/// A shard that serves has an outage too while some of its keys are `unserved`.
fn writes_to_all_keys(facts: &Facts<'_>, group: &Group, unserved: Option<String>) -> Writes {
    match (writes::writes(facts, group), unserved) {
        (Writes::Pass, Some(reason)) => {
            let cause = OutageCause { reason, remedies: vec![], gates_only: false };
            Writes::Fail { cause, since: None, is_certain: false }
        }
        (writes, _) => writes,
    }
}

/// The periods of one kind in the journal, chosen by their ends.
fn recorded(
    facts: &Facts<'_>,
    decode: fn(&[u8]) -> Option<Record>,
    kind: PeriodKind,
    has_end: &dyn Fn(WallTime) -> bool,
) -> Vec<Period> {
    let records = facts.state.admin.journal.records.values().filter(|record| has_end(record.at));
    let periods = records.filter_map(|record| match decode(&record.bytes)? {
        Record::Period(period) => (period.kind == kind).then_some(period),
        Record::Transition { .. } | Record::Run(_) | Record::Restore(_) => None,
    });
    periods.collect()
}

/// The outages among `found` within `span`. What the journal has already is left out, like a time in which writes passed.
fn unrecorded(
    facts: &Facts<'_>,
    decode: fn(&[u8]) -> Option<Record>,
    span: &Range<WallTime>,
    mut found: Vec<Period>,
) -> Vec<Period> {
    let recorded = recorded(facts, decode, PeriodKind::Outage, &|at| at >= span.start);
    found.extend(recorded.into_iter().map(|period| Period { kind: PeriodKind::Managed, ..period }));
    super::leaderless::outages(span, found)
}

/// A cause may be older than the end of an earlier outage: one gate has served on, while most nodes missed the primary.
/// The new outage then begins at `passed_at`, when writes are last known to have passed.
fn after_earlier_outages(
    outage: Period,
    passed_at: WallTime,
    facts: &Facts<'_>,
    decode: fn(&[u8]) -> Option<Record>,
) -> Period {
    let ended_since = recorded(facts, decode, PeriodKind::Outage, &|at| at > outage.from && at < passed_at);
    let has_served_since = ended_since.iter().any(|earlier| earlier.group == outage.group);
    if has_served_since { Period { from: passed_at, ..outage } } else { outage }
}

/// Adds the delay of each measured link to its trend, and forgets the trends of the group's other links.
fn follow_trends(group: &GroupName, outlook: Option<&Outlook>, trends: &mut Trends) {
    let links = outlook.into_iter().flat_map(|outlook| &outlook.links);
    let delays: BTreeMap<_, _> =
        links.filter_map(|link| Some((&link.member, link.round_trip + link.processing?))).collect_ordered();
    retain_in_group(trends, group, |(_, member)| delays.contains_key(member));
    for (member, delay) in delays {
        trends.entry((group.clone(), member.clone())).or_default().add(delay.as_micros() as u64);
    }
}

fn alert_transition(t: &Transition, draft: &mut Draft) {
    let (name, severity) = match (t.outcome, t.planned) {
        // The history of an upgraded cluster is no news.
        _ if t.cause == Cause::Initial || draft.at.since(t.phase_since) > Duration::from_hours(24) => return,
        (Some(TransitionOutcome::RolledBack), _) => ("rolled_back", "warning"),
        (_, true) => ("switchover", "info"),
        (_, false) => ("failover", "warning"),
    };
    let from = t.from.as_ref().map_or("", |from| from.as_str());
    let lasts = if t.outcome == Some(TransitionOutcome::RolledBack) {
        "the history will have the length of the outage"
    } else {
        "writes still wait for a standby"
    };
    let outage = t.outage_ms().map_or(lasts.to_owned(), |ms| format!("{ms:.0} ms without writes"));
    let failure = t.failure.as_ref().map_or_default(|why| format!("{why}; "));
    let cause =
        if t.cause == Cause::Failback && t.is_by_rule() { "automatic failback" } else { t.cause.word() };
    let summary = format!("{from} to {} ({cause}): {failure}{outage}, {}", t.to, t.loss_words());
    draft.alert(name, Some(&t.group), severity, AlertStatus::Event, summary);
}

fn announce_drill(state: &State, group: &GroupName, outlook: &Outlook, draft: &mut Draft) {
    let (at, drills) = (draft.at, &mut draft.progress.drills);
    if !schedule::is_near(state, group, outlook.drill_passed_at, at) {
        drills.entry(group.clone()).and_modify(|times| times.announced_at = None);
        return;
    }
    let times = drills.entry(group.clone()).or_default();
    if times.announced_at.is_none() {
        times.announced_at = Some(at);
        if let Some(drill) = schedule::AnnouncedDrill::of(state, group, times) {
            draft.alert(
                "drill_announced",
                Some(group),
                "info",
                AlertStatus::Event,
                format!("a drill starts at {}", drill.next(at)),
            );
        }
    }
}
