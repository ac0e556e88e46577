//! Writes the users that [`primacy_core::servers::users`] has chosen, and the functions of another shard.
//!
//! This process may freeze between its reading and a write. So each write first checks that the server is as it was
//! read, and then that this node may still act. It goes over the connection of that check, which a promotion closes.
//!
//! A refusal of a server may quote a hash, so no message repeats more of it than its code.

use crate::link::cluster::Mode;
use crate::link::logins::{REPLICATION_RIGHTS, replication_password, replication_user};
use crate::link::users::password_hash;
use crate::link::{Session, info, log_in, reply};
use crate::probe::profile::{FEW_USERS_MAX, read_list};
use crate::{Access, Links, Passwords};
use futures::future::BoxFuture;
use primacy_core::servers::users::{
    Declaration, MemberChanges, OwnPassword, OwnUsers, Repair, UPKEEP_RIGHTS, UserChange,
};
use primacy_core::view::compare::{Profile, Profiles, User};
use primacy_core::{CollectOrdered, DEFAULT_USER, Execution, GroupSpec, LEDGER_USER, MemberName};
use primacy_runtime::{blocking, now};
use redis::{Pipeline, Value};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const NAME: &str = "primacy-users";
const WITHIN: Duration = Duration::from_secs(2);
/// The most commands that are left out of one user because a server does not know them. Each costs a round trip.
const UNKNOWN_COMMANDS_MAX: usize = 32;

/// Writes to the members of one group.
pub struct UserWriter<'a> {
    /// The connections.
    pub links: &'a Links,
    /// The login of the nodes.
    pub access: Access,
    /// The group.
    pub spec: &'a GroupSpec,
    /// The reading on which the changes are based.
    pub profiles: &'a Profiles,
    /// Whether this node may still act.
    pub is_permitted: Box<dyn Fn() -> bool + Send + Sync + 'a>,
}

/// What was written, in words that name the members.
#[derive(Debug, Default)]
pub struct WriteReport {
    /// Each change that was made.
    pub changes: Vec<String>,
    /// Each change that failed.
    pub problems: Vec<String>,
}

