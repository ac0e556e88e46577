//! Which reports make a group due for a plan, and what the view forgets.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]
use super::*;
use primacy_core::view::{BootFence, Condition, GateRequests, MemberRole, Reach};
use primacy_core::{
    Command, Durability, FailoverMode, FenceQuorum, GroupKind, GroupSpec, Lineage, MaxLoss, MemberSpec,
    Position, Primary, Probe, WallTime,
};

fn group() -> GroupName {
    GroupName::new("g").unwrap()
}

fn member(name: &str) -> MemberName {
    MemberName::new(name).unwrap()
}

fn state(members: &[&str]) -> State {
    let members = members.iter().enumerate().map(|(n, name)| MemberSpec {
        name: member(name),
        site: SiteName::new("east").unwrap(),
        address: format!("h:{}", n + 1).parse().unwrap(),
        priority: 100,
        probe: Probe::Native,
    });
    let spec = GroupSpec {
        name: group(),
        kind: GroupKind::Redis(primacy_core::RedisSpec {
            max_loss: MaxLoss::Any,
            durability: primacy_core::Durability::Local,
            ..primacy_core::RedisSpec::default()
        }),
        failover: FailoverMode::Automatic,
        down_after_ms: 1_000,
        members: members.collect(),
        policy: primacy_core::Policy::default(),
    };
    let mut state = State::default();
    let command =
        Command::ConfigureGroups { groups: vec![spec], prune: true, by: "t".into(), at: WallTime(1) };
    state.apply(5, &command).unwrap();
    state
}

impl StateReader for State {
    fn read_state(&self, f: &mut dyn FnMut(&State)) {
        f(self);
    }
}

fn up(at: u64, offset_bytes: u64, link_up: bool) -> Observation {
    let role = MemberRole::Replica {
        host: "h".into(),
        port: 1,
        link_up,
        read_offset_bytes: offset_bytes,
        read_only: true,
    };
    let status = MemberStatus {
        run_id: "r".into(),
        pid: 1,
        uptime_s: at,
        version: "7.0.15".into(),
        role,
        replid: "x".into(),
        replid2: None,
        second_offset_bytes: 0,
        offset_bytes,
        min_replicas: 0,
        notices_silence: true,
        loading: false,
        keys: 1,
        clients: 1,
        sentinels: 0,
        boot: BootFence::Fenced,
        condition: Condition::default(),
        rtt_us: at,
    };
    Observation {
        at: Moment(at),
        reach: Reach::Up(status.into()),
        last_up: None,
        rate_peak_bytes: Some(0),
        pause: Duration::ZERO,
        offsets: Vec::new(),
    }
}

#[test]
fn only_news_makes_a_group_due() {
    let cluster_view = ClusterView::new(NodeId(1), SafetyTimes::default());
    let state = state(&["a", "b"]);
    let seen = |o| vec![(group(), member("a"), o)];
    assert!(
        !cluster_view.report(NodeId(2), Moment(1), &state, seen(up(1, 10, true)), vec![]),
        "it does not lead"
    );
    cluster_view.begin_leading(Term(3), Moment(1), &state);
    cluster_view.follow(Moment(2), &state);
    assert_eq!(cluster_view.take_due().len(), 1, "a group that is new here is due");
    cluster_view.report(NodeId(2), Moment(3), &state, seen(up(3, 10, true)), vec![]);
    assert_eq!(cluster_view.take_due().len(), 1, "the first observation is news");
    cluster_view.report(NodeId(2), Moment(4), &state, seen(up(4, 20, true)), vec![]);
    assert_eq!(cluster_view.take_due().len(), 0, "an offset that moved is not");
    cluster_view.report(NodeId(2), Moment(5), &state, seen(up(5, 20, false)), vec![]);
    assert_eq!(cluster_view.take_due().len(), 1, "a link that fell is");
    cluster_view.report(NodeId(2), Moment(6), &state, seen(up(4, 20, true)), vec![]);
    assert_eq!(cluster_view.take_due().len(), 0, "an older one that comes late is dropped");
    let last = cluster_view.read(|v| v.seen[&(group(), member("a"))][&NodeId(2)].at).unwrap();
    assert_eq!(last, Moment(5));
    assert_eq!(cluster_view.read(|v| v.heard[&NodeId(2)]), Some(Moment(6)));
}

#[test]
fn a_late_report_does_not_make_its_node_silent_and_a_replaced_stream_does_not_count() {
    let (cluster_view, state) = (ClusterView::new(NodeId(1), SafetyTimes::default()), state(&["a", "b"]));
    cluster_view.begin_leading(Term(3), Moment(1), &state);
    for sent in [9_000_000, 2_000_000] {
        cluster_view.report(NodeId(2), Moment(sent), &state, vec![], vec![]);
    }
    assert_eq!(cluster_view.read(|view| view.heard_at(NodeId(2))), Some(Moment(9_000_000)));
    let counts = [(2, 5), (2, 8), (2, 5), (3, 5), (2, 8)]
        .map(|(node, opened_at)| cluster_view.note_stream(NodeId(node), Moment(opened_at)));
    assert_eq!(counts, [true, true, false, true, true]);
}

