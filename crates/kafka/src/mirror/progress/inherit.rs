//! Derives the progress of a mirror from that of the mirrors before the active cluster changed.
//!
//! The source was a standby, and its saved progress still says which topic it copied, and how far. If that
//! was the target's topic, the progress holds in the other direction too. If the target copied the same
//! topic, both are equal as far as both got. This module is pure.

use super::saved::{Kept, Moved};
use super::translation::Both;
use uuid::Uuid;

/// What the target has of the source's topic, by way of an earlier active cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::mirror) enum Inherited {
    /// Both are equal up to here.
    Equal(Kept),
    /// Both are copies with other offsets, so the target must be copied anew. The source has all that the target has
    /// before this offset of the target.
    Unlike(i64),
}

/// `at_source` and `own` are the saved progress on both clusters. None if the topics with these ids have no
/// common history, or if a mirror between them has made progress since.
pub(in crate::mirror) fn inherit(
    (source_id, target_id): (Uuid, Uuid),
    at_source: Option<&Kept>,
    own: Option<&Kept>,
) -> Option<Inherited> {
    let at_source = at_source.filter(|kept| kept.target_id == source_id)?;
    let own = own.filter(|kept| kept.target_id == target_id);
    let reached = |kept: &Kept| kept.moved.as_ref().map_or(kept.offset, |moved| moved.reached);
    if at_source.source_id == target_id {
        let end = Both { source: reached(at_source), target: at_source.offset };
        let moved = at_source.moved.as_ref();
        let moved =
            moved.map(|moved| Moved { reached: end.target, translation: moved.translation.reversed(end) });
        let is_overtaken = own.is_some_and(|own| own.source_id == source_id && own.offset > end.source);
        return (!is_overtaken).then_some(Inherited::Equal(Kept {
            source_id,
            target_id,
            offset: end.source,
            moved,
            first: 0,
        }));
    }
    let own = own.filter(|own| own.source_id == at_source.source_id)?;
    let common = reached(own).min(reached(at_source));
    Some(match (&own.moved, &at_source.moved) {
        (None, None) => {
            Inherited::Equal(Kept { source_id, target_id, offset: common, moved: None, first: 0 })
        }
        (None, Some(_)) => Inherited::Unlike(common),
        (Some(moved), _) => Inherited::Unlike(moved.translation.floor(common)),
    })
}

#[cfg(test)]
mod tests {
    use super::super::translation::Translation;
    use super::*;

    const A: Uuid = Uuid::from_u128(1);
    const B: Uuid = Uuid::from_u128(2);
    const C: Uuid = Uuid::from_u128(3);

    fn kept(source_id: Uuid, target_id: Uuid, offset: i64) -> Kept {
        Kept { source_id, target_id, offset, moved: None, first: 0 }
    }

    /// Offset 10 of the source is a marker, and so is its last one, 16.
    fn translated(target_id: Uuid) -> Kept {
        let mut translation = Translation::equal_up_to(10);
        translation.note(11, 10, 5);
        Kept { moved: Some(Moved { reached: 17, translation }), ..kept(A, target_id, 15) }
    }

    #[test]
    fn the_former_active_cluster_is_equal_as_far_as_it_was_copied() {
        let forward = kept(A, B, 100);
        for own in [None, Some(kept(B, A, 40)), Some(kept(B, A, 100))] {
            assert_eq!(
                inherit((B, A), Some(&forward), own.as_ref()),
                Some(Inherited::Equal(kept(B, A, 100)))
            );
        }
        assert_eq!(inherit((B, A), Some(&forward), Some(&kept(B, A, 101))), None);
    }

    #[test]
    fn a_topic_that_was_created_again_inherits_nothing() {
        assert_eq!(inherit((B, C), Some(&kept(A, B, 100)), None), None);
        assert_eq!(inherit((C, A), Some(&kept(A, B, 100)), None), None);
    }

    #[test]
    fn offsets_are_translated_back() {
        let Some(Inherited::Equal(Kept { offset, moved: Some(moved), .. })) =
            inherit((B, A), Some(&translated(B)), None)
        else {
            unreachable!("the target is the original")
        };
        assert_eq!((offset, moved.reached), (17, 15));
        assert_eq!([9, 10, 14, 15].map(|offset| moved.translation.floor(offset)), [9, 11, 15, 17]);
    }

    #[test]
    fn two_standbys_are_equal_as_far_as_both_got() {
        let of = |at_source: Kept, own: Kept| inherit((B, C), Some(&at_source), Some(&own));
        assert_eq!(of(kept(A, B, 90), kept(A, C, 100)), Some(Inherited::Equal(kept(B, C, 90))));
        assert_eq!(of(kept(A, B, 90), kept(B, C, 100)), None);
        assert_eq!(of(translated(B), translated(C)), Some(Inherited::Unlike(15)));
        assert_eq!(of(kept(A, B, 8), translated(C)), Some(Inherited::Unlike(8)));
    }
}
