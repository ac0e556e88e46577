//! Transitions: the history, the progress, and the sentence that ends one.

mod lost;
mod rewind;

pub use lost::LostReport;
pub use rewind::RewindReport;

use super::{Stamp, ms, to_the_us};
use crate::evidence::{EvidenceLine, gathered};
use crate::screen::Screen;
use crate::screen::table::{Cell, Table, Tone, left, right, wrapped, wrapped_findings};
use crate::screen::units::{ago, bytes, millis, plural};
use crate::vocabulary::{TransitionCause, TransitionState};
use primacy_core::state::findings::Rule;
use primacy_core::{OrphanedPartition, PhaseRecord, Precision, Proof, Transition, lost_transaction_words};
use primacy_wire::v1;
use serde::Serialize;

/// A completed phase.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct PhaseReport {
    pub name: String,
    pub started_at: Stamp,
    pub ms: f64,
    pub note: String,
}

impl PhaseReport {
    /// The line that is printed when the phase has passed.
    pub fn line(&self) -> String {
        format!("{:<9} {:>7}   {}", self.name, millis(self.ms), self.note)
    }
}

/// The records of one partition that only a former active cluster had.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct OrphanedPartitionReport {
    pub topic: String,
    pub partition: i32,
    pub offset: u64,
    pub records: u64,
}

/// A table names so many partitions.
const PARTITIONS_SHOWN: usize = 5;

/// `history G -o json`, one object a transition.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct TransitionReport {
    pub group: String,
    pub epoch: u64,
    pub from: Option<String>,
    pub to: String,
    pub cause: TransitionCause,
    pub planned: bool,
    pub requested_by: Option<String>,
    pub reason: Option<String>,
    pub evidence: Vec<EvidenceLine>,
    /// Why the old primary was known to refuse writes: `acknowledged`, `detached`, `expired`, `vacant` or
    /// `waived`.
    pub proof: Option<String>,
    /// The evidence of that proof.
    pub proof_evidence: Vec<EvidenceLine>,
    /// The node whose tail the new primary read.
    pub rescued_from_node: Option<u64>,
    /// How many bytes the new primary read from that tail.
    pub rescued_bytes: u64,
    /// How many bytes the old primary had and the new one lacks, counted when the old primary returned.
    pub orphaned_bytes: Option<u64>,
    /// For a Kafka cluster: the partitions with the most orphaned data.
    pub orphaned_partitions: Vec<OrphanedPartitionReport>,
    /// The members that had diverged, if the group rewinds them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub rewinds: Vec<RewindReport>,
    pub phases: Vec<PhaseReport>,
    /// `settled`, `rolled_back`, or `waiting` while it is under way.
    pub outcome: TransitionState,
    /// Why the transition was rolled back.
    pub failure: Option<String>,
    pub detected_at: Stamp,
    pub started_at: Stamp,
    pub opened_at: Option<Stamp>,
    /// From the first sign of trouble to the start of the transition.
    pub detected_ms: f64,
    /// How long no write was acknowledged. None while that lasts.
    pub outage_ms: Option<f64>,
    pub lost: LostReport,
    /// How far the new primary was behind when the old one was last heard. None if that is unknown, or if nothing
    /// can be lost.
    pub lag_ms: Option<u64>,
    /// From then until the old primary must have refused writes. The lost writes are of these two times.
    pub window_ms: Option<u64>,
    /// Whether it is proven that `lost` has no write that a gate acknowledged.
    pub gates_lost_nothing: bool,
    /// The ids of the open Kafka transactions that were lost. None if they are unknown.
    pub lost_transactions: Option<Vec<String>>,
}

impl TransitionReport {
    /// Whether a new primary accepts writes.
    pub fn serves(&self) -> bool {
        self.opened_at.is_some() && self.outcome != TransitionState::RolledBack
    }

    /// Whether a new primary is open, and its gates still hold all acknowledgements.
    pub fn writes_wait(&self) -> bool {
        self.serves() && self.outage_ms.is_none()
    }

    /// The loss, and what is proven beyond that for clients of gates.
    pub fn loss_words(&self) -> String {
        self.losses().join(", ")
    }

    /// Whether the transition has only chosen the primary of a new group. That ended no outage, and replaced no data.
    pub fn is_first_ever(&self) -> bool {
        self.from.is_none() && self.lost.is_nothing()
    }

