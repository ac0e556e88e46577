//! The state in which each test begins. A test changes the part that it is about.

use crate::common;
use crate::rules::words;
use primacy_core::state::apply::Leadership;
use primacy_core::view::{
    AttachedReplica, BootFence, ClusterStatus, ConnectFailure, EntranceReport, FENCED_MIN_REPLICAS,
    GateReport, GateRequests, LinkEnd, MemberRole, MemberStatus, Observation, Reach, RemoteCopyReport, View,
    WitnessReport,
};
use primacy_core::{
    Acknowledgements, ActionKey, ActionVerb, Address, Cause, Command, Epoch, FenceQuorum, Group, GroupKind,
    GroupName, Lineage, Loss, MemberName, MemberSpec, Moment, NodeId, Phase, Position, Primary, Probe,
    Revision, SiteName, State, Term, Transition, WallTime,
};
use primacy_rules::decide::detect::observe;
use primacy_rules::decide::plan::{Plan, StepKind, plan_group};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

/// A minute after the leader began to lead.
pub(crate) const NOW: Moment = Moment(60_000_000);
pub(crate) const WALL: WallTime = WallTime(NOW.0);
/// The epoch of the primary.
pub(crate) const EPOCH: Epoch = Epoch(7);
/// The epoch of a running transition.
pub(crate) const NEXT: Epoch = Epoch(9);

pub(crate) fn ago(ms: u64) -> Moment {
    NOW.before(Duration::from_millis(ms))
}

pub(crate) fn member(name: &str) -> MemberName {
    MemberName::new(name).unwrap()
}

/// A replica that has read up to this offset.
pub(crate) fn reads_to(offset_bytes: u64) -> impl FnOnce(&mut MemberStatus) {
    move |status| {
        status.offset_bytes = offset_bytes;
        if let MemberRole::Replica { read_offset_bytes, .. } = &mut status.role {
            *read_offset_bytes = offset_bytes;
        }
    }
}

/// The role of a replica that has read up to this offset from that source.
pub(crate) fn replica_of(host: &str, port: u16, link_up: bool, read_offset_bytes: u64) -> MemberRole {
    MemberRole::Replica { host: host.to_owned(), port, link_up, read_offset_bytes, read_only: true }
}

/// The host of the member `west`.
pub(crate) const WEST: &str = "10.0.0.3";

/// The primary does not count the replica at that host.
pub(crate) fn without(host: &str) -> impl FnOnce(&mut MemberStatus) {
    move |s| {
        let MemberRole::Primary { replicas } = &mut s.role else { panic!("the role differs") };
        replicas.retain(|r| r.host != host);
    }
}

pub(crate) struct Scene {
    pub(crate) group: Group,
    /// The groups beside it.
    pub(crate) others: Vec<Group>,
    pub(crate) view: View,
}

/// `east` is the primary and has written up to offset 5000. `north` and `west` follow it and have the same
/// data. Each site has a node: n1, n2, which leads, and n3. n1 is the witness.
pub(crate) fn redis() -> Scene {
    of(common::redis())
}

/// The scene of `redis` with members of the given kind. Only Redis members have a witness.
pub(crate) fn of(kind: GroupKind) -> Scene {
    let sites = ["east", "north", "west"];
    let members = sites.iter().enumerate().map(|(i, name)| MemberSpec {
        name: member(name),
        site: SiteName::new(*name).unwrap(),
        address: format!("10.0.0.{}:6379", i + 1).parse().unwrap(),
        priority: 100,
        probe: Probe::Native,
    });
    let start = Position { replid: "h1".to_owned(), offset_bytes: 1_000 };
    let primary = Primary {
        member: member("east"),
        epoch: EPOCH,
        lineage: Lineage { run_id: "run-east".to_owned(), start, previous: Some("h0".to_owned()) },
        since: WallTime(0),
        fence: FenceQuorum { min_replicas: 2, replicas: [member("north"), member("west")].into() },
        witness: matches!(kind, GroupKind::Redis(_)).then_some(NodeId(1)),
        copy_node: None,
        sync_standby: None,
        degraded: false,
        short_leases: None,
        new_members: std::collections::BTreeMap::new(),
        was_async: false,
        alone_since: None,
    };
    let group = Group {
        spec: common::group(GroupName::new("features").unwrap(), kind, members.collect()),
        primary: Some(primary),
        transition: None,
        paused: None,
        blocked: None,
        lost_sites: primacy_core::LostSites::default(),
        history: VecDeque::new(),
        revision: Revision(7),
    };
    let nodes = sites.iter().zip(1..).map(|(site, id)| (NodeId(id), SiteName::new(*site).unwrap()));
    let heard = (1..=3).map(|id| (NodeId(id), NOW));
    let view = View {
        me: NodeId(2),
        term: Term(1),
        nodes: nodes.collect(),
        heard: heard.collect(),
        ..View::default()
    };
    let mut scene = Scene { group, others: vec![], view };
    scene.view.witnesses.insert((scene.name(), NodeId(1)), witness());
    for name in sites {
        scene.answers(name, NOW, |_| {});
    }
    scene
}

