//! The wire format of a message, and its reader.
//!
//! The header has 24 bytes, little endian: magic `HLDP`, kind `u16`, role `u8`, zero `u8`,
//! correlation `u64`, length `u32`, and the CRC32 of those 20 bytes. The body follows. The trailer
//! is the CRC32 of the header checksum and the body, which binds the body to its header.
//!
//! The reader allocates for a frame only after it has checked the header's checksum and the lane's
//! size limit. Bodies are slices of the read buffer, not copies. An invalid frame ends the
//! connection; the reader never resynchronises.

use std::io;
use std::pin::pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt};

use super::limits::transmission_time;

/// The first four bytes of every frame.
pub(super) const MAGIC: [u8; 4] = *b"HLDP";
/// Bytes before the body.
pub(super) const HEADER_BYTES: usize = 24;
/// Bytes after the body.
pub(super) const TRAILER_BYTES: usize = 4;
/// The buffer space reserved for a read, in bytes.
const READ_BYTES: usize = 64 << 10;
/// The buffer grows before a read if it has fewer free bytes than this.
const READ_BYTES_MIN: usize = 4 << 10;
/// The role `Lost` with this kind encodes [`FrameRole::Part`], because an unknown role would end an
/// older caller's connection. That caller reports an unknown outcome, and ignores the other parts.
const PART_KIND: u16 = u16::MAX;

/// The purpose of a frame. The discriminant is its code on the wire, but see [`PART_KIND`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FrameRole {
    /// The caller's first frame.
    Hello = 1,
    /// The listener accepts the hello.
    Welcome = 2,
    /// The listener refuses the hello and closes the connection. The body is the reason.
    Refused = 3,
    /// A call.
    Call = 4,
    /// The service's answer to a call.
    Answer = 5,
    /// The service did nothing; the body is the reason.
    Refusal = 6,
    /// The service may have acted and has no answer; the body is the reason.
    Lost = 7,
    /// The next bytes of an answer that exceeds a frame. Its last bytes follow as the `Answer`.
    Part,
}

