//! What counts as a difference between a standby and its primary, and what follows from it.

use crate::rules::scene::{self, NOW, Scene, WALL, ago, member, reads_to};
use primacy_core::state::findings::Rule;
use primacy_core::view::Facts;
use primacy_core::view::compare::{
    Comparison, Extent, Login, PasswordHash, Profile, Readings, Setting, User, Users, describe,
};
use primacy_core::{Cause, Moment, NodeId, RunKind, RunRequest, WriteObstacle};
use primacy_rules::decide::check::{Request, switchover};
use primacy_rules::decide::detect;
use primacy_rules::report::run;
use std::sync::Arc;
use std::time::Duration;

pub(super) type Change = fn(&mut Profile);

pub(super) const EQUAL: Change = |_| {};
pub(super) const NO_USER: Change = |p| drop(Arc::make_mut(&mut p.users).by_name.remove("app"));
pub(super) const FEW_DATABASES: Change = |p| set(p, Setting::Databases, "4");
const NO_LOG: Change = |p| set(p, Setting::AppendOnly, "no");

pub(super) fn set(profile: &mut Profile, setting: Setting, value: &str) {
    profile.settings.insert(setting, value.to_owned());
}

pub(super) fn user(profile: &mut Profile, name: &str, words: &str) {
    Arc::make_mut(&mut profile.users).by_name.insert(name.to_owned(), User::parse(words));
}

pub(super) fn profile(name: &str, change: Change) -> Profile {
    let values = ["16", "1000", "allkeys-lru", "500", "xE", "yes", "everysec", ""].map(str::to_owned);
    let mut profile = Profile {
        run_id: format!("run-{name}"),
        users: Users { extent: Extent::All, ..Users::default() }.into(),
        user_changes: None,
        names_only: [].into(),
        replicates_as: Some(Login { user: format!("primacy-repl-{name}"), hash: PasswordHash::new("aa") }),
        commands: Some(Arc::default()),
        modules: Some([("json".to_owned(), 2), ("lua".to_owned(), 1)].into()),
        libraries: None,
        settings: Setting::ALL.into_iter().zip(values).collect(),
        used_bytes: 6 << 20,
        host_bytes: 16 << 20,
        clock_us: Some(0..=1_000),
    };
    for name in ["default", "app", "primacy-repl-west"] {
        user(&mut profile, name, "on #aa ~* +@all");
    }
    user(&mut profile, &format!("retired-{name}"), "off #aa ~* +@all");
    change(&mut profile);
    profile
}

fn read(
    scene: &mut Scene,
    readings: &mut Readings,
    members: &[(&str, Change)],
    at: Moment,
) -> Arc<Comparison> {
    let fresh = members.iter().map(|(name, change)| (member(name), Arc::new(profile(name, *change))));
    let comparison = Arc::new(readings.take_in(&scene.group, fresh.collect(), Some("primacy"), at).unwrap());
    scene.view.comparisons.insert(scene.name(), comparison.clone());
    comparison
}

fn compared(north: Change, west: Change) -> (Scene, Readings) {
    let (mut scene, mut readings) = (scene::redis(), Readings::default());
    read(&mut scene, &mut readings, &[("east", EQUAL), ("north", north), ("west", west)], ago(20_000));
    (scene, readings)
}

fn best(scene: &Scene) -> String {
    detect::candidates(&scene.group, &scene.view, NOW)[0].member.name.to_string()
}

#[test]
fn only_a_difference_that_locks_a_user_out_refuses_a_switchover() {
    let refusing: &[(Change, &str)] = &[
        (NO_USER, "lacks the user app"),
        (|p| (p.users, p.names_only) = (Arc::default(), ["default".to_owned()].into()), "lacks the user app"),
        (|p| user(p, "app", "off #aa ~* +@all"), "has switched off the user app"),
        (|p| user(p, "app", "on #bb ~* +@all"), "refuses a password of the user app"),
        (|p| user(p, "default", "on nopass ~* +@all"), "refuses a password of the user default"),
        (|p| user(p, "app", "on #aa ~* db=1 +@all"), "denies keys"),
        (|p| user(p, "app", "on #aa -@all (~a(b) +@all)"), "denies keys"),
        (|p| user(p, "primacy-repl-west", "off -@all"), "refuses the user with which west replicates"),
    ];
    let warning: &[(Change, &str)] = &[
        (|p| user(p, "app", "on #aa #bb ~* +@all"), "accepts another password"),
        (|p| user(p, "other", "on nopass"), "has the user other"),
        (FEW_DATABASES, "has databases 4 instead of 16"),
        (|p| set(p, Setting::MaxMemory, "0"), "has maxmemory 0"),
        (|p| set(p, Setting::AppendFsync, "no"), "has appendfsync no"),
        (|p| set(p, Setting::KeyspaceEvents, ""), "has notify-keyspace-events \"\""),
        (|p| p.modules = Some([].into()), "lacks the module json"),
        (|p| p.modules = Some([("json".to_owned(), 1)].into()), "has an earlier version of the module json"),
        (|p| p.host_bytes = 8 << 20, "has a host with 8 MiB"),
        (|p| p.clock_us = Some(5_000_000..=5_001_000), "has a clock that is 5 s ahead"),
        (|p| p.clock_us = Some(-3_000_000..=-2_999_000), "has a clock that is 3 s behind"),
    ];
    for (cases, rule) in [(refusing, Rule::Differences), (warning, Rule::Warning)] {
        for (change, words) in cases {
            let checked = compared(*change, EQUAL).0.switchover("north");
            let last = checked.checks.last().unwrap();
            assert!(last.name == rule && last.detail.contains(words), "{words}: {last:?}");
            assert_eq!(checked.start.is_ok(), rule == Rule::Warning, "{words}");
        }
    }
}

