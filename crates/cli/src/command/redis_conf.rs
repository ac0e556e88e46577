use super::{Ask, failure_of, invalid_file, understood};
use crate::exit::Failure;
use clap::{Args, ValueEnum};
use primacy_config::{GroupsFile, NodeConfig, Secret};
use primacy_core::{GroupName, GroupSpec, MemberName};
use primacy_redis::{ConfSecrets, backup_user};
use primacy_wire::{WireError, v1};
use std::path::{Path, PathBuf};

/// Prints the lines that a member's redis.conf needs
///
/// With these lines, a server that boots refuses writes until Primacy opens it at run time. Primacy never
/// rewrites the file. Append the lines to redis.conf, or include them from it.
#[derive(Debug, Args)]
#[command(after_long_help = "Examples:
  primacy redis-conf --group features --member east-a                    as the cluster knows the group
  primacy redis-conf --group features --member east-a -f groups.toml     before the group is applied
  primacy redis-conf --group features --member east-a -f groups.toml -c node.toml
                                                                         with the ACL user of node.toml
  primacy redis-conf --group features --member east-a --backup-password-file backup.password
                                                                         with a user for redis-cli --rdb
  primacy redis-conf --group features --member east-a --only users       the lines for an aclfile
  primacy redis-conf --group features --member east-a --systemd          the drop-in for the server's unit")]
pub(crate) struct RedisConfArgs {
    /// The group
    #[arg(long, value_name = "GROUP")]
    group: String,

    /// The member
    #[arg(long, value_name = "MEMBER")]
    member: String,

    /// Read the group from this file instead of asking a node
    #[arg(short, long, value_name = "FILE")]
    file: Option<PathBuf>,

    /// Read the user and password of the members from this node's configuration
    #[arg(short, long, value_name = "FILE")]
    config: Option<PathBuf>,

    /// Add a user `primacy-backup` for backups by `redis-cli --rdb`, with the password in this file
    #[arg(long, value_name = "FILE")]
    backup_password_file: Option<PathBuf>,

    /// For a server with an aclfile: print only the lines for redis.conf, or only those for the aclfile
    #[arg(long, value_name = "PART")]
    only: Option<Part>,

    /// Print a drop-in for the systemd unit of the server instead; it moves the primary away before the
    /// server stops
    #[arg(long, conflicts_with_all = ["config", "backup_password_file", "only"])]
    systemd: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Part {
    Settings,
    Users,
}

/// The user that Primacy logs in as, if no configuration names another.
const USERNAME: &str = "primacy";

pub(crate) async fn run(args: RedisConfArgs, ask: &Ask) -> Result<(), Failure> {
    let spec = match &args.file {
        Some(path) => from_file(path, &args.group)?,
        None => from_cluster(&args.group, ask).await?,
    };
    let member: MemberName =
        args.member.parse().map_err(|error| Failure::usage(format!("--member: {error}")))?;
    if args.systemd {
        if spec.member(&member).is_none() {
            return Err(Failure::usage(format!("group {} has no member {member}", spec.name)));
        }
        ask.screen.write(&drop_in(&spec.name, &member))?;
        return Ok(());
    }
    let secrets = secrets(args.config.as_deref(), &spec.name)?;
    let mut lines = primacy_redis::redis_conf(&spec, &member, &secrets)
        .map_err(|error| Failure::usage(error.to_string()))?;
    if let Some(path) = &args.backup_password_file {
        let password = Secret::load(path).map_err(|problems| invalid_file(path, &problems))?;
        lines.push_str(&backup_user(password.expose()));
    }
    if let Some(part) = args.only {
        // An aclfile takes no comments.
        let belongs = |line: &&str| line.starts_with("user ") == (part == Part::Users);
        lines = lines.split_inclusive('\n').filter(belongs).collect();
    }
    ask.screen.write(&lines)?;
    Ok(())
}

/// A server that stops saves its data first, however long that takes, and serves no client meanwhile. So the
/// drop-in moves the primary away before.
fn drop_in(group: &GroupName, member: &MemberName) -> String {
    format!(
        "# Primacy: group {group}, member {member}.
# Save as /etc/systemd/system/redis-server.service.d/primacy.conf, then run `systemctl daemon-reload`.
[Unit]
# The server stops before the node on this host does.
After=primacy.service

[Service]
# Where no node runs on this host, name the nodes:
# Environment=PRIMACY_ENDPOINTS=HOST:7101,HOST:7101
ExecStop=
ExecStop=-/usr/local/bin/primacy switchover {group} --from {member} --reason 'the server stops'
# Debian's unit lets the service run no program but the server.
ExecPaths=/usr/local/bin/primacy
# The server saves its data then, and must not be killed while it does.
TimeoutStopSec=infinity
"
    )
}

fn from_file(path: &Path, group: &str) -> Result<GroupSpec, Failure> {
    let groups = GroupsFile::load(path).map_err(|problems| invalid_file(path, &problems))?;
    let known: Vec<&str> = groups.iter().map(|spec| spec.name.as_str()).collect();
    let unknown = format!("{} has no group {group}; it has {}", path.display(), known.join(", "));
    groups.into_iter().find(|spec| spec.name.as_str() == group).ok_or_else(|| Failure::usage(unknown))
}

async fn from_cluster(group: &str, ask: &Ask) -> Result<GroupSpec, Failure> {
    let request = v1::StatusRequest { group: Some(group.to_owned()) };
    let answer = ask.client.admin().status(request).await.map_err(|error| failure_of(&error))?;
    let spec = answer.groups.into_iter().find_map(|status| status.spec);
    understood(spec.ok_or_else(|| WireError::missing("groups.spec")).and_then(GroupSpec::try_from))
}

fn secrets(config: Option<&Path>, group: &GroupName) -> Result<ConfSecrets, Failure> {
    let Some(path) = config else {
        return Ok(ConfSecrets { username: USERNAME.to_owned(), password: None });
    };
    let config = NodeConfig::load(path).map_err(|problems| invalid_file(path, &problems))?;
    let credentials = config.redis.of(group);
    Ok(ConfSecrets {
        username: credentials.username.clone().unwrap_or_else(|| USERNAME.to_owned()),
        password: credentials.passwords(),
    })
}
