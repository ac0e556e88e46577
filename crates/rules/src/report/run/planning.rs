//! The steps of a drill, an evacuation or a return, and what is checked before.

use crate::decide::check::{self, Refusal, Request, forecast};
use crate::decide::detect::{self, Health};
use crate::decide::shards;
use primacy_core::state::findings::Rule;
use primacy_core::view::{Facts, compare};
use primacy_core::{
    Cause, EvacuatedGroup, Group, MemberName, MemberSpec, OnFailure, Run, RunCheck, RunKind, RunRequest,
    RunStep, StartTransition,
};
use std::cmp::Reverse;
use std::time::Duration;

/// A run names the differences of so many groups. `status` has all.
const WARNINGS_MAX: usize = 20;

/// Plans a run. `rtt` is the longest round trip between two sites.
///
/// # Errors
/// The group or the site does not exist, or the group of a drill has no primary.
pub fn plan(facts: &Facts<'_>, request: RunRequest, rtt: Duration) -> Result<Run, Refusal> {
    let planner = Planner { facts, request: &request, rtt };
    let (steps, mut checks) = match request.kind {
        RunKind::Drill => planner.drill()?,
        RunKind::Evacuation => planner.evacuation()?,
        RunKind::Return => planner.return_to_site()?,
    };
    checks.extend(steps.iter().filter_map(|step| warning(facts, step)).take(WARNINGS_MAX));
    Ok(Run { id: 0, request, started_at: facts.wall, ended_at: None, steps, checks, passed: false })
}

/// The standbys outside a site that can be promoted, the preferred one first. None is at an evacuated site.
pub(super) fn standbys_outside<'a>(facts: &Facts<'_>, group: &'a Group, site: &str) -> Vec<&'a MemberSpec> {
    let candidates = detect::candidates(group, facts.view, facts.now).into_iter().filter(|c| c.in_lineage);
    let is_outside = |m: &&MemberSpec| m.site.as_str() != site && !facts.view.is_evacuated(&m.site);
    let mut members: Vec<_> = candidates.map(|c| c.member).filter(is_outside).collect();
    members.sort_by_key(|member| {
        (
            facts.view.avoids_member(group, member),
            compare::switchover_rank(group, facts.view, &member.name),
            Reverse(member.priority),
            &member.name,
        )
    });
    members
}

/// Whether a step makes a move of its run, or undoes one.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum StepDirection {
    Forward,
    Back,
}

/// The transition of a step, by the checks of an operator's request.
pub(super) fn transition(
    &Facts { state, view, now, wall }: &Facts<'_>,
    group: &Group,
    to: &MemberName,
    run: &RunRequest,
    direction: StepDirection,
    reason: String,
) -> Result<StartTransition, String> {
    let request = Request {
        group: group.spec.name.clone(),
        to: Some(to.clone()),
        requested_by: run.requested_by.clone(),
        reason: Some(reason),
        allow_data_loss: false,
        // A drill and a return can wait until no user would be locked out.
        allow_differences: group.spec.is_redis()
            && (run.kind == RunKind::Evacuation || direction == StepDirection::Back),
        cause: Cause::Operator,
    };
    let planned = check::switchover(state, view, &request, now, wall).and_then(|checked| checked.start);
    let forced = |refusal: Refusal| {
        if !run.forces(direction == StepDirection::Back) || refusal.code == Rule::TransitionInProgress {
            return Err(refusal);
        }
        check::failover(state, view, &Request { allow_data_loss: true, ..request }, now, wall)?.start
    };
    planned.or_else(forced).map_err(|refusal| refusal.message)
}

struct Planner<'a> {
    facts: &'a Facts<'a>,
    request: &'a RunRequest,
    rtt: Duration,
}

type StepsAndChecks = (Vec<RunStep>, Vec<RunCheck>);

