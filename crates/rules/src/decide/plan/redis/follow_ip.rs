//! Gives a standby that follows the primary's name its IP address: see [`primacy_core::servers::address_book`].
//!
//! The standby connects anew for that. So one standby goes at a time, and only while the primary can spare it.

use super::write_access::others;
use crate::decide::plan::{Context, Step};
use primacy_core::view::{MemberRole, group_entries};
use primacy_core::{ActionKind, MemberSpec};
use std::time::Duration;

/// After this time every answer shows the effect of the last action.
const SHOWS_WITHIN: Duration = Duration::from_secs(2);

pub(super) fn step(c: &Context<'_>) -> Option<Step> {
    let (name, primary) = (&c.group.spec.name, c.group.primary_member()?);
    let follows_name = |member: &MemberSpec| {
        let mut answers = c.view.current(name, &member.name, c.now).filter_map(|(_, _, seen)| seen.status());
        answers.any(|status| status.condition.follows_name)
    };
    let may_go = |member: &MemberSpec, role: &MemberRole| {
        let is_spare = c.view.answer(name, &primary.name, c.now).is_some_and(|(_, status)| {
            !status.counts(&member.address) || status.replicas_online() > status.min_replicas
        });
        let is_calm = !c.view.running.iter().any(|key| key.group == *name)
            && group_entries(&c.view.done, name).all(|(_, at)| c.now.since(*at) >= SHOWS_WITHIN);
        matches!(role, MemberRole::Replica { link_up: false, .. }) || (is_spare && is_calm)
    };
    let (standby, _) = others(c).find(|(member, status)| {
        follows_name(member)
            && status.role.follows(&primary.address)
            && !status.condition.syncing
            && may_go(member, &status.role)
    })?;
    let kind = ActionKind::Follow { primary: primary.address.clone(), evict: false, keeps_data: false };
    c.perform("follow", c.group.primary.as_ref()?.epoch, standby, kind)
}
