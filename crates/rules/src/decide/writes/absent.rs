//! The servers and nodes that a group lacks now, and the hosts on which an operator brings them back.

use crate::decide::detect::{self, Health};
use crate::decide::short_leases::Obstacle;
use crate::decide::{lost_sites, standby_confirmation};
use primacy_core::servers::tuning::MIB;
use primacy_core::state::findings::Remedy;
use primacy_core::view::{MemberStatus, View};
use primacy_core::{Group, MemberSpec, Moment, NodeId, SiteName};

/// What is wrong, and the work that ends it.
type Absence = (String, String);

/// The work that brings back every member that is missing, with the nodes beside them; none if nothing is missing.
pub(crate) fn all_members(group: &Group, view: &View, now: Moment) -> Option<Remedy> {
    let missing = group.spec.members.iter().filter_map(|member| absence(group, member, view, now));
    joined(missing).map(|(_, work)| Remedy::Repair(work))
}

/// The work that brings one member back, with the nodes beside it; none if nothing of that is missing.
pub(crate) fn work(group: &Group, member: &MemberSpec, view: &View, now: Moment) -> Option<Remedy> {
    absence(group, member, view, now).map(|(_, work)| Remedy::Repair(work))
}

/// One remedy for each `wanted` standby that is missing. If none is, one for each that has yet to catch up.
pub(crate) fn any_standby(
    group: &Group,
    view: &View,
    now: Moment,
    wanted: impl Fn(&MemberSpec) -> bool,
) -> Vec<Remedy> {
    let Some(primary) = group.primary_member() else { return Vec::new() };
    let standbys = || group.spec.members.iter().filter(|m| m.name != primary.name && wanted(m));
    let mut works: Vec<String> = standbys().filter_map(|m| Some(absence(group, m, view, now)?.1)).collect();
    if works.is_empty() {
        works.extend(standbys().map(|m| catch_up(group, primary, m)));
    }
    works.dedup();
    works.into_iter().map(Remedy::Repair).collect()
}

/// What is missing at the other sites than the primary's, in brackets or empty, and at least one remedy.
pub(crate) fn second_site(group: &Group, view: &View, now: Moment) -> (String, Vec<Remedy>) {
    let home = group.primary_member().map(|primary| &primary.site);
    let is_remote = |member: &MemberSpec| Some(&member.site) != home && member.priority > 0;
    let remote = group.spec.members.iter().filter(|member| is_remote(member));
    let cause = joined(remote.filter_map(|member| absence(group, member, view, now)));
    let mut remedies = any_standby(group, view, now, is_remote);
    if remedies.is_empty() {
        remedies.push(Remedy::edit_groups("add a member at another site"));
    }
    (cause.map_or_default(|(cause, _)| format!(" ({cause})")), remedies)
}

/// What lets the gates fence the primary again.
pub(crate) fn against_obstacle(group: &Group, obstacle: &Obstacle, view: &View, now: Moment) -> Vec<Remedy> {
    let primary =
        group.primary.as_ref().map_or_else(|| "the primary".to_owned(), |it| group.spec.locate(&it.member));
    vec![match obstacle {
        Obstacle::Durability => Remedy::edit_groups("set durability = \"site\""),
        Obstacle::DirectClient => Remedy::repair(format!("connect every client of {primary} to a gate")),
        Obstacle::Relay(id, _) => Remedy::repair(format!("upgrade the node {}", node(*id, view))),
        Obstacle::NoRemoteCopy => return second_site(group, view, now).1,
        Obstacle::StandbyMissing(name) => return any_standby(group, view, now, |m| m.name == *name),
        Obstacle::NodeSilent(id) => Remedy::repair(format!("start the node {}", node(*id, view))),
        Obstacle::Unchecked => {
            Remedy::repair(format!("if that lasts, let the gates reach {primary} without NAT"))
        }
    }]
}

/// `n2 at north (10.0.0.3)`. Only the view of a leader has the hosts.
pub(crate) fn node(id: NodeId, view: &View) -> String {
    let site = view.nodes.get(&id).or_else(|| view.learners.get(&id));
    let host = view.hosts.get(&id).map_or_default(|host| format!(" ({host})"));
    site.map_or_else(|| format!("n{id}"), |site| format!("n{id} at {site}{host}"))
}

/// What is missing of a member and of the nodes at its site.
fn absence(group: &Group, member: &MemberSpec, view: &View, now: Moment) -> Option<Absence> {
    let MemberSpec { name, site, .. } = member;
    // Its host must stay off, because it has a node of the former cluster.
    if lost_sites::lacks_a_node(group, member, view) {
        let work = format!("replace the site {site} by deploy/manual/refound.md");
        return Some((format!("{name} was declared lost"), work));
    }
    joined(server(group, member, view, now).into_iter().chain(silent_site(site, view, now)))
}

