//! The requests that wait for a second person.

use crate::action::{self, Verb};
use crate::layout::Page;
use crate::parts::{field, is_found, paged};
use crate::visit::Visit;
use maud::{Html, html};
use primacy_core::Scope;
use primacy_core::state::findings::Rule;
use primacy_show::screen::units::millis;
use primacy_show::{ms, word};
use primacy_wire::{Refusal, v1};

/// A decision is recent among so many entries of the audit trail.
const ENTRIES_MAX: usize = 100;

pub(super) fn page(visit: &Visit) -> Page {
    let (params, all) = (&visit.params, &visit.committed.access.approvals);
    let is_wanted = |a: &&v1::Approval| {
        [&a.id, &a.requested_by, &a.action, &a.detail]
            .into_iter()
            .chain(&a.groups)
            .any(|text| is_found(params, text))
    };
    let found: Vec<_> = all.iter().filter(is_wanted).collect();
    let (shown, pager) = paged(&found, params, "requests");
    let body = html! {
        div.heading {
            h1 { "Approvals" }
            form.filter role="search" {
                (field(params, "Group, person or action", "q", "search")) button { "Search" }
            }
        }
        section #requests {
            @if found.is_empty() {
                p.card.empty {
                    @if all.is_empty() { "No request waits for an approval." } @else { "No request matches." }
                }
            }
            @for approval in shown {
                @let is_own = visit.committed.access.caller.as_ref() == Some(&approval.requested_by);
                @let refusal = visit.visitor.check_approval(&approval.id).err();
                @let is_outdated = matches!(&refusal, Some(Refusal::Rule { code, .. }) if code == Rule::StaleEpoch.word());
                @let verbs: &[Verb] = if refusal.is_some() { &[Verb::Reject] } else { &[Verb::Approve, Verb::Reject] };
                article.card.stack id={ "request-" (approval.id) } {
                    (request(visit, approval))
                    @if let Some(refusal) = refusal.filter(|_| is_outdated || !is_own) {
                        p { strong { "You cannot approve it: " } (refusal) }
                    } @else if is_own {
                        p {
                            strong { "Nothing has changed yet. " }
                            "Your request waits for a second person: send them the address of this page."
                        }
                    }
                    (action::buttons(visit, verbs, &approval.id, Scope::Some))
                }
            }
            (pager)
        }
        section #decisions {
            h2 { "Recent decisions" }
            (super::audit::entries(&visit.visitor.decisions(ENTRIES_MAX), "None. The audit trail has earlier ones."))
        }
    };
    Page { title: "Approvals".to_owned(), body }
}

pub(crate) fn request(visit: &Visit, approval: &v1::Approval) -> Html {
    html! {
        h2 { (approval.requested_by) " requests: " (approval.action) " " (approval.groups.join(", ")) }
        p { (approval.detail) }
        p.small {
            "Request " (approval.id) " needs a second "
            (word(Some(approval.role().as_str_name()), "ACCESS_ROLE_"))
            " with a client certificate. It ends in "
            (millis(ms(approval.ends_at_us.saturating_sub(visit.now_us)))) "."
        }
    }
}
