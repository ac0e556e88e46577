//! Looks for signs of life at the hosts that an operator declares off.

use crate::Api;
use futures::future::{join, join_all};
use primacy_core::{Address, Command, GroupName, MemberName, MemberSpec, NodeId};
use primacy_node::ports::{PortState, state_of};
use primacy_rules::decide::check::host_off;
use primacy_rules::decide::detect::host::SignOfLife;
use primacy_runtime::{addresses_of, blocking, now, wall};

/// Connects to each member, and to the nodes on its host.
pub(super) async fn signs(api: &Api, group: &GroupName) -> Vec<(MemberName, SignOfLife)> {
    // All members are asked, because the one in question may be another by the time of the checks.
    let members = api.consensus.read(|state| Some(state.groups.get(group)?.spec.members.clone()));
    let found = join_all(members.unwrap_or_default().into_iter().map(|member| sign(api, member))).await;
    found.into_iter().flatten().collect()
}

/// The commands that end a transition that waits for the same host.
pub(super) fn commands_before(api: &Api, group: &GroupName) -> Vec<Command> {
    api.consensus
        .read(|state| Some(host_off::clear_the_way(state.groups.get(group)?, wall())))
        .unwrap_or_default()
}

/// Proposes them. If that fails, `apply` refuses the next transition and says why.
pub(super) async fn clear_the_way(api: &Api, commands: Vec<Command>, term: primacy_core::Term) {
    let propose = |command| api.consensus.propose_in(Some(term), command, super::PROPOSE_WITHIN);
    join_all(commands.into_iter().map(propose)).await;
}

async fn sign(api: &Api, member: MemberSpec) -> Option<(MemberName, SignOfLife)> {
    let nodes = api.consensus.membership().nodes.into_iter().filter(|(_, node)| node.site == member.site);
    let nodes =
        join_all(nodes.map(|(id, node)| node_sign_of_life(api, id, node.address, member.address.clone())));
    let (server, nodes) = join(state_of(&member.address.authority()), nodes).await;
    let sign = match server {
        PortState::Open => SignOfLife::Server,
        PortState::Closed => SignOfLife::Refusal,
        PortState::Silent => nodes.into_iter().flatten().next()?,
    };
    Some((member.name, sign))
}

/// None for a node on another host than `server`.
async fn node_sign_of_life(api: &Api, id: NodeId, address: String, server: Address) -> Option<SignOfLife> {
    let node: Address = address.parse().ok()?;
    let is_named_alike = node.host.eq_ignore_ascii_case(&server.host);
    let resolves_alike = move || {
        let of_server = addresses_of(&server.host, server.port);
        addresses_of(&node.host, node.port).iter().any(|ip| of_server.contains(ip))
    };
    if !(is_named_alike || blocking(resolves_alike).await.ok()?) {
        return None;
    }
    match state_of(&address).await {
        PortState::Open => Some(SignOfLife::Node(id)),
        PortState::Closed => Some(SignOfLife::Refusal),
        PortState::Silent => {
            api.cluster_view.read(|view| view.is_heard(id, now()))?.then_some(SignOfLife::Node(id))
        }
    }
}
