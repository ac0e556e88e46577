//! What the applications at each site saw in each phase, and the promises that were broken.

use super::{CUT, RTT, SITES, group_of};
use crate::demo::in_ms;
use crate::screen::Screen;
use crate::screen::table::{Table, Tone, left, right};
use crate::screen::units::{count, millis};
use crate::show::transition::LostReport;
use primacy_testbed::session_client::{Exchange, Reply};
use serde::Serialize;
use std::ops::Range;
use std::time::{Duration, Instant};

/// A part of the demo. A request belongs to the phase in which it ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    AtHome,
    Failover,
    CutOff,
    Healing,
    Failback,
    HomeAgain,
}

impl Phase {
    fn words(self) -> &'static str {
        match self {
            Phase::AtHome => "at home",
            Phase::Failover => "failover",
            Phase::CutOff => "cut off",
            Phase::Healing => "healing",
            Phase::Failback => "failback",
            Phase::HomeAgain => "home again",
        }
    }

    /// Whether requests at the site that is cut off, or to its group, may fail.
    fn is_disturbed(self) -> bool {
        matches!(self, Phase::Failover | Phase::CutOff | Phase::Healing)
    }
}

/// The requests of one site to one group.
pub(super) struct ClientRecord {
    pub(super) site: usize,
    pub(super) group: usize,
    pub(super) exchanges: Vec<Exchange>,
    /// The keys of acknowledged writes that are missing at the end.
    pub(super) lost: Vec<String>,
}

/// What the direct writers of a group saw, and what Primacy reported.
pub(super) struct GroupRecord {
    /// When the member at each site accepted a write.
    pub(super) accepted_at: [Vec<Instant>; SITES.len()],
    pub(super) has_overlap: bool,
    /// The loss of its failover; none if it had none.
    pub(super) reported: Option<LostReport>,
}

/// One site in one phase. The latencies are medians.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct DemoSiteReport {
    phase: String,
    site: String,
    read_ms: Option<f64>,
    own_write_ms: Option<f64>,
    other_write_ms: Option<f64>,
    slowest_ms: Option<f64>,
    errors: u64,
    writer_of: Vec<String>,
}

/// One group, over the whole demo.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct DemoGroupReport {
    group: String,
    acknowledged: u64,
    lost: u64,
    reported: Option<LostReport>,
    stale_reads: u64,
    writers_at_once: usize,
}

/// `demo --active-active -o json`.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct ActiveActiveDemoReport {
    pub(crate) passed: bool,
    simulated_rtt_ms: f64,
    sites: Vec<DemoSiteReport>,
    groups: Vec<DemoGroupReport>,
    pub(crate) problems: Vec<String>,
}

impl ActiveActiveDemoReport {
    /// `phases` has the begin of each phase, and `end` ends the last one.
    pub(super) fn of(
        phases: &[(Phase, Instant)],
        end: Instant,
        clients: &[ClientRecord],
        groups: &[GroupRecord],
    ) -> Self {
        let ends = phases.iter().skip(1).map(|(_, from)| *from).chain([end]);
        let spans: Vec<_> = phases.iter().zip(ends).map(|((phase, from), to)| (*phase, *from..to)).collect();
        let (mut sites, mut problems) = (Vec::new(), Vec::new());
        for (phase, span) in &spans {
            sites
                .extend((0..SITES.len()).map(|site| DemoSiteReport::of(*phase, span, site, clients, groups)));
            if matches!(phase, Phase::AtHome | Phase::HomeAgain) {
                problems.extend(clients.iter().filter_map(|client| client.problem_of_latency(*phase, span)));
            }
            problems.extend(clients.iter().filter_map(|client| client.problem_in(*phase, span)));
        }
        let groups: Vec<_> =
            (0..).zip(groups).map(|(n, group)| judge(n, group, clients, &mut problems)).collect();
        Self { passed: problems.is_empty(), simulated_rtt_ms: in_ms(RTT), sites, groups, problems }
    }

