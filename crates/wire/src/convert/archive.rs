//! Converts the archive's part of the state, and its commands.

use super::{chosen, mirror, optional};
use crate::v1::oversight::Kind;
use crate::{WireError, v1};
use primacy_core::{ArchiveCommand, ArchiveHead, ArchiveSeries, ArchiveState, Seal, WallTime};

mirror!(ArchiveSeries { Audit, Records });

impl From<&ArchiveState> for v1::ArchiveState {
    fn from(archive: &ArchiveState) -> Self {
        let head = |head: &ArchiveHead| v1::ArchiveHead {
            last: head.last,
            hash: head.hash.clone(),
            until_us: head.until.0,
            expired: head.expired,
            expired_until_us: head.expired_until.0,
        };
        Self {
            audit: Some(head(&archive.audit)),
            records: Some(head(&archive.records)),
            clock_us: archive.clock.0,
            emergency: archive.emergency.as_ref().map(Into::into),
        }
    }
}

impl TryFrom<v1::ArchiveState> for ArchiveState {
    type Error = WireError;

    fn try_from(archive: v1::ArchiveState) -> Result<Self, WireError> {
        let head = |head: Option<v1::ArchiveHead>, field: &str| {
            let v1::ArchiveHead { last, hash, until_us, expired, expired_until_us } =
                head.ok_or_else(|| WireError::missing(field))?;
            let (until, expired_until) = (WallTime(until_us), WallTime(expired_until_us));
            Ok::<_, WireError>(ArchiveHead { last, hash, until, expired, expired_until })
        };
        Ok(Self {
            audit: head(archive.audit, "audit")?,
            records: head(archive.records, "records")?,
            clock: WallTime(archive.clock_us),
            emergency: optional(archive.emergency, "emergency")?,
        })
    }
}

impl From<&ArchiveCommand> for Kind {
    fn from(command: &ArchiveCommand) -> Self {
        let number_of = |series: ArchiveSeries| v1::ArchiveSeries::from(series).into();
        match command.clone() {
            ArchiveCommand::AdvanceClock(clock) => Kind::ArchiveClockUs(clock.0),
            ArchiveCommand::Seal(Seal { series, number, hash, keys, digest }) => {
                Kind::SealVolume(v1::SealVolume { series: number_of(series), number, hash, keys, digest })
            }
            ArchiveCommand::Expire { series, number, until } => Kind::ExpireVolumes(v1::ExpireVolumes {
                series: number_of(series),
                number,
                until_us: until.0,
            }),
        }
    }
}

impl TryFrom<v1::SealVolume> for ArchiveCommand {
    type Error = WireError;

    fn try_from(
        v1::SealVolume { series, number, hash, keys, digest }: v1::SealVolume,
    ) -> Result<Self, WireError> {
        let series = chosen::<v1::ArchiveSeries, _>(series, "seal_volume.series")?;
        Ok(Self::Seal(Seal { series, number, hash, keys, digest }))
    }
}

impl TryFrom<v1::ExpireVolumes> for ArchiveCommand {
    type Error = WireError;

    fn try_from(expire: v1::ExpireVolumes) -> Result<Self, WireError> {
        let series = chosen::<v1::ArchiveSeries, _>(expire.series, "expire_volumes.series")?;
        Ok(Self::Expire { series, number: expire.number, until: WallTime(expire.until_us) })
    }
}
