//! Gossip has demoted the primary of a shard: it is promoted again.
//!
//! A former primary has returned with a higher config epoch, or a promotion was rolled back after it had taken effect.
//! The primary has no login at that server, so it still has every write. No other member has accepted one.

use crate::decide::detect::{Candidate, Health, Verdict};
use crate::decide::plan::{Context, Origin};
use crate::decide::shards;
use primacy_core::view::ReplicationLogin;
use primacy_core::{Cause, Estimate, Primary, StartTransition, TransitionOutcome};

/// After so many attempts in a row that were rolled back, a standby gets its turn.
const ATTEMPTS_MAX: usize = 3;

/// None if the rules of a plain group apply. The primary stays, so `failover = "manual"` does not prevent this.
pub(super) fn start(c: &Context<'_>, primary: &Primary, verdict: &Verdict) -> Option<StartTransition> {
    c.group.spec.shard().filter(|_| verdict.health == Health::Demoted)?;
    let member = c.group.primary_member().filter(|member| member.priority > 0)?;
    let (_, status) = c.view.freshest(&c.group.spec.name, &member.name)?;
    // An attempt that was rolled back may have given the same data another replication id.
    let took_nothing = status.replid == primary.lineage.start.replid
        || status.condition.shard.as_ref()?.login == ReplicationLogin::None;
    let has_everything = took_nothing && !status.loading && !status.condition.syncing;
    let failed = c.group.newest_first().take_while(|t| {
        t.epoch > primary.epoch && t.to == member.name && t.outcome == Some(TransitionOutcome::RolledBack)
    });
    if !has_everything
        || failed.count() >= ATTEMPTS_MAX
        || shards::why_barred(c.group, c.view, status).is_some()
    {
        return None;
    }
    let itself = Candidate {
        member,
        reach_bytes: status.reach_bytes(),
        history: status.replid.clone(),
        in_lineage: true,
    };
    let reason = Some(format!("gossip has demoted {}, which has every write", member.name));
    let origin = Origin { reason, ..Origin::by_rule(Cause::Demotion) };
    Some(StartTransition {
        rescue: None,
        ..super::start(c, primary, &itself, verdict, None, Estimate::NOTHING, origin)
    })
}
