//! The disk of a server: what outlasts its process, and what a full disk does to it.

use super::{Data, Server};
use crate::cluster::Crash;

/// The data of a server on its disk.
#[derive(Clone, Debug, Default)]
pub(crate) struct DiskData {
    pub(crate) data: Data,
    /// The replication id and the offset of the data. A dump contains them, an append-only file does not.
    pub(crate) place: Option<(String, u64)>,
}

/// What is wrong with a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DiskFault {
    /// No file can grow.
    Full,
    /// The last snapshot found no room. The append-only file still has some.
    SaveFails,
}

/// The state of the files of a running server.
#[derive(Debug, Default)]
pub(super) struct Files {
    pub(super) fault: Option<DiskFault>,
    /// The data when a write to the append-only file failed. The file has no more than that.
    unwritten_from: Option<Data>,
    /// The data at the last sync of the append-only file.
    synced: Data,
    /// What the last `SAVE` has written, or the dump that the process has started with.
    pub(super) dump: DiskData,
}

impl Server {
    /// Begins or ends a fault of the disk.
    pub(crate) fn set_disk_fault(&mut self, fault: Option<DiskFault>) {
        self.files.fault = fault;
    }

    /// What the server's disk has after its end. Without an append-only file that is a dump, or nothing.
    pub(crate) fn kept(&mut self, crash: Crash) -> DiskData {
        let place = Some((self.model.replid.clone(), self.offset));
        let (data, place) = match (self.logs(), crash) {
            (true, Crash::Process) => {
                (self.files.unwritten_from.take().unwrap_or_else(|| self.data.clone()), None)
            }
            (true, Crash::Host) => (std::mem::take(&mut self.files.synced), None),
            (false, _) if self.dice.chance(50) => (self.data.clone(), place),
            (false, _) => (Data::default(), None),
        };
        DiskData { data, place }
    }

    pub(super) fn save(&mut self) {
        self.files.dump =
            DiskData { data: self.data.clone(), place: Some((self.model.replid.clone(), self.offset)) };
    }

    pub(super) fn logs(&self) -> bool {
        self.conf.text("appendonly") == "yes"
    }

    /// Called before each write.
    pub(super) fn append_to_log(&mut self) {
        if self.logs() && self.files.fault == Some(DiskFault::Full) && !self.log_has_failed() {
            self.files.unwritten_from = Some(self.data.clone());
        }
    }

    /// Writes what is left of the append-only file, and syncs it.
    pub(super) fn sync_log(&mut self) {
        self.files.unwritten_from.take_if(|_| self.files.fault != Some(DiskFault::Full));
        if self.logs() {
            self.files.synced.clone_from(self.files.unwritten_from.as_ref().unwrap_or(&self.data));
        }
    }

    pub(super) fn log_has_failed(&self) -> bool {
        self.files.unwritten_from.is_some()
    }

    pub(super) fn save_has_failed(&self) -> bool {
        self.files.fault == Some(DiskFault::SaveFails)
    }

    /// The error for each write and each `PING` of a client. A replica ends at the next write of its source instead.
    pub(super) fn disk_error(&self) -> Option<&'static str> {
        let of_save = "MISCONF Redis is configured to save RDB snapshots, but it's currently unable to persist to disk.";
        let of_log = "MISCONF Errors writing to the AOF file: No space left on device";
        self.save_has_failed().then_some(of_save).or(self.log_has_failed().then_some(of_log))
    }
}
