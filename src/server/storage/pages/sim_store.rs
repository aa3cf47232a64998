//! An in-memory model of the page store, for the simulator and tests.
//!
//! sled cannot run on the simulated disk. In this model a crash leaves the database being written
//! damaged or empty, depending on the seed, and the other intact. Tests can inject damage,
//! including the silent kind that sled can produce: missing or stale pages under a valid header.
//!
//! The same seed and calls always give the same databases.

use std::collections::BTreeMap;
use std::io;
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use holdfast_ledger::{PageKey, Turn};
use parking_lot::Mutex;

use super::{
    AtRest, HEADER_BYTES_MAX, NOT_CLOSED, PageChange, PageError, PageReader, PageStore, PageWriter,
    StepSum, StoredPage, check_changes, count_change,
};
use crate::runtime::random::SplitMix64;

type Pages = BTreeMap<PageKey, Vec<u8>>;

/// The two page databases of one shard, in memory. Clones share them, so a clone held outside the
/// node survives its crash.
#[derive(Debug, Clone)]
pub struct SimPages {
    state: Arc<Mutex<SimPagesState>>,
}

#[derive(Debug)]
struct SimPagesState {
    databases: [SimDatabase; 2],
    random: SplitMix64,
    /// Numbers the writers, so that a crashed node's writer cannot close a database.
    writers: u64,
    /// The number of calls before an injected failure, and its kind.
    fault: Option<(u32, io::ErrorKind)>,
}

#[derive(Debug, Clone)]
enum SimDatabase {
    Empty,
    Closed { header: Vec<u8>, pages: Arc<Pages> },
    Writing { writer: u64, after_crash: Option<&'static str> },
    Damaged(&'static str),
}

/// Damage to inject into a closed database.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SimDamage {
    /// The database is deleted.
    Deleted,
    /// [`PageStore::look`] detects the damage.
    Plain,
    /// Only a full verification detects the damage.
    Hidden,
    /// A page is missing or altered under a valid header. Only the page count or the digest reveals
    /// it.
    Silent,
}

impl SimPages {
    /// Returns two empty databases. `seed` determines the effect of crashes.
    pub fn new(seed: u64) -> SimPages {
        let databases = [SimDatabase::Empty, SimDatabase::Empty];
        let state =
            SimPagesState { databases, random: SplitMix64::new(seed), writers: 0, fault: None };
        SimPages { state: Arc::new(Mutex::new(state)) }
    }

    /// Damages a database. It must not be open for writing.
    pub fn damage(&self, turn: Turn, damage: SimDamage) {
        let mut state = self.state.lock();
        let random = state.random.next_u64();
        let database = state.database(turn);
        match damage {
            SimDamage::Deleted => *database = SimDatabase::Empty,
            SimDamage::Plain => *database = SimDatabase::Damaged("its seal: checksum mismatch"),
            SimDamage::Hidden | SimDamage::Silent => {
                let SimDatabase::Closed { pages, .. } = database else { return };
                let pages = Arc::make_mut(pages);
                if damage == SimDamage::Hidden {
                    // The empty key, which no ledger writes, represents a mismatch with the seal.
                    pages.insert(PageKey(Vec::new()), Vec::new());
                    return;
                }
                let at = usize::try_from(random % pages.len().max(1) as u64).unwrap_or(0);
                let Some((key, value)) = pages.iter_mut().nth(at) else { return };
                match value.first_mut() {
                    Some(byte) if random & (1 << 40) == 0 => *byte ^= 1,
                    Some(_) | None => {
                        let key = key.clone();
                        pages.remove(&key);
                    }
                }
            }
        }
    }

    /// Saves a database's current state for [`SimPages::put_back`].
    pub fn keep(&self, turn: Turn) -> SimKept {
        SimKept(self.state.lock().database(turn).clone())
    }

    /// Rolls a database back to a saved state.
    pub fn put_back(&self, turn: Turn, kept: &SimKept) {
        *self.state.lock().database(turn) = kept.0.clone();
    }

    /// Lets `calls` more reads or writes succeed, then fails one with `kind`.
    pub fn fail_after(&self, calls: u32, kind: io::ErrorKind) {
        self.state.lock().fault = Some((calls, kind));
    }

    /// Cancels the pending failure.
    pub fn heal(&self) {
        self.state.lock().fault = None;
    }

    /// Returns whether a failure is pending.
    pub fn is_to_fail(&self) -> bool {
        self.state.lock().fault.is_some()
    }
}

/// A database state saved by [`SimPages::keep`].
#[derive(Debug, Clone)]
pub struct SimKept(SimDatabase);

impl SimPagesState {
    fn database(&mut self, turn: Turn) -> &mut SimDatabase {
        &mut self.databases[turn as usize]
    }

    fn step(&mut self) -> Result<(), PageError> {
        match self.fault.take() {
            Some((0, kind)) => return Err(PageError::Io(kind.into())),
            later => self.fault = later.map(|(calls, kind)| (calls - 1, kind)),
        }
        Ok(())
    }

