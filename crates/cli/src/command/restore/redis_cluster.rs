//! Restores the shards of a Redis Cluster. None is set back before all have passed their checks.
//!
//! A restore in place writes to one group. So after a resharding the keys of one backup come back in parts: one restore
//! for each shard that serves some of its slots now (ADR 0104).

use super::{RestoreArgs, in_place, outside, run_one, warn};
use crate::args::Global;
use crate::command::{Ask, shards, status};
use crate::exit::Failure;
use crate::screen::Screen;
use crate::show::status::GroupStatusReport;
use primacy_backup_restore::{Check, Recipe, RestoreId, has_later_imports};
use primacy_backup_store::ShardSlots;
use primacy_core::{GroupName, RestoreSource, Shard, Slots, WallTime};

/// The backups of removed shards are looked for up to so many numbers above the number of the present shards.
const REMOVED_MAX: usize = 32;

/// A shard as its backup has it at the moment.
struct Source {
    group: GroupName,
    time: WallTime,
    slots: ShardSlots,
}

/// The shard that a restore writes to. Without a source it gets all that its own backup has.
type Part = (GroupName, Option<RestoreSource>);

/// Restores all shards. `present` are those that the Redis Cluster has now.
pub(super) async fn run(
    args: &RestoreArgs,
    present: &[GroupStatusReport],
    global: &Global,
    ask: &Ask,
) -> Result<(), Failure> {
    if args.undo.is_some() || args.branch.is_some() || args.cancel {
        return Err(Failure::usage("a restore and a branch belong to one shard").remedy("name that shard"));
    }
    if args.into.is_some() && (args.keys.is_none() || args.prune) {
        return Err(Failure::usage("each shard would delete the keys of the others from that server")
            .remedy("give --keys '*' without --prune, or name one shard"));
    }
    // The nodes refuse a swap at once.
    let is_swap = args.in_place && args.keys.is_none();
    let Some(sources) = (if is_swap { None } else { find_sources(args, present, global, ask).await? }) else {
        let with_slots = present.iter().filter(|status| status.may_have_slots());
        let parts = with_slots.map(|status| Ok((shards::name(status.group.group.clone())?, None)));
        if args.in_place {
            shards::check_whole(args.group.as_str(), present)?;
        }
        run_parts(args, &parts.collect::<Result<Vec<_>, Failure>>()?, global, ask).await?;
        return shards::check_whole(args.group.as_str(), present);
    };
    if args.in_place {
        shards::check_whole(args.group.as_str(), present)?;
        run_in_place(args, &sources, present, global, ask).await?;
    } else {
        if args.files.is_some() {
            check_one_owner(&sources)?;
        }
        let parts: Vec<_> = sources.iter().map(|source| (source.group.clone(), None)).collect();
        run_parts(args, &parts, global, ask).await?;
    }
    let missing = Slots::all().without(&union(sources.iter().map(|source| source.slots.all())));
    if missing.is_empty() {
        return Ok(());
    }
    Err(Failure::failed(format!("no backup that you may read has {} of that moment", missing.words()))
        .remedy(format!("ask for a role for the groups '{}-*', or choose another moment", args.group)))
}

