//! Servers, nodes and a log that commits at once: a small model in which the rules run.

use crate::scenarios::copy_node::Copy;
use crate::scenarios::gates::Gate;
use crate::scenarios::runs::Runs;
use crate::scenarios::server::{Server, Witness};
use primacy_core::view::{
    ConnectFailure, Failure, LinkEnd, Observation, Reach, View, WitnessGrant, WitnessReport,
};
use primacy_core::{
    Action, ActionKind, Address, Command, Epoch, GroupName, Lineage, MemberName, Moment, NodeId, Outcome,
    Position, Promotion, PromotionResult, Rejected, SiteName, State, Term, WallTime,
};
use primacy_rules::decide::plan::{StepKind, conclude, plan};
use primacy_rules::decide::{detect, lease};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub const GROUP: &str = "features";

pub struct World {
    pub state: State,
    pub view: View,
    pub index: u64,
    pub now: Moment,
    pub servers: BTreeMap<String, Server>,
    pub sites: BTreeMap<String, SiteName>,
    pub down_nodes: BTreeSet<NodeId>,
    /// Pairs of a node and a member that do not reach each other.
    pub cuts: BTreeSet<(NodeId, String)>,
    /// Pairs of a node and a member on the same host.
    pub same_host: BTreeSet<(NodeId, String)>,
    /// The words of actions that get no answer.
    pub held: BTreeSet<String>,
    /// Actions that have begun and have not written anything yet.
    pub under_way: Vec<Action>,
    /// The words of actions that work, and whose answers are lost.
    pub losing: BTreeSet<String>,
    /// The words of actions that fail, with the error and whether that is permanent.
    pub failing: BTreeMap<String, (String, bool)>,
    pub said: Vec<String>,
    /// A site whose links to all others are cut.
    pub isolated: Option<SiteName>,
    /// The witness connection.
    pub witness: Option<Witness>,
    /// What the nodes know of an endpoint group, and their gates.
    pub gates: BTreeMap<NodeId, Gate>,
    /// The remote copies of the stream, by node.
    pub copies: BTreeMap<NodeId, Copy>,
    /// Nodes to which the witness does not send the stream.
    pub starved: BTreeSet<NodeId>,
    pub runs: Runs,
    histories: u32,
}

pub fn group() -> GroupName {
    GroupName::new(GROUP).unwrap()
}

impl World {
    pub fn new() -> Self {
        World {
            state: State::default(),
            view: View::default(),
            index: 0,
            now: Moment(10_000_000),
            servers: BTreeMap::new(),
            sites: BTreeMap::new(),
            down_nodes: BTreeSet::new(),
            cuts: BTreeSet::new(),
            same_host: BTreeSet::new(),
            held: BTreeSet::new(),
            under_way: vec![],
            losing: BTreeSet::new(),
            failing: BTreeMap::new(),
            said: vec![],
            isolated: None,
            witness: None,
            gates: BTreeMap::new(),
            copies: BTreeMap::new(),
            starved: BTreeSet::new(),
            runs: Runs::default(),
            histories: 0,
        }
    }

    pub fn wall(&self) -> WallTime {
        WallTime(1_700_000_000_000_000 + self.now.0 + self.runs.clock_ahead_us)
    }

    pub fn say(&mut self, text: impl Into<String>) {
        self.said.push(text.into());
    }

    pub fn propose(&mut self, command: &Command) -> Result<(), Rejected> {
        self.index += 1;
        let primary = self.state.groups.get(&group()).and_then(|g| g.primary.clone());
        let phase = self.phase();
        let held = primary.as_ref().map(|p| (p.epoch, p.copy_node, p.degraded));
        let applied = self.state.apply(self.index, command);
        match &applied {
            Ok(events) => {
                for e in events {
                    self.said.push(format!("{:>3} {}", self.index, crate::scenarios::words::event(e)));
                }
            }
            Err(rejected) => self.said.push(format!("    rejected: {rejected}")),
        }
        let before = primary.map(|p| p.epoch);
        let primary = self.state.groups.get(&group()).and_then(|g| g.primary.as_ref());
        if primary.map(|p| p.epoch) != before {
            self.view.primary_since.insert(group(), self.now);
        }
        if primary.map(|p| (p.epoch, p.copy_node, p.degraded)) != held {
            self.view.copy_node_since.insert(group(), self.now);
        }
        if self.phase() != phase {
            self.view.phase_since.insert(group(), self.now);
        }
        applied.map(|_| ())
    }

