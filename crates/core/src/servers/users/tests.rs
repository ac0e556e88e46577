//! The copies against a model of three servers: single incidents, then random ones with deliberate defects.
#![allow(clippy::unwrap_used)]

use super::*;
use crate::view::compare::{CommandTable, Login, PasswordHash, Users};
use crate::{LEDGER_USER, REPLICATION_USER_PREFIX};
use std::collections::BTreeSet;
use std::sync::Arc;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Defect {
    TrustsEveryPrimary,
    ForgetsWithdrawnPasswords,
    ForgetsTheFormerPrimary,
}

#[derive(Clone, Default)]
struct ModelServer {
    starts: u32,
    node: &'static str,
    files: BTreeMap<String, User>,
    users: BTreeMap<String, User>,
    is_away: bool,
}

struct Model {
    names: [MemberName; 3],
    servers: [ModelServer; 3],
    primary: usize,
    epoch: u64,
    takeover: Takeover,
    origin: Origin,
    defect: Option<Defect>,
}

fn user(password: &str) -> User {
    User::parse(&format!("on #{password} ~* +@all"))
}

impl Model {
    /// The files give `app` the password `old`.
    fn new(origin: Origin) -> Model {
        let files = BTreeMap::from([("app".to_owned(), user("old"))]);
        let server = ModelServer { users: files.clone(), files, ..ModelServer::default() };
        let names = ["a", "b", "c"].map(|name| name.parse().unwrap());
        Model {
            names,
            servers: [server.clone(), server.clone(), server],
            primary: 0,
            epoch: 1,
            takeover: Takeover::Sudden,
            origin,
            defect: None,
        }
    }

    /// At run time `app` has got the password `new`, and `job` was created.
    fn in_use() -> Model {
        let mut model = Model::new(Origin::NewServers);
        model.settle().set(0, "app", "new").set(0, "job", "x").settle();
        model
    }

    /// An empty password deletes the user.
    fn set(&mut self, at: usize, name: &str, password: &str) -> &mut Model {
        self.servers[at].users.remove(name);
        self.servers[at].users.extend((!password.is_empty()).then(|| (name.to_owned(), user(password))));
        self
    }

    fn restart(&mut self, at: usize) -> &mut Model {
        let server = &mut self.servers[at];
        (server.starts, server.users) = (server.starts + 1, server.files.clone());
        self
    }

    fn restart_with(&mut self, at: usize, name: &str, user: User) -> &mut Model {
        self.servers[at].files.insert(name.to_owned(), user);
        self.restart(at)
    }

    fn promote(&mut self, at: usize, takeover: Takeover) -> &mut Model {
        (self.primary, self.epoch, self.takeover, self.origin) =
            (at, self.epoch + 1, takeover, Origin::Restart);
        self
    }

    fn plan(&self) -> Vec<MemberChanges> {
        let mut profiles = Profiles::new();
        for (name, server) in self.names.iter().zip(&self.servers).filter(|(_, server)| !server.is_away) {
            let profile = Profile {
                run_id: format!("{name}{}", server.starts),
                users: Users { by_name: server.users.clone(), extent: Extent::All }.into(),
                replicates_as: Some(Login {
                    user: format!("{REPLICATION_USER_PREFIX}{name}"),
                    hash: PasswordHash::new(""),
                }),
                ..Profile::default()
            };
            profiles.insert(name.clone(), Arc::new(profile));
        }
        let primary = &self.names[self.primary];
        let of = Circumstances {
            primary,
            run_id: &profiles[primary].run_id,
            epoch: Epoch(if self.defect == Some(Defect::TrustsEveryPrimary) { 1 } else { self.epoch }),
            members: self
                .names
                .iter()
                .zip(&self.servers)
                .map(|(name, server)| (name, Digest::of(&[server.node])))
                .collect(),
            control_user: "primacy",
            takeover: self.takeover,
            origin: self.origin,
        };
        copy(&of, &profiles)
    }

