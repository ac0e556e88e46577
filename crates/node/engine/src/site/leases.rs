//! The leases of this node. Each counts from the moment of its request by this node's clock, and ends `ttl`
//! later.
//!
//! The clock is the kernel's boot-time clock, so the leases of a suspended machine are over when it wakes.
//!
//! A node that cannot reach the leader may reach another node that can, and that node passes the request on.
//! So a cut between the leader and the primary's site alone does not stop the primary. The path that worked
//! last is tried first, and the next one as soon as one fails or is slow.
//!
//! Under [short leases](short_leases), replies rely only on the first part of a lease. The witness and the connections of
//! the gates keep all of it, so a late renewal closes nothing.

use super::SiteServices;
use crate::observe::{LeaseAsk, LeaseGrants};
use crate::peers::Channel;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use primacy_core::{CollectOrdered, Epoch, GroupName, MemberName, Moment, NodeId, Revision, WallTime};
use primacy_rules::decide::short_leases;
use primacy_runtime::{now, sleep, timeout};
use primacy_wire::v1;
use primacy_wire::v1::site_client::SiteClient;
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tonic::Request;

/// After the deadline divided by this without an answer, the request is also sent by the next path.
const HESITATES_AFTER: u32 = 4;
/// The pause before the next request after a refusal, or while there is no leader.
pub(super) const AGAIN_AFTER: Duration = Duration::from_millis(50);

/// The leases that this node has.
pub(super) struct Leases {
    held: Mutex<BTreeMap<GroupName, Lease>>,
    /// When this node last closed its witness of a group. The leader was told, and may have let another node
    /// take over.
    let_go: Mutex<BTreeMap<GroupName, Moment>>,
    /// When this process started. Witnesses of earlier processes were closed before.
    began: Moment,
    /// When this process started by the wall clock, so that moments of the next process compare as later.
    began_wall: WallTime,
}

#[derive(Clone, Debug)]
struct Lease {
    epoch: Epoch,
    until: Moment,
    replies_until: Moment,
    /// Like `replies_until`, but only from leases that were requested with [`LeaseNeed::on_witness`].
    on_witness_until: Moment,
    witness_until: Moment,
    /// Until when this node may run the mirror into each member.
    mirrors_until: BTreeMap<MemberName, Moment>,
    /// Whether a switchover waited for transactions at the last grant.
    holds_transactions: bool,
}

/// How long replies may rely on a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LeaseLength {
    Long,
    Short,
}

/// The leases that a node needs for a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct LeaseNeed {
    pub(super) epoch: Epoch,
    pub(super) witness: bool,
    /// Whether the node's gates release replies once the witness at the primary's site has their writes.
    pub(super) on_witness: bool,
    /// The node whose remote copy releases them otherwise.
    pub(super) copy_node: Option<NodeId>,
    /// The [terms](primacy_rules::decide::lease::terms) that this node knows.
    pub(super) sync_since: Revision,
    pub(super) length: LeaseLength,
    /// The members into which this node could run the mirror.
    pub(super) mirrors: Vec<MemberName>,
    /// The Kafka switchover that is under way.
    pub(super) switchover: Option<Epoch>,
}

impl LeaseNeed {
    pub(super) fn ask(&self, group: &GroupName, leases: &Leases) -> LeaseAsk {
        LeaseAsk {
            group: group.clone(),
            epoch: self.epoch,
            witness: self.witness,
            on_witness: self.on_witness,
            copy_node: self.copy_node,
            sync_since: self.sync_since,
            closed_before: leases.stamp(leases.closed_before(group)),
            mirrors: self.mirrors.clone(),
            switchover: self.switchover,
        }
    }
}

impl Leases {
    pub(super) fn new(began: Moment, began_wall: WallTime) -> Leases {
        Leases { held: Mutex::default(), let_go: Mutex::default(), began, began_wall }
    }

    /// A moment in the form that the leader gets. The leader compares it only with other moments of this
    /// node.
    pub(super) fn stamp(&self, at: Moment) -> Moment {
        Moment(self.began_wall.0).after(at.since(self.began))
    }

    /// Until when requests may go to the primary of `epoch`; `None` without a lease.
    pub(super) fn until(&self, group: &GroupName, epoch: Epoch, at: Moment) -> Option<Moment> {
        self.held(group, epoch).map(|lease| lease.until).filter(|until| *until > at)
    }

