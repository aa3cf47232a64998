//! Prepares the next segment and removes dead ones, away from the path of an append.
//!
//! A real build does this on a thread of its own. The simulator does it inline.

use std::path::PathBuf;
use std::time::Duration;

#[cfg(not(feature = "sim"))]
use parking_lot::{Condvar, Mutex};

use super::Log;
use super::driver::{LogDriver, LogShared};
use crate::runtime;

/// The delay before a failed segment preparation is retried.
const PREPARE_BACKOFF: Duration = Duration::from_secs(1);

impl LogDriver {
    /// Schedules the removal of dead segments and the preparation of the next one.
    pub(super) fn schedule_housekeeping(&mut self, dead: Vec<PathBuf>) {
        let failed = self.shared.spares.error().is_some();
        if failed && self.prepare_after.is_none() {
            self.prepare_after = Some(runtime::now() + PREPARE_BACKOFF);
        }
        let backing_off = self.prepare_after.is_some_and(|again| runtime::now() < again);
        let prepare =
            !self.shared.spares.is_ready() && (!failed || !backing_off || !dead.is_empty());
        if prepare {
            self.prepare_after = None;
        }
        if !prepare && dead.is_empty() {
            return;
        }
        #[cfg(not(feature = "sim"))]
        self.shared.housekeeping.submit(dead, prepare);
        #[cfg(feature = "sim")]
        self.shared.run_housekeeping(&dead, prepare);
    }
}

impl LogShared {
    /// Removes dead segments first, since that may free the space for the next one.
    pub(super) fn run_housekeeping(&self, dead: &[PathBuf], prepare: bool) {
        if let Err(error) = Log::remove(&*self.spares.disk, &self.spares.dir, dead) {
            crate::warn!(%error, "a dead segment of the log could not be removed");
            self.stats.lock().removal_error = Some(error.to_string());
        }
        if prepare {
            self.spares.prepare_next();
        }
    }
}

/// The pending work of the housekeeping thread.
#[cfg(not(feature = "sim"))]
#[derive(Default)]
pub(super) struct Housekeeping {
    state: Mutex<HousekeepingState>,
    ready: Condvar,
}

#[cfg(not(feature = "sim"))]
#[derive(Default)]
struct HousekeepingState {
    dead: Vec<PathBuf>,
    prepare: bool,
    closed: bool,
}

#[cfg(not(feature = "sim"))]
impl Housekeeping {
    fn submit(&self, dead: Vec<PathBuf>, prepare: bool) {
        let mut state = self.state.lock();
        state.dead.extend(dead);
        state.prepare |= prepare;
        drop(state);
        self.ready.notify_one();
    }

    pub(super) fn close(&self) {
        self.state.lock().closed = true;
        self.ready.notify_one();
    }

    pub(super) fn take(&self) -> Option<(Vec<PathBuf>, bool)> {
        let mut state = self.state.lock();
        loop {
            if state.prepare || !state.dead.is_empty() {
                return Some((std::mem::take(&mut state.dead), std::mem::take(&mut state.prepare)));
            }
            if state.closed {
                return None;
            }
            self.ready.wait(&mut state);
        }
    }
}
