//! Passes share the capacity of two days, under faults.
//!
//! Buyers place passes alone, in batches and as lines of carts. They retry, void, abandon, confirm
//! and get refunds, while an operator changes what the family pass includes. Each buyer orders
//! once.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::{join, try_join_all};
use holdfast_ledger::{Found, Ledger, Query, ShardId};
use holdfast_server::runtime::{self, now};
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::call::Ask;
use super::cut::Cut;
use super::events;
use super::phases::{self, decided};
use super::plan::Plan;
use super::side_sale::{self, attempt, insist, name_of, pause, place_once};
use super::trace::Trace;
use super::verdict::Verdict;
use super::world::World;

/// The parts and their capacities. Saturday is spread over all shards.
const DAYS: [(&str, u64); 2] = [("saturday", 16), ("sunday", 12)];
/// Each pass with the units that it includes of each day. A family pass may include one more.
const PASSES: [(&str, [u64; 2]); 4] =
    [("saturday-pass", [1, 0]), ("sunday-pass", [0, 1]), ("weekend", [1, 1]), (FAMILY, [0, 2])];
const FAMILY: &str = "family";
/// The item of the carts that have a pass as their line.
const PROGRAMME: &str = "programme";
const LIFETIME_MS: u64 = 2_000;
const SHOPPERS: usize = 6;
/// With it, the holds of each item fit on one page.
const ROUNDS: usize = 80;

/// The fewest and the most passes that a buyer can have, by the responses.
type Bounds = (u64, u64);

/// The sold passes after the newest entry of each shard.
#[derive(Default)]
struct SoldPasses {
    newest: BTreeMap<ShardId, u64>,
    sold: BTreeMap<&'static str, u64>,
}

impl SoldPasses {
    /// Checks that the sold passes admit no more visitors than a day can take. A pass gets its
    /// parts before it is sold, and frees them after it is returned.
    fn see(&mut self, shard: ShardId, ledger: &Ledger) -> Result<(), String> {
        let newest = self.newest.entry(shard).or_default();
        if *newest >= ledger.applied().0 {
            return Ok(());
        }
        *newest = ledger.applied().0;
        for (pass, _) in PASSES {
            if let Found::Availability(it) = ledger.run_query(&Query::Availability(name_of(pass))) {
                self.sold.insert(pass, it.buckets.iter().map(|bucket| bucket.sold).sum());
            }
        }
        for (at, (day, capacity)) in DAYS.into_iter().enumerate() {
            let of = |(pass, each): (&str, [u64; 2])| self.sold.get(pass).unwrap_or(&0) * each[at];
            if PASSES.into_iter().map(of).sum::<u64>() > capacity {
                return Err(format!("passes exceed the capacity: {day}, {:?}", self.sold));
            }
        }
        Ok(())
    }
}

struct Festival<'a> {
    world: &'a Arc<World>,
    stop: &'a AtomicBool,
    buyers: Mutex<BTreeMap<String, Bounds>>,
    /// The buyer and the hold of each sale that may still get a refund.
    sales: Mutex<Vec<(String, Value)>>,
}

pub(super) fn scene(seed: u64, trace: Trace) -> Verdict {
    let plan = side_sale::plan(seed);
    let plan = Plan { shards: plan.shards.max(2), ..plan };
    super::run_with(plan, &Cut::default(), trace, |world, stop| async move {
        let passes = Mutex::new(SoldPasses::default());
        side_sale::observe(&world, move |_, shard, ledger| passes.lock().see(shard, ledger));
        let (buyers, sales) = (Mutex::default(), Mutex::default());
        let festival = Festival { world: &world, stop: &stop, buyers, sales };
        festival.create_items().await?;
        let mut consumer = events::subscribe(&world).await?;
        let shoppers = try_join_all((0..SHOPPERS).map(|number| festival.shop(number)));
        let work = async { join(shoppers, festival.operate()).await.0.map(drop) };
        side_sale::under_faults(&world, &stop, Box::pin(work)).await?;
        // A delayed request may place a pass until this returns.
        phases::settle(&world).await?;
        runtime::sleep(Duration::from_millis(LIFETIME_MS + 5_000)).await;
        let sold = festival.check_holds().await?;
        festival.sell_out(sold).await?;
        events::agree(&world, &mut consumer).await
    })
}

fn definition(item: &str, total: u64, each: [u64; 2], buckets: u16) -> Ask {
    let hold = json!({"ttl_ms": 1_000, "max_ttl_ms": 1_000, "max_lifetime_ms": LIFETIME_MS});
    let mut body = json!({"total": total, "buckets": buckets, "hold": hold});
    if each != [0, 0] {
        let parts = DAYS.iter().zip(each).filter(|(_, quantity)| *quantity > 0);
        let part =
            |((day, _), quantity): (&(&str, u64), u64)| json!({"item": day, "quantity": quantity});
        body["includes"] = parts.map(part).collect();
        body["sold_keep_parts"] = json!(true);
    }
    Ask::put(format!("/v1/items/{item}"), body)
}

