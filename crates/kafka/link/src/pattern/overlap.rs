//! Finds a name that two lists of patterns both select, whether or not a topic has that name yet.
//!
//! Each list is an automaton. The search gives both the same characters, shortest names first, until both accept.

use regex_automata::hybrid::LazyStateID;
use regex_automata::hybrid::dfa::{Cache, DFA};
use regex_automata::{Anchored, Input};
use std::collections::{BTreeSet, VecDeque};

/// The search gives up after so many pairs of states. Usual patterns have about one for each character.
const STATES_MAX: usize = 20_000;

/// A shortest name of printable ASCII characters that both lists select. None also if a pattern is invalid, or the
/// patterns are too complex for the search.
pub fn common_name(one: &[String], other: &[String]) -> Option<String> {
    let (mut one, mut other) = (Automaton::new(one)?, Automaton::new(other)?);
    let (mut seen, mut waiting) =
        (BTreeSet::new(), VecDeque::from([((one.start, other.start), String::new())]));
    while let Some((states, name)) = waiting.pop_front().filter(|_| seen.len() < STATES_MAX) {
        // Letters come first, so that the name looks like one.
        for byte in (b'a'..=b'~').chain(b' '..b'a') {
            let next = (one.next(states.0, byte)?, other.next(states.1, byte)?);
            if next.0.is_dead() || next.1.is_dead() || !seen.insert(next) {
                continue;
            }
            let longer = format!("{name}{}", char::from(byte));
            if one.accepts(next.0)? && other.accepts(next.1)? {
                return Some(longer);
            }
            waiting.push_back((next, longer));
        }
    }
    None
}

struct Automaton {
    dfa: DFA,
    cache: Cache,
    start: LazyStateID,
}

impl Automaton {
    fn new(patterns: &[String]) -> Option<Automaton> {
        let whole: Vec<String> = patterns.iter().map(|pattern| format!("^(?:{pattern})$")).collect();
        // A full cache must fail: clearing it would change the meaning of the states that wait.
        let config = DFA::config().minimum_cache_clear_count(Some(0)).unicode_word_boundary(true);
        let dfa = DFA::builder().configure(config).build_many(&whole).ok()?;
        let mut cache = dfa.create_cache();
        let start = dfa.start_state_forward(&mut cache, &Input::new("").anchored(Anchored::Yes)).ok()?;
        Some(Automaton { dfa, cache, start })
    }

    fn next(&mut self, state: LazyStateID, byte: u8) -> Option<LazyStateID> {
        self.dfa.next_state(&mut self.cache, state, byte).ok()
    }

    fn accepts(&mut self, state: LazyStateID) -> Option<bool> {
        Some(self.dfa.next_eoi_state(&mut self.cache, state).ok()?.is_match())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shortest_common_name_is_found() {
        let list = |text: &str| text.split(' ').map(str::to_owned).collect::<Vec<_>>();
        for (one, other, name) in [
            (".*", ".*", Some("a")),
            ("orders-.*", "clicks .*-west", Some("orders-west")),
            ("a|ab", "ab", Some("ab")),
            (r"t\d+", "(?i)T7", Some("t7")),
            ("east-.* orders", "west-.* orders2", None),
            (".*-east", ".*-west", None),
            (".*a.{20}x", ".*b.{20}y", None),
        ] {
            assert_eq!(common_name(&list(one), &list(other)).as_deref(), name, "{one} and {other}");
        }
    }
}
