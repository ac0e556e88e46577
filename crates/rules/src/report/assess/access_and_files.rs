//! What an operator should correct about access, files and webhooks.

use super::{NodeFacts, Surroundings};
use primacy_core::state::findings::{Finding, FindingKind, Remedy, shell_word};
use primacy_core::view::Facts;
use primacy_core::{NodeId, State, Token, WallTime};
use std::time::Duration;

/// An emergency is shown for so long.
const EMERGENCY_SHOWN: Duration = Duration::from_hours(24);
/// A webhook that works has an alert by then.
const ALERT_WITHIN: Duration = Duration::from_secs(15);

pub(super) fn findings(facts: &Facts<'_>, around: &Surroundings) -> Vec<Finding> {
    let &Facts { state, view, wall, .. } = facts;
    let named = |is: fn(&NodeFacts) -> bool| {
        let names: Vec<_> =
            around.nodes.iter().filter(|(_, node)| is(node)).map(|(id, _)| format!("n{id}")).collect();
        (!names.is_empty()).then(|| names.join(", "))
    };
    let open = named(|node| node.is_open).map(|open| {
        let detail = format!("The cluster is open: a program that reaches {open} can do everything");
        Finding::new(FindingKind::OpenCluster, detail)
            .remedy(Remedy::edit_node("require [tls], by the steps of deploy/manual/security.md"))
    });
    let is_closed = around.nodes.get(&view.me).is_some_and(|node| !node.is_open);
    let no_admin = (is_closed && !state.admin.settings.has_admin()).then(|| {
        Finding::new(FindingKind::NoAdmin, "No identity has the role admin").remedy(Remedy::run(
            format!("to give it to the certificate with the name admin, run on the host of n{}", view.me),
            format!("access grant admin admin --as-node {}", around.config_file(view.me)),
        ))
    });
    let tokens =
        state.admin.settings.tokens.iter().filter_map(|(name, token)| ending_token(name, token, wall));
    let single = [open, no_admin, emergency(state, wall), alerts(state, wall), forgotten_revocations(around)]
        .into_iter()
        .flatten();
    single
        .chain(tokens)
        .chain(around.nodes.iter().flat_map(|(id, node)| node_findings(around, *id, node)))
        .chain(around.nodes.iter().filter_map(|(id, node)| failing_server(facts, around, *id, node)))
        .collect()
}

fn node_findings(around: &Surroundings, id: NodeId, node: &NodeFacts) -> Vec<Finding> {
    let host = around.host(id);
    // No node knows where the key of the authority is.
    let ends = node.certificate_ends_at.map(|at| {
        Finding::new(FindingKind::CertificateEnds, format!("The certificate of n{id} ends on {at}")).remedy(
            Remedy::repair(format!(
                "renew it at your authority, as `primacy cert --help` shows, and copy it to {host}"
            )),
        )
    });
    let tls =
        node.tls_problem.iter().map(|why| format!("n{id} goes on with its certificates from before: {why}"));
    let files = tls.chain(node.file_problems.iter().map(|why| format!("n{id}: {why}")));
    let unknown = closed_gates(id, &node.gates_without_group).map(|gates| {
        Finding::new(FindingKind::GateWithoutGroup, format!("{gates}, because its group does not exist"))
            .remedies([
                Remedy::edit_groups("add that group"),
                Remedy::edit_node(format!("correct [[gate]] on {host}")),
            ])
    });
    let removed = closed_gates(id, &node.gates_of_removed_groups).map(|gates| {
        let back = Remedy::repair("to serve its clients again, apply the groups.toml that has the group");
        Finding::new(FindingKind::GroupRemoved, format!("{gates}, because its group was removed"))
            .remedies([back, Remedy::edit_node(format!("if that was meant, remove its [[gate]] on {host}"))])
    });
    let files = files.map(|detail| Finding::new(FindingKind::FileNotInForce, detail));
    files.chain(ends).chain(unknown).chain(removed).collect()
}

