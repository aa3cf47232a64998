//! Buyers that measure the gaps in a node's sales.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use holdfast_server::runtime::{self, now};
use serde_json::json;

use crate::simulation::call::{Ask, CallResult};
use crate::simulation::phases::probe_of;
use crate::simulation::world::World;

/// The longest gap in the sales of a node of a healthy majority.
pub(super) const GAP_MAX: Duration = Duration::from_secs(10);
/// The time for which a node must go on selling.
const WATCHED_FOR: Duration = Duration::from_secs(11);
/// The placements of a large write, which has more than 4,000 bytes.
const LARGE_WRITE_PLACEMENTS: usize = 40;

/// How often each node is asked. Steady writes also renew a lease, and so can hide a fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Load {
    Quiet,
    /// Begins with a large write.
    Busy,
}

impl Load {
    fn pause(self) -> Duration {
        match self {
            Load::Quiet => Duration::from_secs(1),
            Load::Busy => Duration::from_millis(100),
        }
    }
}

/// Asks a node for one unit of a shard's probe.
pub(super) async fn buy(world: &Arc<World>, at: usize, shard: u16) -> CallResult {
    let key = format!("sale-{}-{at}-{shard}", runtime::since_start_ms());
    let path = format!("/v1/items/{}/holds", probe_of(world, shard));
    world.call(at, Ask::post(path, &key, json!({"quantity": 1}))).await
}

/// Sends a batch that needs a large entry.
pub(super) async fn write_large(world: &Arc<World>, at: usize, shard: u16) -> CallResult {
    let (item, moment) = (probe_of(world, shard), runtime::since_start_ms());
    let placement = |number: usize| {
        let key = format!("{moment}-{at}-{number:0>100}");
        json!({"op": "place", "item": item, "key": key, "quantity": 1})
    };
    let operations: Vec<_> = (0..LARGE_WRITE_PLACEMENTS).map(placement).collect();
    world.call(at, Ask::post("/v1/holds:batch", "-", json!({ "operations": operations }))).await
}

/// Buys through these machines for a while, whatever they answer.
pub(super) async fn buy_for(world: &Arc<World>, machines: &[usize], load: Load, time: Duration) {
    let buyer = async |at: usize, shard: u16| {
        loop {
            buy(world, at, shard).await;
            runtime::sleep(load.pause()).await;
        }
    };
    let buyers = pairs(world, machines).map(|(at, shard)| buyer(at, shard));
    runtime::timeout(time, join_all(buyers)).await.ok();
}

/// Checks that each of these machines sells on every shard. Returns the longest gap.
pub(super) async fn demand_sales(
    world: &Arc<World>,
    machines: &[usize],
    load: Load,
) -> Result<Duration, String> {
    let watches = pairs(world, machines).map(|(at, shard)| watch(world, at, shard, load));
    let gap = try_join_all(watches).await?.into_iter().max().unwrap_or_default();
    world.trace.say("world", format!("the longest gap of the majority's {load:?} sale: {gap:?}"));
    let gap_ms = u64::try_from(gap.as_millis()).unwrap_or(u64::MAX);
    world.tally.majority_gap_ms.fetch_max(gap_ms, Ordering::Relaxed);
    Ok(gap)
}

fn pairs(world: &World, machines: &[usize]) -> impl Iterator<Item = (usize, u16)> {
    let shards = world.plan.shards;
    machines.iter().flat_map(move |at| (0..shards).map(move |shard| (*at, shard)))
}

/// Buys through one machine until a sale follows [`WATCHED_FOR`]. Returns the longest gap.
async fn watch(world: &Arc<World>, at: usize, shard: u16, load: Load) -> Result<Duration, String> {
    let begun = now();
    let (mut sold_at, mut longest) = (begun, Duration::ZERO);
    if load == Load::Busy {
        write_large(world, at, shard).await;
    }
    while sold_at - begun < WATCHED_FOR {
        let result = buy(world, at, shard).await;
        let gap = now() - sold_at;
        if gap > GAP_MAX {
            let machine = at + 1;
            return Err(format!(
                "a healthy majority does not sell: n{machine}, shard {shard}, for {gap:?}: \
                 {result:?}"
            ));
        }
        if result.status() == Some(201) {
            (sold_at, longest) = (now(), longest.max(gap));
        }
        runtime::sleep(load.pause()).await;
    }
    Ok(longest)
}
