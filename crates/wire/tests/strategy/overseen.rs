//! Grants, approvals and the audit trail.

use super::{group_name, number, text, wall};
use primacy_core::apply::Overseen;
use primacy_core::{
    AccessRole, Act, ActOutcome, Approval, Command, DrillPlan, Grant, GroupPattern, Identity, JournalChange,
    JournalRecord, NodeId, Oversight, Retention, Settings, Token,
};
use proptest::collection::{btree_map, btree_set, vec};
use proptest::prelude::*;
use proptest::{option, sample::select};

fn identity() -> impl Strategy<Value = Identity> {
    prop_oneof![
        "[a-z]{1,8}".prop_map(Identity::Client),
        "[a-z]{1,8}".prop_map(Identity::Token),
        (1..9u64).prop_map(|id| Identity::Node(NodeId(id))),
    ]
}

fn settings() -> impl Strategy<Value = Settings> {
    let grant = (identity(), select(AccessRole::ALL.to_vec()), "[a-z]{0,4}\\*")
        .prop_map(|(identity, role, groups)| Grant { identity, role, groups: groups.parse().unwrap() });
    let token =
        (text(), wall(), text()).prop_map(|(hash, ends_at, created_by)| Token { hash, ends_at, created_by });
    let retention = (number(), number()).prop_map(|(days, bytes)| Retention { days, bytes });
    (number(), btree_set(grant, 0..3), btree_map("[a-z]{1,8}", token, 0..3), retention).prop_map(
        |(version, grants, tokens, retention)| Settings {
            version,
            grants,
            tokens,
            retention,
            drills: vec![DrillPlan {
                groups: vec![GroupPattern::all()],
                every_ms: version,
                notice_ms: 1,
                window: Some("w".into()),
            }],
        },
    )
}

prop_compose! {
    fn act()(
        (at, by, proven, via) in (wall(), text(), any::<bool>(), option::of(text())),
        (action, groups, detail) in (text(), vec(group_name(), 0..3), text()),
        outcome in select(vec![ActOutcome::Done, ActOutcome::Begun, ActOutcome::Waiting, ActOutcome::Refused]),
        (approved_by, emergency) in (option::of(text()), option::of(text())),
    ) -> Act {
        Act { at, by, proven, via, action, groups, detail, outcome, approved_by, emergency }
    }
}

prop_compose! {
    fn approval()(
        (id, requested_by, action, detail) in (text(), identity(), text(), text()),
        (role, groups) in (select(AccessRole::ALL.to_vec()), vec(group_name(), 0..3)),
        (request, ends_at) in (vec(any::<u8>(), 0..9), wall()),
    ) -> Approval {
        Approval { id, requested_by, action, detail, role, groups, request, ends_at }
    }
}

fn change() -> impl Strategy<Value = JournalChange> {
    let record = (wall(), vec(any::<u8>(), 0..9)).prop_map(|(at, bytes)| JournalRecord { at, bytes });
    (vec((number(), record), 0..3), vec(any::<u8>(), 0..9)).prop_map(|(records, state)| JournalChange {
        version: 0,
        records,
        state,
    })
}

pub(super) fn oversight() -> impl Strategy<Value = Oversight> {
    let effect = option::of((group_name(), wall()).prop_map(|(group, at)| Command::Unblock { group, at }));
    prop_oneof![
        wall().prop_map(|at| Oversight::Begin { at }),
        (act(), option::of(text()), effect).prop_map(|(act, ends, effect)| Oversight::Audit {
            act,
            ends,
            effect: effect.map(Box::new)
        }),
        change().prop_map(Oversight::Write),
        settings().prop_map(Oversight::ChangeSettings),
        (approval(), wall()).prop_map(|(approval, at)| Oversight::AwaitApproval { approval, at }),
    ]
}

pub(super) fn overseen() -> impl Strategy<Value = Overseen> {
    let begun = (settings(), vec(act(), 1..4), vec(approval(), 0..3), change()).prop_map(
        |(settings, acts, approvals, change)| {
            let approvals = approvals.into_iter().map(|approval| (approval.id.clone(), approval)).collect();
            let mut overseen =
                Overseen { since: Some(acts[0].at), settings, approvals, ..Overseen::default() };
            overseen.journal.apply(&change);
            for act in acts {
                overseen.audit.append(act, Retention::default());
            }
            overseen
        },
    );
    option::of(begun).prop_map(Option::unwrap_or_default)
}
