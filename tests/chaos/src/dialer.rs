//! Connects the clients of the API to a node: with the admin's certificate if the nodes require TLS.

use std::time::UNIX_EPOCH;

use anyhow::{Context, Result, ensure};
use hyper_util::rt::TokioIo;
use primacy_core::WallTime;
use primacy_testbed::{Cluster, http};
use primacy_tls::{Certificate, Pems, Protocol, Tls, TrustedStream};
use tokio::net::TcpStream;
use tonic::transport::{Channel, Endpoint};

/// Opens connections. The caller sets the deadline.
#[derive(Clone, Debug)]
pub(crate) struct Dialer(Option<Tls>);

impl Dialer {
    /// For the nodes of a cluster.
    pub(crate) fn new(cluster: &Cluster) -> Result<Self> {
        let Some([ca, certificate, key]) = cluster.admin_pems()? else { return Ok(Self(None)) };
        let pems = Pems { ca: ca.into(), own: Some((certificate.into(), key.into())), crl: None };
        Ok(Self(Some(Tls::new(&pems, WallTime(UNIX_EPOCH.elapsed()?.as_micros() as u64))?)))
    }

    /// An open channel to `host:port`.
    pub(crate) async fn grpc(&self, address: &str) -> Result<Channel> {
        let endpoint = Endpoint::from_shared(format!("http://{address}"))?;
        if self.0.is_none() {
            return Ok(endpoint.connect().await?);
        }
        let (dialer, address) = (self.clone(), address.to_owned());
        let connector = tower::service_fn(move |_| {
            let (dialer, address) = (dialer.clone(), address.clone());
            async move { dialer.handshake(&address, Protocol::Grpc).await.map(TokioIo::new) }
        });
        Ok(endpoint.connect_with_connector(connector).await?)
    }

    /// The body of a successful `GET`.
    pub(crate) async fn get(&self, address: &str, path: &str) -> Result<String> {
        let response = if self.0.is_some() {
            http::get_over(self.handshake(address, Protocol::Other).await?, address, path).await?
        } else {
            http::get_over(TcpStream::connect(address).await?, address, path).await?
        };
        ensure!(response.status == 200, "{address}{path} answers {response:?}");
        Ok(response.body)
    }

    /// The certificate that a node shows at its gRPC port.
    pub(crate) async fn certificate(&self, address: &str) -> Result<Certificate> {
        self.handshake(address, Protocol::Grpc).await?.peer().context("the node shows no certificate")
    }

    async fn handshake(&self, address: &str, protocol: Protocol) -> Result<Box<TrustedStream<TcpStream>>> {
        let tls = self.0.as_ref().context("the nodes have no TLS")?;
        let (host, _) = address.rsplit_once(':').context("an address without a port")?;
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        Ok(Box::new(Box::pin(tls.connect(stream, host, protocol)).await?))
    }
}
