//! The node's response to a full disk.
//!
//! Free space is checked once a second, and event files are deleted first when it runs short.
//!
//! Below [`free_bytes_min`] or [`INODES_MIN`] the node sheds new placements, deletes its ballast
//! file and checkpoints every shard so that the log can be purged. The health
//! monitor meanwhile transfers leaderships to members with space, and a log that runs out of space
//! waits instead of failing. When space returns, the node restores the ballast and accepts
//! placements again.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use crate::config::NodeConfig;
use crate::node::parts::Parts;
use crate::node::running::{RunningNode, run_on};
use crate::runtime;
use crate::storage::{Ballast, Disk};

/// Time between checks of free space.
const SPACE_EVERY: Duration = Duration::from_secs(1);

/// The free inodes below which placements are shed. They leave the log and the checkpoints of 64
/// shards their new files.
const INODES_MIN: u64 = 512;
/// The free inodes from which a full disk takes placements again.
pub(crate) const INODES_TO_RECOVER: u64 = INODES_MIN + INODES_MIN / 4;

/// The room on a disk.
#[derive(Debug, Clone, Copy)]
struct Room {
    bytes: u64,
    inodes: u64,
}

/// The action that the free space calls for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum DiskSpace {
    /// No change.
    Enough,
    /// Shed placements, release the ballast and purge the log.
    Full,
    /// Restore the ballast and accept placements again.
    Recovered,
}

/// The thresholds of the disk watch.
pub(crate) struct SpaceLimits {
    /// The free bytes below which placements are shed.
    free_bytes_min: u64,
    ballast_bytes: u64,
}

impl SpaceLimits {
    pub(crate) fn of(config: &NodeConfig) -> SpaceLimits {
        SpaceLimits {
            free_bytes_min: free_bytes_min(config),
            ballast_bytes: config.log.ballast_bytes,
        }
    }

    /// Returns the free bytes from which a full disk takes placements again.
    pub(crate) fn free_bytes_to_recover(&self, holds_ballast: bool) -> u64 {
        let ballast = if holds_ballast { 0 } else { self.ballast_bytes };
        // Recovery needs a quarter more than the minimum, to prevent flapping.
        let enough = self.free_bytes_min.saturating_add(self.free_bytes_min / 4);
        // The ballast is restored only if twice its size is free.
        enough.saturating_add(ballast.saturating_mul(2))
    }
}

/// Returns the ballast: a file that reserves the space for checkpoints on a full disk.
pub(crate) fn ballast(config: &NodeConfig, disk: &Arc<dyn Disk>) -> Ballast {
    Ballast::new(Arc::clone(disk), config.node.data_dir.clone(), config.log.ballast_bytes)
}

/// Returns the free bytes below which placements are shed: two segments plus the ballast.
pub(crate) fn free_bytes_min(config: &NodeConfig) -> u64 {
    config.log.segment_bytes.saturating_mul(2).saturating_add(config.log.ballast_bytes)
}

/// Releases the ballast if loading the data may need its space. The disk watch restores it later.
pub(crate) fn release_ballast_for_start(config: &NodeConfig, parts: &Parts) {
    match ballast(config, &parts.disk).release_for_start() {
        Ok(true) => crate::warn!("the disk is nearly full: released the ballast to start"),
        Ok(false) => {}
        Err(error) => crate::warn!(%error, "could not read the free disk space"),
    }
}

/// Checks the free space until the node stops.
pub(super) async fn watch_space(running: Weak<RunningNode>, limits: SpaceLimits) {
    while let Some(live) = running.upgrade() {
        let ballast = Arc::clone(&live.ballast);
        let probe = move || {
            let inodes = ballast.free_inodes()?.unwrap_or(u64::MAX);
            Ok((Room { bytes: ballast.free_bytes()?, inodes }, ballast.is_there()))
        };
        let probed: std::io::Result<(Room, bool)> = live.page_worker.run(probe).await.flatten();
        match probed {
            Ok((free, held)) => {
                *live.free_inodes.lock() = Some(free.inodes).filter(|inodes| *inodes != u64::MAX);
                let holds_ballast = limits.ballast_bytes == 0 || held;
                live.ballast_released.store(!holds_ballast, Ordering::Relaxed);
                let for_ballast = if holds_ballast { 0 } else { limits.ballast_bytes };
                if live.feed.store().give_way(free.bytes, for_ballast.saturating_mul(2)).await {
                    continue;
                }
                let full = live.disk_full.load(Ordering::Relaxed);
                match classify_space(free, full, holds_ballast, &limits) {
                    DiskSpace::Enough => {}
                    DiskSpace::Full => make_room(&live, free, full).await,
                    DiskSpace::Recovered => recover(&live, full).await,
                }
            }
            Err(error) => crate::warn!(%error, "could not read the free disk space"),
        }
        drop(live);
        runtime::tick(SPACE_EVERY).await;
    }
}

