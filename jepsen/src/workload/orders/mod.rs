//! Orders: a *shop* sells three scarce items, of which two are the warehouses of one product.
//! In a shop, it also sells a ticket that has a bucket on every shard. In every second shop
//! the ticket is *local* instead: it has two regions, both on the shop's own shard.
//!
//! A shop has two buyers, so that two lists find its orders. The checkers rely on what this
//! workload leaves out: no request names an item twice, nothing is written off, and only moves
//! between the warehouses adjust a total.
//!
//! A second group of clients has shops of another kind, which `changes` describes.

mod after_sale;
pub(crate) mod changes;
mod checkout;
pub(crate) mod features;
mod staff;

use std::time::Duration;

use serde_json::json;

use self::features::{OrderFeature, OrderSupport};
use super::{Workload, granted, read_stock};
use crate::group::ClientGroup;
use crate::history::{Action, HoldRow, LineRow, Value};
use crate::wire::Completion;
use crate::worker::Worker;

/// The lifetime of an order that is meant to expire, in ms. It is also the items' own, so no order
/// outlives 16 times as much, and the final phase need not wait long.
const SHORT_TTL_MS: u64 = 200;
/// The lifetime of any other order, and the time for a payment, in ms.
const TTL_MS: u64 = 1_500;
/// The wait after which a short-lived order has usually expired.
const EXPIRY_WAIT: Duration = Duration::from_millis(SHORT_TTL_MS + 60);

/// The clients that take baskets to their verdict, and the further ones that change paid orders.
pub(super) const CHECKOUT_CLIENTS: u64 = 3;
pub(super) const CHANGE_CLIENTS: u64 = 2;
/// The number of the group that changes paid orders.
const CHANGE_GROUP: u64 = 2;
/// The suffix of a shop's second buyer, who gets baskets only by edits.
const SIGNED_IN: &str = "-signed-in";
/// The suffix of a ticket whose regions are local.
const LOCAL_TICKET: &str = "-local-ticket";

/// Returns the number of a client's group, or `None` if the cluster refuses that group's calls.
pub(crate) fn group_of(workload: Workload, client: u64, support: OrderSupport) -> Option<u64> {
    if workload != Workload::Orders || client < CHECKOUT_CLIENTS {
        return Some(1);
    }
    support.has(OrderFeature::Change).then_some(CHANGE_GROUP)
}

pub(crate) fn second_buyer(shop: &str) -> String {
    format!("{shop}{SIGNED_IN}")
}

/// Returns the name of a buyer's shop, which is that of its first buyer.
pub(crate) fn shop_of(buyer: &str) -> &str {
    buyer.trim_suffix(SIGNED_IN)
}

/// Returns whether a call belongs to another workload that places orders.
pub(crate) fn has_other_orders(call: &Value) -> bool {
    Workload::OldOrders.owns(call) || Workload::Cancel.owns(call)
}

/// Returns the definitions of all items of a shop. The first item comes last.
pub(crate) fn items(group: &ClientGroup, first: Value) -> Vec<Value> {
    if group.number == CHANGE_GROUP {
        return ticket(group, &first).into_iter().chain(changes::items(&first)).collect();
    }
    let others = Workload::Orders.companions(&first).into_iter().chain(ticket(group, &first));
    others.chain([first]).collect()
}

/// Returns the definition of a shop's first item. Its `buyer` names the shop in the history.
pub(super) fn definition(plain: Value) -> Value {
    let buyer = plain.item.as_ref().map(|name| format!("b-{name}"));
    Value { buyer, ttl_ms: Some(SHORT_TTL_MS), ..plain }
}

/// Returns the definitions of a shop's other items.
pub(super) fn warehouses(first: &Value) -> Vec<Value> {
    let warehouse = |place| {
        let item = first.item.as_ref().map(|name| format!("{name}-{place}"));
        Value { item, total: Some(8), ..first.clone() }
    };
    ["east", "west"].map(warehouse).to_vec()
}

/// Returns the definition of a shop's spread item, if the group's shops have one.
fn ticket(group: &ClientGroup, first: &Value) -> Option<Value> {
    let item = first.item.as_ref().map(|name| format!("{name}-ticket"));
    let (feature, total) = match group.number {
        CHANGE_GROUP => (OrderFeature::SpreadChange, Some(changes::TOTAL)),
        _ => (OrderFeature::SpreadLine, first.total),
    };
    if has_local_ticket(group, first) {
        let item = first.item.as_ref().map(|name| format!("{name}{LOCAL_TICKET}"));
        // `us` soon has to borrow.
        let regions = Some(json!({
            "eu": {"quota": total? - 3, "floor": 2},
            "us": {"quota": 3, "floor": 1},
        }));
        let local_regions = Some(true);
        return Some(Value { item, total, regions, local_regions, ..first.clone() });
    }
    let is_sold = group.orders.has(feature);
    is_sold.then(|| Value { item, total, buckets: Some(group.shards), ..first.clone() })
}

/// Decides by the generation at the end of the shop's name. The two groups begin differently.
fn has_local_ticket(group: &ClientGroup, first: &Value) -> bool {
    let generation = first.item.as_ref().and_then(|name| name.rsplit('-').next()?.parse().ok());
    group.orders.has(OrderFeature::LocalRegion)
        && generation.is_some_and(|generation: u64| generation % 2 == group.number % 2)
}

fn is_local(line: &LineRow) -> bool {
    line.item.ends_with(LOCAL_TICKET)
}

fn is_ticket(line: &LineRow) -> bool {
    line.item.ends_with("-ticket")
}

