//! The free space on the disk of a server.

use crate::backend;
use std::path::Path;

/// The bytes that the server at `host` may still write. `dir` is the directory of its data, if it runs on this machine.
/// Blocks while the file system hangs.
pub fn free_disk_bytes(host: &str, dir: Option<&Path>) -> Option<u64> {
    backend::with(|installed| match installed {
        Some(backend) => backend.free_disk_bytes(host),
        None => rustix::fs::statvfs(dir?).ok().map(|disk| {
            // A file system without a limit of inodes reports a total of 0.
            let takes_no_file = disk.f_files > 0 && disk.f_favail == 0;
            if takes_no_file { 0 } else { disk.f_bavail.saturating_mul(disk.f_frsize) }
        }),
    })
}
