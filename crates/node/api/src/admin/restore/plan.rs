//! Finds a node that can restore a group, and the moment of a request.

use super::ACTION;
use crate::Api;
use crate::caller::Caller;
use futures::StreamExt;
use futures::stream::BoxStream;
use parking_lot::Mutex;
use primacy_backup_restore::{
    Check, Endpoint, Error, InPlace, Members, Moment, Progress, Recipe, RestoreId, Scratch, Selection, Step,
    later_writes,
};
use primacy_backup_store::{Backup, Error as StoreError, Fault, OtherHistory, Versions};
use primacy_core::state::findings::Rule;
use primacy_core::{
    AccessRole, Anchor, GroupName, GroupSpec, LaterWrites, MemberSpec, NodeId, RestoreRequest, RestoreSource,
};
use primacy_node::credentials::access_for;
use primacy_runtime::{spawn, timeout};
use primacy_wire::v1::restores_client::RestoresClient;
use primacy_wire::{Refusal, WireError, v1};
use std::cmp::Reverse;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tonic::{Code, Status};

const NEWS_EVERY: Duration = Duration::from_millis(200);
const ANSWER_WITHIN: Duration = Duration::from_secs(2);
const COMMANDS_MAX: usize = 5;

pub(crate) type News = BoxStream<'static, Result<v1::RestoreNews, Status>>;

/// Prefers a node at the primary's site, because each batch of keys costs a round trip.
pub(super) async fn on_any_node(
    api: &Arc<Api>,
    caller: &Caller,
    message: v1::PlanRestoreRequest,
) -> Result<News, Status> {
    let request = request_of(&message)?.0;
    api.guard.permit_all(caller, AccessRole::Admin, std::slice::from_ref(&request.group), ACTION)?;
    api.belongs()?;
    api.permit_source(caller, &request)?;
    let RestoreRequest { group, keys, .. } = request;
    if api.backed_up(&group)?.shard().is_some() && keys.is_none() {
        let message = format!(
            "{group} is a shard, and cluster mode cannot swap databases; add --keys '*' --prune, which replaces the keys one by one"
        );
        return Err(Refusal::rule(Check::Slots.word(), message).into());
    }
    let site = api.consensus.read(|state| Some(state.groups.get(&group)?.primary_member()?.site.clone()));
    let mut nodes: Vec<_> = api.consensus.membership().nodes.into_iter().collect();
    nodes.sort_by_key(|(id, node)| (Some(&node.site) != site.as_ref(), *id != api.config.node.id));
    let nodes = nodes.into_iter().map(|(id, node)| (id, node.address)).collect();
    let mut turns = Turns { api: api.clone(), message, group, nodes, reasons: Vec::new(), has_begun: false };
    let first = turns.next_node().await?;
    let news = futures::stream::try_unfold((turns, first), async |(mut turns, (mut id, mut news))| {
        loop {
            match news.next().await.transpose() {
                Err(status) if status.code() == Code::Unavailable => {
                    turns.reasons.push((id, status.message().to_owned()));
                    turns.has_begun = true;
                    (id, news) = turns.next_node().await?;
                }
                next => return Ok(next?.map(|next| (next, (turns, (id, news))))),
            }
        }
    });
    Ok(news.boxed())
}

/// The nodes that have not been asked for a plan yet, and why the others made none.
struct Turns {
    api: Arc<Api>,
    message: v1::PlanRestoreRequest,
    group: GroupName,
    nodes: VecDeque<(NodeId, String)>,
    reasons: Vec<(NodeId, String)>,
    /// Whether a node has had a scratch server, and begun its plan.
    has_begun: bool,
}

impl Turns {
    async fn next_node(&mut self) -> Result<(NodeId, News), Status> {
        while let Some((id, address)) = self.nodes.pop_front() {
            let news = if id == self.api.config.node.id {
                here(&self.api, &self.message).await
            } else {
                at(&self.api, &address, self.message.clone()).await
            };
            match news {
                Ok(news) => return Ok((id, news)),
                Err(status) => self.reasons.push((id, status.message().to_owned())),
            }
        }
        let rule = if self.has_begun { ACTION } else { Check::Scratch.word() };
        let reasons: Vec<_> = self.reasons.iter().map(|(id, why)| format!("n{id}: {why}")).collect();
        Err(Refusal::rule(rule, format!("no node can restore {}; {}", self.group, reasons.join("; "))).into())
    }
}

