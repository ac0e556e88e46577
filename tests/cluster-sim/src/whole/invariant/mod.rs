//! What must hold in a run of whole nodes, one module each. Most compare what the nodes say with what the clients got.

pub(super) mod converges;
pub(super) mod forecast_holds;
pub(super) mod history_is_true;
pub(super) mod remedy_works;
pub(super) mod restorable_is_true;
pub(super) mod resumes;
pub(super) mod routine_is_harmless;
pub(super) mod status_is_true;

use super::Scene;
use primacy_runtime::sleep;
use std::time::Duration;

const SECOND_US: u64 = 1_000_000;
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// Gates may go on for the rest of a lease.
const LEASE_MAX: Duration = Duration::from_secs(6);

/// The number under which a trial has its fault.
const TRIAL_FAULT: usize = usize::MAX;

/// Whether any client had a write acknowledged in the last two seconds.
fn serves(scene: &Scene) -> bool {
    let now_us = scene.now_us();
    !scene.cluster.checker().truth.history.within(&(now_us - 2 * SECOND_US..now_us)).is_empty()
}

/// Waits until a write that begins from now on is acknowledged. Returns how long that took, in microseconds.
async fn next_write(scene: &Scene, within: Duration) -> Option<u64> {
    let from_us = scene.now_us();
    while scene.now_us() - from_us < within.as_micros() as u64 {
        sleep(LOOK_EVERY).await;
        if let Some(write) = scene.cluster.checker().truth.history.first_since(from_us) {
            return Some(write.at_us - from_us);
        }
    }
    None
}
