//! The workload's part in a recovery: carts across the cuts, the promises of `holdfast recover`,
//! and the operator's way back to selling.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use serde_json::{Value, json};

use super::Workload;
use super::catalog::{PLAIN_WARES, Shape, TRACKED};
use super::laws::agrees;
use super::link::Ask;
use super::record::{Fate, HoldPhase, Record, SeenHold};
use crate::harness::{SOON, hold_path, place_path, wait_for};

/// The holds that every shard of the surviving node is known to have, by id.
pub(crate) struct SafeHolds(BTreeMap<String, SeenHold>);

impl Workload {
    /// Stocks up for [`Workload::place_plain_carts`], and closes no more items. Returns the holds
    /// so far.
    pub(crate) async fn prepare_for_loss(&mut self) -> SafeHolds {
        self.operator.closes = false;
        for at in 0..PLAIN_WARES {
            self.market.adjust(&mut self.market.link(), at, 60).await;
        }
        SafeHolds(self.market.record.borrow().holds.clone())
    }

    /// Lets each customer place four carts, and pay for three. A cut splits about one in three.
    pub(crate) async fn place_plain_carts(&mut self) {
        let market = &self.market;
        for pays in [true, true, true, false] {
            let customers = self.customers.iter_mut();
            join_all(customers.map(|it| Box::pin(it.place_plain_cart(market, pays)))).await;
        }
        Box::pin(market.judge()).await;
    }

    /// Waits until no hold will expire within a minute. Returns the ids of all holds.
    pub(crate) async fn come_to_rest(&self) -> Vec<String> {
        let (market, link) = (&self.market, &mut self.market.link());
        let ids = Vec::from_iter(market.record.borrow().holds.keys().cloned());
        let mut earlier = Vec::new();
        // An expiry can make an offer to a hold that was already read, so two passes must agree.
        wait_for("the brief holds end", SOON, async || {
            let mut open = Vec::new();
            for id in &ids {
                let hold = link.read(&hold_path(id)).await;
                if matches!(hold.text_of("state"), "held" | "waiting") {
                    agrees(hold.number_of("expires_in_ms") > 60_000, || hold.text.clone())?;
                    open.push(hold.number_of("revision"));
                }
            }
            agrees(std::mem::replace(&mut earlier, open) == earlier, || "a change".to_owned())
        })
        .await;
        Box::pin(market.judge()).await;
        ids
    }

    /// Checks that every placement so far repeats its outcome, and judges the cluster.
    pub(crate) async fn repeat_placements(&self) {
        let (market, link) = (&self.market, &mut self.market.link());
        let keys = Vec::from_iter(market.record.borrow().orders.keys().cloned());
        for key in keys {
            market.replay(link, &key).await;
        }
        // Marks rise with time, and a twin of this cluster starts from the earlier ones.
        let marks = Vec::from_iter(market.wares.iter().map(|ware| ware.borrow().mark));
        Box::pin(market.judge()).await;
        market.wares.iter().zip(marks).for_each(|(ware, mark)| ware.borrow_mut().mark = mark);
    }

    /// Judges the paused cluster that `report` describes, and continues the record from it.
    pub(crate) async fn judge_recovery(&mut self, safe: &SafeHolds, report: &Value) {
        let (market, link) = (&self.market, &mut self.market.link());
        let mut recovered = market.list_book(link).await;
        for at in 0..market.wares.len() {
            let (name, holds) = (market.name(at), market.list(link, at).await);
            let item = link.read(&format!("/v1/items/{name}")).await;
            assert_eq!(item.text_of("state"), "paused", "{}", item.text);
            let ordered = holds.iter().filter(|hold| !hold.is_part());
            recovered.extend(ordered.map(|hold| (hold.id.clone(), hold.clone())));
            let mut ware = market.wares[at].borrow_mut();
            // The last adjustments and raises may be lost.
            (ware.totals, ware.mark) = (BTreeSet::from([item.number_of("total")]), 0);
            ware.units_over = doubts_of(report, &name).filter_map(units_over).sum();
            ware.holds = holds;
        }
        if market.keeps_stock() {
            let wanted = market.read_wanted(link).await;
            let mut ware = market.wares[TRACKED].borrow_mut();
            assert!(ware.wanted.contains(&wanted), "the recovery has invented a count: {wanted}");
            ware.wanted.push(wanted);
        }
        let lost = market.record.borrow_mut().continue_from(recovered, safe, report);
        assert!(!lost.is_empty(), "the cuts have lost no hold");
        for id in lost.iter().take(20) {
            let answer = link.find(&hold_path(id)).await;
            assert_eq!(answer.status, 404, "a lost hold is found: {answer:?}");
        }
        market.is_paused.set(true);
        Box::pin(market.judge()).await;
        self.customers.iter_mut().for_each(|customer| customer.done.clear());
        for at in 0..market.wares.len() {
            self.assert_paused(at).await;
        }
    }