/// The work ends when its caller leaves.
pub(super) async fn here(api: &Arc<Api>, message: &v1::PlanRestoreRequest) -> Result<News, Status> {
    let (request, moment) = request_of(message)?;
    let (own, scratch) = api.means_to_restore(&request).map_err(refusal)?;
    let backup = api.source_backup(&request).map_err(refusal)?.unwrap_or_else(|| own.clone());
    scratch.check().await.map_err(|why| refusal(Error::Failed(why)))?;
    let no_primary =
        || Refusal::rule(Rule::NoPrimary.word(), format!("{} has no primary to check", request.group));
    let rehearsal = message.rehearse.then(|| api.members_to_restore(&request.group).ok_or_else(no_primary));
    let (node_id, progress) = (api.config.node.id.0, Progress::default());
    let (shown, others) = (progress.clone(), Arc::new(Mutex::new(Vec::new())));
    let found = others.clone();
    let api = api.clone();
    let planning = spawn(async move {
        let members = rehearsal.transpose()?;
        let planned = async {
            *found.lock() = backup.other_histories().await?.into_iter().map(other_to_wire).collect();
            let recipe = &Recipe::find(&backup, &moment).await?.for_group(&own);
            let work =
                InPlace { recipe, selection: &selection(&request), scratch: &scratch, progress: &progress };
            plan(&work, request, members, node_id).await
        };
        let planned = planned.await;
        api.report_damage(&backup, planned.as_ref().is_err_and(Error::may_show_damage)).await;
        // Another node may have the store or the key.
        planned.map_err(|error| match error {
            Error::Backup(
                StoreError::Store { .. } | StoreError::Object { fault: Fault::UnknownKey(_), .. },
            ) => Refusal::Unavailable { message: error.to_string() },
            error => refusal(error),
        })
    });
    let news = futures::stream::unfold(Some((planning, shown)), |state| async move {
        let (mut planning, shown) = state?;
        let Ok(ended) = timeout(NEWS_EVERY, &mut planning).await else {
            return Some((
                Ok(v1::RestoreNews { step: Some(step(&shown)), ..Default::default() }),
                Some((planning, shown)),
            ));
        };
        let plan =
            ended.unwrap_or_else(|cancelled| Err(Refusal::Unavailable { message: cancelled.to_string() }));
        Some((
            plan.map(|plan| v1::RestoreNews { plan: Some(plan), ..Default::default() }).map_err(Status::from),
            None,
        ))
    });
    // The other histories also precede a refusal, which they may explain.
    let with_others = news.flat_map(move |next| {
        let others = std::mem::take(&mut *others.lock());
        let first = (!others.is_empty()).then(|| Ok(v1::RestoreNews { others, ..Default::default() }));
        futures::stream::iter(first.into_iter().chain([next]))
    });
    Ok(with_others.boxed())
}

/// With `members` the restore is rehearsed.
async fn plan(
    work: &InPlace<'_>,
    mut request: RestoreRequest,
    members: Option<Members>,
    node_id: u64,
) -> Result<v1::RestorePlan, Error> {
    let recipe = work.recipe;
    let count = match &members {
        Some(members) => Some(work.rehearse(members).await?),
        None => None,
    };
    if !matches!(request.anchor, Anchor::Restore(_)) {
        request.at = recipe.time;
    }
    Ok(v1::RestorePlan {
        request: Some((&request).into()),
        node_id,
        moment_us: recipe.time.0,
        base_us: recipe.plan.base.time.0,
        bytes: recipe.bytes(),
        untimed_from_us: recipe.untimed_from.map(|from| from.0),
        clock_ahead_ms: recipe.base.clock_ahead_ms,
        searched_from_us: recipe.searched_from.map(|from| from.0),
        later: later_writes(recipe, work.selection).await.ok().map(|later| summary(later).into()),
        keys: count.map(|count| count.restored),
        expired_keys: count.map(|count| count.expired),
    })
}

fn other_to_wire(OtherHistory { began, end }: OtherHistory) -> v1::OtherHistory {
    v1::OtherHistory { began_us: began.0, end_us: end.time.0, branch: end.position.replid }
}

impl Api {
    pub(super) fn means_to_restore(&self, request: &RestoreRequest) -> Result<(Backup, Scratch), Error> {
        let spec = self.backed_up(&request.group).map_err(|refusal| Error::Failed(refusal.to_string()))?;
        Ok((self.open_backup(&spec, request)?, self.services.latest().backup.scratch.clone()))
    }

