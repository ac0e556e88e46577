//! The elements that several pages use.

use crate::params::{Params, link};
use maud::{Html, html};
use primacy_show::Stamp;
use primacy_show::recovery::date;
use primacy_show::screen::table::Tone;
use primacy_show::screen::units::{ago, count};
use primacy_show::transition::CheckReport;

const ROWS_MAX: usize = 20;

pub(crate) fn class(tone: Tone) -> &'static str {
    match tone {
        Tone::Plain | Tone::Faint => "plain",
        Tone::Good => "good",
        Tone::Busy => "warn",
        Tone::Bad => "bad",
    }
}

/// A state by its word, a shape and a colour.
pub(crate) fn badge(tone: Tone, word: &str) -> Html {
    html! { span.badge.(class(tone)) { (word.replace('_', " ")) } }
}

pub(crate) fn either(is_good: bool, good: &str, bad: &str) -> Html {
    if is_good { badge(Tone::Good, good) } else { badge(Tone::Bad, bad) }
}

pub(crate) fn notice(tone: Tone, title: &str, body: &Html) -> Html {
    html! { div.notice.(class(tone)) { strong.badge { (title) } div { (body) } } }
}

/// A message of a node, in which commands and sections are set as code. Other backticks may be those of a user, and stay.
pub(crate) fn prose(text: &str) -> Html {
    let is_code = |part: &str| part.starts_with("primacy ") || part.starts_with('[');
    let parts: Vec<_> = text.split('`').collect();
    html! {
        (parts[0])
        @for pair in parts[1..].chunks(2) {
            @match pair {
                [quoted, rest] if is_code(quoted) => { code { (quoted) } (rest) },
                _ => { "`" (pair.join("`")) },
            }
        }
    }
}

pub(crate) fn or_dash(text: Option<String>) -> String {
    text.unwrap_or_else(|| "–".to_owned())
}

pub(crate) fn when(now_us: u64, at: Stamp) -> Html {
    html! { time datetime=(at) title={ (date(at)) " UTC" } { (ago(now_us, at.0)) } }
}

/// A link to the page of a group or of a site.
pub(crate) fn named(page: &str, name: &str) -> Html {
    html! { a.name href=(link(page, &[("name", name)])) { (name) } }
}

/// `empty` stands in the place of no rows. A wide table scrolls by itself, also by keyboard.
pub(crate) fn table(label: &str, columns: &[&str], empty: &str, rows: &Html) -> Html {
    html! {
        @if rows.clone().into_string().is_empty() { p.card.empty { (prose(empty)) } } @else {
            div.table role="group" aria-label=(label) tabindex="0" {
                table {
                    thead { tr { @for column in columns { th scope="col" { (column) } } } }
                    tbody { (rows) }
                }
            }
        }
    }
}

/// The failed ones first.
pub(crate) fn checks(checks: &[CheckReport]) -> Html {
    let (passed, failed): (Vec<_>, Vec<_>) = checks.iter().partition(|check| check.passed);
    let rows = html! {
        @for check in failed.iter().chain(&passed) {
            tr {
                td { (either(check.passed, "passed", "failed")) }
                td.text { @for line in check.detail.lines() { div { (prose(line)) } } }
                td.soft { code { (check.name) } }
            }
        }
    };
    table("Checks", &["Result", "Finding", "Rule"], "Nothing was checked.", &rows)
}

/// The page of `all` that the field `key` names, and the links to its neighbours. These lead to the element `key`.
pub(crate) fn paged<'a, T>(all: &'a [T], params: &Params, key: &str) -> (&'a [T], Html) {
    let pages = all.len().div_ceil(ROWS_MAX).max(1);
    let page = (params.number(key).unwrap_or(1) as usize).clamp(1, pages);
    let (from, to) = ((page - 1) * ROWS_MAX, all.len().min(page * ROWS_MAX));
    let href = |page: usize| format!("{}#{key}", params.with(key, &page.to_string()));
    let links = html! {
        @if pages > 1 {
            div.pager {
                span.soft { (from + 1) " to " (to) " of " (count(all.len() as u64)) }
                @if page > 1 { a.button href=(href(page - 1)) { "Previous" } }
                @if page < pages { a.button href=(href(page + 1)) { "Next" } }
            }
        }
    };
    (&all[from..to], links)
}

pub(crate) fn field(params: &Params, label: &str, key: &str, kind: &str) -> Html {
    html! { label { (label) input type=(kind) name=(key) value=(params.text(key)); } }
}

/// `unset` names the choice of no value.
pub(crate) fn select(params: &Params, label: &str, key: &str, unset: &str, values: &[&str]) -> Html {
    html! {
        label { (label) select name=(key) {
            option value="" { (unset) }
            @for value in values { option selected[params.text(key) == *value] { (value) } }
        } }
    }
}

/// Whether the text has what is searched for, in any case.
pub(crate) fn is_found(params: &Params, text: &str) -> bool {
    let wanted = params.text("q");
    wanted.is_empty() || text.to_lowercase().contains(&wanted.to_lowercase())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_commands_become_code() {
        assert_eq!(
            prose("`primacy status` `<a>` `").into_string(),
            "<code>primacy status</code> `&lt;a&gt;` `"
        );
    }

    #[test]
    fn a_page_of_a_list_stays_within_it_and_its_links_keep_the_search() {
        let all: Vec<_> = (0..45).collect();
        let page = |query| paged(&all, &Params::parse(query), "rows");
        assert_eq!(
            ["rows=0", "rows=x", "rows=2", "rows=999"].map(|query| page(query).0),
            [&all[..20], &all[..20], &all[20..40], &all[40..]]
        );
        assert!(page("q=%22a").1.into_string().contains("href=\"?q=%22a&amp;rows=2#rows\""));
        assert_eq!(paged(&all[..0], &Params::default(), "rows").0, [0; 0]);
    }
}
