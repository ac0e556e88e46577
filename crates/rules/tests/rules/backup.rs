//! Which node records a backup, what the leader says about it, and what needs an approval.

use crate::rules::scene::{self, NOW, Scene, WALL, ago, member};
use primacy_core::state::findings::FindingKind;
use primacy_core::view::{
    BackupReport, Facts, Failure, Recording, Resources, StoreAccess, StoreView, Trouble,
};
use primacy_core::{
    ActionKey, ActionVerb, BackupSpec, Draft, Journal, Moment, NodeId, Profile, RestoreTest, TestOutcome,
    Timings, Tuning, WallTime,
};
use primacy_rules::report::record::{ClusterTimes, Contact, Recorder, Trends};
use primacy_rules::upkeep::backup;
use primacy_rules::upkeep::backup::Order::{self, Lease, Record, Stop};
use proptest::collection::vec;
use proptest::test_runner::TestRunner;
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);

fn spec() -> BackupSpec {
    BackupSpec {
        store: "vault".into(),
        key: "main".into(),
        retention_ms: 604_800_000,
        test_every_ms: Some(86_400_000),
    }
}

fn backed_up() -> Scene {
    let mut scene = scene::redis();
    scene.group.spec.redis_mut().unwrap().backup = Some(spec());
    scene
}

fn store(mark: &str, key: &str) -> StoreAccess {
    StoreAccess::Open(StoreView { mark: mark.into(), marks: vec![mark.into()], key_id: key.into() })
}

fn idle() -> BackupReport {
    BackupReport { spec: spec(), at: WALL, access: store("shared", "key"), recording: None, test: None }
}

fn recording(change: impl FnOnce(&mut Recording)) -> BackupReport {
    let mut recording = Recording {
        age: 60 * SECOND,
        source: Some(member("north")),
        lag: Some(SECOND),
        ..Recording::default()
    };
    change(&mut recording);
    BackupReport { recording: Some(recording), ..idle() }
}

impl Scene {
    /// The orders for n1, n2 and n3, once the leader has these reports of them.
    fn orders(&mut self, at: Moment, reports: [&BackupReport; 3]) -> [Order; 3] {
        let mut round = || {
            [0, 1, 2].map(|n| {
                let wall = reports[n].at.after(at.since(NOW)).before(NOW.since(at));
                let report = BackupReport { at: wall, ..reports[n].clone() };
                backup::order(&self.group, NodeId(n as u64 + 1), report, &mut self.view, at)
            })
        };
        round();
        round()
    }

    /// The alerts of a new leader that gets this report of n2.
    fn backup_alerts(&mut self, journal: &mut Journal, wall: WallTime, report: &BackupReport) -> String {
        self.orders(NOW, [&idle(), report, &idle()]);
        let (mut state, mut draft) = (self.state(), Draft::new(journal, wall));
        state.admin.journal = journal.clone();
        let times = ClusterTimes {
            timings: Timings::of(Profile::Lan),
            site: "north".parse().unwrap(),
            delays: vec![],
        };
        let facts = Facts { state: &state, view: &self.view, now: NOW, wall };
        Recorder::new(|_| None).record(
            &facts,
            &times,
            &mut Contact::default(),
            &mut Trends::new(),
            &mut draft,
        );
        let alerts =
            std::mem::take(&mut draft.progress.alerts).into_iter().filter(|alert| alert.group.is_some());
        journal.progress = draft.progress.into();
        alerts.map(|alert| format!("{} {}", alert.name, alert.status.word())).collect::<Vec<_>>().join(", ")
    }
}

