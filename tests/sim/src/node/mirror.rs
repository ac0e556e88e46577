//! The mirrors that a node runs into standby clusters, each under its lease. A mirror claims the cluster,
//! compares the records and copies in order. In a transition it drains the old cluster, and stops.
//!
//! It sends the same requests in the same order as the mirror that ships, for one topic and one consumer
//! group.

use super::witness::{Intent, intent};
use crate::coverage::Mark;
use crate::defect::Defect;
use crate::kafka::TOPIC;
use crate::message::{Answer, Control};
use crate::setup::{group, member, member_number, node_id};
use crate::world::World;
use primacy_core::view::{MirrorEnding, MirrorMode, MirrorReport, SyncReport};
use primacy_core::{Epoch, Moment, Phase, Revision, SyncStage, Transition};
use primacy_rules::decide::lease;
use std::collections::BTreeMap;
use std::time::Duration;

const REPORT_EVERY: Duration = Duration::from_millis(250);
/// After this time without an answer the mirror starts again from the beginning.
const PATIENCE: Duration = Duration::from_secs(1);
/// The pause of a mirror that has nothing to copy.
const PAUSE: Duration = Duration::from_millis(50);
/// How long a mirror waits before it compares an unaligned topic again.
const COMPARE_EVERY: Duration = Duration::from_secs(2);
/// A failover does not try to drain a cluster that has been silent for longer.
const LOST_AFTER: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Claiming,
    /// The first fetch carries the checksum that tells whether both clusters have the same first records.
    Fetching(Option<u64>),
    /// The end of the target after this write, and the offset of the consumer group.
    Appending(usize, usize),
    /// The records of the target are not a prefix of the source. The mirror does not change them, and
    /// reports this to an operator.
    Unaligned,
}

#[derive(Clone, Debug)]
pub(crate) struct Mirror {
    epoch: Epoch,
    stage: Stage,
    /// The request under way, and when it was sent.
    asked: Option<(u32, Moment)>,
    next_at: Moment,
    /// The write that was due when the node froze.
    held: Option<Control>,
    claim: u32,
    /// The end of the target, as far as this owner knows.
    end: usize,
    /// The last offset of the consumer group that this owner wrote to the target.
    committed: usize,
    source_end: usize,
    sampled_at: Option<Moment>,
    /// The transition for which it drains, and since when.
    drain: Option<(Epoch, Moment)>,
    /// How its last drain has ended.
    ending: Option<MirrorEnding>,
    has_stopped: bool,
    sync: SyncReport,
    /// The appointment under which every gate waited for the target when the last fetch was sent.
    awaited: Option<Revision>,
}

impl Mirror {
    fn new(epoch: Epoch, at: Moment) -> Mirror {
        Mirror {
            epoch,
            stage: Stage::Claiming,
            asked: None,
            next_at: at,
            held: None,
            claim: 0,
            end: 0,
            committed: 0,
            source_end: 0,
            sampled_at: None,
            drain: None,
            ending: None,
            has_stopped: false,
            sync: SyncReport::default(),
            awaited: None,
        }
    }

    /// How many records of the active cluster of that epoch the target is known to have.
    pub(crate) fn copied_in(&self, epoch: Epoch) -> Option<usize> {
        let is_compared = matches!(self.stage, Stage::Fetching(None) | Stage::Appending(..));
        (self.epoch == epoch && is_compared).then_some(self.end)
    }

    pub(crate) fn is_in_trouble(&self) -> bool {
        !self.sync.needed.is_empty()
    }

    /// Call it when the target has acknowledged what the last fetch has brought.
    fn note_copied(&mut self, at: Moment) {
        if self.end >= self.source_end {
            (self.sync.current_at, self.sync.complete_for) = (Some(at), self.awaited);
            self.sync.needed.clear();
            if self.sync.recovered.is_empty() {
                self.sync.recovered.insert(TOPIC.to_owned());
            }
        }
    }

    fn has_ended_drain(&self, epoch: Epoch) -> bool {
        self.ending.as_ref().is_some_and(|ending| ending.epoch == epoch)
    }

    fn again(&mut self, at: Moment) {
        (self.stage, self.asked, self.next_at) = (Stage::Claiming, None, at);
    }

