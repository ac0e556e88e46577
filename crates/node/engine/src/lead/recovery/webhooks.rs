//! Sends the alerts of the journal to a webhook, at least once.
//!
//! `sender` decides what to send and when, `formats` and `alertmanager` write it, and `post` carries it. This file
//! joins them to the journal.

mod alertmanager;
mod formats;
mod post;
mod sender;

use super::{Recovery, WRITE_WITHIN};
use primacy_config::Webhook;
use primacy_runtime::{sleep_until, slot_within};
use sender::Sender;
use std::time::Duration;

const LOOK_EVERY: Duration = Duration::from_millis(500);

/// Delivers until it is dropped.
pub(super) async fn deliver(recovery: &Recovery, cluster: &str, webhook: &Webhook) {
    let leads = || recovery.keeps_journal();
    let mut sender = Sender::new(cluster, webhook, &leads);
    loop {
        sleep_until(slot_within(LOOK_EVERY)).await;
        if !leads() {
            // What this node remembers may be outdated when it leads again.
            sender = Sender::new(cluster, webhook, &leads);
            continue;
        }
        let progress = recovery.consensus.read(|state| state.admin.journal.progress.clone());
        let Some(number) = sender.round(&progress).await else { continue };
        let (_writing, mut draft) = recovery.draft().await;
        let delivered = draft.progress.delivered.entry(webhook.name.clone()).or_default();
        *delivered = number.max(*delivered);
        if let Some(command) = recovery.command(draft) {
            // If this fails, the next round returns the number again.
            let _ = recovery.consensus.propose(command, WRITE_WITHIN).await;
        }
    }
}

#[cfg(test)]
mod tests;
