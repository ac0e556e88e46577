//! The standbys confirm held replies while the lease is missing, or while the copy of the stream stalls.

use crate::defect::Defect;
use crate::message::{Answer, Control};
use crate::setup::member_number;
use crate::world::World;
use primacy_core::Moment;
use primacy_rules::decide::standby_confirmation;
use std::collections::BTreeMap;
use std::time::Duration;

/// For so long replies wait for the copy of the stream alone.
const HESITATION: Duration = Duration::from_millis(120);
const CONFIRMED_WITHIN: Duration = Duration::from_secs(1);

/// One round of questions to all standbys.
pub(super) struct Round {
    since: Moment,
    /// The last barrier that was answered before the round began, and its offset.
    barrier: u32,
    offset: u64,
    /// The standbys that have not confirmed, each with the question that it has not answered.
    open: BTreeMap<usize, Option<u32>>,
    least: u64,
}

impl World {
    /// Until when this node's probes let requests pass without a lease.
    pub(super) fn confirmed_until(&self, n: usize, at: Moment) -> Option<Moment> {
        // Safety must not rest on the probes, so in half of the runs they never close a gate.
        if self.setup.ignores_probes {
            return Some(at.after(Duration::from_mins(1)));
        }
        let node = &self.nodes[n];
        let until = standby_confirmation::until(node.group()?, |member| {
            node.own.get(&member_number(member))?.last_answer().map(|(at, status)| (at, status.clone()))
        });
        until.filter(|until| *until > at)
    }

    /// Begins a round if replies need one, and asks each standby that is not asked at present.
    pub(super) fn ask_standbys(&mut self, n: usize) {
        let (at, is_leased) = (self.clock(n), self.gate_is_leased(n));
        if !is_leased && self.has(Defect::StandbysNotAsked) {
            return;
        }
        let node = &mut self.nodes[n];
        let (Some(group), Some(gate)) = (node.state.groups.values().next(), node.gate.as_mut()) else {
            return;
        };
        gate.round.take_if(|round| at.since(round.since) > CONFIRMED_WITHIN);
        let is_needed =
            gate.answered.front().is_some_and(|first| !is_leased || at.since(first.at) > HESITATION);
        if let Some(last) = gate.answered.back().filter(|_| is_needed && gate.round.is_none())
            && let Some(standbys) = standby_confirmation::standbys(group)
        {
            let open = standbys.iter().map(|m| (member_number(&m.name), None)).collect();
            gate.round =
                Some(Round { since: at, barrier: last.id, offset: last.offset, open, least: u64::MAX });
        }
        let open = gate.round.iter().flat_map(|round| &round.open);
        let unasked: Vec<usize> = open.filter(|(_, id)| id.is_none()).map(|(m, _)| *m).collect();
        for m in unasked {
            let asked = self.ask_member(n, m, None, Control::Probe).map(|(id, _)| id);
            if let Some(round) = self.nodes[n].gate.as_mut().and_then(|gate| gate.round.as_mut()) {
                round.open.insert(m, asked);
            }
        }
    }

    /// A standby has answered. Returns false if the answer belongs to another request.
    pub(crate) fn standby_answered(&mut self, n: usize, m: usize, id: u32, answer: &Answer) -> bool {
        let one_suffices = self.has(Defect::OneStandbyConfirms);
        let takes_later_ones = self.has(Defect::ConfirmationOvertaken);
        let node = &mut self.nodes[n];
        let (Some(group), Some(gate)) = (node.state.groups.values().next(), node.gate.as_mut()) else {
            return false;
        };
        let Some(round) = gate.round.as_mut().filter(|round| round.open.get(&m) == Some(&Some(id))) else {
            return false;
        };
        let (Answer::Status(status), Some(primary), Some(member)) =
            (answer, &group.primary, group.primary_member())
        else {
            return true;
        };
        match standby_confirmation::offset(primary, member, (&**status).into()) {
            Ok(applied) if applied >= round.offset => {
                round.least = round.least.min(applied);
                round.open.remove(&m);
                if round.open.is_empty() || one_suffices {
                    let later = gate.answered.back().filter(|_| takes_later_ones);
                    gate.confirmed_barrier = later.map_or(round.barrier, |last| last.id);
                    gate.confirmed = gate.confirmed.max(round.least);
                    gate.round = None;
                    self.gate_covered(n);
                }
            }
            Ok(_) => drop(round.open.insert(m, None)),
            // The round times out.
            Err(_) => {}
        }
        true
    }
}