    /// Until when the primary of `epoch` stays the primary, so that its replies may pass. That time may be past.
    pub(super) fn replies(&self, group: &GroupName, epoch: Epoch) -> Option<Moment> {
        self.held(group, epoch).map(|lease| lease.replies_until)
    }

    /// Like `replies`, for a degraded group. A node that lags may apply that state after its end, under a later lease.
    pub(super) fn degraded_replies(&self, group: &GroupName, epoch: Epoch) -> Option<Moment> {
        self.held(group, epoch).map(|lease| lease.on_witness_until)
    }

    /// Until when this node may be the witness.
    pub(super) fn witness(&self, group: &GroupName, epoch: Option<Epoch>, at: Moment) -> Option<Moment> {
        self.held(group, epoch?).map(|lease| lease.witness_until).filter(|until| *until > at)
    }

    /// Until when this node may run the mirror into a member.
    pub(super) fn mirror(
        &self,
        group: &GroupName,
        member: &MemberName,
        epoch: Epoch,
        at: Moment,
    ) -> Option<Moment> {
        let until = self.held(group, epoch)?.mirrors_until.get(member).copied();
        until.filter(|until| *until > at)
    }

    /// Whether the Kafka gates to the primary of `epoch` hold the beginning of long transactions.
    pub(super) fn holds_transactions(&self, group: &GroupName, epoch: Epoch) -> bool {
        self.held(group, epoch).is_some_and(|lease| lease.holds_transactions)
    }

    /// When the next lease of a group ends.
    pub(super) fn next_end(&self, group: &GroupName, at: Moment) -> Option<Moment> {
        let leases = self.held.lock();
        let lease = leases.get(group)?;
        let ends = lease.mirrors_until.values().copied().chain([lease.until, lease.witness_until]);
        ends.filter(|end| *end > at).min()
    }

    fn held(&self, group: &GroupName, epoch: Epoch) -> Option<Lease> {
        let leases = self.held.lock();
        leases.get(group).filter(|lease| lease.epoch == epoch).cloned()
    }

    /// When this node last closed its witness of a group.
    fn closed_before(&self, group: &GroupName) -> Moment {
        let let_go = self.let_go.lock();
        let_go.get(group).copied().unwrap_or(self.began)
    }

    /// Notes that the witness of a group is closed. To attach again, this node needs a lease that it requests
    /// later.
    pub(super) fn let_go(&self, group: &GroupName, at: Moment) {
        self.let_go.lock().insert(group.clone(), at);
        let mut leases = self.held.lock();
        if let Some(lease) = leases.get_mut(group) {
            lease.witness_until = Moment::default();
        }
    }

    /// Takes in leases that were requested at `asked_at` and hold from then on. Returns them without the right
    /// to be the witness where this node has closed its witness since the request. `short` are the groups that were
    /// requested under short leases, whatever this node has applied since.
    pub(super) fn take_in(
        &self,
        asked_at: Moment,
        granted: LeaseGrants,
        short: &BTreeSet<GroupName>,
    ) -> Vec<LeaseAsk> {
        let (until, mut leases) = (asked_at.after(granted.ttl), granted.leases);
        for drain in &granted.drains {
            let mut held = self.held.lock();
            let lease = held.get_mut(&drain.group).filter(|lease| lease.epoch == drain.epoch);
            let mirrors = lease.into_iter().flat_map(|lease| &mut lease.mirrors_until);
            for (_, before) in mirrors.filter(|(member, _)| drain.mirrors.contains(member)) {
                *before = (*before).max(until);
            }
        }
        for grant in &mut leases {
            grant.witness &= asked_at > self.closed_before(&grant.group);
            let ttl =
                if short.contains(&grant.group) { granted.ttl.min(short_leases::TTL) } else { granted.ttl };
            let holds_transactions = granted.holding_transactions.contains(&grant.group);
            self.granted(grant, until, asked_at.after(ttl), holds_transactions);
        }
        leases
    }

    fn granted(&self, grant: &LeaseAsk, until: Moment, replies_until: Moment, holds_transactions: bool) {
        let mut leases = self.held.lock();
        let fresh = Lease {
            epoch: grant.epoch,
            until,
            replies_until,
            on_witness_until: Moment::default(),
            witness_until: Moment::default(),
            mirrors_until: BTreeMap::new(),
            holds_transactions,
        };
        let lease = leases.entry(grant.group.clone()).or_insert_with(|| fresh.clone());
        match lease.epoch.cmp(&grant.epoch) {
            Ordering::Equal => {}
            Ordering::Less => *lease = fresh,
            // A late answer, overtaken by one about the next primary.
            Ordering::Greater => return,
        }
        lease.holds_transactions = holds_transactions;
        lease.until = lease.until.max(until);
        lease.replies_until = lease.replies_until.max(replies_until);
        if grant.on_witness {
            lease.on_witness_until = lease.on_witness_until.max(replies_until);
        }
        if grant.witness {
            lease.witness_until = lease.witness_until.max(until);
        }
        for member in &grant.mirrors {
            let before = lease.mirrors_until.entry(member.clone()).or_default();
            *before = (*before).max(until);
        }
        debug_assert!(lease.witness_until <= lease.until, "the right to be the witness outlasts its lease");
    }
}

