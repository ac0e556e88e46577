//! The status: everything that this node knows and sees of the groups, and why a group is not healthy.

mod boot;
mod kafka;
mod refusals;

use crate::answer::{self, Freshness};
use crate::{Api, refuse};
use primacy_core::detect::{self, Health, Verdict};
use primacy_core::plan::{self, Away, Failback, Wait};
use primacy_core::record::Outlook;
use primacy_core::view::{Facts, MemberRole, MemberStatus, View, of_group};
use primacy_core::{
    CollectOrdered, Durability, FencePolicy, Group, GroupName, GroupState, MemberSpec, Moment, Primary,
    Revision, SiteName,
};
use primacy_runtime::{now, wall};
use primacy_wire::{Refusal, v1};
use std::collections::BTreeSet;

impl Api {
    /// The status of one group or of all, as this node sees them.
    pub(crate) fn status(&self, group: Option<&GroupName>) -> Result<v1::StatusResponse, Refusal> {
        let at = now();
        let age_ms = self.consensus.staleness().map_or(0, |age| age.as_millis() as u64);
        let fresh = Freshness { consistency: v1::Consistency::Local, age_ms };
        let (leads, wall) = (self.cluster_view.read(|_| ()).is_some(), wall());
        let (times, trends) = (self.neighbours.times(), self.recovery.trends());
        let mut groups = self.with_view(at, |view| {
            self.consensus.read(|state| {
                let wanted = state.groups.values().filter(|g| group.is_none_or(|name| g.spec.name == *name));
                let status = |group| {
                    let wait = plan::wait(group, view, at, wall).filter(|_| leads);
                    let mut status = GroupView { group, view, at }.status(state.revision, fresh);
                    status.gates = self.gates(&group.spec.name, view);
                    status.notes.extend(status.gates.iter().filter_map(kafka::lost_gate_note));
                    let facts = Facts { state, view, now: at, wall };
                    let outlook = Outlook::of(&facts, group, &times, &trends).filter(|_| leads);
                    let outage = outlook.as_ref().and_then(|outlook| outlook.outage.as_ref());
                    status.summary = status.summary.map(|summary| answer::with_outage(summary, outage));
                    let outlook = outlook.map(Into::into);
                    let away = plan::away(&facts, group).map(|away| away_status(away, leads, at));
                    v1::GroupStatus { wait: wait.map(|wait| wait_status(wait, at)), outlook, away, ..status }
                };
                wanted.map(status).collect::<Vec<_>>()
            })
        });
        let mut hooks = self.neighbours.hook_runs();
        for status in &mut groups {
            status.hooks = status.spec.as_ref().and_then(|spec| hooks.remove(&spec.name)).unwrap_or_default();
        }
        match group {
            Some(name) if groups.is_empty() => Err(refuse::unknown_group(name)),
            _ => Ok(v1::StatusResponse { cluster: Some(self.cluster_status()), groups }),
        }
    }

