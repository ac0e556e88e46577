use super::dry_run::{self, DryRun, Request};
use super::{Ask, failure_of};
use crate::exit::Failure;
use crate::show::access::{ApprovalReport, ChangedReport, approvals_text};
use clap::Args;
use primacy_wire::v1;

/// Approves the request of another user, and carries it out; without an id, lists the requests that wait
///
/// In a group with approvals = 2, a failover with --allow-data-loss, the group's removal and a lowered safety setting wait
/// 15 minutes for a second person with the same role. So does a change of the grants.
#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("of_request").arg("dry_run").requires("id"))]
#[command(after_long_help = "Examples:
  primacy approve
  primacy approve 5f0c93a1
  primacy approve 5f0c93a1 --reject")]
pub(crate) struct ApproveArgs {
    /// The request
    #[arg(value_name = "ID")]
    id: Option<String>,

    /// End the request without carrying it out
    #[arg(long, requires = "id")]
    reject: bool,

    #[command(flatten)]
    dry_run: DryRun,
}

pub(crate) async fn run(args: ApproveArgs, ask: &Ask) -> Result<(), Failure> {
    let admin = ask.client.admin();
    if let Some(id) = args.id {
        let request = v1::ApproveRequest { id, reject: args.reject, reason: None };
        if args.dry_run.is_set {
            return dry_run::show_request(Request::Approve(request), ask).await;
        }
        let answer = admin.approve(request).await.map_err(|error| failure_of(&error))?;
        return ChangedReport { changes: answer.lines, token: None }.show(ask.screen);
    }
    let answer = admin.get_settings(v1::GetSettingsRequest {}).await.map_err(|error| failure_of(&error))?;
    let approvals: Vec<ApprovalReport> = answer.approvals.into_iter().map(Into::into).collect();
    if ask.screen.json() {
        return Ok(approvals.iter().try_for_each(|approval| ask.screen.object(approval))?);
    }
    Ok(ask.screen.write(&approvals_text(&approvals, ask.screen))?)
}
