//! A progress bar on standard error, if that is a terminal.

use std::io::{IsTerminal, Write, stderr};
use std::time::Duration;

const WIDTH: usize = 30;

/// Dropping it clears its line.
pub(super) struct Bar;

impl Bar {
    pub(super) const EVERY: Duration = Duration::from_millis(100);

    /// A `total` of 0 is unknown.
    #[expect(clippy::unused_self, reason = "a line needs a bar that clears it")]
    pub(super) fn show(&self, phase: &str, done: u64, total: u64) {
        match (done.min(total) * 100).checked_div(total) {
            Some(percent) => {
                let filled = "#".repeat(WIDTH * percent as usize / 100);
                draw(&format!("{phase} [{filled:WIDTH$}] {percent} %"));
            }
            None => draw(&format!("{phase} ...")),
        }
    }
}

impl Drop for Bar {
    fn drop(&mut self) {
        draw("");
    }
}

fn draw(line: &str) {
    if stderr().is_terminal() {
        // The work goes on without its terminal.
        let _ = write!(stderr(), "\r{line}\x1b[K");
    }
}