/// Classifies the room, given whether the disk was full and whether the ballast exists.
fn classify_space(free: Room, full: bool, holds_ballast: bool, limits: &SpaceLimits) -> DiskSpace {
    let is_short = free.bytes < limits.free_bytes_min || free.inodes < INODES_MIN;
    let has_recovered = free.bytes >= limits.free_bytes_to_recover(holds_ballast)
        && free.inodes >= INODES_TO_RECOVER;
    match (is_short, has_recovered) {
        (true, _) => DiskSpace::Full,
        (false, true) if full || !holds_ballast => DiskSpace::Recovered,
        (false, true | false) => DiskSpace::Enough,
    }
}

/// Sheds placements. When the disk first fills, also releases the ballast and purges the log.
async fn make_room(live: &RunningNode, free: Room, was_full: bool) {
    for shard in &live.shards {
        shard.shed_places(true);
    }
    live.disk_full.store(true, Ordering::Relaxed);
    if was_full {
        return;
    }
    crate::error!(?free, "the disk is full: new holds are refused until space is freed");
    let ballast = Arc::clone(&live.ballast);
    match live.page_worker.run(move || ballast.release()).await.flatten() {
        Ok(true) => crate::warn!("released the ballast to checkpoint each shard"),
        Ok(false) => {}
        Err(error) => crate::error!(%error, "the ballast could not be released"),
    }
    for (shard, spawner) in live.shards.iter().zip(&live.spawners) {
        let group = shard.group().clone();
        match run_on(spawner, async move { group.checkpoint_to_make_room().await }).await {
            Ok(Ok(position)) => {
                let shard = shard.shard();
                let index = position.index;
                crate::warn!(%shard, %index, "purged to make room");
            }
            Ok(Err(error)) | Err(error) => {
                crate::warn!(shard = %shard.shard(), %error, "full-disk checkpoint failed");
            }
        }
    }
}

/// Restores the ballast and accepts placements again.
async fn recover(live: &RunningNode, was_full: bool) {
    let ballast = Arc::clone(&live.ballast);
    match live.page_worker.run(move || ballast.restore()).await.flatten() {
        Ok(held) => live.ballast_released.store(!held, Ordering::Relaxed),
        Err(error) => return crate::warn!(%error, "the ballast could not be restored"),
    }
    if was_full {
        crate::warn!("there is room on the disk again: new holds are accepted");
        live.disk_full.store(false, Ordering::Relaxed);
        for shard in &live.shards {
            shard.shed_places(false);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shortage_begins_at_192_mib_and_ends_at_368_by_default() {
        let limits = SpaceLimits::of(&NodeConfig::default());
        assert_eq!(limits.free_bytes_min, 192 << 20);
        assert_eq!(limits.free_bytes_to_recover(false), 368 << 20);
    }

    #[test]
    fn a_full_disk_sheds_until_there_is_room_for_the_ballast_and_a_quarter_more() {
        let limits = SpaceLimits { free_bytes_min: 100, ballast_bytes: 50 };
        for (free, full, held, expected) in [
            (1_000, false, true, DiskSpace::Enough),
            (100, false, true, DiskSpace::Enough),
            (99, false, true, DiskSpace::Full),
            (149, true, false, DiskSpace::Enough),
            (99, true, false, DiskSpace::Full),
            (224, true, false, DiskSpace::Enough),
            (225, true, false, DiskSpace::Recovered),
            (225, false, false, DiskSpace::Recovered),
            (124, true, true, DiskSpace::Enough),
            (125, true, true, DiskSpace::Recovered),
        ] {
            let judged =
                classify_space(Room { bytes: free, inodes: u64::MAX }, full, held, &limits);
            assert_eq!(judged, expected, "{free} free, full: {full}, ballast: {held}");
        }
    }

    #[test]
    fn lack_of_inodes_sheds_however_many_bytes_are_free() {
        let limits = SpaceLimits { free_bytes_min: 100, ballast_bytes: 50 };
        let judge = |inodes| classify_space(Room { bytes: 1_000, inodes }, true, false, &limits);
        let expected = [DiskSpace::Full, DiskSpace::Enough, DiskSpace::Recovered];
        assert_eq!([511, 639, 640].map(judge), expected);
    }
}
