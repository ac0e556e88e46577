//! Which sites are evacuated.
//!
//! The problem: primaries come back by `return`, by `failback` and by failovers. The idea: a site is evacuated while a group that
//! has left it is still away, or while an evacuation has left it empty and no primary is there again.

use crate::{EvacuatedGroup, Progress, State};
use std::collections::BTreeSet;

/// The sites that get no work.
pub fn sites(state: &State) -> BTreeSet<String> {
    let progress = &state.admin.journal.progress;
    let mut sites = BTreeSet::new();
    for one in &progress.evacuated {
        if !sites.contains(&one.site) && is_away(state, one) {
            sites.insert(one.site.clone());
        }
    }
    for site in &progress.emptied_sites {
        if !sites.contains(site) && !has_primary(state, site) {
            sites.insert(site.clone());
        }
    }
    sites
}

/// Says that a site is evacuated, with the remedy.
pub fn evacuated_words(site: &str) -> String {
    format!("{site} is evacuated; end that with `primacy return {site}`")
}

/// Notes that an evacuation of `site` has ended. It may have had nothing to move.
pub fn note_emptied(state: &State, site: &str, progress: &mut Progress) {
    if !has_primary(state, site) {
        progress.emptied_sites.insert(site.to_owned());
    }
}

/// Forgets what has come back, so that a later failover does not make its site evacuated again.
pub fn forget_returned(state: &State, progress: &mut Progress) {
    progress.evacuated.retain(|one| is_away(state, one));
    progress.emptied_sites.retain(|site| !has_primary(state, site));
}

fn is_away(state: &State, EvacuatedGroup { group, site, .. }: &EvacuatedGroup) -> bool {
    state.groups.get(group).is_some_and(|group| {
        group.primary_member().is_none_or(|primary| primary.site.as_str() != site)
            && group.spec.members.iter().any(|member| member.site.as_str() == site)
    })
}

fn has_primary(state: &State, site: &str) -> bool {
    state
        .groups
        .values()
        .any(|group| group.primary_member().is_some_and(|primary| primary.site.as_str() == site))
}
