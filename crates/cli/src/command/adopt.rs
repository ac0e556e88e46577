mod degrade;
mod from;

use super::adoption::{self, GroupArgs, Journal, Part};
use super::import_sentinel::HostSite;
use super::{Ask, stored_keys};
use crate::command::apply::ApplyOptions;
use crate::exit::{Exit, Failure};
use crate::show::adoption::{AdoptionOutcome, AdoptionReport, in_group};
use crate::show::apply::ProblemReport;
use clap::Args;
use primacy_config::Secret;
use primacy_core::{Address, DEFAULT_USER, GroupSpec};
use primacy_redis::adoption::{Adoption, Record};
use primacy_rules::decide::check::stops_with_one_site;
use primacy_wire::note::Note;
use primacy_wire::v1;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::time::{Instant, sleep};

const DONE: &str = "adopted";
const POLL_PAUSE: Duration = Duration::from_millis(50);
/// A node reads the files of a new member at once, and reports within a second.
const VERDICTS_WITHIN: Duration = Duration::from_secs(2);
/// A shard gets so many times `--timeout` for its first transition, which all shards begin at once.
const SHARD_TIMEOUTS: u32 = 6;
/// Each refused removal may be an entry of the audit trail.
const REMOVAL_PAUSE: Duration = Duration::from_millis(500);

/// Brings running Redis servers under Primacy, while they serve
///
/// This command checks the servers and their files first, and prints the lines that you must change. It edits
/// no file of a server. Then it gives the servers their users and settings, and creates the group. If a step
/// fails or you interrupt it, it undoes its work. Run it again to check the files, or after a change of the
/// nodes' password. One Redis Sentinel may run on meanwhile.
#[derive(Debug, Args)]
#[command(after_long_help = "Examples:
  primacy adopt features --dry-run    the lines to change, and the steps
  primacy adopt features --password-file app.password --admin-password-file admin.password
  primacy adopt shop --from 10.0.0.1:7000 --site 10.0.0.1=east,10.0.1.1=north

Exits with 3 when a server or a file must change first.")]
pub(crate) struct AdoptArgs {
    #[command(flatten)]
    of: GroupArgs,

    /// Create a user `admin` with all rights but CONFIG REWRITE, and with the password in this file
    #[arg(long, value_name = "FILE")]
    admin_password_file: Option<PathBuf>,

    /// A server of a Redis Cluster: first add its shards to the groups file, as far as that lacks them
    #[arg(long, value_name = "ADDRESS")]
    from: Option<Address>,

    /// The site of a host, or of one HOST:PORT; without it that of the node on the host
    #[arg(long, value_name = "HOST=SITE,...", value_delimiter = ',', value_parser = super::import_sentinel::site, requires = "from")]
    site: Vec<HostSite>,
}

pub(crate) async fn run(mut args: AdoptArgs, ask: &Ask) -> Result<(), Failure> {
    if args.from.is_some() && !args.of.groups_path().exists() {
        args.of.file.get_or_insert_with(|| "groups.toml".into());
    }
    let of = &args.of;
    let mut report = AdoptionReport::new(of.group.as_str(), of.dry_run);
    let mut specs = match &args.from {
        Some(address) => from::write_shards(of, address, &args.site, &mut report, ask).await?,
        None => of.specs_in_file()?,
    };
    let stored = stored_keys::stored(&ask.client).await?;
    stored_keys::without_new_defaults(&of.groups_path(), &mut specs, &stored);
    let is_new = specs.iter().all(|spec| !stored.contains_key(&spec.name));
    let why_degrade = is_new.then(|| degrade::choose(of, &mut specs)).flatten();
    report.notes.extend(why_degrade.clone());
    let file = of.record_file(&specs[0]);
    let before = file.read()?;
    let mut record = before.clone();
    let parts = plan(&args, &specs, &mut record, &mut report, ask).await?;
    let mut result = Ok(());
    if !report.problems.is_empty() || report.files_wrong() > 0 {
        result = Err(adoption::refusal(
            &mut report,
            DONE,
            if args.from.is_some() { "no server" } else { "nothing" },
        ));
    } else if !of.dry_run {
        if why_degrade.is_some() {
            degrade::write(of, &specs[0])?;
        }
        let mut journal = Journal::start()?;
        if record != before
            && let Err(error) = file.write(&record)
        {
            report.notes.push(format!(
                "{} cannot be written: {error}; a release will lack these settings",
                file.0.display()
            ));
        }
        result = carry_out(&parts, &mut journal, &mut report, ask).await;
        if report.outcome == AdoptionOutcome::Undone {
            // A record that stays is replaced by the next adoption.
            let _ = file.write(&before);
        }
    }
    adoption::show(&report, DONE, ask)?;
    result
}

