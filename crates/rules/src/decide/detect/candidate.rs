//! Which members can be promoted. Lineage comes first: offsets of different lineages cannot be compared.

use super::{Health, Tail, Until, verdict};
use crate::decide::{hindrances, shards, short_leases, standby_confirmation};
use primacy_core::view::{FENCED_MIN_REPLICAS, MemberRole, MemberStatus, View, compare};
use primacy_core::{Group, GroupKind, MemberName, MemberSpec, Moment, Primary, SiteName};
use std::cmp::Reverse;
use std::time::Duration;

/// A probe that fails for a shorter time does not change the order of the candidates.
const CUT_OFF_AFTER: Duration = Duration::from_secs(2);

/// A member that may be promoted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate<'a> {
    /// The member.
    pub member: &'a MemberSpec,
    /// How far the candidate's data reaches, in bytes of the stream.
    pub reach_bytes: u64,
    /// The replication id that it must still have when it is promoted.
    pub history: String,
    /// Whether the member completed its link in the present lineage. If not, it holds the previous lineage up to that
    /// promotion.
    pub in_lineage: bool,
}

/// The members that can replace the present primary, best first. The order: those that completed their link
/// in the present lineage, those that would accept writes, the highest offset read live, priority, the order
/// of the file. Among those that would lose no more than the first, a member whose promotion has just failed
/// comes last, then one that fewer standbys could follow, then one that is avoided, and one that differs from the primary comes after those that differ less. Then a
/// primary that has failed is replaced at its own site, unless a member elsewhere has a higher priority.
pub fn candidates<'a>(group: &'a Group, view: &View, now: Moment) -> Vec<Candidate<'a>> {
    let Some(primary) = &group.primary else { return vec![] };
    let mut found: Vec<Candidate<'a>> =
        group.spec.members.iter().filter_map(|m| candidate(group, primary, m, view, now).ok()).collect();
    found.sort_by_key(|c| (Reverse(c.in_lineage), Reverse(c.reach_bytes), Reverse(c.member.priority)));
    hindrances::writable_first(group, view, &mut found, now);
    order_equals(group, view, &mut found, now);
    found
}

fn order_equals(group: &Group, view: &View, found: &mut [Candidate<'_>], now: Moment) {
    let beside = beside_failed_primary(group, view, found, now);
    let drawbacks = |c: &Candidate<'_>| {
        let cut_off = standbys_cut_off(group, c.member, view, now);
        let moves =
            beside.is_some_and(|near| near.site != c.member.site && near.priority >= c.member.priority);
        let failed = view.refused_promotions(group, &c.member.name, now);
        (
            failed,
            cut_off,
            view.avoids_member(group, c.member),
            compare::rank(group, view, &c.member.name),
            moves,
        )
    };
    let Some(best) = found.first().filter(|best| drawbacks(best) != (0, 0, false, None, false)).cloned()
    else {
        return;
    };
    // A witness that has lost its connection may have less than a standby.
    let witness =
        view.witness(group).filter(|(_, report)| report.attached || report.end_bytes >= best.reach_bytes);
    let witness = witness.map(|(node, _)| node);
    let accepts = |c: &Candidate<'_>| hindrances::would_refuse(group, &c.member.name, view).is_none();
    let gets_as_much = |c: &Candidate<'_>| {
        c.reach_bytes >= best.reach_bytes
            || match super::tail(group, view, &c.member.name, now) {
                Tail::At(node) => {
                    Some(node) == witness || super::copied_to(group, view, node) >= best.reach_bytes
                }
                Tail::Held | Tail::None => false,
            }
    };
    // Writes would stop at a member that cannot be promoted, or that standbys cannot follow. A lead that no client knows of
    // is not worth that.
    let serves_better = |c: &Candidate<'_>| {
        let [ours, theirs] = [c, &best].map(drawbacks).map(|(failed, cut_off, ..)| (failed, cut_off));
        ours < theirs
    };
    let keeps_enough = |c: &Candidate<'_>| serves_better(c) && gets_all_replies(group, view, c, now);
    found.sort_by_key(|c| {
        let is_as_good = c.in_lineage == best.in_lineage
            && accepts(c) >= accepts(&best)
            && (gets_as_much(c) || keeps_enough(c));
        (!is_as_good, is_as_good.then(|| drawbacks(c)))
    });
}

/// Whether all clients use gates, and the remote copy completes the data of `candidate` to all that they have acknowledged.
fn gets_all_replies(group: &Group, view: &View, candidate: &Candidate<'_>, now: Moment) -> bool {
    group.spec.has_only_gate_clients()
        && short_leases::bypasses(group, view, now).next().is_none()
        && view.copy_node(group).is_some_and(|(node, copy)| {
            let to = &candidate.member.name;
            view.is_heard(node, now)
                && candidate.reach_bytes >= copy.start_bytes
                && super::gates_lose_nothing(group, view, to, Tail::At(node), Until::Notices, now)
        })
}

/// The most preferred candidate at the site of a Redis primary that has failed. An answer from about the time at which
/// the primary fell silent does not count, because the whole site may be lost.
fn beside_failed_primary<'a>(
    group: &Group,
    view: &View,
    found: &[Candidate<'a>],
    now: Moment,
) -> Option<&'a MemberSpec> {
    let primary = group.primary_member().filter(|_| group.spec.is_redis())?;
    let mut beside = found.iter().map(|c| c.member).filter(|member| member.site == primary.site).peekable();
    beside.peek()?;
    let failure = verdict(group, &primary.name, view, now);
    let runs_from = match failure.health {
        Health::Dead | Health::Restarted => Moment(0),
        Health::Silent => failure.since?.after(Duration::from_millis(group.spec.down_after_ms / 2)),
        Health::Up | Health::Unseen | Health::Suspected | Health::Busy | Health::Demoted => return None,
    };
    let runs = |member: &&MemberSpec| {
        view.answer(&group.spec.name, &member.name, now).is_some_and(|(at, _)| at >= runs_from)
    };
    beside.filter(runs).max_by_key(|member| member.priority)
}

