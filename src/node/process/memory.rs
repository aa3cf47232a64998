//! Memory that is touched before it is needed.
//!
//! The first touch of a page costs 2–12 µs in a virtual machine, in the middle of a sale. A shard's
//! thread takes its part of the pool once, writes every byte of it, and gives it back to the
//! allocator, which was told at the process's start to keep what it has.

/// The size of a chunk in bytes: below the bound above which the allocator maps memory by itself.
const CHUNK_BYTES: usize = 64 << 10;

/// Touches `bytes` of memory for the thread that calls it.
pub(crate) fn warm(bytes: u64) {
    let chunks = usize::try_from(bytes).unwrap_or(usize::MAX) / CHUNK_BYTES;
    // Not zeros: those the system gives without touching anything.
    let taken: Vec<Vec<u8>> = (0..chunks).map(|_| vec![1; CHUNK_BYTES]).collect();
    drop(std::hint::black_box(taken));
}
