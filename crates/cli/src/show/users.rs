//! What `users` and `redis-conf --apply` have written to the servers.

use crate::exit::Failure;
use crate::screen::Screen;
use serde::Serialize;

#[derive(Debug, Serialize)]
pub(crate) struct UserChangesReport {
    pub(crate) group: String,
    pub(crate) dry_run: bool,
    pub(crate) changes: Vec<String>,
    pub(crate) notes: Vec<String>,
    pub(crate) problems: Vec<String>,
}

impl UserChangesReport {
    /// Prints the report, and fails if it has problems.
    pub(crate) fn show(&self, screen: Screen) -> Result<(), Failure> {
        if screen.json() {
            screen.object(self)?;
        } else {
            self.lines().iter().try_for_each(|line| screen.line(line))?;
        }
        if self.problems.is_empty() {
            return Ok(());
        }
        let message = format!(
            "not every server of {} can get the users:\n  {}",
            self.group,
            self.problems.join("\n  ")
        );
        Err(Failure::failed(message).remedy("remove the cause, and run this command again"))
    }

    fn lines(&self) -> Vec<String> {
        let mut lines = self.changes.clone();
        lines.extend(self.notes.iter().map(|note| format!("note: {note}")));
        if self.changes.is_empty() && self.problems.is_empty() {
            lines.push(format!("The servers of {} need no change.", self.group));
        } else if self.dry_run {
            lines.push("Dry run: nothing was changed.".to_owned());
        } else if self.problems.is_empty() {
            lines.push("Done. A server that restarts reads its files again.".to_owned());
        }
        lines
    }
}
