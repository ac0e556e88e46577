//! The words and figures in history, status and events that programs of users read. A change breaks those
//! programs.

use crate::common;
use primacy_core::view::{MirrorMode, MirrorReport};
use primacy_core::{
    BlockReason, Cause, Durability, Epoch, Event, GapPolicy, GroupKind, GroupName, LagBudget, Loss,
    LossBudget, MemberName, MirrorEngine, Moment, NodeId, Position, StandbyLag, Term, WallTime,
};
use std::time::Duration;

fn group() -> GroupName {
    GroupName::new("features").unwrap()
}

fn member() -> MemberName {
    MemberName::new("east").unwrap()
}

#[test]
fn kinds_causes_and_settings() {
    let kinds = [common::redis(), GroupKind::Endpoint, common::kafka()];
    assert_eq!(kinds.map(|k| k.to_string()), ["redis", "endpoint", "kafka"]);
    let durabilities = [Durability::Async, Durability::Local, Durability::Site];
    assert_eq!(durabilities.map(Durability::word), ["async", "local", "site"]);
    assert_eq!(
        [MirrorEngine::Builtin, MirrorEngine::External].map(MirrorEngine::word),
        ["builtin", "external"]
    );
    let gaps = [GapPolicy::Translate, GapPolicy::Refuse, GapPolicy::Fill];
    assert_eq!(gaps.map(GapPolicy::word), ["translate", "refuse", "fill"]);
    let modes = [MirrorMode::Connecting, MirrorMode::Full, MirrorMode::Incremental, MirrorMode::Live];
    assert_eq!(modes.map(MirrorMode::word), ["connecting", "full", "incremental", "live"]);

    let causes =
        [Cause::Initial, Cause::Death, Cause::Silence, Cause::Demotion, Cause::Operator, Cause::Failback];
    let words = ["initial", "death", "silence", "demotion", "operator", "failback"];
    assert_eq!(causes.map(Cause::word), words);
    assert_eq!(causes.map(Cause::automatic), [true, true, true, true, false, false]);
    assert_eq!((Cause::Refusal.word(), Cause::Refusal.automatic()), ("refusal", true));
}

#[test]
fn why_a_group_is_blocked() {
    let reasons = [
        BlockReason::FenceUnproven { member: member() },
        BlockReason::LossOverBudget { loss: Loss::Unknown, budget: LossBudget::Any },
        BlockReason::NoCandidate { detail: String::new() },
        BlockReason::ManualFailover { member: member() },
    ];
    let codes = ["fence_unproven", "loss_over_budget", "no_candidate", "manual_failover"];
    assert_eq!(reasons.map(|r| r.code()), codes);
    let lag = StandbyLag { member: member(), records: 7, sample_age_ms: 1_500 };
    assert_eq!(lag.to_string(), "east lacks 7 records by a sample 1.5 s old");
}

#[test]
fn events_have_a_name_and_a_group() {
    let of_group = |event: Event, word| assert_eq!((event.word(), event.group()), (word, Some(&group())));
    of_group(Event::GroupConfigured { group: group() }, "group_configured");
    of_group(Event::GroupRemoved { group: group() }, "group_removed");
    of_group(Event::GroupUnblocked { group: group() }, "group_unblocked");
    of_group(
        Event::HolderAppointed { group: group(), epoch: Epoch(1), node: None, degraded: true },
        "holder_appointed",
    );
    let leader = Event::LeadershipAssumed { node: NodeId(1), term: Term(1) };
    assert_eq!((leader.word(), leader.group()), ("leadership_assumed", None));
}

#[test]
fn times_losses_and_positions() {
    let at = WallTime(1_700_000_000_250_000);
    assert_eq!(at.to_string(), "2023-11-14T22:13:20.250Z");
    assert_eq!(WallTime(951_782_400_000_000).to_string(), "2000-02-29T00:00:00.000Z");
    assert_eq!(WallTime(920_246_400_000_000).to_string(), "1999-03-01T00:00:00.000Z");
    let earlier = at.before(Duration::from_millis(250));
    assert_eq!((earlier, at.since(earlier)), (WallTime(1_700_000_000_000_000), Duration::from_millis(250)));
    assert_eq!(
        (earlier.since(at), WallTime(5).before(Duration::from_secs(1))),
        (Duration::ZERO, WallTime(0))
    );
    assert_eq!(Moment(5_000).before(Duration::from_millis(2)), Moment(3_000));

    let losses = [Loss::Exact(0), Loss::Exact(7), Loss::AboutBytes(7), Loss::Unknown];
    assert_eq!(losses.map(Loss::exact), [true, true, false, false]);
    let position = Position { replid: "0123456789abcdef".to_owned(), offset_bytes: 42 };
    assert_eq!(position.to_string(), "01234567:42");
    for (text, budget) in
        [("5 min", LagBudget::Ms(300_000)), ("2m", LagBudget::Ms(120_000)), ("any", LagBudget::Any)]
    {
        assert_eq!(text.parse(), Ok(budget));
    }
}

#[test]
fn how_much_of_a_copy_is_done() {
    let nothing = MirrorReport::nothing(Moment(0), Epoch(1));
    let done = |done_records, total_records| {
        MirrorReport { done_records, total_records, ..nothing.clone() }.done_permille()
    };
    assert_eq!([done(0, 1_000), done(250, 1_000), done(1_000, 1_000)], [0, 250, 1_000]);
}
