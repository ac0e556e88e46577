//! The phases of a transition, and what each of them requires.
//!
//! No member is promoted without a committed proof of the fence, and no member accepts writes without a
//! committed promotion. Each function is idempotent: a repeated command finds another phase and is rejected.

use super::{Rejected, State};
use crate::{
    Acknowledgements, Epoch, Estimate, Event, FenceQuorum, Group, GroupKind, GroupName, Lineage, Loss,
    MemberName, NodeId, OrphanedPartition, Phase, PhaseRecord, Position, Primary, Proof, Revision,
    StartTransition, SyncStage, Transition, TransitionOutcome, WallTime,
};

/// What ends the fence phase.
pub(super) struct Fence {
    pub(super) proof: Proof,
    pub(super) end: Option<Position>,
    pub(super) drained_us: Option<u64>,
    pub(super) closed_at: WallTime,
    pub(super) rescue: Option<NodeId>,
    pub(super) lost: Option<Estimate>,
}

/// What ends the rescue phase.
pub(super) struct Rescue {
    pub(super) end: Option<Position>,
    pub(super) fetched_bytes: u64,
    pub(super) lost: Estimate,
    pub(super) aborted_transactions: Option<Vec<String>>,
    pub(super) note: String,
}

/// What ends the promote phase.
pub(super) struct Promotion<'a> {
    pub(super) lineage: &'a Lineage,
    pub(super) fence: &'a FenceQuorum,
    pub(super) witness: Option<NodeId>,
}

/// What only an old primary had.
#[derive(Clone, Copy)]
pub(super) struct OrphanedData<'a> {
    pub(super) member: &'a MemberName,
    pub(super) bytes: u64,
    pub(super) records: Option<u64>,
    pub(super) partitions: &'a [OrphanedPartition],
    pub(super) lost: Option<Loss>,
}

pub(super) fn start(
    state: &mut State,
    revision: Revision,
    start: &StartTransition,
) -> Result<Vec<Event>, Rejected> {
    let group = state.group_mut(&start.group)?;
    check_start(group, start)?;
    let mut events = Vec::new();
    if let Some(previous) = group.transition.take() {
        events.extend(supersede(group, previous, start.at));
    }
    // What is left of an outage belongs to the next transition.
    if group.spec.is_redis() {
        end_outage(group, start.at);
    }
    let epoch = Epoch(revision.0);
    let mut transition = Transition {
        group: start.group.clone(),
        epoch,
        from: start.from.as_ref().map(|(member, _)| member.clone()),
        replaced: start.replaced.clone(),
        slots: start.slots.clone(),
        to: start.to.clone(),
        cause: start.cause,
        planned: start.planned,
        requested_by: start.requested_by.clone(),
        reason: start.reason.clone(),
        evidence: start.evidence.clone(),
        proof: None,
        expected: start.expected.clone(),
        to_run_id: start.to_run_id.clone(),
        end: start.end.clone(),
        rescue: start.rescue,
        rescued_bytes: 0,
        orphaned_bytes: None,
        rewinds: Vec::new(),
        orphaned_partitions: Vec::new(),
        phase: Phase::Fence,
        phase_since: start.at,
        phases: Vec::new(),
        detected_at: start.detected_at,
        started_at: start.at,
        closed_at: None,
        opened_at: None,
        acknowledgements: Acknowledgements::AtOpen,
        lost: start.lost,
        lost_time: start.lost_time,
        loss_accepted: start.loss_accepted,
        aborted_transactions: None,
        outcome: None,
        failure: None,
    };
    events.push(Event::TransitionStarted {
        group: start.group.clone(),
        epoch,
        from: transition.from.clone(),
        to: transition.to.clone(),
        cause: start.cause,
    });
    if let Some(proof) = &start.proof {
        let fence = Fence {
            proof: proof.clone(),
            end: start.end.clone(),
            drained_us: None,
            closed_at: start.detected_at,
            rescue: start.rescue,
            lost: None,
        };
        events.extend(pass_fence(&mut transition, &fence, &group.spec.kind, start.at));
    }
    group.blocked = None;
    group.transition = Some(transition);
    group.revision = revision;
    Ok(events)
}

