//! Turns each committed event into log lines, the spans of transitions and counters, once and on the leader
//! only.

use super::losses::{self, Losses};
use metrics::{counter, histogram};
use primacy_core::view::View;
use primacy_core::{Epoch, Event, EventBatch, GroupName, MemberName, Revision, State};
use primacy_rules::decide::plan::Wait;
use std::collections::BTreeMap;
use tracing::{Span, info, info_span, warn};

/// Follows the committed events while this node leads.
pub(super) struct EventLog {
    seen: Revision,
    spans: BTreeMap<GroupName, (Epoch, Span)>,
    /// What each group waits for.
    waits: BTreeMap<GroupName, String>,
    losses: Losses,
    /// The transitions that have ended, and whose outage is not counted yet.
    uncounted: Vec<(GroupName, Epoch)>,
}

impl EventLog {
    /// Begins after the events that are committed already. A transition under way gets its span.
    pub(super) fn begin(state: &State) -> EventLog {
        let mut log = EventLog {
            seen: state.revision,
            spans: BTreeMap::new(),
            waits: BTreeMap::new(),
            losses: Losses::default(),
            uncounted: Vec::new(),
        };
        for (name, group) in &state.groups {
            let lasting = group.history.iter().filter(|t| t.holds_acknowledgements());
            log.uncounted.extend(lasting.map(|t| (name.clone(), t.epoch)));
            if let Some(t) = &group.transition {
                let from = t.from.as_ref().map_or("none", |m| m.as_str());
                log.open(name, t.epoch, from, t.to.as_str(), t.cause.word());
            }
        }
        log
    }

    /// Logs what a group waits for, once for each reason.
    pub(super) fn wait(&mut self, group: &GroupName, wait: Option<Wait>) {
        let Some(Wait { reason, .. }) = wait else {
            self.waits.remove(group);
            return;
        };
        if self.waits.get(group) != Some(&reason) {
            info!(%group, reason, "the group waits");
            self.waits.insert(group.clone(), reason);
        }
    }

    /// Takes from the view what the count of losses needs. Call it before [`EventLog::follow`].
    pub(super) fn note_streams(&mut self, state: &State, view: &View) {
        let batches = state.events_after(self.seen.max(state.compacted)).into_iter().flatten();
        for event in batches.flat_map(|batch| &batch.events) {
            if let Event::TransitionStarted { group, .. } = event
                && let Some(group) = state.groups.get(group)
            {
                self.losses.note_started(group, view);
            }
        }
    }

    /// Logs the events that were committed since the last call.
    pub(super) fn follow(&mut self, state: &State) {
        let after = self.seen.max(state.compacted);
        if let Ok(batches) = state.events_after(after) {
            for batch in batches {
                self.log_batch(state, batch);
            }
        }
        self.seen = state.revision;
        self.count_outages(state);
    }

    /// Counts the outages that have ended. One that outlasts its transition ends without an event.
    fn count_outages(&mut self, state: &State) {
        self.uncounted.retain(|(name, epoch)| {
            let mut history = state.groups.get(name).into_iter().flat_map(|group| &group.history);
            let Some(t) = history.rfind(|t| t.epoch == *epoch) else { return false };
            if let Some(outage_ms) = t.outage_ms() {
                histogram!("primacy_transition_outage_seconds", "group" => name.to_string())
                    .record(outage_ms / 1e3);
            }
            t.holds_acknowledgements()
        });
    }

    /// The span of the transition of that epoch, or an empty one.
    pub(super) fn span(&self, group: &GroupName, epoch: Epoch) -> Span {
        match self.spans.get(group) {
            Some((of, span)) if *of == epoch => span.clone(),
            _ => Span::none(),
        }
    }

    fn open(&mut self, group: &GroupName, epoch: Epoch, from: &str, to: &str, cause: &str) {
        let span = info_span!("transition", %group, epoch = epoch.0, from, to, cause);
        self.spans.insert(group.clone(), (epoch, span));
    }

