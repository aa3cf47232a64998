//! Variable-length integers and length-prefixed byte strings.
//!
//! Each value has one encoding, and the reader rejects all others. The reader never allocates.

/// The most bytes of one value.
const BYTES_MAX: usize = 10;
/// The most values that [`put_all`] takes.
const VALUES_MAX: usize = 9;

/// Appends `value`, seven bits a byte, least significant first.
#[inline]
pub(crate) fn put_u64(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push((value as u8 & 0x7f) | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

/// Appends each value as [`put_u64`] does.
#[inline]
pub(crate) fn put_all<const N: usize>(out: &mut Vec<u8>, values: [u64; N]) {
    const { assert!(N <= VALUES_MAX) };
    // Each push onto `out` would load and store its length and check its capacity.
    let mut bytes = [0; VALUES_MAX * BYTES_MAX];
    let mut free = bytes.iter_mut();
    for mut value in values {
        for byte in free.by_ref() {
            if value < 0x80 {
                *byte = value as u8;
                break;
            }
            *byte = value as u8 | 0x80;
            value >>= 7;
        }
    }
    let unused = free.len();
    out.extend_from_slice(&bytes[..bytes.len().saturating_sub(unused)]);
}

/// Appends the length of `bytes`, then `bytes`.
#[inline]
pub(crate) fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_u64(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

/// Decodes from a slice. A read returns `None` for malformed or truncated input.
#[derive(Debug)]
pub(crate) struct VarintReader<'a> {
    rest: &'a [u8],
}

impl<'a> VarintReader<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> VarintReader<'a> {
        VarintReader { rest: bytes }
    }

    pub(crate) fn u8(&mut self) -> Option<u8> {
        let (first, rest) = self.rest.split_first()?;
        self.rest = rest;
        Some(*first)
    }

    /// Reads an integer.
    #[inline(always)] // A call would cost more than reading the usual single byte.
    pub(crate) fn u64(&mut self) -> Option<u64> {
        let (first, rest) = self.rest.split_first()?;
        if *first < 0x80 {
            self.rest = rest;
            return Some(u64::from(*first));
        }
        self.long_u64(*first, rest)
    }

    #[inline]
    fn long_u64(&mut self, first: u8, rest: &'a [u8]) -> Option<u64> {
        // Nine bytes cannot overflow.
        let mut value = u64::from(first & 0x7f);
        let mut bytes = rest.iter();
        for shift in [7, 14, 21, 28, 35, 42, 49, 56] {
            let byte = *bytes.next()?;
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                self.rest = bytes.as_slice();
                return (byte != 0).then_some(value);
            }
        }
        self.rest = bytes.as_slice().strip_prefix(&[1])?;
        Some(value | 1 << 63)
    }

    /// Reads `length` bytes.
    pub(crate) fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        let (head, rest) = self.rest.split_at_checked(length)?;
        self.rest = rest;
        Some(head)
    }

    /// Reads a length and that many bytes.
    #[inline]
    pub(crate) fn bytes(&mut self) -> Option<&'a [u8]> {
        let length = usize::try_from(self.u64()?).ok()?;
        self.take(length)
    }

    /// Reads a little-endian 128-bit number.
    pub(crate) fn u128(&mut self) -> Option<u128> {
        Some(u128::from_le_bytes(self.take(16)?.try_into().ok()?))
    }

    pub(crate) fn rest(&self) -> &'a [u8] {
        self.rest
    }

    /// Returns whether everything was read.
    pub(crate) fn is_done(&self) -> bool {
        self.rest.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integers_have_one_spelling_and_overlong_ones_are_refused() {
        for value in [0, 1, 127, 128, 300, u64::from(u32::MAX), u64::MAX] {
            let mut out = Vec::new();
            put_u64(&mut out, value);
            let mut twice = Vec::new();
            put_all(&mut twice, [value; 2]);
            assert_eq!(twice, out.repeat(2));
            let mut reader = VarintReader::new(&out);
            assert_eq!(reader.u64(), Some(value));
            assert!(reader.is_done());
        }
        assert_eq!(VarintReader::new(&[0x80, 0x00]).u64(), None, "zero in two bytes");
        assert_eq!(VarintReader::new(&[0xff; 10]).u64(), None, "beyond 64 bits");
        assert_eq!(VarintReader::new(&[0x80]).u64(), None, "cut short");
        let mut hostile = Vec::new();
        put_u64(&mut hostile, u64::MAX);
        assert_eq!(VarintReader::new(&hostile).bytes(), None);
    }
}
