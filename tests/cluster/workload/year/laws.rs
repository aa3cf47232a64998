//! The laws of the year, judged by the shop's own knowledge.
//!
//! 1. No unit is promised twice, and none is stuck.
//! 2. No buyer has both the goods and a refund, or neither.
//! 3. The books and the movements add up to the figures.
//! 4. An order is found by its number for as long as it is remembered (`orders.rs`).
//! 5. The list of orders to ship has exactly the parcels that the shop owes (`changes.rs`).

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::{Value, json};

use super::Year;
use super::checkout::Sale;
use super::goods::Good;
use super::warehouse::Stock;
use crate::harness::{SOON, hold_path, verb_path, wait_for};
use crate::workload::laws::{agrees, by_id};
use crate::workload::link::Ask;
use crate::workload::record::SeenHold;

impl Year {
    /// Judges all laws.
    pub(crate) async fn judge(&mut self) {
        for good in self.goods(|_| true) {
            Box::pin(self.buy_up(good)).await;
            self.judge_sales(good).await;
            self.judge_audit(good).await;
        }
        if self.has_version_7 {
            self.judge_unshipped().await;
            self.judge_search().await;
            if self.shards == 1 {
                self.judge_orders_to_ship().await;
            }
            wait_for("the books add up", SOON, async || Box::pin(self.judge_books()).await).await;
        }
    }

    /// Compares every item's figures with the shelf and the sales.
    pub(super) async fn judge_figures(&mut self, after: &str) {
        // Lines and replicas follow a moment later. On version 6, a failure is the expected end.
        let patience = if self.has_version_7 { SOON } else { Duration::ZERO };
        let (goods, stock) =
            (self.goods(|_| true), Ask::new("GET", "/v1/stock".into(), "read", None));
        wait_for(&format!("the figures are true after {after}"), patience, async || {
            let read = self.link.enforce(&stock).await;
            let items = read.body["items"].as_array().expect("a list");
            goods.iter().try_for_each(|&good| {
                // A restarted follower has no items until it has replayed its log.
                let shown = items.iter().find(|it| it["item"] == good.name());
                let shown = shown.ok_or_else(|| format!("{good:?} is not in {}", read.text))?;
                let truth = self.true_figures(good);
                let mut figures = truth.as_object().into_iter().flatten();
                let is_true = figures.all(|(name, figure)| shown[name] == *figure);
                agrees(is_true, || format!("{shown} instead of {truth}"))
            })
        })
        .await;
    }

    fn true_figures(&self, good: Good) -> Value {
        let (stock, owed) = (&self.stock[&good], self.units_of(good, |sale| sale.owed));
        let sold = self.units_of(good, Sale::units);
        let mut figures = json!({"available": self.free(good), "held": 0, "sold": sold});
        if good.is_tracked() {
            figures["on_hand"] = json!(stock.shelf);
            figures["shipped"] = json!(sold - owed);
            figures["short"] = json!(owed.saturating_sub(stock.shelf));
        }
        figures
    }

    /// Lets new buyers hold all but `spared` of the units that are not sold.
    pub(super) async fn hold_rest(&mut self, good: Good, spared: u64) -> Vec<SeenHold> {
        let (mut left, mut holds) = (self.free(good).saturating_sub(spared), Vec::new());
        while left > 0 {
            let units = good.limit().unwrap_or(left).min(left);
            holds.push(self.place(vec![(good, units)], json!({})).await.hold);
            left -= units;
        }
        holds
    }

    /// Checks that new buyers get every free unit and no other. They then release their holds.
    async fn buy_up(&mut self, good: Good) {
        let holds = self.hold_rest(good, 0).await;
        let body = json!({"buyer": "latecomer", "quantity": 1});
        let more = self.link.insist(&self.request("POST", good.path("/holds"), body)).await;
        assert_eq!(more.status, 409, "a unit is promised twice: {}", more.text);
        let sold = self.sales.iter().filter(|sale| sale.good == good).map(|sale| &sale.hold);
        let mut seats = BTreeSet::new();
        for seat in sold.chain(&holds).flat_map(|hold| hold.seats()) {
            assert!(seats.insert(seat), "{good:?} {seat} is promised twice");
        }
        self.release(&holds).await;
        self.judge_figures("a release of all free units").await;
    }

    pub(super) async fn release(&mut self, holds: &[SeenHold]) {
        for hold in holds {
            let path = verb_path(&hold.id, "release");
            self.link.enforce(&Ask::post(path, "over", json!({}))).await;
        }
    }

    /// Checks that a buyer's limit counts no unit that has come back.
    pub(super) async fn judge_limit(&mut self, good: Good, buyer: &str) {
        let owned = self.units_of(good, |it| if it.hold.buyer == buyer { it.units() } else { 0 });
        let room = good.limit().map_or(0, |limit| limit - owned).min(self.free(good));
        if room > 0 {
            let basket = self.place(vec![(good, room)], json!({"buyer": buyer})).await;
            self.release(&[basket.hold]).await;
        }
    }

    /// Checks that the shop has kept the price of exactly the units that a payment's buyers have.
    pub(super) fn judge_payment(&self, payment: usize) {
        let sales: Vec<_> = self.sales.iter().filter(|sale| sale.payment == payment).collect();
        let units: u64 = sales.iter().map(|sale| sale.units()).sum();
        assert_eq!(self.payments[payment], units, "a buyer has goods and a refund: {sales:?}");
    }

