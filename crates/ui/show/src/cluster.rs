//! The coordinator nodes.

use super::Stamp;
use crate::assessment::FindingReport;
use crate::screen::Screen;
use crate::screen::table::{Cell, Table, Tone, left, right};
use crate::screen::units::{count, millis};
use primacy_core::Version;
use primacy_wire::v1;
use serde::Serialize;
use std::collections::BTreeMap;

/// A node as the leader sees it.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct NodeReport {
    pub id: u64,
    pub site: String,
    pub address: String,
    /// False for a learner, which replicates the log and does not vote.
    pub voter: bool,
    pub leader: bool,
    pub reachable: bool,
    pub last_heard_ms: Option<u64>,
    /// The last index up to which its log equals the leader's.
    pub matched_index: Option<u64>,
    pub version: Option<String>,
    pub tls: Option<String>,
    pub certificate_ends_at: Option<Stamp>,
}

/// The leader.
pub type LeaderReport = v1::LeaderStatus;

/// `cluster status -o json`.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct ClusterReport {
    pub cluster: String,
    pub revision: u64,
    pub leader: Option<LeaderReport>,
    pub nodes: Vec<NodeReport>,
    pub warnings: Vec<String>,
    /// The worst first. They include the warnings.
    pub findings: Vec<FindingReport>,
    /// The answering node, if it has only its own view.
    pub own_view_of: Option<u64>,
    /// No node with an earlier version takes part.
    pub cluster_version: String,
}

impl ClusterReport {
    /// `prod  3/3 nodes  leader n1 east  term 4  revision 57`.
    pub fn headline(&self, screen: Screen) -> String {
        let (up, all) = (self.nodes.iter().filter(|node| node.reachable).count(), self.nodes.len());
        let nodes = format!("{up}/{all} nodes");
        let nodes = if up == all { nodes } else { screen.tone(Tone::Bad, &nodes) };
        let leader = match &self.leader {
            Some(leader) => format!("leader n{} {}  term {}", leader.id, leader.site, leader.term),
            None => screen.tone(Tone::Bad, "no leader"),
        };
        let view = self.own_view_of.map_or_default(|node| format!("  as n{node} alone sees it"));
        format!("{}  {nodes}  {leader}  revision {}{view}", self.cluster, self.revision)
    }

    /// A line for each site where `groups` have members but there is no node.
    pub fn deserted(&self, groups: impl Iterator<Item = v1::GroupSpec>) -> String {
        let mut sites: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for group in groups {
            for member in group.members {
                if self.nodes.iter().all(|node| node.site != member.site) {
                    sites.entry(member.site).or_default().push(format!("{} of {}", member.name, group.name));
                }
            }
        }
        let line = |(site, members): (String, Vec<String>)| {
            let members = members.join(", ");
            format!(
                "warning: no node is at site {site} any more, beside {members}; see how to add one there: primacy site --help\n"
            )
        };
        sites.into_iter().map(line).collect()
    }

    /// `cluster status`.
    pub fn text(&self, screen: Screen) -> String {
        let columns = [
            left("NODE"),
            left("SITE"),
            left("ADDRESS"),
            left("ROLE"),
            left("STATE"),
            right("HEARD"),
            right("MATCHED"),
            left("VERSION"),
            left("TLS"),
        ];
        let mut table = Table::new(columns);
        for node in &self.nodes {
            let state = if node.reachable {
                Cell::new("up", Tone::Good)
            } else {
                Cell::new("unreachable", Tone::Bad)
            };
            table.row([
                Cell::from(format!("n{}", node.id)),
                Cell::from(node.site.clone()),
                Cell::from(node.address.clone()),
                Cell::from(node.role()),
                state,
                Cell::or_dash(node.last_heard_ms.map(|heard| format!("{} ago", millis(heard as f64)))),
                Cell::or_dash(node.matched_index.map(count)),
                Cell::or_dash(node.version.clone()),
                Cell::or_dash(node.tls.clone()),
            ]);
        }
        let findings: String = self.findings.iter().map(|finding| finding.text(None, screen)).collect();
        format!("{}\n{findings}\n{}", self.headline(screen), screen.text(&table))
    }
}

impl NodeReport {
    pub fn role(&self) -> &'static str {
        match (self.leader, self.voter) {
            (true, _) => "leader",
            (false, true) => "follower",
            (false, false) => "learner",
        }
    }
}

/// The answer to a request that only changes something.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct DoneReport {
    /// `paused` or `resumed`.
    pub done: &'static str,
    pub group: String,
    pub revision: u64,
    /// Set if the group was paused before and stays so: who paused it, and why.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub already: Option<String>,
}

/// A snapshot that was taken.
pub type SnapshotReport = v1::SnapshotResponse;

