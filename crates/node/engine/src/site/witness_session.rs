//! One witness connection of this node, and its reports to the leader.

use super::SiteServices;
use super::leases::Leases;
use crate::telemetry::Totals;
use primacy_core::view::{IDLE_EVERY, WitnessReport};
use primacy_core::{Epoch, GroupName, MemberName, Moment};
use primacy_redis::{Links, Tail, Witness, WitnessOptions, WitnessStatus};
use primacy_runtime::{Task, now, spawn, timeout_at};
use std::sync::{Arc, Weak};
use std::time::Duration;

/// How often a closed witness is reported again: the next one waits for a report that is newer than its last lease.
/// An open one is reported each [`IDLE_EVERY`].
const TOLD_EVERY: Duration = Duration::from_millis(250);

/// A witness of one primary under one epoch. Dropping it closes the connection and seals the tail.
pub(super) struct WitnessSession {
    pub(super) epoch: Epoch,
    pub(super) member: MemberName,
    /// The transition for which the tail was sealed.
    pub(super) sealed_for: Option<Epoch>,
    pub(super) totals: Totals,
    witness: Arc<Witness>,
    /// Whether this module has noted that the witness will not attach again.
    ended: bool,
    /// Reports changes to the leader.
    _teller: Task<()>,
}

impl WitnessSession {
    pub(super) fn open(
        links: &Links,
        options: WitnessOptions,
        epoch: Epoch,
        services: Weak<SiteServices>,
    ) -> WitnessSession {
        let (group, member) = (options.group.clone(), options.member.clone());
        let witness = Arc::new(Witness::attach(links, options));
        let teller = spawn(forward_reports(services, group, epoch, witness.clone()));
        let totals = Totals::default();
        WitnessSession { epoch, member, sealed_for: None, totals, witness, ended: false, _teller: teller }
    }

    /// Extends the lease.
    pub(super) fn keep_until(&self, until: Moment) {
        self.witness.keep_until(until);
    }

    pub(super) fn close(&self) {
        self.witness.close();
    }

    /// Seals the tail for the transition of `epoch`. Returns how the stream had ended before.
    pub(super) fn seal(&mut self, epoch: Epoch) -> WitnessStatus {
        self.sealed_for = self.sealed_for.max(Some(epoch));
        self.witness.seal()
    }

    /// Returns true once, when the witness has ended and will not attach again.
    pub(super) fn ends_now(&mut self) -> bool {
        let news = !self.ended && self.is_over();
        self.ended |= news;
        news
    }

    /// Whether [`Self::ends_now`] has returned true, so that no earlier lease is used for a new witness.
    pub(super) fn has_ended(&self) -> bool {
        self.ended
    }

    /// Whether the witness will not attach again.
    pub(super) fn is_over(&self) -> bool {
        self.witness.is_closed()
    }

    pub(super) fn status(&self) -> WitnessStatus {
        self.witness.status()
    }

    pub(super) fn tail(&self) -> Option<Tail> {
        self.witness.tail()
    }
}

impl Drop for WitnessSession {
    /// Sealing tells followers of the tail to look for the next one.
    fn drop(&mut self) {
        self.witness.seal();
    }
}

async fn forward_reports(
    services: Weak<SiteServices>,
    group: GroupName,
    epoch: Epoch,
    witness: Arc<Witness>,
) {
    let mut changes = witness.changes();
    let mut heard = (0, now());
    let mut attached = false;
    loop {
        let status = witness.status();
        if status.end_bytes != heard.0 {
            heard = (status.end_bytes, now());
        }
        let Some(services) = services.upgrade() else { return };
        services.report_witness(&group, &report(epoch, &status, heard.1, &services.leases));
        if status.attached && !attached {
            services.notify_followers();
        }
        attached = status.attached;
        let is_open = status.closed_at.is_none();
        let every = if is_open { IDLE_EVERY } else { TOLD_EVERY };
        let due = services.links.ticks().next(&group, now(), every);
        drop(services);
        if let Ok(Err(_)) = timeout_at(due, changes.changed()).await {
            return;
        }
    }
}

fn report(epoch: Epoch, status: &WitnessStatus, heard_at: Moment, leases: &Leases) -> WitnessReport {
    WitnessReport {
        at: now(),
        epoch,
        attached: status.attached,
        ended: status.ended,
        closed_at: status.closed_at.map(|at| leases.stamp(at)),
        replid: status.replid.clone(),
        start_bytes: status.start_bytes,
        end_bytes: status.end_bytes,
        heard_at,
        copies: status.copies,
    }
}
