//! The gates of a group, as their nodes keep them.

use crate::scenarios::world::{World, group};
use primacy_core::view::{AppliedRevision, Bypass, BypassKind, EntranceReport, GateReport, GateRequests};
use primacy_core::{Epoch, Group, Moment, NodeId, Phase, Term};
use primacy_rules::decide::lease;
use std::collections::BTreeSet;
use std::time::Duration;

/// What a node knows, and its lease.
#[derive(Clone, Default)]
pub struct Gate {
    /// The last epoch that the node knows, and the member to which that leads.
    known: Epoch,
    upstream: Option<(Epoch, String)>,
    /// The lease of the node.
    lease: Option<(Epoch, Moment)>,
    /// Whether the node has a gate. A node without one reports too.
    exists: bool,
    /// When the reply to its last request arrives.
    answered_at: Moment,
    /// The clients without a gate that the node has found.
    bypasses: Vec<Bypass>,
}

impl Gate {
    fn leads_to(&self, now: Moment) -> Option<&str> {
        let (epoch, member) = self.upstream.as_ref().filter(|_| self.exists)?;
        self.lease.filter(|(of, until)| of == epoch && *until > now)?;
        Some(member)
    }
}

impl World {
    pub fn open_gates(&mut self, nodes: impl Iterator<Item = NodeId>) {
        for node in nodes {
            self.gates.entry(node).or_default().exists = true;
        }
    }

    pub fn find_writers(&mut self, addresses: &[&str]) {
        let writer = |address: &&str| Bypass { kind: BypassKind::Writer, address: (*address).to_owned() };
        self.gates.entry(self.view.me).or_default().bypasses = addresses.iter().map(writer).collect();
    }

    pub fn tell_leases(&mut self) {
        let leases = self.state.groups[&group()].short_leases();
        self.say(leases.map_or("    long".to_owned(), |leases| format!("    short: {:?}", leases.stage)));
    }

    pub fn send_slow_request(&mut self, node: NodeId, ms: u64) {
        self.gates.entry(node).or_default().answered_at = self.now.after(Duration::from_millis(ms));
    }

    /// Every node that reaches the leader follows the committed state, renews its lease and reports its gate.
    pub fn keep_gates(&mut self) {
        let g = self.state.groups.get(&group()).cloned();
        let leader_site = self.view.nodes.get(&self.view.me).cloned();
        for (node, site) in self.view.nodes.clone() {
            let mut gate = self.gates.remove(&node).unwrap_or_default();
            if self.down_nodes.contains(&node) {
                (gate.upstream, gate.lease) = (None, None);
            } else if self.view.term != Term(0) && !self.apart(Some(&site), leader_site.as_ref()) {
                let Some(g) = &g else {
                    self.gates.insert(node, Gate { exists: gate.exists, ..Gate::default() });
                    continue;
                };
                (gate.known, gate.upstream) = (g.epoch_last(), upstream(g));
                let epoch = g.primary.as_ref().map(|p| p.epoch).filter(|e| lease::may_grant(g, *e).is_ok());
                if let Some(epoch) = epoch.filter(|_| gate.exists) {
                    self.view.grant(g, node, self.now);
                    gate.lease = Some((epoch, self.now.after(self.view.times.lease_ttl)));
                }
                let open = gate.leads_to(self.now).is_some();
                let shut_since = (gate.exists && !open).then_some(self.now);
                let requests = match (gate.exists && g.spec.is_redis(), open || self.now < gate.answered_at) {
                    (false, _) => GateRequests::Untracked,
                    (true, true) => GateRequests::UnderWay,
                    (true, false) => GateRequests::Stopped,
                };
                let checked = g.primary.as_ref().filter(|_| g.spec.has_only_gate_clients()).map(|p| p.epoch);
                let applied = checked.map(|_| AppliedRevision { revision: g.revision, since: self.now });
                let entrance = EntranceReport { checked, bypasses: gate.bypasses.clone() };
                let report = GateReport {
                    at: self.now,
                    epoch: gate.known,
                    open,
                    applied,
                    shut_since,
                    last_shut: None,
                    requests,
                    entrance,
                    settings_changed_at: None,
                };
                let report = report.following(self.view.gates.get(&(group(), node)));
                self.view.gates.insert((group(), node), report);
            }
            self.gates.insert(node, gate);
        }
        self.keep_mirrors();
        let led_to = self.gates_lead_to();
        if led_to.len() > 1 {
            let text = format!("    GATES LEAD TO SEVERAL: {led_to:?}");
            self.say(text);
        }
    }

    /// The nodes of a Redis group without gates report that, also to a new leader.
    pub fn report_no_gates(&mut self) {
        let Some(g) = self.state.groups.get(&group()).filter(|g| g.spec.is_redis() && self.gates.is_empty())
        else {
            return;
        };
        let (epoch, requests) = (g.epoch_last(), GateRequests::Untracked);
        let report = GateReport {
            at: self.now,
            epoch,
            open: false,
            applied: None,
            shut_since: None,
            last_shut: None,
            requests,
            entrance: EntranceReport::default(),
            settings_changed_at: None,
        };
        self.view.gates.extend(self.view.heard.keys().map(|node| ((group(), *node), report.clone())));
    }

    pub fn gates_lead_to(&self) -> BTreeSet<String> {
        self.gates.values().filter_map(|g| g.leads_to(self.now)).map(str::to_owned).collect()
    }

    pub fn tell_gates(&mut self) {
        let with_gate = self.gates.iter().filter(|(_, gate)| gate.exists);
        let each =
            with_gate.map(|(node, g)| format!("n{node} -> {}", g.leads_to(self.now).unwrap_or("none")));
        let text = format!("    {}", each.collect::<Vec<_>>().join(", "));
        self.say(text);
    }
}

/// The member to which the gate of a node leads after the node has applied this state.
fn upstream(g: &Group) -> Option<(Epoch, String)> {
    let primary = g.primary.as_ref()?;
    let shut = g.transition.as_ref().is_some_and(|t| {
        t.phase == Phase::Redirect || (t.epoch != primary.epoch && t.phase.refuses_writes())
    });
    (!shut).then(|| (primary.epoch, primary.member.to_string()))
}
