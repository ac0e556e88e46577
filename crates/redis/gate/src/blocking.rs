//! Blocking commands. One that is sent again keeps the rest of its timeout, and its place in a stream.
//!
//! It loses its place among other blocked clients. For `XREAD` with `$` or `+` the gate first fetches the last entry,
//! which is slow where entries are large. A user without the right to `XREVRANGE` gets an error in a switch. Nothing
//! is sent behind a blocking command or `WAIT` before its reply, so each costs a pipeline one round trip.

use crate::request::words;
use std::time::Duration;

/// Where a command has its timeout.
#[derive(Clone, Copy)]
pub(crate) enum Place {
    FirstInSeconds,
    LastInSeconds,
    LastInMilliseconds,
    /// In milliseconds, behind the option `BLOCK`. Options begin at this word.
    BehindBlock(usize),
}

pub(crate) const COMMANDS: [(&str, Place); 12] = [
    ("blpop", Place::LastInSeconds),
    ("brpop", Place::LastInSeconds),
    ("brpoplpush", Place::LastInSeconds),
    ("blmove", Place::LastInSeconds),
    ("bzpopmin", Place::LastInSeconds),
    ("bzpopmax", Place::LastInSeconds),
    ("blmpop", Place::FirstInSeconds),
    ("bzmpop", Place::FirstInSeconds),
    ("wait", Place::LastInMilliseconds),
    ("waitaof", Place::LastInMilliseconds),
    ("xread", Place::BehindBlock(1)),
    ("xreadgroup", Place::BehindBlock(4)),
];

const NO_ENTRY: &[u8] = b"0-0";
/// Redis rounds a shorter timeout in seconds down to 0, which means for ever.
const REST_LEAST_MS: f64 = 2.0;

/// Whether the command blocks only with the option `BLOCK`, and does not have it.
pub(crate) fn lacks_block_option(request: &[u8]) -> bool {
    matches!(place(request), Some(Place::BehindBlock(first)) if behind_block(request, first).is_none())
}

/// The request with what is left of its timeout after `waited`; none if it has no timeout.
pub(crate) fn shortened(request: &[u8], waited: Duration) -> Option<Vec<u8>> {
    let mut words: Vec<&[u8]> = words(request).collect();
    let (at, unit_ms) = match place(request)? {
        Place::FirstInSeconds => (1, 1e3),
        Place::LastInSeconds => (words.len() - 1, 1e3),
        Place::LastInMilliseconds => (words.len() - 1, 1.0),
        Place::BehindBlock(first) => (behind_block(request, first)?, 1.0),
    };
    let timeout: f64 = str::from_utf8(words.get(at)?).ok()?.parse().ok().filter(|timeout| *timeout > 0.0)?;
    let rest_ms = (timeout * unit_ms - waited.as_secs_f64() * 1e3).ceil().max(REST_LEAST_MS);
    let rest = (rest_ms / unit_ms).to_string();
    words[at] = rest.as_bytes();
    Some(primacy_resp::command(&words))
}

/// The questions for the last entry of each stream that an `XREAD` reads from its end, by `$` or `+`.
pub(crate) fn ask_last_entries(request: &[u8]) -> Vec<Vec<u8>> {
    let words: Vec<&[u8]> = words(request).collect();
    let ask = |(key, _): (usize, usize)| {
        primacy_resp::command(&[b"XREVRANGE", words[key], b"+", b"-", b"COUNT", b"1"])
    };
    stream_ends(&words).into_iter().map(ask).collect()
}

/// The id in the beginning of the answer to such a question; none for an error.
pub(crate) fn last_entry(reply: &[u8]) -> Option<Vec<u8>> {
    let id = if reply == b"*0\r\n" { NO_ENTRY } else { words(reply.strip_prefix(b"*1\r\n")?).next()? };
    Some(id.to_vec())
}

/// The request with these ids in place of `$`; none if one is unknown.
pub(crate) fn with_last_entries(request: &[u8], ids: &[Option<Vec<u8>>]) -> Option<Vec<u8>> {
    let mut words: Vec<&[u8]> = words(request).collect();
    for ((_, at), id) in stream_ends(&words).into_iter().zip(ids) {
        let id = id.as_ref()?;
        // `+` blocks only at an empty stream.
        if words[at] == b"$" || id == NO_ENTRY {
            words[at] = id;
        }
    }
    Some(primacy_resp::command(&words))
}

/// The places of each key and its `$` or `+`.
fn stream_ends(words: &[&[u8]]) -> Vec<(usize, usize)> {
    let is_xread = words.first().is_some_and(|name| name.eq_ignore_ascii_case(b"xread"));
    let option = words.iter().position(|word| is_xread && word.eq_ignore_ascii_case(b"streams"));
    let first = option.map_or(words.len(), |at| at + 1);
    let count = (words.len() - first) / 2;
    (first..first + count)
        .map(|key| (key, key + count))
        .filter(|(_, id)| matches!(words[*id], b"$" | b"+"))
        .collect()
}

fn place(request: &[u8]) -> Option<Place> {
    let command = words(request).next()?;
    COMMANDS.iter().find(|(name, _)| command.eq_ignore_ascii_case(name.as_bytes())).map(|(_, place)| *place)
}

fn behind_block(request: &[u8], first: usize) -> Option<usize> {
    let mut options = words(request).skip(first).take_while(|word| !word.eq_ignore_ascii_case(b"streams"));
    options.position(|word| word.eq_ignore_ascii_case(b"block")).map(|at| first + at + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encode(text: &str) -> Vec<u8> {
        primacy_resp::command(&text.split(' ').collect::<Vec<_>>())
    }

    #[test]
    fn a_read_keeps_its_place_in_each_stream() {
        let ids = ["5-1", "0-0", "6-1"].map(|id| Some(id.into()));
        let request = encode("XREAD BLOCK 0 STREAMS a $ c d $ 1-1 + +");
        assert_eq!(
            ask_last_entries(&request),
            ["a", "c", "d"].map(|key| encode(&format!("XREVRANGE {key} + - COUNT 1")))
        );
        assert_eq!(
            with_last_entries(&request, &ids),
            Some(encode("XREAD BLOCK 0 STREAMS a $ c d 5-1 1-1 0-0 +"))
        );
    }

    #[test]
    fn a_command_keeps_the_rest_of_its_timeout() {
        for (request, rest) in [
            ("BLPOP a b 5", Some("BLPOP a b 3.5")),
            ("blmpop 1 1 a LEFT", Some("blmpop 0.002 1 a LEFT")),
            (
                "XREADGROUP GROUP block c BLOCK 2000 STREAMS a >",
                Some("XREADGROUP GROUP block c BLOCK 500 STREAMS a >"),
            ),
            ("WAIT 1 1600", Some("WAIT 1 100")),
            ("BLPOP a 0", None),
            ("BLPOP a soon", None),
            ("XREAD BLOCK", None),
        ] {
            assert_eq!(
                shortened(&encode(request), Duration::from_millis(1_500)),
                rest.map(encode),
                "{request}"
            );
        }
    }
}
