//! The process's stderr: written directly, or through a queue once the process runs a node.
//!
//! A write to a full pipe blocks until somebody reads, and a node must sell meanwhile. After
//! [`start_queue`], only the writer thread therefore touches stderr. Log lines, messages and panics
//! share the queue, which keeps them in order. Every way out of the process calls [`finish`].

mod queue;
mod writer;

use std::io::{self, Write};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use self::queue::LineQueue;
use self::writer::LineWriter;

/// The size of the queue: about 20,000 lines, so that a burst or a reader's pause loses none.
const QUEUE_BYTES_MAX: usize = 4 << 20;
/// How long an exit waits for the whole queue, and then again for the last lines. With the node's
/// own stop, both waits fit into the 15 s that the systemd unit allows.
const EXIT_WAIT: Duration = Duration::from_secs(1);
/// The size of the last lines, which say why the process ends. They fit into half a pipe.
const LAST_LINES_BYTES_MAX: usize = 32 << 10;
/// How long [`flush_briefly`] waits. A working stderr needs only one turn of the writer thread.
const BRIEF_WAIT: Duration = Duration::from_millis(100);

static QUEUE: OnceLock<Arc<LineQueue>> = OnceLock::new();

/// Starts the writer thread, and queues all further lines. `loss_line` formats the line that takes
/// the place of a number of lost ones.
///
/// # Errors
///
/// If the thread cannot start, or the process already has a queue.
pub(crate) fn start_queue(loss_line: fn(u64) -> Vec<u8>) -> io::Result<()> {
    let queue = Arc::new(LineQueue::new(QUEUE_BYTES_MAX));
    let source = Arc::clone(&queue);
    let mut writer = LineWriter::new(io::stderr(), loss_line);
    std::thread::Builder::new().name("stderr".to_owned()).spawn(move || {
        loop {
            writer.write_next(&source);
        }
    })?;
    QUEUE.set(queue).map_err(|_| io::Error::other("stderr already has a queue"))
}

/// Writes or queues one line, which includes its line end. A closed stderr is no error.
pub(crate) fn write_line(line: Vec<u8>) {
    match QUEUE.get() {
        Some(queue) => queue.push(line),
        None => {
            let _ = io::stderr().write_all(&line);
        }
    }
}

/// Gives a working stderr a moment to take the queued lines. Does not wait for a stalled one.
pub(crate) fn flush_briefly() {
    if let Some(queue) = QUEUE.get().filter(|queue| !queue.is_stalled()) {
        queue.flush(BRIEF_WAIT);
    }
}

/// Waits a bounded time for the queued lines. A slow reader gets the last ones instead of all.
fn finish() {
    let Some(queue) = QUEUE.get() else { return };
    if !queue.flush(EXIT_WAIT) {
        queue.keep_newest(LAST_LINES_BYTES_MAX);
        queue.flush(EXIT_WAIT);
    }
}

/// Ends the process like `std::process::exit`, which alone would lose the queued lines.
pub(crate) fn exit(code: i32) -> ! {
    finish();
    std::process::exit(code)
}

/// Calls [`finish`] when it is dropped, which covers a panic of the main thread too.
#[derive(Debug)]
pub(crate) struct FinishOnDrop;

impl Drop for FinishOnDrop {
    fn drop(&mut self) {
        finish();
    }
}
