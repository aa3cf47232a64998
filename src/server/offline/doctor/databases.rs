//! The two page databases of a shard, read from private copies.

use std::path::Path;

use holdfast_ledger::{ShardId, Turn};
use serde::Serialize;

use super::InspectOptions;
use crate::offline::pages::load_ledger;
use crate::raft::StoredMembers;
use crate::storage::pages::{AtRest, PageError, PageStore, SledPages};
use crate::storage::{CheckpointHeader, Disk, Identity, ReadOnlyDisk};

/// Free bytes needed in addition to a copy, because sled opens the copy for writing.
const COPY_SLACK_BYTES: u64 = 32 << 20;

/// The condition of a page database.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum DatabaseState {
    /// The database holds no checkpoint.
    #[default]
    Empty,
    /// A complete checkpoint.
    Good,
    /// A checkpoint that was interrupted, or marked as damaged by the running node.
    Unfinished,
    /// A corrupt database, which is never loaded.
    Damaged,
    /// A complete checkpoint of another cluster or shard.
    Foreign,
}

/// One page database.
#[derive(Debug, Clone, Default, Serialize)]
pub struct DatabaseFacts {
    /// `a` or `b`.
    pub name: &'static str,
    /// The condition.
    pub state: DatabaseState,
    /// A description of the problem, if any.
    pub why: Option<String>,
    /// The checkpoint's sequence number.
    pub sequence: Option<u64>,
    /// The index of the last applied entry.
    pub index: Option<u64>,
    /// The checkpoint's ledger time, in Unix ms.
    pub ledger_now_ms: Option<u64>,
    /// The checkpoint's digest, in hex.
    pub digest: Option<String>,
    /// Whether the recomputed digest matches the header; `None` if it was not recomputed.
    pub digest_holds: Option<bool>,
    /// The reason a requested digest check was skipped.
    pub not_read: Option<String>,
    /// The number of pages.
    pub pages: u64,
    /// Bytes of pages and keys.
    pub page_bytes: u64,
    /// The size on disk, in bytes.
    pub file_bytes: u64,
    /// The voters recorded in the checkpoint.
    pub voters: Vec<u64>,
}

/// Inspects both databases of a shard.
pub(super) fn inspect(
    dir: &Path,
    shard: ShardId,
    identity: &Identity,
    options: &InspectOptions,
) -> Vec<DatabaseFacts> {
    let store = SledPages::to_look_at(dir.join(format!("shard-{shard}")), &options.scratch);
    let inspect_one = |(turn, name)| {
        let file_bytes = store.bytes_on_disk(turn).unwrap_or(0);
        let mut database = DatabaseFacts { name, file_bytes, ..DatabaseFacts::default() };
        if let Err((state, why)) = check(&mut database, &store, turn, shard, identity, options) {
            database.state = state;
            database.why = Some(why);
        }
        database
    };
    [(Turn::A, "a"), (Turn::B, "b")].map(inspect_one).into()
}

/// Fills in `facts` up to the first defect, which is returned with its description.
fn check(
    facts: &mut DatabaseFacts,
    store: &SledPages,
    turn: Turn,
    shard: ShardId,
    identity: &Identity,
    options: &InspectOptions,
) -> Result<(), (DatabaseState, String)> {
    let damaged = |why: String| (DatabaseState::Damaged, why);
    let header = match store.look(turn).map_err(|error| damaged(error.to_string()))? {
        AtRest::Empty => return Ok(()),
        AtRest::Closed { header } => CheckpointHeader::open(&header),
        AtRest::Damaged(why) if store.seal(turn).exists() => return Err(damaged(why)),
        AtRest::Damaged(why) => return Err((DatabaseState::Unfinished, why)),
    };
    let header = header.map_err(|error| damaged(format!("its header: {error}")))?;
    if let Some(why) = identity.origin(shard).differs(&header.origin) {
        return Err((DatabaseState::Foreign, why));
    }
    facts.state = DatabaseState::Good;
    facts.sequence = Some(header.sequence);
    facts.index = header.state.position.map(|at| at.index.0);
    facts.ledger_now_ms = Some(header.state.ledger_now.0);
    facts.digest = Some(format!("{:032x}", header.state.digest));
    facts.pages = header.page_count;
    facts.page_bytes = header.page_bytes;
    let members =
        StoredMembers::read(&header).map_err(|error| damaged(format!("its members: {error}")))?;
    facts.voters = members.voters.iter().map(|node| node.0).collect();
    if !options.reads_pages {
        return Ok(());
    }

    store.verify(turn).map_err(|error| damaged(error.to_string()))?;
    let need = facts.file_bytes.saturating_add(COPY_SLACK_BYTES);
    if ReadOnlyDisk.free_bytes(&options.scratch).is_ok_and(|free| free < need) {
        let at = options.scratch.display();
        facts.not_read = Some(format!("{need} bytes are needed in {at} to copy it"));
        return Ok(());
    }
    match load_ledger(store, turn, shard, identity) {
        Ok(ledger) if ledger.digest() == header.state.digest => facts.digest_holds = Some(true),
        Ok(_) => {
            facts.digest_holds = Some(false);
            return Err(damaged("its pages do not have the digest of its header".to_owned()));
        }
        Err(PageError::Damaged(why)) => return Err(damaged(why)),
        // Making the copy failed; the original may be sound.
        Err(error @ (PageError::Io(_) | PageError::Bound(_))) => {
            facts.not_read = Some(error.to_string());
        }
    }
    Ok(())
}
