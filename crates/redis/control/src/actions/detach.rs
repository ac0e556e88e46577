//! Detach: a standby stops following its primary and keeps its data.
//!
//! The standby is left without an upstream, or without a login for it, as its configuration file
//! leaves it after a restart. So only a later action of Primacy lets it follow a primary again. Redis keeps the
//! cached state of the former link, so a partial resync is still possible.
//!
//! A member that was promoted already stays a primary. As a replica it would forget which history it was
//! promoted from.

use super::settings::{Commands, READ_ONLY};
use super::{Attempt, Fault, upstream};
use primacy_core::Outcome;

pub(super) async fn perform(attempt: &Attempt<'_>, promoted: bool) -> Result<Outcome, Fault> {
    let mut commands = Commands::default();
    // Commands that an older leader sent, and that the server has not run yet, must not re-point the member
    // afterwards.
    attempt.close_others(&mut commands);
    commands.shut().set(READ_ONLY, "yes");
    upstream::detach(attempt, promoted, &mut commands);
    commands.info("replication");
    let answers = attempt.exchange(&commands).await?;
    answers.all_accepted("CLIENT")?;
    answers.all_accepted("CONFIG SET")?;
    upstream::confirm_detached(attempt, promoted, answers).await?;
    Ok(Outcome::Detached)
}
