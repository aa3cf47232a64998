//! The timers are raised or lowered node by node, and the leader is cut off midway.
//!
//! The others release the only unit. The former leader must then not call it sold out.

use std::sync::Arc;
use std::time::Duration;

use holdfast_server::config::RaftSection;
use holdfast_server::runtime;
use serde_json::json;

use super::call::Ask;
use super::phases::ask_until;
use super::plan::{NODES, Plan};
use super::stage::{hold_in, place, play_plan, probe, release, ticket, until};
use super::trace::Trace;
use super::verdict::Verdict;
use super::world::World;

/// Timers whose heartbeats alone would not even renew a default lease.
fn long_timers() -> RaftSection {
    let mut timers = RaftSection::default();
    timers.heartbeat_ms = 1_000;
    timers.election_min_ms = 5_000;
    timers.election_max_ms = 8_000;
    timers.pause_after_ms = 6_000;
    timers
}

/// The timers of the followers of a leader with long timers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Followers {
    StillShort,
    LoweredBeforeTheCut,
    LoweredDuringTheCut,
}

const CASES: [Followers; 3] =
    [Followers::StillShort, Followers::LoweredBeforeTheCut, Followers::LoweredDuringTheCut];

pub(super) fn scene(seed: u64, trace: Trace) -> Verdict {
    let number = usize::try_from(seed % 9).expect("a small number");
    let case = CASES[number % CASES.len()];
    let leader = number / CASES.len();
    let followers = [(leader + 1) % NODES, (leader + 2) % NODES];
    play_plan(Plan::bare(seed, 1, vec![ticket(1, 1)]), trace, async move |world: Arc<World>| {
        let placed = until(&world, &place("a", "a", 2_000), 201).await?;
        let hold = hold_in(&placed).ok_or("a 201 without its hold")?;
        restart(&world, &[leader], Some(long_timers())).await?;
        if case != Followers::StillShort {
            restart(&world, &followers, Some(long_timers())).await?;
        }
        let handover = Ask::post("/admin/v1/shards/0/leader", "-", json!({"node": leader + 1}));
        while world.leads(leader) == 0 {
            world.call(leader, handover.clone()).await;
            runtime::sleep(Duration::from_millis(300)).await;
        }
        if case == Followers::LoweredBeforeTheCut {
            restart(&world, &followers, None).await?;
        }
        demand_calm(&world, leader).await?;

        for follower in followers {
            world.cut_link(leader, follower, true);
            world.cut_link(follower, leader, true);
            if case == Followers::LoweredDuringTheCut {
                begin_restart(&world, follower, None);
            }
        }
        ask_until(&world, followers[0], Ask { deadline_ms: 200, ..release(&hold) }, &[200]).await?;
        match world.call(leader, place("b", "b", 20)).await {
            result if result.status() == Some(409) => Err(format!("a stale refusal: {result:?}")),
            _ => Ok(()),
        }
    })
}

fn begin_restart(world: &Arc<World>, at: usize, timers: Option<RaftSection>) {
    *world.machines[at].timers.lock() = timers;
    world.kill(at);
    world.start(at);
}

/// Restarts these nodes one after the other.
async fn restart(
    world: &Arc<World>,
    machines: &[usize],
    timers: Option<RaftSection>,
) -> Result<(), String> {
    for at in machines {
        begin_restart(world, *at, timers.clone());
        ask_until(world, *at, Ask::get("/readyz"), &[200]).await?;
    }
    Ok(())
}

/// Checks that a quiet shop keeps its leader, and sells at once.
async fn demand_calm(world: &Arc<World>, leader: usize) -> Result<(), String> {
    runtime::sleep(Duration::from_secs(1)).await;
    let leaderships = world.judge.leaderships();
    for number in 0..6 {
        runtime::sleep(Duration::from_millis(1_700)).await;
        let result = world.call(world.pick(NODES), probe(number)).await;
        if result.status() != Some(201) {
            return Err(format!("nothing sells while the timers differ: {result:?}"));
        }
    }
    if world.judge.leaderships() > leaderships || world.leads(leader) == 0 {
        return Err("the leader with the long timers has lost its shard".to_owned());
    }
    Ok(())
}
