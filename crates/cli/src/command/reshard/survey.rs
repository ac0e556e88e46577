//! Finds the shards that can take part, by the status of the nodes and the tables of their primaries.

use super::Resharding;
use crate::command::{failure_of, understood};
use crate::exit::{Exit, Failure};
use crate::show::status::GroupStatusReport;
use futures::future::{join_all, try_join_all};
use primacy_core::state::findings::FindingKind;
use primacy_core::{Execution, GroupName, GroupSpec, MemberSpec, MoveDirection, Slots};
use primacy_node::credentials::access_for;
use primacy_redis::reshard::{ReshardError, ShardPrimary, ShardSlots};
use primacy_redis::{Access, ClusterNode};
use primacy_show::vocabulary::GroupState;
use primacy_wire::v1;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, sleep};

pub(super) const ASK_EVERY: Duration = Duration::from_millis(50);
const SURVEY_EVERY: Duration = Duration::from_millis(500);

/// The shards of a Redis Cluster at one moment.
#[derive(Default)]
pub(super) struct Survey {
    /// The shards that serve. There is at least one.
    pub(super) shards: Vec<Shard>,
    /// Why each other shard cannot take part.
    pub(super) absent: BTreeMap<GroupName, String>,
    /// The shards whose servers Redis has made replicas of another shard.
    pub(super) dissolved: Vec<GroupName>,
    /// The slots without an owner. Empty unless all shards serve.
    pub(super) unowned: Slots,
    pub(super) nodes: Vec<v1::NodeStatus>,
}

/// A shard that serves.
pub(super) struct Shard {
    pub(super) spec: GroupSpec,
    pub(super) status: v1::GroupStatus,
    /// The committed primary.
    pub(super) member: MemberSpec,
    pub(super) primary: ShardPrimary,
}

enum Presence {
    Serving(Box<Shard>),
    Absent(String),
    /// The committed primary follows the server with this id.
    Replica(Option<String>),
}

impl Resharding<'_> {
    /// Waits for `--timeout` at most until the tables agree on the owners, as they do soon after a move.
    pub(super) async fn survey(&self) -> Result<Survey, Failure> {
        let began = Instant::now();
        loop {
            let survey = self.survey_once().await?;
            match survey.disagreement() {
                None => return Ok(survey),
                Some(why) if began.elapsed() > self.ask.timeout => return Err(self.refusal(&why)),
                Some(_) => sleep(SURVEY_EVERY).await,
            }
        }
    }

    /// Fails unless the shard still serves with the same primary. Returns the slots that its status shows as moving.
    pub(super) async fn check_unchanged(&self, shard: &Shard) -> Result<Slots, Failure> {
        let status = self.status(Some(&shard.spec.name)).await?.groups.pop().unwrap_or_default();
        if status.epoch != shard.status.epoch {
            return Err(self.refusal(&format!("the primary of {} changes", shard.spec.name)));
        }
        let moves = assessment(&status).moves.into_iter().filter_map(|one| one.slots.map(Slots::from));
        Ok(moves.fold(Slots::default(), |all, slots| all.union(&slots)))
    }

    /// Waits for `--timeout` at most while the nodes elect a leader.
    async fn status(&self, group: Option<&GroupName>) -> Result<v1::StatusResponse, Failure> {
        let began = Instant::now();
        loop {
            match self.status_of_leader(group).await {
                Err(failure) if failure.exit == Exit::NoLeader && began.elapsed() < self.ask.timeout => {
                    sleep(SURVEY_EVERY).await;
                }
                answer => return answer,
            }
        }
    }

    async fn status_of_leader(&self, group: Option<&GroupName>) -> Result<v1::StatusResponse, Failure> {
        let request = v1::StatusRequest { group: group.map(GroupName::to_string) };
        let answer = self.ask.client.admin().status(request).await.map_err(|error| failure_of(&error))?;
        let report = understood(crate::show::status::StatusReport::try_from(answer.clone()))?;
        if report.cluster.own_view_of.is_some() {
            let failure = Failure::new(Exit::NoLeader, "no leader answers, so the primaries are not known");
            return Err(failure.remedy(self.when_serving()));
        }
        Ok(answer)
    }

    async fn survey_once(&self) -> Result<Survey, Failure> {
        let (cluster, status) = (self.args.cluster.as_str(), self.status(None).await?);
        let mut groups = Vec::new();
        for status in status.groups {
            let spec =
                status.spec.clone().filter(|it| it.shard.as_ref().is_some_and(|of| of.cluster == cluster));
            groups.extend(
                spec.map(|spec| understood(GroupSpec::try_from(spec))).transpose()?.zip(Some(status)),
            );
        }
        groups.sort_by_key(|(spec, _)| spec.shard().map(|shard| shard.number));
        let mut survey = Survey { nodes: status.cluster.unwrap_or_default().nodes, ..Survey::default() };
        let found = join_all(groups.iter().map(|(spec, status)| self.find(spec, status))).await;
        let mut replicas = Vec::new();
        for ((spec, _), presence) in groups.into_iter().zip(found) {
            match presence? {
                Presence::Serving(shard) => survey.shards.push(*shard),
                Presence::Absent(why) => drop(survey.absent.insert(spec.name, why)),
                Presence::Replica(upstream) => replicas.push((spec.name, upstream)),
            }
        }
        for (name, upstream) in replicas {
            if survey.shards.iter().any(|shard| Some(&shard.own().id) == upstream.as_ref()) {
                survey.dissolved.push(name);
            } else {
                survey.absent.insert(name.clone(), format!("gossip has demoted the primary of {name}"));
            }
        }
        let Some(first) = survey.shards.first() else {
            let unknown = || {
                Failure::usage(format!("there is no Redis Cluster {cluster}")).remedy("see: primacy status")
            };
            return Err(survey.absent.values().next().map_or_else(unknown, |why| self.refusal(why)));
        };
        if survey.absent.is_empty() {
            let unmanaged = Slots::from(assessment(&first.status).unmanaged.unwrap_or_default());
            let rest = Slots::all().without(&unmanaged);
            survey.unowned = survey.shards.iter().fold(rest, |rest, shard| rest.without(&shard.own().slots));
        }
        Ok(survey)
    }

    async fn find(&self, spec: &GroupSpec, status: &v1::GroupStatus) -> Result<Presence, Failure> {
        let (name, report) = (&spec.name, understood(GroupStatusReport::try_from(status.clone()))?);
        let (has_slots, obstacle) = (report.may_have_slots(), obstacle(&report));
        let member =
            report.primary().and_then(|it| spec.members.iter().find(|of| of.name.as_str() == it.member));
        // Only its server shows at once whether a shard without slots is dissolved.
        let Some(member) = member.filter(|_| obstacle.is_none() || !has_slots) else {
            return Ok(Presence::Absent(obstacle.unwrap_or_else(|| format!("{name} has no primary"))));
        };
        let tls = self.node.as_ref().and_then(|node| access_for(&node.redis, name).tls);
        let access = Access {
            username: Some(self.args.user.clone()),
            password: Some(self.password.as_str().into()),
            tls,
        };
        let primary =
            match ShardPrimary::connect(name.as_str(), &member.address, &access, self.ask.timeout).await {
                Ok(primary) => primary,
                Err(error @ ReshardError::Login(_)) => return Err(self.failure(error)),
                Err(error) => return Ok(Presence::Absent(error.to_string())),
            };
        if !primary.table.myself.is_primary {
            return Ok(Presence::Replica(primary.table.myself.primary));
        }
        let refusal = primary.table_if_open().await.err().map(|error| error.to_string());
        Ok(obstacle.or(refusal).map_or_else(
            || {
                Presence::Serving(Box::new(Shard {
                    spec: spec.clone(),
                    status: status.clone(),
                    member: member.clone(),
                    primary,
                }))
            },
            Presence::Absent,
        ))
    }
}

