//! The directory of a deployment. It is removed on drop, unless an operator wants to keep it.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use tempfile::TempDir;

/// If this variable is set, the directories of deployments are kept, with logs and data.
const KEEP: &str = "PRIMACY_TESTBED_KEEP";

/// A temporary directory that is removed on drop. If `PRIMACY_TESTBED_KEEP` is set, it is kept, and its path
/// is logged.
#[derive(Debug)]
pub struct Workdir(Option<TempDir>);

impl Workdir {
    /// Creates an empty directory below the system's temporary directory.
    pub fn create() -> Result<Self> {
        let dir = tempfile::Builder::new()
            .prefix("primacy-")
            .tempdir()
            .context("cannot create a temporary directory: is TMPDIR writable?")?;
        Ok(Self(Some(dir)))
    }

    /// The path of the directory.
    pub fn path(&self) -> &Path {
        // Only drop removes the value.
        self.0.as_ref().map_or(Path::new("."), TempDir::path)
    }

    /// A directory below it, created if it is missing.
    pub fn subdir(&self, name: &str) -> Result<PathBuf> {
        let path = self.path().join(name);
        std::fs::create_dir_all(&path).with_context(|| format!("cannot create {}", path.display()))?;
        Ok(path)
    }
}

impl Drop for Workdir {
    fn drop(&mut self) {
        if std::env::var_os(KEEP).is_some()
            && let Some(dir) = self.0.take()
        {
            // Outside the macro, which does not evaluate its arguments when the log level is off.
            let kept = dir.keep();
            tracing::warn!("kept {}", kept.display());
        }
    }
}
