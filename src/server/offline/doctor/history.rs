//! Verifies the files of a shard's history against its list.

use std::path::Path;
use std::sync::Arc;

use crate::server::ledger::ShardId;
use crate::server::ledger::history::VolumeName;
use crate::server::offline::recover::last_state;
use crate::server::offline::volumes::ShardVolume;
use crate::server::storage::ReadOnlyDisk;
use crate::server::storage::history::VolumeFiles;

/// Returns those of a checkpoint's volumes that the node needs, and has no good copy of.
pub(super) fn missing(
    dir: &Path,
    shard: ShardId,
    mut listed: Vec<VolumeName>,
    scratch: &Path,
) -> Vec<ShardVolume> {
    let files = VolumeFiles::new(Arc::new(ReadOnlyDisk), dir, shard);
    listed.retain(|name| files.read(*name).is_err());
    // A later entry may have taken a volume off the list, and its file with it.
    if !listed.is_empty()
        && let Ok(ledger) = last_state(dir, shard, scratch)
    {
        listed.retain(|name| ledger.history().volume(name.number).is_some());
    }
    listed.into_iter().map(|name| (shard, name)).collect()
}
