//! Which bytes names are made of: asked of every key and buyer several times, at the edge and in
//! the ledger, which know nothing of each other. So eight bytes are looked at at once.

const LOWEST: u64 = u64::from_le_bytes([0x01; 8]);
const HIGHEST: u64 = u64::from_le_bytes([0x80; 8]);

/// Marks, by its highest bit, each of eight bytes that is less than `bound` (at most 0x80). The
/// first mark is right; a byte behind it may be marked and not be less.
pub fn below(word: u64, bound: u8) -> u64 {
    word.wrapping_sub(u64::from_le_bytes([bound; 8])) & !word & HIGHEST
}

/// Marks, in the same way, each of eight bytes that is this one.
pub fn equal(word: u64, byte: u8) -> u64 {
    below(word ^ u64::from_le_bytes([byte; 8]), 1)
}

/// Tells whether all bytes are printable ASCII and none is a slash.
pub fn is_printable(bytes: &[u8]) -> bool {
    let is_valid = |eight: &[u8; 8]| {
        let word = u64::from_le_bytes(*eight);
        // A carry comes only from a byte that is wrong itself.
        let above = (word.wrapping_add(LOWEST) | word) & HIGHEST;
        below(word, b' ') | equal(word, b'/') | above == 0
    };
    match bytes.last_chunk() {
        // The last eight were looked at in part already, unless they are the first.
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
