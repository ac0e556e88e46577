//! What is wrong with the backup of a group.

use super::Surroundings;
use crate::upkeep::backup::{CLOCK_OFF_MS, GroupBackup, Pace};
use primacy_core::state::findings::{Finding, FindingKind, Remedy};
use primacy_core::view::{StoreAccess, Trouble};
use primacy_core::{Group, NodeId, TestOutcome, Transition, WallTime};
use std::time::Duration;

/// A gap or a loss is a finding for so long. After that only the windows and the report show it.
const GAP_SHOWN: Duration = Duration::from_hours(24);

pub(super) fn findings(
    group: &Group,
    backup: &GroupBackup<'_>,
    around: &Surroundings,
    at: WallTime,
) -> Vec<Finding> {
    let mut found = match backup.pace() {
        Pace::Behind { cause, detail } => {
            let slow = || Remedy::repair("check the speed of the store, and the lag of the standby");
            let remedy = cause.map_or_else(slow, |cause| remedy(backup, around, cause));
            vec![Finding::new(FindingKind::BackupBehind, detail).remedy(remedy)]
        }
        Pace::KeepsUp => upkeep(backup, around).chain(unfit_nodes(backup, around)).collect(),
        Pace::Unknown | Pace::Begins => Vec::new(),
    };
    found.extend(backup.last_gap.as_ref().filter(|gap| at.since(gap.end) < GAP_SHOWN).map(|gap| {
        let detail =
            format!("The backup has a gap: it cannot restore the time from {} to {}", gap.start, gap.end);
        Finding::new(FindingKind::BackupGap, detail)
    }));
    found.extend(backup.recorder.filter(|(_, recording)| recording.has_rival).map(|_| {
        let store = &backup.spec.store;
        let detail = format!("A restore could bring foreign data: another cluster has written a group of this name into the store {store} in the last ten minutes");
        let remedy = "give each cluster its own directory or prefix; for a rehearsal, name the store with read_only = true";
        Finding::new(FindingKind::BackupShared, detail).remedy(Remedy::repair(remedy))
    }));
    found.extend(differences(backup, around).into_iter().chain(test(backup, around, at)));
    found.extend(damage(group, backup, around, &found));
    found.extend(clocks(backup, around));
    found.extend(
        group.newest_first().filter(|t| at.since(t.started_at) < GAP_SHOWN).filter_map(|t| loss(backup, t)),
    );
    found
}

fn damage(
    group: &Group,
    backup: &GroupBackup<'_>,
    around: &Surroundings,
    found: &[Finding],
) -> Option<Finding> {
    let verify = |purpose| Remedy::run(purpose, format!("backup verify {}", group.spec.name));
    if let Some(why) = backup.damage() {
        let detail = format!(
            "A part of the backup cannot be restored: {why}. This warning ends when that time is pruned"
        );
        let remedies =
            [remedy(backup, around, Trouble::Damage), verify("list all such objects, and try them again")];
        return Some(Finding::new(FindingKind::BackupDamaged, detail).remedies(remedies));
    }
    // A later test compares newer bases, and so says nothing about that damage.
    let at =
        backup.failed_at.filter(|_| found.iter().all(|one| one.kind != FindingKind::RestoreTestFailed))?;
    let detail = format!(
        "Some earlier moments may not be restorable: a restore test failed at {at}. This warning ends when that time is pruned"
    );
    Some(Finding::new(FindingKind::BackupDamaged, detail).remedy(verify("find the damaged objects")))
}

fn clocks(backup: &GroupBackup<'_>, around: &Surroundings) -> impl Iterator<Item = Finding> {
    backup.clocks.iter().filter(|(_, ms)| ms.unsigned_abs() >= CLOCK_OFF_MS).map(move |&(node, ms)| {
        let (seconds, way) = ((ms.unsigned_abs() + 500) / 1_000, if ms > 0 { "ahead of" } else { "behind" });
        let effect = if backup.recorder.is_some_and(|(recorder, _)| recorder == node) {
            format!("A restore to a time may miss it by {seconds} s")
        } else {
            format!("The backup would get wrong times if n{node} recorded it")
        };
        Finding::new(
            FindingKind::BackupClock,
            format!("{effect}: the clock of n{node} is {seconds} s {way} those of the other nodes"),
        )
        .remedy(Remedy::repair(format!("correct the clock of {}", around.host(node))))
    })
}

/// The finding for a reported loss whose writes the backup has.
fn loss(backup: &GroupBackup<'_>, t: &Transition) -> Option<Finding> {
    let replaced = t.replaced.as_ref().filter(|_| !t.lost.is_nothing())?;
    let branch = backup.recorder?.1.abandoned.iter().find(|branch| branch.replid == replaced.start.replid)?;
    let detail = match branch.bytes {
        Some(bytes) => format!(
            "The backup has {bytes} bytes of writes that were lost when {} became the primary on {}",
            t.to, t.started_at
        ),
        None => format!(
            "The backup has the writes up to {}, which {} may have lost when it became the primary on {}",
            branch.until, t.to, t.started_at
        ),
    };
    let restore = format!("restore {} --at {} --branch {:.12}", t.group, branch.until, branch.replid);
    Some(Finding::new(FindingKind::LossInBackup, detail).remedies([
        Remedy::run(
            "write the data of that moment into files for another server",
            format!("{restore} --files {}-lost", t.group),
        ),
        Remedy::run(
            "see which later writes it would cost to go back to that moment",
            format!("{restore} --in-place --dry-run"),
        ),
    ]))
}

