//! The node, the members and the files of a new host, after the model of another one.

use super::cluster::ClusterSnapshot;
use super::directory::{HostDirectory, HostStage, InitDirectory, JOINING, read};
use super::goal::{Goal, NextDirectory};
use crate::command::init::SERVER_PORT;
use crate::command::init::backup;
use crate::command::init::hosts::{self, File, PUBLIC, SECRET, SERVER_TLS_DIRECTORY, file};
use crate::command::redis_conf::USERNAME;
use crate::command::{cert, invalid_file};
use crate::exit::Failure;
use primacy_config::{GroupsFile, Peer, Secret, rewrite};
use primacy_core::{Address, GroupSpec, MemberName, MemberSpec, NodeId, Probe, SiteName};
use primacy_redis::{ApplicationUsers, ConfSecrets};
use std::collections::BTreeSet;

/// What a new host gets besides its node.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum HostRole {
    /// Servers and gates.
    Full,
    /// Nothing.
    Arbiter,
}

/// Gives the goal a new node on `host`. Writes nothing.
pub(super) fn complete(
    mut goal: Goal,
    host: &str,
    role: HostRole,
    directory: &InitDirectory,
    cluster: &ClusterSnapshot,
) -> Result<Goal, Failure> {
    let servers =
        |of: &HostDirectory| cluster.members().filter(|member| member.address.host == of.host()).count();
    let models = || {
        directory.all().filter(|of| match role {
            HostRole::Full => of.path.join("redis.conf").exists(),
            HostRole::Arbiter => of.node.is_arbiter,
        })
    };
    let fullest = models()
        .max_by_key(|of| servers(of))
        .ok_or_else(|| unsupported("no directory of a site has a redis.conf"))?;
    let model = models().find(|of| of.name == goal.name).unwrap_or(fullest);
    let ids = directory.all().map(|of| of.node.id).chain(cluster.peers().map(|node| node.id));
    let id = NodeId(ids.chain(cluster.settings.retired_nodes.iter().copied()).max().map_or(1, |id| id.0 + 1));
    let address = Address { host: host.to_owned(), port: model.node.listen.port(), tls: false }.authority();
    let node = Peer { id, site: goal.site.clone(), address };
    goal.node = Some(node.clone());
    let name = unused_name(&goal.site, directory, cluster)?;
    let is_new_host = cluster.members().all(|member| member.site != goal.site)
        || (goal.name != goal.site && directory.of(&goal.name).is_none());
    for spec in cluster.groups.iter().map(|group| &group.spec).filter(|_| role == HostRole::Full) {
        let like = if is_new_host { standby_like(spec, &fullest.host()) } else { predecessor(&goal, spec)? };
        let Some(like) = like else { continue };
        if spec.shard().is_some() {
            return Err(unsupported(&format!(
                "`setup` installs no server of a Redis Cluster, as {} needs",
                spec.name
            )));
        }
        if like.address.tls && !has_tls_of_init(model)? {
            return Err(unsupported(&format!(
                "the servers of {} speak TLS, and the redis.conf of {} has no certificate in {SERVER_TLS_DIRECTORY}",
                spec.name, model.name
            )));
        }
        // At the same address a member keeps its name, like a server that comes back empty.
        let member = if goal.is_on_host(&like) {
            like
        } else {
            MemberSpec { name: name.clone(), site: goal.site.clone(), ..moved(like, host) }
        };
        goal.members.insert(spec.name.clone(), member);
    }
    if role == HostRole::Full && goal.members.values().all(|member| member.address.port != SERVER_PORT) {
        return Err(unsupported(&format!("`setup` needs a member on the port {SERVER_PORT} of the host")));
    }
    goal.directory = Some(NextDirectory::New(files(&goal, &node, model, directory, cluster)?));
    Ok(goal)
}

fn has_tls_of_init(model: &HostDirectory) -> Result<bool, Failure> {
    Ok(model.path.join("certs").exists()
        && read(&model.path.join("redis.conf"))?.contains(SERVER_TLS_DIRECTORY))
}

fn unsupported(reason: &str) -> Failure {
    Failure::usage(reason)
        .remedy("install this host by hand (deploy/manual/sites.md); a former node returns by `primacy cluster rejoin`")
}

/// The member on `host`, with a priority that takes no group from its home. A Kafka cluster does not come with a site.
fn standby_like(spec: &GroupSpec, host: &str) -> Option<MemberSpec> {
    let like = spec.members.iter().find(|member| member.address.host == host && !spec.is_kafka())?;
    let priority =
        spec.members.iter().map(|member| member.priority).filter(|priority| *priority > 0).min()?;
    Some(MemberSpec { priority, ..like.clone() })
}