#[test]
fn gates_that_close_make_a_group_due() {
    let cluster_view = ClusterView::new(NodeId(1), SafetyTimes::default());
    let state = state(&["a", "b"]);
    cluster_view.begin_leading(Term(3), Moment(1), &state);
    cluster_view.follow(Moment(2), &state);
    cluster_view.take_due();
    let report = |at, open| GateReport {
        at: Moment(at),
        epoch: Epoch(7),
        open,
        applied: None,
        shut_since: None,
        last_shut: None,
        requests: GateRequests::Untracked,
        entrance: primacy_core::view::EntranceReport::default(),
        settings_changed_at: None,
    };
    let due = |at, open| {
        cluster_view.report_gates(NodeId(2), vec![(group(), report(at, open))]);
        cluster_view.take_due().len()
    };
    assert_eq!((due(3, true), due(4, true), due(5, false)), (1, 0, 1));
    assert_eq!(due(4, true), 0, "an older one that comes late is dropped");
    assert!(cluster_view.note_gates(&group(), &report(6, true)), "news to be sent");
    assert!(!cluster_view.note_gates(&group(), &report(7, true)));
    let sent = |everything| cluster_view.own_gates(everything, |_, report| report.at.0);
    assert_eq!(
        [false, false, true].map(sent),
        [vec![7], vec![], vec![7]],
        "each is sent once, or on request"
    );
    assert_eq!(cluster_view.read(|v| v.gates.len()), Some(2));
    cluster_view.forget_gates(&group());
    assert_eq!(sent(true).len(), 0);
}

#[test]
fn removed_groups_and_a_lost_leadership_are_forgotten() {
    let cluster_view = ClusterView::new(NodeId(1), SafetyTimes::default());
    let state = state(&["a", "b"]);
    cluster_view.see(Moment(1), &state, &group(), &member("a"), &up(1, 1, true));
    cluster_view.begin_leading(Term(3), Moment(1), &state);
    cluster_view.follow(Moment(2), &state);
    assert_eq!(cluster_view.read(|v| v.seen.len()), Some(1), "a new leader begins with what it saw itself");
    let key = ActionKey {
        group: group(),
        epoch: Epoch(9),
        member: member("a"),
        verb: primacy_core::ActionVerb::Open,
    };
    assert_eq!(cluster_view.failed(&key, Moment(4), "no".into(), false), 1);
    assert_eq!(cluster_view.failed(&key, Moment(4), "no".into(), false), 2);
    cluster_view.follow(Moment(5), &State::default());
    assert_eq!(cluster_view.read(|v| (v.seen.len(), v.failures.len())), Some((0, 0)));
    cluster_view.stop_leading();
    assert_eq!(cluster_view.read(|_| ()), None);
}

#[test]
fn a_phase_counts_from_when_the_leader_first_saw_it() {
    let cluster_view = ClusterView::new(NodeId(1), SafetyTimes::default());
    let mut state = state(&["a", "b"]);
    cluster_view.begin_leading(Term(3), Moment(1), &state);
    cluster_view.follow(Moment(2), &state);
    let start = primacy_core::StartTransition {
        group: group(),
        from: None,
        to: member("a"),
        cause: primacy_core::Cause::Initial,
        planned: false,
        requested_by: None,
        reason: None,
        evidence: vec![],
        proof: None,
        expected: None,
        to_run_id: None,
        end: None,
        rescue: None,
        lost: primacy_core::Loss::Exact(0),
        lost_time: None,
        loss_accepted: false,
        replaced: None,
        slots: None,
        detected_at: WallTime(1),
        at: WallTime(1),
    };
    state.apply(6, &Command::StartTransition(Box::new(start))).unwrap();
    let since = || cluster_view.read_in_step(&state, &group(), |_, v| v.phase_since.get(&group()).copied());
    cluster_view.take_due();
    assert_eq!(since(), None, "a plan would take the phase for older than it is");
    cluster_view.follow(Moment(7), &state);
    cluster_view.follow(Moment(8), &state);
    assert_eq!((since(), cluster_view.take_due()), (Some(Some(Moment(7))), [group()].into()));
}

