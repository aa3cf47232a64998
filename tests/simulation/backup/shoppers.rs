//! Shoppers who order spread items, seats, waits and carts, and note the time of every request.
//!
//! Each order has a buyer of its own, and names an item at most once.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use holdfast_ledger::UnixMs;
use holdfast_server::clock::WallClock;
use serde::Deserialize;
use serde_json::{Value, json};

use super::super::call::Ask;
use super::super::phases::decided;
use super::super::side_sale::{attempt, pause};
use super::super::world::World;

/// Spread and scarce, so that its units move between shards.
const SHIRT: &str = "shirt";
/// Spread and never returned, so that all its sales fit into any restored state.
const PARKING: &str = "parking";
const HALL: &str = "hall";
/// Has a waiting list.
const LAMP: &str = "lamp";
pub(super) const ITEMS: [&str; 4] = [SHIRT, PARKING, HALL, LAMP];
/// The key of every placement.
pub(super) const KEY: &str = "k";

/// The times of one request and its retries.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct RequestTimes {
    pub(super) first_sent: Option<UnixMs>,
    pub(super) acknowledged: Option<UnixMs>,
}

/// An order's own hold, or one of its lines.
#[derive(Debug, Default)]
pub(super) struct PartRecord {
    pub(super) item: &'static str,
    pub(super) quantity: u64,
    /// The id and the seats are known once the placement is acknowledged.
    pub(super) id: String,
    pub(super) seats: Vec<String>,
    pub(super) returned: RequestTimes,
}

/// The history of one order.
#[derive(Debug, Default)]
pub(super) struct OrderRecord {
    pub(super) buyer: String,
    /// The order's own hold comes first.
    pub(super) parts: Vec<PartRecord>,
    pub(super) placed: RequestTimes,
    pub(super) confirmed: RequestTimes,
    pub(super) released: RequestTimes,
}

pub(super) async fn create_items(world: &Arc<World>) -> Result<(), String> {
    let buckets = world.plan.shards;
    let bodies = [
        json!({"total": 16, "buckets": buckets}),
        json!({"total": 300, "buckets": buckets}),
        json!({"total": 0}),
        json!({"total": 6, "limit_per_buyer": 2, "waiting": {"longest_ms": 60_000}}),
    ];
    for (item, mut body) in ITEMS.into_iter().zip(bodies) {
        body["hold"] = json!({"ttl_ms": 1_200, "max_ttl_ms": 3_000});
        decided(world, &Ask::put(format!("/v1/items/{item}"), body), &[200, 201]).await?;
    }
    let section = json!({"rows": [{"numbers": [0, 23]}]});
    let section = Ask::put(format!("/v1/items/{HALL}/sections/0"), section);
    decided(world, &section, &[200, 201]).await.map(drop)
}

pub(super) async fn shop(world: &Arc<World>, stop: &AtomicBool, number: usize) -> Vec<OrderRecord> {
    let mut orders = Vec::new();
    for round in (0..200).take_while(|_| !stop.load(Ordering::Relaxed)) {
        let (first, count) = (world.pick(ITEMS.len()), [1, 1, 2, 3][world.pick(4)]);
        let parts = (first..first + count).map(|at| PartRecord {
            item: ITEMS[at % ITEMS.len()],
            quantity: world.draw(1..3),
            ..PartRecord::default()
        });
        let (buyer, parts) = (format!("shopper-{number}-{round}"), parts.collect());
        let mut order = OrderRecord { buyer, parts, ..OrderRecord::default() };
        if order.place(world).await.is_some() {
            order.finish(world).await;
        }
        orders.push(order);
        pause(world, 0..150).await;
    }
    orders
}

impl RequestTimes {
    /// Returns the hold in a successful response. A release of an expired hold changes nothing.
    async fn send(&mut self, world: &Arc<World>, ask: Ask) -> Option<Value> {
        self.first_sent.get_or_insert(WallClock::system().now());
        let answer = attempt(world, ask).await;
        let answer = answer.filter(|it| it.status < 300 && it.body["state"] != "expired")?;
        self.acknowledged = Some(WallClock::system().now());
        Some(answer.body)
    }
}

impl PartRecord {
    fn request(&self, verb: &str, body: Value) -> Ask {
        Ask::post(format!("/v1/holds/{}/{verb}", self.id), verb, body)
    }
}

impl OrderRecord {
    async fn place(&mut self, world: &Arc<World>) -> Option<()> {
        let (own, lines) = self.parts.split_first()?;
        let mut body = json!({"buyer": self.buyer, "quantity": own.quantity});
        if !lines.is_empty() {
            let line = |line: &PartRecord| json!({"item": line.item, "quantity": line.quantity});
            body["lines"] = lines.iter().map(line).collect();
        } else if own.item == LAMP {
            body["wait_ms"] = json!(world.draw(300..3_000));
        }
        let ask = Ask::post(format!("/v1/items/{}/holds", own.item), KEY, body);
        let hold = self.placed.send(world, ask).await?;
        let lines = hold["lines"].as_array().into_iter().flatten();
        for (part, hold) in self.parts.iter_mut().zip(std::iter::once(&hold).chain(lines)) {
            part.id = hold["id"].as_str().unwrap_or_default().to_owned();
            part.seats = Vec::deserialize(&hold["units"]).unwrap_or_default();
        }
        world.ordered("cart", self.parts.len() > 1);
        world.ordered("seats", self.parts.iter().any(|part| !part.seats.is_empty()));
        world.ordered("wait", hold["state"] == "waiting");
        Some(())
    }

    /// Abandons, releases or confirms the order. Most sales are returned, so the stock lasts.
    async fn finish(&mut self, world: &Arc<World>) -> Option<()> {
        pause(world, 0..[20, 20, 300, 1_400][world.pick(4)]).await;
        let (own, choice) = (&self.parts[0], world.pick(6));
        if choice == 0 {
            self.released.send(world, own.request("release", json!({}))).await;
        }
        if choice < 2 {
            return None;
        }
        self.confirmed.send(world, own.request("confirm", json!({"reacquire": true}))).await?;
        for part in self.parts.iter_mut().filter(|part| part.item != PARKING) {
            let attempts = if world.pick(24) == 0 { 0 } else { 4 };
            for _ in 0..attempts {
                let ask = part.request("return", json!({}));
                if part.returned.send(world, ask).await.is_some() {
                    break;
                }
                pause(world, 0..500).await;
            }
        }
        Some(())
    }
}
