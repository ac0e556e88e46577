//! The progress that a mirror saves for a partition, and its form as the metadata of a committed offset.

use super::translation::Translation;
use uuid::Uuid;

/// What the mirror saved about a partition: the topics with these two ids are equal up to `offset`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::mirror) struct SavedProgress {
    pub(in crate::mirror) source_id: Uuid,
    pub(in crate::mirror) target_id: Uuid,
    pub(in crate::mirror) offset: i64,
    /// How offsets correspond, if gaps make them differ.
    pub(in crate::mirror) moved: Option<TranslatedProgress>,
    /// The copy has left out the records before this offset of the source. 0 for a whole copy.
    pub(in crate::mirror) first: i64,
}

/// How a partition corresponds to its copy without gaps.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::mirror) struct TranslatedProgress {
    /// How far the source was copied.
    pub(in crate::mirror) reached: i64,
    pub(in crate::mirror) translation: Translation,
}

impl SavedProgress {
    /// Encodes it as the metadata of a committed offset.
    pub(in crate::mirror) fn metadata(&self) -> String {
        let ids = format!("{} {}", self.source_id, self.target_id);
        let first = if self.first > 0 { format!(" {}", self.first) } else { String::new() };
        match &self.moved {
            None => format!("aligned {ids}{first}"),
            Some(moved) => format!("translated {ids} {} {}{first}", moved.reached, moved.translation.write()),
        }
    }

    /// Decodes a committed offset with its metadata. None if the mirror did not write it.
    pub(in crate::mirror) fn read(offset: i64, metadata: &str) -> Option<SavedProgress> {
        let mut words = metadata.split(' ');
        let moves = match words.next()? {
            "aligned" => false,
            "translated" => true,
            _ => return None,
        };
        let source_id = Uuid::parse_str(words.next()?).ok()?;
        let target_id = Uuid::parse_str(words.next()?).ok()?;
        let moved = if moves {
            let reached = words.next()?.parse().ok()?;
            Some(TranslatedProgress { reached, translation: Translation::read(words.next()?)? })
        } else {
            None
        };
        let first = words.next().map_or(Ok(0), str::parse).ok()?;
        words.next().is_none().then_some(SavedProgress { source_id, target_id, offset, moved, first })
    }
}