/// Restores one shard in place, if some of its slots have left it. None if the restore is that of one group, which also
/// explains a failure of these steps.
pub(super) async fn run_across_shards(
    args: &RestoreArgs,
    global: &Global,
    screen: Screen,
) -> Option<Result<(), Failure>> {
    let is_by_keys = (args.in_place && args.keys.is_some()) || args.undo.is_some();
    let cluster = Shard::cluster_in(&args.group).filter(|_| is_by_keys)?;
    let ask = &Ask::new(global, screen).ok()?;
    let all = status::fetch(None, ask).await.ok()?;
    let is_plain =
        all.groups.iter().any(|status| status.group.group == args.group.as_str() && status.shard.is_none());
    let present = Some(all.only_redis_cluster(cluster.as_str()).groups)
        .filter(|shards| !is_plain && !shards.is_empty())?;
    let undone = match args.undo {
        Some(id) => Some(in_place::undone(id, &args.group, ask).await.ok()?),
        None => None,
    };
    let id = undone.as_ref().map(|undone| RestoreId(undone.started_at));
    let recipe = outside::recipe(args, id, global, screen).await.ok()?;
    let then = match recipe.slots().await.ok()? {
        Some(slots) => slots,
        None if has_keys_of_others(args, global, screen).await => {
            ShardSlots { settled: Slots::all(), ..ShardSlots::default() }
        }
        None => return None,
    };
    let chosen =
        undone.and_then(|undone| undone.request.source).map_or_else(Slots::all, |source| source.slots);
    let [settled, incoming, outgoing] =
        [then.settled, then.incoming, then.outgoing].map(|slots| slots.common(&chosen));
    let sources = [Source {
        group: args.group.clone(),
        time: recipe.time,
        slots: ShardSlots { settled, incoming, outgoing },
    }];
    if let [] | [(_, None)] = parts(&sources, &owners(&present))[..] {
        return warn_of_moves(&sources).err().map(Err);
    }
    Some(run_in_place(args, &sources, &present, global, ask).await)
}

/// A backup of 0.5.0 does not tell its slots, so a dry run looks at its keys.
async fn has_keys_of_others(args: &RestoreArgs, global: &Global, screen: Screen) -> bool {
    let rehearsal = RestoreArgs { dry_run: true, precedes_restore: true, ..args.clone() };
    let checked = Box::pin(run_one(rehearsal, global, screen)).await;
    checked.is_err_and(|failure| {
        failure.may_name_no_group || failure.rule.as_deref() == Some(Check::Slots.word())
    })
}

async fn run_in_place(
    args: &RestoreArgs,
    sources: &[Source],
    present: &[GroupStatusReport],
    global: &Global,
    ask: &Ask,
) -> Result<(), Failure> {
    let owners = owners(present);
    warn_of_moves(sources)?;
    run_parts(args, &parts(sources, &owners), global, ask).await?;
    let served = union(owners.into_iter().map(|(_, slots)| slots));
    let left = union(sources.iter().map(|source| source.slots.all())).without(&served);
    if left.is_empty() {
        return Ok(());
    }
    Err(Failure::failed(format!(
        "no shard that you may see serves {}, whose keys are left out",
        left.words()
    ))
    .remedy("repeat the command with --again when `primacy status` shows all slots to you"))
}

async fn run_parts(args: &RestoreArgs, parts: &[Part], global: &Global, ask: &Ask) -> Result<(), Failure> {
    let title = |(group, source): &Part| {
        source.as_ref().map_or_else(|| group.to_string(), |source| format!("{group} ({source})"))
    };
    let titles: Vec<_> = parts.iter().map(title).collect();
    let noun = if parts.iter().all(|(_, source)| source.is_none()) { "shards" } else { "parts" };
    let whole = format!("{noun} of {}", args.group);
    let pass = async |args: &RestoreArgs| {
        shards::in_steps(&whole, &titles, ask, async |index| {
            let (group, source) = parts[index].clone();
            Box::pin(run_one(RestoreArgs { source, ..args_for_shard(args, group) }, global, ask.screen)).await
        })
        .await
    };
    if args.into.is_none() && args.files.is_none() && !args.dry_run {
        shards::say(ask, "first, a dry run checks all shards\n")?;
        pass(&RestoreArgs { dry_run: true, precedes_restore: true, ..args.clone() }).await.map_err(
            |mut failure| {
                failure.message += "; no shard was changed";
                failure
            },
        )?;
        shards::say(ask, "\nall shards have passed their checks; the restore begins\n")?;
    }
    pass(args).await
}

fn args_for_shard(args: &RestoreArgs, group: GroupName) -> RestoreArgs {
    let files = args.files.as_ref().map(|directory| directory.join(group.as_str()));
    RestoreArgs { group, files, ..args.clone() }
}

