use super::{Ask, failure_of, now_us, shards};
use crate::exit::Failure;
use clap::Args;
use primacy_show::clients::ClientsReport;
use primacy_wire::v1;

/// Lists the clients of a Redis group's gates on all nodes
#[derive(Clone, Debug, Args)]
#[command(after_long_help = "Examples:
  primacy clients features
  primacy clients features --address 10.0.0.1:51234    who is behind this address of SLOWLOG
  primacy clients features --closed -o json

A server sees the address of the gate. SERVER SEES is what CLIENT LIST, SLOWLOG and ACL LOG show for
the client. Each gate remembers its last 2,000 closed connections until it restarts.")]
pub(crate) struct ClientsArgs {
    /// The group, or a Redis Cluster
    #[arg(value_name = "GROUP")]
    group: String,

    /// List the open and closed connections that have this address, at the gate or at a server
    #[arg(long, value_name = "IP[:PORT]")]
    address: Option<String>,

    /// List only closed connections
    #[arg(long)]
    closed: bool,
}

pub(crate) async fn run(args: ClientsArgs, ask: &Ask) -> Result<(), Failure> {
    shards::each(&args.group, ask, async |group, _| run_one(ClientsArgs { group, ..args.clone() }, ask).await)
        .await
}

async fn run_one(args: ClientsArgs, ask: &Ask) -> Result<(), Failure> {
    let request = v1::ClientsRequest { group: args.group, address: args.address, closed: args.closed };
    let answer = ask.client.admin().clients(request).await.map_err(|error| failure_of(&error))?;
    let report = ClientsReport::from(answer);
    if ask.screen.json() {
        ask.screen.object(&report)?;
    } else {
        ask.screen.write(&report.text(now_us(), ask.screen))?;
    }
    Ok(())
}
