//! The plan that prepares running servers for their group.
//!
//! The order keeps replication going: all servers get the users, then the replicas log in as those, and only
//! then `default` loses the rights of a replica. On a server that the nodes control already, only the users
//! and the login change. That is how a password is changed.

use super::lines::{MASTER_AUTH, MASTER_USER, MIN_REPLICAS, SHARD_DEFAULTS, major};
use super::server::{ADMIN, LOG_IN, Survey, config_set};
use super::{Plan, Record, Servers, Step, Work, edits, problem, set_commands, shard, words};
use crate::link::logins::replication_user;
use crate::link::users::{User, hash};
use crate::setup::inspect::inspect_beside_sentinel;
use crate::setup::sentinels::{self, ROLE_COMMANDS};
use crate::{InspectError, TailAccess};
use futures::future::BoxFuture;
use primacy_core::view::{BootFence, MemberRole};
use primacy_core::{Address, CollectOrdered, DEFAULT_USER, FencePolicy, GroupSpec};
use std::collections::BTreeSet;

/// The leader sets these when it is safe: the first stops writes, the second could end an idle link.
const LEFT_TO_THE_LEADER: [&str; 2] = [MIN_REPLICAS, "repl-timeout"];

/// The circumstances of an adoption. It holds a password, so it has no `Debug`.
pub struct Adoption<'a> {
    /// The group as the cluster has it, if it does.
    pub known: Option<&'a GroupSpec>,
    /// The password of the user `admin`, if that is to be created.
    pub admin_password: Option<&'a str>,
    /// The options with which `primacy redis-conf` finds groups.toml and node.toml.
    pub file_options: &'a str,
}

impl Adoption<'_> {
    fn controls(&self, server: &Survey) -> bool {
        self.known.is_some_and(|known| known.member(&server.member.name).is_some())
    }

    /// The user gets no command that would let the server restart without its fence, or take a role by itself.
    fn admin_rules(&self, server: &Survey) -> Option<Vec<String>> {
        let limit = shard::has_unsafe_migration(server).then_some(shard::NO_MIGRATION);
        // Before Redis 7.0 no rule can deny a subcommand.
        let denied = (major(&server.server) >= 7).then_some("-config|rewrite");
        let of_shard = ["-cluster|failover", "-acl|save"].into_iter().filter(|_| server.node.is_some());
        let rights = ["~*", "&*", "+@all"].into_iter().chain(denied).chain(of_shard).chain(limit);
        Some([words(["on", &format!("#{}", hash(self.admin_password?))]), words(rights)].concat())
    }
}

