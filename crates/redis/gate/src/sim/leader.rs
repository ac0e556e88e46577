//! The faults of a run, and the leader's steps in switchovers and failovers.

use super::executor::{below, has_come, ms, now, one_in, pick, sleep, timeout, trace, until, up_to};
use super::group::{Ending, Group, Phase, Scenario, Setup};
use super::invariants::ensure;
use super::member::Role;
use super::node::{Node, Report};
use std::rc::Rc;
use std::time::Duration;

/// How long the leader waits for the reports of the gates.
const REPORTS_WITHIN: Duration = ms(400);
/// `CLIENT PAUSE` ends by itself.
const PAUSE: Duration = ms(2_500);

#[derive(Clone, Copy, Debug)]
enum Loss {
    Kill,
    Freeze,
    Cut,
}

#[derive(Clone, Copy, Debug)]
enum Fault {
    SilentNode,
    LostLease,
    CutPath,
    FrozenMember,
    StalledCopy,
    Refusals,
    PausedWrites,
    Evictions,
    KilledClients,
    RestartedStandby,
}

/// The faults that end by themselves, so that a switch may overlap them.
const STALLS: [Fault; 5] =
    [Fault::SilentNode, Fault::LostLease, Fault::CutPath, Fault::FrozenMember, Fault::StalledCopy];

struct Leader<'a> {
    group: &'a Rc<Group>,
    nodes: &'a [Rc<Node>],
}

pub(super) async fn run(group: &Rc<Group>, nodes: &[Rc<Node>]) {
    let leader = Leader { group, nodes };
    for _ in 0..2 + below(2) {
        sleep(up_to(ms(300))).await;
        leader.step("begins").await;
        if group.scenario == Scenario::Switchovers {
            leader.switch_over().await;
        } else {
            leader.disturb().await;
        }
        group.copied.until(|| group.is_standby_level(&group.term())).await;
        // Without leases, a gate that misses a switch and the switch back cannot tell that its primary was a replica.
        let have_heard = || nodes.iter().all(|node| node.report.get() != Report::None);
        group.reported.until(|| group.holds_replies || have_heard()).await;
    }
    until(|| has_come(group.healthy_since.get().unwrap())).await;
    leader.step("ends").await;
    sleep(ms(100)).await;
    group.ended_at.set(Some(now()));
}

