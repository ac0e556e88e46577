//! `primacy.v1.Site`: the reports and requests of nodes to the leader, and the leader's requests to nodes at
//! their sites.

use super::caller::Caller;
use super::router::Route;
use super::{Api, refuse};
use futures::{StreamExt, stream};
use primacy_consensus::ProvenNode;
use primacy_core::{
    Act, ActOutcome, Action, ActionKind, CollectOrdered, Epoch, GroupName, Identity, Loss, MemberName,
    Moment, NodeId, Position,
};
use primacy_node::observe::LeaseAsk;
use primacy_node::site::{self, ClientFilter, RescueRequest, TailError};
use primacy_node_grpc::Origin;
use primacy_redis::Tail;
use primacy_rules::decide::lease;
use primacy_runtime::{now, spawn, timeout};
use primacy_wire::v1::seal_tail_response::Part;
use primacy_wire::v1::site_server::Site;
use primacy_wire::{Refusal, WireError, gate, mirror, remote_copy, rescue, sighting, v1, vouch, witness};
use std::collections::BTreeSet;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_stream::Stream;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

/// Leader times that wait to be sent to a reporting node.
const TIMES_MAX: usize = 64;
/// A node that vouches gets this node's time once in so many batches.
const VOUCH_BATCHES_PER_TIME: u64 = 10;
/// Chunks of a tail that wait to be sent.
const CHUNKS_MAX: usize = 8;
/// The longest deadline of a rescue.
const RESCUE_WITHIN_MAX: Duration = Duration::from_secs(10);
/// How long the leader keeps an early request for leases at most.
const RENEW_WAIT_MAX: Duration = Duration::from_secs(1);

type TimeStream = Pin<Box<dyn Stream<Item = Result<v1::LeaderTime, Status>> + Send>>;

/// The service.
pub(crate) struct SiteService(pub(crate) Arc<Api>);

impl SiteService {
    /// Streams the bytes of a tail after `from_bytes`. The stream ends with its receiver, its tail or this
    /// node.
    fn send_tail(
        &self,
        tail: Tail,
        from_bytes: u64,
        follow: bool,
    ) -> ReceiverStream<Result<v1::TailChunk, Status>> {
        let (chunks, outgoing) = mpsc::channel(CHUNKS_MAX);
        let sending = async move {
            tokio::select! {
                biased;
                () = chunks.closed() => {}
                () = site::send(tail, from_bytes, follow, &chunks) => {}
            }
        };
        self.spawn_until_stop(sending);
        ReceiverStream::new(outgoing)
    }

    /// Runs `work` until it ends or this node stops.
    fn spawn_until_stop(&self, work: impl Future<Output = ()> + Send + 'static) {
        let mut stopping = self.0.stopping.clone();
        let running = async move {
            tokio::select! {
                biased;
                _ = stopping.wait_for(|stop| *stop) => {}
                () = work => {}
            }
        };
        spawn(running).detach();
    }

    /// Waits until one of the requested primaries is promoted or its transition is rolled back, at most for
    /// `wait`, and only while this node leads and does not stop.
    async fn promoted_within(&self, mut asks: Vec<LeaseAsk>, wait: Duration) {
        let consensus = &self.0.consensus;
        let to_come = |asks: &mut Vec<LeaseAsk>| {
            consensus.read(|state| {
                asks.retain(|ask| {
                    state.groups.get(&ask.group).is_some_and(|g| lease::may_come(g, ask.epoch))
                });
            });
            asks.len()
        };
        let (mut revisions, mut leadership) = (consensus.revision_watch(), consensus.leadership());
        let mut stopping = self.0.stopping.clone();
        let all = to_come(&mut asks);
        let made = async {
            while all > 0 && to_come(&mut asks) == all && revisions.changed().await.is_ok() {
                drop(revisions.borrow_and_update());
            }
        };
        tokio::select! {
            biased;
            _ = stopping.wait_for(|stop| *stop) => {}
            _ = leadership.wait_for(|view| !view.leading) => {}
            // On a timeout, the answer has no grants, and the requesting node learns from that.
            _ = timeout(wait, made) => {}
        }
    }

