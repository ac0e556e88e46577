//! Applies groups.toml. First the rules are checked, then the servers are inspected, and only then a command
//! goes into the log. Nothing changes while a problem is left.

use super::approvals::{Change, ProtectedRequest};
use super::{budgets, diff, members};
use crate::Api;
use crate::guard::APPLY;
use crate::trail::{Operation, Requester};
use primacy_config::{Problem, problem_of};
use primacy_core::state::apply::{Unlisted, check_groups};
use primacy_core::{AccessRole, CollectOrdered, Command, GroupName, GroupSpec, SiteName, State, Term};
use primacy_rules::decide::approval::{self, Effect};
use primacy_rules::decide::check::{WouldStop, would_stop};
use primacy_runtime::wall;
use primacy_wire::v1::waiting_request::Request;
use primacy_wire::{Refusal, WireError, v1};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tonic::Status;

/// The most groups of a cluster.
const GROUPS_MAX: usize = 10_000;

impl Api {
    pub(super) async fn apply_groups(
        self: &Arc<Self>,
        requester: &Requester,
        request: v1::ApplyGroupsRequest,
    ) -> Result<v1::ApplyGroupsResponse, Status> {
        let (prune, dry_run) = (request.prune, request.dry_run);
        let listed: BTreeSet<&str> = request.groups.iter().map(|group| group.name.as_str()).collect_ordered();
        let kept = |state: &State| {
            state.groups.keys().filter(|name| !prune && !listed.contains(name.as_str())).count()
        };
        within_limit(request.groups.len() + self.consensus.read(kept))?;
        let groups = specs(request.groups.clone())?;
        // The checks of the budgets need the reports.
        self.wait_for_first_reports().await;
        let term = self.read_as_leader(requester).await?;
        let (mut problems, mut changes, revision) = self.consensus.read(|state| {
            let unlisted = if prune { Unlisted::Pruned } else { Unlisted::Kept };
            let refused = check_groups(state, &groups, unlisted).err().map(problem_of);
            (Vec::from_iter(refused), diff::changes(state, &groups, prune), state.revision)
        });
        let operation = operation(&changes);
        // Before the inspection, which sends the passwords of this node to the addresses in the request.
        self.guard.permit_all(&requester.caller, AccessRole::Admin, &named(&changes), operation.action)?;
        groups.iter().try_for_each(|spec| self.permit_new_addresses(&requester.caller, spec))?;
        problems.extend(
            groups
                .iter()
                .filter_map(|spec| budgets::check_standby(&self.consensus, &self.cluster_view, spec)),
        );
        let foreign = request.groups.iter().filter_map(primacy_wire::foreign_key);
        problems.extend(foreign.map(|v1::Problem { key, reason, remedy }| Problem { key, reason, remedy }));
        problems.extend(self.check_shared_clusters(&groups, prune));
        problems.extend(self.unknown_sites(&groups));
        // `primacy site` names the groups that it has read.
        if request.expected.is_empty() {
            problems.extend(self.replaced_members(&groups));
        }
        problems.extend(self.consensus.read(|state| unknown_predecessors(state, &groups, prune)));
        problems.extend(self.stopped_groups(&groups).await);
        if problems.is_empty() {
            let known = self.consensus.read(members::known);
            let results = members::inspect_new(self, &groups, &known).await;
            problems.extend(results.problems);
            add_notes(&mut changes, results.notes);
            add_notes(&mut changes, self.unnamed_stores(&groups));
            let cut_off = self.cut_off_clients(&changes);
            add_notes(&mut changes, cut_off);
            add_notes(&mut changes, self.consensus.read(|state| unreleased(state, &groups, prune)));
            add_notes(
                &mut changes,
                budgets::notes(&self.config, &self.consensus, &self.cluster_view, &groups),
            );
        }
        if !problems.is_empty() || dry_run {
            let weakened = self.consensus.read(|state| approval::needed_for_groups(state, &groups, prune));
            if let Some(problem) = problems.first().filter(|_| !dry_run && !requester.execution.is_dry()) {
                self.trail.note_refusal(
                    &requester.caller,
                    operation.action,
                    operation.groups,
                    &problem.to_string(),
                );
            }
            let note = |(group, why)| (group, format!("note: a second admin must approve {why}"));
            add_notes(&mut changes, weakened.into_iter().map(note));
            let problems = problems.into_iter().map(to_wire).collect();
            return Ok(v1::ApplyGroupsResponse { changes, problems, revision: revision.0 });
        }
        let (latest, revision) = self.configure(term, requester, groups, request).await?;
        // The notes are about the changes as they were during the inspection.
        let changes = if self::operation(&latest).detail == operation.detail { changes } else { latest };
        Ok(v1::ApplyGroupsResponse { changes, problems: vec![], revision })
    }

