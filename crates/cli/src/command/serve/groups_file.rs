//! Applies `node.groups_file` when it changes.
//!
//! A node keeps a copy of the file that it applied last. So neither a restart nor an edit of another key undoes what an operator
//! has applied since.
//! For the same reason a node without that copy applies its file only to a cluster without groups.

use super::{changed_sites, changed_tls, in_one_line};
use crate::command::apply::ApplyOptions;
use crate::command::apply::{apply_loaded, refuse_problems};
use crate::command::ask::client_at;
use crate::command::{invalid_file, rejoin, stored_keys};
use crate::exit::{Exit, Failure};
use crate::show::apply::ApplyReport;
use primacy_client::Client;
use primacy_config::{GroupsFile, NodeConfig};
use primacy_core::GroupSpec;
use primacy_core::state::findings::shell_word;
use primacy_wire::v1;
use std::path::Path;
use std::time::Duration;
use tokio::fs;
use tokio::time::sleep;

/// The copy in the data directory.
const APPLIED: &str = "groups.applied";
const READ_EVERY: Duration = Duration::from_secs(1);
/// Each attempt inspects the new servers. So after this many failures of one file, only every tenth read is one.
const FAILURES_QUICK: u32 = 120;
const REQUEST_WITHIN: Duration = Duration::from_secs(10);

/// The attempts with one content of the file.
#[derive(Default)]
struct Attempts {
    content: Vec<u8>,
    /// The reads since the file has changed, or since the attempts began to fail.
    reads: u32,
    /// Whether the last attempt has failed for another reason than the lack of a leader.
    has_failed: bool,
    /// The refusal by a rule, such as a missing approval. The request is not sent again.
    refusal: Option<Failure>,
}

/// How the file relates to the one that this node applied last.
#[derive(Clone, Copy, PartialEq)]
enum Content {
    First,
    Changed,
    /// The file is unchanged. The node only compares it with the cluster, at every tenth read while they agree.
    Applied,
}

