//! Handshakes with the present files, and connections that end when their peer is no longer trusted.

use crate::explain::{ExplainedStream, UNTRUSTED_PEER, WRONG_NAME, explain};
use crate::material::TlsConfigs;
use crate::{Certificate, NodeNames, Pems, Revocations, Unusable, explained};
use arc_swap::ArcSwap;
use primacy_base::{NodeId, WallTime};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::{fmt, io};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

/// What a connection carries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// gRPC, whose clients insist that HTTP/2 is negotiated.
    Grpc,
    /// Anything else.
    Other,
}

impl Protocol {
    fn names(self) -> Vec<Vec<u8>> {
        match self {
            Protocol::Grpc => vec![b"h2".to_vec()],
            Protocol::Other => vec![],
        }
    }
}

/// The present certificates of a node or a client. Clones share them.
#[derive(Clone)]
pub struct Tls(pub(crate) Arc<ArcSwap<TlsConfigs>>);

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tls").finish_non_exhaustive()
    }
}

impl Tls {
    /// Checks the files.
    ///
    /// # Errors
    /// The first file that is damaged, has expired, or does not belong to the others.
    pub fn new(pems: &Pems, now: WallTime) -> Result<Tls, Unusable> {
        Tls::remembering(pems, Revocations::default(), now)
    }

    /// As [`Tls::new`]. The certificates in `revoked` stay so, although no list names them any more.
    pub fn remembering(pems: &Pems, revoked: Revocations, now: WallTime) -> Result<Tls, Unusable> {
        Ok(Tls(Arc::new(ArcSwap::from_pointee(TlsConfigs::new(pems, revoked, now)?))))
    }

    /// The certificates that are revoked for good, one in each line, for [`Revocations::from_text`].
    pub fn revocations_text(&self) -> String {
        self.0.load().verifier.revoked.text()
    }

    /// Uses the files of `next` from now on.
    pub fn replace(&self, next: &Tls) {
        self.0.store(next.0.load_full());
    }

    /// When the own certificate ends, or one that it depends on.
    pub fn ends_at(&self) -> WallTime {
        self.0.load().ends_at
    }

    /// The handshake of a server. A client may come without a certificate.
    ///
    /// # Errors
    /// The client's certificate is not trusted, or the connection fails.
    pub async fn accept<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        stream: S,
        protocol: Protocol,
    ) -> io::Result<TrustedStream<S>> {
        let material = self.0.load_full();
        let mut config =
            material.server.clone().ok_or_else(|| io::Error::other("there is no own certificate"))?;
        config.alpn_protocols = protocol.names();
        let stream = explained(TlsAcceptor::from(Arc::new(config)).accept(stream)).await?;
        Ok(self.secured(stream.0.into(), None, material))
    }

    /// The handshake of a client. The server must have a certificate for `name`, a host name or an IP address.
    ///
    /// # Errors
    /// The server's certificate is not trusted, or the connection fails.
    pub async fn connect<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        stream: S,
        name: &str,
        protocol: Protocol,
    ) -> io::Result<TrustedStream<S>> {
        let (material, name) =
            (self.0.load_full(), ServerName::try_from(name.to_owned()).map_err(io::Error::other)?);
        let mut config = material.client.clone();
        config.alpn_protocols = protocol.names();
        let stream = explained(TlsConnector::from(Arc::new(config)).connect(name.clone(), stream)).await?;
        Ok(self.secured(stream.0.into(), Some(name), material))
    }

    /// The handshake with another node. TLS alone would let a wildcard, or the names of several nodes, pass for it.
    ///
    /// # Errors
    /// As [`Tls::connect`], or the certificate is not that of this one node.
    pub async fn connect_node<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        stream: S,
        node: NodeId,
        names: &NodeNames,
    ) -> io::Result<TrustedStream<S>> {
        let name = names.of(node);
        let stream = self.connect(stream, &name, Protocol::Grpc).await?;
        if stream.peer().is_some_and(|peer| peer.nodes(names) == [node]) {
            return Ok(stream);
        }
        let why = format!(
            "{UNTRUSTED_PEER}: it is {WRONG_NAME} {name} alone: it has a wildcard, or other nodes' names"
        );
        Err(io::Error::new(io::ErrorKind::InvalidData, why))
    }

    fn secured<S>(
        &self,
        stream: TlsStream<S>,
        server: Option<ServerName<'static>>,
        checked: Arc<TlsConfigs>,
    ) -> TrustedStream<S> {
        TrustedStream {
            stream: ExplainedStream(stream),
            server,
            opened_at: UnixTime::now(),
            checked,
            present: self.clone(),
        }
    }
}

/// A connection after its handshake. Reads and writes fail once new files refuse its peer.
pub struct TrustedStream<S> {
    stream: ExplainedStream<TlsStream<S>>,
    /// The name that the peer has proven, if it is the server.
    server: Option<ServerName<'static>>,
    opened_at: UnixTime,
    /// The files by which the peer was checked last.
    checked: Arc<TlsConfigs>,
    present: Tls,
}

impl<S> TrustedStream<S> {
    /// The certificate of the peer, if it has shown one.
    pub fn peer(&self) -> Option<Certificate> {
        Certificate::read(self.chain().first()?)
    }

    fn chain(&self) -> &[CertificateDer<'static>] {
        self.stream.0.get_ref().1.peer_certificates().unwrap_or_default()
    }

    fn check(&mut self) -> io::Result<()> {
        let present = self.present.0.load();
        if !Arc::ptr_eq(&present, &self.checked) {
            // As of the handshake: a peer that has renewed its certificate since keeps its connection.
            let verified = present.verify(self.chain(), self.server.as_ref(), self.opened_at);
            verified.map_err(|error| io::Error::other(explain(&error)))?;
            self.checked = Arc::clone(&present);
        }
        Ok(())
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for TrustedStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.check()?;
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for TrustedStream<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.check()?;
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
