//! Keeps lines of output until their beginning is known, in constant memory.
//!
//! Long output goes into a file without a name, which the system removes when the process ends.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Seek, Write};

use super::Console;

/// The most bytes that wait in memory while there is a file for them.
const BUFFER_BYTES_MAX: usize = 256 << 10;

/// Lines in the order of their arrival.
#[derive(Debug, Default)]
pub(crate) struct Spool {
    /// The lines after those in the file.
    buffer: Vec<u8>,
    overflow: Overflow,
}

#[derive(Debug, Default)]
enum Overflow {
    #[default]
    Unneeded,
    File(File),
    /// No directory is writable, so the buffer grows.
    Impossible,
}

impl Spool {
    /// Appends a line, which must contain no line end.
    pub(crate) fn push(&mut self, line: &str) -> io::Result<()> {
        self.buffer.extend(line.as_bytes());
        self.buffer.push(b'\n');
        if self.buffer.len() < BUFFER_BYTES_MAX {
            return Ok(());
        }
        if matches!(self.overflow, Overflow::Unneeded) {
            // A container may be able to write only into its working directory.
            let file = tempfile::tempfile().or_else(|_| tempfile::tempfile_in("."));
            self.overflow = file.map_or(Overflow::Impossible, Overflow::File);
        }
        if let Overflow::File(file) = &mut self.overflow {
            file.write_all(&self.buffer).map_err(with_advice)?;
            self.buffer.clear();
        }
        Ok(())
    }

    /// Prints the lines, which are JSON values, as an array. The line of output stays open.
    pub(crate) fn print_as_array(&mut self, console: Console) -> io::Result<()> {
        console.part_of_line("[");
        for (at, value) in self.lines()?.enumerate() {
            let separator = if at == 0 { "" } else { "," };
            console.part_of_line(&format!("{separator}{}", value?));
        }
        console.part_of_line("]");
        Ok(())
    }

    /// Reads all lines from the first. Push none afterwards.
    pub(crate) fn lines(&mut self) -> io::Result<impl Iterator<Item = io::Result<String>>> {
        let filed: Box<dyn Read> = match &mut self.overflow {
            Overflow::File(file) => {
                file.rewind()?;
                Box::new(file)
            }
            Overflow::Unneeded | Overflow::Impossible => Box::new(io::empty()),
        };
        Ok(BufReader::new(filed.chain(self.buffer.as_slice())).lines())
    }
}

fn with_advice(error: io::Error) -> io::Error {
    let message = format!("a temporary file: {error}: set TMPDIR to a directory with free space");
    io::Error::new(error.kind(), message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_output_leaves_memory_and_can_be_read_twice() {
        let lines = Vec::from_iter((0..10_000).map(|number| format!("{number:0>100}")));
        let mut spool = Spool::default();
        for line in &lines {
            spool.push(line).expect("a temporary file");
            assert!(spool.buffer.len() < BUFFER_BYTES_MAX);
        }
        for _ in 0..2 {
            let read = spool.lines().and_then(Iterator::collect::<io::Result<Vec<_>>>);
            assert_eq!(read.expect("the lines"), lines);
        }
    }
}
