//! In a command, the name of a Redis Cluster stands for its shards.
//!
//! The nodes know only groups, each with its own checks, rights and records. So a command tries the name as a group
//! first, and is repeated for each shard if there is no such group.

use super::{Ask, status};
use crate::exit::{Exit, Failure};
use crate::show::status::{GroupStatusReport, StatusReport};
use primacy_core::state::findings::FindingKind;
use primacy_core::{GroupName, Slots};
use std::io::Write;

/// The status of the Redis Cluster, if its name explains the failure. Otherwise that failure.
pub(super) async fn instead_of(failure: Failure, name: &str, ask: &Ask) -> Result<StatusReport, Failure> {
    if !failure.may_name_no_group {
        return Err(failure);
    }
    let found = status::fetch(None, ask).await.ok().map(|all| all.only_redis_cluster(name));
    found.filter(|report| !report.groups.is_empty()).ok_or(failure)
}

/// Does the work for the group, or else for one shard after the other.
pub(super) async fn each(
    name: &str,
    ask: &Ask,
    work: impl AsyncFn(String, Option<&GroupStatusReport>) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let Err(failure) = work(name.to_owned(), None).await else { return Ok(()) };
    in_turn(name, &instead_of(failure, name, ask).await?.groups, ask, work).await
}

/// A shard that fails does not stop the others.
pub(super) async fn in_turn(
    name: &str,
    shards: &[GroupStatusReport],
    ask: &Ask,
    work: impl AsyncFn(String, Option<&GroupStatusReport>) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let groups: Vec<_> = shards.iter().map(|shard| shard.group.group.clone()).collect();
    let whole = format!("shards of {name}");
    in_steps(&whole, &groups, ask, async |index| work(groups[index].clone(), Some(&shards[index])).await)
        .await?;
    check_whole(name, shards)
}

/// Does the work for the index of each title, also after a failure. `whole` says what the steps are.
pub(super) async fn in_steps(
    whole: &str,
    titles: &[String],
    ask: &Ask,
    work: impl AsyncFn(usize) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let mut failed = Vec::new();
    for (index, title) in titles.iter().enumerate() {
        say(ask, &format!("{}{title}:", if index == 0 { "" } else { "\n" }))?;
        if let Err(failure) = work(index).await {
            write!(std::io::stderr(), "{failure}")?;
            failed.push((title.as_str(), failure.exit));
        }
    }
    let (failed, exits): (Vec<_>, Vec<_>) = failed.into_iter().unzip();
    exit_of(&exits, titles.len()).map_or(Ok(()), |exit| {
        let (count, failed) = (titles.len(), failed.join(", "));
        Err(Failure::new(exit, format!("{} of the {count} {whole}, as above: {failed}", exits.len())))
    })
}

pub(super) fn name(group: String) -> Result<GroupName, Failure> {
    GroupName::new(group).map_err(|error| Failure::failed(error.to_string()))
}

pub(super) fn say(ask: &Ask, line: &str) -> Result<(), Failure> {
    if ask.screen.json() { Ok(()) } else { Ok(ask.screen.line(line)?) }
}

/// The member of that name, or else the best one at the site of that name. The leader refuses what is neither.
pub(super) fn member(shard: Option<&GroupStatusReport>, name: Option<&str>) -> Option<String> {
    let (name, primary) =
        (name?, shard.and_then(GroupStatusReport::primary).filter(|primary| !primary.is_lost()));
    let found = shard.iter().flat_map(|shard| &shard.members).filter(|m| m.member == name || m.site == name);
    let best = found.max_by_key(|m| (m.member == name, Some(*m) == primary, m.eligible, m.priority));
    Some(best.map_or(name, |m| &m.member).to_owned())
}

/// A status has only the shards that the caller may see.
pub(super) fn check_whole(name: &str, shards: &[GroupStatusReport]) -> Result<(), Failure> {
    let slots: Option<u64> = shards.iter().map(GroupStatusReport::slot_count).sum();
    let mut findings = shards.iter().flat_map(|status| &status.assessment.findings);
    let is_explained = findings
        .any(|finding| finding.is_of_all_shards() || finding.kind() == Some(FindingKind::SlotsMoving));
    slots.filter(|slots| *slots < u64::from(Slots::COUNT) && !is_explained).map_or(Ok(()), |slots| {
        Err(Failure::failed(format!(
            "these shards have only {slots} slots, so {name} has others, which were left out"
        ))
        .remedy(format!("ask for a role for the groups '{name}-*'")))
    })
}

/// Most codes promise that nothing was changed, so all shards must have them.
fn exit_of(failed: &[Exit], shards: usize) -> Option<Exit> {
    let first = *failed.first()?;
    if failed.contains(&Exit::Unknown) {
        return Some(Exit::Unknown);
    }
    Some(if failed == vec![first; shards] { first } else { Exit::Failed })
}

#[cfg(test)]
mod tests {
    use super::Exit::{Failed, Refused, Unknown};

    #[test]
    fn work_that_is_done_in_part_is_no_refusal() {
        let exits = [&[][..], &[Refused], &[Refused, Refused], &[Refused, Unknown]]
            .map(|failed| super::exit_of(failed, 2));
        assert_eq!(exits, [None, Some(Failed), Some(Refused), Some(Unknown)]);
    }
}
