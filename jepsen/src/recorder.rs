//! Records the history. One lock assigns each event its index and time, so lines are in time order.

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

/// The shared writer of the history.
#[derive(Debug)]
pub(crate) struct Recorder {
    began: Instant,
    state: Mutex<RecorderState>,
}

/// An event's fields other than its operation.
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
    /// Fails if the file cannot be created.
    pub(crate) fn create(path: &Path) -> std::io::Result<Recorder> {
        let file = BufWriter::new(File::create(path)?);
        let state =
            RecorderState { events: Vec::new(), file, counts: Counts::default(), broken: None };
        Ok(Recorder { began: Instant::now(), state: Mutex::new(state) })
    }

    fn state(&self) -> MutexGuard<'_, RecorderState> {
        self.state.lock().expect("the lock is not poisoned")
    }

    /// Records an event at the current time.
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

    /// Records an `info` event of the observer or the nemesis.
    pub(crate) fn record_info(&self, process: Process, f: Action, value: Value) {
        self.note(Kind::Info, process, f, value, EventDetails::default());
    }

    /// Returns the counts so far.
    pub(crate) fn counts(&self) -> Counts {
        self.state().counts
    }

    /// Ends the history.
    ///
    /// # Errors
    ///
    /// Fails if any line could not be written.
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
