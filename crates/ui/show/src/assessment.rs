//! The assessment of a node, in words.

use crate::printable;
use crate::screen::Screen;
use crate::screen::table::Tone;
use crate::vocabulary::{SiteEffect, Writes};
pub use primacy_core::state::findings::Severity;
use primacy_core::state::findings::{FindingKind, capitalised, with_remedies};
use primacy_wire::v1;
use serde::{Serialize, Serializer};

/// What the worst finding amounts to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Condition {
    Ok,
    AtRisk,
    Outage,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct AssessmentReport {
    #[serde(serialize_with = "condition_word")]
    pub condition: Condition,
    pub writes: Writes,
    pub site_losses: Vec<SiteLossReport>,
    /// The worst first.
    pub findings: Vec<FindingReport>,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct SiteLossReport {
    pub site: String,
    pub effect: SiteEffect,
    pub ends_majority: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct FindingReport {
    pub code: String,
    #[serde(serialize_with = "severity_word")]
    pub severity: Severity,
    pub member: Option<String>,
    pub detail: String,
    /// Alternatives, the safest first.
    pub remedies: Vec<RemedyReport>,
}

pub type RemedyReport = v1::Remedy;

impl Condition {
    pub fn of(findings: &[FindingReport]) -> Condition {
        match findings.iter().map(|finding| finding.severity).max() {
            Some(Severity::Outage) => Condition::Outage,
            Some(Severity::Risk) => Condition::AtRisk,
            Some(Severity::Warning | Severity::Note) | None => Condition::Ok,
        }
    }
}

impl AssessmentReport {
    pub fn of(status: &v1::GroupStatus) -> AssessmentReport {
        status.assessment.clone().unwrap_or_default().into()
    }

    /// The findings that are more than notes.
    pub fn concerns(&self) -> impl Iterator<Item = &FindingReport> {
        self.findings.iter().filter(|finding| finding.severity > Severity::Note)
    }
}

impl SiteLossReport {
    pub fn words(&self) -> String {
        let effect = match &self.effect {
            SiteEffect::Serves => "the primary goes on",
            SiteEffect::FailsOver => "a standby takes over",
            SiteEffect::Stops => "writes stop",
            SiteEffect::Other(word) => word,
        };
        format!("{effect}{}", if self.ends_majority { ", and the nodes have no majority" } else { "" })
    }
}

impl FindingReport {
    /// None for a finding of another version.
    pub fn kind(&self) -> Option<FindingKind> {
        FindingKind::from_word(&self.code)
    }

    /// Whether every shard of a Redis Cluster has it, so that a display shows it once.
    pub fn is_of_all_shards(&self) -> bool {
        matches!(self.kind(), Some(FindingKind::SlotsUnserved | FindingKind::SlotsUnmanaged))
    }

    /// The fact and its remedies in one line.
    pub fn words(&self) -> String {
        let remedies: Vec<String> = self.remedies.iter().map(remedy_words).collect();
        with_remedies(&self.detail, (!remedies.is_empty()).then(|| remedies.join(", or ")).as_deref())
    }

    /// For a terminal: the severity, the `subject` and the fact. Each command has a line of its own, to be copied.
    pub(crate) fn text(&self, subject: Option<&str>, screen: Screen) -> String {
        let (label, tone) = match self.severity {
            Severity::Outage => ("outage", Tone::Bad),
            Severity::Risk => ("at risk", Tone::Busy),
            Severity::Warning => ("warning", Tone::Busy),
            Severity::Note => ("note", Tone::Plain),
        };
        let subject = subject.map_or_default(|subject| format!("{subject}: "));
        let line = |words: &str| screen.tone(tone, &format!("{label}: {subject}{}", printable(words))) + "\n";
        if self.remedies.iter().all(|remedy| remedy.command.is_none()) {
            return line(&self.words());
        }
        let mut text = line(&self.detail);
        for (index, remedy) in self.remedies.iter().enumerate() {
            let words = match (&remedy.command, remedy.text.as_str()) {
                (None, _) => printable(&remedy_words(remedy)),
                (Some(command), "") => format!("run:\n    {}", printable(command)),
                (Some(command), purpose) => format!("{}:\n    {}", printable(purpose), printable(command)),
            };
            let words = if index == 0 { capitalised(&words) } else { format!("or {words}") };
            text.extend(["  ", &words, "\n"]);
        }
        text
    }

    /// Removes the words, which may have numbers that change all the time.
    pub(crate) fn rest(&mut self) {
        self.detail.clear();
        self.remedies.iter_mut().for_each(|remedy| remedy.text.clear());
    }
}

pub fn remedy_words(remedy: &RemedyReport) -> String {
    match (&remedy.command, &remedy.file) {
        (Some(command), _) if remedy.text.is_empty() => command.clone(),
        (Some(command), _) => format!("{}: {command}", remedy.text),
        (None, Some(file)) => format!("{} ({file})", remedy.text),
        (None, None) => remedy.text.clone(),
    }
}

impl From<v1::GroupAssessment> for AssessmentReport {
    fn from(assessment: v1::GroupAssessment) -> Self {
        let findings: Vec<FindingReport> = assessment.findings.into_iter().map(Into::into).collect();
        let loss = |v1::SiteLoss { site, effect, ends_majority }| SiteLossReport {
            site,
            effect: effect.as_str().into(),
            ends_majority,
        };
        AssessmentReport {
            condition: Condition::of(&findings),
            writes: assessment.writes.as_str().into(),
            site_losses: assessment.site_losses.into_iter().map(loss).collect(),
            findings,
        }
    }
}

impl From<v1::AssessedFinding> for FindingReport {
    fn from(v1::AssessedFinding { code, severity, member, detail, remedies }: v1::AssessedFinding) -> Self {
        let mut known = [Severity::Note, Severity::Warning, Severity::Outage].into_iter();
        // A severity of a later version must not pass for harmless.
        let severity = known.find(|known| known.word() == severity).unwrap_or(Severity::Risk);
        FindingReport { code, severity, member, detail, remedies }
    }
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
pub(crate) fn condition_word<S: Serializer>(condition: &Condition, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(match condition {
        Condition::Ok => "ok",
        Condition::AtRisk => "at_risk",
        Condition::Outage => "outage",
    })
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn severity_word<S: Serializer>(severity: &Severity, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(severity.word())
}
