//! Buyers change their holds under faults: on a scarce item with a waiting list, in a hall, and on
//! a spread item. `chain_model.rs` judges every entry, and `list_model.rs` the list.
//!
//! They replace, pass on, extend, void, confirm and reacquire, and race these against each other.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::future::{join, try_join_all};
use holdfast_ledger::{HoldId, HoldState};
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::{Value, json};

use super::call::{Answer, Ask};
use super::chain_model::{ChainModel, LIFETIME_MS, Surrender};
use super::cut::Cut;
use super::events;
use super::list_model::{LAMP, ListModel, OFFER_MS};
use super::phases::{self, decided};
use super::plan::{NODES, Plan};
use super::side_sale::{self, attempt, batch, insist, pause, place_once};
use super::stage::play_plan;
use super::trace::Trace;
use super::verdict::Verdict;
use super::world::World;

const HALL: &str = "hall";
const SPREAD: &str = "shirt";
const SEATS: u64 = 9;
const TOTALS: [(&str, u64); 3] = [(LAMP, 5), (HALL, SEATS), (SPREAD, 5)];
/// The item of each shopper. Together they want more than the totals.
const SHOPPERS: [&str; 9] = [LAMP, LAMP, LAMP, LAMP, HALL, HALL, SPREAD, SPREAD, SPREAD];
const ROUNDS: usize = 60;
/// The most actions on one order.
const STEPS: usize = 8;
const WAIT_MS: u64 = 2_000;

/// A hold as a response has shown it.
#[derive(Debug, Clone, Deserialize)]
struct ShownHold {
    id: String,
    item: String,
    buyer: String,
    state: String,
    quantity: u64,
    sold: u64,
    #[serde(default)]
    units: Vec<String>,
    expires_in_ms: Option<u64>,
}

impl ShownHold {
    fn of(body: &Value) -> Option<ShownHold> {
        ShownHold::deserialize(body).or_else(|_| ShownHold::deserialize(&body["hold"])).ok()
    }

    fn hold_id(&self) -> HoldId {
        self.id.parse().expect("the server's own id")
    }
}

struct ChangeSale<'a> {
    world: &'a Arc<World>,
    stop: &'a AtomicBool,
    chains: Arc<Mutex<ChainModel>>,
    list: Arc<Mutex<ListModel>>,
}

pub(super) fn scene(seed: u64, trace: Trace) -> Verdict {
    let plan = side_sale::plan(seed);
    let plan = Plan { shards: plan.shards.max(2), ..plan };
    super::run_with(plan, &Cut::default(), trace, |world, stop| async move {
        let sale = ChangeSale::watch(&world, &stop, &TOTALS);
        sale.create_items().await?;
        let mut consumer = events::subscribe(&world).await?;
        let shoppers = try_join_all((0..SHOPPERS.len()).map(|number| sale.shop(number)));
        let work = async { shoppers.await.map(drop) };
        side_sale::under_faults(&world, &stop, Box::pin(work)).await?;
        phases::settle(&world).await?;
        for (item, _) in TOTALS {
            decided(&world, &Ask::get(format!("/v1/items/{item}/audit")), &[200]).await?;
        }
        events::agree(&world, &mut consumer).await
    })
}

/// Many holds run out while the cluster is down, so their sweep takes many entries. Meanwhile the
/// last buyers ask for one unit more than all that are free, which include their own.
pub(super) fn outage(seed: u64, trace: Trace) -> Verdict {
    const DUE: u64 = 300;
    let plan = Plan::bare(seed, 1, Vec::new());
    play_plan(plan, trace, async |world: Arc<World>| {
        let stop = AtomicBool::new(false);
        let sale = ChangeSale::watch(&world, &stop, &[(SPREAD, DUE + 1)]);
        let hold = json!({"ttl_ms": LIFETIME_MS});
        let create = json!({"total": DUE + 1, "hold": hold});
        decided(&world, &Ask::put(format!("/v1/items/{SPREAD}"), create), &[201]).await?;
        let mut last = Vec::new();
        for first in (0..DUE).step_by(100) {
            let place = |n: u64| {
                let key = format!("k{n}");
                json!({"op": "place", "item": SPREAD, "key": key, "reference": key, "buyer": key,
                       "quantity": if n == 0 { 2 } else { 1 }})
            };
            let placed = decided(&world, &batch((first..first + 100).map(place)), &[200]).await?;
            last = (0..100).filter_map(|at| ShownHold::of(&placed.body["results"][at])).collect();
            if first == 0 {
                // Two units stay sold, so the buyers ask for less than the total.
                let [sold, ..] = &last[..] else { return Err(placed.body.to_string()) };
                sale.act(sold, "confirm", json!({})).await;
            }
        }
        for at in 0..NODES {
            world.power_cut(at);
        }
        pause(&world, 2 * LIFETIME_MS..3 * LIFETIME_MS).await;
        (0..NODES).for_each(|at| world.start(at));
        try_join_all(last.iter().step_by(10).map(|old| sale.overreach(old, DUE))).await.map(drop)
    })
}

