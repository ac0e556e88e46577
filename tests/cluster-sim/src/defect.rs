//! Deliberate defects around the code that ships. An invariant must find each of them.

use crate::net::Net;
use primacy_core::NodeId;
use primacy_wire::v1;
use std::time::Duration;

/// A deliberate defect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Defect {
    /// A leader calls its followers fresh after a quorum has answered, before an entry of
    /// its own term is committed.
    FreshBeforeCommit,
    /// A leader sends the newest confirmation of its quorum together with an older commit index.
    OlderCommit,
    /// A follower dates the message of a leader by the time of its arrival.
    DatedByReceipt,
    /// Voters break their promise to a leader, because every vote request claims to be a transfer of
    /// leadership.
    PromiseBroken,
    /// A candidate counts a refused vote as granted.
    ForgedVote,
    /// A node acknowledges a vote before the vote is on disk.
    LostVote,
    /// A node acknowledges an entry before the entry is on disk.
    LostEntry,
    /// A node does not notice that its disk was emptied.
    EmptiedUnderItsName,
    /// A clock runs 10 % too slow.
    SlowClock,
    /// A clock stops while its process is frozen, like CLOCK_MONOTONIC on a suspended machine.
    ClockStopsWithProcess,
    /// A node takes the end of a connection for the death of the leader, without checking whether the leader
    /// still accepts connections.
    EofIsDeath,
    /// The call that tells a node from its copy goes to the copy, as if the caller had named the address.
    CopyIsCalled,
    /// A node takes a mere question for its successor as news that it was replaced.
    QuestionHalts,
    /// A leader does not tell a follower that it was set back.
    SetBackUntold,
    /// The call that proves an address comes from the same host, and so passes its firewall.
    OwnCallCounts,
    /// The clock of the first node is so slow that it keeps its leases for longer than the leader waits.
    LongLease,
    /// A server reports that it is fenced and refuses the write that tests the fence, but
    /// accepts all other writes.
    FenceMadeUp,
    /// A silent replica counts for ever.
    SilenceCounts,
    /// A server that restarts is a primary and accepts writes.
    BootsOpen,
    /// A replica that continues a stream misses one command of it.
    GapInStream,
    /// A primary reports the offset that it had seconds ago.
    StaleOffset,
    /// `status` always says that writes pass.
    StatusIsCalm,
    /// `status` forecasts a tenth of each time.
    ForecastIsRosy,
    /// The record lacks the outages that are no failover.
    OutageForgotten,
    /// The remedies of `status` name no host.
    RemedyIsVague,
    /// A member is removed without the checks of the API.
    ChecksSkipped,
    /// The store damages some objects, and says nothing.
    StoreSpoils,
}

impl Defect {
    /// The defects around whole nodes.
    pub const OF_WHOLE_NODES: [Defect; 12] = [
        Defect::LongLease,
        Defect::FenceMadeUp,
        Defect::SilenceCounts,
        Defect::BootsOpen,
        Defect::GapInStream,
        Defect::StaleOffset,
        Defect::StatusIsCalm,
        Defect::ForecastIsRosy,
        Defect::OutageForgotten,
        Defect::RemedyIsVague,
        Defect::ChecksSkipped,
        Defect::StoreSpoils,
    ];

    /// The defects around consensus.
    pub const ALL: [Defect; 15] = [
        Defect::FreshBeforeCommit,
        Defect::OlderCommit,
        Defect::DatedByReceipt,
        Defect::PromiseBroken,
        Defect::ForgedVote,
        Defect::LostVote,
        Defect::LostEntry,
        Defect::EmptiedUnderItsName,
        Defect::SlowClock,
        Defect::ClockStopsWithProcess,
        Defect::EofIsDeath,
        Defect::CopyIsCalled,
        Defect::QuestionHalts,
        Defect::SetBackUntold,
        Defect::OwnCallCounts,
    ];
}

/// The time since a majority of the voters last answered the leader `node`.
fn quorum_age(net: &Net, node: u64) -> Option<Duration> {
    let membership = net.listener(node)?.membership();
    let voters = membership.nodes.iter().filter(|(_, member)| member.voter);
    let mut ages: Vec<Duration> = voters
        .filter_map(
            |(id, member)| {
                if *id == NodeId(node) { Some(Duration::ZERO) } else { member.last_ack_age }
            },
        )
        .collect();
    ages.sort();
    let all = membership.nodes.values().filter(|member| member.voter).count();
    ages.get(all / 2).copied()
}

/// Changes a request in the process of the leader that sends it.
pub(crate) fn on_sending(net: &Net, from: u64, mut request: v1::AppendRequest) -> v1::AppendRequest {
    if net.defect() == Some(Defect::FreshBeforeCommit) && request.quorum_age_us.is_none() {
        request.quorum_age_us = quorum_age(net, from).map(|age| age.as_micros() as u64);
    }
    request.is_set_back &= net.defect() != Some(Defect::SetBackUntold);
    if net.defect() == Some(Defect::OlderCommit) {
        request.quorum_committed_next = 0;
    }
    request
}

/// Changes a request in the process of the follower that receives it.
pub(crate) fn on_arrival(defect: Option<Defect>, mut request: v1::AppendRequest) -> v1::AppendRequest {
    if defect == Some(Defect::DatedByReceipt)
        && let Some(time) = &mut request.follower_time
    {
        time.at_us = primacy_runtime::now().0;
        request.follower_time_age_us = 0;
    }
    request
}

/// Changes the vote request of a candidate.
pub(crate) fn on_vote(defect: Option<Defect>, mut request: v1::VoteRequest) -> v1::VoteRequest {
    request.leadership_transfer |= defect == Some(Defect::PromiseBroken);
    request
}

/// Changes the answer that a candidate receives.
pub(crate) fn on_granted(
    defect: Option<Defect>,
    request: &v1::VoteRequest,
) -> impl FnOnce(v1::VoteResponse) -> v1::VoteResponse + Send + 'static {
    let vote = request.vote;
    move |mut answer| {
        if defect == Some(Defect::ForgedVote) && !answer.granted {
            answer.granted = true;
            answer.vote = vote;
        }
        answer
    }
}

/// Changes the status that an operator reads.
pub(crate) fn on_status(defect: Option<Defect>, status: &mut v1::GroupStatus) {
    let Some(assessment) = &mut status.assessment else { return };
    match defect {
        Some(Defect::StatusIsCalm) => "pass".clone_into(&mut assessment.writes),
        Some(Defect::ForecastIsRosy) => {
            for forecast in status.outlook.iter_mut().flat_map(|outlook| &mut outlook.forecasts) {
                forecast.ms = forecast.ms.map(|ms| ms / 10);
            }
        }
        Some(Defect::RemedyIsVague) => {
            for finding in &mut assessment.findings {
                finding.remedies =
                    vec![v1::Remedy { text: "bring a standby back".to_owned(), ..v1::Remedy::default() }];
            }
        }
        _ => {}
    }
}

/// Whether an operator gets this record.
pub(crate) fn keeps_record(defect: Option<Defect>, record: &v1::RecoveryRecord) -> bool {
    let is_outage = record.period.as_ref().is_some_and(|period| period.kind() == v1::PeriodKind::Outage);
    !(is_outage && defect == Some(Defect::OutageForgotten))
}
