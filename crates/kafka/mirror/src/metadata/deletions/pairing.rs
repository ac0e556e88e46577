//! What a cluster remembers of one of its topics: its copies on other clusters, its groups, and its deletion.
//!
//! It is stored as the metadata of an offset of the topic's first partition. So it goes away with the topic, and
//! survives the mirror's node. Readers that do not fit are on further *pages*, each in a consumer group of its own.

use futures::future::try_join_all;
use primacy_base::CollectOrdered;
use primacy_kafka::calls::{CommittedOffset, TopicPartition, commit, committed};
use primacy_kafka::link::{Cluster, LinkError, Topology};
use primacy_kafka::progress::own_name;
use std::collections::{BTreeMap, BTreeSet};
use uuid::Uuid;

/// The most readers on a page. Brokers accept 4 KiB of metadata.
const READERS_MAX: usize = 250;

/// An operator's request to copy a topic anew. It is stored as the offset of the pairing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RecopyRequest {
    Absent = 0,
    /// No mirror has seen the request yet. A stored 1, of version 0.5.0, is no request.
    Waiting = 2,
    /// A mirror has begun to save what only the standby has. That may take long.
    Accepted = 3,
    /// The mirror has kept the topic, and its status says why.
    Failed = 4,
}

/// The pairings, by the name of the topic.
pub(super) type Pairings = BTreeMap<String, Pairing>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Pairing {
    /// The id of the topic on this cluster.
    pub(super) id: Uuid,
    /// When the topic's copy began, in milliseconds since 1970. 0 for a copy that was found: it may be of any age.
    pub(super) began_ms: u64,
    /// The ids of the topic on other clusters, by [`cluster_key`].
    pub(super) copies: BTreeMap<u32, Uuid>,
    /// The groups that had offsets of it at the source: see `groups`.
    pub(super) readers: BTreeSet<u64>,
    pub(super) deleted: Option<TopicDeletion>,
}

/// The source has deleted the topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct TopicDeletion {
    /// When the mirror found that, in milliseconds since 1970.
    pub(super) at_ms: u64,
    /// The sum of the ends of its partitions, if its records are saved in files.
    pub(super) saved_ends: Option<i64>,
}

/// The consumer group whose offsets hold the pairings.
pub(crate) fn pairings_group(group: &str) -> String {
    format!("{}:topics", own_name(group))
}

/// All consumer groups in which a cluster has pairings and their pages.
pub(crate) async fn pairings_groups(cluster: &Cluster, group: &str) -> Result<Vec<String>, LinkError> {
    let stored = StoredPairings::read(cluster, group).await?;
    Ok((0..stored.pages.len())
        .map(|page| page_group(&stored.group, page))
        .chain([stored.group.clone()])
        .collect())
}

/// A short hash of a cluster id, which may be any text.
pub(super) fn cluster_key(cluster: &Topology) -> u32 {
    crc32c::crc32c(cluster.cluster_id.as_bytes())
}

impl Pairing {
    pub(super) fn new(id: Uuid, began_ms: u64) -> Pairing {
        let (copies, readers) = (BTreeMap::new(), BTreeSet::new());
        Pairing { id, began_ms, copies, readers, deleted: None }
    }

    /// The id of its original, if the source lists that one under this name.
    pub(super) fn living_original(&self, source: &Topology, name: &str) -> Option<Uuid> {
        let id = source.topics.get(name)?.id;
        (self.copies.get(&cluster_key(source)) == Some(&id)).then_some(id)
    }

    /// The id of its original, if the source lists none or another one under this name.
    pub(super) fn missing_original(&self, source: &Topology, name: &str) -> Option<Uuid> {
        self.copies
            .get(&cluster_key(source))
            .copied()
            .filter(|_| self.living_original(source, name).is_none())
    }

    fn text(&self) -> String {
        let number = |number: Option<i64>| number.map_or_default(|number| number.to_string());
        let copies: Vec<String> =
            self.copies.iter().map(|(cluster, id)| format!("{cluster:x}={id}")).collect();
        let mut pages = self.reader_pages().into_iter();
        let readers = pages.next().unwrap_or_default();
        let deleted = self.deleted.map(|deleted| format!("{}={}", deleted.at_ms, number(deleted.saved_ends)));
        let (Pairing { id, began_ms, .. }, deleted) = (self, deleted.unwrap_or_default());
        format!("{id};{began_ms};{};{readers};{deleted};{}", copies.join(","), pages.len())
    }

    /// The first one is a part of the text.
    fn reader_pages(&self) -> Vec<String> {
        let readers: Vec<String> = self.readers.iter().map(|reader| format!("{reader:x}")).collect();
        readers.chunks(READERS_MAX).map(|page| page.join(",")).collect()
    }

    /// Later versions may add fields at the end.
    fn parse(text: &str) -> Option<Pairing> {
        let fields: Vec<&str> = text.split(';').collect();
        let [id, began_ms, copies, readers, deleted, ..] = fields[..] else {
            return None;
        };
        let copy = |copy: &str| {
            let (cluster, id) = copy.split_once('=')?;
            Some((u32::from_str_radix(cluster, 16).ok()?, id.parse().ok()?))
        };
        let deleted = deleted.split_once('=').and_then(|(at_ms, saved_ends)| {
            Some(TopicDeletion { at_ms: at_ms.parse().ok()?, saved_ends: saved_ends.parse().ok() })
        });
        Some(Pairing {
            id: id.parse().ok()?,
            began_ms: began_ms.parse().ok()?,
            copies: copies.split(',').filter_map(copy).collect(),
            readers: parse_readers(readers).collect(),
            deleted,
        })
    }
}

