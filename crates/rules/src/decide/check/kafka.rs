//! Switchover and failover of a Kafka group by an operator.
//!
//! The gates are the fence, as for endpoints. The further checks ask what the mirror has brought to the candidate.

use super::common::{amount, reachable};
use super::endpoint::{failover_to, origin, switchover_to};
use super::{CheckResults, Checklist, Planning, Refusal, Request, Rule, no_transition};
use crate::decide::detect::kafka;
use crate::decide::plan::{Context, start_endpoint};
use crate::decide::{sync_standby, transaction_boundary};
use primacy_core::state::findings::{Finding, FindingKind, Remedy};
use primacy_core::view::{MirrorItem, MirrorReport, View};
use primacy_core::{
    Entrance, Estimate, Group, Loss, MemberName, MirrorEngine, Primary, Rejoin, StartTransition,
};

/// The largest lag at the start of a switchover. The mirror must catch up while the gates are closed.
const LAG_MAX_MS: u64 = 500;
/// A drain has the time to copy the offsets of so many consumer groups for the first time, or to delete them.
const WAITING_GROUPS_MAX: u64 = 32;

pub(super) fn switchover(
    c: &Context<'_>,
    primary: &Primary,
    request: &Request,
) -> Result<CheckResults, Refusal> {
    behind_gates(c)?;
    let mut list = Checklist::default();
    let chosen = switchover_to(&mut list, c, primary, request);
    if let Some(to) = chosen {
        healthy(&mut list, c, Rule::ActiveHealthy, &primary.member);
        healthy(&mut list, c, Rule::CandidateHealthy, &to.name);
        if let Some(report) = live_mirror(&mut list, c, &to.name) {
            copied(&mut list, c, &to.name, report);
            unchanged(&mut list, c, &to.name, report, request.allow_differences);
        }
        if let Some(open) =
            transaction_boundary::describe(c.group, c.view, request.allow_data_loss, c.now, c.wall)
        {
            list.check(Rule::Transactions, true, open);
        }
    }
    Ok(list.finish(|| {
        let start = start_endpoint(c, Some(primary), chosen?, origin(request, Planning::Planned));
        Some(StartTransition { lost: Loss::Records(0), loss_accepted: request.allow_data_loss, ..start })
    }))
}

pub(super) fn failover(
    c: &Context<'_>,
    primary: Option<&Primary>,
    request: &Request,
) -> Result<CheckResults, Refusal> {
    let name = &c.group.spec.name;
    let Some(primary) = primary else {
        if (c.group.named_primary().is_some() || c.group.has_served()) && request.allow_data_loss {
            return Ok(super::endpoint::failover(c, None, request));
        }
        let message = format!("group {name} has no active cluster yet; `primacy status {name}` says why");
        return Err(Refusal { code: Rule::NoPrimary, message });
    };
    if request.to.as_ref() == Some(&primary.member) && c.group.reset_since().is_some() {
        return Ok(keep_active(c, primary, request));
    }
    behind_gates(c)?;
    let best = || kafka::best_standby(c.group, c.view, c.now).map(|(member, _)| member.name.clone());
    let request = &Request { to: request.to.clone().or_else(best), ..request.clone() };
    let mut list = Checklist::default();
    let chosen = failover_to(&mut list, c, Some(primary), request);
    let estimate = chosen.map(|to| kafka::estimate(c.group, &to.name, c.view, c.now));
    if let Some((estimate, mirror)) = estimate.zip(c.group.spec.mirror()) {
        let within = chosen.is_some_and(|to| kafka::is_within_budget(c.group, &to.name, c.view, estimate));
        let unproven = chosen.and_then(|to| kafka::why_unproven(c.group, &to.name, c.view));
        let unproven = unproven.map_or_default(|why| format!("{why}; "));
        let verdict = match (within, request.allow_data_loss) {
            (true, _) => String::new(),
            (false, true) => ", accepted".to_owned(),
            (false, false) => {
                let to = chosen.map_or_default(|to| format!(" --to {}", to.name));
                format!("; accept that with: primacy failover {name} --allow-data-loss{to}")
            }
        };
        let left_out = chosen.map_or_default(|to| kafka::left_out(c.group, &to.name, c.view));
        let detail = format!(
            "{unproven}it would lose {} (max_lag {}){left_out}{verdict}",
            amount(estimate),
            mirror.max_lag
        );
        list.check(Rule::LossOverBudget, within || request.allow_data_loss, detail);
        let changes = chosen.map(|to| after_failover(c, &to.name));
        if let Some(changes) = changes.filter(|changes| !changes.is_empty()) {
            list.check(Rule::Differences, true, changes.join("\n"));
        }
        list.check(Rule::Rejoin, true, cost_of_rejoin(c, &primary.member, mirror.rejoin));
    }
    Ok(list.finish(|| {
        let start = start_endpoint(c, Some(primary), chosen?, origin(request, Planning::Unplanned));
        let Estimate { lost, time: lost_time } = estimate?;
        Some(StartTransition { lost, lost_time, loss_accepted: request.allow_data_loss, ..start })
    }))
}

