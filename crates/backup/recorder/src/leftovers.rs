//! Tells the parts of a failed base from those of a base that another recorder is taking.

use primacy_backup_store::{Backup, Base, PATIENCE, Result};
use primacy_base::Moment;
use primacy_runtime::now;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A recorder gives a base up long before this time without a new part.
const ENDED_AFTER: Duration = PATIENCE.saturating_mul(3);

/// The bases in the store that are not complete.
#[derive(Default)]
pub(crate) struct Unfinished {
    /// The size of each, and from when it counts as failed if it stays so.
    bases: BTreeMap<String, (u64, Moment)>,
    looked_at: Moment,
    /// The bases that were complete. If one loses its manifest, an operator may copy that back.
    kept: BTreeSet<String>,
}

impl Unfinished {
    pub(crate) fn is_due(&self) -> bool {
        self.bases.values().any(|(_, ended_at)| (self.looked_at..now()).contains(ended_at))
    }

    /// Leaves the parts of these bases to the pruning.
    pub(crate) fn keep<'a>(&mut self, complete: impl Iterator<Item = &'a Base>) {
        self.kept.retain(|folder| self.bases.contains_key(folder));
        self.kept.extend(complete.map(Base::folder));
    }

    /// Lists them again. `own` is a base that this recorder no longer writes.
    pub(crate) async fn look(&mut self, backup: &Backup, own: Option<String>) -> Result<()> {
        let asked_at = now();
        let with_end = |(folder, bytes): (String, u64)| {
            let known = self.bases.get(&folder).filter(|(before, _)| *before == bytes).map(|(_, at)| *at);
            let ended_at = if own.as_ref() == Some(&folder) {
                Moment(0)
            } else {
                known.unwrap_or(asked_at.after(ENDED_AFTER))
            };
            (folder, (bytes, ended_at))
        };
        (self.bases, self.looked_at) =
            (backup.unfinished_bases().await?.into_iter().map(with_end).collect(), asked_at);
        Ok(())
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bases.values().map(|(bytes, _)| bytes).sum()
    }

    pub(crate) fn failed(&self) -> Vec<String> {
        self.bases
            .iter()
            .filter(|(folder, (_, at))| *at < self.looked_at && !self.kept.contains(*folder))
            .map(|(folder, _)| folder.clone())
            .collect()
    }
}
