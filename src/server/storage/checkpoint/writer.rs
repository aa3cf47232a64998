//! Writes a checkpoint into the database that is not current.
//!
//! The order is pages, header, close, sync. Only then does the database become current. A writer
//! that fails or is dropped leaves its own database damaged and the current one unchanged.

use std::sync::Arc;

use holdfast_ledger::Turn;

use super::{
    CheckpointError, CheckpointHeader, CheckpointState, Checkpoints, CheckpointsShared,
    DatabaseState, PairState, Weak,
};
use crate::runtime::{self, Instant};
use crate::storage::pages::{PageChange, PageWriter, STEP_PAGES_MAX, StepSum, check_changes};

/// The progress of a checkpoint.
#[derive(Debug, Clone, Copy)]
pub struct CheckpointProgress {
    /// The target database.
    pub turn: Turn,
    /// Whether the checkpoint comes from a peer.
    pub received: bool,
    /// Pages written and deleted so far.
    pub pages: u64,
    /// Bytes of keys and pages written so far.
    pub bytes: u64,
    /// The start time.
    pub began: Instant,
}

impl Checkpoints {
    /// Starts a checkpoint with the arguments from [`Checkpoints::next_turn`]. Pins of that
    /// database get their private copy first.
    ///
    /// # Errors
    ///
    /// [`CheckpointError::Busy`], [`CheckpointError::IsCurrent`] and
    /// [`CheckpointError::NeedsWhole`] change nothing. After [`CheckpointError::Damaged`], start
    /// again with a full write. [`CheckpointError::Io`] is a disk error.
    pub async fn begin(
        &self,
        turn: Turn,
        whole: bool,
    ) -> Result<CheckpointWriter, CheckpointError> {
        let base = self.shared.state.lock().delta_base(turn).filter(|_| !whole).cloned();
        if !whole && base.is_none() {
            return Err(CheckpointError::NeedsWhole(turn));
        }
        let open = OpenDatabase::begin(&self.shared, turn, whole, "written").await?;
        let (pages, bytes) = base.map_or((0, 0), |base| (base.page_count, base.page_bytes));
        Ok(CheckpointWriter { open, pages: signed(pages), bytes: signed(bytes) })
    }
}

fn signed(count: u64) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}

/// A checkpoint that is being written. Dropping it leaves its database damaged.
#[derive(Debug)]
pub struct CheckpointWriter {
    open: OpenDatabase,
    pages: i64,
    bytes: i64,
}

impl CheckpointWriter {
    /// Returns the target database.
    pub fn turn(&self) -> Turn {
        self.open.turn
    }

    /// Stores pages, or deletes those given as `None`, in order.
    ///
    /// # Errors
    ///
    /// [`CheckpointError::Refused`] if a page exceeds a limit; none of `pages` is then written. Any
    /// other error makes the writer unusable and leaves the database damaged.
    pub async fn write(&mut self, pages: Vec<PageChange>) -> Result<(), CheckpointError> {
        let sum = self.open.write(pages).await?;
        self.pages += sum.pages;
        self.bytes += sum.bytes;
        Ok(())
    }

    /// Writes the header last, closes and syncs the database, and makes it current.
    ///
    /// # Errors
    ///
    /// [`CheckpointError::Refused`] when the position is behind the current checkpoint's. Whatever
    /// the error, the database is damaged and the current one stays current.
    pub async fn finish(
        mut self,
        state: CheckpointState,
    ) -> Result<Arc<CheckpointHeader>, CheckpointError> {
        let pages = u64::try_from(self.pages);
        let bytes = u64::try_from(self.bytes);
        let (Ok(page_count), Ok(page_bytes)) = (pages, bytes) else {
            return Err(CheckpointError::Refused("more pages were deleted than existed"));
        };
        let header = self.open.close(state, page_count, page_bytes).await?;
        Ok(self.open.make_current(header, false))
    }
}

/// A database that is open for writing, by a checkpoint or by a receiver.
#[derive(Debug)]
pub(super) struct OpenDatabase {
    pub(super) shared: Arc<CheckpointsShared>,
    pub(super) turn: Turn,
    /// `None` while the worker runs a step, and permanently if a step fails or is cancelled.
    writer: Option<Box<dyn PageWriter>>,
    /// Whether a drop removes the database. True from the start of a transfer until the received
    /// checkpoint is current.
    clear_on_drop: bool,
    /// The ledger's [`PairState::generation`] when writing started.
    generation: u64,
}

