//! The status: everything that this node knows and sees of the groups, and why a group is not healthy.

use crate::answer::{self, Freshness};
use crate::{Api, refuse};
use primacy_core::state::findings::Remedy;
use primacy_core::view::{Facts, MemberRole, MemberStatus, View, group_entries};
use primacy_core::{CollectOrdered, Group, GroupName, MemberSpec, Moment, Primary, Revision, SiteName};
use primacy_node::observe::GateTable;
use primacy_rules::decide::detect;
use primacy_rules::decide::plan::{self, Away, Failback, Wait};
use primacy_rules::report::assess::{self, GroupAssessment, Source};
use primacy_wire::{Refusal, mirror, v1};
use std::collections::BTreeSet;

impl Api {
    /// The status of one group or of all, as this node sees them.
    pub(crate) fn status(&self, group: Option<&GroupName>) -> Result<v1::StatusResponse, Refusal> {
        let age_ms = self.consensus.staleness().map_or(0, |age| age.as_millis() as u64);
        let fresh = Freshness { consistency: v1::Consistency::Local, age_ms };
        let trends = self.recovery.trends();
        let (around, findings, mut groups) = self.with_facts(|facts, around| {
            let Facts { state, view, now: at, wall } = *facts;
            let assessment = assess::assess(facts, around, &trends, group);
            let leads = assessment.source == Source::Leader;
            let groups = assessment.groups.into_iter().filter_map(|(name, assessed)| {
                let group = state.groups.get(&name)?;
                Some(v1::GroupStatus {
                    gates: self.gates(&name, view),
                    wait: plan::wait(group, view, at, wall)
                        .filter(|_| leads)
                        .map(|wait| wait_status(wait, at)),
                    away: plan::away(facts, group)
                        .map(|away| away_status(facts, group, away, assessment.source)),
                    ..GroupView { group, view, at }.status(
                        &self.neighbours.gates,
                        state.revision,
                        fresh,
                        assessed,
                    )
                })
            });
            (around.clone(), assessment.findings, groups.collect::<Vec<_>>())
        });
        let mut hooks = self.neighbours.hook_runs();
        for status in &mut groups {
            status.hooks = status.spec.as_ref().and_then(|spec| hooks.remove(&spec.name)).unwrap_or_default();
        }
        match group {
            Some(name) if groups.is_empty() => Err(refuse::unknown_group(name)),
            _ => Ok(v1::StatusResponse { cluster: Some(self.cluster_status_of(around, findings)), groups }),
        }
    }

    /// The counters are up to two seconds old. That gates have opened or closed is reported at once.
    fn gates(&self, group: &GroupName, view: &View) -> Vec<v1::GateStatus> {
        let mut gates = self.neighbours.gates.of(group.as_str());
        for gate in &mut gates {
            let report = view.gates.get(&(group.clone(), primacy_core::NodeId(gate.node_id)));
            gate.open =
                !gate.lost && report.map_or(gate.open, |report| report.open && report.shut_since.is_none());
        }
        gates
    }
}

fn wait_status(wait: Wait, at: Moment) -> v1::WaitStatus {
    v1::WaitStatus {
        reason: wait.reason,
        for_ms: at.since(wait.since).as_millis() as u64,
        left_ms: wait.until.map(|until| until.since(at).as_millis() as u64),
    }
}

fn away_status(
    &Facts { view, now: at, .. }: &Facts<'_>,
    group: &Group,
    Away { home, failback }: Away<'_>,
    source: Source,
) -> v1::AwayStatus {
    let (returns_in_ms, waits_because) = match failback {
        _ if source == Source::OwnView => (None, Some("no leader answers".to_owned())),
        Failback::Off => {
            (None, detect::why_not(group, &home.name, view, at).map(|why| format!("{} {why}", home.name)))
        }
        Failback::Waits(why) => (None, Some(why)),
        Failback::At(due) => (Some(due.since(at).as_millis() as u64), None),
        Failback::Now(_) => (Some(0), None),
    };
    v1::AwayStatus { home: home.name.to_string(), returns_in_ms, waits_because }
}

