//! The HTTP client of S3, webhooks and health checks.
//!
//! The problem: by default `reqwest` follows redirects, obeys the proxy variables, and repeats the URL in its errors,
//! although a URL may be a secret. The idea: [`client`] builds every client without those defaults, and
//! [`RequestError`] puts every error into words.
//!
//! This crate must not know what a request is for. `reqwest` opens its own sockets, so no simulation may use it.

mod error;

pub use error::{Cause, RequestError};

use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use reqwest::redirect::Policy;
use reqwest::{Client, ClientBuilder};
use rustls::{ClientConfig, RootCertStore};
use std::time::Duration;

/// Servers close a connection that is idle for longer.
const IDLE_MAX: Duration = Duration::from_secs(4);

/// A client that trusts only `authorities` and follows no redirect. It uses no proxy, unless `configure` adds one.
///
/// # Errors
/// A setting of `configure` is invalid.
pub fn client(
    authorities: RootCertStore,
    configure: impl FnOnce(ClientBuilder) -> ClientBuilder,
) -> Result<Client, RequestError> {
    let tls = ClientConfig::builder_with_provider(primacy_tls::provider())
        .with_safe_default_protocol_versions()?
        .with_root_certificates(authorities)
        .with_no_client_auth();
    let builder = Client::builder()
        .tls_backend_preconfigured(tls)
        .dns_resolver(RememberingResolver)
        .redirect(Policy::none())
        .no_proxy()
        .pool_idle_timeout(IDLE_MAX)
        .user_agent("primacy");
    Ok(configure(builder).build()?)
}

/// Gives the last addresses of a name while the name service has no answer, as for all other connections.
struct RememberingResolver;

impl Resolve for RememberingResolver {
    fn resolve(&self, name: Name) -> Resolving {
        Box::pin(async move {
            // `reqwest` replaces the port 0 by that of the URL.
            let found = primacy_runtime::names::resolve(&format!("{}:0", name.as_str())).await?;
            Ok(Box::new(found.addresses.into_iter()) as Addrs)
        })
    }
}

#[cfg(test)]
mod tests;
