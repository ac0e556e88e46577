//! Client programs in other languages, which `scripts/setup` installs from `tests/support/clients`.

use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Result, ensure};

use crate::{ProcessSpec, binary};

/// Whether the program of that name is installed. Those in Go need a newer Go than Debian has.
pub fn is_installed(name: &str) -> bool {
    launcher(name).is_ok()
}

/// The same for a test, which reports a missing program with [`crate::report_missing`].
pub fn is_installed_or_report(name: &str) -> bool {
    let is_installed = is_installed(name);
    if !is_installed {
        crate::report_missing(name, "run scripts/setup, with Go 1.26 for the clients in Go");
    }
    is_installed
}

/// The command that runs a program in `dir`, with its log there.
pub fn spec(name: &str, args: &[&str], dir: &Path) -> Result<ProcessSpec> {
    Ok(ProcessSpec {
        name: name.to_owned(),
        program: launcher(name)?,
        args: args.iter().map(Into::into).collect(),
        env: Vec::new(),
        dir: dir.to_owned(),
        log: dir.join(format!("{name}.log")),
    })
}

/// The present time as the programs print it: milliseconds since 1970.
pub fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64)
}

fn launcher(name: &str) -> Result<PathBuf> {
    let path = binary::cache()?.join("clients/bin").join(name);
    ensure!(path.exists(), "the client {name} is not installed: run scripts/setup");
    Ok(path)
}