/// The answer to a request for leases.
pub(super) struct Answer {
    asked_at: Moment,
    granted: Option<LeaseGrants>,
    way: Option<RequestRoute>,
}

/// The path by which an answer came from another node.
#[derive(Clone, Copy)]
struct RequestRoute {
    by: NodeId,
    /// The leader at that time, as far as this node knew.
    leader: Option<NodeId>,
}

/// The requests for leases, one at a time: for all groups each `lease_renew`, and in between for those that lack one
/// or have a short one.
#[derive(Default)]
pub(super) struct LeaseRequests {
    wanted: BTreeMap<GroupName, LeaseNeed>,
    /// The groups that no request has named since their wish changed.
    new: BTreeSet<GroupName>,
    /// The groups of the last request that have no lease from it: all of them while it is under way.
    lacking: BTreeSet<GroupName>,
    /// The groups that the last request has named under short leases.
    asked_short: BTreeSet<GroupName>,
    /// The groups that need short leases now, and when those are due again.
    short: BTreeSet<GroupName>,
    renew_short_at: Moment,
    last_at: Moment,
    /// When all leases are due again.
    renew_at: Moment,
    /// The path of the last answer.
    way: Option<RequestRoute>,
    under_way: Option<BoxFuture<'static, Answer>>,
}

impl LeaseRequests {
    /// Sets the leases that this node needs for a group.
    pub(super) fn want(&mut self, group: &GroupName, want: Option<LeaseNeed>) {
        self.short.remove(group);
        let Some(want) = want else {
            self.wanted.remove(group);
            self.new.remove(group);
            self.lacking.remove(group);
            return;
        };
        if want.length == LeaseLength::Short {
            self.short.insert(group.clone());
        }
        if self.wanted.insert(group.clone(), want.clone()) != Some(want) {
            self.new.insert(group.clone());
        }
    }

    /// Sends a request when it is due. Returns when the next one is.
    pub(super) fn plan(&mut self, services: &SiteServices, at: Moment) -> Option<Moment> {
        if self.wanted.is_empty() || self.under_way.is_some() {
            return None;
        }
        let again_at = if self.lacking.is_empty() { self.renew_at } else { self.last_at.after(AGAIN_AFTER) };
        let short_at = if self.short.is_empty() { self.renew_at } else { self.renew_short_at };
        let due = again_at.min(self.renew_at).min(short_at);
        if at < due && self.new.is_empty() {
            return Some(due);
        }
        self.lacking.append(&mut self.new);
        if at >= self.renew_at {
            self.lacking = self.wanted.keys().cloned().collect_ordered();
        }
        if at >= short_at.min(self.renew_at) {
            self.lacking.extend(self.short.iter().cloned());
            self.renew_short_at = at.after(short_leases::RENEW_EVERY);
        }
        self.asked_short = &self.lacking & &self.short;
        if self.lacking.len() == self.wanted.len() {
            self.renew_at = at.after(services.config.cluster.timings.lease_renew);
        }
        let asks = self
            .lacking
            .iter()
            .filter_map(|group| Some(self.wanted.get(group)?.ask(group, &services.leases)));
        self.last_at = at;
        let asking = ask(services, asks.collect(), self.way, at);
        self.under_way =
            Some(if self.short.is_empty() { asking } else { until_another_leads(services, asking, at) });
        None
    }

    /// The answer to the request under way. Never returns without one.
    pub(super) async fn answered(&mut self) -> Answer {
        match &mut self.under_way {
            Some(asking) => asking.await,
            None => std::future::pending().await,
        }
    }

