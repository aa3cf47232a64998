//! Clocks step by hours, and are corrected. Sale windows follow the clocks that nobody contradicts,
//! and no hold ends early.
//!
//! A seed chooses whether the cluster is stopped meanwhile, and whether one clock stays right.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use holdfast::api::Timestamp;
use holdfast_server::clock::WallClock;
use holdfast_server::runtime;
use serde_json::json;

use super::call::Ask;
use super::phases::{decided, until_reported};
use super::plan::{NODES, Plan};
use super::stage::{hold_in, leader, place, play_plan, ticket, until};
use super::trace::Trace;
use super::verdict::Verdict;
use super::world::World;

const HOUR_MS: u64 = 3_600_000;
const STEP_MS: i64 = 8 * 3_600_000;
/// The time in which the windows must follow the clocks.
const FOLLOWS_WITHIN: Duration = Duration::from_secs(5);

pub(super) fn scene(seed: u64, trace: Trace) -> Verdict {
    play_plan(Plan::bare(seed, 1, vec![ticket(1, 1)]), trace, async move |world: Arc<World>| {
        let is_stopped = seed.is_multiple_of(2);
        let is_disputed = (seed / 2).is_multiple_of(2);
        let now = WallClock::system().now().0;
        for (item, sale) in [
            ("opening", json!({"opens_at": Timestamp(now + HOUR_MS)})),
            ("closing", json!({"closes_at": Timestamp(now + 2 * HOUR_MS)})),
        ] {
            let put = Ask::put(format!("/v1/items/{item}"), json!({"total": 100, "sale": sale}));
            decided(&world, &put, &[200, 201]).await?;
        }
        let basket =
            hold_in(&until(&world, &place("a", "a", 2_000), 201).await?).ok_or("a hold")?;

        world.judge.several_wild();
        let right = is_disputed.then(|| world.pick(NODES));
        let wrong = Vec::from_iter((0..NODES).filter(|at| Some(*at) != right));
        for at in (0..NODES).filter(|_| is_stopped) {
            world.stop_in_order(at).await;
        }
        set_clocks(&world, &wrong, STEP_MS);
        (0..NODES).for_each(|at| world.start(at));
        leader(&world).await?;
        runtime::sleep(FOLLOWS_WITHIN).await;
        demand_on_sale(&world, "stepped", if is_disputed { "closing" } else { "opening" }).await?;
        if is_disputed {
            until_reported(&world, leader(&world).await?, "8h behind most of its clocks").await?;
        }

        set_clocks(&world, &wrong, 0);
        runtime::sleep(FOLLOWS_WITHIN).await;
        demand_on_sale(&world, "corrected", "closing").await?;
        // If all clocks are ahead at a start, that looks like a long stop.
        if is_disputed || !is_stopped {
            let read = Ask::get(format!("/v1/holds/{}", basket.id));
            let hold = decided(&world, &read, &[200]).await?.body;
            if hold["state"] != "held" {
                return Err(format!("a step of the clocks has ended a hold: {hold}"));
            }
        }
        Ok(())
    })
}

fn set_clocks(world: &World, machines: &[usize], offset_ms: i64) {
    for at in machines {
        world.machines[*at].offset_ms.store(offset_ms, Ordering::Relaxed);
    }
}

/// Checks that exactly one of the two items with a window sells.
async fn demand_on_sale(world: &Arc<World>, key: &str, open: &str) -> Result<(), String> {
    for item in ["opening", "closing"] {
        let ask = Ask::post(format!("/v1/items/{item}/holds"), key, json!({"quantity": 1}));
        decided(world, &ask, if item == open { &[200, 201] } else { &[409] }).await?;
    }
    Ok(())
}
