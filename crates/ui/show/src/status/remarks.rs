//! The lines below the members of a group.

use super::GroupStatusReport;
use crate::assessment::Severity;
use crate::backup::BackupStatusReport;
use crate::fence::FenceReport;
use crate::member::MemberReport;
use crate::mirror::Bar;
use crate::outlook::OutlookReport;
use crate::remark::Remark;
use crate::screen::units::{ago, millis};
use crate::vocabulary::GroupKind;

impl GroupStatusReport {
    /// What does not belong to one member: the fence, the transition under way, the pause and the notes.
    pub fn remarks(&self, now_us: u64, bar: Bar) -> Vec<Remark> {
        let under_way = self.transition.iter().map(|transition| {
            let phases: Vec<&str> = transition.phases.iter().map(|phase| phase.name.as_str()).collect();
            let passed = if phases.is_empty() {
                "no phase passed yet".to_owned()
            } else {
                phases.join(", ") + " passed"
            };
            let started = ago(now_us, transition.started_at.0);
            Remark::new(
                format!(
                    "transition to {} under way ({}), started {started}",
                    transition.to, transition.cause
                ),
                passed,
            )
        });
        let blocked = self.blocked.iter().map(|blocked| {
            Remark::new(format!("blocked since {} ({})", blocked.since, blocked.code), &blocked.reason)
        });
        let waits = self.wait.iter().map(|wait| {
            let left = wait.left_ms.map_or_default(|ms| format!(", at most {} more", millis(ms as f64)));
            Remark::new(format!("has waited {}{left}", millis(wait.for_ms as f64)), &wait.reason)
        });
        let paused = self.paused.iter().map(|paused| {
            let topic = format!("paused by {} {}", paused.by, ago(now_us, paused.at.0));
            Remark::new(topic, paused.reason.clone().unwrap_or_default())
        });
        let notes = self.assessment.findings.iter().filter(|finding| finding.severity == Severity::Note);
        let notes = notes.map(|finding| Remark::new("note", finding.words()));
        let losses = self.assessment.site_losses.iter();
        let losses = losses.map(|loss| Remark::new(format!("if {} is lost", loss.site), loss.words()));
        let no_backup = (self.backup.is_none() && self.group.kind == GroupKind::Redis).then(|| {
            Remark::new(
                "backup",
                "none, so a deletion is final; to get one, set backup_store as deploy/manual/backup.md says",
            )
        });
        // The count is that of the primary's last answer.
        let is_lost = self.primary().is_some_and(MemberReport::is_lost);
        let fence = self.fence.iter().flat_map(|fence| {
            FenceReport { attached: fence.attached.filter(|_| !is_lost), ..fence.clone() }.lines()
        });
        let of_member = |member: &MemberReport| {
            let cluster = member.cluster.iter().map(|cluster| cluster.line(&member.member));
            let mirror = member.mirror.iter().flat_map(|mirror| mirror.lines(&member.member, bar));
            cluster.chain(mirror).collect::<Vec<_>>()
        };
        let kafka = self.members.iter().flat_map(of_member);
        let slots = self.slot_ranges().into_iter().map(|ranges| Remark::new("slots", ranges));
        slots
            .chain(fence)
            .chain(kafka)
            .chain(under_way)
            .chain(waits)
            .chain(blocked)
            .chain(paused)
            .chain(self.hooks.iter().map(|hook| hook.line(now_us)))
            .chain(self.outlook.iter().flat_map(OutlookReport::lines))
            .chain(self.backup.iter().flat_map(BackupStatusReport::lines))
            .chain(no_backup)
            .chain(losses)
            .chain(notes)
            .collect()
    }
}
