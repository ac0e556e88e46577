//! Performs the first step that is left, until none is.

use super::cluster::ClusterSnapshot;
use super::directory::{HostDirectory, HostStage, InitDirectory};
use super::goal::{Goal, NextDirectory};
use super::plan::{self, SiteStep};
use super::{SiteOptions, host_of, say};
use crate::args::Global;
use crate::command::transition::{TransitionRequest, follow};
use crate::command::{Ask, cert, failure_of, requested_by};
use crate::exit::{Exit, Failure};
use primacy_client::ClientError;
use primacy_config::Peer;
use primacy_core::state::findings::Rule;
use primacy_core::{Address, GroupName, GroupSpec, MemberName};
use primacy_rules::decide::check::stops_with_one_site;
use primacy_wire::refusal::{MISSING_ROLE, NO_IDENTITY};
use primacy_wire::v1;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const LOOK_EVERY: Duration = Duration::from_millis(500);
/// Each refusal is an entry of the audit trail.
const RETRY_AFTER: Duration = Duration::from_secs(3);
/// An election or a failover is over by then.
const RETRY_FOR: Duration = Duration::from_secs(30);
const PROBE_WITHIN: Duration = Duration::from_secs(2);

pub(super) struct SiteChange<'a> {
    pub(super) ask: Ask,
    pub(super) login: Global,
    pub(super) options: &'a SiteOptions,
    pub(super) directory: InitDirectory,
    pub(super) goal: Goal,
}

/// Why a step is not done.
enum Setback {
    /// The step waits for an operator, or for as long as a copy of the data takes.
    Wait(String),
    Retry(Failure),
    End(Failure),
}

impl From<Failure> for Setback {
    fn from(failure: Failure) -> Setback {
        let lasting = [Rule::ApprovalRequired.word(), MISSING_ROLE, NO_IDENTITY];
        let is_lasting = failure.rule.as_deref().is_some_and(|rule| lasting.contains(&rule));
        // A switchover that was rolled back has failed. Another one would stop the writes again.
        if is_lasting || [Exit::Usage, Exit::Failed].contains(&failure.exit) {
            Setback::End(failure)
        } else {
            Setback::Retry(failure)
        }
    }
}

impl From<ClientError> for Setback {
    fn from(error: ClientError) -> Setback {
        failure_of(&error).into()
    }
}

