//! Prints what happens as it happens: a line for each event, and on a terminal a moving chart of the writes
//! below.

use crate::screen::Screen;
use crate::screen::table::Tone;
use crate::screen::units::count;
use parking_lot::{Mutex, MutexGuard};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Instant;

/// How many milliseconds of acknowledgements one column of the chart shows.
pub(super) const SAMPLE_MS: u64 = 100;
const COLUMNS: usize = 40;
const BARS: [char; 9] = ['·', '▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];

/// The timeline; clones share it.
#[derive(Clone)]
pub(super) struct Timeline {
    screen: Screen,
    origin: Instant,
    picture: Arc<Mutex<Picture>>,
}

#[derive(Default)]
struct Picture {
    samples: VecDeque<u64>,
    /// Whether the chart is on the last line of the terminal at the moment.
    drawn: bool,
    ended: bool,
}

impl Timeline {
    pub(super) fn new(screen: Screen) -> Self {
        Timeline { screen, origin: Instant::now(), picture: Arc::default() }
    }

    /// Prints what was done or found.
    pub(super) fn say(&self, text: &str) {
        self.print(Tone::Plain, text);
    }

    /// Prints the next step of the demo.
    pub(super) fn fault(&self, text: &str) {
        self.print(Tone::Busy, &format!("-- {text}"));
    }

    /// Prints a consequence of that step.
    pub(super) fn effect(&self, text: &str) {
        self.print(Tone::Plain, &format!("   {text}"));
    }

    /// Adds the number of writes acknowledged since the last sample.
    pub(super) fn sample(&self, acked: u64, primary: &str) {
        if !self.screen.tty || self.screen.json() {
            return;
        }
        let mut picture = self.lock();
        picture.samples.push_back(acked);
        while picture.samples.len() > COLUMNS {
            picture.samples.pop_front();
        }
        if picture.ended {
            return;
        }
        let bars = bars(picture.samples.make_contiguous());
        let rate = count(acked * 1_000 / SAMPLE_MS);
        let line = format!(
            "\r\x1b[K{:>6.1} s  {bars} {rate} writes/s, {primary}",
            self.origin.elapsed().as_secs_f64()
        );
        picture.drawn = self.screen.write(&line).is_ok();
    }

    /// Removes the chart from the terminal.
    pub(super) fn end(&self) {
        let mut picture = self.lock();
        picture.ended = true;
        if std::mem::take(&mut picture.drawn) {
            // If the terminal refuses this, it also refuses the report, and that error is shown.
            let _ = self.screen.write("\r\x1b[K");
        }
    }

    fn print(&self, tone: Tone, text: &str) {
        if self.screen.json() {
            return;
        }
        let mut picture = self.lock();
        let erase = if std::mem::take(&mut picture.drawn) { "\r\x1b[K" } else { "" };
        let text = self.screen.tone(tone, text);
        let line = format!("{erase}{:>6.1} s  {text}\n", self.origin.elapsed().as_secs_f64());
        // As above: the error shows when the report is printed.
        let _ = self.screen.write(&line);
    }

    fn lock(&self) -> MutexGuard<'_, Picture> {
        self.picture.lock()
    }
}

/// Draws one column for each sample. Only a sample without any write has an empty column.
fn bars(samples: &[u64]) -> String {
    let most = samples.iter().copied().max().unwrap_or(0).max(1);
    let top = (BARS.len() - 1) as u64;
    let bar = |sample: &u64| BARS[(sample * top).div_ceil(most) as usize];
    let blank = std::iter::repeat_n(' ', COLUMNS.saturating_sub(samples.len()));
    blank.chain(samples.iter().map(bar)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_sample_without_writes_has_an_empty_column() {
        let picture = bars(&[800, 400, 0, 1, 800]);
        assert_eq!(picture.trim_start(), "█▄·▁█");
        assert_eq!(picture.chars().count(), COLUMNS);
        assert_eq!(bars(&[0, 0]).trim_start(), "··");
    }
}
