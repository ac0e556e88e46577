//! With `[passwords]`: notices new password files, remembers the former passwords, and renews the files of servers.

use super::in_one_line;
use crate::command::{cert, redis_conf};
use primacy_config::{FollowedFiles, NodeConfig, Secret};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// The file in the data directory.
const MEMORY: &str = "passwords";
const READ_EVERY: Duration = Duration::from_millis(500);

/// The passwords that are in force on this node.
#[derive(Clone)]
pub(super) struct PasswordFiles {
    memory_file: PathBuf,
    memory: Secret,
    followed: Option<Arc<FollowedFiles>>,
    /// The digest of the files before they were last loaded.
    loaded: Option<u64>,
}

impl PasswordFiles {
    /// Gives `config` the former passwords from the data directory.
    pub(super) fn open(config: &mut NodeConfig) -> PasswordFiles {
        let memory_file = config.node.data_dir.join(MEMORY);
        let memory = Secret::new(std::fs::read_to_string(&memory_file).unwrap_or_default());
        PasswordFiles { memory_file, memory, followed: None, loaded: None }.with(config)
    }

    /// Gives `config` the former passwords. The result replaces this when `config` is in force.
    pub(super) fn with(&self, config: &mut NodeConfig) -> PasswordFiles {
        let followed = config.passwords.files.clone();
        let memory =
            if followed.is_some() { config.remember_passwords(&self.memory) } else { self.memory.clone() };
        PasswordFiles { memory, followed, ..self.clone() }
    }

    /// Waits for other content that two readings in a row have found, so that no file is half written.
    pub(super) async fn changed(&mut self) -> Arc<FollowedFiles> {
        let Some(followed) = self.followed.clone() else { return std::future::pending().await };
        let mut before = None;
        loop {
            let files = followed.clone();
            let digest = tokio::task::spawn_blocking(move || files.digest()).await.ok();
            if std::mem::replace(&mut before, digest) == digest && digest != self.loaded {
                self.loaded = digest;
                return followed;
            }
            sleep(READ_EVERY).await;
        }
    }

    /// Writes what a restart of this node or of its servers needs. Returns what that would lack.
    pub(super) async fn store(&self, config: NodeConfig) -> Option<String> {
        self.followed.as_ref()?;
        let PasswordFiles { memory_file, memory, .. } = self.clone();
        let unreadable = config.passwords.groups.values().find_map(|section| section.unreadable.first());
        let unreadable =
            unreadable.map(|user| format!("the user {} keeps its passwords: {}", user.name, user.problem));
        let write = move || {
            let mut result = Ok(());
            if !std::fs::read_to_string(&memory_file).is_ok_and(|text| text == memory.expose()) {
                result = cert::write(&memory_file, memory.expose(), 0o600).map(drop);
            }
            for (group, section) in &config.passwords.groups {
                if let Some(file) = &section.server_file {
                    result = result.and(redis_conf::renew_passwords(file, group, &config));
                }
            }
            result
        };
        let Ok(Err(failure)) = tokio::task::spawn_blocking(write).await else { return unreadable };
        Some(format!(
            "a restart would lack the present passwords: {}; mend that, and reload the node",
            in_one_line(&failure)
        ))
    }
}
