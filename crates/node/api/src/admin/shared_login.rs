//! Keeps the admin of some groups from learning the login of the others.
//!
//! The nodes log in at each address that a group lists, even in a dry run. So the person who names a new address can read that
//! login at a server of their own.

use crate::Api;
use crate::caller::Caller;
use crate::guard::APPLY;
use primacy_config::NodeConfig;
use primacy_core::{AccessRole, Address, CollectOrdered, GroupKind, GroupSpec, MemberSpec, Scope, State};
use primacy_wire::Refusal;
use primacy_wire::refusal::MISSING_ROLE;
use std::collections::BTreeSet;

impl Api {
    /// Refuses a new address in a group, unless the caller is an admin of all groups that share its login.
    pub(super) fn permit_new_addresses(&self, caller: &Caller, spec: &GroupSpec) -> Result<(), Refusal> {
        let config = self.services.latest();
        let is_permitted = |section: &(&str, &str)| {
            self.consensus.read(|state| {
                let is_admin = |scope| caller.may(state, AccessRole::Admin, scope);
                let mut sharing = state
                    .groups
                    .values()
                    .filter(|other| login_sections(&config, &other.spec).contains(section));
                // Each future group gets the default.
                is_admin(Scope::Cluster)
                    || !has_new_address(state, spec)
                    || (section.1 != "default"
                        && sharing.all(|other| is_admin(Scope::Group(&other.spec.name))))
            })
        };
        let Some(section) = login_sections(&config, spec).into_iter().find(|section| !is_permitted(section))
        else {
            return Ok(());
        };
        let ((kind, section), name, group) = (section, caller.name(""), &spec.name);
        let lack = format!("{name} lacks the role admin for all groups that log in by [{kind}.{section}]");
        self.trail.note_refusal(caller, APPLY, vec![group.clone()], &lack);
        Err(Refusal::rule(
            MISSING_ROLE,
            format!(
                "{lack}, and a new server of {group} would get that login; ask an admin of all groups to apply the file, or \
                 to give {group} a login of its own under [{kind}.{group}] in each node.toml"
            ),
        ))
    }
}

/// The kind and the name of each section of node.toml with a password that the servers of a group get.
fn login_sections<'a>(config: &'a NodeConfig, spec: &GroupSpec) -> Vec<(&'static str, &'a str)> {
    let of_nodes = match spec.kind {
        GroupKind::Redis(_) => {
            let (section, login) = config.redis.section_of(&spec.name);
            login.password.as_ref().map(|_| ("redis", section))
        }
        GroupKind::Kafka(_) => {
            let (section, login) = config.kafka.section_of(&spec.name);
            login.sasl.as_ref().map(|_| ("kafka", section))
        }
        GroupKind::Endpoint => return vec![],
    };
    let (section, canary) = config.canary.section_of(&spec.name);
    of_nodes.into_iter().chain(canary.password.as_ref().map(|_| ("canary", section))).collect()
}

/// A change from TLS to a plain connection counts too: then no certificate proves who gets the login.
fn has_new_address(state: &State, spec: &GroupSpec) -> bool {
    let stored = state.groups.get(&spec.name).filter(|group| group.spec.kind.word() == spec.kind.word());
    let known: BTreeSet<&Address> =
        stored.iter().flat_map(|group| &group.spec.members).flat_map(MemberSpec::addresses).collect_ordered();
    spec.members.iter().flat_map(MemberSpec::addresses).any(|address| !known.contains(address))
}
