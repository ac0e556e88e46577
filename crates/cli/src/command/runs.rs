//! `drill`, `evacuate` and `return`: the leader carries them out, and these commands watch.

use super::{Ask, Emergency, ReasonArgs, failure_of, requested_by, shards};
use crate::exit::{Exit, Failure};
use crate::show::run::RunReport;
use clap::{Args, ValueEnum};
use primacy_client::{Client, ClientError};
use primacy_show::vocabulary::StepState;
use primacy_wire::v1::{self, RunKind};
use std::collections::BTreeSet;
use std::time::Duration;

const LOOK_EVERY: Duration = Duration::from_millis(100);

/// Moves the primary of a group to another site and back, and records the result
///
/// Both moves are switchovers, which lose nothing. The drill passes if each new primary serves within the group's rto. If a
/// standby is broken, the drill fails and changes nothing.
#[derive(Clone, Debug, Args)]
#[command(after_long_help = "Examples:
  primacy drill features --dry-run
  primacy drill features --reason 'quarterly test'")]
pub(crate) struct DrillArgs {
    /// The group, or a Redis Cluster
    #[arg(value_name = "GROUP")]
    group: String,

    /// Run every check, and change and record nothing
    #[arg(long, alias = "rehearse")]
    dry_run: bool,

    #[command(flatten)]
    asked: ReasonArgs,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum OnFailure {
    /// Start no further step.
    Stop,
    /// Go on with the groups that do not depend on it.
    Continue,
    /// Move back what was moved.
    RollBack,
}

#[derive(Debug, Args)]
struct SiteArgs {
    /// The site
    #[arg(value_name = "SITE")]
    site: String,

    /// Show the plan, and change nothing
    #[arg(long)]
    dry_run: bool,

    /// How many groups move at once
    #[arg(long, value_name = "N", default_value = "4", value_parser = clap::value_parser!(u32).range(1..=64))]
    at_once: u32,

    /// What follows when a group cannot be moved
    #[arg(long, value_name = "ACTION", default_value = "stop")]
    on_failure: OnFailure,

    #[command(flatten)]
    asked: ReasonArgs,
}

/// Moves every primary away from a site
///
/// Groups move in the order of their keys `after` and `priority`. The evacuation goes on if this command ends, or the leader is
/// lost. The members at the site stay standbys.
#[derive(Debug, Args)]
#[command(after_long_help = "Examples:
  primacy evacuate east --dry-run
  primacy evacuate east --on-failure roll-back --reason 'power works'
  primacy evacuate east --ungraceful     the site is lost already")]
pub(crate) struct EvacuateArgs {
    #[command(flatten)]
    manner: SiteArgs,

    /// Where no switchover is possible, fail over and accept the loss
    #[arg(long)]
    ungraceful: bool,

    /// Also move groups that then have no standby outside the site
    #[arg(long)]
    allow_unprotected: bool,

    #[command(flatten)]
    emergency: Emergency,
}

/// Brings back the primaries that evacuations have moved away from a site
#[derive(Debug, Args)]
#[command(after_long_help = "Examples:
  primacy return east --dry-run
  primacy return east")]
pub(crate) struct ReturnArgs {
    #[command(flatten)]
    manner: SiteArgs,
}

impl SiteArgs {
    fn request(self, kind: RunKind) -> v1::StartRunRequest {
        let SiteArgs { site, dry_run, at_once, on_failure, asked } = self;
        let (kind, on_failure) = (kind.into(), on_failure as i32);
        v1::StartRunRequest {
            kind,
            subject: site,
            dry_run,
            at_once,
            on_failure,
            reason: asked.reason,
            ..Default::default()
        }
    }
}

pub(crate) async fn drill(args: DrillArgs, ask: &Ask) -> Result<(), Failure> {
    shards::each(&args.group, ask, async |group, _| drill_one(DrillArgs { group, ..args.clone() }, ask).await)
        .await
}

async fn drill_one(args: DrillArgs, ask: &Ask) -> Result<(), Failure> {
    let (kind, reason) = (RunKind::Drill.into(), args.asked.reason);
    follow(
        v1::StartRunRequest {
            kind,
            subject: args.group,
            dry_run: args.dry_run,
            reason,
            ..Default::default()
        },
        &ask.client,
        ask,
    )
    .await
}

pub(crate) async fn evacuate(args: EvacuateArgs, ask: &Ask) -> Result<(), Failure> {
    let EvacuateArgs { manner, ungraceful, allow_unprotected, emergency } = args;
    let request =
        v1::StartRunRequest { ungraceful, allow_unprotected, ..manner.request(RunKind::Evacuation) };
    follow(request, &ask.client_in(&emergency)?, ask).await
}

pub(crate) async fn bring_home(args: ReturnArgs, ask: &Ask) -> Result<(), Failure> {
    follow(args.manner.request(RunKind::Return), &ask.client, ask).await
}

async fn follow(request: v1::StartRunRequest, client: &Client, ask: &Ask) -> Result<(), Failure> {
    let (admin, screen) = (client.admin(), ask.screen);
    let started = admin.start_run(v1::StartRunRequest { requested_by: requested_by(), ..request }).await;
    let mut run = RunReport::from(started.map_err(|error| failure_of(&error))?);
    let say = |text: &str| if screen.json() { Ok(()) } else { screen.line(text) };
    say(&run.plan_text(screen))?;
    let (id, mut told) = (run.id, BTreeSet::new());
    while id > 0 && run.ended_at.is_none() {
        tokio::time::sleep(LOOK_EVERY).await;
        let unknown = |error: ClientError| {
            Failure::new(Exit::Unknown, format!("{} {id} goes on without this command: {error}", run.kind))
                .remedy("`primacy report` shows how it ends")
        };
        run = admin.get_run(v1::GetRunRequest { id }).await.map_err(unknown)?.into();
        for (n, step) in run.steps.iter().enumerate() {
            if !matches!(step.state, StepState::Waiting | StepState::Moving) && told.insert(n) {
                say(&step.line())?;
            }
        }
    }
    if screen.json() {
        screen.object(&run)?;
    }
    if let Some(check) = run.checks.iter().find(|check| !check.passed) {
        return Err(Failure::refused(&check.name, &check.detail));
    }
    if id == 0 {
        return Ok(say("nothing was changed")?);
    }
    say(&format!("{} {id} of {}: {}", run.kind, run.subject, run.result()))?;
    run.failure().map_or(Ok(()), |why| Err(Failure::failed(format!("the {} has failed: {why}", run.kind))))
}
