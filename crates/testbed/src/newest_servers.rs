//! Finds the servers that `scripts/setup` installs beside Debian's Redis.

use std::path::PathBuf;

use crate::binary::cache;

/// The version of Redis 8 that `scripts/setup` installs.
pub const REDIS_8_VERSION: &str = "8.8.0";
/// The version of Valkey that `scripts/setup` installs.
pub const VALKEY_VERSION: &str = "9.1.0";
const MINIO_VERSION: &str = "2025.01.20";

/// The path of the server of Redis 8; none if it could not be installed.
pub fn redis_8_server() -> Option<PathBuf> {
    installed("redis-server", REDIS_8_VERSION)
}

/// The path of the server of Valkey; none if it could not be installed.
pub fn valkey_server() -> Option<PathBuf> {
    installed("valkey-server", VALKEY_VERSION)
}

/// The path of MinIO, a server for S3; none if it could not be installed. Start it with `MINIO_UPDATE=off`.
pub fn minio_server() -> Option<PathBuf> {
    installed("minio-server", MINIO_VERSION).map(|path| path.with_file_name("minio"))
}

fn installed(program: &str, version: &str) -> Option<PathBuf> {
    let home = cache().ok()?.join(format!("{program}-{version}"));
    home.join("complete").exists().then(|| home.join("bin").join(program))
}
