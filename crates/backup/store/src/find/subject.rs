//! Which commands a search finds. There may be no server to ask, so the places of keys are listed here.
//!
//! The stream has the effects of a script, not its call. Of most commands of modules, only the first argument counts.

use crate::Command;
use crate::commands::changes_data;

/// The commands that a search finds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Subject {
    /// Commands that remove databases, functions or indexes, and bursts of deletions.
    Destructive,
    /// Commands that begin with these words, at most three, such as `FLUSHALL`, `function flush` or `DEL orders`.
    Command(String),
    /// Commands that change a key of this name in any database, or replace a whole database.
    Key(Vec<u8>),
    /// Each `SET` of a key that begins with this text.
    Mark(String),
}

/// A dump without functions has only a version and a checksum. A gate restores one where it needs a write without a key.
pub const EMPTY_DUMP_BYTES: usize = 10;

impl Subject {
    /// How much of each word the search needs. The added byte tells a longer word from an equal one.
    pub(super) fn word_bytes(&self) -> usize {
        match self {
            Subject::Command(words) | Subject::Mark(words) => words.len() + 1,
            Subject::Key(key) => key.len() + 1,
            Subject::Destructive => 0,
        }
    }

    pub(super) fn is_key(&self, name: &[u8], index: u64, argument: &[u8]) -> bool {
        matches!(self, Subject::Key(key) if key == argument) && may_write_key(name, index)
    }

    pub(super) fn matches(&self, command: &Command) -> bool {
        let [name, first, second] = &command.words;
        match self {
            Subject::Destructive if name == b"FUNCTION" => {
                let is_empty_write = first == b"RESTORE" && second.len() == EMPTY_DUMP_BYTES;
                !first.eq_ignore_ascii_case(b"LOAD") && !is_own(command) && !is_empty_write
            }
            Subject::Destructive if name == b"CLUSTER" => first.eq_ignore_ascii_case(b"FLUSHSLOT"),
            Subject::Destructive => {
                replaces_database(name) || name.starts_with(b"FT.DROP") || name.starts_with(b"FT._DROP")
            }
            Subject::Command(words) => {
                (0..).zip(words.split_whitespace().map(str::as_bytes)).all(|(index, wanted)| {
                    let is_key = index > 0 && may_write_key(name, index);
                    let word = command.words.get(index as usize);
                    word.is_some_and(
                        |word| if is_key { word == wanted } else { word.eq_ignore_ascii_case(wanted) },
                    )
                })
            }
            Subject::Mark(start) => name.eq_ignore_ascii_case(b"SET") && first.starts_with(start.as_bytes()),
            Subject::Key(_) => replaces_database(name),
        }
    }
}

/// The first words of a command, as far as they are no values.
pub(super) fn describe(command: &Command) -> String {
    let [name, first, _] = &command.words;
    let has_second = match &name[..] {
        b"FUNCTION" => first.eq_ignore_ascii_case(b"DELETE"),
        name => name == b"SWAPDB" || may_write_key(name, 2),
    };
    let words = command.words.iter().take(command.word_count.min(2 + u64::from(has_second)) as usize);
    let printable = |word: &Vec<u8>| match str::from_utf8(word) {
        Ok(text) => text.escape_debug().to_string(),
        Err(_) => word.escape_ascii().to_string(),
    };
    words.map(printable).collect::<Vec<_>>().join(" ")
}

fn replaces_database(name: &[u8]) -> bool {
    matches!(name, b"FLUSHALL" | b"FLUSHDB" | b"SWAPDB")
}

/// A promotion deletes the library with which the one before has marked the data.
fn is_own(command: &Command) -> bool {
    command.words[0] == b"FUNCTION" && command.words[2].starts_with(b"primacy")
}

fn may_write_key(name: &[u8], index: u64) -> bool {
    match name {
        b"DEL" | b"UNLINK" => true,
        b"MSET" | b"MSETNX" => index % 2 == 1,
        b"MSETEX" => index.is_multiple_of(2),
        b"JSON.MSET" | b"TS.MADD" => index % 3 == 1,
        b"RENAME" | b"RENAMENX" | b"SMOVE" | b"LMOVE" | b"RPOPLPUSH" => index <= 2,
        b"COPY" | b"BITOP" | b"XGROUP" => index == 2,
        b"SORT" | b"GEORADIUS" | b"GEORADIUSBYMEMBER" => index > 2,
        b"FUNCTION" | b"SCRIPT" | b"CLUSTER" => false,
        _ => index == 1 && changes_data(name) && !replaces_database(name),
    }
}
