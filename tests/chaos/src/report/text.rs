//! The report as text.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::time::{Duration, Instant};

use crate::act::{Act, Round};
use crate::calls::{Outcome, Request};
use crate::check::Violation;
use crate::history::{Access, Level, Reply};
use crate::record::Freshness;

/// All acts of a run.
pub(crate) fn render(seed: u64, took: Duration, acts: &[Act]) -> String {
    let mut text = String::new();
    // Writing to a string cannot fail.
    let violations: Vec<&Violation> = acts.iter().flat_map(|act| &act.violations).collect();
    let verdict = match violations.len() {
        0 => "no violation".to_owned(),
        count => format!("{count} VIOLATIONS"),
    };
    let rounds: usize = acts.iter().map(|act| act.rounds.len()).sum();
    let _ = writeln!(text, "seed {seed}: {verdict} in {rounds} rounds of {} acts, {took:.0?}", acts.len());
    describe_liveness(&mut text, acts);
    for violation in &violations {
        let evidence: String = violation.evidence.chars().take(4_000).collect();
        let _ = writeln!(text, "\n{}: {evidence}", violation.checker);
    }
    for act in acts {
        describe(&mut text, act);
    }
    let _ = writeln!(text, "\nfaults");
    for (kind, count) in faults(acts) {
        let _ = writeln!(text, "  {count:5}  {kind}");
    }
    text
}

/// How often each fault occurred.
pub(crate) fn faults(acts: &[Act]) -> BTreeMap<String, u64> {
    let mut counts = BTreeMap::new();
    let other = ["round", "command", "answer", "resume", "restart", "replacing", "ending", "forecast"];
    let marks = acts.iter().flat_map(|act| &act.recorded.marks);
    for mark in marks.filter(|mark| !other.contains(&mark.kind.as_str())) {
        *counts.entry(mark.kind.clone()).or_default() += 1;
    }
    counts
}

fn describe_liveness(text: &mut String, acts: &[Act]) {
    let mut by_fault: BTreeMap<&str, Vec<f64>> = BTreeMap::new();
    for round in acts.iter().flat_map(|act| &act.rounds) {
        if let Some(longest) = round.outages.iter().max_by_key(|outage| outage.length) {
            by_fault.entry(longest.forecast.fault).or_default().push(longest.ratio());
        }
    }
    let judged: usize = by_fault.values().map(Vec::len).sum();
    let _ = writeln!(
        text,
        "{judged} outages judged; the slowest client's ratio to the forecast, before allowances:"
    );
    for (fault, mut ratios) in by_fault {
        ratios.sort_by(f64::total_cmp);
        let count = ratios.len();
        let _ = writeln!(
            text,
            "  {count:5}  {fault}: median {:.2}, most {:.2}",
            ratios[count / 2],
            ratios[count - 1]
        );
    }
}

fn describe(text: &mut String, act: &Act) {
    let setting = act.setting;
    let (direct, gated) = &act.ledgers;
    let _ = writeln!(
        text,
        "\nact {}: {} ms between sites, profile {}, durability {}, {}, {}, {}, {} faults skipped",
        act.number,
        setting.rtt_ms,
        setting.profile,
        setting.durability,
        if setting.tls { "TLS" } else { "no TLS" },
        if setting.upgraded_first.is_some() { "two versions" } else { "one version" },
        if setting.shares { "gates always share" } else { "gates share when busy" },
        act.skipped
    );
    let transitions = act.account.transitions.len();
    let sealed = act.account.transitions.iter().filter(|t| t["proof"] == "sealed").count();
    let _ = writeln!(
        text,
        "  writes      {} direct ({} lost), {} by gate ({} lost), {transitions} transitions, {sealed} fenced by gates",
        direct.acked(),
        act.account.lost.0,
        gated.acked(),
        act.account.lost.1
    );
    for (number, summary) in (2..).zip(&act.shards) {
        let _ = writeln!(text, "  shard {number}     {summary}");
    }
    let reads = |freshness| act.recorded.reads.iter().filter(|read| read.freshness == freshness).count();
    let _ = writeln!(
        text,
        "  reads       {} linearizable, {} by lease, {} local, {} failed; {} lines of watches",
        reads(Freshness::Linearizable),
        reads(Freshness::Lease),
        reads(Freshness::Local),
        act.recorded.reads_failed,
        act.recorded.watched.len()
    );
    for level in Level::ALL {
        describe_level(text, act, level);
    }
    let (lost, taken_back) = (act.missing.lost.len(), act.missing.taken_back.len());
    let _ =
        writeln!(text, "  excused     {lost} writes in a reported loss, {taken_back} read and taken back");
    let _ = writeln!(text, "  excluded    {} acknowledgements of writes to a frozen Redis", act.set_aside);
    describe_applications(text, act);
    let _ = writeln!(text, "  held before {:?}\n  held after  {:?}", act.held.0, act.held.1);
    for (number, round) in act.rounds.iter().enumerate() {
        describe_round(text, act, number, round);
    }
}

