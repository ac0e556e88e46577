use super::adoption::usual;
use super::redis_conf::{from_file, member_of};
use super::{Ask, ask, invalid_file, stored_keys};
use crate::args::Global;
use crate::exit::Failure;
use crate::screen::Screen;
use clap::Args;
use primacy_config::{NodeConfig, TlsFiles};
use primacy_core::{DEFAULT_USER, GroupSpec, MemberSpec};
use std::ffi::OsString;
use std::io::ErrorKind;
use std::os::unix::process::CommandExt;
use std::process::Command;

const PASSWORD_VARIABLE: &str = "REDISCLI_AUTH";

/// Runs redis-cli at a server, with the certificate and the password that it needs
///
/// On the host of a node it takes both from node.toml. Elsewhere it takes your certificate, and the password in
/// REDISCLI_AUTH. Use it to look into a server. Write through a gate, because only that makes a write safe.
#[derive(Debug, Args)]
#[command(after_long_help = "Examples:
  primacy redis-cli                                    the server on this host
  primacy redis-cli --member west-a INFO memory
  primacy redis-cli --user primacy ACL LIST            as the nodes' user, which may change users")]
pub(crate) struct RedisCliArgs {
    /// The group; by default the only Redis group
    #[arg(long, value_name = "GROUP")]
    group: Option<String>,

    /// The member; by default the one on this host
    #[arg(long, value_name = "MEMBER")]
    member: Option<String>,

    /// The options of redis-cli, and its command
    #[arg(value_name = "WORD", trailing_var_arg = true, allow_hyphen_values = true)]
    words: Vec<OsString>,
}

pub(crate) async fn run(args: RedisCliArgs, global: &Global, screen: Screen) -> Result<(), Failure> {
    let found = Some(usual("node.toml")).filter(|path| global.ca_file.is_none() && path.exists());
    let global = &Global { as_node: global.as_node.clone().or(found), ..global.clone() };
    let load =
        |path: &std::path::PathBuf| NodeConfig::load(path).map_err(|problems| invalid_file(path, &problems));
    let config = global.as_node.as_ref().map(load).transpose()?;
    let spec = match (config.as_ref().and_then(|config| config.node.groups_file.as_ref()), &args.group) {
        (Some(file), None) => from_file(file, None)?,
        (_, Some(group)) => Ask::new(global, screen)?.spec_of(group).await?,
        (None, None) => {
            let groups = stored_keys::stored(&Ask::new(global, screen)?.client).await?;
            let groups: Vec<GroupSpec> = groups.into_values().filter(GroupSpec::is_redis).collect();
            let only = <[GroupSpec; 1]>::try_from(groups);
            let [only] = only.map_err(|_| Failure::usage("no group is named").remedy("add --group"))?;
            only
        }
    };
    let name = member_of(&spec, args.member.as_deref(), config.as_ref())?;
    let member = spec.member(&name).filter(|_| spec.is_redis()).ok_or_else(|| {
        Failure::usage(format!("{} has no Redis server {name}", spec.name))
            .remedy(format!("name one that `primacy status {0}` lists, with --group {0}", spec.name))
    })?;
    let files = match &config {
        Some(config) => config.redis.of(&spec.name).tls.as_ref().map(|tls| tls.files.clone()),
        None => ask::files(global)?,
    };
    let (options, password) =
        (options(member, files)?, config.and_then(|config| password(&config, &spec, &args.words)));
    for program in ["redis-cli", "valkey-cli"] {
        let variable = password.iter().map(|password| (PASSWORD_VARIABLE, password));
        let error = Command::new(program).args(&options).args(&args.words).envs(variable).exec();
        if error.kind() != ErrorKind::NotFound {
            return Err(Failure::failed(format!("{program} cannot be started: {error}")));
        }
    }
    Err(Failure::failed("neither redis-cli nor valkey-cli is installed")
        .remedy("install redis-tools or valkey-tools"))
}

fn options(member: &MemberSpec, files: Option<TlsFiles>) -> Result<Vec<OsString>, Failure> {
    let address = &member.address;
    let mut options: Vec<OsString> =
        ["-h", &address.host, "-p", &address.port.to_string()].map(Into::into).into();
    if address.tls {
        let TlsFiles { ca, own, .. } = files.ok_or_else(|| {
            Failure::usage(format!("{} speaks TLS, and no authority is named", member.name)).remedy(
                "add --ca-file, --cert-file and --key-file, or run this as root on the host of a node",
            )
        })?;
        options.extend(["--tls".into(), "--cacert".into(), ca.into()]);
        options.extend(
            own.into_iter()
                .flat_map(|(cert, key)| ["--cert".into(), cert.into(), "--key".into(), key.into()]),
        );
    }
    Ok(options)
}

/// The password of the nodes if `words` name their user, and else that of applications. None if the caller has set one.
fn password(config: &NodeConfig, spec: &GroupSpec, words: &[OsString]) -> Option<String> {
    if std::env::var_os(PASSWORD_VARIABLE).is_some() {
        return None;
    }
    let of_nodes = config.redis.of(&spec.name);
    if of_nodes.username.as_deref().is_some_and(|user| words.windows(2).any(|pair| pair == ["--user", user]))
    {
        return Some(of_nodes.password.as_ref()?.expose().to_owned());
    }
    let (_, section) = config.passwords_of(&spec.name)?;
    Some(section.users.iter().find(|user| user.name == DEFAULT_USER)?.passwords.first().to_owned())
}