impl SiteChange<'_> {
    pub(super) async fn run(mut self, mut cluster: ClusterSnapshot) -> Result<(), Failure> {
        self.goal.former.iter().try_for_each(|node| self.directory.remember(node))?;
        let (mut last, mut told) = (None, String::new());
        let (mut began, mut failing_since) = (Instant::now(), Instant::now());
        while let Some(step) = plan::steps(&self.goal, &cluster).into_iter().next() {
            if self.goal.directory.is_none() {
                self.directory.unlock();
            }
            let is_repeated = last.replace(step.clone()).as_ref() == Some(&step);
            if !is_repeated {
                say(self.ask.screen, [step.to_string()])?;
                (began, failing_since) = (Instant::now(), Instant::now());
            }
            let outcome = self.perform(&step, &cluster).await;
            if !is_repeated
                && matches!(outcome, Err(Setback::Wait(_) | Setback::Retry(_)))
                && let Some(line) = self.instruction(&step)
            {
                say(self.ask.screen, [line])?;
            }
            let is_overdue = failing_since.elapsed() > RETRY_FOR;
            match outcome {
                Ok(()) if !is_repeated => {}
                Ok(()) if began.elapsed() > self.options.wait => {
                    return Err(unfinished(&step, Failure::failed("it has no effect")));
                }
                Ok(()) => sleep(LOOK_EVERY).await,
                Err(Setback::Wait(_)) if self.options.no_wait && matches!(step, SiteStep::AddNode(_)) => {
                    return say(
                        self.ask.screen,
                        ["not finished: run this command again after that".to_owned()],
                    );
                }
                Err(Setback::Wait(why)) if began.elapsed() > self.options.wait => {
                    return Err(unfinished(&step, Failure::failed(why)));
                }
                Err(Setback::Wait(why)) => {
                    if why != told && began.elapsed() > RETRY_AFTER {
                        say(self.ask.screen, [format!("  waiting: {why}")])?;
                        told = why;
                    }
                    sleep((began.elapsed() / 10).clamp(LOOK_EVERY, RETRY_AFTER)).await;
                    failing_since = Instant::now();
                }
                Err(Setback::Retry(_)) if !is_overdue => sleep(RETRY_AFTER).await,
                Err(Setback::Retry(failure) | Setback::End(failure)) => {
                    return Err(unfinished(&step, failure));
                }
            }
            cluster = self.look().await.map_err(|failure| unfinished(&step, failure))?;
        }
        self.directory.unlock();
        let (mut lines, mut is_joining) = (Vec::new(), false);
        if !self.directory.present.is_empty() {
            let directory = InitDirectory::open(&self.options.dir)?;
            is_joining = directory.of(&self.goal.name).is_some_and(|own| own.stage == HostStage::Joining);
            lines = self.finish(&directory, &cluster)?;
        }
        let name = &self.goal.name;
        lines.extend(match &self.goal.node {
            _ if last.is_some() || is_joining => self.summary(&cluster),
            Some(Peer { id, address, .. }) => vec![format!(
                "no step was left: n{id} runs at {address}; to replace that host once more: primacy site replace {name} --again"
            )],
            None => vec![format!("no step was left: {} is removed", self.subject())],
        });
        say(self.ask.screen, lines)
    }

    async fn look(&self) -> Result<ClusterSnapshot, Failure> {
        let began = Instant::now();
        loop {
            match ClusterSnapshot::read(&self.ask).await {
                Err(failure) if failure.exit == Exit::NoLeader && began.elapsed() < RETRY_FOR => {
                    sleep(LOOK_EVERY).await;
                }
                read => return read,
            }
        }
    }

    fn instruction(&self, step: &SiteStep) -> Option<String> {
        let SiteStep::AddNode(Peer { address, .. }) = step else { return None };
        let (name, redis) = (&self.goal.name, if self.goal.members.is_empty() { "" } else { " and Redis" });
        Some(format!(
            "Next, on {}: install the package{redis}, copy the directory {} there, and run as root: {name}/setup",
            host_of(address),
            self.directory.path.join(name.as_str()).display()
        ))
    }

    /// The directory of the host, or without one its node.
    fn subject(&self) -> String {
        let node = self.goal.former.first().filter(|_| self.directory.present.is_empty());
        node.map_or_else(|| self.goal.name.to_string(), |node| format!("n{} at {}", node.id, node.site))
    }

    async fn perform(&mut self, step: &SiteStep, cluster: &ClusterSnapshot) -> Result<(), Setback> {
        plan::check(&self.goal, cluster)?;
        let admin = self.ask.client.admin();
        let group = |name: &GroupName| cluster.groups.iter().find(|group| group.spec.name == *name);
        match step {
            SiteStep::WriteDirectory(site) => match self.goal.directory.take() {
                Some(NextDirectory::New(files)) => self.directory.write(site, &files)?,
                Some(NextDirectory::Former(path)) => self.directory.install(site, &path)?,
                None => {}
            },
            SiteStep::AddNode(node) => self.add_node(node).await?,
            SiteStep::PromoteNode(id) => drop(admin.promote_node(v1::PromoteNodeRequest { id: *id }).await?),
            SiteStep::AddMember(name, _) => {
                self.apply(group(name).map(|group| (&group.spec, self.goal.with_new_member(&group.spec))))
                    .await?;
            }
            SiteStep::AwaitCopy(name, member)
                if group(name).is_some_and(|group| group.is_out_of_reach(&member.site)) =>
            {
                return Err(Setback::Wait(format!(
                    "the primary does not answer the node at {}, whose redis.password may be outdated; see: primacy status {name}",
                    member.site
                )));
            }
            SiteStep::AwaitCopy(name, member) => {
                let why = group(name).and_then(|group| group.seen(member)?.why_not.as_deref());
                return Err(Setback::Wait(format!(
                    "{} {}; see: primacy status {name}",
                    member.name,
                    why.unwrap_or("does not follow the primary")
                )));
            }
            SiteStep::MovePrimary(name, to) => self.switch_over(name, to.as_ref()).await?,
            SiteStep::RemoveMembers(_) => {
                let changes = cluster
                    .groups
                    .iter()
                    .filter(|group| !self.goal.skips(group))
                    .map(|group| (&group.spec, self.goal.final_spec(&group.spec)));
                self.apply(changes.filter(|(before, next)| *before != next)).await?;
            }
            SiteStep::MoveLeader(id) => {
                drop(admin.transfer_leadership(v1::TransferLeadershipRequest { to: Some(*id) }).await?);
            }
            SiteStep::RemoveNode(id) => {
                // The client so far may know that node as a leader, and would go on asking it.
                self.ask = Ask::new(&self.login, self.ask.screen)?;
                admin.remove_node(v1::RemoveNodeRequest { id: *id }).await?;
            }
            SiteStep::RetireNode(id) => {
                let request = v1::ChangeSettingsRequest {
                    retire_nodes: vec![id.0],
                    requested_by: requested_by(),
                    ..Default::default()
                };
                admin.change_settings(request).await?;
            }
        }
        Ok(())
    }

    /// Asks the new node first, because each request to add it is an entry of the audit trail.
    async fn add_node(&self, Peer { id, site, address }: &Peer) -> Result<(), Setback> {
        let own = self.ask.client_within(address, PROBE_WITHIN)?;
        match own.admin().cluster_status(v1::ClusterStatusRequest {}).await {
            // A node that waits to be added answers that it has no leader.
            Err(ClientError::NoLeader { .. }) => {}
            Ok(_) => return Err(Setback::Wait(format!("another node still runs at {address}"))),
            Err(_) => return Err(Setback::Wait(format!("no node at {address} answers this machine"))),
        }
        let request = v1::AddNodeRequest { id: id.0, site: site.to_string(), address: address.clone() };
        match self.ask.client.admin().add_node(request).await {
            Err(ClientError::Refused { rule, .. }) if rule == "known_elsewhere" => {
                InitDirectory::open(&self.options.dir)?.set_aside(&self.goal.name)?;
                Err(Setback::End(Failure::refused(
                    rule,
                    format!("another node has had the id {id}, so the host needs a new directory"),
                )))
            }
            answer => Ok(answer.map(drop)?),
        }
    }

    /// Applies groups, unless another request has changed them since they were read.
    async fn apply(&self, changes: impl IntoIterator<Item = (&GroupSpec, GroupSpec)>) -> Result<(), Setback> {
        let (expected, groups) = changes
            .into_iter()
            .map(|(before, next)| (v1::GroupSpec::from(before), v1::GroupSpec::from(&next)))
            .unzip();
        let request = v1::ApplyGroupsRequest {
            groups,
            expected,
            prune: false,
            dry_run: false,
            requested_by: requested_by(),
        };
        let admin = self.ask.client_in(&self.options.emergency)?.admin();
        // The problems of a dry run stay out of the audit trail.
        for dry_run in [true, false] {
            let mut answer =
                admin.apply_groups(v1::ApplyGroupsRequest { dry_run, ..request.clone() }).await?;
            if let Some(v1::Problem { key, reason, remedy }) = answer.problems.pop() {
                return Err(Setback::Wait(format!("{key}: {reason}; {remedy}")));
            }
        }
        Ok(())
    }

    async fn switch_over(&self, group: &GroupName, to: Option<&MemberName>) -> Result<(), Setback> {
        let request = v1::SwitchoverRequest {
            group: group.to_string(),
            to: to.map(ToString::to_string),
            reason: Some(format!("the host of {} leaves", self.goal.site)),
            requested_by: requested_by(),
            ..Default::default()
        };
        let news = self.ask.client.admin().switchover(request).await?;
        Ok(follow(
            &TransitionRequest { verb: "switchover", group: group.as_str(), dry_run: false },
            news,
            &self.ask,
        )
        .await?)
    }

    /// Brings the directory up to date.
    fn finish(&self, directory: &InitDirectory, cluster: &ClusterSnapshot) -> Result<Vec<String>, Failure> {
        let specs: Vec<GroupSpec> = cluster.groups.iter().map(|group| group.spec.clone()).collect();
        let mut lines = Vec::from_iter(directory.write_groups(&specs, &cluster.settings)?);
        let former = directory.all().filter(|host| self.goal.former.contains(&host.peer()));
        for file in former.filter_map(HostDirectory::certificate) {
            // The nodes need no list for that, so the key of the authority may be locked away.
            let failure = cert::revoke_with_namesakes(directory.admin(), file).err();
            lines.extend(
                failure
                    .map(|failure| format!("note: ca.crl lacks a former certificate: {}", failure.message)),
            );
        }
        match &self.goal.node {
            // The next run gives the skipped groups their members.
            Some(_) if self.goal.skipped(cluster).next().is_some() => {
                lines.extend(self.goal.skipped(cluster));
            }
            Some(_) => directory.of(&self.goal.name).map_or(Ok(()), HostDirectory::note_joined)?,
            None => {
                let mut removed =
                    directory.present.iter().filter(|host| self.goal.former.contains(&host.peer()));
                removed.try_for_each(|host| directory.set_aside(&host.name))?;
            }
        }
        Ok(lines)
    }

    /// The result, and what only the operator can do.
    fn summary(&self, cluster: &ClusterSnapshot) -> Vec<String> {
        let Goal { site, node, former, .. } = &self.goal;
        let mut lines = vec![match node {
            Some(node) => format!("done: {site} has n{} at {}", node.id, node.address),
            None => format!("done: {} is removed", self.subject()),
        }];
        let endpoints: Vec<&str> = cluster.nodes.iter().map(|node| node.address.as_str()).collect();
        lines.push(format!("for commands: export PRIMACY_ENDPOINTS={}", endpoints.join(",")));
        for group in &cluster.groups {
            let name = &group.spec.name;
            let address = |gate: &v1::GateStatus| {
                let node = cluster.nodes.iter().find(|node| node.id == gate.node_id)?;
                Some(Address { host: host_of(&node.address), ..gate.listen.parse().ok()? }.authority())
            };
            let gates: Vec<String> = group.status.gates.iter().filter_map(address).collect();
            lines.extend((!gates.is_empty()).then(|| format!("for clients of {name}: {}", gates.join(", "))));
            if let Some(home) =
                group.spec.home().filter(|home| home.site == *site && group.primary() != Some(home))
            {
                lines.push(format!("to move {name} to its home {}: primacy failback {name}", home.name));
            }
            let sites: BTreeSet<_> = group.spec.members.iter().map(|member| &member.site).collect();
            if self.goal.members.contains_key(name) && group.spec.may_degrade() && sites.len() > 2 {
                lines.push(format!(
                    "note: {name} now keeps a second site when one is lost; to acknowledge no write without one, remove \
                     on_no_site from groups.toml and apply it"
                ));
            }
            lines.extend(stops_with_one_site(&group.spec).map(|finding| format!("note: {name}: {finding}")));
            if let Some(member) =
                self.goal.members.get(name).filter(|member| !group.spec.has_data() && !group.has_copy(member))
            {
                lines.push(format!("note: start the server of {name} at {}", member.address));
            }
        }
        if let Some(last) = former
            .last()
            .filter(|last| !last.address.is_empty() && !endpoints.contains(&last.address.as_str()))
        {
            lines.push(format!(
                "note: switch {} off; its servers keep their data, and the Redis passwords",
                host_of(&last.address)
            ));
        }
        match cluster.nodes.iter().filter(|node| node.voter).count() {
            ..3 => lines
                .push("note: the loss of one node ends the majority; add or replace another site".to_owned()),
            voters if voters.is_multiple_of(2) => {
                lines.push(format!("note: {voters} voters survive no more losses than {}", voters - 1));
            }
            _ => {}
        }
        lines
    }
}

fn unfinished(step: &SiteStep, failure: Failure) -> Failure {
    let first = failure.remedy.map_or_default(|remedy| format!("{remedy}; "));
    Failure {
        message: format!("{step}: {}", failure.message),
        remedy: Some(format!("{first}then run this command again, and it goes on from here")),
        ..failure
    }
}
