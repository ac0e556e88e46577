//! Three nodes get new files in any order, while servers restart and the leader moves.
#![allow(clippy::unwrap_used)]

use super::*;
use crate::REPLICATION_USER_PREFIX;
use crate::view::compare::{Extent, Login, User, Users};
use std::sync::Arc;

const CONTROL: &str = "primacy";
const APP: &str = "a;p,p%3b";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Defect {
    ForgetsFormerPasswords,
    IgnoresOtherNodes,
}

#[derive(Default)]
struct Sites {
    files: [Declaration; 3],
    servers: [BTreeMap<String, User>; 3],
    leader: usize,
    silent: BTreeSet<NodeId>,
    defect: Option<Defect>,
}

fn hashes(passwords: &[&str]) -> BTreeSet<PasswordHash> {
    passwords.iter().copied().map(PasswordHash::new).collect()
}

impl Sites {
    fn new(defect: Option<Defect>) -> Sites {
        let mut sites = Sites { defect, ..Sites::default() };
        for at in 0..3 {
            sites.edit(at, &["0"]);
            sites.restart(at);
        }
        sites.settle().unwrap();
        sites
    }

    fn edit(&mut self, at: usize, passwords: &[&str]) {
        for name in [CONTROL, APP] {
            let (user, valid) = (self.files[at].users.entry(name.to_owned()).or_default(), hashes(passwords));
            if self.defect != Some(Defect::ForgetsFormerPasswords) {
                user.former = &(&user.former | &user.valid) - &valid;
            }
            user.valid = valid;
        }
    }

    fn restart(&mut self, at: usize) {
        let user = |named: &DeclaredUser| User { on: true, hashes: named.valid.clone(), ..User::default() };
        self.servers[at] =
            self.files[at].users.iter().map(|(name, named)| (name.clone(), user(named))).collect();
    }

    fn admits(&self, server: usize, node: usize) -> bool {
        self.servers[server][CONTROL].hashes.iter().any(|hash| self.files[node].users[CONTROL].knows(hash))
    }

    /// The invariant: no round locks a node out of a server.
    fn round(&mut self, node: usize) -> Result<(), String> {
        let names = ["a", "b", "c"].map(|name| name.parse::<MemberName>().unwrap());
        let profile = |at: usize| Profile {
            users: Users { by_name: self.servers[at].clone(), extent: Extent::All }.into(),
            replicates_as: Some(Login {
                user: format!("{REPLICATION_USER_PREFIX}{}", names[at]),
                hash: PasswordHash::new(""),
            }),
            ..Profile::default()
        };
        let read = (0..3).filter(|at| self.admits(*at, node));
        let me = NodeId(node as u64);
        let nodes =
            (0..3).map(NodeId).filter(|other| *other == me || self.defect != Some(Defect::IgnoresOtherNodes));
        let round = PasswordRound {
            me,
            own: &self.files[node],
            leader: Some(NodeId(self.leader as u64)),
            nodes: &nodes.collect(),
            silent: &self.silent,
            control_user: CONTROL,
            primary: Some(&names[0]),
            profiles: &read.map(|at| (names[at].clone(), Arc::new(profile(at)))).collect(),
        };
        for (member, repairs) in round.repairs() {
            let at = names.iter().position(|name| *name == member).unwrap();
            let admitted: Vec<usize> = (0..3).filter(|node| self.admits(at, *node)).collect();
            for repair in repairs {
                perform(&mut self.servers[at], repair);
            }
            if let Some(node) = admitted.into_iter().find(|node| !self.admits(at, *node)) {
                return Err(format!("node {node} is locked out of {member}"));
            }
        }
        Ok(())
    }

    fn settle(&mut self) -> Result<(), String> {
        for node in (0..3).cycle().take(12) {
            if !self.silent.contains(&NodeId(node as u64)) {
                self.round(node)?;
            }
        }
        Ok(())
    }

    fn have(&self, name: &str, passwords: &[&str]) -> bool {
        self.servers.iter().all(|users| users[name].hashes == hashes(passwords))
    }
}

fn perform(users: &mut BTreeMap<String, User>, repair: Repair) {
    match repair {
        Repair::AddPassword(name, hash) => assert!(users.get_mut(&name).unwrap().hashes.insert(hash)),
        Repair::WithdrawPassword(name, hash) => assert!(users.get_mut(&name).unwrap().hashes.remove(&hash)),
        Repair::Declare(node, own) => drop(users.insert(Declaration::user(node), User::parse(&own.rule()))),
        Repair::DeleteUser(name) => drop(users.remove(&name)),
        Repair::DefineUser { .. }
        | Repair::GrantRights
        | Repair::SetUpReplicationUser(..)
        | Repair::SetLogin(_)
        | Repair::SwitchOff(_) => unreachable!("{repair:?}"),
    }
}