fn action(hold: &Value, verb: &str, key: &str, body: Value) -> Ask {
    Ask::post(format!("/v1/holds/{}/{verb}", hold["id"].as_str().unwrap_or_default()), key, body)
}

fn number(hold: &Value, name: &str) -> u64 {
    hold[name].as_u64().unwrap_or_default()
}

impl Festival<'_> {
    async fn create_items(&self) -> Result<(), String> {
        let days = DAYS.into_iter().zip([self.world.plan.shards, 1]);
        let days = days.map(|((day, total), buckets)| definition(day, total, [0, 0], buckets));
        let others = PASSES.into_iter().chain([(PROGRAMME, [0, 0])]);
        let others = others.map(|(item, each)| definition(item, 1_000, each, 1));
        let definitions: Vec<Ask> = days.chain(others).collect();
        for create in definitions {
            decided(self.world, &create, &[200, 201]).await?;
        }
        Ok(())
    }

    async fn operate(&self) {
        while !self.stop.load(Ordering::Relaxed) {
            pause(self.world, 100..1_000).await;
            let change = definition(FAMILY, 1_000, [0, self.world.draw(2..4)], 1);
            let changed = attempt(self.world, change).await;
            self.world.ordered("other parts", changed.is_some_and(|it| it.status == 200));
        }
    }

    async fn shop(&self, number: usize) -> Result<(), String> {
        for round in (0..ROUNDS).take_while(|_| !self.stop.load(Ordering::Relaxed)) {
            if self.world.pick(2) == 0 {
                self.buy(&format!("{number}-{round}")).await?;
            } else {
                self.refund().await?;
            }
            pause(self.world, 0..300).await;
        }
        Ok(())
    }

    async fn buy(&self, buyer: &str) -> Result<(), String> {
        let (world, quantity) = (self.world, self.world.draw(1..4));
        let (pass, _) = PASSES[world.pick(PASSES.len())];
        let (item, body) = if world.pick(4) == 0 {
            let lines = json!([{"item": pass, "quantity": quantity}]);
            (PROGRAMME, json!({"buyer": buyer, "quantity": 1, "lines": lines}))
        } else {
            (pass, json!({"buyer": buyer, "quantity": quantity}))
        };
        self.buyers.lock().insert(buyer.to_owned(), (0, 0));
        let mut placed = None;
        for _ in 0..world.draw(1..4) {
            if placed.is_none() {
                placed = place_once(world, item, "k", &body).await;
            }
        }
        let hold = match placed {
            Some(answer) if answer.status < 300 => answer.body,
            Some(answer) if matches!(answer.status, 409 | 410) => {
                world.ordered("full day", DAYS.iter().any(|(day, _)| answer.body["item"] == *day));
                return Ok(());
            }
            Some(answer) => return Err(format!("a valid pass is refused: {body}: {answer:?}")),
            None => {
                let scope = json!({"item": item, "buyer": buyer});
                attempt(world, Ask::post("/v1/receipts/k/void", "k", scope)).await;
                return Ok(());
            }
        };
        match world.pick(8) {
            0 => {}
            1 => drop(attempt(world, action(&hold, "release", "no", json!({}))).await),
            2 => {
                pause(world, 900..1_050).await;
                self.pay(buyer, hold, quantity).await;
            }
            _ => self.pay(buyer, hold, quantity).await,
        }
        Ok(())
    }

    async fn pay(&self, buyer: &str, hold: Value, quantity: u64) {
        self.buyers.lock().insert(buyer.to_owned(), (0, quantity));
        let confirm = action(&hold, "confirm", "pay", json!({}));
        let Some(answer) = insist(self.world, self.stop, confirm).await else { return };
        let sold = if answer.status == 200 { quantity } else { 0 };
        self.buyers.lock().insert(buyer.to_owned(), (sold, sold));
        self.world.ordered("sold pass", sold > 0);
        if sold > 0 {
            self.sales.lock().push((buyer.to_owned(), hold));
        }
    }

    /// Takes back one pass of a sale, all of them, or a whole cart.
    async fn refund(&self) -> Result<(), String> {
        let (buyer, hold) = {
            let mut sales = self.sales.lock();
            // The last few sales stay, so that the days are nearly full.
            if sales.len() < 4 {
                return Ok(());
            }
            let at = self.world.pick(sales.len());
            sales.swap_remove(at)
        };
        let (has, _) = self.buyers.lock()[&buyer];
        let (key, is_cart) = (format!("r{has}"), hold["item"] == PROGRAMME);
        let pass = if is_cart { &hold["lines"][0] } else { &hold };
        let (ask, keeps) = match self.world.pick(3) {
            0 => (action(pass, "return", &key, json!({"quantity": 1})), has - 1),
            1 => (action(pass, "return", &key, json!({})), 0),
            _ => (action(&hold, "return", &key, json!({"lines": true})), 0),
        };
        self.buyers.lock().insert(buyer.clone(), (keeps, has));
        let Some(answer) = insist(self.world, self.stop, ask).await else { return Ok(()) };
        let keeps = match answer.status {
            200 => keeps,
            // A line stays held until its shard learns of the sale. An earlier try may yet arrive.
            409 if is_cart && answer.body["retryable"] == true => return Ok(()),
            _ => return Err(format!("a refund is refused: {hold}: {answer:?}")),
        };
        self.world.ordered("refund", true);
        self.world.ordered("refund of a cart", is_cart);
        self.buyers.lock().insert(buyer.clone(), (keeps, keeps));
        if keeps > 0 {
            self.sales.lock().push((buyer, hold));
        }
        Ok(())
    }

    /// Returns an item's holds by their buyers. All must have come to rest.
    async fn holds_of(&self, item: &str) -> Result<BTreeMap<String, Value>, String> {
        decided(self.world, &Ask::get(format!("/v1/items/{item}/audit")), &[200]).await?;
        let list = Ask::get(format!("/v1/holds?item={item}&limit=1000&consistency=linearizable"));
        let (page, mut holds) = (decided(self.world, &list, &[200]).await?.body, BTreeMap::new());
        for hold in page["holds"].as_array().into_iter().flatten() {
            if hold["state"] == "held" || hold["returning"] == true {
                return Err(format!("a hold does not come to rest: {hold}"));
            }
            let buyer = hold["buyer"].as_str().unwrap_or_default().to_owned();
            if holds.insert(buyer, hold.clone()).is_some() {
                return Err(format!("a retry made a second hold: {hold}"));
            }
        }
        Ok(holds)
    }

    /// Checks that each buyer has the passes that the responses promise, and exactly their parts.
    /// Returns the sold units of each day.
    async fn check_holds(&self) -> Result<[u64; 2], String> {
        self.holds_of(PROGRAMME).await?;
        let mut days = [self.holds_of(DAYS[0].0).await?, self.holds_of(DAYS[1].0).await?];
        let (mut sums, mut buyers) = ([0; 2], self.buyers.lock().clone());
        for (pass, includes) in PASSES {
            for (buyer, hold) in self.holds_of(pass).await? {
                let (quantity, sold) = (number(&hold, "quantity"), number(&hold, "sold"));
                let (least, most) = buyers.remove(&buyer).unwrap_or_default();
                if !(least..=most).contains(&sold) {
                    return Err(format!("a pass contradicts its responses: {least}: {hold}"));
                }
                for (at, least) in includes.into_iter().enumerate().filter(|(_, it)| *it > 0) {
                    let part = days[at].remove(&buyer).unwrap_or_default();
                    let is_larger = pass == FAMILY && part["quantity"] == (least + 1) * quantity;
                    let units = (least + u64::from(is_larger)) * sold;
                    if number(&part, "sold") != units {
                        return Err(format!("a pass has other parts: {hold} with {part}"));
                    }
                    sums[at] += units;
                }
            }
        }
        if let Some(part) = days.iter().flat_map(BTreeMap::values).find(|it| it["sold"] != 0) {
            return Err(format!("a part is sold without its pass: {part}"));
        }
        match buyers.iter().find(|(_, (least, _))| *least > 0) {
            Some(buyer) => Err(format!("a sold pass is lost: {buyer:?}")),
            None => Ok(sums),
        }
    }

    /// Checks that day passes can take every unit that no sold pass has, and no more.
    async fn sell_out(&self, sold: [u64; 2]) -> Result<(), String> {
        let free = [0, 1].map(|at| DAYS[at].1 - sold[at]);
        let weekend = Ask::get("/v1/items/weekend/availability?consistency=linearizable");
        let stock = decided(self.world, &weekend, &[200]).await?.body;
        if stock["available"] != free[0].min(free[1]) {
            return Err(format!("a pass shows other stock than {free:?}: {stock}"));
        }
        for ((pass, _), free) in PASSES.into_iter().zip(free) {
            let (mut bought, until) = (0, now() + Duration::from_secs(20));
            for round in 0.. {
                let body = json!({"buyer": format!("last-{round}"), "quantity": 1});
                let place = Ask::post(format!("/v1/items/{pass}/holds"), "k", body);
                let answer = decided(self.world, &place, &[200, 201, 409]).await?;
                if answer.status < 300 {
                    let confirm = action(&answer.body, "confirm", "pay", json!({}));
                    let paid = decided(self.world, &confirm, &[200, 410]).await?;
                    bought += u64::from(paid.status == 200);
                } else if bought == free {
                    break;
                } else {
                    pause(self.world, 50..100).await;
                }
                if bought > free || now() > until {
                    return Err(format!("a day sells other units: {bought} of {free}: {answer:?}"));
                }
            }
        }
        Ok(())
    }
}
