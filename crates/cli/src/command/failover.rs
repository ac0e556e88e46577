use super::transition::{TransitionRequest, follow};
use super::{Ask, Emergency, ReasonArgs, failure_of, requested_by, shards};
use crate::exit::Failure;
use clap::Args;
use futures::StreamExt;
use futures::future::join_all;
use futures::stream::LocalBoxStream;
use primacy_client::ClientError;
use primacy_show::vocabulary::Writes;
use primacy_wire::v1;
use std::cell::RefCell;
use std::collections::BTreeMap;

type Progress = LocalBoxStream<'static, Result<v1::TransitionProgress, ClientError>>;

/// Replaces a lost primary by hand
///
/// The leader fails over by itself when the primary is proven dead and the loss is within the group's budget.
/// Use this command in the other cases: the group has failover = "manual", or the loss would be above
/// `max_loss`. It never promotes a member while the old primary may still accept writes: stop the old primary
/// first, or declare that its host is off.
#[derive(Clone, Debug, Args)]
#[command(after_long_help = "Examples:
  primacy failover features --dry-run
  primacy failover features
  primacy failover features --to north-a --allow-data-loss --reason 'east is flooded'
  primacy failover features --host-is-off --reason 'the rack has no power'

Exits with 3 when a rule refuses it (it is named).")]
pub(crate) struct FailoverArgs {
    /// The group, or a Redis Cluster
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
    let show = async |group: &str, news: Result<Progress, Failure>| {
        follow(&TransitionRequest { verb: "failover", group, dry_run: args.dry_run }, news?, ask).await
    };
    let Err(failure) = show(&args.group, start(args.clone(), None, ask).await).await else { return Ok(()) };
    let status = shards::instead_of(failure, &args.group, ask).await?;
    // Each of these shards has an outage, so none waits for another.
    let starts = status.groups.iter().filter(|shard| shard.assessment.writes == Writes::Fail).map(|shard| {
        let (group, to) = (shard.group.group.clone(), shards::member(Some(shard), args.to.as_deref()));
        // An epoch is an index of the log. The shard may have got its new primary since that status.
        let seen_epoch = shard.group.primary.as_ref().map(|primary| primary.revision);
        let args = FailoverArgs { group: group.clone(), to, ..args.clone() };
        async move { (group, start(args, seen_epoch, ask).await) }
    });
    let started = RefCell::new(join_all(starts).await.into_iter().collect::<BTreeMap<_, _>>());
    shards::in_turn(&args.group, &status.groups, ask, async |group, shard| {
        let news = started.borrow_mut().remove(&group);
        match news {
            Some(news) => show(&group, news).await,
            None if shard.is_some_and(|shard| shard.assessment.writes == Writes::Unknown) => {
                Err(Failure::failed(format!("it is not known yet whether {group} accepts writes"))
                    .remedy("repeat the command, or name that shard"))
            }
            None => shards::say(ask, "its primary accepts writes: nothing is moved"),
        }
    })
    .await
}

async fn start(args: FailoverArgs, seen_epoch: Option<u64>, ask: &Ask) -> Result<Progress, Failure> {
    let request = v1::FailoverRequest {
        group: args.group.clone(),
        to: args.to,
        allow_data_loss: args.allow_data_loss,
        host_is_off: args.host_is_off,
        dry_run: args.dry_run,
        reason: args.asked.reason,
        requested_by: requested_by(),
        seen_epoch,
    };
    let news = ask
        .client_in(&args.emergency)?
        .admin()
        .failover(request)
        .await
        .map_err(|error| failure_of(&error))?;
    Ok(news.boxed_local())
}