async fn plan(
    args: &AdoptArgs,
    specs: &[GroupSpec],
    record: &mut Record,
    report: &mut AdoptionReport,
    ask: &Ask,
) -> Result<Vec<Part>, Failure> {
    let (of, admin_password) = (&args.of, adoption::secret(args.admin_password_file.as_deref())?);
    let all = specs.iter().map(|spec| of.servers(spec.clone(), ask)).collect::<Result<Vec<_>, _>>()?;
    if all.iter().any(|servers| servers.control.username.as_deref().is_none_or(|name| name == DEFAULT_USER)) {
        return Err(Failure::usage(format!(
            "{} gives the nodes no user of their own",
            of.node_path().display()
        ))
        .remedy("set username = \"primacy\" and password_file under [redis.default], on every node"));
    }
    let checked = adoption::apply(
        ask,
        specs.iter().map(Into::into).collect(),
        ApplyOptions { prune: false, dry_run: true },
    )
    .await?;
    let in_cluster = of.specs_in_cluster(ask).await?;
    let whole =
        |path: &Path| std::path::absolute(path).unwrap_or_else(|_| path.to_owned()).display().to_string();
    let file_options = &format!("-f {} -c {}", whole(&of.groups_path()), whole(&of.node_path()));
    let mut parts = Vec::new();
    for (servers, spec) in all.into_iter().zip(specs) {
        let known = in_cluster.iter().find(|known| known.name == spec.name);
        let adoption =
            Adoption { known, admin_password: admin_password.as_ref().map(Secret::expose), file_options };
        let plan = servers.plan_adoption(&adoption, record).await;
        report.add(spec, &plan);
        report.notes.extend(stops_with_one_site(spec).map(|finding| format!("{}: {finding}", spec.name)));
        if known != Some(spec) {
            report.steps.push(format!(
                "{} the group {}",
                if known.is_some() { "change" } else { "create" },
                spec.name
            ));
        }
        parts.push(Part { servers, plan, is_known: known.is_some() });
    }
    // The leader cannot log in to a new member yet. The plan has the checks of its inspection.
    report.problems.extend(
        checked
            .problems
            .into_iter()
            .filter(|problem| !specs.iter().any(|spec| is_of_inspection(problem, spec))),
    );
    Ok(parts)
}

fn is_of_inspection(problem: &ProblemReport, spec: &GroupSpec) -> bool {
    spec.members.iter().any(|member| {
        let key = format!("redis.{}.member.{}", spec.name, member.name);
        let is_at_address = problem.reason.starts_with(&format!("{}: ", member.address));
        problem.key == key || problem.key == key + ".address" && is_at_address
    })
}

async fn carry_out<'a>(
    parts: &'a [Part],
    journal: &mut Journal<'a>,
    report: &mut AdoptionReport,
    ask: &Ask,
) -> Result<(), Failure> {
    let mut may_exist = false;
    let tried = async {
        for part in parts {
            journal.perform(&part.servers, &part.plan.steps).await?;
        }
        let applied =
            adoption::apply(ask, adoption::specs(parts), ApplyOptions { prune: false, dry_run: false }).await;
        may_exist =
            applied.as_ref().map_or_else(|failure| failure.exit == Exit::Unknown, |a| a.problems.is_empty());
        let lines = adoption::accepted(applied?)?.changes.into_iter().flat_map(|change| change.lines);
        // The report has its own words for Sentinels and for files.
        let told = report.notes.clone();
        report.notes.extend(lines.filter_map(|line| match Note::read(&line)? {
            Note::Sentinel(_) | Note::FenceUnproven(_) => None,
            Note::Other(text) if told.iter().any(|note| note.ends_with(text)) => None,
            Note::Other(text) => Some(text.to_owned()),
        }));
        for part in parts.iter().filter(|part| part.plan.primary.is_some()) {
            until(serves, &part.servers.spec, journal, ask).await?;
        }
        Ok(())
    };
    let Err(cause) = tried.await else {
        report.outcome = AdoptionOutcome::Done;
        // Servers that had no primary would have none after an undo either.
        for part in parts {
            let (group, is_ready) =
                (&part.servers.spec.name, if part.is_known { has_primary } else { serves });
            until(is_ready, &part.servers.spec, journal, ask).await.map_err(|mut failure| {
                failure.message = format!("{group} is adopted, but {}", failure.message);
                failure
            })?;
        }
        return check_files(parts, report, ask).await;
    };
    let new: Vec<_> = parts.iter().filter(|part| !part.is_known).collect();
    let errors = if !new.is_empty() && may_exist { take_back(&new, ask).await.err() } else { None };
    let errors = if let Some(error) = errors { vec![error] } else { journal.undo().await };
    Err(adoption::after_undo(report, "adopt", cause, &errors))
}