    /// A transition that is rolled back after its promotion has lost its data all the same.
    fn has_promoted(&self) -> bool {
        self.serves() || self.phases.iter().any(|phase| phase.name == primacy_core::Phase::Redirect.word())
    }

    fn losses(&self) -> Vec<String> {
        match self.lost.words() {
            lost if self.gates_lost_nothing && !self.lost.exact && self.has_promoted() => {
                vec!["0 lost through gates".to_owned(), format!("{lost} otherwise")]
            }
            lost if self.lost.records.is_none() => vec![lost],
            lost => {
                [lost].into_iter().chain(lost_transaction_words(self.lost_transactions.as_deref())).collect()
            }
        }
    }

    /// `3m ago  death  61 ms  0 lost`, for a table of groups.
    pub fn summary(&self, now_us: u64) -> String {
        let when = ago(now_us, self.opened_at.unwrap_or(self.started_at).0);
        match (&self.outcome, self.outage_ms.filter(|_| self.from.is_some())) {
            (TransitionState::RolledBack, outage) => {
                let outage = outage.map_or_default(|ms| format!("{}  ", millis(ms)));
                format!("{when}  {}  {outage}rolled back", self.cause)
            }
            _ if self.is_first_ever() => format!("{when}  {}", self.cause),
            _ if self.from.is_none() => format!("{when}  {}  {}", self.cause, self.lost.words()),
            (_, Some(outage)) => {
                format!("{when}  {}  {}  {}", self.cause, millis(outage), self.losses().join(",\n"))
            }
            (_, None) if self.writes_wait() => {
                format!("{when}  {}  writes wait  {}", self.cause, self.losses().join(",\n"))
            }
            (_, None) => format!("{when}  {}  under way", self.cause),
        }
    }

    /// The sentence that ends the output of a command. `site` is the site of the new primary.
    pub fn conclusion(&self, site: Option<&str>) -> String {
        let place = site.map_or_default(|site| format!(" ({site})"));
        let loss = self.loss_words();
        match (self.outage_ms.filter(|_| self.from.is_some()), self.planned) {
            (Some(outage), true) => format!(
                "{} is served by {}{place}, epoch {}. Writes were refused for {}, {loss}.",
                self.group,
                self.to,
                self.epoch,
                millis(outage)
            ),
            (Some(outage), false) => format!(
                "{} is served by {}{place}, epoch {}. There was no primary for {}, {loss}.",
                self.group,
                self.to,
                self.epoch,
                millis(outage)
            ),
            (None, _) if self.writes_wait() => format!(
                "{0} is served by {1}{place}, epoch {2}, {loss}. Writes still wait for a standby: primacy status {0}",
                self.group, self.to, self.epoch
            ),
            (None, _) => {
                format!("{} is served by {}{place}, epoch {}, {loss}.", self.group, self.to, self.epoch)
            }
        }
    }
}

/// A condition of a change of primary.
pub type CheckReport = v1::Check;

/// `switchover -o json`, one object for each thing that happens.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(tag = "progress", rename_all = "snake_case")]
pub enum ProgressReport {
    Checks { checks: Vec<CheckReport> },
    Waiting { reason: String, left_ms: u64 },
    Started { transition: Box<TransitionReport> },
    Phase { phase: PhaseReport },
    Ended { transition: Box<TransitionReport> },
}

/// The checks that are always shown, although they never fail.
const REMARKS: [&str; 2] = [Rule::Preferred.word(), Rule::Warning.word()];

/// One line with the result. Adds a line for each failed check, or for all of them with `all`.
pub fn checks_text(checks: &[CheckReport], all: bool, screen: Screen) -> String {
    let failed = checks.iter().filter(|check| !check.passed).count();
    let sum = match failed {
        0 => format!("checks    {} passed\n", checks.len()),
        _ => format!("checks    {failed} of {} failed\n", checks.len()),
    };
    let mut table = Table::new([left(""), left(""), left("")]);
    for check in checks.iter().filter(|check| all || !check.passed || REMARKS.contains(&check.name.as_str()))
    {
        let verdict = if check.passed { Cell::new("ok", Tone::Good) } else { Cell::new("FAILED", Tone::Bad) };
        table.row([
            Cell::from(format!("  {}", check.name)),
            verdict,
            Cell::from(wrapped_findings(&check.detail, 80)),
        ]);
    }
    sum + &screen.text(&table)
}

