//! `adopt --from`: writes the shards of a running Redis Cluster into groups.toml.

use crate::command::adoption::GroupArgs;
use crate::command::import_sentinel::HostSite;
use crate::command::{Ask, cert, invalid_file};
use crate::exit::Failure;
use crate::show::adoption::AdoptionReport;
use crate::show::apply::{problem_reports, problems_text};
use primacy_config::{GroupsFile, Peer, rewrite};
use primacy_core::{Address, GroupName, GroupSpec, MemberName, MemberSpec, Probe, Shard, SiteName};
use primacy_node::credentials::access_for;
use primacy_redis::adoption::Discovery;
use std::io::ErrorKind;
use std::os::unix::fs::PermissionsExt;

/// The present primary is the preferred one, so that a failback spreads the primaries as they are now.
const PRIORITIES: [u32; 2] = [100, 90];

/// Returns all shards of the new file. A dry run does not write it.
pub(super) async fn write_shards(
    of: &GroupArgs,
    from: &Address,
    sites: &[HostSite],
    report: &mut AdoptionReport,
    ask: &Ask,
) -> Result<Vec<GroupSpec>, Failure> {
    let (path, config, name) = (of.groups_path(), of.node_config()?, &of.group);
    let mut text = match primacy_config::read_text(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
        read => {
            read.map_err(|error| Failure::usage(format!("{} cannot be read: {error}", path.display())))?
        }
    };
    let mut listed = GroupsFile::parse(&text).map_err(|problems| invalid_file(&path, &problems))?;
    listed.retain(|spec| of.names(spec));
    check_file(of, &listed, &of.specs_in_cluster(ask).await?)?;
    let mut numbers =
        Shard::NUMBERS.filter(|n| listed.iter().filter_map(GroupSpec::shard).all(|shard| shard.number != *n));
    let first = GroupName::new(format!("{name}-1")).map_err(|error| Failure::usage(error.to_string()))?;
    let known: Vec<_> =
        listed.iter().flat_map(|spec| &spec.members).map(|member| member.address.clone()).collect();
    let access = &of.operator(&access_for(&config.redis, &first))?;
    let found =
        Discovery { from, known: &known, access, within: ask.timeout }.run().await.map_err(|error| {
            Failure::refused("servers", format!("{} cannot be read: {}", error.key, error.reason))
                .remedy(error.remedy)
        })?;
    let mut lines = found.notes;
    let shards = found.shards.iter().map(|addresses| members(addresses, sites, &config.cluster.peers));
    let shards = shards.collect::<Result<Vec<_>, _>>()?;
    for members in &shards {
        let number = numbers.next().ok_or_else(|| Failure::usage(format!("{name} has too many shards")))?;
        text = rewrite::with_shard(&text, name, number, members);
        let members: Vec<_> =
            members.iter().map(|member| format!("{} ({})", member.name, member.address)).collect();
        lines.push(format!("the new shard {name}-{number} has {}", members.join(", ")));
    }
    let groups = GroupsFile::parse(&text).map_err(|problems| {
        let problems = problem_reports(&problems.0);
        Failure::refused("servers", format!("{name} cannot be adopted as it is; nothing was changed\n  {}\n{}", lines.join("\n  "), problems_text(&problems)))
            .remedy("give each shard a replica at another site, by `redis-cli --cluster add-node` or CLUSTER REPLICATE")
    })?;
    report.notes.extend(lines);
    if listed.is_empty() {
        report.notes.push(
            "a lost standby leaves CLUSTER SLOTS within seconds, but CLUSTER NODES flags it only after an hour; connect \
             clients that choose replicas by that flag through gates"
                .to_owned(),
        );
    }
    if !found.shards.is_empty() {
        let mode = path.metadata().map_or(0o644, |file| file.permissions().mode() & 0o777);
        let written = if of.dry_run {
            cert::foresee_write(&path).map(|line| format!("{line}, which `primacy redis-conf` needs"))
        } else {
            cert::write(&path, &text, mode).map(|file| format!("wrote {file}"))
        };
        report.notes.push(written.map_err(|why| why.remedy("name a file that you may write by --file"))?);
    }
    of.specs_among(groups)
}

/// A shard that the file lacks would get another number, and lose its settings.
fn check_file(of: &GroupArgs, in_file: &[GroupSpec], in_cluster: &[GroupSpec]) -> Result<(), Failure> {
    if in_file.iter().chain(in_cluster).any(|spec| spec.name == of.group) {
        return Err(Failure::usage(format!(
            "{} is one group, and --from needs the name of a Redis Cluster",
            of.group
        )));
    }
    in_cluster.iter().find(|known| in_file.iter().all(|spec| spec.name != known.name)).map_or(
        Ok(()),
        |known| {
            Err(Failure::usage(format!(
                "{} lacks {}, which is adopted already",
                of.groups_path().display(),
                known.name
            ))
            .remedy("name the file that was applied last by --file"))
        },
    )
}

fn members(addresses: &[Address], sites: &[HostSite], peers: &[Peer]) -> Result<Vec<MemberSpec>, Failure> {
    let mut members = Vec::<MemberSpec>::new();
    for address in addresses {
        let site = site_of(address, sites, peers).ok_or_else(|| {
            Failure::usage(format!("the site of {address} is not known"))
                .remedy(format!("add --site {}=SITE, and so for each host without a node", address.host))
        })?;
        let letter =
            ('a'..='z').nth(members.iter().filter(|member| member.site == site).count()).unwrap_or('z');
        let name =
            MemberName::new(format!("{site}-{letter}")).map_err(|error| Failure::usage(error.to_string()))?;
        let priority = PRIORITIES[members.len().min(1)];
        members.push(MemberSpec { name, site, address: address.clone(), priority, probe: Probe::Native });
    }
    Ok(members)
}

/// The site decides what survives a loss, so it is never guessed.
fn site_of(address: &Address, given: &[HostSite], peers: &[Peer]) -> Option<SiteName> {
    let named = |key: &str| given.iter().find(|one| one.host == key).map(|one| &one.site);
    let mut beside =
        peers.iter().filter(|peer| peer.address.parse::<Address>().is_ok_and(|at| at.host == address.host));
    let of_node = beside.next().map(|peer| &peer.site).filter(|site| beside.all(|peer| peer.site == **site));
    named(&address.authority()).or_else(|| named(&address.host)).or(of_node).cloned()
}
