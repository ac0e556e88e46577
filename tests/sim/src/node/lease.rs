//! Leases. A lease counts from the moment at which its node asked for it. The leader grants it by the rules
//! of core, under its own quorum lease.

use crate::coverage::Mark;
use crate::defect::Defect;
use crate::message::{LeaseAsk, Message};
use crate::setup::{MEMBERS_MAX, member, member_number, node_id};
use crate::world::World;
use primacy_core::view::WitnessGrant;
use primacy_core::{Epoch, Moment};
use primacy_rules::decide::{lease, short_leases};
use std::time::Duration;

const AGAIN_AFTER: Duration = Duration::from_millis(50);

/// The leases of a node, and its request under way.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Leases {
    pub(crate) epoch: Epoch,
    pub(crate) until: Moment,
    replies_until: Moment,
    /// Whether the last request named short leases.
    asks_short: bool,
    pub(crate) witness_until: Moment,
    mirrors_until: [Moment; MEMBERS_MAX],
    wanted: Option<(Epoch, bool, u8)>,
    refused: bool,
    last_at: Option<Moment>,
    under_way: Option<(u32, Moment)>,
    /// When this node last closed its witness.
    let_go: Moment,
}

impl Leases {
    /// The witness is closed. To attach again the node needs a lease that it asks for later.
    pub(crate) fn let_go(&mut self, at: Moment) {
        (self.let_go, self.witness_until) = (at, Moment(0));
    }

    pub(crate) fn until(&self, epoch: Epoch, at: Moment) -> Option<Moment> {
        Some(self.until).filter(|until| self.epoch == epoch && *until > at)
    }

    /// Until when replies may rely on the lease.
    pub(crate) fn replies(&self, epoch: Epoch, at: Moment) -> Option<Moment> {
        Some(self.replies_until).filter(|until| self.epoch == epoch && *until > at)
    }

    /// Until when this node may run the mirror into a member.
    pub(crate) fn mirror(&self, m: usize, epoch: Epoch, at: Moment) -> Option<Moment> {
        self.mirrors_until.get(m).copied().filter(|until| self.epoch == epoch && *until > at)
    }

    pub(crate) fn witness(&self, epoch: Epoch, at: Moment) -> Option<Moment> {
        Some(self.witness_until).filter(|until| self.epoch == epoch && *until > at)
    }
}

/// The members whose bits are set.
fn members_of(bits: u8) -> impl Iterator<Item = usize> {
    (0..MEMBERS_MAX).filter(move |m| bits & 1 << m != 0)
}

impl World {
    fn wanted(&self, n: usize) -> Option<(Epoch, bool, u8)> {
        let group = self.nodes[n].group()?;
        let primary = group.primary.as_ref()?;
        let witness = primary.witness == Some(node_id(n)) && group.spec.is_redis();
        let standbys = self.mirrored(n).map_or_default(|(.., standbys)| standbys);
        let mirrors = standbys.into_iter().fold(0, |of, m| of | 1 << m);
        let wants = witness || self.nodes[n].gate.is_some() || mirrors != 0;
        wants.then_some((primary.epoch, witness, mirrors))
    }

    pub(crate) fn lease_tick(&mut self, n: usize) {
        let at = self.clock(n);
        let renew = Duration::from_micros(self.setup.timings.lease_renew);
        let is_short = self.nodes[n].group().is_some_and(|group| group.short_leases().is_some());
        let wanted = self.wanted(n);
        let leases = &mut self.nodes[n].leases;
        let news = wanted.is_some() && leases.wanted != wanted;
        leases.wanted = wanted;
        if leases.under_way.is_some_and(|(_, since)| at >= since.after(renew)) {
            (leases.under_way, leases.refused) = (None, true);
        }
        let Some((epoch, witness, mirrors)) = wanted else { return };
        if leases.under_way.is_some() {
            leases.refused |= news;
            return;
        }
        let every = if leases.refused {
            AGAIN_AFTER
        } else if is_short {
            short_leases::RENEW_EVERY
        } else {
            renew
        };
        if !news && leases.last_at.is_some_and(|last| at < last.after(every)) {
            return;
        }
        leases.last_at = Some(at);
        let Some(leader) = self.nodes[n].raft.leader else { return };
        let id = self.fresh_ask();
        let sync_since = self.nodes[n].group().map_or_default(lease::terms);
        let switchover = self.nodes[n].group().and_then(lease::kafka_switchover).map(|t| t.epoch);
        let leases = &mut self.nodes[n].leases;
        (leases.under_way, leases.asks_short) = (Some((id, at)), is_short);
        let ask = LeaseAsk { epoch, witness, mirrors, sync_since, closed_before: leases.let_go, switchover };
        self.send_to_node(n, leader, Message::Renew { id, asks: vec![ask] });
    }

