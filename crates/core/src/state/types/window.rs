//! The hours of a week in which drills may start.

use crate::WallTime;
use jiff::civil::Time;
use jiff::tz::TimeZone;
use jiff::{Timestamp, ToSpan};
use std::ops::Range;

const DAYS: [&str; 7] = ["mon", "tue", "wed", "thu", "fri", "sat", "sun"];

/// A weekly time window, such as `Sat,Sun 23:00-01:00 Europe/Berlin`. The days are those on which the window begins.
#[derive(Debug)]
pub struct Window {
    days: [bool; 7],
    from: Time,
    to: Time,
    zone: TimeZone,
}

impl std::str::FromStr for Window {
    type Err = String;

    fn from_str(text: &str) -> Result<Window, String> {
        let [days, hours, zone] = text.split_whitespace().collect::<Vec<_>>()[..] else {
            return Err(format!("{text:?} does not have days, hours and a time zone"));
        };
        let days = days.to_lowercase().replace("daily", &DAYS.join(","));
        if let Some(day) = days.split(',').find(|day| !DAYS.contains(day)) {
            return Err(format!("{day:?} is none of Mon, Tue, Wed, Thu, Fri, Sat, Sun and daily"));
        }
        let times = hours.split_once('-').and_then(|(from, to)| from.parse().ok().zip(to.parse().ok()));
        let (from, to) =
            times.filter(|(from, to)| from != to).ok_or_else(|| format!("{hours:?} is not HH:MM-HH:MM"))?;
        let zone = TimeZone::get(zone).map_err(|_| format!("{zone:?} is no time zone"))?;
        Ok(Window { days: DAYS.map(|day| days.contains(day)), from, to, zone })
    }
}

impl Window {
    /// The first window that ends after `at`. An hour that the clocks skip may leave a day without one.
    pub fn next(&self, at: WallTime) -> Option<Range<WallTime>> {
        let today = Timestamp::from_microsecond(at.0.try_into().ok()?)
            .ok()?
            .to_zoned_datetime(self.zone.clone())
            .date();
        (-1..16).find_map(|ahead: i32| {
            let day = today.checked_add(ahead.days()).ok()?;
            let last = if self.to > self.from { day } else { day.tomorrow().ok()? };
            let time =
                |time| Some(WallTime(self.zone.to_timestamp(time).ok()?.as_microsecond().try_into().ok()?));
            let window = time(day.to_datetime(self.from))?..time(last.to_datetime(self.to))?;
            let is_its_day = self.days[usize::try_from(day.weekday().to_monday_zero_offset()).ok()?];
            (is_its_day && window.end > at && !window.is_empty()).then_some(window)
        })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_window_follows_its_zone_over_midnight_leap_days_and_changes_of_the_clocks() {
        for (window, at, from, to) in [
            ("Sun 03:00-05:00 Europe/Berlin", "2027-03-20T00:00Z", "2027-03-21T02:00", "2027-03-21T04:00"),
            ("Sun 03:00-05:00 Europe/Berlin", "2027-03-21T04:00Z", "2027-03-28T01:00", "2027-03-28T03:00"),
            ("Sun 02:00-03:00 Europe/Berlin", "2027-03-22T00:00Z", "2027-04-04T00:00", "2027-04-04T01:00"),
            ("Mon,Tue 23:00-01:00 UTC", "2028-03-01T00:30Z", "2028-02-29T23:00", "2028-03-01T01:00"),
            ("daily 09:00-10:00 Asia/Kolkata", "2027-01-01T12:00Z", "2027-01-02T03:30", "2027-01-02T04:30"),
        ] {
            let at = WallTime(at.parse::<Timestamp>().unwrap().as_microsecond().unsigned_abs());
            let next = window.parse::<Window>().unwrap().next(at).unwrap();
            assert_eq!((&next.start.to_string()[..16], &next.end.to_string()[..16]), (from, to));
        }
        for wrong in ["Sun 03:00-05:00", "Sunday 03:00-05:00 UTC", "Sun 3-5 UTC", "Sun 03:00-05:00 Berlin"] {
            assert!(wrong.parse::<Window>().is_err(), "{wrong}");
        }
    }
}