    /// The tables, and the verdict below them.
    pub(crate) fn text(&self, screen: Screen) -> String {
        let latencies = ["READ", "WRITE, OWN GROUP", "WRITE, OTHERS", "SLOWEST", "ERRORS"].map(right);
        let columns = [left("PHASE"), left("SITE")].into_iter().chain(latencies).chain([left("WRITER OF")]);
        let mut sites = Table::new(columns);
        let time = |ms: Option<f64>| ms.map_or_else(|| "-".to_owned(), millis);
        for row in &self.sites {
            let phase = if row.site == SITES[0] { row.phase.clone() } else { String::new() };
            let [read, own, other, slowest] =
                [row.read_ms, row.own_write_ms, row.other_write_ms, row.slowest_ms].map(time);
            let writer_of = if row.writer_of.is_empty() { "-".to_owned() } else { row.writer_of.join(", ") };
            let cells = [phase, row.site.clone(), read, own, other, slowest, count(row.errors), writer_of];
            sites.row(cells);
        }
        let (group, reported) = (left("GROUP"), left("REPORTED"));
        let [acknowledged, lost, stale, writers] =
            ["ACKNOWLEDGED", "LOST", "STALE READS", "WRITERS AT ONCE"].map(right);
        let mut groups = Table::new([group, acknowledged, lost, reported, stale, writers]);
        for row in &self.groups {
            let [acknowledged, lost, stale] = [row.acknowledged, row.lost, row.stale_reads].map(count);
            let reported = row.reported.map_or_else(|| "-".to_owned(), LostReport::words);
            let cells =
                [row.group.clone(), acknowledged, lost, reported, stale, row.writers_at_once.to_string()];
            groups.row(cells);
        }
        let verdict = if self.passed {
            screen.tone(
                Tone::Good,
                "Each site read the groups of the others without a round trip, and each group had one writer at a time.\n\
                 Only the site that was cut off and its group had errors, and the failback caused none.\n\
                 No acknowledged write is missing.",
            )
        } else {
            screen.tone(Tone::Bad, "Not everything was as promised.")
        };
        format!("\n{}\n{}\n{verdict}\n", screen.text(&sites), screen.text(&groups))
    }
}

impl DemoSiteReport {
    fn of(
        phase: Phase,
        span: &Range<Instant>,
        site: usize,
        clients: &[ClientRecord],
        groups: &[GroupRecord],
    ) -> Self {
        let times = |is_meant: &dyn Fn(usize, &Reply) -> bool| {
            let of_site = clients.iter().filter(|client| client.site == site);
            let all = of_site
                .flat_map(|client| client.within(span).filter(|one| is_meant(client.group, &one.reply)));
            let mut times: Vec<Duration> = all.map(|one| one.took).collect();
            times.sort_unstable();
            times
        };
        let median = |times: Vec<Duration>| times.get(times.len() / 2).copied().map(in_ms);
        let is_write = |reply: &Reply| matches!(reply, Reply::Written(_));
        let is_writer = |n: &usize| groups[*n].accepted_at[site].iter().any(|at| span.contains(at));
        DemoSiteReport {
            phase: phase.words().to_owned(),
            site: SITES[site].to_owned(),
            read_ms: median(times(&|_, reply| matches!(reply, Reply::Found | Reply::Missed(_)))),
            own_write_ms: median(times(&|group, reply| group == site && is_write(reply))),
            other_write_ms: median(times(&|group, reply| group != site && is_write(reply))),
            slowest_ms: times(&|_, reply| !matches!(reply, Reply::Failed(_))).pop().map(in_ms),
            errors: times(&|_, reply| matches!(reply, Reply::Failed(_))).len() as u64,
            writer_of: (0..groups.len()).filter(is_writer).map(group_of).collect(),
        }
    }
}

impl ClientRecord {
    fn within(&self, span: &Range<Instant>) -> impl Iterator<Item = &Exchange> {
        self.exchanges.iter().filter(move |one| span.contains(&one.at))
    }

    /// A request that is faster than a round trip has not waited for another site. The fastest one counts, because a
    /// busy machine slows the others down.
    fn problem_of_latency(&self, phase: Phase, span: &Range<Instant>) -> Option<String> {
        let has_local = self.within(span).any(|one| one.reply == Reply::Found && one.took < RTT);
        // At the primary, a read waits until the writes before it are safe.
        (!has_local && self.site != self.group).then(|| {
            format!(
                "{}: at {}, no read from {} was faster than a round trip; the machine may be overloaded",
                phase.words(),
                SITES[self.site],
                group_of(self.group)
            )
        })
    }