    /// The leader is lost after it has written to so many members.
    fn round(&mut self, members: usize) {
        for MemberChanges { member, changes, ledger } in self.plan().into_iter().take(members) {
            let users = &mut self.servers[self.names.iter().position(|name| *name == member).unwrap()].users;
            let mut ledger = ledger.unwrap();
            for change in changes {
                ledger.record(&change, change.user.as_ref());
                users.remove(&change.name);
                users.extend(change.user.map(|user| (change.name, user)));
            }
            match self.defect {
                Some(Defect::ForgetsWithdrawnPasswords) => ledger.history.known.clear(),
                Some(Defect::ForgetsTheFormerPrimary) => ledger.history.primary = Digest::default(),
                Some(Defect::TrustsEveryPrimary) | None => {}
            }
            users.insert(
                LEDGER_USER.to_owned(),
                User::parse(&format!("off {} resetchannels -@all", ledger.rule())),
            );
        }
    }

    fn settle(&mut self) -> &mut Model {
        self.round(3);
        self.round(3);
        assert!(self.defect.is_some() || self.plan().is_empty(), "the writes do not end");
        self
    }

    fn passwords(&self, name: &str) -> [String; 3] {
        self.servers.each_ref().map(|server| {
            let hashes = server.users.get(name).into_iter().flat_map(|user| &user.hashes);
            hashes.map(PasswordHash::expose).collect::<Vec<_>>().join(" ")
        })
    }

    #[track_caller]
    fn has(&mut self, name: &str, passwords: [&str; 3]) -> &mut Model {
        assert_eq!(self.settle().passwords(name), passwords, "{name}");
        self
    }
}

#[test]
fn standbys_follow_the_primary_also_after_acl_load() {
    let mut model = Model::in_use();
    model.set(1, "app", "mine").set(2, "job", "").set(2, "stray", "s");
    model.has("app", ["new"; 3]).has("job", ["x"; 3]).has("stray", [""; 3]);
    model.servers[1].users = model.servers[1].files.clone();
    model.has("app", ["new"; 3]);
    model.servers[0].users = BTreeMap::from([("app".to_owned(), user("loaded"))]);
    model.has("app", ["loaded"; 3]).has("job", [""; 3]);
}

#[test]
fn a_restarted_primary_gets_its_users_back_unless_it_may_have_been_changed() {
    Model::in_use().restart(0).promote(0, Takeover::Sudden).has("app", ["new"; 3]).has("job", ["x"; 3]);
    Model::in_use()
        .restart(0)
        .promote(0, Takeover::Unwatched)
        .has("app", ["old", "new", "new"])
        .has("job", ["", "x", "x"]);
}

#[test]
fn a_change_around_a_promotion_counts_only_where_it_cannot_be_that_of_a_standby() {
    let mut model = Model::in_use();
    model.set(1, "job", "").set(1, "app", "old").promote(1, Takeover::Sudden).set(1, "late", "l");
    model.has("job", ["x", "", "x"]).has("app", ["new", "old", "new"]).has("late", ["l"; 3]);
    Model::in_use().promote(1, Takeover::Planned).set(1, "job", "").has("job", [""; 3]);
    Model::in_use().promote(1, Takeover::Unwatched).set(0, "job", "").has("job", ["", "x", "x"]);
}

#[test]
fn after_a_restart_of_all_only_later_changes_are_copied() {
    let mut model = Model::in_use();
    model.servers[1].files = model.servers[1].users.clone();
    model.restart(0).restart(1).restart(2).promote(0, Takeover::Sudden);
    model.has("app", ["old", "new", "old"]).has("job", ["", "x", ""]);
    model.set(0, "app", "next").has("app", ["next"; 3]).has("job", ["", "x", ""]);
}

#[test]
fn a_password_in_new_files_is_added_and_the_old_one_goes_with_the_last_restart() {
    let mut model = Model::new(Origin::NewServers);
    model.settle().restart_with(2, "app", user("new")).round(1);
    assert_eq!(model.passwords("app"), ["new old", "old", "new"], "the primary is first");
    model.settle().restart_with(1, "app", user("new")).has("app", ["new old"; 3]);
    model.promote(1, Takeover::Planned).restart_with(0, "app", user("new")).has("app", ["new"; 3]);
    model.restart_with(2, "job", user("x")).has("job", ["x"; 3]);
    let narrow = User::parse("on #x ~job:* +@all");
    model.restart_with(2, "job", narrow.clone()).settle();
    assert_eq!([1, 2].map(|at| model.servers[at].users["job"] == narrow), [false, true]);
}

