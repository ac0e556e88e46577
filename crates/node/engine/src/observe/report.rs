//! Reports from a follower to the leader: one stream, with news at once and other new reports every 100 ms.
//!
//! Nothing is queued for long. Without room for a batch its reports wait, and newer ones replace them. A new
//! leader has no reports of other nodes yet, so it gets all of them first.

use super::News;
use super::report_window::ReportWindow;
use crate::observe::ClusterView;
use crate::peers::Peers;
use primacy_consensus::{Consensus, LeadershipView};
use primacy_core::{Moment, NodeId};
use primacy_runtime::{interval, now, sleep, watch};
use primacy_wire::v1::site_client::SiteClient;
use primacy_wire::{gate, mirror, remote_copy, sighting, v1, witness};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

const BATCH_EVERY: Duration = Duration::from_millis(100);
/// Batches that wait to be sent. More of them would only be outdated.
const BATCHES_MAX: usize = 4;
/// How long a quickly received time of the leader is used. After that, the clocks may have drifted apart.
const LEADER_TIME_KEPT: Duration = Duration::from_secs(10);
const AGAIN_AFTER: Duration = Duration::from_millis(50);

/// Reports to the current leader, until it is dropped.
pub(crate) async fn run(
    consensus: Consensus,
    me: NodeId,
    cluster_view: Arc<ClusterView>,
    news: Arc<News>,
    peers: Arc<Peers>,
) {
    let mut leadership = consensus.leadership();
    loop {
        let leader = leader_to_report_to(&leadership.borrow_and_update());
        let Some(address) = leader else {
            if leadership.changed().await.is_err() {
                return;
            }
            continue;
        };
        if let Some(channel) = peers.channel(&address) {
            let reporter = Reporter { me, cluster_view: &cluster_view, news: &news };
            match reporter.stream(SiteClient::new(channel), &address, &mut leadership).await {
                ReportEnd::AnotherLeader => continue,
                ReportEnd::ByLeader => {}
                ReportEnd::Stopped => return,
            }
        }
        // A leader that refuses or cannot be reached is tried again soon. A change of leader ends the wait.
        tokio::select! {
            biased;
            changed = leadership.changed() => if changed.is_err() { return },
            () = sleep(AGAIN_AFTER) => {}
        }
    }
}

fn leader_to_report_to(view: &LeadershipView) -> Option<String> {
    view.leader.as_ref().filter(|_| !view.leading).map(|leader| leader.address.clone())
}

enum ReportEnd {
    AnotherLeader,
    ByLeader,
    /// Consensus has stopped on this node.
    Stopped,
}

struct Reporter<'a> {
    me: NodeId,
    cluster_view: &'a ClusterView,
    news: &'a News,
}

impl Reporter<'_> {
    async fn stream(
        &self,
        mut client: SiteClient<crate::peers::Channel>,
        address: &str,
        leadership: &mut watch::Receiver<LeadershipView>,
    ) -> ReportEnd {
        let (batches, outgoing) = mpsc::channel(BATCHES_MAX);
        let call = client.report(ReceiverStream::new(outgoing));
        let mut times = tokio::select! {
            biased;
            ended = self.leads_no_more(address, leadership) => return ended,
            answer = call => match answer {
                Ok(answer) => answer.into_inner(),
                Err(status) => return refused(address, &status),
            },
        };
        let mut known: Option<ReceiverTime> = None;
        // The term in which the leader keeps reports, and the one in which it has received all.
        let (mut term, mut has_all) = (0, None);
        let mut ticks = interval(BATCH_EVERY);
        let mut window = ReportWindow::default();
        loop {
            tokio::select! {
                biased;
                ended = self.leads_no_more(address, leadership) => return ended,
                time = times.message() => match time {
                    Ok(Some(time)) => {
                        known = Some(known.map_or(ReceiverTime::new(time), |before| before.or(time)));
                        term = time.term;
                        let was_full = window.is_full();
                        window.note_answer();
                        if has_all == Some(term) && !was_full {
                            continue;
                        }
                    }
                    Ok(None) => return ReportEnd::ByLeader,
                    Err(status) => return refused(address, &status),
                },
                () = self.news.heard() => {}
                () = ticks.tick() => {}
            }
            let (Some(time), false, Ok(room)) = (known, window.is_full(), batches.try_reserve()) else {
                continue;
            };
            let lacks_all = has_all.replace(term) != Some(term);
            let batch = self.batch(time, lacks_all);
            window.note_sent(batch.sightings.len());
            room.send(batch);
        }
    }

    /// Returns when another node leads, or when there is no leader.
    async fn leads_no_more(
        &self,
        address: &str,
        leadership: &mut watch::Receiver<LeadershipView>,
    ) -> ReportEnd {
        loop {
            if leadership.changed().await.is_err() {
                return ReportEnd::Stopped;
            }
            if leader_to_report_to(&leadership.borrow()).is_none_or(|a| a != address) {
                return ReportEnd::AnotherLeader;
            }
        }
    }

    /// The reports that no batch has carried yet, or all of them.
    fn batch(&self, time: ReceiverTime, everything: bool) -> v1::SightingBatch {
        let at = now();
        let sightings = self
            .cluster_view
            .take_unsent(everything, |group, member, seen| sighting::to_wire(group, member, seen, at));
        let witnesses =
            self.cluster_view.own_witnesses(everything, |group, report| witness::to_wire(group, report, at));
        let gates = self.cluster_view.own_gates(everything, |group, report| gate::to_wire(group, report, at));
        let remote_copies =
            self.cluster_view.own_remote_copies(|group, report| remote_copy::to_wire(group, report, at));
        let mirrors =
            self.cluster_view.own_mirrors(|group, member, report| mirror::to_wire(group, member, report, at));
        v1::SightingBatch {
            node_id: self.me.0,
            sightings,
            witnesses,
            gates,
            holders: remote_copies,
            mirrors,
            canaries: self.cluster_view.own_canaries(everything, primacy_wire::canary::to_wire),
            leader_time: Some(v1::LeaderTime { at_us: time.theirs.0, ..Default::default() }),
            leader_time_age_us: at.since(time.ours).as_micros() as u64,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            leaving: self.cluster_view.is_leaving(),
            arbiter: self.cluster_view.is_arbiter(self.me),
        }
    }
}

/// A time by the clock of the node that receives a stream, and when it arrived.
#[derive(Clone, Copy)]
pub(super) struct ReceiverTime {
    theirs: Moment,
    ours: Moment,
}

impl ReceiverTime {
    pub(super) fn new(time: v1::LeaderTime) -> ReceiverTime {
        ReceiverTime { theirs: Moment(time.at_us), ours: now() }
    }

    /// What the receiver's clock shows at least when this node's shows `at`.
    pub(super) fn at_least(self, at: Moment) -> Moment {
        self.theirs.after(at.since(self.ours))
    }

    /// Keeps the time that was transmitted faster, unless it is old.
    pub(super) fn or(self, time: v1::LeaderTime) -> ReceiverTime {
        let newer = ReceiverTime::new(time);
        let between = newer.ours.since(self.ours);
        let quicker = newer.theirs.since(self.theirs) >= between;
        if quicker || between > LEADER_TIME_KEPT { newer } else { self }
    }
}

fn refused(leader: &str, status: &tonic::Status) -> ReportEnd {
    tracing::debug!(leader, error = status.message(), "reports to the leader ended");
    ReportEnd::ByLeader
}
