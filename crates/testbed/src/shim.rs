//! Changes the wall clock of a single process and how long its syncs take, without any privilege.
//!
//! The problem: a test must step the clock of one process and not that of the machine. The idea: the process
//! loads a library (`shim/faults.c`) that adds the values in a file, and the test writes that file.

use anyhow::{Context, Result};
use std::fs::{File, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

const LIBRARY: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/libfaults.so"));

/// The library file in a test's directory.
#[derive(Debug)]
pub struct Shim {
    dir: PathBuf,
    library: PathBuf,
}

impl Shim {
    /// Writes the library to a file that processes can load.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn create(dir: &Path) -> Result<Self> {
        let library = dir.join("libfaults.so");
        std::fs::write(&library, LIBRARY).with_context(|| format!("cannot write {}", library.display()))?;
        Ok(Self { dir: dir.to_owned(), library })
    }

    /// Creates the plan of one process, for all its restarts. At first it changes neither the clock nor the
    /// syncs.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn plan(&self, name: &str) -> Result<FaultPlan> {
        let path = self.dir.join(format!("{name}.plan"));
        let mut options = OpenOptions::new();
        let file = options.create(true).truncate(true).write(true).read(true).open(&path);
        let file = file.with_context(|| format!("cannot create {}", path.display()))?;
        file.write_all_at(&[0; 16], 0)?;
        Ok(FaultPlan { file, path, library: self.library.clone() })
    }
}

/// The clock and the syncs of one process.
#[derive(Debug)]
pub struct FaultPlan {
    file: File,
    path: PathBuf,
    library: PathBuf,
}

impl FaultPlan {
    /// The environment variables that make a process follow this plan.
    pub fn env(&self) -> Vec<(String, String)> {
        let text = |path: &Path| path.to_string_lossy().into_owned();
        vec![("LD_PRELOAD".into(), text(&self.library)), ("TESTBED_PLAN".into(), text(&self.path))]
    }

    /// Sets how far the process's wall clock is ahead of the right time; a negative value sets it behind.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn set_clock_ahead_ms(&self, ms: i64) -> Result<()> {
        Ok(self.file.write_all_at(&(ms * 1_000).to_ne_bytes(), 0)?)
    }

    /// Sets how much longer each sync takes.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn set_sync_slower_ms(&self, ms: u64) -> Result<()> {
        Ok(self.file.write_all_at(&(ms * 1_000).to_ne_bytes(), 8)?)
    }
}