    /// Checks that the buckets of an item refuse new buyers.
    async fn assert_paused(&self, at: usize) {
        let (market, link) = (&self.market, &mut self.market.link());
        let has_regions = market.wares[at].borrow().shape == Shape::Regions;
        for n in 0..12 {
            let region = has_regions.then_some(["eu", "eu", "us"][n % 3]);
            let body = json!({"quantity": 1, "buyer": format!("early-{n}"), "region": region});
            let path = place_path(&market.name(at));
            let answer = link.insist(&Ask::post(path, "early", body)).await;
            assert_eq!(answer.slug(), "item-paused", "{answer:?}");
        }
    }

    /// Replaces the items that the recovery could not repair, and resumes the others.
    pub(crate) async fn resume(&mut self, report: &Value) {
        let (market, link) = (&self.market, &mut self.market.link());
        for at in 0..market.wares.len() {
            let name = market.name(at);
            let carts = report["broken_carts"].as_array().expect("a list");
            let missing = carts.iter().flat_map(|cart| cart["missing"].as_array()).flatten();
            // Each missing hold has one entry. The shop refunds its buyer.
            let refunds = missing.filter(|hold| hold["item"] == name).count();
            if doubts_of(report, &name).count() > refunds {
                market.note("replacement of an item in doubt");
                Box::pin(market.replace(at)).await;
            } else {
                market.define(link, at, &json!({})).await;
                link.enforce(&Ask::post(format!("/v1/items/{name}/resume"), "on", json!({}))).await;
            }
        }
        market.is_paused.set(false);
        self.operator.closes = true;
        let keys: Vec<String> = market.record.borrow().orders.keys().cloned().collect();
        for key in keys.iter().rev().take(80) {
            market.replay(link, key).await;
        }
    }
}

fn doubts_of<'a>(report: &'a Value, item: &'a str) -> impl Iterator<Item = &'a Value> {
    let doubts = report["left"]["doubts"].as_array().expect("a list");
    doubts.iter().filter(move |doubt| doubt["item"] == item)
}

fn units_over(doubt: &Value) -> Option<u64> {
    doubt["units_over"].as_u64()
}

impl Record {
    /// Checks that each recovered hold lies between its safe and its last state, and makes the
    /// recovered holds the record. Returns the ids of the lost holds.
    fn continue_from(
        &mut self,
        recovered: BTreeMap<String, SeenHold>,
        safe: &SafeHolds,
        report: &Value,
    ) -> Vec<String> {
        for before in safe.0.values() {
            let is_kept = |hold: &SeenHold| match before.state {
                HoldPhase::Sold | HoldPhase::Returned => {
                    hold.was_sold() && hold.sold <= before.sold && hold.shipped >= before.shipped
                }
                HoldPhase::Released => hold.state == HoldPhase::Released,
                HoldPhase::Waiting | HoldPhase::Held | HoldPhase::Expired => true,
            };
            let hold = recovered.get(&before.id);
            assert!(hold.is_some_and(is_kept), "the recovery has turned {before:?} into {hold:?}");
        }
        for hold in recovered.values() {
            let last = self.holds.get(&hold.id).filter(|last| last.reference == hold.reference);
            let last = last.unwrap_or_else(|| panic!("the recovery has invented {hold:?}"));
            let is_true_sale = !hold.was_sold() || (last.was_sold() && hold.sold >= last.sold);
            assert!(is_true_sale, "the recovery has invented a sale: {hold:?}, not {last:?}");
            assert!(hold.shipped <= last.shipped, "the recovery has shipped {hold:?}");
            let is_true_offer = hold.offered_at.is_none() || hold.offered_at == last.offered_at;
            assert!(is_true_offer, "the recovery has made an offer: {hold:?}, not {last:?}");
        }
        for cart in report["broken_carts"].as_array().expect("a list") {
            let own = &self.holds[cart["cart"].as_str().expect("an id")];
            let key = own.origin().0;
            let parts = (0..self.orders[key].wares.len()).filter_map(|at| self.hold_of(key, at));
            let is_sold = |it: &SeenHold| recovered.get(&it.id).is_some_and(SeenHold::was_sold);
            let sold: BTreeSet<bool> = parts.map(is_sold).collect();
            let is_split = sold.len() == 2 || self.orders[key].has_bundle;
            assert!(is_split, "a listed cart is not sold in part: {cart}");
            self.parted.insert(own.id.clone());
            self.broken.insert(key.to_owned());
        }
        for order in self.orders.values_mut() {
            if !matches!(&order.fate, Fate::Placed(id) if recovered.contains_key(id)) {
                order.fate = Fate::Forgotten;
            }
        }
        let ids = self.holds.keys().filter(|id| !recovered.contains_key(*id));
        let lost: Vec<String> = ids.cloned().collect();
        self.gone.extend(lost.iter().cloned());
        self.holds = recovered;
        lost
    }
}
