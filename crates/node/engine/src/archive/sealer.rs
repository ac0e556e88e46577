//! The leader's part: it begins the archive, seals volumes, and lets them expire.

use super::{Archivist, head_of};
use futures::future::join_all;
use primacy_consensus::archive::Volume;
use primacy_core::state::apply::archive::{digest, horizon};
use primacy_core::{AdminCommand, ArchiveCommand, ArchiveSeries, Moment, NodeId, Seal, State, WallTime};
use primacy_rules::upkeep::archive::{self, DueVolume};
use primacy_runtime::{blocking, now, sleep, wall};
use primacy_wire::archive::{item_of_entry, item_of_record};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const EVERY: Duration = Duration::from_secs(2);
const COMMITTED_WITHIN: Duration = Duration::from_secs(10);
/// A node that has been silent for longer gets no volume: it would delay the others.
const SILENT_AFTER: Duration = Duration::from_secs(3);

struct Sealer<'a> {
    archivist: &'a Archivist,
    /// The archive's clock, and since when this node has seen it stand there.
    clock: (WallTime, Moment),
    /// The volume of each series that waits for nodes. It is offered again unchanged, so that no files pile up.
    offers: BTreeMap<ArchiveSeries, Offer>,
}

struct Offer {
    volume: Arc<Volume>,
    seal: Seal,
    stored_by: BTreeSet<NodeId>,
}

pub(super) async fn run(archivist: &Archivist) {
    let mut sealer = Sealer { archivist, clock: (WallTime(0), now()), offers: BTreeMap::new() };
    loop {
        sleep(EVERY).await;
        sealer.round().await;
    }
}

impl Sealer<'_> {
    async fn round(&mut self) {
        let consensus = &self.archivist.consensus;
        let archive = consensus.read(|state| state.admin.archive.clone());
        if let Some(archive) = archive.as_ref().filter(|archive| archive.clock != self.clock.0) {
            self.clock = (archive.clock, now());
        }
        if !consensus.has_authority() {
            return self.offers.clear();
        }
        let Some(archive) = archive else { return self.begin().await };
        if let Some(clock) = archive::next_clock(&archive, now().since(self.clock.1), wall()) {
            self.commit(ArchiveCommand::AdvanceClock(clock)).await;
        }
        for series in ArchiveSeries::ALL {
            while self.seal(series).await == Some(true) {}
            self.expire(series).await;
        }
    }

    async fn begin(&self) {
        let Archivist { consensus, .. } = self.archivist;
        if consensus.read(|state| state.admin.since.is_none()) {
            return;
        }
        let clock = consensus.read(|state| archive::first_clock(&state.admin, wall()));
        self.commit(ArchiveCommand::AdvanceClock(clock)).await;
    }

    /// None if no volume is due. Otherwise whether it was sealed.
    async fn seal(&mut self, series: ArchiveSeries) -> Option<bool> {
        let (archivist, kept) = (self.archivist, self.offers.remove(&series));
        let due = archivist.consensus.read(|state| archive::due_volume(state, series, wall()))?;
        let mut offer = match kept.filter(|offer| offer.seal.number == archivist.head(series).last + 1) {
            Some(offer) => offer,
            None => blocking(archivist.consensus.read(|state| offer_of(state, series, &due))?).await.ok()?,
        };
        self.spread(&mut offer).await;
        let nodes = archivist.consensus.membership().nodes;
        let nodes: Vec<_> =
            nodes.iter().map(|(id, node)| (node.voter, offer.stored_by.contains(id))).collect();
        if !due.is_durable(&nodes) {
            self.offers.insert(series, offer);
            return Some(false);
        }
        Some(self.commit(ArchiveCommand::Seal(offer.seal)).await)
    }

    /// Sends the volume to the nodes that lack it.
    async fn spread(&self, offer: &mut Offer) {
        let mut nodes = self.archivist.consensus.membership().nodes;
        nodes.retain(|id, node| {
            !offer.stored_by.contains(id) && node.last_ack_age.is_some_and(|age| age < SILENT_AFTER)
        });
        let sent: Vec<_> = nodes
            .iter()
            .map(|(id, node)| self.archivist.store_at(*id, &node.address, offer.volume.clone()))
            .collect();
        for (id, stored) in nodes.keys().zip(join_all(sent).await) {
            match stored {
                Ok(()) => drop(offer.stored_by.insert(*id)),
                Err(cause) => {
                    tracing::warn!(node = id.0, cause, "a node has not stored a volume of the archive");
                }
            }
        }
    }

    async fn expire(&self, series: ArchiveSeries) {
        let Archivist { consensus, files, .. } = self.archivist;
        let (head, horizon) = consensus.read(|state| (head_of(state, series), horizon(&state.admin, series)));
        if let Some((number, until)) = files.expired(series, &head, horizon)
            && self.commit(ArchiveCommand::Expire { series, number, until }).await
        {
            tracing::info!(series = series.word(), %until, "the oldest volumes of the archive have expired");
        }
    }

    /// The next round plans again what was not committed.
    async fn commit(&self, command: ArchiveCommand) -> bool {
        let committed =
            self.archivist.consensus.propose(AdminCommand::Archive(command).into(), COMMITTED_WITHIN).await;
        committed.inspect_err(|error| tracing::debug!(%error, "the archive was not changed")).is_ok()
    }
}

/// Takes the items from the state. The result encodes them, which needs no lock.
fn offer_of(state: &State, series: ArchiveSeries, due: &DueVolume) -> Option<impl FnOnce() -> Offer + use<>> {
    let (admin, head, keys) = (&state.admin, head_of(state, series), due.keys.clone());
    let digest = digest(admin, series, &keys)?;
    let (entries, records): (Vec<_>, Vec<_>) = match series {
        ArchiveSeries::Audit => (admin.audit.entries().iter().take(keys.len()).cloned().collect(), vec![]),
        ArchiveSeries::Records => (
            vec![],
            keys.iter().filter_map(|key| Some((*key, admin.journal.records.get(key)?.clone()))).collect(),
        ),
    };
    Some(move || {
        let records = records.iter().map(|(key, record)| item_of_record(*key, record));
        let volume = Volume::after(
            series,
            &head,
            entries.iter().map(|entry| item_of_entry(entry)).chain(records).collect(),
        );
        let seal = Seal { series, number: volume.number, hash: volume.hash.clone(), keys, digest };
        Offer { volume: Arc::new(volume), seal, stored_by: BTreeSet::new() }
    })
}
