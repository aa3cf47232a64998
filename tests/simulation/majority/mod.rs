//! The law that a healthy majority sells, whatever the other nodes do.
//!
//! The last phase of a random run gives the nodes faults that never end, and then heals only a
//! majority. Each node of that majority must sell on every shard.

mod faults;
pub(crate) mod members;
mod probes;
pub(crate) mod trials;
mod voters;

use std::sync::Arc;
use std::time::Duration;

use holdfast_server::runtime;
use rand::RngExt as _;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;

use self::faults::{LastingFault, LastingFaults, between};
use self::probes::Load;
use super::plan::stream;
use super::world::World;

/// The longest time for which the faults also hit the majority.
const PRELUDE_MS_MAX: u64 = 3_000;
/// The slowest disk and the slowest direction that still run well.
const HEALTHY_SYNC_MS_MAX: u64 = 300;
const HEALTHY_DELAY_MS_MAX: u64 = 20;

/// Checks that a random majority sells beside the lasting faults of all other nodes.
pub(crate) async fn sell_beside_lasting_faults(world: &Arc<World>) -> Result<(), String> {
    let rng = &mut stream(world.plan.seed, 98);
    world.note_healing();
    let Some(majority) = voters::draw_majority(world, rng) else {
        world.ordered("majority", false);
        return Ok(());
    };
    let faults = LastingFaults::new(world);
    for at in world.members_at() {
        // A fault before its healing leaves a node of the majority stale, or without a leadership.
        let count = if majority.contains(&at) { rng.random_range(0..3) / 2 } else { 2 };
        for _ in 0..rng.random_range(count.min(1)..=count) {
            faults.inflict(at, LastingFault::draw(world, at, rng));
        }
    }
    let prelude = Duration::from_millis(rng.random_range(0..=PRELUDE_MS_MAX));
    let load = if rng.random_bool(0.5) { Load::Quiet } else { Load::Busy };
    probes::buy_for(world, &world.members_at(), load, prelude).await;
    faults.heal(&majority);
    slow_down_a_little(world, &majority, rng);
    let sold = probes::demand_sales(world, &majority, load).await;
    // An order from before the phase may have changed the voters since.
    let counts = sold.is_ok()
        || (voters::is_majority(world, &majority) && !has_drained_bridge(world, &majority).await);
    world.ordered("majority", counts);
    faults.end();
    // The tasks of the faults end at their next step.
    runtime::sleep(Duration::from_secs(1)).await;
    if counts { sold.map(drop) } else { Ok(()) }
}

/// Returns whether a drained node of the majority sells on every shard, while another does not.
/// It then also belongs to the leader's majority. Only as their leader could it serve both.
async fn has_drained_bridge(world: &Arc<World>, majority: &[usize]) -> bool {
    for at in majority.iter().copied() {
        let roster = world.roster(at).unwrap_or_default();
        let is_drained =
            roster.nodes.get(&world.machines[at].node_id()).is_some_and(|it| it.drained);
        if is_drained && probes::demand_sales(world, &[at], Load::Quiet).await.is_ok() {
            return true;
        }
    }
    false
}

/// Gives the majority the disks and links of a machine that is not the best.
fn slow_down_a_little(world: &World, majority: &[usize], rng: &mut SmallRng) {
    let slow_disks = match rng.random_range(0..4) {
        0 => majority.to_vec(),
        1 => majority.choose(rng).copied().into_iter().collect(),
        _ => Vec::new(),
    };
    let sync = between(rng, 1, HEALTHY_SYNC_MS_MAX);
    for at in slow_disks {
        world.trace.say_of(world.machines[at].id, format!("syncs in {sync:?}"));
        world.machines[at].disk.set_sync_delay(sync);
    }
    if rng.random_ratio(1, 4) {
        let delay = between(rng, 1, HEALTHY_DELAY_MS_MAX);
        world.trace.say("world", format!("the majority's packets take {delay:?}"));
        let directions = faults::directions_within(world, majority);
        faults::degrade(world, &directions, |link| link.delay = delay);
    }
}