    /// The groups whose gates would acknowledge no write after their change.
    async fn stopped_groups(&self, groups: &[GroupSpec]) -> Vec<Problem> {
        let differs = |spec: &&GroupSpec| {
            self.consensus
                .read(|state| state.groups.get(&spec.name).is_some_and(|group| group.spec != **spec))
        };
        let changed: Vec<&GroupSpec> = groups.iter().filter(differs).collect();
        self.services.look_now(&changed.iter().map(|spec| spec.name.clone()).collect::<Vec<_>>()).await;
        self.with_facts(|facts, _| {
            let problems = changed.iter().filter_map(|spec| {
                let WouldStop { reason, remedy } =
                    would_stop(facts, facts.state.groups.get(&spec.name)?, spec, None)?;
                Some(Problem { key: format!("{}.{}", spec.kind, spec.name), reason, remedy })
            });
            problems.collect()
        })
    }

    /// A note for each removed group that has gates.
    fn cut_off_clients(&self, changes: &[v1::Change]) -> Vec<(GroupName, String)> {
        let note = |change: &v1::Change| {
            let gates = self.neighbours.gates.of(&change.group);
            let connections: u64 = gates.iter().map(|gate| gate.connections).sum();
            let words = format!(
                "warning: its gates close, and cut off their clients (connections now: {connections}); to open them \
                 again, apply the earlier file"
            );
            Some((change.group.parse().ok().filter(|_| !gates.is_empty())?, words))
        };
        changes.iter().filter(|change| change.kind() == v1::ChangeKind::Removed).filter_map(note).collect()
    }

    /// Notes on the backup stores that this node lacks. Not every node needs a store, so that is no error.
    fn unnamed_stores(&self, groups: &[GroupSpec]) -> Vec<(GroupName, String)> {
        let (config, me) = (self.services.latest(), self.services.me);
        let note = |spec: &GroupSpec| {
            let why = config.backup.parts(spec).err()?;
            Some((spec.name.clone(), format!("note: n{me} cannot record the backup: {why}")))
        };
        groups.iter().filter(|spec| spec.backup().is_some()).filter_map(note).collect()
    }

    /// Commits the groups, and returns the changes and their revision. Other requests may have changed groups during
    /// the inspection, so the roles and the need for an approval are decided here.
    async fn configure(
        &self,
        term: Term,
        requester: &Requester,
        groups: Vec<GroupSpec>,
        request: v1::ApplyGroupsRequest,
    ) -> Result<(Vec<v1::Change>, u64), Refusal> {
        let (turn, prune) = (self.turn(term, requester).await?, request.prune);
        let is_committed = |spec: &GroupSpec| {
            self.consensus.read(|state| state.groups.get(&spec.name).is_some_and(|group| group.spec == *spec))
        };
        if let Some(spec) = specs(request.expected.clone())?.iter().find(|spec| !is_committed(spec)) {
            let message =
                format!("another request has changed {} meanwhile; request this one again", spec.name);
            return Err(Refusal::rule("groups_changed", message));
        }
        let (changes, effect) = self.consensus.read(|state| {
            let is_protected = requester.approved.is_some()
                || !approval::needed_for_groups(state, &groups, prune).is_empty();
            (
                diff::changes(state, &groups, prune),
                is_protected.then(|| Effect::from_groups(state, &groups, prune)),
            )
        });
        let mut operation = operation(&changes);
        self.guard.permit_all(&requester.caller, AccessRole::Admin, &named(&changes), operation.action)?;
        if let Some(effect) = effect {
            let protected = ProtectedRequest {
                request: Change::Other(Request::Apply(request)),
                effect,
                role: AccessRole::Admin,
                epoch: 0,
            };
            operation = self.require_approval(&turn, requester, operation, protected).await?;
        }
        if operation.groups.is_empty() {
            operation = operation.without_effect();
        }
        let command = Command::ConfigureGroups { groups, prune, by: requester.by.clone(), at: wall() };
        Ok((changes, turn.commit(requester, operation, command).await?.revision.0))
    }