impl<'a> ChangeSale<'a> {
    fn watch(world: &'a Arc<World>, stop: &'a AtomicBool, totals: &[(&'static str, u64)]) -> Self {
        let chains = Arc::new(Mutex::new(ChainModel::of(totals)));
        let list = Arc::new(Mutex::new(ListModel::default()));
        let sale = ChangeSale { world, stop, chains: Arc::clone(&chains), list: Arc::clone(&list) };
        side_sale::observe(world, move |world, shard, ledger| {
            chains.lock().see(world, shard, ledger)?;
            list.lock().see(world, ledger)
        });
        sale
    }

    async fn create_items(&self) -> Result<(), String> {
        for (item, total) in TOTALS {
            let hold = json!({
                "ttl_ms": OFFER_MS, "max_ttl_ms": OFFER_MS, "max_extends": 8,
                "max_lifetime_ms": LIFETIME_MS,
            });
            let mut body = json!({"total": total, "limit_per_buyer": 3, "hold": hold});
            match item {
                LAMP => body["waiting"] = json!({"longest_ms": WAIT_MS}),
                HALL => body["total"] = json!(0),
                _ => body["buckets"] = json!(self.world.plan.shards),
            }
            decided(self.world, &Ask::put(format!("/v1/items/{item}"), body), &[200, 201]).await?;
        }
        let rows = json!({"rows": [{"numbers": [0, SEATS - 1]}]});
        let section = Ask::put(format!("/v1/items/{HALL}/sections/0"), rows);
        decided(self.world, &section, &[200, 201]).await.map(drop)
    }

    async fn shop(&self, number: usize) -> Result<(), String> {
        let item = SHOPPERS[number];
        for round in (0..ROUNDS).take_while(|_| !self.stop.load(Ordering::Relaxed)) {
            let buyer = format!("{number}-{round}");
            let mut body = self.wish(item, &buyer, &[]);
            if item == LAMP {
                body["wait_ms"] = json!(WAIT_MS);
            }
            if let Ok(hold) = self.place(item, &buyer, body).await? {
                self.follow(hold).await?;
            }
            pause(self.world, 0..200).await;
        }
        Ok(())
    }

    /// Draws a placement. In the hall it keeps some of `own`, and may name other seats.
    fn wish(&self, item: &str, buyer: &str, own: &[String]) -> Value {
        if item != HALL {
            return json!({"buyer": buyer, "quantity": self.world.draw(1..4)});
        }
        let mut units: Vec<String> =
            own.iter().filter(|_| self.world.pick(3) > 0).cloned().collect();
        let others = self.world.draw(u64::from(units.is_empty())..3);
        units.extend((0..others).map(|_| format!("0.{}", self.world.draw(0..SEATS))));
        units.sort_unstable();
        units.dedup();
        units.truncate(3);
        json!({"buyer": buyer, "units": units})
    }

    /// Places a hold, and retries or voids its key if the outcome is unknown. The inner error has
    /// the refusal, if there was one.
    async fn place(
        &self,
        item: &str,
        key: &str,
        mut body: Value,
    ) -> Result<Result<ShownHold, Option<Answer>>, String> {
        body["reference"] = json!(key);
        let scope = json!({"item": item, "buyer": body["buyer"]});
        let mut answer = place_once(self.world, item, key, &body).await;
        let mut is_settled = answer.is_some();
        if !is_settled && self.world.pick(2) == 0 {
            answer = place_once(self.world, item, key, &body).await;
        }
        let mut hold = answer.as_ref().and_then(|answer| ShownHold::of(&answer.body));
        if hold.is_none() && !is_settled {
            let void = Ask::post(format!("/v1/receipts/{key}/void"), key, scope);
            let voided = insist(self.world, self.stop, void).await.filter(|it| it.status == 200);
            (is_settled, hold) = (voided.is_some(), voided.and_then(|it| ShownHold::of(&it.body)));
            self.world.ordered("void", is_settled);
        }
        if let Some(answer) = answer.as_ref().filter(|it| !matches!(it.status, ..300 | 409 | 410)) {
            return Err(format!("a valid placement is refused: {body}: {answer:?}"));
        }
        if hold.is_none() && is_settled {
            self.chains.lock().refuse(key)?;
        }
        Ok(hold.ok_or(answer))
    }

    /// Changes an order several times. Finally gives up its sales, and perhaps its hold.
    async fn follow(&self, first: ShownHold) -> Result<(), String> {
        let (name, mut hold) = (first.buyer.clone(), self.await_offer(first).await);
        let mut earlier = Vec::new();
        // After the faults nobody insists on a void, so a buyer may no longer know the order.
        for step in (0..STEPS).take_while(|_| !self.stop.load(Ordering::Relaxed)) {
            let key = format!("{name}-{step}");
            let successor = if hold.state == "sold" {
                self.pass_on(&hold, &key).await?
            } else {
                self.step(&mut hold, &key, &earlier).await?
            };
            earlier.extend(successor.map(|successor| std::mem::replace(&mut hold, successor)));
            pause(self.world, 0..120).await;
        }
        if self.world.pick(3) > 0 {
            self.give_up(&hold, "release").await;
        }
        earlier.push(hold);
        for hold in &earlier {
            let standing = self.chains.lock().standing(&hold.hold_id());
            if standing.is_some_and(|(state, _)| state == HoldState::Sold) {
                self.give_up(hold, "return").await;
            }
        }
        Ok(())
    }

    async fn await_offer(&self, mut hold: ShownHold) -> ShownHold {
        // An impatient buyer goes on with a waiting hold.
        while hold.state == "waiting" && self.world.pick(20) > 0 {
            pause(self.world, 50..150).await;
            let read = attempt(self.world, Ask::get(format!("/v1/holds/{}", hold.id))).await;
            hold = read.and_then(|read| ShownHold::of(&read.body)).unwrap_or(hold);
        }
        hold
    }

    /// Acts on an unsold hold. Returns its successor, if it got one.
    async fn step(
        &self,
        hold: &mut ShownHold,
        key: &str,
        earlier: &[ShownHold],
    ) -> Result<Option<ShownHold>, String> {
        let reacquire = json!({"reacquire": true});
        let (successor, changed) = match self.world.pick(12) {
            0..4 => (self.replace(hold, key).await?, None),
            4 => {
                let rival = format!("{key}-rival");
                let (one, other) = join(self.replace(hold, key), self.replace(hold, &rival)).await;
                (one?.or(other?), None)
            }
            5 => {
                let confirm = self.act(hold, "confirm", reacquire);
                let (successor, sold) = join(self.replace(hold, key), confirm).await;
                (successor?, sold)
            }
            6 => {
                pause(self.world, around(hold.expires_in_ms.unwrap_or(0).min(OFFER_MS))).await;
                (self.replace(hold, key).await?, None)
            }
            7..10 => {
                pause(self.world, 0..OFFER_MS / 2).await;
                (None, self.act(hold, "extend", json!({})).await)
            }
            10 => (None, self.act(hold, "confirm", reacquire).await),
            _ => {
                // A late payment for the predecessor.
                self.act(earlier.last().unwrap_or(hold), "confirm", reacquire).await;
                (None, None)
            }
        };
        if let Some(changed) = changed {
            *hold = changed;
        }
        Ok(successor)
    }

    async fn replace(&self, old: &ShownHold, key: &str) -> Result<Option<ShownHold>, String> {
        let mut body = self.wish(&old.item, &old.buyer, &old.units);
        body["replaces"] = json!(old.id);
        self.chains.lock().requests.insert(key.to_owned(), Surrender::Replaces(old.hold_id()));
        // A waiting hold may get its offer and its successor in one entry.
        self.list.lock().released.insert(old.hold_id());
        let is_covered = old.state == "held" && is_within(&body, old.quantity, &old.units);
        let standing = is_covered.then_some((HoldState::Held, old.quantity));
        self.succeed(old, key, body, standing).await
    }

    /// Gives some sold units to a friend, or exchanges them for others.
    async fn pass_on(&self, old: &ShownHold, key: &str) -> Result<Option<ShownHold>, String> {
        let count = self.world.draw(1..old.sold + 1);
        let units: Vec<String> = old.units.iter().take(count as usize).cloned().collect();
        let buyer = if old.item == SPREAD || self.world.pick(3) == 0 { &old.buyer } else { key };
        let mut body = self.wish(&old.item, buyer, &units);
        body["returns"] = match old.item.as_str() {
            HALL => json!({"hold": old.id, "units": units}),
            _ => json!({"hold": old.id, "quantity": count}),
        };
        body["confirm"] = json!(false);
        self.chains
            .lock()
            .requests
            .insert(key.to_owned(), Surrender::Returns(old.hold_id(), count));
        let standing = is_within(&body, count, &units).then_some((HoldState::Sold, old.sold));
        self.succeed(old, key, body, standing).await
    }

    /// Places a successor. While its predecessor has this `standing`, it needs no other unit.
    async fn succeed(
        &self,
        old: &ShownHold,
        key: &str,
        body: Value,
        standing: Option<(HoldState, u64)>,
    ) -> Result<Option<ShownHold>, String> {
        let is_contested = old.item == LAMP && self.list.lock().waiting() > 0;
        let placed = self.place(&old.item, key, body).await?;
        self.world.ordered("successor beside a list", is_contested && placed.is_ok());
        self.world.ordered("successor in a hall", old.item == HALL && placed.is_ok());
        self.world.ordered("spread successor", old.item == SPREAD && placed.is_ok());
        if let Err(Some(refusal)) = &placed {
            self.world.ordered("refused successor", true);
            if standing.is_some() && standing == self.chains.lock().standing(&old.hold_id()) {
                return Err(format!("a successor is refused its own units: {key}: {refusal:?}"));
            }
        }
        Ok(placed.ok())
    }

    /// Asks for `quantity` units in the place of an expired hold until that is refused, then for
    /// one. The old hold must not be sold afterwards.
    async fn overreach(&self, old: &ShownHold, quantity: u64) -> Result<(), String> {
        for (quantity, status) in [(quantity, 409), (1, 201)] {
            let key = format!("{}-for-{quantity}", old.buyer);
            self.chains.lock().requests.insert(key.clone(), Surrender::Replaces(old.hold_id()));
            let body = json!({
                "buyer": old.buyer, "quantity": quantity, "reference": key, "replaces": old.id,
            });
            let ask = Ask::post(format!("/v1/items/{}/holds", old.item), &key, body);
            decided(self.world, &ask, &[200, status]).await?;
        }
        let path = format!("/v1/holds/{}/confirm", old.id);
        let confirm = Ask::post(path, "pay", json!({"reacquire": true}));
        decided(self.world, &confirm, &[409]).await.map(drop)
    }

    /// Returns the hold after the action, if that succeeded.
    async fn act(&self, hold: &ShownHold, verb: &str, body: Value) -> Option<ShownHold> {
        let key = format!("{verb}-{}", self.world.draw(0..u64::MAX));
        let ask = Ask::post(format!("/v1/holds/{}/{verb}", hold.id), &key, body);
        let answer = attempt(self.world, ask).await?;
        if verb == "extend" {
            self.world.ordered("end of a lifetime", answer.body["latest"].is_string());
        }
        ShownHold::of(&answer.body).filter(|_| answer.status == 200)
    }

    async fn give_up(&self, hold: &ShownHold, verb: &str) {
        self.chains.lock().given_up.insert(hold.hold_id());
        self.list.lock().released.insert(hold.hold_id());
        let ask = Ask::post(format!("/v1/holds/{}/{verb}", hold.id), verb, json!({}));
        insist(self.world, self.stop, ask).await;
    }
}

/// Returns whether a placement wants nothing but these units.
fn is_within(body: &Value, quantity: u64, units: &[String]) -> bool {
    match body["units"].as_array() {
        Some(wanted) => wanted.iter().all(|unit| units.iter().any(|own| unit == own)),
        None => body["quantity"].as_u64() <= Some(quantity),
    }
}

/// Returns the pauses that end shortly before or after a deadline, in ms.
fn around(deadline_ms: u64) -> Range<u64> {
    deadline_ms.saturating_sub(20)..deadline_ms + 150
}
