//! The CPU time and memory of a process, read from /proc.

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
    let kib = status
        .lines()
        .find_map(|line| line.strip_prefix("VmRSS:")?.trim().strip_suffix(" kB")?.trim().parse::<u64>().ok());
    Ok(kib.ok_or_else(|| anyhow!("{path} has no VmRSS"))? * 1024)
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
    fn cpu_time_and_memory_of_this_process_are_plausible() {
        let pid = std::process::id();
        assert!(resident_bytes(pid).unwrap() > 100_000);
        assert!(cpu_time(pid).unwrap() < Duration::from_hours(1));
    }
}
