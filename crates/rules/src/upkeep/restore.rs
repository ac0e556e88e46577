//! Restores in place: who carries one out, and what it has cost (ADR 0104).
//!
//! A restore is committed before it has any effect, and a group has one at a time. It belongs to one node, and moves to
//! the next when that falls silent. Its result is committed before its mark on the primary is removed, so one of the two
//! always says whether it has happened.

use crate::decide::check::Refusal;
use primacy_core::state::findings::Rule;
use primacy_core::{
    AlertStatus, Draft, GroupSpec, Journal, NodeId, Record, Restore, RestoreRequest, RestoreStage,
};
use std::time::Duration;

/// A restore moves on when the leader has not heard of it for so long.
pub const SILENCE_MAX: Duration = Duration::from_secs(10);

/// Whether a request may repeat the last restore of its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Repetition {
    /// An operator whose command was interrupted does not lose the writes since by repeating it.
    Refused,
    /// The operator has asked for it.
    Allowed,
}

/// Returns the restore under way if it is the requested one, and none if the request can start.
///
/// # Errors
/// Another restore of the group is under way, or the last one has done the same.
pub fn check<'a>(
    journal: &'a Journal,
    request: &RestoreRequest,
    repetition: Repetition,
) -> Result<Option<&'a Restore>, Refusal> {
    let group = &request.group;
    let Some(last) = journal.progress.restores.get(group) else { return Ok(None) };
    let is_same =
        *request == RestoreRequest { allow_data_loss: request.allow_data_loss, ..last.request.clone() };
    match (last.stage, last.restored().filter(|data| data.flaw.is_none())) {
        (RestoreStage::Ended, Some(done)) if is_same && repetition == Repetition::Refused => Err(Refusal {
            code: Rule::RestoreRepeated,
            message: format!(
                "restore {} has brought this data back at {}; --again does it once more, and sets the writes since then aside",
                last.id, done.at
            ),
        }),
        (RestoreStage::Ended, _) => Ok(None),
        _ if last.request == *request => Ok(Some(last)),
        _ => Err(Refusal {
            code: Rule::RestoreUnderWay,
            message: format!(
                "restore {} of {} is under way; wait for its end, or run: primacy restore {group} --cancel",
                last.id, last.request
            ),
        }),
    }
}

/// Starts a request that has passed [`check`].
pub fn start(
    draft: &mut Draft,
    spec: &GroupSpec,
    request: RestoreRequest,
    requested_by: String,
    reason: Option<String>,
    node: NodeId,
) -> Restore {
    let restore = Restore {
        id: draft.next_number(),
        request,
        requested_by,
        reason,
        started_at: draft.at,
        node,
        attempt: 1,
        stage: RestoreStage::Running,
        is_cancelled: false,
        rto_ms: spec.policy.rto_ms,
        rpo: spec.policy.rpo,
        result: None,
    };
    let before = draft.progress.restores.insert(spec.name.clone(), restore.clone());
    debug_assert!(
        before.is_none_or(|before| before.stage == RestoreStage::Ended),
        "two restores of one group"
    );
    restore
}

/// Moves a restore to its next stage, with the result that its node reports. None if the report is outdated.
pub fn complete_stage(draft: &mut Draft, reported: &Restore) -> Option<Restore> {
    let group = &reported.request.group;
    let restore = draft.progress.restores.get_mut(group).filter(|known| known.is_same_work(reported))?;
    match restore.stage {
        RestoreStage::Running | RestoreStage::Cancelling => {
            (restore.result, restore.stage) = (Some(reported.result.clone()?), RestoreStage::Tidying);
            Some(restore.clone())
        }
        RestoreStage::Tidying => {
            restore.stage = RestoreStage::Ended;
            let restore = restore.clone();
            draft.alert("restore", Some(group), "warning", AlertStatus::Event, restore.to_string());
            draft.put(
                Journal::key_of_number(restore.id),
                draft.at,
                Record::Restore(Box::new(restore.clone())),
            );
            Some(restore)
        }
        RestoreStage::Ended => None,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use primacy_core::{Anchor, LaterWrites, RestoredData, Rpo, WallTime};

    fn running() -> Restore {
        let (group, anchor) = ("features".parse().unwrap(), Anchor::Command("FLUSHALL".to_owned()));
        Restore {
            id: 1,
            request: RestoreRequest {
                group,
                at: WallTime(0),
                anchor,
                keys: None,
                database: None,
                source: None,
                prune: false,
                allow_data_loss: false,
                hidden_versions: false,
            },
            requested_by: "ann".to_owned(),
            reason: None,
            started_at: WallTime(1),
            node: NodeId(3),
            attempt: 1,
            stage: RestoreStage::Running,
            is_cancelled: false,
            rto_ms: Some(10_000),
            rpo: Some(Rpo::Ms(1_000)),
            result: None,
        }
    }

    fn done(restore: Restore, writes: Option<u64>) -> Restore {
        let set_aside = writes.map(|writes| LaterWrites {
            writes,
            bytes: 20 * writes,
            commands: vec![("FLUSHALL".to_owned(), writes)],
        });
        let data =
            RestoredData { moment: WallTime(0), at: WallTime(60_000_000), keys: 5, set_aside, flaw: None };
        Restore { result: Some(Ok(data)), ..restore }
    }

    #[test]
    fn only_the_present_node_ends_a_restore_and_a_repeated_request_starts_no_second_one() {
        let (first, mut moved, mut draft) =
            (running(), running(), Draft::new(&Journal::default(), WallTime(2)));
        moved.move_on(&[1, 2, 3].map(NodeId).into());
        assert_eq!(moved.node, NodeId(1));
        draft.progress.restores.insert(moved.request.group.clone(), moved.clone());
        let checked = |draft: &Draft, at, repetition| {
            let journal = Journal { progress: draft.progress.clone().into(), ..Journal::default() };
            let request = RestoreRequest { at: WallTime(at), ..running().request };
            check(&journal, &request, repetition).map(|same| same.is_some()).map_err(|refusal| refusal.code)
        };
        assert_eq!(checked(&draft, 0, Repetition::Allowed), Ok(true));
        assert_eq!(checked(&draft, 7, Repetition::Allowed), Err(Rule::RestoreUnderWay));
        assert_eq!(complete_stage(&mut draft, &done(first, None)), None);
        let report = done(moved, None);
        let tidying = complete_stage(&mut draft, &report).unwrap();
        assert_eq!(complete_stage(&mut draft, &report), None);
        assert_eq!(complete_stage(&mut draft, &tidying).unwrap().stage, RestoreStage::Ended);
        assert_eq!(checked(&draft, 0, Repetition::Refused), Err(Rule::RestoreRepeated));
        assert_eq!(checked(&draft, 0, Repetition::Allowed), Ok(false));
        assert_eq!(checked(&draft, 7, Repetition::Refused), Ok(false));
    }

    #[test]
    fn only_counted_writes_prove_a_missed_objective() {
        let verdicts = [Some(1), Some(2), None].map(|writes| done(running(), writes).rpo_met());
        assert_eq!(verdicts, [Some(true), Some(false), None]);
        let mut some_keys = done(running(), Some(2));
        some_keys.request.keys = Some("user:*".to_owned());
        assert_eq!((some_keys.rpo_met(), some_keys.rto_met()), (None, Some(false)));
    }
}