/// `history G`: one line for each transition, the newest last, with the details below it.
pub fn history_text(transitions: &[TransitionReport], now_us: u64, screen: Screen) -> String {
    if transitions.is_empty() {
        return "no transition yet\n".to_owned();
    }
    let mut table = Table::new([
        right("EPOCH"),
        left("WHEN"),
        left("CHANGE"),
        left("CAUSE"),
        left("OUTCOME"),
        right("DETECTED"),
        right("OUTAGE"),
        left("LOST"),
        left("WHY"),
    ]);
    for transition in transitions {
        let outage = transition.outage_ms.filter(|_| transition.from.is_some());
        let unknown = if transition.writes_wait() { Cell::new("lasts", Tone::Bad) } else { Cell::from("-") };
        table.row([
            Cell::from(transition.epoch.to_string()),
            Cell::from(ago(now_us, transition.started_at.0)),
            Cell::from(change(transition)),
            Cell::from(transition.cause.to_string()),
            Cell::new(transition.outcome.word().replace('_', " "), outcome_tone(&transition.outcome)),
            Cell::from(millis(transition.detected_ms)),
            outage.map(millis).map_or(unknown, Cell::from),
            Cell::from(if transition.is_first_ever() {
                "-".to_owned()
            } else {
                transition.losses().join(",\n")
            }),
            Cell::from(why(transition).iter().map(|line| wrapped(line, 60)).collect::<Vec<_>>().join("\n")),
        ]);
    }
    screen.text(&table)
}

/// The evidence that the old primary accepts no more writes, one finding a line.
fn proof_lines(proof: &Proof) -> Vec<EvidenceLine> {
    match proof {
        Proof::Acknowledged { code } if code == Proof::GATES_CLOSED => {
            vec![EvidenceLine::Remark(format!(
                "every gate to it has closed, or its lease has ended ({code})"
            ))]
        }
        Proof::Acknowledged { code } => vec![EvidenceLine::Remark(format!("it refused a write ({code})"))],
        Proof::ProcessDead { evidence } => evidence.iter().cloned().map(EvidenceLine::Finding).collect(),
        Proof::Expired { evidence, min_replicas, undetached } => {
            let short = match min_replicas {
                0 => "no gate leads to it without a lease".to_owned(),
                _ => format!("{undetached} may still be attached where {min_replicas} keep it open"),
            };
            evidence.iter().cloned().map(EvidenceLine::Finding).chain([EvidenceLine::Remark(short)]).collect()
        }
        Proof::Sealed { evidence, copy_node, .. } => {
            let why = format!("no gate acknowledges its writes: n{copy_node} has sealed the remote copy");
            evidence.iter().cloned().map(EvidenceLine::Finding).chain([EvidenceLine::Remark(why)]).collect()
        }
        Proof::Vacant | Proof::Waived => vec![],
    }
}

fn change(transition: &TransitionReport) -> String {
    match &transition.from {
        Some(from) => format!("{from} -> {}", transition.to),
        None => format!("-> {}", transition.to),
    }
}

pub fn outcome_tone(outcome: &TransitionState) -> Tone {
    match outcome {
        TransitionState::Settled => Tone::Good,
        TransitionState::RolledBack => Tone::Bad,
        TransitionState::Waiting | TransitionState::Other(_) => Tone::Busy,
    }
}