impl UserWriter<'_> {
    /// None if the nodes have no user of their own.
    pub fn own_users(&self) -> Option<OwnUsers> {
        let of = |password: &str| {
            let derived = self.spec.members.iter().map(|member| {
                let derived = replication_password(password, &self.spec.name, &member.name);
                (member.name.clone(), password_hash(&derived))
            });
            OwnPassword { hash: password_hash(password), derived: derived.collect_ordered() }
        };
        Some(OwnUsers {
            control_user: self.access.own_user()?.to_owned(),
            passwords: self.access.password.as_ref()?.known().map(of).collect(),
            agreed: None,
        })
    }

    /// Makes repairs on a member.
    ///
    /// # Errors
    /// Why not all repairs were made.
    pub fn repair(
        &self,
        member: MemberName,
        repairs: Vec<Repair>,
    ) -> BoxFuture<'_, Result<WriteReport, String>> {
        Box::pin(async move {
            let mut changes = Vec::new();
            for batch in repairs.chunk_by(|_, next| !matches!(next, Repair::Declare(..))) {
                let mut commands = redis::pipe();
                let what: Vec<_> =
                    batch.iter().map(|repair| self.add_repair(&mut commands, &member, repair)).collect();
                let written =
                    async { accepted(&self.send(&*self.session(&member).await?, &commands).await?) };
                written.await.map_err(|why| format!("{member}: cannot {}: {why}", what.join(", and ")))?;
                changes.extend(what.iter().map(|what| format!("{member}: {what}")));
            }
            Ok(WriteReport { changes, problems: vec![] })
        })
    }

    /// Changes the users of applications on a member, and then its ledger.
    ///
    /// # Errors
    /// Why the copy did not come to the end. A single user that the server refuses is a problem of the report.
    pub fn copy(&self, wanted: MemberChanges) -> BoxFuture<'_, Result<WriteReport, String>> {
        Box::pin(async move {
            let member = wanted.member.clone();
            self.copy_to(wanted).await.map_err(|why| format!("{member}: cannot write its users: {why}"))
        })
    }

    /// Gives the primary the functions of `source`, and deletes none. Replication takes them to the standbys.
    pub fn copy_libraries<'a>(
        &'a self,
        primary: &'a MemberName,
        source: &'a Profile,
        execution: Execution,
    ) -> BoxFuture<'a, WriteReport> {
        Box::pin(async move {
            let mut report = WriteReport::default();
            let found = self.profiles.get(primary).and_then(|profile| profile.libraries.as_ref());
            let Some((wanted, found)) = source.libraries.as_ref().zip(found) else {
                report.problems.push(format!("{primary}: the functions of the two shards cannot be read"));
                return report;
            };
            for (name, code) in wanted.missing_in(found) {
                let verb = if found.code.contains_key(name) { "replace" } else { "load" };
                let what = format!("{primary}: {verb} the function library {}", name.escape_debug());
                let mut load = redis::pipe();
                load.cmd("FUNCTION").arg(&["LOAD", "REPLACE"]).arg(code);
                let loaded = async { accepted(&self.send(&*self.session(primary).await?, &load).await?) };
                match if execution.is_dry() { Ok(()) } else { loaded.await } {
                    Ok(()) => report.changes.push(what),
                    Err(why) => report.problems.push(format!("{what}: {why}")),
                }
            }
            report
        })
    }

    /// A change in words.
    pub fn describe(&self, member: &MemberName, change: &UserChange) -> String {
        let verb = match (&change.user, self.as_read(member, &change.name)) {
            (None, _) => "delete",
            (Some(_), None) => "create",
            (Some(_), Some(_)) => "replace",
        };
        format!("{member}: {verb} the user {}", change.name.escape_debug())
    }

    fn as_read(&self, member: &MemberName, name: &str) -> Option<&User> {
        self.profiles.get(member)?.users.by_name.get(name)
    }

    /// Returns the repair in words.
    fn add_repair(&self, commands: &mut Pipeline, member: &MemberName, repair: &Repair) -> String {
        let control = self.access.own_user().unwrap_or_default();
        let here = |name: &str| Mode::of(self.spec).user_at(name, member);
        match repair {
            Repair::GrantRights => {
                let rights = UPKEEP_RIGHTS.map(|(command, _)| format!("+{command}"));
                set_user(commands, control).arg(&rights);
                format!("give the user {control} the rights {}", rights.join(" "))
            }
            Repair::AddPassword(name, password) => {
                set_user(commands, &here(name)).arg(format!("#{}", password.expose()));
                format!("give the user {name} a password of the nodes' files")
            }
            Repair::WithdrawPassword(name, password) => {
                set_user(commands, &here(name)).arg(format!("!{}", password.expose()));
                format!("withdraw an old password of the user {name}")
            }
            Repair::DefineUser { name, hashes, rules } => {
                let login = User { on: true, hashes: hashes.clone(), ..User::default() }.login_rules();
                set_user(commands, name).arg("reset").arg(login).arg(rules);
                format!("give the user {name} the rules of node.toml")
            }
            Repair::Declare(node, declaration) => {
                set_user(commands, &Declaration::user(*node)).arg("reset").arg(declaration.rule());
                "declare the passwords of this node".to_owned()
            }
            Repair::SetUpReplicationUser(of, password) => {
                let (user, rights) =
                    (here(&replication_user(of)), REPLICATION_RIGHTS.split(' ').collect::<Vec<_>>());
                set_user(commands, &user).arg(format!("#{}", password.expose())).arg(rights);
                format!("set up the user {user}")
            }
            Repair::SetLogin(chosen) => {
                let mut passwords = self.access.password.iter().flat_map(Passwords::known);
                if let Some(password) = passwords.find(|password| password_hash(password) == *chosen) {
                    commands.cmd("CONFIG").arg(&["SET", "masterauth"]).arg(replication_password(
                        password,
                        &self.spec.name,
                        member,
                    ));
                }
                "set masterauth".to_owned()
            }
            Repair::SwitchOff(of) => {
                let user = here(&replication_user(of));
                set_user(commands, &user).arg("off").cmd("CLIENT").arg(&["KILL", "USER"]).arg(&user);
                format!("switch off the user {user}, because {of} is no member")
            }
            Repair::DeleteUser(name) => {
                commands.cmd("ACL").arg("DELUSER").arg(name);
                format!("delete the user {name}")
            }
        }
    }

    async fn copy_to(&self, wanted: MemberChanges) -> Result<WriteReport, String> {
        let MemberChanges { member, mut changes, mut ledger } = wanted;
        let session = self.session(&member).await?;
        let (_, found) = self.send_and_list(&session, redis::pipe()).await?;
        let is_changed = |name: &str| found.get(name) != self.as_read(&member, name);
        if is_changed(LEDGER_USER) || changes.iter().any(|change| is_changed(&change.name)) {
            return Err("they have changed since they were read".to_owned());
        }
        let mut report = WriteReport::default();
        for attempt in 0..=UNKNOWN_COMMANDS_MAX {
            if changes.is_empty() {
                break;
            }
            let (answers, found) =
                self.send_and_list(&session, commands_of(&changes, Mode::of(self.spec))).await?;
            for (mut change, answer) in std::mem::take(&mut changes).into_iter().zip(answers) {
                let (what, user) = (self.describe(&member, &change), found.get(&change.name));
                let Some(refused) = reply::refusal(&answer) else {
                    if let Some(ledger) = &mut ledger {
                        ledger.record(&change, user);
                    }
                    report.changes.push(what);
                    continue;
                };
                let rule = refused_rule(&change, &refused.line);
                // A right for a command that the server lacks gives nothing there.
                if attempt < UNKNOWN_COMMANDS_MAX
                    && let Some((user, right)) =
                        change.user.as_mut().zip(rule.as_ref().filter(|rule| rule.starts_with('+')))
                {
                    user.rules.retain(|other| other != right);
                    changes.push(change);
                    continue;
                }
                let found = self.copy_login(&session, &change, user).await?;
                if let Some(ledger) = &mut ledger {
                    ledger.record_refusal(&change, found.as_ref());
                }
                report.problems.push(match rule {
                    Some(rule) => {
                        format!("{what}: the server does not know the rule {}; upgrade it, or define the user without that rule", rule.escape_debug())
                    }
                    None => format!("{what}: the server answers {}", refused.code),
                });
            }
        }
        if let Some(ledger) = ledger {
            accepted(
                &self
                    .send(&session, set_user(&mut redis::pipe(), LEDGER_USER).arg("reset").arg(ledger.rule()))
                    .await?,
            )?;
        }
        Ok(report)
    }

    /// A withdrawn password must go even where the rights cannot be copied. Returns the user as it is then.
    async fn copy_login(
        &self,
        session: &Session,
        change: &UserChange,
        found: Option<&User>,
    ) -> Result<Option<User>, String> {
        let Some((wanted, found)) = change.user.as_ref().zip(found) else { return Ok(found.cloned()) };
        if wanted.login_rules() == found.login_rules() {
            return Ok(Some(found.clone()));
        }
        let mut command = redis::pipe();
        set_user(&mut command, &change.name).arg(wanted.login_rules());
        Ok(self.send_and_list(session, command).await?.1.remove(&change.name))
    }

    /// A connection to the process that was read. No probe must wait behind a long list of users.
    async fn session(&self, member: &MemberName) -> Result<Arc<Session>, String> {
        let (spec, profile) =
            self.spec.member(member).zip(self.profiles.get(member)).ok_or("it was not read")?;
        let session = if profile.users.by_name.len() > FEW_USERS_MAX {
            log_in(&spec.address, &self.access, NAME, WITHIN).await.map(Arc::new)
        } else {
            self.links.link(&self.spec.name, member, &spec.address).session(WITHIN).await
        };
        let session = session.map_err(|error| error.to_string())?;
        let answers = self.send(&session, redis::pipe().cmd("INFO").arg("server")).await?;
        accepted(&answers)?;
        let run_id = answers.first().and_then(reply::text).and_then(|text| info::field(text, "run_id"));
        if run_id == Some(profile.run_id.as_str()) { Ok(session) } else { Err("it has restarted".to_owned()) }
    }

    /// Returns the answers, and the users right after them.
    async fn send_and_list(
        &self,
        session: &Session,
        mut commands: Pipeline,
    ) -> Result<(Vec<Value>, BTreeMap<String, User>), String> {
        let mut answers = self.send(session, commands.cmd("ACL").arg("LIST")).await?;
        let Some(Value::Array(lines)) = answers.pop() else { return Err("it does not list them".to_owned()) };
        let users = blocking(move || read_list(&lines)).await.map_err(|cancelled| cancelled.to_string())?;
        Ok((answers, users))
    }

    async fn send(&self, session: &Session, commands: &Pipeline) -> Result<Vec<Value>, String> {
        let deadline = now().after(WITHIN);
        if !(self.is_permitted)() {
            return Err("the leader or the group has changed".to_owned());
        }
        session.ask_until(commands, deadline).await.map_err(|error| error.to_string())
    }
}

