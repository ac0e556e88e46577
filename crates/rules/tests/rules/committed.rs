//! What commands change, and when they are too late.

use crate::common::RedisKeys;
use crate::rules::scene::{EPOCH, NEXT, NOW, Scene, WALL, ago, member, redis};
use primacy_core::view::SafetyTimes;
use primacy_core::{
    Acknowledgements, Block, BlockReason, Cause, Command, Durability, Epoch, Event, FenceQuorum, Group,
    Lineage, Loss, LossBudget, Moment, NodeId, Phase, Position, Rejected, RepliesOn, StartTransition, State,
    Term,
};
use primacy_rules::decide::lease;
use primacy_rules::decide::plan::{StepKind, plan};

use std::time::Duration;

const INDEX: u64 = 20;

fn apply(state: &mut State, command: &Command) -> Result<Vec<&'static str>, &'static str> {
    let events = state.apply(INDEX, command).map_err(|rejected: Rejected| rejected.code())?;
    Ok(events.iter().map(Event::word).collect())
}

impl Scene {
    fn apply(&self, command: &Command) -> Result<Vec<&'static str>, &'static str> {
        apply(&mut self.state(), command)
    }
}

#[test]
fn a_leader_is_replaced_only_by_one_of_a_later_term() {
    let mut state = redis().state();
    let mut leads = |node, term| {
        let (node, term, lease_ttl_us, longer_are_over) = (NodeId(node), Term(term), 3_000_000, false);
        apply(
            &mut state,
            &Command::AssumeLeadership {
                node,
                term,
                lease_ttl_us,
                longer_are_over,
                knows_short_leases: true,
                at: WALL,
            },
        )
    };
    assert_eq!(leads(2, 1), Ok(vec![]), "n2 leads already");
    assert_eq!(leads(3, 2), Ok(vec!["leadership_assumed"]));
    assert_eq!(leads(2, 1), Err("stale_term"));
    assert_eq!(leads(3, 3), Ok(vec!["leadership_assumed"]));
}

/// The leader proposed this before it had applied the last entry of its predecessor.
#[test]
fn a_new_leader_keeps_the_longest_lease() {
    let mut state = redis().state();
    let mut leads = |node, term, s: u64, longer_are_over| {
        let (node, term, lease_ttl_us) = (NodeId(node), Term(term), s * 1_000_000);
        let command = Command::AssumeLeadership {
            node,
            term,
            lease_ttl_us,
            longer_are_over,
            knows_short_leases: true,
            at: WALL,
        };
        apply(&mut state, &command).unwrap();
        state.leadership.unwrap().lease_ttl_us / 1_000_000
    };
    assert_eq!(leads(3, 2, 10, false), 10);
    assert_eq!(leads(1, 3, 3, false), 10);
    assert_eq!(leads(1, 3, 3, false), 10, "the reply to the first was lost, and nothing is applied yet");
    assert_eq!(leads(1, 3, 3, true), 3, "the leader repeats it when they are over");
}

/// An operator changes `lease_ttl` from 10 s to 3 s, node by node.
#[test]
fn a_leader_waits_for_longer_leases_of_earlier_leaders() {
    let mut scene = redis();
    let mut state = scene.state();
    let (s, ms) = (Duration::from_secs, Duration::from_millis);
    state.leadership.as_mut().unwrap().lease_ttl_us = 10_000_000;
    scene.view.leading_since = ago(5_000);
    scene.view.term = Term(2);
    let follow = |scene: &mut Scene, state: &mut State, at: Moment| {
        scene.view.follow_leadership(state);
        let steps = plan(state, &scene.view, at, WALL).steps;
        let Some(StepKind::Propose(command @ Command::AssumeLeadership { lease_ttl_us, .. })) =
            steps.first().map(|step| &step.kind)
        else {
            return None;
        };
        apply(state, command).unwrap();
        scene.view.follow_leadership(state);
        Some(*lease_ttl_us)
    };
    assert_eq!(follow(&mut scene, &mut state, NOW), Some(10_000_000), "a node may hold such a lease");
    let over = scene.view.times.lease_over(scene.view.leading_since);
    assert_eq!(over.since(scene.view.leading_since), s(10) + ms(200));
    assert_eq!(lease::ttl(&state, &scene.view), s(3), "its own follow its configuration");
    // A primary that such a lease kept open needs some time to notice that it is over.
    let noticed = over.after(scene.view.times.passive_bound);
    assert_eq!(follow(&mut scene, &mut state, Moment(noticed.0 - 1)), None);
    assert_eq!(follow(&mut scene, &mut state, noticed), Some(3_000_000));
    assert_eq!(scene.view.times.lease_over(NOW).since(NOW), s(3) + ms(130));

    // The lease grows: until the longer lease is committed, the next leader would not wait for it.
    scene.view.times = SafetyTimes::of(s(10));
    scene.view.term = Term(3);
    assert_eq!(lease::ttl(&state, &scene.view), s(3));
    assert_eq!(follow(&mut scene, &mut state, NOW), Some(10_000_000));
    assert_eq!(lease::ttl(&state, &scene.view), s(10));
}

