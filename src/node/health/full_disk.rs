//! The log of a node and the room on the disk under it.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use crate::config::Config;
use crate::node::parts::Parts;
use crate::node::running::{RunningNode, run_on};
use crate::runtime;
use crate::storage::{Ballast, Disk};

/// How often the room on the disk is looked at.
const SPACE_EVERY: Duration = Duration::from_secs(1);

/// What the room on the disk asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum DiskSpace {
    /// Nothing.
    Enough,
    /// Shed, give up the ballast, purge.
    Full,
    /// There is room for the ballast and more: take it back and serve again.
    Recovered,
}

/// The thresholds of the disk watch.
pub(super) struct SpaceLimits {
    /// The free bytes below which placements are shed.
    pub(super) floor_bytes: u64,
    pub(super) ballast_bytes: u64,
}

/// Returns the ballast: a file that reserves the space for checkpoints on a full disk.
pub(crate) fn ballast(config: &Config, disk: &Arc<dyn Disk>) -> Ballast {
    Ballast::new(Arc::clone(disk), config.node.data_dir.clone(), config.log.ballast_bytes)
}

/// The free bytes below which new places are shed: two segments and the ballast.
pub(crate) fn floor_bytes(config: &Config) -> u64 {
    config.log.segment_bytes.saturating_mul(2).saturating_add(config.log.ballast_bytes)
}

/// Gives the ballast up when there may be too little room to load what is here. The watch takes it
/// back when there is more.
pub(crate) fn release_ballast_for_start(config: &Config, parts: &Parts) {
    match ballast(config, &parts.disk).release_for_start() {
        Ok(true) => tracing::warn!("the disk is nearly full: the ballast was given up to start"),
        Ok(false) => {}
        Err(error) => tracing::warn!(%error, "the room on the disk is not known"),
    }
}

/// Checks the free space until the node stops.
pub(super) async fn watch_space(running: Weak<RunningNode>, limits: SpaceLimits) {
    loop {
        let Some(live) = running.upgrade() else { return };
        let ballast = Arc::clone(&live.ballast);
        let probed =
            live.page_worker.run(move || Ok((ballast.free_bytes()?, ballast.is_there()))).await;
        let probed: std::io::Result<(u64, bool)> = probed.flatten();
        match probed {
            Ok((free, held)) => {
                let holds_ballast = limits.ballast_bytes == 0 || held;
                live.ballast_released.store(!holds_ballast, Ordering::Relaxed);
                let full = live.disk_full.load(Ordering::Relaxed);
                match classify_space(free, full, holds_ballast, &limits) {
                    DiskSpace::Enough => {}
                    DiskSpace::Full => make_room(&live, free, full).await,
                    DiskSpace::Recovered => recover(&live, full).await,
                }
            }
            Err(error) => tracing::warn!(%error, "the room on the disk is not known"),
        }
        drop(live);
        runtime::sleep(SPACE_EVERY).await;
    }
}

/// Judges the room on the disk. `holds_ballast` tells whether the ballast is in place.
fn classify_space(free: u64, full: bool, holds_ballast: bool, limits: &SpaceLimits) -> DiskSpace {
    let ballast = if holds_ballast { 0 } else { limits.ballast_bytes };
    // Going back takes a quarter more than staying, so that it does not flutter.
    let enough = limits.floor_bytes.saturating_add(limits.floor_bytes / 4);
    // The ballast is only taken back when the disk has it twice over.
    let back = enough.saturating_add(ballast.saturating_mul(2));
    match (free < limits.floor_bytes, free >= back) {
        (true, _) => DiskSpace::Full,
        (false, true) if full || !holds_ballast => DiskSpace::Recovered,
        (false, true | false) => DiskSpace::Enough,
    }
}

/// Sheds new places; the first time, gives the ballast up and makes every shard purge its log.
async fn make_room(live: &RunningNode, free: u64, was_full: bool) {
    for shard in &live.shards {
        shard.shed_places(true);
    }
    live.disk_full.store(true, Ordering::Relaxed);
    if was_full {
        return;
    }
    tracing::error!(free, "the disk is full: new places are shed until there is room again");
    let ballast = Arc::clone(&live.ballast);
    match live.page_worker.run(move || ballast.release()).await.flatten() {
        Ok(true) => tracing::warn!("the ballast was given up, for one checkpoint of each shard"),
        Ok(false) => {}
        Err(error) => tracing::error!(%error, "the ballast could not be given up"),
    }
    for (shard, spawner) in live.shards.iter().zip(&live.spawners) {
        let group = shard.group().clone();
        match run_on(spawner, async move { group.checkpoint_to_make_room().await }).await {
            Ok(Ok(position)) => {
                let (shard, index) = (shard.shard(), position.index);
                tracing::warn!(%shard, %index, "purged to make room");
            }
            Ok(Err(error)) | Err(error) => {
                tracing::warn!(shard = %shard.shard(), %error, "no checkpoint on the full disk");
            }
        }
    }
}

/// Takes the ballast back, and new places again.
async fn recover(live: &RunningNode, was_full: bool) {
    let ballast = Arc::clone(&live.ballast);
    match live.page_worker.run(move || ballast.restore()).await.flatten() {
        Ok(held) => live.ballast_released.store(!held, Ordering::Relaxed),
        Err(error) => {
            tracing::warn!(%error, "the ballast could not be taken back");
            return;
        }
    }
    if was_full {
        tracing::warn!("there is room on the disk again: new places are taken");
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
    fn a_full_disk_sheds_until_there_is_room_for_the_ballast_and_a_quarter_more() {
        let limits = SpaceLimits { floor_bytes: 100, ballast_bytes: 50 };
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
            let judged = classify_space(free, full, held, &limits);
            assert_eq!(judged, expected, "{free} free, full: {full}, ballast: {held}");
        }
    }
}
