//! Distant sites on this machine, each the home of one Redis group.

use std::time::Duration;

use anyhow::{Context, Result};
use futures::future::try_join_all;

use crate::coordinator::{Cluster, ClusterOptions};
use crate::deployment::{printed_config, write_groups_toml};
use crate::distance::Distance;
use crate::redis_group::{RedisGroup, groups_toml};
use crate::redis_server::RedisOptions;
use crate::{ports, workdir::Workdir};

/// Nodes, Redis servers, and the relay between them. Dropping it kills all processes and removes their data.
#[derive(Debug)]
pub struct SpreadDeployment {
    /// The nodes.
    pub cluster: Cluster,
    /// The groups. The n-th is at home at the n-th site, and has a member at each site.
    pub groups: Vec<RedisGroup>,
    /// The relay between the sites. The command line and the clients of this process do not pass through it.
    pub distance: Distance,
    // Last, so that the processes end before their data is removed.
    _workdir: Workdir,
}

impl SpreadDeployment {
    /// Starts all processes, and applies the groups that `options.gates` names, each with the lines `settings`.
    pub async fn start(options: ClusterOptions, rtt: Duration, settings: &[String]) -> Result<Self> {
        let (workdir, distance) = (Workdir::create()?, Distance::new(rtt));
        let cluster =
            Cluster::start(ClusterOptions { distance: Some(distance.clone()), ..options.clone() }).await?;
        let (mut text, mut starting) = (String::new(), Vec::new());
        for (home, name) in options.gates.iter().enumerate() {
            let sites = options.sites.iter().cycle().skip(home).take(options.sites.len());
            let places: Vec<_> = sites.map(|site| Ok((site, ports::free()?))).collect::<Result<_>>()?;
            let fronts: Vec<_> =
                places.iter().map(|(site, port)| (site, Distance::front(&port.to_string()))).collect();
            text +=
                &groups_toml(name, settings, fronts.iter().map(|(site, at)| (site.as_str(), at.as_str())));
            let (path, mut members) = (write_groups_toml(&workdir, &text)?, Vec::new());
            for (site, port) in places {
                let member = RedisGroup::member_name(site);
                let config = printed_config(&cluster, &path, name, &member).await?;
                let server = RedisOptions::new(&member, workdir.path().join(name).join(&member));
                let credentials = options.redis.clone();
                members
                    .push((site.clone(), RedisOptions { port: Some(port), config, credentials, ..server }));
            }
            starting.push(RedisGroup::start(name, members));
        }
        let groups = try_join_all(starting).await?;
        for group in &groups {
            for site in &options.sites {
                let server = group.member(&RedisGroup::member_name(site))?;
                distance.place(site, server.process(), server.address())?;
            }
        }
        let apply = ["apply".into(), "-f".into(), write_groups_toml(&workdir, &text)?.into_os_string()];
        cluster.cli().run(apply).await?.success().context("cannot apply the groups")?;
        Ok(Self { cluster, groups, distance, _workdir: workdir })
    }
}
