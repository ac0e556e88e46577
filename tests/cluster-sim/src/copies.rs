//! What people do when they rehearse: they start a copy of a node, ask whether it could be added, and set a host back
//! to an image.
//!
//! - `copy_is_inert`: a copy knows no leader, and sends neither votes nor entries.
//! - `takes_part` (in `check/`): the original goes on.
//! - `set_back_is_known`: the leader names a follower that has lost acknowledged entries, and that follower halts.
//! - `closed_port_is_known`: the leader knows that a follower runs and is not reached, and counts no answer of it.

use crate::client;
use crate::cluster::{Cluster, Crash, RunningNode};
use crate::executor::Clock;
use crate::net::Firewall;
use crate::operator;
use crate::setup::peer;
use primacy_consensus::{Consensus, HaltReason, Member, NodeChange, Peer};
use primacy_core::NodeId;
use primacy_core::view::AddressProof;
use primacy_core::view::LogFault;
use primacy_core::view::NODE_SILENCE_MAX;
use primacy_sim::Dice;
use std::time::Duration;

/// The copy of node N runs on host N plus this number. No address leads there.
pub(crate) const COPY_HOSTS_FROM: u64 = 500;

/// How many runs have a copy, how many end with a host that is set back, and how many others with a closed port.
const PERCENT: u64 = 25;

/// The interval between two checks.
const EVERY: Duration = Duration::from_millis(100);

/// The time limit of one command.
const WITHIN: Duration = Duration::from_secs(2);

/// The time within which a leader finds that a follower takes no log, in microseconds.
const KNOWN_WITHIN_US: u64 = 10_000_000;

/// The first mark that this module proposes.
const MARKS_FROM: u64 = 950_000_000;

/// In some runs, starts a copy of a node amid the other faults, and watches it until the run ends.
pub(crate) async fn start_copy(cluster: Cluster) {
    let setup = cluster.setup();
    let mut dice = Dice::new(setup.seed, 120);
    if !dice.chance(PERCENT) {
        return;
    }
    let (node, has_data) = (1 + dice.below(setup.nodes), dice.chance(60));
    cluster.executor().sleep_until_us(dice.range(2_000_000, setup.calm_us)).await;
    let Some(config) = setup.config(node, None) else { return };
    if !operator::is_registered(&cluster, node).await {
        return;
    }
    let host = COPY_HOSTS_FROM + node;
    let disk = cluster.disk(node).image();
    if !has_data {
        disk.empty(false);
    }
    cluster.checker().count(if has_data { "copies" } else { "empty_copies" });
    cluster.trace(|| format!("-- a copy of node {node} starts; with its data: {has_data}"));
    let clock = Clock {
        began_us: cluster.executor().now_us(),
        first_us: primacy_runtime::FIRST_MOMENT.0,
        fast_ppm: 0,
    };
    let place = cluster.executor().begin(host, clock);
    let there = cluster.clone();
    cluster.executor().spawn_at(place, async move {
        let Ok(opened) = primacy_storage::open_on(disk.mount()) else { return };
        // An empty copy whose original is down takes itself for that node with an emptied disk, and ends.
        let Ok(copy) = Consensus::start_on(config, there.net().transport(host), opened).await else { return };
        there.net().listen(place, &copy);
        watch_copy(&there, host, &copy).await;
    });
    // The leader asks for the successor only if the original has not answered a moment before.
    if dice.chance(50) {
        cluster.net().set_node_port(node, Firewall::Refuses);
        let there = cluster.clone();
        cluster.beside(async move {
            primacy_runtime::sleep(EVERY).await;
            there.net().set_node_port(node, Firewall::Admits);
        });
    }
    ask_to_add_successor(&cluster, node).await;
}

async fn watch_copy(cluster: &Cluster, host: u64, copy: &Consensus) {
    let mut is_refuted = false;
    while copy.leadership().borrow().leader.is_none() && !cluster.net().has_taken_part(host) {
        if !is_refuted && *copy.address_proof().borrow() == AddressProof::Refuted {
            is_refuted = true;
            cluster.checker().count("copies_refuted");
        }
        primacy_runtime::sleep(EVERY).await;
    }
    let text = format!("the copy of node {} takes part", host - COPY_HOSTS_FROM);
    cluster.checker().violate("copy_is_inert", cluster.executor().now_us(), text);
}

