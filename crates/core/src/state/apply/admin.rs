//! The audit trail, the settings and the approvals. They have no events: watchers need not know them.

use super::{Rejected, State};
use crate::{AdminCommand, Approval, AuditTrail, Event, Journal, Settings, WallTime};
use std::collections::BTreeMap;

/// The part of the state that is about the cluster as a whole.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AdminState {
    /// When this part began. It is empty before.
    pub since: Option<WallTime>,
    /// The settings.
    pub settings: Settings,
    /// The audit trail.
    pub audit: AuditTrail,
    /// The requests that wait for a second person, by id. Some may have ended.
    pub approvals: BTreeMap<String, Approval>,
    /// The record of recoveries.
    pub journal: Journal,
    /// None until the leader has begun the archive. Until then the trail and the journal drop their oldest items.
    pub archive: Option<crate::ArchiveState>,
}

impl AdminState {
    /// The most requests of one identity that may wait for approval at once.
    pub const APPROVALS_MAX: usize = 10;

    /// Refuses settings that are out of date, or that leave the cluster without an admin.
    ///
    /// # Errors
    /// [`Rejected::Admin`].
    pub fn check_settings(&self, next: &Settings) -> Result<(), Rejected> {
        if next.version != self.settings.version + 1 {
            return Err(refused(
                "settings_changed",
                "another request has changed the settings meanwhile; try again",
            ));
        }
        if self.settings.has_admin() && !next.has_admin() {
            return Err(refused(
                "last_admin",
                "no certificate would be admin of all groups any more; grant that role to another one first",
            ));
        }
        Ok(())
    }
}

pub(super) fn apply(state: &mut State, index: u64, command: &AdminCommand) -> Result<Vec<Event>, Rejected> {
    let admin = &mut state.admin;
    match command {
        AdminCommand::Begin { at } => drop(admin.since.get_or_insert(*at)),
        AdminCommand::Audit { act, ends, effect } => {
            if ends.as_ref().is_some_and(|id| !admin.approvals.contains_key(id)) {
                return Err(refused(
                    "approval_ended",
                    "the request waits no longer; `primacy approve` lists those that do",
                ));
            }
            let events = effect.as_ref().map_or(Ok(vec![]), |effect| state.apply(index, effect))?;
            let AdminState { audit, settings, approvals, archive, .. } = &mut state.admin;
            approvals.retain(|id, _| Some(id) != ends.as_ref());
            match archive {
                Some(_) => audit.push(act.clone()),
                None => audit.append(act.clone(), settings.retention),
            }
            return Ok(events);
        }
        AdminCommand::ChangeSettings(next) => {
            admin.check_settings(next)?;
            admin.settings = next.clone();
        }
        AdminCommand::Write(change) => {
            if !admin.journal.apply(change) {
                return Err(refused("journal_changed", "another leader has written meanwhile; try again"));
            }
            if admin.archive.is_none() && !change.records.is_empty() {
                admin.journal.drop_excess();
            }
        }
        AdminCommand::RaiseVersion(version) => state.version = state.version.max(*version),
        AdminCommand::Archive(command) => super::archive::apply(admin, command)?,
        AdminCommand::AwaitApproval { approval, at } => {
            let own = admin
                .approvals
                .values()
                .filter(|a| a.requested_by == approval.requested_by && a.ends_at > *at);
            if own.count() >= AdminState::APPROVALS_MAX {
                return Err(refused(
                    "too_many_requests",
                    "ten requests of yours wait; `primacy approve` lists them, and its --reject ends one",
                ));
            }
            admin.approvals.retain(|_, waiting| waiting.ends_at > *at);
            admin.approvals.insert(approval.id.clone(), approval.clone());
        }
    }
    Ok(vec![])
}

pub(super) fn refused(code: &'static str, message: &str) -> Rejected {
    Rejected::Admin { code, message: message.to_owned() }
}
