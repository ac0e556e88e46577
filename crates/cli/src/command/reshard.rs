//! `primacy reshard`: asks the nodes for the primaries, plans from their tables, and performs the plan until none is left.

mod perform;
mod receiver;
mod route;
mod survey;

use super::adoption::{secret, usual};
use super::dry_run::{self, DryRun};
use super::{Ask, invalid_file, shards};
use crate::exit::{Exit, Failure};
use crate::show::access::ChangedReport;
use clap::{ArgGroup, Args};
use perform::Purpose;
use primacy_config::NodeConfig;
use primacy_core::{Execution, GroupName, Slots};
use primacy_redis::reshard::{Goal, Plan, ReshardError, Step};
use std::path::PathBuf;
use std::time::Duration;
use survey::Survey;

/// Repairs can uncover stranded keys, and the goal follows the repairs. More plans mean that another program moves slots.
const PLANS_MAX: usize = 8;

/// Moves slots between the shards of a Redis Cluster, and finishes interrupted moves
///
/// This command speaks only to the primaries that the nodes name, so lost servers do not matter. It first finishes
/// each open move, sends stranded keys to their owner, and gives each slot without an owner to the shard with its
/// keys. Keys travel through a gate where they can, so that a shard deletes them only when their new copy is durable.
/// You may interrupt it at any time: the same command goes on.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("goal").args(["slots", "balance", "drain"]))]
#[command(after_long_help = "Examples:
  primacy reshard shop --password-file admin.password                   finish and repair
  primacy reshard shop --password-file admin.password --balance         fill a new shard
  primacy reshard shop --password-file admin.password --drain shop-4    before its release
  primacy reshard shop --password-file admin.password --slots 0-99,200 --to shop-4

Exits with 3 when a shard must serve first, and with 1 when it has stopped on its way.")]
pub(crate) struct ReshardArgs {
    /// The Redis Cluster
    #[arg(value_name = "CLUSTER")]
    cluster: GroupName,

    /// Move these slots, such as 0-99,200
    #[arg(long, value_name = "SLOTS", value_parser = slots, requires = "to")]
    slots: Option<Slots>,

    /// The shard that gets those slots
    #[arg(long, value_name = "SHARD", requires = "slots")]
    to: Option<GroupName>,

    /// Give all shards equal shares of the slots
    #[arg(long)]
    balance: bool,

    /// Move all slots of this shard to the others
    #[arg(long, value_name = "SHARD")]
    drain: Option<GroupName>,

    /// Where two shards have different values for a key, keep the one that clients read now, and do not save the other
    #[arg(long)]
    replace: bool,

    /// Give slots also to a shard that lacks users, functions or modules of the others
    #[arg(long)]
    allow_differences: bool,

    /// Give slots also to a shard that uses over 90 % of its maxmemory
    #[arg(long)]
    allow_eviction: bool,

    /// Send keys straight to the receiving server; a failover of that server can then lose them
    #[arg(long)]
    direct: bool,

    /// How long a primary waits for the receiver of its keys; it serves no client meanwhile
    #[arg(long, value_name = "DURATION", value_parser = crate::args::duration, default_value = "10s")]
    migrate_timeout: Duration,

    /// A user of the servers that has all rights
    #[arg(long, value_name = "NAME", default_value = "admin")]
    user: String,

    /// A file with the password of that user, here or in /etc/primacy; without it the variable REDISCLI_AUTH
    #[arg(long, value_name = "FILE")]
    password_file: Option<String>,

    /// A node's configuration, for TLS to servers and gates; without it node.toml, here or in /etc/primacy
    #[arg(short, long, value_name = "FILE")]
    config: Option<PathBuf>,

    #[command(flatten)]
    dry_run: DryRun,
}

/// What all parts of one run need.
struct Resharding<'a> {
    args: &'a ReshardArgs,
    ask: &'a Ask,
    /// None on a host without a node.
    node: Option<NodeConfig>,
    password: String,
    /// The file for the values that no client could read, and that a move replaces.
    hidden_values: PathBuf,
}