/// What one cluster stores.
pub(super) struct StoredPairings {
    group: String,
    offsets: BTreeMap<TopicPartition, CommittedOffset>,
    /// The further pages of readers.
    pages: Vec<BTreeMap<TopicPartition, CommittedOffset>>,
}

impl StoredPairings {
    pub(super) async fn read(cluster: &Cluster, group: &str) -> Result<StoredPairings, LinkError> {
        let group = pairings_group(group);
        let offsets = committed(cluster, &group).await?;
        let count = offsets.values().map(|stored| further_pages(&stored.metadata)).max().unwrap_or(0);
        let names: Vec<String> = (0..count).map(|page| page_group(&group, page)).collect();
        let pages = try_join_all(names.iter().map(|name| committed(cluster, name))).await?;
        Ok(StoredPairings { group, offsets, pages })
    }

    /// The pairings of the topics that this cluster has now.
    pub(super) fn pairings(&self, topology: &Topology) -> Pairings {
        let of_topic = |(name, topic): (&String, &primacy_kafka::link::Topic)| {
            Some((name.clone(), self.pairing(name).filter(|pairing| pairing.id == topic.id)?))
        };
        topology.topics.iter().filter_map(of_topic).collect_ordered()
    }

    /// Writes those pairings that differ from the stored ones.
    pub(super) async fn write(&self, cluster: &Cluster, pairings: &Pairings) -> Result<(), LinkError> {
        let (mut offsets, mut pages) = (BTreeMap::new(), BTreeMap::<_, BTreeMap<_, _>>::new());
        for (name, pairing) in
            pairings.iter().filter(|(name, pairing)| self.pairing(name).as_ref() != Some(pairing))
        {
            offsets.insert(place(name), CommittedOffset { offset: 0, metadata: pairing.text() });
            for (page, metadata) in pairing.reader_pages().into_iter().skip(1).enumerate() {
                let of_page = pages.entry(page_group(&self.group, page)).or_default();
                of_page.insert(place(name), CommittedOffset { offset: 0, metadata });
            }
        }
        // First the pages, so that no pairing counts one from long ago.
        try_join_all(pages.iter().map(|(group, of_page)| commit(cluster, group, of_page))).await?;
        commit(cluster, &self.group, &offsets).await
    }

    pub(super) fn recopy_request(&self, name: &str) -> RecopyRequest {
        match self.offsets.get(&place(name)).map(|stored| stored.offset) {
            Some(1 | 2) => RecopyRequest::Waiting,
            Some(3) => RecopyRequest::Accepted,
            Some(4) => RecopyRequest::Failed,
            _ => RecopyRequest::Absent,
        }
    }

    pub(super) async fn set_recopy_request(
        &self,
        cluster: &Cluster,
        names: &[&String],
        request: RecopyRequest,
    ) -> Result<(), LinkError> {
        let offset = |name: &&String| {
            let metadata = self.offsets.get(&place(name)).map_or_default(|stored| stored.metadata.clone());
            (place(name), CommittedOffset { offset: request as i64, metadata })
        };
        commit(cluster, &self.group, &names.iter().map(offset).collect()).await
    }

    fn pairing(&self, name: &str) -> Option<Pairing> {
        let text = &self.offsets.get(&place(name))?.metadata;
        let mut pairing = Pairing::parse(text)?;
        let pages = self.pages.iter().take(further_pages(text)).filter_map(|page| page.get(&place(name)));
        pairing.readers.extend(pages.flat_map(|page| parse_readers(&page.metadata)));
        Some(pairing)
    }
}

/// How many further pages the text of a pairing names.
fn further_pages(text: &str) -> usize {
    text.split(';').nth(5).and_then(|count| count.parse::<u16>().ok()).map_or(0, usize::from)
}

fn page_group(pairings_group: &str, page: usize) -> String {
    format!("{pairings_group}:{page}")
}

fn parse_readers(page: &str) -> impl Iterator<Item = u64> {
    page.split(',').filter_map(|reader| u64::from_str_radix(reader, 16).ok())
}

fn place(name: &str) -> TopicPartition {
    (name.into(), 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pairing_survives_its_text_and_fits_into_an_offset() {
        let mut pairing = Pairing::new(Uuid::max(), u64::MAX);
        assert_eq!(Pairing::parse(&pairing.text()).as_ref(), Some(&pairing));
        pairing.copies = (0..8).map(|cluster| (u32::MAX - cluster, Uuid::max())).collect();
        pairing.readers = (0..READERS_MAX as u64).map(|reader| (1 << 48) - 1 - reader).collect();
        for saved_ends in [None, Some(i64::MAX)] {
            pairing.deleted = Some(TopicDeletion { at_ms: u64::MAX, saved_ends });
            assert_eq!(Pairing::parse(&format!("{};later", pairing.text())).as_ref(), Some(&pairing));
            assert!(pairing.text().len() <= 4_096, "{}", pairing.text().len());
        }
        assert_eq!(Pairing::parse(""), None);
    }
}