/// The report of the witness while all is well.
pub(crate) fn witness() -> WitnessReport {
    WitnessReport {
        at: NOW,
        epoch: EPOCH,
        attached: true,
        ended: None,
        closed_at: None,
        replid: Some("h1".to_owned()),
        start_bytes: 2_000,
        end_bytes: 5_000,
        heard_at: NOW,
        copies: 0,
    }
}

impl Scene {
    pub(crate) fn name(&self) -> GroupName {
        self.group.spec.name.clone()
    }

    /// The replicated state.
    pub(crate) fn state(&self) -> State {
        let lease_ttl_us = self.view.times.lease_ttl.as_micros() as u64;
        let (node, term, revision) = (self.view.me, self.view.term, Revision(1));
        let leadership = Leadership { node, term, revision, lease_ttl_us };
        let groups = self
            .others
            .iter()
            .chain([&self.group])
            .map(|group| (group.spec.name.clone(), group.clone()))
            .collect();
        State { groups, leadership: Some(leadership), ..State::default() }
    }

    /// The plan of the leader.
    pub(crate) fn plan(&self) -> Plan {
        plan_group(&self.state(), &self.name(), &self.view, NOW, WALL)
    }

    /// The steps of that plan, in words.
    pub(crate) fn steps(&self) -> Vec<String> {
        self.plan().steps.iter().map(|step| words::step(&step.kind)).collect()
    }

    pub(crate) fn primary(&mut self) -> &mut Primary {
        self.group.primary.as_mut().unwrap()
    }

    fn address(&self, name: &str) -> Address {
        self.group.spec.member(&member(name)).unwrap().address.clone()
    }

    /// A node has found a member down for this long.
    pub(crate) fn misses(&mut self, node: u64, name: &str, for_ms: u64) {
        let since = ago(for_ms);
        let reach = Reach::Down {
            since,
            ended: None,
            connect: None,
            exited_pid: None,
            access: None,
            busy_since: None,
            detail: String::new(),
        };
        let observation = Observation::new(NOW, reach);
        let seen = self.view.seen.get_mut(&(self.name(), member(name))).unwrap();
        seen.insert(NodeId(node), observation);
    }

    /// A node reports its copy of the stream.
    pub(crate) fn copies(&mut self, node: u64, start_bytes: u64, end_bytes: u64) {
        let report = RemoteCopyReport {
            at: NOW,
            epoch: EPOCH,
            replid: Some("h1".to_owned()),
            start_bytes,
            end_bytes,
            sealed: false,
            sealed_for: Epoch(0),
            covers: true,
            since: Moment(0),
        };
        self.view.remote_copies.insert((self.name(), NodeId(node)), report);
    }

    /// What a Redis server reports while all is well.
    pub(crate) fn status(&self, name: &str) -> MemberStatus {
        let primary = self.group.primary.as_ref().map_or_else(|| member("east"), |p| p.member.clone());
        let history = self.group.primary.as_ref().map_or("h1", |p| &p.lineage.start.replid);
        let source = self.address(primary.as_str());
        let replica = |address: Address, offset_bytes| AttachedReplica {
            host: address.host,
            port: address.port,
            online: true,
            offset_bytes,
        };
        let role = if name == primary.as_str() {
            let members = self.group.spec.members.iter().filter(|m| m.name != primary);
            let members = members.map(|m| replica(m.address.clone(), 5_000));
            let witness = replica("10.0.1.1:7102".parse().unwrap(), 0);
            MemberRole::Primary { replicas: members.chain([witness]).collect() }
        } else {
            let link_up = self.view.freshest(&self.name(), &primary).is_some();
            replica_of(&source.host, source.port, link_up, 5_000)
        };
        MemberStatus {
            run_id: format!("run-{name}"),
            pid: 1_000,
            role,
            replid: history.to_owned(),
            offset_bytes: 5_000,
            min_replicas: if name == primary.as_str() { 2 } else { 1_000_000 },
            keys: 10,
            boot: BootFence::Fenced,
            ..MemberStatus::endpoint(100)
        }
    }

    /// Every node has an answer of the member at `at`. `change` makes it different from the usual one.
    pub(crate) fn answers(&mut self, name: &str, at: Moment, change: impl FnOnce(&mut MemberStatus)) {
        let mut status = match self.group.spec.kind {
            GroupKind::Redis(_) => self.status(name),
            GroupKind::Endpoint => MemberStatus::endpoint(100),
            GroupKind::Kafka(_) => {
                MemberStatus::cluster(name.to_owned(), "3.9".to_owned(), ClusterStatus::default(), 100)
            }
        };
        change(&mut status);
        let reach = Reach::Up(status.into());
        for node in 1..=3 {
            let seen = Observation {
                at,
                reach: reach.clone(),
                last_up: None,
                rate_peak_bytes: Some(1_000),
                pause: Duration::ZERO,
                offsets: Vec::new(),
            };
            observe(&mut self.view, &self.group, &member(name), NodeId(node), seen);
        }
    }

