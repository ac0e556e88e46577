//! Reads the connections of a primary and counts its writes, for [`primacy_core::view::direct_clients`].

use crate::link::{Link, NAME_PREFIX, Session, info, log_in, reply};
use crate::{CommandInfo, Links, Server};
use futures::future::BoxFuture;
use primacy_core::view::direct_clients::{ClientList, ListedClient, Usage};
use primacy_core::{CollectOrdered, GroupName, MemberSpec, RESTORE_USER};
use primacy_runtime::now;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const NAME: &str = "primacy-clients";
const WITHIN: Duration = Duration::from_secs(1);
/// The commands that run other commands.
const SCRIPTS: [&str; 3] = ["eval", "evalsha", "fcall"];
/// The commands that follow writes.
const AFTER_WRITES: [&str; 3] = ["exec", "wait", "waitaof"];
/// `primacy restore` writes directly. It waits for every standby, so no failover loses what it reports.
const OF_RESTORES: [&str; 2] = ["restore", "swapdb"];

/// Asks one primary. It has a connection of its own, so that no probe waits behind a long list.
pub struct ClientLister {
    server: Server,
    link: Arc<Link>,
    session: Option<Session>,
    commands: BTreeMap<String, CommandInfo>,
    /// Whether the last list had a connection of a restore, and before how many lists one may have written.
    is_restoring: bool,
    restore_looks: u64,
}

impl ClientLister {
    /// Connects at the first question.
    pub fn new(links: &Links, group: &GroupName, member: &MemberSpec) -> ClientLister {
        ClientLister {
            server: Server::new(links, group, &member.name, &member.address),
            link: links.link(group, &member.name, &member.address),
            session: None,
            commands: BTreeMap::new(),
            is_restoring: false,
            restore_looks: 0,
        }
    }

    /// None if the server does not answer, or refuses a question.
    pub fn list(&mut self) -> BoxFuture<'_, Option<ClientList>> {
        Box::pin(async move {
            let session = match self.session.take().filter(|session| session.ended().is_none()) {
                Some(session) => session,
                None => log_in(self.link.address(), &self.link.access(), NAME, WITHIN).await.ok()?,
            };
            if self.commands.is_empty() {
                let commands = self.server.commands().await.ok()?;
                self.commands = commands.into_iter().map(|info| (info.name.clone(), info)).collect_ordered();
            }
            let mut questions = redis::pipe();
            questions.cmd("CLIENT").arg("LIST").cmd("INFO").arg("commandstats");
            let answers = session.ask_until(&questions, now().after(WITHIN)).await.ok()?;
            self.session = Some(session);
            let [clients, calls] = &answers[..] else { return None };
            let clients = reply::text(clients)?;
            let is_restoring = clients.contains(&format!(" name={RESTORE_USER}"));
            let was_restoring = std::mem::replace(&mut self.is_restoring, is_restoring);
            self.restore_looks += u64::from(is_restoring || was_restoring);
            let clients = clients.lines().filter_map(|line| self.client(line)).collect();
            let calls = reply::text(calls)?;
            let is_opaque = |name: &str| {
                SCRIPTS.contains(&name)
                    || OF_RESTORES.contains(&name)
                    || self.commands.get(name).is_none_or(|info| info.is_of_module && !info.is_read_only)
            };
            let writes = sum(calls, |name| self.commands.get(name).is_some_and(CommandInfo::is_counted));
            Some(ClientList {
                clients,
                writes,
                opaque_calls: sum(calls, is_opaque).saturating_add(self.restore_looks),
            })
        })
    }

    /// None for the server's own source, which it has once it is no primary any more. Also none for a connection that was
    /// reset: its address is `?:0`, so no gate can claim it. The counts of writes cover it.
    fn client(&self, line: &str) -> Option<ListedClient> {
        let value = |key: &str| line.split(' ').find_map(|part| part.strip_prefix(key));
        let command = value("cmd=")?;
        let usage = match self.commands.get(&command.to_ascii_lowercase()) {
            _ if value("flags=")?.contains('M') || value("addr=")?.starts_with('?') => return None,
            _ if value("name=")?.starts_with(NAME_PREFIX) => Usage::Own,
            _ if SCRIPTS.contains(&command) || AFTER_WRITES.contains(&command) => Usage::Write,
            Some(info) if info.is_write => Usage::Write,
            Some(info) if info.is_read_only => Usage::Read,
            // A module has added it since.
            None if command != "NULL" => Usage::Write,
            Some(_) | None => Usage::Other,
        };
        let seconds = |key| Some(Duration::from_secs(value(key)?.parse::<u32>().unwrap_or(0).into()));
        Some(ListedClient {
            id: value("id=")?.parse().ok()?,
            address: value("addr=")?.to_owned(),
            usage,
            idle: seconds("idle=")?,
            age: seconds("age=").unwrap_or_default(),
        })
    }
}

/// The calls of some commands, from `INFO commandstats`.
fn sum(text: &str, is_meant: impl Fn(&str) -> bool) -> u64 {
    let calls = info::fields(text).filter_map(|(name, value)| {
        name.strip_prefix("cmdstat_").filter(|name| is_meant(&name.to_ascii_lowercase()))?;
        value.split(',').next()?.strip_prefix("calls=")?.parse().ok()
    });
    calls.fold(0, u64::saturating_add)
}