/// With the old file, its removal, without it, and back.
fn run(mut seed: u64, defect: Option<Defect>) -> Result<(), String> {
    let mut below = |bound: usize| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (seed >> 33) as usize % bound
    };
    let mut sites = Sites::new(defect);
    for passwords in [&["1", "0"][..], &["1"], &["2"], &["1"]] {
        for _ in 0..20 {
            match (below(6), below(3)) {
                (0, at) => sites.edit(at, passwords),
                (1, at) => sites.restart(at),
                (2, at) => sites.leader = at,
                (_, at) => sites.round(at)?,
            }
        }
        (0..3).for_each(|at| sites.edit(at, passwords));
        sites.settle()?;
        if !(sites.have(CONTROL, passwords) && sites.have(APP, passwords)) {
            return Err(format!("the servers do not have just {passwords:?}"));
        }
    }
    Ok(())
}

#[test]
fn long_passwords_change_in_any_order_and_each_defect_is_found() {
    for seed in 0..200 {
        assert_eq!(run(seed, None), Ok(()), "seed {seed}");
    }
    for (defect, says) in
        [(Defect::ForgetsFormerPasswords, "do not have"), (Defect::IgnoresOtherNodes, "locked out")]
    {
        assert!(
            (0..200).any(|seed| run(seed, Some(defect)).is_err_and(|why| why.contains(says))),
            "{defect:?}"
        );
    }
}

#[test]
fn a_node_that_is_down_keeps_only_the_password_of_the_nodes_valid() {
    let mut sites = Sites::new(None);
    sites.silent.insert(NodeId(2));
    (0..2).for_each(|at| sites.edit(at, &["1"]));
    sites.settle().unwrap();
    assert!(sites.have(CONTROL, &["0", "1"]) && sites.have(APP, &["1"]));
}

#[test]
fn a_host_that_is_built_from_older_files_makes_no_withdrawn_password_valid() {
    for older in [&["0"][..], &["1", "0"]] {
        let mut sites = Sites::new(None);
        (0..3).for_each(|at| sites.edit(at, &["1"]));
        sites.settle().unwrap();
        sites.files[2] = Declaration::default();
        sites.edit(2, older);
        sites.restart(2);
        for node in [2, 1, 0, 2, 1, 0] {
            // Only the node with the withdrawn password is locked out.
            assert!(sites.round(node).err().is_none_or(|why| why == "node 2 is locked out of c"));
        }
        assert!(sites.have(CONTROL, &["1"]) && sites.have(APP, &["1"]), "{older:?}");
    }
}

#[test]
fn applications_go_back_to_a_withdrawn_password_while_a_node_is_down() {
    let mut sites = Sites::new(None);
    (0..3).for_each(|at| sites.edit(at, &["1"]));
    sites.settle().unwrap();
    sites.silent.insert(NodeId(2));
    (0..2).for_each(|at| sites.edit(at, &["0"]));
    sites.settle().unwrap();
    assert!(sites.have(APP, &["0"]) && sites.have(CONTROL, &["1"]));
}

#[test]
fn a_user_that_all_nodes_drop_at_the_same_time_is_deleted() {
    let mut sites = Sites::new(None);
    for at in 0..3 {
        sites.files[at].users.get_mut(APP).unwrap().rules = vec!["+get".to_owned()];
        sites.restart(at);
    }
    sites.settle().unwrap();
    let (read, mut written) = (sites.servers.clone(), sites.servers.clone());
    for node in 0..3 {
        sites.files[node].users.remove(APP);
        sites.servers.clone_from(&read);
        sites.round(node).unwrap();
        let name = Declaration::user(NodeId(node as u64));
        for (all, own) in written.iter_mut().zip(&sites.servers) {
            assert!(own.contains_key(APP));
            all.insert(name.clone(), own[&name].clone());
        }
    }
    sites.servers = written;
    sites.settle().unwrap();
    assert!(sites.servers.iter().all(|users| !users.contains_key(APP)));

    // `perform` fails if the older files of one host define the user again.
    sites.edit(2, &["0"]);
    sites.files[2].users.get_mut(APP).unwrap().rules = vec!["+get".to_owned()];
    sites.settle().unwrap();
}
