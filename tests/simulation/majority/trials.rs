//! One scene for each kind of fault that has stopped a healthy majority.

use std::sync::Arc;
use std::time::Duration;

use holdfast_server::runtime::{self, now};
use serde_json::json;

use super::faults::{LastingFault, LastingFaults, directions_of};
use super::probes::{self, Load};
use crate::simulation::call::Ask;
use crate::simulation::phases::{ask_until, probe_of};
use crate::simulation::plan::Plan;
use crate::simulation::stage::{leader, play_plan};
use crate::simulation::trace::Trace;
use crate::simulation::verdict::Verdict;
use crate::simulation::world::World;

/// The time of a sale among well nodes. A slow leader needs a round trip of its own for each.
const USUAL_LATENCY_MAX: Duration = Duration::from_millis(40);

/// A fault around the leader of the only shard.
#[derive(Debug, Clone, Copy)]
enum Trial {
    SlowLeader { round_trip_ms: u64 },
    StutteringLeader { stands_still_ms: u64 },
    SlowFollowerAndKilledLeader,
    SlowDisks,
    SlowDisksAndKilledLeader,
    LargePacketsVanish { bytes_max: usize },
    LeaderReachesOneOfFour,
    LeaderMissesOneFollower,
    FirewalledLeader,
}

const TRIALS: [Trial; 13] = [
    Trial::SlowLeader { round_trip_ms: 55 },
    Trial::SlowLeader { round_trip_ms: 200 },
    Trial::SlowLeader { round_trip_ms: 600 },
    Trial::StutteringLeader { stands_still_ms: 450 },
    Trial::StutteringLeader { stands_still_ms: 320 },
    Trial::SlowFollowerAndKilledLeader,
    Trial::SlowDisks,
    Trial::LargePacketsVanish { bytes_max: 1_400 },
    Trial::LargePacketsVanish { bytes_max: 4_000 },
    Trial::LeaderReachesOneOfFour,
    Trial::LeaderMissesOneFollower,
    Trial::FirewalledLeader,
    Trial::SlowDisksAndKilledLeader,
];

/// The number of seeds that play each trial in a quiet and in a busy shop.
#[cfg(test)]
pub(crate) const SEEDS: u64 = 2 * TRIALS.len() as u64;

/// Plays the trial of a seed.
pub(crate) fn scene(seed: u64, trace: Trace) -> Verdict {
    let count = TRIALS.len() as u64;
    let trial = TRIALS[usize::try_from(seed % count).expect("a small number")];
    let load = if (seed / count).is_multiple_of(2) { Load::Quiet } else { Load::Busy };
    let has_five = matches!(trial, Trial::LeaderReachesOneOfFour | Trial::SlowDisksAndKilledLeader);
    let nodes = if has_five { 5 } else { 3 };
    let plan = Plan { nodes, ..Plan::bare(seed, 1, Vec::new()) };
    play_plan(plan, trace, async move |world: Arc<World>| {
        world.trace.say("plan", format!("{trial:?} in a {load:?} shop"));
        let faults = LastingFaults::new(&world);
        let played = trial.play(&world, &faults, load).await;
        faults.end();
        played
    })
}

impl Trial {
    async fn play(
        self,
        world: &Arc<World>,
        faults: &LastingFaults,
        load: Load,
    ) -> Result<(), String> {
        let leader = leader(world).await?;
        let majority = self.inflict(world, faults, leader).await;
        let leaderships = world.judge.leaderships();
        probes::demand_sales(world, &majority, load).await?;
        match self {
            Trial::SlowDisks if world.judge.leaderships() > leaderships => {
                Err("a leader moved although all nodes are slow".to_owned())
            }
            Trial::SlowDisks
            | Trial::SlowDisksAndKilledLeader
            | Trial::SlowFollowerAndKilledLeader => Ok(()),
            Trial::SlowLeader { .. }
            | Trial::StutteringLeader { .. }
            | Trial::LargePacketsVanish { .. }
            | Trial::LeaderReachesOneOfFour
            | Trial::LeaderMissesOneFollower
            | Trial::FirewalledLeader => demand_latency(world, &majority).await,
        }
    }

