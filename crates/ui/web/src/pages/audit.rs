//! The audit trail of this node, the newest entry first.
//!
//! The API reads forwards. So the search goes backwards in windows, which grow while the node finds little in them.

use crate::layout::Page;
use crate::params::{Params, Period};
use crate::parts::{badge, field, is_found, named, notice, select, table};
use crate::problem::Problem;
use crate::visit::Visit;
use maud::{Html, html};
use primacy_core::{AccessRole, ActOutcome, AuditEntry, Scope};
use primacy_show::Stamp;
use primacy_show::recovery::date;
use primacy_show::screen::table::Tone;
use primacy_wire::v1;
use std::time::Duration;

const ROWS_MAX: usize = 50;
/// One page begins no further window after it has read so many entries.
const READ_MAX: usize = 20_000;
/// A row names so many groups.
const GROUPS_MAX: usize = 3;

pub(super) async fn page(visit: &Visit) -> Result<Page, Problem> {
    visit.check_role(AccessRole::Viewer, Scope::Cluster)?;
    let params = &visit.params;
    let before = params.number("before").unwrap_or(u64::MAX).min(visit.committed.audit_last + 1);
    let key = format!("audit {before} {params:?}");
    let list = visit.web.fragments.get(key, Duration::from_mins(1), list(visit, before)).await;
    let body = html! {
        h1 { "Audit" }
        form.card.filter role="search" {
            (field(params, "Action or reason", "q", "search")) (field(params, "Person", "by", "text"))
            (field(params, "Group", "group", "text"))
            (select(params, "Outcome", "outcome", "any", &["done", "begun", "waiting", "refused"]))
            (field(params, "From", "since", "date")) (field(params, "To", "until", "date"))
            button { "Search" }
        }
        (list.unwrap_or_else(|problem| problem.notice()))
    };
    Ok(Page { title: "Audit".to_owned(), body })
}

#[derive(Default)]
struct Search {
    /// The newest first.
    found: Vec<AuditEntry>,
    read: usize,
    missing_until_us: Option<u64>,
}

async fn list(visit: &Visit, mut before: u64) -> Result<Html, Problem> {
    let (params, mut search, mut window) = (&visit.params, Search::default(), ROWS_MAX as u64);
    while before > 1 && search.found.len() < ROWS_MAX && search.read < READ_MAX {
        let from = before.saturating_sub(window).max(1);
        search.add(visit, from, before).await?;
        (before, window) = (from, window.saturating_mul(4));
    }
    let older = search.found.get(ROWS_MAX - 1).map_or(before, |last| last.number);
    let empty =
        if older > 1 { "None of these entries matches. Older ones may." } else { "No entry matches." };
    Ok(html! {
        @if let Some(until_us) = search.missing_until_us {
            (notice(Tone::Busy, "Entries may be missing", &html! {
                "No node that answers has all entries up to " (date(Stamp(until_us))) "."
            }))
        }
        (entries(&search.found, empty))
        div.pager {
            @if params.number("before").is_some() { a.button href=(params.with("before", "")) { "Newest" } }
            @if older > 1 { a.button href=(params.with("before", &older.to_string())) { "Older" } }
        }
    })
}

pub(super) fn entries(entries: &[AuditEntry], empty: &str) -> Html {
    let columns = ["Entry", "Time", "Person", "Action", "Groups", "Outcome", "Detail"];
    table("Audit trail", &columns, empty, &html! { @for entry in entries { (row(entry)) } })
}

impl Search {
    async fn add(&mut self, visit: &Visit, mut from: u64, before: u64) -> Result<(), Problem> {
        let params = &visit.params;
        let Period { since_us, until_us } = params.period()?;
        while from < before {
            let (group, by) = (params.optional("group"), params.optional("by"));
            let request =
                v1::AuditRequest { from, local: true, since_us: since_us.unwrap_or(0), until_us, group, by };
            let page = visit.access().audit(request).await?.into_inner();
            from = page.entries.last().map_or(before, |last| last.number + 1);
            self.read += page.entries.len();
            self.missing_until_us = self.missing_until_us.max(page.missing_until_us);
            for entry in page.entries.into_iter().filter(|entry| entry.number < before) {
                self.found.extend(Some(entry.try_into()?).filter(|entry| is_wanted(params, entry)));
            }
            self.found.sort_by_key(|entry| std::cmp::Reverse(entry.number));
            self.found.truncate(ROWS_MAX);
        }
        Ok(())
    }
}

fn is_wanted(params: &Params, AuditEntry { act, .. }: &AuditEntry) -> bool {
    ["", act.outcome.word()].contains(&params.text("outcome"))
        && [&act.action, &act.detail].into_iter().chain(&act.emergency).any(|text| is_found(params, text))
}

fn row(AuditEntry { number, act, .. }: &AuditEntry) -> Html {
    let tone = match act.outcome {
        ActOutcome::Done => Tone::Good,
        ActOutcome::Begun | ActOutcome::Waiting => Tone::Plain,
        ActOutcome::Refused => Tone::Bad,
    };
    html! {
        tr id={ "entry-" (number) } {
            td.soft { (number) } td { (date(Stamp(act.at.0))) }
            td { span.name { (act.by) @if !act.proven { span.soft { " (unproven)" } } } }
            td { (act.action) }
            td {
                @for group in act.groups.iter().take(GROUPS_MAX) { div { (named("group", group.as_str())) } }
                @if act.groups.len() > GROUPS_MAX { "and " (act.groups.len() - GROUPS_MAX) " more" }
            }
            td { (badge(tone, act.outcome.word())) }
            td.text {
                (act.detail)
                @if let Some(by) = &act.approved_by { p { strong { "approved by " (by) } } }
                @if let Some(reason) = &act.emergency { p { (badge(Tone::Bad, "emergency")) " " (reason) } }
            }
        }
    }
}
