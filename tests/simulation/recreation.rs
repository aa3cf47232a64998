//! An item is deleted and created again while a shard's leader has outdated knowledge.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use holdfast::api::Hold;
use holdfast_server::runtime;
use serde_json::{Value, json};

use super::call::{Ask, CallResult};
use super::judge::parsed;
use super::phases::{ask_until, decided};
use super::plan::{NODES, Plan};
use super::stage::{play_plan, until};
use super::trace::Trace;
use super::verdict::Verdict;
use super::world::World;

const ROUNDS: usize = 16;
const BUYERS: usize = 9;
/// Well below the wait at a dry bucket.
const REFUSAL_MAX: Duration = Duration::from_millis(100);

/// Buyers reach the empty buckets of a new item while their leaders still cache the layout of its
/// deleted predecessor. The buckets must pull stock for them all the same.
pub(super) fn stale_layout(seed: u64, trace: Trace) -> Verdict {
    play_plan(Plan::bare(seed, 3, Vec::new()), trace, async |world: Arc<World>| {
        spread_leaders(&world).await?;
        let path = "/v1/items/again";
        for round in 0..ROUNDS {
            let create = Ask::put(path, json!({"total": 600, "buckets": 3}));
            world.carry_out(round % NODES, create).await;
            let place = |buyer: usize| {
                let body = json!({"quantity": 20, "buyer": format!("b{buyer}")});
                world.carry_out(buyer % NODES, Ask::post(format!("{path}/holds"), "k", body))
            };
            for result in join_all((0..BUYERS).map(place)).await {
                let hold: Hold = match &result {
                    CallResult::Answer(answer) if answer.status == 201 => parsed(answer)?,
                    CallResult::Answer(_) | CallResult::Refused | CallResult::Lost => {
                        return Err(format!("a new item does not sell: {result:?}"));
                    }
                };
                let release = Ask::post(format!("/v1/holds/{}/release", hold.id), "r", json!({}));
                decided(&world, &release, &[200]).await?;
            }
            decided(&world, &Ask::new("DELETE", path), &[200]).await?;
            if round % 2 == 1 {
                plain_successor(&world, path, round % NODES).await?;
            }
        }
        Ok(())
    })
}

/// A successor with one bucket has no layout that would replace the cached one. It must refuse a
/// large request by its own stock.
async fn plain_successor(world: &Arc<World>, path: &str, at: usize) -> Result<(), String> {
    ask_until(world, at, Ask::put(path, json!({"total": 5})), &[201]).await?;
    let place = Ask::post(format!("{path}/holds"), "k", json!({"quantity": 6, "buyer": "b"}));
    let began = runtime::now();
    let refusal: Value = parsed(&ask_until(world, at, place, &[409]).await?)?;
    let took = runtime::now() - began;
    if refusal["available_hint"] != 5 || took > REFUSAL_MAX {
        return Err(format!("an item with 5 units answers after {took:?}: {refusal}"));
    }
    decided(world, &Ask::new("DELETE", path), &[200]).await.map(drop)
}

/// Makes each machine the leader of the shard with its index.
async fn spread_leaders(world: &Arc<World>) -> Result<(), String> {
    for shard in 0..world.plan.shards {
        let order = Ask::new("POST", format!("/admin/v1/shards/{shard}/leader"));
        until(world, &Ask { body: Some(json!({"node": shard + 1})), ..order }, 200).await?;
    }
    runtime::sleep(Duration::from_millis(300)).await;
    Ok(())
}
