//! A warehouse beside the buyers of a tracked item, under faults.
//!
//! The scene knows the real shelf. Parcels leave, goods arrive and break, and every report of that
//! may be late, lost or repeated. The shop keeps the protocol of counts: it reports a delivery
//! before its counts include it, and a shipment after they no longer do.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::{join, try_join_all, try_join4};
use holdfast_ledger::{Found, Ledger, Query};
use holdfast_server::runtime;
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::call::{Answer, Ask};
use super::cut::Cut;
use super::phases::{self, decided};
use super::plan::{Kind, Plan};
use super::side_sale::{self, attempt, batch, insist, name_of, pause};
use super::stage::play_plan;
use super::trace::Trace;
use super::verdict::Verdict;
use super::world::World;
use super::{events, retention};

const MUG: &str = "mug";
const FIRST_STOCK: i64 = 20;
const SHOPPERS: usize = 3;
/// With it, the holds of a run stay below the limit of one page.
const ROUNDS: usize = 100;
/// Ends between the first and the second idle day.
const SOLD_RETENTION_MS: u64 = 30 * 3_600_000;
/// The length of each day's trade in `pre_orders`.
const TRADING_DAY: Duration = Duration::from_secs(4);

/// A sale as the shop knows it.
#[derive(Debug, Clone, Copy, Default)]
struct Parcel {
    /// The sold units that the shop has not cancelled, and those of them that have left.
    kept: u64,
    left: u64,
    /// A pre-order waits for the last day.
    is_pre_order: bool,
}

/// The truth, and how much of it the ledger cannot know yet.
#[derive(Debug, Default)]
struct ShelfModel {
    shelf: i64,
    /// The greatest allowance that may be in force.
    allowance: i64,
    parcels: BTreeMap<String, Parcel>,
    /// The units of deliveries and losses whose `delta` is not acknowledged.
    unacknowledged: i64,
    /// The units that were lost without a `delta`, and those of them that a count has reported.
    lost: i64,
    found_lost: i64,
    /// The newest entry, and the units that were promised and shipped after it.
    index: u64,
    promised: u64,
    shipped: u64,
}

impl ShelfModel {
    fn left(&self) -> u64 {
        self.parcels.values().map(|parcel| parcel.left).sum()
    }

    /// Checks an entry the first time that any replica applies it.
    fn see(&mut self, world: &World, ledger: &Ledger) -> Result<(), String> {
        if ledger.applied().0 <= self.index {
            return Ok(());
        }
        let Found::Availability(stock) = ledger.run_query(&Query::Stock(name_of(MUG))) else {
            return Ok(());
        };
        let facts = stock.facts.expect("the query asks for facts");
        let (bucket, left) = (&stock.buckets[0], self.left());
        if facts.shipped < self.shipped || facts.shipped > left {
            let (from, to) = (self.shipped, facts.shipped);
            return Err(format!("shipped is wrong: from {from} to {to}, and {left} have left"));
        }
        let promised = bucket.held + bucket.sold;
        let unknown = self.unacknowledged + self.lost - self.found_lost;
        let beyond = (promised - left).cast_signed() - (self.shelf + unknown + self.allowance);
        if promised > self.promised {
            if beyond > 0 {
                return Err(format!("a grant exceeds the shelf: by {beyond}, {facts:?}"));
            }
            world.ordered("grant of the last unit", beyond == 0);
        }
        world.ordered("entry with an excess", bucket.earmarked > 0);
        (self.index, self.promised, self.shipped) = (ledger.applied().0, promised, facts.shipped);
        Ok(())
    }
}

struct Depot<'a> {
    world: &'a Arc<World>,
    model: Arc<Mutex<ShelfModel>>,
}

pub(super) fn scene(seed: u64, trace: Trace) -> Verdict {
    super::run_with(side_sale::plan(seed), &Cut::default(), trace, |world, stop| async move {
        let depot = Depot::open(&world).await?;
        let mut consumer = events::subscribe(&world).await?;
        side_sale::under_faults(&world, &stop, Box::pin(depot.trade(&stop))).await?;
        depot.count_at_rest().await?;
        depot.clear().await?;
        events::agree(&world, &mut consumer).await
    })
}

