//! Files are removed under a running node, which is needed for a majority.
//!
//! A seed chooses the files, and whether that node leads.

use std::sync::Arc;
use std::time::Duration;

use holdfast_server::runtime;

use super::phases::{ask_until, until_reported};
use super::plan::{NODES, Plan};
use super::stage::{leader, place, play_plan, ticket};
use super::trace::Trace;
use super::verdict::Verdict;
use super::world::World;

/// Parts of the paths that are removed.
const REMOVED: [&str; 3] = ["/log/", ".seg", "/"];

pub(super) fn scene(seed: u64, trace: Trace) -> Verdict {
    play_plan(Plan::bare(seed, 1, vec![ticket(100, 1)]), trace, async move |world: Arc<World>| {
        let number = usize::try_from(seed % 9).expect("a small number");
        let victim = (leader(&world).await? + number / 3) % NODES;
        let [other, absent] = [1, 2].map(|step| (victim + step) % NODES);
        world.kill(absent);
        ask_until(&world, other, place("before", "before", 2_000), &[200, 201]).await?;

        let disk = &world.machines[victim].disk;
        let mut files = disk.files();
        files.retain(|path| path.to_string_lossy().contains(REMOVED[number % 3]));
        files.iter().for_each(|path| disk.lose(path));
        runtime::sleep(Duration::from_secs(1)).await;
        for (attempt, at) in [victim, other, victim, other].into_iter().enumerate() {
            let key = format!("after-{attempt}");
            let result = world.call(at, place(&key, &key, 500)).await;
            if result.status().is_some_and(|status| status < 500) {
                return Err(format!("a sale is acknowledged without {files:?}: {result:?}"));
            }
        }
        until_reported(&world, victim, "was removed or replaced while this node ran").await?;
        world.retire(victim);
        Ok(())
    })
}