/// The candidate that would be promoted after a fault. A node then has the last writes, so a lead of some bytes counts for nothing.
pub(crate) fn likely_next<'a>(group: &'a Group, view: &View, now: Moment) -> Option<&'a MemberSpec> {
    let rank = |c: &Candidate<'_>| {
        let refuses = hindrances::would_refuse(group, &c.member.name, view).is_some();
        (!c.in_lineage, refuses, standbys_cut_off(group, c.member, view, now))
    };
    candidates(group, view, now).into_iter().min_by_key(rank).map(|next| next.member)
}

/// How many other Redis standbys run at a site whose nodes have missed `candidate` for a while. Where no node reports, the
/// other sites tell whether the port of the candidate is closed.
fn standbys_cut_off(group: &Group, candidate: &MemberSpec, view: &View, now: Moment) -> usize {
    let name = &group.spec.name;
    let missed_at = |fits: &dyn Fn(&SiteName) -> bool| {
        let seen = view.current(name, &candidate.name, now).filter(|(_, site, _)| fits(site));
        seen.map(|(node, ..)| view.is_cut_off(node, name, &candidate.name, CUT_OFF_AFTER, now))
            .collect::<Vec<_>>()
    };
    let is_closed = || missed_at(&|site| *site != candidate.site).into_iter().min() == Some(true);
    let is_cut_off = |standby: &&MemberSpec| {
        let beside = missed_at(&|site| *site == standby.site).into_iter().max();
        beside.unwrap_or_else(|| standby.site != candidate.site && is_closed())
            && view.answer(name, &standby.name, now).is_some()
    };
    let others = group.spec.members.iter().filter(|m| *m != candidate && Some(*m) != group.primary_member());
    others.filter(|_| group.spec.is_redis()).filter(is_cut_off).count()
}

/// Why a member may not be promoted; none when it may.
pub fn why_not(group: &Group, member: &MemberName, view: &View, now: Moment) -> Option<String> {
    let primary = group.primary.as_ref()?;
    let spec = group.spec.member(member)?;
    candidate(group, primary, spec, view, now).err()
}

fn candidate<'a>(
    group: &Group,
    primary: &Primary,
    member: &'a MemberSpec,
    view: &View,
    now: Moment,
) -> Result<Candidate<'a>, String> {
    if member.name == primary.member {
        return Err("is the primary".to_owned());
    }
    if member.priority == 0 {
        return Err("has priority 0".to_owned());
    }
    match group.spec.kind {
        GroupKind::Redis(_) => {}
        GroupKind::Endpoint | GroupKind::Kafka(_) => {
            return super::endpoint::candidate(group, member, view, now);
        }
    }
    let name = &group.spec.name;
    let Some((_, status)) = view.answer(name, &member.name, now) else {
        return Err(match verdict(group, &member.name, view, now).health {
            Health::Unseen => "has not been seen yet".to_owned(),
            Health::Dead => "is dead".to_owned(),
            Health::Busy => "works on one command".to_owned(),
            Health::Up | Health::Suspected | Health::Silent | Health::Restarted | Health::Demoted => {
                "does not answer".to_owned()
            }
        });
    };
    if status.loading {
        return Err("is loading its data".to_owned());
    }
    if status.is_half_rewound() {
        return Err(MemberStatus::HALF_REWOUND.to_owned());
    }
    if let Some(why) = standby_confirmation::why_new(group, &member.name, view, now)
        .or_else(|| shards::why_unfit(group, view, status))
    {
        return Err(why);
    }
    if let Some(reach_bytes) = promoted_out_of(status, primary) {
        let history = primary.lineage.start.replid.clone();
        return Ok(Candidate { member, reach_bytes, history, in_lineage: true });
    }
    if matches!(status.role, MemberRole::Primary { .. }) && !holds(status, primary) {
        return Err("is a primary of its own".to_owned());
    }
    let start = &primary.lineage.start;
    let reach_bytes = status.reach_bytes();
    if holds(status, primary) {
        let history = start.replid.clone();
        return Ok(Candidate { member, reach_bytes, history, in_lineage: true });
    }
    match &primary.lineage.previous {
        Some(previous) if status.replid == *previous && reach_bytes <= start.offset_bytes => {
            Ok(Candidate { member, reach_bytes, history: previous.clone(), in_lineage: false })
        }
        _ if group.running_rewind_of(&member.name).is_some() => Err("is being rewound".to_owned()),
        _ => Err("has no complete copy of the primary's data".to_owned()),
    }
}

/// How far the member held the primary's lineage when it was promoted in a transition that was given up
/// because its answer was lost. Such a member refuses writes since then. None for every other member.
pub(crate) fn promoted_out_of(status: &MemberStatus, primary: &Primary) -> Option<u64> {
    let shut = status.is_primary() && status.min_replicas == FENCED_MIN_REPLICAS;
    let of_lineage = status.replid2.as_ref() == Some(&primary.lineage.start.replid);
    (shut && of_lineage).then(|| status.second_offset_bytes.saturating_sub(1))
}

/// Whether a member's data is of the lineage that the primary's promotion began.
fn holds(status: &MemberStatus, primary: &Primary) -> bool {
    status.replid == primary.lineage.start.replid
}
