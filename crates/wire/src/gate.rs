//! Converts a node's reports about its gates for the leader. They hold ages instead of times: see
//! [`crate::sighting`].

use crate::convert::parsed;
use crate::{WireError, v1};
use primacy_core::view::{AppliedRevision, GateReport, GateRequests};
use primacy_core::{Epoch, GroupName, Moment, Revision};
use std::time::Duration;

/// Makes the message for a report that this node sends at `now`, by its own clock.
pub fn to_wire(group: &GroupName, report: &GateReport, now: Moment) -> v1::GateReport {
    v1::GateReport {
        group: group.as_str().to_owned(),
        epoch: report.epoch.0,
        age_us: now.since(report.at).as_micros() as u64,
        open: report.open,
        revision: report.applied.map(|applied| applied.revision.0),
        revision_age_us: report.applied.map_or(0, |applied| now.since(applied.since).as_micros() as u64),
        shut_for_us: report.shut_since.map(|since| now.since(since).as_micros() as u64),
        stopped: match report.requests {
            GateRequests::Untracked => None,
            GateRequests::UnderWay => Some(false),
            GateRequests::Stopped => Some(true),
        },
    }
}

/// Reads a report that was sent at `sent`, by this node's clock.
///
/// # Errors
/// Names the field that is impossible.
pub fn from_wire(report: &v1::GateReport, sent: Moment) -> Result<(GroupName, GateReport), WireError> {
    let group = parsed(&report.group, "group")?;
    let at = sent.before(Duration::from_micros(report.age_us));
    let since = sent.before(Duration::from_micros(report.revision_age_us));
    let applied = report.revision.map(|revision| AppliedRevision { revision: Revision(revision), since });
    let shut_since = report.shut_for_us.map(|us| sent.before(Duration::from_micros(us)));
    let requests = match report.stopped {
        None => GateRequests::Untracked,
        Some(false) => GateRequests::UnderWay,
        Some(true) => GateRequests::Stopped,
    };
    Ok((
        group,
        GateReport { at, epoch: Epoch(report.epoch), open: report.open, applied, shut_since, requests },
    ))
}
