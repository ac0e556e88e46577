//! Lift: the fenced member stays primary and accepts writes again.
//!
//! A server has one pause for all who ask for it. If the transition never fenced the member, a pause is an operator's,
//! and stays.

use super::settings::{Commands, MIN_REPLICAS};
use super::{Attempt, Fault, open, upstream};
use primacy_core::Outcome;
use primacy_core::view::FENCED_MIN_REPLICAS;

pub(super) async fn perform(attempt: &Attempt<'_>, min_replicas: u64) -> Result<Outcome, Fault> {
    let session = upstream::session_to_open(attempt).await?;
    let mut look = Commands::default();
    look.get(MIN_REPLICAS);
    let found = look.answers(attempt.act(&session, look.pipeline()).await?);
    let mut commands = Commands::default();
    commands.ping();
    // Before the pause ends: the writes that it delayed are then accepted and not refused.
    commands.set(MIN_REPLICAS, &min_replicas.to_string());
    if found.setting(MIN_REPLICAS)? == FENCED_MIN_REPLICAS {
        commands.add(&["CLIENT", "UNPAUSE"]);
        commands.probe_write(attempt.mode);
    }
    commands.info("replication");
    commands.get(MIN_REPLICAS);
    let answers = commands.answers(attempt.act(&session, commands.pipeline()).await?);
    open::verify(attempt, &session, &answers, min_replicas).await?;
    Ok(Outcome::Lifted)
}