    /// The leader answers a request for leases.
    pub(crate) fn grant(&mut self, n: usize, to: usize, id: u32, asks: &[LeaseAsk]) {
        let at = self.clock(n);
        let (mut grants, mut ttl) = (None, Duration::ZERO);
        if self.has_authority(n) || self.has(Defect::GrantWithoutQuorum) {
            grants = self.grants(n, to, asks, at);
            let node = &self.nodes[n];
            ttl = node
                .leader_state
                .as_ref()
                .map_or(ttl, |leader_state| lease::ttl(&node.state, &leader_state.view));
        }
        for grant in grants.iter().flatten().filter(|grant| grant.switchover.is_none()) {
            crate::invariant::lease::granted(self, n, to, grant.epoch);
        }
        self.send_to_node(n, to, Message::Renewed { id, ttl, grants });
    }

    fn grants(&mut self, n: usize, to: usize, asks: &[LeaseAsk], at: Moment) -> Option<Vec<LeaseAsk>> {
        let (defect, late) = (self.defect, self.has(Defect::LeaseAfterIntent));
        let node = &mut self.nodes[n];
        let (leader_state, group) = (node.leader_state.as_mut()?, node.state.groups.values().next()?);
        let mut granted = vec![];
        for ask in asks {
            let may = lease::may_grant(group, ask.epoch);
            let after_intent = late && may == Err(lease::NoLease::Intent);
            if (may.is_err() && !after_intent) || !lease::knows_terms(group, ask.sync_since) {
                self.coverage.mark(Mark::LeaseRefused);
                let view = &mut leader_state.view;
                let drains =
                    ask.switchover.and_then(|t| lease::renew_for_drain(group, node_id(to), t, view, at));
                granted.extend(drains.map(|m| LeaseAsk {
                    witness: false,
                    mirrors: 1 << member_number(&m),
                    ..*ask
                }));
                continue;
            }
            let to_id = node_id(to);
            let may_witness = lease::may_witness(group, to_id, &leader_state.view, at).is_ok();
            let witness = ask.witness && (may_witness || defect == Some(Defect::TwoWitnesses));
            if defect != Some(Defect::GrantForgotten) && !after_intent {
                leader_state.view.grant(group, to_id, at);
            }
            if witness {
                let grant = WitnessGrant { epoch: ask.epoch, at, closed_before: ask.closed_before };
                leader_state.view.grant_witness(&group.spec.name, to_id, grant);
            }
            let mut mirrors = 0;
            for m in members_of(ask.mirrors) {
                let may = lease::may_mirror(group, &member(m), to_id, &leader_state.view, at).is_ok();
                if may || defect == Some(Defect::TwoMirrors) {
                    mirrors |= 1 << m;
                    leader_state
                        .view
                        .mirror_granted
                        .insert((group.spec.name.clone(), member(m)), (to_id, at));
                }
            }
            granted.push(LeaseAsk { witness, mirrors, switchover: None, ..*ask });
        }
        Some(granted)
    }

    pub(crate) fn granted(&mut self, n: usize, id: u32, ttl: Duration, grants: Option<&[LeaseAsk]>) {
        let from_receipt = self.has(Defect::LeaseFromReceipt);
        let at = self.clock(n);
        let leases = &mut self.nodes[n].leases;
        let Some((_, asked_at)) = leases.under_way.filter(|(asked, _)| *asked == id) else { return };
        leases.under_way = None;
        let grants = grants.unwrap_or_default();
        leases.refused = !leases.wanted.is_none_or(|(epoch, witness, _)| {
            grants.iter().any(|g| g.epoch == epoch && g.switchover.is_none() && (g.witness || !witness))
        });
        let until = if from_receipt { at.after(ttl * 2) } else { asked_at.after(ttl) };
        for grant in grants {
            if leases.epoch != grant.epoch {
                (leases.epoch, leases.until, leases.witness_until) = (grant.epoch, Moment(0), Moment(0));
                (leases.replies_until, leases.mirrors_until) = (Moment(0), [Moment(0); MEMBERS_MAX]);
            }
            for m in members_of(grant.mirrors) {
                leases.mirrors_until[m] = leases.mirrors_until[m].max(until);
            }
            if grant.switchover.is_some() {
                continue;
            }
            leases.until = leases.until.max(until);
            let for_replies =
                if leases.asks_short { until.min(asked_at.after(short_leases::TTL)) } else { until };
            leases.replies_until = leases.replies_until.max(for_replies);
            let witness = grant.witness && asked_at > leases.let_go;
            if witness {
                leases.witness_until = leases.witness_until.max(until);
            }
            leases.refused |= witness != grant.witness;
        }
        let mirrors = grants.iter().fold(0, |of, grant| of | grant.mirrors);
        for m in members_of(mirrors) {
            crate::invariant::mirrored::leased(self, n, m);
        }
        self.nodes[n].reconcile = true;
        self.touched.witness = true;
    }
}
