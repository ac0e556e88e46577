//! Compares what each server of a Redis Cluster knows of the others with what the nodes see (ADR 0121).
//!
//! The problem: Redis corrects its table only after the node timeout, which is an hour. Until then a server looks for
//! another one at a former address, offers clients a standby that is dead, or takes a living primary for failed. The idea: such
//! an entry has a flag, or gets no answer on the cluster bus, and the nodes know why. So a healthy cluster costs nothing.
//!
//! Only [`TableRepair::Expel`] concerns data: a wrong one costs a full copy, and until it is done a former primary of Valkey can win
//! its slots back (ADR 0120). No other repair changes a role, a slot or an epoch.

use primacy_core::servers::tables::{Table, TableEntry, TableRepair};
use primacy_core::view::claims::last_answer;
use primacy_core::view::{Facts, ShardClaim, ShardStatus, View};
use primacy_core::{Group, MemberName};

/// The repairs of one table. The servers of a paused group get none.
pub fn repairs(facts: &Facts<'_>, table: &Table) -> Vec<TableRepair> {
    let group = facts.state.groups.get(&table.group).filter(|group| group.paused.is_none());
    let Some(shard) = group.and_then(|group| group.spec.shard()) else { return vec![] };
    let members: Vec<_> =
        facts.state.shards_of(&shard.cluster).flat_map(|shard| seen_members(facts, shard)).collect();
    // The short timeout would flag a primary that does not answer.
    let clears_flags = table.has_stale_flag && table.unanswered.iter().all(|entry| !entry.has_slots);
    let of_entries = table.unanswered.iter().filter_map(|entry| repair(entry, table, &members));
    of_entries.chain(clears_flags.then_some(TableRepair::ClearFlags)).collect()
}

/// What the nodes see of a member.
struct SeenMember<'a> {
    /// None if the member has not shown its table.
    id: Option<&'a str>,
    answers: bool,
    /// Whether its shard is changing the primary. A rescue takes addresses away on purpose.
    is_in_transition: bool,
    /// See [`may_win_slots_back`].
    may_win_slots_back: bool,
}

fn seen_members<'a>(&Facts { view, now, .. }: &Facts<'a>, shard: &Group) -> Vec<SeenMember<'a>> {
    let seen = |member: &MemberName| {
        let status = last_answer(shard, view, member).and_then(|answer| answer.condition.shard.as_deref());
        SeenMember {
            id: status.map(|status| status.id.as_str()).filter(|id| !id.is_empty()),
            answers: view.answer(&shard.spec.name, member, now).is_some(),
            is_in_transition: shard.transition.as_ref().is_some_and(|t| t.phase.refuses_writes()),
            may_win_slots_back: status.is_some_and(|former| may_win_slots_back(shard, former, view)),
        }
    };
    shard.spec.members.iter().map(|member| seen(&member.name)).collect()
}

/// A former primary of Valkey may return with an open import. If it hears first from the giver that the slot has left, it takes
/// that slot under the highest epoch, and all its former slots with it. A successor with further slots then deletes the others.
fn may_win_slots_back(shard: &Group, former: &ShardStatus, view: &View) -> bool {
    let has_further_slots = |own: &ShardClaim| {
        let further = own.status.slots.union(&own.status.imported()).without(&former.slots);
        own.is_serving(&shard.spec.name, view) && own.status.id != former.id && !further.is_empty()
    };
    // A server drops the moves and the slots of an id together with it.
    let names_it = |claim: &ShardClaim| {
        claim.status.moves.iter().any(|one| one.peer_id == former.id)
            || claim.status.owners.iter().any(|owner| owner.id == former.id)
    };
    former.primary_id.is_none()
        && shard.paused.is_none()
        && view.claims.get(&shard.spec.name).is_some_and(has_further_slots)
        && !view.claims.values().any(names_it)
}

fn repair(entry: &TableEntry, table: &Table, members: &[SeenMember<'_>]) -> Option<TableRepair> {
    let id = entry.id.clone();
    let member = members.iter().find(|member| member.id == Some(entry.id.as_str()));
    if let Some(member) = member.filter(|member| member.answers) {
        let present = *table.reachable.get(&id)?;
        let is_wrong = entry.address.map_or(!member.is_in_transition, |listed| listed != present);
        return is_wrong.then_some(TableRepair::Meet(id, present));
    }
    let is_replaced = !entry.is_replica && !entry.has_slots;
    if table.is_valkey
        && is_replaced
        && member.is_some_and(|it| it.may_win_slots_back && !it.is_in_transition)
    {
        return Some(TableRepair::Expel(id));
    }
    let is_of_no_member = member.is_none() && members.iter().all(|member| member.id.is_some());
    let is_displaced = entry.address.is_none_or(|listed| table.reachable.values().any(|at| *at == listed));
    if is_of_no_member && is_displaced && !entry.has_slots {
        return Some(TableRepair::Forget(id));
    }
    entry.is_replica.then_some(TableRepair::Withdraw(id))
}
