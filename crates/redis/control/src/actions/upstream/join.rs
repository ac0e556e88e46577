//! Brings a member of a shard to know its primary: an old primary that returns, a standby that has missed a promotion,
//! or a server that has lost its nodes.conf.
//!
//! No command demotes a server that claims slots. It gives them up when it hears a claim with a higher epoch, which
//! gossip may take long to bring. `CLUSTER MEET` makes two servers speak at once, over a new connection.
//! Other faults of a table are left to `primacy_rules::upkeep::tables`.

use super::gossip::{self, NODES};
use super::login::{self, ROLE};
use super::takeover;
use crate::actions::settings::{Answers, Commands, MIN_REPLICAS};
use crate::actions::{Attempt, Fault, applications};
use crate::link::cluster::bus::NO_PORT;
use crate::link::cluster::{ClusterNode, ShardMember, Topology};
use crate::link::info::Replication;
use crate::link::reply;
use futures::future::join;
use primacy_core::{Address, MemberSpec, Slots};
use primacy_runtime::{now, sleep};
use std::time::Duration;

const POLL_PAUSE: Duration = Duration::from_millis(10);
/// A server opens connections ten times a second, and takes claims only from a sender that it has met before.
const MEET_EVERY: Duration = Duration::from_millis(150);

/// The primary of a shard, by its own answer.
pub(in crate::actions) struct ShardPrimary {
    pub(super) member: MemberSpec,
    pub(super) topology: Topology,
    /// The primary's port for the clients that differ from the nodes in their use of TLS; 0 for none.
    pub(super) other_port: u16,
    replication: Replication,
}

/// Fences the member, and returns when it can be a replica of the primary at `address`, with its last answers to
/// [`NODES`] and [`ROLE`].
pub(super) async fn introduce(
    attempt: &Attempt<'_>,
    address: &Address,
    keeps_data: bool,
) -> Result<(ShardPrimary, Answers), Fault> {
    let group = &attempt.action.group;
    let member = attempt
        .links
        .shards()
        .members(group)
        .iter()
        .map(|m| &m.spec)
        .find(|m| m.address == *address)
        .cloned();
    let member = member.ok_or_else(|| {
        Fault::passing(format!("{address} is no member"), "nothing: the leader decides anew")
    })?;
    let at_primary = Attempt { link: attempt.links.link(group, &member.name, address), ..*attempt };
    let mut look = Commands::default();
    look.shut().add(&NODES).add(&[ROLE]).info("replication").info("keyspace").info("server");
    applications::ask(&mut look);
    let (mut meet_at, mut is_first_look) = (now(), true);
    loop {
        let (found, primary) = join(attempt.exchange(&look), read_primary(&at_primary, &member)).await;
        let of_primary = |fault: Fault| {
            Fault::passing(format!("its primary {}: {}", member.name, fault.what), fault.remedy)
        };
        let (found, primary) = (found?, primary.map_err(of_primary)?);
        found.all_accepted("CONFIG SET")?;
        let own = gossip::topology(&found)?;
        // Later the two tables differ for a moment, while the servers meet.
        if std::mem::take(&mut is_first_look)
            && found.server()?.is_valkey()
            && is_expelled(&own, &primary.topology)
        {
            check_may_be_emptied(keeps_data)?;
            take_new_id(attempt, own.myself.is_primary && has_keys(&found)).await?;
            continue;
        }
        let usurped = usurped_slots(&own, &primary.topology)?;
        if !usurped.is_empty() {
            check_may_be_emptied(keeps_data)?;
            attempt.act_once(add_ranges(&mut Commands::default(), "DELSLOTSRANGE", &usurped)).await?;
            meet_at = now();
            continue;
        }
        let is_ready = is_ready(&own, &primary.topology);
        if is_ready && own.myself.is_primary && has_keys(&found) && !primary.topology.myself.slots.is_empty()
        {
            check_may_be_emptied(keeps_data)?;
            delete_keys(attempt).await?;
        }
        if is_ready && is_emptied(attempt, &own, &found.replication()?, &primary) {
            check_may_be_emptied(keeps_data && has_keys(&found))?;
            discard_history(attempt, &primary).await?;
            meet_at = now();
            continue;
        }
        claim_leftovers(&at_primary, &own.myself, &primary.topology).await?;
        // Without a connection the address may be one that the primary had before.
        let is_connected = own.node(&primary.topology.myself.id).is_some_and(|node| node.is_connected);
        if !(is_ready && is_connected) && now() >= meet_at {
            meet(attempt, &own, &at_primary, &primary.topology).await?;
            meet_at = now().after(MEET_EVERY);
        }
        if is_ready {
            return Ok((primary, found));
        }
        if attempt.remaining() < MEET_EVERY {
            let what = format!("gossip has not told it yet that {} has the slots", member.name);
            return Err(Fault::passing(what, "check that both reach each other's cluster bus"));
        }
        sleep(POLL_PAUSE).await;
    }
}

