//! The lines that a member's redis.conf needs: the member is fenced on disk and accepts writes only after an
//! action at run time.
//!
//! The problem: an old primary that restarts would accept writes, and one that restarts empty would wipe its
//! replicas. The idea: its file makes it a replica of an address where no server listens, and sets a
//! `min-replicas-to-write` that no number of replicas reaches. Primacy lowers that number at run time and
//! never rewrites the file.
//!
//! The passwords of the replication users, one for each member, are derived from the control user's password.
//! So there is one secret to keep. A file contains its own member's password and the hashes of the others.
//!
//! A member of a shard cannot start as such a replica. It starts without a login at any member, and admits no replica.

mod modes;

use crate::Passwords;
use crate::link::cluster::Mode;
use crate::link::logins::{
    CONTROL_RIGHTS, GATE_RIGHTS, REPLICATION_RIGHTS, replication_password, replication_user,
};
use modes::ModeLines;
use primacy_core::sha256_hex;
use primacy_core::{DEFAULT_USER, GroupName, GroupSpec, MemberName, MemberSpec};

/// The secrets of a group.
#[derive(Clone, Default)]
pub struct ConfSecrets {
    /// The control user's name.
    pub username: String,
    /// The control user's password. Without one the lines contain placeholders. With two, the servers accept
    /// both.
    pub password: Option<Passwords>,
}

impl std::fmt::Debug for ConfSecrets {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ConfSecrets")
            .field("username", &self.username)
            .field("password", &self.password)
            .finish()
    }
}

/// Why the lines cannot be printed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfError {
    /// The group has no such member.
    #[error("group {group} has no member {member}; it has {known}")]
    UnknownMember {
        /// The group.
        group: GroupName,
        /// The member that was asked for.
        member: MemberName,
        /// The members of the group.
        known: String,
    },
    /// The group's members are no Redis servers.
    #[error("group {0} is of kind {1}: its members have no redis.conf")]
    NotRedis(GroupName, &'static str),
    /// Applications use that name too.
    #[error("the control user cannot be {0:?}: give Primacy a user of its own, such as \"primacy\"")]
    UserTaken(String),
}

/// The lines for the configuration of one member, each with the reason for it.
///
/// # Errors
/// When the group has no such member, or the user cannot be Primacy's own.
pub fn redis_conf(spec: &GroupSpec, member: &MemberName, secrets: &ConfSecrets) -> Result<String, ConfError> {
    if !spec.is_redis() {
        return Err(ConfError::NotRedis(spec.name.clone(), spec.kind.word()));
    }
    let Some(this) = spec.member(member) else {
        let known: Vec<_> = spec.members.iter().map(|m| m.name.as_str()).collect();
        return Err(ConfError::UnknownMember {
            group: spec.name.clone(),
            member: member.clone(),
            known: known.join(", "),
        });
    };
    let taken = |name: &str| name == DEFAULT_USER || name.is_empty() || name.contains(char::is_whitespace);
    if taken(&secrets.username) {
        return Err(ConfError::UserTaken(secrets.username.clone()));
    }
    let mut lines = Lines::default();
    lines.add(&format!("# Primacy: group {}, member {} at {}.", spec.name, this.name, this.address));
    lines.add(
        "# Append to redis.conf. Deny CONFIG REWRITE to your own users: it would replace the fence below.",
    );
    fence(&mut lines, Mode::of(spec));
    replication(&mut lines, this);
    users(&mut lines, spec, this, secrets);
    Ok(lines.text)
}

/// The lines for a user that may only do what `redis-cli --rdb` does.
pub fn backup_user(password: &str) -> String {
    let mut lines = Lines::default();
    lines.section("Backups: redis-cli --user primacy-backup --rdb FILE");
    let hash = sha256_hex(password);
    lines.add(&format!("user primacy-backup on #{hash} resetkeys resetchannels -@all +sync +replconf"));
    lines.text
}

#[derive(Default)]
struct Lines {
    text: String,
}

impl Lines {
    fn add(&mut self, line: &str) {
        self.text.push_str(line);
        self.text.push('\n');
    }

    fn section(&mut self, title: &str) {
        self.add("");
        self.add(&format!("# --- {title}"));
    }

    fn line(&mut self, why: &str, line: &str) {
        self.add(&format!("# {why}"));
        self.add(line);
    }
}