fn check_start(group: &Group, start: &StartTransition) -> Result<(), Rejected> {
    let name = || start.group.clone();
    let Some(to) = group.spec.member(&start.to) else {
        return Err(Rejected::UnknownMember { group: name(), member: start.to.clone() });
    };
    if to.priority == 0 {
        return Err(Rejected::NeverPromoted { group: name(), member: start.to.clone() });
    }
    if group.paused.is_some() && start.cause.is_by_rule(start.requested_by.as_deref()) {
        return Err(Rejected::Paused { group: name() });
    }
    let consent = group.waits_for_consent() && !start.cause.automatic() && !start.planned;
    let in_the_way = |t: &&Transition| !may_be_superseded(t.phase, start.planned) && !consent;
    if let Some(t) = group.transition.as_ref().filter(in_the_way) {
        return Err(Rejected::TransitionInProgress { group: name(), epoch: t.epoch });
    }
    let found = group.primary.as_ref().map(|p| (p.member.clone(), p.epoch));
    if found != start.from {
        let of = |p: &Option<(_, Epoch)>| p.as_ref().map_or_default(|(_, e)| *e);
        return Err(Rejected::StaleEpoch { group: name(), given: of(&start.from), found: of(&found) });
    }
    if start.planned && start.from.as_ref().is_some_and(|(member, _)| *member == start.to) {
        return Err(Rejected::AlreadyPrimary { group: name(), member: start.to.clone() });
    }
    Ok(())
}

/// Whether another transition may replace one in this phase. A new primary can fail before it accepts writes.
/// Its promotion is committed and cannot be rolled back, so an unplanned transition replaces it.
fn may_be_superseded(phase: Phase, by_planned: bool) -> bool {
    match phase {
        Phase::Settle => true,
        Phase::Redirect => !by_planned,
        Phase::Fence | Phase::Rescue | Phase::Promote | Phase::RollBack => false,
    }
}

fn supersede(group: &mut Group, mut previous: Transition, at: WallTime) -> Vec<Event> {
    if previous.phase == Phase::Settle {
        return finish_settled(group, previous, "the next transition began before every member was back", at);
    }
    let failure = match group.blocked.as_ref().filter(|_| previous.phase != Phase::Redirect) {
        Some(blocked) => {
            (previous.lost, previous.lost_time) = (Loss::Exact(0), None);
            blocked.reason.to_string()
        }
        None => format!("{} failed before it was open", previous.to),
    };
    previous.failure = Some(failure.clone());
    let passed = record(&mut previous, failure.clone(), at);
    vec![passed, finish(group, previous, TransitionOutcome::RolledBack, Some(failure))]
}

/// Moves the running transition into the history. It counts as settled only if its primary has accepted writes.
pub(super) fn abandon(group: &mut Group, why: &str, at: WallTime) {
    let Some(mut transition) = group.transition.take() else { return };
    record(&mut transition, why.to_owned(), at);
    transition.failure = transition.phase.refuses_writes().then(|| why.to_owned());
    let is_open = transition.failure.is_none();
    if !is_open && transition.from.is_some() && group.spec.has_data() {
        (transition.lost, transition.lost_time) = (Loss::Unknown, None);
    }
    let outcome = if is_open { TransitionOutcome::Settled } else { TransitionOutcome::RolledBack };
    finish(group, transition, outcome, None);
}

pub(super) fn confirm_fence(
    state: &mut State,
    revision: Revision,
    name: &GroupName,
    epoch: Epoch,
    fence: &Fence,
    at: WallTime,
) -> Result<Vec<Event>, Rejected> {
    let (group, mut transition) = take(state, revision, name, epoch, Phase::Fence)?;
    let mut events = pass_fence(&mut transition, fence, &group.spec.kind, at);
    group.transition = Some(transition);
    events.extend(goes_on(group));
    Ok(events)
}

/// Clears the reason for which the transition waited.
fn goes_on(group: &mut Group) -> Option<Event> {
    group.blocked.take().map(|_| Event::GroupUnblocked { group: group.spec.name.clone() })
}

