//! The loss of the cluster a day after its backup, and the steps of `docs/operating/backup.md`.

use std::collections::BTreeSet;
use std::fs;

use jiff::{SignedDuration, Timestamp};
use serde::Deserialize;
use serde_json::{Value, json};

use super::callbacks::RefundedOrder;
use super::checkout::{Purchase, Sale};
use super::goods::Good;
use super::{Chore, DAY, Year};
use crate::backup::{command_in, serve};
use crate::harness::finish;
use crate::sales::{Accountant, read_rows};
use crate::workload::link::Ask;

/// The hours from a backup to the fire. The receipts in the backup end meanwhile.
pub(crate) const BACKUP_AGE: u64 = DAY + 4;

/// The way in which the new cluster learns of the sales that the backup lacks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PaidSales {
    /// `restore --sales`.
    File,
    /// `POST /v1/items/{item}/sales`, and `POST /v1/sales` for an order. `sales record` ends the
    /// refunded keys.
    Route,
}

impl Year {
    /// Takes a backup, trades on for a day, loses every node, and reopens on one node.
    pub(crate) async fn burn_down(&mut self, way: PaidSales) {
        self.work(&[Chore::Deliver]).await;
        let (first, calls) = (self.purchases.len(), self.old_calls.len());
        let [exchanged, swapped] = self.pick_lost_exchanges(way);
        let refunds = self.refunds.len();
        // The backup has two sales of the list, a held cart, two unpaid orders and a waiting buyer.
        self.work(&[Chore::Sell, Chore::SellOrder]).await;
        let expired = self.expired_order().await.expect("the shop has stock");
        let ordered = self.pick_goods(2, &[(Good::Lamp, 0), (Good::Voucher, 0)]);
        let held = self.fill_basket_beside(3, &ordered).await.expect("the shop has stock");
        let mut order = self.place_order(ordered, json!({})).await;
        let has_lamps = held.goods.iter().any(|it| it.0 == Good::Lamp);
        let waiting = if has_lamps { None } else { self.join_list().await };
        self.run(&format!("backup --to backup-{}", self.hour + BACKUP_AGE));
        let shipped: Vec<u64> = self.sales.iter().map(|sale| sale.shipped).collect();
        self.stock.values_mut().for_each(|stock| stock.opening_shelf = stock.shelf);

        let delivery = self.deliver(Good::Lamp, self.lamps_needed()).await;
        for basket in [held].into_iter().chain(waiting) {
            self.pay(basket).await;
        }
        if self.shards == 1 {
            order = Box::pin(self.edit(order)).await;
        }
        self.pay(order).await;
        if let Some(at) = swapped.filter(|_| self.shards == 1) {
            self.exchange_for_any_item(at).await;
        }
        if let Some(at) = exchanged {
            self.exchange_some_of(at).await;
        }
        Box::pin(self.refund_expired(expired)).await;
        self.work(&[Chore::Sell, Chore::SellCart, Chore::SellOrder, Chore::RefundUnplaced]).await;
        let changes = Box::pin(self.change_new_orders(first)).await;
        self.hour += BACKUP_AGE;
        self.restart_at(self.hour).await;
        self.work(&[Chore::Sell, Chore::SellCart, Chore::RefundLate, Chore::SellOrder]).await;
        self.work(&[Chore::Ship, Chore::Ship, Chore::Ship]).await;
        let miscount = self.count_sheet(Good::Lamp, 1_000).await;
        self.old_calls.truncate(calls);

        let (paid, refunded) = (self.purchases[first..].to_vec(), self.refunds[refunds..].to_vec());
        Box::pin(self.restore(&paid, &refunded, way)).await;
        for change in &changes {
            self.send_change(change).await;
        }
        self.send_late(&miscount).await;
        self.demand(&delivery).await;
        for at in 0..self.sales.len() {
            if self.sales[at].shipped > shipped.get(at).copied().unwrap_or(0) {
                self.report_shipment(at).await;
            }
        }
        self.send_late(&miscount).await;
        for good in self.goods(|_| true) {
            self.link.enforce(&self.request("POST", good.path("/resume"), json!({}))).await;
        }
        Box::pin(self.repeat_calls()).await;
    }

    /// Picks sales of two buyers that the cluster must still remember after the fire.
    fn pick_lost_exchanges(&mut self, way: PaidSales) -> [Option<usize>; 2] {
        let fire = self.hour + BACKUP_AGE;
        // A row without a new reference may be a line whose cart is forgotten.
        let has_orphan = |it: &&Purchase| {
            let has_lines = self.sales[it.sales.clone()].iter().any(|it| it.hold.cart.is_some());
            way == PaidSales::File && has_lines && !self.is_kept_whole(it) && it.kept_until < fire
        };
        let mut spared: Vec<_> =
            self.purchases.iter().filter(has_orphan).map(|it| it.buyer.clone()).collect();
        [(); 2].map(|()| {
            let lasts = |sale: &Sale| sale.kept_until >= fire || sale.awaits_parcel();
            let fits =
                |it: &Sale| it.delivered == 0 && lasts(it) && !spared.contains(&it.hold.buyer);
            let at = self.pick_for_exchange(fits)?;
            spared.push(self.sales[at].hold.buyer.clone());
            Some(at)
        })
    }

    /// Runs a command under the cluster's clock. It may list items in doubt. Returns its output.
    fn run(&self, line: &str) -> String {
        let finished = finish(command_in(&self.fleet, line).envs(self.clock.environment()));
        println!("{line}: {}", finished.output());
        assert!(matches!(finished.code, Some(0 | 4)), "{line}: {}", finished.output());
        finished.output()
    }