    /// Takes in batches until one is refused. Answers with this node's time, at once and after so many batches.
    fn receive<B: Send + 'static>(
        &self,
        mut batches: Streaming<B>,
        batches_per_time: u64,
        mut take_in: impl FnMut(&SiteService, B) -> Result<(), Status> + Send + 'static,
    ) -> Response<TimeStream> {
        let (times, outgoing) = mpsc::channel(TIMES_MAX);
        let service = SiteService(Arc::clone(&self.0));
        let receiving = async move {
            for count in 0_u64.. {
                if count.is_multiple_of(batches_per_time) {
                    // A node that does not lead refuses the next batch. Its term must only differ from 0.
                    let term = service.0.cluster_view.read(|view| view.term.0).unwrap_or(u64::MAX);
                    // Fails if the sender is gone, which ends the wait below.
                    let _ =
                        times.send(Ok(v1::LeaderTime { at_us: now().0, term, knows_vouches: true })).await;
                }
                let next = tokio::select! {
                    biased;
                    () = times.closed() => return,
                    batch = batches.message() => batch,
                };
                let taken = match next {
                    Ok(Some(batch)) => take_in(&service, batch),
                    Ok(None) | Err(_) => return,
                };
                if let Err(status) = taken {
                    let _ = times.send(Err(status)).await;
                    return;
                }
            }
        };
        self.spawn_until_stop(receiving);
        Response::new(Box::pin(ReceiverStream::new(outgoing)))
    }

    /// Queues an entry of another node for the audit trail. Returns false if there is no room for it.
    fn queue_act(&self, request: Request<v1::Act>, outcome: ActOutcome) -> Result<bool, Status> {
        let via = Caller::of(request.metadata()).identity.map(|node| node.to_string());
        let act = Act::try_from(request.into_inner())?;
        // No other action counts as done on the word of a follower.
        let action = if outcome == ActOutcome::Done { super::backups::ACTION.to_owned() } else { act.action };
        Ok(self.0.trail.queue(Act { proven: act.proven && via.is_some(), via, action, outcome, ..act }))
    }

    fn member_of_cluster(&self, node: u64) -> Result<NodeId, Status> {
        let from = NodeId(node);
        if let Some(old) = self.0.consensus.too_old(from) {
            return Err(Refusal::rule("old_node", old.to_string()).into());
        }
        if self.0.consensus.membership().nodes.contains_key(&from) {
            return Ok(from);
        }
        Err(WireError::new("node_id", format!("node {from} is not in this cluster")).into())
    }

    fn take_in_vouches(&self, batch: v1::VouchBatch) -> Result<(), Status> {
        let sent = Moment(batch.sent_us).min(now());
        let vouches =
            batch.vouches.into_iter().map(|one| vouch::from_wire(one, sent)).collect::<Result<_, _>>()?;
        let from = self.0.consensus.membership().nodes.remove(&NodeId(batch.node_id));
        // The leader ignores the observations of a learner.
        if let Some(from) = from.filter(|from| from.voter && from.site != self.0.config.node.site) {
            self.0.cluster_view.vouches.receive(from.site, vouches);
        }
        Ok(())
    }

    /// The first batch of a stream has all reports of its node.
    fn take_in(&self, batch: v1::SightingBatch, is_first: bool, opened_at: Moment) -> Result<(), Status> {
        let from = self.member_of_cluster(batch.node_id)?;
        if !self.0.cluster_view.note_stream(from, opened_at) {
            return Err(Status::aborted("the node reports on a newer stream"));
        }
        let sent = sent_at_earliest(&batch)?.min(now());
        let mut seen = Vec::with_capacity(batch.sightings.len());
        for sighting in batch.sightings {
            seen.push(sighting::from_wire(sighting, sent)?);
        }
        let mut witnesses = Vec::with_capacity(batch.witnesses.len());
        for report in batch.witnesses {
            witnesses.push(witness::from_wire(report, sent)?);
        }
        let gates = batch.gates.iter().map(|report| gate::from_wire(report, sent));
        let gates = gates.collect::<Result<Vec<_>, _>>()?;
        let mut remote_copies = Vec::with_capacity(batch.holders.len());
        for report in batch.holders {
            remote_copies.push(remote_copy::from_wire(report, sent)?);
        }
        let mut mirrors = Vec::with_capacity(batch.mirrors.len());
        for report in batch.mirrors {
            mirrors.push(mirror::from_wire(report, sent)?);
        }
        let canaries = batch.canaries.into_iter().map(primacy_wire::canary::from_wire);
        let canaries = canaries.collect::<Result<_, _>>()?;
        if is_first {
            let kept =
                witnesses.iter().map(|(group, _)| group).chain(remote_copies.iter().map(|(group, _)| group));
            self.0.cluster_view.forget_tails(from, &kept.collect());
        }
        self.0.cluster_view.report_arbiter(from, batch.arbiter);
        if !self.0.cluster_view.report(from, sent, &*self.0.consensus, seen, witnesses) {
            return Err(self.0.router.refuse_as_follower().into());
        }
        self.0.cluster_view.report_gates(from, gates);
        self.0.cluster_view.report_remote_copies(from, remote_copies);
        self.0.cluster_view.report_mirrors(from, mirrors);
        self.0.cluster_view.report_canaries(from, canaries);
        self.0.cluster_view.report_leaving(from, batch.leaving);
        self.0.cluster_view.report_version(from, batch.version);
        Ok(())
    }
}

