//! Lets held replies pass, in their order.

use super::held::{Cover, Hold};
use super::{Connection, Life};
use crate::durability::{Durability, Wait};
use std::sync::atomic::Ordering;

impl Connection {
    pub(super) fn release(&mut self) {
        // The replies of a pipeline share their cover.
        let mut passed = None;
        while let Some(held) =
            self.replies.held.front().filter(|_| self.life != Life::Flushing && !self.subscriber.is_moving())
        {
            let (cover, durability) = match (held.hold, &self.primary) {
                (Hold::Refused(_) | Hold::Probed, _) => return,
                (Hold::Unknown, _) => return self.cut(Life::Flushing),
                (Hold::Until(cover), Some(primary)) if passed != Some(cover) => (cover, &primary.durability),
                (Hold::None | Hold::Until(_), _) => {
                    self.pass_first(0);
                    continue;
                }
            };
            match judge(cover, durability) {
                Ok(mark) => {
                    if passed.replace(cover).is_none() {
                        self.shared.counters.note_hold(self.turn.now.since(held.read_at));
                    }
                    self.pass_first(mark);
                }
                Err(Wait::Covered(_)) if !durability.releases_offsets() => {
                    let generation = durability.enlist();
                    for held in &mut self.replies.held {
                        if let Hold::Until(cover) = &mut held.hold {
                            cover.generation.get_or_insert(generation);
                        }
                    }
                }
                Err(wait) => return durability.wake_at(wait, self.identity.id, &self.turn.waker),
            }
        }
    }

    /// Lets the first held reply pass. A standby must have applied `mark` before it answers a later read.
    pub(super) fn pass_first(&mut self, mark: u64) {
        let Some(held) = self.replies.release_first() else { return };
        debug_assert!(held.hold != Hold::Unknown, "a reply with an unknown outcome passes");
        if mark > self.replies.mark && self.shared.options.local_reads.is_some() {
            self.replies.mark = mark;
            self.primary.as_ref().inspect(|primary| _ = primary.mark.fetch_max(mark, Ordering::SeqCst));
        }
        if let Some(request) = &held.request {
            if !self.has_request_room() {
                self.turn.repeat();
            }
            self.session.told.apply(request, held.outcome);
            self.client.request_bytes -= request.weight_bytes();
        }
        self.client.stalled_since = None;
        if self.session.told.has_quit {
            self.close(Life::Flushing);
        }
    }
}

/// An offset that covers a reply which may pass, or what the reply waits for.
pub(super) fn judge(cover: Cover, durability: &Durability) -> Result<u64, Wait> {
    let passed = |wait| if durability.has_passed(wait) { Ok(()) } else { Err(wait) };
    let by_offset = cover.offset.map(|offset| {
        passed(cover.proof())?;
        durability.fetch(offset.bytes);
        passed(Wait::Covered(offset.bytes)).map(|()| offset.bytes)
    });
    match (by_offset, cover.generation) {
        (Some(Ok(mark)), _) => Ok(mark),
        (_, Some(generation)) => passed(Wait::Released(generation)).map(|()| durability.answered_bytes()),
        (by_offset, None) => by_offset.unwrap_or(Ok(0)),
    }
}
