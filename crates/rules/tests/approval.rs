//! What an approval covers, and who can request one.

use crate::common;
use primacy_core::{
    AccessRole, Grant, Group, GroupPattern, GroupSpec, Loss, Revision, Settings, StartTransition, State,
    Token, WallTime,
};
use primacy_rules::decide::approval::{Effect, first_person};
use std::collections::VecDeque;

fn spec(name: &str, down_after_ms: u64) -> GroupSpec {
    GroupSpec { down_after_ms, ..common::group(name.parse().unwrap(), common::redis(), vec![]) }
}

fn state(specs: &[GroupSpec]) -> State {
    let group = |spec: &GroupSpec| Group {
        spec: spec.clone(),
        primary: None,
        transition: None,
        paused: None,
        blocked: None,
        lost_sites: primacy_core::LostSites::default(),
        history: VecDeque::new(),
        revision: Revision(1),
    };
    State { groups: specs.iter().map(|spec| (spec.name.clone(), group(spec))).collect(), ..State::default() }
}

#[test]
fn the_effect_of_a_file_changes_with_each_group_that_it_would_touch_and_with_no_other() {
    let file = [spec("a", 500), spec("b", 1_000)];
    let of = |known: &[GroupSpec], prune| Effect::from_groups(&state(known), &file, prune);
    let shown = of(&[spec("a", 1_000), spec("b", 1_000)], true);
    let with_another = [spec("a", 1_000), spec("b", 1_000), spec("c", 1_000)];
    assert_eq!(of(&with_another, false), shown);
    assert_ne!(of(&with_another, true), shown, "it would remove c");
    assert_ne!(of(&[spec("a", 1_000), spec("b", 9_000)], true), shown, "it would undo a change of b");
    assert_ne!(of(&[spec("a", 9_000), spec("b", 1_000)], true), shown, "it would lower another value");
    assert_ne!(of(&[spec("a", 1_000)], true), shown, "it would create b again");
    assert_ne!(shown.clone().by("alice"), shown.by("bob"));
}

#[test]
fn the_effect_of_settings_is_what_comes_and_goes() {
    let admins = |names: &[&str]| {
        let grant = |name: &&str| Grant {
            identity: name.parse().unwrap(),
            role: AccessRole::Admin,
            groups: GroupPattern::all(),
        };
        Settings { grants: names.iter().map(grant).collect(), ..Settings::default() }
    };
    let of = |before, next| Effect::from_settings(&admins(before), &admins(next));
    assert_eq!(of(&["a"], &["a", "b"]), of(&["a", "c"], &["a", "b", "c"]));
    assert_ne!(of(&["a"], &["a", "b"]), of(&["a", "c"], &["a", "b"]));
    assert_ne!(of(&["a"], &["a", "b"]), of(&["a", "b"], &["a"]));
}

#[test]
fn an_approved_failover_loses_no_more_than_was_shown_and_promotes_the_same_process() {
    let of = |run_id: &str, lost| {
        let start = StartTransition::first(
            "a".parse().unwrap(),
            "west".parse().unwrap(),
            Some(run_id.into()),
            WallTime(1),
        );
        Effect::from_failover(&state(&[spec("a", 1_000)]), &StartTransition { lost, ..start })
    };
    let covers = |shown, run_id, now| {
        let shown = of("first", shown);
        of(run_id, now).is_covered_by(&shown.digest, shown.loss_max())
    };
    assert_eq!(of("first", Loss::AboutBytes(1_000_000)).loss_covered(), Some(Loss::AboutBytes(2_000_000)));
    assert!(covers(Loss::AboutBytes(1_000_000), "first", Loss::AboutBytes(2_000_000)));
    assert!(!covers(Loss::AboutBytes(1_000_000), "first", Loss::AboutBytes(2_000_001)));
    assert!(!covers(Loss::AboutBytes(1_000_000), "first", Loss::Unknown));
    assert!(!covers(Loss::Records(0), "first", Loss::AboutRecords(101)));
    assert!(covers(Loss::Unknown, "first", Loss::Unknown));
    assert!(!covers(Loss::Unknown, "restarted", Loss::Unknown));
}

#[test]
fn neither_a_node_nor_its_token_is_a_person() {
    let token = |by: &str| Token { hash: String::new(), ends_at: WallTime(1), created_by: by.into() };
    let tokens = [("ci".to_owned(), token("alice")), ("root".to_owned(), token("node:1"))].into();
    let settings = Settings { tokens, ..Settings::default() };
    let persons = ["bob", "token:ci", "token:root", "node:1"]
        .map(|by| first_person(&settings, &by.parse().unwrap()).ok());
    assert_eq!(persons, [Some("bob".to_owned()), Some("alice".to_owned()), None, None]);
}
