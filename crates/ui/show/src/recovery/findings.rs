//! What needs action in a group, and what to do about it.

use super::GroupRecoveryReport;
use super::verdict::LastDrill;
use super::words::{date, time};
use crate::Stamp;
use crate::assessment::{FindingReport, Severity};
use crate::screen::table::Tone;
use crate::vocabulary::SpanKind;
use primacy_core::state;
use serde::Serialize;

#[derive(Clone, Debug, Serialize)]
pub(super) struct RecoveryFinding {
    pub(super) kind: FindingKind,
    /// What was found, and what to do.
    pub(super) advice: String,
}

/// The most urgent comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum FindingKind {
    Outage,
    RtoMissed,
    RpoMissed,
    CanaryFails,
    CanaryLost,
    RtoNotProven,
    RpoNotProven,
    DrillFailed,
    StandbyDown,
    WouldBlock,
    WouldMiss,
    AtRisk,
    Backup,
    AboveRpo,
    DrillOverdue,
    NeverDrilled,
    NoObjective,
}

impl FindingKind {
    pub(super) fn word(self) -> &'static str {
        match self {
            FindingKind::Outage => "outage now",
            FindingKind::RtoMissed => "RTO missed",
            FindingKind::RpoMissed => "RPO missed",
            FindingKind::CanaryFails => "canary fails",
            FindingKind::CanaryLost => "canary lost writes",
            FindingKind::RtoNotProven => "RTO not proven",
            FindingKind::RpoNotProven => "RPO not proven",
            FindingKind::DrillFailed => "drill failed",
            FindingKind::StandbyDown => "standby down",
            FindingKind::WouldBlock => "failover would wait",
            FindingKind::WouldMiss => "objective at risk",
            FindingKind::AtRisk => "at risk",
            FindingKind::Backup => "backup not proven",
            FindingKind::AboveRpo => "lag above RPO",
            FindingKind::DrillOverdue => "drill overdue",
            FindingKind::NeverDrilled => "never drilled",
            FindingKind::NoObjective => "no objective",
        }
    }

    /// What to do, in words that hold for every group.
    pub(super) fn advice(self) -> &'static str {
        match self {
            FindingKind::Outage => "`primacy status GROUP` has the cause and the remedy.",
            FindingKind::RtoMissed => "Review the causes under Outages and Recoveries.",
            FindingKind::RpoMissed => "Review the losses under Recoveries.",
            FindingKind::CanaryFails => "Applications may fail too; `primacy status GROUP` has the cause.",
            FindingKind::CanaryLost => "Applications may have lost writes too; see Risks.",
            FindingKind::RtoNotProven => "A time in which no leader watched could hide an outage; see Risks.",
            FindingKind::RpoNotProven => "The exact loss is not known; see Recoveries.",
            FindingKind::DrillFailed => "Remove the cause, then run `primacy drill GROUP`.",
            FindingKind::StandbyDown => "Bring the standby back; `primacy status GROUP` says what it lacks.",
            FindingKind::WouldBlock => "A failover would wait for an operator; Readiness has the remedies.",
            FindingKind::WouldMiss => "A fault would miss an objective now; Readiness has the remedies.",
            FindingKind::AtRisk => "`primacy status` has the causes and the remedies.",
            FindingKind::Backup => "A deletion may be beyond repair; see Backups.",
            FindingKind::AboveRpo => "A lost site would have missed the RPO at times; see Risks.",
            FindingKind::DrillOverdue => "`primacy drill GROUP --dry-run` says what holds it back.",
            FindingKind::NeverDrilled => "Run `primacy drill GROUP`, and schedule drills in groups.toml.",
            FindingKind::NoObjective => "Set rto and rpo in groups.toml.",
        }
    }

    pub(super) fn tone(self) -> Tone {
        if self <= FindingKind::RpoMissed || self == FindingKind::DrillFailed {
            Tone::Bad
        } else {
            Tone::Busy
        }
    }

    fn found(self) -> RecoveryFinding {
        RecoveryFinding { kind: self, advice: self.advice().to_owned() }
    }

    fn because(self, fact: &str) -> RecoveryFinding {
        RecoveryFinding { kind: self, advice: format!("{} {}", sentence(fact), self.advice()) }
    }

    /// A finding of this kind for a fact that has its own remedy.
    fn saying(self, advice: &str) -> RecoveryFinding {
        RecoveryFinding { kind: self, advice: sentence(advice) }
    }
}

/// The most urgent first.
pub(super) fn of(group: &GroupRecoveryReport, last_drill: Option<&LastDrill>) -> Vec<RecoveryFinding> {
    let mut all = record_findings(group);
    all.extend(group.findings.iter().filter_map(|finding| present_finding(group, finding)));
    if group.outlook.is_some() {
        all.extend(match last_drill {
            None => Some(FindingKind::NeverDrilled.found()),
            Some(drill) => drill.failure.as_deref().map(|why| FindingKind::DrillFailed.because(why)),
        });
        all.extend((group.rto_ms.is_none() && group.rpo.is_none()).then(|| FindingKind::NoObjective.found()));
    }
    all.sort_by_key(|finding| finding.kind);
    all
}

