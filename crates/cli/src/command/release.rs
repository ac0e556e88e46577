use super::Ask;
use super::adoption::{self, GroupArgs, Journal, Part};
use crate::command::apply::ApplyOptions;
use crate::exit::Failure;
use crate::show::adoption::{AdoptionOutcome, AdoptionReport, in_group};
use clap::Args;
use primacy_core::{GroupSpec, Slots};
use primacy_redis::adoption::Record;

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
    let known = of.specs_in_cluster(ask).await?;
    let specs = if known.is_empty() { of.specs_in_file()? } else { known.clone() };
    let is_one_shard = specs[0].shard().is_some() && specs[0].name == of.group;
    let record_file = of.record_file(&specs[0]);
    let (mut record, mut parts) = (record_file.read()?, Vec::new());
    let mut report = AdoptionReport::new(of.group.as_str(), of.dry_run);
    report.steps.extend(known.iter().map(|spec| format!("remove the group {} from the cluster", spec.name)));
    for spec in specs {
        let servers = of.servers(spec, ask)?;
        let plan = servers.plan_release(&record).await;
        if is_one_shard && !known.is_empty() {
            check_drained(&servers.spec, &plan.slots)?;
        }
        report.add(&servers.spec, &plan);
        parts.push(Part { servers, plan, is_known: !known.is_empty() });
    }
    let parts: Vec<&Part> = parts.iter().collect();
    adoption::remove_groups(ask, &parts, adoption::Removal::DryRun).await?;
    if !report.problems.is_empty() {
        (report.steps, report.files, report.notes) = Default::default();
        let refusal = adoption::refusal(&mut report, DONE, "nothing");
        adoption::show(&report, DONE, ask)?;
        return Err(refusal);
    }
    report.notes.extend(parts.iter().copied().find_map(note_for_clients).filter(|_| !is_one_shard));
    if of.specs_in_file().is_ok() {
        let file = of.groups_path();
        report.notes.push(format!(
            "when the files of all servers are right, remove {} from {}",
            of.group,
            file.display()
        ));
    }
    let mut result = Ok(());
    if !of.dry_run {
        result = carry_out(&parts, &mut report, ask).await;
        if is_one_shard {
            parts[0].servers.spec.members.iter().for_each(|member| record.forget(&member.address));
        } else {
            record = Record::default();
        }
        if result.is_ok()
            && let Err(error) = record_file.write(&record)
        {
            report.notes.push(format!("{} cannot be deleted: {error}", record_file.0.display()));
        }
    }
    if result.is_err() {
        (report.files, report.notes) = Default::default();
    }
    adoption::show(&report, DONE, ask)?;
    result
}

/// The gates would no longer lead to the slots of a shard that leaves the others.
fn check_drained(spec: &GroupSpec, slots: &Slots) -> Result<(), Failure> {
    let Some(shard) = spec.shard().filter(|_| !slots.is_empty()) else { return Ok(()) };
    Err(Failure::refused("servers", format!("{} still has {}", spec.name, slots.words())).remedy(format!(
        "move them away with `primacy reshard {cluster} --drain {} --password-file admin.password`, \
         or give all shards back: primacy release {cluster}",
        spec.name,
        cluster = shard.cluster
    )))
}

fn note_for_clients(Part { servers, plan, .. }: &Part) -> Option<String> {
    let primary = servers.spec.member(plan.primary.as_ref()?)?;
    let (name, address) = (&primary.name, &primary.address);
    Some(if servers.spec.shard().is_some() {
        format!(
            "clients must connect to the servers, such as {address}: the gates no longer lead there, and Redis fails over by itself"
        )
    } else {
        format!(
            "clients must connect to {name} at {address}: the nodes no longer lead them there, and do not replace that primary"
        )
    })
}

async fn carry_out(parts: &[&Part], report: &mut AdoptionReport, ask: &Ask) -> Result<(), Failure> {
    let (mut journal, is_known) = (Journal::start()?, parts.iter().any(|part| part.is_known));
    if is_known {
        report.outcome = AdoptionOutcome::Failed;
        adoption::remove_groups(ask, parts, adoption::Removal::Commit).await.map_err(|failure| {
            failure.remedy(
                "when the group is removed, its primary may refuse writes until you run this command again",
            )
        })?;
    }
    let tried = async {
        // The first step opens the primary, and a failover may have replaced it since the plan.
        for part in parts {
            adoption::check_primaries(&[*part]).await.map_err(Failure::failed)?;
            journal.perform(&part.servers, part.plan.steps.first()).await?;
        }
        for part in parts {
            journal.perform(&part.servers, part.plan.steps.iter().skip(1)).await?;
        }
        Ok(())
    };
    if let Err(cause) = tried.await {
        let mut errors = journal.undo().await;
        if is_known {
            let applied = adoption::apply(
                ask,
                adoption::specs(parts.iter().copied()),
                ApplyOptions { prune: false, dry_run: false },
            )
            .await;
            errors.extend(applied.and_then(adoption::accepted).err().map(|failure| failure.message));
        }
        return Err(adoption::after_undo(report, "release", cause, &errors));
    }
    for (servers, step) in
        parts.iter().flat_map(|part| part.plan.last_steps.iter().map(|step| (&part.servers, step)))
    {
        report.outcome = AdoptionOutcome::Failed;
        servers.perform(step).await.map_err(|why| {
            Failure::failed(format!(
                "the servers serve without Primacy, but some still have its users: {}",
                in_group(&servers.spec, &why)
            ))
            .remedy("run this command again")
        })?;
    }
    report.outcome = AdoptionOutcome::Done;
    Ok(())
}
