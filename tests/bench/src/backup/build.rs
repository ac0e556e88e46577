//! The crates that only the backup needs, and the CPU time that their development build takes.

use std::collections::BTreeSet;
use std::process::Command;
use std::time::UNIX_EPOCH;

use anyhow::{Context, Result, ensure};

use crate::figure::{Figure, Goal};
use crate::progress;

const OWN: [&str; 3] = ["primacy-backup-store", "primacy-backup-recorder", "primacy-backup-restore"];

pub(crate) fn figures() -> Result<Vec<Figure>> {
    let (all, others) = (crates(&[])?, crates(&OWN)?);
    // Cargo refuses two spellings of one crate, and Cargo.toml names crates without their versions.
    let added = all.difference(&others).map(|id| match id.split_once('@') {
        Some((name, _)) if !others.iter().any(|other| other.starts_with(&format!("{name}@"))) => name,
        _ => id,
    });
    let added: Vec<_> = added.collect();
    progress!("backup: building {}", added.join(" "));
    compile(&[])?;
    let (total_s, own_s) = (compile(&added)?, compile(&OWN)?);
    let (count, time) =
        ("crates that the backup adds, with its own", "CPU time to build the backup's libraries");
    Ok(vec![
        Figure::of("backup.crates", count, "crates", vec![added.len() as f64], Goal::MaxAtMost(15.0))?,
        Figure::of("backup.build", time, "s", vec![total_s - own_s], Goal::MaxAtMost(60.0))?
            .beside("with its own crates", vec![total_s]),
    ])
}

/// Each crate of the program as `NAME@VERSION`, without those that only `pruned` need.
fn crates(pruned: &[&str]) -> Result<BTreeSet<String>> {
    let pruned = pruned.iter().map(|name| format!("--prune={name}"));
    let (tree, _) = cargo("tree -p primacy-cli --edges no-dev --prefix none", pruned)?;
    Ok(tree
        .lines()
        .filter_map(|line| line.replacen(" v", "@", 1).split(' ').next().map(str::to_owned))
        .collect())
}

/// Builds the backup's crates. A limit that no build had before, and that no crate reaches, has `anew` compiled again.
fn compile(anew: &[&str]) -> Result<f64> {
    let limit = UNIX_EPOCH.elapsed()?.as_secs();
    let settings =
        anew.iter().map(|name| format!("--config=profile.dev.package.'{name}'.codegen-units={limit}"));
    Ok(cargo(&format!("build -p primacy-features -p {}", OWN.join(" -p ")), settings)?.1)
}

/// The output, and the CPU seconds.
fn cargo(words: &str, more: impl Iterator<Item = String>) -> Result<(String, f64)> {
    let done = Command::new("bash")
        .args(["-c", &format!("TIMEFORMAT='%U %S'; time cargo {words} --locked \"$@\""), "bash"])
        .args(more)
        .env("LC_ALL", "C")
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .output()?;
    let said = String::from_utf8_lossy(&done.stderr);
    ensure!(done.status.success(), "cargo {words} failed: {said}");
    let (user, system) =
        said.lines().last().and_then(|line| line.split_once(' ')).context("no time was printed")?;
    Ok((String::from_utf8(done.stdout)?, user.parse::<f64>()? + system.parse::<f64>()?))
}
