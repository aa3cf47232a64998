//! Sales that outlive their receipts, with restarts before, during and after forgetting.
//!
//! One node never restarts, and the witness compares its digest with the others' at every entry.
//! All processes are stopped while the cluster idles: they keep their memory, and a day of virtual
//! time passes without a day of heartbeats.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use holdfast::api::BatchResults;
use holdfast_server::runtime;
use serde_json::{Value, json};

use super::call::Ask;
use super::judge::parsed;
use super::phases::{self, decided};
use super::plan::{NODES, Plan};
use super::stage::{place, play_plan, ticket};
use super::trace::Trace;
use super::verdict::Verdict;
use super::world::World;

/// Longer than the hour of placement, the holds' lifetime and the retention of 24 hours together.
const IDLE: Duration = Duration::from_secs(26 * 3_600);
/// On the second day, receipts are forgotten beside the sales that remain of the first.
const DAYS: usize = 2;
/// An entry forgets 512 records, so a day's holds take five entries.
const HOLDS: usize = 2_400;
const BATCH: usize = 100;
const ENTRIES_MAX: usize = 6;
/// Holds that are confirmed each day.
const SALES: usize = 5;
/// One hold in this many is read back from every replica.
const SAMPLE_EVERY: usize = 100;
const TTL_MS: u64 = 1_000;
const CHECKPOINT_MS: u64 = 500;
/// Long enough for an idle leader to finish a clean-up, also after an election.
const CLEAN_UP: Duration = Duration::from_secs(20);

pub(super) fn scene(seed: u64, trace: Trace) -> Verdict {
    let mut plan = Plan::bare(seed, 1, vec![ticket(1_000, 1)]);
    plan.checkpoint_interval_ms = CHECKPOINT_MS;
    play_plan(plan, trace, async |world: Arc<World>| {
        let hold = json!({"ttl_ms": TTL_MS, "max_lifetime_ms": 60_000});
        let create = Ask::put("/v1/items/daily", json!({"total": 10_000, "hold": hold}));
        decided(&world, &create, &[201]).await?;
        let (mut ids, mut sales) = (BTreeSet::new(), Vec::new());
        for day in 0..DAYS {
            let holds = place_all(&world, day, &mut ids).await?;
            for id in &holds[..SALES] {
                let confirm = Ask::post(format!("/v1/holds/{id}/confirm"), "pay", json!({}));
                decided(&world, &confirm, &[200]).await?;
                sales.push(id.clone());
            }
            runtime::sleep(Duration::from_millis(TTL_MS)).await;
            restart_one(&world).await?;
            idle(&world).await;
            let sample: Vec<_> = holds.into_iter().skip(SALES).step_by(SAMPLE_EVERY).collect();
            forget(&world, day, &sample).await?;
            if count_known(&world, &sales).await? != sales.len() {
                return Err("a sale was forgotten with its receipts".to_owned());
            }
        }
        place_all(&world, DAYS, &mut ids).await.map(drop)
    })
}

/// Shortens the retention of 2,400 sales to a day. With an even seed, buyers go on and replicas
/// restart between their entries. With an odd one, the idle leader must do the forgetting alone.
pub(super) fn shortened(seed: u64, trace: Trace) -> Verdict {
    let mut plan = Plan::bare(seed, 1, vec![ticket(1_000, 1)]);
    plan.checkpoint_interval_ms = CHECKPOINT_MS;
    play_plan(plan, trace, async |world: Arc<World>| {
        let hold = json!({"ttl_ms": 60_000, "max_lifetime_ms": 60_000});
        let create = Ask::put("/v1/items/daily", json!({"total": 10_000, "hold": hold}));
        decided(&world, &create, &[201]).await?;
        let sales = place_all(&world, 0, &mut BTreeSet::new()).await?;
        for ids in sales.chunks(BATCH) {
            let confirm = |id| json!({"op": "confirm", "hold": id, "key": "pay"});
            let body = Some(json!({"operations": Vec::from_iter(ids.iter().map(confirm))}));
            decided(&world, &Ask { body, ..Ask::new("POST", "/v1/holds:batch") }, &[200]).await?;
        }
        idle(&world).await;
        decided(&world, &place("morning", "morning", 2_000), &[200, 201]).await?;
        runtime::sleep(CLEAN_UP).await;
        let sample: Vec<_> = sales.into_iter().step_by(SAMPLE_EVERY).collect();
        let limits = |query| {
            Ask::put(format!("/admin/v1/limits{query}"), json!({"sold_retention_ms": 86_400_000}))
        };
        let plan: Value = parsed(&decided(&world, &limits("?dry_run=true"), &[200]).await?)?;
        if plan["sales_to_forget"] != HOLDS || count_known(&world, &sample).await? != sample.len() {
            return Err(format!("a dry run is wrong, or has forgotten sales: {plan}"));
        }
        decided(&world, &limits(""), &[200]).await?;
        restart_one(&world).await?;
        if seed.is_multiple_of(2) {
            return forget(&world, 0, &sample).await;
        }
        runtime::sleep(CLEAN_UP).await;
        match count_known(&world, &sample).await? {
            0 => Ok(()),
            _ => Err("an idle shard keeps sales beyond their retention".to_owned()),
        }
    })
}

