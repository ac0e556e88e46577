use super::{ask, invalid_file, now_us};
use crate::args::Global;
use crate::exit::Failure;
use crate::screen::Screen;
use crate::show::printable;
use clap::Args;
use primacy_core::{Address, GroupName, SiteName, WallTime};
use primacy_node::config::Secret;
use primacy_sentinel::import::{self, ImportError, Watched};
use primacy_tls::{Protocol, Tls};
use std::collections::BTreeMap;
use std::path::PathBuf;
use tokio::net::TcpStream;

/// Reads the groups of a running Redis Sentinel, and prints groups.toml with the steps of the move
///
/// It changes nothing. With --ca-file it speaks TLS to the Sentinel, and writes the servers as rediss://.
#[derive(Debug, Args)]
#[command(after_long_help = "Examples:
  primacy import-sentinel 10.0.0.1:26379 > groups.toml
  primacy import-sentinel 10.0.0.1:26379 --site 10.0.0.1=east,10.0.1.1=north,10.0.2.1=west")]
pub(crate) struct ImportSentinelArgs {
    /// One of the Sentinels
    #[arg(value_name = "HOST:PORT")]
    sentinel: Address,

    /// The site of a host, or of one HOST:PORT; without it each host is a site of its own
    #[arg(long, value_name = "HOST=SITE,...", value_delimiter = ',', value_parser = site)]
    site: Vec<(String, SiteName)>,

    /// A file with the password of the Sentinel
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,

    /// The user of that password
    #[arg(long, value_name = "NAME", requires = "password_file")]
    username: Option<String>,
}

fn site(text: &str) -> Result<(String, SiteName), String> {
    let (host, site) = text.split_once('=').ok_or("write HOST=SITE, such as 10.0.0.1=east")?;
    Ok((host.to_owned(), site.parse::<SiteName>().map_err(|error| error.to_string())?))
}

const STEPS: &str = "\
# The move from Redis Sentinel. The servers go on serving, and clients need no change.
#
# 1. Check each `site` below: servers that can fail together have the same one.
# 2. Start a node at each of three sites, still without `sentinel` in node.toml: deploy/manual/install.md
# 3. Give each server the lines of `primacy redis-conf`: deploy/manual/adopt.md, steps 3 to 5. Until the next
#    step, Sentinel may lack the rights for a failover.
# 4. Stop every Sentinel: systemctl disable --now redis-sentinel
# 5. primacy apply -f groups.toml
# 6. Add `sentinel = \"0.0.0.0:26379\"` under [node], and restart one node after the other.
#
# From step 4 to step 6 clients keep their connections, but cannot look up the primary. deploy/manual/sentinel.md
# says how to avoid that.
";

pub(crate) async fn run(args: ImportSentinelArgs, global: &Global, screen: Screen) -> Result<(), Failure> {
    let password = args
        .password_file
        .as_ref()
        .map(|file| Secret::load(file).map_err(|problems| invalid_file(file, &problems)));
    let password = password.transpose()?;
    let login: Vec<&str> =
        args.username.as_deref().into_iter().chain(password.as_ref().map(Secret::expose)).collect();
    let tls = ask::files(global)?.map(|files| Tls::new(&files.read()?, WallTime(now_us())));
    let tls = tls.transpose().map_err(|e| Failure::usage(e.reason).remedy(e.remedy))?;
    let read = async {
        let stream = TcpStream::connect(args.sentinel.authority()).await?;
        match &tls {
            Some(tls) => {
                import::read(tls.connect(stream, &args.sentinel.host, Protocol::Other).await?, &login).await
            }
            None => import::read(stream, &login).await,
        }
    };
    let read = tokio::time::timeout(global.timeout, read).await;
    let groups = read.unwrap_or_else(|_| Err(ImportError::Io(std::io::ErrorKind::TimedOut.into()))).map_err(
        |error| {
            let remedy = match &error {
                ImportError::Refused(why) if why.starts_with("NOAUTH") || why.starts_with("WRONGPASS") => {
                    "name the password of the Sentinel: --password-file"
                }
                _ => "name the port of a Sentinel, often 26379; if it speaks TLS, add --ca-file",
            };
            Failure::failed(printable(&format!("{} cannot be read: {error}", args.sentinel))).remedy(remedy)
        },
    )?;
    if groups.is_empty() {
        return Err(
            Failure::failed(format!("{} watches no group", args.sentinel)).remedy("name another Sentinel")
        );
    }
    let mut sites = args.site.into_iter().map(|(host, site)| (host, site.to_string())).collect();
    let groups = groups.iter().map(|group| toml(group, &mut sites, tls.is_some()));
    Ok(screen.write(&(STEPS.to_owned() + &groups.collect::<Result<String, _>>()?))?)
}

/// `sites` gets a name for each host that has none.
fn toml(group: &Watched, sites: &mut BTreeMap<String, String>, tls: bool) -> Result<String, Failure> {
    let name = GroupName::new(&*group.name).map_err(|error| {
        Failure::failed(format!("a group has a name that Primacy does not take: {error}"))
            .remedy("rename it in Sentinel and in its clients")
    })?;
    let mut parts =
        vec![format!("\n[[redis]]\nname       = \"{name}\"\ndown_after = \"{}ms\"\n", group.down_after_ms)];
    let mut members: BTreeMap<String, u32> = BTreeMap::new();
    for server in &group.servers {
        let (address, next) =
            (Address { tls, ..server.address.clone() }, format!("site-{}", sites.len() + 1));
        let site = sites.get(&address.authority()).cloned();
        let site = site.unwrap_or_else(|| sites.entry(address.host.clone()).or_insert(next).clone());
        let number = members.entry(site.clone()).and_modify(|number| *number += 1).or_insert(1);
        let note = if server.is_down {
            "# Sentinel does not reach this server: start it, or remove this member.\n"
        } else {
            ""
        };
        parts.push(format!(
            "\n{note}[[redis.member]]\nname     = \"{site}-{number}\"\nsite     = \"{site}\"\naddress  = {:?}\npriority = {}\n",
            address.to_string(),
            server.priority
        ));
    }
    Ok(parts.concat())
}
