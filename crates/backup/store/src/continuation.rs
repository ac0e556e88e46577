//! The stored stream that follows the data of a standby.

use crate::{Backup, Catalogue, Pieces, Point, Result};
use futures::future::BoxFuture;
use primacy_base::{Position, WallTime};

/// A part of the stream that was written under one replication id.
pub struct Stretch {
    /// The replication id, and the offset before the first byte.
    pub start: Position,
    /// The offset of the last byte.
    pub end_bytes: u64,
    /// The bytes. Nothing is read before they are polled.
    pub pieces: Pieces,
}

impl Backup {
    /// The stream from `from` to the last stored byte of the history `replid`. It is empty if the store has no such way,
    /// as across a gap or from a lost branch.
    pub fn continuation<'a>(
        &'a self,
        from: &'a Position,
        replid: &'a str,
    ) -> BoxFuture<'a, Result<Vec<Stretch>>> {
        Box::pin(async move {
            let mut since = WallTime(u64::MAX);
            loop {
                let catalogue = self.catalogue_since(since).await?;
                let found = self.stretches(&catalogue, from, replid);
                if found.is_some() || catalogue.reaches_back_to(WallTime::default()) {
                    return Ok(found.unwrap_or_default());
                }
                since = catalogue.further_back();
            }
        })
    }

    fn stretches(&self, catalogue: &Catalogue, from: &Position, replid: &str) -> Option<Vec<Stretch>> {
        let own = catalogue.spans.iter().filter(|span| span.chain().replid == replid);
        let end = own.max_by_key(|span| span.last.end)?.last.end_point();
        let start = Point { position: from.clone(), time: WallTime::default(), untimed_from: None };
        let plan = catalogue.plan_after(catalogue.bases.last()?, &start, &end)?;
        let stretches = plan.legs.into_iter().map(|(span, offsets)| Stretch {
            start: span.chain().position(offsets.start),
            end_bytes: offsets.end,
            pieces: self.leg(&span, offsets, start.time),
        });
        Some(stretches.collect())
    }
}