/// A group with the view of its members.
struct GroupView<'a> {
    group: &'a Group,
    view: &'a View,
    at: Moment,
}

impl GroupView<'_> {
    fn status(
        &self,
        gates: &GateTable,
        revision: Revision,
        fresh: Freshness,
        assessed: GroupAssessment,
    ) -> v1::GroupStatus {
        let group = self.group;
        let mut summary = answer::summary(group, gates, revision, fresh, &assessed);
        // Clients route by the committed state, but do not read it here.
        if let Some(primary) = &mut summary.primary {
            (primary.state, primary.reason) = (summary.state, summary.reason.clone());
        }
        let block_reason = detect::present_block(group, self.view, self.at);
        v1::GroupStatus {
            summary: Some(summary),
            spec: Some((&group.spec).into()),
            epoch: group.epoch_last().0,
            members: group.spec.members.iter().map(|m| self.member(m)).collect(),
            transition: group.transition_as_it_stands().as_ref().map(Into::into),
            paused: group.paused.as_ref().map(|p| v1::PauseStatus {
                by: p.by.clone(),
                reason: p.reason.clone(),
                at_us: p.at.0,
            }),
            blocked: group.blocked.as_ref().zip(block_reason).map(|(b, reason)| v1::BlockStatus {
                code: reason.code().to_owned(),
                reason: reason.to_string(),
                remedy: Remedy::any_of(&assessed.remedies).unwrap_or_default(),
                since_us: b.since.0,
            }),
            fence: group.primary.as_ref().map(|primary| self.fence(primary)),
            ..super::assessed::group_status(assessed)
        }
    }

    fn fence(&self, primary: &Primary) -> v1::FenceStatus {
        let (group, view) = (self.group, self.view);
        let last = view.last_of_primary(group).map(|(_, status)| status);
        let witness = view.witness(group).map(|(_, report)| report);
        let is_attached = view.is_witness_attached(group, self.at);
        let counted = |status: &MemberStatus| {
            let members = group.spec.members.iter().filter(|m| primary.fence.replicas.contains(&m.name));
            let members = members.filter(|m| status.counts(&m.address)).count() as u64;
            members + u64::from(is_attached)
        };
        let granted = group_entries(&view.witness_granted, &group.spec.name);
        let granted = granted.map(|(_, grant)| grant.at);
        let lease_left = |at: Moment| at.after(view.times.lease_ttl).since(self.at).as_millis() as u64;
        v1::FenceStatus {
            min_replicas: primary.fence.min_replicas,
            min_replicas_in_force: last.map(|status| status.min_replicas),
            replicas: primary.fence.replicas.iter().map(ToString::to_string).collect(),
            attached: last.map(counted),
            strangers: detect::unmanaged_replicas(group, view),
            witness_node: primary.witness.map(|node| node.0),
            witness: witness.map(|report| v1::WitnessStatus {
                attached: is_attached,
                end_bytes: report.end_bytes,
                tail_bytes: report.end_bytes.saturating_sub(report.start_bytes),
                copies: report.copies,
                age_ms: self.at.since(report.at).as_millis() as u64,
            }),
            lease_left_ms: granted.max().map(lease_left),
            holder_node: primary.copy_node.map(|node| node.0),
            degraded: primary.degraded,
            by_gates: group.is_fenced_by_gates(),
            sync_standby: primary.sync_standby.as_ref().map(Into::into),
        }
    }

    fn member(&self, m: &MemberSpec) -> v1::MemberStatus {
        let verdict = detect::verdict(self.group, &m.name, self.view, self.at);
        let group = self.group;
        let name = &group.spec.name;
        let is_primary = group.primary.as_ref().is_some_and(|p| p.member == m.name);
        let redis = group.spec.is_redis();
        let answer = self.view.answer(name, &m.name, self.at);
        let fresh = answer.map(|(_, status)| status);
        let last = self.last_answer(m);
        let why_not = if is_primary { None } else { detect::why_not(group, &m.name, self.view, self.at) };
        v1::MemberStatus {
            name: m.name.to_string(),
            site: m.site.to_string(),
            address: m.address.to_string(),
            role: if is_primary { v1::Role::Primary } else { v1::Role::Standby }.into(),
            health: verdict.health.word().to_owned(),
            reachable_from: self.reaching_sites(m).into_iter().map(ToString::to_string).collect(),
            offset_bytes: last.filter(|_| redis).map(MemberStatus::reach_bytes),
            lag_bytes: answer
                .filter(|_| redis && !is_primary)
                .and_then(|(at, standby)| self.lag(at, standby)),
            link_up: if is_primary { None } else { fresh.and_then(link_up) },
            shut: fresh.filter(|_| redis).map(|status| !status.accepts_writes()),
            rtt_us: self.rtt_us(m),
            version: last.filter(|s| !s.version.is_empty()).map(|status| status.version.clone()),
            eligible: !is_primary && group.primary.is_some() && why_not.is_none(),
            why_not,
            evidence: verdict.evidence.iter().map(Into::into).collect(),
            priority: m.priority,
            cluster: last.and_then(cluster),
            mirror: self.mirror(m),
            syncing: fresh.is_some_and(|status| status.condition.syncing),
            boot: assess::boot_fence(group, m, self.view).filter(|_| redis).map(Into::into),
        }
    }

    fn reaching_sites(&self, m: &MemberSpec) -> BTreeSet<&SiteName> {
        let seen = self.view.current(&self.group.spec.name, &m.name, self.at);
        seen.filter(|(_, _, o)| o.status().is_some()).map(|(_, site, _)| site).collect_ordered()
    }

    /// The last answer of the member, however old.
    fn last_answer(&self, m: &MemberSpec) -> Option<&MemberStatus> {
        let answers = self.view.of(&self.group.spec.name, &m.name).filter_map(|(_, _, o)| o.last_answer());
        answers.max_by_key(|(at, _)| *at).map(|(_, status)| &**status)
    }

    fn lag(&self, at: Moment, standby: &MemberStatus) -> Option<u64> {
        let primary = self.group.primary.as_ref()?;
        let at_primary = self.last_answer(self.group.spec.member(&primary.member)?)?;
        let same_history = standby.replid == at_primary.replid;
        let offset_bytes = self.view.offset_beside(&self.group.spec.name, at, at_primary.offset_bytes);
        same_history.then(|| offset_bytes.saturating_sub(standby.reach_bytes()))
    }

    /// The round-trip time from the member's own site, else the shortest.
    fn rtt_us(&self, m: &MemberSpec) -> Option<u64> {
        let seen = self.view.of(&self.group.spec.name, &m.name);
        let answers = seen.filter_map(|(_, site, o)| Some((*site != m.site, o.status()?.rtt_us)));
        answers.min().map(|(_, rtt_us)| rtt_us)
    }

    fn mirror(&self, m: &MemberSpec) -> Option<v1::MirrorStatus> {
        let (node, report) = detect::kafka::mirror(self.group, &m.name, self.view)?;
        let report = mirror::to_wire(&self.group.spec.name, &m.name, report, self.at);
        Some(v1::MirrorStatus { node_id: node.0, report: Some(report) })
    }
}

/// The answer of a member that is a Kafka cluster.
fn cluster(status: &MemberStatus) -> Option<v1::ClusterMemberStatus> {
    Some(v1::ClusterMemberStatus {
        cluster_id: status.run_id.clone(),
        answer: Some(status.as_cluster()?.into()),
    })
}

fn link_up(status: &MemberStatus) -> Option<bool> {
    match &status.role {
        MemberRole::Replica { link_up, .. } => Some(*link_up),
        MemberRole::Primary { .. } | MemberRole::Endpoint | MemberRole::Cluster(_) => None,
    }
}