/// The shards that had slots at the moment, also those that were removed since. None if a backup does not tell its slots.
async fn find_sources(
    args: &RestoreArgs,
    present: &[GroupStatusReport],
    global: &Global,
    ask: &Ask,
) -> Result<Option<Vec<Source>>, Failure> {
    let find = async |group: &GroupName| {
        let recipe =
            Box::pin(outside::recipe(&args_for_shard(args, group.clone()), None, global, ask.screen)).await?;
        let slots = recipe.slots().await.map_err(outside::failure)?;
        Ok::<_, Failure>((
            slots.map(|slots| Source { group: group.clone(), time: recipe.time, slots }),
            recipe,
        ))
    };
    let (mut sources, mut recipes, mut failures, mut are_known) = (Vec::new(), Vec::new(), Vec::new(), true);
    for status in present {
        let group = shards::name(status.group.group.clone())?;
        match find(&group).await {
            Ok((source, recipe)) => {
                are_known &= source.is_some() || !status.may_have_slots();
                sources.extend(source);
                recipes.extend(status.may_have_slots().then_some((group, recipe)));
            }
            Err(failure) if status.may_have_slots() => {
                failures.push(Failure { message: format!("{group}: {}", failure.message), ..failure });
            }
            Err(_) => {}
        }
    }
    let unsettled = |sources: &[Source]| {
        Slots::all().without(&union(sources.iter().map(|source| source.slots.settled.clone())))
    };
    for number in (1..=present.len() + REMOVED_MAX).filter(|_| are_known) {
        let (group, wanted) = (shards::name(format!("{}-{number}", args.group))?, unsettled(&sources));
        if !wanted.is_empty() && present.iter().all(|status| status.group.group != group.as_str()) {
            let found = find(&group).await.ok().and_then(|(source, _)| source);
            sources.extend(found.filter(|source| !source.slots.all().common(&wanted).is_empty()));
        }
    }
    // A shard that was added later lacks the moment. It is not needed if the others had all slots.
    if let Some(failure) =
        failures.into_iter().next().filter(|_| !are_known || !unsettled(&sources).is_empty())
    {
        return Err(failure);
    }
    for (group, recipe) in recipes.iter().filter(|_| !are_known) {
        check_same_slots(group, recipe).await?;
    }
    sources.retain(|source| !source.slots.all().is_empty());
    sort(&mut sources);
    Ok(are_known.then_some(sources))
}

/// After a resharding, the keys of that moment may be in the backup of a shard that is gone, or one slot in two backups.
async fn check_same_slots(shard: &GroupName, recipe: &Recipe) -> Result<(), Failure> {
    let doubt = match has_later_imports(recipe).await {
        Ok(false) => return Ok(()),
        Ok(true) => format!("slots have moved to {shard} since"),
        Err(error) => format!("slots may have moved to {shard} since ({error})"),
    };
    Err(Failure::refused(
        Check::Slots.word(),
        format!("the backup does not tell the slots of that moment, and {doubt}, so the present shards may lack keys"),
    )
    .remedy("name each shard of that time, also a removed one; choose no moment within a resharding"))
}

/// Each shard has its own moment. Of two servers with one slot, one deletes its keys when they meet.
fn check_one_owner(sources: &[Source]) -> Result<(), Failure> {
    for (index, one) in sources.iter().enumerate() {
        for other in &sources[..index] {
            let both = one.slots.settled.common(&other.slots.settled);
            if !both.is_empty() {
                let message = format!(
                    "{} and {} would both get {}, because their moments differ",
                    other.group,
                    one.group,
                    both.words()
                );
                let remedy = format!("name one moment for all instead: --at {}", one.time.min(other.time));
                return Err(Failure::refused(Check::Slots.word(), message).remedy(remedy));
            }
        }
    }
    Ok(())
}

/// A key that two backups have keeps the value of the later source: that of the shard which received its slot.
fn sort(sources: &mut [Source]) {
    let slots: Vec<_> = sources.iter().map(|source| source.slots.all()).collect();
    let is_shared = |own: &Slots| slots.iter().filter(|other| !other.common(own).is_empty()).count() > 1;
    sources.sort_by_cached_key(|source| {
        is_shared(&source.slots.all()).then_some((!source.slots.incoming.is_empty(), source.time))
    });
}

