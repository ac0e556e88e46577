//! Handshakes with the present files, and connections that end when their peer is no longer trusted.

use crate::material::{TlsConfigs, unix};
use crate::{Certificate, NodeNames, Pems, Unusable};
use arc_swap::ArcSwap;
use primacy_core::{Identity, NodeId, WallTime};
use rustls::CertificateError;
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
pub struct Tls(Arc<ArcSwap<TlsConfigs>>);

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
        Ok(Tls(Arc::new(ArcSwap::from_pointee(TlsConfigs::new(pems, now)?))))
    }

    /// Checks that the other nodes would accept the own certificate as that of `node`, in both directions.
    ///
    /// # Errors
    /// What the certificate lacks.
    pub fn check_node(&self, node: NodeId, names: &NodeNames, now: WallTime) -> Result<(), Unusable> {
        let (material, name) = (self.0.load(), names.of(node));
        let wrong = |reason: String, remedy: &str| Unusable::new("cert_file", reason, remedy);
        let identity = material.chain.first().and_then(|own| Certificate::read(own)?.identity(names));
        let server =
            ServerName::try_from(name.clone()).ok().filter(|_| identity == Some(Identity::Node(node)));
        let Some(server) = server else {
            let whose =
                identity.map_or_else(|| "of no single node".to_owned(), |other| format!("of {other}"));
            let remedy = format!(
                "it needs the DNS name {name}, and no other node's: run `primacy cert create-node`, or set tls.node_name"
            );
            return Err(wrong(format!("it is the certificate {whose}, and this is node {node}"), &remedy));
        };
        let verified = [Some(&server), None]
            .into_iter()
            .try_for_each(|as_server| material.verify(&material.chain, as_server, unix(now)));
        verified.map_err(|error| match error {
            rustls::Error::InvalidCertificate(
                CertificateError::UnknownIssuer | CertificateError::BadSignature,
            ) => wrong(
                "no authority in ca_file has signed it".to_owned(),
                "name the right ca_file, and put the intermediates behind the certificate in cert_file",
            ),
            rustls::Error::InvalidCertificate(CertificateError::Revoked) => {
                wrong("it is revoked".to_owned(), "create a new one")
            }
            other => {
                wrong(other.to_string(), "a node needs a certificate for both serverAuth and clientAuth")
            }
        })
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
        let stream = TlsAcceptor::from(Arc::new(config)).accept(stream).await?;
        Ok(self.secured(stream.into(), None, material))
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
        let stream = TlsConnector::from(Arc::new(config)).connect(name.clone(), stream).await?;
        Ok(self.secured(stream.into(), Some(name), material))
    }

    fn secured<S>(
        &self,
        stream: TlsStream<S>,
        server: Option<ServerName<'static>>,
        checked: Arc<TlsConfigs>,
    ) -> TrustedStream<S> {
        TrustedStream { stream, server, opened_at: UnixTime::now(), checked, present: self.clone() }
    }
}

/// A connection after its handshake. Reads and writes fail once new files refuse its peer.
pub struct TrustedStream<S> {
    stream: TlsStream<S>,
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
        self.stream.get_ref().1.peer_certificates().unwrap_or_default()
    }

    fn check(&mut self) -> io::Result<()> {
        let present = self.present.0.load();
        if !Arc::ptr_eq(&present, &self.checked) {
            // As of the handshake: a peer that has renewed its certificate since keeps its connection.
            present.verify(self.chain(), self.server.as_ref(), self.opened_at).map_err(io::Error::other)?;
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
