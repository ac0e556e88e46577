//! Mark: stores in the data the promotion under which the data is written.
//!
//! The mark is a library of functions, which is part of a server's data: Redis replicates, saves and copies
//! it. `FLUSHALL` does not delete it, and no application can take it for a key of its own. Servers have
//! functions from Redis 7.0 on.
//!
//! `FUNCTION DUMP` includes the mark, and `FUNCTION RESTORE` fails on a name that exists. So where
//! applications use functions, each mark has a name that was never used, and gets another one after a dump.
//! Elsewhere it has the plain name.

use super::settings::Commands;
use super::{Attempt, Fault};
use crate::link::{info, reply};
use primacy_core::view::DataMark;
use primacy_core::{Epoch, Outcome};
use redis::Value;

pub(super) const LIBRARY: &str = "primacy";
const FUNCTION: &str = "primacy_epoch";

/// The command that lists the marks.
pub(crate) const QUESTION: [&str; 4] = ["FUNCTION", "LIST", "LIBRARYNAME", "primacy*"];

pub(super) async fn perform(attempt: &Attempt<'_>, replid: &str) -> Result<Outcome, Fault> {
    let session = attempt.session().await?;
    let mut look = Commands::default();
    look.add(&QUESTION).info("memory").info("commandstats").info("replication");
    let found = look.answers(attempt.act(&session, look.pipeline()).await?);
    found.all_accepted("")?;
    let text = |section| reply::text(found.raw(section)).unwrap_or_default();
    let (marks, commands) =
        (Marks::read(found.raw("FUNCTION"), text("INFO memory")), text("INFO commandstats"));
    let id: String = replid.chars().filter(char::is_ascii_alphanumeric).collect();
    let in_use =
        marks.is_shared() || ["dump", "flush", "restore"].iter().any(|name| calls(commands, name) > 0);
    let suffix = if in_use {
        let offset_bytes = found.replication()?.offset_bytes;
        format!("_{id:.8}_{offset_bytes}_{}", calls(commands, "dump"))
    } else {
        String::new()
    };
    let mut act = Commands::default();
    act.add(&["FUNCTION", "LOAD", "REPLACE", &library(&suffix, attempt.action.epoch, &id)]);
    for (old, _) in marks.found.iter().filter(|(old, _)| *old != suffix) {
        act.add(&["FUNCTION", "DELETE", &format!("{LIBRARY}{old}")]);
    }
    let answers = act.answers(attempt.act(&session, act.pipeline()).await?);
    // An application may have deleted an old mark meanwhile, so only this answer counts.
    super::accepted("FUNCTION LOAD", answers.raw("FUNCTION LOAD"))?;
    Ok(Outcome::Marked)
}

/// The marks in the data of a server. `FUNCTION RESTORE` can add those of other epochs and groups.
pub(crate) struct Marks<'a> {
    /// Each with what its names have after the plain ones.
    found: Vec<(&'a str, DataMark)>,
    /// The number of all libraries.
    libraries: u64,
}

impl<'a> Marks<'a> {
    /// Reads the answers to [`QUESTION`] and to `INFO memory`.
    pub(crate) fn read(answer: &'a Value, memory: &str) -> Self {
        let found = reply::items(answer).unwrap_or_default().iter().filter_map(mark_of).collect();
        Marks { found, libraries: info::number(memory, "number_of_libraries") }
    }

    /// The mark of the latest epoch.
    pub(crate) fn latest(&self) -> Option<DataMark> {
        self.found.iter().map(|(_, mark)| mark).max_by_key(|mark| mark.epoch).cloned()
    }

    /// Whether applications use functions, or did so.
    pub(crate) fn is_shared(&self) -> bool {
        self.libraries > self.found.len() as u64 || self.found.iter().any(|(suffix, _)| !suffix.is_empty())
    }

    /// Whether a dump may hold one of these names. `commands` is `INFO commandstats`, if it was asked for.
    pub(crate) fn collide(&self, commands: Option<&str>) -> bool {
        match self.found[..] {
            [] => false,
            [("", _)] => self.is_shared(),
            [(suffix, _)] => {
                commands.is_some_and(|all| !suffix.ends_with(&format!("_{}", calls(all, "dump"))))
            }
            _ => true,
        }
    }
}

/// How often that subcommand of `FUNCTION` was called, by `INFO commandstats`.
fn calls(commands: &str, subcommand: &str) -> u64 {
    let is_it = |name: &str| name.strip_prefix("cmdstat_function|") == Some(subcommand);
    let counts = info::fields(commands).find(|(name, _)| is_it(name)).map_or("", |(_, counts)| counts);
    counts.split(',').find_map(|count| count.strip_prefix("calls=")?.parse().ok()).unwrap_or(0)
}

/// The library. Its one function returns the epoch and the replication id; `FUNCTION LIST` shows both as its
/// description.
pub(super) fn library(suffix: &str, epoch: Epoch, id: &str) -> String {
    format!(
        "#!lua name={LIBRARY}{suffix}\n\
         redis.register_function{{function_name='{FUNCTION}{suffix}', description='{epoch} {id}', \
         flags={{'no-writes'}}, callback=function() return '{epoch} {id}' end}}\n"
    )
}

/// None for a library of an application.
pub(crate) fn mark_of(library: &Value) -> Option<(&str, DataMark)> {
    let suffix = reply::setting_named(library, "library_name")?.strip_prefix(LIBRARY)?;
    let [function] = reply::items(reply::field(library, "functions")?)? else { return None };
    reply::setting_named(function, "name")?.strip_prefix(FUNCTION).filter(|rest| *rest == suffix)?;
    let (epoch, replid) = reply::setting_named(function, "description")?.split_once(' ')?;
    Some((suffix, DataMark { epoch: Epoch(epoch.parse().ok()?), replid: replid.to_owned() }))
}
