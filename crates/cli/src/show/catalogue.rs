//! What `primacy backup` finds in a store.

use super::Stamp;
use super::backup::RestorableTimeReport;
use crate::screen::table::{Column, Table, left, right};
use crate::screen::units::{bytes, count, millis, plural};
use primacy_backup_store::{Catalogue, Error, Matches, Pruned, Search, Verified, Window};
use primacy_core::Execution;
use primacy_core::GroupName;
use serde::Serialize;
use std::fmt::{self, Display, Formatter};

const FAULTS_SHOWN: usize = 20;

#[derive(Debug, Serialize)]
pub(crate) struct CatalogueReport {
    group: String,
    windows: Vec<RestorableTimeReport>,
    gaps: Vec<BackupGapReport>,
    branches: Vec<BranchReport>,
    bases: Vec<BaseReport>,
    stored_bytes: u64,
    unfinished_bytes: u64,
    faults: Vec<String>,
}

#[derive(Debug, Serialize)]
struct BackupGapReport {
    after: Stamp,
    before: Stamp,
}

#[derive(Debug, Serialize)]
struct BranchReport {
    id: String,
    epoch: u64,
    from: Stamp,
    until: Stamp,
    parent: Option<String>,
    abandoned_bytes: u64,
}

#[derive(Debug, Serialize)]
struct BaseReport {
    at: Stamp,
    branch: String,
    rdb_bytes: u64,
}

#[derive(Debug, Serialize)]
pub(crate) struct BackupSearchReport {
    group: String,
    matches: Vec<BackupMatchReport>,
    omitted: u64,
    searched_from: Option<Stamp>,
    backup_until: Option<Stamp>,
    gaps: Vec<BackupGapReport>,
    faults: Vec<String>,
}

#[derive(Debug, Serialize)]
struct BackupMatchReport {
    at: Stamp,
    before: Stamp,
    branch: String,
    database: Option<u32>,
    command: String,
    deleted_keys: Option<u64>,
    abandoned: bool,
}

#[derive(Debug, Serialize)]
pub(crate) struct VerificationReport {
    group: String,
    bases: u64,
    segments: u64,
    stored_bytes: u64,
    faults: Vec<String>,
    windows: Vec<RestorableTimeReport>,
}

#[derive(Debug, Serialize)]
pub(crate) struct PruningReport {
    group: String,
    dry_run: bool,
    bases: u64,
    segments: u64,
    bytes: u64,
}

#[derive(Debug, Serialize)]
pub(crate) struct NewBaseReport {
    pub(crate) group: String,
    pub(crate) node_id: u64,
    /// None in a dry run.
    pub(crate) at: Option<Stamp>,
}

#[derive(Debug, Serialize)]
pub(crate) struct BackupKeyReport {
    pub(crate) file: String,
    pub(crate) created: bool,
    pub(crate) ids: Vec<String>,
}

impl CatalogueReport {
    pub(crate) fn of(
        group: &GroupName,
        catalogue: &Catalogue,
        faults: &[Error],
        unfinished_bytes: u64,
    ) -> CatalogueReport {
        let branches = catalogue.branches().into_iter().map(|branch| BranchReport {
            id: branch.end.replid,
            epoch: branch.epoch.0,
            from: Stamp(branch.from.0),
            until: Stamp(branch.until.0),
            parent: branch.fork.map(|fork| fork.replid),
            abandoned_bytes: branch.abandoned_bytes,
        });
        let bases = catalogue.bases().iter().map(|base| BaseReport {
            at: Stamp(base.time.0),
            branch: base.position.replid.clone(),
            rdb_bytes: base.rdb_bytes,
        });
        let windows = windows(&catalogue.windows());
        CatalogueReport {
            group: group.to_string(),
            gaps: gaps(&windows).collect(),
            windows,
            branches: branches.collect(),
            bases: bases.collect(),
            stored_bytes: catalogue.stored_bytes(),
            unfinished_bytes,
            faults: texts(faults),
        }
    }
}

