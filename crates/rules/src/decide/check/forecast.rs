//! How long each kind of fault leaves a group without writes.
//!
//! The times are sums of what a failover waits for. deploy/manual/figures.md has measured ones beside them.

use crate::decide::detect::{self, seal};
use crate::decide::short_leases;
use primacy_core::state::findings::Remedy;
use primacy_core::view::{PROBE_EVERY, SafetyTimes, View};
use primacy_core::{
    CollectOrdered, Durability, FailoverMode, FencePolicy, Group, GroupKind, GroupSpec, Moment, SiteName,
    Timings,
};
use std::collections::BTreeSet;
use std::time::Duration;

/// What the nodes and a server compute during a transition.
const WORK: Duration = Duration::from_millis(50);
/// The round trips between sites from the report of a fault to the open primary.
const ROUND_TRIPS: u32 = 6;
/// The round trips in which a standby is told to follow the new primary, connects, logs in and gets its stream.
const FOLLOW_ROUND_TRIPS: u32 = 5;
/// Redis looks at its replicas once a second. A Kafka cluster is drained and probed in about that time.
const NOTICED_WITHIN: Duration = Duration::from_secs(1);

/// The fault that ends the process of the primary.
pub(crate) const PROCESS_KILLED: &str = "process killed";
/// The fault after which the process of the primary exists, and answers nothing.
pub(crate) const PROCESS_FROZEN: &str = "process frozen";
/// The fault that takes the site of the primary.
pub(crate) const SITE_LOST: &str = "site lost";

/// What one kind of fault would cost a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Forecast {
    /// `process killed`, `process frozen`, `site lost` or `standby's site lost`.
    pub fault: &'static str,
    /// The time without writes; none if the group waits for an operator.
    pub ms: Option<u64>,
    /// What shortens it most.
    pub remedies: Vec<Remedy>,
}

/// What fences a silent Redis primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SilentFence {
    /// The primary fences itself when it notices that its replicas are gone.
    Replicas,
    /// The gates, if its site is lost. No node could tell a frozen process from a busy one.
    GatesIfSiteIsLost,
    /// The gates.
    Gates,
}

impl SilentFence {
    /// The fence that a group which does not exist yet will have once it is healthy.
    pub fn intended(spec: &GroupSpec) -> SilentFence {
        let by_gates = spec.has_only_gate_clients() && spec.durability() == Durability::Site;
        if by_gates { SilentFence::Gates } else { SilentFence::Replicas }
    }

    pub(crate) fn present(group: &Group, view: &View, now: Moment) -> SilentFence {
        let has_node =
            |site: &SiteName| view.nodes.iter().any(|(node, at)| at == site && view.is_heard(*node, now));
        match group.primary_member().filter(|_| group.is_fenced_by_gates()) {
            Some(primary) if seal::is_watched(group, primary, view, now) => SilentFence::Gates,
            Some(primary) if has_node(&primary.site) => SilentFence::GatesIfSiteIsLost,
            Some(_) | None => SilentFence::Replicas,
        }
    }
}

/// The replicas that keep a silent Redis primary open the longest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeptOpenBy {
    /// Its standbys, which the leader detaches at once.
    Standbys,
    /// Its witness, until the lease ends.
    Witness,
}

impl KeptOpenBy {
    /// The replicas that would keep the primary of a new group open, once it is healthy.
    pub fn intended(spec: &GroupSpec) -> KeptOpenBy {
        if spec.members.len() > 2 { KeptOpenBy::Standbys } else { KeptOpenBy::Witness }
    }

    pub(crate) fn present(group: &Group, view: &View, now: Moment) -> KeptOpenBy {
        if detect::could_detach_enough(group, view, now) { KeptOpenBy::Standbys } else { KeptOpenBy::Witness }
    }
}

/// The time without writes of a transition that waits for nothing.
pub fn switchover(kind: &GroupKind, rtt: Duration) -> Duration {
    let drain = match kind {
        GroupKind::Redis(_) | GroupKind::Endpoint => Duration::ZERO,
        GroupKind::Kafka(_) => NOTICED_WITHIN,
    };
    WORK + ROUND_TRIPS * rtt + drain
}

/// The time without a leader after the loss of the primary's site. `loses_leader` says that the leader is there.
pub fn election(timings: &Timings, loses_leader: bool) -> Duration {
    if loses_leader { 2 * timings.election_max } else { Duration::ZERO }
}

