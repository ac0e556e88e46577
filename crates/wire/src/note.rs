//! The notes among the lines of a `Change`. Every release sends them as text, so their words are part of the wire.

use primacy_core::MemberName;
use std::fmt;

const SENTINEL: &str = "the Sentinel at ";
const UNPROVEN: &str = "that it restarts fenced is unproven: ";

/// A note of `apply` about a member. Each variant has the text behind the words that mark it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Note<'a> {
    /// A Sentinel still watches the member.
    Sentinel(&'a str),
    /// Nothing proves that the member restarts fenced.
    FenceUnproven(&'a str),
    /// Any other note, also one about the group.
    Other(&'a str),
}

impl Note<'_> {
    /// None for a line that names a changed setting.
    pub fn read(line: &str) -> Option<Note<'_>> {
        let text = line.strip_prefix("note: ")?;
        let of_member = text.split_once(": ").filter(|(member, _)| MemberName::new(*member).is_ok());
        let behind = |mark: &str| of_member?.1.strip_prefix(mark);
        let known = behind(SENTINEL).map(Note::Sentinel).or(behind(UNPROVEN).map(Note::FenceUnproven));
        Some(known.unwrap_or(Note::Other(text)))
    }
}

impl fmt::Display for Note<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Note::Sentinel(text) => write!(f, "{SENTINEL}{text}"),
            Note::FenceUnproven(text) => write!(f, "{UNPROVEN}{text}"),
            Note::Other(text) => f.write_str(text),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_notes_of_released_nodes_are_read_whatever_a_member_is_called() {
        for (line, note) in [
            ("note: a: the Sentinel at h:1", Some(Note::Sentinel("h:1"))),
            ("note: a: that it restarts fenced is unproven: why", Some(Note::FenceUnproven("why"))),
            ("note: unproven-a: hz is 1", Some(Note::Other("unproven-a: hz is 1"))),
            ("down_after: 1s -> 2s", None),
        ] {
            assert_eq!(Note::read(line), note);
        }
    }
}
