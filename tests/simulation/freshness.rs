//! Linearizable reads through handovers of the leadership.
//!
//! One writer places holds as fast as it can, so `held` only grows. A reader on each node compares
//! every figure with the highest one that was acknowledged or read before its request was sent.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use futures_util::future::{join, try_join_all, try_join3};
use holdfast::api::Availability;
use holdfast_server::runtime;
use holdfast_server::shard::Role;
use rand::RngExt as _;
use serde_json::json;

use super::call::{Ask, CallResult};
use super::judge::parsed;
use super::plan::{NODES, Plan, stream};
use super::stage::{ITEM, leader, place, play_plan, ticket};
use super::trace::Trace;
use super::verdict::Verdict;
use super::world::World;

const HANDOVERS: u32 = 6;
/// Short, so that the writer finds a new leader while the old one still has its lease.
const DEADLINE_MS: u64 = 30;
/// The wait for a successor to stand, or to win.
const ELECTION_MAX: Duration = Duration::from_millis(20);
/// A run with fewer writes, or fewer reads on any node, proves too little.
const OPERATIONS_MIN: u64 = 30;

#[derive(Default)]
struct History {
    /// Distinct placements that were sent: the upper bound of a read.
    sent: AtomicU64,
    /// The highest figure that a response has shown: the lower bound of a later read.
    observed: AtomicU64,
    is_over: AtomicBool,
}

pub(super) fn scene(seed: u64, trace: Trace) -> Verdict {
    play_plan(Plan::bare(seed, 1, vec![ticket(1_000_000, 1)]), trace, async |world: Arc<World>| {
        let history = History::default();
        let readers = try_join_all((0..NODES).map(|at| read(&world, &history, at)));
        try_join3(write(&world, &history), readers, hand_over(&world, &history)).await.map(drop)
    })
}

/// Retries each key until it is granted, so that at most one placement is in doubt.
async fn write(world: &Arc<World>, history: &History) -> Result<(), String> {
    let (mut granted, mut at) = (0, 0);
    while !history.is_over.load(Relaxed) {
        history.sent.store(granted + 1, Relaxed);
        let key = format!("k{granted}");
        if matches!(world.call(at, place(&key, &key, DEADLINE_MS)).await.status(), Some(200 | 201))
        {
            granted += 1;
            history.observed.fetch_max(granted, Relaxed);
        } else {
            at = (at + 1) % NODES;
        }
    }
    if granted < OPERATIONS_MIN { Err(format!("only {granted} writes succeeded")) } else { Ok(()) }
}

async fn read(world: &Arc<World>, history: &History, at: usize) -> Result<(), String> {
    let path = format!("/v1/items/{ITEM}/availability?consistency=linearizable");
    let ask = Ask { deadline_ms: DEADLINE_MS, ..Ask::get(path) };
    let (node, mut reads) = (at + 1, 0);
    while !history.is_over.load(Relaxed) {
        let least = history.observed.load(Relaxed);
        let CallResult::Answer(answer) = world.call(at, ask.clone()).await else { continue };
        if answer.status != 200 {
            continue;
        }
        let (held, most) = (parsed::<Availability>(&answer)?.held, history.sent.load(Relaxed));
        if !(least..=most).contains(&held) {
            return Err(format!(
                "a linearizable read on n{node} shows {held} held, not {least} to {most}"
            ));
        }
        history.observed.fetch_max(held, Relaxed);
        reads += 1;
    }
    if reads < OPERATIONS_MIN { Err(format!("n{node} served only {reads} reads")) } else { Ok(()) }
}

/// Moves the leadership until enough handovers have succeeded.
async fn hand_over(world: &Arc<World>, history: &History) -> Result<(), String> {
    let mut rng = stream(world.plan.seed, 56);
    let mut moved = 0;
    for _ in 0..HANDOVERS * 10 {
        runtime::sleep(Duration::from_millis(rng.random_range(50..150))).await;
        let old = leader(world).await?;
        let new = (old + rng.random_range(1..NODES)) % NODES;
        let order = Ask {
            body: Some(json!({"node": new + 1})),
            ..Ask::new("POST", "/admin/v1/shards/0/leader")
        };
        if rng.random_ratio(2, 3) {
            join(world.carry_out(old, order), hide_election(world, old, new)).await;
        } else {
            world.call(old, order).await;
            runtime::sleep(ELECTION_MAX).await;
        }
        moved += u32::from(world.leads(new) > 0);
        if moved == HANDOVERS {
            history.is_over.store(true, Relaxed);
            return Ok(());
        }
    }
    Err(format!("only {moved} handovers succeeded"))
}

/// Stalls the links to the old leader once its successor stands, so that it learns of the election
/// late. An earlier stall would only delay the handover.
async fn hide_election(world: &World, old: usize, new: usize) {
    let follows = || world.status(new).is_some_and(|node| node.shards[0].role == Role::Follower);
    let deadline = runtime::now() + ELECTION_MAX;
    while follows() && runtime::now() < deadline {
        // Half the shortest delay of a packet.
        runtime::sleep(Duration::from_micros(50)).await;
    }
    let stall = |on| (1..NODES).for_each(|step| world.cut_link((old + step) % NODES, old, on));
    stall(true);
    runtime::sleep(Duration::from_millis(150)).await;
    stall(false);
}
