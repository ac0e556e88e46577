//! Converts settings, approvals and the audit trail.

use super::journal::{decode_progress, encode_progress};
use super::{chosen, each, each_parsed, mirror, optional, parsed, required, texts};
use crate::v1::oversight::{Audit, AwaitApproval, Kind};
use crate::{WireError, v1};
use primacy_core::state::apply::AdminState;
use primacy_core::{
    AccessRole, Act, ActOutcome, AdminCommand, Approval, AuditEntry, DrillPlan, Grant, Journal,
    JournalChange, JournalRecord, KeptItems, KeptProgress, Retention, Settings, Token, WallTime,
};

mirror!(AccessRole { Viewer, Operator, Admin });
mirror!(ActOutcome { Done, Begun, Waiting, Refused });

impl From<&Grant> for v1::Grant {
    fn from(grant: &Grant) -> Self {
        let role = v1::AccessRole::from(grant.role).into();
        Self { identity: grant.identity.to_string(), role, groups: grant.groups.as_str().to_owned() }
    }
}

impl TryFrom<v1::Grant> for Grant {
    type Error = WireError;

    fn try_from(grant: v1::Grant) -> Result<Self, WireError> {
        Ok(Self {
            identity: parsed(&grant.identity, "identity")?,
            role: chosen::<v1::AccessRole, _>(grant.role, "role")?,
            groups: parsed(&grant.groups, "groups")?,
        })
    }
}

impl From<&Settings> for v1::Settings {
    fn from(settings: &Settings) -> Self {
        let token = |(name, token): (&String, &Token)| v1::Token {
            name: name.clone(),
            hash: token.hash.clone(),
            ends_at_us: token.ends_at.0,
            created_by: token.created_by.clone(),
        };
        let Retention { days, bytes } = settings.retention;
        Self {
            version: settings.version,
            grants: settings.grants.iter().map(Into::into).collect(),
            tokens: settings.tokens.iter().map(token).collect(),
            retention: Some(v1::Retention { days, bytes }),
            retired_nodes: settings.retired_nodes.iter().map(|node| node.0).collect(),
            drills: settings.drills.iter().map(Into::into).collect(),
        }
    }
}

impl TryFrom<v1::Settings> for Settings {
    type Error = WireError;

    fn try_from(settings: v1::Settings) -> Result<Self, WireError> {
        let token = |t: v1::Token| {
            (t.name, Token { hash: t.hash, ends_at: WallTime(t.ends_at_us), created_by: t.created_by })
        };
        let v1::Retention { days, bytes } =
            settings.retention.ok_or_else(|| WireError::missing("retention"))?;
        Ok(Self {
            version: settings.version,
            grants: each(settings.grants, "grants")?,
            tokens: settings.tokens.into_iter().map(token).collect(),
            retention: Retention { days, bytes },
            retired_nodes: settings.retired_nodes.into_iter().map(primacy_core::NodeId).collect(),
            drills: each(settings.drills, "drills")?,
        })
    }
}

impl From<&DrillPlan> for v1::DrillPlan {
    fn from(plan: &DrillPlan) -> Self {
        let groups = plan.groups.iter().map(|pattern| pattern.as_str().to_owned()).collect();
        Self { groups, every_ms: plan.every_ms, notice_ms: plan.notice_ms, window: plan.window.clone() }
    }
}

impl TryFrom<v1::DrillPlan> for DrillPlan {
    type Error = WireError;

    fn try_from(plan: v1::DrillPlan) -> Result<Self, WireError> {
        let v1::DrillPlan { groups, every_ms, notice_ms, window } = plan;
        Ok(Self { groups: each_parsed(&groups, "groups")?, every_ms, notice_ms, window })
    }
}

fn written(key: u64, record: &JournalRecord) -> v1::JournalRecord {
    v1::JournalRecord { key, at_us: record.at.0, record: record.bytes.clone() }
}

fn change_from(change: v1::Journal, kept: Option<KeptProgress>) -> Result<JournalChange, WireError> {
    let v1::Journal { version, records, state, .. } = change;
    let records = records.into_iter().map(read).collect();
    Ok(JournalChange { version, records, progress: decode_progress(&state)?.into(), kept })
}

