//! A slow network under a seed's usual clients.
//!
//! Every packet has a delay with jitter, so connections overtake each other. One direction of one
//! link at a time also stalls for longer than the clients' short deadlines, but too briefly to
//! break its connections: responses arrive after their requests have timed out.

use std::sync::Arc;
use std::time::Duration;

use holdfast_server::peer::SimDefaults;
use holdfast_server::runtime;
use rand::RngExt as _;

use super::cut::Cut;
use super::plan::{NODES, Plan, stream};
use super::trace::Trace;
use super::verdict::Verdict;
use super::world::World;

const STALLS: u32 = 30;

pub(super) fn scene(seed: u64, trace: Trace) -> Verdict {
    let plan = Plan { clients: 24, ..Plan::scripted(seed) };
    super::run_with(plan, &Cut::default(), trace, |world, _| inflict(world))
}

async fn inflict(world: Arc<World>) -> Result<(), String> {
    let (mut rng, ms) = (stream(world.plan.seed, 58), Duration::from_millis);
    for _ in 0..STALLS {
        let delay_min = ms(rng.random_range(1..15));
        let delay_max = delay_min + ms(rng.random_range(1..30));
        world.wire.behave(SimDefaults { delay_min, delay_max, ..world.plan.wire.clone() });
        let from = rng.random_range(0..NODES);
        let to = (from + rng.random_range(1..NODES)) % NODES;
        let link = format!("n{} to n{}", from + 1, to + 1);
        world
            .trace
            .say("nemesis", format!("delays of {delay_min:?} to {delay_max:?}; {link} stalls"));
        world.cut_link(from, to, true);
        runtime::sleep(ms(rng.random_range(60..250))).await;
        world.cut_link(from, to, false);
        runtime::sleep(ms(rng.random_range(50..300))).await;
    }
    if world.wire.counters().held == 0 { Err("no packet stalled".to_owned()) } else { Ok(()) }
}