    /// The counters are up to two seconds old. That gates have opened or closed is reported at once.
    fn gates(&self, group: &GroupName, view: &View) -> Vec<v1::GateStatus> {
        let mut gates = self.neighbours.gates.of(group.as_str());
        for gate in &mut gates {
            let report = view.gates.get(&(group.clone(), primacy_core::NodeId(gate.node_id)));
            gate.open = !gate.lost && report.map_or(gate.open, |report| report.open);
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

fn away_status(Away { home, failback }: Away<'_>, leads: bool, at: Moment) -> v1::AwayStatus {
    let (returns_in_ms, waits_because) = match failback {
        Failback::Off => (None, None),
        Failback::Waits(_) | Failback::At(_) | Failback::Now(_) if !leads => {
            (None, Some("no leader answers".to_owned()))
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
    fn status(&self, revision: Revision, fresh: Freshness) -> v1::GroupStatus {
        let group = self.group;
        let verdicts: Vec<(&MemberSpec, Verdict)> = group
            .spec
            .members
            .iter()
            .map(|m| (m, detect::verdict(group, &m.name, self.view, self.at)))
            .collect();
        let block_reason = detect::present_block(group, self.view, self.at);
        v1::GroupStatus {
            summary: Some(answer::summary(group, revision, fresh, Some((self.view, self.at)))),
            spec: Some((&group.spec).into()),
            epoch: group.epoch_last().0,
            members: verdicts.iter().map(|(m, verdict)| self.member(m, verdict)).collect(),
            transition: group.transition_as_it_stands().as_ref().map(Into::into),
            paused: group.paused.as_ref().map(|p| v1::PauseStatus {
                by: p.by.clone(),
                reason: p.reason.clone(),
                at_us: p.at.0,
            }),
            blocked: group.blocked.as_ref().zip(block_reason).map(|(b, reason)| v1::BlockStatus {
                code: reason.code().to_owned(),
                reason: reason.to_string(),
                remedy: reason.remedy(&group.spec.name),
                since_us: b.since.0,
            }),
            notes: self.notes(&verdicts),
            fence: group.primary.as_ref().map(|primary| self.fence(primary)),
            wait: None,
            outlook: None,
            away: None,
            hooks: Vec::new(),
            gates: Vec::new(),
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
        let granted = of_group(&view.witness_granted, &group.spec.name);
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
            sync_standby: primary.sync_standby.as_ref().map(Into::into),
        }
    }

    fn member(&self, m: &MemberSpec, verdict: &Verdict) -> v1::MemberStatus {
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
            reachable_from: self.sites(m, true).into_iter().map(ToString::to_string).collect(),
            offset_bytes: last.filter(|_| redis).map(MemberStatus::reach_bytes),
            lag_bytes: answer.filter(|_| redis && !is_primary).and_then(|answer| self.lag(answer)),
            link_up: if is_primary { None } else { fresh.and_then(link_up) },
            shut: fresh.filter(|_| redis).map(|status| !status.accepts_writes()),
            rtt_us: self.rtt_us(m),
            version: last.filter(|s| !s.version.is_empty()).map(|status| status.version.clone()),
            eligible: !is_primary && group.primary.is_some() && why_not.is_none(),
            why_not,
            evidence: verdict.evidence.iter().map(Into::into).collect(),
            priority: m.priority,
            cluster: last.and_then(kafka::cluster),
            mirror: self.mirror(m),
            syncing: fresh.is_some_and(|status| status.condition.syncing),
            boot: self.boot(m).filter(|_| redis).map(Into::into),
        }
    }

    /// The sites with a current observation of the member: those that had an answer, or those that had none.
    fn sites(&self, m: &MemberSpec, answered: bool) -> BTreeSet<&SiteName> {
        let seen = self.view.current(&self.group.spec.name, &m.name, self.at);
        seen.filter(|(_, _, o)| o.status().is_some() == answered).map(|(_, site, _)| site).collect_ordered()
    }

    /// The last answer of the member, however old.
    fn last_answer(&self, m: &MemberSpec) -> Option<&MemberStatus> {
        let answers = self.view.of(&self.group.spec.name, &m.name).filter_map(|(_, _, o)| o.last_answer());
        answers.max_by_key(|(at, _)| *at).map(|(_, status)| &**status)
    }

    fn lag(&self, (at, standby): (Moment, &MemberStatus)) -> Option<u64> {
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

    fn notes(&self, verdicts: &[(&MemberSpec, Verdict)]) -> Vec<String> {
        let spec = &self.group.spec;
        let mut notes = Vec::new();
        let sites: BTreeSet<&SiteName> = spec.members.iter().map(|m| &m.site).collect_ordered();
        if sites.len() < 2 {
            notes.push("all members are at one site: its loss leaves no member to fail over to".to_owned());
        }
        let evacuated = sites.iter().filter(|site| self.view.is_evacuated(site));
        notes.extend(evacuated.map(|site| primacy_core::run::evacuated_words(site.as_str())));
        notes.extend(self.sentinel_notes());
        notes.extend(self.boot_notes());
        notes.extend(self.refusal_notes().into_iter().chain(self.backlog_note()));
        match spec.fence() {
            FencePolicy::Witness => notes.extend(self.fence_notes().into_iter().chain(self.gate_note())),
            FencePolicy::None => {
                notes.push(
                    "fence = \"none\": a silent primary is replaced without a fence, and two may accept writes"
                        .to_owned(),
                );
            }
        }
        notes.extend(self.kafka_notes());
        for (m, verdict) in verdicts {
            let (without, with) = (self.sites(m, false), self.sites(m, true));
            if verdict.health == Health::Suspected && !without.is_empty() && !with.is_empty() {
                notes.push(format!(
                    "{} is not reached from {}, but is from {}: no failover while a quorum of sites reaches it",
                    m.name,
                    join(&without),
                    join(&with)
                ));
            } else if verdict.health == Health::Up && !without.is_empty() {
                notes.push(format!("{} is not reached from {}", m.name, join(&without)));
            }
        }
        notes
    }
}

impl GroupView<'_> {
    /// Gates are the only fence of an endpoint: without a gate it has none.
    fn gate_note(&self) -> Option<String> {
        let serves = self.group.state() == GroupState::Serving && !self.group.spec.has_data();
        let reports = of_group(&self.view.gates, &self.group.spec.name);
        let known = reports.clone().count() >= self.view.nodes.len();
        let none = serves && known && !reports.clone().any(|(_, report)| report.open);
        none.then(|| {
            "no node has a gate to it ([[gate]] in node.toml): clients that connect directly are not fenced"
                .to_owned()
        })
    }

    /// A note while a node at another site is the witness.
    fn witness_note(&self, primary: &Primary) -> Option<String> {
        let site = &self.group.spec.member(&primary.member)?.site;
        let node = primary.witness?;
        let stands_in = self.view.nodes.get(&node).filter(|at| *at != site)?;
        let mut beside = self.view.nodes.iter().filter(|(_, at)| *at == site).map(|(id, _)| *id);
        let is_heard = beside.any(|id| self.at.since(self.view.heard_at(id)) <= detect::CURRENT_WITHIN);
        let (does, remedy) = if is_heard {
            (format!("reaches {}", primary.member), "see why in the other notes".to_owned())
        } else {
            ("answers".to_owned(), format!("start a node at {site}"))
        };
        Some(format!(
            "no node at {site} {does}: n{node} at {stands_in} is the witness until one does, and each reply through a \
             gate waits for a round trip to it; {remedy}"
        ))
    }

    /// Why replies wait for another site, or do not wait.
    fn remote_copy_note(&self, primary: &Primary) -> Option<String> {
        if self.group.spec.durability() != Durability::Site {
            return None;
        }
        // On a node that does not lead, the view has only the node's own report.
        let idle = self.view.copy_node(self.group).is_some_and(|(_, report)| !report.covers);
        match primary.copy_node {
            _ if primary.degraded => {
                Some("no other site holds the stream: gates go on as with durability = \"local\"".to_owned())
            }
            Some(node) => idle
                .then(|| format!("n{node} acknowledges no copy at the moment: replies at the gates wait")),
            None => Some(
                "no other site holds the stream: replies at the gates wait, and after 5 s the gates close; bring back a \
                 standby at another site than the primary's and a node beside it, or set on_no_site = \"degrade\""
                    .to_owned(),
            ),
        }
    }

    /// Members that Redis Sentinel watches: it may start a failover of its own at any moment.
    fn sentinel_notes(&self) -> Vec<String> {
        let watched = self.group.spec.members.iter().filter_map(|member| {
            let (_, status) = self.view.freshest(&self.group.spec.name, &member.name)?;
            (status.sentinels > 0).then(|| format!("{} by {}", member.name, status.sentinels))
        });
        let watched: Vec<_> = watched.collect();
        if watched.is_empty() {
            return Vec::new();
        }
        vec![format!(
            "Redis Sentinel watches {}; unless `primacy adopt` took its rights, it may promote another member: stop it \
             as soon as clients can look up the primary at the nodes",
            watched.join(", ")
        )]
    }

    /// Reasons why the fence of the current primary is weak.
    fn fence_notes(&self) -> Vec<String> {
        let mut notes = Vec::new();
        let Some(primary) = self.group.primary.as_ref().filter(|_| self.group.spec.is_redis()) else {
            return notes;
        };
        let unmanaged_replicas = detect::unmanaged_replicas(self.group, self.view);
        if unmanaged_replicas > 0 {
            notes.push(format!(
                "{} counts {unmanaged_replicas} replica(s) that are neither members nor its witness, so it may accept writes \
                 when it is cut off; find them by CLIENT LIST TYPE replica and stop them",
                primary.member
            ));
        }
        if primary.fence.min_replicas == 0 {
            notes.push(format!(
                "{} accepts writes without replicas (min-replicas-to-write 0), even when it is cut off",
                primary.member
            ));
        }
        notes.extend(self.witness_note(primary).into_iter().chain(self.remote_copy_note(primary)));
        notes
    }
}

fn link_up(status: &MemberStatus) -> Option<bool> {
    match &status.role {
        MemberRole::Replica { link_up, .. } => Some(*link_up),
        MemberRole::Primary { .. } | MemberRole::Endpoint | MemberRole::Cluster(_) => None,
    }
}

fn join(sites: &BTreeSet<&SiteName>) -> String {
    sites.iter().map(|s| s.as_str()).collect::<Vec<_>>().join(", ")
}