/// Who asked and why, what failed, the evidence and the phases, one a line.
pub fn why(transition: &TransitionReport) -> Vec<String> {
    let mut lines = Vec::new();
    match (&transition.requested_by, &transition.reason) {
        (Some(by), Some(reason)) => lines.push(format!("{by}: {reason}")),
        (Some(by), None) => lines.push(format!("asked by {by}")),
        (None, Some(reason)) => lines.push(reason.clone()),
        (None, None) => {}
    }
    lines.extend(transition.failure.iter().cloned());
    // Evidence that is part of the proof is shown with the proof.
    let proves = |line: &&EvidenceLine| transition.proof_evidence.contains(line);
    lines.extend(gathered(transition.evidence.iter().filter(|line| !proves(line))));
    lines.extend(
        transition
            .proof
            .iter()
            .filter(|_| !transition.proof_evidence.is_empty())
            .map(|proof| format!("{proof}: {}", gathered(&transition.proof_evidence).join(", "))),
    );
    if let Some(node) = transition.rescued_from_node.filter(|_| transition.rescued_bytes > 0) {
        lines.push(format!("{} rescued from n{node}", bytes(transition.rescued_bytes)));
    }
    if let Some((lag_ms, window_ms)) = transition.lag_ms.zip(transition.window_ms) {
        let lag = if lag_ms > 0 { format!(" and a lag of {}", millis(lag_ms as f64)) } else { String::new() };
        lines.push(format!("only writes of a window of {}{lag} can be lost", millis(window_ms as f64)));
    }
    lines.extend(loss_basis(transition));
    lines.extend(transition.rewinds.iter().map(RewindReport::line));
    lines.extend(transition.orphaned_partitions.iter().take(PARTITIONS_SHOWN).map(|p| {
        format!("{}-{}: {} from offset {}", p.topic, p.partition, plural(p.records, "record"), p.offset)
    }));
    let phases: Vec<String> =
        transition.phases.iter().map(|phase| format!("{} {}", phase.name, millis(phase.ms))).collect();
    if !phases.is_empty() {
        lines.push(phases.join(", "));
    }
    lines
}

/// Where the figure of the loss comes from, and what the old primary had when it returned.
fn loss_basis(t: &TransitionReport) -> Option<String> {
    let Some(from) = &t.from else {
        return (!t.is_first_ever()).then(|| format!("nothing proves that {} has all earlier writes", t.to));
    };
    let size = bytes(t.orphaned_bytes.unwrap_or_default());
    match (t.orphaned_bytes, t.lost.precision) {
        (None, Precision::Estimate) => {
            Some("the estimate is from the rate before the fault; the loss can be larger".to_owned())
        }
        (None, _) | (Some(0), Precision::Estimate | Precision::Unknown) => None,
        (Some(0), _) if t.lost.records.is_some() => {
            (!t.planned).then(|| format!("measured when {from} returned: it had no further committed record"))
        }
        (Some(0), _) => (!t.planned).then(|| format!("measured when {from} returned: it had nothing more")),
        (Some(_), _) if t.lost.records.is_some() || !t.orphaned_partitions.is_empty() => {
            Some(format!("{size} that only {from} had were exported when it returned"))
        }
        (Some(_), Precision::Exact) => Some(format!(
            "after its fence {from} wrote {size} by itself, such as expiries; no client's write is among them"
        )),
        (Some(_), Precision::Bound) => {
            Some(format!("measured when {from} returned: {size} that only it had were dropped"))
        }
        (Some(_), Precision::Estimate | Precision::Unknown) => {
            Some(format!("at least {size} that only {from} had were dropped when it returned"))
        }
    }
}

impl From<&PhaseRecord> for PhaseReport {
    fn from(record: &PhaseRecord) -> Self {
        PhaseReport {
            name: record.phase.word().to_owned(),
            started_at: Stamp(record.started_at.0),
            ms: ms(record.us),
            note: record.note.clone(),
        }
    }
}

