//! Finds out whether the source's cleaner may have removed a tombstone that the target needs.
//!
//! The problem: the cleaner removes a tombstone after `delete.retention.ms`. A target that was behind for longer keeps
//! the deleted key for ever. The idea: when copying meets offsets that the cleaner has emptied, look how far behind
//! the target is. If a tombstone can be missing, the topic is copied anew.

use super::{Asked, Outcome};
use crate::calls::{At, ends};
use crate::link::LinkError;
use crate::mirror::context::{Context, Surveyed};
use crate::mirror::decisions::Facts;
use crate::mirror::metadata::deletions::copy_began_ms;
use crate::mirror::metadata::topics::tombstone_life;
use crate::mirror::{Remedy, Unaligned};
use std::time::Duration;

/// For how long the answer holds for a topic that is not compacted.
const NOT_COMPACTED_FOR: Duration = Duration::from_hours(1);

/// For how long copying may pass offsets that the log cleaner has emptied. None if copying has met no such
/// offset.
pub(super) async fn safe_for(
    context: &Context,
    surveyed: &Surveyed,
    asked: &Asked,
    facts: &Facts,
) -> Result<Option<Duration>, Outcome> {
    if !asked.has_met_cleaned || facts.target_log_end == 0 {
        return Ok(None);
    }
    match look(context, surveyed, asked).await {
        Ok(Some(time)) => Ok(Some(time)),
        Ok(None) => Err(Outcome::Refused(Unaligned {
            partition: Some(asked.place.1),
            offset: None,
            reason:
                "the standby was behind for longer than delete.retention.ms, and may have missed a tombstone"
                    .into(),
            remedy: Remedy::Wait,
        })),
        Err(e) => Err(Outcome::Later(e.to_string())),
    }
}

/// For how long no tombstone can be missing. None if one can be missing already.
async fn look(context: &Context, surveyed: &Surveyed, asked: &Asked) -> Result<Option<Duration>, LinkError> {
    let life = match tombstone_life(context, &asked.place.0).await {
        Ok(Some(life)) => life,
        // The status names the missing right.
        Err(e) if !e.is_refused_right() => return Err(e),
        Ok(None) | Err(_) => return Ok(Some(NOT_COMPACTED_FOR)),
    };
    // A tombstone that the target lacks is younger than each record that it has, and than the start of the copy.
    let margin = (life / 10).min(NOT_COMPACTED_FOR);
    let since_ms =
        (primacy_runtime::wall().0 / 1_000).saturating_sub(life.saturating_sub(margin).as_millis() as u64);
    let place = std::slice::from_ref(&asked.place);
    let younger = ends(&context.target, &surveyed.target, place, At::Time(since_ms.cast_signed())).await?;
    let unknown = || LinkError::Api { code: 5, doing: format!("searching {} by time", asked.place.0) };
    let is_recent = *younger.get(&asked.place).ok_or_else(unknown)? >= 0
        || copy_began_ms(context, &surveyed.target, &asked.place.0)
            .await?
            .is_some_and(|began| began >= since_ms);
    Ok(is_recent.then_some(margin))
}
