//! The workload's part of schema version 6: a tracked item with its counts, and a bundle that
//! includes it. Customers then also ship and replace holds of every item.
//!
//! Parts have no reference, so they stay out of the record. They are judged by their bundles.

use std::cell::RefCell;
use std::collections::BTreeMap;

use serde_json::json;

use super::catalog::{self, BUNDLE, TRACKED};
use super::link::{Ask, Link};
use super::record::{HoldPhase, SeenHold};
use super::{Market, Workload};

impl Workload {
    /// Adds the items and requests that need schema version 6.
    pub(crate) async fn keep_stock(&mut self) {
        self.market.wares.extend(catalog::kept_wares().map(RefCell::new));
        for at in [TRACKED, BUNDLE] {
            Box::pin(self.market.create(at)).await;
        }
    }
}

impl Market {
    pub(super) fn keeps_stock(&self) -> bool {
        self.wares.len() > TRACKED
    }

    /// Reports a shelf and an allowance that leave `spare` units beyond the promised ones.
    pub(super) async fn count(&self, link: &mut Link, spare: i64, allowance: i64) {
        let item = format!("/v1/items/{}", self.name(TRACKED));
        let read = link.read(&format!("{item}/availability")).await;
        let [held, sold, shipped] = ["held", "sold", "shipped"].map(|name| read.number_of(name));
        let wanted = (held + sold).cast_signed() + spare;
        let on_hand = wanted - allowance - shipped.cast_signed();
        let body = json!({"on_hand": on_hand, "shipped": shipped, "allowance": allowance});
        let key = self.record.borrow_mut().fresh_key();
        let if_match = Some(format!("\"{}\"", read.number_of("revision")));
        let count = Ask { if_match, ..Ask::post(format!("{item}/adjustments"), &key, body) };
        let total = link.enforce(&count).await.number_of("total");
        let mut ware = self.wares[TRACKED].borrow_mut();
        ware.totals = [total].into();
        ware.wanted.push(wanted);
    }

    /// Counts, and checks that the customers' next steps get no unit that the shelf lacks.
    pub(super) async fn take_stock(&self, link: &mut Link, steps: u64, spare: i64, allowance: i64) {
        self.count(link, spare, allowance).await;
        let taken = |holds: Vec<SeenHold>| holds.iter().map(SeenHold::taken).sum::<u64>();
        let before = taken(self.list(link, TRACKED).await).cast_signed();
        self.wait_steps(steps).await;
        let after = taken(self.list(link, TRACKED).await).cast_signed();
        let ware = self.wares[TRACKED].borrow();
        assert!(after <= before || Some(&after) <= ware.wanted.last(), "{after} of {ware:?}");
        self.note("count");
    }

    /// Reads the tracked item's shelf, shipped units and allowance as one sum.
    pub(super) async fn read_wanted(&self, link: &mut Link) -> i64 {
        let read = link.read(&format!("/v1/items/{}/availability", self.name(TRACKED))).await;
        let figure = |name: &str| read.body[name].as_i64().expect("a figure of a tracked item");
        figure("on_hand") + figure("shipped") + figure("allowance")
    }

    /// Checks the tracked item's figures, and that each cart has as many parts as bundles.
    pub(super) async fn judge_stock_keeping(&self, link: &mut Link) -> Result<(), String> {
        let wanted = self.read_wanted(link).await;
        let (tracked, bundle) = (self.wares[TRACKED].borrow(), self.wares[BUNDLE].borrow());
        assert_eq!(Some(&wanted), tracked.wanted.last(), "the shelf of {}", tracked.name);
        let mut carts = BTreeMap::<&str, [u64; 2]>::new();
        let parts = tracked.holds.iter().filter(|hold| hold.is_part());
        for hold in bundle.holds.iter().chain(parts) {
            carts.entry(hold.cart_id()).or_default()[usize::from(hold.is_part())] += hold.taken();
        }
        let record = self.record.borrow();
        carts.retain(|cart, [bundles, parts]| bundles != parts && !record.parted.contains(*cart));
        if carts.is_empty() { Ok(()) } else { Err(format!("bundles and parts differ: {carts:?}")) }
    }
}

/// Checks that every successor's predecessor has given its units back, also after a recovery.
pub(super) fn judge_successors(listed: &BTreeMap<&str, &SeenHold>) {
    for hold in listed.values() {
        let Some(id) = &hold.replaces else { continue };
        let old = listed.get(id.as_str());
        let has_given_back = old.is_some_and(|old| {
            old.state == HoldPhase::Released || (old.was_sold() && old.sold < old.quantity)
        });
        assert!(has_given_back, "half a replacement: {old:?} before {hold:?}");
    }
}
