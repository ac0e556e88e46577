use super::transition::{TransitionRequest, follow};
use super::{Ask, Emergency, ReasonArgs, failure_of, requested_by};
use crate::exit::Failure;
use clap::Args;
use futures::StreamExt;
use primacy_core::check::Rule;
use primacy_wire::v1;
use primacy_wire::v1::transition_progress::News;

/// Replaces a lost primary by hand
///
/// The leader fails over by itself when the primary is proven dead and the loss is within the group's budget.
/// Use this command in the other cases: the group has failover = "manual", or the loss would be above
/// `max_loss`. It never promotes a member while the old primary may still accept writes: stop the old primary
/// first, or declare that its host is off.
#[derive(Debug, Args)]
#[command(after_long_help = "Examples:
  primacy failover features --dry-run
  primacy failover features
  primacy failover features --to north-a --allow-data-loss --reason 'east is flooded'
  primacy failover features --host-is-off --reason 'the rack has no power'

Exits with 3 when a rule refuses it (it is named).")]
pub(crate) struct FailoverArgs {
    /// The group
    #[arg(value_name = "GROUP")]
    group: String,

    /// The new primary; by default the member with the most data
    #[arg(long, value_name = "MEMBER")]
    to: Option<String>,

    /// Accept the loss of writes that only the old primary has, even if their amount is unknown
    #[arg(long)]
    allow_data_loss: bool,

    /// Declare that the host of the silent primary is off. If it is only cut off, two members may accept writes
    #[arg(long)]
    host_is_off: bool,

    /// Only run the checks, and print them
    #[arg(long)]
    dry_run: bool,

    #[command(flatten)]
    asked: ReasonArgs,

    #[command(flatten)]
    emergency: Emergency,
}

pub(crate) async fn run(args: FailoverArgs, ask: &Ask) -> Result<(), Failure> {
    let wanted = TransitionRequest { verb: "failover", group: &args.group, dry_run: args.dry_run };
    let request = v1::FailoverRequest {
        group: args.group.clone(),
        to: args.to,
        allow_data_loss: args.allow_data_loss,
        host_is_off: args.host_is_off,
        dry_run: args.dry_run,
        reason: args.asked.reason,
        requested_by: requested_by(),
        seen_epoch: None,
    };
    if request.host_is_off {
        check_version(ask, &request).await?;
    }
    let news = ask
        .client_in(&args.emergency)?
        .admin()
        .failover(request)
        .await
        .map_err(|error| failure_of(&error))?;
    follow(&wanted, news, ask).await
}

/// A node before version 0.5.0 drops the flag, and would not look at the host. A dry run shows that.
async fn check_version(ask: &Ask, request: &v1::FailoverRequest) -> Result<(), Failure> {
    let trial = v1::FailoverRequest { dry_run: true, ..request.clone() };
    let news = ask.client.admin().failover(trial).await.map_err(|error| failure_of(&error))?;
    let first = tokio::time::timeout(ask.timeout, std::pin::pin!(news).next()).await.ok().flatten();
    match first.transpose().map_err(|error| failure_of(&error))?.and_then(|progress| progress.news) {
        Some(News::Checks(found))
            if found.checks.iter().any(|check| check.name == Rule::HostIsOff.word()) =>
        {
            Ok(())
        }
        Some(_) => Err(Failure::refused(
            Rule::OldNode.word(),
            "--host-is-off needs version 0.5.0 on the nodes that run",
        )
        .remedy("upgrade them; primacy cluster status shows their versions")),
        None => Err(Failure::failed("the leader has not sent its checks, and nothing was changed")
            .remedy("try again")),
    }
}