#[test]
fn a_standby_beyond_the_backlog_reads_the_backup_before_the_primary_admits_it() {
    let tuning = Tuning { backlog_bytes: 1_000, large_buffer: None, diskless_sync: true };
    let resources = Resources {
        limit_bytes: 10_000,
        free_bytes: 6_000,
        unbounded: false,
        save_failed: false,
        diskless_load: true,
        tuning,
    };
    let returned = |missed_bytes: u64, replid: &str| {
        let mut scene = backed_up();
        scene.orders(NOW, [&idle(); 3]);
        scene.primary().fence.replicas.remove(&member("west"));
        scene.answers("east", NOW, |it| (it.offset_bytes, it.condition.resources) = (9_000, Some(resources)));
        scene.answers("west", NOW, |it| {
            replid.clone_into(&mut it.replid);
            scene::reads_to(9_000 - missed_bytes)(it);
        });
        scene
    };
    let admits =
        |scene: &Scene| scene.steps().iter().any(|step| step.starts_with("fence") && step.contains("west"));
    for (missed_bytes, replid) in [(400, "h1"), (4_000, "h1"), (2_000, "diverged")] {
        assert!(admits(&returned(missed_bytes, replid)), "{missed_bytes} bytes of {replid}");
    }
    let mut scene = returned(2_000, "h1");
    assert!(
        scene.steps().contains(&"catch_up west by n3".to_owned()) && !admits(&scene),
        "{:?}",
        scene.steps()
    );
    let key = ActionKey {
        group: scene.name(),
        epoch: scene::EPOCH,
        member: member("west"),
        verb: ActionVerb::CatchUp,
    };
    scene.view.failures.insert(key, Failure { count: 3, at: NOW, message: String::new(), permanent: false });
    assert!(admits(&scene), "a store that fails must not keep the standby out");
}

#[test]
fn the_backup_moves_to_a_node_beside_a_standby_without_a_pause() {
    let (mut scene, idle, current) = (backed_up(), &idle(), &recording(|_| {}));
    assert_eq!(scene.orders(ago(1_000), [idle; 3]), [Stop, Lease, Stop]);
    scene.primary().member = member("north");
    scene.view.primary_since.insert(scene.name(), Moment(0));
    assert_eq!(scene.orders(ago(500), [idle, current, idle]), [Stop, Lease, Stop], "it may be a drill");
    assert_eq!(scene.orders(NOW, [idle, current, idle]), [Record, Record, Stop]);
    assert_eq!(scene.orders(NOW.after(SECOND), [current, current, idle]), [Record, Stop, Stop]);
    assert_eq!(scene.orders(NOW.after(3 * SECOND), [current, idle, idle]), [Lease, Stop, Stop]);
    scene.group.spec.redis_mut().unwrap().backup.as_mut().unwrap().retention_ms *= 2;
    assert_eq!(
        scene.orders(NOW.after(4 * SECOND), [current, idle, idle]),
        [Record, Stop, Stop],
        "n1 would prune too much"
    );

    let sources = |site: &str, down: &str| {
        let all = backup::sources(&scene.group, &site.parse().unwrap(), &|name| name.as_str() != down);
        all.iter().map(|member| member.name.as_str()).collect::<Vec<_>>().join(" ")
    };
    assert_eq!(
        [sources("north", ""), sources("west", ""), sources("west", "west")],
        ["east west", "west east", "east west"]
    );
}

#[test]
fn a_node_with_another_store_or_key_does_not_record_and_is_a_finding() {
    for (access, kind, words) in [
        (store("local", "key"), FindingKind::BackupNodesDiffer, "n2 does not see what n3 writes"),
        (store("shared", "other"), FindingKind::BackupNodesDiffer, "key main of n2 is not that of n3"),
        (StoreAccess::Fails("no mount".into()), FindingKind::BackupNodeUnfit, "n2 is unfit"),
    ] {
        let (mut scene, odd) = (backed_up(), &BackupReport { access, ..idle() });
        assert_eq!(scene.orders(NOW, [&idle(), odd, &idle()]), [Stop, Stop, Lease]);
        scene.orders(NOW, [&idle(), odd, &recording(|_| {})]);
        assert!(scene.findings(kind).concat().contains(words), "{words}");
    }
    let (mut scene, unnamed) = (backed_up(), &BackupReport { access: StoreAccess::Unnamed, ..idle() });
    assert_eq!(scene.orders(NOW, [unnamed; 3]), [Stop; 3]);
    assert!(scene.findings(FindingKind::BackupBehind)[0].contains("[backup.stores.vault]"));
    assert_eq!(scene.orders(NOW, [&recording(|_| {}), unnamed, unnamed]), [Lease, Stop, Stop]);
    assert!(scene.findings(FindingKind::BackupNodeUnfit)[0].contains("no node could take over"));
}

