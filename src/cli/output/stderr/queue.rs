//! The lines that wait for stderr.
//!
//! A full queue drops its oldest lines, because the newest say why a node fails. The lock is never
//! held during a write, so adding a line never waits for the reader.

use std::collections::VecDeque;
use std::time::Duration;

use holdfast_server::logging::count_lost_lines;
use parking_lot::{Condvar, Mutex};

/// A queue for many producers and one writer. It holds at most `bytes_max`, or one longer line.
#[derive(Debug)]
pub(super) struct LineQueue {
    bytes_max: usize,
    backlog: Mutex<QueuedLines>,
    has_lines: Condvar,
    is_flushed: Condvar,
}

/// A line that the writer has taken from the queue.
#[derive(Debug)]
pub(super) struct NextLine {
    /// The number of lines that were dropped between the previous line and this one.
    pub(super) dropped_before: u64,
    pub(super) line: Vec<u8>,
}

#[derive(Debug, Default)]
struct QueuedLines {
    lines: VecDeque<Vec<u8>>,
    /// The sum of the lengths of `lines`.
    bytes: usize,
    /// The number of lines that were dropped since the writer last took one.
    dropped: u64,
    /// Whether the writer has taken a line and is not done with it.
    is_writing: bool,
    /// Whether a flush has timed out, and the writer has not caught up since.
    is_stalled: bool,
}

impl LineQueue {
    pub(super) fn new(bytes_max: usize) -> LineQueue {
        LineQueue {
            bytes_max,
            backlog: Mutex::default(),
            has_lines: Condvar::new(),
            is_flushed: Condvar::new(),
        }
    }

    /// Adds a line, and drops as many of the oldest as the limit requires.
    pub(super) fn push(&self, line: Vec<u8>) {
        let mut backlog = self.backlog.lock();
        backlog.bytes += line.len();
        backlog.lines.push_back(line);
        backlog.keep_newest(self.bytes_max);
        drop(backlog);
        self.has_lines.notify_one();
    }

    /// Waits for a line and removes it. The writer then calls [`LineQueue::note_done`].
    pub(super) fn take(&self) -> NextLine {
        let mut backlog = self.backlog.lock();
        loop {
            if let Some(line) = backlog.pop_oldest() {
                backlog.is_writing = true;
                return NextLine { dropped_before: std::mem::take(&mut backlog.dropped), line };
            }
            self.has_lines.wait(&mut backlog);
        }
    }

    /// Notes that the line last taken is written or lost.
    pub(super) fn note_done(&self) {
        let mut backlog = self.backlog.lock();
        backlog.is_writing = false;
        if backlog.is_idle() {
            backlog.is_stalled = false;
            self.is_flushed.notify_all();
        }
    }

    /// Waits until the writer is done with every line. Returns whether that happened in time.
    pub(super) fn flush(&self, within: Duration) -> bool {
        let mut backlog = self.backlog.lock();
        self.is_flushed.wait_while_for(&mut backlog, |backlog| !backlog.is_idle(), within);
        backlog.is_stalled = !backlog.is_idle();
        backlog.is_idle()
    }

    /// Returns whether a flush has timed out, and the writer has not caught up since.
    pub(super) fn is_stalled(&self) -> bool {
        self.backlog.lock().is_stalled
    }

    /// Drops the oldest lines until the rest fits into `bytes_max`. The newest line always stays.
    pub(super) fn keep_newest(&self, bytes_max: usize) {
        self.backlog.lock().keep_newest(bytes_max);
    }
}

impl QueuedLines {
    fn keep_newest(&mut self, bytes_max: usize) {
        while self.bytes > bytes_max && self.lines.len() > 1 {
            self.pop_oldest();
            self.dropped += 1;
            count_lost_lines(1);
        }
    }

    fn pop_oldest(&mut self) -> Option<Vec<u8>> {
        let line = self.lines.pop_front()?;
        self.bytes -= line.len();
        Some(line)
    }

    fn is_idle(&self) -> bool {
        self.lines.is_empty() && !self.is_writing
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn queue_of(bytes_max: usize, lines: &[&str]) -> LineQueue {
        let queue = LineQueue::new(bytes_max);
        for line in lines {
            queue.push(line.as_bytes().to_vec());
        }
        queue
    }

    #[track_caller]
    fn assert_next(queue: &LineQueue, dropped_before: u64, line: &str) {
        let next = queue.take();
        assert_eq!((next.dropped_before, next.line.as_slice()), (dropped_before, line.as_bytes()));
        queue.note_done();
    }

    #[test]
    fn full_queue_drops_its_oldest_lines_and_counts_them_once() {
        let queue = queue_of(6, &["aa", "bb", "cc", "dddd"]);
        assert_next(&queue, 2, "cc");
        assert_next(&queue, 0, "dddd");
        assert!(queue.flush(Duration::ZERO));
    }

    #[test]
    fn newest_line_stays_whatever_its_length() {
        let queue = queue_of(6, &["aa", "bb", "longer than the queue"]);
        assert_next(&queue, 2, "longer than the queue");
    }

    #[test]
    fn shortened_queue_keeps_the_last_lines() {
        let queue = queue_of(100, &["aa", "bb", "cc", "dd"]);
        queue.keep_newest(4);
        assert_next(&queue, 2, "cc");
        assert_next(&queue, 0, "dd");
    }

    #[test]
    fn queue_is_stalled_from_a_failed_flush_until_the_last_write_ends() {
        let queue = queue_of(100, &["aa", "bb"]);
        assert!(!queue.is_stalled());
        assert!(!queue.flush(Duration::ZERO));
        assert_next(&queue, 0, "aa");
        assert!(queue.is_stalled());
        queue.take();
        assert!(!queue.flush(Duration::ZERO), "the last line is still being written");
        queue.note_done();
        assert!(!queue.is_stalled());
    }
}
