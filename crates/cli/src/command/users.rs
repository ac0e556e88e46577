use super::{Ask, failure_of, requested_by, shards};
use crate::exit::Failure;
use crate::show::users::UserChangesReport;
use clap::Args;
use primacy_wire::v1;

/// Gives all Redis servers of a group the applications' users of one member
///
/// Redis does not replicate users. This command settles the differences that `primacy status` reports. It copies
/// passwords and rights, to the primary first, and changes no file. With users = "copy" in groups.toml the leader
/// does that by itself, except where nothing shows which member is right.
///
/// In a Redis Cluster, --from may name a shard. The users of its primary are copied then, and its functions too.
#[derive(Clone, Debug, Args)]
#[command(after_long_help = "Examples:
  primacy users features --from east-a --dry-run
  primacy users features --from east-a --prune
  primacy users shop-4 --from shop-1")]
pub(crate) struct UsersArgs {
    /// The group, or a Redis Cluster
    #[arg(value_name = "GROUP")]
    group: String,

    /// The member that has the right users, or another shard
    #[arg(long, value_name = "MEMBER")]
    from: String,

    /// Also delete the users that this member lacks; that closes their connections
    #[arg(long)]
    prune: bool,

    /// Print the changes, and make none
    #[arg(long)]
    dry_run: bool,
}

pub(crate) async fn run(args: UsersArgs, ask: &Ask) -> Result<(), Failure> {
    shards::each(&args.group, ask, async |group, shard| {
        let from = shards::member(shard, Some(&args.from)).unwrap_or_default();
        run_one(UsersArgs { group, from, ..args.clone() }, ask).await
    })
    .await
}

async fn run_one(args: UsersArgs, ask: &Ask) -> Result<(), Failure> {
    let UsersArgs { group, from, prune, dry_run } = args;
    let request = v1::CopyUsersRequest {
        group: group.clone(),
        from: from.clone(),
        prune,
        dry_run,
        requested_by: requested_by(),
    };
    let v1::CopyUsersResponse { changes, problems, kept } =
        ask.client.admin().copy_users(request).await.map_err(|error| failure_of(&error))?;
    let note = |user: &String| {
        format!("{from} lacks the user {}; --prune deletes it from the others", user.escape_debug())
    };
    UserChangesReport { group, dry_run, changes, notes: kept.iter().map(note).collect(), problems }
        .show(ask.screen)
}
