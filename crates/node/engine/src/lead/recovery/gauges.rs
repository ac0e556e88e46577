//! The metrics of the links in each group's outlook.

use crate::telemetry::Gauges;
use primacy_core::GroupName;
use primacy_rules::report::record::Outlook;

/// The gauges of one group. They become 0 when this is dropped.
#[derive(Default)]
pub(super) struct OutlookGauges(Gauges);

impl OutlookGauges {
    pub(super) fn set(&mut self, group: &GroupName, outlook: &Outlook) {
        let gauges = &mut self.0;
        for link in &outlook.links {
            let Some((processing, at_risk)) = link.processing.zip(link.at_risk) else { continue };
            let labels = [("group", group.to_string()), ("member", link.member.to_string())];
            gauges.set("primacy_link_delay_seconds", &labels, (link.round_trip + processing).as_secs_f64());
            gauges.set("primacy_link_at_risk_bytes", &labels, at_risk.bytes as f64);
            if let Some(records) = at_risk.records {
                gauges.set("primacy_link_at_risk_records", &labels, records as f64);
            }
        }
        gauges.end();
    }
}

impl Drop for OutlookGauges {
    fn drop(&mut self) {
        self.0.end();
    }
}