    fn report(&self, at: Moment) -> MirrorReport {
        let (running, ending) = (!self.has_stopped, self.ending.clone());
        let mut report = MirrorReport { running, ending, ..MirrorReport::nothing(at, self.epoch) };
        if matches!(self.stage, Stage::Fetching(None) | Stage::Appending(..)) {
            report.mode = MirrorMode::Live;
        }
        report.lag.records = self.source_end.saturating_sub(self.end) as u64;
        report.sync = Some(SyncReport { has_lost: self.stage == Stage::Unaligned, ..self.sync.clone() });
        report.sampled_at = self.sampled_at;
        report
    }
}

/// The mirrors of a node and their reports.
#[derive(Clone, Debug, Default)]
pub(crate) struct Mirrors {
    pub(crate) running: BTreeMap<usize, Mirror>,
    pub(crate) reports: BTreeMap<usize, MirrorReport>,
}

impl Mirrors {
    pub(crate) fn is_unaligned(&self, m: usize) -> bool {
        self.running.get(&m).is_some_and(|mirror| mirror.stage == Stage::Unaligned)
    }
}

impl World {
    /// The epoch, the number of the active cluster and the standby clusters to mirror to.
    pub(crate) fn mirrored(&self, n: usize) -> Option<(Epoch, usize, Vec<usize>)> {
        let group = self.nodes[n].group().filter(|_| self.is_kafka())?;
        let primary = group.primary.as_ref()?;
        let source = member_number(&primary.member);
        let members = group.spec.members.iter().map(|m| member_number(&m.name));
        Some((primary.epoch, source, members.filter(|m| *m != source).collect()))
    }

    pub(crate) fn mirror_tick(&mut self, n: usize) {
        if !self.is_kafka() {
            return;
        }
        let at = self.clock(n);
        for m in 0..self.servers.len() {
            let held = self.nodes[n].mirrors.running.get_mut(&m).and_then(|mirror| mirror.held.take());
            if let Some(control) = held {
                self.ask_of_mirror(n, m, m, control);
            }
        }
        let Some((epoch, source, standbys)) = self.mirrored(n) else {
            self.nodes[n].mirrors = Mirrors::default();
            return;
        };
        let switching = self.nodes[n].group().filter(|group| intent(group) != Intent::None);
        let transition = switching.and_then(|group| group.transition.clone());
        for m in 0..self.servers.len() {
            let leased = standbys.contains(&m) && self.nodes[n].leases.mirror(m, epoch, at).is_some();
            let is_rolled_back = |(of, _): (Epoch, _)| transition.as_ref().is_none_or(|t| t.epoch != of);
            if let Some(mirror) =
                self.nodes[n].mirrors.running.get_mut(&m).filter(|mirror| !mirror.has_stopped)
            {
                mirror.drain.take_if(|drain| is_rolled_back(*drain));
            }
            let running = self.nodes[n].mirrors.running.get(&m);
            let is_outdated =
                |mirror: &Mirror| mirror.epoch != epoch || mirror.drain.is_some_and(is_rolled_back);
            if !leased || running.is_some_and(is_outdated) {
                self.end_mirror(n, m, at);
            } else if let Some(t) = &transition {
                self.drain_mirror(n, m, t, at);
            } else if running.is_none() {
                self.nodes[n].mirrors.running.insert(m, Mirror::new(epoch, at));
                self.mark(Mark::MirrorBegun);
                let lane = self.lane_of_node(n);
                self.say(Some(lane), || format!("n{} mirrors into m{m} (epoch {epoch})", n + 1));
            }
            self.drive_mirror(n, source, m, at);
        }
    }