    fn phase(&self) -> Option<(u64, primacy_core::Phase)> {
        self.state.groups.get(&group())?.transition.as_ref().map(|t| (t.epoch.0, t.phase))
    }

    /// Lets time pass. Every 50 ms the nodes observe and the leader plans.
    pub fn wait(&mut self, time: Duration) {
        let end = self.now.after(time);
        while self.now < end {
            self.now = end.min(self.now.after(Duration::from_millis(50)));
            self.replicate();
            self.observe();
            self.guard();
            self.hold();
            self.settle();
            self.advance_run();
        }
    }

    fn site_of_node(&self, node: NodeId) -> Option<&SiteName> {
        self.view.nodes.get(&node)
    }

    /// Whether the link between two sites is cut.
    pub fn apart(&self, a: Option<&SiteName>, b: Option<&SiteName>) -> bool {
        let isolated = self.isolated.as_ref();
        isolated.is_some() && a != b && (a == isolated || b == isolated)
    }

    /// Replicas that a server counts: members that follow it, and its witness.
    pub fn counted(&self, name: &str) -> Vec<(Address, u64)> {
        let server = &self.servers[name];
        let follows = |s: &&Server| s.source == Some((server.address.host.clone(), server.address.port));
        let members = self.servers.values().filter(|s| s.link_up && s.answers()).filter(follows);
        let mut list: Vec<_> = members.map(|s| (s.address.clone(), s.offset)).collect();
        if self.witness.as_ref().is_some_and(|w| w.attached && w.of.1 == name) {
            list.push(("10.0.1.1:7102".parse().unwrap(), 0));
        }
        if server.has_unmanaged_replica {
            list.push(("10.9.9.9:6379".parse().unwrap(), server.offset.max(1)));
        }
        list
    }

    pub fn accepts_writes(&self, name: &str) -> bool {
        self.servers[name].accepts_writes(self.counted(name).len() as u64)
    }

    /// The appointed node renews its lease and attaches. It detaches when the lease is over.
    pub fn guard(&mut self) {
        let known = self.state.groups.get(&group());
        if known.map_or(!self.gates.is_empty(), |g| !g.spec.is_redis()) {
            return self.keep_gates();
        }
        if self.gates.is_empty() {
            self.report_no_gates();
        } else {
            self.keep_gates();
        }
        let Some(g) = self.state.groups.get(&group()) else { return };
        let Some(primary) = g.primary.clone() else { return };
        let leader_site = self.site_of_node(self.view.me).cloned();
        if let Some(node) = primary.witness.filter(|n| !self.down_nodes.contains(n)) {
            let reaches_leader = !self.apart(self.site_of_node(node), leader_site.as_ref());
            let may = lease::may_grant(g, primary.epoch).is_ok()
                && lease::may_witness(g, node, &self.view, self.now).is_ok();
            let of = (primary.epoch, primary.member.as_str().to_owned());
            if reaches_leader && may && self.view.term != Term(0) {
                self.view.grant(g, node, self.now);
                let grant = WitnessGrant { epoch: primary.epoch, at: self.now, closed_before: Moment(0) };
                self.view.grant_witness(&group(), node, grant);
                let until = self.now.after(self.view.times.lease_ttl);
                let server = &self.servers[&of.1];
                // The witness attaches only to the process that was promoted.
                let same =
                    |w: &&mut Witness| w.of == of && (w.replid == server.replid || !server.is_primary());
                match self.witness.as_mut().filter(same) {
                    Some(w) => (w.until, w.node) = (until, node),
                    None => {
                        self.witness = Some(Witness {
                            node,
                            of,
                            until,
                            attached: false,
                            ended: None,
                            start: server.offset,
                            end: server.offset,
                            replid: server.replid.clone(),
                            heard_at: self.now,
                        });
                    }
                }
            }
        }
        let now = self.now;
        let Some(mut w) = self.witness.take() else { return };
        let server = &self.servers[&w.of.1];
        let open = w.until > now && !self.down_nodes.contains(&w.node);
        if w.attached && (!server.alive || server.sheds) {
            (w.attached, w.ended) = (false, Some(LinkEnd::Eof));
        } else if server.alive {
            w.attached = open && server.is_primary() && !server.sheds;
        }
        if w.attached && !server.frozen {
            (w.end, w.heard_at) = (server.offset, now);
        }
        let report = WitnessReport {
            at: now,
            epoch: w.of.0,
            attached: w.attached,
            ended: w.ended,
            closed_at: (!open).then_some(now),
            replid: Some(w.replid.clone()),
            start_bytes: w.start,
            end_bytes: w.end,
            heard_at: w.heard_at,
            copies: 0,
        };
        if !self.down_nodes.contains(&w.node) && !self.apart(self.site_of_node(w.node), leader_site.as_ref())
        {
            self.view.witnesses.insert((group(), w.node), report);
        }
        self.witness = Some(w);
    }

