//! Why a request gets no page, or has no effect.

use crate::layout;
use crate::parts::{notice, prose};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use maud::{Html, html};
use primacy_show::screen::table::Tone;
use primacy_wire::{Refusal, WireError};
use tonic::{Code, Status};

#[derive(Clone, Debug)]
pub(crate) struct Problem {
    pub(crate) status: StatusCode,
    pub(crate) message: String,
}

impl Problem {
    pub(crate) fn new(status: StatusCode, message: impl Into<String>) -> Problem {
        Problem { status, message: message.into() }
    }

    pub(crate) fn invalid(message: impl Into<String>) -> Problem {
        Problem::new(StatusCode::BAD_REQUEST, message)
    }

    pub(crate) fn forbidden(message: impl Into<String>) -> Problem {
        Problem::new(StatusCode::FORBIDDEN, message)
    }

    pub(crate) fn missing(what: &str, name: &str) -> Problem {
        Problem::new(StatusCode::NOT_FOUND, format!("there is no {what} {name:?} that you may see"))
    }

    pub(crate) fn unavailable(message: impl Into<String>) -> Problem {
        Problem::new(StatusCode::SERVICE_UNAVAILABLE, message)
    }

    pub(crate) fn title(&self) -> &'static str {
        match self.status {
            StatusCode::NOT_FOUND => "Not found",
            StatusCode::SERVICE_UNAVAILABLE => "Not available now",
            StatusCode::GATEWAY_TIMEOUT => "The outcome is unknown",
            _ => "Refused",
        }
    }

    pub(crate) fn notice(&self) -> Html {
        html! { div role="alert" { (notice(Tone::Bad, self.title(), &prose(&self.message))) } }
    }

    pub(crate) fn page(&self) -> layout::Page {
        let body = html! {
            h1 { (self.title()) } p.card { (prose(&self.message)) } p { a href="./" { "Go to the overview" } }
        };
        layout::Page { title: self.title().to_owned(), body }
    }
}

impl From<Status> for Problem {
    fn from(status: Status) -> Problem {
        let code = match status.code() {
            Code::Unauthenticated => StatusCode::UNAUTHORIZED,
            Code::PermissionDenied => StatusCode::FORBIDDEN,
            Code::NotFound => StatusCode::NOT_FOUND,
            Code::InvalidArgument => StatusCode::BAD_REQUEST,
            Code::FailedPrecondition => StatusCode::CONFLICT,
            Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
            _ => StatusCode::SERVICE_UNAVAILABLE,
        };
        Problem::new(code, status.message())
    }
}

impl From<Refusal> for Problem {
    fn from(refusal: Refusal) -> Problem {
        Status::from(refusal).into()
    }
}

impl From<WireError> for Problem {
    fn from(error: WireError) -> Problem {
        Problem::unavailable(format!("this node does not understand the leader ({error}); update it"))
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        (self.status, layout::plain(&self.page())).into_response()
    }
}
