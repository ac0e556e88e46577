//! `status_is_true`: when nothing has changed for a while, `status` says that a gate serves if and only if its clients get
//! replies, and a gate that does not serve refuses its clients. No finding lacks its cause, and a full disk is named.

use super::SECOND_US;
use crate::net::ip_of;
use crate::whole::Scene;
use crate::whole::api::Report;
use crate::whole::fault::Kind;
use crate::whole::files::{member_name, number_of};
use crate::whole::gate_client::{self, Habit};
use crate::whole::redis::DiskFault;
use futures::future::join_all;
use primacy_core::state::findings::FindingKind;
use primacy_runtime::{sleep, timeout};
use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

const NAME: &str = "status_is_true";

/// A gate refuses within ten seconds.
const REST: Duration = Duration::from_secs(12);
/// What the clients got so long before and after the question counts.
const AROUND_US: u64 = 2 * SECOND_US;

/// The findings that stay for a while after their cause, or follow from the layout or from a routine change.
const LASTING: &str = "loss_in_backup backup_gap drill_failed failover_pauses majority_at_risk open_cluster primary_keeps_failing \
    site_keeps_failing standby_keeps_failing stops_with_one_site would_block would_miss writes_saved";

/// Lets the run rest, and compares. Returns the answer of `status`, if a node gave one.
pub(in crate::whole) async fn after_rest(scene: &Scene) -> Option<Report> {
    let (mut report, mut untruth) = compare(scene).await?;
    if untruth.is_some() {
        // The nodes may have changed something themselves, such as the primary.
        (report, untruth) = compare(scene).await?;
    }
    if let Some(text) = untruth {
        scene.violate(NAME, format!("{text}\n   {report}"));
    }
    Some(report)
}

async fn compare(scene: &Scene) -> Option<(Report, Option<String>)> {
    let (shut_out_before, ()) = tokio::join!(new_clients_fail(scene), sleep(REST));
    let from_us = scene.now_us() - AROUND_US;
    let report = scene.status().await?;
    let (shut_out, ()) = tokio::join!(new_clients_fail(scene), sleep(Duration::from_micros(AROUND_US)));
    scene.count("statuses_compared");
    let span = from_us..scene.now_us();
    let untruth = untruth_about_group(scene, &report, &span)
        .or_else(|| {
            (1..=scene.layout.members).find_map(|site| untruth_about_gate(scene, &report, site, &span))
        })
        .or_else(|| {
            shut_out
                .intersection(&shut_out_before)
                .find_map(|site| unnamed_refusal(scene, &report, *site, &span))
        })
        .or_else(|| without_cause(scene, &report))
        .or_else(|| unnamed_disk(scene, &report));
    Some((report, untruth))
}

/// The sites at whose gates a new client cannot log in.
async fn new_clients_fail(scene: &Scene) -> BTreeSet<u64> {
    let fails = async |site| {
        let connected = timeout(Duration::from_micros(AROUND_US), gate_client::connect(scene, site)).await;
        connected.ok().flatten().is_none().then_some(site)
    };
    join_all((1..=scene.layout.members).map(fails)).await.into_iter().flatten().collect()
}

/// A gate that serves only the clients that it has must be named.
fn unnamed_refusal(scene: &Scene, report: &Report, site: u64, span: &Range<u64>) -> Option<String> {
    let serves = flows(scene, span, |at| at == site)? && report.assessment.writes == "pass";
    let is_heard = report.cluster.nodes.iter().any(|node| node.id == site && node.reachable);
    let is_named = names_gate(report, FindingKind::RefusesConnections, site);
    (serves && is_heard && !is_named).then(|| format!("no finding says that new clients fail at n{site}"))
}

fn names_gate(report: &Report, kind: FindingKind, site: u64) -> bool {
    let host = ip_of(site).to_string();
    report.findings().any(|finding| finding.code == kind.word() && finding.detail.contains(&host))
}

/// Whether the clients at the sites that fit had writes acknowledged in each second of `span`, or in none. None for a mix.
fn flows(scene: &Scene, span: &Range<u64>, fits: impl Fn(u64) -> bool) -> Option<bool> {
    let checker = scene.cluster.checker();
    let has_write = |from_us| {
        checker.truth.history.within(&(from_us..from_us + SECOND_US)).iter().any(|it| fits(it.site))
    };
    let seconds: Vec<bool> =
        (span.start..=span.end - SECOND_US).step_by(SECOND_US as usize).map(has_write).collect();
    seconds.iter().all(|second| *second == seconds[0]).then_some(seconds[0])
}