    /// No node has had an answer since then, and the reason is unknown.
    pub(crate) fn silent(&mut self, name: &str, since: Moment) {
        self.down(name, since, LinkEnd::Unanswered, None);
    }

    /// The process was seen to end then, and its replicas lost their links.
    pub(crate) fn dead(&mut self, name: &str, since: Moment) {
        self.down(name, since, LinkEnd::Eof, Some(ConnectFailure::Refused));
        for seen in self.view.seen.values_mut().flat_map(|by_node| by_node.values_mut()) {
            if let Reach::Up(status) = &mut seen.reach
                && let MemberRole::Replica { link_up, .. } = &mut Arc::make_mut(status).role
            {
                *link_up = false;
            }
        }
    }

    fn down(&mut self, name: &str, since: Moment, ended: LinkEnd, connect: Option<ConnectFailure>) {
        if self.group.primary.as_ref().is_some_and(|p| p.member == member(name)) {
            self.view.last_of_primary.clear();
        }
        for node in (1..=3).map(NodeId) {
            let key = (self.name(), member(name));
            let before = self.view.seen.get(&key).and_then(|seen| seen.get(&node));
            let answer = before.and_then(|o| o.last_answer()).map(|(_, s)| (since, s.clone()));
            let reach = Reach::Down {
                since,
                ended: Some(ended),
                connect,
                exited_pid: None,
                access: None,
                busy_since: None,
                detail: "down".to_owned(),
            };
            // A prober reports how fast the offset grew until the last answer.
            let rate_peak_bytes = answer.as_ref().map(|_| 1_000);
            let seen = Observation { last_up: answer, rate_peak_bytes, ..Observation::new(NOW, reach) };
            observe(&mut self.view, &self.group, &member(name), node, seen);
        }
    }

    /// A transition to `north` has been in that phase for a second.
    pub(crate) fn in_phase(&mut self, phase: Phase, cause: Cause) -> &mut Transition {
        let since = WALL.before(Duration::from_secs(1));
        self.view.phase_since.insert(self.name(), ago(1_000));
        self.group.transition.insert(Transition {
            group: self.group.spec.name.clone(),
            epoch: NEXT,
            from: Some(member("east")),
            to: member("north"),
            cause,
            planned: false,
            requested_by: None,
            reason: None,
            evidence: vec![],
            proof: None,
            expected: Some("h1".to_owned()),
            to_run_id: Some("run-north".to_owned()),
            end: None,
            rescue: None,
            rescued_bytes: 0,
            orphaned_bytes: None,
            rewinds: vec![],
            orphaned_partitions: Vec::new(),
            aborted_transactions: None,
            phase,
            phase_since: since,
            phases: vec![],
            detected_at: since,
            started_at: since,
            closed_at: None,
            opened_at: None,
            acknowledgements: Acknowledgements::AtOpen,
            lost: Loss::Exact(0),
            lost_time: None,
            loss_accepted: false,
            replaced: None,
            slots: None,
            outcome: None,
            failure: None,
        })
    }

    /// `north` has taken over from `east` in that transition, and all members follow it. It is fenced until
    /// the last phase.
    pub(crate) fn taken_over(&mut self, phase: Phase) {
        let start = Position { replid: "h2".to_owned(), offset_bytes: 5_000 };
        let primary = self.primary();
        (primary.member, primary.epoch, primary.witness) = (member("north"), NEXT, Some(NodeId(2)));
        primary.lineage = Lineage { run_id: "run-north".to_owned(), start, previous: Some("h1".to_owned()) };
        primary.fence.replicas = [member("east"), member("west")].into();
        self.in_phase(phase, Cause::Death).proof =
            Some(primacy_core::Proof::ProcessDead { evidence: vec![] });
        for name in ["east", "north", "west"] {
            self.answers(name, NOW, |_| {});
        }
        if phase == Phase::Redirect {
            self.answers("north", NOW, |s| s.min_replicas = FENCED_MIN_REPLICAS);
        }
    }

    /// The first command of the plan.
    pub(crate) fn proposed(&self) -> Command {
        match self.plan().steps.into_iter().next().map(|step| step.kind) {
            Some(StepKind::Propose(command)) => command,
            other => panic!("{other:?}"),
        }
    }

    /// An action of that transition.
    pub(crate) fn key(&self, name: &str, verb: ActionVerb) -> ActionKey {
        ActionKey { group: self.name(), epoch: NEXT, member: member(name), verb }
    }
}

/// The present report of a node whose gates read no commands.
pub(crate) fn gate_report(epoch: Epoch, open: bool) -> GateReport {
    GateReport {
        at: NOW,
        epoch,
        open,
        applied: None,
        shut_since: None,
        last_shut: None,
        requests: GateRequests::Untracked,
        entrance: EntranceReport::default(),
        settings_changed_at: None,
    }
}
