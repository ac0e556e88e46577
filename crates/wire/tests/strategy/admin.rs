//! Grants, approvals and the audit trail.

use super::{group_name, member_name, number, text, wall};
use primacy_core::state::apply::AdminState;
use primacy_core::{
    AccessRole, Act, ActOutcome, AdminCommand, Alert, Anchor, Approval, ArchiveCommand, ArchiveHead,
    ArchiveSeries, ArchiveState, Command, DrillPlan, DrillTimes, Epoch, EvacuatedGroup, Grant, GroupPattern,
    Identity, JournalChange, JournalRecord, LaterWrites, Loss, NodeId, OnFailure, Period, PeriodKind,
    Progress, Restore, RestoreRequest, RestoreStage, RestoredData, Retention, Run, RunCheck, RunKind,
    RunRequest, RunStep, Seal, Settings, StepState, Token, WallTime,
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
            retired_nodes: [primacy_core::NodeId(version)].into(),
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

prop_compose! {
    fn run()(
        (kind, on_failure, state) in (
            select(vec![RunKind::Drill, RunKind::Evacuation, RunKind::Return]),
            select(vec![OnFailure::Stop, OnFailure::Continue, OnFailure::RollBack]),
            select(vec![StepState::Waiting, StepState::Moving, StepState::Done, StepState::Failed, StepState::Skipped]),
        ),
        (group, from, to) in (group_name(), option::of(member_name()), option::of(member_name())),
        (id, us, at, words, flags) in (number(), option::of(number()), wall(), text(), any::<[bool; 4]>()),
    ) -> Run {
        let request = RunRequest::new(kind, group.as_str(), &words);
        let request = RunRequest { on_failure, at_once: 3, ungraceful: flags[0], allow_unprotected: flags[1], ..request };
        let step = RunStep::new(group, from, to, id, us);
        let (epoch, lost) = (us.map(Epoch), us.map(Loss::AboutBytes));
        let step = RunStep { state, since: at, after: vec![0], epoch, lost, outage_us: us, undoes: flags[2], ..step };
        let problem = flags[0].then(|| words.clone());
        let saw = |outage_us| primacy_core::CanaryResult { paths: 2, outage_us, read_delay_us: 7, lost_writes: id, problem };
        let step = RunStep { canary: us.map(saw), ..step };
        let checks = vec![RunCheck { name: "movable".to_owned(), passed: flags[3], detail: words }];
        Run { id, request, started_at: at, ended_at: us.map(WallTime), steps: vec![step], checks, passed: flags[3] }
    }
}

prop_compose! {
    fn progress()(
        (at, later, number, words) in (wall(), option::of(wall()), number(), text()),
        (group, of, member, run) in (group_name(), option::of(group_name()), option::of(member_name()), option::of(run())),
        kind in select(vec![PeriodKind::Managed, PeriodKind::Outage, PeriodKind::AboveRpo, PeriodKind::DrillOverdue, PeriodKind::Canary, PeriodKind::Degraded, PeriodKind::Backup, PeriodKind::Unwatched]),
    ) -> Progress {
        let [name, severity, status] = ["failover", "warning", "event"].map(str::to_owned);
        Progress {
            watched_until: at,
            last_number: number,
            open: vec![Period { kind, group: of.clone(), from: at, to: later, detail: words.clone(), rto_ms: Some(number), rto_missed: later.is_some(), gates_only: of.is_some() }],
            watched_in: primacy_core::Term(number),
            site_failures: [("east".parse().unwrap(), primacy_core::SiteFailures { count: 3, down: std::time::Duration::from_micros(7), failed_at: primacy_core::WallTime(9) })].into(),
            emptied_sites: [words.clone()].into(),
            gate_nodes: [(group.clone(), [NodeId(number)].into())].into(),
            canary_losses: [((group.clone(), NodeId(number), words.clone()), number)].into(),
            backups: [(group.clone(), primacy_core::BackupNotes {
                store: words.clone(),
                since: at,
                failed_at: Some(primacy_core::WallTime(8)),
                begins_at: later,
                last_gap: primacy_core::WallTime(9)..at,
                last_test: later.map(|at| primacy_core::RestoreTest { at, node: NodeId(number), outcome: primacy_core::TestOutcome::Failed(words.clone()) }),
            })].into(),
            restores: [(group.clone(), restore(&group, &words, number, later))].into(),
            run,
            evacuated: vec![EvacuatedGroup { group: group.clone(), site: "east".to_owned(), member }],
            drills: [(group, DrillTimes { passed_at: later, announced_at: Some(at), tried_at: None })].into(),
            alerts: vec![Alert { number, at, name, group: of, severity, summary: words.clone(), status: status.into() }],
            delivered: [(words, number)].into(),
        }
    }
}

fn restore(
    group: &primacy_core::GroupName,
    words: &str,
    id: u64,
    at: Option<primacy_core::WallTime>,
) -> Restore {
    let anchors =
        [Anchor::Time(Some("ab".to_owned())), Anchor::Command("DEL orders".to_owned()), Anchor::Restore(id)];
    let (anchor, moment) = (anchors[words.len() % 3].clone(), primacy_core::WallTime(3));
    let set_aside = Some(LaterWrites { writes: 4, bytes: 5, commands: vec![("SET".to_owned(), 6)] });
    Restore {
        id,
        request: RestoreRequest {
            group: group.clone(),
            at: moment,
            anchor,
            keys: Some("a*".to_owned()),
            database: at.map(|_| 1),
            source: id.is_multiple_of(2).then(|| primacy_core::RestoreSource {
                group: group.clone(),
                slots: primacy_core::Slots::all(),
            }),
            prune: at.is_some(),
            allow_data_loss: at.is_none(),
            hidden_versions: words.is_empty(),
        },
        requested_by: "ann".to_owned(),
        reason: Some(words.to_owned()),
        started_at: primacy_core::WallTime(7),
        node: NodeId(8),
        attempt: 9,
        stage: RestoreStage::Tidying,
        is_cancelled: at.is_none(),
        rto_ms: Some(10),
        rpo: Some(primacy_core::Rpo::Ms(2_000)),
        result: Some(
            at.map(|at| RestoredData { moment, at, keys: 11, set_aside, flaw: Some(words.to_owned()) })
                .ok_or_else(|| words.to_owned()),
        ),
    }
}

fn change() -> impl Strategy<Value = JournalChange> {
    let record = (wall(), vec(any::<u8>(), 0..9)).prop_map(|(at, bytes)| JournalRecord { at, bytes });
    (vec((number(), record), 0..3), progress().boxed()).prop_map(|(records, progress)| JournalChange {
        version: 0,
        records,
        progress: progress.into(),
        kept: None,
    })
}

fn archive_command() -> impl Strategy<Value = ArchiveCommand> {
    let series = || select(ArchiveSeries::ALL.to_vec());
    prop_oneof![
        wall().prop_map(ArchiveCommand::AdvanceClock),
        (series(), number(), text(), vec(number(), 0..3), text()).prop_map(
            |(series, number, hash, keys, digest)| ArchiveCommand::Seal(Seal {
                series,
                number,
                hash,
                keys,
                digest
            })
        ),
        (series(), number(), wall()).prop_map(|(series, number, until)| ArchiveCommand::Expire {
            series,
            number,
            until
        }),
    ]
}

fn archive() -> impl Strategy<Value = ArchiveState> {
    let head = || {
        (number(), text(), wall(), number(), wall()).prop_map(
            |(last, hash, until, expired, expired_until)| ArchiveHead {
                last,
                hash,
                until,
                expired,
                expired_until,
            },
        )
    };
    (head(), head(), wall(), option::of(act())).prop_map(|(audit, records, clock, emergency)| ArchiveState {
        audit,
        records,
        clock,
        emergency,
    })
}

pub(super) fn oversight() -> impl Strategy<Value = AdminCommand> {
    let effect = option::of((group_name(), wall()).prop_map(|(group, at)| Command::Unblock { group, at }));
    prop_oneof![
        wall().prop_map(|at| AdminCommand::Begin { at }),
        (0..3_u32, 7..20_u32)
            .prop_map(|(major, minor)| AdminCommand::RaiseVersion(primacy_core::Version { major, minor })),
        (act(), option::of(text()), effect).prop_map(|(act, ends, effect)| AdminCommand::Audit {
            act,
            ends,
            effect: effect.map(Box::new)
        }),
        change().prop_map(AdminCommand::Write),
        archive_command().prop_map(AdminCommand::Archive),
        settings().prop_map(AdminCommand::ChangeSettings),
        (approval(), wall()).prop_map(|(approval, at)| AdminCommand::AwaitApproval { approval, at }),
    ]
}

pub(super) fn admin() -> impl Strategy<Value = AdminState> {
    let begun = (settings(), vec(act(), 1..4), vec(approval(), 0..3), change(), option::of(archive()))
        .prop_map(|(settings, acts, approvals, change, archive)| {
            let approvals = approvals.into_iter().map(|approval| (approval.id.clone(), approval)).collect();
            let mut admin =
                AdminState { since: Some(acts[0].at), settings, approvals, archive, ..AdminState::default() };
            admin.journal.apply(&change);
            for act in acts {
                admin.audit.append(act, Retention::default());
            }
            admin
        });
    option::of(begun).prop_map(Option::unwrap_or_default)
}
