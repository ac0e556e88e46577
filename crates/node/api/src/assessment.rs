//! Gathers what the assessment needs from this node.

use crate::Api;
use primacy_config::{RENEW_BEFORE, TlsMode};
use primacy_core::view::AddressProof;
use primacy_core::view::LogFault;
use primacy_core::view::{CURRENT_WITHIN, Facts, NODE_SILENCE_MAX};
use primacy_core::{CollectOrdered, Event, GroupName, Moment, NodeId, WallTime};
use primacy_rules::report::assess::{GateObstacle, HookFailure, NodeFacts, Source, Surroundings};
use primacy_runtime::{now, wall};
use primacy_wire::v1::{self, gate_status::Obstacle};
use std::collections::BTreeMap;
use std::time::Duration;

/// What only the leader knows of the nodes.
struct Leading {
    since: Moment,
    /// When each node last reported.
    heard: BTreeMap<NodeId, Moment>,
}

impl Api {
    /// Reads the state with the leader's view, or else with this node's own. `read` must not lock either again.
    pub(crate) fn with_facts<R>(&self, read: impl Fn(&Facts<'_>, &Surroundings) -> R) -> R {
        let (around, at) = (self.surroundings(), now());
        self.with_view(at, |view| {
            self.consensus.read(|state| read(&Facts { state, view, now: at, wall: wall() }, &around))
        })
    }

    fn surroundings(&self) -> Surroundings {
        let leading =
            self.cluster_view.read(|view| Leading { since: view.leading_since, heard: view.heard.clone() });
        let nodes = self.node_facts(leading.as_ref());
        let has_leader = if let Some(Leading { since, .. }) = &leading {
            let voters = nodes.values().filter(|node| node.is_voter);
            let counts = |node: &&NodeFacts| node.silence.unwrap_or(now().since(*since)) <= NODE_SILENCE_MAX;
            2 * voters.clone().filter(counts).count() > voters.count()
        } else {
            let is_known = self.consensus.leadership().borrow().leader.is_some();
            is_known && self.consensus.staleness().is_some_and(|age| age <= NODE_SILENCE_MAX)
        };
        let mut around = Surroundings {
            source: if leading.is_some() && has_leader { Source::Leader } else { Source::OwnView },
            has_leader,
            own_proof: *self.consensus.address_proof().borrow(),
            times: self.neighbours.times(),
            nodes,
            orphan_files: self.neighbours.records.orphan_files(),
            failed_hooks: BTreeMap::new(),
            lost_gates: BTreeMap::new(),
            gate_obstacles: BTreeMap::new(),
            refused_commits: BTreeMap::new(),
        };
        for run in self.neighbours.hook_runs().into_values().flatten() {
            if let (Ok(group), Some(error)) = (run.group.parse::<GroupName>(), run.error) {
                let failure = HookFailure { name: run.name, node: NodeId(run.node), error };
                around.failed_hooks.entry(group).or_default().push(failure);
            }
        }
        self.add_gates(&mut around);
        around
    }

    /// Only the leader gets reports. Any other node goes by the answers to its own questions.
    fn node_facts(&self, leading: Option<&Leading>) -> BTreeMap<NodeId, NodeFacts> {
        let mut told = self.neighbours.facts();
        let (answered_at, at) = (self.neighbours.answered_at(), now());
        let (heard, silence_max) = match leading {
            Some(Leading { heard, .. }) => {
                (heard, CURRENT_WITHIN.max(self.config.cluster.timings.election_max))
            }
            None => (&answered_at, NODE_SILENCE_MAX),
        };
        let nodes = self.consensus.membership().nodes.into_iter().map(|(id, node)| {
            // An acknowledgement of the log also shows that the node is alive.
            let own = (id == self.config.node.id).then_some(Duration::ZERO);
            let silence = [own, heard.get(&id).map(|heard| at.since(*heard)), node.last_ack_age]
                .into_iter()
                .flatten()
                .min();
            let runs = silence.is_some_and(|silence| silence <= silence_max);
            let unacknowledged = leading.map(|leading| node.last_ack_age.unwrap_or(at.since(leading.since)));
            let unacknowledged = unacknowledged.filter(|time| *time > NODE_SILENCE_MAX);
            let is_unreached =
                node.caller_proof == Some(AddressProof::Missing) || (runs && unacknowledged.is_some());
            let is_open = told.get(&id).is_some_and(|told| told.tls != TlsMode::Require.word());
            let told = told.remove(&id).unwrap_or_default();
            let facts = NodeFacts {
                site: node.site,
                address: node.address,
                is_voter: node.voter && !node.is_promoting,
                answers: runs && unacknowledged.is_none(),
                log_fault: node
                    .log_fault
                    .or((is_unreached && leading.is_some()).then_some(LogFault::Unreached)),
                has_copy: node.caller_proof == Some(AddressProof::Refuted),
                silence: silence.map(|silence| unacknowledged.unwrap_or(silence).max(silence)),
                config_file: told.config_file,
                is_open,
                // A node that has stopped answering is down, whatever its version was.
                too_old: self
                    .consensus
                    .too_old(id)
                    .filter(|_| answered_at.get(&id).is_some_and(|then| at.since(*then) <= NODE_SILENCE_MAX)),
                certificate_ends_at: told
                    .certificate_ends_us
                    .map(WallTime)
                    .filter(|end| end.since(wall()) < RENEW_BEFORE),
                tls_problem: told.tls_problem,
                file_problems: told.file_problems,
                server_error: told.server_error,
                gates_without_group: Vec::new(),
                gates_of_removed_groups: Vec::new(),
                revoked_certificates: told.revoked_certificates.map(|revoked| revoked.hashes),
            };
            (id, facts)
        });
        nodes.collect_ordered()
    }

    fn add_gates(&self, around: &mut Surroundings) {
        let Surroundings { nodes, lost_gates, gate_obstacles, refused_commits, .. } = around;
        let config = self.services.latest();
        let is_optional =
            |group: &str| config.gates.iter().any(|gate| gate.is_optional && gate.group.as_str() == group);
        for (id, node) in nodes {
            let gates = self.neighbours.gates.at(*id);
            self.consensus.read(|state| {
                // A node reports the port of a removed shard for a moment longer.
                let is_of_shard = |group: &str| {
                    let cluster = group.rsplit_once('-').filter(|(_, number)| number.parse::<u16>().is_ok());
                    let cluster = cluster.and_then(|(cluster, _)| cluster.parse::<GroupName>().ok());
                    cluster.is_some_and(|cluster| state.shards_of(&cluster).count() > 0)
                };
                let was_removed = |name: &str| {
                    let mut events = state.events.iter().flat_map(|batch| &batch.events);
                    events
                        .any(|event| matches!(event, Event::GroupRemoved { group } if group.as_str() == name))
                };
                for gate in gates {
                    match gate
                        .group
                        .parse::<GroupName>()
                        .ok()
                        .filter(|group| state.groups.contains_key(group))
                    {
                        Some(group) => {
                            if let Some(obstacle) = gate_obstacle(&gate) {
                                gate_obstacles.entry(group.clone()).or_default().push((*id, obstacle));
                            }
                            if !gate.refused_commits.is_empty() {
                                refused_commits
                                    .entry(group.clone())
                                    .or_default()
                                    .extend(gate.refused_commits);
                            }
                            if gate.lost {
                                lost_gates.entry(group).or_default().push((*id, gate.listen));
                            }
                        }
                        None if is_of_shard(&gate.group) => {}
                        None if was_removed(&gate.group) => node.gates_of_removed_groups.push(gate.listen),
                        // A new cluster has its gates before its groups.
                        None if !state.groups.is_empty() && !is_optional(&gate.group) => {
                            node.gates_without_group.push(gate.listen);
                        }
                        None => {}
                    }
                }
            });
        }
    }
}

fn gate_obstacle(gate: &v1::GateStatus) -> Option<GateObstacle> {
    match gate.obstacle() {
        Obstacle::Unspecified => None,
        Obstacle::Full => Some(GateObstacle::Full),
        Obstacle::NoFiles => Some(GateObstacle::NoFiles),
        Obstacle::PrimaryUnreached => Some(GateObstacle::PrimaryUnreached),
    }
}
