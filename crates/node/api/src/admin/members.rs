//! Inspects the servers that are to become members: each new one, each one whose address changed, and all
//! servers of a group that changes to `fence = "witness"`.

mod kafka;
mod settings;
mod shards;

use crate::Api;
use futures::StreamExt;
use futures::stream;
use primacy_config::{NAME_CERTIFICATE, Problem, RedisAccess};
use primacy_core::view::BootFence;
use primacy_core::{
    Address, CollectOrdered, FencePolicy, GroupName, GroupSpec, MemberName, MemberSpec, State,
};
use primacy_node::credentials::{access_for, tail_access};
use primacy_redis::{Access, BootFault, InspectError, Inspection, TailAccess, inspect};
use primacy_rules::decide::detect::{self, Health};
use primacy_wire::note::Note;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// How long the whole inspection of one server may take.
const WITHIN: Duration = Duration::from_secs(3);
const AT_ONCE: usize = 32;

/// The addresses of the committed members, and how their groups are fenced.
pub(super) type CommittedMembers = BTreeMap<(GroupName, MemberName), (Address, FencePolicy)>;

pub(super) fn known(state: &State) -> CommittedMembers {
    let of = |spec: &GroupSpec| {
        let (name, fence) = (spec.name.clone(), spec.fence());
        spec.members
            .iter()
            .map(move |m| ((name.clone(), m.name.clone()), (m.address.clone(), fence)))
            .collect::<Vec<_>>()
    };
    state.groups.values().flat_map(|group| of(&group.spec)).collect_ordered()
}

/// The result of the inspections.
#[derive(Default)]
pub(super) struct InspectionResults {
    pub(super) problems: Vec<Problem>,
    /// Notes on each group, which are no problems.
    pub(super) notes: Vec<(GroupName, String)>,
}

/// Inspects the new members of all groups, and those with a new address.
pub(super) async fn inspect_new(
    api: &Arc<Api>,
    groups: &[GroupSpec],
    known: &CommittedMembers,
) -> InspectionResults {
    let (mut looks, mut results) = (Vec::new(), InspectionResults::default());
    let config = api.services.latest();
    for group in groups.iter().filter(|g| g.is_redis()) {
        let addresses: Vec<Address> = group.members.iter().map(|m| m.address.clone()).collect();
        let redis = &config.redis;
        let new = || group.members.iter().filter(|m| is_new(known, group, m));
        if group.fence() == FencePolicy::Witness && new().any(|m| m.address.tls) {
            results.problems.extend(without_certificate(redis, &group.name));
        }
        for member in new() {
            let tails = match group.fence() {
                FencePolicy::Witness => {
                    let names = group.members.iter().map(|m| &m.name);
                    tail_access(redis, &group.name, names, &member.address, &[])
                }
                // No node keeps a tail for such a group.
                FencePolicy::None => TailAccess::any_client(),
            };
            looks.push(look(group, member, access_for(redis, &group.name), tails, addresses.clone()));
        }
    }
    results.problems.extend(config.unusable_gates(groups));
    let found: Vec<_> = stream::iter(looks).buffered(AT_ONCE).collect().await;
    let mut servers: BTreeMap<String, String> = running(api, groups, known);
    let inspected =
        found.iter().filter_map(|(group, member, found)| Some((*group, *member, found.as_ref().ok()?)));
    let inspected: Vec<_> = inspected.collect();
    results.notes.extend(settings::notes(&inspected));
    results.problems.extend(shards::problems(api, &inspected));
    for (group, member, found) in found {
        let key = format!("redis.{}.member.{}.address", group.name, member.name);
        match found {
            Ok(inspection) => {
                let sentinel = inspection.sentinel.as_ref();
                results.notes.extend(sentinel.map(|from| (group.name.clone(), last_sentinel(member, from))));
                results.problems.extend(shared_server(
                    &mut servers,
                    &group.name,
                    member,
                    &inspection.run_id,
                    key,
                ));
                results.problems.extend(inspection.unknown_as.map(|user| unknown(group, member, &user)));
                let mut nodes = inspection.controllers.iter();
                let unknown = nodes.find(|node| !api.consensus.knows_store(node.store_id));
                results.problems.extend(unknown.map(|node| other_cluster(group, member, &node.address)));
                match boot(group, member, inspection.boot) {
                    Some(Boot::Refused(problem)) => results.problems.push(problem),
                    Some(Boot::Noted(text)) => {
                        results.notes.push((group.name.clone(), format!("note: {}: {text}", member.name)));
                    }
                    None => {}
                }
            }
            Err(_) if is_known_and_down(api, group, member) => {
                let note = format!(
                    "note: {} does not answer; `primacy status` checks it when it is back",
                    member.name
                );
                results.notes.push((group.name.clone(), note));
            }
            Err(error) => {
                let reason = format!("{}: {}", error.key, error.reason);
                results.problems.push(Problem { key, reason, remedy: error.remedy });
            }
        }
    }
    kafka::inspect_new(api, groups, known, &mut results).await;
    results
}