/// Ends the phase Fence. Ends Rescue as well if no tail is to be fetched.
fn pass_fence(transition: &mut Transition, fence: &Fence, kind: &GroupKind, at: WallTime) -> Vec<Event> {
    transition.proof = Some(fence.proof.clone());
    transition.closed_at = Some(fence.closed_at);
    if fence.end.is_some() {
        transition.end.clone_from(&fence.end);
    }
    if let Some(estimate) = fence.lost {
        (transition.lost, transition.lost_time) = (estimate.lost, estimate.time);
    }
    let drained_us = fence.drained_us.unwrap_or(0);
    let fenced_at = at.before(std::time::Duration::from_micros(drained_us));
    let mut events = vec![pass(transition, Phase::Rescue, fence.proof.word().to_owned(), fenced_at)];
    transition.rescue = fence.rescue;
    if transition.rescue.is_some() {
        return events;
    }
    let note = match (fence.drained_us, &transition.end, transition.cause) {
        (Some(_), Some(end), _) => {
            (transition.lost, transition.lost_time) = (Loss::Exact(0), None);
            format!("{} at offset {}, like the old primary", transition.to, end.offset_bytes)
        }
        (_, _, crate::Cause::Initial) => "nothing to fetch".to_owned(),
        _ => match kind {
            GroupKind::Redis(_) => transition.lost.to_string(),
            GroupKind::Endpoint | GroupKind::Kafka(_) => "stateless, nothing to fetch".to_owned(),
        },
    };
    events.push(pass(transition, Phase::Promote, note, at));
    events
}

pub(super) fn confirm_rescue(
    state: &mut State,
    revision: Revision,
    name: &GroupName,
    epoch: Epoch,
    rescue: Rescue,
    at: WallTime,
) -> Result<Vec<Event>, Rejected> {
    let (group, mut transition) = take(state, revision, name, epoch, Phase::Rescue)?;
    let Rescue { end, fetched_bytes, lost, aborted_transactions, note } = rescue;
    transition.aborted_transactions = aborted_transactions;
    if end.is_some() {
        transition.end = end;
    }
    (transition.rescued_bytes, transition.lost, transition.lost_time) = (fetched_bytes, lost.lost, lost.time);
    let mut events = vec![pass(&mut transition, Phase::Promote, note, at)];
    group.transition = Some(transition);
    events.extend(goes_on(group));
    Ok(events)
}

pub(super) fn confirm_promotion(
    state: &mut State,
    revision: Revision,
    name: &GroupName,
    epoch: Epoch,
    promotion: &Promotion<'_>,
    at: WallTime,
) -> Result<Vec<Event>, Rejected> {
    let (group, mut transition) = take(state, revision, name, epoch, Phase::Promote)?;
    let mut events = vec![pass(&mut transition, Phase::Redirect, "verified".to_owned(), at)];
    // The new primary's lineage starts at least where the old primary's data ended.
    let Lineage { start, previous, .. } = promotion.lineage;
    if let Some(end) = transition.end.as_mut().filter(|end| previous.as_ref() == Some(&end.replid)) {
        // A tail that ends inside a command or a transaction is read, but not applied. Its rest may have any size.
        let unapplied_bytes = end.offset_bytes.saturating_sub(start.offset_bytes);
        let is_disproven = matches!(transition.lost, Loss::AboutBytes(bytes) if bytes < unapplied_bytes);
        // A stored entry from before version 0.5.0 has no lineage, and its replay keeps the estimate.
        if is_disproven && transition.replaced.is_some() && transition.rescued_bytes > 0 {
            transition.lost = Loss::Unknown;
            transition.rescued_bytes = transition.rescued_bytes.saturating_sub(unapplied_bytes);
        }
        end.offset_bytes = end.offset_bytes.max(start.offset_bytes);
    }
    let previous = group.primary.as_ref().and_then(|p| group.spec.member(&p.member));
    let previous = previous.filter(|m| m.name != transition.to).map(|m| (m.name.clone(), m.address.clone()));
    if let Some(member) = group.spec.member(&transition.to) {
        events.push(Event::PrimaryChanged {
            group: name.clone(),
            epoch,
            member: member.name.clone(),
            site: member.site.clone(),
            address: member.address.clone(),
            previous,
        });
    }
    // A restart gives no other site the writes that this member has taken alone.
    let resumed = group.primary.as_ref().filter(|p| p.member == transition.to && group.spec.is_redis());
    let alone_since = resumed.and_then(|primary| primary.alone_since);
    group.primary = Some(Primary {
        member: transition.to.clone(),
        epoch,
        lineage: promotion.lineage.clone(),
        since: at,
        fence: promotion.fence.clone(),
        witness: promotion.witness,
        copy_node: None,
        degraded: false,
        sync_standby: None,
        short_leases: None,
        new_members: std::collections::BTreeMap::new(),
        was_async: false,
        alone_since,
    });
    super::sync_standby::after_promotion(group, &transition);
    group.transition = Some(transition);
    events.extend(goes_on(group));
    Ok(events)
}