    fn closed(&mut self, turn: Turn) -> Result<(Vec<u8>, Arc<Pages>), PageError> {
        self.step()?;
        match self.database(turn) {
            SimDatabase::Empty | SimDatabase::Writing { .. } => {
                Err(PageError::Damaged(NOT_CLOSED.into()))
            }
            SimDatabase::Damaged(reason) => Err(PageError::Damaged((*reason).into())),
            SimDatabase::Closed { pages, .. } if pages.contains_key(&PageKey(Vec::new())) => {
                Err(PageError::Damaged("db has the wrong hash".into()))
            }
            SimDatabase::Closed { header, pages } => Ok((header.clone(), Arc::clone(pages))),
        }
    }
}

impl PageStore for SimPages {
    fn tidy(&self) -> Result<(), PageError> {
        let mut state = self.state.lock();
        for turn in [Turn::A, Turn::B] {
            if let SimDatabase::Writing { after_crash, .. } = state.database(turn) {
                let left = after_crash.map_or(SimDatabase::Empty, SimDatabase::Damaged);
                *state.database(turn) = left;
            }
        }
        Ok(())
    }

    fn look(&self, turn: Turn) -> Result<AtRest, PageError> {
        Ok(match self.state.lock().database(turn) {
            SimDatabase::Empty | SimDatabase::Writing { after_crash: None, .. } => AtRest::Empty,
            SimDatabase::Closed { header, .. } => AtRest::Closed { header: header.clone() },
            SimDatabase::Writing { after_crash: Some(reason), .. }
            | SimDatabase::Damaged(reason) => AtRest::Damaged((*reason).into()),
        })
    }

    fn verify(&self, turn: Turn) -> Result<(), PageError> {
        self.state.lock().closed(turn).map(|_| ())
    }

    fn begin(&self, turn: Turn, whole: bool) -> Result<Box<dyn PageWriter>, PageError> {
        let mut state = self.state.lock();
        let pages = if whole {
            state.step()?;
            Arc::default()
        } else {
            state.closed(turn)?.1
        };
        state.writers += 1;
        let writer = state.writers;
        // Draw the effect of a crash now, so that it does not depend on the crash's timing.
        let after_crash = match state.random.next_u64() % 4 {
            0 if whole => None,
            1 => Some("its seal: checksum mismatch"),
            2 => Some("its directory is missing"),
            _ => Some(NOT_CLOSED),
        };
        *state.database(turn) = SimDatabase::Writing { writer, after_crash };
        Ok(Box::new(SimWriter { state: Arc::clone(&self.state), turn, writer, pages }))
    }

    fn read(&self, turn: Turn) -> Result<Box<dyn PageReader>, PageError> {
        let (_, pages) = self.state.lock().closed(turn)?;
        Ok(Box::new(SimReader { state: Arc::clone(&self.state), pages }))
    }

    fn condemn(&self, turn: Turn) -> Result<(), PageError> {
        let mut state = self.state.lock();
        let database = state.database(turn);
        if matches!(database, SimDatabase::Closed { .. } | SimDatabase::Writing { .. }) {
            *database = SimDatabase::Damaged(NOT_CLOSED);
        }
        Ok(())
    }

    fn clear(&self, turn: Turn) -> Result<(), PageError> {
        *self.state.lock().database(turn) = SimDatabase::Empty;
        Ok(())
    }

    fn bytes_on_disk(&self, turn: Turn) -> Result<u64, PageError> {
        let mut state = self.state.lock();
        let SimDatabase::Closed { pages, .. } = state.database(turn) else { return Ok(0) };
        Ok(pages.iter().map(|(key, value)| (key.0.len() + value.len()) as u64).sum())
    }
}

#[derive(Debug)]
struct SimWriter {
    state: Arc<Mutex<SimPagesState>>,
    turn: Turn,
    writer: u64,
    pages: Arc<Pages>,
}

impl SimWriter {
    fn step(&self) -> Result<(), PageError> {
        let mut state = self.state.lock();
        state.step()?;
        let database = state.database(self.turn);
        let is_own =
            matches!(database, SimDatabase::Writing { writer, .. } if *writer == self.writer);
        if is_own { Ok(()) } else { Err(PageError::Damaged("another writer has it".into())) }
    }
}

impl PageWriter for SimWriter {
    fn write(&mut self, changes: &[PageChange]) -> Result<StepSum, PageError> {
        check_changes(changes)?;
        self.step()?;
        let pages = Arc::make_mut(&mut self.pages);
        let mut sum = StepSum::default();
        for (key, value) in changes {
            let length = |value: &Vec<u8>| key.0.len() + value.len();
            let new = value.as_ref().map(length);
            let old = match value {
                Some(value) => pages.insert(key.clone(), value.clone()),
                None => pages.remove(key),
            };
            count_change(&mut sum, old.as_ref().map(length), new);
        }
        Ok(sum)
    }

    fn close(self: Box<Self>, header: &[u8]) -> Result<(), PageError> {
        if header.len() > HEADER_BYTES_MAX {
            return Err(PageError::Bound("a header has at most 1 MiB"));
        }
        self.step()?;
        let closed =
            SimDatabase::Closed { header: header.to_vec(), pages: Arc::clone(&self.pages) };
        *self.state.lock().database(self.turn) = closed;
        Ok(())
    }
}

#[derive(Debug)]
struct SimReader {
    state: Arc<Mutex<SimPagesState>>,
    pages: Arc<Pages>,
}

impl PageReader for SimReader {
    fn read(
        &mut self,
        after: Option<&PageKey>,
        bytes_max: usize,
    ) -> Result<Vec<StoredPage>, PageError> {
        self.state.lock().step()?;
        let from = after.map_or(Unbounded, Excluded);
        let mut chunk = Vec::new();
        let mut bytes = 0;
        for (key, value) in self.pages.range::<PageKey, _>((from, Unbounded)) {
            bytes += key.0.len() + value.len();
            if bytes > bytes_max && !chunk.is_empty() {
                break;
            }
            chunk.push((key.clone(), value.clone()));
        }
        Ok(chunk)
    }
}
