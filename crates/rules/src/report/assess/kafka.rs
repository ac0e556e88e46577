//! The findings about Kafka clusters, the mirrors between them, and their gates.

use super::{Source, Surroundings};
use crate::decide::detect::kafka::{self, FRESH};
use crate::decide::{check, sync_standby};
use primacy_core::state::findings::{Finding, FindingKind, Remedy};
use primacy_core::view::{Alignment, Facts, MirrorMode, MirrorReport, MirrorWork, View};
use primacy_core::{
    Estimate, Group, Loss, LossTime, MemberName, MirrorEngine, MirrorSpec, Moment, NodeId, name_transactions,
};
use std::collections::BTreeMap;

/// How many topics one finding names.
const NAMED_MAX: usize = 5;

pub(super) fn findings(facts: &Facts<'_>, around: &Surroundings, group: &Group) -> Vec<Finding> {
    let Facts { view, now, .. } = *facts;
    let Some(spec) = group.spec.mirror() else { return Vec::new() };
    let mut found: Vec<Finding> = sync_standby::notes(group, view).into_iter().map(note).collect();
    found.extend(clusters(group, view));
    found.extend(settings(spec));
    found.extend(around.lost_gates.get(&group.spec.name).into_iter().flatten().map(|(node, listen)| {
        let detail = format!("The gate {listen} of n{node} leaves its clients to other gates");
        Finding::new(FindingKind::Detour, detail).remedy(Remedy::repair(format!(
            "check that {} reaches the active cluster and the leader",
            around.host(*node)
        )))
    }));
    found.extend(around.refused_commits.get(&group.spec.name).map(|ids| refused_commits(ids)));
    let Some(active) = group.primary.as_ref().map(|primary| &primary.member) else { return found };
    found.extend(kafka::leaderless(group, active, view, now));
    found.extend(sync_standby::refused_partitions(group, view));
    for standby in group.spec.members.iter().filter(|member| member.name != *active) {
        let to = &standby.name;
        let Some((node, report)) = kafka::mirror(group, to, view) else {
            found.extend(
                (around.source == Source::Leader)
                    .then(|| note(format!("{to} gets no records: no node mirrors to {to} yet"))),
            );
            continue;
        };
        let mirror = Mirror { group, spec, to, node, report };
        let differences = check::blocking_differences(group, to, view).filter(|_| standby.priority > 0);
        let single = [
            differences,
            mirror.silence(around, now),
            mirror.left_topics(),
            mirror.export(around),
            mirror.uncommitted_export(around),
            mirror.old_lag(now),
        ];
        let all = single.into_iter().flatten().chain(mirror.reported(view)).chain(mirror.rejoin());
        found.extend(all.map(|finding| finding.about(to)));
    }
    found
}

/// Whether a mirror copies from the active cluster to this standby now.
pub(super) fn is_mirrored(facts: &Facts<'_>, group: &Group, to: &MemberName) -> bool {
    kafka::mirror(group, to, facts.view).is_some_and(|(_, report)| {
        let is_sampled = report.sampled_at.is_some_and(|at| facts.now.since(at) <= 3 * FRESH);
        report.running && is_sampled && unreached(report).is_none()
    })
}

fn note(detail: String) -> Finding {
    Finding::new(FindingKind::Replication, detail)
}

fn refused_commits(ids: &[String]) -> Finding {
    let detail = format!(
        "Records may be missing: gates have refused the commits of transactions that began on another cluster: {}",
        name_transactions(ids)
    );
    Finding::new(FindingKind::CommitRefused, detail).remedy(Remedy::repair(
        "check that their applications have written those records again; Apache Flink does not. The logs of the nodes name each transaction",
    ))
}

fn clusters(group: &Group, view: &View) -> Vec<Finding> {
    let (mut found, mut ids) = (Vec::new(), BTreeMap::new());
    for name in group.spec.members.iter().map(|member| &member.name) {
        let answers = view.of(&group.spec.name, name).filter_map(|(_, _, seen)| seen.last_answer());
        let Some((_, status)) = answers.max_by_key(|(at, _)| *at) else { continue };
        if let Some(other) = ids.insert(&status.run_id, name) {
            let same = note(format!("{other} and {name} are the same cluster ({})", status.run_id));
            found.push(same.remedy(Remedy::edit_groups("correct the bootstrap addresses of one of them")));
        }
        let troubles = status.as_cluster().into_iter().flat_map(|cluster| cluster.troubles(name));
        found.extend(troubles.map(|trouble| note(trouble).about(name)));
    }
    found
}

fn settings(spec: &MirrorSpec) -> Vec<Finding> {
    let translated = spec.translates_behind_gates().then(|| {
        let detail = "Clients that keep offsets can miss records after a switch, because gaps is translate";
        Finding::new(FindingKind::WeakSetting, detail)
            .remedy(Remedy::edit_groups("remove gaps = \"translate\""))
    });
    let external = (spec.engine == MirrorEngine::External).then(|| {
        let detail = "With mirror = \"external\", the lag is the most that a standby may lack, by what that mirror wrote down last";
        Finding::new(FindingKind::WeakSetting, detail)
    });
    translated.into_iter().chain(external).collect()
}

/// The work that says which cluster a mirror does not reach, and since when.
fn unreached(report: &MirrorReport) -> Option<(&MirrorWork, Moment)> {
    let period = report.periods.last().filter(|period| period.ended_at.is_none())?;
    match period.work {
        MirrorWork::SourceUnreachable | MirrorWork::TargetUnreachable => {
            Some((&period.work, period.started_at))
        }
        MirrorWork::Full | MirrorWork::Incremental | MirrorWork::Live => None,
    }
}

