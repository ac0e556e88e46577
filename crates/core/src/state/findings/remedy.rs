//! What ends a finding.

use crate::{GroupKind, GroupName, GroupSpec, MemberSpec};
use std::fmt;

/// One way to end a finding.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Remedy {
    /// A command line.
    Run {
        /// What the command does, or when and where to run it. May be empty.
        purpose: String,
        /// The command, which works as typed: it has no placeholder, and every flag that it needs.
        command: String,
    },
    /// A change to a file.
    Edit {
        /// The file.
        file: ConfigFile,
        /// The change, such as `set max_loss = "auto"`.
        change: String,
    },
    /// Work that Primacy has no command for, such as starting a host or freeing a disk.
    Repair(String),
}

/// A file that operators write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigFile {
    /// The groups.
    Groups,
    /// A node's configuration.
    Node,
}

impl ConfigFile {
    /// The usual name of the file.
    pub fn name(self) -> &'static str {
        match self {
            ConfigFile::Groups => "groups.toml",
            ConfigFile::Node => "node.toml",
        }
    }
}

impl Remedy {
    /// The command `primacy ARGUMENTS`.
    pub fn run(purpose: impl Into<String>, arguments: impl fmt::Display) -> Remedy {
        Remedy::Run { purpose: purpose.into(), command: format!("primacy {arguments}") }
    }

    /// A change to groups.toml.
    pub fn edit_groups(change: impl Into<String>) -> Remedy {
        Remedy::Edit { file: ConfigFile::Groups, change: change.into() }
    }

    /// A change to node.toml.
    pub fn edit_node(change: impl Into<String>) -> Remedy {
        Remedy::Edit { file: ConfigFile::Node, change: change.into() }
    }

    /// Work outside Primacy.
    pub fn repair(work: impl Into<String>) -> Remedy {
        Remedy::Repair(work.into())
    }

    /// The remedy for a member whose server does not run.
    pub fn start_server(group: &GroupSpec, member: &MemberSpec) -> Remedy {
        let (name, host) = (&member.name, &member.address.host);
        Remedy::Repair(match group.kind {
            GroupKind::Redis(_) => format!("start Redis on {host}"),
            GroupKind::Endpoint | GroupKind::Kafka(_) => format!("start {name} on {host}"),
        })
    }

    /// The remedy for a member whose disk is full.
    pub fn free_disk(member: &MemberSpec) -> Remedy {
        Remedy::repair(format!("free disk space on {}", member.address.host))
    }

    /// The remedy for a paused group.
    pub fn resume(group: &GroupName) -> Remedy {
        Remedy::run("", format!("resume {group}"))
    }

    /// The remedy for gates that wait for a site which stays away.
    pub fn degrade() -> Remedy {
        Remedy::edit_groups("set on_no_site = \"degrade\"")
    }

    /// Gives all servers of a group the users, rights and passwords that Primacy needs.
    pub fn renew_users(when: &str, group: &GroupName) -> Remedy {
        Remedy::run(
            format!("{when}, run on the host of a node"),
            format!("redis-conf --group {group} --apply"),
        )
    }

    /// For a finding that sums up notes, of which each has its own remedy.
    pub fn follow_notes(group: &GroupName) -> Remedy {
        Remedy::repair(format!("follow the notes of `primacy status {group}`"))
    }

    /// Alternatives in one line; none if there are none.
    pub fn any_of(remedies: &[Remedy]) -> Option<String> {
        let all: Vec<String> = remedies.iter().map(Remedy::to_string).collect();
        (!all.is_empty()).then(|| all.join(", or "))
    }
}

impl fmt::Display for Remedy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Remedy::Run { purpose, command } if purpose.is_empty() => f.write_str(command),
            Remedy::Run { purpose, command } => write!(f, "{purpose}: {command}"),
            Remedy::Edit { change: words, .. } | Remedy::Repair(words) => f.write_str(words),
        }
    }
}

/// `Detail. Remedy, or other remedy`. No period follows, because the last remedy may end with a command.
pub fn with_remedies(detail: &str, remedies: Option<&str>) -> String {
    remedies.map_or_else(|| detail.to_owned(), |remedies| format!("{detail}. {}", capitalised(remedies)))
}

/// A clause as the start of a sentence. A first word such as `primacy`, `redis-cli` or `n2` stays as it is typed.
pub fn capitalised(clause: &str) -> String {
    let first = clause.split([' ', '\n']).next().unwrap_or_default().trim_end_matches([',', ':']);
    let mut text = clause.to_owned();
    if !matches!(first, "" | "primacy") && first.bytes().all(|byte| byte.is_ascii_lowercase()) {
        text[..1].make_ascii_uppercase();
    }
    text
}

/// A text as one word of a command in a shell.
pub fn shell_word(text: &str) -> String {
    if text.chars().all(|c| c.is_alphanumeric() || "@:./_-=,+".contains(c)) {
        return text.to_owned();
    }
    format!("'{}'", text.replace('\'', "'\\''"))
}
