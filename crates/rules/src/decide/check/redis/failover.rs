//! Failover by an operator. It is unplanned and may lose data, but it always needs a fence.

use crate::decide::check::common::amount;
use crate::decide::check::{CheckResults, Checklist, Planning, Request, no_transition};
use crate::decide::detect::{self, Candidate, Health, Until, Verdict};
use crate::decide::plan::{Context, Origin, never_fenced, start};
use crate::decide::shards;
use primacy_core::state::findings::Rule;
use primacy_core::view::View;
use primacy_core::{
    Estimate, FencePolicy, Group, Loss, MemberName, MemberSpec, Moment, Primary, Proof, StartTransition,
    WallTime,
};

/// `off` are the members whose hosts are off, by the operator's word.
pub(crate) fn failover(
    c: &Context<'_>,
    primary: Option<&Primary>,
    request: &Request,
    off: &[MemberName],
) -> CheckResults {
    let (group, view, now) = (c.group, c.view, c.now);
    let Some(primary) = primary else { return first_by_hand(group, view, request, off, now, c.wall) };
    let mut list = Checklist::default();
    no_transition(&mut list, group, Planning::Unplanned);
    // A blocked failover may continue: the new primary refuses writes until the unseen member is fenced.
    let unseen = never_fenced(c).filter(|m| !group.waits_for_consent() && !off.contains(&m.name));
    if let Some(member) = unseen {
        list.check(Rule::FenceUnproven, false, may_be_open(member.name.as_str()));
    }
    let verdict = detect::verdict(group, &primary.member, view, now);
    let proof = if off.contains(&primary.member) {
        None
    } else {
        fence(&mut list, group, primary, &verdict, view, now)
    };
    // A primary that serves is drained as in a switchover, and can finish its moves.
    if verdict.health == Health::Up {
        super::shard::check_at_rest(&mut list, group, view);
    } else {
        super::shard::warn_of_moves(&mut list, group, view);
    }
    let chosen = choose(&mut list, group, primary, request, view, now);
    let lost = match &chosen {
        Some(Choice { candidate: c, certain: true }) => {
            let (to, until) = (&c.member.name, Until::of(&verdict, now));
            let tail = detect::tail(group, view, to, now);
            detect::for_gates(
                detect::expected_loss(group, view, c, until, now),
                group,
                view,
                (to, tail),
                until,
                now,
            )
        }
        Some(_) | None => Estimate::UNKNOWN,
    };
    if let Some(chosen) = &chosen {
        loss(&mut list, group, request, lost);
        super::differences::warn(&mut list, group, view, &chosen.candidate.member.name);
    }
    list.finish(|| {
        let Choice { candidate, certain } = chosen?;
        let origin = Origin {
            cause: request.cause,
            planned: false,
            requested_by: Some(request.requested_by.clone()),
            reason: request.reason.clone(),
            loss_accepted: request.allow_data_loss,
        };
        let intent = start(c, primary, &candidate, &verdict, proof, lost, origin);
        let expected = intent.expected.clone().filter(|_| certain);
        Some(StartTransition { expected, ..intent })
    })
}

