//! A peer connection with optional mutual TLS.
//!
//! After a certificate reload, the dialling side replaces each connection between two calls. The
//! accepting side cannot rely on that, so it verifies its peer again before it reads any further.

use std::io;
use std::os::fd::AsFd;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::TlsStream;

use crate::tls::port::{PlainClients, PortTls};
use crate::tls::stream::MaybeTls;

/// A connected socket, registered with one runtime.
pub(in crate::peer) struct Socket {
    pub(super) stream: MaybeTls,
    trust: SocketTrust,
    /// A write error that the next write or flush reports.
    deferred_error: Option<io::ErrorKind>,
}

/// This node's certificate, and its generation when the connection was last verified.
enum SocketTrust {
    NoCertificate,
    Dialled(Arc<PortTls>, u64),
    Accepted(Arc<PortTls>, u64),
}

impl Socket {
    fn new(stream: MaybeTls, trust: SocketTrust) -> Socket {
        Socket { stream, trust, deferred_error: None }
    }

    pub(super) fn plain(stream: TcpStream) -> Socket {
        Socket::new(MaybeTls::Plain(stream), SocketTrust::NoCertificate)
    }

    pub(super) async fn dialled(stream: TcpStream, tls: &Arc<PortTls>) -> io::Result<Socket> {
        let trust = SocketTrust::Dialled(Arc::clone(tls), tls.generation());
        Ok(Socket::new(tls.connect(stream).await?, trust))
    }

    pub(super) async fn accepted(stream: TcpStream, tls: &Arc<PortTls>) -> io::Result<Socket> {
        let trust = SocketTrust::Accepted(Arc::clone(tls), tls.generation());
        Ok(Socket::new(tls.accept(stream).await?, trust))
    }

    /// Returns whether the caller has to be refused for connecting without TLS.
    pub(in crate::peer) fn lacks_required_tls(&self) -> bool {
        let SocketTrust::Accepted(tls, _) = &self.trust else { return false };
        !self.stream.is_tls() && tls.plain != PlainClients::All
    }

    /// Returns whether this node has reloaded its certificate files since it dialled.
    pub(in crate::peer) fn is_outdated(&self) -> bool {
        matches!(&self.trust, SocketTrust::Dialled(tls, seen) if tls.generation() != *seen)
    }

    fn verify_after_reload(&mut self) -> io::Result<()> {
        let SocketTrust::Accepted(tls, seen) = &mut self.trust else { return Ok(()) };
        let generation = tls.generation();
        if generation != *seen && self.stream.is_tls() && !tls.trusts(&self.stream) {
            return Err(io::Error::other("the peer's certificate is no longer trusted"));
        }
        *seen = generation;
        Ok(())
    }

    fn check_deferred_error(&self) -> io::Result<()> {
        self.deferred_error.map_or(Ok(()), |kind| Err(kind.into()))
    }
}

/// A socket on its way to another runtime.
pub(in crate::peer) struct DetachedSocket {
    tcp: std::net::TcpStream,
    session: Option<Box<TlsStream<TcpStream>>>,
    trust: SocketTrust,
}

/// Prepares a socket for another runtime. A TLS session cannot be taken apart and rebuilt, so it
/// travels whole, with a duplicate descriptor that will replace its own.
pub(in crate::peer) fn detach(socket: Socket) -> io::Result<DetachedSocket> {
    let (tcp, session) = match socket.stream {
        MaybeTls::Plain(tcp) => (tcp.into_std()?, None),
        MaybeTls::Tls(tls) => (tls.get_ref().0.as_fd().try_clone_to_owned()?.into(), Some(tls)),
    };
    Ok(DetachedSocket { tcp, session, trust: socket.trust })
}

/// Registers a detached socket with this thread's runtime.
pub(in crate::peer) fn attach(socket: DetachedSocket) -> io::Result<Socket> {
    let tcp = TcpStream::from_std(socket.tcp)?;
    let stream = match socket.session {
        None => MaybeTls::Plain(tcp),
        Some(mut session) => {
            *session.get_mut().0 = tcp;
            MaybeTls::Tls(session)
        }
    };
    Ok(Socket::new(stream, socket.trust))
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.verify_after_reload()?;
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[io::IoSlice::new(bytes)])
    }

    /// Fails only if none of these bytes was sent: links report such calls as definitely not sent.
    /// A TLS write can fail after some of its records have left, so its bytes count as written.
    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.check_deferred_error()?;
        Poll::Ready(match ready!(Pin::new(&mut self.stream).poll_write_vectored(cx, slices)) {
            Err(error) if self.stream.is_tls() => {
                self.deferred_error = Some(error.kind());
                Ok(slices.iter().map(|slice| slice.len()).sum())
            }
            written => written,
        })
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.check_deferred_error()?;
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use socket2::SockRef;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;
    use crate::peer::counters::Counters;
    use crate::peer::frame::{Frame, FrameRole};
    use crate::peer::outbox::Outbox;
    use crate::tls::tests::current_port;

    /// Returns the dialling and the accepting end of a TLS connection.
    async fn pair() -> (Socket, Socket) {
        let tls = Arc::new(current_port());
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let near = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        SockRef::from(&near).set_send_buffer_size(4_096).unwrap();
        let far = listener.accept().await.unwrap().0;
        tokio::try_join!(Socket::dialled(near, &tls), Socket::accepted(far, &tls)).unwrap()
    }

    #[tokio::test]
    async fn empty_outbox_leaves_no_bytes_in_the_tls_buffer() {
        let (mut near, far) = pair().await;
        let mut far = attach(detach(far).unwrap()).unwrap();
        let (mut outbox, counters) = (Outbox::default(), Counters::default());
        let body = vec![7; 1 << 20].into();
        let end = outbox.push(Frame { role: FrameRole::Call, kind: 0, correlation: 1, body });
        let send = async move {
            poll_fn(|cx| outbox.poll_write(cx, &mut near, &counters)).await.unwrap();
        };
        let mut frame = vec![0; usize::try_from(end).unwrap()];
        tokio::join!(send, far.read_exact(&mut frame)).1.unwrap();
    }

    #[tokio::test]
    async fn failed_tls_write_counts_as_possibly_sent() {
        let (mut near, _far) = pair().await;
        SockRef::from(near.stream.tcp()).shutdown(std::net::Shutdown::Write).unwrap();
        assert_eq!(near.write(b"call").await.unwrap(), 4);
        assert!(near.flush().await.is_err() && near.write(b"next").await.is_err());
    }
}
