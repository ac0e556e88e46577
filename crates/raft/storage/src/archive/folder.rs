//! The files of the volumes. A file is written once, under a name that has its hash.

use super::{Volume, VolumeId};
use crate::StorageError;
use crate::files::{self, Context, sync_dir};
use primacy_core::ArchiveSeries;
use std::fs;
use std::path::PathBuf;

/// The directory `archive`.
pub(super) struct Folder {
    pub(super) dir: PathBuf,
}

impl Folder {
    pub(super) fn path(&self, (series, number): VolumeId, hash: &str) -> PathBuf {
        self.dir.join(series.word()).join(format!("{number:010}-{hash}"))
    }

    /// The number and the hash in the name of each file.
    pub(super) fn list(&self, series: ArchiveSeries) -> Result<Vec<(u64, String)>, StorageError> {
        let dir = self.dir.join(series.word());
        let paths = if dir.exists() { files::list(&dir)? } else { Vec::new() };
        let parsed = paths.iter().filter(|path| path.extension().is_none()).filter_map(|path| {
            let (number, hash) = path.file_name()?.to_str()?.split_once('-')?;
            Some((number.parse().ok()?, hash.to_owned()))
        });
        Ok(parsed.collect())
    }

    /// The volume is durable when this returns.
    pub(super) fn write(&self, volume: &Volume) -> Result<(), StorageError> {
        let dir = self.dir.join(volume.series.word());
        fs::create_dir_all(&dir).context(&dir, "create the directory")?;
        self.dir.ancestors().take(2).filter(|dir| dir.is_dir()).try_for_each(sync_dir)?;
        files::replace(&self.path((volume.series, volume.number), &volume.hash), &[&volume.file])
    }

    /// None if the file is missing. A file without its hash is set aside, and is missing then.
    pub(super) fn read(&self, id: VolumeId, hash: &str) -> Result<Option<Volume>, StorageError> {
        let Some(file) = files::read(&self.path(id, hash))? else { return Ok(None) };
        let volume = Volume::decode(file).filter(|v| ((v.series, v.number), v.hash.as_str()) == (id, hash));
        if volume.is_none() {
            let path = self.set_aside(id, hash)?;
            tracing::error!(
                path = %path.display(),
                "a volume of the archive was damaged or changed; this node keeps it there, and fetches it from another node"
            );
        }
        Ok(volume)
    }

    /// Moves a file out of its series, and returns its new path. It may be evidence, so it is not removed.
    pub(super) fn set_aside(&self, id: VolumeId, hash: &str) -> Result<PathBuf, StorageError> {
        let dir = self.dir.join("set-aside");
        fs::create_dir_all(&dir).context(&dir, "create the directory")?;
        let path = dir.join(format!("{}-{:010}-{hash}", id.0.word(), id.1));
        files::rename(&self.path(id, hash), &path).map(|()| path)
    }
}