/// The fence, if it is already proven. A primary that answers is fenced in the transition itself.
fn fence(
    list: &mut Checklist,
    group: &Group,
    primary: &Primary,
    verdict: &Verdict,
    view: &View,
    now: Moment,
) -> Option<Proof> {
    let name = &primary.member;
    let waived = group.spec.fence() == FencePolicy::None;
    let (passed, detail, proof) = match verdict.health {
        Health::Dead => {
            let proof = Proof::ProcessDead { evidence: verdict.evidence.clone() };
            (true, format!("{name} is dead"), Some(proof))
        }
        Health::Up | Health::Restarted | Health::Demoted => {
            (true, format!("{name} answers and can be fenced"), None)
        }
        Health::Suspected | Health::Silent | Health::Busy | Health::Unseen if waived => {
            (true, format!("{name} does not answer; the group says fence = \"none\""), Some(Proof::Waived))
        }
        Health::Busy if group.spec.may_kill() => {
            (true, format!("{name} works on one command and will be killed"), None)
        }
        Health::Busy => {
            let why = format!(
                "{name} works on one command, and acknowledges what that writes when it ends: wait for that, or end it \
                 (SCRIPT KILL, or kill -9 the process) and try again"
            );
            (false, why, None)
        }
        Health::Silent if detect::can_be_waited_out(group, view, now) => {
            (true, format!("{name} does not answer; the failover waits until it must refuse writes"), None)
        }
        Health::Suspected | Health::Silent | Health::Unseen => {
            let why = format!(
                "{name} does not answer, and nothing proves that it accepts no writes: if its host is off for \
                 certain, add --host-is-off"
            );
            (false, why, None)
        }
    };
    list.check(Rule::FenceUnproven, passed, detail);
    proof
}

struct Choice<'a> {
    candidate: Candidate<'a>,
    /// Whether the candidate's data belongs to the primary's lineage.
    certain: bool,
}

fn choose<'a>(
    list: &mut Checklist,
    group: &'a Group,
    primary: &Primary,
    request: &Request,
    view: &View,
    now: Moment,
) -> Option<Choice<'a>> {
    let candidates = detect::candidates(group, view, now);
    let wanted = |c: &Candidate<'_>| request.to.as_ref().is_none_or(|to| c.member.name == *to);
    if let Some(candidate) = candidates.into_iter().find(wanted) {
        list.check(Rule::Candidate, true, format!("{} can be promoted", candidate.member.name));
        return Some(Choice { candidate, certain: true });
    }
    // A primary that restarted or was demoted may be chosen as well.
    let changed = matches!(
        detect::verdict(group, &primary.member, view, now).health,
        Health::Restarted | Health::Demoted
    );
    let usable = |to: &&MemberName| **to != primary.member || changed;
    let chosen = request.to.as_ref().filter(usable).filter(|_| request.allow_data_loss);
    let any = chosen.and_then(|to| candidate_of_any_history(group, to, view, now));
    let (passed, detail) = match (&any, &request.to) {
        (Some(c), _) => {
            (true, format!("{} is promoted with the data that it has: --allow-data-loss", c.member.name))
        }
        (None, Some(to)) => {
            let why =
                detect::why_not(group, to, view, now).unwrap_or_else(|| "cannot be promoted".to_owned());
            (false, format!("{to} {why}"))
        }
        (None, None) => {
            let why = group.spec.members.iter().filter(|m| m.name != primary.member);
            let why = why
                .filter_map(|m| Some(format!("{} {}", m.name, detect::why_not(group, &m.name, view, now)?)));
            let why = why.collect::<Vec<_>>().join("; ");
            (false, format!("no member can be promoted: {why}; name one with --to, and --allow-data-loss"))
        }
    };
    list.check(Rule::Candidate, passed, detail + &rewind_warning(group, view, any.as_ref()));
    any.map(|candidate| Choice { candidate, certain: false })
}

/// A member that answers, whatever its lineage.
fn candidate_of_any_history<'a>(
    group: &'a Group,
    to: &MemberName,
    view: &View,
    now: Moment,
) -> Option<Candidate<'a>> {
    let member: &MemberSpec = group.spec.member(to).filter(|m| m.priority > 0)?;
    let (_, status) = view.answer(&group.spec.name, to, now)?;
    let usable = !status.loading && shards::why_barred(group, view, status).is_none();
    let (reach_bytes, history) = (status.reach_bytes(), status.replid.clone());
    usable.then_some(Candidate { member, reach_bytes, history, in_lineage: false })
}