#[test]
fn a_recorder_whose_store_fails_keeps_its_writes_until_another_one_is_current() {
    let mut scene = backed_up();
    let failing = &BackupReport {
        access: StoreAccess::Fails("down".into()),
        ..recording(|r| r.lag = Some(20 * SECOND))
    };
    let next = &recording(|r| (r.age, r.lag) = (SECOND, None));
    assert_eq!(scene.orders(NOW, [&idle(), failing, next]), [Stop, Record, Lease]);
    assert!(scene.findings(FindingKind::BackupBehind)[0].contains(": the backup on n2 is 20s behind"));
    assert_eq!(scene.orders(NOW, [&idle(), failing, &recording(|_| {})]), [Stop, Stop, Lease]);
}

#[test]
fn a_node_whose_clock_is_far_ahead_prunes_nothing() {
    let ahead = &BackupReport { at: WALL.after(Duration::from_hours(999)), ..recording(|_| {}) };
    let unnamed = &BackupReport { access: StoreAccess::Unnamed, ..idle() };
    assert_eq!(backed_up().orders(NOW, [&idle(), ahead, &idle()]), [Stop, Record, Lease]);
    assert_eq!(backed_up().orders(NOW, [unnamed, ahead, unnamed]), [Stop, Record, Stop]);
}

#[test]
fn a_clock_that_is_a_second_off_is_a_finding_and_another_node_records() {
    let at = |at| BackupReport { at, ..recording(|_| {}) };
    let (mut scene, behind) = (backed_up(), &at(WALL.before(20 * SECOND)));
    assert_eq!(scene.orders(NOW, [&idle(), behind, &idle()]), [Stop, Record, Lease]);
    let said = "A restore to a time may miss it by 20 s: the clock of n2 is 20 s behind";
    assert!(matches!(&scene.findings(FindingKind::BackupClock)[..], [only] if only.contains(said)));
    let ahead_ms = |node| backup::clock_ahead_ms(&scene.name(), NodeId(node), &scene.view, NOW);
    assert_eq!([1, 2].map(ahead_ms), [Some(0), Some(-20_000)]);

    let mut scene = backed_up();
    assert_eq!(scene.orders(NOW, [&idle(), &at(WALL.after(SECOND * 9 / 10)), &idle()]), [Stop, Lease, Stop]);
    assert_eq!(
        scene.orders(NOW, [&idle(), behind, &idle()]),
        [Stop, Lease, Stop],
        "two reports may have come late"
    );
    assert_eq!(scene.findings(FindingKind::BackupClock), [""; 0]);
}

#[test]
fn damage_that_the_recorder_knows_is_a_finding() {
    let mut scene = backed_up();
    let damaged = recording(|r| r.troubles = [(Trouble::Damage, "the object x is missing".into())].into());
    scene.orders(NOW, [&idle(), &damaged, &idle()]);
    assert!(scene.findings(FindingKind::BackupDamaged).concat().contains("the object x is missing"));
}

#[test]
fn a_proven_backup_gives_a_tier_where_no_standby_follows() {
    use primacy_rules::report::record::{Vault, tiers};
    let of =
        |behind_ms, vault| tiers(&backed_up().group.spec, behind_ms, vault).map(|it| (it.tier, it.provided));
    let off_site = Some("the store of the backup is off site");
    assert_eq!([of(None, Vault::Unproven), of(None, Vault::Proven)], [[(0, None); 2], [(3, off_site); 2]]);
    assert_eq!(
        of(Some(0), Vault::None).map(|it| it.1),
        [None, Some("another program keeps a full backup off site")]
    );
}