    fn log_batch(&mut self, state: &State, batch: &EventBatch) {
        for event in &batch.events {
            counter!("primacy_events_total", "event" => event.word()).increment(1);
            self.log_event(state, event);
        }
    }

    fn log_event(&mut self, state: &State, event: &Event) {
        match event {
            Event::LeadershipAssumed { node, term } => {
                info!(node = node.0, term = term.0, "leadership assumed");
            }
            Event::GroupConfigured { group } => info!(%group, "group configured"),
            Event::GroupRemoved { group } => info!(%group, "group removed"),
            Event::TransitionStarted { group, epoch, from, to, cause } => {
                let from = from.as_ref().map_or("none", |m| m.as_str());
                self.open(group, *epoch, from, to.as_str(), cause.word());
                let _in = self.span(group, *epoch).entered();
                info!("transition started");
            }
            Event::PhasePassed { group, epoch, phase, us, note } => {
                let _in = self.span(group, *epoch).entered();
                info!(phase = phase.word(), ms = ms(*us), note, "phase passed");
                histogram!("primacy_phase_seconds", "phase" => phase.word()).record(*us as f64 / 1e6);
            }
            Event::PrimaryChanged { group, epoch, member, site, address, .. } => {
                let _in = self.span(group, *epoch).entered();
                info!(%member, %site, %address, "primary changed");
            }
            Event::FenceChanged { group, epoch, fence } => {
                let replicas: Vec<&str> = fence.replicas.iter().map(MemberName::as_str).collect();
                let replicas = replicas.join(", ");
                info!(%group, epoch = epoch.0, min_replicas = fence.min_replicas, replicas, "fence quorum changed");
            }
            Event::WitnessAppointed { group, epoch, node } => {
                info!(%group, epoch = epoch.0, node = node.map(|n| n.0), "witness appointed");
            }
            Event::HolderAppointed { group, epoch, node, degraded } => {
                info!(%group, epoch = epoch.0, node = node.map(|n| n.0), degraded, "node for the remote copy appointed");
            }
            Event::OrphanedFound { group, epoch, member, bytes } => {
                warn!(%group, epoch = epoch.0, %member, bytes, "the old primary is back with data that no other member has");
                if let Some(group) = state.groups.get(group) {
                    losses::note_orphaned(group, *epoch, *bytes);
                }
            }
            Event::TransitionEnded { group, epoch, outcome, lost, failure } => {
                let span = self.span(group, *epoch);
                let _in = span.enter();
                info!(outcome = outcome.word(), %lost, failure, "transition ended");
                self.count_ended(state, group, *epoch);
            }
            Event::GroupPaused { group, by } => info!(%group, by, "group paused"),
            Event::GroupResumed { group, by } => info!(%group, by, "group resumed"),
            Event::GroupBlocked { group, reason } => {
                warn!(%group, reason = %reason, remedy = reason.remedy(group), "group blocked");
            }
            Event::GroupUnblocked { group } => info!(%group, "group no longer blocked"),
        }
    }

    fn count_ended(&mut self, state: &State, name: &GroupName, epoch: Epoch) {
        let Some(group) = state.groups.get(name) else { return };
        let Some(t) = group.history.iter().rev().find(|t| t.epoch == epoch) else { return };
        let outcome = t.outcome.map_or("under_way", |o| o.word());
        let labels =
            [("group", name.to_string()), ("cause", t.cause.word().into()), ("outcome", outcome.into())];
        counter!("primacy_transitions_total", &labels).increment(1);
        self.uncounted.push((name.clone(), epoch));
        self.losses.note_ended(group, t);
        if let Some(bytes) = t.lost_by_clients().bytes() {
            counter!("primacy_transition_lost_bytes_total", "group" => name.to_string()).increment(bytes);
        }
        if self.spans.get(name).is_some_and(|(of, _)| *of == epoch) {
            self.spans.remove(name);
        }
    }
}

fn ms(us: u64) -> f64 {
    us as f64 / 1e3
}
