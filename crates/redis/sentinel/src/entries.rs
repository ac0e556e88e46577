//! Primaries, replicas and nodes as Sentinel describes them.
//!
//! The fields are those of Sentinel 7.0. `config-epoch` is the epoch, and `failover-timeout` is 0, because there is
//! no such limit. A standby that is silent, loads its data or has no link is `s_down`, and still counts in
//! `num-slaves`.

use crate::{NamedGate, NamedGates, Node, Nodes, reversed};
use primacy_core::view::{MemberRole, MemberStatus, View};
use primacy_core::{Address, BlockReason, Group, MemberSpec, Moment, NodeId, WallTime};
use primacy_resp::Value;
use std::time::Duration;

/// Nodes ask each other once a second, and servers more often.
const DOWN_AFTER: Duration = Duration::from_secs(3);

/// A Redis group that has a primary.
#[derive(Clone, Copy)]
pub(crate) struct SentinelGroup<'a> {
    pub(crate) group: &'a Group,
    pub(crate) primary: &'a MemberSpec,
    pub(crate) epoch: u64,
    since: WallTime,
    gate: Option<&'a NamedGate>,
}

type Fields = Vec<(&'static str, String)>;

impl<'a> SentinelGroup<'a> {
    pub(crate) fn of(group: &'a Group, gates: &'a NamedGates) -> Option<SentinelGroup<'a>> {
        let primary = group.primary.as_ref().filter(|_| group.spec.suits_sentinel_clients())?;
        Some(SentinelGroup {
            group,
            primary: group.spec.member(&primary.member)?,
            epoch: primary.epoch.0,
            since: primary.since,
            gate: gates.get(&group.spec.name),
        })
    }

    pub(crate) fn name(self) -> &'a str {
        self.group.spec.sentinel_name()
    }

    /// Where clients reach a member.
    pub(crate) fn address(self, member: &'a MemberSpec) -> &'a Address {
        self.gate
            .filter(|_| member.name == self.primary.name)
            .map_or_else(|| self.group.spec.announced(member), |gate| &gate.address)
    }

    /// Whether no member accepts writes because of a transition. A gate keeps them meanwhile.
    pub(crate) fn is_switching(self) -> bool {
        self.gate.is_none()
            && self.group.transition.as_ref().is_some_and(|transition| transition.phase.refuses_writes())
    }

    /// Whether the primary is lost, and waits for an operator.
    pub(crate) fn is_down(self) -> bool {
        self.group
            .blocked
            .as_ref()
            .is_some_and(|blocked| !matches!(blocked.reason, BlockReason::PrimaryHindered { .. }))
    }

    /// The standbys that would accept a client. A client has one set of TLS settings for them and for the primary.
    pub(crate) fn standbys(self) -> impl Iterator<Item = &'a MemberSpec> {
        let accepts = move |member: &MemberSpec| {
            !member.address.tls || self.gate.is_none_or(|gate| gate.reaches_tls_servers)
        };
        self.group
            .spec
            .members
            .iter()
            .filter(move |member| member.name != self.primary.name && accepts(member))
    }

    /// The standbys that answer, and have their link to the present primary.
    pub(crate) fn usable(self, view: &View, at: Moment) -> impl Iterator<Item = &'a MemberSpec> {
        self.standbys().filter(move |member| self.answer(member, view, at).is_some_and(|s| self.follows(s)))
    }

    /// What the member has just answered.
    fn answer<'v>(self, member: &MemberSpec, view: &'v View, at: Moment) -> Option<&'v MemberStatus> {
        let all = view.of(&self.group.spec.name, &member.name).map(|(_, _, seen)| seen);
        all.max_by_key(|seen| seen.at).filter(|seen| at.since(seen.at) <= DOWN_AFTER)?.status()
    }

    fn follows(self, status: &MemberStatus) -> bool {
        !status.loading
            && status.role.follows(&self.primary.address)
            && matches!(status.role, MemberRole::Replica { link_up: true, .. })
    }

    pub(crate) fn primary_entry(self, view: &View, at: Moment, nodes: &Nodes) -> Value {
        let flags = [
            (self.is_down(), "s_down,o_down,"),
            (true, "master"),
            (self.is_switching(), ",failover_in_progress"),
        ];
        let flags: String = flags.into_iter().filter_map(|(is, flag)| is.then_some(flag)).collect();
        let mut fields = self.server(self.primary, self.name(), &flags, "master", view, at);
        fields.extend([
            ("config-epoch", self.epoch.to_string()),
            ("num-slaves", self.standbys().count().to_string()),
            ("num-other-sentinels", nodes.others.len().to_string()),
            ("quorum", nodes.quorum.to_string()),
            // A transition is never given up for its age, and all standbys follow at once.
            ("failover-timeout", "0".to_owned()),
            ("parallel-syncs", self.standbys().count().to_string()),
        ]);
        entry(fields)
    }

    /// A standby that answers without its link has old data or none. It is `s_down` too, because most clients read
    /// only the flags.
    pub(crate) fn replica_entry(self, member: &'a MemberSpec, view: &View, at: Moment) -> Value {
        let offset = self.last_answer(member, view).map_or(0, |(_, status)| status.offset_bytes);
        let (flags, link) = match self.answer(member, view, at) {
            Some(status) if self.follows(status) => ("slave", "ok"),
            Some(_) => ("s_down,slave", "err"),
            None => ("s_down,slave,disconnected", "err"),
        };
        let mut fields = self.server(member, &self.address(member).authority(), flags, "slave", view, at);
        fields.extend([
            ("master-link-down-time", "0".to_owned()),
            ("master-link-status", link.to_owned()),
            ("master-host", self.address(self.primary).host.clone()),
            ("master-port", self.address(self.primary).port.to_string()),
            ("slave-priority", reversed(member.priority).to_string()),
            ("slave-repl-offset", offset.to_string()),
            ("replica-announced", "1".to_owned()),
        ]);
        entry(fields)
    }

    pub(crate) fn node_entry(self, node: &Node) -> Value {
        let (id, flags) =
            (run_id(node.id), if node.is_down() { "s_down,sentinel,disconnected" } else { "sentinel" });
        let mut fields = self.common(&id, &node.address, &id, flags, node.silence);
        fields.extend([
            ("last-hello-message", node.silence.as_millis().to_string()),
            ("voted-leader", "?".to_owned()),
            ("voted-leader-epoch", "0".to_owned()),
        ]);
        entry(fields)
    }

    fn server(
        self,
        member: &'a MemberSpec,
        name: &str,
        flags: &str,
        role: &str,
        view: &View,
        at: Moment,
    ) -> Fields {
        let seen = self.last_answer(member, view);
        let in_role = primacy_runtime::wall().since(self.since);
        let (silence, run_id) =
            seen.map_or((in_role, ""), |(seen_at, status)| (at.since(seen_at), &status.run_id));
        let mut fields = self.common(name, self.address(member), run_id, flags, silence);
        fields.extend([
            ("info-refresh", silence.as_millis().to_string()),
            ("role-reported", role.to_owned()),
            ("role-reported-time", in_role.as_millis().to_string()),
        ]);
        fields
    }

    /// The last answer of a member, however old.
    fn last_answer<'v>(self, member: &MemberSpec, view: &'v View) -> Option<(Moment, &'v MemberStatus)> {
        let answers = view.of(&self.group.spec.name, &member.name).filter_map(|(_, _, o)| o.last_answer());
        answers.max_by_key(|(at, _)| *at).map(|(at, status)| (at, &**status))
    }

    fn common(self, name: &str, address: &Address, run_id: &str, flags: &str, silence: Duration) -> Fields {
        let mut fields = vec![
            ("name", name.to_owned()),
            ("ip", address.host.clone()),
            ("port", address.port.to_string()),
            ("runid", run_id.to_owned()),
            ("flags", flags.to_owned()),
            ("link-pending-commands", "0".to_owned()),
            ("link-refcount", "1".to_owned()),
            ("last-ping-sent", "0".to_owned()),
            ("last-ok-ping-reply", silence.as_millis().to_string()),
            ("last-ping-reply", silence.as_millis().to_string()),
        ];
        // valkey-go and rueidis read these fields instead of the flags.
        let down = [("s_down", "s-down-time"), ("o_down", "o-down-time")].into_iter();
        let down = down.filter(|(flag, _)| flags.contains(flag));
        fields.extend(down.map(|(_, field)| (field, silence.as_millis().to_string())));
        fields.push(("down-after-milliseconds", self.group.spec.down_after_ms.to_string()));
        fields
    }
}

impl Node {
    pub(crate) fn is_down(&self) -> bool {
        self.silence > DOWN_AFTER
    }
}

/// The id of a node in the form of Sentinel's.
pub(crate) fn run_id(node: NodeId) -> String {
    format!("{:040x}", node.0)
}

fn entry(fields: Fields) -> Value {
    Value::map(fields.into_iter().map(|(key, value)| (key, Value::text(value))))
}