#[test]
fn a_witness_is_not_appointed_while_the_primary_is_being_replaced() {
    let mut scene = redis();
    let appoint = |scene: &Scene, epoch, node| {
        let node = Some(NodeId(node));
        scene.apply(&Command::AppointWitness { group: scene.name(), epoch, node, at: WALL })
    };
    assert_eq!(appoint(&scene, EPOCH, 1), Ok(vec![]), "it is the witness already");
    assert_eq!(appoint(&scene, EPOCH, 3), Ok(vec!["witness_appointed"]));
    scene.in_phase(Phase::Fence, Cause::Silence);
    assert_eq!(
        appoint(&scene, EPOCH, 3),
        Err("transition_in_progress"),
        "the proof of the fence rests on it"
    );
    scene.taken_over(Phase::Redirect);
    assert_eq!(appoint(&scene, NEXT, 3), Ok(vec!["witness_appointed"]), "of the new primary");
    scene.taken_over(Phase::Settle);
    assert_eq!(appoint(&scene, EPOCH, 3), Err("stale_epoch"));
}

#[test]
fn a_blocked_group_has_an_event_only_when_the_reason_changes() {
    let mut state = redis().state();
    let mut block = |detail: &str| {
        let reason = BlockReason::NoCandidate { detail: detail.to_owned() };
        apply(
            &mut state,
            &Command::Block { group: redis().name(), epoch: EPOCH, reason, since: None, at: WALL },
        )
    };
    let said = ["west is loading", "west is loading", "west is dead"].map(|why| block(why).unwrap().len());
    assert_eq!(said, [1, 0, 1]);
}

#[test]
fn a_failover_by_an_operator_replaces_a_transition_that_waits_for_consent() {
    let start = |waits: bool, cause: Cause, planned: bool| {
        let mut scene = redis();
        scene.in_phase(Phase::Rescue, Cause::Death);
        let reason = BlockReason::LossOverBudget { loss: Loss::Unknown, budget: LossBudget::Bytes(0) };
        scene.group.blocked = waits.then_some(Block { reason, since: WALL });
        let from = Some((member("east"), EPOCH));
        let first = StartTransition::first(scene.name(), member("west"), None, WALL);
        let start = StartTransition { from, cause, planned, proof: None, ..first };
        scene.apply(&Command::StartTransition(Box::new(start))).map(|_| ())
    };
    assert_eq!(start(true, Cause::Operator, false), Ok(()));
    let refused = Err("transition_in_progress");
    assert_eq!(start(false, Cause::Operator, false), refused, "it does not wait");
    assert_eq!(start(true, Cause::Death, false), refused, "no rule may accept a loss");
    assert_eq!(start(true, Cause::Operator, true), refused, "a switchover loses nothing");
}

#[test]
fn a_late_command_is_stale_and_an_early_one_is_in_the_wrong_phase() {
    let mut scene = redis();
    scene.in_phase(Phase::Promote, Cause::Death);
    let open = |epoch: Epoch| {
        scene.apply(&Command::ConfirmOpen {
            group: scene.name(),
            epoch,
            acknowledgements: Acknowledgements::AtOpen,
            at: WALL,
        })
    };
    assert_eq!(open(NEXT), Err("wrong_phase"));
    assert_eq!(open(EPOCH), Err("stale_epoch"));
}