    /// Plans and performs until no step is left.
    pub fn settle(&mut self) {
        if self.view.term == Term(0) {
            return;
        }
        for _ in 0..60 {
            let plan = plan(&self.state, &self.view, self.now, self.wall());
            if plan.steps.is_empty() {
                return;
            }
            for step in plan.steps {
                match step.kind {
                    StepKind::Propose(command) => {
                        let _ = self.propose(&command);
                    }
                    StepKind::Perform(action) => self.perform(&action),
                }
                self.replicate();
                self.guard();
                self.hold();
            }
        }
        self.say("    never comes to rest");
    }

    fn perform(&mut self, action: &Action) {
        let word = action.kind.word();
        let key = action.key();
        if self.held.contains(word) {
            self.say(format!("    {word} {} (no answer)", action.member));
            self.view.running.insert(key);
            self.under_way.push(action.clone());
            return;
        }
        self.write_down(action);
    }

    /// An action is about to write. Its leader checks again whether the action is still allowed.
    pub fn arrive(&mut self, word: &str) {
        let is = |a: &Action| a.kind.word() == word;
        let Some(i) = self.under_way.iter().position(is) else { panic!("no {word} is under way") };
        let action = self.under_way.remove(i);
        self.view.running.remove(&action.key());
        if self.state.groups.get(&group()).is_some_and(|g| g.authorises(action.epoch)) {
            self.write_down(&action);
        } else {
            self.say(format!("    {word} {} is not written: epoch {} is over", action.member, action.epoch));
        }
    }

    fn write_down(&mut self, action: &Action) {
        let (word, key, started) = (action.kind.word(), action.key(), self.wall());
        let result = match self.failing.get(word) {
            Some((message, permanent)) => Err((message.clone(), *permanent)),
            None => self.effect(action).map_err(|m| (m, false)),
        };
        if result.is_ok() && self.losing.contains(word) {
            self.say(format!("    {word} {} (the answer is lost)", action.member));
            self.view.running.insert(key);
            return;
        }
        match result {
            Ok(outcome) => {
                self.say(format!("    {word} {}", action.member));
                self.view.failures.remove(&key);
                self.view.done.insert(key, self.now);
                if let Outcome::TailRecovered { promoted: Some(_), .. } = &outcome {
                    self.say(format!("    promote {}", action.member));
                }
                for command in conclude(&self.state, action, &outcome, started, self.wall()) {
                    let _ = self.propose(&command);
                }
            }
            Err((message, permanent)) => {
                self.say(format!("    {word} {} fails: {message}", action.member));
                let now = self.now;
                let known = self.view.failures.entry(key).or_insert(Failure {
                    count: 0,
                    at: now,
                    message: String::new(),
                    permanent,
                });
                known.count += 1;
                known.at = now;
                known.message = message;
            }
        }
    }