    /// Checks that the cluster gives each buyer the paid units of an item, alone and in bundles.
    async fn judge_sales(&mut self, good: Good) {
        let mut holds = self.link.holds(&format!("item={}", good.name())).await;
        for (id, _) in self.sales.iter().filter_map(|sale| hold_on(sale, good)) {
            if self.has_history() && holds.iter().all(|hold| hold.id != id) {
                holds.push(SeenHold::of(&self.link.read(&hold_path(id)).await.body));
                self.note("filed sale");
            }
        }
        let listed = by_id(&holds);
        for sale in &self.sales {
            let Some((id, each)) = hold_on(sale, good) else { continue };
            let Some(hold) = listed.get(id) else {
                assert!(!self.is_remembered(sale), "a sale is forgotten early: {sale:?}");
                self.note("forgotten sale");
                continue;
            };
            assert_eq!(hold.sold, sale.units() * each, "{hold:?} is not what was paid: {sale:?}");
            assert_eq!(hold.shipped, sale.shipped * each, "{hold:?} has other parcels: {sale:?}");
            let [shown, paid] = [*hold, &sale.hold].map(|it| BTreeSet::from_iter(it.seats()));
            assert_eq!(shown, paid, "other seats were paid: {sale:?}");
        }
    }

    /// Checks that the list of unshipped sales has exactly the parcels that the shop owes.
    async fn judge_unshipped(&mut self) {
        let holds = self.link.holds("unshipped=true").await;
        assert!(holds.iter().all(|hold| !hold.order), "an order is listed as a parcel: {holds:?}");
        for good in self.goods(|good| good != Good::GiftSet) {
            let listed = holds.iter().filter(|it| it.item == good.name()).map(|it| &*it.id);
            let open = self.sales.iter().filter(|sale| sale.to_ship() > 0);
            let owed: BTreeSet<_> = open.filter_map(|sale| Some(hold_on(sale, good)?.0)).collect();
            assert_eq!(BTreeSet::from_iter(listed), owed, "the unshipped sales of {good:?}");
        }
    }

    async fn judge_audit(&mut self, good: Good) {
        let audit = self.link.read(&good.path("/audit")).await;
        assert_eq!(audit.body["conserved"], true, "{}", audit.text);
        let (shown, lost) = (audit.body["written_off"].as_u64(), self.stock[&good].lost);
        assert_eq!(shown.unwrap_or(0), lost, "other units were written off: {}", audit.text);
    }

    /// Returns the names of the shop's items and of the opening day's.
    pub(super) fn item_names(&self) -> Vec<String> {
        let wares = self.workload.market.wares.iter().map(|ware| ware.borrow().name.clone());
        wares.chain(self.stock.keys().map(|good| good.name())).collect()
    }

    /// Adds up the books and the movements. Both come from a node's events, which may lag.
    async fn judge_books(&mut self) -> Result<(), String> {
        self.accountant.export("--timeout-ms 30000", 0);
        for row in self.accountant.take() {
            let item = row["item"].trim_start_matches('\'').to_owned();
            assert!(self.item_names().contains(&item), "a row has no item: {row:?}");
        }
        for item in self.item_names() {
            let path = format!("/v1/items/{item}");
            let sold = self.link.read(&format!("{path}/audit")).await.number_of("sold");
            let since = sold.cast_signed() - self.opening_balance.get(&item).unwrap_or(&0);
            let booked = self.accountant.units_of(&item);
            agrees(booked == since, || format!("the books have {booked} of {since} {item}"))?;
            let rows = self.link.pages(&format!("{path}/movements?limit=40"), "movements").await;
            let moved = sum(&rows, |cause, _| matches!(cause, "sale" | "return"));
            agrees(moved == -since, || format!("{since} {item} were sold, not {}", json!(rows)))?;
            let Some(&good) = self.goods(|good| good.name() == item).first() else { continue };
            let Stock { shelf, opening_shelf, .. } = self.stock[&good];
            let moved = sum(&rows, |cause, row| match cause {
                "sale" | "allowance" => false,
                "return" => row["after_shipment"] == true,
                // A filed voucher counts as shipped. Only its return undoes that, never a recall.
                _ if good == Good::Voucher && row["detail"] == "forgotten" => {
                    let returned = sum(&rows, |why, it| why == "return" && it["at"] == row["at"]);
                    row["units"].as_i64() > Some(returned)
                }
                _ => true,
            });
            let is_explained = opening_shelf.checked_add_signed(moved) == Some(shelf);
            // The shelf of a gift set is only a number, which forgetting changes.
            agrees(is_explained || good == Good::GiftSet, || {
                format!("{item} went from {opening_shelf} to {shelf}, not by {}", json!(rows))
            })?;
        }
        Ok(())
    }
}

/// Adds the units of the movements that `counts` selects by cause and row.
fn sum(rows: &[Value], counts: impl Fn(&str, &Value) -> bool) -> i64 {
    let counted = rows.iter().filter(|row| counts(row["cause"].as_str().expect("a cause"), row));
    counted.map(|row| row["units"].as_i64().unwrap_or_else(|| panic!("no units: {row}"))).sum()
}

/// Returns the id of a sale's hold on an item, and the units that it has for each of the sale's.
fn hold_on(sale: &Sale, good: Good) -> Option<(&str, u64)> {
    let mut holds = sale.good.contents().zip(sale.parts.iter().chain([&sale.hold.id]));
    holds.find(|it| it.0.0 == good).map(|((_, each), id)| (id.as_str(), each))
}