/// The length, the begin and the `rto_ms` of the longest time without writes that has missed its objective.
pub(super) fn longest_miss(group: &GroupRecoveryReport) -> Option<(f64, Stamp, Option<u64>)> {
    let outages = group
        .outages
        .iter()
        .filter(|one| one.rto_met == Some(false))
        .map(|one| (one.ms, one.from, one.rto_ms));
    let changes = group.incidents.iter().filter(|one| one.rto_met == Some(false));
    // `max_by` returns the last of equal items. Outages come last, because only they begin with the fault.
    let changes = changes.map(|one| (one.recovery_ms, one.transition.started_at, one.rto_ms));
    let restores = group.restores.iter().filter(|one| one.rto_met == Some(false));
    let restores = restores.filter_map(|one| Some((one.recovery_ms?, one.moment, one.rto_ms)));
    restores.chain(changes).chain(outages).max_by(|a, b| a.0.total_cmp(&b.0))
}

fn record_findings(group: &GroupRecoveryReport) -> Vec<RecoveryFinding> {
    let late = longest_miss(group).map(|(ms, at, _)| {
        let is_restore = group.restores.iter().any(|one| (one.recovery_ms, one.moment) == (Some(ms), at));
        let what = if is_restore { "time until a restore had the data back" } else { "outage" };
        FindingKind::RtoMissed.because(&format!("The longest {what} lasted {} from {}", time(ms), date(at)))
    });
    let lossy =
        [(FindingKind::RpoMissed, Some(false)), (FindingKind::RpoNotProven, None)].map(|(kind, met)| {
            if let Some(one) = group
                .restores
                .iter()
                .rfind(|one| one.restored_at.is_some() && one.counts_for_rpo() && one.rpo_met == met)
            {
                return Some(kind.because(&format!(
                    "At {} a restore set aside {}",
                    date(one.started_at),
                    one.loss_words()
                )));
            }
            let t = &group.incidents.iter().rfind(|one| one.rpo.is_some() && one.rpo_met == met)?.transition;
            Some(kind.because(&format!("At {}: {}", date(t.started_at), t.loss_words())))
        });
    let is_open = group.rpo.is_some()
        && group.rpo_met.is_none()
        && group.availability.ratio.is_some()
        && lossy.iter().all(Option::is_none);
    let open = is_open.then(|| {
        FindingKind::RpoNotProven.saying("Writes may be lost that no recorded change of primary accounts for")
    });
    let above = group.spans.iter().rfind(|span| span.kind == SpanKind::AboveRpo && span.to.is_some());
    let above = above.map(|span| FindingKind::AboveRpo.because(&format!("Last at {}", date(span.from))));
    let lost = group.spans.iter().rfind(|span| span.kind == SpanKind::Canary && span.to == Some(span.from));
    let lost = lost.map(|span| FindingKind::CanaryLost.because(&format!("Last at {}", date(span.from))));
    let is_unproven =
        group.rto_ms.is_some() && group.rto_met.is_none() && group.availability.unknown_ms > 0.0;
    lossy
        .into_iter()
        .chain([late, open, above, lost, is_unproven.then(|| FindingKind::RtoNotProven.found())])
        .flatten()
        .collect()
}

/// Gives a finding of the assessment its heading in the report.
fn present_finding(group: &GroupRecoveryReport, finding: &FindingReport) -> Option<RecoveryFinding> {
    use state::findings::FindingKind as Assessed;
    const HEADINGS: [(Assessed, FindingKind); 11] = [
        (Assessed::BackupDamaged, FindingKind::Backup),
        (Assessed::BackupBehind, FindingKind::Backup),
        (Assessed::RestoreTestFailed, FindingKind::Backup),
        (Assessed::RestoreUnproven, FindingKind::Backup),
        (Assessed::CanaryFails, FindingKind::CanaryFails),
        (Assessed::StandbyDown, FindingKind::StandbyDown),
        (Assessed::StandbyUnready, FindingKind::StandbyDown),
        (Assessed::WouldBlock, FindingKind::WouldBlock),
        (Assessed::WouldMiss, FindingKind::WouldMiss),
        (Assessed::DrillOverdue, FindingKind::DrillOverdue),
        (Assessed::DrillWaits, FindingKind::DrillOverdue),
    ];
    let heading = HEADINGS.into_iter().find(|(kind, _)| finding.kind() == Some(*kind));
    let kind = match (heading, finding.severity) {
        (Some((_, kind)), _) => kind,
        (None, Severity::Outage) => FindingKind::Outage,
        (None, Severity::Risk) => FindingKind::AtRisk,
        (None, Severity::Warning | Severity::Note) => return None,
    };
    let outage = group.outages.last().filter(|outage| kind == FindingKind::Outage && outage.to.is_none());
    let since = outage.map(|outage| format!("No writes since {}: ", date(outage.from)));
    let words = since.unwrap_or_default() + &finding.words();
    Some(match finding.remedies.last() {
        None => kind.because(&words),
        // A full stop would be copied with the command.
        Some(last) if last.command.is_some() => RecoveryFinding { kind, advice: words },
        Some(_) => kind.saying(&words),
    })
}

fn sentence(text: &str) -> String {
    format!("{}.", text.trim_end_matches('.'))
}
