//! The connection to one node, with TLS and the headers of each request.

use crate::builder::Settings;
use crate::error::AttemptError;
use hyper_util::rt::TokioIo;
use primacy_core::Address;
use primacy_tls::Protocol;
use primacy_wire::refusal::EMERGENCY;
use std::time::Duration;
use std::{fmt, io};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tonic::metadata::{AsciiMetadataValue, BinaryMetadataValue};
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Endpoint;
use tonic::{Request, Status};

/// After this time without data the client sends a ping. After the same time without an answer it closes the
/// connection.
const KEEPALIVE: Duration = Duration::from_secs(2);
/// A node speaks first. A proxy before it may wait for the client.
const FIRST_BYTES_WITHIN: Duration = Duration::from_millis(300);

pub(crate) type Channel = InterceptedService<tonic::transport::Channel, Headers>;

/// What each request carries.
#[derive(Clone, Default)]
pub(crate) struct Headers {
    pub(crate) token: Option<String>,
    pub(crate) emergency: Option<String>,
}

impl fmt::Debug for Headers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Headers").finish_non_exhaustive()
    }
}

impl Interceptor for Headers {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(token) = &self.token {
            let value = AsciiMetadataValue::try_from(format!("Bearer {token}"));
            let mut value =
                value.map_err(|_| Status::invalid_argument("the token has a character that no token has"))?;
            value.set_sensitive(true);
            request.metadata_mut().insert("authorization", value);
        }
        if let Some(reason) = &self.emergency {
            request.metadata_mut().insert_bin(EMERGENCY, BinaryMetadataValue::from_bytes(reason.as_bytes()));
        }
        Ok(request)
    }
}

/// A channel that opens with its first request, and again after it broke.
pub(crate) fn lazy(address: &str, settings: &Settings) -> Result<Channel, AttemptError> {
    let endpoint = Endpoint::from_shared(format!("http://{address}"))
        .map_err(|error| AttemptError::Unreached(error.to_string()))?
        .tcp_nodelay(true)
        .tcp_keepalive(Some(KEEPALIVE))
        .http2_keep_alive_interval(KEEPALIVE)
        .keep_alive_timeout(KEEPALIVE)
        .keep_alive_while_idle(true);
    let Some(tls) = settings.tls.clone() else {
        return Ok(InterceptedService::new(
            endpoint.connect_timeout(settings.connect_max).connect_lazy(),
            settings.headers.clone(),
        ));
    };
    let (known, within) = (settings.known_ips.get(address).copied(), settings.connect_max);
    let address = address.parse::<Address>().map_err(|error| AttemptError::Unreached(error.to_string()))?;
    let connector = tower::service_fn(move |_| {
        let (tls, address) = (tls.clone(), address.clone());
        let connection = async move {
            let stream = if let Some(ip) = known
                && let Ok(Ok(stream)) = timeout(within / 2, TcpStream::connect((ip, address.port))).await
                && stream.set_nodelay(true).is_ok()
                && let Ok(stream) = tls.connect(stream, &address.host, Protocol::Grpc).await
            {
                stream
            } else {
                let stream = TcpStream::connect(address.authority()).await?;
                stream.set_nodelay(true)?;
                tls.connect(stream, &address.host, Protocol::Grpc).await?
            };
            let mut stream = BufReader::new(stream);
            // In TLS 1.3 the refusal of a certificate comes after the handshake, and HTTP/2 would hide its reason.
            match timeout(FIRST_BYTES_WITHIN, stream.fill_buf()).await {
                Ok(Err(error)) => Err(error),
                Ok(Ok(_)) | Err(_) => Ok(TokioIo::new(stream)),
            }
        };
        // The end of tonic's own limit would look like a request without an answer.
        async move {
            timeout(within, connection)
                .await
                .unwrap_or_else(|_| Err(io::Error::from(io::ErrorKind::TimedOut)))
        }
    });
    Ok(InterceptedService::new(endpoint.connect_with_connector_lazy(connector), settings.headers.clone()))
}
