//! Shipments, returns and exchanges, alone and in batches, and their retries months later.

use serde_json::{Value, json};

use crate::backend::{JSON, Shop};

const HOUR_MS: u64 = 3_600_000;
const DAY_MS: u64 = 24 * HOUR_MS;

/// A shop of 10 mugs, bags and sets. A set includes two mugs.
struct Counter {
    shop: Shop,
    uses_batches: bool,
}

impl Counter {
    async fn open(uses_batches: bool) -> Counter {
        let counter = Counter { shop: Shop::selling("bag", 10).await, uses_batches };
        counter.shop.backend.forget_old_sales();
        counter.put("mug", json!({"total": 10, "limit_per_buyer": 6})).await;
        counter
            .put("set", json!({"total": 10, "includes": [{"item": "mug", "quantity": 2}]}))
            .await;
        counter
    }

    async fn at_both_doors() -> [Counter; 2] {
        [Counter::open(false).await, Counter::open(true).await]
    }

    async fn put(&self, item: &str, body: Value) -> Value {
        let read = self.shop.put(item, &body.to_string()).await;
        assert!(read.status.is_success(), "{read:?}");
        read.json()
    }

    /// Returns the hold or the problem. `on` is an item for a placement, and otherwise a hold.
    async fn send(&self, op: &str, on: &Value, key: &str, mut body: Value) -> Value {
        let name = on.as_str().or(on["id"].as_str()).unwrap_or_else(|| panic!("no hold: {on}"));
        let (member, path) = match op {
            "place" => ("item", format!("/v1/items/{name}/holds")),
            _ => ("hold", format!("/v1/holds/{name}/{op}")),
        };
        if !self.uses_batches {
            return self.shop.post(&path, key, &body.to_string()).await.json();
        }
        (body["op"], body["key"], body[member]) = (op.into(), key.into(), name.into());
        let batch = json!({"operations": [body]}).to_string();
        let result =
            self.shop.post("/v1/holds:batch", "-", &batch).await.json()["results"][0].take();
        result.get("hold").unwrap_or(&result["problem"]).clone()
    }

    /// Sells an order to Ann under the item's name as its key.
    async fn buy(&self, item: &str, quantity: u64, lines: &[(&str, u64)]) -> Value {
        let lines = Vec::from_iter(lines.iter().map(|it| json!({"item": it.0, "quantity": it.1})));
        let body = json!({"buyer": "ann", "quantity": quantity, "lines": lines});
        let id = self.shop.placed(item, item, &body.to_string()).await;
        let sold = self.shop.post(&format!("/v1/holds/{id}/confirm"), "pay", "{}").await.json();
        self.shop.backend.finish_cart(&id);
        sold
    }

    /// Passes on units of a sale to Bob.
    async fn exchange(&self, sale: &Value, key: &str, mut returns: Value) -> Value {
        returns["hold"] = sale["id"].clone();
        let quantity = &returns["quantity"];
        let body =
            json!({"buyer": "bob", "quantity": quantity, "confirm": true, "returns": returns});
        self.send("place", &sale["item"], key, body).await
    }

    async fn figure(&self, item: &str, name: &str) -> Value {
        self.shop.stock(item).await;
        self.shop.get(&format!("/v1/items/{item}/availability")).await.json()[name].take()
    }

    /// Returns the items of the unshipped sales, from pages of one.
    async fn unshipped(&self, filter: &str) -> Vec<Value> {
        let (mut items, mut cursor) = (Vec::new(), String::new());
        loop {
            let path = format!("/v1/holds?unshipped=true&limit=1{filter}{cursor}");
            let page = self.shop.get(&path).await.json();
            items.extend(
                page["holds"].as_array().expect("a page").iter().map(|it| it["item"].clone()),
            );
            let Some(next) = page["next_cursor"].as_str() else { return items };
            cursor = format!("&cursor={next}");
        }
    }
}

#[track_caller]
pub(crate) fn has(body: &Value, members: Value) {
    for (name, value) in members.as_object().expect("an object") {
        assert_eq!(&body[name], value, "{name} of {body}");
    }
}

#[track_caller]
pub(crate) fn is_problem(body: &Value, slug: &str) {
    has(body, json!({"type": format!("/problems/{slug}")}));
}

