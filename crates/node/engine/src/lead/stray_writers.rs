//! While this node leads, it closes the connections of clients that go on writing to a former primary.
//!
//! [`StrayWriters`] has the rule, and this module the pace. No safety rests on it, so it is no part of the plan.

use futures::future::join_all;
use metrics::counter;
use primacy_consensus::Consensus;
use primacy_core::servers::stray_writers::{MISLED_MAX, StrayWriters};
use primacy_core::{Epoch, Group, GroupName, MemberName, MemberSpec, Moment, State};
use primacy_redis::Links;
use primacy_runtime::{interval, now, wall};
use std::collections::BTreeMap;
use std::time::Duration;
use tracing::info;

/// The pause between two looks, soon after a change and after a refused write.
const QUICK: Duration = Duration::from_millis(500);
/// The pause otherwise. A pool may use a misled connection for the first time after hours.
const SLOW: Duration = Duration::from_secs(5);
/// At most so many members are asked at each tick, so that the failover of many groups is not disturbed.
const LOOKS_MAX: usize = 128;

/// A member, and the epoch of the transition that replaced it.
type Key = (GroupName, MemberName, Epoch);

struct FormerPrimary {
    member: MemberSpec,
    strays: StrayWriters,
    quick_until: Moment,
    due: Moment,
    is_logged: bool,
}

/// Runs until it is dropped.
pub(crate) async fn run(consensus: Consensus, links: Links) {
    let (mut ticks, mut revisions) = (interval(QUICK), consensus.revision_watch());
    let (mut watched, mut known) = (BTreeMap::<Key, FormerPrimary>::new(), None);
    loop {
        ticks.tick().await;
        if !consensus.has_authority() {
            continue;
        }
        let revision = Some(*revisions.borrow_and_update());
        if std::mem::replace(&mut known, revision) != revision {
            watched = consensus.read(|state| former_primaries(state, watched));
        }
        let at = now();
        let mut due: Vec<_> = watched.iter_mut().filter(|(_, former)| former.due <= at).collect();
        due.sort_by_key(|(_, former)| former.due);
        join_all(due.into_iter().take(LOOKS_MAX).map(|((group, ..), former)| former.look(&links, group, at)))
            .await;
    }
}

/// Keeps what was known `before` of each.
fn former_primaries(state: &State, mut before: BTreeMap<Key, FormerPrimary>) -> BTreeMap<Key, FormerPrimary> {
    let is_served = |group: &&Group| {
        let is_switching = group.transition.as_ref().is_some_and(|t| t.phase.refuses_writes());
        group.spec.is_redis() && group.paused.is_none() && !is_switching
    };
    let mut all = BTreeMap::new();
    for group in state.groups.values().filter(is_served) {
        let is_standby =
            |member: &&MemberSpec| group.primary.as_ref().is_some_and(|p| p.member != member.name);
        for member in group.spec.members.iter().filter(is_standby) {
            let Some(replacement) = group.replacement_of(&member.name) else { continue };
            let key = (group.spec.name.clone(), member.name.clone(), replacement.epoch);
            let former = before.remove(&key).unwrap_or_else(|| {
                let replaced_at = now().before(wall().since(replacement.started_at));
                FormerPrimary {
                    member: member.clone(),
                    strays: StrayWriters::new(replaced_at),
                    quick_until: replaced_at.after(MISLED_MAX),
                    due: Moment::default(),
                    is_logged: false,
                }
            });
            all.insert(key, former);
        }
    }
    all
}

impl FormerPrimary {
    async fn look(&mut self, links: &Links, group: &GroupName, at: Moment) {
        let closed = links.close_stray_writers(group, &self.member, &mut self.strays).await;
        if closed.is_some() {
            self.quick_until = self.quick_until.max(at.after(SLOW));
        }
        self.due = if at < self.quick_until { at } else { at.after(SLOW) };
        let Some(closed) = closed.filter(|closed| *closed > 0) else { return };
        counter!("primacy_stray_writers_closed_total", "group" => group.to_string()).increment(closed as u64);
        if !std::mem::replace(&mut self.is_logged, true) {
            info!(%group, member = %self.member.name, closed, "clients still write to the former primary; closed their connections");
        }
    }
}
