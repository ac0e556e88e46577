//! Writers that find the primary through the SDK, writers that each stay with one member, and writers that
//! use the gates.

use parking_lot::Mutex;
use std::time::Duration;

use anyhow::{Context, Result};
use futures::FutureExt;
use futures::future::BoxFuture;
use primacy_client::Client;
use primacy_testbed::load::{RunId, StaticLocate};
use primacy_testbed::redis_cluster::shard_gate;
use primacy_testbed::{Load, LoadOptions, Locate, Shard, ShardedLoad, Target};

use crate::fault::SITES;
use crate::history::Level;
use crate::schedule::Entrance;
use crate::world::{AddressBook, GROUP, NodeAddresses, World};

const WRITERS: u16 = 3;
const PACE: Duration = Duration::from_millis(6);
const RETRY: Duration = Duration::from_millis(10);
/// Only a safety limit: an act stops its writers earlier.
const DURATION_MAX: Duration = Duration::from_mins(30);
const LOOKUP_WITHIN: Duration = Duration::from_secs(2);
const GATE_TIMEOUT: Duration = Duration::from_secs(3);

fn options(prefix: &str) -> LoadOptions {
    LoadOptions {
        writers: WRITERS,
        pace: Some(PACE),
        duration_max: DURATION_MAX,
        key_prefix: format!("{{b}}{prefix}"),
        retry_pause: RETRY,
        ..LoadOptions::default()
    }
}

/// What the direct writers add to an outage themselves: their pauses, and one timeout if the old primary is silent.
pub(crate) fn direct_delay(is_silent: bool) -> Duration {
    let timeout = if is_silent { options("direct").response_timeout } else { Duration::ZERO };
    PACE + RETRY + timeout
}

pub(super) fn direct(world: &World) -> Result<Load> {
    let options =
        LoadOptions { strays: world.d.targets(), stray_pace: Duration::from_millis(4), ..options("direct") };
    let pems = world.d.cluster.admin_pems()?;
    Load::start(options, SdkLocate { address_book: world.address_book.clone(), pems, open: Mutex::default() })
}

pub(super) fn gated(world: &World) -> Result<Load> {
    // Without direct writers, no refusal shows that a process was demoted before it was promoted again.
    let run_id = match world.setting.entrance {
        Entrance::Direct => RunId::Process,
        Entrance::Gate => RunId::Lineage,
    };
    // A gate sends each write over the WAN, and each reply waits for the witness or for another site.
    // These writers give up before a gate does, and try the next one. The clients in `levels` wait.
    let options =
        LoadOptions { response_timeout: GATE_TIMEOUT, through_gate: true, run_id, ..options("gated") };
    Load::start(options, GateLocate { address_book: world.address_book.clone(), shard: 1 })
}

/// The writers of another shard than the first: direct, and through the gates.
pub(crate) fn shard_writers(world: &World, shard: &Shard) -> Result<(Load, Load)> {
    let light = |name: &str| LoadOptions {
        duration_max: DURATION_MAX,
        ..ShardedLoad::light(&format!("{}{name}", shard.tag))
    };
    let direct = LoadOptions { strays: shard.group.targets(), stray_pace: RETRY, ..light("direct") };
    let gated = LoadOptions {
        writers: WRITERS,
        response_timeout: GATE_TIMEOUT,
        through_gate: true,
        ..light("gated")
    };
    let gates = GateLocate { address_book: world.address_book.clone(), shard: shard.number };
    Ok((Load::start(direct, StaticLocate::new(shard.group.targets()))?, Load::start(gated, gates)?))
}

/// Finds the primary through the SDK, which knows all present nodes.
struct SdkLocate {
    address_book: AddressBook,
    /// With TLS: the authority, the certificate and the key.
    pems: Option<[String; 3]>,
    open: Mutex<Option<(Vec<String>, Client)>>,
}

impl SdkLocate {
    fn client(&self) -> Result<Client> {
        let endpoints: Vec<String> =
            self.address_book.all().into_iter().map(|NodeAddresses { grpc, .. }| grpc).collect();
        let mut open = self.open.lock();
        if let Some((_, client)) = open.as_ref().filter(|(known, _)| *known == endpoints) {
            return Ok(client.clone());
        }
        let mut builder = Client::builder(endpoints.clone()).deadline(LOOKUP_WITHIN);
        if let Some([ca, certificate, key]) = self.pems.clone() {
            builder = builder.authorities(ca).certificate(certificate, key);
        }
        let client = builder.build()?;
        Ok(open.insert((endpoints, client)).1.clone())
    }

    async fn ask(&self, failed: Option<&Target>) -> Result<Target> {
        let client = self.client()?;
        let mut primary = client.primary(GROUP).await?;
        if failed.is_some_and(|failed| primary.member.as_ref() == Some(&failed.member)) {
            client.report_failure(GROUP, primary.epoch);
            primary = client.primary_after(&primary, RETRY).await?;
        }
        let (member, address) = primary.member.zip(primary.address).context("no primary yet")?;
        Ok(Target::new(member, address))
    }
}

impl Locate for SdkLocate {
    fn locate<'a>(&'a self, failed: Option<&'a Target>) -> BoxFuture<'a, Result<Target>> {
        self.ask(failed).boxed()
    }
}

/// Tries the gates in turn.
struct GateLocate {
    address_book: AddressBook,
    /// The number of the shard. The address book has the ports of the first.
    shard: u16,
}

/// The name of a site's gate in the ledger.
pub(crate) fn gate_name(site: usize) -> String {
    format!("gate {}", SITES[site % SITES.len()])
}

impl Locate for GateLocate {
    fn locate<'a>(&'a self, failed: Option<&'a Target>) -> BoxFuture<'a, Result<Target>> {
        let after = |failed: &Target| (0..SITES.len()).find(|site| gate_name(*site) == failed.member);
        let site = failed.and_then(after).map_or(0, |site| (site + 1) % SITES.len());
        let node = self.address_book.at(site).context("no gate is known");
        let address = node.and_then(|node| shard_gate(node.gate(Level::Strong), self.shard - 1));
        std::future::ready(address.map(|address| Target::new(gate_name(site), address))).boxed()
    }
}
