//! Requests leases in advance, on primaries that transitions are about to make.
//!
//! The problem: a new primary accepts its first writes only with a witness, and the witness needs a lease. A
//! node that requests it only after it has applied the promotion lengthens the outage by a round trip, which
//! is long over a WAN. The idea: the node sends the request earlier, and the leader keeps it until the
//! promotion is committed. The lease counts from the moment of the request, as always. The usual renewals go
//! on beside this.

use super::SiteServices;
use super::leases::{AGAIN_AFTER, LeaseNeed, read, request};
use crate::observe::{LeaseAsk, LeaseGrants};
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use primacy_core::{Epoch, GroupName, Moment};
use primacy_runtime::timeout;
use primacy_wire::v1::site_client::SiteClient;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tonic::Request;

/// How long a leader keeps an early request.
const EARLY_WAIT: Duration = Duration::from_millis(500);
/// How much longer the answer may take.
const EARLY_SLACK: Duration = Duration::from_millis(500);

/// The early requests: one for each set of transitions that became known since the last request.
#[derive(Default)]
pub(super) struct EarlyLeaseRequests {
    wanted: BTreeMap<GroupName, LeaseNeed>,
    asked: BTreeMap<GroupName, Epoch>,
    under_way: FuturesUnordered<BoxFuture<'static, EarlyLease>>,
    again_at: Moment,
}

/// The answer to an early request.
pub(super) struct EarlyLease {
    asks: Vec<LeaseAsk>,
    asked_at: Moment,
    granted: LeaseGrants,
}

impl EarlyLeaseRequests {
    /// Sets the leases that this node will need for a group.
    pub(super) fn want(&mut self, group: &GroupName, want: Option<LeaseNeed>) {
        match want {
            Some(want) => self.wanted.insert(group.clone(), want),
            None => self.wanted.remove(group),
        };
    }

    /// Requests the leases that were not requested yet. Returns when refused ones are due again.
    pub(super) fn plan(&mut self, services: &SiteServices, at: Moment) -> Option<Moment> {
        let is_new = |(group, want): &(&GroupName, &LeaseNeed)| self.asked.get(*group) != Some(&want.epoch);
        let asks: Vec<LeaseAsk> = self
            .wanted
            .iter()
            .filter(is_new)
            .map(|(group, want)| want.ask(group, &services.leases))
            .collect();
        // A leader learns of the promotion from its own state.
        let leader = services.consensus.leadership().borrow().leader.as_ref().map(|leader| leader.id);
        let leader = leader.filter(|id| !asks.is_empty() && *id != services.me)?;
        if at < self.again_at {
            return Some(self.again_at);
        }
        let channel = services.channel_to(leader)?;
        self.asked.extend(asks.iter().map(|ask| (ask.group.clone(), ask.epoch)));
        let me = services.me;
        self.under_way.push(Box::pin(async move {
            let mut message = Request::new(request(me, &asks, EARLY_WAIT));
            message.set_timeout(EARLY_WAIT + EARLY_SLACK);
            let mut client = SiteClient::new(channel);
            let answered = timeout(EARLY_WAIT + EARLY_SLACK, client.renew(message)).await;
            let granted =
                answered.ok().and_then(Result::ok).map(|response| read(response.into_inner(), &asks));
            EarlyLease { asks, asked_at: at, granted: granted.unwrap_or_default() }
        }));
        None
    }

    /// The next answer. Never returns while no request is under way.
    pub(super) async fn answered(&mut self) -> EarlyLease {
        match self.under_way.next().await {
            Some(early) => early,
            None => std::future::pending().await,
        }
    }

    /// Returns the groups that have a lease now.
    pub(super) fn take_in(
        &mut self,
        services: &SiteServices,
        early: EarlyLease,
        at: Moment,
    ) -> Vec<GroupName> {
        for ask in &early.asks {
            if self.asked.get(&ask.group) == Some(&ask.epoch) {
                self.asked.remove(&ask.group);
            }
        }
        if early.granted.leases.is_empty() {
            self.again_at = at.after(AGAIN_AFTER);
        }
        services
            .leases
            .take_in(early.asked_at, early.granted, &BTreeSet::new())
            .into_iter()
            .map(|grant| grant.group)
            .collect()
    }
}
