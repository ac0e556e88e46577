//! The steps of a leader, in words.

use primacy_core::{Action, ActionKind, Command, MemberName};
use primacy_rules::decide::plan::StepKind;

pub(crate) fn step(step: &StepKind) -> String {
    match step {
        StepKind::Propose(command) => propose(command),
        StepKind::Perform(action) => perform(action),
    }
}

fn perform(action: &Action) -> String {
    let what = format!("{} {}", action.kind.word(), action.member);
    match &action.kind {
        ActionKind::Fence { drain: Some((to, _)), .. } => format!("{what}, and {to} catches up"),
        ActionKind::RecoverTail { tail_node, residue, lost, .. } => {
            format!("{what} from n{tail_node}: {residue}, or else {}", lost.lost)
        }
        ActionKind::SetFence { min_replicas, refuse, .. } if !refuse.is_empty() => {
            format!("{what} to {min_replicas}, without {}", names(refuse))
        }
        ActionKind::SetFence { min_replicas, to_commit, .. } => {
            format!("{what} to {min_replicas}{}", if *to_commit { ", to commit it" } else { "" })
        }
        ActionKind::Rewind(order) => format!("{what} to {} by n{}", order.fork.offset_bytes, order.by),
        ActionKind::CatchUp { by, .. } => format!("{what} by n{by}"),
        ActionKind::Open { min_replicas } | ActionKind::Lift { min_replicas } => {
            format!("{what} to {min_replicas}")
        }
        ActionKind::Fence { drain: None, .. }
        | ActionKind::Detach { .. }
        | ActionKind::Kill { .. }
        | ActionKind::Promote(_)
        | ActionKind::Mark { .. }
        | ActionKind::Tune { .. }
        | ActionKind::RaiseEpoch { .. }
        | ActionKind::RepairSlots(_)
        | ActionKind::Follow { .. } => what,
    }
}

pub(crate) fn propose(command: &Command) -> String {
    match command {
        Command::StartTransition(start) => {
            let from = start.from.as_ref().map_or("none", |(member, _)| member.as_str());
            format!("start {from} -> {} ({})", start.to, start.cause)
        }
        Command::ConfirmFence { proof, lost, .. } => {
            let lost = lost.map_or_else(|| "as expected".to_owned(), |lost| lost.to_string());
            format!("fence passed: {}, {lost}", proof.word())
        }
        Command::ConfirmRescue { note, lost, .. } => format!("rescue passed: {note}, {lost}"),
        Command::Block { reason, .. } => format!("block: {reason}"),
        Command::Unblock { .. } => "unblock".to_owned(),
        Command::Admin(_) => "oversee".to_owned(),
        Command::RollBack { failure, .. } => format!("roll back: {failure}"),
        Command::ConfirmRollBack { .. } => "rolled back".to_owned(),
        Command::Settle { note, .. } => format!("settle: {note}"),
        Command::ChangeFence { fence, .. } => {
            let replicas: Vec<_> = fence.replicas.iter().cloned().collect();
            format!("fence: {} of witness and {}", fence.min_replicas, names(&replicas))
        }
        Command::AppointWitness { node, .. } => {
            node.map_or("no witness".to_owned(), |node| format!("n{node} is the witness"))
        }
        Command::AppointCopyNode { node, degraded, .. } => {
            let tail_node =
                node.map_or("no copy node".to_owned(), |node| format!("n{node} is the copy node"));
            if *degraded { format!("{tail_node}, and gates go on without one") } else { tail_node }
        }
        Command::SetSyncStandby { standby, .. } => standby
            .as_ref()
            .map_or("no synchronous standby".to_owned(), |s| format!("{} is {:?}", s.member, s.stage)),
        Command::RecordRewind { rewind, .. } => match &rewind.end {
            None => format!("begin to rewind {}", rewind.member),
            Some(end) => format!("the rewind of {} is over: {end:?}", rewind.member),
        },
        Command::RecordOrphaned { member, bytes, .. } => format!("{member} has {bytes} bytes of its own"),
        other => format!("{other:?}"),
    }
}

fn names(members: &[MemberName]) -> String {
    members.iter().map(MemberName::as_str).collect::<Vec<_>>().join(", ")
}
