//! The steps of a drill, an evacuation or a return, and what is checked before.

use super::super::super::{Shared, refuse};
use crate::forecast;
use primacy_core::check::{self, Request};
use primacy_core::detect::{self, Health};
use primacy_core::view::View;
use primacy_core::{
    Cause, Group, GroupKind, GroupName, MemberName, MemberSpec, Moment, StartTransition, State,
};
use primacy_runtime::{now, wall};
use primacy_wire::v1::{self, OnFailure, RunKind};
use primacy_wire::{Refusal, WireError};
use std::cmp::Reverse;
use std::time::Duration;

/// What the leader knows now.
pub(super) struct Facts<'a> {
    pub(super) state: &'a State,
    pub(super) view: &'a View,
    pub(super) at: Moment,
}

impl Shared {
    pub(super) fn with_facts<R>(&self, read: impl FnOnce(&Facts<'_>) -> R) -> Result<R, Refusal> {
        let read = self
            .cluster_view
            .read(|view| self.consensus.read(|state| read(&Facts { state, view, at: now() })));
        read.ok_or_else(|| self.refuse_as_follower())
    }
}

pub(super) fn plan(
    shared: &Shared,
    request: v1::StartRunRequest,
    progress: &v1::RecoveryState,
) -> Result<v1::Run, Refusal> {
    let rtt = shared.surroundings().rtt();
    let (steps, checks) = shared.with_facts(|facts| match request.kind() {
        RunKind::Drill => facts.drill(&request, rtt),
        RunKind::Evacuation => facts.evacuation(&request, rtt),
        RunKind::Return => Ok(facts.homecoming(&request, &progress.evacuated, rtt)),
        RunKind::Unspecified => Err(WireError::missing("kind").into()),
    })??;
    Ok(v1::Run { request: Some(request), started_at_us: wall().0, steps, checks, ..Default::default() })
}

type Plan = (Vec<v1::RunStep>, Vec<v1::Check>);

pub(super) fn primary(group: &Group) -> Option<&MemberSpec> {
    group.spec.member(&group.primary.as_ref()?.member)
}

/// It passes without any finding.
fn checked(name: &str, findings: &[String], passed: &str) -> v1::Check {
    let detail = if findings.is_empty() { passed.to_owned() } else { findings.join("; ") };
    v1::Check { name: name.to_owned(), passed: findings.is_empty(), detail }
}

impl<'a> Facts<'a> {
    pub(super) fn group(&self, name: &str) -> Option<&'a Group> {
        self.state.groups.get(&GroupName::new(name).ok()?)
    }

