//! How many bytes of a stream may wait in the kernel before the witness reads them. It depends on the offsets
//! that others wait for.

use std::collections::BTreeSet;

/// The limit while no reader waits: far less than the kernel can buffer, and more than a primary sends in one
/// turn of its event loop.
const RESTING_BYTES: u64 = 64 * 1024;

/// The offsets that readers wait for.
#[derive(Debug, Default)]
pub(super) struct AwaitedOffsets(BTreeSet<u64>);

impl AwaitedOffsets {
    pub(super) fn add(&mut self, offset: u64) {
        self.0.insert(offset);
    }

    /// How many bytes after `end` must arrive before the reader is woken. Removes the offsets that were
    /// reached.
    pub(super) fn worth_waking(&mut self, end: u64) -> u64 {
        while self.0.first().is_some_and(|offset| *offset <= end) {
            self.0.pop_first();
        }
        self.0.first().map_or(RESTING_BYTES, |nearest| (nearest - end).min(RESTING_BYTES))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_nearest_offset_decides_until_it_is_reached() {
        let mut awaited = AwaitedOffsets::default();
        assert_eq!(awaited.worth_waking(100), RESTING_BYTES);
        for offset in [250, 130, 90, 10_000_000] {
            awaited.add(offset);
        }
        assert_eq!(awaited.worth_waking(100), 30);
        assert_eq!(awaited.worth_waking(130), 120);
        assert_eq!(awaited.worth_waking(300), RESTING_BYTES);
        assert_eq!(awaited.worth_waking(10_000_000), RESTING_BYTES);
    }
}