fn is_new(known: &CommittedMembers, group: &GroupSpec, m: &MemberSpec) -> bool {
    let before = known.get(&(group.name.clone(), m.name.clone()));
    before.is_none_or(|(address, fence)| {
        *address != m.address || (*fence == FencePolicy::None && group.fence() == FencePolicy::Witness)
    })
}

/// Whether the group has this member already, and the member is down. Such a member is inspected only because
/// the fence is switched on, and a refusal would leave the group without a fence.
fn is_known_and_down(api: &Api, spec: &GroupSpec, member: &MemberSpec) -> bool {
    let Some(group) = api.consensus.read(|state| state.groups.get(&spec.name).cloned()) else { return false };
    let now = primacy_runtime::now();
    group.spec.member(&member.name).is_some_and(|known| known.address == member.address)
        && api.with_view(now, |view| {
            matches!(detect::verdict(&group, &member.name, view, now).health, Health::Silent | Health::Dead)
                && !detect::host::server_runs(&group, &member.name, view, now)
        })
}

/// A standby that uses TLS reads a tail only from a node that has a certificate.
fn without_certificate(redis: &RedisAccess, group: &GroupName) -> Option<Problem> {
    redis.of(group).tls.as_ref().filter(|tls| tls.server.is_none())?;
    let (section, _) = redis.section_of(group);
    Some(Problem {
        key: format!("redis.{section}.cert_file"),
        reason: "it is missing in node.toml: standbys that use TLS could not read the tail of a lost primary"
            .to_owned(),
        remedy: NAME_CERTIFICATE.to_owned(),
    })
}

/// Each of two clusters would fence the primary that the other one has promoted.
fn other_cluster(group: &GroupSpec, member: &MemberSpec, address: &str) -> Problem {
    Problem {
        key: format!("redis.{}.member.{}", group.name, member.name),
        reason: format!("another Primacy cluster manages this server: its node at {address} is connected to it"),
        remedy: "stop the nodes of that cluster, or remove the group there: take its section out of that cluster's \
                 groups.toml, and run `primacy apply -f groups.toml --prune`"
            .to_owned(),
    }
}

fn last_sentinel(member: &MemberSpec, from: &str) -> String {
    let text = format!(
        "{from} cannot change it, and will not learn of a new primary; stop it as soon as nodes answer its clients"
    );
    format!("note: {}: {}", member.name, Note::Sentinel(&text))
}

/// The tail of a lost primary is lost if the new primary may not read it.
fn unknown(group: &GroupSpec, member: &MemberSpec, user: &str) -> Problem {
    Problem {
        key: format!("redis.{}.member.{}", group.name, member.name),
        reason: format!(
            "it replicates as the user {user} with a password that the nodes do not accept, so it could not read the \
             tail of a lost primary from them"
        ),
        remedy: format!(
            "give all servers of the group the lines that `{}` prints for them, the primary first; `primacy \
             adopt {}` does that without a restart",
            lines_for(group, member),
            group.name
        ),
    }
}

/// Prints the lines that the member's redis.conf lacks. Reads the files, because the cluster may not know the
/// member yet.
fn lines_for(group: &GroupSpec, member: &MemberSpec) -> String {
    format!("primacy redis-conf --group {} --member {} -f groups.toml -c node.toml", group.name, member.name)
}

/// What follows from the way in which a member would restart.
enum Boot {
    Refused(Problem),
    Noted(String),
}

/// A primary that restarts writable is a second primary, or an empty one whose replicas drop their data.
fn boot(group: &GroupSpec, member: &MemberSpec, fence: BootFence) -> Option<Boot> {
    if let BootFence::Open { why } = &fence
        && let Some(fault) = BootFault::read(why)
    {
        let reason = format!("it {}", fault.text);
        if fault.starts_fenced || group.fence() == FencePolicy::None {
            return Some(Boot::Noted(reason));
        }
        let key = format!("redis.{}.member.{}", group.name, member.name);
        let remedy =
            format!("change these lines; `primacy adopt {} --dry-run` on its host lists them", group.name);
        return Some(Boot::Refused(Problem { key, reason, remedy }));
    }
    let lines = lines_for(group, member);
    match (fence, group.fence()) {
        (BootFence::Fenced, _) | (BootFence::Unproven { .. }, FencePolicy::None) => None,
        (BootFence::Open { why }, FencePolicy::Witness) => Some(Boot::Refused(Problem {
            key: format!("redis.{}.member.{}", group.name, member.name),
            reason: format!("it could restart writable: {why}"),
            remedy: format!(
                "append the lines that `{lines}` prints to its configuration{}",
                if group.shard().is_some() {
                    ""
                } else {
                    ", or ask for Sentinel's kind of safety by fence = \"none\""
                }
            ),
        })),
        (BootFence::Open { why }, FencePolicy::None) => {
            Some(Boot::Noted(format!("it restarts writable: {why}")))
        }
        (BootFence::Unproven { why }, FencePolicy::Witness) => {
            let text = format!("{why}; see that it has the lines that `{lines}` prints");
            Some(Boot::Noted(Note::FenceUnproven(&text).to_string()))
        }
    }
}