#[test]
fn the_beginning_deletes_no_user_and_trusts_no_file() {
    let mut model = Model::new(Origin::ServersInUse);
    model
        .set(0, "app", "new")
        .set(1, "app", "new")
        .set(2, "app", "new")
        .set(0, "job", "x")
        .set(2, "reader", "r");
    model.has("job", ["x"; 3]).has("reader", ["", "", "r"]);
    model.restart(1).has("app", ["new", "old", "new"]).has("job", ["x"; 3]);
}

#[test]
fn the_files_of_a_replaced_host_configure_no_password() {
    let mut model = Model::in_use();
    model.servers[2].node = "next";
    model.restart_with(2, "app", user("forgotten")).has("app", ["new"; 3]);
}

#[test]
fn another_version_keeps_its_own_rules_for_the_same_rights() {
    let server = |rules: &str, writes: &[&str]| {
        let mut commands = CommandTable::default();
        commands.add("hget", ["@hash", "@read"]);
        for command in writes {
            commands.add(command, ["@hash", "@write"]);
        }
        let users = Users { by_name: [("app".to_owned(), User::parse(rules))].into(), extent: Extent::All };
        Profile { users: users.into(), commands: Some(Arc::new(commands)), ..Profile::default() }
    };
    let newer = server("on #old ~* +@read", &["hset", "hsetex"]);
    let copied = |rules| copy_from(&server(rules, &["hset"]), &newer, "primacy").remove(0).user;
    assert_eq!(copied("on #new ~* +@hash -hset"), Some(User::parse("on #new ~* +@read")));
    assert_eq!(copied("on #new ~* +@hash"), Some(User::parse("on #new ~* +@hash")));
}

#[test]
fn the_ledger_stays_small_while_users_come_and_go() {
    let mut model = Model::in_use();
    let passwords = (0..20).map(|number| number.to_string()).collect::<Vec<_>>().join(" #");
    for batch in 0..5 {
        for password in [passwords.as_str(), ""] {
            for number in 0..60 {
                model.set(0, &format!("lease-{batch}-{number}"), password);
            }
            model.settle();
        }
        assert!(model.servers[0].users[LEDGER_USER].rules[0].len() < 50_000);
    }
    model.restart(1).has("app", ["new"; 3]);
    model.restart_with(2, "lease-0-0", user("0")).has("lease-0-0", ["", "", "0"]);
}

/// The invariant `users_survive`: while some server keeps each change, all members end with the last change that a
/// primary took. So no user is deleted, and no withdrawn password is back.
fn users_survive(seed: u64, defect: Option<Defect>) -> bool {
    let mut state = seed;
    let mut below = |bound: usize| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 33) as usize % bound
    };
    let mut model = Model { defect, ..Model::new(Origin::NewServers) };
    let mut last = BTreeMap::from([("app", "old".to_owned()), ("job", String::new())]);
    model.settle();
    for incident in 0..12 {
        let (first, saving) = (model.primary, below(3));
        model.servers[saving].files = model.servers[saving].users.clone();
        model.servers[(first + 1) % 3].is_away = below(2) == 0;
        for (name, password) in &mut last {
            if below(2) == 0 {
                *password = if below(3) == 0 { String::new() } else { format!("p{incident}") };
                model.set(first, name, password);
            }
        }
        model.round(below(4));
        let mut keepers = BTreeSet::from([first]);
        keepers.extend(model.plan().is_empty().then_some((first + 2) % 3));
        let restarting = below(3);
        if keepers != BTreeSet::from([restarting]) {
            model.restart(restarting);
        }
        if restarting == first || below(2) == 0 {
            let next = below(3);
            model.servers[first].is_away = restarting != first && below(2) == 0;
            for at in [next, (first + 1) % 3] {
                model.servers[at].is_away = false;
            }
            model.promote(next, Takeover::Sudden);
        }
        model.round(below(4));
        for server in &mut model.servers {
            server.is_away = false;
        }
        model.settle();
        if last.iter().any(|(name, password)| model.passwords(name) != [password.as_str(); 3]) {
            return false;
        }
    }
    true
}

#[test]
fn users_survive_random_incidents_and_each_defect_is_found() {
    assert_eq!((0..100).find(|seed| !users_survive(*seed, None)), None);
    for defect in
        [Defect::TrustsEveryPrimary, Defect::ForgetsWithdrawnPasswords, Defect::ForgetsTheFormerPrimary]
    {
        assert!((0..100).any(|seed| !users_survive(seed, Some(defect))), "{defect:?}");
    }
}
