//! The gates of this node to Redis.

use super::Gates;
use super::entrance::Relay;
use super::tls::for_clients;
use super::tracker::has_all;
use crate::site::{Intent, SiteServices, intent};
use primacy_config::{GateConfig, NodeConfig, OnMissedMessages, Reads, ShareConnections};
use primacy_core::view::GateRequests;
use primacy_core::{Group, GroupName, MemberSpec, Moment, Phase};
use primacy_redis::Server;
use primacy_redis_gate::{GateTls, LocalReads, MissedMessages, RedisGateOptions, Route, Sharing, Stage};
use std::sync::Arc;
use std::time::Duration;

/// How long requests wait for a primary: longer than a failover that waits out a silent one.
pub(super) const WAIT_MAX: Duration = Duration::from_secs(10);

pub(super) fn options(config: &GateConfig) -> RedisGateOptions {
    let (follows_all_connections, stale_max) = (config.reads == Reads::Session, config.stale_max);
    RedisGateOptions {
        name: format!("{}@{}", config.group, config.listen),
        connections_max: config.connections_max,
        local_reads: (config.reads != Reads::Strong)
            .then_some(LocalReads { follows_all_connections, stale_max }),
        wait_max: WAIT_MAX,
        on_missed_messages: match config.on_missed_messages {
            OnMissedMessages::Ignore => MissedMessages::Ignore,
            OnMissedMessages::Close => MissedMessages::Close,
        },
        sharing: match config.share_connections {
            ShareConnections::WhenBusy => Sharing::WhenBusy,
            ShareConnections::Never => Sharing::Never,
            ShareConnections::Always => Sharing::Always,
        },
        threads: primacy_runtime::cores().div_ceil(2),
        standby_commands: config.standby_commands.clone(),
    }
}

pub(super) fn tls(node: &NodeConfig, config: &GateConfig) -> GateTls {
    let members = node.redis.of(&config.group).tls.as_ref().map(|own| for_clients(&own.client, config));
    GateTls { clients: config.tls.clone(), admits_plain_clients: config.has_plain_clients, members }
}

impl Gates {
    /// Whether the gates of a Redis group wait for replies. Only a switchover waits for the last ones.
    pub(in crate::site) fn requests(&self, group: &GroupName, intent: Intent, leads: bool) -> GateRequests {
        let is_stopped = self.of(group).into_iter().filter_map(|entrance| match &*entrance.relay() {
            Relay::Redis(gate) if intent == Intent::Planned => {
                Some(entrance.is_ended() || gate.has_stopped())
            }
            Relay::Redis(_) => Some(!leads),
            Relay::Unknown | Relay::Tcp(_) | Relay::Kafka(_) => None,
        });
        match is_stopped.reduce(|all, next| all && next) {
            None => GateRequests::Untracked,
            Some(false) => GateRequests::UnderWay,
            Some(true) => GateRequests::Stopped,
        }
    }

    /// None while the group has no primary.
    pub(super) fn route(&self, services: &Arc<SiteServices>, group: &Group, at: Moment) -> Option<Route> {
        let (name, primary, member) = (&group.spec.name, group.primary.as_ref()?, group.primary_member()?);
        let server = |member: &MemberSpec| Server::new(&services.links, name, &member.name, &member.address);
        let (intent, site) = (intent(group), &services.config.node.site);
        let tracker =
            if intent == Intent::Unplanned { None } else { self.tracker(services, name, group, at) };
        let stage = match &group.transition {
            Some(t) if intent != Intent::None => group.spec.member(&t.to).map_or(Stage::Closed, |next| {
                Stage::Leaving { next: server(next), is_planned: intent == Intent::Planned }
            }),
            Some(t) if t.phase == Phase::Redirect => Stage::Opening,
            Some(_) | None if group.spec.gates_need_lease() => {
                match (self.requests_until(services, group, at), self.stall(name)) {
                    (Some(until), _) => Stage::Open(Some(until)),
                    (None, Some(stall)) => Stage::Stalled {
                        since: stall.since,
                        may_answer: self.may_answer(services, group, at),
                    },
                    (None, None) => Stage::Closed,
                }
            }
            Some(_) | None => Stage::Open(None),
        };
        let standbys = || group.spec.members.iter().filter(|other| other.name != member.name);
        Some(Route {
            epoch: primary.epoch,
            lineage: primary.lineage.clone(),
            has_all: has_all(group),
            probed_bytes: self.probed_bytes(name, primary.epoch),
            primary: server(member),
            is_far: member.site != *site,
            standbys: standbys().map(server).collect(),
            local_standby: (member.site != *site)
                .then(|| services.config.node.members_beside(&group.spec).first().copied())
                .flatten()
                .filter(|_| !self.are_slots_moving(name, at))
                .map(server),
            tracker,
            holds_replies: group.spec.holds_replies(),
            stage,
        })
    }
}