impl Servers {
    /// Plans the adoption and changes no server. Adds to `record` what the steps will replace.
    pub fn plan_adoption<'a>(
        &'a self,
        adoption: &'a Adoption<'_>,
        record: &'a mut Record,
    ) -> BoxFuture<'a, Plan> {
        Box::pin(async move {
            let servers = match self.survey().await {
                Ok(servers) => servers,
                Err(problems) => return Plan { problems, ..Plan::default() },
            };
            let mut plan = Plan::default();
            for server in &servers {
                let admin_line =
                    adoption.admin_rules(server).map(|rules| format!("user {ADMIN} {}", rules.join(" ")));
                if !adoption.controls(server) {
                    plan.problems.extend(self.check_server(server, adoption).await.err());
                }
                plan.files.extend(edits::to_adopt(
                    &self.spec,
                    server,
                    adoption.file_options,
                    admin_line.as_deref(),
                ));
                if !server.is_adopted() {
                    record.begin(&server.member.address, &server.settings);
                }
            }
            if adoption.known.is_none() {
                let (mut problems, primary) = (shard::check_layout(&servers), shard::first_primary(&servers));
                if problems.is_empty() {
                    problems.extend(check_roles(&servers).into_iter().chain(strangers(&servers)));
                    problems.extend(primary.iter().flat_map(|_| shard::check_data(&servers)));
                }
                plan.problems.extend(problems);
                plan.primary = primary.map(|server| server.member.name.clone());
            }
            if let Err(problem) = self.add_steps(&mut plan, &servers, adoption, record).await {
                plan.problems.push(problem);
            }
            plan
        })
    }

    async fn check_server(&self, server: &Survey, adoption: &Adoption<'_>) -> Result<(), InspectError> {
        let member = &server.member;
        let named = |error: InspectError| {
            let remedy = if error.reason.contains("NOPERM") { LOG_IN } else { &error.remedy };
            problem(member, &error.reason, remedy)
        };
        let group: Vec<Address> = self.spec.members.iter().map(|member| member.address.clone()).collect();
        let tails = TailAccess::any_client();
        let (inspection, _) =
            inspect_beside_sentinel(&member.address, &server.access, &group, &tails, self.within)
                .await
                .map_err(named)?;
        inspection.fits(&self.spec).map_err(|(reason, remedy)| problem(member, reason, remedy))?;
        if let Some(node) =
            server.clients.lines().find_map(crate::Controller::read).filter(|_| adoption.known.is_none())
        {
            let reason =
                format!("a node of Primacy at {} controls it for another group or cluster", node.address);
            return Err(problem(member, reason, "run `primacy release GROUP` for that group first"));
        }
        match &server.files {
            Err(BootFence::Open { why }) if self.spec.fence() == FencePolicy::Witness => {
                Err(problem(member, why, "restart it with a configuration file, or set fence = \"none\""))
            }
            _ => Ok(()),
        }
    }

    async fn add_steps(
        &self,
        plan: &mut Plan,
        servers: &[Survey],
        adoption: &Adoption<'_>,
        record: &mut Record,
    ) -> Result<(), InspectError> {
        let source = plan.primary.clone();
        let login = |server: &Survey| shard::user_of_link(server, source.as_ref());
        for server in servers {
            plan.steps.push(self.users(server, adoption).await?);
        }
        plan.steps.extend(shard::admit_replicas(servers, source.as_ref()));
        plan.steps
            .extend(servers.iter().filter_map(|server| settings(server, adoption, login(server).as_deref())));
        let lacks_its_user = |server: &Survey| {
            adoption.known.is_none() && server.is_adopted() && follows_the_primary(server, servers)
        };
        for server in servers.iter().filter(|server| server.is_linked() || lacks_its_user(server)) {
            let Some(user) = login(server) else { continue };
            let field = format!("user={user}");
            if !servers.iter().any(|source| source.replicas.split_whitespace().any(|found| found == field)) {
                let what = format!("connect to the primary anew, as {user}");
                plan.steps.push(Step::new(server, Some(what), Work::Reconnect, Work::NOTHING));
            }
        }
        let watchers = servers.iter().flat_map(|server| sentinels::watchers(&server.clients));
        let watching: BTreeSet<&str> = watchers.map(|watcher| watcher.user).collect_ordered();
        for server in servers {
            for user in watching.iter().copied().filter(|user| *user != DEFAULT_USER).chain([DEFAULT_USER]) {
                plan.steps.extend(limit(server, user, record).await?);
            }
            shard::deny_migration(server, self.control_user(), record, plan).await?;
        }
        if adoption.known.is_none() {
            plan.steps.extend(servers.iter().rev().flat_map(undo_the_nodes));
        }
        if !watching.is_empty() {
            plan.notes.push(
                "after the adoption a Sentinel still answers clients; it can change no server and will not learn of a new \
                 primary, so stop it as soon as nodes answer on its port, and before the first switchover"
                    .to_owned(),
            );
        }
        let oldest = servers.iter().find(|server| adoption.controls(server)).or(servers.first());
        if let Some(server) = oldest.filter(|_| self.operator.own_user().is_none())
            && adoption.admin_password.is_none()
            && server.user(ADMIN).await?.is_none()
        {
            plan.notes.push(format!(
                "under Primacy the user default may not run commands such as CONFIG SET; for a user {ADMIN} with all \
                 rights, add --admin-password-file, now or later"
            ));
        }
        Ok(())
    }

    /// Sends all users, so that their rights are the present ones too.
    async fn users(&self, server: &Survey, adoption: &Adoption<'_>) -> Result<Step, InspectError> {
        let (mut work, mut undo, mut changed) = (Vec::new(), Vec::new(), Vec::new());
        let admin = adoption.admin_rules(server);
        for (name, rules) in server.printed.users().chain(admin.as_deref().map(|rules| (ADMIN, rules))) {
            let (present, wanted) = (server.user(name).await?, User::from_rules(rules));
            let is_foreign = present.as_ref().is_some_and(|user| user.hashes.is_disjoint(&wanted.hashes));
            if is_foreign && name == ADMIN {
                let reason = format!("it has a user {ADMIN} with another password");
                return Err(problem(&server.member, reason, "leave out --admin-password-file"));
            }
            if is_foreign && name == self.control_user() && adoption.controls(server) {
                let reason = format!(
                    "its user {name} has another password than node.toml, and nodes may still use that"
                );
                return Err(problem(
                    &server.member,
                    reason,
                    "name both files in password_file, the new one first",
                ));
            }
            // The leader switches off the user of a member that must not count for the fence.
            let is_member =
                |known: &GroupSpec| known.members.iter().any(|m| replication_user(&m.name) == name);
            let stays =
                adoption.controls(server) && (present.is_some() || adoption.known.is_some_and(is_member));
            let rules = rules
                .iter()
                .map(String::as_str)
                .filter(|rule| !(stays && *rule == "on" || present.is_some() && *rule == "off"));
            work.push(words(["ACL", "SETUSER", name, "resetpass"].into_iter().chain(rules)));
            if present.as_ref().is_none_or(|user| user.hashes != wanted.hashes) {
                changed.push(name);
            }
            undo.push(match present {
                Some(user) => {
                    let mut restore = set_commands(name, &user.commands);
                    restore.push(if user.nopass { "nopass" } else { "resetpass" }.to_owned());
                    restore.extend(user.hashes.iter().map(|hash| format!("#{hash}")));
                    restore
                }
                // A control user with the lines of version 0.4.0 may not delete a user.
                None if server.access.username == self.control.username => {
                    words(["ACL", "SETUSER", name, "reset"])
                }
                None => words(["ACL", "DELUSER", name]),
            });
        }
        let what = (!changed.is_empty()).then(|| format!("set up the users {}", changed.join(", ")));
        Ok(Step::new(server, what, Work::Send(work), Work::Send(undo)))
    }
}