#[test]
fn what_is_unknown_or_better_is_no_difference() {
    let changes: &[Change] = &[
        |p| *p = Profile { run_id: p.run_id.clone(), ..Profile::default() },
        |p| {
            NO_USER(p);
            Arc::make_mut(&mut p.users).extent = Extent::Known;
        },
        |p| user(p, "primacy", "on #cc"),
        |p| user(p, "primacy-repl-west", "off #aa +psync +replconf"),
        |p| set(p, Setting::MaxMemory, "2000"),
        |p| set(p, Setting::KeyspaceEvents, "AKE"),
        |p| p.modules = Some([("json".to_owned(), 3)].into()),
        |p| p.host_bytes = 13 << 20,
        |p| p.clock_us = Some(500_000..=4_000_000),
    ];
    for change in changes {
        let (scene, _) = compared(*change, EQUAL);
        assert_eq!(scene.view.comparisons[&scene.name()].standbys[&member("north")].differences, []);
    }
    let (mut scene, _) = compared(NO_USER, EQUAL);
    let detail = |scene: &Scene, to| scene.switchover(to).checks.pop().unwrap().detail;
    assert_eq!(detail(&scene, "west"), "unknown: west was last compared with east 20 s ago");
    scene.answers("north", NOW, |status| status.run_id = "next".to_owned());
    assert_eq!(detail(&scene, "north"), "unknown: north was not compared with east yet");
}

#[test]
fn differences_order_candidates_and_never_cost_data() {
    let rising = [EQUAL, NO_LOG, FEW_DATABASES, NO_USER];
    for (n, w) in (0..4).flat_map(|n| (0..4).map(move |w| (n, w))) {
        let (mut scene, _) = compared(rising[n], rising[w]);
        scene.dead("east", ago(100));
        let expected = if w < n { "west" } else { "north" };
        assert_eq!(best(&scene), expected);
        scene.answers("west", NOW, reads_to(4_000));
        assert_eq!(best(&scene), expected, "the witness has the rest");
        let witness = scene.view.witnesses.get_mut(&(scene.group.spec.name.clone(), NodeId(1))).unwrap();
        (witness.attached, witness.end_bytes) = (false, 4_500);
        assert_eq!(best(&scene), "north", "the witness has less than north");
        scene.view.witnesses.clear();
        assert_eq!(best(&scene), "north");
    }
}

#[test]
fn a_restarted_primary_does_not_hide_a_difference() {
    let (mut scene, mut readings) = compared(NO_USER, EQUAL);
    let restarted: Change = |p| {
        NO_USER(p);
        p.run_id = "next".to_owned();
    };
    read(&mut scene, &mut readings, &[("east", restarted)], NOW);
    assert_eq!(best(&scene), "west");
}

#[test]
fn a_move_that_cannot_wait_goes_on_despite_differences() {
    let (mut scene, _) = compared(NO_USER, NO_USER);
    scene.group.spec.members[1].priority = 200;
    let state = scene.state();
    let facts = Facts { state: &state, view: &scene.view, now: NOW, wall: WALL };
    let plan =
        |kind, subject| run::plan(&facts, RunRequest::new(kind, subject, "ann"), Duration::ZERO).unwrap();
    let evacuation = plan(RunKind::Evacuation, "east");
    assert!(
        evacuation.may_start() && evacuation.checks.last().unwrap().detail.contains("lacks the user app")
    );
    assert!(!plan(RunKind::Drill, "features").may_start());
    let fails_back = |allow_differences| {
        let request = Request { cause: Cause::Failback, allow_differences, ..scene.request(None, false) };
        switchover(&state, &scene.view, &request, NOW, WALL).unwrap().start.is_ok()
    };
    assert_eq!([false, true].map(fails_back), [false, true]);
    scene.answers("east", NOW, |status| status.condition.obstacle = Some(WriteObstacle::SnapshotFailed));
    assert_eq!(scene.steps(), ["start east -> north (refusal)"]);
}

#[test]
fn a_difference_that_a_follower_reads_only_after_the_switchover_is_a_lockout_too() {
    let (mut scene, mut readings) = (scene::redis(), Readings::default());
    read(&mut scene, &mut readings, &[("east", NO_USER), ("north", NO_USER)], ago(1_000));
    let primary = scene.primary();
    (primary.member, primary.lineage.run_id) = (member("north"), "run-north".to_owned());
    let after = read(&mut scene, &mut readings, &[("east", EQUAL)], NOW);
    assert_eq!(after.locked_out[0].admitted_by, [member("east")]);
}

#[test]
fn a_difference_from_the_lost_primary_is_named_until_it_ends_or_an_hour_is_over() {
    for (name, change, at) in [
        ("north", EQUAL, NOW),
        ("east", NO_USER, NOW),
        ("north", NO_USER, NOW.after(Duration::from_hours(1))),
    ] {
        let (mut scene, mut readings) = compared(NO_USER, NO_USER);
        let primary = scene.primary();
        (primary.member, primary.lineage.run_id) = (member("north"), "run-north".to_owned());
        let users = read(&mut scene, &mut readings, &[], NOW).locked_out[0].clone();
        assert_eq!(
            describe(&users.differences, &member("north"), &users.former),
            "unlike east, north lacks the user app"
        );
        assert_eq!(read(&mut scene, &mut readings, &[(name, change)], at).locked_out, []);
    }
}