impl From<&Transition> for TransitionReport {
    fn from(transition: &Transition) -> Self {
        let partition = |p: &OrphanedPartition| OrphanedPartitionReport {
            topic: p.topic.clone(),
            partition: p.partition,
            offset: p.offset.unsigned_abs(),
            records: p.records,
        };
        TransitionReport {
            group: transition.group.to_string(),
            epoch: transition.epoch.0,
            from: transition.from.as_ref().map(ToString::to_string),
            to: transition.to.to_string(),
            cause: transition.cause.word().into(),
            planned: transition.planned,
            requested_by: transition.requested_by.clone(),
            reason: transition.reason.clone(),
            evidence: transition.evidence.iter().cloned().map(EvidenceLine::Finding).collect(),
            proof: transition.proof.as_ref().map(|proof| proof.word().to_owned()),
            proof_evidence: transition.proof.as_ref().map_or_default(proof_lines),
            rescued_from_node: transition.rescue.map(|node| node.0),
            rescued_bytes: transition.rescued_bytes,
            orphaned_bytes: transition.orphaned_bytes,
            orphaned_partitions: transition.orphaned_partitions.iter().map(partition).collect(),
            rewinds: transition.rewinds.iter().map(RewindReport::from).collect(),
            phases: transition.phases.iter().map(PhaseReport::from).collect(),
            outcome: transition.outcome.map_or("waiting", |outcome| outcome.word()).into(),
            failure: transition.failure.clone(),
            detected_at: Stamp(transition.detected_at.0),
            started_at: Stamp(transition.started_at.0),
            opened_at: transition.opened_at.map(|at| Stamp(at.0)),
            detected_ms: to_the_us(transition.detected_ms()),
            outage_ms: transition.outage_ms().map(to_the_us),
            lost: LostReport {
                omits_transactions: transition.lost_transactions() != Some(&[]),
                ..transition.lost_by_clients().into()
            },
            lag_ms: transition.lost_time.map(|time| time.lag_ms),
            window_ms: transition.proven_lost_time().map(|time| time.window_ms),
            gates_lost_nothing: transition.lost_through_gates().is_nothing(),
            lost_transactions: transition.lost_transactions().map(<[String]>::to_vec),
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]
    use super::super::primary::tests::PLAIN;
    use super::*;
    use crate::evidence::tests::seen_by;
    use expect_test::expect;
    use primacy_core::{Finding, Loss};

    pub(crate) const NOW_US: u64 = 1_795_511_696_123_999;

    pub(crate) fn report() -> TransitionReport {
        let started = NOW_US - 190_000_000;
        let phase = |name: &str, after_us, us, note: &str| PhaseReport {
            name: name.into(),
            started_at: Stamp(started + after_us),
            ms: ms(us),
            note: note.into(),
        };
        TransitionReport {
            group: "features".into(),
            epoch: 42,
            from: Some("west-a".into()),
            to: "east-a".into(),
            cause: "death".into(),
            planned: false,
            requested_by: None,
            reason: None,
            evidence: vec![seen_by(1, Finding::EndedByEof)],
            proof: Some("detached".into()),
            proof_evidence: vec![seen_by(1, Finding::EndedByEof), seen_by(1, Finding::ConnectRefused)],
            rescued_from_node: Some(3),
            rescued_bytes: 12_288,
            orphaned_bytes: None,
            rewinds: vec![],
            orphaned_partitions: vec![],
            phases: vec![phase("fence", 0, 400, "detached"), phase("promote", 400, 1_100, "verified")],
            outcome: "settled".into(),
            failure: None,
            detected_at: Stamp(started - 21_300),
            started_at: Stamp(started),
            opened_at: Some(Stamp(started + 40_000)),
            detected_ms: 21.3,
            outage_ms: Some(61.3),
            lost: Loss::Exact(0).into(),
            lag_ms: None,
            window_ms: None,
            gates_lost_nothing: true,
            lost_transactions: Some(vec![]),
        }
    }

    fn rolled_back() -> TransitionReport {
        TransitionReport {
            epoch: 51,
            planned: true,
            cause: "operator".into(),
            requested_by: Some("ann@ops1".into()),
            reason: Some("kernel update".into()),
            evidence: Vec::new(),
            proof: None,
            proof_evidence: Vec::new(),
            rescued_from_node: None,
            rescued_bytes: 0,
            orphaned_bytes: None,
            rewinds: vec![],
            orphaned_partitions: vec![],
            outcome: "rolled_back".into(),
            failure: Some(
                "east-a did not read up to the end within 2s, and so the old primary was opened again".into(),
            ),
            ..report()
        }
    }

    #[test]
    fn the_json_has_the_documented_fields() {
        expect![[r#"{"group":"features","epoch":42,"from":"west-a","to":"east-a","cause":"death","planned":false,"requested_by":null,"reason":null,"evidence":["n1 (east): connection to west-a ended by EOF"],"proof":"detached","proof_evidence":["n1 (east): connection to west-a ended by EOF","n1 (east): west-a refuses connections"],"rescued_from_node":3,"rescued_bytes":12288,"orphaned_bytes":null,"orphaned_partitions":[],"phases":[{"name":"fence","started_at":"2026-11-24T09:11:46.123Z","ms":0.4,"note":"detached"},{"name":"promote","started_at":"2026-11-24T09:11:46.124Z","ms":1.1,"note":"verified"}],"outcome":"settled","failure":null,"detected_at":"2026-11-24T09:11:46.102Z","started_at":"2026-11-24T09:11:46.123Z","opened_at":"2026-11-24T09:11:46.163Z","detected_ms":21.3,"outage_ms":61.3,"lost":{"bytes":0,"records":null,"exact":true,"precision":"exact","estimated_bytes":null},"lag_ms":null,"window_ms":null,"gates_lost_nothing":true,"lost_transactions":[]}"#]]
            .assert_eq(&serde_json::to_string(&report()).unwrap());
    }

    #[test]
    fn the_history_shows_reasons_and_evidence() {
        expect![[r#"
            EPOCH  WHEN    CHANGE            CAUSE     OUTCOME      DETECTED  OUTAGE  LOST    WHY
               42  3m ago  west-a -> east-a  death     settled         21 ms   61 ms  0 lost  detached: connection to west-a ended by EOF (n1), west-a
                                                                                              refuses connections (n1)
                                                                                              12 KiB rescued from n3
                                                                                              fence 0.4 ms, promote 1.1 ms
               51  3m ago  west-a -> east-a  operator  rolled back     21 ms   61 ms  0 lost  ann@ops1: kernel update
                                                                                              east-a did not read up to the end within 2s, and so the old
                                                                                              primary was opened again
                                                                                              fence 0.4 ms, promote 1.1 ms
        "#]]
        .assert_eq(&history_text(&[report(), rolled_back()], NOW_US, PLAIN));
        assert_eq!(history_text(&[], NOW_US, PLAIN), "no transition yet\n");
    }

    #[test]
    fn a_summary_fits_into_a_cell() {
        let initial = TransitionReport { cause: "initial".into(), from: None, ..report() };
        let under_way =
            TransitionReport { opened_at: None, outage_ms: None, outcome: "waiting".into(), ..report() };
        let all = [report(), rolled_back(), initial, under_way].map(|report| report.summary(NOW_US));
        assert_eq!(
            all,
            [
                "3m ago  death  61 ms  0 lost",
                "3m ago  operator  61 ms  rolled back",
                "3m ago  initial",
                "3m ago  death  under way"
            ]
        );
    }

    #[test]
    fn the_conclusion_names_the_new_primary_and_the_price() {
        let planned = TransitionReport { planned: true, outage_ms: Some(2.9), ..report() };
        let lossy = TransitionReport { lost: Loss::Measured(12_400).into(), ..report() };
        expect![[r"
            features is served by east-a (east), epoch 42. Writes were refused for 2.9 ms, 0 lost.
            features is served by east-a, epoch 42. There was no primary for 61 ms, 0 lost through gates, up to 12 KiB lost otherwise."]]
        .assert_eq(&[planned.conclusion(Some("east")), lossy.conclusion(None)].join("\n"));
    }

    #[test]
    fn checks_are_counted_and_the_failed_ones_shown() {
        let check = |name: &str, passed, detail: &str| CheckReport {
            name: name.into(),
            passed,
            detail: detail.into(),
        };
        let checks =
            [check("primary_seen", true, "by 3 of 3 sites"), check("lag", false, "north-a is 12 MiB behind")];
        expect![[r"
            checks    1 passed
            checks    1 of 2 failed
              lag  FAILED  north-a is 12 MiB behind
            checks    1 of 2 failed
              primary_seen  ok      by 3 of 3 sites
              lag           FAILED  north-a is 12 MiB behind
        "]]
        .assert_eq(
            &[
                checks_text(&checks[..1], false, PLAIN),
                checks_text(&checks, false, PLAIN),
                checks_text(&checks, true, PLAIN),
            ]
            .concat(),
        );
        let progress = ProgressReport::Checks { checks: checks[..1].to_vec() };
        assert_eq!(
            serde_json::to_string(&progress).unwrap(),
            r#"{"progress":"checks","checks":[{"name":"primary_seen","passed":true,"detail":"by 3 of 3 sites"}]}"#
        );
        let phase = report().phases.remove(0);
        expect![[r#"{"progress":"phase","phase":{"name":"fence","started_at":"2026-11-24T09:11:46.123Z","ms":0.4,"note":"detached"}}"#]]
            .assert_eq(&serde_json::to_string(&ProgressReport::Phase { phase }).unwrap());
    }

    #[test]
    fn phases_are_aligned() {
        let lines: Vec<String> = report().phases.iter().map(PhaseReport::line).collect();
        expect![[r"
            fence      0.4 ms   detached
            promote    1.1 ms   verified"]]
        .assert_eq(&lines.join("\n"));
    }
}
