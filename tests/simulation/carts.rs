//! Crossing carts beside a seed's usual clients and all of its faults.
//!
//! Buyers retry, void, abandon, extend, confirm, release and return. Five seconds after the healing
//! and the last deadline nothing is held, and every line has ended as its cart did.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::{join, try_join_all};
use holdfast_server::runtime;
use serde_json::{Value, json};

use super::call::{Answer, Ask, CallResult};
use super::cut::Cut;
use super::nemesis::Nemesis;
use super::phases::{self, ask_until};
use super::plan::{NODES, Plan};
use super::trace::Trace;
use super::verdict::Verdict;
use super::world::World;

/// The last item is spread over all shards.
const ITEMS: [&str; 3] = ["cart-hall", "cart-parking", "cart-shirt"];
const LIFETIME_MS: u64 = 4_000;
const SHOPPERS: usize = 4;

/// A buyer, and whether the responses prove that the buyer's cart was or was never sold.
type Promise = (String, bool);

pub(super) fn scene(seed: u64, trace: Trace) -> Verdict {
    let plan = Plan::draw(seed, &Cut::default());
    // A shop has one shard, and a cluster has four by default.
    let plan = Plan { shards: if plan.shards == 3 { 4 } else { plan.shards }, ..plan };
    super::run_with(plan, &Cut::default(), trace, |world, stop| async move {
        for (item, (total, buckets)) in
            ITEMS.iter().zip([(30, 1), (12, 1), (40, world.plan.shards)])
        {
            let hold =
                json!({"ttl_ms": 1_500, "max_ttl_ms": 2_000, "max_lifetime_ms": LIFETIME_MS});
            let body = json!({"total": total, "buckets": buckets, "hold": hold});
            ask_until(&world, 0, Ask::put(format!("/v1/items/{item}"), body), &[200, 201]).await?;
        }
        let shoppers = try_join_all((0..SHOPPERS).map(|number| shop(&world, &stop, number)));
        let faults = async {
            Nemesis::new(&world, &stop).run().await;
            world.faults_are_over();
        };
        let promises = join(faults, shoppers).await.1?.concat();
        phases::heal(&world);
        phases::commit_everywhere(&world).await?;
        // A delayed request may place a cart until this returns.
        phases::settle(&world).await?;
        runtime::sleep(Duration::from_millis(LIFETIME_MS + 5_000)).await;
        check(&world, &promises).await
    })
}

/// Two carts take the last units of two items in opposite order. Without faults, one of them wins.
pub(super) fn crossing(seed: u64, trace: Trace) -> Verdict {
    super::stage::play_plan(Plan::bare(seed, 2, Vec::new()), trace, async |world: Arc<World>| {
        // A cart gathers its lines step by step only if they lie on several shards.
        let [a, b] = [0, 1].map(|shard| super::phases::name_on(&world, "last", shard));
        for item in [&a, &b] {
            let create = Ask::put(format!("/v1/items/{item}"), json!({"total": 1}));
            ask_until(&world, 0, create, &[200, 201]).await?;
        }
        runtime::sleep(Duration::from_millis(500)).await;
        let [one, other] = [(&a, &b), (&b, &a)].map(|(own, line)| {
            let lines = json!([{"item": line, "quantity": 1}]);
            let body = json!({"buyer": own, "quantity": 1, "lines": lines});
            world.carry_out(0, Ask::post(format!("/v1/items/{own}/holds"), "k", body))
        });
        let (one, other) = join(one, other).await;
        match (one.status(), other.status()) {
            (Some(201), Some(409)) | (Some(409), Some(201)) => Ok(()),
            statuses => Err(format!("crossing carts have no single winner: {statuses:?}")),
        }
    })
}

async fn shop(
    world: &Arc<World>,
    stop: &AtomicBool,
    number: usize,
) -> Result<Vec<Promise>, String> {
    let mut promises = Vec::new();
    for round in (0..200).take_while(|_| !stop.load(Ordering::Relaxed)) {
        let buyer = format!("shopper-{number}-{round}");
        let is_sold = buy(world, &buyer).await?;
        promises.extend(is_sold.map(|is_sold| (buyer, is_sold)));
        runtime::sleep(Duration::from_millis(world.draw(0..300))).await;
    }
    Ok(promises)
}