/// A supervisor that gets no log of its server cannot tell that a start has worked. So an error ends when the server answers.
fn failing_server(facts: &Facts<'_>, around: &Surroundings, id: NodeId, node: &NodeFacts) -> Option<Finding> {
    let why = node.server_error.as_ref().filter(|_| node.answers)?;
    let specs = facts.state.groups.values().map(|group| &group.spec).filter(|spec| spec.is_redis());
    let members = specs.flat_map(|spec| spec.members.iter().map(move |member| (&spec.name, member)));
    let answers: Vec<bool> = members
        .filter(|(_, member)| member.site == node.site)
        .map(|(group, member)| facts.view.answer(group, &member.name, facts.now).is_some())
        .collect();
    (answers.is_empty() || answers.contains(&false)).then(|| {
        let host = around.host(id);
        let detail = format!("The last start of the server on {host} has failed: {why}");
        Finding::new(FindingKind::ServerFails, detail)
            .remedy(Remedy::repair(format!("correct that on {host}")))
    })
}

/// A gate is named by its address, because a caller may not know of every group.
fn closed_gates(id: NodeId, addresses: &[String]) -> Option<String> {
    let (listen, others) = addresses.split_first()?;
    let others = if others.is_empty() { String::new() } else { format!(" (and {} more)", others.len()) };
    Some(format!("n{id}: the gate at {listen}{others} is closed"))
}

/// A node that has joined later may have been built from older files. An earlier one may only lack retired nodes.
fn forgotten_revocations(around: &Surroundings) -> Option<Finding> {
    let lists =
        || around.nodes.iter().filter_map(|(id, node)| Some((*id, node.revoked_certificates.as_ref()?)));
    let (earlier, later) = lists().find_map(|(id, revoked)| {
        Some((id, lists().find(|(other, known)| *other > id && lacks_one_of(known, revoked))?.0))
    })?;
    let detail = format!("n{later} admits a certificate that n{earlier} knows as revoked");
    let remedy =
        format!("copy the crl_file of n{earlier} from {} to {}", around.host(earlier), around.host(later));
    Some(Finding::new(FindingKind::FileNotInForce, detail).remedy(Remedy::repair(remedy)))
}

/// A full list says nothing about the hashes above its last one.
fn lacks_one_of(known: &[u32], revoked: &[u32]) -> bool {
    let last = known.get(NodeFacts::REVOKED_MAX - 1).unwrap_or(&u32::MAX);
    revoked.iter().any(|hash| hash <= last && known.binary_search(hash).is_err())
}

fn ending_token(name: &str, token: &Token, at: WallTime) -> Option<Finding> {
    token.ends_near(at).then(|| {
        let verb = if token.ends_at > at { "ends" } else { "has ended" };
        let identity = shell_word(&format!("token:{name}"));
        Finding::new(FindingKind::TokenEnds, format!("{identity} {verb} on {}", token.ends_at))
            .remedy(Remedy::run("give its users a new token, then run", format!("access revoke {identity}")))
    })
}

fn alerts(state: &State, at: WallTime) -> Option<Finding> {
    let oldest =
        state.admin.journal.progress.alerts.first().filter(|alert| at.since(alert.at) > ALERT_WITHIN)?;
    let detail = format!("Alerts do not arrive: a webhook has not taken the alerts since {}", oldest.at);
    let finding = Finding::new(FindingKind::WebhookFails, detail);
    Some(
        finding.remedy(Remedy::repair(
            "repair the webhook that the log of the leader names, or correct its URL",
        )),
    )
}

fn emergency(state: &State, at: WallTime) -> Option<Finding> {
    let archived = state.admin.archive.iter().flat_map(|archive| &archive.emergency);
    let acts = state.admin.audit.entries().iter().rev().map(|entry| &entry.act).chain(archived);
    acts.take_while(|act| at.since(act.at) < EMERGENCY_SHOWN).find_map(|act| {
        let reason = act.emergency.as_ref()?;
        let detail =
            format!("Emergency: {} ran {} without an approval on {}: {reason:?}", act.by, act.action, act.at);
        Some(
            Finding::new(FindingKind::Emergency, detail)
                .remedy(Remedy::repair("review it in `primacy audit`")),
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_forgotten_revocation_shows_in_lists_of_equal_length() {
        assert!(lacks_one_of(&[1, 3], &[1, 2]) && !lacks_one_of(&[1, 2, 3], &[1, 2]));
        let full: Vec<u32> = (1..).take(NodeFacts::REVOKED_MAX).collect();
        assert!(lacks_one_of(&full, &[0]) && !lacks_one_of(&full, &[1, 1_000]));
    }
}
