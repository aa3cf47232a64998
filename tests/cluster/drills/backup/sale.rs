//! A cluster dies during a sale, after its backup has ended. The shop's own records are the judge:
//! of all that buyers have paid for, before and after the restore, no unit may exist twice.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::time::Duration;

use futures_util::future::join_all;
use serde_json::{Value, json};

use crate::backup::{Job, exits, report_of, serve, writing_to};
use crate::harness::{Answer, Fleet, Plan, SOON, pass, place_line, wait_for};

/// The node that serves each new directory.
const RESTORED: usize = 4;
/// Each item's tenant, name and total.
const ITEMS: [(&str, &str, u64); 5] = [
    ("default", "shirt", 120),
    ("default", "ticket", 120),
    ("default", "hall", 120),
    ("other", "shirt", 120),
    ("default", "lamp", 6),
];
const CART: usize = 4;

/// A placement and its answer. The buyer's name is also the key.
struct ShopOrder {
    tenant: &'static str,
    hold: Value,
}

/// The paid holds and lines, by tenant, item and buyer.
type Payments = BTreeMap<(&'static str, String, String), Value>;

/// A shop that sells through one node.
struct Shop {
    node: usize,
    paid: RefCell<Payments>,
    buyers: Cell<usize>,
}

impl Shop {
    async fn ask(&self, fleet: &Fleet, tenant: &str, line: &str, key: &str, body: Value) -> Answer {
        let (method, path) = line.split_once(' ').expect("a method and a path");
        let headers = [("Holdfast-Tenant", tenant), ("Idempotency-Key", key)];
        let body = Some(&body).filter(|body| !body.is_null());
        wait_for(line, SOON, async || {
            match fleet.caller(self.node).send(method, path, &headers, body).await {
                Ok(answer) if answer.status < 500 => Ok(answer),
                other => Err(format!("{other:?}")),
            }
        })
        .await
    }

    async fn stock_up(&self, fleet: &Fleet) {
        let rules = [
            json!({"total": 120}),
            json!({"total": 120, "buckets": 3}),
            json!({"total": 0}),
            json!({"total": 120}),
            json!({"total": 6, "limit_per_buyer": 1, "waiting": {}}),
        ];
        for ((tenant, item, _), mut body) in ITEMS.into_iter().zip(rules) {
            body["hold"] = json!({"ttl_ms": 600_000});
            let made = self.ask(fleet, tenant, &format!("PUT /v1/items/{item}"), "k", body).await;
            assert!(made.status < 300, "{made:?}");
        }
        let rows = ["1", "2", "3"].map(|row| json!({"row": row, "numbers": [1, 40]}));
        let line = "PUT /v1/items/hall/sections/a";
        assert!(self.ask(fleet, "default", line, "k", json!({"rows": rows})).await.status < 300);
    }

    /// Places an order for a new buyer. Returns `None` if the stock does not suffice.
    async fn place(&self, fleet: &Fleet, item: usize, mut body: Value) -> Option<ShopOrder> {
        let (tenant, item, _) = ITEMS[item];
        let buyer = format!("buyer-{}", self.buyers.replace(self.buyers.get() + 1));
        body["buyer"] = json!(buyer);
        let placed = self.ask(fleet, tenant, &place_line(item), &buyer, body).await;
        assert!(placed.status < 300 || placed.status == 409, "{placed:?}");
        (placed.status < 300).then_some(ShopOrder { tenant, hold: placed.body })
    }

    /// Places one unit of one of the first four items, or a cart of the first three.
    async fn order(&self, fleet: &Fleet, kind: usize) -> ShopOrder {
        let lines = ["ticket", "hall"].map(|item| json!({"item": item, "quantity": 1}));
        let placed = match kind {
            CART => self.place(fleet, 0, json!({"quantity": 1, "lines": lines})).await,
            item => self.place(fleet, item, json!({"quantity": 1})).await,
        };
        placed.expect("there is stock")
    }

    async fn change(&self, fleet: &Fleet, order: &ShopOrder, verb: &str) -> Answer {
        let line = format!("POST /v1/holds/{}/{verb}", order.hold["id"].as_str().expect("an id"));
        self.ask(fleet, order.tenant, &line, verb, json!({})).await
    }

    /// Confirms an order, and then takes the buyer's money.
    async fn pay(&self, fleet: &Fleet, order: &ShopOrder) {
        let sold = self.change(fleet, order, "confirm").await;
        assert_eq!(sold.status, 200, "{sold:?}");
        let lines = order.hold["lines"].as_array().into_iter().flatten();
        for part in lines.chain([&order.hold]) {
            let [item, buyer] = [&part["item"], &order.hold["buyer"]];
            let [item, buyer] = [item, buyer].map(|it| it.as_str().expect("text").to_owned());
            self.paid.borrow_mut().insert((order.tenant, item, buyer), part.clone());
        }
    }

    /// Sells all kinds at once until `end`, which abandons the requests that are under way.
    async fn sell_until(&self, fleet: &Fleet, pause: Duration, end: impl Future<Output = ()>) {
        let buyer = async |kind| {
            for _ in 0..20 {
                self.pay(fleet, &self.order(fleet, kind).await).await;
                pass(pause).await;
            }
        };
        let buyers = async {
            join_all((0..=CART).map(|kind| Box::pin(buyer(kind)))).await;
            std::future::pending().await
        };
        tokio::select! {
            () = Box::pin(end) => {}
            () = buyers => {}
        }
    }

    /// Lists the held holds and carts of an item.
    async fn held(&self, fleet: &Fleet, item: usize) -> Vec<ShopOrder> {
        let (tenant, item, _) = ITEMS[item];
        let line = format!("GET /v1/holds?item={item}&state=held&limit=1000");
        let page = self.ask(fleet, tenant, &line, "k", Value::Null).await;
        let holds = page.body["holds"].as_array().expect("a list").iter();
        let own = holds.filter(|hold| !hold["cart"].is_string());
        own.map(|hold| ShopOrder { tenant, hold: hold.clone() }).collect()
    }

    /// Ends the old holds as their expiry would, resumes the items, and sells every unit.
    async fn sell_out(&self, fleet: &Fleet, dir: &str) {
        for item in 0..ITEMS.len() {
            for order in self.held(fleet, item).await {
                assert_eq!(self.change(fleet, &order, "release").await.status, 200);
            }
        }
        let url = fleet.url(self.node);
        let resumed =
            report_of(fleet, &format!("item resume --from {dir}.resume.csv --url {url}"), 0);
        assert_eq!(resumed["resumed"], ITEMS.len(), "{resumed}");
        for (at, (tenant, item, total)) in ITEMS.into_iter().enumerate() {
            wait_for(&format!("{item} is sold out"), SOON, async || {
                for offer in self.held(fleet, at).await {
                    self.pay(fleet, &offer).await;
                }
                for quantity in if item == "lamp" { &[1][..] } else { &[10, 1] } {
                    while let Some(order) =
                        self.place(fleet, at, json!({"quantity": quantity})).await
                    {
                        self.pay(fleet, &order).await;
                    }
                }
                let line = format!("GET /v1/items/{item}/audit");
                let audit = self.ask(fleet, tenant, &line, "k", Value::Null).await;
                if audit.number_of("sold") == total { Ok(()) } else { Err(audit.text) }
            })
            .await;
        }
        exits(fleet, &format!("audit --url {url}"), 0);
    }

    /// Returns the file for `--sales`.
    fn sales_file(&self) -> String {
        let row = |((tenant, item, buyer), hold): (&(_, _, _), &Value)| {
            let (quantity, seats) = (&hold["quantity"], seats_of(hold).join(" "));
            format!("{tenant},{item},{buyer},{buyer},{quantity},{seats}\n")
        };
        let rows: String = self.paid.borrow().iter().map(row).collect();
        format!("tenant,item,buyer,key,quantity,seats\n{rows}")
    }

    /// Lists the items with more paid units than exist, and a seat that has two buyers.
    fn sold_twice(&self) -> Vec<String> {
        let (paid, mut found) = (self.paid.borrow(), Vec::new());
        for (tenant, item, total) in ITEMS {
            let own = paid.iter().filter(|(key, _)| key.0 == tenant && key.1 == item);
            let units: u64 = own.filter_map(|(_, hold)| hold["quantity"].as_u64()).sum();
            found.extend((units > total).then(|| format!("{units} of {item} of {tenant}")));
        }
        let mut seats = BTreeSet::new();
        found.extend(paid.values().flat_map(seats_of).find(|seat| !seats.insert(seat.clone())));
        found
    }
}

fn seats_of(hold: &Value) -> Vec<String> {
    serde_json::from_value(hold["units"].clone()).unwrap_or_default()
}

/// Runs a sale in which the job and node 3 die first, and the other nodes later.
async fn sale_with_disaster(fleet: &mut Fleet) -> Shop {
    let shop = Shop { node: 1, paid: RefCell::default(), buyers: Cell::new(0) };
    shop.stock_up(fleet).await;
    let mut job = Job::follow(fleet, "").await;
    let (mut open, mut lamps) = (Vec::new(), Vec::new());
    for kind in (0..=CART).chain(0..=CART) {
        open.push(shop.order(fleet, kind).await);
    }
    for _ in 0..10 {
        let order = json!({"quantity": 1, "wait_ms": 600_000});
        lamps.push(shop.place(fleet, 4, order).await.expect("a hold or a wait"));
    }
    shop.pay(fleet, &lamps[0]).await;
    fleet.settle().await;
    shop.sell_until(fleet, Duration::from_millis(80), async { drop(job.catch_up().await) }).await;
    drop(job);
    fleet.kill(3);

    // The backup shows these as held, and the seventh buyer of a lamp as waiting.
    for order in open[..=CART].iter().chain(&lamps[1..3]) {
        shop.pay(fleet, order).await;
    }
    assert_eq!(shop.change(fleet, &lamps[5], "release").await.status, 200);
    shop.pay(fleet, &lamps[6]).await;
    let wanted = shop.paid.borrow().len() + 50;
    let enough = wait_for("more sales", SOON, async || {
        let paid = shop.paid.borrow().len();
        if paid >= wanted { Ok(()) } else { Err(format!("{paid} of {wanted}")) }
    });
    shop.sell_until(fleet, Duration::from_millis(5), enough).await;
    fleet.kill_all(&[1, 2]);
    shop
}

#[tokio::test]
async fn no_unit_has_two_buyers_after_a_restore_or_a_recovery_with_the_paid_sales() {
    let mut fleet = Fleet::start(Plan::new(3, 3).by_item().spares(1)).await;
    let before = Box::pin(sale_with_disaster(&mut fleet)).await;
    fs::write(fleet.dir().join("paid.csv"), before.sales_file()).expect("written");
    for (dir, source) in [
        ("restored", "restore backup --sales paid.csv"),
        ("recovered", "recover n3/data --sales paid.csv"),
        ("oversold", "restore backup"),
    ] {
        // A cart that the mark has split needs a decision unless the file has its lines.
        let line = writing_to(dir, source);
        let dry = report_of(&fleet, source, 4);
        let is_in_doubt = dir == "oversold" && dry["left"]["doubts"][0].is_object();
        let report = report_of(&fleet, &line, if is_in_doubt { 4 } else { 0 });
        if is_in_doubt {
            let resume_file = fleet.dir().join("restored.resume.csv");
            fs::copy(resume_file, fleet.dir().join("oversold.resume.csv")).expect("copied");
        }
        serve(&mut fleet, RESTORED, dir).await;
        let shop = Shop { node: RESTORED, paid: before.paid.clone(), buyers: Cell::new(1_000) };
        Box::pin(shop.sell_out(&fleet, dir)).await;
        fleet.kill(RESTORED);
        let (twice, sales) = (shop.sold_twice(), &report["sales"]);
        println!("{dir}: {sales}; sold twice: {twice:?}");
        if dir == "oversold" {
            assert_eq!(twice.len(), ITEMS.len() + 1, "the judge misses lost sales: {twice:?}");
        } else {
            assert_eq!(twice, [""; 0], "{report}");
            let counts = ["known", "confirmed", "placed"].map(|name| sales[name].as_u64().unwrap());
            assert!(!counts.contains(&0), "{sales}");
            assert_eq!(counts.iter().sum::<u64>(), before.paid.borrow().len() as u64, "{sales}");
        }
    }
}