    /// The standbys outside a site that can be promoted, the preferred one first.
    pub(super) fn outside(&self, group: &'a Group, site: &str) -> Vec<&'a MemberSpec> {
        let candidates = detect::candidates(group, self.view, self.at)
            .into_iter()
            .filter(|c| c.in_lineage)
            .map(|c| c.member);
        let mut members: Vec<_> = candidates.filter(|member| member.site.as_str() != site).collect();
        members.sort_by_key(|member| (Reverse(member.priority), &member.name));
        members
    }

    /// The transition of a step, by the checks of an operator's request.
    pub(super) fn transition(
        &self,
        group: &Group,
        to: &MemberName,
        run: &v1::StartRunRequest,
        reason: String,
    ) -> Result<StartTransition, String> {
        let (group, to, requested_by) = (group.spec.name.clone(), Some(to.clone()), run.requested_by.clone());
        let request = Request {
            group,
            to,
            requested_by,
            reason: Some(reason),
            allow_data_loss: false,
            allow_differences: false,
            cause: Cause::Operator,
        };
        let planned = check::switchover(self.state, self.view, &request, self.at, wall())
            .and_then(|checked| checked.start);
        let forced = |refusal: check::Refusal| {
            if !run.ungraceful || refusal.code == "transition_in_progress" {
                return Err(refusal);
            }
            check::failover(
                self.state,
                self.view,
                &Request { allow_data_loss: true, ..request.clone() },
                self.at,
                wall(),
            )?
            .start
        };
        planned.or_else(forced).map_err(|refusal| refusal.message)
    }

    /// A step, and why it cannot be taken now.
    fn step(
        &self,
        group: &Group,
        to: Option<&MemberName>,
        run: &v1::StartRunRequest,
        rtt: Duration,
    ) -> (v1::RunStep, Option<String>) {
        let start = to.ok_or_else(|| "no standby at another site can take over".to_owned());
        let start = start.and_then(|to| self.transition(group, to, run, String::new()));
        let step = v1::RunStep {
            group: group.spec.name.to_string(),
            from: primary(group).map(|member| member.name.to_string()).unwrap_or_default(),
            to: to.map(ToString::to_string).unwrap_or_default(),
            expected_ms: forecast::switchover(&group.spec.kind, rtt).as_millis() as u64,
            note: match &start {
                Ok(start) if start.planned => "loses nothing".to_owned(),
                Ok(start) => format!("a failover: {}", start.lost),
                Err(why) => why.clone(),
            },
            rto_ms: group.spec.policy.rto_ms,
            ..Default::default()
        };
        (step, start.err().map(|why| format!("{}: {why}", group.spec.name)))
    }

    fn drill(&self, request: &v1::StartRunRequest, rtt: Duration) -> Result<Plan, Refusal> {
        let name: GroupName = request
            .subject
            .parse()
            .map_err(|e: primacy_core::NameError| WireError::new("subject", e.to_string()))?;
        let group = self.state.groups.get(&name).ok_or_else(|| refuse::unknown_group(&name))?;
        let home = primary(group)
            .ok_or_else(|| Refusal::rule("primary_serves", format!("{name} has no primary yet")))?;
        let broken = |member: &MemberSpec| {
            let health = detect::verdict(group, &member.name, self.view, self.at).health;
            let is_promoted = member.priority > 0 && member.name != home.name;
            let down = (health != Health::Up).then(|| format!("{} is {}", member.name, health.word()));
            down.or_else(|| {
                is_promoted.then(|| self.transition(group, &member.name, request, String::new()).err())?
            })
        };
        let paused: Vec<String> =
            group.paused.iter().map(|pause| format!("{} has paused the group", pause.by)).collect();
        let stays =
            (home.priority == 0).then(|| format!("{} has priority 0, so it could not come back", home.name));
        let (away, cannot) = self.step(
            group,
            self.outside(group, home.site.as_str()).first().map(|member| &member.name),
            request,
            rtt,
        );
        let back =
            v1::RunStep { from: away.to.clone(), to: away.from.clone(), after: vec![0], ..away.clone() };
        let checks = vec![
            checked("not_paused", &paused, "the group is not paused"),
            checked(
                "members_ready",
                &group.spec.members.iter().filter_map(broken).collect::<Vec<_>>(),
                "every standby could take over",
            ),
            checked(
                "movable",
                &cannot.into_iter().chain(stays).collect::<Vec<_>>(),
                "a standby at another site takes over",
            ),
        ];
        Ok((vec![away, back], checks))
    }

    fn evacuation(&self, request: &v1::StartRunRequest, rtt: Duration) -> Result<Plan, Refusal> {
        let site = request.subject.as_str();
        if !self
            .state
            .groups
            .values()
            .flat_map(|group| &group.spec.members)
            .any(|member| member.site.as_str() == site)
        {
            let message = format!("no member is at a site {site:?}; `primacy status` shows the sites");
            return Err(Refusal::NotFound { code: "unknown_site".to_owned(), message });
        }
        let groups = self
            .state
            .groups
            .values()
            .filter(|group| primary(group).is_some_and(|member| member.site.as_str() == site));
        let moves: Vec<_> = groups.map(|group| (group, self.outside(group, site))).collect();
        let alone =
            moves.iter().filter(|(_, outside)| outside.len() == 1).map(|(group, _)| group.spec.name.as_str());
        let alone: Vec<&str> = alone.collect();
        let (mut steps, mut checks) = self.ordered(
            moves.iter().map(|(group, outside)| (*group, outside.first().map(|m| &m.name))).collect(),
            request,
            rtt,
        );
        for step in steps.iter_mut().filter(|step| alone.contains(&step.group.as_str())) {
            step.note = format!("{}; then no standby is outside {site}", step.note);
        }
        let finding = format!(
            "{} would have no standby outside {site}; accept that with --allow-unprotected",
            alone.join(", ")
        );
        let findings: Vec<String> =
            (!alone.is_empty() && !request.allow_unprotected).then_some(finding).into_iter().collect();
        checks.push(checked("protected", &findings, "each group keeps a standby, or that is accepted"));
        Ok((steps, checks))
    }

    fn homecoming(&self, request: &v1::StartRunRequest, evacuated: &[v1::Evacuated], rtt: Duration) -> Plan {
        let away = |one: &v1::Evacuated| {
            let group = self
                .group(&one.group)
                .filter(|group| primary(group).is_some_and(|member| member.site.as_str() != one.site))?;
            Some((
                group,
                group.spec.members.iter().map(|member| &member.name).find(|name| name.as_str() == one.member),
            ))
        };
        self.ordered(
            evacuated.iter().filter(|one| one.site == request.subject).filter_map(away).collect(),
            request,
            rtt,
        )
    }

    /// By `after`, then by priority. Data moves before the endpoints that may use it.
    fn ordered(
        &self,
        mut moves: Vec<(&Group, Option<&MemberName>)>,
        request: &v1::StartRunRequest,
        rtt: Duration,
    ) -> Plan {
        moves.sort_by_key(|(group, _)| (Reverse(group.spec.policy.priority), !group.spec.has_data()));
        let (mut steps, mut findings): (Vec<v1::RunStep>, _) = (vec![], vec![]);
        while !moves.is_empty() {
            let waits = |group: &Group| {
                group
                    .spec
                    .policy
                    .after
                    .iter()
                    .any(|name| moves.iter().any(|(other, _)| other.spec.name == *name))
            };
            // Groups from several files can wait for each other. The first of those goes first.
            let (group, to) = moves.remove(moves.iter().position(|(group, _)| !waits(group)).unwrap_or(0));
            let (step, cannot) = self.step(group, to, request, rtt);
            let is_before =
                |step: &v1::RunStep| group.spec.policy.after.iter().any(|name| name.as_str() == step.group);
            let after = (0..).zip(&steps).filter(|(_, step)| is_before(step)).map(|(n, _)| n).collect();
            steps.push(v1::RunStep { after, ..step });
            findings.extend(cannot.filter(|_| request.on_failure() != OnFailure::Continue));
        }
        if !findings.is_empty() {
            findings.push("move the other groups with --on-failure continue".to_owned());
        }
        (steps, vec![checked("movable", &findings, "each group can move, or may be left out")])
    }
}