    fn effect(&mut self, action: &Action) -> Result<Outcome, String> {
        let name = action.member.as_str();
        let site = self.sites.get(name).cloned();
        let leader_site = self.view.nodes.get(&self.view.me).cloned();
        if let ActionKind::RecoverTail { of, tail_node, then, .. } = &action.kind {
            if self.down_nodes.contains(tail_node) || self.apart(self.site_of_node(*tail_node), site.as_ref())
            {
                return Err(format!("n{tail_node} does not answer"));
            }
            let (end, fetched_bytes, complete) = self.rescue(name, *tail_node, *of)?;
            let asked = then.as_ref().filter(|_| complete);
            let goes = !self.held.contains("promote") && !self.failing.contains_key("promote");
            let promoted = asked.filter(|_| goes).and_then(|asked| self.promote(name, asked).ok());
            let promoted = promoted.map(|promoted| (promoted, Duration::ZERO));
            return Ok(Outcome::TailRecovered { end, fetched_bytes, complete, promoted });
        }
        if let ActionKind::Kill { .. } = &action.kind {
            let near = self.same_host.iter().any(|(_, member)| member == name);
            let server = self.servers.get_mut(name).filter(|_| near).ok_or("no node is on its host")?;
            (server.alive, server.frozen, server.link_up) = (false, false, false);
            return Ok(Outcome::Killed);
        }
        let apart = self.apart(site.as_ref(), leader_site.as_ref());
        let server = self.servers.get_mut(name).unwrap();
        if !server.answers() || apart {
            return Err(format!("{name} does not answer"));
        }
        match &action.kind {
            ActionKind::Fence { drain, .. } => {
                server.min_replicas = 1_000_000;
                let code = if server.is_primary() { "NOREPLICAS" } else { "READONLY" };
                let end = Position { replid: server.replid.clone(), offset_bytes: server.offset };
                self.replicate();
                let caught_up = |to: &MemberName| {
                    let s = &self.servers[to.as_str()];
                    s.answers() && s.replid == end.replid && s.offset == end.offset_bytes
                };
                let drained_us = drain.as_ref().filter(|(to, _)| caught_up(to)).map(|_| 300);
                let run_id = self.servers[name].run_id(name);
                Ok(Outcome::Fenced { code: code.to_owned(), run_id, end, drained_us })
            }
            ActionKind::Lift { min_replicas } => {
                server.min_replicas = *min_replicas;
                Ok(Outcome::Lifted)
            }
            ActionKind::Detach { promoted } => {
                server.min_replicas = 1_000_000;
                if !promoted {
                    server.source = Some(("127.0.0.1".to_owned(), 1));
                    server.link_up = false;
                }
                Ok(Outcome::Detached)
            }
            ActionKind::Kill { .. } | ActionKind::RecoverTail { .. } => Err("performed above".to_owned()),
            ActionKind::SetFence { min_replicas, admit, refuse, .. } => {
                server.patient = false;
                server.min_replicas = *min_replicas;
                server.refuses.retain(|m| !admit.iter().any(|a| a.as_str() == m));
                server.refuses.extend(refuse.iter().map(ToString::to_string));
                Ok(Outcome::FenceSet { min_replicas: *min_replicas, refused: refuse.clone() })
            }
            ActionKind::Promote(asked) => self.promote(name, asked).map(Outcome::Promoted),
            ActionKind::Open { min_replicas } => {
                server.min_replicas = *min_replicas;
                Ok(Outcome::Opened)
            }
            ActionKind::Mark { .. } => Ok(Outcome::Marked),
            ActionKind::Rewind(_) => unreachable!("no scenario has the key"),
            ActionKind::CatchUp { .. } => Ok(Outcome::CaughtUp { is_over: true }),
            ActionKind::Tune { .. } => Ok(Outcome::Tuned),
            ActionKind::RaiseEpoch { .. } => Ok(Outcome::EpochRaised),
            ActionKind::RepairSlots(_) => Ok(Outcome::SlotsRepaired),
            ActionKind::Follow { primary, .. } => {
                server.min_replicas = 1_000_000;
                server.read_only = true;
                server.source = Some((primary.host.clone(), primary.port));
                server.link_up = false;
                Ok(Outcome::Following)
            }
        }
    }

