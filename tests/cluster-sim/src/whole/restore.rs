//! An operator brings a deleted key back by a restore in place, while the clients go on.

use super::Scene;
use super::api::{Failure, OPERATOR};
use super::files::GROUP;
use super::gate_client;
use futures::StreamExt;
use primacy_resp::Value;
use primacy_runtime::{sleep, timeout, wall};
use primacy_wire::v1;
use primacy_wire::v1::restores_client::RestoresClient;
use std::time::Duration;

/// The key lives so long before and after the moment of the restore.
const KEY_LIVES: Duration = Duration::from_secs(1);
/// The backup has a write after this time, unless something fails.
const STORED_WITHIN: Duration = Duration::from_secs(2);
/// How long the operator follows the plan, and then the restore.
const WATCHES: Duration = Duration::from_secs(30);
const ASK_EVERY: Duration = Duration::from_millis(500);

/// Writes and deletes a key at the gate of `site`, and restores it. A key that is reported as restored must be back.
pub(super) async fn bring_key_back(scene: &Scene, site: u64) -> Result<(), Failure> {
    if !scene.layout.has_backup {
        return Err(Failure::Refused("the group has no backup".to_owned()));
    }
    let key = format!("cart:{}", scene.now_us());
    send(scene, site, &[b"SET", key.as_bytes(), b"full"]).await?;
    sleep(KEY_LIVES).await;
    let at_us = Some(wall().0);
    sleep(KEY_LIVES).await;
    send(scene, site, &[b"DEL", key.as_bytes()]).await?;
    sleep(STORED_WITHIN).await;
    let losses = || scene.cluster.checker().truth.history.losses_us.len();
    let (losses_before, keys) = (losses(), Some(key.clone()));
    let request =
        v1::RestoreRequest { group: GROUP.to_owned(), at_us, keys, ..v1::RestoreRequest::default() };
    let restored = carry_out(scene, plan(scene, request).await?).await?;
    let found = send(scene, site, &[b"GET", key.as_bytes()]).await?;
    if found == Value::text("full") {
        scene.count("keys_restored");
    } else if restored.keys > 0 && losses() == losses_before {
        scene
            .violate("restorable_is_true", format!("a restore reports {restored:?}, but {key} is {found:?}"));
    }
    Ok(())
}

async fn send(scene: &Scene, site: u64, words: &[&[u8]]) -> Result<Value, Failure> {
    let asking = async { gate_client::call(&mut gate_client::connect(scene, site).await?, words).await };
    let reply =
        timeout(STORED_WITHIN, asking).await.ok().flatten().filter(|reply| !matches!(reply, Value::Error(_)));
    reply.ok_or_else(|| Failure::Unsure(format!("the gate of n{site} does not serve")))
}

async fn plan(scene: &Scene, request: v1::RestoreRequest) -> Result<v1::RestorePlan, Failure> {
    let request = v1::PlanRestoreRequest { request: Some(request), rehearse: false };
    let mut news =
        scene.ask(async |node| RestoresClient::new(node).plan_restore(request.clone()).await).await?;
    while let Ok(Some(said)) = timeout(WATCHES, news.next()).await {
        if let Some(plan) = said?.plan {
            return Ok(plan);
        }
    }
    Err(Failure::Unsure("no plan has come".to_owned()))
}

async fn carry_out(scene: &Scene, plan: v1::RestorePlan) -> Result<v1::RestoredData, Failure> {
    let (request, node_id, requested_by) = (plan.request, plan.node_id, OPERATOR.to_owned());
    let start = v1::StartRestoreRequest { request, node_id, requested_by, again: false, reason: None };
    let mut restore =
        scene.ask(async |node| RestoresClient::new(node).start_restore(start.clone()).await).await?;
    let until_us = scene.now_us() + WATCHES.as_micros() as u64;
    while restore.stage() != v1::RestoreStage::Ended && scene.now_us() < until_us {
        sleep(ASK_EVERY).await;
        let request = v1::GetRestoreRequest { id: restore.id };
        restore = scene.ask(async |node| RestoresClient::new(node).get_restore(request).await).await?;
    }
    restore.restored.ok_or_else(|| Failure::Unsure(format!("the key is not back: {:?}", restore.failure)))
}
