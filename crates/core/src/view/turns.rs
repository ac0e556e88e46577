//! How long the event loop of a primary takes for a turn.
//!
//! Redis checks its replicas in every tenth turn of its timer, and a turn of the timer waits for the end of a
//! turn of the event loop. So long turns delay the moment at which a primary notices a lost replica.

use super::{MemberStatus, View};
use crate::{Group, MemberName, NodeId};
use std::collections::VecDeque;
use std::time::Duration;

/// Turns of the timer between two checks of the replicas, with `hz 10`.
const TURNS: u32 = 10;
/// The passive bound allows for turns of this length.
pub const TURN_COVERED: Duration = Duration::from_millis(20);
/// A longer turn is a single long command. The nodes then report the server as busy.
const TURN_MAX: Duration = Duration::from_millis(300);

/// How long the last answers of a process to a node at its site took. Each answer waited for a turn, as the
/// timer does.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Turns {
    run_id: String,
    waits: VecDeque<Duration>,
}

impl Turns {
    fn record(&mut self, status: &MemberStatus) {
        if self.run_id != status.run_id {
            *self = Turns { run_id: status.run_id.clone(), waits: VecDeque::new() };
        }
        if self.waits.len() >= TURNS as usize {
            self.waits.pop_front();
        }
        self.waits.push_back(Duration::from_micros(status.rtt_us).min(TURN_MAX));
    }

    fn beyond_covered(&self) -> Duration {
        let count = u32::try_from(self.waits.len()).unwrap_or(TURNS).max(1);
        let ten = self.waits.iter().sum::<Duration>() * TURNS / count;
        ten.saturating_sub(TURN_COVERED * TURNS)
    }
}

impl View {
    /// Takes in how long an answer of the primary to a node took.
    pub(super) fn record_turn(
        &mut self,
        group: &Group,
        member: &MemberName,
        node: NodeId,
        status: &MemberStatus,
    ) {
        let site = group.spec.member(member).map(|m| &m.site);
        if site.is_some() && self.nodes.get(&node) == site {
            self.turns.entry(group.spec.name.clone()).or_default().record(status);
        }
    }

    /// Within this time the group's primary notices that a replica is silent, given the last turns.
    pub fn passive_bound(&self, group: &Group) -> Duration {
        let run_id = group.primary.as_ref().map(|p| &p.lineage.run_id);
        let turns = self.turns.get(&group.spec.name).filter(|turns| Some(&turns.run_id) == run_id);
        self.times.passive_bound + turns.map_or(Duration::ZERO, Turns::beyond_covered)
    }
}
