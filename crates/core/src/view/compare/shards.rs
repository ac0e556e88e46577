//! Compares the shards of a Redis Cluster with each other (ADR 0121).
//!
//! An application needs its users, functions and modules wherever its keys are, and no server copies them to another
//! shard. Each primary is compared with that of one shard, in both directions. So the work grows only with the number of
//! shards, and the comparison of standbys covers the other servers.

use super::{Difference, Extent, Harm, Profile, Profiles, Setting, settings, users};
use crate::{Group, GroupName, Moment, Shard};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// An older reading says nothing about now.
const READING_VALID: Duration = Duration::from_mins(1);

/// The primary of one shard, compared with that of another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardComparison {
    /// The other shard.
    pub other: GroupName,
    /// The time of the older of the two readings.
    pub at: Moment,
    /// Whether both have shown all their users, commands and functions.
    pub is_complete: bool,
    /// How this shard falls short of the other, the worst first.
    pub lacks: Vec<Difference>,
    /// How the other shard falls short of this one. No application depends on a shard without slots, so that has none.
    pub other_lacks: Vec<Difference>,
}

impl ShardComparison {
    /// Whether the comparison is recent enough to count.
    pub fn is_current(&self, now: Moment) -> bool {
        now.since(self.at) < READING_VALID
    }
}

/// The last profile of the primary of each shard.
#[derive(Debug, Default)]
pub struct ShardReadings(BTreeMap<GroupName, ShardReading>);

#[derive(Clone, Debug)]
struct ShardReading {
    shard: Shard,
    has_slots: bool,
    at: Moment,
    profile: Arc<Profile>,
}

/// The readings of two shards that are to be compared.
#[derive(Debug)]
pub struct ShardPair {
    own: ShardReading,
    other: (GroupName, ShardReading),
}

impl ShardReadings {
    /// Takes in the profiles of a group's members that have answered. None for a plain group, and for the shard with
    /// which the others are compared: the first one that has slots and was read lately.
    pub fn take_in(
        &mut self,
        group: &Group,
        fresh: &Profiles,
        has_slots: bool,
        now: Moment,
    ) -> Option<ShardPair> {
        let (name, shard, primary) = (&group.spec.name, group.spec.shard()?, group.primary.as_ref()?);
        if let Some(profile) = fresh.get(&primary.member).filter(|read| read.run_id == primary.lineage.run_id)
        {
            let reading = ShardReading { shard: shard.clone(), has_slots, at: now, profile: profile.clone() };
            self.0.insert(name.clone(), reading);
        }
        let all = self.0.iter().filter(|(_, read)| read.shard.cluster == shard.cluster);
        let (other, reading) = all
            .min_by_key(|(_, read)| (!read.has_slots, now.since(read.at) >= READING_VALID, read.shard.number))
            .filter(|(other, _)| *other != name)?;
        Some(ShardPair { own: self.0.get(name)?.clone(), other: (other.clone(), reading.clone()) })
    }

    /// Forgets a group that was removed.
    pub fn forget(&mut self, group: &GroupName) {
        self.0.remove(group);
    }
}

impl ShardPair {
    /// Compares the two. That takes long if they have many users.
    pub fn compare(self, control_user: Option<&str>) -> ShardComparison {
        let ShardPair { own, other: (name, other) } = self;
        let is_complete = |read: &Profile| {
            read.users.extent == Extent::All && read.commands.is_some() && read.libraries.is_some()
        };
        let lacks = |found: &ShardReading, wanted: &ShardReading| {
            if wanted.has_slots { differences(&wanted.profile, &found.profile, control_user) } else { vec![] }
        };
        ShardComparison {
            other: name,
            at: own.at.min(other.at),
            is_complete: is_complete(&own.profile) && is_complete(&other.profile),
            lacks: lacks(&own, &other),
            other_lacks: lacks(&other, &own),
        }
    }
}

fn differences(wanted: &Profile, found: &Profile, control_user: Option<&str>) -> Vec<Difference> {
    let mut all = users::application_differences(wanted, found, control_user);
    if let Some((wanted, found)) = wanted.libraries.as_ref().zip(found.libraries.as_ref()) {
        all.extend(wanted.missing_in(found).map(|(name, _)| {
            let how = if found.code.contains_key(name) {
                Difference::OtherLibrary
            } else {
                Difference::MissingLibrary
            };
            how(name.clone())
        }));
    }
    all.extend(settings::differences(wanted, found));
    // What one shard admits beyond the other, that one lacks. Hosts hold different data, and keys move with the time that
    // they have left. Redis has one database in cluster mode, whatever its setting says.
    all.retain(|difference| {
        difference.harm() > Harm::Admits
            && !matches!(
                difference,
                Difference::HostMemory { .. }
                    | Difference::Clock { .. }
                    | Difference::Setting { setting: Setting::Databases, .. }
            )
    });
    all.sort_by_key(|difference| Reverse(difference.harm()));
    all
}