impl Leader<'_> {
    async fn disturb(&self) {
        let mut healthy_at = self.group.healthy_since.take().unwrap();
        let mut inject = async |fault, time| {
            healthy_at = healthy_at.max(now().after(time));
            self.inject(fault, time).await;
        };
        while one_in(3) {
            // Some outlast the patience of a gate.
            inject(pick(&STALLS), if one_in(30) { ms(16_000) } else { up_to(ms(4_000)) }).await;
        }
        if self.group.setup != Setup::Unshared && one_in(2) {
            inject(pick(&[Fault::PausedWrites, Fault::Evictions]), up_to(ms(9_000))).await;
        }
        match below(8) {
            0 => self.switch_over().await,
            1 | 2 => {
                inject(Fault::SilentNode, REPORTS_WITHIN + up_to(ms(4_000))).await;
                self.switch_over().await;
            }
            3..6 => self.fail_over(pick(&[Loss::Kill, Loss::Freeze, Loss::Cut])).await,
            6 => inject(Fault::Refusals, up_to(ms(5_000))).await,
            _ => inject(pick(&[Fault::KilledClients, Fault::RestartedStandby]), up_to(ms(500))).await,
        }
        self.group.healthy_since.set(Some(healthy_at.max(now())));
    }

    async fn inject(&self, fault: Fault, time: Duration) {
        let (group, node, site, end) = (self.group, pick(self.nodes), below(2), now().after(time));
        let primary = group.term().site;
        trace!("leader: {fault:?} until {} (node {}, member {site})", end.0, node.site);
        match fault {
            Fault::SilentNode => node.silent_until.set(end),
            Fault::LostLease => node.lose_lease(end),
            Fault::CutPath => node.paths[site].cut_until.set(end),
            Fault::FrozenMember => group.member(site).frozen_until = end,
            Fault::StalledCopy => group.copies_resume_at[site].set(end),
            Fault::KilledClients => group.member(site).peers.retain(|_, _| one_in(2)),
            Fault::Refusals => {
                group.member(primary).writes.min_replicas = 1;
                sleep(time).await;
                self.step("ends the refusals").await;
                group.member(primary).lift_fence();
            }
            Fault::PausedWrites => {
                group.member(primary).writes.paused_until_us = end.after(PAUSE).0;
                sleep(time).await;
                // No order is promised in which the connections go on.
                group.member(primary).peers.values().rev().for_each(|peer| peer.wake());
                group.member(primary).lift_fence();
            }
            Fault::Evictions => group.member(site).evicts_until = end,
            Fault::RestartedStandby => {
                group.member(1 - primary).kill();
                sleep(time).await;
                group.member(1 - primary).restart();
                group.written.notify();
            }
        }
    }

    async fn switch_over(&self) {
        let (group, term) = (self.group, self.group.term());
        self.decide(Phase::Switchover);
        let have_stopped = self.await_reports(Report::Stopped).await;
        if self.nodes.iter().any(|node| node.report.get() == Report::Busy) {
            return self.decide(Phase::Open);
        }
        self.step_at(term.site, "fences").await;
        self.fence(term.site);
        let drained = timeout(ms(500), group.copied.until(|| group.is_standby_level(&term))).await;
        if drained.is_none() || one_in(5) || group.member(1 - term.site).frozen_until > now() {
            self.step_at(term.site, "rolls back").await;
            group.member(term.site).lift_fence();
            return self.decide(Phase::Open);
        }
        term.ending.set(Some(if have_stopped { Ending::Switchover } else { Ending::ForcedSwitchover }));
        self.promote(1 - term.site).await;
        self.await_reports(Report::Moved).await;
        self.await_leases().await;
        futures::join!(self.demote(term.site), self.open(1 - term.site));
    }

    async fn fail_over(&self, loss: Loss) {
        let (group, term) = (self.group, self.group.term());
        let back_at = now().after(ms(200) + up_to(ms(5_000)));
        trace!("leader: {loss:?} of member {} until {}", term.site, back_at.0);
        match loss {
            Loss::Kill => group.member(term.site).kill(),
            Loss::Freeze => group.member(term.site).frozen_until = back_at,
            Loss::Cut => {
                let far = self.nodes.iter().filter(|node| node.site != term.site);
                far.for_each(|node| node.paths[term.site].cut_until.set(back_at));
                self.nodes[term.site].silent_until.set(back_at);
            }
        }
        sleep(up_to(ms(30))).await;
        term.ending.set(Some(Ending::Failover));
        let replace = async {
            sleep(up_to(ms(1_000))).await;
            self.decide(Phase::Failover);
            self.await_leases().await;
            group.member(1 - term.site).replicate(
                term.epoch,
                &term.durable.borrow(),
                &group.history.borrow(),
            );
            self.promote(1 - term.site).await;
            self.open(1 - term.site).await;
        };
        let come_back = async {
            until(|| has_come(back_at)).await;
            let mut old = group.member(term.site);
            if old.role == Role::Dead { old.restart() } else { old.writes.min_replicas = one_in(2).into() }
        };
        futures::join!(replace, come_back);
        self.demote(term.site).await;
    }

    fn fence(&self, site: usize) {
        let mut member = self.group.member(site);
        (member.writes.min_replicas, member.writes.paused_until_us) = (1, now().after(PAUSE).0);
    }

    async fn promote(&self, site: usize) {
        self.step_at(site, "promotes").await;
        self.fence(site);
        let old = self.group.term();
        if self.group.setup == Setup::Shard && old.ending.get() != Some(Ending::Failover) {
            // Gossip demotes the old primary before a gate hears of the promotion.
            self.group.member(old.site).demote();
        }
        self.group.promote(site);
        self.decide(Phase::Opening);
    }

    async fn open(&self, site: usize) {
        self.step_at(site, "opens").await;
        self.group.member(site).lift_fence();
        self.decide(Phase::Open);
    }

    async fn demote(&self, site: usize) {
        self.step_at(site, "demotes").await;
        self.group.member(site).demote();
        self.group.written.notify();
        self.step_at(site, "evicts").await;
        self.group.member(site).peers.clear();
    }

    async fn await_reports(&self, report: Report) -> bool {
        let all = self.group.reported.until(|| self.nodes.iter().all(|node| node.report.get() == report));
        let have_all = timeout(REPORTS_WITHIN, all).await.is_some();
        ensure!(
            NothingHangs,
            have_all || self.group.scenario != Scenario::Switchovers,
            "a gate is not {report:?}"
        );
        have_all
    }

    /// Waits until each gate is closed, or its lease is over.
    async fn await_leases(&self) {
        let is_over =
            |node: &Rc<Node>| node.report.get() != Report::None || has_come(node.leased_until.get());
        self.group.reported.until(|| !self.group.holds_replies || self.nodes.iter().all(is_over)).await;
    }

    fn decide(&self, phase: Phase) {
        trace!("leader: {phase:?} in epoch {}", self.group.term().epoch);
        self.group.phase.set(phase);
        self.nodes.iter().for_each(|node| node.forget_report());
        self.group.decided.notify();
    }

    async fn step(&self, does: &str) {
        self.group.imminent.notify();
        sleep(up_to(ms(10) + 4 * self.group.delay)).await;
        trace!("leader: {does}");
    }

    async fn step_at(&self, site: usize, does: &str) {
        until(|| has_come(self.group.member(site).frozen_until)).await;
        self.step(does).await;
    }
}
