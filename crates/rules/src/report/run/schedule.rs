//! When the drill of a group is announced, may start, and is overdue. These are dates, so they follow the wall
//! clock.

use primacy_core::Window;
use primacy_core::{DrillPlan, DrillTimes, GroupName, State, WallTime};
use std::ops::Range;
use std::time::Duration;

/// How long a drill without a window may be late.
const GRACE: Duration = Duration::from_hours(1);
/// A drill that has failed is not repeated sooner.
const REPEAT_AFTER: Duration = Duration::from_hours(20);

fn plan<'a>(state: &'a State, group: &GroupName) -> Option<&'a DrillPlan> {
    state.admin.settings.drills.iter().find(|plan| plan.groups.iter().any(|pattern| pattern.matches(group)))
}

/// A group that never had a drill is due at once.
fn due(plan: &DrillPlan, passed_at: Option<WallTime>) -> WallTime {
    passed_at.map_or(WallTime(0), |passed| passed.after(Duration::from_millis(plan.every_ms)))
}

/// Whether a drill of the group should be announced by now.
pub(crate) fn is_near(state: &State, group: &GroupName, passed_at: Option<WallTime>, at: WallTime) -> bool {
    plan(state, group)
        .is_some_and(|plan| at.after(Duration::from_millis(plan.notice_ms)) >= due(plan, passed_at))
}

/// A drill that is announced.
pub(crate) struct AnnouncedDrill {
    from: WallTime,
    window: Option<Window>,
    repeat_from: WallTime,
}

impl AnnouncedDrill {
    pub(crate) fn of(state: &State, group: &GroupName, times: &DrillTimes) -> Option<AnnouncedDrill> {
        let (plan, announced) = (plan(state, group)?, times.announced_at?);
        let failed = times.tried_at.filter(|tried| Some(*tried) > times.passed_at);
        Some(AnnouncedDrill {
            from: due(plan, times.passed_at).max(announced.after(Duration::from_millis(plan.notice_ms))),
            window: plan.window.as_deref().map(str::parse).transpose().ok()?,
            repeat_from: failed.map_or(WallTime(0), |tried| tried.after(REPEAT_AFTER)),
        })
    }

    fn window(&self, at: WallTime) -> Range<WallTime> {
        let window = self.window.as_ref().and_then(|window| window.next(at));
        window.map_or(at..at.after(GRACE), |window| window.start.max(at)..window.end)
    }

    /// The first time from `at` on at which it may start.
    pub(crate) fn next(&self, at: WallTime) -> WallTime {
        self.window(at.max(self.from).max(self.repeat_from)).start
    }

    pub(crate) fn is_overdue(&self, at: WallTime) -> bool {
        at > self.window(self.from).end
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use primacy_core::GroupPattern;

    #[test]
    fn a_drill_waits_for_its_notice_and_its_window_and_is_overdue_after_that() {
        // 1970 began on a Thursday.
        let at = |day: u64, hour: u64| WallTime((day * 24 + hour) * 3_600_000_000);
        let (mut state, group, day) = (State::default(), "g".parse().unwrap(), 86_400_000);
        let window = Some("Sun 03:00-05:00 UTC".to_owned());
        state.admin.settings.drills.push(DrillPlan {
            groups: vec![GroupPattern::all()],
            every_ms: 30 * day,
            notice_ms: day,
            window,
        });
        assert_eq!([28, 29].map(|day| is_near(&state, &group, Some(WallTime(0)), at(day, 0))), [false, true]);
        let times = DrillTimes { announced_at: Some(at(2, 12)), ..Default::default() };
        let due = AnnouncedDrill::of(&state, &group, &times).unwrap();
        assert_eq!(
            [at(2, 12), at(10, 4), at(10, 6)].map(|at| due.next(at)),
            [at(10, 3), at(10, 4), at(17, 3)]
        );
        assert_eq!([at(10, 4), at(10, 6)].map(|at| due.is_overdue(at)), [false, true]);
        let failed =
            AnnouncedDrill::of(&state, &group, &DrillTimes { tried_at: Some(at(10, 3)), ..times }).unwrap();
        assert_eq!(failed.next(at(10, 4)), at(17, 3));
    }
}
