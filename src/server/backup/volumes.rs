//! Sends the volumes of history that a base's checkpoints list. A replay makes the later ones.
//!
//! A volume that has left the list since the checkpoint has no file any more. No reader needs it,
//! because the base's mark is made later, and so follows the entry that has removed it.

use std::collections::VecDeque;
use std::time::Duration;

use holdfast_ledger::shop::history::VolumeName;
use holdfast_ledger::{PageKey, ShardId};

use super::{BackupFrame, BackupSource, MissingVolumes};
use crate::runtime;

/// The longest search for one volume among the members.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(10);
/// A search passes over a busy disk, so one failure does not show that a volume is missing.
const SEARCHES: usize = 3;

/// The volumes that a base has not sent.
#[derive(Debug, Default)]
pub(super) struct BaseVolumes {
    waiting: VecDeque<(ShardId, VolumeName)>,
    failed: Vec<(ShardId, VolumeName)>,
}

impl BaseVolumes {
    /// Notes the volumes that a page of a checkpoint lists.
    pub(super) fn see(&mut self, shard: ShardId, key: &PageKey, page: &[u8]) {
        self.waiting.extend(VolumeName::on_page(key, page).map(|name| (shard, name)));
    }

    /// Returns the next volume of which any member has a good copy.
    pub(super) async fn next_frame(&mut self, source: &BackupSource) -> Option<BackupFrame> {
        loop {
            let (shard, name) = self.waiting.pop_front()?;
            let group = source.shards()[usize::from(shard.0)].group();
            let searches = if is_needed(source, (shard, name)) { SEARCHES } else { 0 };
            for _ in 0..searches {
                let read = source.parts.router.volume(shard, name, runtime::now() + SEARCH_TIMEOUT);
                if let Some(volume) = group.throttled(Box::pin(read)).await {
                    let VolumeName { number, hash } = name;
                    let bytes = volume.bytes().clone();
                    return Some(BackupFrame::Volume { shard, number, hash, bytes });
                }
            }
            self.failed.push((shard, name));
        }
    }

    /// Returns the volumes that the base lacks. Its mark must be made afterwards.
    pub(super) fn take_missing(&mut self, source: &BackupSource) -> MissingVolumes {
        self.failed.drain(..).filter(|volume| is_needed(source, *volume)).collect()
    }
}

fn is_needed(source: &BackupSource, (shard, name): (ShardId, VolumeName)) -> bool {
    let state = source.shards()[usize::from(shard.0)].replica().read();
    let history = state.ledger.history();
    // A replica is behind its checkpoint while it installs a peer's.
    name.number >= history.end() || history.volume(name.number).is_some()
}
