//! Running servers that refuse writes of clients, or refuse the nodes.

use super::Seen;
use primacy_core::detect::CURRENT_WITHIN;
use primacy_core::{AccessFailure, BlockReason, GroupKind, Hindrance, MemberSpec, hindered};
use std::collections::BTreeMap;

impl Seen<'_> {
    /// One line for each member that refuses something, with its remedy.
    pub(super) fn refusal_notes(&self) -> Vec<String> {
        if self.group.spec.kind != GroupKind::Redis {
            return Vec::new();
        }
        let members = self.group.spec.members.iter().filter(|m| !self.is_blocked_by(m));
        members.flat_map(|m| self.refuses_nodes(m).into_iter().chain(self.refuses_writes(m))).collect()
    }

    /// Whether the reason why the group is blocked says that already.
    fn is_blocked_by(&self, m: &MemberSpec) -> bool {
        let reason = self.group.blocked.as_ref().map(|blocked| &blocked.reason);
        matches!(reason, Some(BlockReason::PrimaryHindered { member, .. }) if *member == m.name)
    }

    fn refuses_nodes(&self, m: &MemberSpec) -> Vec<String> {
        let mut refused: BTreeMap<&'static str, (AccessFailure, Vec<String>)> = BTreeMap::new();
        for (node, site, access) in hindered::refused_nodes(self.group, &m.name, self.view, self.at) {
            let (_, nodes) = refused.entry(access.word()).or_insert((access, vec![]));
            nodes.push(format!("n{node} ({site})"));
        }
        let note = |(access, nodes): (AccessFailure, Vec<String>)| {
            let remedy = Hindrance::RefusesNodes(access).remedy(&self.group.spec.name, &m.name);
            format!("{} refuses {}: {access}; {remedy}", m.name, nodes.join(", "))
        };
        refused.into_values().map(note).collect()
    }

    fn refuses_writes(&self, m: &MemberSpec) -> Option<String> {
        let (at, status) = self.view.freshest(&self.group.spec.name, &m.name)?;
        let obstacle = hindered::obstacle(status).filter(|_| self.at.since(at) <= CURRENT_WITHIN)?;
        let is_primary = self.group.primary.as_ref().is_some_and(|p| p.member == m.name);
        let does = if is_primary { "refuses writes" } else { "would refuse writes as the primary" };
        Some(format!("{} {does}: {obstacle}; {}", m.name, obstacle.remedy(&self.group.spec.name, &m.name)))
    }
}
