//! Why a request got no answer.

use rustls::CertificateError;
use std::error::Error;
use std::io;

/// A request without an answer. The message has neither the path of the URL nor a login.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}")]
pub struct RequestError {
    /// How far the request got.
    pub cause: Cause,
    message: String,
}

/// The step at which a request has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The request or a setting of the client is invalid. Nothing was sent.
    Invalid,
    /// The name of the host has no address.
    NameUnknown,
    /// The host has refused the connection.
    Refused,
    /// No connection was made, for another reason.
    Unreachable,
    /// One side has refused the handshake of TLS.
    Tls,
    /// The connection has broken, or the answer is not HTTP.
    Exchange,
}

impl From<&reqwest::Error> for RequestError {
    fn from(error: &reqwest::Error) -> Self {
        let reason = reason(error);
        let message = match error.proxy_url() {
            Some(proxy) => format!("the proxy {}: {reason}", proxy.authority()),
            None => reason,
        };
        RequestError { cause: cause(error), message }
    }
}

impl From<reqwest::Error> for RequestError {
    fn from(error: reqwest::Error) -> Self {
        RequestError::from(&error)
    }
}

impl From<rustls::Error> for RequestError {
    fn from(error: rustls::Error) -> Self {
        RequestError { cause: Cause::Invalid, message: primacy_tls::explain::explain(&error) }
    }
}

fn cause(error: &reqwest::Error) -> Cause {
    let is_refusal = |source: &(dyn Error + 'static)| {
        source.downcast_ref().is_some_and(|io: &io::Error| io.kind() == io::ErrorKind::ConnectionRefused)
    };
    if error.is_builder() {
        Cause::Invalid
    } else if !error.is_connect() {
        Cause::Exchange
    } else if error.is_dns() {
        Cause::NameUnknown
    } else if sources(error).any(<dyn Error>::is::<rustls::Error>) {
        Cause::Tls
    } else if sources(error).any(is_refusal) {
        Cause::Refused
    } else {
        Cause::Unreachable
    }
}

fn reason(error: &reqwest::Error) -> String {
    match sources(error).find_map(<dyn Error>::downcast_ref) {
        Some(rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer)) => {
            "its certificate is from an unknown authority; name that in ca_file".to_owned()
        }
        Some(tls) => primacy_tls::explain::explain(tls),
        None if error.is_timeout() => "it does not answer".to_owned(),
        // Only the errors of `reqwest` itself have the URL.
        None => sources(error)
            .filter(|source| !source.is::<reqwest::Error>())
            .last()
            .map_or_else(|| "the request is not valid".to_owned(), ToString::to_string),
    }
}

/// The errors below `error`, the outermost first. `io::Error::source` alone would skip the error that it wraps.
fn sources(error: &reqwest::Error) -> impl Iterator<Item = &(dyn Error + 'static)> {
    std::iter::successors(error.source(), |&outer| match outer.downcast_ref::<io::Error>() {
        Some(io) => io.get_ref().map(|inner| inner as &(dyn Error + 'static)),
        None => outer.source(),
    })
}