fn untruth_about_group(scene: &Scene, report: &Report, span: &Range<u64>) -> Option<String> {
    let (said, own_view_of) = (report.assessment.writes.as_str(), report.cluster.own_view_of);
    let is_true = match (said, own_view_of) {
        ("unknown", Some(_)) => true,
        ("pass", _) => flows(scene, span, |_| true)?,
        // A node without a leader speaks only of what it sees.
        (_, Some(node)) => !flows(scene, span, |site| site == node)?,
        ("unknown", None) => flows(scene, span, |_| true).is_none(),
        (_, None) => !flows(scene, span, |_| true)?,
    };
    let has_gates = (1..=scene.layout.members).any(|site| scene.cluster.known().contains(&site));
    (!is_true && has_gates).then(|| format!("the clients find otherwise than `writes: {said}`"))
}

fn untruth_about_gate(scene: &Scene, report: &Report, site: u64, span: &Range<u64>) -> Option<String> {
    let serves = flows(scene, span, |at| at == site).filter(|_| scene.cluster.is_awake(site))?;
    // All clients of such a gate may be new ones.
    if names_gate(report, FindingKind::RefusesConnections, site) {
        let has_cause = scene.faults.all().iter().any(|active| active.fault.kind == Kind::ServerBacklog);
        return (!has_cause).then(|| format!("the gate of n{site} is said to refuse new clients"));
    }
    let waited_us = Habit::Hasty.patience().as_micros() as u64;
    // A node with a full disk ends every few seconds, and so closes the connections that wait for its start.
    let keeps_ending =
        scene.faults.all().iter().any(|it| it.fault.kind == Kind::HostDisk && it.sites == [site]);
    let checker = scene.cluster.checker();
    let mut given_up = checker.truth.history.unanswered.iter().filter(|request| request.site == site);
    if !serves
        && !keeps_ending
        && given_up.any(|request| request.began_us + waited_us > span.start + AROUND_US)
    {
        return Some(format!("the gate of n{site} neither serves nor refuses"));
    }
    let answers = report.cluster.nodes.iter().any(|node| node.id == site && node.reachable);
    if !answers || report.assessment.writes != "pass" || report.cluster.own_view_of.is_some() {
        return None;
    }
    let is_open = report.group.gates.iter().any(|gate| gate.node_id == site && gate.open);
    let is_named = names_gate(report, FindingKind::GateClosed, site);
    ((is_open && !is_named) != serves || (!serves && !is_named)).then(|| {
        format!(
            "the gate of n{site}: serves: {serves}, listed as open: {is_open}, named as closed: {is_named}"
        )
    })
}

fn without_cause(scene: &Scene, report: &Report) -> Option<String> {
    let is_calm = scene.faults.all().is_empty() && scene.cluster.checker().truth.removed.is_empty();
    // The gate of a removed node is a direct client. The operator leaves that node on if the removal gave no answer.
    let known = scene.cluster.known();
    let is_removed = |node: &u64| report.cluster.nodes.iter().all(|member| member.id != *node);
    let may_have_stray_gate =
        scene.cluster.checker().truth.removed.iter().any(|node| known.contains(node) && is_removed(node));
    let is_of_damage = |code: &str| {
        matches!(code, "backup_damaged" | "restore_test_failed" | "restore_unfinished")
            && scene.store.is_spoilt()
    };
    let lacks_cause = |code: &str, severity: &str| {
        (code == "direct_client" && !may_have_stray_gate)
            || (is_calm
                && severity != "note"
                && !is_of_damage(code)
                && !LASTING.split_whitespace().any(|known| known == code))
    };
    // A group that waits for an operator has further findings.
    let found = report.findings().find(|finding| lacks_cause(&finding.code, &finding.severity));
    let found = found.filter(|_| report.assessment.writes == "pass");
    found.map(|finding| format!("{} has no cause", finding.code))
}

/// A node whose own disk is full ends, and can tell nothing.
fn unnamed_disk(scene: &Scene, report: &Report) -> Option<String> {
    let [active] = &scene.faults.all()[..] else { return None };
    let site = active.sites[0];
    let is_member = scene.group()?.spec.members.iter().any(|member| number_of(&member.site) == site);
    let is_full =
        active.fault.kind == Kind::ServerDisk(DiskFault::Full) && is_member && scene.cluster.is_awake(site);
    let names = [member_name(site)?.to_string(), ip_of(site).to_string()];
    let names_it = |text: &str| text.contains("disk") && names.iter().any(|name| text.contains(name));
    let is_named = report
        .findings()
        .any(|it| names_it(&it.detail) || it.remedies.iter().any(|remedy| names_it(&remedy.text)));
    let is_harmless =
        report.assessment.findings.iter().all(|finding| finding.member.as_ref() != Some(&names[0]));
    (is_full && !is_named && !is_harmless).then(|| format!("no finding names the full disk of {}", names[0]))
}