    fn promote(&mut self, name: &str, asked: &Promotion) -> Result<PromotionResult, String> {
        let Promotion { expected, run_id, refuse, .. } = asked;
        let server = self.servers.get_mut(name).unwrap();
        if run_id.as_ref().is_some_and(|chosen| *chosen != server.run_id(name)) {
            return Err(format!("{name} was restarted"));
        }
        let again = server.is_primary() && server.replid2 == *expected;
        if expected.as_ref().is_some_and(|e| *e != server.replid) && !again {
            return Err(format!("{name} is of another history"));
        }
        server.min_replicas = 1_000_000;
        if !server.is_primary() {
            self.histories += 1;
            server.source = None;
            server.replid2 = Some(std::mem::replace(&mut server.replid, format!("h{}", self.histories)));
            server.second_offset = server.offset;
        }
        let start = Position { replid: server.replid.clone(), offset_bytes: server.offset };
        let lineage = Lineage { run_id: server.run_id(name), start, previous: server.replid2.clone() };
        server.refuses = refuse.iter().map(ToString::to_string).collect();
        Ok(PromotionResult { lineage, refused: refuse.clone() })
    }

    /// The candidate reads the tail from the witness, or a copy of it. Returns where the tail ends, how many
    /// bytes were read and whether that was the whole stream.
    fn rescue(&mut self, name: &str, copy_node: NodeId, of: Epoch) -> Result<(Position, u64, bool), String> {
        if let Some(copy) = self.copies.get_mut(&copy_node).filter(|c| c.of.0 == of) {
            copy.sealed = true;
            let copy = copy.clone();
            let server = self.servers.get_mut(name).unwrap();
            let replid = copy.replid.filter(|id| server.replid == *id && server.offset >= copy.start);
            let replid = replid.ok_or("the copy does not join")?;
            let fetched_bytes = copy.end.saturating_sub(server.offset);
            server.offset = server.offset.max(copy.end);
            let end = Position { replid, offset_bytes: copy.end };
            return Ok((end, fetched_bytes, false));
        }
        let tail = self.witness.clone().filter(|w| w.of.0 == of && !self.down_nodes.contains(&w.node));
        let Some(tail) = tail else { return Err("the witness is gone".to_owned()) };
        let server = self.servers.get_mut(name).unwrap();
        let complete = tail.ended == Some(LinkEnd::Eof);
        let end = Position { replid: tail.replid.clone(), offset_bytes: tail.end };
        if server.is_primary()
            && server.replid2.as_ref() == Some(&tail.replid)
            && server.second_offset >= tail.end
        {
            return Ok((end, 0, complete));
        }
        if server.replid != tail.replid || server.offset < tail.start {
            return Err("the tail does not join".to_owned());
        }
        let fetched_bytes = tail.end.saturating_sub(server.offset);
        server.offset = server.offset.max(tail.end);
        Ok((end, fetched_bytes, complete))
    }

    /// Copies the data of each source that answers to its replicas. The links of all other replicas are down.
    pub fn replicate(&mut self) {
        let before = self.servers.clone();
        let (isolated, sites) = (self.isolated.clone(), self.sites.clone());
        let apart = |a: &str, b: &str| {
            let (a, b) = (sites.get(a), sites.get(b));
            isolated.is_some() && a != b && (a == isolated.as_ref() || b == isolated.as_ref())
        };
        for (name, server) in self.servers.iter_mut().filter(|(_, s)| s.answers()) {
            let Some((host, port)) = &server.source else { continue };
            let source = before.iter().find(|(_, s)| s.address.host == *host && s.address.port == *port);
            let reached = source.filter(|(other, s)| !apart(name, other) && !s.refuses.contains(name));
            let source = source.map(|(_, s)| s).filter(|_| reached.is_some());
            let Some(source) = source.filter(|s| s.answers() && s.is_primary()) else {
                // A frozen source keeps its connections.
                server.link_up &= source.is_some_and(|s| s.alive && s.frozen);
                continue;
            };
            server.link_up = true;
            if !server.stuck {
                server.replid.clone_from(&source.replid);
                server.offset = source.offset;
                server.keys = source.keys;
            }
        }
    }