fn fence(lines: &mut Lines, mode: Mode) {
    lines.section("Fenced on disk: after a start the server refuses writes until Primacy opens it.");
    (ModeLines::of(mode).add_role)(lines);
    lines.line(
        "Refuses writes even if it becomes primary. Primacy lowers this number at run time.",
        "min-replicas-to-write 1000000",
    );
    lines.line(
        "A replica that is silent for longer than this many seconds does not count.",
        "min-replicas-max-lag 1",
    );
    lines.line("A standby never accepts writes of clients.", "replica-read-only yes");
    lines.add("# Primacy sets hz (10, on a standby 11) and dynamic-hz no at run time: a higher hz delays the fence.");
}

fn replication(lines: &mut Lines, this: &MemberSpec) {
    lines.section("Replication: notices silent links within seconds, and seldom needs a full copy.");
    lines.line(
        "Closes replication links after 2 s of silence, so that a late acknowledgement does not count.",
        "repl-timeout 2",
    );
    lines.line("Must be shorter than repl-timeout.", "repl-ping-replica-period 1");
    lines.line("A full copy begins at once.", "repl-diskless-sync-delay 0");
    lines.add("# The backlog counts against maxmemory. So Primacy fits repl-backlog-size at run time: up to 64 MiB, and");
    lines.add("# about a quarter of the free memory at most, but never below your own size. It also fits the buffer of");
    lines.add("# replicas to the memory, and repl-diskless-sync to the disk.");
    lines.line(
        "Keeps the backlog, and with it the id of the history, while no standby is attached.",
        "repl-backlog-ttl 0",
    );
    lines.line("The primary lists this member under its address in groups.toml.", &announce(this));
    if this.address.tls {
        lines.line(
            "The address is rediss://: replication speaks TLS too. Needs tls-port, tls-cert-file, \
             tls-key-file and tls-ca-cert-file.",
            "tls-replication yes",
        );
    }
}

fn announce(this: &MemberSpec) -> String {
    format!("replica-announce-ip {}\nreplica-announce-port {}", this.address.host, this.address.port)
}