    /// Begins to drain the mirror into the candidate when that is due, and gives up when it is late.
    fn drain_mirror(&mut self, n: usize, m: usize, t: &Transition, at: Moment) {
        let (is_early, is_skipped) = (self.has(Defect::DrainBeforeFence), self.has(Defect::DrainSkipped));
        let within = lease::drain_within(&self.setup.spec, t, self.times(n).lease_ttl);
        let mirror = self.nodes[n].mirrors.running.get_mut(&m);
        let Some(mirror) = mirror.filter(|mirror| !mirror.has_ended_drain(t.epoch) && t.to == member(m))
        else {
            return;
        };
        let is_lost = !t.planned && mirror.sampled_at.is_none_or(|sampled| at.since(sampled) > LOST_AFTER);
        if t.phase != Phase::Rescue && !(t.phase == Phase::Fence && (is_lost || is_early)) {
            return;
        }
        let (_, since) = *mirror.drain.get_or_insert((t.epoch, at));
        if is_lost || at.since(since) > within {
            self.stop_mirror(n, m, Some("the old cluster does not answer".to_owned()));
        } else if is_skipped {
            self.stop_mirror(n, m, None);
        }
    }

    /// Ends a drain, and reports the result. The mirror writes nothing more, unless it has failed in a switchover.
    fn stop_mirror(&mut self, n: usize, m: usize, failure: Option<String>) {
        let at = self.clock(n);
        let goes_on = failure.is_some() && self.nodes[n].group().and_then(lease::kafka_switchover).is_some();
        self.mark(if failure.is_none() { Mark::MirrorDrained } else { Mark::MirrorNotDrained });
        let Some(mirror) = self.nodes[n].mirrors.running.get_mut(&m) else { return };
        mirror.ending = mirror.drain.map(|(epoch, _)| MirrorEnding { epoch, failure, aborted: vec![] });
        if goes_on {
            mirror.drain = None;
        } else {
            (mirror.asked, mirror.has_stopped) = (None, true);
        }
        let report = mirror.report(at);
        self.nodes[n].mirrors.reports.insert(m, report);
        self.has_news(n);
    }

    fn end_mirror(&mut self, n: usize, m: usize, at: Moment) {
        if let Some(mirror) = self.nodes[n].mirrors.running.remove(&m) {
            let lane = self.lane_of_node(n);
            self.say(Some(lane), || format!("n{} mirrors into m{m} no more", n + 1));
            let last = MirrorReport { running: false, ..mirror.report(at) };
            self.nodes[n].mirrors.reports.insert(m, last);
            self.has_news(n);
        }
    }

    fn drive_mirror(&mut self, n: usize, source: usize, m: usize, at: Moment) {
        let standby = self.nodes[n].group().and_then(|group| group.sync_standby());
        let awaited =
            standby.filter(|s| s.stage == SyncStage::Awaited && s.member == member(m)).map(|s| s.since);
        let reports = &self.nodes[n].mirrors.reports;
        let told = reports.get(&m).is_some_and(|report| report.running && at < report.at.after(REPORT_EVERY));
        let mirror = self.nodes[n].mirrors.running.get_mut(&m);
        let Some(mirror) = mirror.filter(|mirror| !mirror.has_stopped) else { return };
        if mirror.asked.is_some_and(|(_, since)| at >= since.after(PATIENCE)) {
            mirror.again(at);
        }
        let due = mirror.asked.is_none() && at >= mirror.next_at;
        if due && matches!(mirror.stage, Stage::Appending(..) | Stage::Unaligned) {
            mirror.again(at);
        }
        if due {
            mirror.awaited = awaited;
        }
        let (report, stage, from) = (mirror.report(at), mirror.stage, mirror.end);
        if !told {
            self.nodes[n].mirrors.reports.insert(m, report);
            self.has_news(n);
        }
        if !due {
            return;
        }
        match stage {
            Stage::Fetching(sum) => self.ask_of_mirror(n, m, source, Control::Fetch { from, sum }),
            Stage::Claiming | Stage::Appending(..) | Stage::Unaligned => {
                self.ask_of_mirror(n, m, m, Control::Claim);
            }
        }
    }

    /// Sends a request to a cluster on behalf of the mirror into `m`.
    fn ask_of_mirror(&mut self, n: usize, m: usize, whom: usize, control: Control) {
        let at = self.clock(n);
        let asked = self.ask_member(n, whom, None, control);
        if let Some(mirror) = self.nodes[n].mirrors.running.get_mut(&m) {
            mirror.asked = asked.map(|(id, _)| (id, at));
            mirror.next_at = at.after(PAUSE);
        }
    }

