//! Converts a node's reports about its witness connections for the leader. They hold ages instead of times:
//! see [`crate::sighting`]. So a report, and the last byte that it names, may look older than they are, but
//! never newer.

use crate::convert::{chosen, parsed};
use crate::{WireError, v1};
use primacy_core::view::WitnessReport;
use primacy_core::{Epoch, GroupName, Moment};
use std::time::Duration;

/// Makes the message for a report that this node sends at `now`, by its own clock.
pub fn to_wire(group: &GroupName, report: &WitnessReport, now: Moment) -> v1::WitnessReport {
    let age_us = |at: Moment| now.since(at).as_micros() as u64;
    v1::WitnessReport {
        group: group.as_str().to_owned(),
        epoch: report.epoch.0,
        age_us: age_us(report.at),
        attached: report.attached,
        ended: report.ended.map(|e| v1::LinkEnd::from(e).into()),
        closed_us: report.closed_at.map(|at| at.0),
        replid: report.replid.clone(),
        start_bytes: report.start_bytes,
        end_bytes: report.end_bytes,
        heard_age_us: age_us(report.heard_at),
        copies: report.copies,
    }
}

/// Reads a report that was sent at `sent`, by this node's clock.
///
/// # Errors
/// Names the field that is missing or impossible.
pub fn from_wire(report: v1::WitnessReport, sent: Moment) -> Result<(GroupName, WitnessReport), WireError> {
    let at = |age_us: u64| sent.before(Duration::from_micros(age_us));
    if report.start_bytes > report.end_bytes {
        let reason = format!("{} is beyond the end, {}", report.start_bytes, report.end_bytes);
        return Err(WireError::new("start_bytes", reason));
    }
    let ended = report.ended.map(|e| chosen::<v1::LinkEnd, _>(e, "ended")).transpose()?;
    let group = parsed(&report.group, "group")?;
    let report = WitnessReport {
        at: at(report.age_us),
        epoch: Epoch(report.epoch),
        attached: report.attached,
        ended,
        closed_at: report.closed_us.map(Moment),
        replid: report.replid,
        start_bytes: report.start_bytes,
        end_bytes: report.end_bytes,
        heard_at: at(report.heard_age_us),
        copies: report.copies,
    };
    Ok((group, report))
}