pub(crate) async fn run(args: &ReshardArgs, ask: &Ask) -> Result<(), Failure> {
    let began_s = std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
    let hidden_values = PathBuf::from(format!("{}-replaced-{began_s}.resp", args.cluster));
    let resharding =
        Resharding { args, ask, node: args.node_config()?, password: args.password()?, hidden_values };
    if args.dry_run.is_set {
        return resharding.foresee().await;
    }
    let mut changes = Vec::new();
    let finished = resharding.finish(&mut changes).await;
    if resharding.hidden_values.exists() {
        let file = resharding.hidden_values.display();
        let line = format!(
            "some keys had a second value at the receiver, which no client could read; {file} has those for `redis-cli --pipe` into a spare server"
        );
        shards::say(ask, &line)?;
        changes.push(line);
    }
    match finished {
        Ok(()) if ask.screen.json() => ChangedReport { changes, token: None }.show(ask.screen),
        Ok(()) if changes.is_empty() => shards::say(ask, "nothing to do: all slots and keys are in place"),
        Ok(()) => shards::say(ask, "done: all slots and keys are in place"),
        Err(failure) if changes.is_empty() => Err(failure),
        // The other codes promise that nothing was changed.
        Err(failure) => Err(Failure { exit: Exit::Failed, rule: None, ..failure }),
    }
}