    /// Replaces the cluster by its backup and the paid sales, and finds their holds.
    async fn restore(&mut self, paid: &[Purchase], refunded: &[RefundedOrder], way: PaidSales) {
        self.fleet.kill_all(&self.fleet.running());
        let new = format!("new-{}", self.hour);
        let mut line = format!("restore backup-{} --to {new} --accept-loss --yes", self.hour);
        let file = self.file_of(if way == PaidSales::File { paid } else { &[] }, refunded);
        fs::write(self.fleet.dir().join("paid.csv"), file).expect("written");
        line += if way == PaidSales::File { " --sales paid.csv" } else { " --no-sales" };
        let advice = self.run(&line);
        serve(&mut self.fleet, 1, &new).await;
        if way == PaidSales::Route {
            let last_order = paid.iter().rfind(|it| it.number.is_some()).map(|it| &it.placement);
            for placement in refunded.iter().map(|it| &it.placement).chain(last_order) {
                self.is_pending(placement).await;
            }
        }
        if way == PaidSales::Route || advice.contains("could not be recorded") {
            self.run("sales record --from paid.csv");
        }
        self.workload.turn_to(vec![self.fleet.http(1)]);
        self.link = self.workload.market.link();
        for purchase in paid {
            if way == PaidSales::Route {
                let sale = self.sale_of(purchase);
                let (first, again) = (self.demand(&sale).await, self.demand(&sale).await);
                assert_eq!((again.status, again.text_of("id")), (200, first.text_of("id")));
            }
            let mut holds = self.link.holds(&format!("buyer={}&state=sold", purchase.buyer)).await;
            let earlier = &self.sales[..purchase.sales.start];
            holds.retain(|hold| earlier.iter().all(|sale| sale.hold.id != hold.id));
            holds.retain(|hold| earlier.iter().all(|sale| !sale.parts.contains(&hold.id)));
            for sale in &mut self.sales[purchase.sales.clone()] {
                let seats = BTreeSet::from_iter(sale.hold.seats().to_vec());
                sale.identify(&holds);
                assert_eq!(seats, BTreeSet::from_iter(sale.hold.seats().to_vec()), "{sale:?}");
            }
        }
        if self.has_version_7 {
            self.open_books(&new);
        }
    }

    fn file_of(&self, paid: &[Purchase], refunded: &[RefundedOrder]) -> String {
        let mut file = "item,buyer,key,quantity,seats,replaces,returns,as_order,order_reference,\
                        checkout_paid_at,checkout_refunded\n"
            .to_owned();
        let now = Timestamp::now();
        let time_of =
            |hour: &u64| format!("{:.0}", now + SignedDuration::from_hours(hour.cast_signed()));
        for RefundedOrder { placement: Ask { key, body, .. }, goods, hour } in refunded {
            let member = |name| body.as_ref().and_then(|it| it[name].as_str()).unwrap_or_default();
            let ([buyer, number], time) = (["buyer", "reference"].map(member), time_of(hour));
            for (item, units) in goods.iter().map(|(good, units)| (good.name(), units)) {
                file += &format!("{item},{buyer},{key},{units},,,,yes,{number},{time},yes\n");
            }
        }
        for Purchase { placement, buyer, sales, number, hour, .. } in paid {
            // The last order is not marked as one, so its lines return as separate sales.
            let number = number.as_ref().filter(|_| sales.end < self.sales.len());
            let order = number.map_or(",".to_owned(), |number| format!("yes,{number}"));
            let body = placement.body.as_ref().expect("a placement");
            let returns = &body["returns"];
            let old = returns["hold"].as_str().or(body["replaces"].as_str()).unwrap_or_default();
            let seats = Vec::<String>::deserialize(&returns["units"]).unwrap_or_default();
            let given = returns["quantity"].as_u64().map_or(seats.join(" "), |it| it.to_string());
            for sale in &self.sales[sales.clone()] {
                let (item, seats) = (sale.good.name(), sale.hold.seats().join(" "));
                let (key, units) = (&placement.key, sale.hold.quantity);
                file += &format!("{item},{buyer},{key},{units},{seats},{old},{given},{order}");
                file += &format!(",{},no\n", time_of(hour));
            }
        }
        file
    }

    /// Returns the lost placement as a paid sale. It names the seats that the buyer has got.
    fn sale_of(&self, purchase: &Purchase) -> Ask {
        let (mut ask, sales) = (purchase.placement.clone(), &self.sales[purchase.sales.clone()]);
        let is_order = purchase.number.is_some();
        ask.path = if is_order { "/v1/sales".to_owned() } else { sales[0].good.path("/sales") };
        let body: &mut Value = ask.body.as_mut().expect("a placement");
        for (at, sale) in sales.iter().enumerate().filter(|it| it.1.good.is_named()) {
            let line = at.checked_sub(usize::from(!is_order));
            let part = if let Some(line) = line { &mut body["lines"][line] } else { &mut *body };
            part["units"] = json!(sale.hold.units);
        }
        ask
    }

    /// Begins new books with the opening balance that the restore has written.
    fn open_books(&mut self, new: &str) {
        self.accountant.rows = read_rows(&self.fleet.dir().join(format!("{new}.books.csv")), b',');
        let balance = |item: String| (item.clone(), self.accountant.units_of(&item));
        self.opening_balance = self.item_names().into_iter().map(balance).collect();
        self.accountant = Accountant::new(&self.fleet, &format!("books-{new}"));
        self.accountant.export("--accept-gap", 0);
    }
}
