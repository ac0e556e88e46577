//! Silence: no answer for longer than `down_after`, at a quorum of sites.

use super::{busy, findings};
use primacy_core::view::vouch::PATH_EVERY;
use primacy_core::view::{LinkEnd, Observation, PROBE_EVERY, Reach, View, group_entries};
use primacy_core::{Evidence, GroupName, MemberName, Moment, SiteName};
use std::collections::BTreeSet;
use std::time::Duration;

/// What the nodes say about the silence of a member.
pub(super) struct Silence {
    /// Whether a quorum of sites has had no answer for longer than `down_after`.
    pub(super) quorum: bool,
    /// Whether an action of the leader may be the cause.
    pub(super) excused: bool,
    /// What the nodes saw that get no answer.
    pub(super) evidence: Vec<Evidence>,
    /// The last answer to any node, or since when the nodes have tried; none without evidence.
    pub(super) since: Option<Moment>,
}

pub(super) fn of(
    group: &GroupName,
    member: &MemberName,
    is_primary: bool,
    view: &View,
    now: Moment,
    down_after: Duration,
) -> Silence {
    let mut up: BTreeSet<&SiteName> = BTreeSet::new();
    let mut silent: BTreeSet<&SiteName> = BTreeSet::new();
    let mut evidence = Vec::new();
    let mut last_answer: Option<Moment> = None;
    // A busy server is alive: its silence begins when it is no longer busy.
    let busy = busy::last(group, member, view).unwrap_or_default();
    let answers_a_node = view.freshest(group, member).is_some_and(|(at, _)| now.since(at) <= down_after);
    for (id, site, o) in view.of(group, member) {
        let answered = answered(o, view);
        last_answer = last_answer.max(Some(answered));
        // Ignore a node that does not report now.
        if !view.is_current(id, o, now) {
            continue;
        }
        // A refusal, as of a password, comes from the server: it runs, and that site is not cut off from it.
        if answers_a_node && matches!(o.reach, Reach::Down { access: Some(_), .. }) {
            up.insert(site);
            continue;
        }
        let for_so_long = now.since(answered.max(busy));
        if for_so_long <= down_after + unasked(o, answered, is_primary) {
            up.insert(site);
        } else {
            silent.insert(site);
        }
        let observer = Some((id, site.clone()));
        evidence.extend(findings(&o.reach, for_so_long).into_iter().map(|finding| Evidence {
            observer: observer.clone(),
            member: member.clone(),
            finding,
        }));
    }
    let quorum = silent.difference(&up).count() >= view.site_quorum();
    let excused = quorum && did_as_told(group, member, view, now, down_after);
    let since = if evidence.is_empty() { None } else { last_answer };
    Silence { quorum, excused, evidence, since }
}

/// How much of the time since its last answer a member was not asked. That does not excuse a primary that misses
/// an answer: it is asked four times within `down_after` or at the full pace.
fn unasked(o: &Observation, answered: Moment, is_primary: bool) -> Duration {
    match &o.reach {
        Reach::Up(_) => o.pause,
        Reach::Down { since, ended: Some(LinkEnd::Unanswered | LinkEnd::Reset), .. } if !is_primary => {
            since.since(answered).min(PATH_EVERY).saturating_sub(PROBE_EVERY)
        }
        Reach::Down { .. } => Duration::ZERO,
    }
}

/// Whether the member performed an action of the leader within `down_after`. Such an action closes the
/// connections of all other nodes, and some of them need several round trips between sites until they get an
/// answer again.
fn did_as_told(
    group: &GroupName,
    member: &MemberName,
    view: &View,
    now: Moment,
    down_after: Duration,
) -> bool {
    let done = group_entries(&view.done, group).filter(|(key, _)| key.member == *member);
    done.map(|(_, at)| *at).any(|at| now.since(at) <= down_after)
}

/// When the member last answered this node. If it never did, since when the node has tried: the group may be
/// new.
pub(crate) fn answered(o: &Observation, view: &View) -> Moment {
    match &o.reach {
        Reach::Up(_) => o.at,
        Reach::Down { since, .. } => o.last_up.as_ref().map_or(view.leading_since.max(*since), |(at, _)| *at),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use primacy_core::NodeId;
    use std::collections::BTreeMap;

    #[test]
    fn a_member_that_never_answered_is_silent_down_after_the_first_probe() {
        let (group, member) = (GroupName::new("events").unwrap(), MemberName::new("east").unwrap());
        let site = |name: &str| SiteName::new(name).unwrap();
        let (looked_for, down_after) = (Moment(60_000_000), Duration::from_secs(1));
        let reach = Reach::Down {
            since: looked_for,
            ended: None,
            connect: None,
            exited_pid: None,
            access: None,
            busy_since: None,
            detail: String::new(),
        };
        // The leader has led for a minute when the group is configured.
        let nodes = [(1, "east"), (2, "north"), (3, "west")].map(|(id, name)| (NodeId(id), site(name)));
        let mut view = View { nodes: nodes.into(), leading_since: Moment(0), ..View::default() };
        let mut silent = |now: Moment| {
            let seen = Observation::new(now, reach.clone());
            let by_all: BTreeMap<_, _> = (1..=3).map(|id| (NodeId(id), seen.clone())).collect();
            view.seen.insert((group.clone(), member.clone()), by_all);
            of(&group, &member, true, &view, now, down_after).quorum
        };
        assert!(!silent(looked_for.after(Duration::from_millis(100))));
        assert!(silent(looked_for.after(Duration::from_millis(1_100))));
    }
}
