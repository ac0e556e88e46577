//! The mirrors between the clusters of a Kafka group. The offset of a cluster is its number of records.

use crate::scenarios::world::{World, group};
use primacy_core::view::{MirrorEnding, MirrorMode, MirrorReport, OrphanExport};
use primacy_core::{Group, MemberSpec, Phase, Term};
use primacy_rules::decide::lease;

impl World {
    /// The node at the site of each standby renews its lease, copies, and reports.
    pub fn keep_mirrors(&mut self) {
        let Some(g) = self.state.groups.get(&group()).filter(|g| g.spec.is_kafka()).cloned() else {
            return;
        };
        let active = g.primary.as_ref().map(|primary| &primary.member);
        for standby in g.spec.members.iter().filter(|m| Some(&m.name) != active) {
            self.mirror(&g, standby);
        }
    }

    fn mirror(&mut self, g: &Group, standby: &MemberSpec) -> Option<()> {
        let (primary, key) = (g.primary.as_ref()?, (group(), standby.name.clone()));
        let node = *self.view.nodes.iter().find(|(_, site)| **site == standby.site)?.0;
        let is_cut_off = self.apart(Some(&standby.site), self.view.nodes.get(&self.view.me));
        if self.view.term == Term(0) || self.down_nodes.contains(&node) || is_cut_off {
            return None;
        }
        if lease::may_grant(g, primary.epoch).is_ok() {
            self.view.mirror_granted.insert(key.clone(), (node, self.now));
        }
        let source = self.servers[primary.member.as_str()].clone();
        let is_apart = self.apart(Some(&standby.site), self.sites.get(primary.member.as_str()));
        let target = self.servers.get_mut(standby.name.as_str())?;
        let before = self.view.mirrors.get(&key).and_then(|reports| reports.get(&node));
        let mut report = MirrorReport { running: true, ..MirrorReport::nothing(self.now, primary.epoch) };
        let reaches_both = source.answers() && target.answers() && !is_apart;
        if reaches_both {
            let uncounted = g.replacement_of(&standby.name).is_some_and(|t| t.orphaned_bytes.is_none());
            let own = target.offset.saturating_sub(source.second_offset);
            report.exported =
                uncounted.then(|| OrphanExport { records: own, bytes: own * 100, ..OrphanExport::default() });
            if !uncounted && !target.stuck {
                target.offset = source.offset;
            }
            (report.mode, report.sampled_at) = (MirrorMode::Live, Some(self.now));
            report.lag.records = source.offset.saturating_sub(target.offset);
        }
        let draining = g.transition.as_ref().filter(|t| t.phase == Phase::Rescue && t.to == standby.name);
        if let Some(t) = draining.filter(|_| !self.held.contains("drain")) {
            let is_drained = reaches_both && target.offset == source.offset;
            let failure = (!is_drained).then(|| format!("{} is not copied to its end", primary.member));
            report.ending = Some(MirrorEnding { epoch: t.epoch, failure, aborted: vec![] });
            target.second_offset = target.offset;
        }
        let report = report.following(before);
        self.view.mirrors.entry(key).or_default().insert(node, report);
        Some(())
    }

    /// A client writes through the gate of each node.
    pub fn produce(&mut self, records: u64) {
        let mut taken = Vec::new();
        for member in self.gates_lead_to() {
            if let Some(cluster) = self.servers.get_mut(&member).filter(|cluster| cluster.answers()) {
                cluster.offset += records;
                taken.push(member);
            }
        }
        self.say(format!("    accepted by {taken:?}"));
    }
}
