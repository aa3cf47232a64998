//! Reads a page database from a private copy.

use holdfast_ledger::shop::history::VolumeName;
use holdfast_ledger::{Ledger, LoadError, PageLoader, ShardId, Turn};

use crate::storage::pages::{AtRest, PageError, PageStore, SledPages};
use crate::storage::{CheckpointHeader, Identity};

/// Bytes read in one step.
const CHUNK_BYTES: usize = 4 << 20;

/// Returns the shard's databases that have a valid header, the newest first.
pub(super) fn closed_databases(
    store: &SledPages,
    shard: ShardId,
    identity: &Identity,
) -> Vec<(Turn, CheckpointHeader)> {
    let mut databases = Vec::new();
    for turn in [Turn::A, Turn::B] {
        let Ok(AtRest::Closed { header }) = store.look(turn) else { continue };
        let Ok(header) = CheckpointHeader::open(&header) else { continue };
        if identity.origin(shard).differs(&header.origin).is_none() {
            databases.push((turn, header));
        }
    }
    databases.sort_by_key(|(_, header)| std::cmp::Reverse(header.sequence));
    databases
}

/// Reads only the list of volumes, which needs little memory.
pub(super) fn listed_volumes(store: &SledPages, turn: Turn) -> Result<Vec<VolumeName>, PageError> {
    let mut reader = store.read(turn)?;
    let mut after = VolumeName::before_pages();
    let mut names = Vec::new();
    loop {
        let mut chunk = reader.read(Some(&after), CHUNK_BYTES)?;
        names.extend(chunk.iter().flat_map(|(key, page)| VolumeName::on_page(key, page)));
        let Some((last, _)) = chunk.pop() else { return Ok(names) };
        after = last;
    }
}

/// Loads the ledger in one database, without checking its digest.
pub(super) fn load_ledger(
    store: &SledPages,
    turn: Turn,
    shard: ShardId,
    identity: &Identity,
) -> Result<Ledger, PageError> {
    let damaged = |error: LoadError| PageError::Damaged(error.to_string());
    let mut reader = store.read(turn)?;
    let mut after = None;
    let mut loader = PageLoader::new(shard, identity.settings.clone());
    loop {
        let chunk = reader.read(after.as_ref(), CHUNK_BYTES)?;
        let Some((last, _)) = chunk.last() else { return loader.finish().map_err(damaged) };
        after = Some(last.clone());
        chunk.into_iter().try_for_each(|(key, page)| loader.add(key, &page)).map_err(damaged)?;
    }
}