fn predecessor(goal: &Goal, spec: &GroupSpec) -> Result<Option<MemberSpec>, Failure> {
    let all = || spec.members.iter().filter(|member| goal.is_on_host(member) || goal.removes(member));
    if all().map(|member| member.address.port).collect::<BTreeSet<_>>().len() > 1 {
        return Err(unsupported(&format!(
            "{} has several members on that host, and `setup` installs one",
            spec.name
        )));
    }
    if all().any(|member| {
        goal.removes(member) && member.addresses().iter().any(|at| at.host != member.address.host)
    }) {
        return Err(Failure::usage(format!(
            "a cluster of {} has brokers on the former host and on others",
            spec.name
        ))
        .remedy("take the former host out of its `bootstrap` first"));
    }
    Ok(all().max_by_key(|member| goal.is_on_host(member)).cloned())
}

fn moved(mut member: MemberSpec, host: &str) -> MemberSpec {
    host.clone_into(&mut member.address.host);
    if let Probe::Cluster { bootstrap } = &mut member.probe {
        for broker in bootstrap {
            host.clone_into(&mut broker.host);
        }
    }
    member
}

/// The server of a former member may still run, and would replicate again under its old name.
fn unused_name(
    site: &SiteName,
    directory: &InitDirectory,
    cluster: &ClusterSnapshot,
) -> Result<MemberName, Failure> {
    let files =
        directory.all().flat_map(|of| GroupsFile::load(&of.path.join("groups.toml")).unwrap_or_default());
    let used: BTreeSet<MemberName> = files
        .flat_map(|spec| spec.members)
        .chain(cluster.members().cloned())
        .map(|member| member.name)
        .collect();
    let endings = ('a'..='z').map(String::from).chain((1..=used.len()).map(|n| n.to_string()));
    let mut names = endings.filter_map(|ending| format!("{site}-{ending}").parse::<MemberName>().ok());
    names.find(|name| !used.contains(name)).ok_or_else(|| {
        Failure::usage(format!("{site} is too long for the names of its members"))
            .remedy("give the site a shorter name")
    })
}

fn files(
    goal: &Goal,
    node: &Peer,
    model: &HostDirectory,
    directory: &InitDirectory,
    cluster: &ClusterSnapshot,
) -> Result<Vec<File>, Failure> {
    let (site, dir, host) = (&goal.site, &goal.name, super::host_of(&node.address));
    let of_model = |name| read(&model.path.join(name));
    let specs: Vec<GroupSpec> = cluster.groups.iter().map(|group| goal.final_spec(&group.spec)).collect();
    // The new node takes the members of a site that it does not list from the cluster, and those may be about to change.
    let is_joining = |peer: &Peer| {
        directory
            .of(directory.name_of(peer))
            .is_some_and(|of| of.node.id == peer.id && of.stage == HostStage::Joining)
    };
    let mut peers: Vec<Peer> =
        cluster.peers().filter(|peer| peer.site != *site && !is_joining(peer)).collect();
    if peers.is_empty() {
        peers.extend(cluster.peers().filter(|peer| peer.address != node.address));
    }
    let password = model.path.join("redis.password");
    let password = Secret::load(&password).map_err(|problems| invalid_file(&password, &problems))?;
    let secrets = ConfSecrets { username: USERNAME.to_owned(), password: Some(password.expose().into()) };
    let mut files = vec![hosts::setup(dir)];
    if !model.node.is_arbiter {
        let mut common = of_model("redis.conf")?;
        if specs.iter().filter(|spec| spec.is_redis()).all(GroupSpec::copies_users) {
            common = without_users(&common);
        }
        files.extend(hosts::servers(dir, &host, &specs, &secrets, &common)?);
    }
    files.extend([
        file(
            &format!("{dir}/node.toml"),
            &rewrite::node(&of_model("node.toml")?, &model.node, node, &peers),
            PUBLIC,
        ),
        file(&format!("{dir}/groups.toml"), &directory.groups_text(&specs, &cluster.settings)?, PUBLIC),
        file(&format!("{dir}/redis.password"), &of_model("redis.password")?, SECRET),
        file(&format!("{dir}/{JOINING}"), "", PUBLIC),
    ]);
    for name in
        ["app.password", "app.password.old", "redis.password.old"].into_iter().chain(backup::HOST_FILES)
    {
        if model.path.join(name).exists() {
            files.push(file(&format!("{dir}/{name}"), &of_model(name)?, SECRET));
        }
    }
    if model.path.join("certs").exists() {
        let authority = cert::authority_in(directory.admin())
            .map_err(|failure| failure.remedy("put ca.crt and ca.key of `primacy init` back there"))?;
        files.extend(hosts::node_certificate(&authority, dir, node.id, &model.names.of(node.id), &host)?);
        if !model.node.is_arbiter && has_tls_of_init(model)? {
            files.extend(hosts::server_certificate(&authority, dir, &host)?);
        }
        for name in ["ca.crt", "ca.crl"] {
            files.push(file(&format!("{dir}/certs/{name}"), &read(&directory.admin().join(name))?, PUBLIC));
        }
    }
    Ok(files)
}

/// The new server gets its users from the primary. A line of the model may have one that was deleted since.
fn without_users(conf: &str) -> String {
    let has_no_user = |line: &&str| ApplicationUsers::parse(line, Some(USERNAME)).text().is_empty();
    conf.split_inclusive('\n').filter(has_no_user).collect()
}