#[tokio::test]
async fn every_call_after_the_sale_has_one_effect_when_it_is_repeated_a_day_later() {
    let parcel = json!({"after_shipment": true, "quantity": 1});
    for age_ms in [25 * HOUR_MS, 30 * DAY_MS, 90 * DAY_MS] {
        for counter in Counter::at_both_doors().await {
            let (mugs, bag) = (counter.buy("mug", 5, &[]).await, counter.buy("bag", 1, &[]).await);
            let pass = |ms| {
                counter.shop.backend.pass(ms);
                for sale in [&mugs, &bag] {
                    counter.shop.backend.archive(sale["id"].as_str().expect("an id"));
                }
            };
            pass(age_ms);
            for (op, sale, key, body, sold) in [
                ("return", &bag, "all", json!({}), 0),
                ("return", &mugs, "one", json!({"quantity": 1}), 4),
                ("ship", &mugs, "-", json!({"shipped": 2}), 4),
                ("return", &mugs, "parcel", parcel.clone(), 3),
            ] {
                has(&counter.send(op, sale, key, body.clone()).await, json!({"sold": sold}));
                if *sale == mugs {
                    pass(DAY_MS - 1);
                }
                has(&counter.send(op, sale, key, body).await, json!({"sold": sold}));
                if key == "one" {
                    has(&counter.send(op, &bag, "all", json!({})).await, json!({"sold": 0}));
                }
            }
            let gift = counter.exchange(&mugs, "gift", parcel.clone()).await;
            has(&gift, json!({"state": "sold"}));
            pass(DAY_MS - 1);
            is_problem(&counter.exchange(&mugs, "gift", parcel.clone()).await, "hold-confirmed");
            assert_eq!(counter.shop.stock("mug").await, (7, 0, 3));
            for (sale, shipped) in [(&mugs, 4), (&gift, 1)] {
                counter.send("ship", sale, "-", json!({"shipped": shipped})).await;
            }
            pass(91 * DAY_MS);
            for item in ["mug", "bag"] {
                let list = counter.shop.get(&format!("/v1/holds?item={item}")).await;
                has(&list.json(), json!({"holds": []}));
            }
        }
    }
}

#[tokio::test]
async fn item_remembers_its_sales_for_as_long_as_it_was_told() {
    let (counter, kept) = (Counter::open(false).await, json!({"sold_retention_ms": 400 * DAY_MS}));
    let sale = counter.buy("mug", 2, &[]).await;
    counter.put("mug", json!({"sold_retention_ms": 400 * DAY_MS, "limit_per_buyer": 6})).await;
    has(&counter.put("mug", json!({"limit_per_buyer": 2})).await, kept);
    counter.shop.backend.pass(399 * DAY_MS);
    let another = json!({"buyer": "ann", "quantity": 1});
    is_problem(&counter.send("place", &json!("mug"), "2", another).await, "buyer-limit");
    has(&counter.send("return", &sale, "r", json!({"quantity": 1})).await, json!({"sold": 1}));
    let removed = counter.put("mug", json!({"sold_retention_ms": 0, "limit_per_buyer": 2})).await;
    has(&removed, json!({"sold_retention_ms": null}));
    is_problem(&counter.send("return", &sale, "r2", json!({})).await, "not-found");
    let too_long = json!({"sold_retention_ms": 3_661 * DAY_MS}).to_string();
    assert_eq!(counter.shop.put("mug", &too_long).await.status, 422);
}

#[tokio::test]
async fn shipment_with_lines_reaches_every_line_and_part() {
    for counter in Counter::at_both_doors().await {
        let cart = counter.buy("set", 2, &[("bag", 1), ("set", 1)]).await;
        let ship = |body| counter.send("ship", &cart, "-", body);
        has(&ship(json!({"shipped": 1})).await, json!({"lines_not_shipped": true}));
        assert_eq!(counter.figure("mug", "shipped").await, 0);
        has(&ship(json!({"shipped": 1, "lines": true})).await, json!({"lines_not_shipped": true}));
        assert_eq!(counter.figure("mug", "shipped").await, 2);
        assert_eq!(counter.unshipped("").await, ["bag", "mug", "mug", "set", "set"]);
        assert_eq!(counter.unshipped("&item=mug&buyer=ann").await, ["mug", "mug"]);
        for _ in 0..2 {
            has(
                &ship(json!({"lines": true})).await,
                json!({"shipped": 2, "lines_not_shipped": null}),
            );
            assert_eq!(counter.figure("mug", "shipped").await, 6);
            assert!(counter.unshipped("").await.is_empty());
        }
    }
}

#[tokio::test]
async fn unshipped_sales_of_many_buyers_are_each_listed_once() {
    let counter = Counter::open(false).await;
    for number in 0..10 {
        let body = json!({"buyer": format!("b{number}"), "quantity": 1});
        let hold = counter.send("place", &json!("bag"), "k", body).await;
        for op in &["confirm", "ship"][..[0, 1, 1, 1, 2][number % 5]] {
            counter.send(op, &hold, "pay", json!({})).await;
        }
    }
    assert_eq!(counter.unshipped("&item=bag").await.len(), 6);
    assert_eq!(counter.shop.get("/v1/holds?unshipped=true&item=hat").await.status, 404);
}

