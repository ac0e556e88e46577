//! Finds a primary that answers probes and keeps writes waiting, as after `CLIENT PAUSE ... WRITE`.
//!
//! The problem: `INFO` counts such clients as blocked, together with those that wait for a list. The idea: while any client is
//! blocked, try a write that changes nothing. It has a connection of its own, so that no probe waits behind it.

use crate::Link;
use crate::link::{PackedCommands, log_in};
use primacy_core::view::{Condition, MemberStatus};
use primacy_runtime::{Task, sleep, spawn, timeout};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const NAME: &str = "primacy-write-probe";
const EVERY: Duration = Duration::from_secs(1);
const DIAL_WITHIN: Duration = Duration::from_secs(3);

/// The task that tries writes, and whether its write waits.
#[derive(Default)]
pub(super) struct PauseCheck(Option<(Task<()>, Arc<AtomicBool>)>);

impl PauseCheck {
    pub(super) fn tries_writes(&self) -> bool {
        self.0.is_some()
    }

    /// Completes the status of a server on which so many clients are `blocked`.
    pub(super) fn complete(&mut self, link: &Arc<Link>, blocked: u64, status: &mut MemberStatus) {
        if blocked == 0 || !status.accepts_writes() {
            self.0 = None;
            return;
        }
        let (_, waits) = self.0.get_or_insert_with(|| {
            let waits = Arc::<AtomicBool>::default();
            (spawn(try_writes(link.clone(), waits.clone())), waits)
        });
        status.condition.writes_wait = waits.load(Ordering::Relaxed);
    }
}

async fn try_writes(link: Arc<Link>, waits: Arc<AtomicBool>) {
    let words = link.mode().probe_write();
    let write = PackedCommands::from(&*redis::pipe().cmd(words[0]).arg(&words[1..]));
    let mut session = None;
    loop {
        if session.is_none() {
            session = log_in(link.address(), &link.access(), NAME, DIAL_WITHIN).await.ok();
        }
        if let Some(mut answer) = session.as_ref().map(|session| session.send(write.clone())) {
            let in_time = timeout(Condition::WRITE_WITHIN, &mut answer).await;
            waits.store(in_time.is_err(), Ordering::Relaxed);
            let answered = if let Ok(answered) = in_time { answered } else { answer.await };
            waits.store(false, Ordering::Relaxed);
            session = session.filter(|_| answered.is_ok());
        }
        sleep(EVERY).await;
    }
}