fn settings(server: &Survey, adoption: &Adoption<'_>, user: Option<&str>) -> Option<Step> {
    let is_ours = |name: &str| {
        if adoption.controls(server) {
            name == MASTER_AUTH
                || name == MASTER_USER && user.is_some()
                || SHARD_DEFAULTS.iter().any(|(of, _)| *of == name)
        } else {
            !LEFT_TO_THE_LEADER.contains(&name)
        }
    };
    let change = |(name, present): (&&'static str, &String)| {
        let wanted =
            user.filter(|_| *name == MASTER_USER).map(str::to_owned).or_else(|| server.printed.value(name));
        Some((*name, wanted.filter(|wanted| is_ours(name) && wanted != present)?))
    };
    let changes: Vec<(&str, String)> = server.settings.iter().filter_map(change).collect();
    let names: Vec<&str> = changes.iter().map(|(name, _)| *name).collect();
    let work = config_set(changes.iter().map(|(name, wanted)| (*name, wanted.as_str())));
    let undo = config_set(names.iter().map(|name| (*name, server.setting(name))));
    (!names.is_empty()).then(|| Step::new(server, Some(format!("set {}", names.join(", "))), work, undo))
}

/// Takes from `default` what can undo a fence, and from the user of a Sentinel what changes a role.
async fn limit(server: &Survey, name: &str, record: &mut Record) -> Result<Option<Step>, InspectError> {
    let Some(user) = server.user(name).await? else { return Ok(None) };
    let (rules, what): (Vec<String>, _) = if name == DEFAULT_USER {
        // A rule that gives a right back is only for a user that had it.
        let had = |rule: &str| {
            user.commands == "+@all" || rule.starts_with("+cluster|") && user.may_run(&rule[1..], &["@slow"])
        };
        let rules = server.printed.denied(&server.server).filter(|rule| rule.starts_with('-') || had(rule));
        (words(rules), "take from the user default the commands that undo a fence".to_owned())
    } else {
        let what = format!("take from Sentinel's user {name} the commands that change a role");
        (ROLE_COMMANDS.map(|command| format!("-{command}")).to_vec(), what)
    };
    let of_shard = shard::role_command(server);
    let mut feared = ROLE_COMMANDS
        .into_iter()
        .chain(["psync", "config|set"].into_iter().chain(of_shard).filter(|_| name == DEFAULT_USER));
    if !feared.any(|command| user.may(command)) {
        return Ok(None);
    }
    record.note_user(&server.member.address, name, &user.commands);
    let work = Work::Send(vec![[words(["ACL", "SETUSER", name]), rules].concat()]);
    Ok(Some(Step::new(server, Some(what), work, Work::Send(vec![set_commands(name, &user.commands)]))))
}

