use super::Ask;
use super::adoption::{self, GroupArgs, Journal};
use crate::command::apply::ApplyOptions;
use crate::exit::Failure;
use crate::show::adoption::{AdoptionOutcome, AdoptionReport};
use clap::Args;
use primacy_core::MemberName;
use primacy_redis::adoption::{Plan, Record, Servers};

const DONE: &str = "released";

/// Turns a group back into an ordinary Redis primary with replicas, while it serves
///
/// This command checks the servers first. Then it removes the group from the cluster, gives the servers the
/// settings that they had before, and deletes the users of Primacy. If a step fails or you interrupt it, it
/// undoes its work. It edits no file of a server, and prints the lines that you must change. Run it again to
/// check the files.
#[derive(Debug, Args)]
#[command(after_long_help = "Examples:
  primacy release features --dry-run                       the steps, and the lines to change afterwards
  primacy release features
  primacy release features --password-file app.password    again, to check the files

Exits with 3 when a server must change first.")]
pub(crate) struct ReleaseArgs {
    #[command(flatten)]
    of: GroupArgs,
}

pub(crate) async fn run(ReleaseArgs { of }: ReleaseArgs, ask: &Ask) -> Result<(), Failure> {
    let spec = of.spec_in_cluster(ask).await?.map_or_else(|| of.spec_in_file(), Ok)?;
    let servers = of.servers(spec, ask)?;
    let is_known = adoption::remove_group(ask, &of.group, adoption::Removal::DryRun).await?;
    let plan = servers.plan_release(&of.read_record()?).await;
    let mut report = AdoptionReport::new(of.group.as_str(), of.dry_run, &plan);
    let Some(primary) = plan.primary.as_ref().and_then(|name| servers.spec.member(name)) else {
        let refusal = adoption::refusal(&mut report, DONE);
        adoption::show(&report, DONE, ask)?;
        return Err(refusal);
    };
    report.steps.extend(is_known.then(|| format!("remove the group {} from the cluster", of.group)));
    report.steps.extend(plan.steps.iter().chain(&plan.last_steps).filter_map(|step| step.what.clone()));
    report.notes.push(format!(
        "clients must connect to {} at {}: the nodes no longer lead them there, and do not replace that primary",
        primary.name, primary.address
    ));
    if of.spec_in_file().is_ok() {
        let file = of.groups_path();
        report.notes.push(format!(
            "when the files of all servers are right, remove {} from {}",
            of.group,
            file.display()
        ));
    }
    let mut result = Ok(());
    if !of.dry_run {
        result = carry_out(&servers, &plan, &primary.name, is_known, &mut report, ask).await;
        if result.is_ok()
            && let Err(error) = of.write_record(&Record::default())
        {
            report.notes.push(format!("{} cannot be deleted: {error}", of.record_path().display()));
        }
    }
    if result.is_err() {
        (report.files, report.notes) = Default::default();
    }
    adoption::show(&report, DONE, ask)?;
    result
}

async fn carry_out(
    servers: &Servers,
    plan: &Plan,
    primary: &MemberName,
    is_known: bool,
    report: &mut AdoptionReport,
    ask: &Ask,
) -> Result<(), Failure> {
    let mut journal = Journal::start(servers)?;
    if is_known {
        report.outcome = AdoptionOutcome::Failed;
        adoption::remove_group(ask, &servers.spec.name, adoption::Removal::Commit).await.map_err(
            |failure| {
                failure.remedy(
                "when the group is removed, its primary may refuse writes until you run this command again",
            )
            },
        )?;
    }
    let tried = async {
        // The first step opens the primary, and a failover may have replaced it since the plan.
        servers.check_primary(primary).await.map_err(Failure::failed)?;
        journal.perform(&plan.steps).await
    };
    if let Err(cause) = tried.await {
        let mut errors = journal.undo().await;
        if is_known {
            let applied = adoption::apply(
                ask,
                vec![(&servers.spec).into()],
                ApplyOptions { prune: false, dry_run: false },
            )
            .await;
            errors.extend(applied.and_then(adoption::accepted).err().map(|failure| failure.message));
        }
        return Err(adoption::after_undo(report, "release", cause, &errors));
    }
    for step in &plan.last_steps {
        report.outcome = AdoptionOutcome::Failed;
        servers.perform(step).await.map_err(|why| {
            Failure::failed(format!(
                "the servers serve without Primacy, but some still have its users: {why}"
            ))
            .remedy("run this command again")
        })?;
    }
    report.outcome = AdoptionOutcome::Done;
    Ok(())
}