/// `loses_leader` says that the leader is at the site of the primary.
/// `repairs` bring back what the group lacks for its fastest fence.
pub fn faults(
    spec: &GroupSpec,
    kept_open_by: KeptOpenBy,
    fence: SilentFence,
    timings: &Timings,
    rtt: Duration,
    loses_leader: bool,
    repairs: &[Remedy],
) -> Vec<Forecast> {
    let sites = spec
        .members
        .iter()
        .filter(|m| m.priority > 0)
        .map(|m| &m.site)
        .collect_ordered::<BTreeSet<&SiteName>>()
        .len();
    let [killed, mut frozen, mut lost] = waits(spec, kept_open_by, sites, timings, repairs);
    match fence {
        SilentFence::Gates => (frozen, lost) = (wait_for_gates(spec), wait_for_gates(spec)),
        SilentFence::GatesIfSiteIsLost => lost = wait_for_gates(spec),
        SilentFence::Replicas if SilentFence::intended(spec) == SilentFence::Gates => {
            frozen.1 = repairs.to_vec();
            lost.1.clone_from(&frozen.1);
        }
        SilentFence::Replicas => {}
    }
    lost.0 += election(timings, loses_leader);
    lost.1.extend(
        loses_leader
            .then(|| Remedy::repair("let a node at another site lead, by `primacy cluster transfer`")),
    );
    let by_hand =
        (spec.failover == FailoverMode::Manual).then(|| Remedy::edit_groups("set failover = \"automatic\""));
    let at_one_site = (sites < 2).then(|| Remedy::edit_groups("add a member at another site"));
    let forecast = |fault, (waited, remedies): (Duration, Vec<Remedy>), never: Option<&Remedy>| {
        let ms = never
            .is_none()
            .then(|| (waited + switchover(&spec.kind, rtt) + first_reply(spec, rtt)).as_millis() as u64);
        Forecast { fault, ms, remedies: never.map_or(remedies, |remedy| vec![remedy.clone()]) }
    };
    vec![
        forecast(PROCESS_KILLED, killed, by_hand.as_ref()),
        forecast(PROCESS_FROZEN, frozen, by_hand.as_ref()),
        forecast(SITE_LOST, lost, at_one_site.or(by_hand).as_ref()),
    ]
}

/// Under short leases, replies wait for the next copy node. They also wait for an election if the leader is lost, because the
/// standby that could stand in is lost with it.
pub(crate) fn standby_site_lost(spec: &GroupSpec, election: Duration, rtt: Duration) -> Forecast {
    let time = election + short_leases::COPY_SITE_AWAY + switchover(&spec.kind, rtt);
    let remedies = vec![Remedy::repair("choose closer sites")];
    Forecast { fault: "standby's site lost", ms: Some(time.as_millis() as u64), remedies }
}

/// How long a failover waits after a killed process, a frozen one and a lost site, and what would shorten each wait.
fn waits(
    spec: &GroupSpec,
    kept_open_by: KeptOpenBy,
    sites: usize,
    timings: &Timings,
    repairs: &[Remedy],
) -> [(Duration, Vec<Remedy>); 3] {
    let (times, down_after) = (SafetyTimes::of(timings.lease_ttl), Duration::from_millis(spec.down_after_ms));
    let (lease, fenced) = (times.lease_ttl + times.lease_margin, times.passive_bound + NOTICED_WITHIN);
    let at_once = || (Duration::ZERO, vec![Remedy::repair("choose closer sites")]);
    let detected = || (down_after, vec![Remedy::edit_groups("lower down_after")]);
    let wait = |time: Duration, remedy| if time >= down_after { (time, vec![remedy]) } else { detected() };
    let second_standby =
        || repairs.first().cloned().unwrap_or_else(|| Remedy::edit_groups("add a second standby"));
    let may_kill = Remedy::edit_groups("set may_kill = true");
    match (&spec.kind, spec.fence()) {
        (GroupKind::Redis(_), FencePolicy::None) => [at_once(), detected(), detected()],
        (GroupKind::Redis(_), FencePolicy::Witness) => [
            at_once(),
            if spec.may_kill() {
                detected()
            } else if kept_open_by == KeptOpenBy::Standbys {
                wait(fenced, may_kill)
            } else {
                // The witness alone keeps the primary open, and gets leases until the failover begins.
                (down_after + lease + times.passive_bound, vec![may_kill, second_standby()])
            },
            if sites > 2 && kept_open_by == KeptOpenBy::Standbys {
                wait(
                    fenced,
                    Remedy::edit_groups(if spec.durability() == primacy_core::Durability::Site {
                        "if all clients use gates, set entrance = \"gate\""
                    } else {
                        "if all clients use gates, set entrance = \"gate\" and durability = \"site\""
                    }),
                )
            } else if sites > 2 {
                wait(lease + times.passive_bound, second_standby())
            } else {
                wait(lease + times.passive_bound, Remedy::edit_groups("add a member at a third site"))
            },
        ],
        (GroupKind::Endpoint | GroupKind::Kafka(_), _) => {
            [detected(), detected(), wait(lease, Remedy::edit_node("lower lease_ttl"))]
        }
    }
}

/// The short leases end while the silence is found.
fn wait_for_gates(spec: &GroupSpec) -> (Duration, Vec<Remedy>) {
    let (down_after, lease) = (Duration::from_millis(spec.down_after_ms), short_leases::over_after());
    if down_after > lease {
        (down_after, vec![Remedy::edit_groups("lower down_after")])
    } else {
        (lease, vec![Remedy::repair("choose closer sites")])
    }
}

/// How long a gate may hold the first reply of a new primary: until a standby follows it, and probes have shown that.
fn first_reply(spec: &GroupSpec, rtt: Duration) -> Duration {
    let holds_replies = spec.is_redis() && spec.durability() != Durability::Async;
    if holds_replies { FOLLOW_ROUND_TRIPS * rtt + 2 * PROBE_EVERY } else { Duration::ZERO }
}