    /// Returns the groups of the request.
    pub(super) fn take_in(&mut self, services: &SiteServices, answer: Answer) -> BTreeSet<GroupName> {
        self.under_way = None;
        self.way = answer.way;
        let asked = self.lacking.clone();
        for grant in
            services.leases.take_in(answer.asked_at, answer.granted.unwrap_or_default(), &self.asked_short)
        {
            // A refused mirror lease is no reason to hurry: another node runs that mirror.
            let is_enough = |want: &LeaseNeed| grant.epoch == want.epoch && (grant.witness || !want.witness);
            if self.wanted.get(&grant.group).is_some_and(is_enough) {
                self.lacking.remove(&grant.group);
            }
        }
        asked
    }
}

pub(super) fn request(me: NodeId, asks: &[LeaseAsk], wait: Duration) -> v1::RenewRequest {
    let asks = asks.iter().map(|ask| v1::LeaseAsk {
        group: ask.group.as_str().to_owned(),
        epoch: ask.epoch.0,
        witness: ask.witness,
        on_witness: ask.on_witness,
        copy_node_id: ask.copy_node.map(|node| node.0),
        sync_since_revision: ask.sync_since.0,
        closed_before_us: ask.closed_before.0,
        mirrors: ask.mirrors.iter().map(ToString::to_string).collect(),
        switchover_epoch: ask.switchover.map(|epoch| epoch.0),
    });
    v1::RenewRequest { node_id: me.0, asks: asks.collect(), wait_us: wait.as_micros() as u64 }
}

/// Requests leases from the leader, which may be this node. `asked_at` is taken before anything is sent.
fn ask(
    services: &SiteServices,
    asks: Vec<LeaseAsk>,
    last: Option<RequestRoute>,
    asked_at: Moment,
) -> BoxFuture<'static, Answer> {
    let within = services.config.cluster.timings.lease_renew;
    if services.consensus.leadership().borrow().leading {
        let granted = services
            .consensus
            .has_authority()
            .then(|| services.cluster_view.grant(services.me, &asks, now(), &services.consensus));
        return Box::pin(std::future::ready(Answer { asked_at, granted: granted.flatten(), way: None }));
    }
    let leader = services.consensus.leadership().borrow().leader.as_ref().map(|leader| leader.id);
    let ways = ways(services, leader, last.filter(|way| way.leader == leader));
    let me = services.me;
    Box::pin(async move {
        let request = request(me, &asks, Duration::ZERO);
        let answered = timeout(within, first_answer(ways, &request, within)).await.ok().flatten();
        let (way, granted) =
            answered.map(|(by, response)| (RequestRoute { by, leader }, read(response, &asks))).unzip();
        Answer { asked_at, granted, way }
    })
}

/// Gives a request up when another node leads. Replies wait for a short lease, and the former leader may be silent.
fn until_another_leads(
    services: &SiteServices,
    asking: BoxFuture<'static, Answer>,
    asked_at: Moment,
) -> BoxFuture<'static, Answer> {
    let mut leadership = services.consensus.leadership();
    let asked = leadership.borrow().leader.as_ref().map(|leader| leader.id);
    Box::pin(async move {
        let another =
            leadership.wait_for(|view| view.leader.as_ref().is_some_and(|leader| Some(leader.id) != asked));
        tokio::select! {
            biased;
            answer = asking => answer,
            Ok(()) = another => Answer { asked_at, granted: None, way: None },
        }
    })
}

/// The paths to the leader: the leader itself and the other nodes, which may reach it. The node that answered
/// last comes first.
fn ways(
    services: &SiteServices,
    leader: Option<NodeId>,
    last: Option<RequestRoute>,
) -> Vec<(NodeId, Channel)> {
    let membership = services.consensus.membership();
    let others = membership.nodes.iter().filter(|(id, _)| **id != services.me);
    let mut ways: Vec<_> =
        others.filter_map(|(id, node)| Some((*id, services.peers.channel(&node.address)?))).collect();
    ways.sort_by_key(|(id, _)| (last.is_none_or(|way| way.by != *id), leader != Some(*id)));
    ways
}

/// The first answer of a leader, by any path.
async fn first_answer(
    ways: Vec<(NodeId, Channel)>,
    request: &v1::RenewRequest,
    within: Duration,
) -> Option<(NodeId, v1::RenewResponse)> {
    let mut ways = ways.into_iter();
    let mut asked = FuturesUnordered::new();
    loop {
        if let Some((id, channel)) = ways.next() {
            asked.push(async move {
                let mut message = Request::new(request.clone());
                message.set_timeout(within);
                (id, SiteClient::new(channel).renew(message).await)
            });
        } else if asked.is_empty() {
            return None;
        }
        tokio::select! {
            biased;
            Some((id, answer)) = asked.next() => if let Ok(answer) = answer {
                return Some((id, answer.into_inner()));
            },
            () = sleep(within / HESITATES_AFTER), if ways.len() > 0 => {}
        }
    }
}

