//! What has happened in a run, and the invariants of clients without a gate: one writer, and no acknowledged write is lost
//! without a report.

use super::Servers;
use super::files::{Entrance, number_of};
use super::history::{Acknowledged, History};
use super::redis::Accepted;
use crate::check::Checker;
use bytes::Bytes;
use primacy_core::{Epoch, Group, Revision, State, Term, Transition, TransitionOutcome};
use primacy_sim::broken_by_promotion;
use std::collections::{BTreeMap, BTreeSet};

/// What happened, as seen by the servers, the clients and the committed state.
#[derive(Debug, Default)]
pub(crate) struct Truth {
    /// Whether the clients have stopped writing.
    pub(crate) over: bool,
    pub(super) history: History,
    /// The nodes that an operator has asked to remove.
    pub(super) removed: BTreeSet<u64>,
    /// When each new leader committed its first entry, with its term.
    pub(super) elections: Vec<(u64, Term)>,
    revision: Revision,
    /// The newest state of the group that any node has applied.
    pub(crate) group: Option<Group>,
    /// The epoch of each replication id that a promotion began.
    epochs: BTreeMap<String, Epoch>,
    promotions: BTreeMap<Epoch, Transition>,
    accepted: BTreeMap<Bytes, Accepted>,
    acknowledged: BTreeSet<Bytes>,
    /// For each lost write: the promotion that lost it, and its size in bytes.
    lost: BTreeMap<Bytes, (Epoch, u64)>,
}

impl Checker {
    /// A node has applied a new state.
    pub(crate) fn follow_group(&mut self, now_us: u64, servers: &Servers, state: &State) {
        if state.revision <= self.truth.revision {
            return;
        }
        self.truth.revision = state.revision;
        let term = state.leadership.as_ref().map(|leadership| leadership.term);
        let is_new = term != self.truth.elections.last().map(|(_, term)| *term);
        self.truth.elections.extend(term.filter(|_| is_new).map(|term| (now_us, term)));
        let Some(group) = state.groups.values().next() else { return };
        let before = self.truth.group.replace(group.clone());
        if let Some((primary, member)) = group.primary.as_ref().zip(group.primary_member()) {
            let known = self.truth.epochs.insert(primary.lineage.start.replid.clone(), primary.epoch);
            if known != Some(primary.epoch) {
                let last = before.as_ref().and_then(|b| b.primary.as_ref()).map(|p| p.epoch);
                let by = group.transition.iter().chain(&group.history).find(|t| t.epoch == primary.epoch);
                let broken =
                    broken_by_promotion(last.unwrap_or_default(), primary.epoch, by, group.spec.max_loss());
                if let Some((invariant, text)) = broken {
                    self.violate(invariant, now_us, text);
                }
                if by.is_none_or(|t| !t.lost_through_gates().is_nothing()) && last.is_some() {
                    self.truth.history.note_loss(now_us);
                }
                self.count_losses(servers, primary.epoch, number_of(&member.site));
            }
        }
        for transition in group.transition.iter().chain(&group.history) {
            self.truth.promotions.insert(transition.epoch, transition.clone());
        }
        let phase = |group: &Group| group.transition.as_ref().map(|t| (t.epoch, t.phase));
        if before.as_ref().and_then(phase) != phase(group) {
            self.trace(now_us, || match &group.transition {
                Some(t) => {
                    format!(
                        "transition {} to {} ({}): {}, {}",
                        t.epoch,
                        t.to,
                        t.cause,
                        t.phase,
                        t.loss_words()
                    )
                }
                None => "no transition".to_owned(),
            });
        }
        let roles = |group: &Group| {
            let primary = group
                .primary
                .as_ref()
                .map(|it| (it.witness, it.copy_node, it.fence.min_replicas, it.degraded));
            (primary, group.short_leases().is_some(), group.blocked.as_ref().map(|block| block.reason.code()))
        };
        if before.as_ref().map(roles) != Some(roles(group)) {
            self.trace(now_us, || {
                format!("witness, copy, quorum, degraded; short leases; block: {:?}", roles(group))
            });
        }
        let opened = group.history.back().filter(|t| t.outcome == Some(TransitionOutcome::Settled));
        let last = before.as_ref().and_then(|before| before.history.back()).map(|t| t.epoch);
        if let Some(t) = opened.filter(|t| Some(t.epoch) != last) {
            self.count(if t.planned { "switched_over" } else { "failed_over" });
            if t.rescue.is_some() {
                self.count("rescued");
            }
        }
    }