/// Three days of trade under faults. The first day's pre-orders outlive the retention of sales,
/// ship after the third, and are forgotten a day later.
pub(super) fn pre_orders(seed: u64, trace: Trace) -> Verdict {
    let mut plan = side_sale::plan(seed);
    // No operator replaces a node here, and one that cannot start would try all day.
    plan.kinds.retain(|kind| !matches!(kind, Kind::Wipe | Kind::BitFlip));
    let plan = Plan { items: Vec::new(), sold_retention_ms: SOLD_RETENTION_MS, ..plan };
    play_plan(plan, trace, async |world: Arc<World>| {
        let depot = Depot::open(&world).await?;
        let pre_order = depot.sell_pre_order().await?;
        for _ in 0..3 {
            let stop = Arc::new(AtomicBool::new(false));
            let close = async {
                runtime::sleep(TRADING_DAY).await;
                stop.store(true, Ordering::Relaxed);
            };
            let work = async { join(depot.trade(&stop), close).await.0 };
            side_sale::under_faults(&world, &stop, Box::pin(work)).await?;
            depot.count_at_rest().await?;
            retention::idle(&world).await;
        }
        depot.count_at_rest().await?;
        decided(&world, &pre_order, &[200]).await?;
        depot.clear().await?;
        // The shipment keeps its sale for a retry.
        decided(&world, &pre_order, &[200]).await?;
        retention::idle(&world).await;
        depot.count_at_rest().await?;
        phases::ask_until(&world, 0, pre_order, &[404]).await?;
        depot.count_exactly().await
    })
}

fn shipment(id: &str, shipped: u64) -> Ask {
    let body = Some(json!({"shipped": shipped}));
    Ask { body, ..Ask::new("POST", format!("/v1/holds/{id}/ship")) }
}

fn stock(consistency: &str) -> Ask {
    Ask::get(format!("/v1/items/{MUG}/availability?consistency={consistency}"))
}

/// Fails on a response with another status.
fn expect(answer: Option<Answer>, statuses: &[u16]) -> Result<Option<Answer>, String> {
    match answer {
        Some(it) if !statuses.contains(&it.status) => Err(format!("a report is refused: {it:?}")),
        Some(_) | None => Ok(answer),
    }
}

