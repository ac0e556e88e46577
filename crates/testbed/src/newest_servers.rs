//! Finds the servers that `scripts/setup` installs beside Debian's Redis.

use std::path::PathBuf;

use crate::binary::cache;

/// The version of Redis 8 that `scripts/setup` installs.
pub const REDIS_8_VERSION: &str = "8.8.0";
/// The version of Valkey that `scripts/setup` installs.
pub const VALKEY_VERSION: &str = "9.1.0";

/// The path of the server of Redis 8; none if it could not be installed.
pub fn redis_8_server() -> Option<PathBuf> {
    installed("redis-server", REDIS_8_VERSION)
}

/// The path of the server of Valkey; none if it could not be installed.
pub fn valkey_server() -> Option<PathBuf> {
    installed("valkey-server", VALKEY_VERSION)
}

fn installed(program: &str, version: &str) -> Option<PathBuf> {
    let home = cache().ok()?.join(format!("{program}-{version}"));
    home.join("complete").exists().then(|| home.join("bin").join(program))
}
