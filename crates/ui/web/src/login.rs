//! Trades a token for a cookie.
//!
//! The cookie is a random number. The node keeps the token in memory and checks it with each request, so a token that
//! is revoked ends its sessions at once.

use crate::Web;
use crate::layout::{self, Page};
use crate::params::Params;
use crate::problem::Problem;
use crate::security::text;
use axum::extract::State;
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Redirect, Response};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use maud::html;
use parking_lot::Mutex;
use primacy_core::{Moment, Token};
use primacy_runtime::now;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use zeroize::Zeroizing;

/// A further login ends the oldest session of the same token, and never that of another.
const SESSIONS_OF_TOKEN_MAX: usize = 64;

/// The end and the token of each session, by the hash of its cookie.
#[derive(Default)]
pub(crate) struct Sessions(Mutex<BTreeMap<String, (Moment, Zeroizing<String>)>>);

impl Sessions {
    fn open(&self, id: &str, token: &str, at: Moment, lasts: Duration) {
        let mut sessions = self.0.lock();
        sessions.retain(|_, (ends_at, _)| at < *ends_at);
        let same = || sessions.iter().filter(|(_, (_, of))| of.as_str() == token);
        let oldest = same().min_by_key(|(_, (ends_at, _))| *ends_at).map(|(key, _)| key.clone());
        if let Some(oldest) = oldest.filter(|_| same().count() >= SESSIONS_OF_TOKEN_MAX) {
            sessions.remove(&oldest);
        }
        sessions.insert(Token::hash_of(id), (at.after(lasts), token.to_owned().into()));
    }

    fn token(&self, id: &str, at: Moment) -> Option<Zeroizing<String>> {
        self.0
            .lock()
            .get(&Token::hash_of(id))
            .filter(|(ends_at, _)| at < *ends_at)
            .map(|(_, token)| token.clone())
    }
}

/// The token of the request's session.
pub(crate) fn token(web: &Web, headers: &HeaderMap) -> Option<Zeroizing<String>> {
    session_ids(web, headers).find_map(|id| web.sessions.token(id, now()))
}

pub(crate) async fn form(State(web): State<Arc<Web>>, request: Parts) -> Response {
    layout::plain(&page(&web, &request, "", None)).into_response()
}

/// The form in the place of a page that its visitor may not see.
pub(crate) fn required(web: &Web, request: &Parts, problem: &Problem) -> Response {
    let wanted = request.uri.path_and_query();
    let had_session = !request.method.is_safe() || session_ids(web, &request.headers).next().is_some();
    let ended = Problem::invalid("your session has ended, and nothing was changed; log in again");
    let shown = match problem.status {
        StatusCode::UNAUTHORIZED => had_session.then_some(&ended),
        _ => Some(problem),
    };
    let next = wanted.map_or("", |path| path.as_str().trim_start_matches('/'));
    (problem.status, layout::plain(&page(web, request, next, shown))).into_response()
}

pub(crate) async fn log_in(State(web): State<Arc<Web>>, request: Parts, body: String) -> Response {
    let form = Params::parse(&body);
    match open(&web, &request, form.text("token")) {
        Ok(id) => redirect(&web, &own_page(form.text("next")), &id, web.options.session),
        Err(problem) => {
            (problem.status, layout::plain(&page(&web, &request, form.text("next"), Some(&problem))))
                .into_response()
        }
    }
}

pub(crate) async fn log_out(State(web): State<Arc<Web>>, headers: HeaderMap) -> Response {
    for id in session_ids(&web, &headers) {
        web.sessions.0.lock().remove(&Token::hash_of(id));
    }
    redirect(&web, "login", "", Duration::ZERO)
}