impl Resharding<'_> {
    async fn foresee(&self) -> Result<(), Failure> {
        let (survey, plan) = self.plan(Execution::DryRun).await?;
        let mut lines = Vec::new();
        for step in plan.repairs.iter().chain(&plan.moves) {
            lines.push(format!("would {}", self.announce(&survey, step)?));
        }
        if survey.shards.iter().any(|shard| shard.primary.hides_keys()) {
            lines.push("would search for stranded keys, which this Redis hides from a dry run".to_owned());
        }
        dry_run::show(lines, self.ask.screen)?;
        self.check_complete(&survey, &plan)
    }

    /// Notes each step in `changes` before it begins.
    async fn finish(&self, changes: &mut Vec<String>) -> Result<(), Failure> {
        for _ in 0..PLANS_MAX {
            let (survey, plan) = self.plan(Execution::Real).await?;
            let steps = if plan.repairs.is_empty() { &plan.moves } else { &plan.repairs };
            if steps.is_empty() {
                return self.check_complete(&survey, &plan);
            }
            let lines: Result<Vec<_>, _> = steps.iter().map(|step| self.announce(&survey, step)).collect();
            let purpose = if plan.repairs.is_empty() { Purpose::Goal } else { Purpose::Repair };
            for (step, line) in steps.iter().zip(lines?) {
                shards::say(self.ask, &line)?;
                changes.push(line);
                self.perform(&survey, step, purpose).await?;
            }
        }
        Err(Failure::failed(format!("slots of {} are opened again and again", self.args.cluster))
            .remedy("stop any other resharding, and run this command again"))
    }

    async fn plan(&self, execution: Execution) -> Result<(Survey, Plan), Failure> {
        let survey = self.survey().await?;
        let goal = self.goal(&survey)?;
        let slots = survey.slots(execution).await.map_err(|error| self.failure(error))?;
        let plan = Plan::new(&slots, &survey.unowned, &goal);
        if self.args.slots.as_ref().is_some_and(|slots| !slots.common(&plan.stuck).is_empty()) {
            self.check_complete(&survey, &plan)?;
        }
        // Repairs make keys readable, so nothing holds them up.
        for step in plan.moves.iter().filter(|_| plan.repairs.is_empty()) {
            if let Some((_, receiver)) = perform::ends(&survey, step) {
                self.check_receiver(receiver).await?;
            }
        }
        Ok((survey, plan))
    }

    fn goal(&self, survey: &Survey) -> Result<Goal, Failure> {
        let ReshardArgs { cluster, slots, to, balance, drain, .. } = self.args;
        let index = |name: &GroupName| match survey.shards.iter().position(|it| it.spec.name == *name) {
            Some(index) => Ok(index),
            None if survey.dissolved.contains(name) => Err(Failure::refused(
                "shards",
                format!("Redis has dissolved {name}, which had no slots left"),
            )
            .remedy(format!("remove it: primacy release {name}"))),
            None => Err(survey.absent.get(name).map_or_else(
                || {
                    Failure::usage(format!("{cluster} has no shard {name}"))
                        .remedy(format!("see: primacy status {cluster}"))
                },
                |why| self.refusal(why),
            )),
        };
        if let (Some(slots), Some(to)) = (slots, to) {
            return Ok(Goal::Move(slots.clone(), index(to)?));
        }
        let goal = match drain {
            Some(name) if survey.dissolved.contains(name) => return Ok(Goal::Keep),
            Some(name) => Goal::Drain(index(name)?),
            None if *balance => Goal::Balance,
            None => return Ok(Goal::Keep),
        };
        if let Some(why) = survey.absent.values().next() {
            return Err(self.refusal(why));
        }
        if goal != Goal::Balance && survey.shards.len() == 1 {
            return Err(Failure::refused("shards", format!("{cluster} has no other shard for these slots"))
                .remedy(format!("add a shard, or give all back: primacy release {cluster}")));
        }
        Ok(goal)
    }

    /// A shard that was left out may have stranded keys. That is no concern of a move between other shards.
    fn check_complete(&self, survey: &Survey, plan: &Plan) -> Result<(), Failure> {
        let stuck = self.args.slots.as_ref().map_or(plan.stuck.clone(), |slots| slots.common(&plan.stuck));
        match survey.absent.values().next() {
            Some(why) if !stuck.is_empty() => {
                Err(self.refusal(&format!("{} must wait: {why}", stuck.words())))
            }
            Some(why) if self.args.slots.is_none() => {
                Err(self.refusal(&format!("a shard was left out: {why}")))
            }
            None if !stuck.is_empty() => {
                let message = format!("a server in no shard owns or receives {}", stuck.words());
                Err(Failure::refused("shards", message)
                    .remedy("adopt its shard, as `primacy adopt --help` shows, and run this command again"))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// What a step does, and which way its keys go.
    fn announce(&self, survey: &Survey, step: &Step) -> Result<String, Failure> {
        let way = perform::ends(survey, step).map(|(from, to)| self.route(survey, from, to)).transpose()?;
        Ok(perform::words(survey, step) + &way.map_or_else(String::new, |way| format!(", {}", way.words)))
    }

    fn refusal(&self, why: &str) -> Failure {
        Failure::refused("shards", why).remedy(self.when_serving())
    }

    fn when_serving(&self) -> String {
        format!(
            "run this command again when `primacy status {}` shows that the shards serve",
            self.args.cluster
        )
    }

    fn failure(&self, error: ReshardError) -> Failure {
        match error {
            ReshardError::Login(why) => Failure::usage(why)
                .remedy("name a user with all rights by --user, and its password by --password-file"),
            ReshardError::Server(why) => Failure::failed(why).remedy(self.when_serving()),
            ReshardError::Target(why) => Failure::failed(why).remedy(format!(
                "{}; add --migrate-timeout 1m for large keys, or --direct if the servers cannot reach the gates",
                self.when_serving()
            )),
            ReshardError::Conflict(why) => Failure::failed(why)
                .remedy("to keep the values that clients read, and delete the others, run this command with --replace"),
        }
    }
}

impl ReshardArgs {
    fn node_config(&self) -> Result<Option<NodeConfig>, Failure> {
        let path = self.config.clone().or_else(|| Some(usual("node.toml")).filter(|path| path.exists()));
        path.map(|path| NodeConfig::load(&path).map_err(|problems| invalid_file(&path, &problems)))
            .transpose()
    }

    /// A user without a password takes any.
    fn password(&self) -> Result<String, Failure> {
        let in_file = secret(self.password_file.as_deref().map(usual).as_deref())?;
        let in_file = in_file.map(|secret| secret.expose().to_owned());
        Ok(in_file.or_else(|| std::env::var("REDISCLI_AUTH").ok()).unwrap_or_default())
    }
}

fn slots(text: &str) -> Result<Slots, String> {
    let range = |word: &str| {
        let (first, last) = word.split_once('-').unwrap_or((word, word));
        let (first, last) = (first.parse().ok()?, last.parse().ok()?);
        (first <= last && last < Slots::COUNT).then_some(first..=last)
    };
    let slots: Option<Slots> = text.split(',').map(range).collect();
    slots.ok_or_else(|| format!("write slots from 0 to {}, such as 0-99,200", Slots::COUNT - 1))
}
