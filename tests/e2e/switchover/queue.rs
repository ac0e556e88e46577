//! Job queues through gates: an element that a blocking command has popped reaches its client, also during a
//! switchover.

use crate::harness::{self, GROUP, PATIENCE, can_go_to, ok};
use anyhow::ensure;
use primacy_testbed::{Deployment, RedisAddress, wait_for};
use redis::aio::MultiplexedConnection;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

const TAKERS: usize = 8;

type Elements = Arc<Mutex<BTreeSet<u64>>>;

async fn start() -> Deployment {
    let mut options = harness::options();
    options.cluster.gates = vec![GROUP.to_owned()];
    Deployment::start_serving(options).await.unwrap()
}

fn gate(d: &Deployment, node: u64) -> RedisAddress {
    RedisAddress::new(d.cluster.node(node).unwrap().gate(GROUP).unwrap())
}

/// Sends a command once, over a connection that is kept until it fails.
async fn ask<T: redis::FromRedisValue>(
    gate: &RedisAddress,
    kept: &mut Option<MultiplexedConnection>,
    command: &redis::Cmd,
) -> Option<T> {
    if kept.is_none() {
        *kept = gate.connect().await.ok();
        kept.as_mut()?.set_response_timeout(Duration::from_secs(10));
    }
    let answer = command.query_async(kept.as_mut()?).await;
    if answer.is_err() {
        *kept = None;
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    answer.ok()
}

#[tokio::test(flavor = "multi_thread")]
async fn switchovers_lose_no_element_that_was_popped() {
    let d = start().await;
    let (all_are_pushed, is_over) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicBool::new(false)));
    let (pushed, taken) = (Elements::default(), Elements::default());
    let pushing = {
        let (gate, is_over, pushed) = (gate(&d, 1), all_are_pushed.clone(), pushed.clone());
        tokio::spawn(async move {
            let mut kept = None;
            for element in 0_u64.. {
                if is_over.load(Ordering::SeqCst) {
                    break;
                }
                let push = redis::cmd("RPUSH").arg("jobs").arg(element).to_owned();
                if ask::<u64>(&gate, &mut kept, &push).await.is_some() {
                    pushed.lock().unwrap().insert(element);
                }
            }
        })
    };
    let taking = (0..TAKERS).map(|taker| {
        let (gate, is_over, taken) = (gate(&d, 1 + taker as u64 % 2), is_over.clone(), taken.clone());
        tokio::spawn(async move {
            let mut kept = None;
            let pop = redis::cmd("BLPOP").arg("jobs").arg(1).to_owned();
            while !is_over.load(Ordering::SeqCst) {
                if let Some(Some((_, element))) = ask::<Option<(String, u64)>>(&gate, &mut kept, &pop).await {
                    taken.lock().unwrap().insert(element);
                }
            }
        })
    });
    let taking: Vec<_> = taking.collect();
    for to in ["north-a", "west-a", "east-a", "north-a"] {
        can_go_to(&d, to).await;
        let before = taken.lock().unwrap().len();
        ok(&d, &format!("switchover {GROUP} --to {to}")).await;
        wait_for("the queue to go on", PATIENCE, async || {
            ensure!(taken.lock().unwrap().len() > before + 100, "nothing is taken");
            Ok(())
        })
        .await
        .unwrap();
    }
    all_are_pushed.store(true, Ordering::SeqCst);
    pushing.await.unwrap();
    wait_for("each element to be taken", PATIENCE, async || {
        let missing = pushed.lock().unwrap().difference(&taken.lock().unwrap()).count();
        ensure!(missing == 0, "{missing} elements are missing");
        Ok(())
    })
    .await
    .unwrap();
    is_over.store(true, Ordering::SeqCst);
    for task in taking {
        task.await.unwrap();
    }
}
