//! Measures when the machine kept the deployment waiting.
//!
//! The problem: a forecast assumes that each process has a CPU, and here all share a few with other programs. The
//! idea: the kernel counts how long each thread was ready to run and did not. A thread that sleeps, computes or is
//! frozen adds nothing to that. A pause of the whole machine shows as a late sample.

use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::time::{Duration, Instant};

use anyhow::Result;
use tokio::task::{JoinHandle, spawn_blocking};

const SAMPLE_EVERY: Duration = Duration::from_millis(10);

/// A running measurement. Dropping it ends it.
#[derive(Debug)]
pub(crate) struct StallMeter {
    running: Sender<()>,
    sampler: JoinHandle<Vec<Range<Instant>>>,
}

impl StallMeter {
    /// Watches the present threads of these processes.
    pub(crate) fn start(pids: impl Iterator<Item = u32>) -> Self {
        let threads = pids.filter_map(|pid| std::fs::read_dir(format!("/proc/{pid}/task")).ok()).flatten();
        let files: Vec<File> =
            threads.filter_map(|thread| File::open(thread.ok()?.path().join("schedstat")).ok()).collect();
        let (running, stop) = mpsc::channel();
        Self { running, sampler: spawn_blocking(move || sample(&files, &stop)) }
    }

    /// The longest wait of any thread in each sample. These times may overlap.
    pub(crate) async fn stop(self) -> Result<Vec<Range<Instant>>> {
        drop(self.running);
        Ok(self.sampler.await?)
    }
}

fn sample(files: &[File], stop: &Receiver<()>) -> Vec<Range<Instant>> {
    let read = || (files.iter().map(waited).collect::<Vec<_>>(), Instant::now());
    let (mut stalls, (mut before, mut sampled_at)) = (Vec::new(), read());
    loop {
        let is_last = stop.recv_timeout(SAMPLE_EVERY) != Err(RecvTimeoutError::Timeout);
        let late = sampled_at.elapsed().saturating_sub(SAMPLE_EVERY);
        let (totals, now) = read();
        let waits =
            totals.iter().zip(&before).filter_map(|(total, before)| (*total)?.checked_sub((*before)?));
        stalls.extend(now.checked_sub(waits.fold(late, Duration::max)).map(|from| from..now));
        if is_last {
            return stalls;
        }
        (before, sampled_at) = (totals, now);
    }
}

/// How long a thread has waited for a CPU so far. None when it has ended.
fn waited(schedstat: &File) -> Option<Duration> {
    let mut bytes = [0; 64];
    let length = schedstat.read_at(&mut bytes, 0).ok()?;
    str::from_utf8(&bytes[..length]).ok()?.split(' ').nth(1)?.parse().ok().map(Duration::from_nanos)
}