fn difference_to(change: v1::Journal, kept: &KeptProgress) -> v1::JournalDifference {
    let one = |items: &KeptItems| v1::journal_difference::KeptItems {
        at: items.at as u64,
        from: items.from as u64,
        count: items.count as u64,
    };
    v1::JournalDifference {
        change: Some(change),
        open: kept.open.iter().map(one).collect(),
        evacuated: kept.evacuated.iter().map(one).collect(),
        gate_nodes: kept.gate_nodes.iter().map(one).collect(),
        canary_losses: kept.canary_losses.iter().map(one).collect(),
        backups: kept.backups.iter().map(one).collect(),
        drills: kept.drills.iter().map(one).collect(),
        alerts: kept.alerts.iter().map(one).collect(),
        steps: kept.steps.iter().map(one).collect(),
        checks: kept.checks.iter().map(one).collect(),
    }
}

fn difference_from(sent: v1::JournalDifference) -> Result<JournalChange, WireError> {
    let one = |items: &v1::journal_difference::KeptItems| KeptItems {
        at: items.at as usize,
        from: items.from as usize,
        count: items.count as usize,
    };
    let kept = KeptProgress {
        open: sent.open.iter().map(one).collect(),
        evacuated: sent.evacuated.iter().map(one).collect(),
        gate_nodes: sent.gate_nodes.iter().map(one).collect(),
        canary_losses: sent.canary_losses.iter().map(one).collect(),
        backups: sent.backups.iter().map(one).collect(),
        drills: sent.drills.iter().map(one).collect(),
        alerts: sent.alerts.iter().map(one).collect(),
        steps: sent.steps.iter().map(one).collect(),
        checks: sent.checks.iter().map(one).collect(),
    };
    change_from(sent.change.ok_or_else(|| WireError::missing("write_difference.change"))?, Some(kept))
}

fn read(record: v1::JournalRecord) -> (u64, JournalRecord) {
    (record.key, JournalRecord { at: WallTime(record.at_us), bytes: record.record })
}

impl From<&Act> for v1::Act {
    fn from(act: &Act) -> Self {
        let Act { at, by, proven, via, action, groups, detail, outcome, approved_by, emergency } =
            act.clone();
        let (groups, outcome) = (texts(&groups), v1::ActOutcome::from(outcome).into());
        Self { at_us: at.0, by, proven, via, action, groups, detail, outcome, approved_by, emergency }
    }
}

impl TryFrom<v1::Act> for Act {
    type Error = WireError;

    fn try_from(act: v1::Act) -> Result<Self, WireError> {
        let v1::Act { at_us, by, proven, via, action, groups, detail, outcome, approved_by, emergency } = act;
        let (groups, outcome) =
            (each_parsed(&groups, "groups")?, chosen::<v1::ActOutcome, _>(outcome, "outcome")?);
        Ok(Self {
            at: WallTime(at_us),
            by,
            proven,
            via,
            action,
            groups,
            detail,
            outcome,
            approved_by,
            emergency,
        })
    }
}

impl From<&AuditEntry> for v1::AuditEntry {
    fn from(e: &AuditEntry) -> Self {
        Self {
            number: e.number,
            act: Some((&e.act).into()),
            previous: e.previous.clone(),
            hash: e.hash.clone(),
        }
    }
}

impl TryFrom<v1::AuditEntry> for AuditEntry {
    type Error = WireError;

    fn try_from(e: v1::AuditEntry) -> Result<Self, WireError> {
        Ok(Self { number: e.number, act: required(e.act, "act")?, previous: e.previous, hash: e.hash })
    }
}

impl From<&Approval> for v1::Approval {
    fn from(approval: &Approval) -> Self {
        let Approval { id, requested_by, action, detail, role, groups, request, ends_at } = approval.clone();
        let (requested_by, role) = (requested_by.to_string(), v1::AccessRole::from(role).into());
        Self {
            id,
            requested_by,
            action,
            detail,
            role,
            groups: texts(&groups),
            request,
            ends_at_us: ends_at.0,
        }
    }
}

impl TryFrom<v1::Approval> for Approval {
    type Error = WireError;

    fn try_from(a: v1::Approval) -> Result<Self, WireError> {
        Ok(Self {
            id: a.id,
            requested_by: parsed(&a.requested_by, "requested_by")?,
            action: a.action,
            detail: a.detail,
            role: chosen::<v1::AccessRole, _>(a.role, "role")?,
            groups: each_parsed(&a.groups, "groups")?,
            request: a.request,
            ends_at: WallTime(a.ends_at_us),
        })
    }
}

