//! A subscription gets no message twice, and those of one connection in order. It has no gap: if it gets a message, it
//! has got each acknowledged one that was published before that, and after the subscription was confirmed.

use std::collections::{BTreeMap, BTreeSet};

use super::{Findings, Observations};
use crate::calls::{Outcome, Subscription};

pub(super) fn check(seen: Observations<'_>, findings: &mut Findings) {
    for subscription in &seen.log.subscriptions {
        check_subscription(seen, subscription, findings);
    }
}

fn check_subscription(seen: Observations<'_>, subscription: &Subscription, findings: &mut Findings) {
    let calls = &seen.log.calls;
    let subscriber = format!("subscriber {} at n{}", subscription.client, subscription.node.0);
    // `latest` has the last message of each connection.
    let (mut received, mut latest) = (BTreeSet::new(), BTreeMap::new());
    for &number in subscription.messages.iter().filter(|number| **number < calls.len()) {
        if !received.insert(number) {
            findings.add(seen, "messages_come_once", number, &format!("reached {subscriber} twice"));
        } else if latest.insert(calls[number].connection, number) > Some(number) {
            findings.add(
                seen,
                "messages_come_in_order",
                number,
                &format!("reached {subscriber} behind a later one"),
            );
        }
    }
    let Some(&newest) = received.last() else { return };
    let first = calls.partition_point(|call| call.sent < subscription.confirmed);
    for (number, call) in seen.calls().take(newest).skip(first) {
        let Some((acknowledged, Outcome::Published)) = call.end else { continue };
        let is_due = acknowledged < calls[newest].sent || latest.get(&call.connection) > Some(&number);
        if is_due && !received.contains(&number) {
            findings.add(
                seen,
                "messages_have_no_gap",
                number,
                &format!("never reached {subscriber}, and later ones did"),
            );
        }
    }
}
