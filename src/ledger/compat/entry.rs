//! Builds and decodes log entries.

use super::PackedCommand;
use super::ledger::{
    Batch, Command, Commands, EntryBudget, Place, PlaceRef, SchemaVersion, UnixMs,
};
use crate::Commands as _;
use crate::format::codec::CodecError;
use crate::format::frozen::Freeze;
use crate::format::payload::{self as engine, Payload};

/// Builds a [`Payload`] command by command, up to a bound in bytes.
#[derive(Debug)]
pub struct EntryBuilder(engine::EntryBuilder);

impl EntryBuilder {
    /// Starts an entry of at most `bytes_max` bytes, in the form of a schema version; one command
    /// always fits.
    pub fn new(bytes_max: usize, writes: SchemaVersion) -> EntryBuilder {
        EntryBuilder(engine::EntryBuilder::new(bytes_max, writes))
    }

    /// Adds a command. Returns `false` if it does not fit.
    pub fn push(&mut self, command: &PackedCommand) -> bool {
        self.0.push(&command.clone().into())
    }

    /// Removes the last command. May be called only once after each [`EntryBuilder::push`].
    pub fn pop(&mut self) {
        self.0.pop();
    }

    /// Returns the entry's size in bytes.
    pub fn bytes(&self) -> usize {
        self.0.bytes()
    }

    /// Returns the number of commands.
    pub fn count(&self) -> u64 {
        self.0.count()
    }

    /// Stamps the entry and closes it.
    pub fn finish(self, stamp: UnixMs) -> Payload {
        self.0.finish(stamp)
    }
}

impl Payload {
    /// Decodes the batch.
    ///
    /// # Errors
    ///
    /// [`CodecError`] if this build cannot decode the bytes, or if a command needs a schema version
    /// after 5.
    pub fn batch(&self) -> Result<DecodedBatch, CodecError> {
        let decoded = self.decode()?;
        let commands = decoded.whole().commands.exactly();
        let commands = commands.ok_or(CodecError::Envelope("a command has no released form"))?;
        let batch = Batch { stamp: decoded.stamp(), commands };
        Ok(DecodedBatch { batch, budget: decoded.budget(), written_in: decoded.written_in() })
    }
}

/// The commands of an entry.
#[derive(Debug)]
pub struct DecodedBatch {
    batch: Batch,
    budget: Option<EntryBudget>,
    written_in: Option<SchemaVersion>,
}

impl Commands for DecodedBatch {
    type Place = Place;

    fn stamp(&self) -> UnixMs {
        self.batch.stamp
    }

    fn budget(&self) -> Option<EntryBudget> {
        self.budget
    }

    fn written_in(&self) -> Option<SchemaVersion> {
        self.written_in
    }

    fn count(&self) -> usize {
        self.batch.count()
    }

    fn placing(&self, at: usize) -> Option<PlaceRef<'_>> {
        self.batch.placing(at)
    }

    fn other(&self, at: usize) -> Option<&Command> {
        self.batch.other(at)
    }
}
