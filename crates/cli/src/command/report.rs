use super::{Ask, failure_of, now_us, understood};
use crate::args::duration;
use crate::exit::Failure;
use crate::screen::Format;
use crate::show::recovery::{self, Prices, RecoveryReport};
use clap::Args;
use primacy_core::{GroupName, WallTime};
use primacy_wire::v1;
use std::time::Duration;

/// Reports availability, recoveries beside their objectives, drills and tiers
///
/// The figures come from the cluster's replicated record. Time in which no leader watched counts as unknown, never as up.
#[derive(Debug, Args)]
#[command(after_long_help = "Examples:
  primacy report
  primacy report features --since 1y -o html > report.html
  primacy report --price-traffic 0.02 --price-memory 4")]
pub(crate) struct ReportArgs {
    /// The groups; without any, all
    #[arg(value_name = "GROUP")]
    groups: Vec<GroupName>,

    /// The period up to now
    #[arg(long, value_name = "DURATION", value_parser = duration, default_value = "90d")]
    since: Duration,

    /// The price of one GiB between sites
    #[arg(long, value_name = "PRICE", value_parser = price)]
    price_traffic: Option<f64>,

    /// The price of one GiB of memory for 30 days
    #[arg(long, value_name = "PRICE", value_parser = price)]
    price_memory: Option<f64>,
}

fn price(text: &str) -> Result<f64, &'static str> {
    text.parse()
        .ok()
        .filter(|price| (0.0..1e12).contains(price))
        .ok_or("write a number such as 0.02, without a currency")
}

pub(crate) async fn run(args: ReportArgs, ask: &Ask) -> Result<(), Failure> {
    let (admin, since) = (ask.client.admin(), WallTime(now_us()).before(args.since));
    let mut all = v1::RecordsResponse { next_key: Some(0), ..Default::default() };
    while let Some(from_key) = all.next_key {
        let page = admin
            .records(v1::RecordsRequest { from_key, since_us: since.0 })
            .await
            .map_err(|error| failure_of(&error))?;
        all.records.extend(page.records);
        all = v1::RecordsResponse { records: all.records, ..page };
    }
    let status = admin.status(v1::StatusRequest { group: None }).await.map_err(|error| failure_of(&error))?;
    let prices = Prices { traffic: args.price_traffic, memory: args.price_memory };
    let report = understood(RecoveryReport::new(all, status, since, &args.groups, prices))?;
    if let Some(group) =
        args.groups.iter().find(|name| report.groups.iter().all(|group| group.group != name.as_str()))
    {
        return Err(Failure::usage(format!("there is no record of a group {group}"))
            .remedy("`primacy groups` lists them"));
    }
    Ok(match ask.screen.format {
        Format::Json => ask.screen.object(&report),
        Format::Table => ask.screen.write(&recovery::text(&report, ask.screen)),
        Format::Html => ask.screen.line(&recovery::html(&report)),
    }?)
}
