//! One thing that an operator should know.

use super::{FindingKind, Remedy, with_remedies};
use crate::MemberName;
use std::fmt;

/// How much a finding matters. The worst is the greatest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Worth knowing, such as a weaker setting that an operator chose.
    Note,
    /// Should be corrected, but costs no writes in the next fault.
    Warning,
    /// The next fault would cost more than it should, or some clients fail now.
    Risk,
    /// Clients cannot write.
    Outage,
}

impl Severity {
    /// One word for programs.
    pub fn word(self) -> &'static str {
        match self {
            Severity::Note => "note",
            Severity::Warning => "warning",
            Severity::Risk => "risk",
            Severity::Outage => "outage",
        }
    }
}

/// A fact about a group or the cluster, and what ends it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// What programs decide by.
    pub kind: FindingKind,
    /// The member that it concerns, if it concerns one.
    pub member: Option<MemberName>,
    /// What it means for clients, and the cause: up to three sentences in one line, without a final period.
    pub detail: String,
    /// Alternatives, the safest first. Empty while Primacy acts by itself.
    pub remedies: Vec<Remedy>,
}

impl Finding {
    /// A finding without a member and without a remedy.
    pub fn new(kind: FindingKind, detail: impl Into<String>) -> Finding {
        Finding { kind, member: None, detail: detail.into(), remedies: Vec::new() }
    }

    /// Names the member.
    #[must_use]
    pub fn about(self, member: &MemberName) -> Finding {
        Finding { member: Some(member.clone()), ..self }
    }

    /// Adds an alternative.
    #[must_use]
    pub fn remedy(self, remedy: Remedy) -> Finding {
        self.remedies([remedy])
    }

    /// Adds alternatives.
    #[must_use]
    pub fn remedies(mut self, remedies: impl IntoIterator<Item = Remedy>) -> Finding {
        self.remedies.extend(remedies);
        self
    }

    /// The severity of this kind of finding.
    pub fn severity(&self) -> Severity {
        self.kind.severity()
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&with_remedies(&self.detail, Remedy::any_of(&self.remedies).as_deref()))
    }
}

/// Sorts findings by their severity, the worst first.
pub fn worst_first(mut findings: Vec<Finding>) -> Vec<Finding> {
    findings.sort_by_key(|finding| (std::cmp::Reverse(finding.severity()), finding.kind));
    findings
}