impl FrameRole {
    fn from_code(code: u8, kind: u16) -> Option<FrameRole> {
        use FrameRole::{Answer, Call, Hello, Lost, Part, Refusal, Refused, Welcome};
        let roles = [Hello, Welcome, Refused, Call, Answer, Refusal, Lost];
        let role = roles.into_iter().find(|role| *role as u8 == code)?;
        Some(if (role, kind) == (Lost, PART_KIND) { Part } else { role })
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct FrameHeader {
    pub(super) role: FrameRole,
    pub(super) kind: u16,
    pub(super) correlation: u64,
    /// Bytes of the body.
    pub(super) length: u32,
}

/// A failure to read a frame.
#[derive(Debug, thiserror::Error)]
pub(super) enum FrameError {
    #[error("wrong magic")]
    Magic,
    #[error("an HTTP request, which belongs to `http.listen`")]
    Http,
    #[error("the header's checksum does not match")]
    HeaderChecksum,
    #[error("unknown role {0}")]
    FrameRole(u8),
    #[error("unexpected frame role: {0:?}")]
    UnexpectedRole(FrameRole),
    #[error("a body of {bytes} bytes exceeds the limit of {limit}")]
    TooLong { bytes: usize, limit: usize },
    #[error("the body's checksum does not match")]
    Checksum,
    #[error("timed out inside a frame")]
    Stalled,
    #[error("the connection ended inside a frame")]
    Truncated,
    #[error("the connection ended")]
    Ended,
    #[error("{0}")]
    Io(#[from] io::Error),
}

impl FrameError {
    /// Returns whether the peer broke the protocol, as opposed to disconnecting.
    pub(super) fn is_bad_input(&self) -> bool {
        !matches!(self, FrameError::Truncated | FrameError::Ended | FrameError::Io(_))
    }
}

impl FrameHeader {
    /// Returns the header's bytes, its checksum last.
    pub(super) fn encode(&self) -> [u8; HEADER_BYTES] {
        let is_part = self.role == FrameRole::Part;
        let (role, kind) =
            if is_part { (FrameRole::Lost, PART_KIND) } else { (self.role, self.kind) };
        let mut bytes = [0; HEADER_BYTES];
        bytes[..4].copy_from_slice(&MAGIC);
        bytes[4..6].copy_from_slice(&kind.to_le_bytes());
        bytes[6] = role as u8;
        bytes[8..16].copy_from_slice(&self.correlation.to_le_bytes());
        bytes[16..20].copy_from_slice(&self.length.to_le_bytes());
        let checksum = crc32fast::hash(&bytes[..20]);
        bytes[20..].copy_from_slice(&checksum.to_le_bytes());
        bytes
    }

    /// Decodes and validates a header. Checks the length against `limit` last.
    pub(super) fn decode(
        bytes: &[u8; HEADER_BYTES],
        limit: usize,
    ) -> Result<FrameHeader, FrameError> {
        let (fields, mut checksum) = bytes.split_at(HEADER_BYTES - 4);
        if fields[..4] != MAGIC {
            return Err(FrameError::Magic);
        }
        if checksum.get_u32_le() != crc32fast::hash(fields) {
            return Err(FrameError::HeaderChecksum);
        }
        let mut fields = &fields[4..];
        let kind = fields.get_u16_le();
        let role = fields.get_u8();
        let zero = fields.get_u8();
        let known = FrameRole::from_code(role, kind).filter(|_| zero == 0);
        let role = known.ok_or(FrameError::FrameRole(role))?;
        let correlation = fields.get_u64_le();
        let length = fields.get_u32_le();
        if length as usize > limit {
            return Err(FrameError::TooLong { bytes: length as usize, limit });
        }
        Ok(FrameHeader { role, kind, correlation, length })
    }

    /// Returns the frame's length on the wire, in bytes.
    fn frame_bytes(&self) -> usize {
        HEADER_BYTES + self.length as usize + TRAILER_BYTES
    }
}

/// Returns the trailer's checksum.
pub(super) fn body_checksum(header: &[u8], body: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&header[HEADER_BYTES - 4..]);
    hasher.update(body);
    hasher.finalize()
}

/// One message.
#[derive(Debug)]
pub(super) struct Frame {
    pub(super) role: FrameRole,
    pub(super) kind: u16,
    pub(super) correlation: u64,
    pub(super) body: Bytes,
}

/// Splits a byte stream into frames.
#[derive(Debug)]
pub(super) struct FrameReader {
    buffer: BytesMut,
    limit: usize,
    /// The validated header of the first frame in the buffer.
    header: Option<FrameHeader>,
}

impl FrameReader {
    /// Makes a reader of frames with bodies of at most `limit` bytes.
    pub(super) fn new(limit: usize) -> FrameReader {
        FrameReader { buffer: BytesMut::new(), limit, header: None }
    }

    /// Returns whether the buffer holds the start of a frame.
    pub(super) fn has_partial_frame(&self) -> bool {
        !self.buffer.is_empty()
    }

    /// Returns the time that the incomplete frame has earned by the bytes that have arrived.
    pub(super) fn earned_time(&self) -> Duration {
        transmission_time(self.buffer.len())
    }

    /// Returns the next complete frame. After an error the stream is unusable.
    pub(super) fn next_frame(&mut self) -> Result<Option<Frame>, FrameError> {
        let header = match self.header {
            Some(header) => header,
            None => {
                let Some(bytes) = self.buffer.first_chunk::<HEADER_BYTES>() else {
                    return self.check_magic();
                };
                *self.header.insert(FrameHeader::decode(bytes, self.limit)?)
            }
        };
        if self.buffer.len() < header.frame_bytes() {
            return Ok(None);
        }
        self.header = None;
        let frame = self.buffer.split_to(header.frame_bytes()).freeze();
        let end = HEADER_BYTES + header.length as usize;
        let mut trailer = &frame[end..];
        if trailer.get_u32_le() != body_checksum(&frame[..HEADER_BYTES], &frame[HEADER_BYTES..end])
        {
            return Err(FrameError::Checksum);
        }
        let FrameHeader { role, kind, correlation, length: _ } = header;
        Ok(Some(Frame { role, kind, correlation, body: frame.slice(HEADER_BYTES..end) }))
    }

    /// Rejects another protocol at its first wrong byte, without waiting for a full header.
    fn check_magic(&self) -> Result<Option<Frame>, FrameError> {
        let known = self.buffer.len().min(MAGIC.len());
        if self.buffer[..known] == MAGIC[..known] { Ok(None) } else { Err(FrameError::Magic) }
    }

    /// Reads once from `socket` and returns the number of bytes, at least one.
    ///
    /// # Errors
    ///
    /// [`FrameError::Ended`] or [`FrameError::Truncated`] at the end of the stream, or
    /// [`FrameError::Io`].
    pub(super) fn poll_fill<S: AsyncRead + Unpin>(
        &mut self,
        cx: &mut Context<'_>,
        socket: &mut S,
    ) -> Poll<Result<usize, FrameError>> {
        let frame_bytes = self.header.map_or(0, |header| header.frame_bytes());
        let missing = frame_bytes.saturating_sub(self.buffer.len());
        if self.buffer.capacity() - self.buffer.len() < missing.max(READ_BYTES_MIN) {
            self.buffer.reserve(missing.max(READ_BYTES));
        }
        let read = ready!(pin!(socket.read_buf(&mut self.buffer)).poll(cx))?;
        Poll::Ready(match read {
            0 if self.has_partial_frame() => Err(FrameError::Truncated),
            0 => Err(FrameError::Ended),
            bytes => Ok(bytes),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::super::outbox::Outbox;
    use super::*;

    fn reader_of(bytes: &[u8], limit: usize) -> FrameReader {
        let mut reader = FrameReader::new(limit);
        reader.buffer.extend_from_slice(bytes);
        reader
    }

    fn bytes_of(role: FrameRole, kind: u16, correlation: u64, body: &'static [u8]) -> Vec<u8> {
        let mut outbox = Outbox::default();
        outbox.push(Frame { role, kind, correlation, body: Bytes::from_static(body) });
        outbox.into_bytes()
    }

    #[test]
    fn every_flipped_bit_of_a_frame_is_found_and_no_prefix_is_a_frame() {
        let whole = bytes_of(FrameRole::Call, 7, 42, b"eighteen units of x");
        let frame = reader_of(&whole, 64).next_frame().expect("good").expect("whole");
        assert_eq!((frame.role, frame.kind, frame.correlation), (FrameRole::Call, 7, 42));
        assert_eq!(&frame.body[..], b"eighteen units of x");
        for at in 0..whole.len() {
            for bit in 0..8 {
                let mut bad = whole.clone();
                bad[at] ^= 1 << bit;
                assert!(reader_of(&bad, 64).next_frame().is_err(), "byte {at} bit {bit}");
            }
            assert!(reader_of(&whole[..at], 64).next_frame().expect("prefix").is_none(), "{at}");
        }
    }

    #[test]
    fn a_length_above_the_bound_is_refused_before_a_byte_of_the_body_is_awaited() {
        let header =
            FrameHeader { role: FrameRole::Call, kind: 1, correlation: 1, length: u32::MAX };
        let mut reader = reader_of(&header.encode(), 1 << 20);
        let before = reader.buffer.capacity();
        let error = reader.next_frame().expect_err("too long");
        assert!(matches!(error, FrameError::TooLong { limit: 1_048_576, .. }), "{error}");
        assert_eq!(reader.buffer.capacity(), before);
    }

    #[test]
    fn a_body_does_not_pass_under_another_header() {
        let one = bytes_of(FrameRole::Call, 7, 1, b"two units");
        let two = bytes_of(FrameRole::Call, 7, 2, b"six units");
        let mut mixed = one[..HEADER_BYTES].to_vec();
        mixed.extend_from_slice(&two[HEADER_BYTES..]);
        let error = reader_of(&mixed, 64).next_frame().expect_err("mixed");
        assert!(matches!(error, FrameError::Checksum), "{error}");
    }

    /// The releases know only the roles 1 to 7.
    #[test]
    fn part_of_an_answer_reads_as_a_lost_call_in_older_builds() {
        let part = bytes_of(FrameRole::Part, 32, 5, b"the first half");
        assert_eq!(part, bytes_of(FrameRole::Lost, u16::MAX, 5, b"the first half"));
        let role = |bytes| reader_of(bytes, 64).next_frame().expect("good").expect("whole").role;
        let lost = bytes_of(FrameRole::Lost, 32, 5, b"a reason");
        assert_eq!([role(&part), role(&lost)], [FrameRole::Part, FrameRole::Lost]);
    }

    #[test]
    fn a_stranger_is_known_by_its_first_byte() {
        let error = reader_of(b"G", 64).next_frame().expect_err("http");
        assert!(matches!(error, FrameError::Magic), "{error}");
    }
}
