//! Stamps the stream, and cuts it into segments. It has no clock and no socket.

use crate::session::BUFFER_BYTES_MAX;
use primacy_backup_store::{Commands, Cut, Malformed, Mark, PAYLOAD_BYTES_MAX, Timing, stamp};
use primacy_base::{Moment, WallTime};
use std::time::Duration;

/// How long a write waits for others.
const WRITE_AGE_MAX: Duration = Duration::from_secs(1);
/// Pings are stored rarely, but before they fill a backlog.
const PING_AGE_MAX: Duration = Duration::from_mins(5);
const MARKS_MAX: usize = 4_096;

pub(crate) struct Cutter {
    commands: Commands,
    bytes: Vec<u8>,
    marks: Vec<Mark>,
    /// The last mark of the cuts so far.
    before: Mark,
    cut_at: Moment,
    /// When the first write arrived that is in no whole cut.
    written_at: Option<Moment>,
}

impl Cutter {
    pub(crate) fn new(start: Mark, now: Moment) -> Cutter {
        let commands = Commands::new(start.offset_bytes, start.database);
        Cutter { commands, bytes: vec![], marks: vec![], before: start, cut_at: now, written_at: None }
    }

    /// Takes at most one buffer, and only while it is not full. No bytes only note the time. Counts the writes.
    pub(crate) fn push(
        &mut self,
        bytes: &[u8],
        now: Moment,
        time: WallTime,
        timing: Timing,
    ) -> Result<u64, Malformed> {
        let writes = self.commands.read(bytes)?;
        self.bytes.extend_from_slice(bytes);
        self.written_at = self.written_at.or((writes > 0).then_some(now));
        let (offset_bytes, database) = self.commands.boundary();
        if offset_bytes > self.last().offset_bytes || self.unfinished_bytes() == 0 {
            // No two segments share a millisecond, so one segment answers for a time.
            let time =
                stamp(time).max(self.last().time).max(self.before.time.after(Duration::from_millis(1)));
            self.marks.pop_if(|last| last.time == time && last.timing == timing);
            self.marks.push(Mark { offset_bytes, time, timing, database });
        }
        Ok(writes)
    }

    pub(crate) fn last(&self) -> Mark {
        self.marks.last().copied().unwrap_or(self.before)
    }

    pub(crate) fn has_marks(&self) -> bool {
        !self.marks.is_empty()
    }

    pub(crate) fn has_writes(&self) -> bool {
        self.written_at.is_some()
    }

    pub(crate) fn is_full(&self) -> bool {
        self.bytes.len() + BUFFER_BYTES_MAX > PAYLOAD_BYTES_MAX || self.marks.len() >= MARKS_MAX
    }

    pub(crate) fn is_due(&self, now: Moment) -> bool {
        let due = self.written_at.map_or(self.cut_at.after(PING_AGE_MAX), |at| at.after(WRITE_AGE_MAX));
        self.has_marks() && now >= due
    }

    /// The memory that the next cut takes.
    pub(crate) fn size_bytes(&self) -> usize {
        self.bytes.len() + self.marks.len() * size_of::<Mark>()
    }

    /// Cuts at the last mark. Without one it cuts inside the transaction that fills the segment.
    pub(crate) fn cut(&mut self, now: Moment) -> Cut {
        let unfinished = if self.has_marks() { self.unfinished_bytes() } else { 0 };
        let rest = self.bytes.split_off(self.bytes.len() - unfinished);
        (self.before, self.cut_at) = (self.last(), now);
        self.written_at = self.written_at.filter(|_| self.unfinished_bytes() > 0).map(|_| now);
        Cut { bytes: std::mem::replace(&mut self.bytes, rest).into(), marks: std::mem::take(&mut self.marks) }
    }

    /// Whether a cut holds the beginning of the unfinished transaction, so that the chain cannot take it again.
    pub(crate) fn has_cut_transaction(&self) -> bool {
        self.unfinished_bytes() > self.bytes.len()
    }

    fn unfinished_bytes(&self) -> usize {
        (self.commands.offset_bytes() - self.last().offset_bytes) as usize
    }
}
