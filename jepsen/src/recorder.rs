//! Writes the history down while it happens: one lock gives every event its place and its time, so
//! that the order of the lines is the order of the moments.

use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::Path;
use std::sync::{Mutex, MutexGuard};
use std::time::Instant;

use crate::history::{Action, Commit, Event, History, Kind, Process, Value};

/// Counts for the progress display.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Counts {
    pub(crate) invoked: u64,
    pub(crate) ok: u64,
    pub(crate) fail: u64,
    pub(crate) info: u64,
    pub(crate) faults: u64,
}

#[derive(Debug)]
struct RecorderState {
    events: Vec<Event>,
    file: BufWriter<File>,
    counts: Counts,
    broken: Option<String>,
}

/// The one who writes.
#[derive(Debug)]
pub(crate) struct Recorder {
    began: Instant,
    state: Mutex<RecorderState>,
}

/// What an event says beyond its operation.
#[derive(Debug, Clone, Default)]
pub(crate) struct EventDetails {
    pub(crate) node: Option<u64>,
    pub(crate) commit: Option<Commit>,
    pub(crate) error: Option<String>,
}

impl Recorder {
    /// Begins a history in a file.
    ///
    /// # Errors
    ///
    /// When the file cannot be made.
    pub(crate) fn create(path: &Path) -> std::io::Result<Recorder> {
        let file = BufWriter::new(File::create(path)?);
        let state =
            RecorderState { events: Vec::new(), file, counts: Counts::default(), broken: None };
        Ok(Recorder { began: Instant::now(), state: Mutex::new(state) })
    }

    fn state(&self) -> MutexGuard<'_, RecorderState> {
        self.state.lock().expect("nobody panics while writing")
    }

    /// Notes an event now.
    pub(crate) fn note(
        &self,
        kind: Kind,
        process: Process,
        f: Action,
        value: Value,
        details: EventDetails,
    ) {
        let mut state = self.state();
        let time = u64::try_from(self.began.elapsed().as_nanos()).unwrap_or(u64::MAX);
        let index = state.events.len() as u64;
        let EventDetails { node, commit, error } = details;
        let event = Event { index, time, kind, process, f, value, node, commit, error };
        if f.is_call() {
            match kind {
                Kind::Invoke => state.counts.invoked += 1,
                Kind::Ok => state.counts.ok += 1,
                Kind::Fail => state.counts.fail += 1,
                Kind::Info => state.counts.info += 1,
            }
        }
        if f == Action::FaultStart && event.value.effective == Some(true) {
            state.counts.faults += 1;
        }
        let mut line = serde_json::to_vec(&event).expect("plain data");
        line.push(b'\n');
        if let Err(why) = state.file.write_all(&line) {
            state.broken.get_or_insert(why.to_string());
        }
        state.events.push(event);
    }

    /// Notes something that the observer or the nemesis says.
    pub(crate) fn record_info(&self, process: Process, f: Action, value: Value) {
        self.note(Kind::Info, process, f, value, EventDetails::default());
    }

    /// How much was done.
    pub(crate) fn counts(&self) -> Counts {
        self.state().counts
    }

    /// Ends the history.
    ///
    /// # Errors
    ///
    /// When a line could not be written.
    pub(crate) fn finish(&self) -> Result<History, String> {
        let mut state = self.state();
        let flushed = state.file.flush().map_err(|e| e.to_string());
        match (&state.broken, flushed) {
            (Some(why), _) => Err(format!("the history could not be written: {why}")),
            (None, Err(why)) => Err(format!("the history could not be written: {why}")),
            (None, Ok(())) => Ok(History { events: std::mem::take(&mut state.events) }),
        }
    }
}
