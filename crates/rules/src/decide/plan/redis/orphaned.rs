//! Measures what a former primary holds and its successor lacks. That data is dropped when the former primary follows.
//!
//! The process that was the primary has all that it ever acknowledged. Once it refuses writes, its surplus is a proven
//! bound, and replaces the estimate. A restarted process has only what its disk had, so it can only raise the estimate.

use crate::decide::plan::Context;
use crate::decide::shards;
use primacy_core::view::MemberStatus;
use primacy_core::{Command, Loss, MemberSpec, Primary};

pub(super) fn record(
    c: &Context<'_>,
    primary: &Primary,
    m: &MemberSpec,
    status: &MemberStatus,
) -> Option<Command> {
    let t = c.group.replacement_of(&m.name)?;
    // An answer from before the replacement does not show what the member holds now.
    let (seen_at, _) = c.view.freshest(&t.group, &m.name)?;
    c.view.primary_since.get(&t.group).filter(|since| seen_at > **since)?;
    let own = t.replaced.as_ref().filter(|lineage| lineage.start.replid == status.replid);
    let is_last = t.epoch == primary.epoch;
    let fork = match own {
        Some(_) => c.group.forks_from(&status.replid).min(),
        None if is_last && primary.lineage.previous.as_ref() == Some(&status.replid) => {
            Some(primary.lineage.start.offset_bytes)
        }
        None => None,
    };
    // The successor has taken over at the last known end of the old stream, or before it.
    let known_end = t.end.as_ref().filter(|end| !is_last && end.replid == status.replid);
    let bytes = status.reach_bytes().checked_sub(fork.or(known_end.map(|end| end.offset_bytes))?)?;
    let is_whole = fork.is_some()
        && own.is_some_and(|lineage| lineage.run_id == status.run_id)
        && shards::has_own_stream(c.group, status)
        && !status.accepts_writes()
        && !shards::may_have_stranded_keys(c.group, t);
    // After a drain the surplus has no write of a client.
    let lost = (is_whole && !t.lost.exact()).then_some(if bytes == 0 {
        Loss::Exact(0)
    } else {
        Loss::Measured(bytes)
    });
    let known = t.orphaned_bytes.unwrap_or(0);
    let is_news = known < bytes || (known == bytes && lost.is_some_and(|lost| lost != t.lost));
    is_news.then(|| Command::RecordOrphaned {
        group: t.group.clone(),
        epoch: t.epoch,
        member: m.name.clone(),
        bytes,
        records: None,
        partitions: Vec::new(),
        lost,
        at: c.wall,
    })
}