fn describe_level(text: &mut String, act: &Act, level: Level) {
    let all = || act.recorded.history.iter().filter(|operation| operation.gate.level == level);
    let done =
        |access| all().filter(|operation| operation.access == access && operation.done().is_some()).count();
    let waits = all().filter_map(|operation| Some(operation.reply.as_ref()?.0 - operation.sent));
    let longest = waits.max().unwrap_or_default();
    let mut errors: BTreeMap<&str, u64> = BTreeMap::new();
    for operation in all() {
        if let Some((_, Reply::Error(error))) = &operation.reply {
            *errors.entry(error.split(' ').next().unwrap_or_default()).or_default() += 1;
        }
    }
    let _ = writeln!(
        text,
        "  {level:11} {} writes, {} reads ({} or more by standbys), {} or more requests shared, \
         {} without a reply, errors {errors:?}, longest wait {longest:.1?}",
        done(Access::Write),
        done(Access::Read),
        act.routes.by_standbys(level),
        act.routes.shared(level),
        all().filter(|operation| operation.reply.is_none()).count()
    );
}

fn describe_applications(text: &mut String, act: &Act) {
    let (log, findings) = (&act.calls, &act.findings);
    let Some(first) = log.calls.first() else {
        let _ = writeln!(text, "  applications did not run");
        return;
    };
    let _ = writeln!(
        text,
        "  applications from {}, in {} promotions",
        at(act, first.sent).trim(),
        log.promotions.len()
    );
    let mut counts: BTreeMap<&str, BTreeMap<&str, u64>> = BTreeMap::new();
    for call in &log.calls {
        if let Some(outcome) = call.outcome() {
            *counts
                .entry(request_name(call.request))
                .or_default()
                .entry(outcome_name(outcome))
                .or_default() += 1;
        }
    }
    for (request, outcomes) in counts {
        let _ = writeln!(text, "    {request:9} {outcomes:?}");
    }
    let messages: usize = log.subscriptions.iter().map(|subscription| subscription.messages.len()).sum();
    let _ = writeln!(text, "    received  {messages} messages in {} subscriptions", log.subscriptions.len());
    let _ = writeln!(
        text,
        "    judged    {} abandoned writes, whose node was responsive",
        findings.abandoned_judged
    );
    let (lost, undelivered) = (findings.lost.len(), findings.undelivered.len());
    let _ = writeln!(text, "    missing   {lost} acknowledged writes and pops, {undelivered} elements");
    for (checker, calls) in &findings.violations {
        let _ = writeln!(text, "    VIOLATED  {checker} by {} calls", calls.len());
    }
}

fn request_name(request: Request) -> &'static str {
    match request {
        Request::Write(_) => "writes",
        Request::Pop => "pops",
        Request::Publish => "publishes",
        Request::Scan => "scans",
        Request::StreamRead => "xreads",
    }
}

fn outcome_name(outcome: &Outcome) -> &str {
    match outcome {
        Outcome::Written(_)
        | Outcome::Popped(_)
        | Outcome::Published
        | Outcome::Scanned { .. }
        | Outcome::Woken { .. } => "done",
        Outcome::PcallFailed(_) => "pcall failed",
        Outcome::Error(error) => error.split(' ').next().unwrap_or_default(),
        Outcome::Unexpected(_) => "unexpected",
        Outcome::Abandoned => "abandoned",
        Outcome::Closed => "closed",
    }
}

fn describe_round(text: &mut String, act: &Act, number: usize, round: &Round) {
    let settled = round
        .settled
        .map_or("not at rest".to_owned(), |at| format!("at rest {:.1?} later", at - round.healed));
    let began = at(act, round.began);
    let _ = writeln!(
        text,
        "  round {number} at {began}: faults for {:.1?}, {settled}",
        round.healed - round.began
    );
    let end = round.settled.unwrap_or_else(Instant::now);
    let within = |from: Instant| from >= round.began && from <= end;
    for mark in act.recorded.marks.iter().filter(|mark| within(mark.from) && mark.kind != "round") {
        let lasted = mark.to.map_or(String::new(), |to| format!(" for {:.2?}", to - mark.from));
        let _ = writeln!(text, "    {}  {}{lasted}", at(act, mark.from), mark.text);
    }
    for outage in &round.outages {
        let _ = writeln!(text, "    {}  {outage}", at(act, outage.began));
    }
}

/// Seconds since the act began.
fn at(act: &Act, time: Instant) -> String {
    format!("{:8.2}", time.saturating_duration_since(act.began).as_secs_f64())
}
