//! The CPU time, wake-ups and memory of a process, read from /proc.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};

/// The unit of times in /proc/PID/stat. It is 100 a second on every Linux that Redis and Rust run on.
const TICKS_PER_SECOND: f64 = 100.0;

/// The CPU time since the start of the process, in user and kernel mode, of all its threads.
pub(crate) fn cpu_time(pid: u32) -> Result<Duration> {
    let path = format!("/proc/{pid}/stat");
    let stat = std::fs::read_to_string(&path).with_context(|| format!("cannot read {path}"))?;
    let ticks = ticks(&stat).ok_or_else(|| anyhow!("cannot parse {path}: {stat:?}"))?;
    Ok(Duration::from_secs_f64(ticks as f64 / TICKS_PER_SECOND))
}

/// The current resident memory in bytes.
pub(crate) fn resident_bytes(pid: u32) -> Result<u64> {
    let path = format!("/proc/{pid}/status");
    let status = std::fs::read_to_string(&path).with_context(|| format!("cannot read {path}"))?;
    Ok(number(&status, "VmRSS:").ok_or_else(|| anyhow!("{path} has no VmRSS"))? * 1024)
}

/// How often each thread of a process has gone to sleep, and so was woken.
pub(crate) struct WakeUps(BTreeMap<PathBuf, u64>);

impl WakeUps {
    pub(crate) fn of(pid: u32) -> Result<WakeUps> {
        let path = format!("/proc/{pid}/task");
        let threads = std::fs::read_dir(&path).with_context(|| format!("cannot read {path}"))?;
        // A thread may end meanwhile.
        let counts = threads.flatten().filter_map(|thread| {
            let status = std::fs::read_to_string(thread.path().join("status")).ok()?;
            Some((thread.path(), number(&status, "voluntary_ctxt_switches:")?))
        });
        Ok(WakeUps(counts.collect()))
    }

    /// The sum over the threads that still run.
    pub(crate) fn since(&self, before: &WakeUps) -> u64 {
        self.0.iter().map(|(thread, count)| count.saturating_sub(*before.0.get(thread).unwrap_or(&0))).sum()
    }
}

fn number(status: &str, field: &str) -> Option<u64> {
    status.lines().find_map(|line| line.strip_prefix(field)?.split_whitespace().next()?.parse().ok())
}

fn ticks(stat: &str) -> Option<u64> {
    // The name before these fields is in brackets and may itself contain brackets and spaces. utime and stime
    // are the fields 14 and 15.
    let (_, rest) = stat.rsplit_once(") ")?;
    let mut fields = rest.split_whitespace().skip(11);
    let mut next = || fields.next()?.parse::<u64>().ok();
    Some(next()? + next()?)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]
    use super::*;

    #[test]
    fn cpu_time_is_read_after_any_process_name() {
        let stat = "7 (a) b) S 1 7 7 0 -1 4194304 10 20 30 40 250 50 60 70 20 0 5 0 900 1 2";
        assert_eq!(ticks(stat), Some(300));
        assert_eq!(ticks("7 (a) S 1"), None);
    }

    #[test]
    fn the_usage_of_this_process_is_plausible() {
        let pid = std::process::id();
        assert!(resident_bytes(pid).unwrap() > 100_000);
        assert!(cpu_time(pid).unwrap() < Duration::from_hours(1));
        let before = WakeUps::of(pid).unwrap();
        std::thread::sleep(Duration::from_millis(50));
        assert!(WakeUps::of(pid).unwrap().since(&before) > 0);
    }
}
