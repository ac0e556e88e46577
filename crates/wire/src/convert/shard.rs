//! Converts shards, their slots, and what their servers report.

use super::{chosen, mirror, parsed};
use crate::{WireError, v1};
use primacy_core::view::{ReplicationLogin, ShardStatus, SlotOwner, WrongSetting};
use primacy_core::{MoveDirection, MoveMethod, Shard, SlotMove, SlotRecord, Slots};

mirror!(ReplicationLogin { None, ForSource, ForOther, Foreign });
mirror!(MoveMethod { Keys, UnsafeAtomic });

impl From<&Shard> for v1::Shard {
    fn from(shard: &Shard) -> Self {
        Self { cluster: shard.cluster.to_string(), number: shard.number.into() }
    }
}

impl TryFrom<v1::Shard> for Shard {
    type Error = WireError;

    fn try_from(shard: v1::Shard) -> Result<Self, WireError> {
        let too_large = |_| WireError::new("number", format!("{} is too large", shard.number));
        Ok(Self {
            cluster: parsed(&shard.cluster, "cluster")?,
            number: u16::try_from(shard.number).map_err(too_large)?,
        })
    }
}

impl From<&Slots> for v1::Slots {
    fn from(slots: &Slots) -> Self {
        let ranges = slots
            .ranges()
            .map(|range| v1::SlotRange { first: (*range.start()).into(), last: (*range.end()).into() });
        Self { ranges: ranges.collect() }
    }
}

impl From<v1::Slots> for Slots {
    fn from(slots: v1::Slots) -> Self {
        let slot = |number: u32| u16::try_from(number).unwrap_or(u16::MAX);
        slots.ranges.into_iter().map(|range| slot(range.first)..=slot(range.last)).collect()
    }
}

impl From<&SlotMove> for v1::SlotMove {
    fn from(one: &SlotMove) -> Self {
        Self {
            slots: Some((&one.slots).into()),
            incoming: one.direction == MoveDirection::In,
            peer_id: one.peer_id.clone(),
            method: v1::MoveMethod::from(one.method).into(),
        }
    }
}

impl From<v1::SlotMove> for SlotMove {
    fn from(one: v1::SlotMove) -> Self {
        Self {
            slots: one.slots.unwrap_or_default().into(),
            direction: if one.incoming { MoveDirection::In } else { MoveDirection::Out },
            peer_id: one.peer_id,
            method: chosen::<v1::MoveMethod, _>(one.method, "method").unwrap_or(MoveMethod::Keys),
        }
    }
}

impl From<&SlotRecord> for v1::SlotRecord {
    fn from(SlotRecord { slots, moves }: &SlotRecord) -> Self {
        let moving = |one: &SlotMove| v1::slot_record::Move {
            slots: one.slots.to_string(),
            incoming: one.direction == MoveDirection::In,
            peer_id: one.peer_id.clone(),
            atomic: one.method == MoveMethod::UnsafeAtomic,
        };
        Self { slots: slots.to_string(), moves: moves.iter().map(moving).collect() }
    }
}

impl TryFrom<v1::SlotRecord> for SlotRecord {
    type Error = WireError;

    fn try_from(v1::SlotRecord { slots, moves }: v1::SlotRecord) -> Result<Self, WireError> {
        let moving = |one: v1::slot_record::Move| {
            Ok(SlotMove {
                slots: parsed(&one.slots, "moves")?,
                direction: if one.incoming { MoveDirection::In } else { MoveDirection::Out },
                peer_id: one.peer_id,
                method: if one.atomic { MoveMethod::UnsafeAtomic } else { MoveMethod::Keys },
            })
        };
        Ok(Self {
            slots: parsed(&slots, "slots")?,
            moves: moves.into_iter().map(moving).collect::<Result<_, WireError>>()?,
        })
    }
}

impl From<&ShardStatus> for v1::ShardStatus {
    fn from(status: &ShardStatus) -> Self {
        let owner =
            |SlotOwner { id, slots }: &SlotOwner| v1::SlotOwner { id: id.clone(), slots: Some(slots.into()) };
        let setting = |WrongSetting { name, wanted }| v1::WrongSetting { name, wanted };
        Self {
            id: status.id.clone(),
            primary_id: status.primary_id.clone(),
            slots: Some((&status.slots).into()),
            config_epoch: status.config_epoch,
            moves: status.moves.iter().map(Into::into).collect(),
            owners: status.owners.iter().map(owner).collect(),
            assigned: Some((&status.assigned).into()),
            known_nodes: status.known_nodes,
            is_down: status.is_down,
            login: v1::ReplicationLogin::from(status.login).into(),
            is_promoted: status.is_promoted,
            wrong_settings: status.wrong_settings.iter().cloned().map(setting).collect(),
            untested: status.untested,
            stranded: Some((&status.stranded).into()),
            migration_users: status.migration_users.clone(),
            forgotten_ids: status.forgotten_ids.clone(),
        }
    }
}

impl From<v1::ShardStatus> for ShardStatus {
    fn from(status: v1::ShardStatus) -> Self {
        let owner = |v1::SlotOwner { id, slots }| SlotOwner { id, slots: slots.unwrap_or_default().into() };
        let setting = |v1::WrongSetting { name, wanted }| WrongSetting { name, wanted };
        Self {
            id: status.id,
            primary_id: status.primary_id,
            slots: status.slots.unwrap_or_default().into(),
            config_epoch: status.config_epoch,
            moves: status.moves.into_iter().map(Into::into).collect(),
            owners: status.owners.into_iter().map(owner).collect(),
            assigned: status.assigned.unwrap_or_default().into(),
            known_nodes: status.known_nodes,
            is_down: status.is_down,
            login: chosen::<v1::ReplicationLogin, _>(status.login, "login")
                .unwrap_or(ReplicationLogin::Foreign),
            is_promoted: status.is_promoted,
            wrong_settings: status.wrong_settings.into_iter().map(setting).collect(),
            untested: status.untested,
            stranded: status.stranded.unwrap_or_default().into(),
            migration_users: status.migration_users,
            forgotten_ids: status.forgotten_ids,
        }
    }
}
