//! The standbys stand in for a lease, and what the leader waits for so that this is safe.

use crate::rules::scene::{
    EPOCH, NEXT, NOW, Scene, WALL, ago, gate_report, member, reads_to, redis, replica_of,
};
use primacy_core::view::{
    AppliedRevision, FENCED_MIN_REPLICAS, GateReport, GateRequests, MemberRole, MemberStatus,
};
use primacy_core::{
    ActionKind, ActionVerb, Command, Durability, Epoch, Moment, NodeId, Phase, Proof, Revision, SiteName,
    State,
};
use primacy_rules::decide::detect;
use primacy_rules::decide::plan::StepKind;
use primacy_rules::decide::standby_confirmation::{self, PROBES_COUNT_FOR, Unconfirmed};
use std::sync::Arc;
use std::time::Duration;

const ADDED: Revision = Revision(20);

type Change = fn(&mut MemberStatus);

fn with(durability: Durability) -> Scene {
    let mut scene = redis();
    scene.group.spec.redis_mut().unwrap().durability = durability;
    scene
}

impl Scene {
    fn confirmed_until(&self) -> Option<Moment> {
        standby_confirmation::until(&self.group, |name| {
            let (at, status) = self.view.freshest(&self.name(), name)?;
            Some((at, Arc::new(status.clone())))
        })
    }

    fn reports_gates(&mut self, node: u64, epoch: Epoch, open: bool) {
        self.view.gates.insert((self.name(), NodeId(node)), gate_report(epoch, open));
    }

    fn has_applied(&mut self, node: u64, revision: Revision, since: Moment) {
        let applied = Some(AppliedRevision { revision, since });
        self.view
            .gates
            .insert((self.name(), NodeId(node)), GateReport { applied, ..gate_report(EPOCH, true) });
    }

    fn establishes(&self) -> bool {
        self.plan().rule == "establish"
    }

    fn opens(&self) -> bool {
        let is_open = |step: &StepKind| matches!(step, StepKind::Perform(action) if matches!(action.kind, ActionKind::Open { .. }));
        self.plan().steps.iter().any(|step| is_open(&step.kind))
    }
}

#[test]
fn only_a_linked_replica_of_the_primary_in_its_lineage_confirms() {
    let scene = redis();
    let confirms = |change: Change| {
        let mut status = scene.status("west");
        change(&mut status);
        let (primary, east) = (scene.group.primary.as_ref().unwrap(), scene.group.primary_member().unwrap());
        standby_confirmation::offset(primary, east, (&status).into())
    };
    assert_eq!(confirms(|_| {}), Ok(5_000));
    assert_eq!(confirms(|s| s.offset_bytes = 4_000), Ok(4_000), "what it has only read does not count");
    assert_eq!(
        confirms(|s| s.role = MemberRole::Primary { replicas: vec![] }),
        Err(Unconfirmed::OtherSource)
    );
    assert_eq!(
        confirms(|s| s.role = replica_of("10.0.0.2", 6379, true, 5_000)),
        Err(Unconfirmed::OtherSource)
    );
    assert_eq!(confirms(|s| s.role = replica_of("10.0.0.1", 6379, false, 5_000)), Err(Unconfirmed::Unlinked));
    assert_eq!(confirms(|s| s.condition.syncing = true), Err(Unconfirmed::Unlinked));
    assert_eq!(confirms(|s| s.replid = "h2".to_owned()), Err(Unconfirmed::OtherLineage));
}

#[test]
fn every_other_member_is_asked_and_one_must_survive_the_site() {
    let mut scene = with(Durability::Site);
    let asked = |scene: &Scene| standby_confirmation::standbys(&scene.group).map(|standbys| standbys.len());
    scene.group.spec.members[1].priority = 0;
    assert_eq!(asked(&scene), Some(2));
    scene.group.spec.members[2].site = SiteName::new("east").unwrap();
    assert_eq!(asked(&scene), None);
    scene.group.spec.redis_mut().unwrap().durability = Durability::Local;
    assert_eq!(asked(&scene), Some(2));
}

#[test]
fn probes_count_from_the_oldest_answer_and_only_while_all_is_well() {
    let after = |name: &str, at: Moment, change: Change| {
        let mut scene = redis();
        scene.answers(name, at, change);
        scene.confirmed_until()
    };
    assert_eq!(after("west", ago(900), |_| {}), Some(ago(900).after(PROBES_COUNT_FOR)));
    assert_eq!(after("west", NOW, |s| s.role = MemberRole::Primary { replicas: vec![] }), None);
    assert_eq!(after("east", NOW, |s| s.min_replicas = FENCED_MIN_REPLICAS), None);
    assert_eq!(after("east", NOW, |s| s.run_id = "next".to_owned()), None);
}

#[test]
fn a_member_is_new_until_the_command_that_names_its_addition() {
    let scene = with(Durability::Local);
    let (whole, mut state) = (scene.group.spec.clone(), scene.state());
    let configure = |state: &mut State, index: u64, members: usize| {
        let mut spec = whole.clone();
        spec.members.truncate(members);
        let command =
            Command::ConfigureGroups { groups: vec![spec], prune: false, by: "me".to_owned(), at: WALL };
        state.apply(index, &command).unwrap();
    };
    let primary = |state: &State| state.groups[&whole.name].primary.clone().unwrap();
    let establish = |state: &mut State, index: u64, added: u64| {
        let (fence, established) = (primary(state).fence, [(member("west"), Revision(added))].into());
        let command =
            Command::ChangeFence { group: whole.name.clone(), epoch: EPOCH, fence, established, at: WALL };
        state.apply(index, &command).unwrap();
        primary(state).new_members.is_empty()
    };
    for (index, members) in [(20, 2), (21, 3), (22, 2)] {
        configure(&mut state, index, members);
        assert_eq!(primary(&state).new_members.len(), members - 2);
    }
    configure(&mut state, 23, 3);
    assert!(!establish(&mut state, 24, 21), "it is about an earlier member of that name");
    assert!(establish(&mut state, 25, 23));
}

