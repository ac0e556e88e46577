//! Has a standby acknowledge its primary's stream twice a second, while clients write (ADR 0014).
//!
//! The problem: a standby acknowledges once a second, and on a busy host less often. After a whole second without an
//! acknowledgement, a primary that has no replica to spare refuses writes. The idea: a standby that gets
//! `REPLCONF GETACK` from a client acknowledges at once.
//!
//! That command has a reply only if it is refused. It has a connection of its own, so that no action gets a wrong reply.

use crate::link::{PackedCommands, log_in};
use crate::{Link, Writes};
use primacy_core::view::{MemberRole, MemberStatus};
use primacy_core::{GroupName, Moment};
use primacy_runtime::{Task, now, sleep_until, spawn, timeout};
use redis::Value;
use std::sync::Arc;
use std::time::Duration;

const NAME: &str = "primacy-acks";
const EVERY: Duration = Duration::from_millis(500);
const ANSWER_WITHIN: Duration = Duration::from_secs(3);
/// After a refused login. A reload may bring the right password.
const LOGIN_AGAIN_WITHIN: Duration = Duration::from_secs(10);
/// A shorter burst, such as the mark of a new primary, is not worth a connection.
const WRITTEN_FOR_MIN: Duration = Duration::from_secs(2);

/// The requests to one standby. Dropping it ends them.
#[derive(Default)]
pub(super) struct AckRequests {
    writes: Writes,
    written_since: Option<Moment>,
    task: Option<Task<()>>,
}

impl AckRequests {
    /// Begins or ends the requests, by an answer of the member.
    pub(super) fn follow(&mut self, link: &Arc<Link>, group: &GroupName, status: &MemberStatus, at: Moment) {
        self.writes.note(at, status.offset_bytes);
        if !matches!(status.role, MemberRole::Replica { link_up: true, .. }) || !self.writes.go_on(at) {
            (self.written_since, self.task) = (None, None);
            return;
        }
        let written_for = at.since(*self.written_since.get_or_insert(at));
        if self.task.is_none() && written_for >= WRITTEN_FOR_MIN && self.writes.are_fresh(at) {
            self.task = Some(spawn(request_acks(link.clone(), group.clone())));
        }
    }
}

/// Ends when the server refuses a request, because each refusal adds an entry to its `ACL LOG`.
async fn request_acks(link: Arc<Link>, group: GroupName) {
    let request =
        PackedCommands::with_one_reply(redis::pipe().cmd("REPLCONF").arg("GETACK").arg("*").cmd("PING"));
    loop {
        let session = log_in(link.address(), &link.access(), NAME, ANSWER_WITHIN).await;
        if let Ok(session) = &session {
            while let Ok(Ok(replies)) = timeout(ANSWER_WITHIN, session.send(request.clone())).await {
                if let [Value::ServerError(error)] = &replies[..] {
                    tracing::debug!(%group, address = %link.address(), ?error, "the standby refuses to acknowledge");
                    return;
                }
                sleep_until(link.ticks.next(&group, now(), EVERY)).await;
            }
        }
        let is_refused = session.is_err_and(|error| error.access().is_some());
        sleep_until(link.ticks.next(&group, now(), if is_refused { LOGIN_AGAIN_WITHIN } else { EVERY }))
            .await;
    }
}