/// Which shard gets which slots from which backup, in the order of the sources.
fn parts(sources: &[Source], owners: &[(GroupName, Slots)]) -> Vec<Part> {
    let part = |source: &Source, (owner, served): &(GroupName, Slots)| {
        let (group, slots) = (source.group.clone(), source.slots.all().common(served));
        // The undo of a part without a source covers all slots of its shard.
        let has_stayed = *owner == group && source.slots.all() == *served;
        (!slots.is_empty()).then(|| (owner.clone(), (!has_stayed).then_some(RestoreSource { group, slots })))
    };
    sources.iter().flat_map(|source| owners.iter().filter_map(move |owner| part(source, owner))).collect()
}

fn owners(present: &[GroupStatusReport]) -> Vec<(GroupName, Slots)> {
    let owner = |status: &GroupStatusReport| {
        Some((status.group.group.parse().ok()?, status.shard.as_ref()?.slots.as_ref()?.parse().ok()?))
    };
    present.iter().filter_map(owner).collect()
}

fn warn_of_moves(sources: &[Source]) -> Result<(), Failure> {
    let moving = union(sources.iter().map(|source| source.slots.incoming.union(&source.slots.outgoing)));
    if moving.is_empty() {
        return Ok(());
    }
    warn(&format!(
        "{} moved at that moment, so a key on its way may be missing, and no key there is pruned; \
         a moment outside the resharding is exact",
        moving.words()
    ))
}

fn union(sets: impl Iterator<Item = Slots>) -> Slots {
    sets.fold(Slots::default(), |all, slots| all.union(&slots))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    /// Each source has its number, its time, and its settled, incoming and outgoing slots.
    fn steps(sources: &[(u16, u64, [&str; 3])], owners: &[&str]) -> Vec<String> {
        let name = |number: u16| format!("shop-{number}").parse::<GroupName>().unwrap();
        let source = |(number, time, slots): &(u16, u64, [&str; 3])| {
            let [settled, incoming, outgoing] = slots.map(|ranges| ranges.parse().unwrap());
            Source {
                group: name(*number),
                time: WallTime(*time),
                slots: ShardSlots { settled, incoming, outgoing },
            }
        };
        let mut sources: Vec<_> = sources.iter().map(source).collect();
        sort(&mut sources);
        let owners: Vec<_> =
            (1..).map(name).zip(owners.iter().map(|ranges| ranges.parse().unwrap())).collect();
        let words = |(group, source): Part| {
            source.map_or_else(|| group.to_string(), |source| format!("{group}: {source}"))
        };
        parts(&sources, &owners).into_iter().map(words).collect()
    }

    #[test]
    fn each_slot_goes_to_its_present_owner() {
        let sources = [(1, 9, ["0-4", "", ""]), (2, 8, ["5-9", "", ""])];
        assert_eq!(steps(&sources, &["0-4", "5-9", ""]), ["shop-1", "shop-2"]);
        assert_eq!(
            steps(&sources, &["0-9"]),
            ["shop-1: slots 0-4 from the backup of shop-1", "shop-1: slots 5-9 from the backup of shop-2"]
        );
        assert_eq!(
            steps(&sources, &["1-4", "5-9", "0"]),
            [
                "shop-1: slots 1-4 from the backup of shop-1",
                "shop-3: slot 0 from the backup of shop-1",
                "shop-2"
            ]
        );
    }

    #[test]
    fn the_backup_of_the_receiver_comes_last_where_two_have_one_slot() {
        let wanted = [
            "shop-1: slot 5 from the backup of shop-2",
            "shop-2: slots 6-9 from the backup of shop-2",
            "shop-1",
        ];
        assert_eq!(steps(&[(1, 8, ["0-4", "5", ""]), (2, 9, ["6-9", "", "5"])], &["0-5", "6-9"]), wanted);
        assert_eq!(steps(&[(1, 9, ["0-5", "", ""]), (2, 8, ["5-9", "", ""])], &["0-5", "6-9"]), wanted);
    }
}
