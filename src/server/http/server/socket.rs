//! A socket wrapper that records activity and gives hyper's own error responses a problem body.
//!
//! hyper answers an unparsable request with a bare 400, 414 or 431 and closes. Handlers always set
//! a content type, so its absence identifies such a response. The wrapper then discards a bounded
//! amount of input, because closing with unread bytes would reset the connection before the client
//! reads the response.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use holdfast_client::api::ProblemKind;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::activity::Activity;
use super::raw_response;
use crate::http::problem::body::ProblemBody;
use crate::tls::stream::MaybeTls;

/// The most bytes that are discarded after an unparsable request.
const DRAIN_MAX: usize = 1 << 20;

/// A socket that records its reads and writes in an [`Activity`].
pub(crate) struct MonitoredSocket {
    stream: MaybeTls,
    /// Bytes that were taken from the stream before this wrapper had it.
    unread: Vec<u8>,
    activity: Arc<Activity>,
    head_bytes_max: usize,
    /// The replacement for a bare response, and the number of its bytes already sent.
    replacement: Option<(Vec<u8>, usize)>,
    /// The bytes still to discard before closing; 0 until a bare response is replaced.
    drain: usize,
    has_ended: bool,
}

impl MonitoredSocket {
    pub(crate) fn new(
        stream: MaybeTls,
        unread: Vec<u8>,
        activity: Arc<Activity>,
        head_bytes_max: usize,
    ) -> MonitoredSocket {
        MonitoredSocket {
            stream,
            unread,
            activity,
            head_bytes_max,
            replacement: None,
            drain: 0,
            has_ended: false,
        }
    }

    /// Sends the replacement for a bare response.
    fn poll_replacement(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while let Some((message, sent)) = &mut self.replacement {
            let rest = message.get(*sent..).unwrap_or_default();
            if rest.is_empty() {
                self.replacement = None;
                break;
            }
            let polled = Pin::new(&mut self.stream).poll_write(cx, rest);
            self.activity.wrote(polled.is_pending());
            match ready!(polled)? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                n => *sent += n,
            }
        }
        Poll::Ready(Ok(()))
    }
}

/// Returns the replacement if `bytes` is one of hyper's bare error responses.
fn replace_bare_response(bytes: &[u8], head_bytes_max: usize) -> Option<Vec<u8>> {
    let status = bytes.strip_prefix(b"HTTP/1.1 ")?.get(..4)?;
    if ![&b"400 "[..], b"414 ", b"431 "].contains(&status) {
        return None;
    }
    let head = std::str::from_utf8(bytes).ok()?.strip_suffix("\r\n\r\n")?;
    let has_line = |line: &str| head.split("\r\n").any(|one| one.eq_ignore_ascii_case(line));
    if !has_line("content-length: 0") || head.to_ascii_lowercase().contains("\r\ncontent-type:") {
        return None;
    }
    let (problem, reason) = if status == b"400 " {
        let message = "The request line or a header is not valid HTTP. Nothing was done.";
        (ProblemBody::new(ProblemKind::Malformed, message), "Bad Request")
    } else {
        let message = format!(
            "The head of the request is larger than {head_bytes_max} bytes, or has more than 100 \
             lines. Nothing was done; send a shorter URL, or fewer or shorter headers."
        );
        (ProblemBody::new(ProblemKind::HeadTooLarge, message), "Request Header Fields Too Large")
    };
    Some(raw_response(&problem, reason, ""))
}

impl AsyncRead for MonitoredSocket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let polled = if self.unread.is_empty() {
            Pin::new(&mut self.stream).poll_read(cx, buffer)
        } else {
            let length = self.unread.len().min(buffer.remaining());
            buffer.put_slice(self.unread.drain(..length).as_slice());
            Poll::Ready(Ok(()))
        };
        let fresh = &buffer.filled()[before..];
        if !fresh.is_empty() {
            self.activity.read(fresh);
        }
        polled
    }
}

impl AsyncWrite for MonitoredSocket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if self.replacement.is_none()
            && let Some(message) = replace_bare_response(bytes, self.head_bytes_max)
        {
            self.replacement = Some((message, 0));
            self.drain = DRAIN_MAX;
        }
        if self.replacement.is_some() {
            ready!(self.poll_replacement(cx))?;
            return Poll::Ready(Ok(bytes.len()));
        }
        let polled = Pin::new(&mut self.stream).poll_write(cx, bytes);
        self.activity.wrote(polled.is_pending());
        polled
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        // A bare response has no body, so it is a single slice.
        if let [only] = parts {
            return self.poll_write(cx, only);
        }
        let polled = Pin::new(&mut self.stream).poll_write_vectored(cx, parts);
        self.activity.wrote(polled.is_pending());
        polled
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let polled = Pin::new(&mut self.stream).poll_flush(cx);
        // TLS buffers a write, so a client that does not read blocks the flush instead.
        if self.stream.is_tls() {
            self.activity.wrote(polled.is_pending());
        }
        polled
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !self.has_ended {
            ready!(Pin::new(&mut self.stream).poll_shutdown(cx))?;
            self.has_ended = true;
        }
        let mut space = [0_u8; 4_096];
        while self.drain > 0 {
            let mut buffer = ReadBuf::new(&mut space);
            ready!(Pin::new(&mut self.stream).poll_read(cx, &mut buffer))?;
            match buffer.filled().len() {
                0 => break,
                n => self.drain = self.drain.saturating_sub(n),
            }
        }
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_answer_without_a_body_and_a_content_type_is_a_bare_one() {
        let replaced = |text: &str| {
            let message = replace_bare_response(text.as_bytes(), 32_768)?;
            String::from_utf8(message).ok()
        };
        let bare = |status: &str| {
            format!("HTTP/1.1 {status}\r\ncontent-length: 0\r\ndate: Tue, 1 Dec 2026\r\n\r\n")
        };
        let broken = replaced(&bare("400 Bad Request")).expect("bare");
        assert!(broken.starts_with("HTTP/1.1 400 Bad Request\r\n"), "{broken}");
        assert!(broken.contains("/problems/malformed"), "{broken}");
        let large = replaced(&bare("431 Request Header Fields Too Large")).expect("bare");
        assert!(large.contains("/problems/head-too-large") && large.contains("32768"), "{large}");
        let (_, body) = large.split_once("\r\n\r\n").expect("a head and a body");
        assert!(large.contains(&format!("content-length: {}\r\n", body.len())), "{large}");
        let long = replaced(&bare("414 URI Too Long")).expect("bare");
        assert!(long.starts_with("HTTP/1.1 431 "), "{long}");
        let own = "HTTP/1.1 400 Bad Request\r\ncontent-type: application/problem+json\r\n\
                   content-length: 0\r\n\r\n";
        for other in [bare("404 Not Found"), bare("200 OK"), own.to_owned(), String::new()] {
            assert_eq!(replaced(&other), None, "{other}");
        }
    }
}
