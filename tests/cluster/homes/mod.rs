//! Clusters with one home for each tenant: `--shop` and `holdfast regroup`. The slow cases are in
//! `drills/twins.rs` and `drills/power_cuts/regroup.rs`, and old data in `formats/regroup.rs`.

mod founding;
mod orders;
mod pauses;
mod regroup;

use holdfast_ledger::{HomeRule, Homes, NameRef};
use serde_json::{Value, json};

use crate::access::{Call, call};
use crate::backup::{exits, serve};
use crate::harness::{Answer, Fleet, SOON, place_line, verb_path, wait_for};
use crate::orders::{basket, with};

/// Returns a tenant's home among four shards.
fn home_of(tenant: &str) -> u16 {
    Homes { shards: 4, rule: HomeRule::Tenant }.of(NameRef { tenant, item: "" }).0
}

/// Returns a tenant with this home.
pub(crate) fn tenant_on(shard: u16) -> String {
    (0..99).map(|n| format!("shop-{n}")).find(|it| home_of(it) == shard).expect("some name")
}

/// Starts node 1 on a directory that a command has written, and resumes the sale.
pub(crate) async fn reopen(fleet: &mut Fleet, dir: &str) {
    serve(fleet, 1, dir).await;
    exits(fleet, &format!("reopen --from {dir}.resume.csv"), 0);
}

/// Returns the body of an order that is sold in exchange for one unit of a sale.
pub(crate) fn exchange_of(sale: &Value, item: &str) -> Value {
    let returns = json!({"hold": sale["id"], "quantity": 1});
    with(basket("swap", &[item]), json!({"returns": returns, "confirm": true}))
}

/// One tenant's calls to one node. Each has a fresh key.
#[derive(Clone, Copy)]
pub(crate) struct Till<'a> {
    pub(crate) fleet: &'a Fleet,
    pub(crate) tenant: &'a str,
    pub(crate) node: usize,
}

impl<'a> Till<'a> {
    pub(crate) fn of(fleet: &'a Fleet, tenant: &'a str) -> Till<'a> {
        Till { fleet, tenant, node: 1 }
    }

    pub(crate) fn call(self, line: &str) -> Call {
        call("", line).header("Holdfast-Tenant", self.tenant)
    }

    pub(crate) async fn send(self, line: &str, body: Value) -> Answer {
        let key = format!("k{}", rand::random::<u64>());
        Box::pin(self.call(line).key(&key).json(body).to(self.fleet, self.node)).await
    }

    /// Sends a change that must succeed.
    pub(crate) async fn grant(self, line: &str, body: Value) -> Value {
        let answer = self.send(line, body.clone()).await;
        assert!(answer.status < 300, "{}: {line} {body}: {}", self.tenant, answer.text);
        answer.body
    }

    /// Repeats a change, which may have to wait for stock or for other shards, until it is done.
    pub(crate) async fn achieve(self, line: &str, body: Value) -> Value {
        wait_for(line, SOON, async || {
            let answer = self.send(line, body.clone()).await;
            if matches!(answer.status, 200 | 201) { Ok(answer.body) } else { Err(answer.text) }
        })
        .await
    }

    pub(crate) async fn read(self, path: &str) -> Value {
        Box::pin(self.call(&format!("GET {path}")).gets(200, self.fleet, self.node)).await.body
    }

    pub(crate) async fn define(self, item: &str, rules: Value) -> Value {
        self.achieve(&format!("PUT /v1/items/{item}"), rules).await
    }

    pub(crate) async fn order(self, body: Value) -> Value {
        self.grant("POST /v1/orders", body).await
    }

    pub(crate) async fn act(self, hold: &Value, verb: &str) -> Value {
        self.grant(&verb_line(hold, verb), json!({})).await
    }

    /// Places and confirms an order of one unit of each item.
    pub(crate) async fn sell(self, items: &[&str]) -> Value {
        self.act(&self.order(basket("o7", items)).await, "confirm").await
    }

    /// Sells one unit to each of `units` buyers, and waits until the item says `sold-out`.
    pub(crate) async fn sell_out(self, item: &str, units: u64) {
        let one = |number| json!({"buyer": format!("fan-{number}"), "quantity": 1});
        for number in 0..units {
            self.act(&self.achieve(&place_line(item), one(number)).await, "confirm").await;
        }
        wait_for("the item is sold out", SOON, async || {
            let answer = self.send(&place_line(item), one(units)).await;
            assert_eq!(answer.status, 409, "{}", answer.text);
            if answer.slug() == "sold-out" { Ok(()) } else { Err(answer.text) }
        })
        .await;
    }

    /// Returns a buyer for each bucket of an item with one region.
    pub(crate) async fn buyers_by_bucket(self, item: &str) -> Vec<String> {
        let layout = self.read(&format!("/v1/items/{item}/layout")).await;
        let seed = layout["regions"]["default"]["buyers_seed"].as_str().expect("a seed");
        let seed = u64::from_str_radix(seed, 16).expect("hexadecimal");
        let count = layout["buckets"].as_array().expect("buckets").len() as u64;
        let hash = |buyer: &String| xxhash_rust::xxh3::xxh3_64_with_seed(buyer.as_bytes(), seed);
        let buyer = |at| (0..999).map(|n| format!("b{n}")).find(|it| hash(it) % count == at);
        (0..count).map(|at| buyer(at).expect("some buyer")).collect()
    }

    /// Creates an item of four buckets on four shards, and sells all of it from all of them.
    pub(crate) async fn sell_from_four_buckets(self, item: &str) {
        let made = self.define(item, json!({"total": 6, "buckets": 4})).await;
        let buckets = made["layout"]["buckets"].as_array().expect("buckets");
        assert!((0..4).all(|shard| buckets.iter().any(|it| it["shard"] == shard)), "{made}");
        for buyer in self.buyers_by_bucket(item).await {
            let one = json!({"buyer": buyer, "quantity": 1});
            self.act(&self.achieve(&place_line(item), one).await, "confirm").await;
        }
        let audit = self.read(&format!("/v1/items/{item}/audit")).await;
        assert_eq!(crate::orders::each(&audit["buckets"], "sold"), json!([1, 1, 1, 1]));
        self.sell_out(item, 2).await;
    }

    /// Waits until an item has these held and sold units.
    pub(crate) async fn has_taken(self, item: &str, wanted: [u64; 2]) {
        wait_for(&format!("{item} has {wanted:?}"), SOON, async || {
            let audit = self.read(&format!("/v1/items/{item}/audit")).await;
            if [&audit["held"], &audit["sold"]] == wanted { Ok(()) } else { Err(audit.to_string()) }
        })
        .await;
    }
}

fn verb_line(hold: &Value, verb: &str) -> String {
    format!("POST {}", verb_path(hold["id"].as_str().expect("an id"), verb))
}