/// A dry run of what a copy without its data asks for, if it may rejoin by itself.
async fn ask_to_add_successor(cluster: &Cluster, node: u64) {
    let (Some(leader), Some(original), Some(id)) = (cluster.leader(), peer(node), NodeId(node).successor())
    else {
        return;
    };
    let (consensus, change) = (leader.consensus.clone(), NodeChange::Add(Peer { id, ..original }));
    cluster.within(&leader, async move { consensus.check_change(change, WITHIN).await.is_ok() }).await;
}

/// In some runs, sets a follower of a healthy cluster back to an image, or restarts it behind a closed port.
pub(crate) async fn hurt_a_follower(cluster: &Cluster) {
    let mut dice = Dice::new(cluster.setup().seed, 121);
    let is_set_back = dice.chance(PERCENT);
    let Some(leader) = cluster.leader().filter(|_| is_set_back || dice.chance(PERCENT)) else { return };
    let members = || cluster.executor().at(leader.place, || leader.consensus.membership().nodes);
    let term = || leader.consensus.leadership().borrow().term;
    let first_term = term();
    let still_leads = || cluster.leading() == Some(NodeId(leader.place.node)) && term() == first_term;
    let is_sound = |id: &NodeId| !cluster.is_emptied(id.0);
    let Some(follower) = members().into_keys().filter(is_sound).find(|id| id.0 != leader.place.node) else {
        return;
    };
    let image = cluster.disk(follower.0).image();
    if !all_acknowledge_more(cluster, &leader).await || !still_leads() {
        return;
    }
    let (fault, invariant) =
        if is_set_back { ("set_back", "set_back_is_known") } else { ("closed_port", "closed_port_is_known") };
    cluster.trace(|| format!("-- node {follower}: {fault}"));
    cluster.kill(follower.0, Crash::Host);
    if is_set_back {
        cluster.replace_disk(follower.0, image);
        cluster.checker().set_back = Some(follower.0);
    } else {
        cluster.net().set_node_port(follower.0, Firewall::Refuses);
    }
    cluster.start(follower.0);
    let until_us = cluster.executor().now_us() + KNOWN_WITHIN_US;
    // Only the leader that had the acknowledgement can notice the loss.
    while still_leads() {
        let is_named = members().get(&follower).is_some_and(|member| {
            if is_set_back { member.log_fault == Some(LogFault::SetBack) } else { is_unreached(member) }
        });
        let halt_reason = cluster.process(follower.0).and_then(|process| process.halted.borrow().clone());
        if is_named && halt_reason == is_set_back.then_some(HaltReason::SetBack { node: follower }) {
            return cluster.checker().count(fault);
        }
        let now_us = cluster.executor().now_us();
        if now_us >= until_us {
            let text = format!("node {follower} goes on; the leader names it: {is_named}");
            return cluster.checker().violate(invariant, now_us, text);
        }
        primacy_runtime::sleep(EVERY).await;
    }
}

fn is_unreached(member: &Member) -> bool {
    member.caller_proof == Some(AddressProof::Missing) && member.last_ack_age > Some(NODE_SILENCE_MAX)
}

/// Commits new entries, and returns whether all sound nodes have acknowledged them.
async fn all_acknowledge_more(cluster: &Cluster, leader: &RunningNode) -> bool {
    for mark in MARKS_FROM..MARKS_FROM + 3 {
        if !client::propose(cluster, leader, mark, WITHIN).await {
            return false;
        }
    }
    let wanted = cluster.checker().applied();
    primacy_runtime::sleep(WITHIN).await;
    let members = cluster.executor().at(leader.place, || leader.consensus.membership().nodes);
    members.keys().all(|id| cluster.is_emptied(id.0) || cluster.checker().holds(id.0).0 >= wanted)
}
