//! Old copies and twins give a cluster a second history. No node that has the first one loses it,
//! or bars itself.

use std::sync::Arc;
use std::time::Duration;

use holdfast_server::raft::set_apply_observer;
use holdfast_server::runtime;

use super::machine::MachineSnapshot;
use super::old_copy::{end_witness, start, take_snapshot};
use super::phases::{ask_until, until_reported};
use super::plan::{NODES, Plan};
use super::stage::{leader, place, play_plan, ticket, until};
use super::trace::Trace;
use super::verdict::Verdict;
use super::world::World;

const UNITS: u64 = 5;

/// The only witness of five sales is down while an old copy elects a leader, and then starts.
pub(super) fn late_witness(seed: u64, trace: Trace) -> Verdict {
    play_plan(Plan::bare(seed, 1, vec![ticket(UNITS, 1)]), trace, async move |world: Arc<World>| {
        let witness = leader(&world).await?;
        let [copied, lagging] = [1, 2].map(|step| (witness + step) % NODES);
        let snapshot = take_snapshot(&world, copied, seed.is_multiple_of(2)).await;
        world.kill(lagging);
        sell(&world, witness, "first", UNITS).await?;
        end_witness(&world, witness, seed).await;
        world.kill(copied);
        world.machines[copied].put_back(&snapshot);

        begin_second_history(&world);
        world.start(copied);
        world.start(lagging);
        sell(&world, lagging, "second", 1).await?;
        start(&world, witness).await;
        until_reported(&world, witness, "has sales that its leader").await?;
        world.retire(witness);
        Ok(())
    })
}

/// Copies of all volumes rehearse failovers. One or two then start while their originals are down.
pub(super) fn rehearsed_twins(seed: u64, trace: Trace) -> Verdict {
    play_plan(Plan::bare(seed, 1, vec![ticket(UNITS, 1)]), trace, async move |world: Arc<World>| {
        let originals = stop_and_copy(&world).await;
        begin_second_history(&world);
        (0..NODES).for_each(|at| world.start(at));
        for round in 0..3 {
            let key = format!("rehearsal-{round}");
            until(&world, &place(&key, &key, 500), 201).await?;
            let first = leader(&world).await?;
            world.kill(first);
            runtime::sleep(Duration::from_secs(2)).await;
            start(&world, first).await;
        }
        let twins = stop_and_copy(&world).await;

        begin_second_history(&world);
        for (at, original) in originals.iter().enumerate() {
            run_on(&world, at, original);
        }
        sell(&world, 0, "real", UNITS).await?;
        runtime::sleep(Duration::from_secs(1)).await;
        let healthy = usize::try_from(seed % 3).expect("a small number");
        let mistaken = (1..=1 + usize::from(seed % 4 < 2)).map(|step| (healthy + step) % NODES);
        let mut resting = Vec::new();
        for at in mistaken {
            world.stop_in_order(at).await;
            resting.push((at, world.machines[at].snapshot(seed)));
        }
        resting.iter().for_each(|(at, _)| run_on(&world, *at, &twins[*at]));
        runtime::sleep(Duration::from_secs(3)).await;
        world.stop_in_order(healthy).await;
        start(&world, healthy).await;
        runtime::sleep(Duration::from_secs(3)).await;

        begin_second_history(&world);
        for (at, _) in &resting {
            world.kill(*at);
        }
        resting.iter().for_each(|(at, original)| run_on(&world, *at, original));
        until(&world, &place("late", "late", 500), 409).await?;
        runtime::sleep(Duration::from_secs(2)).await;
        match (0..NODES).find_map(|at| world.failure(at)) {
            Some(why) => Err(format!("a healthy node takes no part: {why}")),
            None => Ok(()),
        }
    })
}

/// Stops comparing entries with those that were applied so far.
fn begin_second_history(world: &World) {
    set_apply_observer(None);
    world.judge.forget_entries();
}

async fn sell(world: &Arc<World>, at: usize, stem: &str, units: u64) -> Result<(), String> {
    for number in 0..units {
        let key = format!("{stem}-{number}");
        ask_until(world, at, place(&key, &key, 2_000), &[200, 201]).await?;
    }
    Ok(())
}

async fn stop_and_copy(world: &Arc<World>) -> Vec<MachineSnapshot> {
    for at in 0..NODES {
        world.stop_in_order(at).await;
    }
    Vec::from_iter((0..NODES).map(|at| world.machines[at].snapshot(world.plan.seed)))
}

fn run_on(world: &Arc<World>, at: usize, volume: &MachineSnapshot) {
    world.machines[at].put_back(volume);
    world.start(at);
}
