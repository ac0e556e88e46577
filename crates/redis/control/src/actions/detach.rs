//! Detach: a standby stops following its primary and keeps its data.
//!
//! `REPLICAOF 127.0.0.1 1` points the standby at a port where no server listens, as its configuration file
//! does after a restart. So only a later action of Primacy lets it follow a primary again. Redis keeps the
//! cached state of the former link, so a partial resync is still possible.
//!
//! A member that was promoted already stays a primary. As a replica it would forget which history it was
//! promoted from.

use super::settings::{Commands, READ_ONLY};
use super::{Attempt, Fault};
use primacy_core::Outcome;
use primacy_core::view::MemberRole;

const NOWHERE: (&str, u16) = ("127.0.0.1", 1);

pub(super) async fn perform(attempt: &Attempt<'_>, promoted: bool) -> Result<Outcome, Fault> {
    let mut commands = Commands::default();
    // Commands that an older leader sent, and that the server has not run yet, must not re-point the member
    // afterwards.
    attempt.close_others(&mut commands);
    commands.shut().set(READ_ONLY, "yes");
    if !promoted {
        commands.add(&["REPLICAOF", NOWHERE.0, &NOWHERE.1.to_string()]);
    }
    commands.info("replication");
    let answers = commands.answers(attempt.shut(commands.pipeline()).await?);
    answers.all_accepted("CLIENT")?;
    answers.all_accepted("CONFIG SET")?;
    answers.all_accepted("REPLICAOF")?;
    let replication = answers.replication()?;
    match &replication.role {
        MemberRole::Replica { host, port, .. } if (host.as_str(), *port) == NOWHERE => Ok(Outcome::Detached),
        MemberRole::Primary { .. } if promoted => Ok(Outcome::Detached),
        MemberRole::Replica { .. }
        | MemberRole::Primary { .. }
        | MemberRole::Endpoint
        | MemberRole::Cluster(_) => {
            let what = format!("it was detached from its primary and is {}", replication.describe());
            Err(Fault::passing(what, "find out who re-pointed it, such as a Sentinel"))
        }
    }
}
