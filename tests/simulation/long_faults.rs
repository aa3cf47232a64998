//! One fault of 10 to 60 s under a seed's usual clients, with an election inside it.
//!
//! The log has small segments and a short queue, and a burst of placements fills both. Afterwards
//! every node must catch up without a restart. Only a hung disk may end a process.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use holdfast_server::runtime::{self, now};
use rand::RngExt as _;
use serde_json::json;

use super::call::Ask;
use super::cut::Cut;
use super::phases::{self, decided};
use super::plan::{NODES, Plan, stream};
use super::stage::until;
use super::trace::Trace;
use super::verdict::Verdict;
use super::world::World;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Outage {
    FullDisk,
    HungDisk,
    Isolation,
    Stop,
}

const OUTAGES: [Outage; 4] = [Outage::FullDisk, Outage::HungDisk, Outage::Isolation, Outage::Stop];
/// The smallest `log.queue_max` that the configuration allows.
pub(crate) const SHORT_QUEUE: usize = 16;
const SHARDS: u16 = 3;
/// Concurrent placements in each wave of the burst.
const WAVE: usize = 32;
const WAVES_MIN: usize = 4;
const WAVES_MAX: usize = 200;
const CATCH_UP_MAX: Duration = Duration::from_secs(30);

/// Any eight consecutive seeds cover each outage on one node and on two.
pub(super) fn scene(seed: u64, trace: Trace) -> Verdict {
    with_queue(seed, SHORT_QUEUE, trace)
}

/// Plays the scene with this `log.queue_max`.
pub(crate) fn with_queue(seed: u64, log_queue_max: usize, trace: Trace) -> Verdict {
    let plan = Plan {
        shards: SHARDS,
        segment_bytes: 64 << 10,
        log_queue_max,
        operators: 0,
        impatience: 0,
        ..Plan::scripted(seed)
    };
    super::run_with(plan, &Cut::default(), trace, |world, _| inflict(world))
}

async fn inflict(world: Arc<World>) -> Result<(), String> {
    let seed = world.plan.seed;
    let mut rng = stream(seed, 57);
    let filler = Ask::put("/v1/items/filler", json!({"total": 1_000_000, "buckets": SHARDS}));
    decided(&world, &filler, &[200, 201, 202]).await?;
    runtime::sleep(Duration::from_secs(1)).await;
    let outage = OUTAGES[(seed % 4) as usize];
    let healthy = rng.random_range(0..NODES);
    // Victims may lead other shards. This one keeps taking placements that fill their logs.
    let body = Some(json!({"node": healthy + 1}));
    let lead = Ask { body, ..Ask::new("POST", "/admin/v1/shards/0/leader") };
    until(&world, &lead, 200).await?;
    let count = 1 + (seed / 4 % 2) as usize;
    let victims: Vec<usize> = (1..=count).map(|step| (healthy + step) % NODES).collect();
    let leaderships = world.judge.leaderships();
    let length = Duration::from_secs(rng.random_range(10..=60));
    for at in &victims {
        world.trace.say("nemesis", format!("{outage:?} of n{} for {length:?}", at + 1));
        outage.set(&world, *at, true);
    }
    burst(&world, outage, healthy, &victims).await?;
    // The restart forces elections, in which the victims cannot save or send their votes.
    world.stop_in_order(healthy).await;
    world.start(healthy);
    runtime::sleep(length).await;
    for at in &victims {
        outage.set(&world, *at, false);
        if outage == Outage::HungDisk && world.failure(*at).is_some() {
            world.kill(*at);
            world.start(*at);
        }
    }
    phases::commit_everywhere(&world).await?;
    if world.judge.leaderships() == leaderships {
        return Err("no leadership changed".to_owned());
    }
    catch_up(&world).await
}

impl Outage {
    fn set(self, world: &World, at: usize, on: bool) {
        let disk = &world.machines[at].disk;
        match self {
            Outage::FullDisk => disk.set_capacity(on.then_some(0)),
            Outage::HungDisk => disk.set_hung(on),
            Outage::Isolation => {
                for peer in (0..NODES).filter(|peer| *peer != at) {
                    world.cut_link(at, peer, on);
                    world.cut_link(peer, at, on);
                }
            }
            Outage::Stop if on => world.life(at).iter().for_each(|life| life.stop()),
            Outage::Stop => world.life(at).iter().for_each(|life| life.go_on()),
        }
    }
}

/// Sends large placements. On full disks it goes on until the victims' logs wait for room.
async fn burst(
    world: &Arc<World>,
    outage: Outage,
    at: usize,
    victims: &[usize],
) -> Result<(), String> {
    let waits =
        |at: &usize| world.status(*at).is_some_and(|node| node.log.waits_for_room_ms.is_some());
    let mut waves_left = WAVES_MIN;
    for wave in 0..WAVES_MAX {
        let place = |number: usize| {
            let key = format!("{:0120}", wave * WAVE + number);
            let body = json!({"quantity": 1, "buyer": key, "reference": key});
            world.call(
                at,
                Ask { deadline_ms: 100, ..Ask::post("/v1/items/filler/holds", &key, body) },
            )
        };
        join_all((0..WAVE).map(place)).await;
        waves_left -= usize::from(outage != Outage::FullDisk || victims.iter().all(waits));
        if waves_left == 0 {
            return Ok(());
        }
    }
    Err("the logs never wait for room".to_owned())
}

/// Waits until every replica has applied the entries that any replica has applied by now.
async fn catch_up(world: &World) -> Result<(), String> {
    let applied = |at: usize, shard: usize| Some(world.status(at)?.shards.get(shard)?.applied);
    let deadline = now() + CATCH_UP_MAX;
    for shard in 0..usize::from(SHARDS) {
        let goal = (0..NODES).filter_map(|at| applied(at, shard)).max();
        while let Some(at) = (0..NODES).find(|at| applied(*at, shard) < goal) {
            if now() > deadline {
                let why = world.failure(at).unwrap_or_default();
                return Err(format!(
                    "a replica does not resume: shard {shard} on n{} {why}",
                    at + 1
                ));
            }
            runtime::sleep(Duration::from_millis(100)).await;
        }
    }
    match (0..NODES).find_map(|at| world.failure(at)) {
        Some(why) => Err(format!("a node needs a restart: {why}")),
        None => Ok(()),
    }
}
