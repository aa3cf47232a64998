//! Buyers wait for a scarce item under faults. `list_model.rs` judges every entry.
//!
//! Waits meet newcomers through every door, releases, sales, returns, reacquisitions, restocks,
//! pauses and changed settings. Each buyer orders once.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::{join, join_all, try_join, try_join_all};
use holdfast_ledger::{HoldId, HoldState};
use holdfast_server::runtime;
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::call::{Answer, Ask};
use super::cut::Cut;
use super::list_model::{CART_BUYER, LAMP, ListModel, OFFER_MS};
use super::phases::{self, ask_until, decided};
use super::plan::{NODES, Plan};
use super::side_sale::{self, attempt, insist, pause, within};
use super::stage::play_plan;
use super::trace::Trace;
use super::verdict::Verdict;
use super::world::World;

const PATH: &str = "/v1/items/lamp";
/// The total to which the operator returns after a restock.
const TOTAL: u64 = 8;
const SHOPPERS: usize = 4;
const ROUNDS: usize = 200;
const LONGEST_WAIT_MS: u64 = 60_000;

struct ListSale<'a> {
    world: &'a Arc<World>,
    model: Arc<Mutex<ListModel>>,
}

pub(super) fn scene(seed: u64, trace: Trace) -> Verdict {
    super::run_with(side_sale::plan(seed), &Cut::default(), trace, |world, stop| async move {
        let sale = ListSale::open(&world, TOTAL).await?;
        decided(&world, &Ask::put("/v1/items/bag", json!({"total": 9_999})), &[200, 201]).await?;
        if world.plan.shards > 1 {
            // One shard must keep the queue.
            let mut spread = definition(true);
            (spread["total"], spread["buckets"]) = (json!(TOTAL), json!(2));
            decided(&world, &Ask::put("/v1/items/spread-lamp", spread), &[422]).await?;
        }
        let shoppers = try_join_all((0..SHOPPERS).map(|number| sale.shop(number, &stop)));
        let work = async { try_join(shoppers, sale.operate(&stop)).await.map(drop) };
        side_sale::under_faults(&world, &stop, Box::pin(work)).await?;
        sale.finish().await
    })
}

/// All holds and some waits run out while the cluster is down. Serving the list then takes many
/// entries, and in most seeds newcomers compete with it.
pub(super) fn outage(seed: u64, trace: Trace) -> Verdict {
    let plan = Plan::bare(seed, 1, Vec::new());
    let plan = Plan { checkpoint_interval_ms: [300, 30_000][(seed / 2 % 2) as usize], ..plan };
    play_plan(plan, trace, async |world: Arc<World>| {
        // Either the sweeps or the offers are the larger part of the work.
        let (held, wanted) = if seed.is_multiple_of(2) { (1, 2..4) } else { (3, 1..3) };
        let sale = ListSale::open(&world, 90).await?;
        for number in 0..90 / held {
            let body = json!({"buyer": format!("a{number}"), "quantity": held, "ttl_ms": 3_000});
            decided(&world, &placement(body), &[200, 201]).await?;
        }
        for number in 0..80 {
            let wait_ms = if number < 20 && world.pick(3) == 0 { 3_000 } else { LONGEST_WAIT_MS };
            let (buyer, quantity) = (format!("w{number}"), world.draw(wanted.clone()));
            let body = json!({"buyer": buyer, "quantity": quantity, "wait_ms": wait_ms});
            decided(&world, &placement(body), &[202]).await?;
        }
        pause(&world, 0..800).await;
        for at in 0..NODES {
            world.power_cut(at);
        }
        pause(&world, 4_000..6_000).await;
        (0..NODES).for_each(|at| world.start(at));
        sale.model.lock().is_calm = true;
        let newcomers = if seed.is_multiple_of(3) { 0 } else { 6 };
        let crowd = join_all((0..newcomers).map(|number| sale.press(number)));
        // Nobody pays, so offers that run out serve the whole list.
        join(crowd, within(Duration::from_secs(15), || sale.is_served())).await.1
    })
}

