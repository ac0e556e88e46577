//! Keeps other web sites from reading the page, and from acting in the name of its visitors.
//!
//! A browser shows its client certificate whichever site has caused the request. So the check of `Origin` protects
//! actions, not the cookie alone. The check of `Host` refuses a foreign name that resolves to this node.

use crate::{Options, Web};
use axum::extract::{Request, State};
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use std::net::IpAddr;
use std::sync::Arc;

const HEADERS: [(&str, &str); 6] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
         form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
    ),
    ("cache-control", "no-store"),
    ("cross-origin-resource-policy", "same-origin"),
    // With `no-referrer`, browsers would hide the origin of the page's own forms.
    ("referrer-policy", "same-origin"),
    ("x-content-type-options", "nosniff"),
    ("x-frame-options", "DENY"),
];

pub(crate) async fn protect(State(web): State<Arc<Web>>, request: Request, next: Next) -> Response {
    let (host, origin) = (text(request.headers(), header::HOST), text(request.headers(), header::ORIGIN));
    let scheme = if web.backend.is_tls(request.extensions()) { "https" } else { "http" };
    let is_own =
        origin == format!("{scheme}://{host}") || web.options.origins.iter().any(|own| own == origin);
    let remedy = "If that is an address of this page, add it to origins in [web] of node.toml.";
    let mut response = if !is_known_host(&web.options, host) {
        (StatusCode::MISDIRECTED_REQUEST, format!("This node does not serve the host {host:?}. {remedy}\n"))
            .into_response()
    } else if !request.method().is_safe() && !is_own {
        (
            StatusCode::FORBIDDEN,
            format!("Nothing was changed: the request comes from the origin {origin:?}. {remedy}\n"),
        )
            .into_response()
    } else {
        next.run(request).await
    };
    for (name, value) in HEADERS {
        response.headers_mut().entry(name).or_insert(HeaderValue::from_static(value));
    }
    response
}

/// Empty if the header is missing.
pub(crate) fn text(headers: &HeaderMap, name: HeaderName) -> &str {
    headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

/// The port does not matter: tunnels and proxies change it.
fn is_known_host(options: &Options, authority: &str) -> bool {
    let host_of = |authority: &str| Some(authority.parse::<Authority>().ok()?.host().to_ascii_lowercase());
    let mut listed = options.origins.iter().filter_map(|origin| host_of(origin.split_once("://")?.1));
    host_of(authority).is_some_and(|host| {
        host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
            || host == "localhost"
            || host.eq_ignore_ascii_case(&options.host)
            || listed.any(|listed| listed == host)
    })
}
