//! Applies `node.groups_file` when it changes.
//!
//! A node keeps a copy of the file that it applied last. So a restart does not undo what an operator has applied since.
//! For the same reason a node without that copy applies its file only to a cluster without groups.

use super::in_one_line;
use crate::command::apply::ApplyOptions;
use crate::command::apply::{apply, refuse_problems};
use crate::command::ask::client_of_node;
use crate::command::failure_of;
use crate::exit::{Exit, Failure};
use crate::show::apply::ApplyReport;
use primacy_config::NodeConfig;
use primacy_wire::v1;
use std::path::Path;
use std::time::Duration;
use tokio::fs;
use tokio::time::sleep;

const READ_EVERY: Duration = Duration::from_secs(1);
/// Each attempt inspects the new servers. So after this many failures of one file, only every tenth read is one.
const FAILURES_QUICK: u32 = 120;
const REQUEST_WITHIN: Duration = Duration::from_secs(10);

/// The attempts with one content of the file.
#[derive(Default)]
struct Attempts {
    content: Vec<u8>,
    reads: u32,
    /// The refusal by a rule, such as a missing approval. The request is not sent again.
    refusal: Option<Failure>,
}

/// How the file relates to the one that this node applied last.
#[derive(Clone, Copy, PartialEq)]
enum Content {
    First,
    Changed,
    /// It is only compared with the cluster, at every tenth read.
    Applied,
}

/// Runs until it is dropped.
pub(super) async fn follow(config: &NodeConfig, note_problem: impl Fn(&'static str, Option<String>)) {
    let Some(file) = &config.node.groups_file else { return };
    let copy = config.node.data_dir.join("groups.applied");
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
        let is_urgent = attempts.reads < if content == Content::Applied { 2 } else { FAILURES_QUICK };
        if is_urgent || attempts.reads.is_multiple_of(10) {
            let outcome = attempts.attempt(config, file, content).await;
            if outcome.is_ok() && content != Content::Applied {
                if let Err(error) = fs::write(&copy, &attempts.content).await {
                    tracing::warn!(%error, "{} cannot be written", copy.display());
                }
                applied = Some(attempts.content.clone());
            }
            let failure = outcome.err().filter(|failure| failure.exit != Exit::NoLeader);
            found = failure.map(|failure| format!("groups_file is not applied: {}", in_one_line(&failure)));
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

impl Attempts {
    async fn attempt(&mut self, config: &NodeConfig, file: &Path, content: Content) -> Result<(), Failure> {
        let client = client_of_node(config, REQUEST_WITHIN)?;
        let (answer, settings) = apply(file, ApplyOptions { prune: false, dry_run: true }, &client).await?;
        let is_unchanged = |change: &v1::Change| change.kind() == v1::ChangeKind::Unchanged;
        let is_in_force = settings.is_empty() && answer.changes.iter().all(is_unchanged);
        refuse_problems(file, &ApplyReport::new(answer, true))?;
        if is_in_force {
            return Ok(());
        }
        if content != Content::Changed {
            let status = client.admin().status(v1::StatusRequest { group: None }).await;
            if content == Content::Applied || !status.map_err(|error| failure_of(&error))?.groups.is_empty() {
                let file = file.display();
                return Err(Failure::failed(format!(
                    "it differs from the cluster, and may be older; give all nodes the same file, or run: primacy apply -f {file}"
                )));
            }
        }
        self.refusal.clone().map_or(Ok(()), Err)?;
        let applied = apply(file, ApplyOptions { prune: false, dry_run: false }, &client).await;
        self.refusal = applied.as_ref().err().filter(|failure| failure.exit == Exit::Refused).cloned();
        refuse_problems(file, &ApplyReport::new(applied?.0, false))?;
        tracing::info!(file = %file.display(), "the groups are applied");
        Ok(())
    }
}
