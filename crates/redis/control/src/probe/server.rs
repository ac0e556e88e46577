//! What gates ask a member: where its data stands, whether it accepts writes, and which commands it has.

use crate::Links;
use crate::link::cluster::Topology;
use crate::link::info::{self, Replication};
use crate::link::logins::{GATE_RIGHTS, PROBE_KEY};
use crate::link::users::User;
use crate::link::{Link, Session, log_in, reply};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use primacy_core::view::MemberRole;
use primacy_core::{Address, GroupName, MemberName};
use primacy_runtime::now;
use redis::{Pipeline, Value};
use std::io;
use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::Duration;

/// The time for a connection, and for a short answer.
const WITHIN: Duration = Duration::from_secs(1);
/// The time for the table of commands, or for a gate's scripts.
const LONG_WITHIN: Duration = Duration::from_secs(5);
const NAME: &str = "primacy-gate";

/// Restores a dump without functions. It has no key and changes nothing, and the server replicates it like any write.
pub const EMPTY_WRITE: [&[u8]; 3] = [b"FUNCTION", b"RESTORE", b"\x0a\x00\x5d\x9b\x5c\x40\x0f\x7f\xa2\xda"];

/// A write that changes no data.
#[derive(Clone, Copy, Debug)]
pub enum TrialWrite {
    /// A write with a key, which leaves the replication stream as it is. A shard of a cluster may lack the key's slot.
    WithKey,
    /// [`EMPTY_WRITE`].
    Replicated,
}

impl TrialWrite {
    fn pipeline(self) -> Pipeline {
        let mut write = redis::pipe();
        match self {
            TrialWrite::WithKey => write.cmd("DEL").arg(PROBE_KEY),
            TrialWrite::Replicated => write.cmd("FUNCTION").arg(&EMPTY_WRITE[1..]),
        };
        write
    }
}

/// One member. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Server {
    link: Arc<Link>,
    /// The run id, and the connection over which it came.
    process: Arc<Mutex<(Weak<Session>, Arc<str>)>>,
}

/// Where the data of a member stands.
#[derive(Clone, Debug)]
pub struct ServerPosition {
    /// The role of the member, with the source of a replica.
    pub role: MemberRole,
    /// The id of the history that it holds.
    pub replid: String,
    /// The id of the history that this one continues.
    pub previous_replid: Option<String>,
    /// How far the member has applied that history.
    pub applied_bytes: u64,
    /// Whether the member takes a full copy.
    pub is_syncing: bool,
    /// The process that answered.
    pub run_id: Arc<str>,
}

/// A command of a server.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "the flags of a server are independent")]
pub struct CommandInfo {
    /// The name in lower case. A subcommand is `object|freq`.
    pub name: String,
    /// Whether the command has the flag `readonly`.
    pub is_read_only: bool,
    /// Whether the command has the flag `write`.
    pub is_write: bool,
    /// Whether the command has the flag `blocking`.
    pub may_block: bool,
    /// Whether a module has added it.
    pub is_of_module: bool,
}

impl CommandInfo {
    /// Whether gates count it, so that further calls show a direct client. Primacy itself sends `DEL` and `FUNCTION`, and a
    /// server may count a blocked command long after it was sent.
    pub fn is_counted(&self) -> bool {
        self.is_write && !self.may_block && self.name != "del" && !self.name.starts_with("function")
    }
}

impl Server {
    /// What the protocol calls a primary.
    pub const PRIMARY_ROLE: &str = "master";
    /// What `CLUSTER NODES` calls a replica.
    pub const REPLICA_ROLE: &str = "slave";

    /// Short questions use the member's control connection.
    pub fn new(links: &Links, group: &GroupName, member: &MemberName, address: &Address) -> Server {
        Server { link: links.link(group, member, address), process: Arc::default() }
    }

    /// The member's address.
    pub fn address(&self) -> &Address {
        self.link.address()
    }