#[test]
fn no_action_is_allowed_for_a_primary_that_a_transition_fences() {
    let mut scene = redis();
    let authorised = |scene: &Scene| [EPOCH, NEXT].map(|epoch| scene.group.authorises(epoch));
    assert_eq!(authorised(&scene), [true, false]);
    scene.in_phase(Phase::Fence, Cause::Silence);
    assert_eq!(authorised(&scene), [false, true]);
    scene.taken_over(Phase::Settle);
    assert_eq!(authorised(&scene), [false, true]);
}

#[test]
fn replies_wait_for_another_site_only_with_durability_site() {
    let mut scene = redis();
    assert_eq!(scene.group.replies_on(), RepliesOn::Witness);
    scene.group.spec.keys().durability = Durability::Site;
    assert_eq!(scene.group.replies_on(), RepliesOn::NoNode);
    scene.primary().copy_node = Some(NodeId(3));
    assert_eq!(scene.group.replies_on(), RepliesOn::RemoteCopy(NodeId(3)));
    scene.primary().degraded = true;
    assert_eq!(scene.group.replies_on(), RepliesOn::Witness);
    scene.group.spec.keys().durability = Durability::Local;
    scene.primary().degraded = false;
    assert_eq!(scene.group.replies_on(), RepliesOn::Witness, "the remote copy is not needed");
}

#[test]
fn a_new_primary_needs_one_replica_if_it_can_have_any() {
    let number = |replicas: &[&str], witness| {
        FenceQuorum::at_first(replicas.iter().map(|name| member(name)).collect(), witness).min_replicas
    };
    assert_eq!([number(&["west"], false), number(&[], true), number(&["west"], true)], [1, 1, 1]);
    assert_eq!(number(&[], false), 0, "it would never open");
}

#[test]
fn an_outage_lasts_from_the_fence_until_writes_are_accepted() {
    let mut scene = redis();
    let t = scene.in_phase(Phase::Settle, Cause::Death);
    t.detected_at = t.started_at.before(Duration::from_millis(25));
    assert_eq!((t.detected_ms(), t.outage_ms()), (25.0, None));
    t.closed_at = Some(WALL.before(Duration::from_millis(40)));
    assert_eq!(t.outage_ms(), None, "it is not over");
    t.opened_at = Some(WALL);
    assert_eq!(t.outage_ms(), Some(40.0));
}

#[test]
fn clients_are_told_which_primary_is_replaced() {
    let previous = |to: &str| {
        let mut scene = redis();
        scene.in_phase(Phase::Promote, Cause::Death).to = member(to);
        scene.transition().proof = Some(primacy_core::Proof::ProcessDead { evidence: vec![] });
        let start = Position { replid: "h2".to_owned(), offset_bytes: 5_000 };
        let promoted = Command::ConfirmPromotion {
            group: scene.name(),
            epoch: NEXT,
            lineage: Lineage { run_id: "run".to_owned(), start, previous: None },
            fence: scene.primary().fence.clone(),
            witness: None,
            at: WALL,
        };
        let events = scene.state().apply(INDEX, &promoted).unwrap();
        events.into_iter().find_map(|event| match event {
            Event::PrimaryChanged { previous, .. } => previous.map(|(name, _)| name.to_string()),
            _ => None,
        })
    };
    assert_eq!(previous("north").as_deref(), Some("east"));
    assert_eq!(previous("east"), None, "it was restarted and is the primary again");
}

#[test]
fn the_largest_number_of_orphaned_bytes_is_kept() {
    let mut scene = redis();
    for (lost, after) in [
        (Loss::AboutBytes(150), [150, 150, 150, 200].map(Loss::AboutBytes)),
        // An exact loss counts only writes. Orphaned bytes also include the pings in the stream.
        (Loss::Exact(0), [Loss::Exact(0); 4]),
        (Loss::Unknown, [Loss::Unknown; 4]),
    ] {
        scene.taken_over(Phase::Settle);
        scene.transition().lost = lost;
        let mut state = scene.state();
        let mut record = |bytes| {
            let (group, member) = (scene.name(), member("east"));
            let command = Command::RecordOrphaned {
                group,
                epoch: NEXT,
                member,
                bytes,
                records: None,
                partitions: vec![],
                lost: None,
                at: WALL,
            };
            let events = apply(&mut state, &command).unwrap().len();
            (events, state.groups[&scene.name()].transition.as_ref().unwrap().lost)
        };
        let found = [100, 100, 50, 200].map(&mut record);
        assert_eq!(found.map(|(events, _)| events), [1, 0, 0, 1]);
        assert_eq!(found.map(|(_, lost)| lost), after);
    }
}

