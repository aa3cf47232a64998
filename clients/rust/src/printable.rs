//! Checks the bytes of names. The HTTP layer and the ledger each check every key and buyer, so the
//! check processes eight bytes at a time.

const LOWEST: u64 = u64::from_le_bytes([0x01; 8]);
const HIGHEST: u64 = u64::from_le_bytes([0x80; 8]);

/// Sets the high bit of each byte of `word` that is below `bound` (at most 0x80). The lowest marked
/// byte is exact; higher ones may be false positives.
#[inline]
pub fn below(word: u64, bound: u8) -> u64 {
    word.wrapping_sub(u64::from_le_bytes([bound; 8])) & !word & HIGHEST
}

/// Marks each byte of `word` that equals `byte`, in the same way as [`below`].
#[inline]
pub fn equal(word: u64, byte: u8) -> u64 {
    below(word ^ u64::from_le_bytes([byte; 8]), 1)
}

/// Returns whether all bytes are printable ASCII and none is a slash.
#[inline]
pub fn is_printable(bytes: &[u8]) -> bool {
    let is_valid = |eight: &[u8; 8]| {
        let word = u64::from_le_bytes(*eight);
        // Only an invalid byte can produce a carry.
        let above = (word.wrapping_add(LOWEST) | word) & HIGHEST;
        below(word, b' ') | equal(word, b'/') | above == 0
    };
    match bytes.last_chunk() {
        // The last eight bytes may overlap the previous chunk.
        Some(last) => bytes.as_chunks().0.iter().all(is_valid) && is_valid(last),
        None => {
            let shift_in = |word: u64, byte: &u8| word << 8 | u64::from(*byte);
            is_valid(&bytes.iter().fold(LOWEST * u64::from(b'a'), shift_in).to_le_bytes())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wrong_byte_is_seen_wherever_it_stands_and_no_right_one_is() {
        for (length, at) in (1..=19).flat_map(|length| (0..length).map(move |at| (length, at))) {
            for byte in 0..=u8::MAX {
                let mut bytes = vec![b'~'; length];
                bytes[at] = byte;
                let right = (b' '..=b'~').contains(&byte) && byte != b'/';
                assert_eq!(is_printable(&bytes), right, "{byte} at {at} of {length}");
                bytes[(at + 1) % length] = if length > 1 { b' ' } else { byte };
                assert_eq!(
                    is_printable(&bytes),
                    right,
                    "{byte} at {at} of {length}, beside a space"
                );
            }
        }
    }
}