fn check_may_be_emptied(keeps_data: bool) -> Result<(), Fault> {
    if !keeps_data {
        return Ok(());
    }
    let what = "it is fenced, and cannot return to the Redis Cluster with its keys";
    Err(Fault::passing(what, "save what you need from it, and give its site a node again"))
}

async fn read_primary(at_primary: &Attempt<'_>, member: &MemberSpec) -> Result<ShardPrimary, Fault> {
    let (mut look, other_port) = (Commands::default(), if member.address.tls { "port" } else { "tls-port" });
    look.add(&NODES).get(other_port).info("replication");
    takeover::ask_restarted(&mut look);
    let found = at_primary.exchange(&look).await?;
    let topology = gossip::topology(&found)?;
    takeover::check_not_restarted(&found)?;
    if !topology.myself.is_primary {
        return Err(Fault::passing("gossip has demoted it", "nothing: the leader decides anew"));
    }
    // A server that is built without TLS has no such setting.
    Ok(ShardPrimary {
        member: member.clone(),
        topology,
        replication: found.replication()?,
        other_port: found.setting(other_port).unwrap_or(0) as u16,
    })
}

/// Whether gossip has done all that it can. Valkey takes a full copy if a command changes its upstream before that.
fn is_ready(own: &Topology, of_primary: &Topology) -> bool {
    let primary = &of_primary.myself;
    let Some(seen) = own.node(&primary.id) else { return false };
    let has_heard_claim =
        seen.config_epoch >= primary.config_epoch && seen.slots.is_empty() == primary.slots.is_empty();
    seen.is_primary
        && seen.bus_port == primary.bus_port
        && own.myself.slots.is_empty()
        && of_primary.node(&own.myself.id).is_some()
        && (has_heard_claim || own.myself.primary.as_ref() == Some(&primary.id))
}

/// A former primary whose successor has other slots deletes its keys, and stays a primary or follows another shard. Redis 7.0
/// keeps that out of its stream, so a partial resync would leave an empty standby that seems to be in sync.
fn is_emptied(attempt: &Attempt<'_>, own: &Topology, history: &Replication, primary: &ShardPrimary) -> bool {
    let successor = &primary.topology.myself;
    let is_member = |id: &str| {
        id == successor.id
            || attempt.links.shards().members(&attempt.action.group).iter().any(|m| m.status.id == id)
    };
    let is_astray = own.myself.is_primary
        || own.upstream().is_some_and(|node| !node.slots.is_empty() && !is_member(&node.id));
    let continued = [Some(&primary.replication.replid), primary.replication.replid2.as_ref()];
    is_astray && !successor.slots.is_empty() && continued.contains(&Some(&history.replid))
}

/// Whether the cluster has forgotten a server that still has its place in it. Its epoch may be the highest, so none must meet it.
fn is_expelled(own: &Topology, of_primary: &Topology) -> bool {
    of_primary.node(&own.myself.id).is_none()
        && own.others.iter().any(|node| of_primary.node(&node.id).is_some())
        && (!own.myself.is_primary || own.myself.config_epoch > 0)
        && !of_primary.myself.slots.is_empty()
}

/// Leaves a server without keys, slots and epoch, as if it were new.
async fn take_new_id(attempt: &Attempt<'_>, is_primary_with_keys: bool) -> Result<(), Fault> {
    tracing::warn!(group = %attempt.action.group, member = %attempt.action.member, "the Redis Cluster has forgotten this server, so it starts anew with a full copy");
    if is_primary_with_keys {
        delete_keys(attempt).await?;
    }
    let mut reset = Commands::default();
    login::withdraw(attempt, &mut reset);
    reset.add(&["CLUSTER", "RESET", "HARD"]);
    attempt.act_once(&reset).await
}

fn has_keys(found: &Answers) -> bool {
    let databases = reply::text(found.raw("INFO keyspace")).unwrap_or_default();
    primacy_resp::info::fields(databases).next().is_some()
}

/// A server keeps the keys of the slots that it has imported or given up, and a primary with keys refuses to
/// become a replica. No other command runs between those of one write, so no client meets the open fence.
async fn delete_keys(attempt: &Attempt<'_>) -> Result<(), Fault> {
    let mut flush = Commands::default();
    flush.set(MIN_REPLICAS, "0").add(&["FLUSHALL", "ASYNC"]).shut();
    attempt.act_once(&flush).await
}