/// Places the same keys every day. Each must make a new hold whose id is not yet in `ids`.
async fn place_all(
    world: &Arc<World>,
    day: usize,
    ids: &mut BTreeSet<String>,
) -> Result<Vec<String>, String> {
    // A sale keeps its placement's key, so the holds that will be sold need new keys.
    let key = |n: usize| if n < SALES { format!("sale-{day}-{n}") } else { format!("k{n}") };
    let mut holds = Vec::new();
    for first in (0..HOLDS).step_by(BATCH) {
        let one = |n| json!({"op": "place", "key": key(n), "item": "daily", "quantity": 1});
        let operations: Vec<_> = (first..first + BATCH).map(one).collect();
        let body = Some(json!({ "operations": operations }));
        let answer =
            decided(world, &Ask { body, ..Ask::new("POST", "/v1/holds:batch") }, &[200]).await?;
        for result in parsed::<BatchResults>(&answer)?.results {
            match &result.hold {
                Some(hold) if !result.replayed && ids.insert(hold.id.clone()) => {
                    holds.push(hold.id.clone())
                }
                Some(_) | None => return Err(format!("a free key made no new hold: {result:?}")),
            }
        }
    }
    Ok(holds)
}

/// Stops every process for 26 hours.
pub(super) async fn idle(world: &World) {
    let lives: Vec<_> = (0..NODES).filter_map(|at| world.life(at)).collect();
    world.trace.say("world", format!("idles for {IDLE:?}"));
    lives.iter().for_each(|life| life.stop());
    runtime::sleep(IDLE).await;
    lives.iter().for_each(|life| life.go_on());
}

/// Writes one entry at a time, with a restart after each, until the sample is forgotten.
async fn forget(world: &Arc<World>, day: usize, sample: &[String]) -> Result<(), String> {
    let mut restarted_midway = false;
    for entry in 0..ENTRIES_MAX {
        let key = format!("entry-{day}-{entry}");
        decided(world, &place(&key, &key, 2_000), &[200, 201]).await?;
        phases::level(world).await?;
        let known = count_known(world, sample).await?;
        restart_one(world).await?;
        match known {
            0 if restarted_midway => return Ok(()),
            0 => return Err("no replica restarted during the forgetting".to_owned()),
            known => restarted_midway |= known < sample.len(),
        }
    }
    Err("receipts outlive their retention".to_owned())
}

/// Waits for a checkpoint, then restarts one of the two nodes that may restart.
async fn restart_one(world: &Arc<World>) -> Result<(), String> {
    runtime::sleep(Duration::from_millis(3 * CHECKPOINT_MS)).await;
    let at = ((world.plan.seed % 3 + world.draw(1..3)) % 3) as usize;
    match world.draw(0..3) {
        0 => world.kill(at),
        1 => world.power_cut(at),
        _ => world.stop_in_order(at).await,
    };
    world.start(at);
    // Batches are not retried, so every node must reach the leader again.
    for at in 0..NODES {
        phases::ask_until(world, at, Ask::get("/v1/items/daily?consistency=linearizable"), &[200])
            .await?;
    }
    phases::level(world).await
}

/// Counts the holds that are still known. Replicas at one index must give the same response.
async fn count_known(world: &Arc<World>, ids: &[String]) -> Result<usize, String> {
    let mut known = 0;
    for id in ids {
        let mut responses = Vec::new();
        for at in 0..NODES {
            let ask = Ask::get(format!("/v1/holds/{id}?consistency=local"));
            let answer = phases::ask_until(world, at, ask, &[200, 404]).await?;
            responses.push((answer.status, answer.commit, answer.body));
        }
        if responses.iter().any(|one| one.1 == responses[0].1 && *one != responses[0]) {
            return Err(format!("the replicas disagree about a hold: {responses:?}"));
        }
        known += usize::from(responses[0].0 == 200);
    }
    Ok(known)
}