fn users(lines: &mut Lines, spec: &GroupSpec, this: &MemberSpec, secrets: &ConfSecrets) {
    lines
        .section("Users. With an aclfile, Redis refuses `user` lines here: see `primacy redis-conf --only`.");
    let hashes_or = |name: &str, of: &dyn Fn(&str) -> String| match &secrets.password {
        Some(passwords) => {
            let hashes: Vec<_> = passwords.all().map(|p| format!("#{}", sha256_hex(of(p)))).collect();
            hashes.join(" ")
        }
        None => format!(">PASSWORD-OF-{name}"),
    };
    if secrets.password.is_none() {
        lines.add("# PASSWORD-OF-...: replace each by a secret of its own, the same one in the files of all members;");
        lines.add("# or set password_file in node.toml, and these lines come complete.");
    }
    let control = &secrets.username;
    let (hashes, for_gates) = (hashes_or(control, &str::to_owned), GATE_RIGHTS.join(" "));
    let mode = Mode::of(spec);
    let ModeLines { further_rights, replication_users, login_comment, denied_before_7, .. } =
        ModeLines::of(mode);
    let rights = format!("user {control} on {hashes} {CONTROL_RIGHTS} {for_gates}{further_rights}");
    lines.line("Primacy itself: probes and actions.", &rights);
    for member in &spec.members {
        let user = replication_user(&member.name);
        let derived = |password: &str| replication_password(password, &spec.name, &member.name);
        let name = mode.user_at(&user, &this.name);
        let rights =
            format!("user {name} {replication_users} {} {REPLICATION_RIGHTS}", hashes_or(&user, &derived));
        lines.line(&format!("{} replicates as this user when this member is primary.", member.name), &rights);
    }
    let own = replication_user(&this.name);
    let first = secrets.password.as_ref().map(Passwords::first);
    let password = first.map(|first| replication_password(first, &spec.name, &this.name));
    let password = password.unwrap_or_else(|| format!("PASSWORD-OF-{own}"));
    lines.line(login_comment, &format!("masteruser {own}\nmasterauth {password}"));
    lines.add("# Applications keep the user `default` with its password. When the leader promotes or re-points this");
    lines.add("# server, it takes away the commands that undo a fence or let a client count as a replica:");
    lines.add(&format!("# ACL SETUSER default {}", mode.denied()));
    if let Some(denied) = denied_before_7 {
        lines.add(&format!("# Before Redis 7.0 instead: ACL SETUSER default {denied}"));
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use primacy_core::{FailoverMode, MaxLoss, Probe, SiteName};

    fn spec() -> GroupSpec {
        let member = |name: &str, port: u16| MemberSpec {
            name: MemberName::new(name).unwrap(),
            site: SiteName::new("east").unwrap(),
            address: format!("10.0.0.1:{port}").parse().unwrap(),
            priority: 100,
            probe: Probe::Native,
        };
        GroupSpec {
            name: GroupName::new("features").unwrap(),
            kind: primacy_core::GroupKind::Redis(primacy_core::RedisSpec {
                max_loss: MaxLoss::Bytes(0),
                tail_max_bytes: 1 << 20,
                ..primacy_core::RedisSpec::default()
            }),
            failover: FailoverMode::Automatic,
            down_after_ms: 1_000,
            members: vec![member("east-a", 1), member("west-a", 2)],
            policy: primacy_core::Policy::default(),
        }
    }

    #[test]
    fn a_file_has_only_its_own_members_password_in_plain_text() {
        let secrets = ConfSecrets { username: "primacy".into(), password: Some("s3cret".into()) };
        let spec = spec();
        let east = redis_conf(&spec, &spec.members[0].name, &secrets).unwrap();
        assert!(!east.contains("s3cret"), "{east}");
        assert!(east.contains(&format!("user primacy on #{}", sha256_hex(b"s3cret"))));
        let of = |i: usize| replication_password("s3cret", &spec.name, &spec.members[i].name);
        assert!(east.contains(&format!("masterauth {}", of(0))) && !east.contains(&of(1)));
        assert!(east.contains(&sha256_hex(of(1))));
        assert!(!format!("{secrets:?}").contains("s3cret"));
        // A `user default` line would replace the password that `requirepass` gives, and clash with such a
        // line of the operator.
        assert!(!east.contains("\nuser default"), "{east}");
    }

    /// All servers must accept both passwords before the first of them replicates with the new one.
    #[test]
    fn while_a_password_is_changed_both_are_accepted() {
        let secrets = ConfSecrets {
            username: "primacy".into(),
            password: Some(Passwords::from("new").or(Some("old".into()))),
        };
        let spec = spec();
        let east = redis_conf(&spec, &spec.members[0].name, &secrets).unwrap();
        let hash = |password: &str| format!("#{}", sha256_hex(password));
        assert!(east.contains(&format!("user primacy on {} {} ", hash("new"), hash("old"))), "{east}");
        let of_west = |password: &str| replication_password(password, &spec.name, &spec.members[1].name);
        let both =
            format!("user primacy-repl-west-a on {} {} ", hash(&of_west("new")), hash(&of_west("old")));
        assert!(east.contains(&both), "{east}");
        let own = replication_password("new", &spec.name, &spec.members[0].name);
        assert!(east.contains(&format!("masterauth {own}\n")), "{east}");
    }

    #[test]
    fn without_a_password_the_lines_have_placeholders() {
        let secrets = ConfSecrets { username: "primacy".into(), password: None };
        let spec = spec();
        let text = redis_conf(&spec, &spec.members[1].name, &secrets).unwrap();
        assert!(text.contains("user primacy on >PASSWORD-OF-primacy "), "{text}");
        assert!(text.contains("masterauth PASSWORD-OF-primacy-repl-west-a"));
        assert!(text.contains("replace each"));
    }

    #[test]
    fn unknown_members_and_the_user_default_are_refused() {
        let secrets = |name: &str| ConfSecrets { username: name.into(), password: None };
        let spec = spec();
        let unknown = redis_conf(&spec, &MemberName::new("north").unwrap(), &secrets("primacy")).unwrap_err();
        assert_eq!(unknown.to_string(), "group features has no member north; it has east-a, west-a");
        assert!(redis_conf(&spec, &spec.members[0].name, &secrets(DEFAULT_USER)).is_err());
        let model = GroupSpec { kind: primacy_core::GroupKind::Endpoint, ..spec.clone() };
        let error = redis_conf(&model, &spec.members[0].name, &secrets("primacy")).unwrap_err();
        assert_eq!(error.to_string(), "group features is of kind endpoint: its members have no redis.conf");
    }
}
