//! The loss of the cluster some sales after its backup, and the steps of `docs/deploy/backup.md`.

use std::collections::BTreeSet;
use std::fs;

use serde::Deserialize;
use serde_json::{Value, json};

use super::checkout::{Purchase, Sale};
use super::goods::Good;
use super::{Chore, Year};
use crate::backup::{command_in, serve};
use crate::harness::finish;
use crate::sales::{Accountant, read_rows};
use crate::workload::link::Ask;

/// The way in which the new cluster learns of the sales that the backup lacks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PaidSales {
    /// `restore --sales`.
    File,
    /// `POST /v1/items/{item}/sales`, and `POST /v1/sales` for an order.
    Route,
}

impl Year {
    /// Takes a backup, trades on, loses every node, and reopens on one node.
    pub(crate) async fn burn_down(&mut self, way: PaidSales) {
        self.work(&[Chore::Deliver]).await;
        let (first, calls) = (self.purchases.len(), self.old_calls.len());
        // A row without a new reference may be a line whose cart or order is forgotten.
        let has_orphan = |it: &&Purchase| {
            let has_lines = self.sales[it.sales.clone()].iter().any(|it| it.hold.cart.is_some());
            way == PaidSales::File && has_lines && it.kept_until < self.hour
        };
        let mut spared: Vec<_> =
            self.purchases.iter().filter(has_orphan).map(|it| it.buyer.clone()).collect();
        let [exchanged, swapped] = [(); 2].map(|()| {
            let fits = |sale: &Sale| sale.delivered == 0 && !spared.contains(&sale.hold.buyer);
            let at = self.pick_for_exchange(fits)?;
            spared.push(self.sales[at].hold.buyer.clone());
            Some(at)
        });
        // The backup has two sales of the list, a held cart, a held order and a waiting buyer.
        self.work(&[Chore::Sell, Chore::SellOrder]).await;
        let held = self.fill_basket(3).await.expect("the shop has stock");
        let taken = [&held.goods[..], &[(Good::Lamp, 0)]].concat();
        let mut order = self.fill_order(&taken).await.expect("the shop has stock");
        let has_lamps = held.goods.iter().any(|it| it.0 == Good::Lamp);
        let waiting = if has_lamps { None } else { self.join_list().await };
        self.run(&format!("backup --to backup-{}", self.hour));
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
        self.work(&[Chore::Sell, Chore::Sell, Chore::SellCart, Chore::SellCart]).await;
        self.work(&[Chore::SellOrder, Chore::SellOrder]).await;
        self.work(&[Chore::Ship, Chore::Ship, Chore::Ship]).await;
        let miscount = self.count_sheet(Good::Lamp, 1_000).await;
        self.old_calls.truncate(calls);

        let paid = self.purchases[first..].to_vec();
        Box::pin(self.restore(&paid, way)).await;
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

    /// Runs a command under the cluster's clock. It may list items in doubt. Returns its output.
    fn run(&self, line: &str) -> String {
        let finished = finish(command_in(&self.fleet, line).envs(self.clock.environment()));
        println!("{line}: {}", finished.output());
        assert!(matches!(finished.code, Some(0 | 4)), "{line}: {}", finished.output());
        finished.output()
    }

    /// Replaces the cluster by its backup and the paid sales, and finds their holds.
    async fn restore(&mut self, paid: &[Purchase], way: PaidSales) {
        self.fleet.kill_all(&self.fleet.running());
        let new = format!("new-{}", self.hour);
        let mut line = format!("restore backup-{} --to {new} --accept-loss --yes", self.hour);
        if way == PaidSales::File {
            fs::write(self.fleet.dir().join("paid.csv"), self.file_of(paid)).expect("written");
            line += " --sales paid.csv";
        }
        let advice = self.run(&line);
        serve(&mut self.fleet, 1, &new).await;
        if way == PaidSales::File && advice.contains("could not be recorded") {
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

    fn file_of(&self, paid: &[Purchase]) -> String {
        let mut file =
            "item,buyer,key,quantity,seats,replaces,returns,as_order,order_reference\n".to_owned();
        for Purchase { placement, buyer, sales, number, .. } in paid {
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
                let (key, units) = (&placement.key, sale.units());
                file += &format!("{item},{buyer},{key},{units},{seats},{old},{given},{order}\n");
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
