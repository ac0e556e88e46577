//! Running servers that refuse writes of clients, the nodes, a standby, or the mark in their data.

use super::GroupView;
use primacy_core::view::{MemberRole, MemberStatus, Persistence};
use primacy_core::{AccessFailure, BlockReason, Hindrance, MemberSpec, hindered};
use std::collections::BTreeMap;
use std::time::Duration;

/// A standby tries to attach once a second. After this time it has failed several times.
const ATTACHES_WITHIN: Duration = Duration::from_secs(3);

impl GroupView<'_> {
    /// One line for each member that refuses something, with its remedy.
    pub(super) fn refusal_notes(&self) -> Vec<String> {
        if !self.group.spec.is_redis() {
            return Vec::new();
        }
        let members = self.group.spec.members.iter().filter(|m| !self.is_blocked_by(m));
        let others = |m| [self.refuses_writes(m), self.cannot_attach(m), self.refuses_mark(m)];
        members
            .flat_map(|m| self.refuses_nodes(m).into_iter().chain(others(m).into_iter().flatten()))
            .collect()
    }

    /// Says so if little free memory keeps the backlog of the primary small. The standbys hold the same data.
    pub(super) fn backlog_note(&self) -> Option<String> {
        let primary = self.group.spec.member(&self.group.primary.as_ref()?.member)?;
        let note = self.current(primary)?.condition.resources?.backlog_note()?;
        Some(format!("{}: {note}", primary.name))
    }

    fn current(&self, m: &MemberSpec) -> Option<&MemberStatus> {
        self.view.answer(&self.group.spec.name, &m.name, self.at).map(|(_, status)| status)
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
        let obstacle = hindered::obstacle(self.current(m)?)?;
        let is_primary = self.group.primary.as_ref().is_some_and(|p| p.member == m.name);
        let does = if is_primary { "refuses writes" } else { "would refuse writes as the primary" };
        Some(format!("{} {does}: {obstacle}; {}", m.name, obstacle.remedy(&self.group.spec.name, &m.name)))
    }

    /// A standby does not report why its link is down, so the note says where the cause stands.
    fn cannot_attach(&self, m: &MemberSpec) -> Option<String> {
        let name = &self.group.spec.name;
        let primary = self.group.spec.member(&self.group.primary.as_ref()?.member)?;
        let since = self.view.unattached.get(&(name.clone(), m.name.clone()))?;
        let status = self.current(m).filter(|s| !s.loading && !s.condition.syncing)?;
        let fails = status.role.follows(&primary.address)
            && matches!(status.role, MemberRole::Replica { link_up: false, .. })
            && self.current(primary).is_some()
            && self.at.since(*since).min(Duration::from_secs(status.uptime_s)) >= ATTACHES_WITHIN;
        fails.then(|| {
            format!(
                "{} does not replicate from {}, and its log says why; after WRONGPASS or NOPERM give both servers the users \
                 and passwords that `primacy redis-conf` prints, else see that it reaches {}",
                m.name, primary.name, primary.address
            )
        })
    }

    /// An append-only file has no replication id, so only the mark shows whose data is the newest.
    fn refuses_mark(&self, m: &MemberSpec) -> Option<String> {
        let status = self.current(m).filter(|s| !s.loading)?;
        (!status.condition.markable && status.condition.persistence >= Persistence::Log).then(|| {
            format!(
                "{} does not let the nodes run FUNCTION, so after a restart of all servers the group waits for you; use \
                 Redis 7.0 or later, do not rename that command, and give the user the rights that `primacy redis-conf` prints",
                m.name
            )
        })
    }
}
