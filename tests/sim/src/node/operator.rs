//! Requests of operators to the leader. The checks of core decide, and give the reason for a refusal.

use crate::coverage::Mark;
use crate::defect::Defect;
use crate::fault::OperatorRequest;
use crate::node::Node;
use crate::setup::{group, member, member_number};
use crate::world::{Event, World};
use primacy_core::state::apply::{Unlisted, check_groups};
use primacy_core::{Cause, Command, Durability, Entrance, GroupKind, Proof, RunKind, RunRequest};
use primacy_rules::decide::check::{Request, failover, host_off, switchover};

impl World {
    /// The leader with a valid quorum lease, if there is one.
    pub(crate) fn acting_leader(&self) -> Option<usize> {
        (0..self.nodes.len()).find(|n| {
            let node = &self.nodes[*n];
            node.alive && !node.frozen && node.leader_state.is_some() && self.has_authority(*n)
        })
    }

    /// Checks a request of an operator. Returns whether it was proposed.
    pub(crate) fn request(&mut self, wanted: OperatorRequest) -> bool {
        let Some(n) = self.acting_leader() else { return false };
        let at = self.clock(n);
        let wall = self.wall();
        let Some(leader_state) = self.nodes[n].leader_state.as_ref() else { return false };
        let state = &self.nodes[n].state;
        let request = |to: Option<usize>, cause, allow_data_loss| Request {
            group: group(),
            to: to.map(member),
            requested_by: "op".to_owned(),
            reason: None,
            allow_data_loss,
            allow_differences: false,
            cause,
        };
        let checked = match wanted {
            OperatorRequest::Switchover(to) => {
                switchover(state, &leader_state.view, &request(to, Cause::Operator, false), at, wall)
            }
            OperatorRequest::Failback => {
                switchover(state, &leader_state.view, &request(None, Cause::Failback, false), at, wall)
            }
            OperatorRequest::Failover { to, allow_data_loss } => {
                failover(state, &leader_state.view, &request(to, Cause::Operator, allow_data_loss), at, wall)
            }
            OperatorRequest::HostIsOff if self.truth.primary().is_none_or(|m| self.servers[m].host_up) => {
                return false;
            }
            OperatorRequest::HostIsOff => host_off::failover(
                state,
                &leader_state.view,
                &request(None, Cause::Operator, true),
                &[],
                at,
                wall,
            ),
            OperatorRequest::Pause => {
                let command = Command::Pause { group: group(), by: "op".to_owned(), reason: None, at: wall };
                self.coverage.mark(Mark::Paused);
                self.propose_aside(n, command);
                return true;
            }
            OperatorRequest::Resume => {
                let command = Command::Resume { group: group(), by: "op".to_owned(), at: wall };
                self.propose_aside(n, command);
                return true;
            }
            OperatorRequest::SetEntrance => {
                if let Some(redis) = self.setup.spec.redis_mut() {
                    redis.entrance = Entrance::Gate;
                }
                self.found();
                return true;
            }
            OperatorRequest::Configure => return self.reconfigure(n),
            OperatorRequest::Run { kind, on_failure, ungraceful } => {
                let evacuated = state.admin.journal.progress.evacuated.first().map(|one| one.site.clone());
                let subject = match kind {
                    RunKind::Drill => Some(group().to_string()),
                    RunKind::Evacuation => {
                        self.nodes[n].group().and_then(|g| Some(g.primary_member()?.site.to_string()))
                    }
                    RunKind::Return => evacuated,
                };
                let request = |subject: String| RunRequest {
                    on_failure,
                    ungraceful,
                    allow_unprotected: true,
                    ..RunRequest::new(kind, &subject, "op")
                };
                return subject.is_some_and(|subject| self.request_run(n, request(subject)));
            }
        };
        let start = checked.ok().and_then(|c| c.start.ok());
        let Some(mut start) = start else {
            self.coverage.mark(Mark::WishRefused);
            return false;
        };
        self.coverage.mark(Mark::WishGranted);
        if wanted == OperatorRequest::HostIsOff {
            for command in self.nodes[n].group().map_or_default(|g| host_off::clear_the_way(g, wall)) {
                self.propose_aside(n, command);
            }
            if self.has(Defect::HostOffAtOnce) {
                start.proof = Some(Proof::Waived);
            }
        }
        self.propose_aside(n, Command::StartTransition(Box::new(start)));
        true
    }

