//! Lets held replies pass, in their order.

use super::{Connection, Held, Life};
use crate::durability::Wait;
use crate::primary::Primary;
use std::sync::atomic::Ordering;
use std::task::Context;

/// Whether a held reply may pass.
enum Verdict {
    /// It may. The offset covers what it shows.
    Passes(u64),
    Waits(Wait),
    /// Its probe has not come, or the gate may send its request again.
    Undecided,
}

impl Connection {
    pub(super) fn release(&mut self, cx: &Context<'_>) {
        if self.life == Life::Flushing {
            return;
        }
        // The replies of a pipeline share their offset.
        let mut passed = None;
        while let Some(held) = self.held.front() {
            let cover = (held.offset, held.generation);
            let verdict = match (passed, &self.primary) {
                _ if held.refusal.is_some() || held.is_dropped => Verdict::Undecided,
                _ if !held.shows_data => Verdict::Passes(0),
                _ if held.request.as_ref().is_some_and(|request| request.is_probed) => Verdict::Undecided,
                (Some((known, mark)), _) if known == cover => Verdict::Passes(mark),
                (_, Some(primary)) if self.needs_offsets() => self.judge(held, primary),
                (_, _) => Verdict::Passes(0),
            };
            match (verdict, &self.primary) {
                (Verdict::Passes(mark), _) => {
                    if held.shows_data && passed.is_none() {
                        self.shared.counters.note_hold(self.now.since(held.read_at));
                    }
                    passed = if held.shows_data { Some((cover, mark)) } else { passed };
                    self.pass_first(mark);
                }
                (Verdict::Waits(Wait::Covered(_)), Some(primary))
                    if !primary.durability.releases_offsets() =>
                {
                    let generation = primary.durability.enlist();
                    for held in self.held.iter_mut().filter(|held| held.shows_data) {
                        held.generation.get_or_insert(generation);
                    }
                }
                (Verdict::Waits(wait), Some(primary)) => {
                    return primary.durability.wake_at(wait, self.id, cx.waker());
                }
                (Verdict::Waits(_) | Verdict::Undecided, _) => return,
            }
        }
    }

    fn judge(&self, held: &Held, primary: &Primary) -> Verdict {
        let durability = &primary.durability;
        let proof = Wait::Answered(self.link.proven_by.unwrap_or(u64::MAX));
        match (held.offset, held.generation.map(Wait::Released)) {
            (Some(offset), _)
                if durability.has_passed(proof) && durability.has_passed(Wait::Covered(offset)) =>
            {
                Verdict::Passes(offset)
            }
            (_, Some(released)) if durability.has_passed(released) => {
                Verdict::Passes(durability.answered_bytes())
            }
            (_, Some(released)) => Verdict::Waits(released),
            (Some(offset), None) if durability.has_passed(proof) => Verdict::Waits(Wait::Covered(offset)),
            (Some(_), None) => Verdict::Waits(proof),
            // The group began to hold replies after this one was read.
            (None, None) => Verdict::Passes(0),
        }
    }

    /// Lets the first held reply pass. A standby must have applied `mark` before it answers a later read.
    pub(super) fn pass_first(&mut self, mark: u64) {
        let Some(held) = self.held.pop_front() else { return };
        debug_assert!(!held.is_dropped, "a reply passes without its bytes");
        if mark > self.mark && self.shared.options.local_reads.is_some() {
            self.mark = mark;
            self.primary.as_ref().inspect(|primary| _ = primary.mark.fetch_max(mark, Ordering::SeqCst));
        }
        if let Some(request) = &held.request {
            self.has_progressed |= !self.has_request_room();
            self.told.apply(request, held.outcome);
            self.request_bytes -= request.weight_bytes();
        }
        self.released_bytes += held.bytes;
        self.stalled_since = None;
        if self.told.has_quit {
            self.life = Life::Flushing;
        }
    }
}
