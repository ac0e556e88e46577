use super::dry_run::{self, DryRun, Request};
use super::{Ask, failure_of, requested_by, shards};
use crate::exit::Failure;
use crate::show::cluster::DoneReport;
use clap::Args;
use primacy_wire::v1;

/// Resumes automatic action on a paused group
#[derive(Clone, Debug, Args)]
#[command(after_long_help = "Example:
  primacy resume features")]
pub(crate) struct ResumeArgs {
    /// The group, or a Redis Cluster
    #[arg(value_name = "GROUP")]
    group: String,

    #[command(flatten)]
    dry_run: DryRun,
}

pub(crate) async fn run(args: ResumeArgs, ask: &Ask) -> Result<(), Failure> {
    shards::each(&args.group, ask, async |group, _| run_one(ResumeArgs { group, ..args.clone() }, ask).await)
        .await
}

async fn run_one(args: ResumeArgs, ask: &Ask) -> Result<(), Failure> {
    let request =
        v1::ResumeRequest { group: args.group.clone(), requested_by: requested_by(), ..Default::default() };
    if args.dry_run.is_set {
        return dry_run::show_request(Request::Resume(request), ask).await;
    }
    let answer = ask.client.admin().resume(request).await.map_err(|error| failure_of(&error))?;
    let group = args.group;
    if ask.screen.json() {
        ask.screen.object(&DoneReport {
            done: "resumed",
            group,
            revision: answer.revision,
            already: answer.already,
        })?;
    } else if answer.already.is_some() {
        ask.screen.line(&format!("{group} was not paused; nothing was changed."))?;
    } else {
        ask.screen.line(&format!("{group} is no longer paused."))?;
    }
    Ok(())
}
