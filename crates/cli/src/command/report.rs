mod series;

use super::{Ask, failure_of, now_us, records, understood};
use crate::exit::Failure;
use crate::screen::Format;
use crate::show::recovery::{self, Prices, RecoveryReport};
use clap::Args;
use primacy_core::{GroupName, WallTime};
use primacy_wire::v1;
use std::time::Duration;

const PERIOD: Duration = Duration::from_hours(90 * 24);

/// Reports availability, recoveries beside their objectives, drills and tiers
///
/// The figures come from the cluster's replicated record. Time in which no leader watched counts as unknown, never as up.
#[derive(Debug, Args)]
#[command(after_long_help = "Examples:
  primacy report
  primacy report features --since 1y -o html > report.html
  primacy report --since 2026-01-01 --until 2026-04-01
  primacy report --price-traffic 0.02 --price-memory 4")]
pub(crate) struct ReportArgs {
    /// The groups; without any, all
    #[arg(value_name = "GROUP")]
    groups: Vec<GroupName>,

    /// The begin of the period: so long ago, or a date in UTC such as 2026-01-01; without it, 90 days before the end
    #[arg(long, value_name = "TIME", value_parser = records::time)]
    since: Option<WallTime>,

    /// The end of the period, in the same forms; without it, now
    #[arg(long, value_name = "TIME", value_parser = records::time)]
    until: Option<WallTime>,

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

pub(crate) async fn run(mut args: ReportArgs, ask: &Ask) -> Result<(), Failure> {
    let (admin, now) = (ask.client.admin(), WallTime(now_us()));
    let since = args.since.unwrap_or(args.until.map_or(now, |until| until.min(now)).before(PERIOD));
    if since > now {
        return Err(
            Failure::usage(format!("the period would begin on {since}")).remedy("give a --since in the past")
        );
    }
    if !args.groups.is_empty() {
        for cluster in super::status::fetch(None, ask).await?.redis_clusters {
            if let Some(at) = args.groups.iter().position(|name| name.as_str() == cluster.name) {
                let shards: Result<Vec<_>, _> = cluster.shards.into_iter().map(super::shards::name).collect();
                args.groups.splice(at..=at, shards?);
            }
        }
    }
    let (groups, until_us) =
        (args.groups.iter().map(ToString::to_string).collect(), args.until.map(|until| until.0));
    let all =
        records::fetch(ask, v1::RecordsRequest { from_key: 0, since_us: since.0, until_us, groups }).await?;
    let status = admin.status(v1::StatusRequest { group: None }).await.map_err(|error| failure_of(&error))?;
    let prices = Prices { traffic: args.price_traffic, memory: args.price_memory };
    let report = understood(RecoveryReport::new(all, status, since, &args.groups, prices))?;
    if let Some(group) =
        args.groups.iter().find(|name| report.groups.iter().all(|group| group.group != name.as_str()))
    {
        return Err(Failure::usage(format!("there is no record of a group {group}"))
            .remedy("`primacy groups` lists them"));
    }
    if let Some(until) = args.until.filter(|until| until.0 <= report.since.0) {
        return Err(
            Failure::usage(format!("the record has nothing up to {until}")).remedy("give a later --until")
        );
    }
    let report = series::add_to(report, ask).await?;
    Ok(match ask.screen.format {
        Format::Json => ask.screen.object(&recovery::json(&report)),
        Format::Table => ask.screen.write(&recovery::text(&report, ask.screen)),
        Format::Html => ask.screen.line(&recovery::html(&report)),
    }?)
}