    /// A server has finished a turn.
    pub(crate) fn look_at_servers(&mut self, now_us: u64, servers: &Servers, site: u64, entrance: Entrance) {
        if let Some(command) = servers.with(site, |server| server.unknown_command.clone()).flatten() {
            self.violate("runs", now_us, format!("the model of Redis lacks {command}"));
        }
        // Where all clients use gates, the old primary may stay open.
        if entrance == Entrance::Gates {
            return;
        }
        let (accepted, of_a_freeze) = servers.take_accepted(site);
        for write in accepted {
            self.count(if of_a_freeze { "written_after_thaw" } else { "written" });
            if !of_a_freeze {
                self.truth.accepted.insert(write.key.clone(), write);
            }
        }
        let mut open = Vec::new();
        servers.each_running(|site, server| {
            if server.model.is_primary() && server.is_open(now_us) && !server.model.writes_because_of_freeze()
            {
                open.push((site, server.describe()));
            }
        });
        if let [one, other, ..] = open.as_slice() {
            let text = format!("m{} ({}) and m{} ({}) accept writes", one.0, one.1, other.0, other.1);
            self.violate("one_writer", now_us, text);
        }
    }

    /// A client has received the answer to a write.
    pub(super) fn acknowledged_write(&mut self, key: Bytes, write: Acknowledged) {
        self.truth.history.acknowledged.push(write);
        self.count("writes_acknowledged");
        self.truth.acknowledged.insert(key);
    }

    /// A promotion is committed. It loses the earlier accepted writes that its server does not have.
    fn count_losses(&mut self, servers: &Servers, epoch: Epoch, site: u64) {
        let truth = &mut self.truth;
        let earlier =
            |write: &Accepted| truth.epochs.get(&write.replid).is_some_and(|before| *before < epoch);
        let before: Vec<Accepted> =
            truth.accepted.extract_if(.., |_, write| earlier(write)).map(|(_, w)| w).collect();
        // If the server has ended again, its data is unknown.
        let lacks = servers.with(site, |server| {
            before
                .iter()
                .filter(|write| !server.data().keys.contains_key(&write.key))
                .cloned()
                .collect::<Vec<_>>()
        });
        let lost = lacks.into_iter().flatten().map(|write| (write.key.clone(), (epoch, write.bytes)));
        truth.lost.extend(lost);
        let kept = before.into_iter().filter(|write| !truth.lost.contains_key(&write.key));
        // A later promotion may still lose these writes.
        truth.accepted.extend(kept.map(|write| (write.key.clone(), write)));
    }

    /// Checks at the end of a run that every acknowledged write still exists, or that the promotion that lost
    /// it reported a loss at least as large.
    pub(crate) fn settle_writes(&mut self, now_us: u64, servers: &Servers) {
        let group = self.truth.group.as_ref();
        let Some((primary, member)) =
            group.and_then(|group| group.primary.as_ref().zip(group.primary_member()))
        else {
            return;
        };
        let Some(data) = servers.with(number_of(&member.site), |server| server.data().clone()) else {
            return;
        };
        let acknowledged = &self.truth.acknowledged;
        let missing = self.truth.accepted.values().find(|write| {
            let own = self.truth.epochs.get(&write.replid) == Some(&primary.epoch);
            own && acknowledged.contains(&write.key) && !data.keys.contains_key(&write.key)
        });
        let missing = missing.map(|Accepted { key, replid, end, .. }| {
            format!("{key:?}, written to the primary at {replid}:{end}, is missing there")
        });
        let mut lost: BTreeMap<Epoch, u64> = BTreeMap::new();
        for (_, (epoch, bytes)) in self.truth.lost.iter().filter(|(key, _)| acknowledged.contains(*key)) {
            *lost.entry(*epoch).or_default() += bytes;
        }
        if let Some(text) = missing {
            self.violate("acknowledged_survives", now_us, text);
        }
        for (epoch, bytes) in lost {
            let Some(by) = self.truth.promotions.get(&epoch) else { continue };
            let text = format!(
                "transition {epoch} ({}) lost {bytes} acknowledged bytes and reports {}",
                by.cause, by.lost
            );
            let reported = by.lost.bytes();
            self.count("losses");
            self.trace(now_us, || text.clone());
            if reported.is_some_and(|reported| bytes > reported) {
                self.violate("acknowledged_survives", now_us, text);
            }
        }
    }
}
