//! Moves items from the state into the archive, and lets volumes expire.

use super::admin::refused;
use super::{AdminState, Rejected};
use crate::archive::{digest, horizon};
use crate::{ArchiveCommand, ArchiveSeries, Seal, WallTime};

pub(super) fn apply(admin: &mut AdminState, command: &ArchiveCommand) -> Result<(), Rejected> {
    let applied = match command {
        ArchiveCommand::AdvanceClock(clock) => {
            let archive = admin.archive.get_or_insert_default();
            archive.clock = archive.clock.max(*clock);
            Some(())
        }
        ArchiveCommand::Seal(volume) => seal(admin, volume),
        ArchiveCommand::Expire { series, number, until } => expire(admin, *series, *number, *until),
    };
    applied.ok_or_else(|| refused("archive_changed", "the archive or its items have changed meanwhile"))
}

fn seal(admin: &mut AdminState, Seal { series, number, hash, keys, digest: given }: &Seal) -> Option<()> {
    let is_unchanged = digest(admin, *series, keys).as_ref() == Some(given);
    let archive = admin.archive.as_mut()?;
    if !is_unchanged || number.checked_sub(1) != Some(archive.head(*series).last) {
        return None;
    }
    let until = match series {
        ArchiveSeries::Audit => {
            let entries = admin.audit.remove_oldest(keys.len());
            if let Some(entry) = entries.iter().rfind(|entry| entry.act.emergency.is_some()) {
                archive.emergency = Some(entry.act.clone());
            }
            entries.iter().map(|entry| entry.act.at).max()
        }
        ArchiveSeries::Records => {
            keys.iter().filter_map(|key| Some(admin.journal.records.remove(key)?.at)).max()
        }
    };
    let head = archive.head_mut(*series);
    (head.last, head.until) = (*number, head.until.max(until.unwrap_or_default()));
    head.hash.clone_from(hash);
    Some(())
}

/// The retention may have become longer since the leader has planned this.
fn expire(admin: &mut AdminState, series: ArchiveSeries, number: u64, until: WallTime) -> Option<()> {
    let is_old = until < horizon(admin, series);
    let head = admin.archive.as_mut()?.head_mut(series);
    (is_old && head.volumes().contains(&number))
        .then(|| (head.expired, head.expired_until) = (number, head.expired_until.max(until)))
}
