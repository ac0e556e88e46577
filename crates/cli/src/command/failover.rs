use super::transition::{TransitionRequest, follow};
use super::{Ask, Emergency, ReasonArgs, failure_of, requested_by};
use crate::exit::Failure;
use clap::Args;
use primacy_wire::v1;

/// Replaces a lost primary by hand
///
/// The leader fails over by itself when the primary is proven dead and the loss is within the group's budget.
/// Use this command in the other cases: the group has failover = "manual", or the loss would be above
/// `max_loss`. It never promotes a member while the old primary may still accept writes: stop the old primary
/// first.
#[derive(Debug, Args)]
#[command(after_long_help = "Examples:
  primacy failover features --dry-run
  primacy failover features
  primacy failover features --to north-a --allow-data-loss --reason 'east is flooded'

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
        dry_run: args.dry_run,
        reason: args.asked.reason,
        requested_by: requested_by(),
        seen_epoch: None,
    };
    let news = ask
        .client_in(&args.emergency)?
        .admin()
        .failover(request)
        .await
        .map_err(|error| failure_of(&error))?;
    follow(&wanted, news, ask).await
}