/// Leaves a server empty, with a new replication id and no other server in its table. A primary with keys refuses that.
async fn discard_history(attempt: &Attempt<'_>, primary: &ShardPrimary) -> Result<(), Fault> {
    let mut reset = Commands::default();
    login::withdraw(attempt, &mut reset);
    reset.add(&["CLUSTER", "REPLICATE", &primary.topology.myself.id]).add(&["CLUSTER", "RESET", "SOFT"]);
    attempt.act_once(&reset).await
}

/// A primary that is lost just after it has received a slot keeps it, if its successor had not heard of that. The
/// successor has the keys from the stream.
async fn claim_leftovers(
    at_primary: &Attempt<'_>,
    member: &ClusterNode,
    of_primary: &Topology,
) -> Result<(), Fault> {
    let is_replaced = member.config_epoch < of_primary.myself.config_epoch;
    let seen = of_primary.node(&member.id).filter(|_| is_replaced);
    let left = seen.map_or_default(|seen| seen.slots.common(&member.slots));
    if left.is_empty() {
        return Ok(());
    }
    let mut claim = Commands::default();
    // On Valkey `CLUSTER SETSLOT` would wait for the standbys.
    add_ranges(add_ranges(&mut claim, "DELSLOTSRANGE", &left), "ADDSLOTSRANGE", &left);
    tracing::warn!(group = %at_primary.action.group, member = %at_primary.action.member, "the primary takes over {} from this former primary", left.words());
    at_primary.act_once(&claim).await
}

/// The member also meets the other servers that it does not know, because they must hear of its promotion at once.
async fn meet(
    at_member: &Attempt<'_>,
    own: &Topology,
    at_primary: &Attempt<'_>,
    of_primary: &Topology,
) -> Result<(), Fault> {
    let (mut by_member, mut by_primary) = (Commands::default(), Commands::default());
    let ip = gossip::ip_of(&at_member.link.source_for(at_primary.link.address())).await?;
    add_meet(&mut by_member, &ip.to_string(), &of_primary.myself);
    let ip = gossip::ip_of(&at_primary.link.source_for(at_member.link.address())).await?;
    add_meet(&mut by_primary, &ip.to_string(), &own.myself);
    // An id that was lost with a nodes.conf looks connected for a moment. The server at its address may still claim slots.
    let members = at_member.links.shards().members_of_cluster(&at_member.action.group);
    let running: Vec<_> =
        members.iter().map(|(_, member)| member).filter_map(ShardMember::present_id).collect();
    for node in of_primary.others.iter().filter(|node| running.contains(&node.id.as_str())) {
        if node.is_connected && node.bus_port > NO_PORT && own.node(&node.id).is_none() {
            add_meet(&mut by_member, &node.ip, node);
        }
    }
    let (of_member, of_primary) =
        join(at_member.exchange(&by_member), at_primary.exchange(&by_primary)).await;
    of_member?.all_accepted("CLUSTER")?;
    of_primary?.all_accepted("CLUSTER")
}

fn add_meet(commands: &mut Commands, ip: &str, node: &ClusterNode) {
    commands.add(&["CLUSTER", "MEET", ip, &node.port.to_string(), &node.bus_port.to_string()]);
}

fn add_ranges<'a>(commands: &'a mut Commands, subcommand: &str, slots: &Slots) -> &'a mut Commands {
    let bounds: Vec<String> =
        slots.ranges().flat_map(|range| [range.start().to_string(), range.end().to_string()]).collect();
    commands.add(
        &["CLUSTER", subcommand].into_iter().chain(bounds.iter().map(String::as_str)).collect::<Vec<_>>(),
    )
}

/// The slots that the member must give up before it meets any server. Fails for a server that must not join at all.
///
/// A server without its nodes.conf claims the slots of its keys under the epoch 0. If it met another primary with that epoch,
/// it would take the highest epoch, and the real owners would delete their keys.
fn usurped_slots(own: &Topology, of_primary: &Topology) -> Result<Slots, Fault> {
    const REMEDY: &str = "correct its address; or stop it, delete its nodes.conf and its data, and start it";
    let ClusterNode { slots, config_epoch, .. } = &own.myself;
    let is_stranger = own.all().all(|node| of_primary.node(&node.id).is_none());
    if !is_stranger && *config_epoch > 0 {
        return Ok(Slots::default());
    }
    if is_stranger && !own.others.is_empty() {
        return Err(Fault::permanent("it belongs to another Redis Cluster", REMEDY));
    }
    let stronger = of_primary.all().filter(|node| node.config_epoch > *config_epoch);
    let usurped = slots.common(&stronger.flat_map(|node| node.slots.ranges()).collect());
    if is_stranger && usurped != *slots {
        let what = "it knows no other server, and could take slots from their owners";
        return Err(Fault::permanent(what, REMEDY));
    }
    Ok(usurped)
}
