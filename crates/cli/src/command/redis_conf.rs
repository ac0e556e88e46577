mod apply;
mod save_users;

use super::{Ask, cert, dry_run, invalid_file};
use crate::args::Global;
use crate::exit::Failure;
use crate::screen::Screen;
use clap::{Args, ValueEnum};
use primacy_config::{Credentials, GroupsFile, NodeConfig, Secret};
use primacy_core::{DEFAULT_USER, Execution, GroupName, GroupSpec, MemberName};
use primacy_redis::{ConfSecrets, backup_user, require_password, with_passwords};
use save_users::{SaveUsers, Selection};
use std::path::{Path, PathBuf};

/// Prints the lines that a member's redis.conf needs
///
/// With these lines, a server that boots refuses writes until Primacy opens it at run time. Primacy never
/// rewrites that fence. Append the lines to redis.conf, or include them from it. With --apply, the running servers
/// get the users and passwords of these lines, while they serve.
#[derive(Debug, Args)]
#[command(after_long_help = "Examples:
  primacy redis-conf --group features --member east-a                    as the cluster knows the group
  primacy redis-conf --group features --member east-a -f groups.toml     before the group is applied
  primacy redis-conf --group features --member east-a -f groups.toml -c node.toml
                                                                         with the ACL user of node.toml
  primacy redis-conf --group features --member east-a --backup-password-file backup.password
                                                                         with a user for redis-cli --rdb
  primacy redis-conf --group features --member east-a --only users       the lines for an aclfile
  primacy redis-conf --group features --member east-a --systemd -c node.toml
                                                                         the drop-in for the server's unit
  primacy redis-conf -c node.toml -f groups.toml --write primacy.conf    in a container without a shell
  primacy redis-conf --group features --apply --write /etc/redis/primacy.conf
                                                                         new lines for running servers")]
pub(crate) struct RedisConfArgs {
    /// The group; by default the only Redis group of the file, and with --apply each one of the cluster
    #[arg(long, value_name = "GROUP", required_unless_present_any = ["file", "config", "apply"])]
    group: Option<String>,

    /// The member; by default the only one on the host of the node that --config names, or else at its site
    #[arg(long, value_name = "MEMBER", required_unless_present_any = ["config", "apply"])]
    member: Option<String>,

    /// Read the group from this file instead of asking a node; by default from the groups_file of --config
    #[arg(short, long, value_name = "FILE")]
    file: Option<PathBuf>,

    /// Read the user and password of the members from this node's configuration
    #[arg(short, long, value_name = "FILE")]
    config: Option<PathBuf>,

    /// Add a user `primacy-backup` for backups by `redis-cli --rdb`, with the password in this file
    #[arg(long, value_name = "FILE")]
    backup_password_file: Option<PathBuf>,

    /// Add `requirepass` for applications, with the password in this file
    #[arg(long, value_name = "FILE")]
    app_password_file: Option<PathBuf>,

    /// Write to this file instead of printing; only its owner and its group may read it
    #[arg(long, value_name = "FILE")]
    write: Option<PathBuf>,

    /// Replace only the passwords in this file of a server, by those that --config names for the group
    #[arg(long, value_name = "FILE", requires_all = ["group", "config"])]
    #[arg(conflicts_with_all = ["apply", "systemd", "write", "only", "app_password_file", "backup_password_file"])]
    renew: Option<PathBuf>,

    /// Put the users that applications have now into this configuration of the server on this host
    #[arg(long, value_name = "FILE", requires_all = ["group", "config"])]
    #[arg(conflicts_with_all = ["apply", "systemd", "write", "only", "app_password_file", "backup_password_file", "renew"])]
    save_users: Option<PathBuf>,

    /// Save only the users that have changed since the last time, and keep the lines that a person has edited
    #[arg(long, requires = "save_users")]
    only_changed: bool,

    /// For a server with an aclfile: print only the lines for redis.conf, or only those for the aclfile
    #[arg(long, value_name = "PART")]
    only: Option<Part>,

    /// Print a drop-in for the systemd unit of the server instead; it moves the primary away before the
    /// server stops
    #[arg(long, conflicts_with_all = ["backup_password_file", "app_password_file", "only"])]
    systemd: bool,

    /// Give the users and passwords to all running servers of the group, the primary first, and print no lines.
    /// Without --config it reads the node.toml of --as-node, of this directory or of /etc/primacy
    #[arg(long, conflicts_with = "systemd")]
    apply: bool,

    /// With --apply, --write, --renew or --save-users: print the changes, and make none
    #[arg(long)]
    dry_run: bool,