/// Runs until it is dropped.
pub(super) async fn follow(config: &NodeConfig, note_problem: impl Fn(&'static str, Option<String>)) {
    let Some(file) = &config.node.groups_file else { return };
    let copy = config.node.data_dir.join(APPLIED);
    let (mut applied, mut attempts, mut problem) = (fs::read(&copy).await.ok(), Attempts::default(), None);
    loop {
        // The attempt says why a file cannot be read.
        let content = fs::read(file).await.unwrap_or_default();
        if content != attempts.content {
            attempts = Attempts { content, ..Attempts::default() };
        }
        attempts.reads += 1;
        let mut found = problem.clone();
        let content = match &applied {
            None => Content::First,
            Some(applied) if *applied == attempts.content => Content::Applied,
            Some(_) => Content::Changed,
        };
        if attempts.is_due(content) {
            let outcome = attempts.attempt(config, file, content).await;
            if outcome.is_ok() && content != Content::Applied {
                if let Err(error) = fs::write(&copy, &attempts.content).await {
                    tracing::warn!(%error, "{} cannot be written", copy.display());
                }
                applied = Some(attempts.content.clone());
            }
            found = attempts.problem_after(outcome, found);
        }
        if found != problem {
            if let Some(found) = &found {
                tracing::warn!("{found}");
            }
            note_problem("groups.toml", found.clone());
            problem = found;
        }
        sleep(READ_EVERY).await;
    }
}

/// The groups of `file` as a node on this host would apply them, if the node.toml beside it names it as its `groups_file`.
pub(in crate::command) async fn as_on_its_host(
    file: &Path,
    listed: Vec<GroupSpec>,
    client: &Client,
) -> Result<Vec<GroupSpec>, Failure> {
    let is_own = |config: &NodeConfig| {
        config
            .node
            .groups_file
            .as_ref()
            .is_some_and(|own| own.canonicalize().ok() == file.canonicalize().ok())
    };
    let config = NodeConfig::load(&file.with_file_name("node.toml")).ok().filter(is_own);
    let Some(config) = config.filter(|config| config.node.data_dir.join(APPLIED).exists()) else {
        return Ok(listed);
    };
    let groups = with_changed_sites(&config, &listed, client).await?;
    if groups != listed {
        tracing::warn!(
            "{} is older than a change of sites, so those sites keep their members",
            file.display()
        );
    }
    Ok(groups)
}

async fn with_changed_sites(
    config: &NodeConfig,
    listed: &[GroupSpec],
    client: &Client,
) -> Result<Vec<GroupSpec>, Failure> {
    let nodes = rejoin::status(client).await?.nodes;
    let unchanged = changed_sites::unchanged(&config.cluster.peers, &nodes);
    let of_members = listed.iter().flat_map(|spec| &spec.members).map(|member| member.site.as_str());
    let is_unchanged = |site: &str| unchanged.iter().any(|other| other.as_str() == site);
    if nodes.iter().map(|node| node.site.as_str()).chain(of_members).all(is_unchanged) {
        return Ok(listed.to_vec());
    }
    let before = GroupsFile::load(&config.node.data_dir.join(APPLIED)).unwrap_or_default();
    let mut groups = listed.to_vec();
    for committed in stored_keys::stored(client).await?.into_values() {
        if let Some(spec) = groups.iter_mut().find(|spec| spec.name == committed.name) {
            let before = before.iter().find(|before| before.name == spec.name).unwrap_or(spec);
            *spec = changed_sites::merged(spec, before, &committed, &unchanged);
        }
    }
    Ok(groups)
}

impl Attempts {
    fn is_due(&self, content: Content) -> bool {
        let is_settled = content == Content::Applied && !self.has_failed;
        let quick_reads = if is_settled { 2 } else { FAILURES_QUICK };
        self.reads < quick_reads || self.reads.is_multiple_of(10)
    }

    /// A wrong file shows at once. Another failure must repeat: a request may time out, or cross that of another node.
    fn problem_after(&mut self, outcome: Result<(), Failure>, shown: Option<String>) -> Option<String> {
        let failure = outcome.err().filter(|failure| failure.exit != Exit::NoLeader);
        let had_failed = std::mem::replace(&mut self.has_failed, failure.is_some());
        if self.has_failed && !had_failed {
            self.reads = 1;
        }
        let failure = failure?;
        let is_certain = had_failed || failure.exit == Exit::Usage;
        is_certain.then(|| format!("groups_file is not applied: {}", in_one_line(&failure))).or(shown)
    }

    async fn attempt(&mut self, config: &NodeConfig, file: &Path, content: Content) -> Result<(), Failure> {
        // This node first, because the founding nodes may all have been replaced.
        let peers =
            config.cluster.peers.iter().map(|peer| &peer.address).filter(|at| **at != config.node.advertise);
        let endpoints = [&config.node.advertise].into_iter().chain(peers).cloned().collect();
        let client = client_at(config, endpoints, REQUEST_WITHIN)?;
        let (listed, mut settings) =
            GroupsFile::load_all(file).map_err(|problems| invalid_file(file, &problems))?;
        // An edit of another line must not bring back a role that was revoked since the file was applied.
        if content == Content::Changed
            && let Ok((_, before)) = GroupsFile::load_all(&config.node.data_dir.join(APPLIED))
            && let Some(grants) = &mut settings.grants
        {
            grants.retain(|grant| !before.grants.iter().flatten().any(|known| known == grant));
        }
        let mut groups = with_changed_sites(config, &listed, &client).await?;
        let has_listed_members = groups == listed;
        stored_keys::until_upgraded(file, &mut groups, &client).await?;
        let waiting = match content {
            Content::Changed => {
                stored_keys::where_unedited(
                    [&config.node.data_dir.join(APPLIED), file],
                    &mut groups,
                    &client,
                )
                .await?;
                changed_tls::hold_back(&mut groups, &client).await?
            }
            Content::First | Content::Applied => vec![],
        };
        let whole = if waiting.is_empty() { Ok(()) } else { Err(Failure::failed(waiting.join("; "))) };
        let apply =
            |dry_run| apply_loaded(&groups, &settings, ApplyOptions { prune: false, dry_run }, &client);
        let (answer, settings) = apply(true).await?;
        let is_unchanged = |change: &v1::Change| change.kind() == v1::ChangeKind::Unchanged;
        // What would refuse a change does not matter to a file that changes nothing.
        if settings.is_empty() && answer.changes.iter().all(is_unchanged) {
            return whole;
        }
        let first_difference = first_difference(&answer);
        refuse_problems(file, &ApplyReport::new(answer, true))?;
        if content == Content::Applied
            || (content == Content::First && !stored_keys::stored(&client).await?.is_empty())
        {
            // `primacy apply` would take the members as they are listed, and grant a revoked role again.
            let or_apply = if !settings.is_empty() {
                format!("; it would change: {}", settings.join(", "))
            } else if has_listed_members {
                let file = std::path::absolute(file)?;
                format!(", or run on its host: primacy apply -f {}", shell_word(&file.to_string_lossy()))
            } else {
                String::new()
            };
            return Err(Failure::failed(format!(
                "it differs from the cluster{first_difference}, and may be older; give all nodes the same file{or_apply}"
            )));
        }
        self.refusal.clone().map_or(Ok(()), Err)?;
        let applied = apply(false).await;
        self.refusal = applied.as_ref().err().filter(|failure| failure.exit == Exit::Refused).cloned();
        refuse_problems(file, &ApplyReport::new(applied?.0, false))?;
        tracing::info!(file = %file.display(), "the groups are applied");
        whole
    }
}

/// Such as ` (features: durability: local -> site)`. A key may differ only because a release has changed its default.
fn first_difference(answer: &v1::ApplyGroupsResponse) -> String {
    let changed = answer.changes.iter().find(|change| change.kind() == v1::ChangeKind::Changed);
    changed
        .and_then(|change| Some(format!(" ({}: {})", change.group, change.lines.first()?)))
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_single_timeout_gives_no_warning_and_a_warning_ends_at_the_next_read() {
        let mut attempts = Attempts { reads: 500, ..Attempts::default() };
        assert_eq!(attempts.problem_after(Err(Failure::new(Exit::NoLeader, "no leader")), None), None);
        assert_eq!(attempts.problem_after(Err(Failure::failed("timeout")), None), None);
        let shown = attempts.problem_after(Err(Failure::failed("it differs")), None);
        assert_eq!(shown.as_deref(), Some("groups_file is not applied: it differs"));
        attempts.reads += 1;
        assert!(attempts.is_due(Content::Applied));
        assert_eq!(attempts.problem_after(Ok(()), shown), None);
        assert!(!attempts.is_due(Content::Applied));
        assert!(attempts.problem_after(Err(Failure::usage("not valid")), None).is_some());
    }
}