    /// Proposes a command of an operator while the leader's own proposal may be under way.
    pub(super) fn propose_aside(&mut self, n: usize, command: Command) {
        self.early_effects(n, &command);
        self.push_entry(n, Some(std::rc::Rc::new(command)));
        if let Some(leader_state) = self.nodes[n].leader_state.as_mut() {
            leader_state.due = true;
        }
    }

    /// Deletes topics that a mirror reports as unaligned, so that the mirror copies them again. As the manual
    /// says, the operator deletes nothing on a cluster that gates wait for.
    pub(crate) fn delete_unaligned(&mut self) {
        let awaited = self.truth.group().and_then(|group| Some(member_number(&group.sync_standby()?.member)));
        for m in 0..self.clusters.len() {
            let told = |node: &Node| node.alive && !node.frozen && node.mirrors.is_unaligned(m);
            if self.nodes.iter().any(told) && self.truth.primary() != Some(m) && awaited != Some(m) {
                (self.clusters[m].records, self.clusters[m].committed) = (vec![], 0);
                self.mark(Mark::MirrorAnew);
                self.say(None, || format!("an operator deletes the topic of m{m}"));
            }
        }
    }

    fn reconfigure(&mut self, n: usize) -> bool {
        let Some(mut spec) = self.nodes[n].group().map(|g| g.spec.clone()) else { return false };
        let m = self.dice.index(spec.members.len());
        let missing: Vec<usize> =
            (0..self.servers.len()).filter(|m| spec.member(&member(*m)).is_none()).collect();
        let taken_out = member_number(&spec.members[m].name);
        let mark = match self.dice.below(3) {
            _ if !missing.is_empty() && (self.calm || self.dice.chance(50)) => {
                spec.members.clone_from(&self.setup.spec.members);
                Mark::MemberJoins
            }
            0 => {
                spec.members.remove(m);
                Mark::MemberLeaves
            }
            1 => {
                let durability = self.dice.pick(&[Durability::Async, Durability::Local, Durability::Site]);
                match &mut spec.kind {
                    GroupKind::Redis(redis) => redis.durability = durability,
                    GroupKind::Kafka(kafka) => {
                        kafka.durability = durability;
                        // `max_lag = "any"` would waive what the invariants check.
                        if durability == Durability::Site {
                            kafka.mirror.max_lag = primacy_core::LagBudget::Auto;
                        }
                    }
                    GroupKind::Endpoint if durability == Durability::Async => {}
                    GroupKind::Endpoint => return false,
                }
                Mark::DurabilityChanged
            }
            _ => {
                spec.members[m].priority = self.dice.range(1, 100) as u32;
                spec.down_after_ms = self.dice.range(5, 20) * 100;
                Mark::Reconfigured
            }
        };
        let groups = vec![spec];
        if check_groups(&self.nodes[n].state, &groups, Unlisted::Kept).is_err() {
            self.coverage.mark(Mark::WishRefused);
            return false;
        }
        self.coverage.mark(mark);
        match mark {
            Mark::MemberJoins => missing.into_iter().for_each(|m| self.start_server(m)),
            // Some operators stop the server that they have taken out of the group, others leave it running.
            Mark::MemberLeaves if self.dice.chance(50) => {
                let at = self.now + self.dice.below(2_000_000);
                self.schedule(at, Event::Strike { server: taken_out });
            }
            _ => {}
        }
        let at = self.wall();
        self.propose_aside(n, Command::ConfigureGroups { groups, prune: false, by: "op".to_owned(), at });
        true
    }

    /// Configures the group once there is a leader, and again if that command was lost with the leader.
    pub(crate) fn found(&mut self) {
        if let Some(n) = self.acting_leader() {
            let (groups, at) = (vec![self.setup.spec.clone()], self.wall());
            self.propose_aside(n, Command::ConfigureGroups { groups, prune: false, by: "op".to_owned(), at });
        }
    }
}
