//! Mark: stores in the data the promotion under which the data is written.
//!
//! The mark is a library of functions, which is part of a server's data: Redis replicates, saves and copies
//! it. `FLUSHALL` does not delete it, and no application can take it for a key of its own. Servers have
//! functions from Redis 7.0 on.

use super::settings::Commands;
use super::{Attempt, Fault, accepted};
use crate::reply;
use primacy_core::view::DataMark;
use primacy_core::{Epoch, Outcome};
use redis::Value;

const LIBRARY: &str = "primacy";

/// The command that reads the mark.
pub(crate) const QUESTION: [&str; 4] = ["FUNCTION", "LIST", "LIBRARYNAME", LIBRARY];

pub(super) async fn perform(attempt: &Attempt<'_>, replid: &str) -> Result<Outcome, Fault> {
    let session = attempt.session().await?;
    let mut commands = Commands::default();
    commands.add(&["FUNCTION", "LOAD", "REPLACE", &library(attempt.action.epoch, replid)]);
    let answers = commands.answers(attempt.act(&session, commands.pipeline()).await?);
    accepted("FUNCTION LOAD", answers.raw("FUNCTION"))?;
    Ok(Outcome::Marked)
}

/// The library. Its one function returns the epoch and the replication id; `FUNCTION LIST` shows both as its
/// description.
fn library(epoch: Epoch, replid: &str) -> String {
    let id: String = replid.chars().filter(char::is_ascii_alphanumeric).collect();
    format!(
        "#!lua name={LIBRARY}\n\
         redis.register_function{{function_name='primacy_epoch', description='{epoch} {id}', \
         flags={{'no-writes'}}, callback=function() return '{epoch} {id}' end}}\n"
    )
}

/// The mark in the answer to [`QUESTION`]; none where the data has no such library.
pub(crate) fn read(answer: &Value) -> Option<DataMark> {
    let library = reply::items(answer)?.first()?;
    let function = reply::items(reply::field(library, "functions")?)?.first()?;
    let (epoch, replid) = reply::text(reply::field(function, "description")?)?.split_once(' ')?;
    Some(DataMark { epoch: Epoch(epoch.parse().ok()?), replid: replid.to_owned() })
}