    /// The server's position at some moment after this call. Fails after two seconds at most.
    pub fn position(&self) -> BoxFuture<'_, io::Result<ServerPosition>> {
        Box::pin(async move {
            let session = self.link.session(WITHIN).await.map_err(failed)?;
            let (connection, mut run_id) = self.process.lock().clone();
            let is_known = std::ptr::eq(connection.as_ptr(), Arc::as_ptr(&session));
            let mut question = redis::pipe();
            if !is_known {
                question.cmd("INFO").arg("server");
            }
            question.cmd("INFO").arg("replication");
            let mut answers = session.ask_until(&question, now().after(WITHIN)).await.map_err(failed)?;
            let answer = answers.pop().unwrap_or(Value::Nil);
            if let Some(server) = answers.pop() {
                run_id = info::Server::parse(reply::text(&server).ok_or_else(|| unexpected(&server))?)
                    .run_id
                    .into();
                *self.process.lock() = (Arc::downgrade(&session), run_id.clone());
            }
            let mut found =
                reply::text(&answer).and_then(Replication::parse).ok_or_else(|| unexpected(&answer))?;
            self.link.name_source(&mut found.role);
            Ok(ServerPosition {
                role: found.role,
                replid: found.replid,
                previous_replid: found.replid2,
                applied_bytes: found.applied_bytes,
                is_syncing: found.syncing,
                run_id,
            })
        })
    }

    /// Whether the server runs a write on a new connection. Fails after some seconds if the server pauses writes.
    pub fn runs_write(&self, trial: TrialWrite) -> BoxFuture<'_, io::Result<bool>> {
        Box::pin(async move { Ok(all_accepted(&self.ask_apart(&trial.pipeline()).await?).is_ok()) })
    }

    /// Whether the server refuses a write because it is fenced, or lacks replicas.
    pub fn is_fenced(&self, trial: TrialWrite) -> BoxFuture<'_, io::Result<bool>> {
        Box::pin(async move {
            let (session, write) = (self.link.session(WITHIN).await.map_err(failed)?, trial.pipeline());
            let answers = session.ask_until(&write, now().after(WITHIN)).await.map_err(failed)?;
            Ok(answers
                .iter()
                .filter_map(reply::refusal)
                .any(|no| matches!(&*no.code, "NOREPLICAS" | "READONLY")))
        })
    }

    /// The servers of its Redis Cluster, as it knows them.
    pub fn topology(&self) -> BoxFuture<'_, io::Result<Topology>> {
        Box::pin(async move {
            let (session, mut question) = (self.link.session(WITHIN).await.map_err(failed)?, redis::pipe());
            question.cmd("CLUSTER").arg("NODES");
            let mut answers = session.ask_until(&question, now().after(WITHIN)).await.map_err(failed)?;
            let answer = answers.pop().unwrap_or(Value::Nil);
            reply::text(&answer).and_then(Topology::parse).ok_or_else(|| unexpected(&answer))
        })
    }

    /// Whether a user may run each of these commands, which come with their ACL categories. One that publishes also needs
    /// the channels of Primacy. None if the server does not tell.
    pub async fn rights<const N: usize>(
        &self,
        user: &[u8],
        commands: [(&str, &[&str]); N],
    ) -> io::Result<Option<[bool; N]>> {
        let (session, mut question) = (self.link.session(WITHIN).await.map_err(failed)?, redis::pipe());
        question.cmd("ACL").arg("GETUSER").arg(user);
        let answer = session
            .ask_until(&question, now().after(WITHIN))
            .await
            .map_err(failed)?
            .pop()
            .unwrap_or(Value::Nil);
        if reply::refusal(&answer).is_some_and(|no| no.code == "BUSY") {
            return Err(unexpected(&answer));
        }
        let channels = reply::field(&answer, "channels").and_then(reply::text).unwrap_or_default();
        let has_channels =
            channels.split(' ').any(|pattern| pattern == "&*" || pattern.starts_with("&primacy"));
        let may_run = |user: &User, (command, categories): (&str, &[&str])| {
            user.may_run(command, categories) && (has_channels || !categories.contains(&"@pubsub"))
        };
        Ok(User::from_reply(&answer).map(|user| commands.map(|command| may_run(&user, command))))
    }

    /// The server's commands and subcommands, including those of modules.
    pub fn commands(&self) -> BoxFuture<'_, io::Result<Vec<CommandInfo>>> {
        Box::pin(async move {
            let answer = self.ask_apart(redis::pipe().cmd("COMMAND")).await?.pop().unwrap_or(Value::Nil);
            let commands = reply::items(&answer).ok_or_else(|| unexpected(&answer))?;
            let subcommands =
                commands.iter().filter_map(|command| reply::items(reply::items(command)?.get(9)?));
            Ok(commands.iter().chain(subcommands.flatten()).filter_map(command_info).collect())
        })
    }

    /// Loads scripts, so that `EVALSHA` finds them.
    pub async fn load_scripts(&self, bodies: &[impl AsRef<[u8]>]) -> io::Result<()> {
        let mut loads = redis::pipe();
        for body in bodies {
            loads.cmd("SCRIPT").arg("LOAD").arg(body.as_ref());
        }
        all_accepted(&self.ask_apart(&loads).await?)
    }

    /// Makes it read its certificate, key and authorities again, if this file has its certificate. Connections stay.
    pub fn read_certificate_again<'a>(&'a self, file: &'a Path) -> BoxFuture<'a, io::Result<()>> {
        Box::pin(async move {
            const SETTING: &str = "tls-cert-file";
            // Unlike a new connection, that of the probes also serves when the old certificate has ended.
            let session = self.link.session(WITHIN).await.map_err(failed)?;
            let (mut get, mut set, deadline) = (redis::pipe(), redis::pipe(), now().after(LONG_WITHIN));
            get.cmd("CONFIG").arg("GET").arg(SETTING);
            let found = session.ask_until(&get, deadline).await.map_err(failed)?;
            all_accepted(&found)?;
            let Some(own) = found.first().and_then(reply::setting).filter(|own| Path::new(own) == file)
            else {
                return Ok(());
            };
            set.cmd("CONFIG").arg("SET").arg(SETTING).arg(own);
            all_accepted(&session.ask_until(&set, deadline).await.map_err(failed)?)
        })
    }

    /// Asks over a connection of its own, so that no probe or promotion waits behind a long message. A control user
    /// that lacks the rights of gates gets them.
    async fn ask_apart(&self, commands: &Pipeline) -> io::Result<Vec<Value>> {
        let (access, deadline) = (self.link.access(), now().after(LONG_WITHIN));
        let session = log_in(self.address(), &access, NAME, WITHIN).await.map_err(failed)?;
        let answers = session.ask_until(commands, deadline).await.map_err(failed)?;
        let lacks_right = answers.iter().filter_map(reply::refusal).any(|refused| refused.code == "NOPERM");
        let Some(user) = access.own_user().filter(|_| lacks_right) else { return Ok(answers) };
        let mut grant = redis::pipe();
        grant.cmd("ACL").arg("SETUSER").arg(user).arg(&GATE_RIGHTS);
        session.ask_until(&grant, deadline).await.map_err(failed)?;
        session.ask_until(commands, deadline).await.map_err(failed)
    }
}