impl OpenDatabase {
    /// Claims the database and opens it.
    pub(super) async fn begin(
        shared: &Arc<CheckpointsShared>,
        turn: Turn,
        whole: bool,
        what: &'static str,
    ) -> Result<OpenDatabase, CheckpointError> {
        let received = what == "received";
        let is_current = |state: &PairState| state.current().is_some_and(|(at, _)| at == turn);
        let generation = {
            let mut state = shared.state.lock();
            if let Some((_, what)) = state.writing {
                return Err(CheckpointError::Busy(what));
            }
            if is_current(&state) {
                return Err(CheckpointError::IsCurrent(turn));
            }
            state.writing = Some((turn, what));
            state.generation
        };
        // From here on, dropping `open` releases the claim.
        let mut open = OpenDatabase {
            shared: Arc::clone(shared),
            turn,
            writer: None,
            clear_on_drop: false,
            generation,
        };
        let pin = shared.state.lock().pins[turn as usize].upgrade();
        if let Some(pin) = pin {
            // If the copy fails, the pin's next read reports an error.
            let _ = pin.copy().await;
        }
        {
            let mut state = shared.state.lock();
            // The other database may have been marked damaged during the copy.
            if is_current(&state) {
                drop(state);
                return Err(CheckpointError::IsCurrent(turn));
            }
            open.clear_on_drop = received;
            state.pins[turn as usize] = Weak::new();
            state.set(turn, DatabaseState::Damaged("a checkpoint into it was not finished".into()));
            let began = runtime::now();
            state.progress = Some(CheckpointProgress { turn, received, pages: 0, bytes: 0, began });
        }
        open.writer = Some(shared.run(turn, move |store| store.begin(turn, whole)).await?);
        Ok(open)
    }

    /// Writes pages in steps.
    pub(super) async fn write(
        &mut self,
        mut pages: Vec<PageChange>,
    ) -> Result<StepSum, CheckpointError> {
        for step in pages.chunks(STEP_PAGES_MAX) {
            check_changes(step).map_err(|error| self.shared.failed(self.turn, error))?;
        }
        let mut sum = StepSum::default();
        while !pages.is_empty() {
            let rest = pages.split_off(pages.len().min(STEP_PAGES_MAX));
            let step = std::mem::replace(&mut pages, rest);
            let written = step
                .iter()
                .map(|(key, value)| (key.0.len() + value.as_ref().map_or(0, Vec::len)) as u64);
            let count = step.len() as u64;
            let bytes = written.sum::<u64>();
            let mut writer = self.take_writer()?;
            let write = self.shared.run(self.turn, move |_| Ok((writer.write(&step)?, writer)));
            let (done, writer) = write.await?;
            self.writer = Some(writer);
            sum.pages += done.pages;
            sum.bytes += done.bytes;
            if let Some(progress) = &mut self.shared.state.lock().progress {
                progress.pages += count;
                progress.bytes += bytes;
            }
        }
        Ok(sum)
    }

    /// Writes the header and closes the database. A drop before `make_current` abandons it.
    pub(super) async fn close(
        &mut self,
        state: CheckpointState,
        page_count: u64,
        page_bytes: u64,
    ) -> Result<Arc<CheckpointHeader>, CheckpointError> {
        let sequence = {
            let shared = self.shared.state.lock();
            let index = |state: &CheckpointState| state.position.map(|position| position.index);
            if shared.current().is_some_and(|(_, now)| index(&now.state) > index(&state)) {
                return Err(CheckpointError::Refused("it is older than the current one"));
            }
            shared.sequence + 1
        };
        let origin = self.shared.origin;
        let header = CheckpointHeader { sequence, origin, state, page_count, page_bytes };
        let sealed = header.seal();
        let sealed = sealed.map_err(|_| CheckpointError::Refused("the header is too large"))?;
        let writer = self.take_writer()?;
        self.shared.run(self.turn, move |_| writer.close(&sealed)).await?;
        Ok(Arc::new(header))
    }

    /// Makes the closed database current.
    pub(super) fn make_current(
        mut self,
        header: Arc<CheckpointHeader>,
        replaces_ledger: bool,
    ) -> Arc<CheckpointHeader> {
        let mut state = self.shared.state.lock();
        state.set(self.turn, DatabaseState::Good(Arc::clone(&header)));
        if replaces_ledger {
            state.replace_ledger();
            self.generation = state.generation;
        }
        state.is_delta_base[self.turn as usize] = self.generation == state.generation;
        drop(state);
        self.clear_on_drop = false;
        header
    }

    fn take_writer(&mut self) -> Result<Box<dyn PageWriter>, CheckpointError> {
        let reason = "a write step failed or was cancelled";
        self.writer.take().ok_or_else(|| self.shared.damaged(self.turn, reason))
    }
}

impl Drop for OpenDatabase {
    fn drop(&mut self) {
        let shared = &self.shared;
        let turn = self.turn;
        let writer = self.writer.take();
        if self.clear_on_drop {
            // The worker runs this job before any job of the next writer.
            let store = Arc::clone(&shared.store);
            shared.worker.post(move || {
                drop(writer);
                if let Err(error) = store.clear(turn) {
                    crate::warn!(?turn, %error, "cannot remove an abandoned page database");
                }
            });
        } else if writer.is_some() {
            shared.worker.post(move || drop(writer));
        }
        let mut state = shared.state.lock();
        if self.clear_on_drop {
            state.set(turn, DatabaseState::Empty);
        }
        state.writing = None;
        state.progress = None;
    }
}
