//! The configuration files of the nodes and servers of a seed, as an operator would write them.

use crate::defect::Defect;
use crate::setup::Setup;
use primacy_config::{Credentials, NodeConfig, Secret};
use primacy_core::{
    Durability, FailoverMode, GroupKind, GroupName, GroupSpec, MaxLoss, MemberName, MemberSpec, Probe,
    RedisSpec, SiteName,
};
use primacy_redis::{ConfSecrets, redis_conf};
use primacy_sim::Dice;
use std::fmt::Write;
use std::path::Path;

const USER: &str = "primacy";
const PASSWORD: &str = "s3cret";

/// With longer delays than this the nodes use the profile for clusters across regions.
const LAN_MAX_US: u64 = 5_000;

/// The address at which a node answers other nodes.
fn node_address(node: u64) -> String {
    format!("192.0.2.{node}:7101")
}

/// The address at which replicas fetch a tail from a node.
pub(super) fn tail_address(node: u64) -> (String, u16) {
    (format!("192.0.2.{node}"), 7102)
}

/// The address of the server at a site. These address ranges are reserved for
/// documentation, so no machine has them.
pub(super) fn server_address(site: u64) -> String {
    format!("198.51.100.{site}:6379")
}

/// The `node.toml` of a node.
pub(crate) fn node_config(setup: &Setup, node: u64, defect: Option<Defect>) -> Option<NodeConfig> {
    let profile = if setup.link_quality.delay_max_us > LAN_MAX_US { "wan" } else { "lan" };
    let at = node_address(node);
    let mut text = format!(
        "[node]\nid = {node}\nsite = \"site-{node}\"\ndata_dir = \"/nowhere\"\nlisten = \"{at}\"\n\
         [cluster]\nname = \"simulated\"\nprofile = \"{profile}\"\n"
    );
    for peer in 1..=setup.nodes {
        // Writing to a string cannot fail.
        let _ = writeln!(
            text,
            "[[cluster.peer]]\nid = {peer}\nsite = \"site-{peer}\"\naddress = \"{}\"",
            node_address(peer)
        );
    }
    let mut config = NodeConfig::parse(&text, Path::new("/")).ok()?;
    if defect == Some(Defect::LongLease) && node > 1 {
        config.cluster.timings.lease_ttl *= 6;
    }
    config.redis.default = Credentials {
        username: Some(USER.to_owned()),
        password: Some(Secret::new(PASSWORD)),
        ..Credentials::default()
    };
    Some(config)
}

/// The group: one server at each of the first two or three sites.
pub(super) fn spec(setup: &Setup) -> Option<GroupSpec> {
    let mut dice = Dice::new(setup.seed, 500);
    let member = |site: u64| {
        Some(MemberSpec {
            name: member_name(site)?,
            site: SiteName::new(format!("site-{site}")).ok()?,
            address: server_address(site).parse().ok()?,
            priority: 100,
            probe: Probe::Native,
        })
    };
    Some(GroupSpec {
        name: GroupName::new("features").ok()?,
        failover: FailoverMode::Automatic,
        down_after_ms: dice.pick(&[500, 1_000, 1_000, 2_000]),
        kind: GroupKind::Redis(RedisSpec {
            max_loss: dice.pick(&[MaxLoss::Any, MaxLoss::Bytes(0), MaxLoss::Auto]),
            durability: Dice::new(setup.seed, 501).pick(&[
                Durability::Async,
                Durability::Local,
                Durability::Site,
            ]),
            ..RedisSpec::default()
        }),
        members: (1..=dice.pick(&[2, 3, 3])).map(member).collect::<Option<Vec<_>>>()?,
        policy: primacy_core::Policy::default(),
    })
}

/// The member at a site.
pub(super) fn member_name(site: u64) -> Option<MemberName> {
    MemberName::new(format!("m{site}")).ok()
}

/// The site of a member.
pub(super) fn site_of(member: &MemberName) -> u64 {
    member.as_str().strip_prefix('m').and_then(|site| site.parse().ok()).unwrap_or(0)
}

/// The `redis.conf` of a member, as `primacy redis-conf` prints it.
pub(super) fn server_conf(spec: &GroupSpec, site: u64) -> Option<String> {
    let secrets = ConfSecrets { username: USER.to_owned(), password: Some(PASSWORD.into()) };
    redis_conf(spec, &member_name(site)?, &secrets).ok()
}