/// Makes a cluster that has lost data active again, as it is. The nodes know no earlier state of it under the new epoch.
fn keep_active(c: &Context<'_>, primary: &Primary, request: &Request) -> CheckResults {
    let (name, active, mut list) = (&c.group.spec.name, &primary.member, Checklist::default());
    no_transition(&mut list, c.group, Planning::Unplanned);
    reachable(&mut list, Rule::CandidateReachable, c.group, active, c.view, c.now);
    let member = c.group.primary_member().filter(|member| member.priority > 0);
    let state = if member.is_some() { "stays the active cluster" } else { "has priority 0" };
    list.check(Rule::Candidate, member.is_some(), format!("{active} {state}"));
    let verdict = if request.allow_data_loss {
        "accepted".to_owned()
    } else {
        format!("accept that with: primacy failover {name} --to {active} --allow-data-loss")
    };
    let detail =
        format!("clients go on without what {active} has lost, and its offsets are used again; {verdict}");
    list.check(Rule::LossOverBudget, request.allow_data_loss, detail);
    let detail = format!(
        "a standby keeps the topics that {active} lacks, and each topic that has more records until `primacy kafka \
         recopy` has saved those; consumer groups get the offsets that {active} has"
    );
    list.check(Rule::Rejoin, true, detail);
    list.finish(|| {
        let start = start_endpoint(c, Some(primary), member?, origin(request, Planning::Unplanned));
        Some(StartTransition { lost: Loss::Unknown, loss_accepted: true, ..start })
    })
}

/// What clients would meet after a failover, the worst first.
fn after_failover(c: &Context<'_>, to: &MemberName) -> Vec<String> {
    sync_standby::stops_after_failover(&c.group.spec)
        .into_iter()
        .chain(kafka::leaderless(c.group, to, c.view, c.now).map(|finding| finding.to_string()))
        .chain(standby_findings(c.group, to, c.view))
        .collect()
}

/// Says that a standby differs in a way that refuses a switchover.
pub(crate) fn blocking_differences(group: &Group, to: &MemberName, view: &View) -> Option<Finding> {
    group.spec.mirror().filter(|mirror| mirror.entrance == Entrance::Gate)?;
    let (_, report) = kafka::mirror(group, to, view)?;
    (report.missing_rights.is_some() || !differences(group, report).is_empty()).then(|| {
        Finding::new(FindingKind::KafkaProblem, format!("Differences on {to} refuse a switchover"))
            .remedy(Remedy::follow_notes(&group.spec.name))
    })
}

