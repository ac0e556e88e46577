//! Lift: the fenced member stays primary and accepts writes again.

use super::settings::{Commands, MIN_REPLICAS};
use super::{Attempt, Fault, open};
use primacy_core::Outcome;

pub(super) async fn perform(attempt: &Attempt<'_>, min_replicas: u64) -> Result<Outcome, Fault> {
    let session = attempt.session().await?;
    let mut commands = Commands::default();
    commands.ping();
    // Before the pause ends: the writes that it delayed are then accepted and not refused.
    commands.set(MIN_REPLICAS, &min_replicas.to_string());
    commands.add(&["CLIENT", "UNPAUSE"]);
    commands.info("replication");
    commands.get(MIN_REPLICAS);
    commands.probe_write();
    let answers = commands.answers(attempt.act(&session, commands.pipeline()).await?);
    open::verify(attempt, &session, &answers, min_replicas).await?;
    Ok(Outcome::Lifted)
}
