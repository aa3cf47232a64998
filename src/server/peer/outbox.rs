//! A connection's write buffer. Small frames are coalesced, and large bodies join the same vectored
//! write without a copy.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use tokio::io::AsyncWrite;

use super::counters::{Counters, add};
use super::frame::{Frame, FrameHeader, HEADER_BYTES, TRAILER_BYTES, body_checksum};

/// A body above this many bytes is not copied into the common buffer.
const COPY_BYTES_MAX: usize = 8 << 10;
const SLICES_MAX: usize = 32;
/// The number of buffered bytes at which the outbox is full.
const FULL_BYTES: u64 = 256 << 10;

#[derive(Debug, Default)]
pub(super) struct Outbox {
    tail: BytesMut,
    segments: VecDeque<Bytes>,
    /// The total number of bytes queued since the connection opened.
    pushed: u64,
    written: u64,
    /// The offset up to which TLS holds nothing back.
    flushed: u64,
}

impl Outbox {
    pub(super) fn is_empty(&self) -> bool {
        self.pushed == self.flushed
    }

    /// Returns whether the caller should stop adding frames.
    pub(super) fn is_full(&self) -> bool {
        self.pushed - self.written >= FULL_BYTES
    }

    /// Returns how many bytes the socket has taken since the connection began.
    pub(super) fn written(&self) -> u64 {
        self.written
    }

    /// Adds a frame and returns the stream offset of its end. The peer cannot have the frame before
    /// [`Outbox::written`] reaches that offset.
    ///
    /// # Panics
    ///
    /// If the body has 4 GiB or more, which every lane's limit excludes.
    pub(super) fn push(&mut self, Frame { role, kind, correlation, body }: Frame) -> u64 {
        let length = u32::try_from(body.len()).expect("a lane's bound is below 4 GiB");
        let bytes = HEADER_BYTES + body.len() + TRAILER_BYTES;
        let header = FrameHeader { role, kind, correlation, length }.encode();
        let checksum = body_checksum(&header, &body);
        self.tail.put_slice(&header);
        if body.len() <= COPY_BYTES_MAX {
            self.tail.put_slice(&body);
        } else {
            self.seal();
            self.segments.push_back(body);
        }
        self.tail.put_u32_le(checksum);
        self.pushed += bytes as u64;
        self.pushed
    }

    fn seal(&mut self) {
        if !self.tail.is_empty() {
            self.segments.push_back(self.tail.split().freeze());
        }
    }

    /// Writes until the outbox is empty.
    pub(super) fn poll_write<S: AsyncWrite + Unpin>(
        &mut self,
        cx: &mut Context<'_>,
        socket: &mut S,
        counters: &Counters,
    ) -> Poll<io::Result<()>> {
        self.seal();
        while !self.segments.is_empty() {
            let mut slices = [IoSlice::new(&[]); SLICES_MAX];
            let count = self.segments.len().min(SLICES_MAX);
            for (slot, segment) in slices.iter_mut().zip(&self.segments) {
                *slot = IoSlice::new(segment);
            }
            let taken = ready!(Pin::new(&mut *socket).poll_write_vectored(cx, &slices[..count]))?;
            if taken == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            add(&counters.writes, 1);
            add(&counters.bytes_out, taken as u64);
            self.advance(taken);
        }
        ready!(Pin::new(socket).poll_flush(cx))?;
        self.flushed = self.written;
        Poll::Ready(Ok(()))
    }

    fn advance(&mut self, taken: usize) {
        self.written += taken as u64;
        let mut rest = taken;
        while rest > 0 {
            let front = self.segments.front_mut().expect("no more is taken than was waiting");
            if front.len() > rest {
                front.advance(rest);
                return;
            }
            rest -= front.len();
            self.segments.pop_front();
        }
    }

    /// Returns the buffered bytes.
    #[cfg(test)]
    pub(super) fn into_bytes(mut self) -> Vec<u8> {
        self.seal();
        self.segments.iter().flatten().copied().collect()
    }
}
