//! The exit codes of the commands, and failures that say what failed, why and what to do.

use std::fmt;

/// The outcomes that a script can tell apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Exit {
    /// The command was tried and failed.
    Failed,
    /// The command line, a file or a request is wrong.
    Usage,
    /// A rule of the cluster refused it; nothing was changed.
    Refused,
    /// No node answers, or none of them leads.
    NoLeader,
    /// Time ran out after the request was sent. It may have been executed, or may still be.
    Unknown,
    /// `status --check` has found a risk.
    AtRisk,
    /// `status --check` has found a group that takes no writes.
    Outage,
}

impl Exit {
    /// The number that the process exits with.
    pub(crate) fn code(self) -> u8 {
        match self {
            Exit::Failed => 1,
            Exit::Usage => 2,
            Exit::Refused => 3,
            Exit::NoLeader => 4,
            Exit::Unknown => 5,
            Exit::AtRisk => 6,
            Exit::Outage => 7,
        }
    }
}

/// Why a command failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Failure {
    pub(crate) exit: Exit,
    /// What failed, and why. A list has several lines.
    pub(crate) message: String,
    /// The rule that refused it.
    pub(crate) rule: Option<String>,
    /// What to do about it.
    pub(crate) remedy: Option<String>,
    /// Whether a node answers so to a name that no group has.
    pub(crate) may_name_no_group: bool,
}

impl Failure {
    pub(crate) fn new(exit: Exit, message: impl Into<String>) -> Self {
        Failure { exit, message: message.into(), rule: None, remedy: None, may_name_no_group: false }
    }

    pub(crate) fn failed(message: impl Into<String>) -> Self {
        Self::new(Exit::Failed, message)
    }

    pub(crate) fn usage(message: impl Into<String>) -> Self {
        Self::new(Exit::Usage, message)
    }

    pub(crate) fn refused(rule: impl Into<String>, message: impl Into<String>) -> Self {
        Failure { rule: Some(rule.into()), ..Self::new(Exit::Refused, message) }
    }

    #[must_use]
    pub(crate) fn remedy(mut self, remedy: impl Into<String>) -> Self {
        self.remedy = Some(remedy.into());
        self
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.message.is_empty() {
            return Ok(());
        }
        let head = match self.exit {
            Exit::Failed | Exit::Usage | Exit::NoLeader | Exit::AtRisk | Exit::Outage => "error",
            Exit::Refused => "refused",
            Exit::Unknown => "outcome unknown",
        };
        write!(f, "{head}")?;
        if let Some(rule) = &self.rule {
            write!(f, " by rule {rule}")?;
        }
        writeln!(f, ": {}", self.message.trim_end())?;
        if let Some(remedy) = &self.remedy {
            writeln!(f, "  remedy: {remedy}")?;
        }
        Ok(())
    }
}

impl From<std::io::Error> for Failure {
    fn from(error: std::io::Error) -> Self {
        match error.kind() {
            // The reader has closed the output, so there is nothing more to print.
            std::io::ErrorKind::BrokenPipe => Failure::failed(""),
            _ => Failure::failed(format!("cannot write the output: {error}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_names_the_rule_and_the_remedy() {
        let failure =
            Failure::refused("lag", "north-a is 12 MiB behind").remedy("wait until it has caught up");
        assert_eq!(
            failure.to_string(),
            "refused by rule lag: north-a is 12 MiB behind\n  remedy: wait until it has caught up\n"
        );
        assert_eq!(failure.exit.code(), 3);
    }

    #[test]
    fn the_exit_codes_are_those_of_the_help() {
        let all = [
            Exit::Failed,
            Exit::Usage,
            Exit::Refused,
            Exit::NoLeader,
            Exit::Unknown,
            Exit::AtRisk,
            Exit::Outage,
        ];
        assert_eq!(all.map(Exit::code), [1, 2, 3, 4, 5, 6, 7]);
    }
}
