//! Pre-faults memory at startup, and returns unused memory to the system.

use std::sync::Weak;
use std::time::Duration;

use crate::node::controller::NodeController;
use crate::runtime;

/// Bytes per allocation: below the allocator's `mmap` threshold.
const CHUNK_BYTES: usize = 64 << 10;
/// The size of an allocation that gets an allocator page of its own.
const OWN_PAGE_BYTES: usize = 1 << 20;
/// The interval between two chances for the allocator to return memory.
const RELEASE_INTERVAL: Duration = Duration::from_secs(1);

/// Touches `bytes` of memory on the calling thread.
///
/// In a virtual machine the first touch of a page costs 2–12 µs, which should not happen during a
/// sale. The allocator is configured at process start to retain this memory.
pub(crate) fn warm(bytes: u64) {
    let chunks = usize::try_from(bytes).unwrap_or(usize::MAX) / CHUNK_BYTES;
    // Zeroed memory would be mapped without being touched.
    let taken: Vec<Vec<u8>> = (0..chunks).map(|_| vec![1; CHUNK_BYTES]).collect();
    drop(std::hint::black_box(taken));
}

/// Frees an untouched allocator page regularly, until the node is gone.
///
/// mimalloc looks for memory to return only when it frees a whole page. An idle node frees none,
/// and would keep the buffers of its last load and checkpoints.
pub(crate) async fn release_unused(node: Weak<NodeController>) {
    while node.strong_count() > 0 {
        drop(std::hint::black_box(Vec::<u8>::with_capacity(OWN_PAGE_BYTES)));
        runtime::tick(RELEASE_INTERVAL).await;
    }
}