fn set_user<'a>(commands: &'a mut Pipeline, name: &str) -> &'a mut Pipeline {
    commands.cmd("ACL").arg("SETUSER").arg(name)
}

/// One command for each change. A server carries it out wholly or not at all, and the user's clients stay connected.
fn commands_of(changes: &[UserChange], mode: Mode) -> Pipeline {
    let mut commands = redis::pipe();
    for UserChange { name, user, .. } in changes {
        let Some(user) = user else {
            commands.cmd("ACL").arg("DELUSER").arg(name);
            continue;
        };
        set_user(&mut commands, name)
            .arg(&["reset", "resetchannels"])
            .arg(user.login_rules())
            .arg(&user.rules);
        // The source may have restarted, and still have the rights that can undo a fence.
        if name == DEFAULT_USER && user.has_all_commands() {
            commands.arg(mode.denied().split(' ').collect::<Vec<_>>());
        }
    }
    commands
}

/// The rule that a refusal of `ACL SETUSER` quotes.
fn refused_rule(change: &UserChange, refusal: &str) -> Option<String> {
    change.user.as_ref()?.rules.iter().find(|rule| refusal.contains(&format!("modifier '{rule}'"))).cloned()
}

fn accepted(answers: &[Value]) -> Result<(), String> {
    answers
        .iter()
        .find_map(reply::refusal)
        .map_or(Ok(()), |refused| Err(format!("it answers {}", refused.code)))
}
