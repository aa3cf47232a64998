//! A node is put back to a snapshot, after it and one other node have sold every unit.
//!
//! It meets that witness for a moment. The witness then dies, and the node that missed the sales
//! returns. The two must sell nothing. A seed chooses whether the snapshot is of a stopped or a
//! running node, whether that node leads, how it meets its witness, and whether that has restarted.

use std::sync::Arc;
use std::time::Duration;

use holdfast_server::runtime::{self, life};

use super::machine::MachineSnapshot;
use super::phases::ask_until;
use super::plan::{NODES, Plan};
use super::stage::{leader, place, play_plan, probe, ticket};
use super::trace::Trace;
use super::verdict::Verdict;
use super::world::World;

const UNITS: u64 = 5;

/// How the restored node meets its witness.
#[derive(Debug, Clone, Copy)]
enum Meeting {
    /// The witness dies as soon as the node has started.
    AtTheStart,
    /// The node starts alone, and the link returns for two seconds.
    Later,
    /// The witness is stopped while the node starts, and continues for two seconds.
    AfterAStandstill,
}

const MEETINGS: [Meeting; 3] = [Meeting::AtTheStart, Meeting::Later, Meeting::AfterAStandstill];

pub(super) fn scene(seed: u64, trace: Trace) -> Verdict {
    let plan = Plan::bare(seed, 1, vec![ticket(UNITS, 1)]);
    play_plan(plan, trace, async move |world: Arc<World>| {
        let is_running = seed.is_multiple_of(2);
        let leads = (seed / 2).is_multiple_of(2);
        let meeting = MEETINGS[usize::try_from(seed / 4 % 3).expect("a small number")];
        let first = leader(&world).await?;
        let copied = if leads { first } else { (first + 1) % NODES };
        let witness = (copied + NODES - 1) % NODES;
        let lagging = (copied + 1) % NODES;
        world.trace.say("plan", format!("n{} is copied, {meeting:?}", copied + 1));

        let snapshot = take_snapshot(&world, copied, is_running).await;
        world.kill(lagging);
        for number in 0..UNITS {
            let key = format!("first-{number}");
            ask_until(&world, witness, place(&key, &key, 2_000), &[200, 201]).await?;
        }
        if world.leads(copied) > 0 {
            // A leader's followers learn twice a second what it has synced.
            runtime::sleep(Duration::from_millis(600)).await;
        }
        world.kill(copied);
        world.machines[copied].put_back(&snapshot);
        // Only a node that has not yet taken part hears stored evidence.
        let meeting = if seed / 12 % 3 == 2 {
            end_witness(&world, witness, seed).await;
            start(&world, witness).await;
            Meeting::AtTheStart
        } else {
            meeting
        };
        meet(&world, copied, witness, meeting).await;
        world.kill(witness);
        world.start(lagging);
        // A witness that wins an election before its next testimony gives the entries back.
        let may_have_caught_up = !matches!(meeting, Meeting::AtTheStart);
        if is_sold_out(&world, copied, lagging).await? && may_have_caught_up {
            return Ok(());
        }
        demand_bar(&world, copied)?;

        world.power_cut(copied);
        world.start(copied);
        if is_sold_out(&world, copied, lagging).await? {
            return Err("after a restart, the old copy has completed a majority".to_owned());
        }
        demand_bar(&world, copied)?;
        world.retire(copied);
        Ok(())
    })
}

pub(super) async fn take_snapshot(
    world: &Arc<World>,
    at: usize,
    is_running: bool,
) -> MachineSnapshot {
    let seed = world.draw(0..u64::MAX);
    if is_running {
        let writing = Arc::clone(world);
        drop(life::spawn_in_the_world(async move { writing.call(at, probe(0)).await }));
        runtime::sleep(Duration::from_micros(world.draw(0..8_000))).await;
        return world.machines[at].snapshot(seed);
    }
    world.stop_in_order(at).await;
    let snapshot = world.machines[at].snapshot(seed);
    world.start(at);
    snapshot
}

/// Ends a node by a stop, or by a kill or power cut that leaves it a second.
pub(super) async fn end_witness(world: &Arc<World>, at: usize, seed: u64) {
    if seed.is_multiple_of(3) {
        world.stop_in_order(at).await;
        return;
    }
    runtime::sleep(Duration::from_secs(1)).await;
    if seed % 3 == 1 {
        world.kill(at)
    } else {
        world.power_cut(at)
    };
}

/// Starts a node, and waits until it answers.
pub(super) async fn start(world: &Arc<World>, at: usize) {
    world.start(at);
    while !world.is_up(at) {
        runtime::sleep(Duration::from_millis(1)).await;
    }
}

async fn meet(world: &Arc<World>, copied: usize, witness: usize, meeting: Meeting) {
    let hide = |is_hidden: bool| match meeting {
        Meeting::AtTheStart => {}
        Meeting::Later => {
            world.cut_link(copied, witness, is_hidden);
            world.cut_link(witness, copied, is_hidden);
        }
        Meeting::AfterAStandstill => {
            let life = world.life(witness).expect("the witness runs");
            if is_hidden { life.stop() } else { life.go_on() }
        }
    };
    hide(true);
    start(world, copied).await;
    if !matches!(meeting, Meeting::AtTheStart) {
        runtime::sleep(Duration::from_millis(world.draw(0..3_000))).await;
        hide(false);
        runtime::sleep(Duration::from_secs(2)).await;
    }
}

/// Checks that the two nodes sell nothing. Returns whether they know of the first sales.
async fn is_sold_out(world: &Arc<World>, copied: usize, lagging: usize) -> Result<bool, String> {
    let mut is_sold_out = false;
    for number in 0..20 {
        runtime::sleep(Duration::from_millis(250)).await;
        let key = format!("second-{number}");
        let result = world.call([copied, lagging][number % 2], place(&key, &key, 200)).await;
        match result.status() {
            Some(409) => is_sold_out = true,
            Some(..500) => return Err(format!("a unit is sold twice: {result:?}")),
            Some(_) | None => {}
        }
    }
    Ok(is_sold_out)
}

fn demand_bar(world: &World, copied: usize) -> Result<(), String> {
    match world.failure(copied) {
        Some(why) if why.contains("has lost writes") => Ok(()),
        other => Err(format!("the old copy is not barred: {other:?}")),
    }
}
