//! Which standbys follow the primary and can be promoted.

use super::{Source, Surroundings, alone, kafka};
use crate::decide::detect::{self, Health};
use crate::decide::standby_confirmation;
use crate::decide::writes::absent;
use primacy_core::state::findings::{Finding, FindingKind, Remedy};
use primacy_core::view::{Facts, group_entries};
use primacy_core::{ActionVerb, Group, GroupKind, MemberSpec};

/// The first attempts to attach a member often fail, while it starts or gossip spreads.
const FAILURES_SHOWN_MIN: u32 = 8;

/// The standbys that get what the primary writes now. An endpoint gets nothing, so it only has to answer.
pub(super) fn following<'a>(
    facts: &Facts<'_>,
    around: &Surroundings,
    group: &'a Group,
) -> Vec<&'a MemberSpec> {
    let Facts { view, now, .. } = *facts;
    let Some((primary, source)) = group.primary.as_ref().zip(group.primary_member()) else {
        return Vec::new();
    };
    // A standby notices only after some seconds that its primary is gone.
    let is_gone = matches!(
        health(facts, group, source),
        Health::Dead | Health::Silent | Health::Restarted | Health::Demoted
    );
    // One node is no quorum for those verdicts.
    let is_gone =
        is_gone || (!around.has_leader && view.answer(&group.spec.name, &source.name, now).is_none());
    let follows = |standby: &&MemberSpec| match group.spec.kind {
        GroupKind::Endpoint => health(facts, group, standby) == Health::Up,
        GroupKind::Redis(_) | GroupKind::Kafka(_) if is_gone => false,
        GroupKind::Redis(_) if standby_confirmation::is_dropped(group, &standby.name, view, now) => false,
        GroupKind::Redis(_) => view
            .answer(&group.spec.name, &standby.name, now)
            .is_some_and(|(_, status)| standby_confirmation::offset(primary, source, status.into()).is_ok()),
        GroupKind::Kafka(_) => match around.source {
            Source::Leader => kafka::is_mirrored(facts, group, &standby.name),
            // Mirrors report only to the leader, and stop without one.
            Source::OwnView => around.has_leader,
        },
    };
    group.spec.members.iter().filter(|member| member.name != source.name).filter(follows).collect()
}

pub(super) fn could_lead(facts: &Facts<'_>, group: &Group, standby: &MemberSpec, found: &[Finding]) -> bool {
    detect::why_not(group, &standby.name, facts.view, facts.now).is_none()
        && !names(found, FindingKind::UNREADY, standby)
}

/// `found` are the findings of the other rules, which may have the cause.
pub(super) fn findings(
    facts: &Facts<'_>,
    group: &Group,
    following: &[&MemberSpec],
    found: &[Finding],
) -> Vec<Finding> {
    let Some(primary) = group.primary_member() else { return Vec::new() };
    let can_be_followed = group.open_primary().is_some() && health(facts, group, primary) == Health::Up;
    let standbys = group.spec.members.iter().filter(|member| member.name != primary.name);
    let causes = [FindingKind::LostMemberBack, FindingKind::CannotAttach, FindingKind::RefusesNodes];
    let finding = |standby: &MemberSpec| {
        let MemberSpec { name, address, .. } = standby;
        let start = || Remedy::start_server(&group.spec, standby);
        let down = |state: &str, remedy: String| {
            Finding::new(
                FindingKind::StandbyDown,
                format!("{name} at {address} {state}, so it cannot take over"),
            )
            .remedy(alone::replacement(facts, group, standby).unwrap_or(Remedy::Repair(remedy)))
        };
        if let Some((cause, work)) = absent::behind_firewall(group, standby, facts.view, facts.now) {
            return Some(
                Finding::new(FindingKind::StandbyDown, cause).remedy(Remedy::Repair(work)).about(name),
            );
        }
        let finding = match health(facts, group, standby) {
            Health::Dead => down("is dead", start().to_string()),
            Health::Silent | Health::Suspected => down(
                "does not answer",
                format!("{}, restart it if it hangs, or mend the network to it", start()),
            ),
            _ if !can_be_followed || standby.priority == 0 => return None,
            Health::Up | Health::Busy | Health::Unseen | Health::Restarted | Health::Demoted => {
                unready(facts, group, standby, following)?
            }
        };
        Some(finding.about(name))
    };
    standbys.filter(|standby| !names(found, &causes, standby)).filter_map(finding).collect()
}

/// The leader attaches a standby by itself, unless the group is paused.
fn unready(
    facts: &Facts<'_>,
    group: &Group,
    standby: &MemberSpec,
    following: &[&MemberSpec],
) -> Option<Finding> {
    let (Facts { view, now, .. }, name) = (*facts, &standby.name);
    let is_syncing =
        view.answer(&group.spec.name, name, now).is_some_and(|(_, status)| status.condition.syncing);
    let rewind = group.running_rewind_of(name);
    let detail = match detect::why_not(group, name, view, now) {
        _ if is_syncing => format!("{name} takes a full copy"),
        _ if rewind.is_some() && (group.paused.is_none() || view.is_catching_up(group, name)) => {
            let progress = rewind.and_then(|t| rewound_percent(facts, group, t, name));
            let progress = progress.map(|percent| match percent {
                ..100 => format!(": it has {percent} % of the writes that it has missed"),
                _ => ": its keys are being repaired".to_owned(),
            });
            format!("{name} is being rewound{}", progress.unwrap_or_default())
        }
        _ if view.is_catching_up(group, name) => {
            format!("{name} reads the writes that it has missed from the backup")
        }
        Some(why) => format!("{name} cannot take over: it {why}"),
        None if following.contains(&standby) => return None,
        None => format!("{name} does not follow the primary"),
    };
    let refusals = group_entries(&view.failures, &group.spec.name).filter(|(key, failure)| {
        (&key.member, key.verb) == (name, ActionVerb::Follow) && failure.count >= FAILURES_SHOWN_MIN
    });
    let remedies = refusals
        .map(|(_, failure)| Remedy::repair(format!("mend what the leader meets: {}", failure.message)));
    Some(Finding::new(FindingKind::StandbyUnready, detail).remedies(remedies))
}

/// The offset of a member grows with what it is sent, and so tells roughly how far its rewind is. Repairs take it beyond 100.
fn rewound_percent(
    facts: &Facts<'_>,
    group: &Group,
    t: &primacy_core::Transition,
    member: &primacy_core::MemberName,
) -> Option<u64> {
    let fork = group.fork_with(&t.replaced.as_ref()?.start.replid)?;
    let beyond = |name| {
        let (_, status) = facts.view.freshest(&group.spec.name, name)?;
        status.offset_bytes.checked_sub(fork.offset_bytes)
    };
    (100 * beyond(member)?).checked_div(beyond(&group.primary.as_ref()?.member)?)
}

fn names(found: &[Finding], kinds: &[FindingKind], member: &MemberSpec) -> bool {
    found.iter().any(|finding| kinds.contains(&finding.kind) && finding.member.as_ref() == Some(&member.name))
}

fn health(facts: &Facts<'_>, group: &Group, member: &MemberSpec) -> Health {
    detect::verdict(group, &member.name, facts.view, facts.now).health
}