/// Steps that do nothing, and undo what the nodes do to a server once they have the group.
fn undo_the_nodes(server: &Survey) -> Vec<Step> {
    let settings = config_set(server.settings.iter().map(|(name, value)| (*name, value.as_str())));
    let unmark = server.replication.is_primary().then_some(Work::Unmark);
    unmark.into_iter().chain([settings]).map(|undo| Step::new(server, None, Work::NOTHING, undo)).collect()
}

fn follows_the_primary(server: &Survey, servers: &[Survey]) -> bool {
    servers
        .iter()
        .any(|of| of.replication.is_primary() && server.replication.role.follows(&of.member.address))
}

/// The leader keeps the primary only if all servers agree on it. `servers` has the primaries first.
///
/// A server may have restarted since its files were changed. If it was the primary, no replica has a link, and
/// the leader chooses. If it was a replica, it logs in as a user that only the adoption creates.
fn check_roles(servers: &[Survey]) -> Vec<InspectError> {
    let primary = servers.first().filter(|server| server.replication.is_primary());
    let has_lost_its_primary = primary.is_none() && servers.iter().any(Survey::waits_for_primacy);
    let check = |server: &Survey| match &server.replication.role {
        MemberRole::Primary { .. } if server.member.name != servers[0].member.name => Some(problem(
            &server.member,
            format!("it is a primary, and so is {}", servers[0].member.name),
            "make the one whose data may be lost a replica of the other: REPLICAOF HOST PORT",
        )),
        MemberRole::Primary { .. } if server.member.priority == 0 => Some(problem(
            &server.member,
            "it is the primary and has priority 0",
            "raise its priority in groups.toml",
        )),
        MemberRole::Replica { .. } if server.waits_for_primacy() => primary
            .filter(|primary| server.has_keys && server.replication.replid != primary.replication.replid)
            .map(|primary| {
                let (name, address) = (&primary.member.name, &primary.member.address);
                problem(
                    &server.member,
                    format!(
                        "it has restarted, and nothing shows that its data comes from the primary {name}"
                    ),
                    format!(
                        "if {name} has the right data, send this server: REPLICAOF {} {}",
                        address.host, address.port
                    ),
                )
            }),
        MemberRole::Replica { link_up: false, .. }
            if !(has_lost_its_primary || server.is_adopted() && follows_the_primary(server, servers)) =>
        {
            Some(problem(
                &server.member,
                format!("it is {}", server.replication.describe()),
                "wait until it replicates; if it does not, its log says why",
            ))
        }
        MemberRole::Primary { .. }
        | MemberRole::Replica { .. }
        | MemberRole::Endpoint
        | MemberRole::Cluster(_) => None,
    };
    servers.iter().filter_map(check).collect()
}

/// Replicas that are no members. They are counted first, because a member may be listed under another address.
fn strangers(servers: &[Survey]) -> Vec<InspectError> {
    let attached = servers.iter().flat_map(|server| match &server.replication.role {
        MemberRole::Primary { replicas } => replicas.iter().map(|replica| (server, replica)).collect(),
        MemberRole::Replica { .. } | MemberRole::Endpoint | MemberRole::Cluster(_) => vec![],
    });
    let links = servers.iter().map(|server| server.replicas.lines().count()).sum::<usize>();
    let members = servers.iter().filter(|server| server.is_linked() || server.replication.syncing).count();
    let Some(first) = servers.first().filter(|_| links > members) else { return vec![] };
    let is_member = |host: &str, port| {
        servers.iter().any(|s| s.member.address.host == host && s.member.address.port == port)
    };
    let unknown = attached.filter(|(_, replica)| !is_member(&replica.host, replica.port));
    let unknown: Vec<String> =
        unknown.map(|(_, replica)| format!("{}:{}", replica.host, replica.port)).collect();
    let which = if unknown.is_empty() {
        "see INFO replication of each server".to_owned()
    } else {
        unknown.join(", ")
    };
    vec![problem(
        &first.member,
        format!(
            "a replica is attached that is no member ({which}); it would lose its link, or keep a fence open"
        ),
        "add it to groups.toml, with priority = 0 if it must never be the primary; or detach it: REPLICAOF NO ONE",
    )]
}