impl Display for CatalogueReport {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        writeln!(f, "The backup of {} takes {}.", self.group, bytes(self.stored_bytes))?;
        if self.unfinished_bytes > 0 {
            writeln!(
                f,
                "Bases that have failed or are under way take {} more.",
                bytes(self.unfinished_bytes)
            )?;
        }
        write_faults(f, &self.faults)?;
        write_windows(f, &self.windows)?;
        let branches =
            self.branches.iter().map(|BranchReport { id, epoch, from, until, parent, abandoned_bytes }| {
                let (id, parent) = (format!("{id:.8}"), format!("{:.8}", parent.as_deref().unwrap_or("-")));
                [id, epoch.to_string(), from.to_string(), until.to_string(), parent, bytes(*abandoned_bytes)]
            });
        write_table(
            f,
            [left("BRANCH"), right("EPOCH"), left("FROM"), left("UNTIL"), left("PARENT"), right("ABANDONED")],
            branches,
        )?;
        let bases = self
            .bases
            .iter()
            .map(|base| [base.at.to_string(), format!("{:.8}", base.branch), bytes(base.rdb_bytes)]);
        write_table(f, [left("BASE"), left("BRANCH"), right("SIZE")], bases)
    }
}

impl BackupSearchReport {
    pub(crate) fn of(
        group: &GroupName,
        catalogue: &Catalogue,
        search: &Search,
        matches: &Matches,
    ) -> BackupSearchReport {
        let found = matches.found.iter().map(|found| BackupMatchReport {
            at: Stamp(found.time.0),
            before: Stamp(found.time.0.saturating_sub(1_000)),
            branch: found.before.position.replid.clone(),
            database: found.database,
            command: found.command.clone(),
            deleted_keys: found.deleted_keys,
            abandoned: found.is_abandoned,
        });
        let is_searched = |gap: &BackupGapReport| {
            search.since.or(matches.searched_from).is_none_or(|since| since.0 < gap.before.0)
                && search.until.is_none_or(|until| gap.after.0 < until.0)
        };
        BackupSearchReport {
            group: group.to_string(),
            matches: found.collect(),
            omitted: matches.omitted,
            searched_from: matches.searched_from.map(|from| Stamp(from.0)),
            backup_until: catalogue.windows().last().map(|window| Stamp(window.until.0)),
            gaps: gaps(&windows(&catalogue.windows())).filter(is_searched).collect(),
            faults: texts(&matches.unreadable),
        }
    }
}

impl Display for BackupSearchReport {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let (group, shown) = (&self.group, self.matches.len() as u64);
        match (shown, self.omitted) {
            (0, _) => writeln!(f, "Nothing was found in the backup of {group}.")?,
            (_, 0) => writeln!(f, "Found in the backup of {group}:")?,
            (_, omitted) => writeln!(
                f,
                "The last {shown} of {} in the backup of {group}; see --last:",
                count(shown + omitted)
            )?,
        }
        let rows = self.matches.iter().map(|found| {
            let burst =
                found.deleted_keys.map(|keys| format!(" and more: a burst of {} deletions", count(keys)));
            let lost = found.abandoned.then(|| format!(" (abandoned on branch {:.8})", found.branch));
            let command =
                format!("{}{}{}", found.command, burst.unwrap_or_default(), lost.unwrap_or_default());
            [
                found.at.to_string(),
                found.before.to_string(),
                found.database.map_or("?".into(), |n| n.to_string()),
                command,
            ]
        });
        write_table(f, [left("TIME"), left("MOMENT BEFORE"), right("DB"), left("COMMAND")], rows)?;
        if let Some(from) = self.searched_from {
            writeln!(f, "note: the search went back to {from}; to go on, add --until {from}")?;
        }
        if let Some(until) = self.backup_until {
            writeln!(f, "note: the backup ends at {until}")?;
        }
        for BackupGapReport { after, before } in &self.gaps {
            writeln!(f, "note: the backup has a gap from {after} to {before}")?;
        }
        write_faults(f, &self.faults)
    }
}

