//! The records that the target lacked when copying started.

/// The kind of a copy, with the source's end at its start.
#[derive(Clone, Copy, Debug)]
pub(in crate::engine) enum CatchUp {
    /// The target was empty.
    Full(i64),
    /// The target had records.
    Incremental(i64),
}

impl CatchUp {
    /// Until this source offset is copied, nothing is deleted on the target.
    pub(in crate::engine) fn end(self) -> i64 {
        match self {
            CatchUp::Full(end) | CatchUp::Incremental(end) => end,
        }
    }

    pub(in crate::engine) fn is_first_copy_at(self, offset: i64) -> bool {
        matches!(self, CatchUp::Full(end) if offset < end)
    }
}
