//! Reads a page database from a private copy.

use crate::server::ledger::{Ledger, ShardId, Turn};
use crate::server::storage::Identity;
use crate::server::storage::pages::{PageError, PageStore, SledPages};

/// Bytes read in one step.
const CHUNK_BYTES: usize = 4 << 20;

/// Loads the ledger in one database, without checking its digest.
pub(super) fn load_ledger(
    store: &SledPages,
    turn: Turn,
    shard: ShardId,
    identity: &Identity,
) -> Result<Ledger, PageError> {
    let mut reader = store.read(turn)?;
    let mut pages = Vec::new();
    loop {
        let after = pages.last().map(|(key, _): &(crate::server::ledger::PageKey, _)| key.clone());
        let chunk = reader.read(after.as_ref(), CHUNK_BYTES)?;
        if chunk.is_empty() {
            break;
        }
        pages.extend(chunk);
    }
    let ledger = Ledger::load(shard, identity.settings.clone(), pages.into_iter());
    ledger.map_err(|error| PageError::Damaged(error.to_string()))
}
