//! A minimal keep-alive HTTP/1.1 client connection, with one request in flight.
//!
//! The load generator may share its cores with the cluster under test, so it builds no header map,
//! allocates nothing per request, and parses only the status and the headers that it needs.

use std::mem::MaybeUninit;
use std::net::{SocketAddr, ToSocketAddrs};
use std::ops::Range;
use std::sync::Arc;

use holdfast_server::tls::stream::MaybeTls;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use self::ExchangeError::Unanswered;

/// The size limit of a response.
const RESPONSE_BYTES_MAX: usize = 16 << 20;
/// The most header lines of a response, as in hyper.
const HEADERS_MAX: usize = 100;

/// Why a request has no response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ExchangeError {
    /// No byte was written, so the request had no effect.
    NotSent,
    /// The response is missing, malformed or too large, so the outcome is unknown.
    Unanswered,
}

/// A parsed response head. The body stays in the connection's buffer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ResponseHead {
    pub(super) status: u16,
    body: Range<usize>,
    /// The target of a redirect.
    pub(super) location: Option<SocketAddr>,
    /// The address in `Holdfast-Leader`.
    pub(super) leader: Option<SocketAddr>,
    close: bool,
}

/// The TLS settings of a load.
#[derive(Debug, Clone)]
pub(super) struct LoadTls {
    pub(super) config: Arc<rustls::ClientConfig>,
    /// The name to verify at each address. Other addresses must be in the certificate themselves.
    pub(super) hosts: Vec<(SocketAddr, String)>,
}

impl LoadTls {
    /// Returns settings that make a full handshake each time, as a kubelet does.
    pub(super) fn without_resumption(self) -> LoadTls {
        let mut config = rustls::ClientConfig::clone(&self.config);
        config.resumption = rustls::client::Resumption::disabled();
        LoadTls { config: Arc::new(config), ..self }
    }
}

pub(super) struct HttpConnection {
    pub(super) address: SocketAddr,
    /// Whether the last response announced that the server closes the connection.
    pub(super) is_closed: bool,
    stream: MaybeTls,
    buffer: Vec<u8>,
    filled: usize,
}

impl HttpConnection {
    pub(super) async fn connect(
        address: SocketAddr,
        tls: Option<&LoadTls>,
    ) -> std::io::Result<HttpConnection> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let stream = match tls {
            None => MaybeTls::Plain(stream),
            Some(tls) => {
                let named = tls.hosts.iter().find(|(at, _)| *at == address);
                let host = named.map_or_else(|| address.ip().to_string(), |(_, host)| host.clone());
                MaybeTls::connect(stream, Arc::clone(&tls.config), &host).await?
            }
        };
        let buffer = vec![0; 8 << 10];
        Ok(HttpConnection { address, is_closed: false, stream, buffer, filled: 0 })
    }

    /// Returns false if the server has closed this idle connection.
    pub(super) fn is_open(&self) -> bool {
        let peeked = socket2::SockRef::from(self.stream.tcp()).peek(&mut [MaybeUninit::uninit()]);
        peeked.is_err_and(|error| error.kind() == std::io::ErrorKind::WouldBlock)
    }

    /// Sends a complete request and reads its response.
    pub(super) async fn exchange(&mut self, request: &[u8]) -> Result<ResponseHead, ExchangeError> {
        self.filled = 0;
        self.stream.write_all(request).await.map_err(|_| Unanswered)?;
        self.stream.flush().await.map_err(|_| Unanswered)?;
        let head = loop {
            self.read_more().await?;
            if let Some(head) = read_head(&self.buffer[..self.filled])? {
                break head;
            }
        };
        while self.filled < head.body.end {
            self.read_more().await?;
        }
        self.is_closed = head.close;
        Ok(head)
    }

    async fn read_more(&mut self) -> Result<(), ExchangeError> {
        if self.filled == RESPONSE_BYTES_MAX {
            return Err(Unanswered);
        }
        if self.filled == self.buffer.len() {
            self.buffer.resize((self.filled * 2).min(RESPONSE_BYTES_MAX), 0);
        }
        let read = self.stream.read(&mut self.buffer[self.filled..]).await;
        self.filled += read.ok().filter(|bytes| *bytes > 0).ok_or(Unanswered)?;
        Ok(())
    }

    /// Returns the body of the last response; empty if it is not UTF-8.
    pub(super) fn body(&self, head: &ResponseHead) -> &str {
        str::from_utf8(&self.buffer[head.body.clone()]).unwrap_or_default()
    }
}

