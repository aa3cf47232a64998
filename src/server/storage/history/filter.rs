//! A Bloom filter of the filed placing keys, so that a new key reads no disk.
//!
//! The index's own filters would put a thread's hop, and sometimes a read, before every order.

/// The keys of one word when the filter is full. About one new key in a hundred then passes it.
const KEYS_PER_WORD: usize = 5;
/// The least capacity, in keys.
const KEYS_MIN: usize = 1 << 16;

#[derive(Debug, Default)]
pub(super) struct KeyFilter {
    /// All bits of a key lie in one word, so a test is one access to memory.
    words: Vec<u64>,
    pub(super) keys: usize,
    /// The filter has the keys of all listed volumes below this number.
    pub(super) end: u32,
}

impl KeyFilter {
    /// Returns an empty filter for these keys, and a quarter more.
    pub(super) fn for_keys(keys: usize) -> KeyFilter {
        let words = vec![0; (keys + keys / 4).max(KEYS_MIN) / KEYS_PER_WORD];
        KeyFilter { words, ..KeyFilter::default() }
    }

    /// Returns true also for the default, which must get no keys.
    pub(super) fn is_full(&self) -> bool {
        self.keys >= self.words.len() * KEYS_PER_WORD
    }

    pub(super) fn extend(&mut self, fingerprints: impl IntoIterator<Item = u32>) {
        for fingerprint in fingerprints {
            let (word, bits) = self.locate(fingerprint);
            self.words[word] |= bits;
            self.keys += 1;
        }
    }

    pub(super) fn may_have(&self, fingerprint: u32) -> bool {
        let (word, bits) = self.locate(fingerprint);
        self.words.get(word).is_some_and(|word| word & bits == bits)
    }

    fn locate(&self, fingerprint: u32) -> (usize, u64) {
        let word = (u64::from(fingerprint) * self.words.len() as u64) >> 32;
        let mixed = u64::from(fingerprint).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        (
            word as usize,
            [34, 40, 46, 52, 58].iter().fold(0, |bits, at| bits | 1 << (mixed >> at & 63)),
        )
    }
}
