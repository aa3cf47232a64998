//! The shop's shelves, and its reports about them: deliveries, counts, allowances and moves.

use serde_json::{Value, json};

use super::checkout::Sale;
use super::goods::Good;
use super::{DAY, OldCall, Year};
use crate::workload::link::Ask;

/// The shop orders more of an item when fewer units than this are free.
const REORDER_LEVEL: u64 = 10;

/// The truth about one item.
#[derive(Debug, Default)]
pub(super) struct Stock {
    /// The units in the house, including the sold ones that have not left.
    pub(super) shelf: u64,
    pub(super) allowance: i64,
    /// The units that were broken, stolen or sent to another warehouse.
    pub(super) lost: u64,
    /// The shelf in the last restored backup, where the movements begin.
    pub(super) opening_shelf: u64,
}

impl Stock {
    pub(super) fn lose(&mut self, units: u64) {
        self.shelf -= units;
        self.lost += units;
    }
}

impl Year {
    pub(super) fn stock_of(&mut self, good: Good) -> &mut Stock {
        self.stock.get_mut(&good).expect("an item of the shop")
    }

    /// Sums a figure over all sales of an item, alone and in bundles.
    pub(super) fn units_of(&self, good: Good, figure: impl Fn(&Sale) -> u64) -> u64 {
        self.sales.iter().map(|sale| sale.good.share_of(good) * figure(sale)).sum()
    }

    /// Returns an item's own units beyond its promises. The figure is negative if it is short.
    pub(super) fn spare(&self, good: Good) -> i64 {
        let Stock { shelf, allowance, .. } = self.stock[&good];
        shelf.cast_signed() + allowance - self.units_of(good, |sale| sale.owed).cast_signed()
    }

    /// Returns the units that the shop can still promise.
    pub(super) fn free(&self, good: Good) -> u64 {
        let allowed = |(part, each)| self.spare(part).max(0).cast_unsigned() / each;
        good.contents().map(allowed).min().expect("an item contains itself")
    }

    fn adjustment(&self, good: Good, body: Value) -> Ask {
        self.request("POST", good.path("/adjustments"), body)
    }

    async fn report(&mut self, ask: Ask) {
        self.demand(&ask).await;
        self.old_calls.push(OldCall { ask, until: self.hour + DAY - 1 });
    }

    /// Receives goods. Returns the report of that.
    pub(super) async fn deliver(&mut self, good: Good, units: u64) -> Ask {
        self.stock_of(good).shelf += units;
        let delivery = self.adjustment(good, json!({"delta": units, "reason": "delivery"}));
        self.report(delivery.clone()).await;
        delivery
    }

    pub(super) async fn replenish(&mut self) -> Option<()> {
        let is_ordered = |it: Good| it.parts().is_empty() && !it.is_named() && it != Good::Lamp;
        let scarce = self.goods(|good| is_ordered(good) && self.free(good) < REORDER_LEVEL);
        for good in &scarce {
            self.deliver(*good, REORDER_LEVEL).await;
        }
        scarce.first().map(drop)
    }

    /// Reads an item's figures, and returns the report of a count that finds `on_hand` units.
    pub(super) async fn count_sheet(&mut self, good: Good, on_hand: u64) -> Ask {
        let read = self.link.read(&good.path("/availability")).await;
        let body = json!({"on_hand": on_hand, "shipped": read.number_of("shipped")});
        let if_match = Some(format!("\"{}\"", read.number_of("revision")));
        Ask { if_match, ..self.adjustment(good, body) }
    }

    pub(super) async fn count(&mut self, good: Good) {
        let sheet = self.count_sheet(good, self.stock[&good].shelf).await;
        self.demand(&sheet).await;
    }

    /// Sends a count that may be outdated. The figures show whether it was right to accept it.
    pub(super) async fn send_late(&mut self, sheet: &Ask) {
        let answer = self.link.insist(sheet).await;
        println!("hour {}: a late count gets {}: {sheet:?}", self.hour, answer.status);
        assert!(matches!(answer.status, 200 | 412), "{sheet:?}: {}", answer.text);
    }

    pub(super) async fn count_after_theft(&mut self) -> Option<()> {
        let good = self.choose(&self.goods(Good::is_tracked))?;
        let stolen = self.dice.below(4).min(self.stock[&good].shelf);
        self.stock_of(good).lose(stolen);
        self.count(good).await;
        Some(())
    }

    /// Counts two units too many, and counts again. The first count arrives last.
    pub(super) async fn recount(&mut self) -> Option<()> {
        let good = self.choose(&self.goods(Good::is_tracked))?;
        let miscount = self.count_sheet(good, self.stock[&good].shelf + 2).await;
        self.count(good).await;
        self.send_late(&miscount).await;
        Some(())
    }

    /// After the figures are read, one parcel comes back and is counted, and another leaves.
    pub(super) async fn count_across_parcels(&mut self) -> Option<()> {
        let back = self.pick_sale(|sale| sale.good.is_tracked() && sale.delivered > 0)?;
        let good = self.sales[back].good;
        let out = self.pick_sale(|sale| sale.good == good && sale.owed > 0)?;
        let mut sheet = self.count_sheet(good, 0).await;
        self.refund(back, 1, true).await;
        sheet.body.as_mut()?["on_hand"] = json!(self.stock[&good].shelf);
        if self.ship_some_of(out).await.is_some() {
            self.send_late(&sheet).await;
        }
        Some(())
    }

    /// Allows pre-orders of mugs, and then withdraws most of the allowance or keeps safety stock.
    pub(super) async fn offer_pre_orders(&mut self) -> Option<()> {
        for allowance in [50, *self.dice.pick(&[-2, 0, 5])] {
            let sheet = self.count_sheet(Good::Mug, 0).await;
            self.report(Ask { body: Some(json!({"allowance": allowance})), ..sheet }).await;
            self.stock_of(Good::Mug).allowance = allowance;
        }
        Some(())
    }

    /// As [`Year::move_cups`], with both ends of the move in one request.
    pub(super) async fn move_cups_at_once(&mut self) -> Option<()> {
        let (from, to) = *self.dice.pick(&[(Good::Cup, Good::FarCup), (Good::FarCup, Good::Cup)]);
        let free = self.free(from);
        let [too_many, two] = [free.cast_signed() + 1, 2].map(|units| {
            let body = crate::orders::moving(units, &from.name(), &to.name());
            self.request("POST", "/v1/adjustments".to_owned(), body)
        });
        self.is_refused(&too_many, 1, from).await;
        self.judge_figures("a refused move").await;
        (free >= 2).then(|| self.stock_of(from).lose(2))?;
        self.stock_of(to).shelf += 2;
        self.report(two).await;
        Some(())
    }

    /// Tries to move one cup more than are free, and then moves two.
    pub(super) async fn move_cups(&mut self) -> Option<()> {
        let (from, to) = *self.dice.pick(&[(Good::Cup, Good::FarCup), (Good::FarCup, Good::Cup)]);
        let free = self.free(from);
        let [too_many, two] = [free + 1, 2].map(|units| {
            let delta = -units.cast_signed();
            self.adjustment(from, json!({"delta": delta, "only_free": true, "reason": "van"}))
        });
        let answer = self.link.insist(&too_many).await;
        assert_eq!(answer.slug(), "stock-committed", "a promised cup moves: {}", answer.text);
        (free >= 2).then(|| self.stock_of(from).lose(2))?;
        self.report(two).await;
        self.deliver(to, 2).await;
        Some(())
    }
}