pub(super) fn confirm_open(
    state: &mut State,
    revision: Revision,
    name: &GroupName,
    epoch: Epoch,
    acknowledgements: Acknowledgements,
    at: WallTime,
) -> Result<Vec<Event>, Rejected> {
    if state.group_mut(name)?.transition.is_none() {
        return confirm_late_open(state, revision, name, epoch, at);
    }
    let (group, mut transition) = take(state, revision, name, epoch, Phase::Redirect)?;
    (transition.opened_at, transition.acknowledgements) = (Some(at), acknowledgements);
    let note = format!("{} open", transition.to);
    let events = vec![pass(&mut transition, Phase::Settle, note, at)];
    group.transition = Some(transition);
    Ok(events)
}

/// Confirms that the first primary accepts writes although its transition was given up before, as were the
/// later ones.
fn confirm_late_open(
    state: &mut State,
    revision: Revision,
    name: &GroupName,
    epoch: Epoch,
    at: WallTime,
) -> Result<Vec<Event>, Rejected> {
    let group = state.group_mut(name)?;
    let found = group.epoch_last();
    let present = group.was_never_open() && group.primary.as_ref().is_some_and(|p| p.epoch == epoch);
    let Some(t) = group.history.iter_mut().find(|t| present && t.epoch == epoch) else {
        return Err(Rejected::StaleEpoch { group: name.clone(), given: epoch, found });
    };
    (t.phase, t.outcome) = (Phase::Settle, Some(TransitionOutcome::Settled));
    (t.opened_at, t.failure) = (Some(at), None);
    let (outcome, lost) = (TransitionOutcome::Settled, t.lost);
    group.revision = revision;
    Ok(vec![Event::TransitionEnded { group: name.clone(), epoch, outcome, lost, failure: None }])
}

/// Ends the outage of the last transition. No revision changes.
pub(super) fn confirm_acknowledgements(
    state: &mut State,
    name: &GroupName,
    epoch: Epoch,
    since: WallTime,
) -> Result<Vec<Event>, Rejected> {
    let group = state.group_mut(name)?;
    if group.epoch_last() != epoch {
        return Err(Rejected::StaleEpoch { group: name.clone(), given: epoch, found: group.epoch_last() });
    }
    end_outage(group, since);
    Ok(vec![])
}

/// Acknowledgements pass at the latest when the standby is complete. A stored log of version 0.4.0 confirms them in no other way.
pub(super) fn end_outage_if_complete(group: &mut Group, at: WallTime) {
    if group.sync_standby().is_some_and(|standby| standby.stage == SyncStage::Complete) {
        end_outage(group, at);
    }
}

/// Several transitions may have followed each other without an acknowledgement in between.
fn end_outage(group: &mut Group, at: WallTime) {
    for t in group.transition.iter_mut().chain(&mut group.history).filter(|t| t.holds_acknowledgements()) {
        t.acknowledgements = Acknowledgements::Since(at);
    }
}