/// Parses a response head, once it is complete. Fails if it is malformed or chunked.
fn read_head(bytes: &[u8]) -> Result<Option<ResponseHead>, ExchangeError> {
    let mut headers = [MaybeUninit::uninit(); HEADERS_MAX];
    let mut response = httparse::Response::new(&mut []);
    let parser = httparse::ParserConfig::default();
    let parsed = parser.parse_response_with_uninit_headers(&mut response, bytes, &mut headers);
    let httparse::Status::Complete(end) = parsed.or(Err(Unanswered))? else { return Ok(None) };
    let status = response.code.filter(|status| *status >= 100 && response.version == Some(1));
    let status = status.ok_or(Unanswered)?;
    let body = end..end;
    let mut head = ResponseHead { status, body, location: None, leader: None, close: false };
    let mut length = matches!(status, 204 | 304).then_some(0);
    for header in response.headers.iter() {
        let name = header.name.as_bytes();
        let value = || str::from_utf8(header.value).unwrap_or_default();
        if name.eq_ignore_ascii_case(b"content-length") {
            length = value().parse().ok();
        } else if name.eq_ignore_ascii_case(b"transfer-encoding") {
            return Err(Unanswered);
        } else if name.eq_ignore_ascii_case(b"location") {
            head.location = resolve(value()).ok();
        } else if name.eq_ignore_ascii_case(b"holdfast-leader") {
            head.leader = authority_of(value()).parse().ok();
        } else if name.eq_ignore_ascii_case(b"connection") {
            head.close = value().eq_ignore_ascii_case("close");
        }
    }
    head.body.end += length.filter(|it| *it <= RESPONSE_BYTES_MAX).ok_or(Unanswered)?;
    Ok(Some(head))
}

/// Returns the `host:port` of a URL, whose scheme is optional.
pub(super) fn authority_of(url: &str) -> &str {
    let rest = url.strip_prefix("http://").or_else(|| url.strip_prefix("https://")).unwrap_or(url);
    rest.split('/').next().unwrap_or_default()
}

/// Returns the first address of a URL's host. Blocks while a name is looked up.
pub(super) fn resolve(url: &str) -> std::io::Result<SocketAddr> {
    authority_of(url).to_socket_addrs()?.next().ok_or(std::io::ErrorKind::AddrNotAvailable.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn head_yields_status_length_and_location() {
        let bytes =
            b"HTTP/1.1 307 Temporary Redirect\r\nLocation:  http://127.0.0.1:7102/v1/x \r\n\
            content-Length: 12\r\nconnection: close\r\n\r\n";
        let head = read_head(bytes).expect("a right head").expect("a whole head");
        assert_eq!((head.status, head.body.len(), head.close), (307, 12, true));
        assert_eq!(head.location, "127.0.0.1:7102".parse().ok());
    }

    #[test]
    fn malformed_head_is_rejected() {
        for bad in [
            &b"HTTP/1.1 2x0 OK\r\ncontent-length: 0\r\n\r\n"[..],
            b"HTTP/1.0 200 OK\r\ncontent-length: 0\r\n\r\n",
            b"HTTP/1.1 200 OK\r\n\r\n",
            b"HTTP/1.1 200 OK\r\ncontent-length: -1\r\n\r\n",
            b"HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n",
        ] {
            assert!(read_head(bad).is_err(), "{}", String::from_utf8_lossy(bad));
        }
    }

    #[test]
    fn the_end_of_a_head_is_found_across_reads() {
        let bytes = b"HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\nbody";
        for cut in 0..bytes.len() {
            let body = read_head(&bytes[..cut]).expect("no fault").map(|head| head.body);
            assert_eq!(body, (cut >= 38).then_some(38..42), "cut at {cut}");
        }
    }
}
