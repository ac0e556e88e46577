//! Records, prunes and tests the backups that the leader gives to this node.
//!
//! The node reports on every group that has a backup, and the answer has its orders. Without an answer it goes on
//! recording: a backup must not end with the majority of the nodes. The rules are in [`primacy_rules::upkeep::backup`].
//!
//! Nothing else in the node waits for this module.

mod catch_up;
mod group;
mod pruning;
mod restore_test;
mod store;

use super::SiteServices;
use crate::changes::Changes;
use futures::FutureExt;
use futures::future::OptionFuture;
use group::GroupWork;
use parking_lot::Mutex;
use primacy_backup_recorder::{Recorder, Status, Trouble};
use primacy_backup_store::FamilyKey;
use primacy_core::view::BackupReport;
use primacy_core::{GroupName, Lineage, Moment};
use primacy_rules::upkeep::backup::Order;
use primacy_runtime::{Cancelled, Task, interval, now, spawn, timeout, wall};
use primacy_wire::v1;
use primacy_wire::v1::site_client::SiteClient;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The recorders that run on this node.
pub(super) type Recorders = Mutex<BTreeMap<GroupName, Arc<Recorder>>>;

/// The order for each reported group, when the leases end, and how far this node's clock is ahead in milliseconds.
type Answer = (Vec<(GroupName, Order)>, Moment, Option<i64>);

/// Runs until it is dropped.
pub(crate) async fn run(services: Arc<SiteServices>) {
    let (mut revisions, mut reloads) = (services.consensus.revision_watch(), services.latest.clone());
    let mut ticks = interval(services.config.cluster.timings.lease_renew / 2);
    let (mut groups, mut changes) = (BTreeMap::new(), Changes::default());
    let (mut asking, mut has_news): (Option<Task<Option<Answer>>>, _) = (None, true);
    loop {
        tokio::select! {
            biased;
            Some(answer) = OptionFuture::from(asking.as_mut()) => {
                asking = None;
                let (orders, until, clock_ahead_ms) = answer.ok().flatten().unwrap_or_default();
                for (name, order) in orders {
                    groups.entry(name).and_modify(|work: &mut GroupWork| work.obey(order, until, clock_ahead_ms));
                }
            }
            Ok(()) = reloads.changed() => groups.values_mut().for_each(GroupWork::reload),
            () = ticks.tick(), if has_news || !groups.is_empty() => {
                if std::mem::take(&mut has_news) {
                    follow(&services, &mut changes, &mut groups);
                }
                let reports = advance(&mut groups);
                if asking.is_none() && !reports.is_empty() {
                    asking = Some(spawn(ask(services.clone(), reports)));
                }
            }
            changed = revisions.changed(), if !has_news => match changed {
                // Writes get their times when they arrive, so a recorder must learn of a promotion at once.
                Ok(()) if groups.values().any(GroupWork::records) => follow(&services, &mut changes, &mut groups),
                Ok(()) => has_news = true,
                Err(_) => return,
            },
        }
    }
}

impl SiteServices {
    /// Gives a task to this node's recorder of a group. None if this node does not record it.
    pub fn ask_recorder(&self, group: &GroupName, request: v1::RecorderRequest) -> Option<v1::RecorderState> {
        let (recorders, at) = (self.recorders.lock(), wall());
        let recorder = recorders.get(group)?;
        if request.take_base {
            recorder.take_base();
        }
        if request.survey {
            recorder.survey(request.suspects);
        }
        let Status { last_base, mut troubles, .. } = recorder.status();
        troubles.remove(&Trouble::Damage);
        let (last_base_us, trouble) = (last_base.map(|at| at.0), troubles.into_values().next());
        Some(v1::RecorderState { node_id: self.me.0, at_us: at.0, last_base_us, trouble })
    }

    /// What finds the history of a group in its store.
    pub fn backup_family(&self, group: &GroupName) -> FamilyKey {
        let lineages =
            self.consensus.read(|state| state.groups.get(group).map(primacy_rules::upkeep::backup::lineages));
        // A cluster that was founded anew has another id, and has forgotten its last primary.
        let is_refounded = self.consensus.read(|state| state.refounding.is_some());
        let ids = |lineage: Lineage| {
            lineage.previous.filter(|_| is_refounded).into_iter().chain([lineage.start.replid])
        };
        let replids = lineages.into_iter().flatten().flat_map(ids).collect();
        FamilyKey { owner: self.consensus.cluster_id(), replids }
    }
}

fn follow(services: &Arc<SiteServices>, changes: &mut Changes, groups: &mut BTreeMap<GroupName, GroupWork>) {
    for name in services.consensus.read(|state| changes.since_last(state)) {
        let found = services.consensus.read(|state| {
            let group = state.groups.get(&name)?;
            Some((group.spec.backup()?.clone(), group.clone()))
        });
        match (found, groups.get_mut(&name)) {
            (Some((spec, group)), Some(work)) if work.has_store_of(&spec) => work.follow(spec, group),
            (Some((spec, group)), _) => {
                drop(groups.insert(name, GroupWork::new(services.clone(), spec, group)));
            }
            (None, _) => drop(groups.remove(&name)),
        }
    }
}

/// A test needs the memory of its group, so a node runs one at a time.
fn advance(groups: &mut BTreeMap<GroupName, GroupWork>) -> Vec<(GroupName, BackupReport)> {
    let reports =
        groups.iter_mut().filter_map(|(name, work)| Some((name.clone(), work.advance()?))).collect();
    if !groups.values().any(|work| work.tests.is_running()) {
        let waiting = groups.values_mut().filter(|work| work.tests.ready_since().is_some() && !work.prunes());
        if let Some(work) = waiting.min_by_key(|work| work.tests.ready_since()) {
            work.start_test();
        }
    }
    reports
}

async fn ask(services: Arc<SiteServices>, reports: Vec<(GroupName, BackupReport)>) -> Option<Answer> {
    let asked_at = now();
    let names: Vec<_> = reports.iter().map(|(name, _)| name.clone()).collect();
    let leader = services.consensus.leadership().borrow().leader.as_ref()?.id;
    let orders = if leader == services.me {
        services.cluster_view.order_backups(&services.consensus, services.me, reports)?
    } else {
        let reports = reports.into_iter().map(|(name, report)| primacy_wire::backup::to_wire(&name, report));
        let request = v1::BackupReports { node_id: services.me.0, reports: reports.collect() };
        let mut client = SiteClient::new(services.channel_to(leader)?);
        let within = services.config.cluster.timings.lease_renew;
        timeout(within, client.report_backups(request)).await.ok()?.ok()?.into_inner()
    };
    let leased = orders.leased.iter().map(|name| (name.as_str(), Order::Lease));
    let given: BTreeMap<_, _> =
        leased.chain(orders.recorded.iter().map(|name| (name.as_str(), Order::Record))).collect();
    let all =
        names.iter().map(|name| (name.clone(), given.get(name.as_str()).copied().unwrap_or(Order::Stop)));
    Some((
        all.collect(),
        asked_at.after(std::time::Duration::from_micros(orders.ttl_us)),
        orders.clock_ahead_ms,
    ))
}

/// The result of a task that has ended. Its place is free again then.
fn take_result<T>(place: &mut Option<Task<T>>) -> Option<Result<T, Cancelled>> {
    let result = place.as_mut()?.now_or_never()?;
    *place = None;
    Some(result)
}