async fn look<'a>(
    group: &'a GroupSpec,
    member: &'a MemberSpec,
    access: Access,
    tails: TailAccess,
    addresses: Vec<Address>,
) -> (&'a GroupSpec, &'a MemberSpec, Result<Inspection, InspectError>) {
    let found = inspect(&member.address, &access, &addresses, &tails, WITHIN).await;
    let found = found.and_then(|inspection| match inspection.fits(group) {
        Ok(()) => Ok(inspection),
        Err((reason, remedy)) => {
            Err(InspectError { key: member.address.to_string(), reason, remedy: remedy.to_owned() })
        }
    });
    (group, member, found)
}

/// Maps the run id of each known server to its member.
fn running(api: &Api, wanted: &[GroupSpec], known: &CommittedMembers) -> BTreeMap<String, String> {
    let wanted = super::diff::by_name(wanted);
    // A member that this change removes or renames causes no conflict.
    let stays = |(group, member): &&(GroupName, MemberName)| {
        wanted.get(group).is_none_or(|g| g.member(member).is_some())
    };
    api.with_view(primacy_runtime::now(), |view| {
        let seen = |(group, member): &(GroupName, MemberName)| {
            let (_, status) = view.freshest(group, member)?;
            Some((status.run_id.clone(), format!("{member} in group {group}")))
        };
        known.keys().filter(stays).filter_map(seen).collect()
    })
}

/// Reports a problem if the server is already another member: two addresses may lead to one server.
fn shared_server(
    servers: &mut BTreeMap<String, String>,
    group: &GroupName,
    member: &MemberSpec,
    run_id: &str,
    key: String,
) -> Option<Problem> {
    let me = format!("{} in group {group}", member.name);
    let other = servers.insert(run_id.to_owned(), me.clone()).filter(|other| *other != me)?;
    Some(Problem {
        key,
        reason: format!("{} leads to the same server as {other}", member.address),
        remedy: "a server belongs to one member of one group".to_owned(),
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]
    use super::*;
    use primacy_config::GroupsFile;

    fn group(settings: &str) -> GroupSpec {
        let member = |name: &str, port: u16| {
            format!(
                "[[redis.member]]\nname = \"{name}\"\nsite = \"{name}\"\naddress = \"127.0.0.1:{port}\"\n"
            )
        };
        let text = format!("[[redis]]\nname = \"g\"\n{settings}\n{}{}", member("a", 1), member("b", 2));
        GroupsFile::parse(&text).unwrap().remove(0)
    }

    fn told(settings: &str, fence: BootFence) -> String {
        let group = group(settings);
        match boot(&group, &group.members[0], fence) {
            Some(Boot::Refused(problem)) => problem.to_string(),
            Some(Boot::Noted(text)) => format!("note: {text}"),
            None => String::new(),
        }
    }

    #[test]
    fn a_member_that_could_restart_writable_is_refused_unless_fence_is_none() {
        let open = || BootFence::Open { why: "redis.conf has no replicaof".to_owned() };
        let unproven = || BootFence::Unproven { why: "it is on another host".to_owned() };
        assert_eq!(
            told("", open()),
            "redis.g.member.a: it could restart writable: redis.conf has no replicaof; append the lines that \
             `primacy redis-conf --group g --member a -f groups.toml -c node.toml` prints to its configuration, or ask for Sentinel's kind of \
             safety by fence = \"none\""
        );
        assert_eq!(
            told("", unproven()),
            "note: that it restarts fenced is unproven: it is on another host; see that it has the lines that \
             `primacy redis-conf --group g --member a -f groups.toml -c node.toml` prints"
        );
        assert_eq!(
            told("fence = \"none\"", open()),
            "note: it restarts writable: redis.conf has no replicaof"
        );
        assert_eq!(told("fence = \"none\"", unproven()), "");
        assert_eq!(told("", BootFence::Fenced), "");
    }

    #[test]
    fn all_members_are_inspected_when_a_group_changes_to_fence_witness() {
        let (lax, strict) = (group("fence = \"none\""), group(""));
        let known = |spec: &GroupSpec| -> CommittedMembers {
            let of =
                |m: &MemberSpec| ((spec.name.clone(), m.name.clone()), (m.address.clone(), spec.fence()));
            spec.members.iter().map(of).collect()
        };
        let results = |known: &CommittedMembers, wanted: &GroupSpec| {
            wanted.members.iter().filter(|m| is_new(known, wanted, m)).count()
        };
        assert_eq!(results(&CommittedMembers::new(), &strict), 2);
        assert_eq!(results(&known(&strict), &strict), 0);
        assert_eq!(results(&known(&lax), &strict), 2);
        assert_eq!(results(&known(&strict), &lax), 0);
    }
}
