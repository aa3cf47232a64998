//! Changes of paid orders, and the list of orders to ship. Both need one shard.

use std::collections::BTreeMap;
use std::ops::Range;

use serde_json::{Value, json};

use super::checkout::Sale;
use super::goods::Good;
use super::parcels::Surrender;
use super::{DAY, OldCall, Year};
use crate::harness::verb_path;
use crate::workload::link::Ask;
use crate::workload::record::SeenHold;

/// A change as the shop's journal has it.
pub(super) struct JournalledChange {
    purchase: usize,
    ask: Ask,
    /// The places of its new lines in [`Year::sales`].
    added: Range<usize>,
    /// The number of the order's lines before the change.
    line_count: usize,
}

impl Year {
    /// Gives back one unit each of some lines, and buys others.
    pub(super) async fn change_order(&mut self) -> Option<()> {
        let purchase = self.pick_order(|lines| lines.iter().any(|it| it.units() > 0))?;
        let (mut lines, mut returns) = (self.purchases[purchase].lines(), Vec::new());
        lines.retain(|at| self.sales[*at].units() > 0 && self.dice.chance(50));
        for at in lines {
            let mut back = self.give_back(at);
            back["hold"] = json!(self.sales[at].hold.id);
            returns.push(back);
        }
        self.append_lines(purchase, returns).await.map(drop)
    }

    /// Changes each order since `first` in words that outlast a restore, which gives new ids. No
    /// seat comes back, because the file of paid sales could then have it twice.
    pub(super) async fn change_new_orders(&mut self, first: usize) -> Vec<JournalledChange> {
        let mut journal = Vec::new();
        for purchase in first..self.purchases.len() {
            if !self.is_kept_whole(&self.purchases[purchase]) {
                continue;
            }
            let mut lines = self.purchases[purchase].sales.clone();
            let counted = lines.find(|at| !self.sales[*at].good.is_named());
            let returns = Vec::from_iter(counted.map(|at| {
                let mut back = self.give_back(at);
                back["item"] = json!(self.sales[at].good.name());
                back
            }));
            journal.extend(self.append_lines(purchase, returns).await);
        }
        journal
    }

    /// Refunds one unit of a line. Returns the members that report it.
    fn give_back(&mut self, at: usize) -> Value {
        let Sale { good, payment, delivered, .. } = self.sales[at];
        let after_shipment = delivered > 0;
        let restocks = !(after_shipment && good.is_tracked() && self.dice.chance(40));
        self.payments[payment] -= 1;
        self.surrender(at, Surrender { units: 1, after_shipment, restocks })
    }

    /// Completes a change with up to two lines, which may need the units of its returns.
    async fn append_lines(
        &mut self,
        purchase: usize,
        returns: Vec<Value>,
    ) -> Option<JournalledChange> {
        let Sale { hold, payment, .. } = self.sales[self.purchases[purchase].sales.start].clone();
        let mut goods = self.pick_goods(2, &[]);
        goods.retain(|&(good, units)| {
            let own = self.units_of(good, |it| it.units() * u64::from(it.hold.buyer == hold.buyer));
            good.limit().is_none_or(|limit| own + units <= limit)
        });
        (goods.len() + returns.len() > 0).then_some(())?;
        let lines = Vec::from_iter(goods.iter().map(|it| self.naming_line(*it)));
        let ask = self.request("POST", String::new(), json!({"returns": returns, "lines": lines}));
        let (first, line_count) = (self.sales.len(), self.line_count(purchase));
        for bought in goods {
            self.payments[payment] += bought.1;
            let kept_until = self.kept_until(bought.0.retention());
            self.sales.push(Sale::new(bought, hold.clone(), payment, kept_until));
        }
        let added = first..self.sales.len();
        self.purchases[purchase].appended.extend(added.clone());
        let change = JournalledChange { purchase, ask, added, line_count };
        self.send_change(&change).await;
        Some(change)
    }

    /// Sends a change to the order's present id, and takes the ids of its new lines.
    pub(super) async fn send_change(&mut self, change: &JournalledChange) {
        let purchase = &self.purchases[change.purchase];
        let id = self.id_of(purchase).expect("an order");
        let until = purchase.kept_until.max(self.hour + DAY - 1);
        let mut ask = Ask { path: verb_path(&id, "change"), ..change.ask.clone() };
        if self.dice.chance(30) {
            ask = ask.in_batch(&[("op", "change"), ("hold", &id)]);
        }
        let order = SeenHold::of(&self.demand(&ask).await.body);
        assert_eq!((&order.id, order.lines.len()), (&id, self.line_count(change.purchase)));
        for sale in &mut self.sales[change.added.clone()] {
            sale.identify(&order.lines[change.line_count..]);
        }
        self.old_calls.push(OldCall { ask, until });
    }

    /// Returns the number of an order's lines, parts included.
    pub(super) fn line_count(&self, purchase: usize) -> usize {
        self.lines_of(&self.purchases[purchase]).iter().map(|it| it.good.contents().count()).sum()
    }

    /// Checks that the list has exactly the orders and the units that the shop must still send.
    pub(super) async fn judge_orders_to_ship(&mut self) {
        let path = "/v1/orders?unshipped=true&limit=7&consistency=linearizable";
        let orders = Vec::from_iter(self.link.pages(path, "orders").await.iter().map(SeenHold::of));
        assert!(orders.is_sorted_by_key(|it| &it.placed_at), "the oldest is not first: {orders:?}");
        let mut owed = BTreeMap::new();
        for purchase in &self.purchases {
            let Some(order) = self.id_of(purchase) else { continue };
            for sale in self.lines_of(purchase).into_iter().filter(|it| it.to_ship() > 0) {
                let ids = sale.parts.iter().chain([&sale.hold.id]);
                let units = sale.good.contents().map(|(_, each)| each * sale.to_ship());
                owed.entry(order.clone()).or_insert_with(BTreeMap::new).extend(ids.zip(units));
            }
        }
        for order in &orders {
            let due = order.lines.iter().filter(|it| it.to_ship > 0).map(|it| (&it.id, it.to_ship));
            assert_eq!(Some(due.collect()), owed.remove(&order.id), "the list has {order:?}");
        }
        assert!(owed.is_empty(), "the list lacks {owed:?}");
    }
}

impl Sale {
    /// Returns the units that the shipment of its order sends.
    pub(super) fn to_ship(&self) -> u64 {
        if self.good == Good::Voucher { 0 } else { self.owed }
    }
}
