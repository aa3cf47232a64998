//! Finds requests whose head has both `Content-Length` and `Transfer-Encoding`.
//!
//! hyper accepts such a head and drops the length, so a handler cannot see it. This scanner follows
//! the message boundaries of a connection (RFC 9112 §6) and reads field names in heads only. After
//! bytes that it cannot follow, it reports every later request as ambiguous.

/// The longest line that is buffered across reads, in bytes: twice the default limit of a head.
const LINE_BYTES_MAX: usize = 64 << 10;
/// Proxies disagree on a chunk size with more digits. Its request counts as ambiguous, unless it
/// has already begun to run.
const SIZE_DIGITS_MAX: usize = 16;

/// The position of a connection within its current request.
#[derive(Debug, Default)]
pub(crate) struct Framing {
    state: FramingState,
    /// The start of a line whose end has not arrived.
    partial: Vec<u8>,
    /// How many complete, unambiguous heads have arrived.
    heads: u64,
}

#[derive(Debug, Clone, Copy, Default)]
enum FramingState {
    #[default]
    RequestLine,
    Fields {
        length: Option<u64>,
        chunked: bool,
    },
    /// Bytes left of a body, or of a chunk with its line end.
    Data {
        left: u64,
        chunked: bool,
    },
    ChunkSize,
    Trailers,
    Ambiguous,
}

impl Framing {
    /// Scans the next bytes of the connection.
    pub(crate) fn read(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() && !matches!(self.state, FramingState::Ambiguous) {
            let used = if let FramingState::Data { left, chunked } = self.state {
                let used = bytes.len().min(usize::try_from(left).unwrap_or(usize::MAX));
                self.state = match left - used as u64 {
                    0 if chunked => FramingState::ChunkSize,
                    0 => FramingState::RequestLine,
                    left => FramingState::Data { left, chunked },
                };
                used
            } else {
                self.read_line(bytes)
            };
            bytes = &bytes[used..];
        }
    }

    /// Returns whether a request, counted from 0, may have two lengths. Its head has been read.
    pub(crate) fn is_ambiguous(&self, request: u64) -> bool {
        request >= self.heads
    }

    /// Reads up to one line end. Returns the number of bytes used.
    fn read_line(&mut self, bytes: &[u8]) -> usize {
        let Some(end) = memchr::memchr(b'\n', bytes) else {
            if self.partial.len() + bytes.len() > LINE_BYTES_MAX {
                self.state = FramingState::Ambiguous;
            } else {
                self.partial.extend_from_slice(bytes);
            }
            return bytes.len();
        };
        let next = if self.partial.is_empty() {
            self.after(&bytes[..end])
        } else {
            let mut line = std::mem::take(&mut self.partial);
            line.extend_from_slice(&bytes[..end]);
            self.after(&line)
        };
        self.state = next.unwrap_or(FramingState::Ambiguous);
        end + 1
    }

    /// Returns the state after a line; `None` if the message boundaries are uncertain.
    fn after(&mut self, line: &[u8]) -> Option<FramingState> {
        // hyper accepts a bare line feed in heads only.
        let strict = line.strip_suffix(b"\r");
        let line = strict.unwrap_or(line);
        Some(match self.state {
            FramingState::RequestLine if line.is_empty() => FramingState::RequestLine,
            FramingState::RequestLine => FramingState::Fields { length: None, chunked: false },
            FramingState::Fields { length, chunked } if line.is_empty() => {
                let body = match (length, chunked) {
                    (Some(_), true) => return None,
                    (None, true) => FramingState::ChunkSize,
                    (length, false) => FramingState::Data { left: length.unwrap_or(0), chunked },
                };
                self.heads += 1;
                body
            }
            FramingState::Fields { length, chunked } => match value_of(line, b"content-length:") {
                Some(value) => FramingState::Fields { length: Some(number(value, 10)?), chunked },
                None => {
                    let chunked = chunked || value_of(line, b"transfer-encoding:").is_some();
                    FramingState::Fields { length, chunked }
                }
            },
            FramingState::ChunkSize
                if line
                    .get(..=SIZE_DIGITS_MAX)
                    .is_some_and(|start| start.iter().all(u8::is_ascii_hexdigit)) =>
            {
                self.heads -= 1;
                return None;
            }
            FramingState::ChunkSize => {
                match number(strict?.split(|byte| *byte == b';').next()?, 16)? {
                    0 => FramingState::Trailers,
                    size => FramingState::Data { left: size.checked_add(2)?, chunked: true },
                }
            }
            FramingState::Trailers if strict?.is_empty() => FramingState::RequestLine,
            FramingState::Trailers => FramingState::Trailers,
            FramingState::Data { .. } | FramingState::Ambiguous => return None,
        })
    }
}

fn value_of<'a>(line: &'a [u8], name: &[u8]) -> Option<&'a [u8]> {
    let (start, value) = line.split_at_checked(name.len())?;
    start.eq_ignore_ascii_case(name).then_some(value)
}

fn number(digits: &[u8], radix: u32) -> Option<u64> {
    u64::from_str_radix(std::str::from_utf8(digits.trim_ascii()).ok()?, radix).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_header_field_counts_however_the_bytes_are_split() {
        let stream = concat!(
            "POST /a HTTP/1.1\r\nContent-Length: 23\r\n\r\ntransfer-encoding:x\r\n\r\n",
            "\r\nGET /b HTTP/1.1\nhost: h\n\n",
            "POST /content-length: HTTP/1.1\r\nx-content-length: 1\r\nsigned: content-length\r\n",
            "transfer-encoding: chunked\r\n\r\n11;a=b\r\ncontent-length: 1\r\n",
            "0\r\ncontent-length: 1\r\n\r\n",
            "POST /c HTTP/1.1\r\ntransfer-encoding: chunked\r\n\r\n0\r\n\r\n",
            "POST /d HTTP/1.1\r\ntransfer-encoding: chunked\r\nCONTENT-length: 5\r\n\r\n0\r\n\r\n",
        );
        for size in 1..=stream.len() {
            let mut framing = Framing::default();
            stream.as_bytes().chunks(size).for_each(|bytes| framing.read(bytes));
            let found = [0, 1, 2, 3, 4].map(|request| framing.is_ambiguous(request));
            assert_eq!(found, [false, false, false, false, true], "reads of {size} bytes");
        }
    }

    #[test]
    fn request_after_a_broken_chunk_is_ambiguous() {
        let head = "POST / HTTP/1.1\r\ntransfer-encoding: chunked\r\n\r\n";
        for body in ["zz\r\n", "0\n\r\n", "0\r\n\n", "ffffffffffffffff\r\n"] {
            let mut framing = Framing::default();
            framing.read(format!("{head}{body}{head}").as_bytes());
            assert!(!framing.is_ambiguous(0) && framing.is_ambiguous(1), "{body:?}");
        }
    }
}