#[tokio::test]
async fn returned_cart_ships_only_while_a_line_is_sold() {
    for counter in Counter::at_both_doors().await {
        let whole = json!({"lines": true});
        let cancelled = counter.buy("mug", 1, &[("bag", 1)]).await;
        for hold in [&cancelled, &cancelled["lines"][0]] {
            counter.send("return", hold, "r", json!({})).await;
        }
        is_problem(&counter.send("ship", &cancelled, "-", whole.clone()).await, "hold-released");
        let cart = counter.buy("bag", 1, &[("mug", 2)]).await;
        counter.send("return", &cart, "r", json!({})).await;
        has(&counter.send("ship", &cart, "-", whole).await, json!({"reason": "counts"}));
        assert_eq!(counter.figure("mug", "shipped").await, 0);
        counter.send("ship", &cart["lines"][0], "-", json!({"shipped": 2})).await;
        assert_eq!(counter.figure("mug", "shipped").await, 2);
    }
}

#[tokio::test]
async fn parcel_frees_the_limit_and_a_late_shipment_changes_nothing() {
    for counter in Counter::at_both_doors().await {
        let (sale, parcel) = (counter.buy("mug", 6, &[]).await, json!({"after_shipment": true}));
        is_problem(&counter.send("return", &sale, "p", parcel.clone()).await, "validation");
        counter.send("ship", &sale, "-", json!({"shipped": 4})).await;
        let first = counter.send("return", &sale, "p", parcel.clone()).await;
        has(&first, json!({"sold": 2, "shipped": 4, "came_back": 4}));
        has(&counter.send("ship", &sale, "-", json!({})).await, json!({"shipped": 6}));
        has(&counter.send("return", &sale, "p", parcel).await, json!({"sold": 2}));
        is_problem(&counter.send("return", &sale, "p", json!({})).await, "idempotency-key-reused");
        is_problem(&counter.send("return", &sale, "plain", json!({})).await, "hold-shipped");
        counter.send("return", &sale, "q", json!({"after_shipment": true, "restock": false})).await;
        let late = counter.send("ship", &sale, "-", json!({})).await;
        has(&late, json!({"state": "returned", "shipped": 6, "came_back": 6}));
        assert_eq!(counter.figure("mug", "shipped").await, 0);
        counter.shop.placed("mug", "again", r#"{"buyer": "ann", "quantity": 6}"#).await;
        assert_eq!(counter.shop.stock("mug").await, (2, 6, 0));
    }
}

#[tokio::test]
async fn count_that_began_before_a_parcel_came_back_is_refused() {
    let counter = Counter::open(false).await;
    let sale = counter.buy("mug", 6, &[]).await;
    counter.send("ship", &sale, "-", json!({"shipped": 5})).await;
    let revision = counter.figure("mug", "revision").await;
    counter.send("return", &sale, "p", json!({"after_shipment": true, "quantity": 1})).await;
    counter.send("ship", &sale, "-", json!({})).await;
    let (count, tag) =
        (r#"{"on_hand": 6, "shipped": 5, "reason": "count"}"#, format!("\"{revision}\""));
    let headers = [JSON, ("Idempotency-Key", "c"), ("If-Match", &tag)];
    let late = counter.shop.call("POST", "/v1/items/mug/adjustments", &headers, count).await;
    assert_eq!(late.status, 412, "{late:?}");
}

#[tokio::test]
async fn numbered_print_sells_again_unless_it_came_back_damaged() {
    let counter = Counter::open(false).await;
    counter.put("print", json!({"total": 0})).await;
    let section = r#"{"rows": [{"numbers": [1, 3]}]}"#;
    counter.shop.call("PUT", "/v1/items/print/sections/s", &[JSON], section).await;
    let sale = counter.buy("print", 3, &[]).await;
    counter.send("ship", &sale, "-", json!({})).await;
    counter.send("return", &sale, "p", json!({"after_shipment": true, "units": ["s.1"]})).await;
    let returns =
        json!({"hold": sale["id"], "units": ["s.2"], "after_shipment": true, "restock": false});
    let instead = |unit| json!({"units": [unit], "confirm": true, "returns": returns});
    is_problem(&counter.send("place", &sale["item"], "x", instead("s.2")).await, "units-taken");
    has(&counter.send("place", &sale["item"], "x", instead("s.1")).await, json!({"state": "sold"}));
    assert_eq!(counter.shop.stock("print").await, (0, 0, 2));
}

#[tokio::test]
async fn exchanged_sale_reads_as_sold() {
    for counter in Counter::at_both_doors().await {
        let sale = counter.buy("mug", 2, &[]).await;
        let gift = counter.exchange(&sale, "gift", json!({"quantity": 2})).await;
        has(&gift, json!({"state": "sold", "replaces": sale["id"]}));
        for _ in 0..2 {
            let webhook = counter.send("confirm", &sale, "pay", json!({})).await;
            has(&webhook, json!({"replaced_by": gift["id"]}));
            let order = json!({"buyer": "ann", "quantity": 2});
            let repeat = counter.send("place", &sale["item"], "mug", order).await;
            is_problem(&repeat, "hold-confirmed");
            has(&repeat["hold"], json!({"replaced_by": gift["id"]}));
            is_problem(&counter.send("return", &sale, "r", json!({})).await, "hold-confirmed");
            counter.shop.backend.pass(40 * DAY_MS);
        }
        let other = counter.exchange(&sale, "gift", json!({"quantity": 2, "restock": false})).await;
        is_problem(&other, "idempotency-key-reused");
        let unpaid = json!({"quantity": 1, "confirm": true});
        is_problem(&counter.send("place", &sale["item"], "u", unpaid).await, "validation");
    }
}

#[tokio::test]
async fn replacement_of_damaged_units_needs_stock_but_no_room_in_the_limit() {
    let counter = Counter::open(false).await;
    let sale = counter.buy("mug", 6, &[]).await;
    let anew = |quantity| {
        let returns = json!({"hold": sale["id"], "quantity": quantity, "restock": false});
        json!({"buyer": "ann", "quantity": quantity, "confirm": true, "returns": returns})
    };
    is_problem(&counter.send("place", &sale["item"], "x", anew(5)).await, "insufficient-stock");
    has(&counter.send("place", &sale["item"], "x", anew(4)).await, json!({"state": "sold"}));
    assert_eq!(counter.shop.stock("mug").await, (0, 0, 6));
}

#[tokio::test]
async fn returned_cart_shows_each_line_whose_units_the_buyer_keeps() {
    for kept in [0, 2] {
        let counter = Counter::open(false).await;
        let cart = counter.buy("bag", 1, &[("mug", 1), ("set", 1)]).await;
        for bundled in [1, 2] {
            let refused =
                counter.exchange(&cart["lines"][bundled], "x", json!({"quantity": 1})).await;
            has(&refused, json!({"reason": "in-cart"}));
        }
        let line = &cart["lines"][kept];
        match kept {
            0 => counter.exchange(line, "gift", json!({"quantity": 1})).await,
            _ => counter.send("ship", line, "-", json!({})).await,
        };
        let returned = counter.send("return", &cart, "r", json!({"lines": true})).await;
        has(&returned, json!({"stayed_sold": [kept]}));
        has(&counter.send("confirm", &cart, "pay", json!({})).await, json!({"id": cart["id"]}));
        if kept == 2 {
            let parcel = counter.send("return", line, "p", json!({"after_shipment": true})).await;
            has(&parcel, json!({"came_back": 2}));
        }
    }
}

#[tokio::test]
async fn cart_that_outlives_a_sold_line_stays_sold() {
    let counter = Counter::open(false).await;
    counter.put("bag", json!({"sold_retention_ms": 400 * DAY_MS})).await;
    let cart = counter.buy("bag", 1, &[("mug", 1)]).await;
    counter.send("return", &cart, "r", json!({})).await;
    counter.shop.backend.pass(100 * DAY_MS);
    has(&counter.send("confirm", &cart, "pay", json!({})).await, json!({"id": cart["id"]}));
}

#[tokio::test]
async fn part_comes_back_alone_once_its_bundle_is_forgotten() {
    for (item, lines) in [("set", &[][..]), ("bag", &[("set", 2)])] {
        for counter in Counter::at_both_doors().await {
            for item in ["mug", "bag"] {
                let kept = json!({"sold_retention_ms": 400 * DAY_MS, "limit_per_buyer": null});
                counter.put(item, kept).await;
            }
            let part = &counter.buy(item, 2, lines).await["lines"][lines.len()];
            counter.send("ship", part, "-", json!({"shipped": 1})).await;
            is_problem(&counter.send("return", part, "r", json!({})).await, "part-of-cart");
            counter.shop.backend.pass(100 * DAY_MS);
            is_problem(
                &counter.send("return", part, "r", json!({"quantity": 1})).await,
                "validation",
            );
            for _ in 0..2 {
                has(&counter.send("return", part, "r", json!({})).await, json!({"sold": 1}));
            }
            counter.send("return", part, "p", json!({"after_shipment": true})).await;
            assert_eq!(counter.shop.stock("mug").await, (10, 0, 0));
        }
    }
}