#[test]
fn a_new_member_is_a_candidate_once_every_node_knows_it_and_it_has_caught_up() {
    let mut scene = with(Durability::Local);
    scene.primary().new_members.insert(member("west"), ADDED);
    scene.view.learners.insert(NodeId(4), SiteName::new("west").unwrap());
    let why_not = |scene: &Scene| detect::why_not(&scene.group, &member("west"), &scene.view, NOW).unwrap();
    scene.has_applied(1, ADDED, ago(1_000));
    scene.has_applied(2, Revision(21), ago(1_000));
    scene.has_applied(3, Revision(19), ago(1_000));
    assert!(why_not(&scene).contains("the gates of node 3 and node 4 may not know of it"));
    assert!(why_not(&scene).contains("cluster remove 4"), "node 3 runs");
    assert_eq!(scene.plan().wait.unwrap().reason, format!("west {}", why_not(&scene)));

    scene.has_applied(3, ADDED, ago(1_000));
    scene.reports_gates(4, EPOCH, true);
    assert!(!scene.establishes(), "node 4 has not said what it knows");
    scene.has_applied(4, ADDED, ago(1_000));
    assert!(scene.establishes());

    scene.has_applied(3, ADDED, NOW);
    assert!(!scene.establishes(), "the primary has not answered since");
    scene.has_applied(3, ADDED, ago(1_000));
    scene.answers("west", NOW, reads_to(4_000));
    assert!(!scene.establishes(), "a gate may have acknowledged more without it");
    assert_eq!(why_not(&scene), "is new, and must first catch up with the primary");
}

/// `north` was promoted 100 ms ago. `east` is fenced and does not follow yet.
fn switched(durability: Durability, planned: bool) -> Scene {
    let mut scene = with(durability);
    scene.taken_over(Phase::Redirect);
    let t = scene.group.transition.as_mut().unwrap();
    (t.planned, t.proof) = (planned, Some(Proof::Acknowledged { code: "NOREPLICAS".to_owned() }));
    scene.view.phase_since.insert(scene.name(), ago(100));
    scene.answers("east", NOW, |s| {
        (s.role, s.min_replicas) = (MemberRole::Primary { replicas: vec![] }, FENCED_MIN_REPLICAS);
    });
    scene
}

#[test]
fn a_primary_stays_fenced_while_a_gate_with_a_lease_may_read_from_the_old_one() {
    let opens = |change: fn(&mut Scene)| {
        let mut scene = switched(Durability::Local, false);
        scene.view.granted.insert((scene.name(), NodeId(3)), ago(500));
        scene.reports_gates(3, EPOCH, true);
        change(&mut scene);
        if let Some(wait) = scene.plan().wait {
            assert_eq!(wait.reason, "the gates of node 3 may still read from east");
        }
        scene.opens()
    };
    assert!(!opens(|_| {}));
    assert!(opens(|scene| scene.reports_gates(3, NEXT, false)));
    assert!(opens(|scene| scene.answers("east", NOW, |_| {})), "it follows");
    assert!(opens(|scene| _ = scene.view.done.insert(scene.key("east", ActionVerb::Follow), NOW)));
    assert!(opens(|scene| _ = scene.view.granted.insert((scene.name(), NodeId(3)), ago(4_000))));
    assert!(
        opens(|scene| _ = scene.view.phase_since.insert(scene.name(), ago(4_000))),
        "it is a lease on north"
    );
    assert!(opens(|scene| scene.group.spec.redis_mut().unwrap().durability = Durability::Async));
}

#[test]
fn a_switchover_waits_half_a_second_for_gates_that_move_their_subscribers() {
    let mut scene = switched(Durability::Async, true);
    scene.reports_gates(3, NEXT, true);
    scene.view.phase_since.insert(scene.name(), ago(490));
    let plan = scene.plan();
    assert_eq!(plan.wait.unwrap().reason, "the gates of node 3 must move their subscribers to north");
    assert_eq!((scene.opens(), plan.wake_at), (false, Some(NOW.after(Duration::from_millis(10)))));

    scene.view.phase_since.insert(scene.name(), ago(500));
    assert!(scene.opens());
    scene.view.phase_since.insert(scene.name(), ago(100));
    scene.view.heard.insert(NodeId(3), ago(2_000));
    assert!(scene.opens(), "a silent node is not waited for");
    scene.view.heard.insert(NodeId(3), NOW);
    scene.reports_gates(3, NEXT, false);
    assert!(scene.opens());
}

#[test]
fn only_a_gate_that_has_stopped_for_this_switchover_is_known_to_have_no_subscribers() {
    let opens = |epoch, requests, ms| {
        let mut scene = switched(Durability::Async, true);
        scene.view.times.rtt = Duration::from_millis(100);
        scene.view.phase_since.insert(scene.name(), ago(ms));
        scene.reports_requests(epoch, requests);
        scene.opens()
    };
    assert!(opens(NEXT, GateRequests::Stopped, 1));
    assert!(opens(EPOCH, GateRequests::Untracked, 1));
    assert!(!opens(NEXT, GateRequests::UnderWay, 1));
    assert!(!opens(EPOCH, GateRequests::Stopped, 1_099));
    assert!(opens(EPOCH, GateRequests::Stopped, 1_100));
}
