//! Closes the connections of clients that go on writing to a former primary. [`StrayWriters`] has the rule.
//!
//! The questions need no more rights than the control user has always had. A late call does no harm: it closes only
//! connections of applications, by ids that a server never uses again.

use crate::Links;
use crate::link::{NAME_PREFIX, Session, info, reply};
use futures::future::BoxFuture;
use primacy_core::servers::stray_writers::{ClientConnection, Refusals, StrayWriters};
use primacy_core::{GroupName, MemberSpec};
use primacy_runtime::now;
use redis::{Pipeline, Value};
use std::time::Duration;

const WITHIN: Duration = Duration::from_secs(2);
/// A refused write inside one of these counts as a failure of that command, not as its refusal.
const RUN_OTHERS: [&str; 4] = ["eval", "evalsha", "exec", "fcall"];

impl Links {
    /// Looks at a former primary once. Returns how many connections it closed, or none if the member has refused no
    /// write since the last look, is no standby, or does not answer.
    pub fn close_stray_writers<'a>(
        &'a self,
        group: &'a GroupName,
        member: &'a MemberSpec,
        strays: &'a mut StrayWriters,
    ) -> BoxFuture<'a, Option<usize>> {
        Box::pin(async move {
            let session = self.link(group, &member.name, &member.address).live()?;
            let (mut questions, asked) = (redis::pipe(), now());
            for section in ["replication", "stats", "errorstats", "commandstats"] {
                questions.cmd("INFO").arg(section);
            }
            let refused = strays.take_in(refusals(&texts(&session, &questions).await?)?, asked)?;
            let list = texts(&session, redis::pipe().cmd("CLIENT").arg(&["LIST", "TYPE", "normal"])).await?;
            let clients: Vec<ClientConnection> = list.lines().filter_map(client).collect();
            let ids = strays.choose(&refused, &clients, now());
            let mut kill = redis::pipe();
            for id in &ids {
                kill.cmd("CLIENT").arg("KILL").arg("ID").arg(id);
            }
            if ids.is_empty() {
                return Some(0);
            }
            let answers = session.ask_until(&kill, now().after(WITHIN)).await.ok()?;
            Some(answers.iter().filter(|answer| **answer == Value::Int(1)).count())
        })
    }
}

/// The answers as one text.
async fn texts(session: &Session, questions: &Pipeline) -> Option<String> {
    let answers = session.ask_until(questions, now().after(WITHIN)).await.ok()?;
    answers.iter().map(reply::text).collect()
}

/// None unless the text is that of a replica.
fn refusals(text: &str) -> Option<Refusals> {
    let (mut refusals, mut is_replica) = (Refusals::default(), false);
    for (name, value) in info::fields(text) {
        let count = |key: &str| -> u64 {
            value.split(',').find_map(|part| part.strip_prefix(key)?.parse().ok()).unwrap_or(0)
        };
        if let Some(command) = name.strip_prefix("cmdstat_") {
            let failed = if RUN_OTHERS.contains(&command) { count("failed_calls=") } else { 0 };
            refusals.calls.insert(command.to_owned(), count("rejected_calls=").saturating_add(failed));
        } else if name == "errorstat_READONLY" {
            refusals.writes = count("count=");
        } else if name == "total_connections_received" {
            refusals.connections = value.parse().unwrap_or(0);
        } else if name == "role" {
            is_replica = value == "slave";
        }
    }
    refusals.calls.retain(|_, calls| *calls > 0);
    is_replica.then_some(refusals)
}

/// Reads a line of `CLIENT LIST`; none for a connection of Primacy.
fn client(line: &str) -> Option<ClientConnection> {
    let value = |key: &str| line.split(' ').find_map(|part| part.strip_prefix(key));
    let seconds = |key| value(key)?.parse::<u32>().ok().map(|s| Duration::from_secs(s.into()));
    if value("name=")?.starts_with(NAME_PREFIX) {
        return None;
    }
    Some(ClientConnection {
        id: value("id=")?.parse().ok()?,
        command: value("cmd=")?.to_owned(),
        age: seconds("age=")?,
        idle: seconds("idle=")?,
        // The client has sent `READONLY`.
        is_reader: value("flags=")?.contains('r'),
    })
}