    fn problem_in(&self, phase: Phase, span: &Range<Instant>) -> Option<String> {
        if phase.is_disturbed() && [self.site, self.group].contains(&CUT) {
            return None;
        }
        let problem = self.within(span).find_map(|one| match &one.reply {
            Reply::Failed(error) => Some(format!("failed: {error}")),
            Reply::Written(_) | Reply::Found | Reply::Missed(_) => None,
        })?;
        Some(format!(
            "{}: a request at {} to {} {problem}",
            phase.words(),
            SITES[self.site],
            group_of(self.group)
        ))
    }
}

fn judge(
    n: usize,
    group: &GroupRecord,
    clients: &[ClientRecord],
    problems: &mut Vec<String>,
) -> DemoGroupReport {
    let clients = || clients.iter().filter(|client| client.group == n);
    let replies = || clients().flat_map(|client| client.exchanges.iter().map(|one| &one.reply));
    let has_writer = group.accepted_at.iter().any(|times| !times.is_empty());
    let row = DemoGroupReport {
        group: group_of(n),
        acknowledged: replies().filter(|reply| matches!(reply, Reply::Written(_))).count() as u64,
        lost: clients().map(|client| client.lost.len() as u64).sum(),
        reported: group.reported,
        stale_reads: replies().filter(|reply| matches!(reply, Reply::Missed(_))).count() as u64,
        writers_at_once: usize::from(has_writer) + usize::from(group.has_overlap),
    };
    let found = [
        (!has_writer, "no direct write was accepted, so nothing is proven"),
        (group.has_overlap, "two members accepted writes at once"),
        (row.stale_reads > 0, "a read missed a write that its gate had acknowledged"),
        (row.lost > 0, "an acknowledged write is missing"),
    ];
    problems
        .extend(found.iter().filter(|(is_so, _)| *is_so).map(|(_, what)| format!("{}: {what}", row.group)));
    row
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The problems of a demo with one phase, in which each client has written and read once, and `change` has happened.
    fn problems(phase: Phase, change: impl FnOnce(&mut [ClientRecord], &mut [GroupRecord])) -> String {
        let at = Instant::now();
        let client = |n: usize| {
            let (site, group) = (n / 3, n % 3);
            let write =
                Exchange { at, took: RTT * u32::from(site != group), reply: Reply::Written("k".into()) };
            let exchanges = vec![write, Exchange { at, took: Duration::ZERO, reply: Reply::Found }];
            ClientRecord { site, group, exchanges, lost: vec![] }
        };
        let group =
            |_| GroupRecord { accepted_at: [vec![at], vec![], vec![]], has_overlap: false, reported: None };
        let (mut clients, mut groups): (Vec<_>, Vec<_>) =
            ((0..9).map(client).collect(), (0..3).map(group).collect());
        change(&mut clients, &mut groups);
        ActiveActiveDemoReport::of(&[(phase, at)], at + RTT, &clients, &groups).problems.join("; ")
    }

    #[test]
    fn each_broken_promise_is_a_problem() {
        assert_eq!(problems(Phase::AtHome, |_, _| {}), "");
        assert!(
            problems(Phase::AtHome, |c, _| c[3].exchanges[1].took = RTT)
                .contains("at north, no read from users-east")
        );
        assert!(problems(Phase::CutOff, |_, g| g[0].has_overlap = true).contains("two members"));
        assert!(
            problems(Phase::CutOff, |c, _| c[0].exchanges[1].reply = Reply::Missed("k".into()))
                .contains("missed")
        );
        assert!(problems(Phase::Failover, |c, _| c[0].lost.push("k".into())).contains("is missing"));
        let fails = |n: usize| {
            move |c: &mut [ClientRecord], _: &mut [GroupRecord]| {
                c[n].exchanges[1].reply = Reply::Failed("EOF".into());
            }
        };
        assert_eq!([1, 3].map(|n| problems(Phase::CutOff, fails(n))), ["", ""]);
        assert_eq!(
            problems(Phase::CutOff, fails(5)),
            "cut off: a request at north to users-west failed: EOF"
        );
        assert_eq!(
            problems(Phase::Failback, fails(0)),
            "failback: a request at east to users-east failed: EOF"
        );
    }
}