fn open(web: &Web, request: &Parts, token: &str) -> Result<String, Problem> {
    let visitor = web.backend.admit(&request.extensions, Some(token))?;
    let identity = visitor.identity().ok_or_else(|| Problem::invalid("this node knows no tokens"))?;
    let random = ring::rand::generate::<[u8; 32]>(&ring::rand::SystemRandom::new());
    let random = random.map_err(|_| Problem::unavailable("this node gets no random numbers; use another"))?;
    let id = BASE64_URL_SAFE_NO_PAD.encode(random.expose());
    web.sessions.open(&id, token, now(), web.options.session);
    tracing::info!(%identity, "logged in to the web page");
    Ok(id)
}

/// Browsers share cookies between the ports of a host, so the name has the node.
fn cookie_prefix(web: &Web) -> String {
    format!("__Secure-primacy-{}=", web.options.node.0)
}

/// The other cookies of the host may have any bytes, and a proxy may send each in its own header.
fn session_ids<'a>(web: &Web, headers: &'a HeaderMap) -> impl Iterator<Item = &'a str> {
    let prefix = cookie_prefix(web);
    let pairs = headers
        .get_all(header::COOKIE)
        .into_iter()
        .flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
    pairs.filter_map(move |pair| std::str::from_utf8(pair).ok()?.trim().strip_prefix(&prefix))
}

/// Without `Path`, the browser limits the cookie to the prefix of a proxy.
fn redirect(web: &Web, to: &str, id: &str, lasts: Duration) -> Response {
    let cookie =
        format!("{}{id}; Max-Age={}; Secure; HttpOnly; SameSite=Strict", cookie_prefix(web), lasts.as_secs());
    ([(header::SET_COOKIE, cookie)], Redirect::to(to)).into_response()
}

/// A link that cannot leave the page.
fn own_page(next: &str) -> String {
    let is_own = next.chars().take_while(|c| *c != '?').all(|c| c.is_ascii_lowercase())
        && next.chars().all(|c| c.is_ascii_graphic());
    format!("./{}", if is_own { next } else { "" })
}

fn page(web: &Web, request: &Parts, next: &str, problem: Option<&Problem>) -> Page {
    let secure = format!("https://{}/", text(&request.headers, header::HOST));
    let body = html! {
        h1 { "Log in" }
        @if let Some(problem) = problem { (problem.notice()) }
        @if !web.options.has_logins {
            p.card {
                "This node has no " code { "[tls]" } ", and so no logins. " a href="./" { "Go to the overview" }
            }
        } @else if !web.backend.is_tls(&request.extensions) {
            p.card { "A login needs TLS. Open " a href=(secure) { (secure) } "." }
        } @else {
            form.card.stack method="post" action="login" {
                input type="hidden" name="next" value=(next);
                label {
                    "Token" input type="password" name="token"
                    required autofocus autocomplete="current-password";
                }
                div { button.primary { "Log in" } }
            }
            p.soft {
                "An admin creates a token with " code { "primacy access token NAME ROLE" }
                ". A browser with your client certificate needs none."
            }
            // A strict cookie is not sent along a link from another site.
            @if text(&request.headers, header::HeaderName::from_static("sec-fetch-site")) == "cross-site" {
                p { "Logged in already? " a href=(own_page(next)) { "Continue" } }
            }
        }
    };
    Page { title: "Log in".to_owned(), body }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_hours(1);

    #[test]
    fn a_session_ends_with_its_time_or_by_further_logins_of_its_own_token() {
        let sessions = Sessions::default();
        sessions.open("first", "quiet", Moment(0), HOUR);
        for n in 0..=SESSIONS_OF_TOKEN_MAX as u64 {
            sessions.open(&n.to_string(), "busy", Moment(n), HOUR);
        }
        assert_eq!(
            ["first", "0", "1"].map(|id| sessions.token(id, Moment(100)).is_some()),
            [true, false, true]
        );
        assert!(sessions.token("first", Moment(0).after(HOUR)).is_none());
    }

    #[test]
    fn a_login_leads_only_to_the_page_itself() {
        assert_eq!(own_page("group?name=a"), "./group?name=a");
        for foreign in ["//example.com", "https://example.com", "../other", "\\example.com", "group?\r\nx: y"]
        {
            assert_eq!(own_page(foreign), "./", "{foreign}");
        }
    }
}
