//! `leaves_failing_site`: a site that keeps failing loses the primary and the copy that replies wait for. It gets neither
//! back soon, and no leader hands over to it.

use crate::incident::Incident;
use crate::setup::{member_number, node_number};
use crate::world::World;

pub(crate) fn look(world: &mut World) {
    let Some(primary) = world.truth.group().and_then(|group| group.primary.as_ref()) else { return };
    let site_of = |member| world.setup.members[member_number(member)];
    let work = [
        ("the primary", Some(site_of(&primary.member))),
        ("the remote copy", primary.copy_node.map(|node| world.setup.nodes[node_number(node)])),
        ("the synchronous standby", primary.sync_standby.as_ref().map(|standby| site_of(&standby.member))),
    ];
    for (what, site) in work {
        if let Some(site) = site {
            has_work(world, site, what);
        }
    }
}

pub(crate) fn has_work(world: &mut World, site: usize, what: &str) {
    if let Some(Incident::Flapping(flapping)) = world.setup.incident
        && flapping.site == site
        && world.now >= flapping.left_by
    {
        world.violate("leaves_failing_site", format!("{what} is at {}", crate::setup::site(site)));
    }
}