/// What clients would find changed on a standby after a failover, and what hinders its mirror. The mirror that last
/// reached the active cluster knows that: one that has started since then cannot compare the clusters.
pub fn standby_findings(group: &Group, standby: &MemberName, view: &View) -> Vec<String> {
    let reports = kafka::reports(group, standby, view).map(|(_, report)| report);
    let Some(report) = reports.max_by_key(|report| (report.sampled_at, report.at)) else {
        return vec![format!(
            "what clients would find changed on {standby} is unknown, because no mirror reports"
        )];
    };
    let mut found = differences(group, report);
    found.extend(report.missing_rights.iter().chain(&report.notes).cloned());
    found
}

/// What it takes to make the active cluster a standby after a failover.
fn cost_of_rejoin(c: &Context<'_>, active: &MemberName, rejoin: Rejoin) -> String {
    let answer = c.view.freshest(&c.group.spec.name, active).and_then(|(_, status)| status.as_cluster());
    let records = answer.map_or_else(|| "all".to_owned(), |cluster| format!("up to {}", cluster.end_records));
    let what = match rejoin {
        Rejoin::Whole => format!("{records} records are copied anew"),
        Rejoin::Recent => format!("{records} old records stay without a standby"),
    };
    format!(
        "when {active} is back, the topics that diverged are deleted there, and {what} (rejoin {})",
        rejoin.word()
    )
}

/// Refuses unless clients come through gates. During a transition all gates are closed, and another check fails.
fn behind_gates(c: &Context<'_>) -> Result<(), Refusal> {
    let is_switching = c.group.transition.as_ref().is_some_and(|t| t.phase.refuses_writes());
    let why = kafka::why_no_gates(c.group, c.view, c.now).filter(|_| !is_switching);
    why.map_or(Ok(()), |message| Err(Refusal { code: Rule::KafkaStays, message }))
}

fn healthy(list: &mut Checklist, c: &Context<'_>, check: Rule, member: &MemberName) {
    let answer =
        c.view.freshest(&c.group.spec.name, member).filter(|(at, _)| c.now.since(*at) <= kafka::FRESH);
    let Some(cluster) = answer.and_then(|(_, status)| status.as_cluster()) else {
        return list.check(check, false, format!("{member} does not answer; bring it back"));
    };
    let problem = cluster.troubles(member).into_iter().next();
    let fine = || format!("{member} has a controller, and each partition a leader and all its replicas");
    list.check(check, problem.is_none(), problem.unwrap_or_else(fine));
}

/// The report of the mirror into `to`, if it follows the active cluster.
fn live_mirror<'a>(list: &mut Checklist, c: &Context<'a>, to: &MemberName) -> Option<&'a MirrorReport> {
    let name = &c.group.spec.name;
    if c.group.spec.mirror().is_some_and(|mirror| mirror.engine == MirrorEngine::External) {
        let detail = format!(
            "an external mirror cannot be drained; stop the producers, wait for it, and run: primacy failover \
             {name} --allow-data-loss"
        );
        list.check(Rule::Mirror, false, detail);
        return None;
    }
    let live = kafka::mirror(c.group, to, c.view).filter(|(_, report)| kafka::is_live(report, c.now));
    let detail = match live {
        Some((node, _)) => format!("n{node} mirrors to {to}"),
        None => why_not_live(c, to),
    };
    list.check(Rule::Mirror, live.is_some(), detail);
    live.map(|(_, report)| report)
}

fn why_not_live(c: &Context<'_>, to: &MemberName) -> String {
    let hint = format!("`primacy status {}` says why", c.group.spec.name);
    let running = kafka::mirror(c.group, to, c.view)
        .filter(|(node, report)| report.running && c.view.is_heard(*node, c.now));
    let Some((node, report)) = running else {
        return format!("no node mirrors to {to} at the moment; {hint}");
    };
    let state = match report.sampled_at.map(|at| c.now.since(at)).filter(|age| *age > kafka::FRESH) {
        Some(age) => format!("its last sample is {:.1} s old", age.as_secs_f64()),
        None => "it is still connecting".to_owned(),
    };
    let obstacle = report.sync.as_ref().and_then(|sync| sync.obstacle.as_ref()).or(report.trouble.as_ref());
    format!("n{node} runs the mirror to {to}, but {state}; {}", obstacle.unwrap_or(&hint))
}