impl From<&AdminCommand> for v1::Oversight {
    fn from(oversight: &AdminCommand) -> Self {
        let kind = match oversight {
            AdminCommand::Begin { at } => Kind::BeginAtUs(at.0),
            AdminCommand::Audit { act, ends, effect } => {
                let effect = effect.as_deref().map(|effect| Box::new(effect.into()));
                Kind::Audit(Box::new(Audit { act: Some(act.into()), ends: ends.clone(), effect }))
            }
            AdminCommand::Write(JournalChange { version, records, progress, kept }) => {
                let records = records.iter().map(|(key, record)| written(*key, record)).collect();
                let change = v1::Journal {
                    version: *version,
                    records,
                    state: encode_progress(progress),
                    dropped_until_us: 0,
                };
                match kept {
                    Some(kept) => Kind::WriteDifference(difference_to(change, kept)),
                    None => Kind::Write(change),
                }
            }
            AdminCommand::RaiseVersion(version) => Kind::RaiseVersion(version.to_string()),
            AdminCommand::Archive(command) => command.into(),
            AdminCommand::ChangeSettings(settings) => Kind::ChangeSettings(settings.into()),
            AdminCommand::AwaitApproval { approval, at } => {
                Kind::AwaitApproval(AwaitApproval { approval: Some(approval.into()), at_us: at.0 })
            }
        };
        Self { kind: Some(kind) }
    }
}

impl TryFrom<v1::Oversight> for AdminCommand {
    type Error = WireError;

    fn try_from(oversight: v1::Oversight) -> Result<Self, WireError> {
        Ok(match oversight.kind.ok_or_else(|| WireError::missing("kind"))? {
            Kind::BeginAtUs(at_us) => AdminCommand::Begin { at: WallTime(at_us) },
            Kind::Audit(audit) => AdminCommand::Audit {
                act: required(audit.act, "audit.act")?,
                ends: audit.ends,
                effect: optional(audit.effect.map(|effect| *effect), "audit.effect")?.map(Box::new),
            },
            Kind::ChangeSettings(settings) => {
                AdminCommand::ChangeSettings(required(Some(settings), "change_settings")?)
            }
            Kind::Write(change) => AdminCommand::Write(change_from(change, None)?),
            Kind::WriteDifference(difference) => AdminCommand::Write(difference_from(difference)?),
            Kind::ArchiveClockUs(us) => {
                AdminCommand::Archive(primacy_core::ArchiveCommand::AdvanceClock(WallTime(us)))
            }
            Kind::RaiseVersion(text) => AdminCommand::RaiseVersion(super::version(&text, "raise_version")?),
            Kind::SealVolume(seal) => AdminCommand::Archive(seal.try_into()?),
            Kind::ExpireVolumes(expire) => AdminCommand::Archive(expire.try_into()?),
            Kind::AwaitApproval(c) => AdminCommand::AwaitApproval {
                approval: required(c.approval, "await_approval.approval")?,
                at: WallTime(c.at_us),
            },
        })
    }
}

impl From<&AdminState> for v1::Overseen {
    fn from(admin: &AdminState) -> Self {
        Self {
            since_us: admin.since.unwrap_or_default().0,
            settings: Some((&admin.settings).into()),
            audit: admin.audit.entries().iter().map(|entry| entry.as_ref().into()).collect(),
            approvals: admin.approvals.values().map(Into::into).collect(),
            archive: admin.archive.as_ref().map(Into::into),
            journal: Some(v1::Journal {
                version: admin.journal.version,
                records: admin.journal.records.iter().map(|(key, record)| written(*key, record)).collect(),
                state: encode_progress(&admin.journal.progress),
                dropped_until_us: admin.journal.dropped_until.0,
            }),
        }
    }
}

impl TryFrom<v1::Overseen> for AdminState {
    type Error = WireError;

    fn try_from(overseen: v1::Overseen) -> Result<Self, WireError> {
        let approvals: Vec<Approval> = each(overseen.approvals, "approvals")?;
        let v1::Journal { version, records, state, dropped_until_us } = overseen.journal.unwrap_or_default();
        let records = records.into_iter().map(read).map(|(key, record)| (key, record.into())).collect();
        Ok(Self {
            journal: Journal {
                version,
                records,
                dropped_until: WallTime(dropped_until_us),
                progress: decode_progress(&state)?.into(),
            },
            archive: optional(overseen.archive, "archive")?,
            since: Some(WallTime(overseen.since_us)),
            settings: required(overseen.settings, "settings")?,
            audit: each::<_, AuditEntry, _>(overseen.audit, "audit")?,
            approvals: approvals.into_iter().map(|approval| (approval.id.clone(), approval)).collect(),
        })
    }
}
