//! Fits the replication settings of a Redis server to its memory and its disk.
//!
//! The problem: a large backlog saves full copies, but it counts against `maxmemory`, so it takes memory from
//! the data. A copy through a file survives a stall, but needs a disk. A line in redis.conf knows neither, and
//! overrides what the operator chose. The idea: the leader sets these values at run time, from what each server
//! reports, and takes them back when the data grows (ADR 0054).

use crate::Tuning;
use crate::view::Resources;

/// Bytes.
pub const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;

/// The backlog where memory is no concern. Version 0.3.0 printed this size for redis.conf.
pub const BACKLOG_BYTES_MAX: u64 = 64 * MIB;
/// A backlog grows to at most this part of the free memory.
const GROWS_TO_PART: u64 = 4;
/// A backlog shrinks when it exceeds this part of the free memory. The gap keeps its size from swinging.
const SHRINKS_AT_PART: u64 = 3;
/// A server that may use this much memory gets the large buffer for replicas.
const LARGE_BUFFER_FROM_BYTES: u64 = 4 * GIB;
/// A server that may use less memory loses the large buffer: the buffer could outgrow the data.
const LARGE_BUFFER_KEPT_BYTES: u64 = GIB;
/// What a server needs besides its data: the program, and the buffers of clients.
const OVERHEAD_BYTES: u64 = 32 * MIB;

impl Resources {
    /// The settings that fit.
    pub fn fitted(&self) -> Tuning {
        let large = |is_large| {
            self.limit_bytes >= if is_large { LARGE_BUFFER_KEPT_BYTES } else { LARGE_BUFFER_FROM_BYTES }
        };
        Tuning {
            backlog_bytes: self.backlog_bytes(),
            large_buffer: self.tuning.large_buffer.map(large),
            // A server that receives copies into a file has a disk with room for one.
            diskless_sync: self.save_failed || (self.diskless_load && self.tuning.diskless_sync),
        }
    }

    /// What the operator should know if the free memory keeps the backlog small.
    pub fn backlog_note(&self) -> Option<String> {
        own_backlog_bytes(self.tuning.backlog_bytes)?;
        let fitted = self.backlog_bytes();
        (fitted < BACKLOG_BYTES_MAX).then(|| {
            format!(
                "its backlog is fitted to {} MiB, because the backlog counts against maxmemory and the data leaves {} \
                 of {} MiB free; a standby that misses more takes a full copy; for a larger backlog raise maxmemory, \
                 or set repl-backlog-size yourself",
                fitted / MIB,
                self.free_bytes / MIB,
                self.limit_bytes / MIB
            )
        })
    }

    fn backlog_bytes(&self) -> u64 {
        let present = self.tuning.backlog_bytes;
        let Some(own) = own_backlog_bytes(present) else { return present };
        let room = (self.free_bytes / GROWS_TO_PART).min(BACKLOG_BYTES_MAX);
        let room = room.checked_ilog2().map_or(0, |power| 1 << power);
        let whole = present - present % MIB;
        if room <= whole && whole <= self.free_bytes / SHRINKS_AT_PART {
            present
        } else if room > own {
            room + own / MIB
        } else {
            own
        }
    }
}

/// The `maxmemory` for a server that may use this much memory. The backlog is part of it, and a fork may need as much
/// again. The Helm chart has the same rule.
pub fn maxmemory_for(memory_bytes: u64) -> u64 {
    (memory_bytes.saturating_sub(OVERHEAD_BYTES) / 2).max(memory_bytes / 4) / MIB * MIB
}

/// The size that a backlog had before the leader fitted it; none for a size that the leader leaves alone.
///
/// A fitted size is a whole number of MiB, plus one byte for each MiB of the earlier size. So every leader can
/// give the operator's size back, and a restart of the server forgets both.
pub fn own_backlog_bytes(backlog_bytes: u64) -> Option<u64> {
    let most = BACKLOG_BYTES_MAX / MIB;
    match (backlog_bytes / MIB, backlog_bytes % MIB) {
        (whole, 0) if whole == most => Some(MIB),
        (whole, 0) if (1..most).contains(&whole) => Some(backlog_bytes),
        (whole, own) if whole <= most && (1..whole).contains(&own) => Some(own * MIB),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn server(backlog_bytes: u64, free_mib: u64) -> Resources {
        let tuning = Tuning { backlog_bytes, large_buffer: Some(false), diskless_sync: false };
        let (limit_bytes, free_bytes) = (GIB, free_mib * MIB);
        Resources {
            limit_bytes,
            unbounded: false,
            free_bytes,
            save_failed: false,
            diskless_load: false,
            tuning,
        }
    }

    #[test]
    fn the_backlog_follows_the_free_memory_and_returns_to_the_operators_size() {
        let mut backlog_bytes = 10 * MIB;
        for (free_mib, mib) in [(900, 64), (200, 64), (190, 32), (250, 32), (60, 10), (0, 10), (64, 16)] {
            backlog_bytes = server(backlog_bytes, free_mib).fitted().backlog_bytes;
            assert_eq!((backlog_bytes / MIB, own_backlog_bytes(backlog_bytes)), (mib, Some(10 * MIB)));
            let settled = server(backlog_bytes, free_mib);
            assert_eq!(settled.fitted(), settled.tuning, "with {free_mib} MiB");
            assert_eq!(settled.backlog_note().is_some(), mib < 64);
        }
    }

    #[test]
    fn the_backlog_of_an_earlier_redis_conf_shrinks_too() {
        for (free_mib, mib) in [(900, 64), (55, 8), (0, 1)] {
            assert_eq!(server(64 * MIB, free_mib).fitted().backlog_bytes / MIB, mib);
        }
    }

    #[test]
    fn a_container_bounds_the_backlog_and_maxmemory() {
        let with_24_mib = server(MIB, 1_000);
        assert_eq!(with_24_mib.within(128 * MIB).fitted().backlog_bytes / MIB, 16);
        assert_eq!(with_24_mib.within(2 * GIB), with_24_mib);
        assert_eq!([32, 128, 1_024].map(|mib| maxmemory_for(mib * MIB) / MIB), [8, 48, 496]);
    }

    #[test]
    fn a_large_or_unusual_backlog_stays() {
        for own in [65 * MIB, GIB, 10_000_000, 16 << 10] {
            for server in [server(own, 0), server(own, 900)] {
                assert_eq!((server.fitted().backlog_bytes, server.backlog_note()), (own, None));
            }
        }
    }

    #[test]
    fn only_a_server_with_much_memory_has_the_large_buffer() {
        let fitted = |limit_bytes, large_buffer| {
            let mut server = Resources { limit_bytes, ..server(MIB, 0) };
            server.tuning.large_buffer = large_buffer;
            server.fitted().large_buffer
        };
        assert_eq!([fitted(4 * GIB, Some(false)), fitted(GIB, Some(true))], [Some(true); 2]);
        assert_eq!([fitted(GIB, Some(false)), fitted(100 * MIB, Some(true))], [Some(false); 2]);
        assert_eq!([fitted(4 * GIB, None), fitted(MIB, None)], [None; 2]);
    }

    #[test]
    fn a_copy_goes_through_a_file_only_where_the_disk_takes_one() {
        let diskless = |save_failed, diskless_load, diskless_sync| {
            let mut server = Resources { save_failed, diskless_load, ..server(MIB, 0) };
            server.tuning.diskless_sync = diskless_sync;
            server.fitted().diskless_sync
        };
        assert!(diskless(true, false, false) && diskless(false, true, true));
        assert!(!diskless(false, false, true) && !diskless(false, true, false));
    }
}
