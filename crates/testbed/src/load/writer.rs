//! A writer: one sequence of records. Each is retried until a primary acknowledges it.

use std::sync::Arc;
use std::time::Instant;

use super::link::{Failure, Links};
use super::recorder::LoadRecorder;
use super::{LoadOptions, Locate, Target};

pub(super) async fn run(
    index: usize,
    options: Arc<LoadOptions>,
    recorder: Arc<LoadRecorder>,
    locate: Arc<dyn Locate>,
    until: Instant,
) {
    let links = Links::new(options.credentials.clone(), options.connect_timeout, options.response_timeout)
        .through_gate(options.through_gate.then_some(options.run_id));
    let mut writer =
        Writer { index, options, recorder: recorder.clone(), locate, until, links, primary: None };
    for n in 1..=writer.options.records_max {
        if !writer.write(n).await {
            break;
        }
        if let Some(pace) = writer.options.pace {
            tokio::time::sleep(pace).await;
        }
    }
    recorder.writer_done();
}

struct Writer {
    index: usize,
    options: Arc<LoadOptions>,
    recorder: Arc<LoadRecorder>,
    locate: Arc<dyn Locate>,
    until: Instant,
    links: Links,
    /// The member that acknowledged the last record.
    primary: Option<Target>,
}

impl Writer {
    /// Writes record `n` until it is acknowledged. Returns false if the load ended first.
    async fn write(&mut self, n: u64) -> bool {
        let mut command = redis::cmd("RPUSH");
        command.arg(self.recorder.shape.key(self.index)).arg(self.recorder.shape.value(n));
        let mut failed: Option<Target> = None;
        let mut attempts = 0_u32;
        loop {
            if self.recorder.is_closed() || Instant::now() >= self.until {
                return false;
            }
            if attempts > 1 {
                tokio::time::sleep(self.options.retry_pause).await;
            }
            attempts += 1;
            let Some(target) = self.find_primary(failed.as_ref()).await else { continue };
            match self.links.write(&target, &command).await {
                Ok(written) => {
                    self.recorder.acknowledged(self.index, &target.member, n, &written);
                    self.primary = Some(target);
                    return true;
                }
                Err((failure, reason)) => {
                    self.recorder.failed(self.index, reason);
                    if failure == Failure::Refused {
                        self.recorder.refused(self.index, &target.member);
                    }
                    failed = Some(target);
                }
            }
        }
    }

    async fn find_primary(&mut self, failed: Option<&Target>) -> Option<Target> {
        if let Some(primary) = self.primary.take() {
            return Some(primary);
        }
        match self.locate.locate(failed).await {
            Ok(target) => Some(target),
            Err(error) => {
                self.recorder.failed(self.index, format!("{error:#}"));
                None
            }
        }
    }
}
