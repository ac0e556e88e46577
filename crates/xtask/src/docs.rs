//! The documentation builds without a warning: no dead link, no malformed example.

use anyhow::Result;
use cargo_metadata::Metadata;

use crate::verify::{Check, Report, cargo};

pub(crate) const CHECK: Check = Check { name: "docs", remedy: "fix the comments that rustdoc names", run };

fn run(workspace: &Metadata) -> Result<Report> {
    let arguments = ["doc", "--workspace", "--no-deps", "--locked"];
    cargo(workspace, &arguments, &[("RUSTDOCFLAGS", "-D warnings")])
}
