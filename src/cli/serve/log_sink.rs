//! Hands the logger's lines to the queue of stderr, and formats the report of lost lines.

use std::cell::RefCell;
use std::io::{self, Write};

use crate::output::stderr;

thread_local! {
    /// While this is set, it receives this thread's log lines instead of the queue.
    static CAPTURED: RefCell<Option<Vec<u8>>> = const { RefCell::new(None) };
}

/// The logger's output. The logger passes each line in one call, which never blocks or fails.
#[derive(Debug)]
pub(super) struct LogSink;

impl Write for LogSink {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        if !capture(line) {
            stderr::write_line(line.to_vec());
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Returns the report of `lost_lines` in the logger's format. The report bypasses the queue, which
/// might drop it. It is an error, so that every `log_output.level` shows it.
pub(super) fn loss_line(lost_lines: u64) -> Vec<u8> {
    CAPTURED.set(Some(Vec::new()));
    holdfast_server::error!(
        lost_lines,
        "log lines are missing here, because stderr did not take them: check its reader or its disk"
    );
    CAPTURED.take().unwrap_or_default()
}

/// Keeps the line if this thread is inside [`loss_line`]. Returns whether it did.
fn capture(line: &[u8]) -> bool {
    // A thread that logs while it ends may have lost its thread-locals already.
    let kept = CAPTURED.try_with(|captured| {
        let mut captured = captured.borrow_mut();
        let Some(captured) = captured.as_mut() else { return false };
        captured.extend_from_slice(line);
        true
    });
    kept.unwrap_or(false)
}
