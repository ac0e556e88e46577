//! Has the primaries at this site close the connections of replicas that no longer answer.
//!
//! [`StaleReplicas`] has the rule. This module feeds it with what this node saw itself, by its boot-time
//! clock.

use super::SiteServices;
use primacy_core::detect::CURRENT_WITHIN;
use primacy_core::stale_replicas::{SILENT_MAX, StaleReplicas};
use primacy_core::{FencePolicy, Group, GroupKind, GroupName, MemberName, MemberSpec, Moment};
use primacy_runtime::{interval, now, spawn};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tracing::{debug, warn};

const LOOK_EVERY: Duration = Duration::from_millis(100);
/// How long a primary may take to close a connection.
const CLOSE_WITHIN: Duration = Duration::from_secs(1);

/// What is known of a primary at this site.
#[derive(Default)]
struct Known {
    replicas: StaleReplicas,
    /// The last moment at which the primary worked on one long command. It reads what its replicas sent
    /// meanwhile only afterwards, and its first answer belongs to an earlier question.
    busy_until: Moment,
}

/// Watches the primaries at this site until it is dropped.
pub(crate) async fn watch_stale_replicas(services: Arc<SiteServices>) {
    let mut watched: BTreeMap<GroupName, Known> = BTreeMap::new();
    let mut looks = interval(LOOK_EVERY);
    loop {
        looks.tick().await;
        let here = services.primaries_here();
        watched.retain(|group, _| here.iter().any(|(name, ..)| name == group));
        for (group, primary, others) in here {
            let heard =
                |member: &MemberName| services.cluster_view.own_answer(&group, member).map(|(at, _)| at);
            let Some((at, status)) = services.cluster_view.own_answer(&group, &primary.name) else {
                continue;
            };
            let known = watched.entry(group.clone()).or_default();
            if now().since(at) > CURRENT_WITHIN && services.is_busy(&group, &primary.name) {
                *known = Known { replicas: StaleReplicas::default(), busy_until: now() };
                continue;
            }
            for replica in known.replicas.to_close(&others, &status, at.max(known.busy_until), heard) {
                spawn(close(services.clone(), group.clone(), primary.clone(), replica)).detach();
            }
        }
    }
}

async fn close(services: Arc<SiteServices>, group: GroupName, primary: MemberSpec, replica: MemberName) {
    let (group, primary, replica) = (&group, &primary, &replica);
    match services.links.close_replica(group, primary, replica, CLOSE_WITHIN).await {
        Ok(0) => {}
        Ok(_) => {
            warn!(%group, primary = %primary.name, %replica, "closed the connections of the replica: it has not answered for {SILENT_MAX:?}");
        }
        Err(error) => {
            debug!(%group, primary = %primary.name, %replica, "the connections of the replica cannot be closed: {error}");
        }
    }
}

impl SiteServices {
    /// Whether this node sees the member work on one long command.
    fn is_busy(&self, group: &GroupName, member: &MemberName) -> bool {
        let view = self.cluster_view.own_view(BTreeMap::new(), now(), &self.consensus);
        view.busy.contains_key(&(group.clone(), member.clone()))
    }

    /// The primaries at this node's site that have a fence quorum, and the other members of their groups.
    fn primaries_here(&self) -> Vec<(GroupName, MemberSpec, Vec<MemberSpec>)> {
        let fenced =
            |group: &Group| group.spec.kind == GroupKind::Redis && group.spec.fence == FencePolicy::Witness;
        self.consensus.read(|state| {
            let of = |(name, group): (&GroupName, &Group)| {
                let primary = group.spec.member(&group.primary.as_ref()?.member)?;
                let here = primary.site == self.config.node.site && fenced(group);
                let others = group.spec.members.iter().filter(|m| m.name != primary.name);
                here.then(|| (name.clone(), primary.clone(), others.cloned().collect()))
            };
            state.groups.iter().filter_map(of).collect()
        })
    }
}
