//! Restores in place: who carries one out, and what it has cost (ADR 0104).
//!
//! A restore is committed before it has any effect, and a group has one at a time. It belongs to one node, and moves to
//! the next when that falls silent. Its result is committed before its mark on the primary is removed, so one of the two
//! always says whether it has happened.

use crate::check::{Refusal, Rule};
use crate::{AlertStatus, Draft, GroupName, GroupSpec, Journal, NodeId, Record, Rpo, WallTime};
use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

/// A restore moves on when the leader has not heard of it for so long.
pub const SILENCE_MAX: Duration = Duration::from_secs(10);
/// The Redis user that writes the restored keys. It exists only during a restore.
pub const RESTORE_USER: &str = "primacy-restore";

/// What a restore brings back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoreRequest {
    /// The group.
    pub group: GroupName,
    /// The time of the moment, of its command, or of the start of the restore that it undoes.
    pub at: WallTime,
    /// What that time stands for.
    pub anchor: Anchor,
    /// Only the keys that match this pattern.
    pub keys: Option<String>,
    /// Whether newer keys that match are deleted.
    pub prune: bool,
    /// Whether it goes on although the backup lacks the data that it replaces.
    pub allow_data_loss: bool,
    /// Whether it also reads the objects that were deleted or overwritten.
    pub hidden_versions: bool,
}

/// How a request names its moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Anchor {
    /// By the time alone, or with a branch.
    Time(Option<String>),
    /// Just before this command.
    Command(String),
    /// Just before the restore with this id.
    Restore(u64),
}

/// A restore in place.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Restore {
    /// Its number in the journal.
    pub id: u64,
    /// What it brings back.
    pub request: RestoreRequest,
    /// The operator.
    pub requested_by: String,
    /// The operator's reason.
    pub reason: Option<String>,
    /// When it started.
    pub started_at: WallTime,
    /// The node that carries it out.
    pub node: NodeId,
    /// Rises when another node takes over.
    pub attempt: u32,
    /// How far it has come.
    pub stage: RestoreStage,
    /// Whether an operator has asked for its end.
    pub is_cancelled: bool,
    /// The objective of its time.
    pub rto_ms: Option<u64>,
    /// The objective of its time.
    pub rpo: Option<Rpo>,
    /// What it has done, or why it has failed. None before [`RestoreStage::Tidying`].
    pub result: Option<Result<RestoredData, String>>,
}

/// How far a restore has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestoreStage {
    /// Its node carries it out.
    Running,
    /// Its node finds out whether it has happened, and removes its copies.
    Cancelling,
    /// Its node removes its marks.
    Tidying,
    /// It is in the record.
    Ended,
}

/// What a restore has done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoredData {
    /// The time of its moment.
    pub moment: WallTime,
    /// When the data was back.
    pub at: WallTime,
    /// The keys that came back.
    pub keys: u64,
    /// The writes between both times. None if the backup lacks some.
    pub set_aside: Option<LaterWrites>,
    /// Why the data may differ from that of the moment.
    pub flaw: Option<String>,
}

/// The writes after the moment of a restore.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LaterWrites {
    /// How many.
    pub writes: u64,
    /// Their size in the replication stream.
    pub bytes: u64,
    /// The most frequent commands, and how often each came.
    pub commands: Vec<(String, u64)>,
}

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
    (requested_by, reason): (String, Option<String>),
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
            draft.alert("restore", Some(group), ("warning", AlertStatus::Event), restore.to_string());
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

impl Restore {
    /// Whether a node that works on `other` works on this.
    pub fn is_same_work(&self, other: &Restore) -> bool {
        (self.id, self.attempt, self.stage) == (other.id, other.attempt, other.stage)
    }

    /// Has no effect once it has a result.
    pub fn cancel(&mut self) {
        if self.stage == RestoreStage::Running {
            (self.stage, self.is_cancelled) = (RestoreStage::Cancelling, true);
        }
    }

    /// Gives it to the next of these nodes.
    pub fn move_on(&mut self, nodes: &BTreeSet<NodeId>) {
        self.node =
            nodes.iter().find(|node| **node > self.node).or(nodes.first()).copied().unwrap_or(self.node);
        self.attempt += 1;
    }

    /// None unless the data is back.
    pub fn restored(&self) -> Option<&RestoredData> {
        self.result.as_ref()?.as_ref().ok()
    }

    /// From its moment until the data was back. The data was wrong, or is set aside, for all that time.
    pub fn recovery(&self) -> Option<Duration> {
        self.restored().map(|data| data.at.since(data.moment))
    }

    /// None without an objective or a recovery.
    pub fn rto_met(&self) -> Option<bool> {
        Some(self.recovery()? <= Duration::from_millis(self.rto_ms?))
    }

    /// None without an objective, or if nothing proves either verdict.
    pub fn rpo_met(&self) -> Option<bool> {
        let later = self.restored()?.set_aside.as_ref();
        // The command that was to be undone is no loss.
        let bytes = later.map(|later| match (&self.request.anchor, &later.commands[..]) {
            (Anchor::Command(command), [(only, 1)]) if command.split(' ').next() == Some(only.as_str()) => 0,
            _ => later.bytes,
        });
        let is_met = self.rpo?.allows(bytes, None, Some(self.recovery()?.as_millis() as u64))?;
        // With a pattern the count is a bound, which proves no miss.
        (is_met || (self.request.keys.is_none() && later.is_some())).then_some(is_met)
    }
}

/// All that a second person approves.
impl fmt::Display for RestoreRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let RestoreRequest { group, at, anchor, keys, prune, allow_data_loss, hidden_versions } = self;
        keys.iter().try_for_each(|keys| write!(f, "the keys {keys:?} of "))?;
        match anchor {
            Anchor::Time(None) => write!(f, "{group} to {at}"),
            Anchor::Time(Some(branch)) => write!(f, "{group} to {at} on branch {}", branch.escape_debug()),
            Anchor::Command(command) => write!(f, "{group} to before the {} at {at}", command.escape_debug()),
            Anchor::Restore(id) => write!(f, "{group} to before restore {id} of {at}"),
        }?;
        let flags = [
            (prune, "--prune"),
            (allow_data_loss, "--allow-data-loss"),
            (hidden_versions, "--hidden-versions"),
        ];
        flags.iter().filter(|(is_set, _)| **is_set).try_for_each(|(_, flag)| write!(f, " with {flag}"))
    }
}

impl fmt::Display for Restore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "restore {} of {}", self.id, self.request)?;
        match &self.result {
            None => f.write_str(" is under way"),
            Some(Ok(RestoredData { keys, flaw, .. })) => {
                write!(f, " has brought {keys} {} back", if *keys == 1 { "key" } else { "keys" })?;
                flaw.iter().try_for_each(|flaw| write!(f, ", but {flaw}"))
            }
            Some(Err(why)) => write!(f, " has failed: {why}"),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn running() -> Restore {
        let (group, anchor) = ("features".parse().unwrap(), Anchor::Command("FLUSHALL".to_owned()));
        Restore {
            id: 1,
            request: RestoreRequest {
                group,
                at: WallTime(0),
                anchor,
                keys: None,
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
