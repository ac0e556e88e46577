//! Converts a finding. It is only ever sent.

use crate::v1;
use primacy_core::state::findings::{Finding, Remedy};

impl From<Finding> for v1::AssessedFinding {
    fn from(Finding { kind, member, detail, remedies }: Finding) -> Self {
        let remedy = |remedy| match remedy {
            Remedy::Run { purpose, command } => {
                v1::Remedy { text: purpose, command: Some(command), file: None }
            }
            Remedy::Edit { file, change } => {
                v1::Remedy { text: change, command: None, file: Some(file.name().to_owned()) }
            }
            Remedy::Repair(text) => v1::Remedy { text, command: None, file: None },
        };
        Self {
            code: kind.word().to_owned(),
            severity: kind.severity().word().to_owned(),
            member: member.map(|member| member.to_string()),
            detail,
            remedies: remedies.into_iter().map(remedy).collect(),
        }
    }
}
