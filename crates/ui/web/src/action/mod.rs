//! Actions: GET shows the dry run, and POST carries out what was shown.

mod call;
mod form;
mod request;

pub(crate) use request::Verb;

use crate::layout;
use crate::params::{Params, link};
use crate::parts::prose;
use crate::problem::Problem;
use crate::visit::Visit;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Redirect, Response};
use maud::{Html, html};
use primacy_core::Scope;
use request::Action;

pub(crate) async fn preview(visit: Visit) -> Response {
    show(&visit, &visit.params, None).await
}

pub(crate) async fn perform(visit: Visit, body: String) -> Response {
    let form = Params::parse(&body);
    let performed = async {
        visit.check_not_anonymous()?;
        let action = Action::new(&visit, &form)?;
        action.check_confirmed()?;
        // The API checks the role, so that a refusal is in the audit trail.
        call::perform(&action).await
    };
    match Box::pin(performed).await {
        Ok(next) => Redirect::to(&next).into_response(),
        Err(problem) => show(&visit, &form, Some(problem)).await,
    }
}

/// A link to the dry run, or a disabled button.
pub(crate) fn button(visit: &Visit, verb: Verb, subject: &str, scope: Scope<'_>) -> Html {
    html! {
        @match visit.check_may_act(scope) {
            Ok(()) => {
                a.button href=(link("act", &[("do", verb.word()), ("name", subject)])) { (verb.label()) "…" }
            },
            Err(problem) => { button disabled title=(problem.message) { (verb.label()) "…" } },
        }
    }
}

/// Says why they are disabled.
pub(crate) fn buttons(visit: &Visit, verbs: &[Verb], subject: &str, scope: Scope<'_>) -> Html {
    html! {
        div.buttons { @for verb in verbs { (button(visit, *verb, subject, scope)) } }
        @if let Err(problem) = visit.check_may_act(scope) {
            p.small.whole { "No actions: " (prose(&problem.message)) "." }
        }
    }
}

/// The form with a new dry run, below the refusal of the last attempt.
async fn show(visit: &Visit, params: &Params, refusal: Option<Problem>) -> Response {
    let shown = async {
        let action = Action::new(visit, params)?;
        action.check_permitted()?;
        Ok::<_, Problem>(form::page(&action, &call::dry_run(&action).await?, refusal.as_ref()))
    };
    let shown = Box::pin(shown).await;
    let (status, page) = match (shown, refusal) {
        (Ok(page), refusal) => (refusal.map_or(StatusCode::OK, |refusal| refusal.status), page),
        (Err(_), Some(problem)) | (Err(problem), None) => (problem.status, problem.page()),
    };
    (status, layout::document(visit, &page, None)).into_response()
}