    /// Every running node observes every member.
    pub fn observe(&mut self) {
        let nodes: Vec<NodeId> =
            self.view.nodes.keys().copied().filter(|n| !self.down_nodes.contains(n)).collect();
        let leader_site = self.view.nodes.get(&self.view.me).cloned();
        for node in nodes {
            if self.apart(self.site_of_node(node), leader_site.as_ref()) {
                continue;
            }
            self.view.heard.insert(node, self.now);
            for (name, server) in &self.servers {
                let key = (group(), MemberName::new(name).unwrap());
                let before = self.view.seen.get(&key).and_then(|known| known.get(&node)).cloned();
                let reach = self.look(node, name, server, before.as_ref());
                let last_up = match &reach {
                    Reach::Up(status) => Some((self.now, status.clone())),
                    Reach::Down { .. } => before.and_then(|b| b.last_up),
                };
                let observation = Observation {
                    at: self.now,
                    reach,
                    last_up,
                    rate_peak_bytes: server.rate,
                    pause: Duration::ZERO,
                    offsets: Vec::new(),
                };
                if let Some(group) = self.state.groups.get(&key.0) {
                    detect::observe(&mut self.view, group, &key.1, node, observation);
                }
            }
        }
    }

    fn look(&self, node: NodeId, name: &str, server: &Server, before: Option<&Observation>) -> Reach {
        let apart = self.apart(self.site_of_node(node), self.sites.get(name));
        let cut = apart || self.cuts.contains(&(node, name.to_owned()));
        if server.answers() && !cut {
            return Reach::Up(server.status(name, &self.counted(name)).into());
        }
        let since = match before.map(|b| &b.reach) {
            Some(Reach::Down { since, .. }) => *since,
            _ => self.now,
        };
        let (ended, connect) = match (cut || (server.alive && server.frozen), server.resets) {
            (true, _) => (Some(LinkEnd::Unanswered), None),
            (false, _) if server.endpoint => (None, Some(ConnectFailure::Refused)),
            (false, true) => (Some(LinkEnd::Reset), Some(ConnectFailure::Refused)),
            (false, false) => (Some(LinkEnd::Eof), Some(ConnectFailure::Refused)),
        };
        let watched = !server.alive && !server.endpoint && self.same_host.contains(&(node, name.to_owned()));
        let exited_pid = watched.then_some(server.pid);
        Reach::Down {
            since,
            ended,
            connect,
            exited_pid,
            access: None,
            busy_since: None,
            detail: "down".to_owned(),
        }
    }

    /// Another node leads, and knows only the replicated state.
    pub fn lead(&mut self, node: u64, term: u64) {
        self.lead_with(node, term, BTreeMap::new());
    }

    /// Another node leads, and the nodes tell the new leader what they saw before.
    pub fn lead_told(&mut self, node: u64, term: u64) {
        let mut seen = std::mem::take(&mut self.view.seen);
        for by_node in seen.values_mut() {
            by_node.retain(|n, _| !self.down_nodes.contains(n));
        }
        self.lead_with(node, term, seen);
    }

    fn lead_with(
        &mut self,
        node: u64,
        term: u64,
        seen: BTreeMap<(GroupName, MemberName), BTreeMap<NodeId, Observation>>,
    ) {
        let nodes = self.view.nodes.clone();
        let since = self.now;
        self.view = View {
            me: NodeId(node),
            term: Term(term),
            leading_since: since,
            leading_since_wall: self.wall(),
            nodes,
            seen,
            ..View::default()
        };
        self.view.copy_node_since.insert(group(), since);
        self.runs.forget();
        self.observe();
        self.report_no_gates();
        self.settle();
    }
}
