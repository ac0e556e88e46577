//! The page of an action. It is not updated: the visitor confirms what it shows.

use super::call::DryRun;
use super::request::{Action, REASON_CHARS_MAX, Subject, Verb};
use crate::layout::Page;
use crate::pages::{approvals, run};
use crate::params::link;
use crate::parts::{checks, notice, prose, select};
use crate::problem::Problem;
use maud::{Html, html};
use primacy_core::state::findings::Rule;
use primacy_show::screen::table::Tone;

/// The checks that say what would happen.
const DECISIVE: [&str; 5] = [
    Rule::HostIsOff.word(),
    Rule::Warning.word(),
    Rule::Candidate.word(),
    Rule::LossOverBudget.word(),
    "approval",
];

pub(super) fn page(action: &Action<'_>, dry: &DryRun, refusal: Option<&Problem>) -> Page {
    let title = format!("{} {}", action.verb.label(), action.name);
    let body = html! {
        div {
            h1 { (title) }
            p.soft { (action.verb.effect()) }
        }
        @if let Some(refusal) = refusal { (refusal.notice()) }
        div.columns.action #action {
            div.stack {
                @if let Subject::Request(approval) = action.subject {
                    div.card.stack { (approvals::request(action.visit, approval)) }
                    @if action.verb == Verb::Approve { (result(dry)) }
                } @else {
                    (options(action))
                    (result(dry))
                    @if let Some(plan) = &dry.plan { (run::steps(plan, action.params)) }
                    (checks(&dry.checks))
                }
            }
            (confirmation(action, dry, refusal.is_some()))
        }
    };
    Page { title, body }
}

fn subject(action: &Action<'_>) -> Html {
    html! {
        input type="hidden" name="do" value=(action.verb.word());
        input type="hidden" name="name" value=(action.name);
    }
}

fn options(action: &Action<'_>) -> Html {
    html! {
        form.card.filter #options action="act" autocomplete="off" {
            (subject(action))
            @for flag in action.flags() {
                @match &flag.choices {
                    Some((unset, values)) => (select(action.params, flag.label, flag.name, unset, values)),
                    None => {
                        label.whole {
                            input type="checkbox" name=(flag.name) checked[action.params.is_on(flag.name)];
                            span { (flag.label) " " code { "--" (flag.name) } }
                        }
                    },
                }
            }
            button { "Check again" }
        }
    }
}

fn result(dry: &DryRun) -> Html {
    let (tone, title) = if dry.refusal.is_some() {
        (Tone::Bad, "The dry run is refused")
    } else {
        (Tone::Good, "The dry run has passed")
    };
    let body = html! {
        @if let Some(why) = &dry.refusal { p { (prose(why)) } }
        @if let Some(primary) = dry.group.as_ref().and_then(|group| group.status.primary()) {
            p {
                "The primary is " strong { (primary.member) }
                " at " (primary.site) ", and is " (primary.health) ". The epoch is " (dry.epoch) "."
            }
        }
        @for check in dry.checks.iter().filter(|check| check.passed && DECISIVE.contains(&check.name.as_str())) {
            p { strong { (check.detail) } }
        }
    };
    html! { div role="status" { (notice(tone, title, &body)) } }
}

/// `is_repeated`: the fields are those that the visitor has sent. A link fills in neither the reason nor the name.
fn confirmation(action: &Action<'_>, dry: &DryRun, is_repeated: bool) -> Html {
    let back = match action.subject {
        Subject::Group(_) => link("group", &[("name", action.name)]),
        Subject::Site => link("site", &[("name", action.name)]),
        Subject::Request(_) => "approvals".to_owned(),
    };
    let address = link("act", &[("do", action.verb.word()), ("name", action.name)]);
    let typed = action.confirmation();
    html! {
        form.card.stack #confirmation method="post" action=(address) autocomplete="off" {
            h2 { "Confirm" }
            div hidden {
                (subject(action))
                input type="hidden" name="epoch" value=(dry.epoch);
                input type="hidden" name="shown" value=[dry.to.as_ref()];
                input type="hidden" name="paused" value=[dry.paused_at_us()];
                @for flag in action.flags() {
                    input type="hidden" name=(flag.name) value=(action.params.text(flag.name));
                }
            }
            label {
                "Reason, for the audit trail"
                input name="reason" required maxlength=(REASON_CHARS_MAX)
                    value=[is_repeated.then(|| action.params.text("reason"))];
            }
            @if let Some(name) = typed {
                label #typed {
                    span { "This can lose data. Type " strong { (name) } " to confirm" }
                    input name="confirm" required autocapitalize="off" spellcheck="false";
                }
            }
            div.buttons {
                button.primary.danger[typed.is_some()] disabled[dry.refusal.is_some()] { (action.verb.label()) }
                a.button href=(back) { "Cancel" }
            }
            p.small { "The same on the command line:" }
            code.command {
                @for word in action.command().split(' ') { span { (word) } " " }
                @if !matches!(action.verb, Verb::Resume | Verb::Approve | Verb::Reject) {
                    span #reason-flag data-script {}
                }
            }
        }
    }
}