#[test]
fn the_lag_of_the_standby_counts_as_lag_of_the_backup() {
    let mut scene = backed_up();
    scene.view.growth.clear();
    scene.answers("east", ago(20_000), |_| {});
    scene.answers("east", NOW, |status| status.offset_bytes = 9_000);
    scene.orders(NOW, [&idle(), &recording(|_| {}), &idle()]);
    assert!(scene.findings(FindingKind::BackupBehind)[0].contains(": the backup on n2 is 21s behind"));
}

#[test]
fn a_backup_is_behind_since_the_primary_last_had_no_more_than_is_stored() {
    let behind = |offset_bytes| {
        let mut scene = backed_up();
        scene.view.growth.clear();
        scene.answers("east", ago(20_000), |_| {});
        for name in ["east", "north"] {
            scene.answers(name, NOW, |status| status.offset_bytes = 9_000);
        }
        let stored = Some(primacy_core::Position { replid: "h1".to_owned(), offset_bytes });
        scene.orders(NOW, [&idle(), &recording(|r| r.stored = stored), &idle()]);
        scene.findings(FindingKind::BackupBehind).concat()
    };
    assert!(behind(5_000).contains("is 20s behind"), "the recorder's report has come late");
    assert_eq!(behind(9_000), "");
}

#[test]
fn each_fault_of_a_backup_gives_one_alert_whichever_node_leads() {
    let (mut scene, mut journal, hour) =
        (backed_up(), Journal::default(), |n: u64| WALL.after(Duration::from_hours(n)));
    let mut alerts = |at, report: &BackupReport| {
        let first = scene.backup_alerts(&mut journal, hour(at), report);
        assert_eq!(scene.backup_alerts(&mut journal, hour(at), report), "");
        (first, journal.progress.backups[&scene.name()].last_test.is_some())
    };
    let with = |windows: &[(u64, u64)]| {
        recording(|r| r.windows.extend(windows.iter().map(|w| hour(w.0)..hour(w.1))))
    };
    assert_eq!(alerts(1, &with(&[(1, 1)])).0, "");
    let full =
        recording(|r| (r.lag, r.troubles) = (Some(16 * SECOND), [(Trouble::Store, "full".into())].into()));
    assert_eq!(alerts(2, &full).0, "backup firing");
    assert_eq!(alerts(2, &idle()).0, "", "no report is no recovery");
    assert_eq!(alerts(3, &with(&[(1, 2), (3, 3)])).0, "backup_gap event, backup resolved");
    let test = RestoreTest { at: hour(4), node: NodeId(2), outcome: TestOutcome::Failed("damaged".into()) };
    let failed = BackupReport { test: Some(test.clone()), ..with(&[(1, 2), (3, 4)]) };
    assert_eq!(alerts(4, &failed), ("restore_test_failed event".into(), true));
    assert_eq!(alerts(200, &with(&[(30, 200)])), (String::new(), true), "it was pruned");
    assert_eq!(alerts(201, &with(&[(201, 201)])), ("backup_gap event".into(), false), "it was emptied");

    let mut state = scene.state();
    assert!(!backup::may_prune(&state, &scene.group, hour(999)));
    state.admin.journal = journal;
    assert_eq!([168, 169].map(|n| backup::may_prune(&state, &scene.group, hour(n))), [false, true]);

    let is_due = |test, loaded_at, at| backup::is_test_due(&spec(), Some(test), loaded_at, at);
    let (soon, outcome) = (hour(4).after(SECOND), TestOutcome::Passed { keys: 1, took: SECOND });
    let passed = RestoreTest { outcome, ..test.clone() };
    assert!(!is_due(&test, WALL, soon) && is_due(&test, soon, soon) && is_due(&test, WALL, hour(5)));
    assert!(!is_due(&passed, soon, hour(27)) && is_due(&passed, WALL, hour(28)));
}