    /// With --apply: log in as this user, where that of the nodes is locked out; REDISCLI_AUTH has its password
    #[arg(long, value_name = "NAME", requires = "apply")]
    user: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Part {
    Settings,
    Users,
}

/// The user that Primacy logs in as, if no configuration names another.
pub(super) const USERNAME: &str = "primacy";

const WRITE_REMEDY: &str = "name a file that you may write";

/// The node.toml of a package.
const NODE_TOML: &str = "/etc/primacy/node.toml";

pub(crate) async fn run(args: RedisConfArgs, global: &Global, screen: Screen) -> Result<(), Failure> {
    if args.apply {
        return apply::run(&args, global, screen).await;
    }
    let load = |path: &PathBuf| NodeConfig::load(path).map_err(|problems| invalid_file(path, &problems));
    let config = args.config.as_ref().map(load).transpose()?;
    let parsed = |group: &str| group.parse().map_err(|error| Failure::usage(format!("--group: {error}")));
    if let (Some(main), Some(group), Some(config)) = (&args.save_users, &args.group, &config) {
        let selection = if args.only_changed { Selection::Changed } else { Selection::Differing };
        let execution = if args.dry_run { Execution::DryRun } else { Execution::Real };
        return SaveUsers { main, group: &parsed(group)?, config, selection }.run(execution, screen);
    }
    if let (Some(file), Some(group), Some(config)) = (&args.renew, &args.group, &config) {
        let group: GroupName = parsed(group)?;
        if args.dry_run {
            let change = with_new_passwords(file, &group, config)?.map(|_| foresee(file)).transpose()?;
            return dry_run::show(change.into_iter().collect(), screen);
        }
        return renew_passwords(file, &group, config);
    }
    let file = args.file.as_ref().or(config.as_ref().and_then(|config| config.node.groups_file.as_ref()));
    let spec = match (file, &args.group) {
        (Some(path), group) => from_file(path, group.as_deref())?,
        (None, Some(group)) => Ask::new(global, screen)?.spec_of(group).await?,
        (None, None) => {
            return Err(Failure::usage("no group is named").remedy("add --group, or -f groups.toml"));
        }
    };
    let member = member_of(&spec, args.member.as_deref(), config.as_ref())?;
    let text = if args.systemd {
        drop_in(&spec, &member, args.config)?
    } else {
        lines(&args, &spec, &member, config.as_ref())?
    };
    match &args.write {
        Some(file) if args.dry_run => dry_run::show(vec![foresee(file)?], screen),
        Some(file) => write(file, &text),
        None => Ok(screen.write(&text)?),
    }
}

fn write(file: &Path, text: &str) -> Result<(), Failure> {
    cert::write(file, text, 0o640).map(drop).map_err(|e| e.remedy(WRITE_REMEDY))
}

fn foresee(file: &Path) -> Result<String, Failure> {
    cert::foresee_write(file).map_err(|e| e.remedy(WRITE_REMEDY))
}

pub(super) fn member_of(
    spec: &GroupSpec,
    named: Option<&str>,
    config: Option<&NodeConfig>,
) -> Result<MemberName, Failure> {
    if let Some(name) = named {
        return name.parse().map_err(|error| Failure::usage(format!("--member: {error}")));
    }
    match config.map_or_default(|config| config.node.members_beside(spec))[..] {
        [member] => Ok(member.name.clone()),
        ref all => {
            Err(Failure::usage(format!("{} has {} members at the site of this node", spec.name, all.len()))
                .remedy("name one: --member"))
        }
    }
}

fn lines(
    args: &RedisConfArgs,
    spec: &GroupSpec,
    member: &MemberName,
    config: Option<&NodeConfig>,
) -> Result<String, Failure> {
    let credentials = config.map(|config| config.redis.of(&spec.name));
    let secrets = ConfSecrets {
        username: credentials.and_then(|of| of.username.clone()).unwrap_or_else(|| USERNAME.to_owned()),
        password: credentials.and_then(Credentials::passwords),
    };
    let mut lines = primacy_redis::redis_conf(spec, member, &secrets)
        .map_err(|error| Failure::usage(error.to_string()))?;
    let load = |path: &PathBuf| Secret::load(path).map_err(|problems| invalid_file(path, &problems));
    if let Some(password) = args.backup_password_file.as_ref().map(load).transpose()? {
        lines.push_str(&backup_user(password.expose()));
    }
    if let Some(password) = args.app_password_file.as_ref().map(load).transpose()? {
        lines.push_str(&require_password(password.expose()));
    }
    if let Some((control, section)) = config.and_then(|config| config.passwords_of(&spec.name)) {
        let defined = section.users.iter().filter(|user| !user.rules.is_empty());
        lines.extend(defined.map(|user| format!("user {} on {}\n", user.name, user.rules.join(" "))));
        let mut users = section.users.clone();
        users.retain(|user| user.name != DEFAULT_USER || args.app_password_file.is_none());
        lines = with_passwords(&lines, &spec.name, &control, &users);
    }
    // An aclfile takes no comments.
    let belongs =
        |line: &&str| args.only.is_none_or(|part| line.starts_with("user ") == (part == Part::Users));
    Ok(lines.split_inclusive('\n').filter(belongs).collect())
}

/// Replaces the passwords in the file of a server by those of `[passwords.GROUP]`.
pub(super) fn renew_passwords(file: &Path, group: &GroupName, config: &NodeConfig) -> Result<(), Failure> {
    with_new_passwords(file, group, config)?.map_or(Ok(()), |text| write(file, &text))
}

/// The next content of that file, if it differs.
fn with_new_passwords(
    file: &Path,
    group: &GroupName,
    config: &NodeConfig,
) -> Result<Option<String>, Failure> {
    let (control, section) = config.passwords_of(group).ok_or_else(|| {
        Failure::usage(format!("node.toml has no [passwords.{group}]"))
            .remedy("add that section on every node")
    })?;
    let before = std::fs::read_to_string(file)
        .map_err(|error| Failure::usage(format!("{} cannot be read: {error}", file.display())))?;
    let after = with_passwords(&before, group, &control, &section.users);
    Ok((after != before).then_some(after))
}

/// A server that stops saves its data first, however long that takes, and serves no client meanwhile. So the
/// drop-in moves the primary away before.
fn drop_in(spec: &GroupSpec, member: &MemberName, config: Option<PathBuf>) -> Result<String, Failure> {
    let group = &spec.name;
    if spec.member(member).is_none() {
        return Err(Failure::usage(format!("group {group} has no member {member}")));
    }
    let program = word(&std::env::current_exe()?);
    let switchover = format!("{program} switchover {group} --from {member} --reason 'the server stops'");
    let stop = match config.or_else(|| Some(PathBuf::from(NODE_TOML)).filter(|file| file.exists())) {
        Some(config) => format!(
            "# With the plus sign the command runs as root, and can read the key of the node.
ExecStop=-+{switchover} --as-node {}",
            word(&std::path::absolute(config)?)
        ),
        None => format!(
            "ExecStop=-{switchover}
# Debian's unit lets the service run no program but the server.
ExecPaths={program}
# Where no node runs on this host, name the nodes:
# Environment=PRIMACY_ENDPOINTS=HOST:7101,HOST:7101
# With [tls] the command needs the role operator. Print this file again with -c node.toml, or name a token:
# Environment=PRIMACY_CA_FILE=/etc/redis/primacy-ca.crt PRIMACY_TOKEN_FILE=/etc/redis/primacy.token"
        ),
    };
    Ok(format!(
        "# Primacy: group {group}, member {member}.
# Save as /etc/systemd/system/redis-server.service.d/primacy.conf, then run `systemctl daemon-reload`.
[Unit]
# The server stops before the node on this host does.
After=primacy.service

[Service]
ExecStop=
{stop}
# A server ignores the signal while it writes its first append-only file, as after a full copy.
ExecStop=-+/bin/sh -c 'while kill ${{MAINPID}} 2>/dev/null; do sleep 1; done'
# The server saves its data then, and must not be killed while it does.
TimeoutStopSec=infinity
# CONFIG REWRITE fails. It would let the server restart without its fence, or not at all.
ReadOnlyPaths=-/etc/redis/redis.conf -/etc/valkey/valkey.conf
"
    ))
}

/// A path as one word of a unit file. Other characters than the plain ones stand as their bytes.
fn word(path: &Path) -> String {
    let escaped = |byte: &u8| match byte {
        b'%' => "%%".to_owned(),
        b'/' | b'.' | b'-' | b'_' | b'0'..=b'9' | b'a'..=b'z' | b'A'..=b'Z' => char::from(*byte).to_string(),
        _ => format!("\\x{byte:02x}"),
    };
    path.as_os_str().as_encoded_bytes().iter().map(escaped).collect()
}

pub(super) fn from_file(path: &Path, group: Option<&str>) -> Result<GroupSpec, Failure> {
    let groups = GroupsFile::load(path).map_err(|problems| invalid_file(path, &problems))?;
    let known = groups.iter().map(|spec| spec.name.as_str()).collect::<Vec<_>>().join(", ");
    let is_meant = |spec: &&GroupSpec| group.map_or(spec.is_redis(), |group| spec.name.as_str() == group);
    match (&groups.iter().filter(is_meant).collect::<Vec<_>>()[..], group) {
        ([spec], _) => Ok((*spec).clone()),
        (_, Some(group)) => {
            Err(Failure::usage(format!("{} has no group {group}; it has {known}", path.display())))
        }
        (all, None) => Err(Failure::usage(format!("{} has {} Redis groups", path.display(), all.len()))
            .remedy("name one: --group")),
    }
}