#[tonic::async_trait]
impl Site for SiteService {
    type ReportStream = TimeStream;

    async fn report(
        &self,
        request: Request<Streaming<v1::SightingBatch>>,
    ) -> Result<Response<Self::ReportStream>, Status> {
        let proven = request.extensions().get().copied();
        let (mut is_first, opened_at) = (true, now());
        Ok(self.receive(request.into_inner(), 1, move |service, batch| {
            ProvenNode::check(proven, batch.node_id)?;
            service.take_in(batch, std::mem::take(&mut is_first), opened_at)
        }))
    }

    type VouchStream = TimeStream;

    async fn vouch(
        &self,
        request: Request<Streaming<v1::VouchBatch>>,
    ) -> Result<Response<TimeStream>, Status> {
        let proven = request.extensions().get().copied();
        Ok(self.receive(request.into_inner(), VOUCH_BATCHES_PER_TIME, move |service, batch| {
            ProvenNode::check(proven, batch.node_id).and_then(|()| service.take_in_vouches(batch))
        }))
    }

    async fn renew(&self, request: Request<v1::RenewRequest>) -> Result<Response<v1::RenewResponse>, Status> {
        // A node may relay the request of another one, and names that as the caller then.
        let asking = match Caller::of(request.metadata()).identity {
            Some(Identity::Node(node)) => Some(ProvenNode(node)),
            Some(Identity::Client(_) | Identity::Token(_)) | None => None,
        };
        let is_relayed = Caller::of(request.metadata()).via.is_some() && !self.0.config.is_closed();
        let proven = asking.or_else(|| request.extensions().get().copied().filter(|_| !is_relayed));
        ProvenNode::check(proven, request.get_ref().node_id)?;
        if let Route::Leader(channel) = self.0.router.route(request.metadata())? {
            let (metadata, _, message) = request.into_parts();
            return self.0.router.renew_at_leader(channel, &metadata, message).await;
        }
        let request = request.into_inner();
        let to = self.member_of_cluster(request.node_id)?;
        let mut asks = Vec::with_capacity(request.asks.len());
        for ask in request.asks {
            let group = group_of(&ask.group)?;
            let mirrors = ask.mirrors.iter().map(|m| refuse::name::<MemberName>(m, "mirrors"));
            let mirrors = mirrors.collect::<Result<_, _>>()?;
            let (epoch, closed_before) = (Epoch(ask.epoch), Moment(ask.closed_before_us));
            let (witness, on_witness) = (ask.witness, ask.on_witness);
            let sync_since = primacy_core::Revision(ask.sync_since_revision);
            let switchover = ask.switchover_epoch.map(Epoch);
            asks.push(LeaseAsk {
                group,
                epoch,
                witness,
                on_witness,
                copy_node: ask.copy_node_id.map(NodeId),
                sync_since,
                closed_before,
                mirrors,
                switchover,
            });
        }
        let wait = Duration::from_micros(request.wait_us).min(RENEW_WAIT_MAX);
        if asks.iter().map(|ask| &ask.group).collect_ordered::<BTreeSet<_>>().len() < asks.len() {
            return Err(WireError::new("asks", "a group is named twice; ask once for each").into());
        }
        self.promoted_within(asks.clone(), wait).await;
        let consensus = &self.0.consensus;
        // A grant needs the quorum lease: without it, another leader may act already.
        let granted = consensus
            .has_authority()
            .then(|| self.0.cluster_view.grant(to, &asks, now(), &**consensus))
            .flatten();
        let Some(granted) = granted else { return Err(self.0.router.refuse_as_follower().into()) };
        let ttl_us = granted.ttl.as_micros() as u64;
        let to_wire = |grant: &LeaseAsk| v1::LeaseGrant {
            group: grant.group.as_str().to_owned(),
            epoch: grant.epoch.0,
            witness: grant.witness,
            ttl_us,
            holds_transactions: granted.holding_transactions.contains(&grant.group),
            mirrors: grant.mirrors.iter().map(ToString::to_string).collect(),
        };
        let [grants, drains] =
            [&granted.leases, &granted.drains].map(|all| all.iter().map(to_wire).collect());
        Ok(Response::new(v1::RenewResponse { grants, drains }))
    }

