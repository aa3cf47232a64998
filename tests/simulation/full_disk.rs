//! Disks that run out of bytes or inodes.

use std::sync::Arc;
use std::time::Duration;

use holdfast_server::runtime;

use super::phases::until_reported;
use super::plan::{NODES, Plan};
use super::stage::{leader, place, play_plan, ticket, until};
use super::trace::Trace;
use super::verdict::Verdict;
use super::world::World;

/// Placements that fill the current segment and its spare several times over.
const FILLERS_MAX: u32 = 3_000;
const FULL_FOR: Duration = Duration::from_secs(30);

/// Two disks of three stay full during an election, so both nodes wait to save a vote.
pub(super) fn drill(seed: u64, trace: Trace) -> Verdict {
    let mut plan = Plan::bare(seed, 1, vec![ticket(10_000, 1)]);
    plan.segment_bytes = 64 << 10;
    play_plan(plan, trace, async |world: Arc<World>| {
        let leader = leader(&world).await?;
        let followers = [(leader + 1) % NODES, (leader + 2) % NODES];
        let limit =
            |bytes| followers.iter().for_each(|at| world.machines[*at].disk.set_capacity(bytes));
        limit(Some(0));
        fill_logs(&world, leader, followers).await?;
        world.stop_in_order(leader).await;
        world.start(leader);
        runtime::sleep(FULL_FOR).await;
        limit(None);
        until(&world, &place("after", "after", 500), 201).await?;
        match (0..NODES).find_map(|at| world.failure(at)) {
            Some(why) => Err(format!("a node needs a restart after a full disk: {why}")),
            None => Ok(()),
        }
    })
}

/// All disks have bytes, but few inodes.
pub(super) fn no_inodes(seed: u64, trace: Trace) -> Verdict {
    play_plan(Plan::bare(seed, 1, vec![ticket(100, 1)]), trace, async |world: Arc<World>| {
        let limit = |inodes| (0..NODES).for_each(|at| world.machines[at].disk.set_inodes(inodes));
        limit(Some(400));
        for at in 0..NODES {
            until_reported(&world, at, "until more than 640 inodes (df -i) are free").await?;
        }
        let result = world.call(leader(&world).await?, place("short", "short", 500)).await;
        if result.status().is_some_and(|status| status < 429) {
            return Err(format!("a disk without inodes takes a new hold: {result:?}"));
        }
        limit(None);
        until(&world, &place("after", "after", 500), 201).await.map(drop)
    })
}

/// Places holds until the logs of both followers wait for room.
async fn fill_logs(world: &Arc<World>, leader: usize, followers: [usize; 2]) -> Result<(), String> {
    let waits = |at| world.status(at).is_some_and(|node| node.log.waits_for_room_ms.is_some());
    for number in 0..FILLERS_MAX {
        if followers.into_iter().all(waits) {
            return Ok(());
        }
        let key = format!("{number:0120}");
        world.call(leader, place(&key, &key, 200)).await;
    }
    Err("the logs of the followers never wait for room".to_owned())
}