impl VerificationReport {
    pub(crate) fn of(group: &GroupName, verified: &Verified) -> VerificationReport {
        let Verified { bases, segments, stored_bytes, .. } = *verified;
        let (faults, windows) = (texts(&verified.faults), windows(&verified.windows));
        VerificationReport { group: group.to_string(), bases, segments, stored_bytes, faults, windows }
    }
}

impl Display for VerificationReport {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let (bases, segments) = (plural(self.bases, "base"), plural(self.segments, "segment"));
        writeln!(
            f,
            "Read {} of {}: {bases} and {segments} are sound.",
            bytes(self.stored_bytes),
            self.group
        )?;
        write_faults(f, &self.faults)?;
        write_windows(f, &self.windows)
    }
}

impl PruningReport {
    pub(crate) fn of(
        group: &GroupName,
        execution: Execution,
        Pruned { bases, segments, bytes }: Pruned,
    ) -> PruningReport {
        PruningReport { group: group.to_string(), dry_run: execution.is_dry(), bases, segments, bytes }
    }
}

impl Display for PruningReport {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let verb = if self.dry_run { "Dry run: would delete" } else { "Deleted" };
        let (bases, segments) = (plural(self.bases, "base"), plural(self.segments, "segment"));
        writeln!(f, "{verb} {bases} and {segments} of {}, {}.", self.group, bytes(self.bytes))
    }
}

impl Display for NewBaseReport {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let NewBaseReport { group, node_id, at } = self;
        match at {
            Some(at) => writeln!(f, "n{node_id} has stored a base of {group} from {at}."),
            None => writeln!(f, "Dry run: n{node_id} would take a base of {group}."),
        }
    }
}

impl Display for BackupKeyReport {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let (file, ids) = (&self.file, self.ids.join(", "));
        if !self.created {
            return writeln!(f, "{file} exists, and stays as it is. Its keys: {ids}");
        }
        writeln!(f, "Created {file} with the key {ids}. Copy it to every node.")?;
        writeln!(
            f,
            "Keep another copy away from the nodes and the store: without it nothing can be restored."
        )
    }
}

fn windows(windows: &[Window]) -> Vec<RestorableTimeReport> {
    windows
        .iter()
        .map(|window| RestorableTimeReport { from: Stamp(window.from.0), until: Stamp(window.until.0) })
        .collect()
}

fn gaps(windows: &[RestorableTimeReport]) -> impl Iterator<Item = BackupGapReport> {
    windows.windows(2).map(|pair| BackupGapReport { after: pair[0].until, before: pair[1].from })
}

fn texts(faults: &[Error]) -> Vec<String> {
    faults.iter().map(ToString::to_string).collect()
}

fn write_windows(f: &mut Formatter<'_>, windows: &[RestorableTimeReport]) -> fmt::Result {
    let row = |word: &str, from: Stamp, until: Stamp| {
        [word.to_owned(), from.to_string(), until.to_string(), millis((until.0 - from.0) as f64 / 1e3)]
    };
    let mut gaps = gaps(windows).map(|gap| row("gap", gap.after, gap.before));
    let rows =
        windows.iter().flat_map(|window| [Some(row("window", window.from, window.until)), gaps.next()]);
    write_table(f, [left("PERIOD"), left("FROM"), left("UNTIL"), right("LENGTH")], rows.flatten())
}

fn write_faults(f: &mut Formatter<'_>, faults: &[String]) -> fmt::Result {
    faults.iter().take(FAULTS_SHOWN).try_for_each(|fault| writeln!(f, "fault: {fault}"))?;
    match faults.len().saturating_sub(FAULTS_SHOWN) {
        0 => Ok(()),
        more => writeln!(f, "and {more} more, which -o json lists"),
    }
}

fn write_table<const N: usize>(
    f: &mut Formatter<'_>,
    columns: [Column; N],
    rows: impl Iterator<Item = [String; N]>,
) -> fmt::Result {
    let mut table = Table::new(columns);
    for row in rows {
        table.row(row);
    }
    let text = table.text(false);
    if text.is_empty() { Ok(()) } else { write!(f, "\n{text}") }
}