    /// The backup that has the moment, if the request names one.
    pub(super) fn source_backup(&self, request: &RestoreRequest) -> Result<Option<Backup>, Error> {
        let Some(RestoreSource { group, .. }) = &request.source else { return Ok(None) };
        let spec =
            self.spec_to_read(group).ok_or_else(|| Error::Failed(format!("there is no shard {group}")))?;
        self.open_backup(&spec, request).map(Some)
    }

    fn open_backup(&self, spec: &GroupSpec, request: &RestoreRequest) -> Result<Backup, Error> {
        let versions = if request.hidden_versions { Versions::Hidden } else { Versions::Current };
        let backup = self.services.latest().backup.open(spec, versions).map_err(Error::Failed)?;
        Ok(backup.for_family(self.services.backup_family(&spec.name)))
    }

    /// None while no primary accepts writes.
    pub(super) fn members_to_restore(&self, name: &GroupName) -> Option<Members> {
        let access = access_for(&self.services.latest().redis, name);
        let endpoint = |member: &MemberSpec| Endpoint {
            address: member.address.clone(),
            username: access.username.clone(),
            passwords: access
                .password
                .iter()
                .flat_map(primacy_redis::Passwords::all)
                .map(str::to_owned)
                .collect(),
            tls: access.tls.clone(),
        };
        self.consensus.read(|state| {
            let group = state.groups.get(name)?;
            let primary = &group.open_primary()?.member;
            let standbys = group.spec.members.iter().filter(|member| member.name != *primary);
            Some(Members {
                primary: endpoint(group.spec.member(primary)?),
                standbys: standbys.map(endpoint).collect(),
            })
        })
    }
}

pub(super) fn moment(request: &RestoreRequest) -> Moment {
    match request.anchor.clone() {
        Anchor::Time(branch) => Moment::At(request.at, branch),
        Anchor::Command(command) => Moment::Before(command, Some(request.at), request.database),
        Anchor::Restore(_) => Moment::BeforeRestore(RestoreId(request.at)),
    }
}

pub(super) fn selection(request: &RestoreRequest) -> Selection {
    let slots = request.source.as_ref().map(|source| source.slots.clone());
    Selection { pattern: request.keys.clone(), prunes: request.prune, database: request.database, slots }
}

pub(super) fn step(progress: &Progress) -> v1::RestoreStep {
    let Step { phase, done, total } = progress.step();
    v1::RestoreStep { phase: phase.word().to_owned(), done, total }
}

pub(super) fn summary(later: primacy_backup_restore::LaterWrites) -> LaterWrites {
    let (writes, mut commands) = (later.commands.values().sum(), Vec::from_iter(later.commands));
    commands.sort_by_key(|(_, count)| Reverse(*count));
    commands.truncate(COMMANDS_MAX);
    LaterWrites { writes, bytes: later.bytes, commands }
}

async fn at(api: &Api, address: &str, message: v1::PlanRestoreRequest) -> Result<News, Status> {
    let silent = || Status::unavailable("it does not answer");
    let mut client = RestoresClient::new(api.services.peers.channel(address).ok_or_else(silent)?);
    let answer = timeout(ANSWER_WITHIN, client.plan_restore_here(message)).await;
    Ok(answer.map_err(|_| silent())??.into_inner().boxed())
}

/// The request for a plan may lack its time.
fn request_of(message: &v1::PlanRestoreRequest) -> Result<(RestoreRequest, Moment), WireError> {
    let asked = message.request.clone().ok_or_else(|| WireError::missing("request"))?;
    let at_us = asked.at_us;
    let request = RestoreRequest::try_from(v1::RestoreRequest { at_us: at_us.or(Some(0)), ..asked })?;
    let moment = match (at_us, &request.anchor) {
        (Some(_), _) => moment(&request),
        (None, Anchor::Time(_)) => Moment::Latest,
        (None, Anchor::Command(command)) => Moment::Before(command.clone(), None, request.database),
        (None, Anchor::Restore(_)) => return Err(WireError::missing("at_us")),
    };
    Ok((request, moment))
}

fn refusal(error: Error) -> Refusal {
    match error {
        Error::Refused { check, message } => Refusal::rule(check.word(), message),
        Error::Backup(_) | Error::Interrupted(_) | Error::Failed(_) | Error::WrongData(_) => {
            Refusal::rule(ACTION, error.to_string())
        }
    }
}
