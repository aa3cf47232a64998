//! Orders are filed, recalled and filed again, each time under faults.
//!
//! Clerks search for old orders, repeat their callbacks and take back their mugs. An order has more
//! mugs than keys for returns, so a return that acts twice or a stale row shows in its figures.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::{join, try_join_all};
use holdfast_server::runtime;
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::call::Ask;
use super::phases::{self, decided};
use super::plan::{Kind, Plan};
use super::retention;
use super::side_sale::{self, attempt, pause};
use super::stage::play_plan;
use super::trace::Trace;
use super::verdict::Verdict;
use super::world::World;

const SOLD_RETENTION_MS: u64 = 2 * 86_400_000;
/// Enough idle days for the retention, and for the wait of a short volume.
const IDLE_DAYS: usize = 4;
const TRADING_DAYS: usize = 3;
const TRADING_DAY: Duration = Duration::from_secs(8);
const CLERKS: usize = 3;
const ORDERS: usize = 40;
/// The mugs of an order.
const MUGS: u64 = 9;
/// The keys under which one mug of an order comes back.
const RETURN_KEYS: u64 = 4;

struct OldOrder {
    number: String,
    id: String,
    line: String,
    /// The keys of the returns that were sent, and of those that were acknowledged.
    sent: Mutex<BTreeSet<u64>>,
    done: Mutex<BTreeSet<u64>>,
}

pub(super) fn scene(seed: u64, trace: Trace) -> Verdict {
    let mut plan = side_sale::plan(seed);
    // No operator replaces a node here, and one that cannot start would try all day.
    plan.kinds.retain(|kind| !matches!(kind, Kind::Wipe | Kind::BitFlip));
    (plan.shards, plan.is_shop) = (1, true);
    let plan = Plan { items: Vec::new(), sold_retention_ms: SOLD_RETENTION_MS, ..plan };
    play_plan(plan, trace, async |world: Arc<World>| Box::pin(play(&world)).await)
}

async fn play(world: &Arc<World>) -> Result<(), String> {
    count_moves(world);
    let create = Ask::put("/v1/items/mug", json!({"total": MUGS * ORDERS as u64}));
    decided(world, &create, &[200, 201]).await?;
    let mut orders = Vec::new();
    for number in 0..ORDERS {
        orders.push(OldOrder::sell(world, format!("o{number}")).await?);
    }
    for _ in 0..TRADING_DAYS {
        phases::settle(world).await?;
        for _ in 0..IDLE_DAYS {
            retention::idle(world).await;
        }
        let stop = Arc::new(AtomicBool::new(false));
        let close = async {
            runtime::sleep(TRADING_DAY).await;
            stop.store(true, Ordering::Relaxed);
        };
        let clerks = try_join_all((0..CLERKS).map(|_| serve(world, &orders, &stop)));
        let work = async { join(clerks, close).await.0.map(drop) };
        side_sale::under_faults(world, &stop, Box::pin(work)).await?;
    }
    let mut sold = 0;
    for order in &orders {
        let keys = order.sent.lock().clone();
        for key in &keys {
            decided(world, &order.return_under(*key), &[200]).await?;
        }
        let read = Ask::get(format!("/v1/holds/{}?consistency=linearizable", order.id));
        order.check(&decided(world, &read, &[200]).await?.body, keys.len())?;
        sold += MUGS - keys.len() as u64;
    }
    phases::level(world).await?;
    let audit = decided(world, &Ask::get("/v1/items/mug/audit"), &[200]).await?.body;
    if audit["sold"] == sold { Ok(()) } else { Err(format!("{sold} mugs are sold, not {audit}")) }
}

/// Counts the orders that leave memory and come back, by their lines.
fn count_moves(world: &Arc<World>) {
    // The newest index, its lines in memory, and whether any has left so far.
    let seen = Mutex::new((0_u64, 0_usize, false));
    side_sale::observe(world, move |world, _, ledger| {
        let (index, before, has_filed) = *seen.lock();
        if ledger.applied().0 > index {
            let now = side_sale::holds_in(ledger, "mug").len();
            (now..before).for_each(|_| world.ordered("filed order", true));
            (before..now).for_each(|_| world.ordered("recalled order", has_filed));
            *seen.lock() = (ledger.applied().0, now, has_filed || now < before);
        }
        Ok(())
    });
}

