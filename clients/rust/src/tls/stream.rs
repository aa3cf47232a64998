//! A TCP connection with or without TLS. One type for both keeps hyper from being compiled twice.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, ServerConfig};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

/// The first byte of a TLS handshake. No HTTP request and no peer frame begins with it.
pub const HANDSHAKE_RECORD: u8 = 0x16;

/// A connection. TLS buffers written bytes, so writers must flush.
pub enum MaybeTls {
    Plain(TcpStream),
    Tls(Box<TlsStream<TcpStream>>),
}

impl MaybeTls {
    /// Performs the client's handshake. `host` is a DNS name or an IP address, as written in a URL.
    pub async fn connect(
        stream: TcpStream,
        config: Arc<ClientConfig>,
        host: &str,
    ) -> io::Result<MaybeTls> {
        let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned());
        let name = name.map_err(io::Error::other)?;
        let stream = Box::pin(TlsConnector::from(config).connect(name, stream)).await?;
        Ok(MaybeTls::Tls(Box::new(stream.into())))
    }

    /// Waits for the client's first byte, and performs the handshake if that byte begins one.
    pub async fn accept(stream: TcpStream, config: Arc<ServerConfig>) -> io::Result<Self> {
        let mut first = [0];
        stream.peek(&mut first).await?;
        if first != [HANDSHAKE_RECORD] {
            return Ok(MaybeTls::Plain(stream));
        }
        let stream = Box::pin(TlsAcceptor::from(config).accept(stream)).await?;
        Ok(MaybeTls::Tls(Box::new(stream.into())))
    }

    #[inline]
    pub fn is_tls(&self) -> bool {
        matches!(self, MaybeTls::Tls(_))
    }

    #[inline]
    pub fn tcp(&self) -> &TcpStream {
        match self {
            MaybeTls::Plain(stream) => stream,
            MaybeTls::Tls(stream) => stream.get_ref().0,
        }
    }

    /// Returns the chain that the other side presented; empty if there was none.
    pub fn peer_certificates(&self) -> &[CertificateDer<'static>] {
        match self {
            MaybeTls::Plain(_) => &[],
            MaybeTls::Tls(stream) => stream.get_ref().1.peer_certificates().unwrap_or_default(),
        }
    }
}

/// Calls a poll method of the inner stream.
macro_rules! poll_inner {
    ($self:ident.$method:ident($($argument:expr),*)) => {
        match $self.get_mut() {
            MaybeTls::Plain(stream) => Pin::new(stream).$method($($argument),*),
            MaybeTls::Tls(stream) => Pin::new(stream).$method($($argument),*),
        }
    };
}

impl AsyncRead for MaybeTls {
    #[inline]
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        poll_inner!(self.poll_read(cx, buffer))
    }
}

impl AsyncWrite for MaybeTls {
    #[inline]
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        poll_inner!(self.poll_write(cx, bytes))
    }

    #[inline]
    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        poll_inner!(self.poll_write_vectored(cx, slices))
    }

    #[inline]
    fn is_write_vectored(&self) -> bool {
        true
    }

    #[inline]
    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        poll_inner!(self.poll_flush(cx))
    }

    #[inline]
    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        poll_inner!(self.poll_shutdown(cx))
    }
}
