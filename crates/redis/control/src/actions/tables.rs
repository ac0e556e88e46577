//! Repairs the tables of the servers of a Redis Cluster. `primacy_rules::upkeep::tables` has the rule.
//!
//! The probes have read the tables already. The next probe shows whether a repair has worked.

use crate::Links;
use crate::link::cluster::bus::{self, NO_PORT};
use crate::link::cluster::{ClusterNode, ShardMember};
use crate::link::logins::NODE_TIMEOUT;
use crate::link::{Link, Session, reply};
use futures::future::BoxFuture;
use primacy_core::servers::tables::BusAddress;
use primacy_core::servers::tables::Table;
use primacy_core::servers::tables::TableEntry;
use primacy_core::servers::tables::TableRepair;
use primacy_core::{CollectOrdered, GroupName};
use primacy_runtime::{names, now, sleep};
use redis::Value;
use std::time::Duration;

const WITHIN: Duration = Duration::from_secs(1);
/// A server pings the others after half of its node timeout, and clears a flag that is older than twice that time.
const SHORT_TIMEOUT_MS: &str = "3000";
/// Less than the short timeout, so that no server which falls silent meanwhile is flagged.
const SHORT_TIMEOUT_FOR: Duration = Duration::from_secs(2);
/// For how long Valkey ignores gossip about an id that it has forgotten. It passes that time on to the other servers.
const BAN_SETTING: &str = "cluster-blacklist-ttl";
/// A year.
const BAN_SECONDS: &str = "31536000";

impl Links {
    /// The tables that may need a repair.
    pub fn doubtful_tables(&self) -> Vec<Table> {
        let doubtful = self.shards().with_doubtful_table();
        doubtful.into_iter().filter_map(|(group, member)| self.table(group, &member)).collect()
    }

    /// Returns the repairs that the server has taken, in words.
    pub fn repair_table<'a>(
        &'a self,
        table: &'a Table,
        repairs: Vec<TableRepair>,
    ) -> BoxFuture<'a, Vec<String>> {
        Box::pin(async move {
            let members = self.shards().members(&table.group).to_vec();
            let member = members.iter().find(|member| member.spec.name == table.member);
            let Some((member, reading)) = member.and_then(|member| Some((member, member.table.as_ref()?)))
            else {
                return vec![];
            };
            let Some(session) = reading.session() else { return vec![] };
            let link = self.link(&table.group, &table.member, &member.spec.address);
            let withdraws = repairs.iter().any(|repair| matches!(repair, TableRepair::Withdraw(_)));
            let offered = if withdraws { ask(&session, &["CLUSTER", "SLOTS"]).await } else { None };
            let mut done = Vec::new();
            for node in reading.unanswered() {
                for repair in &repairs {
                    done.extend(match repair {
                        TableRepair::Meet(id, at) if *id == node.id => meet(&session, node, *at).await,
                        TableRepair::Forget(id) if *id == node.id => forget(&session, id).await,
                        TableRepair::Expel(id) if *id == node.id => expel(&session, id).await,
                        TableRepair::Withdraw(id)
                            if *id == node.id
                                && offered.as_ref().is_some_and(|slots| names_id(slots, id)) =>
                        {
                            withdraw(&link, reading.bus_port, node).await
                        }
                        TableRepair::Meet(..)
                        | TableRepair::Forget(_)
                        | TableRepair::Expel(_)
                        | TableRepair::Withdraw(_)
                        | TableRepair::ClearFlags => None,
                    });
                }
            }
            if repairs.contains(&TableRepair::ClearFlags) {
                done.extend(clear_flags(&link, &session).await);
            }
            done
        })
    }

    fn table(&self, group: GroupName, member: &ShardMember) -> Option<Table> {
        let link = self.link(&group, &member.spec.name, &member.spec.address);
        let reachable = |other: &ShardMember| {
            let (id, address) = (other.present_id()?, &other.spec.address);
            let ip = link.source_for(address).ip().or_else(|| names::reached(&address.host, address.port))?;
            Some((id.to_owned(), BusAddress { ip, port: other.table.as_ref()?.bus_port }))
        };
        let members = self.shards().members_of_cluster(&group);
        Some(Table {
            member: member.spec.name.clone(),
            unanswered: member.table.as_ref()?.unanswered().map(entry).collect(),
            has_stale_flag: member.table.as_ref()?.has_stale_flag,
            is_valkey: member.table.as_ref()?.is_valkey,
            reachable: members.iter().filter_map(|(_, other)| reachable(other)).collect_ordered(),
            group,
        })
    }
}

