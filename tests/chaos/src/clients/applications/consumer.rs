//! Takes the elements of the queue with `BLPOP`.

use std::time::Duration;

use anyhow::Result;
use tokio::time::timeout;

use super::{Application, failure};
use crate::calls::{Outcome, QUEUE, Request};

/// Outlasts a switchover, because each abandoned pop excuses a missing element.
const TIMEOUT: Duration = Duration::from_secs(4);
const PAUSE_MS_MAX: u64 = 10;

pub(super) async fn run(client: &mut Application) -> Result<()> {
    let mut session = client.connect(client.site).await?;
    loop {
        let call = client.begin(&mut session, Request::Pop);
        let Ok(reply) = timeout(TIMEOUT, session.connection.ask(&["BLPOP", QUEUE, "1"])).await else {
            return Ok(());
        };
        let outcome = match &reply?[..] {
            [nil] if nil == "*-1" => Outcome::Popped(None),
            words @ [_, element] => {
                element.parse().map_or_else(|_| failure(words), |n| Outcome::Popped(Some(n)))
            }
            words => failure(words),
        };
        client.end(call, outcome);
        client.pause(PAUSE_MS_MAX).await;
    }
}
