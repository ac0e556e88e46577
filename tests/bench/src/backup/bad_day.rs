//! A backup in a bucket that is large or unreliable.

use std::hash::{BuildHasher, RandomState};
use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use primacy_backup_store::{Backup, BaseInfo, BaseWriter, ChainWriter, Cut, Keys, Mark, Store, Timing};
use primacy_core::{Epoch, Position, WallTime};
use primacy_testbed::{RedisAddress, Workdir, wait_for};
use serde_json::Value;

use super::DEADLINE;
use super::bucket::{Bucket, Faults, URL};
use crate::fault::{PrimacyDeployment, options};
use crate::figure::{Figure, Goal};
use crate::plan::Plan;
use crate::progress;

const HOUR_S: u64 = 3_600;
const DAY_S: u64 = 24 * HOUR_S;
const BASE_BYTES: usize = 2 << 20;
/// The random bytes that the group writes in a second.
const SECOND_BYTES: usize = 512;

/// What `backup find` and a restore before the `FLUSHALL` of a minute ago read. The newest base is an hour old.
pub(crate) async fn search(binary: &Path, plan: &Plan) -> Result<Vec<Figure>> {
    let (hour, needed) = bytes_to_undo(binary, HOUR_S).await?;
    let (long, _) = bytes_to_undo(binary, HOUR_S + plan.backup.days * DAY_S).await?;
    let title = format!("bytes read to undo a FLUSHALL, with {} days in the store", plan.backup.days);
    Ok(vec![
        Figure::of("backup.search", &title, "MB", vec![long], Goal::RatioAtMost(1.1))?
            .beside("one hour", vec![hour]),
        Figure::of("backup.search_share", title, "MB", vec![long], Goal::RatioAtMost(3.0))?
            .beside("base and stream", vec![needed]),
    ])
}

/// Returns the megabytes that were read, and those of the last base with its stream.
async fn bytes_to_undo(binary: &Path, seconds: u64) -> Result<(f64, f64)> {
    let (bucket, dir, key) = (Bucket::start(Faults::default()).await?, Workdir::create()?, "a".repeat(64));
    let store = Store::over(URL.parse()?, bucket.shared.objects.clone());
    progress!("backup: writing {seconds} segments");
    record(&Backup::new(store, "features".parse()?, Keys::parse(&key)?), seconds).await?;
    std::fs::write(dir.path().join("backup.key"), key)?;
    for words in ["backup find features", "restore features --before FLUSHALL --files ."] {
        let mut command = tokio::process::Command::new(binary);
        command.args(words.split(' ')).args([
            "--store",
            URL,
            "--backup-key-file",
            "backup.key",
            "--credentials-file",
        ]);
        let output = command.arg(bucket.credentials_file()).current_dir(dir.path()).output().await?;
        ensure!(
            output.status.success() && String::from_utf8_lossy(&output.stdout).contains("FLUSHALL"),
            "{output:?}"
        );
    }
    let needed = BASE_BYTES + HOUR_S as usize * set_command(0).len();
    Ok((bucket.shared.answered_bytes.load(Ordering::Relaxed) as f64 / 1e6, needed as f64 / 1e6))
}

/// One segment a second until now, with a base a day.
async fn record(backup: &Backup, seconds: u64) -> Result<()> {
    let (began_s, replid) = (UNIX_EPOCH.elapsed()?.as_secs() - seconds, "1".repeat(40));
    let mark = |second: u64, offset_bytes| Mark {
        offset_bytes,
        time: WallTime((began_s + second) * 1_000_000),
        timing: Timing::Live,
        database: Some(0),
    };
    let (mut chain, mut offset_bytes) = (ChainWriter::new(Epoch(1), replid.clone(), None, mark(0, 0)), 0);
    for second in 0..seconds {
        if second.is_multiple_of(DAY_S) {
            let mut base = BaseWriter::new(
                Epoch(1),
                Position { replid: replid.clone(), offset_bytes },
                mark(second, 0).time,
            );
            backup.put(&base.seal(backup, noise(BASE_BYTES).into()).await?).await?;
            base.finish(backup, BaseInfo::default()).await?;
        }
        let bytes =
            if second + 60 == seconds { b"*1\r\n$8\r\nFLUSHALL\r\n".to_vec() } else { set_command(second) };
        offset_bytes += bytes.len() as u64;
        let cut = Cut { bytes: bytes.into(), marks: vec![mark(second + 1, offset_bytes)] };
        backup.put(&chain.seal(backup, cut).await?.1).await?;
    }
    Ok(())
}

fn set_command(number: u64) -> Vec<u8> {
    redis::cmd("SET").arg(format!("{number:08}")).arg(noise(SECOND_BYTES)).get_packed_command()
}

fn noise(bytes: usize) -> Vec<u8> {
    let random = RandomState::new();
    (0..bytes / 8).flat_map(|number| random.hash_one(number).to_le_bytes()).collect()
}

/// The group writes 2 MB a second, while the bucket refuses 5 % of the requests and never answers 1 %.
pub(crate) async fn flaky(binary: &Path, plan: &Plan) -> Result<Vec<Figure>> {
    let bucket = Bucket::start(Faults { refused_percent: 5, silent_percent: 1, ..Faults::default() }).await?;
    let mut options = options(binary, &[]);
    let dir = options.back_up(&"a".repeat(64))?;
    let in_bucket = format!("'{URL}'\ncredentials_file = '{}'", bucket.credentials_file().display());
    options.cluster.node_toml =
        options.cluster.node_toml.replace(&format!("'{}'", dir.path().join("store").display()), &in_bucket);
    let system = PrimacyDeployment::start_with(options).await?;
    let backup = async || {
        let status: Value = system.deployment.cli(["status", "-o", "json"]).await?.success()?.json()?;
        let backup = &status["groups"][0]["backup"];
        ensure!(backup["lag_ms"].as_f64().is_some_and(|ms| ms < 2e3), "{backup}");
        Ok(backup["windows"].as_array().context("there is no list of windows")?.len())
    };
    wait_for("the first base", DEADLINE, backup).await?;
    let mut connection = RedisAddress::new(system.gate_at(system.site(1)?)?).connect().await?;
    let (began, value, mut ticks) =
        (Instant::now(), noise(100_000), tokio::time::interval(Duration::from_millis(50)));
    while began.elapsed() < plan.backup.flaky_for {
        ticks.tick().await;
        redis::cmd("SET").arg("bench:hot").arg(&value).exec_async(&mut connection).await?;
    }
    let gaps = wait_for("the backup to catch up", DEADLINE, backup).await? - 1;
    let title = format!("gaps in {:?} with a store that fails", plan.backup.flaky_for);
    Ok(vec![Figure::of("backup.flaky", title, "gaps", vec![gaps as f64], Goal::MaxAtMost(0.0))?])
}