fn command_info(command: &Value) -> Option<CommandInfo> {
    let [name, _arity, flags, ..] = reply::items(command)? else { return None };
    let flags = reply::items(flags)?;
    let has = |wanted| flags.iter().any(|flag| reply::text(flag) == Some(wanted));
    let name = reply::text(name)?.to_ascii_lowercase();
    // Redis 6 has no such flag.
    let is_of_module = has("module") || name.contains('.');
    Some(CommandInfo {
        name,
        is_of_module,
        is_read_only: has("readonly"),
        is_write: has("write"),
        may_block: has("blocking"),
    })
}

fn all_accepted(answers: &[Value]) -> io::Result<()> {
    answers.iter().find(|answer| reply::refusal(answer).is_some()).map_or(Ok(()), |no| Err(unexpected(no)))
}

fn unexpected(answer: &Value) -> io::Error {
    failed(reply::refusal(answer).map_or_else(|| "the answer has another form".to_owned(), |no| no.line))
}

#[expect(clippy::needless_pass_by_value, reason = "map_err passes the error by value")]
fn failed(why: impl ToString) -> io::Error {
    io::Error::other(why.to_string())
}

/// The offset in a primary's answer to `ROLE`; none in any other reply.
pub fn offset_in_role(reply: &[u8]) -> Option<u64> {
    let digits = reply.strip_prefix(b"*3\r\n$6\r\nmaster\r\n:")?.split(|byte| *byte == b'\r').next()?;
    info::offset(str::from_utf8(digits).ok()?)
}