#[test]
fn every_change_of_store_key_or_retention_needs_an_approval() {
    let present = backed_up().group.spec;
    let keys = |backup| {
        let mut next = present.clone();
        next.redis_mut().unwrap().backup = backup;
        [present.weakened_by(&next).concat(), next.weakened_by(&present).concat()]
    };
    assert_eq!(keys(Some(spec())), [""; 2]);
    assert_eq!(keys(None), ["backup_store"; 2]);
    assert_eq!(keys(Some(BackupSpec { store: "other".into(), ..spec() })), ["backup_store"; 2]);
    assert_eq!(keys(Some(BackupSpec { key: "other".into(), ..spec() })), ["backup_key"; 2]);
    assert_eq!(keys(Some(BackupSpec { retention_ms: 1_000, ..spec() })), ["backup_retention"; 2]);
    assert_eq!(keys(Some(BackupSpec { test_every_ms: None, ..spec() })), ["backup_test", ""]);
}

#[derive(Clone, Copy, PartialEq)]
enum Defect {
    /// A new leader does not wait for the leases of the one before.
    ForgetsEarlierLeases,
    /// A node that records never stops.
    IgnoresStop,
}

/// Each step is half a second, with a fault of one node or without. Returns the invariant that breaks.
fn simulate(faults: &[(u8, usize)], defect: Option<Defect>) -> Result<(), &'static str> {
    let (mut scene, mut now) = (backed_up(), NOW);
    let (mut reports, mut leases, mut cut_until) = ([idle(), idle(), idle()], [NOW; 3], [NOW; 3]);
    let healing = (0..40).map(|step| (0, step % 3));
    for (fault, n) in faults.iter().copied().chain(healing) {
        now = now.after(SECOND / 2);
        match fault {
            0 | 1 => reports[n].access = idle().access,
            2 => reports[n].access = StoreAccess::Fails(String::new()),
            3 => cut_until[n] = now.after(5 * SECOND),
            4 => (reports[n], leases[n]) = (idle(), now),
            5 => {
                scene.primary().member = member(["east", "north", "west"][n]);
                scene.view.primary_since.insert(scene.name(), Moment(0));
            }
            6 => {
                scene.view.backups.clear();
                scene.view.leading_since =
                    if defect == Some(Defect::ForgetsEarlierLeases) { Moment(0) } else { now };
            }
            _ => {}
        }
        for n in (0..3).filter(|n| cut_until[*n] <= now) {
            let order =
                backup::order(&scene.group, NodeId(n as u64 + 1), reports[n].clone(), &mut scene.view, now);
            if order != Stop || defect != Some(Defect::IgnoresStop) {
                reports[n].recording = recording(|_| {}).recording.filter(|_| order != Stop);
            }
            if order == Lease {
                leases[n] = now.after(scene.view.times.lease_ttl);
            }
        }
        if leases.iter().filter(|until| **until > now).count() > 1 {
            return Err("one_backup_lease");
        }
    }
    let recorders: Vec<_> = (0..3).filter(|n| reports[*n].recording.is_some()).collect();
    matches!(recorders[..], [n] if leases[n] > now).then_some(()).ok_or("one_recorder_remains")
}

#[test]
fn under_random_faults_one_node_has_the_lease_and_each_defect_is_found() {
    use proptest::strategy::{Strategy, ValueTree};
    let mut runner = TestRunner::deterministic();
    let runs: Vec<_> =
        (0..300).map(|_| vec((0..20_u8, 0..3_usize), 100).new_tree(&mut runner).unwrap().current()).collect();
    let broken = |defect| runs.iter().find_map(|faults| simulate(faults, defect).err());
    assert_eq!(broken(None), None);
    assert_eq!(broken(Some(Defect::ForgetsEarlierLeases)), Some("one_backup_lease"));
    assert_eq!(broken(Some(Defect::IgnoresStop)), Some("one_recorder_remains"));
}
