//! What `primacy cluster refound` has found, and what it has done.

use super::Stamp;
use crate::screen::Screen;
use crate::screen::table::{Table, left};
use primacy_config::NodeConfig;
use primacy_core::state::apply::RefoundRequest;
use primacy_core::view::MemberRole;
use primacy_core::{Group, MemberSpec};
use primacy_node::refound::{NodeFinding, Survey, SurveyedNode, Survivor};
use primacy_rules::decide::lost_sites;
use serde::Serialize;

/// How the command has found the node on this host.
#[derive(Clone, Copy)]
pub(crate) enum NodeState {
    Running,
    Stopped,
}

/// The survivor, and the rest of the old cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct RefoundReport {
    cluster: String,
    node: u64,
    last_index: u64,
    last_change_at: Option<Stamp>,
    pub(crate) first_index: Option<u64>,
    pub(crate) kept_copy: Option<String>,
    nodes: Vec<FormerNodeReport>,
    groups: Vec<RefoundGroupReport>,
    risks: Vec<&'static str>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
struct FormerNodeReport {
    id: u64,
    site: String,
    address: String,
    found: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
struct RefoundGroupReport {
    name: String,
    kind: &'static str,
    paused: bool,
    last_known: Option<String>,
    named: Option<String>,
    members: Vec<RefoundMemberReport>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
struct RefoundMemberReport {
    name: String,
    found: Option<FoundRole>,
    lost: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(into = "&str")]
enum FoundRole {
    Primary,
    Replica,
    Unknown,
}

impl From<FoundRole> for &str {
    fn from(role: FoundRole) -> Self {
        match role {
            FoundRole::Primary => "primary",
            FoundRole::Replica => "replica",
            FoundRole::Unknown => "unknown",
        }
    }
}

/// The risks of `--serve-alone`.
const RISKS: [&str; 5] = [
    "writes that only the lost sites had are gone, acknowledged ones too, and their amount is unknown",
    lost_sites::RISK,
    "a backup records nothing while its group has no standby",
    "a lost server that is only cut off goes on accepting writes, which are lost",
    "a lost server gets the data of this site when its own is brought back; save what you need before",
];

impl RefoundReport {
    pub(crate) fn new(
        config: &NodeConfig,
        survivor: &Survivor,
        survey: &Survey,
        request: &RefoundRequest,
    ) -> Self {
        let state = survivor.state();
        let last_act = state.admin.audit.entries().back().map(|entry| entry.act.at);
        RefoundReport {
            cluster: config.cluster.name.clone(),
            node: config.node.id.0,
            last_index: survivor.last_index(),
            last_change_at: state.events.back().map(|batch| batch.at).max(last_act).map(|at| Stamp(at.0)),
            first_index: None,
            kept_copy: None,
            risks: request.lost.iter().flat_map(|_| RISKS).collect(),
            nodes: survey.nodes.iter().map(FormerNodeReport::new).collect(),
            groups: state
                .groups
                .values()
                .map(|group| RefoundGroupReport::new(group, survey, request))
                .collect(),
        }
    }

    pub(crate) fn text(&self, screen: Screen, node_state: NodeState) -> String {
        let mut nodes = Table::new(["NODE", "SITE", "ADDRESS", "FOUND"].map(left));
        for FormerNodeReport { id, site, address, found } in &self.nodes {
            nodes.row([format!("n{id}"), site.clone(), address.clone(), (*found).to_owned()]);
        }
        let mut groups = Table::new(["GROUP", "KIND", "LAST KNOWN", "MEMBERS", "NEXT PRIMARY"].map(left));
        for group in &self.groups {
            groups.row(group.cells());
        }
        let Self { cluster, node, last_index, .. } = self;
        let changed =
            self.last_change_at.map_or_else(String::new, |at| format!(", and its last change is of {at}"));
        let (nodes, groups, end) = (screen.text(&nodes), screen.text(&groups), self.conclusion(node_state));
        let risks = if self.risks.is_empty() {
            String::new()
        } else {
            format!("Risks of serving alone:\n  - {}\n\n", self.risks.join("\n  - "))
        };
        format!(
            "cluster {cluster}: the log of n{node} ends at index {last_index}{changed}\n\n{nodes}\n{groups}\n{risks}{end}"
        )
    }

    fn conclusion(&self, node_state: NodeState) -> String {
        let start = match node_state {
            NodeState::Running => "the node starts again by itself;",
            NodeState::Stopped => "start this node, and",
        };
        let node = self.node;
        match (self.first_index, &self.kept_copy) {
            (Some(index), Some(kept)) => format!(
                "n{node} is now the only voter, and epochs go on above {index}. The old data is in {kept}.\n\
                 Next:\n  \
                 1. {start} see that each group serves: primacy status\n  \
                 2. repeat the changes that this node has missed, above all revocations: primacy access list\n  \
                 3. bring sites back: primacy site --help\n"
            ),
            (Some(_), None) => format!(
                "nothing was changed; n{node} can become the only voter, with --others-are-stopped in place of --dry-run\n"
            ),
            (None, _) => "nothing was changed\n".to_owned(),
        }
    }
}

impl FormerNodeReport {
    fn new(SurveyedNode { peer, finding }: &SurveyedNode) -> Self {
        let found = match finding {
            NodeFinding::Silent => "silent",
            NodeFinding::Empty => "empty",
            NodeFinding::Running(_) => "running",
            NodeFinding::Refounded => "refounded",
        };
        FormerNodeReport { id: peer.id.0, site: peer.site.to_string(), address: peer.address.clone(), found }
    }
}

impl RefoundGroupReport {
    fn new(group: &Group, survey: &Survey, request: &RefoundRequest) -> Self {
        let spec = &group.spec;
        let member = |member: &MemberSpec| {
            let server = survey.servers.get(&(spec.name.clone(), member.name.clone()));
            let found = server.map_or(FoundRole::Unknown, |server| match server.role {
                MemberRole::Primary { .. } => FoundRole::Primary,
                MemberRole::Replica { .. } => FoundRole::Replica,
                MemberRole::Endpoint | MemberRole::Cluster(_) => FoundRole::Unknown,
            });
            RefoundMemberReport {
                name: member.name.to_string(),
                found: spec.is_redis().then_some(found),
                lost: request.gives_up(group, &member.name),
            }
        };
        RefoundGroupReport {
            name: spec.name.to_string(),
            kind: spec.kind.word(),
            paused: group.paused.is_some(),
            last_known: group.primary.as_ref().map(|primary| primary.member.to_string()),
            named: request.primary_of(group).map(ToString::to_string),
            members: spec.members.iter().map(member).collect(),
        }
    }

    fn cells(&self) -> [String; 5] {
        let member = |member: &RefoundMemberReport| match member.found {
            _ if member.lost => format!("{} (lost)", member.name),
            Some(found) => format!("{} ({})", member.name, <&str>::from(found)),
            None => member.name.clone(),
        };
        let next = match &self.named {
            Some(named) => named,
            None if self.members.iter().all(|member| member.lost) => "none is left",
            None if self.members.iter().all(|member| member.found.is_none()) => "name one",
            None if self.paused => "as found, after primacy resume",
            None if self
                .members
                .iter()
                .any(|member| !member.lost && member.found == Some(FoundRole::Unknown)) =>
            {
                "as found, when all answer"
            }
            None => "as found",
        };
        let members = self.members.iter().map(member).collect::<Vec<_>>().join(", ");
        let last_known = self.last_known.as_deref().unwrap_or("-");
        [self.name.as_str(), self.kind, last_known, &members, next].map(str::to_owned)
    }
}
