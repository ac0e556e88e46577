//! A Redis Cluster as the sum of its shards. It has only those shards that the caller has asked for, and may see.

use crate::assessment::{Condition, condition_word};
use crate::screen::units::{count, plural};
use crate::status::{GroupStatusReport, StatusReport};
use crate::vocabulary::Writes;
use primacy_core::Slots;
use primacy_wire::v1;
use serde::Serialize;
use std::collections::BTreeMap;

/// After many moves a shard has hundreds of ranges, and a table shows only their number.
const RANGES_WIDTH: usize = 24;
/// The status of one shard lists so many ranges. Its JSON has all.
const RANGES_MAX: usize = 8;

#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct RedisClusterReport {
    pub name: String,
    #[serde(serialize_with = "condition_word")]
    pub condition: Condition,
    pub shards: Vec<String>,
    /// The number of slots whose shards accept writes.
    pub slots_served: u64,
    pub sites: Vec<SiteShareReport>,
}

/// The shards whose primary is at one site.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct SiteShareReport {
    pub site: String,
    pub primaries: u64,
    pub slot_count: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct ShardReport {
    pub redis_cluster: String,
    pub number: u32,
    /// The slots of the shard, such as `0-5460,6000`. None while no node has seen them.
    pub slots: Option<String>,
    pub slot_count: Option<u64>,
    pub moves: Vec<SlotMoveReport>,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct SlotMoveReport {
    pub slots: String,
    pub incoming: bool,
    /// The shard at the other end of the move, if that shard is a group.
    pub peer: Option<String>,
}

impl StatusReport {
    /// Leaves only the shards of that Redis Cluster, by their numbers.
    pub fn only_redis_cluster(mut self, name: &str) -> Self {
        self.groups.retain(|status| status.redis_cluster() == Some(name));
        self.groups.sort_by_key(|status| status.shard.as_ref().map(|shard| shard.number));
        self.redis_clusters.retain(|cluster| cluster.name == name);
        self
    }
}

impl GroupStatusReport {
    /// The name of the Redis Cluster, if the group is a shard.
    pub(crate) fn redis_cluster(&self) -> Option<&str> {
        Some(&self.shard.as_ref()?.redis_cluster)
    }

    /// The number of slots, if the group is a shard and a node has seen them.
    pub fn slot_count(&self) -> Option<u64> {
        self.shard.as_ref()?.slot_count
    }

    /// Whether the group is a shard that is not known to be without slots.
    pub fn may_have_slots(&self) -> bool {
        self.shard.is_some() && self.slot_count() != Some(0)
    }

    /// The first ranges of slots, if the group is a shard that has some.
    pub(crate) fn slot_ranges(&self) -> Option<String> {
        self.shard.as_ref()?.slots.as_deref().filter(|_| self.slot_count() > Some(0)).map(first_ranges)
    }

    /// The slots of a shard, or the kind of any other group.
    pub(crate) fn slots_or_kind_words(&self) -> String {
        self.shard.as_ref().map_or_else(|| self.group.kind.to_string(), ShardReport::slots_words)
    }
}

impl RedisClusterReport {
    /// Each Redis Cluster among the groups, with its shards by their numbers.
    pub fn all<'a>(
        groups: impl IntoIterator<Item = &'a GroupStatusReport>,
    ) -> Vec<(RedisClusterReport, Vec<&'a GroupStatusReport>)> {
        let mut clusters = BTreeMap::<&str, BTreeMap<u32, _>>::new();
        for (shard, status) in groups.into_iter().filter_map(|status| Some((status.shard.as_ref()?, status)))
        {
            clusters.entry(&shard.redis_cluster).or_default().insert(shard.number, status);
        }
        let clusters =
            clusters.into_iter().map(|(name, shards)| (name, shards.into_values().collect::<Vec<_>>()));
        clusters.map(|(name, shards)| (RedisClusterReport::of(name, &shards), shards)).collect()
    }

    /// `3 shards with 16,384 of 16,384 slots served; primaries: 2 at east, 1 at north`.
    pub fn words(&self) -> String {
        let sites: Vec<_> =
            self.sites.iter().map(|share| format!("{} at {}", share.primaries, share.site)).collect();
        format!(
            "{} with {} of {} slots served; primaries: {}",
            plural(self.shards.len() as u64, "shard"),
            count(self.slots_served),
            count(Slots::COUNT.into()),
            if sites.is_empty() { "none".to_owned() } else { sites.join(", ") }
        )
    }

    fn of(name: &str, shards: &[&GroupStatusReport]) -> RedisClusterReport {
        let (mut sites, mut served) = (BTreeMap::<&str, SiteShareReport>::new(), 0);
        for status in shards {
            let slots = status.slot_count().unwrap_or(0);
            if status.assessment.writes == Writes::Pass {
                served += slots;
            }
            if let Some(primary) = status.primary() {
                let share = sites.entry(&primary.site).or_default();
                share.primaries += 1;
                share.slot_count += slots;
            }
        }
        RedisClusterReport {
            name: name.to_owned(),
            condition: shards
                .iter()
                .map(|status| status.assessment.condition)
                .fold(Condition::Ok, Condition::max),
            shards: shards.iter().map(|status| status.group.group.clone()).collect(),
            // At the end of a move, both shards may report the slot.
            slots_served: served.min(Slots::COUNT.into()),
            sites: sites
                .into_iter()
                .map(|(site, share)| SiteShareReport { site: site.to_owned(), ..share })
                .collect(),
        }
    }
}

impl ShardReport {
    /// Short enough for a table.
    pub fn slots_words(&self) -> String {
        let words = match (&self.slots, self.slot_count) {
            (None, _) | (_, None) => "unknown".to_owned(),
            (_, Some(0)) => "none".to_owned(),
            (Some(ranges), _) if ranges.len() <= RANGES_WIDTH => ranges.clone(),
            (_, Some(slots)) => format!("{} scattered", count(slots)),
        };
        if self.moves.is_empty() { words } else { words + " (moving)" }
    }

    pub(crate) fn of(status: &v1::GroupStatus) -> Option<ShardReport> {
        let v1::Shard { cluster, number } = status.spec.as_ref()?.shard.clone()?;
        let assessed = status.assessment.as_ref().and_then(|all| all.shard.clone()).unwrap_or_default();
        let slots = assessed.slots.map(Slots::from);
        let moves = assessed.moves.into_iter().map(|moving| SlotMoveReport {
            slots: Slots::from(moving.slots.unwrap_or_default()).to_string(),
            incoming: moving.incoming,
            peer: moving.peer,
        });
        Some(ShardReport {
            redis_cluster: cluster,
            number,
            slot_count: slots.as_ref().map(|slots| slots.count().into()),
            slots: slots.map(|slots| slots.to_string()),
            moves: moves.collect(),
        })
    }
}

fn first_ranges(ranges: &str) -> String {
    let all: Vec<_> = ranges.split(',').collect();
    match all.split_at_checked(RANGES_MAX) {
        Some((first, more @ [_, _, ..])) => {
            format!("{} and {} more ranges", first.join(","), count(more.len() as u64))
        }
        _ => ranges.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn scattered_slots_fit_into_a_line() {
        let scattered: Vec<_> = (0..2_000).map(|slot| (2 * slot).to_string()).collect();
        assert_eq!(super::first_ranges(&scattered.join(",")), "0,2,4,6,8,10,12,14 and 1,992 more ranges");
        assert_eq!(super::first_ranges("0-5460,6000"), "0-5460,6000");
    }
}
