//! The mean of a delay that is measured once a second (in an idle group less often), and where it goes.

/// The means of about four seconds and of about ten minutes, in microseconds.
#[derive(Clone, Copy, Debug, Default)]
pub struct Trend {
    recent: f64,
    usual: f64,
    samples: f64,
}

impl Trend {
    /// Takes in one measurement.
    pub fn add(&mut self, us: u64) {
        self.samples += 1.0;
        self.recent += (us as f64 - self.recent) / self.samples.min(4.0);
        self.usual += (us as f64 - self.usual) / self.samples.min(600.0);
    }

    /// The recent mean.
    pub fn us(self) -> u64 {
        self.recent as u64
    }

    /// Less than a fifth, or than 2 ms, is noise.
    pub fn word(self) -> &'static str {
        match (self.recent - self.usual) / (self.usual / 5.0).max(2_000.0) {
            1.0.. => "rising",
            ..=-1.0 => "falling",
            _ => "steady",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trend_shows_a_change_and_no_noise() {
        let mut trend = Trend::default();
        let words = [(600, 50_000), (9, 55_000), (9, 80_000), (9, 30_000)].map(|(seconds, us)| {
            (0..seconds).for_each(|_| trend.add(us));
            trend.word()
        });
        assert_eq!(words, ["steady", "steady", "rising", "falling"]);
    }
}