fn copied(list: &mut Checklist, c: &Context<'_>, to: &MemberName, report: &MirrorReport) {
    let why =
        |kind: &str, item: &MirrorItem| Some(format!("{kind} {}: {}", item.name, item.problem.as_ref()?));
    let verifying = report.topics.iter().find(|topic| topic.is_unverified());
    let verifying = verifying.map(|topic| {
        format!("topic {} is still being compared or filled; try again when it is copied", topic.name)
    });
    let left_out = (report.left_out_records > 0).then(|| {
        format!(
            "{to} lacks {} old records that rejoin = \"recent\" has left out; wait until they expire, or have \
             their topics copied whole: primacy kafka recopy {} --to {to} TOPIC",
            report.left_out_records, c.group.spec.name
        )
    });
    let problem = report.topics.iter().find_map(|topic| why("topic", topic)).or(verifying).or(left_out);
    let fine = || format!("all {} are aligned or translated", report.topic_count);
    list.check(Rule::Topics, problem.is_none(), problem.unwrap_or_else(fine));

    let lag = format!("{to} lacks {} records, {} ms", report.lag.records, report.backlog_ms);
    let late = report.backlog_ms > LAG_MAX_MS;
    let remedy =
        format!("; try again when `primacy status {}` shows at most {LAG_MAX_MS} ms", c.group.spec.name);
    list.check(Rule::Lag, !late, if late { lag + &remedy } else { lag });

    let problem = report.groups.iter().find_map(|group| why("group", group));
    let problem = problem.map(|problem| format!("{problem}; or leave the group out of `groups`"));
    let waiting = report.waiting_groups;
    let problem = problem.or_else(|| {
        (waiting > WAITING_GROUPS_MAX).then(|| {
            format!("the offsets of {waiting} groups are not copied or deleted yet; try again in a moment")
        })
    });
    let fine = || format!("the offsets of all {} are copied", report.group_count);
    list.check(Rule::Groups, problem.is_none(), problem.unwrap_or_else(fine));

    let fine = || format!("no ACL of clients is known to be missing on {to}");
    list.check(
        Rule::Rights,
        report.missing_rights.is_none(),
        report.missing_rights.clone().unwrap_or_else(fine),
    );
}

/// Names what clients would find changed on `to`, and what stays behind.
fn unchanged(
    list: &mut Checklist,
    c: &Context<'_>,
    to: &MemberName,
    report: &MirrorReport,
    is_accepted: bool,
) {
    let found = differences(c.group, report);
    let detail = match (found.is_empty(), is_accepted) {
        (true, _) if report.notes.is_empty() => {
            format!("clients find nothing changed on {to}, as far as brokers tell")
        }
        (true, _) => format!("no difference on {to} refuses a switchover; read {} too", Rule::LeftBehind),
        (false, true) => format!("accepted on {to}: {}", found.join("\n")),
        (false, false) => format!("on {to}: {}\nor accept that with --allow-differences", found.join("\n")),
    };
    list.check(Rule::Differences, found.is_empty() || is_accepted, detail);
    if !report.notes.is_empty() {
        list.check(Rule::LeftBehind, true, report.notes.join("\n"));
    }
}

fn differences(group: &Group, report: &MirrorReport) -> Vec<String> {
    let mirror = group.spec.mirror().filter(|mirror| mirror.entrance == Entrance::Gate);
    let translated = mirror.and_then(|mirror| report.translated(&group.spec.name, mirror.gaps));
    translated.into_iter().chain(report.differences.iter().cloned()).collect()
}
