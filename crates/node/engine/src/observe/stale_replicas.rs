//! Has a primary at this site close the connections of replicas that no longer answer.
//!
//! [`StaleReplicas`] has the rule. This module feeds it with what this node saw itself, by its boot-time
//! clock.

use super::Observer;
use primacy_core::view::{CURRENT_WITHIN, Observation, Reach};
use primacy_core::{Group, GroupName, MemberName, MemberSpec, Moment, SiteName};
use primacy_redis::Links;
use primacy_rules::decide::stale_replicas::{Pauses, SILENT_MAX, StaleReplicas};
use primacy_runtime::spawn;
use std::collections::BTreeSet;
use std::time::Duration;
use tracing::{debug, warn};

/// How long a primary may take to close a connection.
const CLOSE_WITHIN: Duration = Duration::from_secs(1);
/// A replica acknowledges once a second. After this long its primary is probed at the full pace.
const OVERDUE: Duration = Duration::from_millis(1_500);

/// What is known of a primary at this site that has a fence quorum.
pub(super) struct Replicas {
    primary: MemberSpec,
    others: Vec<MemberSpec>,
    /// The primary refuses the other members as replicas.
    quorum: BTreeSet<MemberName>,
    silent: StaleReplicas,
    /// The last moment at which the primary worked on one long command. It reads what its replicas sent
    /// meanwhile only afterwards, and its first answer belongs to an earlier question.
    busy_until: Moment,
    /// The pause between the probes after the last answer. A prober reports each new ping.
    pause: Duration,
    /// Whether a member that may attach is not attached. Its silence does not show in the answers, so each of them is needed.
    pub(super) has_detached: bool,
}

impl Replicas {
    /// `None` unless the group has such a primary. Keeps what was known `before`.
    pub(super) fn of(group: &Group, site: &SiteName, before: Option<Replicas>) -> Option<Replicas> {
        let fenced = group.spec.has_fence_quorum();
        let committed = group.primary.as_ref()?;
        let primary = group.spec.member(&committed.member).filter(|m| fenced && m.site == *site)?;
        let quorum = committed.fence.replicas.clone();
        let others = group.spec.members.iter().filter(|m| m.name != primary.name).cloned().collect();
        let (silent, busy_until, pause) = before.map_or_default(|b| (b.silent, b.busy_until, b.pause));
        Some(Replicas {
            primary: primary.clone(),
            others,
            quorum,
            silent,
            busy_until,
            pause,
            has_detached: true,
        })
    }

    /// Takes in an observation of the primary, whose probes pause for `pause_max` at most. Returns whether a replica is overdue.
    pub(super) fn take_in(
        &mut self,
        observer: &Observer,
        group: &GroupName,
        seen: &Observation,
        pause_max: Duration,
    ) -> bool {
        let status = match &seen.reach {
            Reach::Up(status) => status,
            Reach::Down { busy_since, .. } => {
                let is_long = seen.last_answer().is_some_and(|(at, _)| seen.at.since(at) > CURRENT_WITHIN);
                if busy_since.is_some() && is_long {
                    (self.silent, self.busy_until) = (StaleReplicas::default(), seen.at);
                }
                return false;
            }
        };
        let at = seen.at.max(self.busy_until);
        let before =
            std::mem::replace(&mut self.pause, seen.pause.min(pause_max)).min(at.since(self.busy_until));
        // A member is committed into the quorum before it may attach. A node without the leader may not know that.
        let mut detached = self.others.iter().filter(|member| !status.counts(&member.address)).peekable();
        self.has_detached = detached.peek().is_some()
            && (!observer.hears_leader() || detached.any(|member| self.quorum.contains(&member.name)));
        let heard = |member: &MemberName| observer.cluster_view.own_answer(group, member).map(|(at, _)| at);
        for replica in
            self.silent.to_close(&self.others, status, at, Pauses { before, after: self.pause }, heard)
        {
            spawn(close(observer.links.clone(), group.clone(), self.primary.clone(), replica)).detach();
        }
        self.silent.longest_since().is_some_and(|since| at.since(since) >= OVERDUE)
    }
}

async fn close(links: Links, group: GroupName, primary: MemberSpec, replica: MemberName) {
    let (group, primary, replica) = (&group, &primary, &replica);
    match links.close_replica(group, primary, replica, CLOSE_WITHIN).await {
        Ok(0) => {}
        Ok(_) => {
            warn!(%group, primary = %primary.name, %replica, "closed the connections of the replica: it has not answered for {SILENT_MAX:?}");
        }
        Err(error) => {
            debug!(%group, primary = %primary.name, %replica, "the connections of the replica cannot be closed: {error}");
        }
    }
}
