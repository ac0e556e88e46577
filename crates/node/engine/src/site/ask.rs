//! Work that the leader delegates to the node at a member's site.

use super::SiteServices;
use super::tails::{RescueRequest, RescueResult};
use crate::peers::Channel;
use primacy_core::{Action, ActionKind, NodeId, Outcome, Position, RewindOrder, SiteName};
use primacy_redis::ActionError;
use primacy_runtime::{now, timeout};
use primacy_wire::v1::site_client::SiteClient;
use primacy_wire::{rescue, rewind, v1};
use std::sync::Arc;
use std::time::Duration;
use tonic::Code;

const LEADS_NO_MORE: &str = "this node is no longer the leader: its quorum lease has expired";

impl SiteServices {
    /// Has the candidate read the tail, and promotes it afterwards if the action asks for that. The node at
    /// the candidate's site does the work, so that no Redis handshake crosses between sites. This node does
    /// it when there is no such node, or when that one fails. An arbiter asks the node with the tail instead.
    pub(crate) async fn have_rescued(
        self: &Arc<Self>,
        action: &Action,
        within: Duration,
    ) -> Result<Outcome, ActionError> {
        let ActionKind::RecoverTail { tail_node, by, of, then, .. } = &action.kind else {
            return Err(failed(action, "the action is not a rescue"));
        };
        let start = self.cluster_view.read(|view| {
            let (_, status) = view.freshest(&action.group, &action.member)?;
            Some(Position { replid: status.replid.clone(), offset_bytes: status.reach_bytes() })
        });
        let note_failure = || self.rescue_starts.note(&action.group, action.epoch, start.clone().flatten());
        let outcome = |mut rescued: RescueResult| {
            let in_all = self.rescue_starts.bytes_up_to(&action.group, action.epoch, &rescued.end);
            rescued.fetched_bytes = rescued.fetched_bytes.max(in_all);
            rescued.outcome()
        };
        let mut failures = Vec::new();
        let is_arbiter = self.config.node.is_arbiter;
        let stand_in = Some(*tail_node).filter(|node| is_arbiter && Some(*node) != *by);
        for node in by.iter().copied().chain(stand_in).filter(|node| *node != self.me) {
            // The first node may have taken long, and there may be another leader by now.
            if !failures.is_empty() && !self.consensus.has_authority() {
                return Err(failed(action, LEADS_NO_MORE));
            }
            match self.ask_rescue(action, node, within).await {
                Ok(rescued) => return Ok(outcome(rescued)),
                Err(why) => failures.push(format!("n{node}: {why}")),
            }
            note_failure();
        }
        if is_arbiter {
            return Err(failed(action, &failures.join("; ")));
        }
        let asked = RescueRequest { of: *of, then: then.as_ref(), leads: true };
        // The other node may have taken long, and there may be another leader by now. A leader whose lease only
        // lapses for a moment tries again: a failure would count towards giving the writes up.
        let rescued = loop {
            super::drain::wait(within, || self.consensus.has_authority()).await;
            if !self.consensus.has_authority() {
                break Err(LEADS_NO_MORE.to_owned());
            }
            let tail_node = self.address_of(*tail_node).filter(|_| *tail_node != self.me);
            let rescued = self.rescue(action, &asked, tail_node, within).await;
            if rescued.is_ok() || self.consensus.has_authority() {
                break rescued.map_err(|e| e.to_string());
            }
            note_failure();
        };
        rescued.map(outcome).map_err(|why| {
            note_failure();
            failures.push(format!("n{}: {why}", self.me));
            failed(action, &failures.join("; "))
        })
    }

    /// Has the node on a member's host end the member's process.
    pub(crate) async fn have_killed(
        self: &Arc<Self>,
        action: &Action,
        run_id: &str,
        pid: u32,
        within: Duration,
    ) -> Result<Outcome, ActionError> {
        let site = self.consensus.read(|state| {
            let group = state.groups.get(&action.group)?;
            group.spec.member(&action.member).map(|m| m.site.clone())
        });
        let site = site.ok_or_else(|| failed(action, "the server is no longer a member"))?;
        let mut why = "no node is at the member's site".to_owned();
        for (node, address) in self.at_site(&site) {
            if !self.consensus.has_authority() {
                return Err(failed(action, LEADS_NO_MORE));
            }
            let killed = if node == self.me {
                self.kill(&action.group, action.epoch, &action.member, run_id, pid).await
            } else {
                self.ask_kill(action, &address, run_id, pid, within).await
            };
            match killed {
                Ok(()) => return Ok(Outcome::Killed),
                Err(reason) => why = reason,
            }
        }
        Err(failed(action, &why))
    }

