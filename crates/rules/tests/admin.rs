//! The audit trail, the settings and the approvals.

use crate::common;
use crate::common::RedisKeys;
use primacy_core::{
    AccessRole, Act, ActOutcome, AdminCommand, AuditTrail, Command, Durability, Grant, MaxLoss, Retention,
    Scope, Settings, State, Token, WallTime,
};

const DAY_US: u64 = 86_400_000_000;

fn act(day: u64) -> Act {
    Act {
        at: WallTime(day * DAY_US),
        by: "alice".into(),
        proven: true,
        via: None,
        action: "pause".into(),
        groups: vec!["features".parse().unwrap()],
        detail: "disks".into(),
        outcome: ActOutcome::Done,
        approved_by: None,
        emergency: None,
    }
}

fn granted(version: u64, grants: &[(&str, AccessRole, &str)]) -> Settings {
    let grant = |(identity, role, groups): &(&str, AccessRole, &str)| Grant {
        identity: identity.parse().unwrap(),
        role: *role,
        groups: groups.parse().unwrap(),
    };
    Settings { version, grants: grants.iter().map(grant).collect(), ..Settings::default() }
}

#[test]
fn the_hash_is_that_of_the_netstrings_in_the_manual() {
    let mut trail = AuditTrail::default();
    trail.append(act(1), Retention::default());
    trail.append(act(1), Retention::default());
    let text =
        "0:,1:1,24:1970-01-02T00:00:00.000Z,5:alice,4:true,0:,5:pause,8:features,5:disks,4:done,0:,0:,";
    let [first, second] = [0, 1].map(|n| trail.entries()[n].clone());
    assert_eq!((&first.hash, &second.previous), (&Token::hash_of(text), &first.hash));
}

#[test]
fn the_trail_is_bounded_in_age_and_size_and_a_wrong_clock_does_not_empty_it() {
    let (mut trail, retention) = (AuditTrail::default(), Retention { days: 30, bytes: 10_000 });
    (0..100).for_each(|day| trail.append(act(day), retention));
    assert_eq!(trail.entries().front().unwrap().number, 70);
    trail.append(act(50_000), retention);
    assert_eq!(trail.entries().len(), 30);
    (0..1_000).for_each(|_| trail.append(act(100), retention));
    let bytes: u64 = trail.entries().iter().map(|entry| entry.bytes()).sum();
    assert!((9_000..=10_000).contains(&bytes), "{bytes}");
}

#[test]
fn a_rejected_effect_leaves_no_entry_and_an_approval_is_used_once() {
    let mut state = State::default();
    let effect = Command::Resume { group: "none".parse().unwrap(), by: "alice".into(), at: WallTime(1) };
    for (ends, effect, code) in
        [(None, Some(effect), "unknown_group"), (Some("1".to_owned()), None, "approval_ended")]
    {
        let rejected =
            state.apply(1, &AdminCommand::Audit { act: act(1), ends, effect: effect.map(Box::new) }.into());
        assert_eq!((rejected.unwrap_err().code(), &state), (code, &State::default()));
    }
}

#[test]
fn the_last_admin_stays_and_no_change_overwrites_another() {
    let mut state = State::default();
    let mut change =
        |settings| state.apply(1, &AdminCommand::ChangeSettings(settings).into()).map_err(|e| e.code());
    assert_eq!(change(granted(1, &[("alice", AccessRole::Admin, "*")])), Ok(vec![]));
    assert_eq!(change(granted(1, &[("bob", AccessRole::Admin, "*")])), Err("settings_changed"));
    let weaker = [("token:ci", AccessRole::Admin, "*"), ("bob", AccessRole::Admin, "shop-*")];
    assert_eq!(change(granted(2, &weaker)), Err("last_admin"));
    assert_eq!(change(granted(2, &[("bob", AccessRole::Admin, "*")])), Ok(vec![]));
}

#[test]
fn a_role_includes_the_weaker_ones_for_its_groups_alone() {
    let (settings, bob) = (granted(1, &[("bob", AccessRole::Operator, "shop-*")]), "bob".parse().unwrap());
    let [own, other] = ["shop-eu", "billing"].map(|name| name.parse().unwrap());
    let roles = |scope| AccessRole::ALL.map(|role| settings.permits(&bob, role, scope));
    assert_eq!([roles(Scope::Group(&own)), roles(Scope::Some)], [[true, true, false]; 2]);
    assert_eq!([roles(Scope::Group(&other)), roles(Scope::Cluster)], [[false; 3]; 2]);
}

#[test]
fn only_a_change_towards_less_safety_is_named() {
    let mut safe = common::group("features".parse().unwrap(), common::redis(), vec![]);
    (safe.policy.needs_approval, safe.keys().max_loss, safe.keys().durability) =
        (true, MaxLoss::Bytes(0), Durability::Site);
    let mut weak = safe.clone();
    (weak.policy.needs_approval, weak.keys().max_loss, weak.keys().durability) =
        (false, MaxLoss::Any, Durability::Local);
    assert_eq!(safe.weakened_by(&weak), ["approvals", "max_loss", "durability"]);
    assert_eq!(weak.weakened_by(&safe), [""; 0]);
}