fn entry(node: &ClusterNode) -> TableEntry {
    let ip = node.ip.parse().ok().filter(|_| node.bus_port > NO_PORT);
    TableEntry {
        id: node.id.clone(),
        address: ip.map(|ip| BusAddress { ip, port: node.bus_port }),
        is_replica: !node.is_primary,
        has_slots: !node.slots.is_empty(),
    }
}

/// The server takes the port for clients from the answer of the other one, so any will do here.
async fn meet(session: &Session, node: &ClusterNode, at: BusAddress) -> Option<String> {
    let (ip, port) = (at.ip.to_string(), at.port.to_string());
    ask(session, &["CLUSTER", "MEET", &ip, &port, &port]).await?;
    Some(format!("it looks for {} at {ip}, bus port {port}", node.id))
}

/// A server refuses to forget its upstream, until it is told to follow another one.
async fn forget(session: &Session, id: &str) -> Option<String> {
    ask(session, &["CLUSTER", "FORGET", id]).await.map(|_| format!("it has forgotten the former id {id}"))
}

/// Another server that returns would make the id known again after a minute. All three commands go in one write.
async fn expel(session: &Session, id: &str) -> Option<String> {
    let settings = ask(session, &["CONFIG", "GET", BAN_SETTING]).await?;
    let usual = reply::setting_named(&settings, BAN_SETTING)?;
    let mut commands = redis::pipe();
    commands.cmd("CONFIG").arg(&["SET", BAN_SETTING, BAN_SECONDS]).cmd("CLUSTER").arg(&["FORGET", id]);
    commands.cmd("CONFIG").arg(&["SET", BAN_SETTING, usual]);
    let answers = session.ask_until(&commands, now().after(WITHIN)).await.ok()?;
    let is_done = answers.iter().all(|answer| reply::refusal(answer).is_none());
    is_done.then(|| format!("it has forgotten the former primary {id}, which could win its slots back"))
}

async fn withdraw(link: &Link, bus_port: u16, node: &ClusterNode) -> Option<String> {
    // The probes report a bus that cannot be used.
    bus::send(link.address(), bus_port, &link.access(), &bus::withdraw(node), WITHIN).await.ok()?;
    Some(format!("it no longer offers clients the lost replica {}:{}", node.ip, node.port))
}

/// If this node is lost meanwhile, the probes report the short timeout as a wrong setting.
async fn clear_flags(link: &Link, session: &Session) -> Option<String> {
    let (name, long_ms) = NODE_TIMEOUT;
    // Without an answer the setting may be in force too.
    let shortened = ask(session, &["CONFIG", "SET", name, SHORT_TIMEOUT_MS]).await;
    sleep(SHORT_TIMEOUT_FOR).await;
    ask(&*link.session(WITHIN).await.ok()?, &["CONFIG", "SET", name, long_ms]).await.and(shortened)?;
    Some("it has had a short node timeout, to clear the flag `fail` of primaries that answer".to_owned())
}

/// None unless the server accepts the command.
async fn ask(session: &Session, words: &[&str]) -> Option<Value> {
    let mut command = redis::pipe();
    command.cmd(words[0]).arg(&words[1..]);
    let answer = session.ask_until(&command, now().after(WITHIN)).await.ok()?.pop()?;
    reply::refusal(&answer).is_none().then_some(answer)
}

fn names_id(answer: &Value, id: &str) -> bool {
    reply::items(answer)
        .map_or_else(|| reply::text(answer) == Some(id), |items| items.iter().any(|item| names_id(item, id)))
}
