//! Spread items after the sale, and collapsed ones. The rush is in `drills/collapse.rs`.
//!
//! Most cases share one cluster of two shards, in which each has a tenant of its own. Node 1 leads
//! shard 0, node 3 leads shard 1, and node 2 only forwards.

mod collapsed;
mod keys;
mod lasting;
pub(crate) mod orders;
mod paid;
mod sold_out;

use serde_json::{Value, json};

use crate::access::{BATCH, prepare};
use crate::changes::clerk::{Clerk, has, says, units};
use crate::changes::{CaseRound, OrderCase, cases};
use crate::harness::{Answer, Fleet, Plan, SOON, place_line, wait_for};
use crate::homes::Till;
use crate::orders::with;
use crate::shipments::hand_over;

const FAR_NODE: usize = 3;

/// The cases that need `--shop`.
pub(crate) const SHOP_CASES: &[(&str, OrderCase)] = cases![
    orders::spreading_is_not_retroactive,
    orders::change_reaches_a_distant_line_once,
    orders::tickets_are_never_packed,
    orders::invoice_and_delivery_note_take_a_spread_item,
    orders::deleted_line_is_undeliverable,
    collapsed::orders_are_edited_and_changed_within_the_limit,
    collapsed::empty_shelf_ships_no_line_of_a_dormant_bucket,
];

/// The cases for every cluster.
pub(crate) const CASES: &[(&str, OrderCase)] = cases![
    orders::cancelled_line_does_not_ship,
    orders::damaged_parcel_leaves_the_total,
    orders::order_above_the_whole_stock_moves_none,
    keys::each_key_keeps_its_verdict,
    keys::each_region_keeps_its_limit_and_its_closing,
    keys::referred_attempt_counts_once,
    collapsed::last_unit_sells_and_is_waited_for,
    collapsed::shelf_is_counted_before_and_after_the_old_sales_ship,
    collapsed::empty_shelf_ships_no_line_on_any_shard,
    collapsed::cancellations_cover_a_shortage_first,
    collapsed::shelf_shows_dormant_tickets_as_promised,
    collapsed::stale_condition_changes_nothing,
    collapsed::late_confirm_borrows_until_the_collapse,
    collapsed::late_confirm_invites_a_retry_only_in_bucket_0,
];

#[tokio::test]
async fn items_with_homes_by_name_are_spread_and_collapsed_alike() {
    let fleet = run_cases(plan(), &[(CASES, 2, false)]).await;
    Box::pin(keys::draw_still_admits_by_number(&fleet)).await;
}

pub(crate) fn plan() -> Plan {
    let plan = Plan::new(3, 2).by_item().calm().set("stock.transit_percent_max", 100);
    plan.set("raft.prefer_every_ms", 86_400_000).set("stock.wait_ms_max", 5_000)
}

/// Runs all cases on a new cluster.
pub(crate) async fn run_cases(plan: Plan, rounds: &[CaseRound]) -> Fleet {
    let mut fleet = prepare(plan);
    fleet.unite().await;
    hand_over(&fleet, 0, 1).await;
    hand_over(&fleet, 1, FAR_NODE).await;
    crate::changes::run_on(&fleet, rounds).await;
    fleet
}

impl Clerk<'_> {
    /// Creates an item of two buckets. Returns a buyer at home, and one on the other shard.
    pub(crate) async fn spread(self, item: &str, rules: Value) -> [String; 2] {
        let till = Till::of(self.fleet, self.tenant);
        let made = till.define(item, with(json!({"total": 20, "buckets": 2}), rules)).await;
        let half = made["total"].as_u64().expect("a total") / 2;
        self.audit_shows(item, "/buckets/1/available", half).await;
        till.buyers_by_bucket(item).await.try_into().expect("two buckets")
    }

    /// Collapses an item, and waits until every shard knows.
    pub(crate) async fn collapse(self, item: &str) {
        let line = format!("POST /v1/items/{item}/collapse");
        let item = Till::of(self.fleet, self.tenant).achieve(&line, json!({})).await;
        has(&item, json!({"collapsed": true}));
    }

    /// Waits until an item's audit has this number at a JSON pointer.
    pub(crate) async fn audit_shows(self, item: &str, pointer: &str, wanted: u64) {
        let (till, path) = (Till::of(self.fleet, self.tenant), format!("/v1/items/{item}/audit"));
        Box::pin(wait_for(&format!("{pointer} of {item} is {wanted}"), SOON, async || {
            let audit = till.read(&path).await;
            let is_so = audit.pointer(pointer) == Some(&json!(wanted));
            if is_so && audit["conserved"] == true { Ok(()) } else { Err(audit.to_string()) }
        }))
        .await;
    }

    /// Sends a call singly, or as the operation of a batch that has these further members.
    async fn submit(self, line: &str, key: &str, body: Value, operation: Value) -> Answer {
        let operation = with(with(body.clone(), operation), json!({"key": key}));
        match self.is_batched {
            true => self.send(BATCH, key, json!({"operations": [operation]})).await,
            false => self.send(line, key, body).await,
        }
    }

    /// Places a hold of one unit, unless `body` has a quantity.
    pub(crate) async fn take(self, item: &str, key: &str, body: Value) -> Answer {
        let body = with(json!({"quantity": 1}), body);
        self.submit(&place_line(item), key, body, json!({"op": "place", "item": item})).await
    }

    pub(crate) async fn order(self, key: &str, body: Value) -> Answer {
        self.submit("POST /v1/orders", key, body, json!({"op": "order"})).await
    }

    pub(crate) async fn sell_to(self, buyer: &str, key: &str, lines: &str) -> Value {
        let order = says(self.order(key, basket_of(buyer, lines)).await, "20");
        self.does(&order, "confirm", json!({})).await;
        order
    }

    /// Reports the units on the shelf, with the item's present revision and shipped units.
    pub(crate) async fn count(self, item: &str, on_hand: u64) -> Answer {
        let shipped = self.figures(item).await["shipped"].take();
        self.report_shelf(item, json!({"on_hand": on_hand, "shipped": shipped})).await
    }

    async fn report_shelf(self, item: &str, report: Value) -> Answer {
        let till = Till::of(self.fleet, self.tenant);
        // Stock that is still coming home defers the count, and its arrival outdates it.
        Box::pin(wait_for("the count is judged", SOON, async || {
            let revision = self.figures(item).await["revision"].to_string();
            let count = till.call(&format!("POST /v1/items/{item}/adjustments"));
            let count = count.key(&revision).header("If-Match", &revision).json(report.clone());
            let answer = count.to(self.fleet, self.node).await;
            if matches!(answer.status, 412 | 503) { Err(answer.text) } else { Ok(answer) }
        }))
        .await
    }
}

pub(crate) fn basket_of(buyer: &str, lines: &str) -> Value {
    json!({"buyer": buyer, "lines": units(lines)})
}