#[test]
fn only_the_process_that_was_the_primary_proves_a_loss_and_only_once_it_refuses_writes() {
    let estimate = Loss::AboutBytes(100);
    for (run_id, min_replicas, surplus, before, after) in [
        ("old", 1, 200, estimate, Loss::Measured(200)),
        ("old", 1, 50, Loss::Unknown, Loss::Measured(50)),
        ("old", 1, 0, estimate, Loss::Exact(0)),
        ("old", 0, 200, estimate, Loss::AboutBytes(200)),
        ("restarted", 1, 50, estimate, estimate),
        ("old", 1, 200, Loss::Exact(0), Loss::Exact(0)),
    ] {
        let mut scene = redis();
        let lineage = Lineage { run_id: "old".to_owned(), ..scene.group.primary.clone().unwrap().lineage };
        scene.taken_over(Phase::Settle);
        scene.transition().replaced = Some(lineage);
        scene.transition().lost = before;
        scene.view.primary_since.insert(scene.name(), ago(1_000));
        scene.answers("east", NOW, |s| {
            (s.replid, s.role) =
                ("h1".to_owned(), primacy_core::view::MemberRole::Primary { replicas: vec![] });
            (s.run_id, s.min_replicas, s.offset_bytes) = (run_id.to_owned(), min_replicas, 5_000 + surplus);
        });
        let StepKind::Propose(command) = scene.plan().steps.pop().unwrap().kind else { panic!() };
        let mut state = scene.state();
        apply(&mut state, &command).unwrap();
        assert_eq!(state.groups[&scene.name()].transition.as_ref().unwrap().lost, after, "{command:?}");
    }
}

#[test]
fn a_tail_that_ends_inside_a_large_transaction_disproves_the_estimate() {
    let estimate = Loss::AboutBytes(100);
    for (applied_to, expected) in [(9_000, (estimate, 4_000)), (6_000, (Loss::Unknown, 1_000))] {
        let mut scene = redis();
        let old = scene.group.primary.clone().unwrap();
        scene.taken_over(Phase::Settle);
        let mut new = scene.group.primary.replace(old.clone()).unwrap();
        new.lineage.start.offset_bytes = applied_to;
        let t = scene.transition();
        (t.phase, t.opened_at, t.lost, t.rescued_bytes) = (Phase::Promote, None, estimate, 4_000);
        t.end = Some(Position { replid: "h1".to_owned(), offset_bytes: 9_000 });
        t.replaced = Some(old.lineage);
        let promoted = Command::ConfirmPromotion {
            group: scene.name(),
            epoch: NEXT,
            lineage: new.lineage,
            fence: new.fence,
            witness: new.witness,
            at: WALL,
        };
        let mut state = scene.state();
        apply(&mut state, &promoted).unwrap();
        let t = state.groups[&scene.name()].transition.as_ref().unwrap();
        assert_eq!((t.lost, t.rescued_bytes), expected);
    }
}

#[test]
fn a_group_remembers_its_last_transitions() {
    let after = |known: usize| {
        let mut scene = redis();
        let t = scene.in_phase(Phase::Settle, Cause::Death).clone();
        scene.group.history = std::iter::repeat_n(t, known).collect();
        let mut state = scene.state();
        let settled = Command::Settle {
            group: scene.name(),
            epoch: NEXT,
            note: String::new(),
            outage_lasts: false,
            at: WALL,
        };
        apply(&mut state, &settled).unwrap();
        state.groups[&scene.name()].history.len()
    };
    assert_eq!([0, 99, 100].map(after), [1, Group::HISTORY_MAX, Group::HISTORY_MAX]);
}
