//! A direct writer: it keeps trying to write to one member, whether or not that member is the primary.
//!
//! It stands for a client that did not notice the change of primary, and finds members that accept writes
//! when they must not.

use std::sync::Arc;
use std::time::Instant;

use super::LoadOptions;
use super::link::{Failure, Links};
use super::recorder::LoadRecorder;

pub(super) async fn run(
    index: usize,
    options: Arc<LoadOptions>,
    recorder: Arc<LoadRecorder>,
    until: Instant,
) {
    let Some(target) = options.strays.get(index) else { return };
    let mut links = Links::new(options.credentials.clone(), options.stray_timeout, options.stray_timeout);
    let key = format!("{}:stray:{}", options.key_prefix, target.member);
    let mut n = 0;
    while !recorder.is_closed() && !recorder.writers_are_done() && Instant::now() < until {
        // Always the same key, so that a direct writer does not make the data grow.
        let mut command = redis::cmd("SET");
        command.arg(&key).arg(n);
        match links.write(target, &command).await {
            Ok(written) => {
                recorder.stray_acknowledged(index, &target.member, n, &written);
                n += 1;
            }
            Err((Failure::Refused, _)) => recorder.stray_refused(index, &target.member),
            Err((Failure::Silent, _)) => {}
        }
        tokio::time::sleep(options.stray_pace).await;
    }
}