    async fn report_backups(
        &self,
        request: Request<v1::BackupReports>,
    ) -> Result<Response<v1::BackupOrders>, Status> {
        ProvenNode::check(request.extensions().get().copied(), request.get_ref().node_id)?;
        let from = self.member_of_cluster(request.get_ref().node_id)?;
        let reports = request.into_inner().reports.into_iter().map(primacy_wire::backup::from_wire);
        let orders =
            self.0.cluster_view.order_backups(&self.0.consensus, from, reports.collect::<Result<_, _>>()?);
        Ok(Response::new(orders.ok_or_else(|| self.0.router.refuse_as_follower())?))
    }

    async fn rescue(
        &self,
        request: Request<v1::RescueRequest>,
    ) -> Result<Response<v1::RescueResponse>, Status> {
        let request = request.into_inner();
        let within = Duration::from_micros(request.within_us).min(RESCUE_WITHIN_MAX);
        let of = Epoch(request.of_epoch);
        let address = refuse::name(&request.address, "address")?;
        let then = request.then.map(rescue::promotion_from).transpose().map_err(|e| e.within("then"))?;
        let action = Action {
            group: group_of(&request.group)?,
            epoch: Epoch(request.epoch),
            member: refuse::name::<MemberName>(&request.member, "member")?,
            address,
            kind: ActionKind::RecoverTail {
                tail_node: NodeId(request.holder_node),
                by: None,
                of,
                within,
                residue: Loss::Unknown,
                lost: primacy_core::Estimate::UNKNOWN,
                then: then.clone(),
            },
        };
        // This node logs in at that address.
        let is_member = self.0.consensus.read(|state| {
            let member = state.groups.get(&action.group).and_then(|group| group.spec.member(&action.member));
            member.is_some_and(|member| member.address == action.address)
        });
        if !is_member {
            return Err(
                WireError::new("address", format!("{} is not that of the member", action.address)).into()
            );
        }
        let tail_node =
            (NodeId(request.holder_node) != self.0.config.node.id).then_some(request.holder_address);
        let asked = RescueRequest { of, then: then.as_ref(), leads: false };
        let rescued =
            self.0.services.rescue(&action, &asked, tail_node, within).await.map_err(|e| status(&e))?;
        Ok(Response::new(v1::RescueResponse {
            end_bytes: rescued.end.offset_bytes,
            fetched_bytes: rescued.fetched_bytes,
            complete: rescued.complete,
            replid: rescued.end.replid,
            promoted: rescued.promoted.map(|(promoted, took)| rescue::promoted_to(&promoted, took)),
        }))
    }

    type SealTailStream = Pin<Box<dyn Stream<Item = Result<v1::SealTailResponse, Status>> + Send>>;

    async fn seal_tail(
        &self,
        request: Request<v1::SealTailRequest>,
    ) -> Result<Response<Self::SealTailStream>, Status> {
        let request = request.into_inner();
        let group = group_of(&request.group)?;
        let of = Epoch(request.of_epoch);
        let reach = Position { replid: request.replid, offset_bytes: request.from_bytes };
        let sealed = self.0.services.seal(&group, Epoch(request.epoch), of, &reach);
        let (sealed, tail) = sealed.map_err(|e| status(&e))?;
        let joins = sealed.replid == reach.replid
            && (sealed.start_bytes..sealed.end_bytes).contains(&reach.offset_bytes);
        let follow = false;
        let chunks = joins.then(|| self.send_tail(tail, reach.offset_bytes, follow));
        let part = |part| v1::SealTailResponse { part: Some(part) };
        let first = part(Part::Sealed(v1::SealedTail {
            replid: sealed.replid,
            start_bytes: sealed.start_bytes,
            end_bytes: sealed.end_bytes,
            complete: sealed.complete,
            run_id: sealed.run_id,
        }));
        let chunks = stream::iter(chunks).flatten().map(move |chunk| chunk.map(Part::Chunk).map(part));
        Ok(Response::new(Box::pin(stream::iter([Ok(first)]).chain(chunks))))
    }

