//! `slot_keys_survive`: no promoted server deletes a key, except a copy at the giver, and each key is reachable at the end.
//!
//! `one_slot_owner`: no two serving primaries claim a slot, unless one of them has given all its keys to the other.
//!
//! `moved_keys_are_found`: no client reads an existing key as missing, once a probe has seen the resharding.
//!
//! `receiver_needs_consent`: from then on, only an operator replaces a primary that receives keys.
//!
//! `unserved_is_shown`: `status` shows `slots_unserved` when keys stay unreachable while all shards serve.
//!
//! `slots_converge`: the rules end that state, and every shard serves again with its standbys.

use super::bus::{MOVED, SLOTS, Table, keys_of, model_slots, real_slots};
use super::setup::Harm;
use super::{CONVERGES_WITHIN_MS, World};
use crate::setup::{SITES, member_number, site};
use crate::{Defect, Violation};
use primacy_core::state::findings::FindingKind;
use primacy_core::view::AddressProof;
use primacy_core::view::{Facts, MemberStatus, ShardStatus};
use primacy_core::{Profile, Slots, Timings, Transition};
use primacy_rules::report::assess::{Source, Surroundings, assess};
use primacy_rules::report::record::{ClusterTimes, Trends};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The rules take a move for broken after 2 s, and a probe may read a table a second late.
const SHOWN_WITHIN_MS: u64 = 3_500;
const REPAIRED_WITHIN_MS: u64 = 8_000;
/// How long a run goes on although all is well. Gossip may still bring a harmful claim.
const CALM_FOR_MS: u64 = 3_000;
const REDIRECTIONS_MAX: usize = 5;

#[derive(Default)]
pub(super) struct Truth {
    /// The keys that the receiver has got, and those that it has lost with a primary.
    pub(super) moved: u32,
    lost: u32,
    /// Whether a probe has seen the resharding, and whether a primary has stopped before that.
    is_seen: bool,
    has_stopped_unseen: bool,
    /// The last answers of the two processes between which the mover works.
    answers: [Arc<ShardStatus>; 2],
    /// Whether all nodes have restarted.
    has_lost_answers: bool,
    /// The slots whose move no answer showed, when an operator replaced the giver while the receiver was down too.
    unknown_moves: Slots,
    /// The primary of the receiver, if it has stopped during a resharding that a probe had seen.
    stopped_receiver: Option<usize>,
    /// Since when keys are unreachable while all shards serve, and since when nothing hinders their repair.
    unreachable_since_ms: Option<u64>,
    repairable_since_ms: Option<u64>,
    well_since_ms: Option<u64>,
}

#[derive(PartialEq, Eq)]
enum Reply {
    Value,
    Missing,
    Error,
}

impl World {
    pub(super) fn note_answer(&mut self, m: usize, status: &MemberStatus) {
        let is_end = self.setup.primaries[..2].contains(&m) && self.servers[m].run == 1;
        let Some(shard) = status.condition.shard.as_ref().filter(|_| is_end) else { return };
        self.truth.is_seen |= !shard.moves.is_empty() || shard.slots != Table::new(&self.setup).slots(m);
        self.truth.answers[m / SITES] = shard.clone();
    }

    pub(super) fn forget_answers(&mut self) {
        self.truth.has_lost_answers = true;
    }

    pub(super) fn note_stop(&mut self, m: usize) {
        if self.setup.primaries[..2].contains(&m) && !self.truth.is_seen {
            self.truth.has_stopped_unseen = true;
        }
        let receives =
            self.mover.next.is_some() || self.servers[m].table.importing.iter().any(Option::is_some);
        if self.primary(self.setup.receiver) == Some(m) && self.truth.is_seen && receives {
            self.truth.stopped_receiver = Some(m);
        }
    }

    pub(super) fn check_deletion(&mut self, m: usize, deleted: u32) {
        let copies = if m / SITES == self.setup.giver { self.truth.moved } else { 0 };
        if self.primary(m / SITES) == Some(m) && self.servers[m].is_promoted && deleted & !copies != 0 {
            self.violate("slot_keys_survive", format!("m{m} deletes the keys {deleted:#b}"));
        }
    }