fn server(group: &Group, member: &MemberSpec, view: &View, now: Moment) -> Option<Absence> {
    let (name, health) = (&member.name, |m: &MemberSpec| detect::verdict(group, &m.name, view, now).health);
    let start = || Remedy::start_server(&group.spec, member);
    let Some((_, status)) = view.answer(&group.spec.name, name, now) else {
        return match health(member) {
            Health::Busy => None,
            Health::Dead => Some((format!("{name} is down"), start().to_string())),
            Health::Up
            | Health::Unseen
            | Health::Suspected
            | Health::Silent
            | Health::Restarted
            | Health::Demoted => {
                Some((format!("{name} does not answer"), format!("{} or mend the network to it", start())))
            }
        };
    };
    if let Some(closed) = behind_firewall(group, member, view, now) {
        return Some(closed);
    }
    let (primary, source) = group.primary.as_ref().zip(group.primary_member())?;
    let can_follow = group.spec.is_redis() && source.name != *name && health(source) == Health::Up;
    let why = standby_confirmation::offset(primary, source, status.into()).err().filter(|_| can_follow)?;
    Some(if let Some(FailingCopy { why, remedy, .. }) = failing_copy(group, member, view, now) {
        (format!("{name} gets no copy of the data, because {why}"), remedy.to_string())
    } else if status.condition.syncing || status.loading || view.is_catching_up(group, name) {
        (
            format!("{name} still loads its data"),
            format!("wait until {} has its data", group.spec.locate(name)),
        )
    } else {
        (format!("{name} {why}"), catch_up(group, source, member))
    })
}

/// What is wrong with a member that answers one node, while a quorum of sites misses it.
pub(crate) fn behind_firewall(
    group: &Group,
    member: &MemberSpec,
    view: &View,
    now: Moment,
) -> Option<Absence> {
    let MemberSpec { name, address, .. } = member;
    view.answer(&group.spec.name, name, now)?;
    (detect::verdict(group, name, view, now).health == Health::Silent).then(|| {
        let cause = format!("{name} at {address} runs, but most sites do not reach it");
        (cause, format!("open {address} to the other sites or mend the network to it"))
    })
}

/// A standby that gets no full copy of the data.
pub(crate) struct FailingCopy {
    pub(crate) since: Moment,
    pub(crate) why: String,
    pub(crate) remedy: Remedy,
}

/// None unless the disk of a standby has no room for a copy, or its copies break off again and again.
pub(crate) fn failing_copy(
    group: &Group,
    member: &MemberSpec,
    view: &View,
    now: Moment,
) -> Option<FailingCopy> {
    let name = &group.spec.name;
    let (_, status) = view.answer(name, &member.name, now)?;
    let fails_since = view.copies_fail_since(name, &member.name);
    let unattached_since = view.unattached_since(group, &member.name).filter(|_| !status.loading);
    let since = fails_since.or(unattached_since)?;
    if let Some(why) = lacks_disk(group, member, status, view) {
        return Some(FailingCopy { since, why, remedy: Remedy::free_disk(member) });
    }
    let hosts = format!("{} and {}", member.address.host, group.primary_member()?.address.host);
    let remedy = Remedy::repair(format!(
        "read the cause in the logs of Redis on {hosts}; often it is a full disk, too little memory, or \
         client-output-buffer-limit for replicas"
    ));
    fails_since.map(|since| FailingCopy { since, why: "each attempt breaks off".to_owned(), remedy })
}

/// Why the disk of a standby has no room for a copy; none if it has, or if no node sees it.
fn lacks_disk(group: &Group, member: &MemberSpec, status: &MemberStatus, view: &View) -> Option<String> {
    /// A snapshot is seldom smaller than this part of the memory that its data takes.
    const SNAPSHOT_PART: u64 = 10;
    let (name, primary) = (&group.spec.name, &group.primary.as_ref()?.member);
    let data = view.freshest(name, primary).and_then(|(_, status)| status.condition.resources);
    match view.local_facts(name, &member.name, status).disk_free_bytes? {
        0 => Some("its disk is full".to_owned()),
        free => (free < data?.data_bytes() / SNAPSHOT_PART)
            .then(|| format!("its disk has only {} MiB free", free / MIB)),
    }
}

fn silent_site(site: &SiteName, view: &View, now: Moment) -> Option<Absence> {
    let mut beside = view.nodes.iter().filter(|(_, at)| *at == site).map(|(id, _)| *id);
    let first = node(beside.clone().next()?, view);
    let is_silent = !beside.any(|id| view.is_heard(id, now));
    is_silent.then(|| (format!("{first} does not report"), format!("start the node {first}")))
}

/// The work that lets a standby follow a primary.
pub(crate) fn catch_up(group: &Group, primary: &MemberSpec, standby: &MemberSpec) -> String {
    if group.spec.is_kafka() {
        return format!("let the mirror to {} catch up", group.spec.locate(&standby.name));
    }
    format!("let {} and {} reach each other", primary.address.host, standby.address.host)
}

fn joined(all: impl Iterator<Item = Absence>) -> Option<Absence> {
    let (causes, mut works): (Vec<String>, Vec<String>) = all.unzip();
    works.dedup();
    (!causes.is_empty()).then(|| (causes.join(", "), works.join(", and ")))
}
