//! The remote copies of a stream.

use crate::scenarios::world::{World, group};
use primacy_core::view::RemoteCopyReport;
use primacy_core::{Durability, Epoch, Moment, NodeId};

#[derive(Clone)]
pub struct Copy {
    pub of: (Epoch, String),
    pub replid: Option<String>,
    pub start: u64,
    pub end: u64,
    pub sealed: bool,
    pub sealed_for: Epoch,
    pub covers: bool,
    pub since: Moment,
}

impl World {
    /// The appointed node copies what the witness has. It acknowledges the stream while its copy joins the
    /// data of a candidate.
    pub fn hold(&mut self) {
        let Some(g) = self.state.groups.get(&group()) else { return };
        let Some(primary) = g.primary.clone().filter(|_| g.spec.is_redis()) else { return };
        let (now, site_durable) = (self.now, g.spec.durability() == Durability::Site);
        let of = (primary.epoch, primary.member.as_str().to_owned());
        let copy_node = primary.copy_node.filter(|_| site_durable);
        if let Some(node) = copy_node.filter(|n| !self.down_nodes.contains(n)) {
            let fresh = Copy {
                of: of.clone(),
                replid: None,
                start: 0,
                end: 0,
                sealed: false,
                sealed_for: Epoch(0),
                covers: false,
                since: now,
            };
            let mut copy = self.copies.remove(&node).filter(|c| c.of == of).unwrap_or(fresh);
            // In other groups no rule looks at the seal before the rescue.
            if g.spec.has_only_gate_clients() {
                let failover = g.transition.as_ref().filter(|t| !t.planned && t.epoch != primary.epoch);
                (copy.sealed, copy.sealed_for) = (failover.is_some(), failover.map_or(Epoch(0), |t| t.epoch));
            }
            let covers = self.copy_on(node, &mut copy);
            if copy.covers != covers {
                (copy.covers, copy.since) = (covers, now);
            }
            self.copies.insert(node, copy);
        }
        for (node, copy) in &mut self.copies {
            if copy_node != Some(*node) && copy.covers {
                (copy.covers, copy.since) = (false, now);
            }
        }
        self.tell_copies();
    }

    /// Updates the copy on that node. Returns whether it is up to date, and joins the data of a candidate at
    /// another site than the primary's.
    fn copy_on(&self, node: NodeId, copy: &mut Copy) -> bool {
        let site = self.view.nodes.get(&node);
        let Some(w) = self.witness.as_ref().filter(|w| w.of == copy.of) else { return false };
        let fed = !self.down_nodes.contains(&w.node) && !self.apart(site, self.view.nodes.get(&w.node));
        let candidates = self.servers.iter().filter(|(name, s)| {
            **name != copy.of.1
                && s.answers()
                && s.replid == w.replid
                && self.sites[*name] != self.sites[&copy.of.1]
        });
        let furthest = candidates.map(|(_, s)| s.offset).max();
        let starving = !fed || copy.sealed || self.starved.contains(&node);
        match (starving, &copy.replid, furthest) {
            (false, None, Some(reach)) if reach >= w.start => {
                (copy.replid, copy.start, copy.end) = (Some(w.replid.clone()), reach, w.end);
            }
            (false, Some(_), _) => copy.end = copy.end.max(w.end),
            _ => {}
        }
        !starving && copy.replid.is_some() && furthest.is_some_and(|reach| reach >= copy.start)
    }

    fn tell_copies(&mut self) {
        let leader_site = self.view.nodes.get(&self.view.me).cloned();
        for (node, copy) in &self.copies {
            let apart = self.apart(self.view.nodes.get(node), leader_site.as_ref());
            if self.down_nodes.contains(node) || apart {
                continue;
            }
            let report = RemoteCopyReport {
                at: self.now,
                epoch: copy.of.0,
                replid: copy.replid.clone(),
                start_bytes: copy.start,
                end_bytes: copy.end,
                sealed: copy.sealed,
                sealed_for: copy.sealed_for,
                covers: copy.covers,
                since: copy.since,
            };
            self.view.remote_copies.insert((group(), *node), report);
        }
    }

    pub fn say_copies(&mut self) {
        let lines: Vec<String> = self
            .copies
            .iter()
            .map(|(node, c)| {
                let what = c
                    .replid
                    .as_ref()
                    .map_or("nothing".to_owned(), |id| format!("{}..{} of {id}", c.start, c.end));
                let how = if c.sealed {
                    "sealed"
                } else if c.covers {
                    "acknowledges"
                } else {
                    "silent"
                };
                format!("    n{node} holds {what}: {how}")
            })
            .collect();
        for line in lines {
            self.say(line);
        }
    }
}