    pub(super) fn check_promotion(&mut self, t: &Transition) {
        let (Some(from), to) = (t.from.as_ref().map(member_number), member_number(&t.to)) else { return };
        let has_consent = t.loss_accepted && !t.is_by_rule();
        if to / SITES == self.setup.giver && from != to && !has_consent {
            self.count("giver_replaced_by_rule");
        }
        let answers = || self.truth.answers.iter();
        let open: Slots =
            answers().flat_map(|answer| &answer.moves).flat_map(|one| one.slots.ranges()).collect();
        let claimed: Slots = answers().flat_map(|answer| answer.slots.ranges()).collect();
        let moving = real_slots(|slot| MOVED.contains(&slot));
        if to / SITES == self.setup.giver && has_consent && !self.serves(self.setup.receiver) {
            let known = open.union(&self.truth.answers[self.setup.receiver].slots);
            self.truth.unknown_moves =
                if self.truth.has_lost_answers { moving.clone() } else { moving.without(&known) };
        }
        if to / SITES != self.setup.receiver {
            return;
        }
        let stopped_receiver = self.truth.stopped_receiver.take();
        if from == to {
            return;
        }
        let lost = self.truth.moved & !self.servers[to].data.keys & !self.truth.lost;
        self.truth.lost |= lost;
        if has_consent {
            self.count(if lost == 0 { "receiver_replaced_with_consent" } else { "keys_lost_with_consent" });
        } else if self.nodes.view.term.0 > 1 && open.is_empty() && moving.without(&claimed).is_empty() {
            // A new leader gets only the last answers, and they came between two slots.
            self.count("no_answer_shows_the_move, exempt");
        } else if stopped_receiver == Some(from) || (lost != 0 && !self.truth.has_stopped_unseen) {
            self.violate(
                "receiver_needs_consent",
                format!("m{to} replaces m{from}, and loses the keys {lost:#b}"),
            );
        }
    }

    pub(super) fn check(&mut self) {
        let serving: Vec<_> =
            (0..self.setup.shards).map(|shard| self.primary(shard).filter(|_| self.serves(shard))).collect();
        let mut unreachable = 0;
        for slot in 0..SLOTS {
            let owners: Vec<usize> =
                serving.iter().flatten().copied().filter(|m| self.owns(*m, slot)).collect();
            if owners.iter().filter(|m| !self.has_given(**m, slot)).count() > 1 {
                self.violate("one_slot_owner", format!("the servers {owners:?} claim slot {slot}"));
            }
            for key in [1 << (2 * slot), 2 << (2 * slot)] {
                let reply = |m: &usize| self.read(*m, slot, key, |to| serving[to / SITES]);
                let is_kept = key & self.truth.lost == 0;
                if is_kept && !owners.iter().any(|m| reply(m) == Reply::Value) {
                    unreachable |= key;
                }
                if let Some(m) = owners.iter().find(|m| is_kept && reply(m) == Reply::Missing) {
                    if self.truth.has_stopped_unseen {
                        self.count("missing_before_any_probe, exempt");
                    } else if model_slots(&self.truth.unknown_moves).any(|unknown| unknown == slot) {
                        self.count("missing_after_both_ends_failed, exempt");
                    } else {
                        self.violate(
                            "moved_keys_are_found",
                            format!("key {key:#b} of slot {slot} reads as missing at m{m}"),
                        );
                    }
                }
            }
        }
        self.check_unreachable(if serving.contains(&None) { 0 } else { unreachable });
    }

    /// Ends the run when all has been well for a while after the last fault, or when it is too late for that.
    pub(super) fn has_ended(&mut self) -> bool {
        if !self.lasting.is_empty() || self.mover.next.is_some() || !self.now_ms.is_multiple_of(100) {
            return false;
        }
        let fault = self.why_unwell();
        let well_ms = lasted_ms(&mut self.truth.well_since_ms, fault.is_none(), self.now_ms);
        let calm_ms = self.now_ms - self.last_fault_ms;
        if let Some((invariant, text)) = fault.filter(|_| calm_ms >= CONVERGES_WITHIN_MS) {
            self.violate(invariant, text);
        }
        let has_converged = well_ms.min(calm_ms) >= CALM_FOR_MS;
        if has_converged {
            self.count("converged");
        }
        has_converged
    }

    pub(super) fn serves(&self, shard: usize) -> bool {
        self.primary(shard).is_some_and(|m| self.servers[m].is_promoted && self.accepts_writes(m))
    }