/// What an operator must know who promotes a member of any history.
fn rewind_warning(group: &Group, view: &View, chosen: Option<&Candidate<'_>>) -> String {
    let status = chosen.and_then(|chosen| view.freshest(&group.spec.name, &chosen.member.name));
    let is_mixed = status.is_some_and(|(_, status)| status.is_half_rewound());
    if is_mixed { format!("; it {}", primacy_core::view::MemberStatus::HALF_REWOUND) } else { String::new() }
}

fn answers(group: &Group, member: &MemberSpec, view: &View, now: Moment) -> bool {
    view.answer(&group.spec.name, &member.name, now).is_some()
}

fn loss(list: &mut Checklist, group: &Group, request: &Request, lost: Estimate) {
    let budget = group.spec.max_loss();
    let within = group.may_lose(lost);
    let detail = if within {
        format!("would lose {} (budget {budget})", amount(lost))
    } else if request.allow_data_loss {
        format!("would lose {}: accepted by --allow-data-loss", amount(lost))
    } else if let Some(primary) = group.primary.as_ref().filter(|_| group.needs_proof_of_no_loss()) {
        format!(
            "would lose {}, because {}; --allow-data-loss accepts it",
            amount(lost),
            primary.alone_words()
        )
    } else {
        format!("would lose {}, the budget is {budget}; --allow-data-loss accepts it", amount(lost))
    };
    list.check(Rule::LossOverBudget, within || request.allow_data_loss, detail);
}

fn may_be_open(members: &str) -> String {
    format!(
        "{members} does not answer and may accept writes: start it, or add --host-is-off if its host is off for certain"
    )
}

/// The first primary, chosen by an operator because the members do not show which one it should be.
fn first_by_hand(
    group: &Group,
    view: &View,
    request: &Request,
    off: &[MemberName],
    now: Moment,
    wall: WallTime,
) -> CheckResults {
    let mut list = Checklist::default();
    no_transition(&mut list, group, Planning::Unplanned);
    let named = request.to.is_some();
    list.check(
        Rule::FirstPrimary,
        named,
        match &request.to {
            Some(to) => format!("{to} becomes the first primary"),
            None => "the group has no primary yet: name one with --to".to_owned(),
        },
    );
    let others = || group.spec.members.iter().filter(|m| request.to.as_ref() != Some(&m.name));
    let open: Vec<&str> = others()
        .filter(|m| !answers(group, m, view, now) && !off.contains(&m.name))
        .map(|m| m.name.as_str())
        .collect();
    let shut = open.is_empty() || group.spec.fence() == FencePolicy::None;
    let detail =
        if shut { "every other member can be fenced".to_owned() } else { may_be_open(&open.join(", ")) };
    list.check(Rule::FenceUnproven, shut, detail);
    let held = others().filter_map(|m| {
        let (_, status) = view.answer(&group.spec.name, &m.name, now)?;
        let role = if status.is_primary() { "primary" } else { "replica" };
        Some(format!("; {} is a {role}, keys: {}", m.name, status.keys))
    });
    let held: String = held.collect();
    let accepted = format!("what the other members hold is discarded: --allow-data-loss accepts it{held}");
    list.check(Rule::LossOverBudget, request.allow_data_loss, accepted);
    let chosen = request.to.as_ref().and_then(|to| candidate_of_any_history(group, to, view, now));
    if let Some(to) = &request.to {
        let usable = chosen.is_some();
        let detail = if usable { "answers" } else { "does not answer, is loading, or has priority 0" };
        list.check(
            Rule::Candidate,
            usable,
            format!("{to} {detail}{}", rewind_warning(group, view, chosen.as_ref())),
        );
    }
    list.finish(|| {
        let to = chosen?.member.name.clone();
        let run_id = view.freshest(&group.spec.name, &to).map(|(_, status)| status.run_id.clone());
        Some(StartTransition {
            cause: request.cause,
            requested_by: Some(request.requested_by.clone()),
            reason: request.reason.clone(),
            lost: Loss::Unknown,
            loss_accepted: true,
            ..StartTransition::first(group.spec.name.clone(), to, run_id, wall)
        })
    })
}
