//! Which partitions a gate refuses. It asks the mirror for them all the time, so that it knows before a producer comes.
//!
//! No promise rests on this. A write that passes with outdated knowledge is appended, and gets no confirmation.

use super::{Decision, Link, wire};
use primacy_kafka::calls::TopicPartition;
use primacy_kafka::hold::{CopyQuestion, Ends, Waiter};
use primacy_kafka_mirror::{OnTrouble, Trouble};
use primacy_runtime::{sleep, timeout};
use primacy_wire::v1::{self, confirm_copy_request::TroubleQuestion};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

const ASK_EVERY: Duration = Duration::from_millis(250);

/// After this time the gate looks again which standby it waits for.
const WITHIN: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct Refusals {
    troubles: Vec<Trouble>,
    /// The topics of which a producer was refused since the last question.
    refused: BTreeSet<String>,
}

impl Refusals {
    pub(super) fn refuse(&mut self, place: &TopicPartition) -> Option<Arc<str>> {
        let (trouble, (topic, partition)) =
            (self.troubles.iter().find(|trouble| trouble.covers(place))?, place);
        self.refused.insert(topic.to_string());
        Some(format!("{topic}-{partition} cannot be copied to the standby: {}", trouble.reason).into())
    }

    pub(super) fn learn(&mut self, troubles: Vec<v1::PartitionTrouble>) {
        self.troubles = troubles.into_iter().map(wire::trouble_from_wire).collect();
    }
}

/// Asks until it is dropped.
pub(super) async fn follow(link: Arc<Link>) {
    loop {
        ask(&link).await;
        sleep(ASK_EVERY).await;
    }
}

async fn ask(link: &Link) {
    let Some(services) = link.services.upgrade() else { return };
    let question = CopyQuestion { waiter: Waiter::Read, ends: Ends::new() };
    let Decision::Ask(member, OnTrouble::Fail) = link.decide(&services, &question) else {
        *link.refusals.lock() = Refusals::default();
        return;
    };
    let refused_topics = std::mem::take(&mut link.refusals.lock().refused).into_iter().collect();
    let troubles = Some(TroubleQuestion { refused_topics });
    let request = v1::ConfirmCopyRequest { is_read: true, troubles, ..v1::ConfirmCopyRequest::default() };
    if let Ok(answer) = timeout(WITHIN, link.ask_all(&services, &member, &|| request.clone())).await {
        link.refusals.lock().learn(answer.troubles);
    }
}