    type FetchTailStream = Pin<Box<dyn Stream<Item = Result<v1::TailChunk, Status>> + Send>>;

    async fn fetch_tail(
        &self,
        request: Request<v1::FetchTailRequest>,
    ) -> Result<Response<Self::FetchTailStream>, Status> {
        let request = request.into_inner();
        let group = group_of(&request.group)?;
        let of = Epoch(request.of_epoch);
        let tail = self.0.services.tail(&group, of);
        let Some(tail) = tail else { return Err(status(&TailError::Unknown { group, epoch: of })) };
        if !request.replid.is_empty() && tail.replid() != request.replid {
            let reason = format!("the tail is of history {}", tail.replid());
            return Err(WireError::new("replid", reason).into());
        }
        Ok(Response::new(Box::pin(self.send_tail(tail, request.from_bytes, request.follow))))
    }

    type WatchTailStream = Pin<Box<dyn Stream<Item = Result<v1::TailEnd, Status>> + Send>>;

    async fn watch_tail(
        &self,
        request: Request<v1::WatchTailRequest>,
    ) -> Result<Response<Self::WatchTailStream>, Status> {
        let request = request.into_inner();
        let group = group_of(&request.group)?;
        let of = Epoch(request.of_epoch);
        let relay_to = request.relay_to_node.map(NodeId);
        if relay_to.is_none() && self.0.services.acknowledged(&group, of).is_none() {
            return Err(status(&TailError::Unknown { group, epoch: of }));
        }
        let (ends, outgoing) = mpsc::channel(1);
        let (mut stopping, services) = (self.0.stopping.clone(), self.0.services.clone());
        let sending = async move {
            let watching = async {
                match relay_to {
                    Some(node) => {
                        site::relay_remote_copy(&services, node, request, &ends).await.unwrap_or(());
                    }
                    None => site::watch_remote_copy(&services, &group, of, &ends).await,
                }
            };
            tokio::select! {
                biased;
                _ = stopping.wait_for(|stop| *stop) => {}
                () = ends.closed() => {}
                () = watching => {}
            }
        };
        // Ends with its receiver, the remote copy or this node.
        spawn(sending).detach();
        Ok(Response::new(Box::pin(ReceiverStream::new(outgoing))))
    }

    async fn confirm_copy(
        &self,
        request: Request<v1::ConfirmCopyRequest>,
    ) -> Result<Response<v1::ConfirmCopyResponse>, Status> {
        let mut stopping = self.0.stopping.clone();
        let answer = tokio::select! {
            biased;
            _ = stopping.wait_for(|stop| *stop) => None,
            answer = self.0.services.confirm_copy(request.into_inner()) => answer,
        };
        answer.map(Response::new).ok_or_else(|| Status::not_found("this node does not run that mirror"))
    }

    async fn ping(&self, _: Request<v1::Nothing>) -> Result<Response<v1::NodeFacts>, Status> {
        let gates = self.0.neighbours.gates.at(self.0.services.me);
        let retired_nodes = self
            .0
            .consensus
            .read(|state| state.admin.settings.retired_nodes.iter().map(|node| node.0).collect());
        let records = Some(v1::NodeRecords {
            watched_ago_us: self.0.recovery.watched_ago().map(|age| age.as_micros() as u64),
            ..self.0.neighbours.records.at(self.0.services.me).unwrap_or_default()
        });
        Ok(Response::new(v1::NodeFacts { records, retired_nodes, gates, ..self.0.neighbours.own_facts() }))
    }

    async fn list_kafka_gates(&self, _: Request<v1::Nothing>) -> Result<Response<v1::KafkaGates>, Status> {
        Ok(Response::new(self.0.services.kafka_gates()))
    }