impl From<v1::ClusterStatusResponse> for ClusterReport {
    fn from(status: v1::ClusterStatusResponse) -> Self {
        let leader_id = status.leader.as_ref().map(|leader| leader.id);
        let nodes = status.nodes.into_iter().map(|node| NodeReport {
            leader: leader_id == Some(node.id),
            id: node.id,
            site: node.site,
            address: node.address,
            voter: node.voter,
            reachable: node.reachable,
            last_heard_ms: node.last_heard_ms,
            matched_index: node.matched_index,
            version: node.version,
            certificate_ends_at: node.facts.as_ref().and_then(|facts| facts.certificate_ends_us).map(Stamp),
            tls: node.facts.map(|facts| facts.tls),
        });
        ClusterReport {
            cluster: status.cluster,
            revision: status.revision,
            leader: status.leader,
            nodes: nodes.collect(),
            warnings: status.warnings,
            findings: status.findings.into_iter().map(Into::into).collect(),
            own_view_of: status.own_view_of,
            cluster_version: Version::parse(&status.cluster_version).unwrap_or_default().to_string(),
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]
    use super::super::primary::tests::PLAIN;
    use super::*;
    use expect_test::expect;

    pub(crate) fn report() -> ClusterReport {
        let node = |id, site: &str, last_heard_ms| NodeReport {
            id,
            site: site.into(),
            address: format!("10.0.0.{id}:7101"),
            voter: id != 4,
            leader: id == 1,
            reachable: id != 3,
            last_heard_ms,
            matched_index: (id != 3).then_some(12_057),
            version: (id != 3).then(|| "0.1.0".to_owned()),
            certificate_ends_at: None,
            tls: None,
        };
        ClusterReport {
            cluster: "prod".into(),
            revision: 57,
            leader: Some(LeaderReport {
                id: 1,
                site: "east".into(),
                address: "10.0.0.1:7101".into(),
                term: 4,
            }),
            nodes: vec![
                node(1, "east", Some(0)),
                node(2, "north", Some(31)),
                node(3, "west", Some(12_000)),
                node(4, "west", Some(18)),
            ],
            warnings: Vec::new(),
            findings: Vec::new(),
            own_view_of: None,
            cluster_version: "0.7.0".to_owned(),
        }
    }

    #[test]
    fn nodes_in_a_table() {
        expect![[r#"
            prod  3/4 nodes  leader n1 east  term 4  revision 57

            NODE  SITE   ADDRESS        ROLE      STATE             HEARD  MATCHED  VERSION  TLS
            n1    east   10.0.0.1:7101  leader    up           0.0 ms ago   12,057  0.1.0    -
            n2    north  10.0.0.2:7101  follower  up            31 ms ago   12,057  0.1.0    -
            n3    west   10.0.0.3:7101  follower  unreachable    12 s ago        -  -        -
            n4    west   10.0.0.4:7101  learner   up            18 ms ago   12,057  0.1.0    -
        "#]]
        .assert_eq(&report().text(PLAIN));
    }

    #[test]
    fn a_site_that_has_members_and_no_node_is_named() {
        let member = |site: &str| v1::MemberSpec {
            name: format!("{site}-a"),
            site: site.to_owned(),
            ..Default::default()
        };
        let members = ["east", "north", "west"].map(member).to_vec();
        let group = |name: &str| v1::GroupSpec {
            name: name.to_owned(),
            members: members.clone(),
            ..Default::default()
        };
        let groups = || ["features", "sessions"].map(group).into_iter();
        assert_eq!(report().deserted(groups()), "");
        let mut left = report();
        left.nodes.retain(|node| node.site != "north");
        assert_eq!(
            left.deserted(groups()),
            "warning: no node is at site north any more, beside north-a of features, north-a of sessions; see how to add one \
             there: primacy site --help\n"
        );
    }

    #[test]
    fn json() {
        let report = ClusterReport { nodes: report().nodes[2..3].to_vec(), ..report() };
        expect![[r#"{"cluster":"prod","revision":57,"leader":{"id":1,"site":"east","address":"10.0.0.1:7101","term":4},"nodes":[{"id":3,"site":"west","address":"10.0.0.3:7101","voter":true,"leader":false,"reachable":false,"last_heard_ms":12000,"matched_index":null,"version":null,"tls":null,"certificate_ends_at":null}],"warnings":[],"findings":[],"own_view_of":null,"cluster_version":"0.7.0"}"#]]
            .assert_eq(&serde_json::to_string(&report).unwrap());
        let done = DoneReport { done: "paused", group: "features".into(), revision: 60, already: None };
        assert_eq!(
            serde_json::to_string(&done).unwrap(),
            r#"{"done":"paused","group":"features","revision":60}"#
        );
    }
}