    /// Returns true if the answer belongs to a mirror.
    pub(crate) fn mirror_answered(&mut self, n: usize, id: u32, answer: &Answer) -> bool {
        let at = self.clock(n);
        let names_trouble = !self.has(Defect::TroubleSpreads);
        let mirrors = &mut self.nodes[n].mirrors.running;
        let waits = |mirror: &Mirror| mirror.asked.is_some_and(|(asked, _)| asked == id);
        let Some((&m, mirror)) = mirrors.iter_mut().find(|(_, mirror)| waits(mirror)) else { return false };
        let is_last =
            mirror.asked.take().zip(mirror.drain).is_some_and(|((_, asked), (_, since))| asked >= since);
        match (mirror.stage, answer) {
            (Stage::Claiming, Answer::Claimed { claim, end, sum }) => {
                (mirror.claim, mirror.end, mirror.next_at) = (*claim, *end, at);
                mirror.stage = Stage::Fetching(Some(*sum));
            }
            (Stage::Fetching(_), Answer::Records { joins: false, .. }) => self.leave_alone(n, m),
            (Stage::Fetching(_), Answer::Records { records, end, committed, .. }) => {
                (mirror.source_end, mirror.sampled_at) = (*end, Some(at));
                mirror.stage = Stage::Fetching(None);
                mirror.sync.working_at = names_trouble.then_some(at);
                mirror.note_copied(at);
                if !records.is_empty() || *committed != mirror.committed {
                    self.copy_on(n, m, records.clone(), *committed);
                } else if is_last {
                    self.stop_mirror(n, m, None);
                }
            }
            (Stage::Appending(end, committed), Answer::Appended { end: now }) if end == *now => {
                (mirror.end, mirror.committed) = (end, committed);
                mirror.note_copied(at);
                (mirror.stage, mirror.next_at) = (Stage::Fetching(None), at);
                self.mark(Mark::MirrorCopied);
            }
            (Stage::Appending(..), Answer::Refused(..)) if names_trouble => {
                mirror.sync.needed.insert(TOPIC.to_owned());
                mirror.sync.recovered.clear();
                mirror.again(at.after(PAUSE));
            }
            // Another owner has written there.
            (Stage::Appending(..), Answer::Appended { .. }) => self.leave_alone(n, m),
            _ => mirror.again(at.after(PAUSE)),
        }
        true
    }

    fn leave_alone(&mut self, n: usize, m: usize) {
        let at = self.clock(n);
        if let Some(mirror) = self.nodes[n].mirrors.running.get_mut(&m) {
            (mirror.stage, mirror.next_at) = (Stage::Unaligned, at.after(COMPARE_EVERY));
        }
        let lane = self.lane_of_node(n);
        self.say(Some(lane), || format!("n{} finds m{m} unaligned", n + 1));
        crate::invariant::mirrored::unaligned(self, m);
    }

    /// Writes the fetched records, if the lease of this node is still valid.
    fn copy_on(&mut self, n: usize, m: usize, records: Vec<u32>, committed: usize) {
        let at = self.clock(n);
        let Some(mirror) = self.nodes[n].mirrors.running.get_mut(&m) else { return };
        let (claim, end) = (mirror.claim, mirror.end + records.len());
        // An offset beyond the copied records is not committed.
        let committed = committed.min(end);
        mirror.stage = Stage::Appending(end, committed);
        let epoch = mirror.epoch;
        if self.nodes[n].leases.mirror(m, epoch, at).is_none() {
            self.end_mirror(n, m, at);
            return;
        }
        let control = Control::Append { claim, records, committed };
        if self.truth.owner_is_doomed
            && let Some(mirror) = self.nodes[n].mirrors.running.get_mut(&m)
        {
            mirror.held = Some(control);
            self.owner_sleeps(n, m);
            return;
        }
        self.ask_of_mirror(n, m, m, control);
    }

    pub(crate) fn take_in_mirrors(&mut self, n: usize, from: usize, reports: Vec<(usize, MirrorReport)>) {
        let Some(leader_state) = self.nodes[n].leader_state.as_mut() else { return };
        for (m, report) in reports {
            let of = leader_state.view.mirrors.entry((group(), member(m))).or_default();
            let before = of.get(&node_id(from));
            if before.is_none_or(|before| before.at <= report.at) {
                of.insert(node_id(from), report);
            }
        }
    }
}
