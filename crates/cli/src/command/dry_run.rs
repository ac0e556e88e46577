//! `--dry-run`, for the commands that have no plan of their own to show.

use super::{Ask, Emergency, failure_of};
use crate::exit::Failure;
use crate::screen::Screen;
use crate::show::access::DryRunReport;
use clap::Args;
use primacy_core::Execution;
use primacy_wire::v1;
use rustix::fs::{Access, access};
use std::io;
use std::path::Path;

pub(super) use v1::dry_run_request::Request;

/// The flag.
#[derive(Clone, Copy, Debug, Default, Args)]
pub(crate) struct DryRun {
    /// Make the checks, say what would happen, and change nothing
    #[arg(long = "dry-run", id = "dry_run")]
    pub(super) is_set: bool,
}

impl DryRun {
    pub(super) fn execution(self) -> Execution {
        if self.is_set { Execution::DryRun } else { Execution::Real }
    }
}

/// Prints what would happen.
pub(super) fn show(changes: Vec<String>, screen: Screen) -> Result<(), Failure> {
    let report = DryRunReport { dry_run: true, changes };
    Ok(if screen.json() { screen.object(&report) } else { screen.line(&report.text()) }?)
}

/// Prints what the cluster would do with a request.
pub(super) async fn show_request(request: Request, ask: &Ask) -> Result<(), Failure> {
    show(foresee(request, &Emergency { emergency: None }, ask).await?, ask.screen)
}

/// Asks what a request would do.
pub(super) async fn foresee(
    request: Request,
    emergency: &Emergency,
    ask: &Ask,
) -> Result<Vec<String>, Failure> {
    let client = ask.client_in(emergency)?;
    let answer = client.admin().dry_run(v1::DryRunRequest { request: Some(request) }).await;
    Ok(answer.map_err(|error| failure_of(&error))?.lines)
}

/// Checks that a file could be created in `dir`.
pub(super) fn check_writable(dir: &Path) -> io::Result<()> {
    // With the dot, an empty path is this directory, and a file is refused.
    Ok(access(dir.join("."), Access::WRITE_OK | Access::EXEC_OK)?)
}

/// Checks that a file could be created in `dir`, or that `dir` could be created if it is missing.
pub(super) fn check_creatable(dir: &Path) -> io::Result<()> {
    match (check_writable(dir), dir.parent()) {
        (Err(error), Some(parent)) if error.kind() == io::ErrorKind::NotFound && !dir.is_symlink() => {
            check_creatable(parent)
        }
        (checked, _) => checked,
    }
}