pub(super) fn settle(
    state: &mut State,
    revision: Revision,
    name: &GroupName,
    epoch: Epoch,
    note: &str,
    outage_lasts: bool,
    at: WallTime,
) -> Result<Vec<Event>, Rejected> {
    let (group, mut transition) = take(state, revision, name, epoch, Phase::Settle)?;
    if outage_lasts {
        transition.acknowledgements = Acknowledgements::Held;
    }
    Ok(finish_settled(group, transition, note, at))
}

fn finish_settled(group: &mut Group, mut transition: Transition, note: &str, at: WallTime) -> Vec<Event> {
    let passed = record(&mut transition, note.to_owned(), at);
    vec![passed, finish(group, transition, TransitionOutcome::Settled, None)]
}

pub(super) fn roll_back(
    state: &mut State,
    revision: Revision,
    name: &GroupName,
    epoch: Epoch,
    failure: &str,
    at: WallTime,
) -> Result<Vec<Event>, Rejected> {
    let group = state.group_mut(name)?;
    let found = group.transition.as_ref().map_or(Phase::Settle, |t| t.phase);
    let needed = match found {
        Phase::Fence | Phase::Rescue | Phase::Promote => found,
        // A committed promotion is undone only by another transition.
        Phase::Redirect | Phase::Settle | Phase::RollBack => Phase::Promote,
    };
    let (group, mut transition) = take(state, revision, name, epoch, needed)?;
    transition.failure = Some(failure.to_owned());
    let mut events = vec![pass(&mut transition, Phase::RollBack, failure.to_owned(), at)];
    group.transition = Some(transition);
    events.extend(goes_on(group));
    Ok(events)
}

pub(super) fn confirm_roll_back(
    state: &mut State,
    revision: Revision,
    name: &GroupName,
    epoch: Epoch,
    acknowledgements: Acknowledgements,
    at: WallTime,
) -> Result<Vec<Event>, Rejected> {
    let (group, mut transition) = take(state, revision, name, epoch, Phase::RollBack)?;
    (transition.opened_at, transition.acknowledgements) = (Some(at), acknowledgements);
    (transition.lost, transition.lost_time) = (Loss::Exact(0), None);
    let passed = record(&mut transition, "the old primary stays".to_owned(), at);
    let failure = transition.failure.clone();
    Ok(vec![passed, finish(group, transition, TransitionOutcome::RolledBack, failure)])
}

/// Records the bytes that the old primary of a transition wrote and the new one lacks. The transition may
/// have ended.
pub(super) fn record_orphaned(
    state: &mut State,
    revision: Revision,
    name: &GroupName,
    epoch: Epoch,
    OrphanedData { member, bytes, records, partitions, lost }: OrphanedData<'_>,
) -> Result<Vec<Event>, Rejected> {
    let group = state.group_mut(name)?;
    let found = group.epoch_last();
    let ended = group.history.iter_mut().rev();
    let transition = group.transition.iter_mut().chain(ended).find(|t| t.epoch == epoch);
    let Some(t) = transition.filter(|t| t.from.as_ref() == Some(member)) else {
        return Err(Rejected::StaleEpoch { group: name.clone(), given: epoch, found });
    };
    let is_known = t.orphaned_bytes.is_some_and(|known| known >= bytes);
    let measured = lost.filter(|lost| *lost != t.lost && t.orphaned_bytes <= Some(bytes));
    if is_known && measured.is_none() {
        return Ok(vec![]);
    }
    t.lost = match (measured, t.lost) {
        (Some(measured), _) => measured,
        // An estimate is never below what was found. An old primary that has written on disproves a measurement.
        (None, Loss::AboutBytes(n) | Loss::Measured(n)) => Loss::AboutBytes(bytes.max(n)),
        (None, Loss::Exact(_)) if t.orphaned_bytes == Some(0) => Loss::AboutBytes(bytes),
        (None, Loss::Exact(_) | Loss::Records(_) | Loss::AboutRecords(_) | Loss::Unknown) => t.lost,
    };
    t.orphaned_bytes = Some(bytes);
    t.orphaned_partitions = partitions.to_vec();
    // The count replaces an estimate. After a complete drain, no gate has acknowledged these records.
    if let Some(records) = records.filter(|_| !t.lost.exact()) {
        t.lost = crate::state::types::sync_standby::counted_loss(&group.spec, t, records);
    }
    group.revision = revision;
    let found = Event::OrphanedFound { group: name.clone(), epoch, member: member.clone(), bytes };
    Ok(if is_known || records == Some(0) || lost.is_some_and(Loss::is_nothing) {
        vec![]
    } else {
        vec![found]
    })
}