impl Planner<'_> {
    fn drill(&self) -> Result<StepsAndChecks, Refusal> {
        let (facts, name) = (self.facts, &self.request.subject);
        let Some(group) = self.request.drilled_group().and_then(|name| facts.state.groups.get(&name)) else {
            let message = format!("there is no group {name}; `primacy groups` lists them");
            return Err(Refusal { code: Rule::UnknownGroup, message });
        };
        let no_primary =
            || Refusal { code: Rule::PrimaryServes, message: format!("{name} has no primary yet") };
        let home = group.primary_member().ok_or_else(no_primary)?;
        let obstacle = |member: &MemberSpec| {
            let health = detect::verdict(group, &member.name, facts.view, facts.now).health;
            if health != Health::Up {
                return Some(format!("{} is {}", member.name, health.word()));
            }
            let is_candidate = member.priority > 0 && member.name != home.name;
            is_candidate.then(|| {
                transition(facts, group, &member.name, self.request, StepDirection::Forward, String::new())
                    .err()
            })?
        };
        let paused = group.paused.iter().map(|pause| format!("{} has paused the group", pause.by));
        let stays =
            (home.priority == 0).then(|| format!("{} has priority 0, so it could not come back", home.name));
        let to = standbys_outside(facts, group, home.site.as_str()).first().map(|member| &member.name);
        let (away, cannot) = self.step(group, to);
        let back = RunStep { from: away.to.clone(), to: away.from.clone(), after: vec![0], ..away.clone() };
        let checks = vec![
            condition("not_paused", paused, "the group is not paused"),
            condition(
                "members_ready",
                group.spec.members.iter().filter_map(obstacle),
                "every standby could take over",
            ),
            condition("movable", cannot.into_iter().chain(stays), "a standby at another site takes over"),
        ];
        let checks =
            checks.into_iter().chain(crate::report::canary::drill::check(facts, &group.spec.name)).collect();
        Ok((vec![away, back], checks))
    }

    /// An evacuated site may have lost its node and its members since.
    fn site(&self) -> Result<&str, Refusal> {
        let (site, Facts { state, view, .. }) = (self.request.subject.as_str(), self.facts);
        let members = state.groups.values().flat_map(|group| &group.spec.members);
        let mut known = view.nodes.values().chain(members.map(|member| &member.site));
        if known.any(|at| at.as_str() == site) || state.admin.journal.progress.emptied_sites.contains(site) {
            return Ok(site);
        }
        let message =
            format!("no member and no node is at a site {site:?}; `primacy status` shows the sites");
        Err(Refusal { code: Rule::UnknownSite, message })
    }

    fn evacuation(&self) -> Result<StepsAndChecks, Refusal> {
        let (site, groups) = (self.site()?, self.facts.state.groups.values());
        let is_there = |member: &MemberSpec| member.site.as_str() == site;
        let leaving = groups.filter(|group| {
            group.primary_member().is_some_and(is_there) && !shards::is_dissolved(group, self.facts.view)
        });
        let moves: Vec<_> = leaving.map(|group| (group, standbys_outside(self.facts, group, site))).collect();
        let unprotected = moves.iter().filter(|(_, outside)| outside.len() == 1);
        let unprotected: Vec<&str> = unprotected.map(|(group, _)| group.spec.name.as_str()).collect();
        let (mut steps, mut checks) = self.ordered(
            moves.iter().map(|(group, outside)| (*group, outside.first().map(|m| &m.name))).collect(),
        );
        for step in steps.iter_mut().filter(|step| unprotected.contains(&step.group.as_str())) {
            step.note = format!("{}; then no standby is outside {site}", step.note);
        }
        let problem = (!unprotected.is_empty() && !self.request.allow_unprotected).then(|| {
            let others = self.facts.view.evacuated.iter().filter(|other| *other != site);
            let others =
                others.map(|other| format!(" and the evacuated {other}")).collect::<Vec<_>>().concat();
            format!(
                "{} would have no standby outside {site}{others}; accept that with --allow-unprotected",
                unprotected.join(", ")
            )
        });
        checks.push(condition("protected", problem, "each group keeps a standby, or that is accepted"));
        Ok((steps, checks))
    }

    fn return_to_site(&self) -> Result<StepsAndChecks, Refusal> {
        let (site, state) = (self.site()?, self.facts.state);
        let way_back = |evacuated: &EvacuatedGroup| {
            let group = state
                .groups
                .get(&evacuated.group)
                .filter(|group| !shards::is_dissolved(group, self.facts.view))?;
            let to = evacuated.member.as_ref().and_then(|member| group.spec.member(member));
            // The member may have been replaced meanwhile.
            let there = group.spec.members.iter().filter(|member| member.site.as_str() == site);
            let to = to.or_else(|| there.min_by_key(|member| Reverse(member.priority)));
            (group.primary_member()?.site.as_str() != evacuated.site)
                .then_some((group, to.map(|to| &to.name)))
        };
        let evacuated = state.admin.journal.progress.evacuated.iter();
        Ok(self.ordered(evacuated.filter(|one| one.site == site).filter_map(way_back).collect()))
    }

    /// By `after`, then by priority. Data moves before the endpoints that may use it.
    fn ordered(&self, mut moves: Vec<(&Group, Option<&MemberName>)>) -> StepsAndChecks {
        moves.sort_by_key(|(group, _)| (Reverse(group.spec.policy.priority), !group.spec.has_data()));
        let (mut steps, mut problems): (Vec<RunStep>, _) = (vec![], vec![]);
        while !moves.is_empty() {
            let is_left = |name| moves.iter().any(|(other, _)| other.spec.name == name);
            let waits = |group: &Group| group.spec.policy.after.iter().cloned().any(is_left);
            // Groups from several files can wait for each other. The first of those goes first.
            let (group, to) = moves.remove(moves.iter().position(|(group, _)| !waits(group)).unwrap_or(0));
            let (step, cannot) = self.step(group, to);
            let before = (0..).zip(&steps).filter(|(_, step)| group.spec.policy.after.contains(&step.group));
            steps.push(RunStep { after: before.map(|(n, _)| n).collect(), ..step });
            problems.extend(cannot.filter(|_| self.request.on_failure != OnFailure::Continue));
        }
        if !problems.is_empty() {
            problems.push("move the other groups with --on-failure continue".to_owned());
        }
        (steps, vec![condition("movable", problems, "each group can move, or may be left out")])
    }

    /// A step, and why it cannot be taken now.
    fn step(&self, group: &Group, to: Option<&MemberName>) -> (RunStep, Option<String>) {
        let start = to.ok_or_else(|| {
            let evacuated = group.spec.members.iter().find(|m| self.facts.view.is_evacuated(&m.site));
            let why = evacuated
                .map(|m| format!(" ({})", primacy_core::state::evacuated::evacuated_words(m.site.as_str())));
            format!("no standby at another site can take over{}", why.unwrap_or_default())
        });
        let start = start.and_then(|to| {
            transition(self.facts, group, to, self.request, StepDirection::Forward, String::new())
        });
        let note = match &start {
            Ok(start) if start.planned => "loses nothing".to_owned(),
            Ok(start) => format!("a failover: {}", start.lost),
            Err(why) => why.clone(),
        };
        let (spec, from) = (&group.spec, group.primary_member().map(|member| member.name.clone()));
        let expected_ms = forecast::switchover(&spec.kind, self.rtt).as_millis() as u64;
        let step = RunStep::new(spec.name.clone(), from, to.cloned(), expected_ms, spec.policy.rto_ms);
        (RunStep { note, ..step }, start.err().map(|why| format!("{}: {why}", spec.name)))
    }
}

/// What applications will find changed after a step.
fn warning(facts: &Facts<'_>, step: &RunStep) -> Option<RunCheck> {
    let found = compare::warning(facts.state.groups.get(&step.group)?, facts.view, step.to.as_ref()?)?;
    Some(condition(Rule::Warning.word(), None, &format!("{}: {found}", step.group)))
}

/// A check that passes if there are no problems. `passed` is its detail then.
fn condition(name: &str, problems: impl IntoIterator<Item = String>, passed: &str) -> RunCheck {
    let problems: Vec<String> = problems.into_iter().collect();
    let detail = if problems.is_empty() { passed.to_owned() } else { problems.join("; ") };
    RunCheck { name: name.to_owned(), passed: problems.is_empty(), detail }
}
