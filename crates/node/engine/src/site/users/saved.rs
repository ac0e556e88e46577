//! Keeps the users of the server beside this node in the data directory, for `primacy redis-conf --save-users`.
//!
//! The node may not write the files of a server. A unit of systemd runs that command when this file changes.

use crate::credentials::access_for;
use crate::site::SiteServices;
use primacy_core::servers::users;
use primacy_core::view::compare::Profiles;
use primacy_core::{Group, GroupName, Moment};
use primacy_redis::ApplicationUsers;
use primacy_runtime::{blocking, now};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// systemd misses a change while the unit runs, so each change is written once more after this time.
const AGAIN_AFTER: Duration = Duration::from_secs(4);

/// What this node has last written for a group.
#[derive(Default)]
pub(super) struct SavedUsers {
    users: Option<ApplicationUsers>,
    again_at: Option<Moment>,
}

/// The file with the users of a group's server.
pub fn users_file(data_dir: &Path, group: &GroupName) -> PathBuf {
    data_dir.join("users").join(group.as_str())
}

impl SiteServices {
    pub(super) async fn save_users(&self, group: &Group, profiles: &Profiles, saved: &mut SavedUsers) {
        let (spec, config) = (&group.spec, self.latest());
        let beside = config.node.members_beside(spec).first().copied();
        // A server that has just started has the users of its files, until the leader has given it those of the group.
        let profile = beside.and_then(|member| profiles.get(&member.name));
        let profile = profile.filter(|profile| !spec.copies_users() || users::has_ledger(profile));
        let access = access_for(&config.redis, &spec.name);
        let Some(present) = profile.and_then(|profile| ApplicationUsers::of(profile, access.own_user()))
        else {
            return;
        };
        let is_news = saved.users.as_ref() != Some(&present);
        if !is_news && saved.again_at.is_none_or(|at| now() < at) {
            return;
        }
        let (file, text) = (users_file(&config.node.data_dir, &spec.name), present.text());
        if let Ok(Err(error)) = blocking(move || replace(&file, &text)).await {
            tracing::warn!(group = %spec.name, %error, "the users of the server cannot be saved in the data directory");
        }
        *saved = SavedUsers { users: Some(present), again_at: is_news.then(|| now().after(AGAIN_AFTER)) };
    }
}

pub(super) fn replace(file: &Path, text: &str) -> io::Result<()> {
    // No group's name has a dot.
    let draft = file.with_added_extension("new");
    file.parent().map_or(Ok(()), std::fs::create_dir_all)?;
    let mut opened =
        std::fs::OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&draft)?;
    opened.write_all(text.as_bytes())?;
    opened.sync_all()?;
    std::fs::rename(draft, file)
}
