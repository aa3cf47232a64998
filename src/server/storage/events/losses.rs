//! Remembers whose events the deleted files had, so that only those readers meet a gap.
//!
//! The file `lost-SHARD` has a checksum and an [`EventLosses`]. A missing or damaged one only makes
//! readers meet gaps that they could have passed.

use std::io;
use std::path::PathBuf;

use holdfast_ledger::events::{EventFilter, LatestEvents};
use holdfast_ledger::format::codec;
use serde::{Deserialize, Serialize};

use super::file::{BlockReader, EventFile};
use super::{EntrySpan, ShardEvents};
use crate::storage::disk::if_exists;

/// Stored by position.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct EventLosses {
    /// The deleted entries that `latest` covers.
    spans: Vec<EntrySpan>,
    latest: LatestEvents,
}

impl ShardEvents {
    /// Returns the last of the deleted entries after `index`, if none had an event for the filter.
    pub(crate) fn end_of_harmless_loss(&self, index: u64, filter: &EventFilter) -> Option<u64> {
        let losses = self.record().losses.lock();
        let span = losses.spans.iter().find(|span| span.continues(index))?;
        (losses.latest.end_for(filter) <= index).then_some(span.through)
    }

    /// Adds a file that is about to be deleted, as far as it is readable.
    pub(super) fn note_loss(&self, listed: &EventFile) -> io::Result<()> {
        let mut losses = self.record().losses.lock().clone();
        let mut span = EntrySpan { through: listed.span.after, ..listed.span };
        let file = self.disk().open(&self.path(listed))?;
        let mut reader = BlockReader::new(file, span.after, self.seed());
        while span.through < listed.span.through
            && let Some(block) = reader.block_after(span.through)?
            && block.entries().all(|(index, notes)| losses.latest.add(index, notes).is_some())
        {
            span.through = block.span.through.min(listed.span.through);
        }
        losses.spans.push(span);
        losses.spans = EntrySpan::merged(losses.spans);
        *self.record().losses.lock() = losses;
        Ok(())
    }

    pub(super) fn store_losses(&self) -> io::Result<()> {
        let body = codec::encode(&*self.record().losses.lock()).map_err(io::Error::other)?;
        let draft = self.path_of_losses().with_extension("new");
        let file = self.disk().create(&draft)?;
        file.write_at(0, &[&self.checksum_of(&body)[..], &body].concat())?;
        file.sync_data()?;
        self.disk().rename(&draft, &self.path_of_losses())
    }

    pub(super) fn load_losses(&self) -> io::Result<()> {
        let Some(file) = if_exists(self.disk().open(&self.path_of_losses()))? else {
            return Ok(());
        };
        let mut bytes = vec![0; file.length()? as usize];
        file.read_exact_at(0, &mut bytes)?;
        let intact =
            bytes.split_first_chunk().filter(|(sum, body)| **sum == self.checksum_of(body));
        let losses = intact.and_then(|(_, body)| codec::decode(body).ok());
        *self.record().losses.lock() = losses.unwrap_or_default();
        Ok(())
    }

    pub(super) fn forget_losses(&self) -> io::Result<()> {
        *self.record().losses.lock() = EventLosses::default();
        if_exists(self.disk().remove(&self.path_of_losses())).map(drop)
    }

    fn checksum_of(&self, body: &[u8]) -> [u8; 4] {
        (crc32fast::hash(body) ^ self.seed()).to_le_bytes()
    }

    fn path_of_losses(&self) -> PathBuf {
        self.store.options.dir.join(format!("lost-{}", self.at))
    }
}
