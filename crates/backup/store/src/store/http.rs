//! The answers that `object_store` gets. Each has a bounded size, a refusal has no secret, and an error that may pass is
//! marked as such.

use super::{MediumResult, Passing};
use crate::OBJECT_BYTES_MAX;
use async_trait::async_trait;
use futures::TryStreamExt;
use hyper::body::Body;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use primacy_http::{Cause, RequestError};
use rustls::RootCertStore;
use serde::Deserialize;
use std::error::Error;
use std::path::Path;
use std::time::Duration;

const CONNECT_LIMIT: Duration = Duration::from_secs(5);

#[derive(Clone, Debug)]
pub(super) struct Http(reqwest::Client);

/// The harmless part of an error of S3. The rest may repeat the request with its token.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Refusal {
    code: String,
    message: String,
}

impl Http {
    /// Trusts the authorities in `ca_file`, or those of the system.
    pub(super) fn new(ca_file: Option<&Path>) -> MediumResult<Http> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(match ca_file {
            Some(path) => {
                let pem = std::fs::read(path).and_then(|bytes| Ok(primacy_base::text::decode_pem(bytes)?));
                let pem = pem.map_err(|error| format!("{}: {error}", path.display()))?;
                primacy_tls::pem::certificates("ca_file", &pem)?
            }
            None => rustls_native_certs::load_native_certs().certs,
        });
        // Without lingering, the kernel discards the rest of a request that was given up.
        let client = primacy_http::client(roots, |client| {
            client.connect_timeout(CONNECT_LIMIT).tcp_linger(Duration::ZERO)
        });
        Ok(Http(client?))
    }

    async fn exchange(&self, request: HttpRequest) -> MediumResult<HttpResponse> {
        let server = request.uri().authority().map_or_default(ToString::to_string);
        let failed = |error| classify(&server, error);
        let (head, body) = self.0.call(request).await.map_err(failed)?.into_parts();
        let mut bytes = Vec::with_capacity(OBJECT_BYTES_MAX.min(body.size_hint().lower() as usize));
        let mut chunks = body.bytes_stream();
        while bytes.len() <= OBJECT_BYTES_MAX
            && let Some(chunk) = chunks.try_next().await.map_err(failed)?
        {
            bytes.extend_from_slice(&chunk);
        }
        if !head.status.is_success() {
            let Refusal { code, message } = quick_xml::de::from_reader(&bytes[..]).unwrap_or_default();
            let why = format!("{code:.60} {message:.300}");
            // 409 means that a conditional write has met another one, which may be an earlier attempt.
            if matches!(head.status.as_u16(), 408 | 409 | 429 | 500 | 502..=504) || code == "RequestTimeout" {
                return Err(Passing::Failed(format!("{}: {why}", head.status)).into());
            }
            bytes = why.into_bytes();
        }
        Ok(HttpResponse::from_parts(head, bytes.into()))
    }
}

#[async_trait]
impl HttpService for Http {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        self.exchange(request).await.map_err(|error| HttpError::new_boxed(HttpErrorKind::Unknown, error))
    }
}

impl HttpConnector for Http {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

/// Makes the error a [`Passing`] one if another attempt may succeed.
fn classify(server: &str, error: HttpError) -> Box<dyn Error + Send + Sync> {
    let Some(failure) = error.source().and_then(<dyn Error>::downcast_ref::<reqwest::Error>) else {
        return error.into();
    };
    let failure = RequestError::from(failure);
    let why = format!("{server}: {failure}");
    match failure.cause {
        Cause::NameUnknown | Cause::Refused | Cause::Unreachable => Passing::Unreached(why).into(),
        Cause::Exchange => Passing::Failed(why).into(),
        Cause::Invalid | Cause::Tls => why.into(),
    }
}