    async fn list_sentinel_gates(
        &self,
        _: Request<v1::Nothing>,
    ) -> Result<Response<v1::SentinelGates>, Status> {
        Ok(Response::new(self.0.services.sentinel_gates()))
    }

    async fn exchange_addresses(
        &self,
        request: Request<v1::NodeAddresses>,
    ) -> Result<Response<v1::NodeAddresses>, Status> {
        ProvenNode::check(request.extensions().get().copied(), request.get_ref().node_id)?;
        let source = request.extensions().get::<Arc<Origin>>().map(|origin| origin.address.ip());
        Ok(Response::new(self.0.services.exchange_addresses(request.into_inner(), source)))
    }

    async fn list_clients(
        &self,
        request: Request<v1::ClientsRequest>,
    ) -> Result<Response<v1::NodeClients>, Status> {
        let group = refuse::name(&request.get_ref().group, "group")?;
        Ok(Response::new(self.0.services.clients(&group, ClientFilter::of(request.get_ref())?)))
    }

    async fn claim_connections(
        &self,
        request: Request<v1::ConnectionQuestions>,
    ) -> Result<Response<v1::ConnectionClaims>, Status> {
        Ok(Response::new(self.0.services.claim_connections(request.get_ref())))
    }

    async fn record_refusal(&self, request: Request<v1::Act>) -> Result<Response<v1::Nothing>, Status> {
        self.queue_act(request, ActOutcome::Refused).map(|_| Response::new(v1::Nothing {}))
    }

    async fn record_read(&self, request: Request<v1::Act>) -> Result<Response<v1::Nothing>, Status> {
        let queued = self.queue_act(request, ActOutcome::Done)?.then(|| Response::new(v1::Nothing {}));
        queued.ok_or_else(|| Status::unavailable("too many entries wait for the audit trail"))
    }

    async fn kill(&self, request: Request<v1::KillRequest>) -> Result<Response<v1::KillResponse>, Status> {
        let request = request.into_inner();
        let group = group_of(&request.group)?;
        let member = refuse::name::<MemberName>(&request.member, "member")?;
        let killed =
            self.0.services.kill(&group, Epoch(request.epoch), &member, &request.run_id, request.pid).await;
        killed.map_err(Status::failed_precondition)?;
        Ok(Response::new(v1::KillResponse {}))
    }

    async fn catch_up(
        &self,
        request: Request<v1::CatchUpRequest>,
    ) -> Result<Response<v1::CatchUpResponse>, Status> {
        let (request, services) = (request.into_inner(), &self.0.services);
        let (group, member) =
            (group_of(&request.group)?, refuse::name::<MemberName>(&request.member, "member")?);
        let address = self
            .0
            .consensus
            .read(|state| Some(state.groups.get(&group)?.spec.member(&member)?.address.clone()));
        let address = address.ok_or_else(|| Status::not_found(format!("{group} has no member {member}")))?;
        let kind = ActionKind::CatchUp { by: self.0.config.node.id, replid: request.replid.clone() };
        let action = Action { group, epoch: Epoch(request.epoch), member, address, kind };
        let until = now().after(Duration::from_micros(request.within_us));
        let is_over =
            services.catch_up(&action, &request.replid, until).await.map_err(Status::failed_precondition)?;
        Ok(Response::new(v1::CatchUpResponse { is_over }))
    }

    async fn rewind_member(
        &self,
        request: Request<v1::RewindMemberRequest>,
    ) -> Result<Response<v1::RewindEnd>, Status> {
        let (action, order) =
            primacy_wire::rewind::request_from(request.into_inner(), self.0.config.node.id)?;
        let end = self.0.services.rewind(&action, &order).await.map_err(Status::failed_precondition)?;
        Ok(Response::new((&end).into()))
    }
}

/// The earliest time at which a batch can have been sent: the node returns the last time that this leader
/// sent it, with its age.
fn sent_at_earliest(batch: &v1::SightingBatch) -> Result<Moment, WireError> {
    let given = batch.leader_time.ok_or_else(|| WireError::missing("leader_time"))?;
    Ok(Moment(given.at_us.saturating_add(batch.leader_time_age_us)))
}

fn group_of(name: &str) -> Result<GroupName, Status> {
    refuse::name(name, "group")
}

fn status(error: &TailError) -> Status {
    Refusal::Rule { code: "no_tail".to_owned(), message: error.to_string() }.into()
}