    /// New members at sites without a node, or with only an arbiter: no node there could be their witness. A site may have lost
    /// its node since.
    fn unknown_sites(&self, groups: &[GroupSpec]) -> Vec<Problem> {
        let nodes = self.consensus.membership().nodes;
        let with_data = nodes.iter().filter(|(id, _)| !self.cluster_view.is_arbiter(**id));
        let sites: BTreeSet<&SiteName> = with_data.map(|(_, node)| &node.site).collect_ordered();
        let listed: Vec<&str> = sites.iter().map(|s| s.as_str()).collect();
        let mut problems = Vec::new();
        for group in groups {
            let site_before = |member| {
                self.consensus
                    .read(|state| Some(state.groups.get(&group.name)?.spec.member(member)?.site.clone()))
            };
            for m in group
                .members
                .iter()
                .filter(|m| !sites.contains(&m.site) && site_before(&m.name).as_ref() != Some(&m.site))
            {
                let (reason, work) = if nodes.values().any(|node| node.site == m.site) {
                    (
                        format!("{} has only an arbiter", m.site),
                        format!("first make it a full site: primacy site add {}", m.site),
                    )
                } else {
                    (format!("no node is at site {}", m.site), "add a node there first".to_owned())
                };
                problems.push(Problem {
                    key: format!("{}.{}.member.{}.site", group.kind, group.name, m.name),
                    reason,
                    remedy: format!("use one of {}, or {work}", listed.join(", ")),
                });
            }
        }
        problems
    }
}

fn within_limit(groups: usize) -> Result<(), Refusal> {
    if groups <= GROUPS_MAX {
        return Ok(());
    }
    Err(Refusal::Invalid {
        field: "groups".to_owned(),
        reason: format!("the cluster would have {groups} groups, and the limit is {GROUPS_MAX}"),
        remedy: "give some of them to another cluster".to_owned(),
    })
}

fn add_notes(changes: &mut [v1::Change], notes: impl IntoIterator<Item = (GroupName, String)>) {
    let mut lines: BTreeMap<&str, _> =
        changes.iter_mut().map(|c| (c.group.as_str(), &mut c.lines)).collect_ordered();
    for (group, note) in notes {
        if let Some(lines) = lines.get_mut(group.as_str()) {
            lines.push(note);
        }
    }
}

/// A note for each Redis group that the request removes. No node reads the files of its servers afterwards.
fn unreleased(state: &State, groups: &[GroupSpec], prune: bool) -> Vec<(GroupName, String)> {
    let kept = diff::by_name(groups);
    let specs = state.groups.values().map(|group| &group.spec);
    let removed = specs.filter(|spec| prune && spec.is_redis() && !kept.contains_key(&spec.name));
    let note = |name: &GroupName| {
        format!(
            "note: its servers keep the settings of Primacy, and would restart fenced, or by an old replicaof in their \
             files; the primary may refuse writes as soon as one standby stops; \
             `primacy release {name}` with the earlier groups.toml resets them, and lists the lines to change"
        )
    };
    removed.map(|spec| (spec.name.clone(), note(&spec.name))).collect()
}

/// Names in `after` that no group has. An evacuation would not wait for them.
fn unknown_predecessors(state: &State, groups: &[GroupSpec], prune: bool) -> Vec<Problem> {
    let kept = state.groups.keys().filter(|_| !prune);
    let known: BTreeSet<&GroupName> = groups.iter().map(|group| &group.name).chain(kept).collect_ordered();
    let of = |group: &GroupSpec| {
        let unknown = group.policy.after.iter().find(|name| !known.contains(name))?;
        Some(Problem {
            key: format!("{}.{}.after", group.kind, group.name),
            reason: format!("there is no group {unknown}"),
            remedy: "correct the name, or apply that group first".to_owned(),
        })
    };
    groups.iter().filter_map(of).collect()
}

fn named(changes: &[v1::Change]) -> Vec<GroupName> {
    changes.iter().filter_map(|change| change.group.parse().ok()).collect()
}

fn operation(changes: &[v1::Change]) -> Operation {
    let changed = || changes.iter().filter(|change| change.kind() != v1::ChangeKind::Unchanged);
    let words = |change: &v1::Change| {
        let kind = change.kind().as_str_name().trim_start_matches("CHANGE_KIND_").to_lowercase();
        format!("{} {kind}: {}", change.group, change.lines.join(", "))
    };
    let groups = changed().filter_map(|change| change.group.parse().ok()).collect();
    Operation::new(APPLY, groups, changed().map(words).collect::<Vec<_>>().join("; "))
}

fn specs(groups: Vec<v1::GroupSpec>) -> Result<Vec<GroupSpec>, WireError> {
    let one =
        |(n, group)| GroupSpec::try_from(group).map_err(|e: WireError| e.within(&format!("groups[{n}]")));
    groups.into_iter().enumerate().map(one).collect()
}

fn to_wire(problem: Problem) -> v1::Problem {
    v1::Problem { key: problem.key, reason: problem.reason, remedy: problem.remedy }
}