fn remedy(backup: &GroupBackup<'_>, around: &Surroundings, trouble: Trouble) -> Remedy {
    let store = &backup.spec.store;
    let node = backup.recorder.map(|(node, _)| node).or_else(|| Some(backup.failures().next()?.0));
    let host = node.map_or_else(|| "the host of a node".to_owned(), |node| around.host(node));
    match trouble {
        Trouble::Store if backup.recorder.is_none() => Remedy::repair(format!(
            "repair the store {store}, or correct node.toml on {host} and reload the node; a rehearsal keeps its read_only, and has no backup"
        )),
        Trouble::Store => Remedy::repair(format!(
            "repair the store {store}, or correct node.toml on {host} and reload the node"
        )),
        Trouble::Standby => {
            let Group { spec, primary, .. } = backup.group;
            let standbys =
                spec.members.iter().filter(|it| primary.as_ref().is_none_or(|p| p.member != it.name));
            let places = standbys.map(|it| spec.locate(&it.name)).collect::<Vec<_>>().join(" or ");
            Remedy::repair(format!(
                "bring back a standby or its link to the primary, because a backup reads only standbys: {places}"
            ))
        }
        Trouble::Base => Remedy::repair(format!(
            "check that the standby can save a snapshot, and that {host} can write it into the store {store}"
        )),
        Trouble::Damage => Remedy::repair(format!(
            "copy the objects back into the store {store}, or add their key to node.toml on {host} and reload the node"
        )),
        Trouble::Prune => Remedy::edit_node(format!(
            "in [backup.stores.{store}] on {host}, set prune_credentials_file or prune = false"
        )),
    }
}

/// The findings for a failure to take a base or to prune. Other troubles pass by themselves, or put the backup behind.
fn upkeep(backup: &GroupBackup<'_>, around: &Surroundings) -> impl Iterator<Item = Finding> {
    let works = [(Trouble::Base, "take a base for"), (Trouble::Prune, "prune")];
    works.into_iter().filter_map(move |(trouble, work)| {
        let (node, recording) = backup.recorder?;
        let detail = format!("n{node} cannot {work} the backup: {}", recording.troubles.get(&trouble)?);
        Some(Finding::new(FindingKind::BackupUpkeepFails, detail).remedy(remedy(backup, around, trouble)))
    })
}

fn unfit_nodes(backup: &GroupBackup<'_>, around: &Surroundings) -> impl Iterator<Item = Finding> {
    let failures = backup.failures().map(move |(node, why)| {
        Finding::new(FindingKind::BackupNodeUnfit, format!("n{node} is unfit to record the backup: {why}"))
            .remedy(Remedy::repair(format!("correct that on {}", around.host(node))))
    });
    let unnamed = backup.reports.iter().filter(|(_, report)| report.access == StoreAccess::Unnamed).count();
    let alone =
        backup.recorder.filter(|_| unnamed > 0 && unnamed + 1 == around.nodes.len()).map(|(node, _)| {
            let detail = format!("The backup would stop with n{node}: no node could take over");
            Finding::new(FindingKind::BackupNodeUnfit, detail).remedy(Remedy::edit_node(format!(
                "add [backup.stores.{}] on another node",
                backup.spec.store
            )))
        });
    failures.chain(alone)
}

fn differences(backup: &GroupBackup<'_>, around: &Surroundings) -> Vec<Finding> {
    let stores = || backup.reports.iter().filter_map(|(node, report)| Some((*node, report.store()?)));
    let recorder = backup.recorder.map(|(node, _)| node);
    let Some((recorder, own)) = stores().find(|(node, _)| Some(*node) == recorder) else { return Vec::new() };
    let (store, key) = (&backup.spec.store, &backup.spec.key);
    let differences = stores().filter_map(|(node, other)| {
        let both = format!("{} and {}", around.host(recorder), around.host(node));
        if own.is_shared_with(other) {
            let detail = format!("The backup key {key} of n{node} is not that of n{recorder}, so n{node} could not take over the backup");
            (own.key_id != other.key_id)
                .then(|| (detail, format!("give {both} the same file, and keep every key that was used")))
        } else {
            let detail = format!("n{node} does not see what n{recorder} writes into the store {store}, so it could not take over the backup");
            Some((detail, format!("mount the same directory on {both}, or name the same bucket")))
        }
    });
    let finding = |(detail, work): (String, String)| {
        Finding::new(FindingKind::BackupNodesDiffer, detail).remedy(Remedy::repair(work))
    };
    differences.map(finding).collect()
}

fn test(backup: &GroupBackup<'_>, around: &Surroundings, at: WallTime) -> Option<Finding> {
    backup.spec.test_every_ms?;
    let repeat = |node: NodeId| {
        let purpose = format!("remove the cause, and repeat the test on the host of n{node}");
        Remedy::run(purpose, format!("reload -c {}", around.config_file(node)))
    };
    let unpassed = backup.last_test.and_then(|test| {
        let (kind, verdict, why) = match &test.outcome {
            TestOutcome::Passed { .. } => return None,
            TestOutcome::Failed(why) => (FindingKind::RestoreTestFailed, "has failed", why),
            TestOutcome::Unproven(why) => (FindingKind::RestoreUnproven, "has proven nothing", why),
        };
        let finding =
            Finding::new(kind, format!("The restore test of {} on n{} {verdict}: {why}", test.at, test.node));
        Some(finding.remedies(backup.recorder.map(|(node, _)| repeat(node))))
    });
    let overdue = || Finding::new(FindingKind::RestoreUnproven, "A restore test is overdue");
    unpassed.or_else(|| backup.is_test_overdue(at).then(overdue))
}
