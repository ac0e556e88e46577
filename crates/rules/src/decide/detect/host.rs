//! What contradicts an operator who declares that the host of a member is off.
//!
//! Nothing proves that a host is off, because a cut looks the same. But any packet from it proves that it is on.

use primacy_core::view::{ConnectFailure, MemberRole, Reach, View};
use primacy_core::{Group, MemberName, MemberSpec, Moment, NodeId};

/// Shows that a host is on. Its text is a clause about that host.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SignOfLife {
    /// The server answers, or its kernel accepts connections for it.
    #[error("its server accepts connections")]
    Server,
    /// This standby receives the server's stream.
    #[error("{0} has a replication link to it; if it has only just gone off, try again in 20 s")]
    Link(MemberName),
    /// The host, or a firewall before it, refuses a connection.
    #[error("it refuses connections, as only a running host or a firewall does")]
    Refusal,
    /// This node runs on the same host.
    #[error("node {0} runs on it")]
    Node(NodeId),
}

/// What the probes show. They cannot tell a frozen server from a host that is off; a new connection can.
pub fn sign_of_life(group: &Group, member: &MemberName, view: &View, now: Moment) -> Option<SignOfLife> {
    let (name, address) = (&group.spec.name, &group.spec.member(member)?.address);
    let reaches = || view.current(name, member, now).map(|(_, _, seen)| &seen.reach);
    let runs = |reach: &Reach| match reach {
        Reach::Up(_) => true,
        Reach::Down { connect, access, busy_since, .. } => {
            *connect == Some(ConnectFailure::Protocol) || access.is_some() || busy_since.is_some()
        }
    };
    if reaches().any(runs) {
        return Some(SignOfLife::Server);
    }
    let is_linked = |standby: &&MemberSpec| {
        view.answer(name, &standby.name, now).is_some_and(|(_, status)| {
            status.role.follows(address) && matches!(status.role, MemberRole::Replica { link_up: true, .. })
        })
    };
    if let Some(standby) = group.spec.members.iter().find(is_linked) {
        return Some(SignOfLife::Link(standby.name.clone()));
    }
    reaches()
        .any(|reach| matches!(reach, Reach::Down { connect: Some(ConnectFailure::Refused), .. }))
        .then_some(SignOfLife::Refusal)
}

/// Whether the server seems stopped on a host that runs: nothing shows that it runs, and its port refuses a node at its own
/// site. That is no proof for nodes that did not see it end, because a firewall refuses too. So an operator may vouch for it.
pub fn seems_stopped(group: &Group, member: &MemberName, view: &View, now: Moment) -> bool {
    let site = group.spec.member(member).map(|member| &member.site);
    let mut beside = view.current(&group.spec.name, member, now).filter(|(_, at, _)| Some(*at) == site);
    beside
        .any(|(_, _, seen)| matches!(seen.reach, Reach::Down { connect: Some(ConnectFailure::Refused), .. }))
        && !server_runs(group, member, view, now)
        && super::verdict(group, member, view, now).health == super::Health::Silent
}

/// Whether the probes show that the server itself runs.
pub fn server_runs(group: &Group, member: &MemberName, view: &View, now: Moment) -> bool {
    matches!(sign_of_life(group, member, view, now), Some(SignOfLife::Server | SignOfLife::Link(_)))
}