/// The mirror into one standby.
struct Mirror<'a> {
    group: &'a Group,
    spec: &'a MirrorSpec,
    to: &'a MemberName,
    node: NodeId,
    report: &'a MirrorReport,
}

impl Mirror<'_> {
    fn silence(&self, around: &Surroundings, now: Moment) -> Option<Finding> {
        let (Mirror { group, to, node, .. }, (work, since)) = (self, unreached(self.report)?);
        let (which, cluster) = if matches!(work, MirrorWork::SourceUnreachable) {
            ("the active cluster", group.primary_member()?)
        } else {
            ("the standby", group.spec.member(to)?)
        };
        let seconds = now.since(since).as_secs();
        let detail =
            format!("{to} gets no new records: {which} has been out of reach of n{node} for {seconds} s");
        let mend = Remedy::repair(format!("mend the network from {} to them", around.host(*node)));
        Some(Finding::new(FindingKind::NotCopied, detail).remedies([kafka::start_brokers(cluster), mend]))
    }

    fn left_topics(&self) -> Option<Finding> {
        let left = self.report.topics.iter().filter(|topic| topic.state == Some(Alignment::Unaligned));
        let names: Vec<&str> = left.map(|topic| topic.name.as_str()).collect();
        let count = match names.len() {
            0 => return None,
            1 => "1 topic is".to_owned(),
            MirrorReport::ITEMS_MAX => format!("at least {} topics are", names.len()),
            count => format!("{count} topics are"),
        };
        let more = if names.len() > NAMED_MAX { ", ..." } else { "" };
        let named = names[..names.len().min(NAMED_MAX)].join(", ");
        let detail = format!(
            "A failover to {} could lose records, because {count} not copied: {named}{more}",
            self.to
        );
        let leave_out = Remedy::edit_groups("if a topic needs no copy, add it to `exclude_topics`");
        Some(
            Finding::new(FindingKind::NotCopied, detail)
                .remedy(Remedy::follow_notes(&self.group.spec.name))
                .remedy(leave_out),
        )
    }

    /// What the mirror has found itself. It reports each with its remedy, in words.
    fn reported(&self, view: &View) -> Vec<Finding> {
        let Mirror { group, to, node, report, .. } = self;
        let is_shown =
            |found: &String| report.trouble.as_ref().is_some_and(|trouble| trouble.contains(found));
        let others = check::standby_findings(group, to, view).into_iter().filter(|found| !is_shown(found));
        let items = report.topics.iter().chain(&report.groups).filter_map(|item| {
            let what = if item.state.is_none() { "group" } else { "topic" };
            Some(format!("{what} {}: {}", item.name, item.problem.as_ref()?))
        });
        let stopped = (!report.running).then(|| {
            format!("{to} gets no records: no node mirrors to {to} at the moment. n{node} did last")
        });
        let all = report.trouble.iter().cloned().chain(others).chain(items);
        stopped.into_iter().chain(all.map(|found| format!("Mirror to {to}: {found}"))).map(note).collect()
    }

    fn export(&self, around: &Surroundings) -> Option<Finding> {
        let Mirror { group, to, node, report, .. } = self;
        let records =
            report.exported.as_ref().map(|exported| exported.records).filter(|records| *records > 0)?;
        let is_lossless = group.replacement_of(to).is_some_and(|t| t.lost == Loss::Records(0));
        let unacknowledged = if is_lossless { ", and that no gate has acknowledged" } else { "" };
        let detail = format!("{to} had {records} records that the active cluster lacks{unacknowledged}");
        let command = format!("kafka export {} -c {}", group.spec.name, around.config_file(*node));
        Some(note(detail).remedy(Remedy::run(format!("on the host of n{node} run"), command)))
    }

    fn uncommitted_export(&self, around: &Surroundings) -> Option<Finding> {
        let Mirror { group, to, node, report, .. } = self;
        let records = Some(report.exported.as_ref()?.uncommitted_records).filter(|records| *records > 0)?;
        let detail = format!("{to} had {records} records of transactions that were never committed");
        let command =
            format!("kafka export {} --uncommitted -c {}", group.spec.name, around.config_file(*node));
        Some(note(detail).remedy(Remedy::run(format!("on the host of n{node} run"), command)))
    }

    fn rejoin(&self) -> Vec<Finding> {
        let Mirror { group, to, report, spec, .. } = self;
        let copied_anew = report.exported.as_ref().filter(|_| report.mode != MirrorMode::Live);
        let diverged = copied_anew.filter(|exported| exported.diverged_topics > 0).map(|exported| {
            note(format!(
                "{} topics of {to} diverged and are deleted there. {} records are copied anew (rejoin {})",
                exported.diverged_topics,
                exported.anew_records,
                spec.rejoin.word()
            ))
        });
        let left_out = (report.left_out_records > 0).then(|| {
            note(format!("{} old records have no standby on {to} (rejoin recent)", report.left_out_records))
                .remedy(Remedy::repair(format!("to have a topic copied whole, run on the host of a node: primacy kafka recopy {} --to {to} TOPIC", group.spec.name)))
        });
        diverged.into_iter().chain(left_out).collect()
    }

    /// A live mirror is always a few records behind. So only the lag at the last contact with the source counts.
    fn old_lag(&self, now: Moment) -> Option<Finding> {
        let (Mirror { to, report, .. }, budget) = (self, self.spec.max_lag);
        let age = report.sampled_at.map(|at| now.since(at)).filter(|age| *age > FRESH)?.as_secs();
        let (records, time) =
            (report.lag.records, Some(LossTime { lag_ms: report.lag.ms, ..LossTime::default() }));
        (!budget.allows(Estimate { lost: Loss::AboutRecords(records), time })).then(|| {
            note(format!("{to} lacks {records} records, by a sample {age} s old (max_lag {budget})"))
        })
    }
}