/// Makes a few attempts, some of them too short for all steps.
async fn ask(world: &Arc<World>, path: String, key: &str, body: Value) -> Option<Answer> {
    for _ in 0..world.draw(1..6) {
        let deadline_ms = [8, 30, 500, 2_000][world.pick(4)];
        let ask = Ask { deadline_ms, ..Ask::post(&path, key, body.clone()) };
        if let CallResult::Answer(answer) = world.call(world.pick(NODES), ask).await
            && answer.status < 500
        {
            return Some(answer);
        }
    }
    None
}

/// Returns whether the buyer's cart was sold, if the responses tell.
async fn buy(world: &Arc<World>, buyer: &str) -> Result<Option<bool>, String> {
    let first = world.pick(3);
    let lines = [1, 2].map(|step| json!({"item": ITEMS[(first + step) % 3], "quantity": 2}));
    let body = json!({"buyer": buyer, "quantity": 1, "lines": lines});
    let placed = ask(world, format!("/v1/items/{}/holds", ITEMS[first]), "k", body).await;
    world.ordered("cart", placed.as_ref().is_some_and(|it| it.status < 300));
    let cart = match placed {
        Some(answer) if answer.status < 300 => answer.body,
        Some(answer) if matches!(answer.status, 409 | 410) => return Ok(Some(false)),
        Some(answer) => return Err(format!("a valid cart is refused: {answer:?}")),
        None => {
            let receipt = Ask::get(format!("/v1/receipts/k?item={}&buyer={buyer}", ITEMS[first]));
            if let CallResult::Answer(answer) = world.call(world.pick(NODES), receipt).await
                && answer.body["hold"]["gathering"] == true
            {
                return Err(format!("a gathering cart has a receipt: {}", answer.body));
            }
            if world.pick(2) == 0 {
                let scope = json!({"item": ITEMS[first], "buyer": buyer});
                ask(world, "/v1/receipts/k/void".to_owned(), "k", scope).await;
            }
            return Ok(Some(false));
        }
    };
    let holds = [&cart, &cart["lines"][0], &cart["lines"][1]];
    if holds.iter().any(|hold| hold["id"].is_null() || hold["gathering"] == true) {
        return Err(format!("a cart is granted without its lines: {cart}"));
    }
    let act = |at: usize, verb: &'static str, body| {
        let id = holds[at]["id"].as_str().unwrap_or_default();
        ask(world, format!("/v1/holds/{id}/{verb}"), verb, body)
    };
    match world.pick(6) {
        0 => return Ok(Some(false)),
        1 => return Ok(act(0, "release", json!({})).await.map(|_| false)),
        2 => drop(act(0, "extend", json!({})).await),
        3 => runtime::sleep(Duration::from_millis(world.draw(1_400..1_550))).await,
        _ => {}
    }
    let is_sold = act(0, "confirm", json!({"reacquire": true})).await.map(|it| it.status == 200);
    for at in 0..holds.len() {
        act(at, "return", json!({})).await;
    }
    Ok(is_sold)
}

async fn check(world: &Arc<World>, promises: &[Promise]) -> Result<(), String> {
    let (mut sold, at) = (BTreeMap::<String, usize>::new(), world.members_at()[0]);
    for item in ITEMS {
        ask_until(world, at, Ask::get(format!("/v1/items/{item}/audit")), &[200]).await?;
        let list = Ask::get(format!("/v1/holds?item={item}&limit=1000"));
        let page = ask_until(world, at, list, &[200]).await?.body;
        for hold in page["holds"].as_array().into_iter().flatten() {
            if hold["state"] == "held" {
                return Err(format!("a part of a cart is still held: {hold}"));
            }
            if hold["state"] == "sold" || hold["state"] == "returned" {
                *sold.entry(hold["buyer"].as_str().unwrap_or_default().into()).or_default() += 1;
            }
        }
    }
    if let Some((buyer, parts)) = sold.iter().find(|(_, parts)| **parts != ITEMS.len()) {
        return Err(format!("a cart is sold in part: {buyer} has {parts} holds"));
    }
    match promises.iter().find(|(buyer, is_sold)| sold.contains_key(buyer) != *is_sold) {
        Some(promise) => Err(format!("a cart has ended otherwise than answered: {promise:?}")),
        None => Ok(()),
    }
}