impl Survey {
    /// What the plan needs to know of each shard. A dry run does not find the keys that a server hides.
    pub(super) async fn slots(&self, execution: Execution) -> Result<Vec<ShardSlots>, ReshardError> {
        let of_shard = async |shard: &Shard| {
            let moves = |direction| shard.own().moving.iter().filter(move |one| one.direction == direction);
            let imports: Slots = moves(MoveDirection::In).flat_map(|one| one.slots.ranges()).collect();
            let exports = moves(MoveDirection::Out).flat_map(|one| {
                let peer = self.shard_of(&one.peer_id, shard);
                one.slots.ranges().flatten().map(move |slot| (slot, peer))
            });
            let owned = shard.own().slots.clone();
            let foreign = Slots::all().without(&owned).without(&imports);
            let stranded = if shard.primary.hides_keys() && execution == Execution::Real {
                shard.primary.count_hidden_keys(&foreign).await?
            } else {
                shard.primary.count_keys(&foreign).await?
            };
            Ok(ShardSlots { owned, imports, exports: exports.collect(), stranded })
        };
        try_join_all(self.shards.iter().map(of_shard)).await
    }

    /// The other shard that has the server with this id, which may be a former primary.
    fn shard_of(&self, id: &str, asked: &Shard) -> Option<usize> {
        let node = asked.primary.table.others.iter().find(|node| node.id == id)?;
        let leader = node.primary.as_deref().unwrap_or(id);
        let by_id = self.shards.iter().position(|shard| shard.own().id == leader);
        by_id.or_else(|| self.shards.iter().position(|shard| has_member(&shard.spec, node)))
    }

    /// A slot has no owner only if the leader says so too: the caller may not see all shards.
    fn disagreement(&self) -> Option<String> {
        let mut claimed = Slots::default();
        for shard in &self.shards {
            let twice = claimed.common(&shard.own().slots);
            if !twice.is_empty() {
                return Some(format!("{} and another shard both claim {}", shard.spec.name, twice.words()));
            }
            claimed = claimed.union(&shard.own().slots);
        }
        let unserved = Slots::from(assessment(&self.shards.first()?.status).unserved.unwrap_or_default());
        let hidden = self.unowned.without(&unserved);
        (!hidden.is_empty()).then(|| format!("no shard that you may see has {}", hidden.words()))
    }
}

impl Shard {
    fn own(&self) -> &ClusterNode {
        &self.primary.table.myself
    }
}

/// Why the nodes would not have slots of this shard move.
fn obstacle(report: &GroupStatusReport) -> Option<String> {
    let (name, state) = (&report.group.group, &report.group.state);
    if report.transition.is_some() {
        return Some(format!("the primary of {name} changes"));
    }
    if !matches!(state, GroupState::Serving | GroupState::Paused) {
        return Some(format!("{name} is {state}"));
    }
    let kinds = [FindingKind::TakeoverOpen, FindingKind::UnsafeMigration];
    let found =
        report.assessment.findings.iter().find(|it| it.kind().is_some_and(|kind| kinds.contains(&kind)));
    found.map(|finding| format!("{name}: {}", finding.words()))
}

fn has_member(spec: &GroupSpec, node: &ClusterNode) -> bool {
    let is_host = |host: &String| *host == node.ip || Some(host) == node.hostname.as_ref();
    spec.members.iter().any(|member| member.address.port == node.port && is_host(&member.address.host))
}

fn assessment(status: &v1::GroupStatus) -> v1::ShardAssessment {
    status.assessment.as_ref().and_then(|all| all.shard.clone()).unwrap_or_default()
}