    /// Has a node serve a standby the stream of the backup.
    pub(crate) async fn have_caught_up(
        self: &Arc<Self>,
        action: &Action,
        by: NodeId,
        replid: &str,
        within: Duration,
    ) -> Result<Outcome, ActionError> {
        let asked = async {
            if by == self.me {
                return self.catch_up(action, replid, now().after(within)).await;
            }
            let request = v1::CatchUpRequest {
                group: action.group.as_str().to_owned(),
                epoch: action.epoch.0,
                member: action.member.as_str().to_owned(),
                replid: replid.to_owned(),
                within_us: (within * 9 / 10).as_micros() as u64,
            };
            let mut client = SiteClient::new(self.channel_to(by).ok_or("it is not in the cluster")?);
            let answer = timeout(within, client.catch_up(request)).await.map_err(|_| "no answer in time")?;
            Ok(answer.map_err(|status| status.message().to_owned())?.into_inner().is_over)
        };
        let is_over = asked.await.map_err(|why| failed(action, &format!("n{by}: {why}")))?;
        Ok(Outcome::CaughtUp { is_over })
    }

    /// Has a node rewind a member. After an error, the rules decide on another attempt. They put its message into the history.
    pub(crate) async fn have_rewound(
        self: &Arc<Self>,
        action: &Action,
        order: &RewindOrder,
        within: Duration,
    ) -> Result<Outcome, ActionError> {
        let by = order.by;
        let unfinished = |why: &str| format!("n{by} did not finish the rewind: {why}");
        let asked = async {
            if by == self.me {
                return self.rewind(action, order).await;
            }
            let channel = self.channel_to(by).ok_or_else(|| unfinished("it is not in the cluster"))?;
            match SiteClient::new(channel).rewind_member(rewind::request_to(action, order)).await {
                Ok(end) => Ok(end.into_inner().into()),
                Err(status) if status.code() == Code::FailedPrecondition => Err(status.message().to_owned()),
                Err(status) => Err(unfinished(status.message())),
            }
        };
        let end = timeout(within, asked).await;
        end.unwrap_or_else(|_| Err(unfinished(&format!("it took longer than {within:?}"))))
            .map(Outcome::RewindEnded)
            .map_err(|message| ActionError { message, permanent: false })
    }

    async fn ask_rescue(
        &self,
        action: &Action,
        node: NodeId,
        within: Duration,
    ) -> Result<RescueResult, String> {
        let ActionKind::RecoverTail { tail_node, of, then, .. } = &action.kind else {
            return Err("the action is not a rescue".to_owned());
        };
        let channel = self.channel_to(node).ok_or("it is not in the cluster, or its address is invalid")?;
        let request = v1::RescueRequest {
            group: action.group.as_str().to_owned(),
            epoch: action.epoch.0,
            of_epoch: of.0,
            member: action.member.as_str().to_owned(),
            address: action.address.to_string(),
            replid: String::new(),
            holder_node: tail_node.0,
            holder_address: self.address_of(*tail_node).unwrap_or_default(),
            // Shorter than this node's own deadline, so that the other node's reason arrives before this one
            // gives up.
            within_us: (within * 9 / 10).as_micros() as u64,
            then: then.as_ref().map(rescue::promotion_to),
        };
        let mut client = SiteClient::new(channel);
        let answer = timeout(within, client.rescue(request)).await;
        let answer = answer.map_err(|_| "no answer in time".to_owned())?;
        let rescued = answer.map_err(|status| status.message().to_owned())?.into_inner();
        let end = Position { replid: rescued.replid, offset_bytes: rescued.end_bytes };
        let promoted = rescued.promoted.map(rescue::promoted_from).transpose().map_err(|e| e.to_string())?;
        Ok(RescueResult { end, fetched_bytes: rescued.fetched_bytes, complete: rescued.complete, promoted })
    }

    async fn ask_kill(
        &self,
        action: &Action,
        address: &str,
        run_id: &str,
        pid: u32,
        within: Duration,
    ) -> Result<(), String> {
        let channel = self.peers.channel(address).ok_or_else(|| format!("{address} is no address"))?;
        let request = v1::KillRequest {
            group: action.group.as_str().to_owned(),
            epoch: action.epoch.0,
            member: action.member.as_str().to_owned(),
            run_id: run_id.to_owned(),
            pid,
        };
        let mut client = SiteClient::new(channel);
        match timeout(within, client.kill(request)).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(status)) => Err(status.message().to_owned()),
            Err(_) => Err("no answer in time".to_owned()),
        }
    }

    fn at_site(&self, site: &SiteName) -> Vec<(NodeId, String)> {
        let nodes = self.consensus.membership().nodes;
        nodes.into_iter().filter(|(_, m)| m.site == *site).map(|(id, m)| (id, m.address)).collect()
    }

    /// A connection to another node; `None` if it is not in the cluster.
    pub(super) fn channel_to(&self, node: NodeId) -> Option<Channel> {
        self.peers.channel(&self.address_of(node)?)
    }

    pub(super) fn address_of(&self, node: NodeId) -> Option<String> {
        self.consensus.membership().nodes.get(&node).map(|m| m.address.clone())
    }
}

fn failed(action: &Action, why: &str) -> ActionError {
    let Action { group, member, kind, .. } = action;
    let message = format!("{group}: cannot {} {member}: {why}", kind.word());
    ActionError { message, permanent: false }
}
