//! Finds the Valkey that `scripts/setup` installed.

use std::path::PathBuf;

use crate::binary::cache;

/// The version that `scripts/setup` installs.
pub const VALKEY_VERSION: &str = "9.1.0";

/// The path of its server; none if it could not be installed.
pub fn valkey_server() -> Option<PathBuf> {
    let home = cache().ok()?.join(format!("valkey-server-{VALKEY_VERSION}"));
    home.join("complete").exists().then(|| home.join("bin").join("valkey-server"))
}