/// The previous process was the primary, and the next leader must know its last offset.
#[test]
fn the_last_answer_of_the_previous_process_is_reported_to_the_next_leader() {
    let cluster_view = ClusterView::new(NodeId(2), SafetyTimes::default());
    let state = state(&["a", "b"]);
    let seen = |at, run_id: &str| {
        let mut o = up(at, at * 100, true);
        let Reach::Up(status) = &mut o.reach else { return o };
        std::sync::Arc::make_mut(status).run_id = run_id.to_owned();
        o
    };
    for o in [seen(1, "first"), seen(2, "first"), seen(3, "second"), seen(4, "second")] {
        cluster_view.see(o.at, &state, &group(), &member("a"), &o);
    }
    let told = cluster_view.take_unsent(true, |_, _, o| o.at);
    assert_eq!(told, [Moment(2), Moment(4)]);
    cluster_view.keep_own(|_, _| false);
    assert_eq!(cluster_view.take_unsent(true, |_, _, o| o.at), []);
}

/// The node's gates would release replies that no other site has. The missing lease tells the node so.
#[test]
fn a_node_that_knows_a_weaker_durability_than_committed_gets_no_lease() {
    let cluster_view = ClusterView::new(NodeId(1), SafetyTimes::default());
    let mut state = state(&["a", "b"]);
    let start = Position { replid: "x".into(), offset_bytes: 0 };
    state.groups.get_mut(&group()).unwrap().primary = Some(Primary {
        member: member("a"),
        epoch: Epoch(7),
        lineage: Lineage { run_id: "r".into(), start, previous: None },
        since: WallTime(1),
        fence: FenceQuorum::default(),
        witness: Some(NodeId(2)),
        copy_node: None,
        sync_standby: None,
        degraded: false,
        short_leases: None,
        new_members: std::collections::BTreeMap::new(),
        was_async: false,
        alone_since: None,
    });
    cluster_view.begin_leading(Term(3), Moment(1), &state);
    let granted_with = |state: &State, on_witness, copy_node| {
        let (closed_before, mirrors) = (Moment(0), vec![]);
        let ask = LeaseAsk {
            group: group(),
            epoch: Epoch(7),
            witness: false,
            on_witness,
            copy_node,
            sync_since: primacy_core::Revision(0),
            closed_before,
            mirrors,
            switchover: None,
        };
        cluster_view.grant(NodeId(2), &[ask], Moment(2), state).unwrap().leases.len()
    };
    let granted = |state: &State, on_witness| granted_with(state, on_witness, None);
    assert_eq!((granted(&state, true), granted(&state, false)), (1, 1));
    state.groups.get_mut(&group()).unwrap().spec.redis_mut().unwrap().durability = Durability::Site;
    assert_eq!((granted(&state, true), granted(&state, false)), (0, 1));
    state.groups.get_mut(&group()).unwrap().primary.as_mut().unwrap().copy_node = Some(NodeId(3));
    assert_eq!(
        [2, 3].map(|known| granted_with(&state, false, Some(NodeId(known)))),
        [0, 1],
        "a replaced copy node"
    );
    state.groups.get_mut(&group()).unwrap().primary.as_mut().unwrap().degraded = true;
    assert_eq!(granted(&state, true), 1);
}

#[test]
fn past_offsets_go_to_each_leader_once_and_again_with_news() {
    let (cluster_view, state) = (ClusterView::new(NodeId(2), SafetyTimes::default()), state(&["a", "b"]));
    let sent = |link_up, count: u64, everything| {
        let seen = Observation { offsets: (0..count).map(|n| (Moment(n), n)).collect(), ..up(9, 9, link_up) };
        cluster_view.see(seen.at, &state, &group(), &member("a"), &seen);
        cluster_view.take_unsent(everything, |_, _, seen| seen.offsets.len())
    };
    assert_eq!([sent(true, 2, false), sent(true, 2, false)], [[2], [0]]);
    assert_eq!(sent(true, 2, true), [2], "another leader");
    assert_eq!(sent(true, 3, false), [3], "other offsets");
    assert_eq!([sent(false, 3, false), sent(false, 3, false)], [[3], [0]]);
}

#[test]
fn a_repeat_stays_on_its_node_unless_it_has_news() {
    let (cluster_view, a) = (ClusterView::new(NodeId(2), SafetyTimes::default()), member("a"));
    cluster_view.see(Moment(1), &state(&["a", "b"]), &group(), &a, &up(1, 9, true));
    assert_eq!(cluster_view.take_unsent(false, |_, _, seen| seen.at), [Moment(1)]);
    assert!(cluster_view.note_repeat(&group(), &a, &up(2, 9, true)));
    assert!(!cluster_view.note_repeat(&group(), &a, &up(3, 9, false)));
    assert_eq!(cluster_view.take_unsent(false, |_, _, seen| seen.at), []);
    assert_eq!(cluster_view.own_answer(&group(), &a).unwrap().0, Moment(2));
}
