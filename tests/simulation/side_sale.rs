//! The frame of a scene that runs one feature beside a seed's usual clients, operators and faults.

use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::join;
use holdfast_ledger::{Found, HoldView, ItemName, Ledger, Query, ShardId};
use holdfast_server::raft::{ApplyObserver, set_apply_observer};
use holdfast_server::runtime::{self, now};
use serde_json::{Value, json};

use super::call::{Answer, Ask, CallResult};
use super::cut::Cut;
use super::nemesis::Nemesis;
use super::phases;
use super::plan::{Kind, NODES, Plan};
use super::world::World;

/// Draws a plan that always has faults and operators. Any nine consecutive seeds together list
/// every kind of fault.
pub(super) fn plan(seed: u64) -> Plan {
    let mut plan = Plan::draw(seed, &Cut::default());
    let count = Kind::ALL.len();
    let first = (seed % count as u64) as usize;
    plan.kinds.extend((first..first + count).step_by(9).map(|at| Kind::ALL[at % count]));
    let (faults, operators) = (plan.faults.max(12), plan.operators.max(6));
    Plan { faults, operators, ..plan }
}

/// Runs `work` beside the nemesis. Then heals the world, and waits until every shard commits.
pub(super) async fn under_faults(
    world: &Arc<World>,
    stop: &Arc<AtomicBool>,
    work: impl Future<Output = Result<(), String>>,
) -> Result<(), String> {
    // Reported at once, so that the clients stop and the trace's tail shows the violation.
    let work = async { work.await.unwrap_or_else(|law| world.broken(law)) };
    join(Nemesis::new(world, stop).run(), work).await;
    if world.judge.is_broken() {
        return Err("the scene ends before the healing".to_owned());
    }
    phases::heal(world);
    phases::commit_everywhere(world).await
}

/// Adds a check of every entry that any replica applies.
pub(super) fn observe(
    world: &Arc<World>,
    check: impl Fn(&World, ShardId, &Ledger) -> Result<(), String> + 'static,
) {
    let (usual, world) = (world.witness(), Arc::downgrade(world));
    let observer: ApplyObserver = Rc::new(move |shard, position, ledger| {
        usual(shard, position, ledger);
        if let Some(world) = world.upgrade().filter(|world| !world.judge.is_broken())
            && let Err(law) = check(&world, shard, ledger)
        {
            world.broken(format!("{law}, at {}:{}", shard.0, position.index.0));
        }
    });
    set_apply_observer(Some(observer));
}

pub(super) fn name_of(item: &str) -> ItemName {
    ItemName { tenant: "default".to_owned(), item: item.to_owned() }
}

/// Returns all of an item's holds on one shard. No scene places 10,000.
pub(super) fn holds_in(ledger: &Ledger, item: &str) -> Vec<HoldView> {
    let name = name_of(item);
    let query = Query::Holds { name, buyer: None, state: None, after: None, limit: 10_000 };
    let Found::Holds { holds, .. } = ledger.run_query(&query) else { return Vec::new() };
    holds
}

pub(super) async fn pause(world: &World, ms: std::ops::Range<u64>) {
    runtime::sleep(Duration::from_millis(world.draw(ms))).await;
}

/// Tries up to three nodes, some with a short deadline. Returns the first status below 500.
pub(super) async fn attempt(world: &Arc<World>, ask: Ask) -> Option<Answer> {
    for _ in 0..3 {
        let deadline_ms = [20, 400, 400, 1_500][world.pick(4)];
        let result = world.call(world.pick(NODES), Ask { deadline_ms, ..ask.clone() }).await;
        if let CallResult::Answer(answer) = result
            && answer.status < 500
        {
            return Some(answer);
        }
        pause(world, 1..30).await;
    }
    None
}

pub(super) fn batch(operations: impl IntoIterator<Item = Value>) -> Ask {
    let body = json!({"operations": Value::from_iter(operations)});
    Ask { body: Some(body), ..Ask::new("POST", "/v1/holds:batch") }
}

/// Sends a placement once, alone or in a batch, perhaps with a short deadline. Returns the
/// placement's own response, if its status is below 500.
pub(super) async fn place_once(
    world: &Arc<World>,
    item: &str,
    key: &str,
    body: &Value,
) -> Option<Answer> {
    let mut ask = Ask::post(format!("/v1/items/{item}/holds"), key, body.clone());
    if world.pick(4) == 0 {
        let mut place = body.clone();
        (place["op"], place["item"], place["key"]) = (json!("place"), json!(item), json!(key));
        ask = batch([place]);
    }
    let deadline_ms = [8, 30, 400, 400, 1_500][world.pick(5)];
    let result = world.call(world.pick(NODES), Ask { deadline_ms, ..ask }).await;
    let CallResult::Answer(mut answer) = result else { return None };
    if let Some(result) = answer.body["results"].get(0).cloned() {
        answer.status = u16::try_from(result["status"].as_u64()?).ok()?;
        answer.body = result.get("problem").unwrap_or(&result["hold"]).clone();
    }
    Some(answer).filter(|answer| answer.status < 500)
}

/// Repeats a request until it gets a status below 500, or until the faults end.
pub(super) async fn insist(world: &Arc<World>, stop: &AtomicBool, ask: Ask) -> Option<Answer> {
    while !stop.load(Ordering::Relaxed) {
        if let Some(answer) = attempt(world, ask.clone()).await {
            return Some(answer);
        }
    }
    None
}

/// Waits until `check` passes. Returns its last error after `limit`.
pub(super) async fn within(
    limit: Duration,
    check: impl Fn() -> Result<(), String>,
) -> Result<(), String> {
    let until = now() + limit;
    while check().is_err() && now() < until {
        runtime::sleep(Duration::from_millis(100)).await;
    }
    check()
}
