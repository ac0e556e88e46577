//! Asks all standbys of a Redis primary whether they follow it, and how far they have applied its stream.
//!
//! [`primacy_rules::decide::standby_confirmation`] has the rules, and ADR 0065 the reason why they are safe.

use crate::site::SiteServices;
use crate::site::covered::DurableOffset;
use futures::StreamExt;
use futures::future::try_join_all;
use futures::stream::FuturesUnordered;
use metrics::{Counter, counter};
use primacy_core::{Group, GroupName, MemberName, MemberSpec, Primary};
use primacy_redis::Server;
use primacy_rules::decide::standby_confirmation::{self, StandbyAnswer};
use primacy_runtime::{Backoff, sleep, timeout};
use std::io;
use std::sync::{Arc, Weak};
use std::time::Duration;

/// For so long, and two round trips more, replies wait for the copy of the stream alone.
const HESITATION: Duration = Duration::from_millis(20);
/// The time in which all standbys must have caught up.
const CONFIRMED_WITHIN: Duration = Duration::from_secs(3);
/// How long replies wait for the first standby of a new primary. A replica tries to connect once a second.
const JOINS_WITHIN: Duration = Duration::from_secs(2);
/// A member that does not answer within this time and two round trips is not waited for.
const ANSWERS_WITHIN: Duration = Duration::from_millis(250);
/// The first pause before a standby that is behind is asked again. It doubles up to [`PAUSE_MAX`].
const PAUSE_MIN: Duration = Duration::from_micros(500);
/// The longest pause before a standby is asked again, and the pause after a standby could not confirm.
const PAUSE_MAX: Duration = Duration::from_millis(20);

/// The standbys of a group under one epoch and one configuration.
pub(super) struct Standbys {
    services: Weak<SiteServices>,
    group: GroupName,
    primary: Primary,
    primary_member: MemberSpec,
    members: Vec<MemberSpec>,
    /// `None` if their word is not enough for the group's durability.
    servers: Option<Vec<(MemberName, Server)>>,
    hesitation: Duration,
    confirmed: Counter,
}

impl Standbys {
    /// `None` without a primary.
    pub(super) fn new(services: &Arc<SiteServices>, group: &Group) -> Option<Standbys> {
        let name = &group.spec.name;
        let server =
            |m: &MemberSpec| (m.name.clone(), Server::new(&services.links, name, &m.name, &m.address));
        Some(Standbys {
            services: Arc::downgrade(services),
            group: name.clone(),
            primary: group.primary.clone()?,
            primary_member: group.primary_member()?.clone(),
            members: group.spec.members.clone(),
            servers: standby_confirmation::standbys(group)
                .map(|members| members.into_iter().map(server).collect()),
            hesitation: HESITATION + services.config.cluster.timings.rtt * 2,
            confirmed: counter!("primacy_gate_confirmations_total", "group" => name.to_string()),
        })
    }

    /// Waits until each standby has confirmed `offset`, in answer to a question that is sent after this call.
    /// Returns the least offset that they have confirmed.
    pub(super) async fn confirm(&self, offset: u64) -> io::Result<u64> {
        let Some(servers) = &self.servers else {
            return Err(io::Error::other("no standby at another site may be promoted"));
        };
        let all = try_join_all(servers.iter().map(|(member, server)| self.ask(member, server, offset)));
        let late = |_| io::Error::other(format!("a standby has not caught up within {CONFIRMED_WITHIN:?}"));
        let offsets = timeout(CONFIRMED_WITHIN, all).await.map_err(late)??;
        // After the answers: once this node has applied a new member, the leader may make that a candidate.
        if !self.are_all() {
            return Err(io::Error::other("this node may not know all members"));
        }
        self.confirmed.increment(1);
        Ok(offsets.into_iter().min().unwrap_or(offset))
    }

    /// Waits until a standby that may be promoted holds the primary's lineage, or none is about to.
    pub(super) async fn wait_for_first(&self) {
        let may_be_promoted =
            |name: &MemberName| self.members.iter().any(|m| m.name == *name && m.priority > 0);
        let candidates = self.servers.iter().flatten().filter(|(name, _)| may_be_promoted(name));
        let mut joining: FuturesUnordered<_> = candidates.map(|(_, server)| self.joins(server)).collect();
        // Replies go on in either case, as for a primary that has lost its standbys.
        let _ = timeout(JOINS_WITHIN, async { while joining.next().await == Some(false) {} }).await;
    }

    async fn joins(&self, server: &Server) -> bool {
        let (mut backoff, mut failures) = (Backoff::new(PAUSE_MIN, PAUSE_MAX / 4), 0);
        // A leader closes the control connections of other nodes before it acts, so one failure says nothing.
        while failures < 2 {
            match timeout(ANSWERS_WITHIN + self.hesitation, server.position()).await {
                Ok(Ok(position)) if position.is_syncing => return false,
                Ok(Ok(position)) if position.replid == self.primary.lineage.start.replid => return true,
                Ok(Ok(_)) => failures = 0,
                Ok(Err(_)) => failures += 1,
                Err(_) => return false,
            }
            backoff.wait().await;
        }
        false
    }

    /// Raises `covered` by confirmations whenever the copy of the stream stalls. Never returns.
    pub(super) async fn stand_in(&self, covered: &DurableOffset) {
        loop {
            let awaited = covered.lacking().await;
            sleep(self.hesitation).await;
            while !covered.is_copied(awaited) {
                let wanted = covered.lacking().await;
                if covered.is_copied(awaited) {
                    break;
                }
                match self.confirm(wanted).await {
                    Ok(offset) => covered.raise_by_standbys(offset),
                    Err(_) => sleep(PAUSE_MAX).await,
                }
            }
        }
    }

    async fn ask(&self, member: &MemberName, server: &Server, offset: u64) -> io::Result<u64> {
        let mut backoff = Backoff::new(PAUSE_MIN, PAUSE_MAX);
        loop {
            let silent = |error| io::Error::other(format!("{member} does not answer: {error}"));
            let position = server.position().await.map_err(silent)?;
            let answer = StandbyAnswer {
                role: &position.role,
                replid: &position.replid,
                applied_bytes: position.applied_bytes,
                is_syncing: position.is_syncing,
            };
            let applied = standby_confirmation::offset(&self.primary, &self.primary_member, answer)
                .map_err(|why| io::Error::other(format!("{member} {why}")))?;
            if applied >= offset {
                return Ok(applied);
            }
            backoff.wait().await;
        }
    }

    /// Whether the group has no other members, as far as this node must know.
    fn are_all(&self) -> bool {
        self.services.upgrade().is_some_and(|services| {
            let is_same = |group: &Group| group.spec.members == self.members;
            services.may_rely_on_standbys()
                && services.consensus.read(|state| state.groups.get(&self.group).is_some_and(is_same))
        })
    }
}

impl SiteServices {
    /// Whether the leader waits for this node before it makes a new member a candidate. A process that has never
    /// caught up with a leader may know fewer members than its predecessor reported.
    pub fn may_rely_on_standbys(&self) -> bool {
        self.consensus.staleness().is_some() && self.consensus.membership().nodes.contains_key(&self.me)
    }
}
