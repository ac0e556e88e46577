//! Checks the formatting of the code.

use anyhow::Result;
use cargo_metadata::Metadata;

use crate::verify::{Check, Report, cargo};

pub(crate) const CHECK: Check = Check { name: "format", remedy: "cargo fmt --all", run };

fn run(workspace: &Metadata) -> Result<Report> {
    cargo(workspace, &["fmt", "--all", "--check"], &[])
}
