//! The lints of the workspace's lint table, in the code and in its tests.

use anyhow::Result;
use cargo_metadata::Metadata;

use crate::verify::{Check, Report, cargo};

pub(crate) const CHECK: Check = Check {
    name: "clippy",
    remedy: "fix what clippy reports; where clippy is wrong, add an `#[allow]` there with the reason",
    run,
};

fn run(workspace: &Metadata) -> Result<Report> {
    let arguments = ["clippy", "--workspace", "--all-targets", "--locked", "--", "-D", "warnings"];
    cargo(workspace, &arguments, &[])
}