fn primary(status: &v1::GroupStatus) -> Option<&v1::Primary> {
    status.summary.as_ref()?.primary.as_ref()
}

/// Whether the group serves with all its standbys.
fn serves(status: &v1::GroupStatus) -> bool {
    primary(status).is_some_and(|primary| primary.state() == v1::GroupState::Serving)
        && status.transition.is_none()
}

fn has_primary(status: &v1::GroupStatus) -> bool {
    primary(status).is_some_and(|primary| primary.member.is_some()) && status.blocked.is_none()
}

/// How long the first transition of a group may take.
fn patience(spec: &GroupSpec, ask: &Ask) -> Duration {
    ask.timeout.saturating_mul(if spec.shard().is_some() { SHARD_TIMEOUTS } else { 1 })
}

async fn until(
    is_ready: fn(&v1::GroupStatus) -> bool,
    spec: &GroupSpec,
    journal: &mut Journal<'_>,
    ask: &Ask,
) -> Result<(), Failure> {
    let (group, within) = (&spec.name, patience(spec, ask));
    let deadline = Instant::now() + within;
    loop {
        journal.check_signals()?;
        // The nodes may be electing a leader.
        let status = adoption::status(ask, group).await.ok().flatten().unwrap_or_default();
        if is_ready(&status) {
            return Ok(());
        }
        if Instant::now() >= deadline {
            if let Some(block) = status.blocked {
                return Err(
                    Failure::failed(format!("the group is blocked: {}", block.reason)).remedy(block.remedy)
                );
            }
            let why = primary(&status).and_then(|primary| primary.reason.clone());
            let why = why.or(status.wait.map(|wait| wait.reason)).map(|why| format!(": {why}"));
            let why = why.unwrap_or_default();
            return Err(Failure::failed(format!("{group} did not serve within {within:?}{why}"))
                .remedy("remove the cause or raise --timeout, and run this command again"));
        }
        sleep(POLL_PAUSE).await;
    }
}

/// Removes the new group. The undo opens the server that was the primary, so no other may be one by now.
async fn take_back(parts: &[&Part], ask: &Ask) -> Result<(), String> {
    if parts.iter().any(|part| part.plan.primary.is_none()) {
        return Err("the group stays, because the servers had no primary before".to_owned());
    }
    let stays = |why: &str| format!("the group stays in the cluster: {}", why.trim_end());
    let deadline = Instant::now() + patience(&parts[0].servers.spec, ask);
    loop {
        adoption::check_primaries(parts).await.map_err(|why| stays(&why))?;
        let Err(failure) = adoption::remove_groups(ask, parts, adoption::Removal::Commit).await else {
            break;
        };
        // The leader refuses to remove a group in the middle of its first transition.
        if !matches!(failure.exit, Exit::Failed | Exit::Refused) || Instant::now() >= deadline {
            return Err(stays(&failure.message));
        }
        sleep(REMOVAL_PAUSE).await;
    }
    adoption::check_primaries(parts).await.map_err(|why| format!("the group is removed, and {why}"))
}

/// Asks the nodes about the files that cannot be read here.
async fn check_files(parts: &[Part], report: &mut AdoptionReport, ask: &Ask) -> Result<(), Failure> {
    let deadline = Instant::now() + VERDICTS_WITHIN;
    while report.files_unseen() > 0 && Instant::now() < deadline {
        for spec in parts.iter().map(|part| &part.servers.spec) {
            let status = adoption::status(ask, &spec.name).await.ok().flatten().unwrap_or_default();
            for (member, boot) in status.members.iter().filter_map(|m| Some((&m.name, m.boot.as_ref()?))) {
                let member = &in_group(spec, member);
                match boot.verdict() {
                    v1::boot_fence::Verdict::Fenced => report.seen_by_node(member, None),
                    v1::boot_fence::Verdict::Open => report.seen_by_node(member, Some(&boot.why)),
                    v1::boot_fence::Verdict::Unproven | v1::boot_fence::Verdict::Unspecified => {}
                }
            }
        }
        sleep(POLL_PAUSE).await;
    }
    if report.files_wrong() == 0 {
        return Ok(());
    }
    Err(Failure::failed(format!("{} is adopted, but a server would not restart as it should", report.group)).remedy(
        "change its files as listed; the nodes read them every 30 s, and `primacy status` shows what is left",
    ))
}
