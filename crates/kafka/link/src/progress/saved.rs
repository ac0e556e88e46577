//! The progress that a mirror saves for a partition, and its form as the metadata of a committed offset.

use super::translation::{OffsetPair, Translation};
use uuid::Uuid;

/// What the mirror saved about a partition: the topics with these two ids are equal up to `offset`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SavedProgress {
    /// The id of the topic at the source.
    pub source_id: Uuid,
    /// The id of the topic on the target.
    pub target_id: Uuid,
    /// The end of the copy on the target.
    pub offset: i64,
    /// How offsets correspond, if gaps make them differ.
    pub moved: Option<TranslatedProgress>,
    /// The copy has left out the records before this offset of the source. 0 for a whole copy.
    pub first: i64,
}

/// How a partition corresponds to its copy without gaps.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TranslatedProgress {
    /// How far the source was copied.
    pub reached: i64,
    /// Where the records are on the target.
    pub translation: Translation,
}

impl SavedProgress {
    /// The offsets of the last record that is known to be on both clusters.
    pub fn last_record(&self) -> Option<OffsetPair> {
        match &self.moved {
            Some(moved) => moved.translation.last_record(),
            None => Some(OffsetPair { source: self.offset - 1, target: self.offset - 1 }),
        }
    }

    /// Encodes it as the metadata of a committed offset.
    pub fn metadata(&self) -> String {
        let ids = format!("{} {}", self.source_id, self.target_id);
        let first = if self.first > 0 { format!(" {}", self.first) } else { String::new() };
        match &self.moved {
            None => format!("aligned {ids}{first}"),
            Some(moved) => format!("translated {ids} {} {}{first}", moved.reached, moved.translation.write()),
        }
    }

    /// Decodes a committed offset with its metadata. None if the mirror did not write it.
    pub fn read(offset: i64, metadata: &str) -> Option<SavedProgress> {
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