impl<'a> Depot<'a> {
    async fn open(world: &'a Arc<World>) -> Result<Depot<'a>, String> {
        let model = Arc::new(Mutex::new(ShelfModel { shelf: FIRST_STOCK, ..Default::default() }));
        let judge = Arc::clone(&model);
        side_sale::observe(world, move |world, _, ledger| judge.lock().see(world, ledger));
        let hold = json!({"ttl_ms": 600, "max_ttl_ms": 1_000, "max_lifetime_ms": 1_000});
        let create = Ask::put(format!("/v1/items/{MUG}"), json!({"total": 0, "hold": hold}));
        decided(world, &create, &[200, 201]).await?;
        let depot = Depot { world, model };
        depot.count_exactly().await?;
        Ok(depot)
    }

    fn key(&self) -> String {
        format!("k{}", self.world.draw(0..u64::MAX))
    }

    fn adjustment(&self, body: Value, revision: Option<u64>) -> Ask {
        let ask = Ask::post(format!("/v1/items/{MUG}/adjustments"), &self.key(), body);
        Ask { if_match: revision, ..ask }
    }

    /// Returns the request that reads the new sale.
    async fn sell_pre_order(&self) -> Result<Ask, String> {
        let place = Ask::post(format!("/v1/items/{MUG}/holds"), "early", json!({"quantity": 2}));
        let hold = decided(self.world, &place, &[200, 201]).await?.body;
        let id = hold["id"].as_str().unwrap_or_default();
        let body = json!({"reacquire": true});
        decided(self.world, &Ask::post(format!("/v1/holds/{id}/confirm"), "pay", body), &[200])
            .await?;
        let parcel = Parcel { kept: 2, left: 0, is_pre_order: true };
        self.model.lock().parcels.insert(id.to_owned(), parcel);
        Ok(Ask::get(format!("/v1/holds/{id}?consistency=linearizable")))
    }

    async fn trade(&self, stop: &AtomicBool) -> Result<(), String> {
        let shoppers = try_join_all((0..SHOPPERS).map(|_| self.shop(stop)));
        let packers = try_join_all((0..2).map(|_| self.pack(stop)));
        try_join4(shoppers, packers, self.take_stock(stop), self.manage(stop)).await.map(drop)
    }

    /// Places batches of equal terms, which the ledger takes as runs.
    async fn shop(&self, stop: &AtomicBool) -> Result<(), String> {
        for _ in (0..ROUNDS).take_while(|_| !stop.load(Ordering::Relaxed)) {
            pause(self.world, 0..250).await;
            let place = |_| {
                let quantity = self.world.draw(1..3);
                json!({"op": "place", "item": MUG, "key": self.key(), "quantity": quantity})
            };
            let places = batch((0..self.world.draw(1..4)).map(place));
            let Some(placed) = attempt(self.world, places).await else { continue };
            for result in placed.body["results"].as_array().cloned().unwrap_or_default() {
                if let Some(id) = result["hold"]["id"].as_str() {
                    self.check_out(id).await;
                }
            }
        }
        Ok(())
    }

    async fn check_out(&self, id: &str) {
        let (verb, body) = match self.world.pick(5) {
            0 => return,
            1 => ("release", json!({})),
            _ => ("confirm", json!({"reacquire": true})),
        };
        let ask = Ask::post(format!("/v1/holds/{id}/{verb}"), verb, body);
        let sold = attempt(self.world, ask).await.and_then(|answer| answer.body["sold"].as_u64());
        if let Some(kept @ 1..) = sold {
            let parcel = Parcel { kept, ..Parcel::default() };
            self.model.lock().parcels.insert(id.to_owned(), parcel);
        }
    }

    /// Sends and cancels single units, and repeats old reports.
    async fn pack(&self, stop: &AtomicBool) -> Result<(), String> {
        while !stop.load(Ordering::Relaxed) {
            pause(self.world, 0..200).await;
            let Some((ask, statuses)) = self.handle_parcel() else { continue };
            pause(self.world, 0..40).await;
            let answer = expect(attempt(self.world, ask).await, statuses)?;
            self.world.ordered("report of a parcel", answer.is_some());
        }
        Ok(())
    }

    /// Acts in the warehouse. Returns the report of that, and the statuses that it may get.
    fn handle_parcel(&self) -> Option<(Ask, &'static [u16])> {
        let (action, model) = (self.world.pick(10), &mut *self.model.lock());
        let is_suitable = |parcel: &Parcel| match action {
            0..2 => parcel.left > 0,
            _ => parcel.left < parcel.kept && !parcel.is_pre_order,
        };
        let mut parcels: Vec<_> = model.parcels.iter_mut().filter(|it| is_suitable(it.1)).collect();
        let at = self.world.pick(parcels.len().max(1));
        let (id, parcel) = parcels.get_mut(at)?;
        if action < 2 {
            // The sale may be forgotten by now.
            return Some((shipment(id, self.world.draw(0..parcel.left + 1)), &[200, 404]));
        }
        if action > 3 && model.shelf > 0 {
            (parcel.left, model.shelf) = (parcel.left + 1, model.shelf - 1);
            return Some((shipment(id, parcel.left), &[200]));
        }
        let is_broken = action == 3 && model.shelf > 0;
        parcel.kept -= 1;
        model.shelf -= i64::from(is_broken);
        model.lost += i64::from(is_broken);
        let body = json!({"quantity": 1, "restock": !is_broken});
        Some((Ask::post(format!("/v1/holds/{id}/return"), &self.key(), body), &[200]))
    }

    /// Reads the figures from any replica, counts, and reports the count some time later.
    async fn take_stock(&self, stop: &AtomicBool) -> Result<(), String> {
        while !stop.load(Ordering::Relaxed) {
            pause(self.world, 0..300).await;
            let read = attempt(self.world, stock("local")).await.filter(|it| it.status == 200);
            let Some(read) = read.map(|read| read.body) else { continue };
            pause(self.world, 0..100).await;
            let (on_hand, lost) = {
                let model = self.model.lock();
                (model.shelf, model.lost)
            };
            pause(self.world, 0..400).await;
            let body = json!({"on_hand": on_hand, "shipped": read["shipped"]});
            let count = self.adjustment(body, read["revision"].as_u64());
            let Some(answer) = expect(attempt(self.world, count).await, &[200, 412])? else {
                continue;
            };
            self.world.ordered("count", answer.status == 200);
            if answer.status == 200 {
                // Only a new revision keeps an older count from arriving after this one.
                if answer.body["revision"] == read["revision"] {
                    return Err(format!("a count keeps its revision: {answer:?}"));
                }
                self.model.lock().found_lost = lost;
            }
        }
        Ok(())
    }

    /// Receives goods, loses some with or without a report, and changes the allowance.
    async fn manage(&self, stop: &AtomicBool) -> Result<(), String> {
        while !stop.load(Ordering::Relaxed) {
            pause(self.world, 200..900).await;
            let units = self.world.draw(1..5).cast_signed().min(self.model.lock().shelf);
            match self.world.pick(8) {
                0 if units > 0 => self.report_delta(stop, -units).await?,
                1 => {
                    let mut model = self.model.lock();
                    (model.shelf, model.lost) = (model.shelf - units, model.lost + units);
                }
                2..5 => self.change_allowance(stop).await?,
                _ => self.report_delta(stop, self.world.draw(4..14).cast_signed()).await?,
            }
        }
        Ok(())
    }

    /// Reports a loss after it happened, or a delivery before it is shelved.
    async fn report_delta(&self, stop: &AtomicBool, delta: i64) -> Result<(), String> {
        {
            let mut model = self.model.lock();
            model.unacknowledged += delta.abs();
            model.shelf += delta.min(0);
        }
        let report = self.adjustment(json!({"delta": delta, "reason": "simulated"}), None);
        if expect(insist(self.world, stop, report).await, &[200])?.is_some() {
            let mut model = self.model.lock();
            model.unacknowledged -= delta.abs();
            model.shelf += delta.max(0);
        }
        Ok(())
    }

    async fn change_allowance(&self, stop: &AtomicBool) -> Result<(), String> {
        let read = attempt(self.world, stock("local")).await;
        let Some(revision) = read.and_then(|it| it.body["revision"].as_u64()) else {
            return Ok(());
        };
        let (old, new) = (self.model.lock().allowance, [-3, 0, 8][self.world.pick(3)]);
        self.model.lock().allowance = old.max(new);
        let change = self.adjustment(json!({"allowance": new}), Some(revision));
        if let Some(answer) = expect(insist(self.world, stop, change).await, &[200, 412])? {
            self.world.ordered("allowance", answer.status == 200);
            self.model.lock().allowance = if answer.status == 200 { new } else { old };
        }
        Ok(())
    }

    /// Waits for delayed requests and the last deadline, learns which confirms and cancellations
    /// took effect, reports every shipment, and counts.
    async fn count_at_rest(&self) -> Result<(), String> {
        phases::settle(self.world).await?;
        runtime::sleep(Duration::from_secs(2)).await;
        let list = format!("/v1/holds?item={MUG}&state=sold&limit=1000&consistency=linearizable");
        let page = decided(self.world, &Ask::get(list), &[200]).await?.body;
        for hold in page["holds"].as_array().cloned().unwrap_or_default() {
            let id = hold["id"].as_str().unwrap_or_default();
            let left = {
                let mut model = self.model.lock();
                let parcel = model.parcels.entry(id.to_owned()).or_default();
                parcel.kept = hold["sold"].as_u64().unwrap_or_default();
                parcel.left
            };
            if hold["shipped"].as_u64().unwrap_or(0) != left {
                decided(self.world, &shipment(id, left), &[200]).await?;
            }
        }
        self.count_exactly().await
    }

    /// Counts, and compares every figure with the model. Nothing else may happen meanwhile.
    async fn count_exactly(&self) -> Result<(), String> {
        let read = decided(self.world, &stock("linearizable"), &[200]).await?.body;
        let (shelf, allowance, left, owed) = {
            let model = self.model.lock();
            let owed: u64 = model.parcels.values().map(|parcel| parcel.kept - parcel.left).sum();
            (model.shelf, model.allowance, model.left(), owed.cast_signed())
        };
        let body = json!({"on_hand": shelf, "shipped": read["shipped"], "allowance": allowance});
        decided(self.world, &self.adjustment(body, read["revision"].as_u64()), &[200]).await?;
        let read = decided(self.world, &stock("linearizable"), &[200]).await?.body;
        let exact = json!({
            "on_hand": shelf, "allowance": allowance, "shipped": left, "held": 0,
            "available": (shelf + allowance - owed).max(0), "short": (owed - shelf).max(0),
        });
        if exact.as_object().into_iter().flatten().any(|(name, figure)| read[name] != *figure) {
            return Err(format!("a count at rest is not exact: {read} for {exact}"));
        }
        {
            let mut model = self.model.lock();
            (model.unacknowledged, model.found_lost) = (0, model.lost);
        }
        decided(self.world, &Ask::get(format!("/v1/items/{MUG}/audit")), &[200]).await.map(drop)
    }

    /// Receives the goods for every open order, and ships them all.
    async fn clear(&self) -> Result<(), String> {
        let mut open = self.model.lock().parcels.clone();
        open.retain(|_, parcel| parcel.left < parcel.kept);
        for (id, parcel) in open {
            self.model.lock().parcels.insert(id.clone(), Parcel { left: parcel.kept, ..parcel });
            decided(self.world, &shipment(&id, parcel.kept), &[200]).await?;
        }
        self.count_exactly().await
    }
}