/// The granted leases. All of them last for the shortest time in the answer.
pub(super) fn read(response: v1::RenewResponse, asks: &[LeaseAsk]) -> LeaseGrants {
    let on_witness: BTreeSet<_> =
        asks.iter().filter(|ask| ask.on_witness).map(|ask| &ask.group).collect_ordered();
    let ttl_us =
        response.grants.iter().chain(&response.drains).map(|grant| grant.ttl_us).min().unwrap_or_default();
    let holding = response.grants.iter().filter(|grant| grant.holds_transactions);
    let holding_transactions = holding.filter_map(|grant| grant.group.parse().ok()).collect_ordered();
    let read_grant = |grant: v1::LeaseGrant| {
        let group = GroupName::new(grant.group).ok()?;
        let mirrors = grant.mirrors.into_iter().map(MemberName::new).collect::<Result<_, _>>().ok()?;
        let (epoch, closed_before) = (Epoch(grant.epoch), Moment::default());
        let (witness, on_witness) = (grant.witness, on_witness.contains(&group));
        Some(LeaseAsk {
            group,
            epoch,
            witness,
            on_witness,
            copy_node: None,
            sync_since: Revision::default(),
            closed_before,
            mirrors,
            switchover: None,
        })
    };
    let [leases, drains] =
        [response.grants, response.drains].map(|all| all.into_iter().filter_map(read_grant).collect());
    LeaseGrants { leases, drains, ttl: Duration::from_micros(ttl_us), holding_transactions }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_short_lease_is_short_only_for_replies() {
        let (leases, at, ttl) = (Leases::new(Moment(0), WallTime(0)), Moment(1), Duration::from_secs(4));
        let [short, long] = ["short", "long"].map(|name| GroupName::new(name).unwrap());
        let grants = [&short, &long].map(|group| v1::LeaseGrant {
            group: group.to_string(),
            epoch: 7,
            witness: true,
            ttl_us: ttl.as_micros() as u64,
            ..Default::default()
        });
        leases.take_in(
            at,
            read(v1::RenewResponse { grants: grants.into(), drains: vec![] }, &[]),
            &[short.clone()].into(),
        );
        assert_eq!(leases.replies(&short, Epoch(7)), Some(at.after(short_leases::TTL)));
        let others = [
            leases.replies(&long, Epoch(7)),
            leases.until(&short, Epoch(7), at),
            leases.witness(&short, Some(Epoch(7)), at),
        ];
        assert_eq!(others, [Some(at.after(ttl)); 3]);
    }

    #[test]
    fn the_lease_of_a_drain_opens_no_gate() {
        let (leases, group) = (Leases::new(Moment(0), WallTime(0)), GroupName::new("g").unwrap());
        let mirrors = vec!["west".to_owned()];
        let grant =
            v1::LeaseGrant { group: group.to_string(), epoch: 7, ttl_us: 100, mirrors, ..Default::default() };
        let take_in = |at, grants, drains| {
            leases.take_in(Moment(at), read(v1::RenewResponse { grants, drains }, &[]), &BTreeSet::new())
        };
        take_in(1, vec![grant.clone()], vec![]);
        take_in(50, vec![], vec![grant]);
        let mirror = leases.mirror(&group, &MemberName::new("west").unwrap(), Epoch(7), Moment(101));
        assert_eq!((mirror, leases.until(&group, Epoch(7), Moment(101))), (Some(Moment(150)), None));
    }

    #[test]
    fn a_degraded_gate_relies_only_on_a_lease_that_it_requested_as_such() {
        let (leases, group) = (Leases::new(Moment(0), WallTime(0)), GroupName::new("g").unwrap());
        let grant = v1::LeaseGrant { group: group.to_string(), epoch: 7, ttl_us: 100, ..Default::default() };
        let response = v1::RenewResponse { grants: vec![grant], drains: vec![] };
        let ask = read(response.clone(), &[]).leases.remove(0);
        for (at, on_witness) in [(1, true), (50, false)] {
            let granted = read(response.clone(), &[LeaseAsk { on_witness, ..ask.clone() }]);
            leases.take_in(Moment(at), granted, &BTreeSet::new());
        }
        assert_eq!(leases.replies(&group, Epoch(7)), Some(Moment(150)));
        assert_eq!(leases.degraded_replies(&group, Epoch(7)), Some(Moment(101)));
    }
}