fn definition(has_list: bool) -> Value {
    let hold = json!({"ttl_ms": OFFER_MS, "max_ttl_ms": 3_000, "max_extends": 1});
    let mut body = json!({"limit_per_buyer": 3, "hold": hold});
    if has_list {
        body["waiting"] = json!({"longest_ms": LONGEST_WAIT_MS});
    }
    body
}

fn placement(body: Value) -> Ask {
    Ask::post(format!("{PATH}/holds"), "k", body)
}

fn adjustment(key: &str, delta: i64) -> Ask {
    Ask::post(format!("{PATH}/adjustments"), key, json!({"delta": delta, "reason": "simulated"}))
}

fn order(verb: &str) -> Ask {
    Ask::new("POST", format!("{PATH}/{verb}"))
}

impl<'a> ListSale<'a> {
    async fn open(world: &'a Arc<World>, total: u64) -> Result<ListSale<'a>, String> {
        let model = Arc::new(Mutex::new(ListModel::default()));
        let judge = Arc::clone(&model);
        side_sale::observe(world, move |world, _, ledger| judge.lock().see(world, ledger));
        let mut body = definition(true);
        body["total"] = json!(total);
        decided(world, &Ask::put(PATH, body), &[200, 201]).await?;
        Ok(ListSale { world, model })
    }

    async fn shop(&self, number: usize, stop: &AtomicBool) -> Result<(), String> {
        for round in (0..ROUNDS).take_while(|_| !stop.load(Ordering::Relaxed)) {
            let buyer = format!("{number}-{round}");
            match self.world.pick(20) {
                0..7 => self.wait(&buyer).await?,
                7..9 => self.compete(placement(self.wish(&buyer, false))).await,
                9 => self.compete(self.batch(&buyer)).await,
                10 => self.compete(self.cart(&buyer)).await,
                11..13 => self.read().await?,
                _ => self.act().await,
            }
            pause(self.world, 0..200).await;
        }
        Ok(())
    }

    /// Places holds without a pause, until one is granted or ten are refused.
    async fn press(&self, number: usize) {
        let mut refusals = 0;
        for round in 0..2_000 {
            let ask = placement(json!({"buyer": format!("n{number}-{round}"), "quantity": 1}));
            let status = self.world.call(number % NODES, ask).await.status();
            refusals += u32::from(status == Some(409));
            if status == Some(201) || refusals == 10 {
                return self.world.ordered("newcomer", status == Some(201));
            }
        }
    }

    fn wish(&self, buyer: &str, waits: bool) -> Value {
        let mut body = json!({"buyer": buyer, "quantity": self.world.draw(1..4)});
        if waits {
            body["wait_ms"] = json!([300, 1_500, 6_000, LONGEST_WAIT_MS][self.world.pick(4)]);
        }
        body
    }

    fn batch(&self, buyer: &str) -> Ask {
        let operations = [0, 1, 2].map(|at| {
            let mut place = self.wish(&format!("{buyer}-{at}"), self.world.pick(2) == 0);
            (place["op"], place["key"], place["item"]) = (json!("place"), json!("k"), json!(LAMP));
            place
        });
        side_sale::batch(operations)
    }

    fn cart(&self, buyer: &str) -> Ask {
        let lines = json!([{"item": LAMP, "quantity": self.world.draw(1..3)}]);
        let buyer = format!("{CART_BUYER}{buyer}");
        let body = json!({"buyer": buyer, "quantity": 1, "ttl_ms": OFFER_MS, "lines": lines});
        Ask::post("/v1/items/bag/holds", "k", body)
    }

    async fn compete(&self, ask: Ask) {
        if let Some(answer) = attempt(self.world, ask).await {
            self.world.ordered("newcomer", answer.status == 201);
        }
    }

    async fn wait(&self, buyer: &str) -> Result<(), String> {
        let answer = attempt(self.world, placement(self.wish(buyer, true))).await;
        let Some(answer) = answer.filter(|answer| answer.status == 202) else { return Ok(()) };
        self.world.ordered("wait", true);
        let id = answer.body["id"].as_str().and_then(|id| id.parse::<HoldId>().ok());
        if id.is_some_and(|id| self.model.lock().has_joined(&id)) {
            return Ok(());
        }
        Err(format!("an acknowledged wait is in no list: {}", answer.body))
    }

    fn any_hold(&self, state: HoldState) -> Option<HoldId> {
        let holds = self.model.lock().holds(state);
        holds.get(self.world.pick(holds.len().max(1))).copied()
    }

    async fn read(&self) -> Result<(), String> {
        let Some(id) = self.any_hold(HoldState::Waiting) else { return Ok(()) };
        let read = attempt(self.world, Ask::get(format!("/v1/holds/{id}"))).await;
        let Some(Answer { status: 200, commit: Some(commit), body, .. }) = read else {
            return Ok(());
        };
        self.world.ordered("ahead", body["state"] == "waiting");
        self.model.lock().check_read(&id, commit.index, body["ahead"].as_u64())
    }

    async fn act(&self) {
        let (state, verb, body) = match self.world.pick(10) {
            0 => (HoldState::Waiting, "release", json!({})),
            1 => (HoldState::Waiting, "confirm", json!({})),
            2..4 => (HoldState::Held, "release", json!({})),
            4 => (HoldState::Held, "confirm", json!({})),
            5 => (HoldState::Held, "extend", json!({})),
            6 => (HoldState::Expired, "confirm", json!({"reacquire": true})),
            _ => (HoldState::Sold, "return", json!({})),
        };
        let Some(id) = self.any_hold(state) else { return };
        if verb == "release" {
            self.model.lock().released.insert(id);
        }
        attempt(self.world, Ask::post(format!("/v1/holds/{id}/{verb}"), verb, body)).await;
    }

    /// Sends one adjustment at a time, because the model sees only their sum in an entry.
    async fn operate(&self, stop: &AtomicBool) -> Result<(), String> {
        let world = self.world;
        for round in (0..).take_while(|_| !stop.load(Ordering::Relaxed)) {
            pause(world, 500..2_500).await;
            let (key, is_scarce) = (format!("a{round}"), self.model.lock().total <= TOTAL);
            if world.pick(5) == 0 {
                insist(world, stop, Ask::put(PATH, definition(false))).await;
                pause(world, 0..300).await;
                insist(world, stop, Ask::put(PATH, definition(true))).await;
            } else if is_scarce {
                insist(world, stop, adjustment(&key, [2, 5, 40][world.pick(3)])).await;
            } else {
                attempt(world, order("pause")).await;
                pause(world, 0..2 * OFFER_MS).await;
                world.carry_out(world.pick(NODES), adjustment(&key, -self.surplus())).await;
            }
            // A delayed pause may have arrived at any time.
            insist(world, stop, order("resume")).await;
        }
        Ok(())
    }

    fn surplus(&self) -> i64 {
        let model = self.model.lock();
        model.free.min(model.total - TOTAL).max(1).cast_signed()
    }

    fn is_served(&self) -> Result<(), String> {
        match self.model.lock().waiting() {
            0 => Ok(()),
            units => Err(format!("a list is not served: holds wait for {units} units")),
        }
    }

    /// Ends every wait, by a restock or by closing the item. Every replica must then show no list.
    async fn finish(&self) -> Result<(), String> {
        let world = self.world;
        // A delayed request may pause the item or join its list until this returns.
        phases::settle(world).await?;
        decided(world, &order("resume"), &[200]).await?;
        decided(world, &Ask::put(PATH, definition(true)), &[200]).await?;
        for number in 0..30 {
            let body = self.wish(&format!("last-{number}"), true);
            decided(world, &placement(body), &[200, 201, 202, 410, 422]).await?;
        }
        let restock = adjustment("last", 1 + self.model.lock().waiting().cast_signed());
        let last = if world.plan.seed.is_multiple_of(2) { restock } else { order("close") };
        decided(world, &last, &[200]).await?;
        within(Duration::from_secs(2), || self.is_served()).await?;
        runtime::sleep(Duration::from_secs(1)).await;
        phases::level(world).await?;
        for at in world.members_at() {
            let read =
                ask_until(world, at, Ask::get(format!("{PATH}/availability")), &[200]).await?;
            if read.body["waiting_holds"] != 0 {
                return Err(format!("a replica keeps ended waits: {}", read.body));
            }
        }
        Ok(())
    }
}