async fn serve(world: &Arc<World>, orders: &[OldOrder], stop: &AtomicBool) -> Result<(), String> {
    while !stop.load(Ordering::Relaxed) {
        pause(world, 1..200).await;
        let order = &orders[world.pick(orders.len())];
        if world.pick(3) == 0 {
            let key = world.draw(0..RETURN_KEYS);
            let (one, copy) = join(order.take_back(world, key), order.take_back(world, key)).await;
            one.and(copy)?;
        } else {
            order.look_up(world).await?;
        }
    }
    Ok(())
}

/// Returns the placement of an order, whose number is also its buyer and its key.
fn placement(number: &str) -> Ask {
    let lines = json!([{"item": "mug", "quantity": MUGS}]);
    Ask::post("/v1/orders", number, json!({"buyer": number, "reference": number, "lines": lines}))
}

impl OldOrder {
    async fn sell(world: &Arc<World>, number: String) -> Result<OldOrder, String> {
        let order = decided(world, &placement(&number), &[200, 201]).await?.body;
        let id_of = |hold: &Value| hold["id"].as_str().unwrap_or_default().to_owned();
        let (id, line) = (id_of(&order), id_of(&order["lines"][0]));
        for verb in ["confirm", "ship"] {
            let ask = Ask::post(format!("/v1/holds/{id}/{verb}"), verb, json!({}));
            decided(world, &ask, &[200]).await?;
        }
        Ok(OldOrder { number, id, line, sent: Mutex::default(), done: Mutex::default() })
    }

    /// Returns one mug by its line, or by a change of the order.
    fn return_under(&self, key: u64) -> Ask {
        let (name, mut body) = (format!("r{key}"), json!({"quantity": 1, "after_shipment": true}));
        if key.is_multiple_of(2) {
            return Ask::post(format!("/v1/holds/{}/return", self.line), &name, body);
        }
        body["item"] = json!("mug");
        Ask::post(format!("/v1/holds/{}/change", self.id), &name, json!({"returns": [body]}))
    }

    async fn take_back(&self, world: &Arc<World>, key: u64) -> Result<(), String> {
        self.sent.lock().insert(key);
        let Some(answer) = attempt(world, self.return_under(key)).await else { return Ok(()) };
        if answer.status != 200 {
            return Err(format!("the return of {} is refused: {answer:?}", self.number));
        }
        self.done.lock().insert(key);
        world.ordered("return of an old order", true);
        Ok(())
    }

    async fn look_up(&self, world: &Arc<World>) -> Result<(), String> {
        let (number, done) = (&self.number, self.done.lock().len());
        let read = |path: String| Ask::get(format!("/v1/{path}consistency=linearizable"));
        let (ask, status, pointer) = match world.pick(4) {
            0 => (read(format!("holds/{}?", self.id)), 200, ""),
            1 => (read(format!("orders?reference={number}&")), 200, "/orders/0"),
            2 => (read(format!("holds?buyer={number}&")), 200, "/holds/0"),
            _ => (placement(number), 409, "/hold"),
        };
        let Some(answer) = attempt(world, ask).await else { return Ok(()) };
        let is_doubled =
            ["/orders/1", "/holds/2"].iter().any(|it| answer.body.pointer(it).is_some());
        let found = answer.body.pointer(pointer).filter(|it| it["id"] == self.id.as_str());
        let Some(order) = found.filter(|_| answer.status == status && !is_doubled) else {
            return Err(format!("{number} is not found exactly once: {answer:?}"));
        };
        world.ordered("lookup of an old order", true);
        if matches!(pointer, "" | "/orders/0") { self.check(order, done) } else { Ok(()) }
    }

    /// Checks that an order shows at least `done` returns, and none that was not sent.
    fn check(&self, order: &Value, done: usize) -> Result<(), String> {
        let possible = MUGS - self.sent.lock().len() as u64..=MUGS - done as u64;
        if order["lines"][0]["sold"].as_u64().is_some_and(|sold| possible.contains(&sold)) {
            return Ok(());
        }
        Err(format!("{} must have {possible:?} mugs: {order}", self.number))
    }
}
