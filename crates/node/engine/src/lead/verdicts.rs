//! Logs a verdict with its evidence, but only when it changes.

use primacy_core::view::View;
use primacy_core::{GroupName, MemberName, Moment, State};
use primacy_rules::decide::detect::{Health, verdict};
use std::collections::BTreeMap;
use tracing::{info, warn};

/// The last logged health of each member.
#[derive(Default)]
pub(super) struct Verdicts {
    said: BTreeMap<GroupName, BTreeMap<MemberName, Health>>,
}

impl Verdicts {
    /// Judges the members of a group again and logs what changed.
    pub(super) fn follow(&mut self, state: &State, name: &GroupName, view: &View, now: Moment) {
        let Some(group) = state.groups.get(name) else {
            self.said.remove(name);
            return;
        };
        let said = self.said.entry(name.clone()).or_default();
        said.retain(|member, _| group.spec.member(member).is_some());
        for member in &group.spec.members {
            let found = verdict(group, &member.name, view, now);
            let before = said.insert(member.name.clone(), found.health);
            if before == Some(found.health) {
                continue;
            }
            let evidence: Vec<String> = found.evidence.iter().map(ToString::to_string).collect();
            let evidence = evidence.join("; ");
            let (member, health) = (&member.name, found.health.word());
            match (before, found.health) {
                // A new leader does not log members that are up.
                (None, Health::Up | Health::Unseen) => {}
                (_, Health::Up) => info!(group = %name, %member, health, "verdict"),
                (_, Health::Unseen | Health::Suspected) => {
                    info!(group = %name, %member, health, evidence, "verdict");
                }
                (_, Health::Silent | Health::Busy | Health::Dead | Health::Restarted | Health::Demoted) => {
                    warn!(group = %name, %member, health, evidence, "verdict");
                }
            }
        }
    }
}
