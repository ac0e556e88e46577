//! A restore in place that is under way, or has not given the data of its moment.

use primacy_core::state::findings::{Finding, FindingKind, Remedy, shell_word};
use primacy_core::view::Facts;
use primacy_core::{Anchor, Group, Restore, RestoreRequest};
use std::time::Duration;

/// After that only the history and the report show a failure.
const FAILURE_SHOWN: Duration = Duration::from_hours(24);

pub(super) fn findings(facts: &Facts<'_>, group: &Group) -> Vec<Finding> {
    let Some(restore) = facts.state.admin.journal.progress.restores.get(&group.spec.name) else {
        return Vec::new();
    };
    let is_unfinished = match &restore.result {
        None => return vec![under_way(restore)],
        Some(Ok(data)) => data.flaw.is_some(),
        Some(Err(_)) => !restore.is_cancelled || restore.request.keys.is_some(),
    };
    if is_unfinished && facts.wall.since(restore.started_at) < FAILURE_SHOWN {
        vec![unfinished(restore)]
    } else {
        Vec::new()
    }
}

fn under_way(restore: &Restore) -> Finding {
    let Restore { node, request, .. } = restore;
    if restore.is_cancelled {
        return Finding::new(FindingKind::RestoreUnderWay, format!("The {restore}, and n{node} cancels it"));
    }
    let again = if restore.attempt > 1 { " after an interruption" } else { "" };
    let which = if request.keys.is_some() || request.database.is_some() { " to these keys" } else { "" };
    Finding::new(
        FindingKind::RestoreUnderWay,
        format!("The {restore} on n{node}{again}. It will set the present writes{which} aside"),
    )
    .remedy(Remedy::run("wait for its end, or cancel it", format!("restore {} --cancel", request.group)))
}

fn unfinished(restore: &Restore) -> Finding {
    let Restore { id, request, .. } = restore;
    let undo = request.keys.is_some().then(|| {
        Remedy::run(
            "if it has written keys, take them back",
            format!("restore {} --undo {id}", request.group),
        )
    });
    Finding::new(FindingKind::RestoreUnfinished, format!("The {restore}"))
        .remedy(Remedy::run("remove the cause, and repeat it", arguments(request)))
        .remedies(undo)
}

fn arguments(request: &RestoreRequest) -> String {
    let mut words = vec![format!("restore {}", request.group)];
    if let Anchor::Restore(id) = request.anchor {
        words.push(format!("--undo {id}"));
    } else {
        words.push(format!("--in-place --at {}", request.at));
        words.extend(request.keys.iter().map(|keys| format!("--keys={}", shell_word(keys))));
        words.extend(request.database.map(|number| format!("--db {number}")));
        words.extend(request.prune.then(|| "--prune".to_owned()));
    }
    match &request.anchor {
        Anchor::Time(Some(branch)) => words.push(format!("--branch {}", shell_word(branch))),
        Anchor::Command(command) => words.push(format!("--before {}", shell_word(command))),
        Anchor::Time(None) | Anchor::Restore(_) => {}
    }
    words.extend(request.allow_data_loss.then(|| "--allow-data-loss".to_owned()));
    words.extend(request.hidden_versions.then(|| "--hidden-versions".to_owned()));
    words.join(" ")
}
