//! Whether writes pass the gates of a group whose primary accepts them.

use super::{OutageCause, Writes, absent};
use crate::decide::standby_confirmation;
use crate::state::findings::Remedy;
use crate::view::{Facts, View};
use crate::{Group, Moment, RepliesOn};

/// One gate that passes writes is enough, because a client can have the addresses of all.
pub(super) fn writes(&Facts { state, view, now, wall }: &Facts<'_>, group: &Group) -> Writes {
    let name = &group.spec.name;
    let Some(nodes) = state.admin.journal.progress.gate_nodes.get(name) else { return Writes::Pass };
    let fail = |(reason, remedies): (String, Vec<Remedy>), since: Option<Moment>| Writes::Fail {
        cause: OutageCause { reason, remedies, gates_only: true },
        since: since.map(|since| wall.before(now.since(since))),
        is_certain: false,
    };
    if let Some(why) = why_replies_wait(group, view, now) {
        return fail(why, None);
    }
    let (mut since, mut states, mut is_known) = (Moment::default(), Vec::new(), true);
    let mut remedies = Vec::new();
    for node in nodes {
        let report = view.gates.get(&(name.clone(), *node));
        let (shut_since, state, work) = match report.map(|report| report.shut_since) {
            _ if now >= view.times.lease_over(view.heard_at(*node)) => {
                (view.heard_at(*node), "does not answer", "start the node")
            }
            Some(Some(since)) => (since, "has closed its gates", "see why in the log of"),
            Some(None) if view.is_heard(*node, now) => return Writes::Pass,
            Some(None) | None => {
                is_known = false;
                continue;
            }
        };
        since = since.max(shut_since);
        states.push(format!("n{node} {state}"));
        remedies.push(Remedy::repair(format!("{work} {}", absent::node(*node, view))));
    }
    if !is_known {
        return Writes::Unknown;
    }
    fail((format!("no gate leads to the primary: {}", states.join(", ")), remedies), Some(since))
}

/// The reason and the remedy, if gates hold replies that neither a copy of the stream nor the standbys release.
fn why_replies_wait(group: &Group, view: &View, now: Moment) -> Option<(String, Vec<Remedy>)> {
    if let Some(why) = crate::decide::sync_standby::why_refused(group, view, now) {
        return Some(why);
    }
    let needs_second_site = match group.replies_on() {
        _ if !group.spec.holds_replies() => return None,
        RepliesOn::Witness if view.is_witness_attached(group, now) => return None,
        RepliesOn::Witness => false,
        RepliesOn::RemoteCopy(node)
            if view.is_heard(node, now) && view.copy_node(group).is_some_and(|(_, copy)| copy.covers) =>
        {
            return None;
        }
        RepliesOn::RemoteCopy(_) | RepliesOn::NoNode => true,
    };
    if standbys_confirm(group, view, now) {
        return None;
    }
    if needs_second_site {
        let (cause, mut remedies) = absent::second_site(group, view, now);
        remedies.push(Remedy::degrade());
        return Some((
            format!("each write needs a copy at a second site, but none confirms one{cause}"),
            remedies,
        ));
    }
    let host = &group.primary_member()?.address.host;
    let remedy = absent::all_members(group, view, now)
        .unwrap_or_else(|| Remedy::repair(format!("let the nodes reach {host}")));
    let why = "each write needs a copy at the witness or at every standby, and neither confirms one";
    Some((why.to_owned(), vec![remedy]))
}

/// Whether every standby follows the primary, so that gates need no lease.
pub(crate) fn standbys_confirm(group: &Group, view: &View, now: Moment) -> bool {
    let (Some(primary), Some(member)) = (&group.primary, group.primary_member()) else { return false };
    standby_confirmation::standbys(group).is_some_and(|standbys| {
        standbys.iter().all(|standby| {
            let answer = view.answer(&group.spec.name, &standby.name, now);
            answer.is_some_and(|(_, status)| {
                standby_confirmation::offset(primary, member, status.into()).is_ok()
            })
        })
    })
}
