//! Stops a node whose files were removed or replaced while it runs.
//!
//! The node would otherwise acknowledge sales that its next start does not find. The process stays,
//! and keeps the log open: that may be the only copy of the last sales. A removed checkpoint is
//! written again instead, because its only copy may be the ledger in memory.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

use crate::node::controller::NodeController;
use crate::node::running::run_on;
use crate::runtime;
use crate::storage::identity::IDENTITY_FILE;
use crate::storage::log::OpenLogFiles;
use crate::storage::{Disk, if_exists};

/// Time between checks. The node must notice within a second.
const CHECK_EVERY: Duration = Duration::from_millis(500);

/// Checks the files until the node stops.
pub(super) async fn watch_files(weak: Weak<NodeController>, log: OpenLogFiles) {
    loop {
        runtime::tick(CHECK_EVERY).await;
        let Some(controller) = weak.upgrade().filter(|it| it.running().is_some()) else { return };
        let disk = Arc::clone(&controller.parts.disk);
        let dir = controller.dir().to_owned();
        let files = log.clone();
        // An error proves nothing, and the log reports a failing disk itself.
        let found = runtime::blocking(move || lost_file(&*disk, &dir, &files)).await.flatten();
        if let Ok(Some(path)) = found {
            let path = path.display();
            let why = format!(
                "{path} was removed or replaced while this node ran, so its next start would not \
                 find what it acknowledges"
            );
            controller.stop_for_lost_files(why).await;
            break;
        }
    }
    while weak.strong_count() > 0 {
        runtime::tick(CHECK_EVERY).await;
    }
}

/// Replaces removed checkpoints until the node stops. Stops it if a shard is left without one.
pub(super) async fn watch_checkpoints(weak: Weak<NodeController>) {
    loop {
        runtime::tick(CHECK_EVERY).await;
        let Some(controller) = weak.upgrade() else { return };
        let Some(live) = controller.running() else { return };
        for (shard, spawner) in live.shards.iter().zip(&live.spawners) {
            let checkpoints = shard.group().checkpoints();
            if !checkpoints.give_up_removed().await {
                continue;
            }
            let group = shard.group().clone();
            let made = run_on(spawner, async move { group.checkpoint().await }).await.flatten();
            if let Err(error) = made
                && checkpoints.current().is_none()
            {
                let why = format!(
                    "the checkpoints of shard {} were removed while this node ran, and it cannot \
                     write another: {error}",
                    shard.shard()
                );
                return controller.stop_for_lost_files(why).await;
            }
        }
    }
}

fn lost_file(disk: &dyn Disk, dir: &Path, log: &OpenLogFiles) -> io::Result<Option<PathBuf>> {
    if let Some(path) = log.misplaced()? {
        return Ok(Some(path));
    }
    let identity = dir.join(IDENTITY_FILE);
    Ok(if_exists(disk.open(&identity))?.is_none().then_some(identity))
}
