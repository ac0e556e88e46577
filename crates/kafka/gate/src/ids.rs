//! The ids that clients see: the same on every cluster of a group, and at every gate.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use primacy_base::Epoch;
use ring::digest::{SHA256, digest};
use std::collections::HashMap;
use uuid::Uuid;

/// The producer ids from here on are those of gates. Brokers count theirs from zero.
const PRODUCER_ID_MIN: i64 = 1 << 62;

/// The bits of an id that a coordinator of transactions may use.
const TAG_SHIFT: u32 = 44;

/// The cluster id of a group.
pub(crate) fn cluster_id(group: &str) -> String {
    URL_SAFE_NO_PAD.encode(hash(group).as_bytes())
}

/// The id of a topic.
pub(crate) fn topic_id(name: &str) -> Uuid {
    hash(name)
}

fn hash(name: &str) -> Uuid {
    let mut bytes = [0; 16];
    bytes.copy_from_slice(&digest(&SHA256, name.as_bytes()).as_ref()[..16]);
    // In base64 the id then begins with a letter. Kafka's tools would take a dash for an option.
    bytes[0] &= 0x7f;
    Uuid::from_bytes(bytes)
}

/// The id for a new idempotent producer. No cluster gives this id to another producer.
pub(crate) fn new_producer_id() -> i64 {
    PRODUCER_ID_MIN | (rand::random::<i64>() & (PRODUCER_ID_MIN - 1))
}

/// The id under which the brokers know a producer during one epoch.
///
/// A cluster that becomes active again remembers the old sequence numbers of a producer, and would refuse its
/// present ones. So each epoch has other ids. The difference is a multiple of the polynomial of CRC-32C, so the
/// checksum of a batch stays valid.
pub(crate) fn producer_id_in(epoch: Epoch, id: i64) -> i64 {
    if id < PRODUCER_ID_MIN {
        return id;
    }
    flipped(id, (epoch.0 as u32) & (u32::MAX >> 2))
}

/// Flips these high bits of an id, and those low bits that keep the checksum of a batch.
fn flipped(id: i64, high: u32) -> i64 {
    let remainder = crc32c::crc32c(&high.to_be_bytes()) ^ crc32c::crc32c(&[0; 4]);
    id ^ (i64::from(high) << 32 | i64::from(remainder.swap_bytes()))
}

/// What the id of a client's producer says of the epoch in which it began.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum ProducerTag {
    /// The id has no tag: the producer is not transactional, or did not get its id from a gate that tags.
    No,
    /// The tag is that of the present epoch, and the brokers know the producer under this id.
    Present(i64),
    /// The tag is that of another epoch.
    Stale,
}

/// The bits of an id above those of its coordinator: a flag, and the low 16 bits of the epoch.
fn tag_of(epoch: Epoch) -> u32 {
    1 << 16 | u32::from(epoch.0 as u16)
}

/// The id that a client gets for the one that a coordinator of transactions gave.
pub(crate) fn tag(epoch: Epoch, id: i64) -> i64 {
    if id >> TAG_SHIFT == 0 { flipped(id, tag_of(epoch) << (TAG_SHIFT - 32)) } else { id }
}

pub(crate) fn untag(epoch: Epoch, id: i64) -> ProducerTag {
    match id >> TAG_SHIFT {
        tag if tag == i64::from(tag_of(epoch)) => {
            ProducerTag::Present(flipped(id, tag_of(epoch) << (TAG_SHIFT - 32)))
        }
        tag if tag >> 16 == 1 => ProducerTag::Stale,
        _ => ProducerTag::No,
    }
}

/// The topic ids of one cluster, and those that clients see.
#[derive(Debug, Default)]
pub(crate) struct TopicIds {
    shown: HashMap<Uuid, Uuid>,
    real: HashMap<Uuid, Uuid>,
}

impl TopicIds {
    /// Notes the id that the cluster has for a topic. Returns the id that clients see.
    pub(crate) fn learn(&mut self, name: &str, real: Uuid) -> Uuid {
        if real.is_nil() {
            return real;
        }
        if let Some(shown) = self.shown(real) {
            return shown;
        }
        let shown = topic_id(name);
        self.shown.insert(real, shown);
        if let Some(deleted) = self.real.insert(shown, real) {
            self.shown.remove(&deleted);
        }
        shown
    }

    pub(crate) fn shown(&self, real: Uuid) -> Option<Uuid> {
        self.shown.get(&real).copied()
    }

    pub(crate) fn real(&self, shown: Uuid) -> Option<Uuid> {
        self.real.get(&shown).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_depend_on_the_name_alone() {
        // Clients keep these ids while gates are upgraded.
        assert_eq!(topic_id("orders").simple().to_string(), "1c168adb00d208e42f93314529f1fa9c");
        assert_eq!(cluster_id("events"), "BiQXuefDcgvLMmPNhzsJiQ");
    }

    #[test]
    fn a_topic_that_is_created_again_keeps_its_id() {
        let (mut ids, [old, new]) = (TopicIds::default(), [1, 2].map(Uuid::from_u128));
        let shown = ids.learn("orders", old);
        assert_eq!((ids.learn("orders", new), ids.real(shown), ids.shown(old)), (shown, Some(new), None));
        assert_eq!(ids.learn("unknown", Uuid::nil()), Uuid::nil());
    }

    #[test]
    fn a_transactional_producer_is_stale_in_every_other_epoch() {
        let id = tag(Epoch(7), 4_001);
        assert_eq!(
            [6, 7, 8].map(|epoch| untag(Epoch(epoch), id)),
            [ProducerTag::Stale, ProducerTag::Present(4_001), ProducerTag::Stale]
        );
        for other in [-1, 4_001, new_producer_id()] {
            assert_eq!(untag(Epoch(7), other), ProducerTag::No);
        }
        assert_eq!(tag(Epoch(7), -1), -1);
    }

    #[test]
    fn each_epoch_has_other_producer_ids_and_those_of_brokers_stay() {
        let id = new_producer_id();
        let [first, second] = [7, u64::MAX].map(|epoch| producer_id_in(Epoch(epoch), id));
        assert!(first != second && first.min(second) >= PRODUCER_ID_MIN, "{first} {second}");
        assert_eq!([-1, 0, 1_000].map(|id| producer_id_in(Epoch(7), id)), [-1, 0, 1_000]);
    }
}
