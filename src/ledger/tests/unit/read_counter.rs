//! Counts the records that the ledger reads in its walks, so that a test can bound its work.

use std::cell::Cell;

thread_local! {
    static RECORDS_READ: Cell<u64> = const { Cell::new(0) };
}

pub(crate) fn note_record_read() {
    RECORDS_READ.set(RECORDS_READ.get() + 1);
}

/// Returns the number of records that `work` walks over.
pub(super) fn records_read_by(work: impl FnOnce()) -> u64 {
    let before = RECORDS_READ.get();
    work();
    RECORDS_READ.get() - before
}
