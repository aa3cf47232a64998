//! Writes queued lines to stderr, and reports each gap at the place where lines are missing.
//!
//! A failed write, as to a closed pipe or a full disk, loses its line and nothing else.

use std::io::{self, ErrorKind, Write};
use std::time::Duration;

use holdfast_server::logging::count_lost_lines;

use super::queue::{LineQueue, NextLine};

/// The pause before another write to a full stderr that the parent has made non-blocking.
const RETRY_AFTER: Duration = Duration::from_millis(10);

/// The state of the writer thread.
#[derive(Debug)]
pub(super) struct LineWriter<W> {
    output: W,
    /// Formats the report of a number of lost lines.
    loss_line: fn(u64) -> Vec<u8>,
    /// The number of lost lines that no written report includes.
    unreported: u64,
    /// Whether the output ends inside a line.
    is_inside_line: bool,
}

impl<W: Write> LineWriter<W> {
    pub(super) fn new(output: W, loss_line: fn(u64) -> Vec<u8>) -> LineWriter<W> {
        LineWriter { output, loss_line, unreported: 0, is_inside_line: false }
    }

    /// Waits for the next line and writes it, after the report of any lines lost before it.
    pub(super) fn write_next(&mut self, queue: &LineQueue) {
        let NextLine { dropped_before, line } = queue.take();
        self.unreported += dropped_before;
        if self.unreported > 0 && self.write_line(&(self.loss_line)(self.unreported)).is_ok() {
            self.unreported = 0;
        }
        if self.write_line(&line).is_err() {
            self.unreported += 1;
            count_lost_lines(1);
        }
        queue.note_done();
    }

    /// Writes a line. The remains of a failed write get their line end first.
    fn write_line(&mut self, line: &[u8]) -> io::Result<()> {
        if self.is_inside_line {
            self.write_all(b"\n")?;
        }
        self.write_all(line)
    }

    #[allow(clippy::disallowed_methods, reason = "the writer thread exists to wait for stderr")]
    fn write_all(&mut self, mut rest: &[u8]) -> io::Result<()> {
        while !rest.is_empty() {
            match self.output.write(rest) {
                Ok(0) => return Err(ErrorKind::WriteZero.into()),
                Ok(length) => {
                    self.is_inside_line = !rest[..length].ends_with(b"\n");
                    rest = &rest[length..];
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    std::thread::sleep(RETRY_AFTER);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    /// Takes the scripted number of bytes or fails, once for each step. Then it takes everything.
    struct ScriptedOutput {
        steps: VecDeque<Result<usize, ErrorKind>>,
        written: Vec<u8>,
    }

    impl Write for ScriptedOutput {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            let length = self.steps.pop_front().unwrap_or(Ok(bytes.len()))?;
            self.written.extend(&bytes[..length]);
            Ok(length)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    /// Queues three lines of four bytes, and returns the output.
    fn output_of(queue_bytes_max: usize, steps: &[Result<usize, ErrorKind>]) -> String {
        let queue = LineQueue::new(queue_bytes_max);
        for line in ["one\n", "two\n", "end\n"] {
            queue.push(line.into());
        }
        let output = ScriptedOutput { steps: steps.iter().copied().collect(), written: Vec::new() };
        let mut writer = LineWriter::new(output, |lost| format!("{lost} lost\n").into_bytes());
        while !queue.flush(Duration::ZERO) {
            writer.write_next(&queue);
        }
        String::from_utf8(writer.output.written).unwrap()
    }

    #[test]
    fn report_takes_the_place_of_the_dropped_lines() {
        assert_eq!(output_of(12, &[]), "one\ntwo\nend\n");
        assert_eq!(output_of(8, &[]), "1 lost\ntwo\nend\n");
    }

    #[test]
    fn failed_writes_are_reported_once_the_output_works_again() {
        // The first line, its report and the second line fail.
        assert_eq!(output_of(12, &[Err(ErrorKind::StorageFull); 3]), "2 lost\nend\n");
    }

    #[test]
    fn report_after_a_torn_line_begins_a_new_line() {
        let steps = [Ok(2), Err(ErrorKind::StorageFull)];
        assert_eq!(output_of(12, &steps), "on\n1 lost\ntwo\nend\n");
    }

    #[test]
    fn full_output_that_does_not_block_loses_nothing() {
        let steps = [Ok(2), Err(ErrorKind::WouldBlock), Err(ErrorKind::Interrupted)];
        assert_eq!(output_of(12, &steps), "one\ntwo\nend\n");
    }
}