/// Builds a request that names only the shop of an item.
pub(crate) fn on_shop(item: &Value) -> Value {
    let (buyer, workload) = (item.buyer.clone(), item.workload.clone());
    Value { order: Some(true), buyer, workload, ..Value::default() }
}

/// Builds the request for one page of the orders to ship, which are those of all shops.
pub(crate) fn page_to_ship(page_size: u64, cursor: Option<String>) -> Value {
    let consistency = Some("linearizable".to_owned());
    Value { page_size: Some(page_size), cursor, consistency, ..Value::default() }
}

pub(super) async fn turn(group: &ClientGroup, worker: &mut Worker, item: &Value, client: u64) {
    let mut shop = ShopClient { group, worker, item, warehouses: warehouses(item) };
    // Only one client stops items, so that no other resumes them early.
    match (client, shop.worker.rng.below(100)) {
        (CHECKOUT_CLIENTS.., _) => drop(Box::pin(shop.serve_paid_order()).await),
        (0, 0..25) => Box::pin(shop.stop_item()).await,
        (0, 25..60) => drop(Box::pin(shop.record_sale()).await),
        (_, 60..75) if shop.has(OrderFeature::Move) => Box::pin(shop.move_stock()).await,
        (_, 75..80) => {
            let item = shop.any_item();
            Box::pin(read_stock(shop.worker, &item)).await;
        }
        (_, 80..88) => Box::pin(shop.cancel_placement()).await,
        _ => drop(Box::pin(shop.sell_basket()).await),
    }
}

/// One client during one turn. Its scenes return `None` if they end early.
struct ShopClient<'a> {
    group: &'a ClientGroup,
    worker: &'a mut Worker,
    item: &'a Value,
    warehouses: Vec<Value>,
}

impl ShopClient<'_> {
    fn has(&self, feature: OrderFeature) -> bool {
        self.group.orders.has(feature)
    }

    /// Decides at random to use a feature, if the cluster has it.
    fn tries(&mut self, feature: OrderFeature, percent: u64) -> bool {
        self.worker.rng.percent(percent) && self.has(feature)
    }

    fn any_item(&mut self) -> Value {
        self.warehouses.get(self.worker.rng.index(3)).unwrap_or(self.item).clone()
    }

    /// Returns the terms of a new basket with lines of two items.
    fn plain_basket(&mut self, ttl_ms: u64) -> Value {
        self.worker.rng.shuffle(&mut self.warehouses);
        let lines = [self.item, &self.warehouses[0]].map(|item| {
            let quantity = Some(self.worker.rng.between(1, 3));
            Value { item: item.item.clone(), quantity, ..Value::default() }
        });
        let (key, lines) = (Some(self.worker.fresh_key()), Some(lines.to_vec()));
        Value { basket: key.clone(), key, lines, ttl_ms: Some(ttl_ms), ..on_shop(self.item) }
    }

    /// As [`Self::plain_basket`], but a line may be missing or may choose its warehouse. Some
    /// have a local ticket.
    fn basket(&mut self, ttl_ms: u64) -> Value {
        let mut terms = self.plain_basket(ttl_ms);
        let lines = terms.lines.get_or_insert_default();
        if self.tries(OrderFeature::Locations, 40) {
            lines[1].item = None;
            lines[1].locations = self.warehouses.iter().map(|it| it.item.clone()).collect();
        }
        if has_local_ticket(self.group, self.item) {
            lines.extend(self.ticket_line());
        }
        self.worker.rng.shuffle(lines);
        if self.worker.rng.percent(20) {
            lines.pop();
        }
        terms
    }

    /// As [`Self::basket`], but more have a ticket. No edit, exchange or `from` can go with a
    /// ticket that is not local.
    fn first_basket(&mut self, ttl_ms: u64) -> Value {
        let Some(ticket) = self.ticket_line() else { return self.basket(ttl_ms) };
        let mut terms = self.plain_basket(ttl_ms);
        let lines = terms.lines.get_or_insert_default();
        lines.push(ticket);
        self.worker.rng.shuffle(lines);
        terms
    }

    /// Draws a line of the shop's spread item, for some of the orders.
    fn ticket_line(&mut self) -> Option<Value> {
        let Value { item, buckets, local_regions, .. } =
            ticket(self.group, self.item).filter(|_| self.worker.rng.percent(30))?;
        let quantity = Some(self.worker.rng.between(1, 3));
        let region = local_regions.map(|_| self.any_region());
        Some(Value { item, buckets, quantity, region, ..Value::default() })
    }

    fn any_region(&mut self) -> String {
        if self.worker.rng.percent(60) { "us" } else { "eu" }.to_owned()
    }

    /// Builds a call with a fresh key on an order or a line.
    fn on_hold(&mut self, id: &str) -> Value {
        let (hold, key) = (Some(id.to_owned()), Some(self.worker.fresh_key()));
        Value { hold, key, ..on_shop(self.item) }
    }

    /// Places an order, and voids its key if the outcome stays unknown.
    async fn place(&mut self, terms: &Value) -> Option<HoldRow> {
        granted(self.group, self.item, Box::pin(self.worker.place(terms.clone())).await)
    }

    async fn finish(&mut self, action: Action, input: &Value) -> Box<Completion> {
        Box::new(Box::pin(self.worker.finish(action, input.clone())).await)
    }

    /// Sends two calls at once. Either may get a head start.
    async fn race(&mut self, mut calls: Box<[(Action, Value); 2]>) {
        self.worker.rng.shuffle(&mut *calls);
        Box::pin(self.worker.race(&calls)).await;
    }
}