    fn why_unwell(&self) -> Option<(&'static str, String)> {
        let mut primaries = Vec::new();
        for shard in 0..self.setup.shards {
            let is_settled = self.serves(shard) && self.group(shard)?.transition.is_none();
            match self.primary(shard).filter(|m| is_settled && self.standbys(*m).count() == SITES - 1) {
                Some(m) => primaries.push(m),
                None => {
                    return Some((
                        "slots_converge",
                        format!("g-{} lacks its primary or a standby", shard + 1),
                    ));
                }
            }
        }
        let kept = (0..2 * SLOTS).filter(|bit| self.truth.lost & (1_u32 << bit) == 0);
        let mut reads = kept.flat_map(|bit| primaries.iter().map(move |m| (*m, bit)));
        let direct = |to: usize| Some(to).filter(|to| primaries.contains(to));
        let (m, bit) = reads.find(|(m, bit)| self.read(*m, bit / 2, 1_u32 << bit, direct) != Reply::Value)?;
        Some((
            "slot_keys_survive",
            format!("a client of m{m} cannot reach key {:#b} of slot {}", 1_u32 << bit, bit / 2),
        ))
    }

    fn check_unreachable(&mut self, keys: u32) {
        let is_hindered =
            self.lasting.iter().any(|(_, harm)| matches!(harm, Harm::FailRepairs | Harm::MissGossip(_)));
        let is_watched = keys != 0 && self.nodes.elected_at_ms.is_none();
        let unreachable_ms = lasted_ms(&mut self.truth.unreachable_since_ms, is_watched, self.now_ms);
        if unreachable_ms >= SHOWN_WITHIN_MS && self.now_ms.is_multiple_of(500) {
            if self.shows_unserved() {
                self.count("shows_unserved");
            } else {
                self.violate(
                    "unserved_is_shown",
                    format!("status does not show that the keys {keys:#b} are unreachable"),
                );
            }
        }
        let is_repairable = is_watched && !is_hindered;
        if lasted_ms(&mut self.truth.repairable_since_ms, is_repairable, self.now_ms) >= REPAIRED_WITHIN_MS {
            self.violate(
                "slots_converge",
                format!("the keys {keys:#b} stay unreachable while all shards serve"),
            );
        }
    }

    fn shows_unserved(&self) -> bool {
        let around = Surroundings {
            source: Source::Leader,
            has_leader: true,
            own_proof: AddressProof::Given,
            times: ClusterTimes { timings: Timings::of(Profile::Lan), site: site(0), delays: vec![] },
            nodes: BTreeMap::new(),
            orphan_files: BTreeMap::new(),
            failed_hooks: BTreeMap::new(),
            lost_gates: BTreeMap::new(),
            gate_obstacles: BTreeMap::new(),
            refused_commits: BTreeMap::new(),
        };
        let mut view = self.nodes.view.clone();
        view.claims.retain(|_, _| !self.has(Defect::ClaimsNotAssessed));
        let facts = Facts { state: &self.state, view: &view, now: self.now(), wall: self.wall() };
        let assessment = assess(&facts, &around, &Trends::new(), None);
        assessment.groups.values().any(|group| group.has(FindingKind::SlotsUnserved))
    }

    /// Whether the server sends all clients of a slot on. What it still has of the slot are copies.
    fn has_given(&self, m: usize, slot: usize) -> bool {
        let server = &self.servers[m];
        server.table.migrating[slot].is_some() && server.data.keys & keys_of(slot) & !self.truth.moved == 0
    }

    /// What a client gets that asks `m` first. `route` says where a redirection leads it.
    fn read(&self, mut m: usize, slot: usize, key: u32, route: impl Fn(usize) -> Option<usize>) -> Reply {
        let mut is_asking = false;
        for _ in 0..REDIRECTIONS_MAX {
            let (table, has_key) = (&self.servers[m].table, self.servers[m].data.keys & key != 0);
            let Some(owner) = table.owners[slot] else { break };
            let asked = table.migrating[slot].filter(|_| owner == m && !has_key);
            if asked.is_none() && (owner == m || (is_asking && table.importing[slot].is_some())) {
                return if has_key { Reply::Value } else { Reply::Missing };
            }
            let Some(next) = route(asked.unwrap_or(owner)) else { break };
            (m, is_asking) = (next, asked.is_some());
        }
        Reply::Error
    }

    fn violate(&mut self, invariant: &'static str, text: String) {
        if self.violation.is_some() {
            return;
        }
        for m in 0..self.servers.len() {
            let super::Server { life, data, table, .. } = &self.servers[m];
            self.say(&format!("m{m} is {life:?}, has the keys {:#b} and {table:?}", data.keys));
        }
        self.violation = Some(Violation { invariant, text, at: self.now_ms * 1_000 });
    }
}

/// For how long a condition has held.
fn lasted_ms(since_ms: &mut Option<u64>, holds: bool, now_ms: u64) -> u64 {
    *since_ms = holds.then(|| since_ms.unwrap_or(now_ms));
    since_ms.map_or(0, |since| now_ms - since)
}