    /// Starts the fault, and returns the machines that must sell.
    async fn inflict(
        self,
        world: &Arc<World>,
        faults: &LastingFaults,
        leader: usize,
    ) -> Vec<usize> {
        let ms = Duration::from_millis;
        let mut majority: Vec<usize> = (0..world.plan.nodes).filter(|at| *at != leader).collect();
        let mut directions = directions_of(world, leader);
        let spare = |directions: &mut Vec<_>, at: usize| {
            let spared = directions_of(world, at);
            directions.retain(|direction| !spared.contains(direction));
        };
        let fault = match self {
            Trial::SlowLeader { round_trip_ms } => {
                LastingFault::Delayed { directions, delay: ms(round_trip_ms) / 2 }
            }
            Trial::StutteringLeader { stands_still_ms } => {
                LastingFault::Stutters { stands_still: ms(stands_still_ms), runs: ms(50) }
            }
            Trial::SlowFollowerAndKilledLeader => {
                faults.inflict(majority[world.pick(2)], LastingFault::SlowDisk(ms(300)));
                LastingFault::Killed
            }
            Trial::SlowDisks => {
                majority.iter().for_each(|at| faults.inflict(*at, LastingFault::SlowDisk(ms(250))));
                majority.push(leader);
                LastingFault::SlowDisk(ms(250))
            }
            Trial::SlowDisksAndKilledLeader => {
                majority.iter().for_each(|at| faults.inflict(*at, LastingFault::SlowDisk(ms(300))));
                LastingFault::Killed
            }
            Trial::LargePacketsVanish { bytes_max } => {
                LastingFault::LosesLargePackets { directions, bytes_max }
            }
            Trial::LeaderReachesOneOfFour => {
                faults.inflict(majority.remove(0), LastingFault::Killed);
                spare(&mut directions, majority[0]);
                LastingFault::Cut(directions)
            }
            Trial::LeaderMissesOneFollower => {
                spare(&mut directions, majority[0]);
                majority.push(leader);
                LastingFault::Cut(directions)
            }
            Trial::FirewalledLeader => LastingFault::Firewalled,
        };
        faults.inflict(leader, fault);
        if matches!(self, Trial::LargePacketsVanish { .. }) {
            probes::write_large(world, leader, 0).await;
        }
        majority
    }
}

/// Checks that each machine sells as quickly as without the fault.
async fn demand_latency(world: &Arc<World>, machines: &[usize]) -> Result<(), String> {
    for at in machines {
        let asked = now();
        let result = probes::buy(world, *at, 0).await;
        let took = now() - asked;
        if result.status() != Some(201) || took > USUAL_LATENCY_MAX {
            return Err(format!("a sale still takes {took:?} on n{}: {result:?}", at + 1));
        }
    }
    Ok(())
}

/// A voter returns behind a link of 2 Mbit/s, and needs several full appends.
pub(crate) fn narrow_link(seed: u64, trace: Trace) -> Verdict {
    let plan = Plan { segment_bytes: 8 << 20, ..Plan::bare(seed, 1, Vec::new()) };
    play_plan(plan, trace, catch_up)
}

async fn catch_up(world: Arc<World>) -> Result<(), String> {
    /// Batches of 1,000 long keys and buyers: about 3 MB, or 12 s on the link.
    const BATCHES: usize = 12;
    const CAUGHT_UP_WITHIN: Duration = Duration::from_secs(25);
    let leader = leader(&world).await?;
    let voter = (leader + 1) % world.plan.nodes;
    world.kill(voter);
    let item = probe_of(&world, 0);
    let restock = json!({"delta": 1_000 * BATCHES, "reason": "simulated"});
    let restock = Ask::post(format!("/v1/items/{item}/adjustments"), "restock", restock);
    ask_until(&world, leader, restock, &[200]).await?;
    for batch in 0..BATCHES {
        let placement = |number: usize| {
            let key = format!("{batch}-{number:0>120}");
            json!({"op": "place", "item": item, "key": key, "buyer": key, "quantity": 1})
        };
        let body = json!({"operations": Vec::from_iter((0..1_000).map(placement))});
        ask_until(&world, leader, Ask::post("/v1/holds:batch", "-", body), &[200]).await?;
    }
    let applied = |at: usize| Some(world.status(at)?.shards.first()?.applied);
    let wanted = applied(leader);
    let directions = directions_of(&world, voter);
    let narrow = LastingFault::Narrow { directions, bytes_per_second: 250_000 };
    LastingFaults::new(&world).inflict(voter, narrow);
    world.start(voter);
    let begun = now();
    while applied(voter) < wanted {
        if now() - begun > CAUGHT_UP_WITHIN {
            return Err(format!("the voter stays at {:?} of {wanted:?}", applied(voter)));
        }
        runtime::sleep(Duration::from_millis(100)).await;
    }
    match now() - begun {
        took if took < Duration::from_secs(8) => Err(format!("the link was not narrow: {took:?}")),
        _ => Ok(()),
    }
}