/// Records the start or the end of a rewind. Only a success replaces an end: the leader may have given up too early.
pub(super) fn record_rewind(
    state: &mut State,
    revision: Revision,
    name: &GroupName,
    epoch: Epoch,
    rewind: &crate::Rewind,
) -> Result<(), Rejected> {
    let group = state.group_mut(name)?;
    let found = group.epoch_last();
    let mut all = group.transition.iter_mut().chain(group.history.iter_mut().rev());
    let Some(t) = all.find(|t| t.epoch == epoch) else {
        return Err(Rejected::StaleEpoch { group: name.clone(), given: epoch, found });
    };
    let is_done = matches!(rewind.end, Some(crate::RewindEnd::Done { .. }));
    match t.rewinds.iter_mut().find(|known| known.member == rewind.member) {
        Some(known) if known.end.is_none() || is_done => known.end.clone_from(&rewind.end),
        Some(_) => return Ok(()),
        None => t.rewinds.push(rewind.clone()),
    }
    group.revision = revision;
    state.revision = revision;
    Ok(())
}

/// Takes the transition of that epoch out of its group, if it is in that phase.
fn take<'a>(
    state: &'a mut State,
    revision: Revision,
    name: &GroupName,
    epoch: Epoch,
    needed: Phase,
) -> Result<(&'a mut Group, Transition), Rejected> {
    let group = state.group_mut(name)?;
    let found = group.epoch_last();
    let stale = || Rejected::StaleEpoch { group: name.clone(), given: epoch, found };
    match group.transition.take() {
        Some(t) if t.epoch == epoch && t.phase == needed => {
            group.revision = revision;
            Ok((group, t))
        }
        Some(t) => {
            let wrong = Rejected::WrongPhase { group: name.clone(), epoch, found: t.phase, needed };
            let refused = if t.epoch == epoch { wrong } else { stale() };
            group.transition = Some(t);
            Err(refused)
        }
        None => Err(stale()),
    }
}

/// Ends the present phase and enters `next`.
fn pass(transition: &mut Transition, next: Phase, note: String, at: WallTime) -> Event {
    let event = record(transition, note, at);
    transition.phase = next;
    transition.phase_since = at;
    event
}

fn record(transition: &mut Transition, note: String, at: WallTime) -> Event {
    let us = at.since(transition.phase_since).as_micros() as u64;
    let phase = transition.phase;
    transition.phases.push(PhaseRecord { phase, started_at: transition.phase_since, us, note: note.clone() });
    Event::PhasePassed { group: transition.group.clone(), epoch: transition.epoch, phase, us, note }
}

fn finish(
    group: &mut Group,
    mut transition: Transition,
    outcome: TransitionOutcome,
    failure: Option<String>,
) -> Event {
    transition.outcome = Some(outcome);
    let event = Event::TransitionEnded {
        group: transition.group.clone(),
        epoch: transition.epoch,
        outcome,
        lost: transition.lost,
        failure,
    };
    group.history.push_back(transition);
    while group.history.len() > Group::HISTORY_MAX {
        // Until a primary has accepted writes, keep the group's first transition and the one of the present
        // primary.
        let present = group.primary.as_ref().map(|p| p.epoch);
        let served = group.history.iter().rposition(|t| t.phase == Phase::Settle);
        let begins = |i: &usize| group.history[*i].from.is_none();
        let first = (served.map_or(0, |i| i + 1)..group.history.len()).find(begins);
        let needed = |i: usize| Some(i) == first || Some(group.history[i].epoch) == present;
        let oldest =
            if group.was_never_open() { (0..group.history.len()).find(|i| !needed(*i)) } else { None };
        group.history.remove(oldest.unwrap_or(0));
    }
    event
}
