//! The plainest form of a call is safe, or is refused with the choice named.

use serde_json::{Value, json};

use super::clerk::{Clerk, has, lines_of, says, swap, units};
use crate::access::{BATCH, call};
use crate::backup::{exits, is_refused};
use crate::harness::{Answer, Fleet, Plan, place_line};
use crate::orders::{basket, with};

#[track_caller]
pub(crate) fn asks_for(answer: Answer, reason: &str) -> Value {
    let problem = says(answer, "428 choice-required");
    has(&problem, json!({"reason": reason, "retryable": false}));
    problem
}

/// Places a single hold through the clerk's door.
pub(crate) async fn hold(shop: Clerk<'_>, item: &str, key: &str, body: Value) -> Answer {
    if !shop.is_batched {
        return shop.send(&place_line(item), key, body).await;
    }
    let operation = with(body, json!({"op": "place", "item": item, "key": key}));
    shop.send(BATCH, key, json!({"operations": [operation]})).await
}

pub(crate) async fn put(shop: Clerk<'_>, item: &str, body: Value) -> Answer {
    shop.send(&format!("PUT /v1/items/{item}"), "-", body).await
}

/// Returns the order that passes one unit of a line on to Bob.
fn gift(line: &Value) -> Value {
    let lines = json!([{"item": line["item"], "quantity": 1}]);
    json!({"buyer": "bob", "lines": lines, "returns": {"hold": line["id"], "quantity": 1}})
}

pub(super) async fn card_stays_spent_while_the_buyer_keeps_goods(shop: Clerk<'_>) {
    shop.stock("coat=9 hat=9 card=90000").await;
    let unshipped = shop.sell("o1", "coat hat card=5000").await;
    shop.does(&unshipped, "return", json!({})).await;
    shop.has_sold("coat=0 hat=0 card=0").await;

    let order = shop.sell("o2", "coat hat card=5000").await;
    shop.does(&order["lines"][0], "ship", json!({})).await;
    asks_for(shop.act(&order, "return", "back", json!({})).await, "returned-lines");
    shop.has_sold("coat=1 hat=1 card=5000").await;
    shop.does(&order, "change", swap("hat card=1500", "")).await;
    shop.has_sold("coat=1 hat=0 card=3500").await;
    says(shop.act(&order, "return", "back", json!({"after_shipment": true})).await, "200");
    shop.has_sold("coat=0 hat=0 card=0").await;

    let order = shop.sell("o3", "coat card=5000").await;
    shop.grant("POST /v1/orders", with(gift(&order["lines"][0]), json!({"confirm": true}))).await;
    for body in [json!({}), json!({"after_shipment": true})] {
        asks_for(shop.act(&order, "return", "back", body).await, "returned-lines");
    }
    shop.has_sold("coat=1 card=5000").await;

    let cart = json!({"buyer": "ann", "quantity": 1, "lines": units("card=700")});
    let cart =
        shop.does(&says(hold(shop, "hat", "cart", cart).await, "201"), "confirm", json!({})).await;
    shop.does(&cart, "ship", json!({})).await;
    asks_for(shop.act(&cart, "return", "back", json!({"lines": true})).await, "returned-lines");
    shop.does(&cart, "return", json!({"after_shipment": true})).await;
    shop.does(&cart, "return", json!({"lines": true})).await;
    shop.has_sold("hat=0 card=5000").await;
}

pub(super) async fn refused_change_is_final_and_takes_no_room(shop: Clerk<'_>) {
    shop.stock("mug=9 cap=0").await;
    let order = shop.sell("o1", "mug").await;
    let send = async |key: &str, body| shop.act(&order, "change", key, body).await;
    let trial = || with(swap("mug", "cap"), json!({"final": false}));
    has(&says(send("trial", trial()).await, "409 sold-out"), json!({"final": null}));
    for number in 0..45 {
        let refused = send(&format!("c{number}"), swap("mug", "cap")).await;
        has(&says(refused, "409 sold-out"), json!({"final": true}));
    }
    shop.deliver("cap", 1).await;
    for key in ["c0", "c44", "\"c7\""] {
        has(&says(send(key, swap("mug", "cap")).await, "409 key-voided"), json!({"final": true}));
    }
    assert_eq!(lines_of(&says(send("trial", trial()).await, "200")), "mug 0/0, cap 1/1");

    // The key of a change belongs to its order.
    let other = shop.sell("o2", "mug").await;
    says(shop.act(&other, "change", "c0", swap("mug", "")).await, "200");
    assert_eq!(shop.read("/v1/orders").await["orders"].as_array().map(Vec::len), Some(2));
}

pub(super) async fn exchange_says_whether_it_is_sold(shop: Clerk<'_>) {
    shop.stock("ticket=3").await;
    let line = &shop.sell("o1", "ticket=3").await["lines"][0];
    let single = json!({"buyer": "bob", "quantity": 1, "returns": gift(line)["returns"]});
    asks_for(hold(shop, "ticket", "single", single.clone()).await, "confirm");
    asks_for(shop.send("POST /v1/orders", "order", gift(line)).await, "confirm");
    shop.has_sold("ticket=3").await;

    let resale = with(gift(line), json!({"confirm": false}));
    let held = says(shop.send("POST /v1/orders", "order", resale).await, "201");
    has(&held, json!({"state": "held"}));
    // A key that has acted gets its answer, as one from before the upgrade does.
    let repeat = says(shop.send("POST /v1/orders", "order", gift(line)).await, "200");
    has(&repeat, json!({"id": held["id"]}));
    let sold = hold(shop, "ticket", "single", with(single, json!({"confirm": true}))).await;
    has(&says(sold, "201"), json!({"state": "sold"}));
}

pub(super) async fn second_payment_is_told_apart(shop: Clerk<'_>) {
    shop.stock("mug=9").await;
    let order = says(shop.place("o1", "mug").await, "201");
    let single = says(hold(shop, "mug", "h1", json!({"quantity": 1})).await, "201");
    let payment = |id: &str| json!({"reference": id});
    for sale in [&order, &single] {
        says(shop.act(sale, "confirm", "first", payment("pay-1")).await, "200");
        for _ in 0..2 {
            let second = shop.act(sale, "confirm", "second", payment("pay-2")).await;
            has(&says(second, "409 paid-twice")["hold"], json!({"state": "sold"}));
        }
        says(shop.act(sale, "confirm", "first", payment("pay-1")).await, "200");
        shop.does(sale, "confirm", payment("pay-1")).await;
        shop.does(sale, "confirm", json!({})).await;
    }
    let unnamed = shop.sell("o2", "mug").await;
    shop.does(&unnamed, "confirm", payment("pay-3")).await;
    shop.has_sold("mug=3").await;
}

pub(super) async fn limit_needs_a_buyer(shop: Clerk<'_>) {
    shop.stock("ticket=9").await;
    let one = || json!({"quantity": 1});
    let early = says(hold(shop, "ticket", "early", one()).await, "201");
    shop.define("ticket", json!({"limit_per_buyer": 1})).await;
    asks_for(hold(shop, "ticket", "late", one()).await, "buyer");
    // A run of placements takes a path of its own.
    let run = (0..5)
        .map(|key| with(one(), json!({"op": "place", "item": "ticket", "key": format!("k{key}")})));
    says(shop.send(BATCH, "-", json!({"operations": Vec::from_iter(run)})).await, "428");
    has(&shop.figures("ticket").await, json!({"held": 1}));

    has(&says(hold(shop, "ticket", "early", one()).await, "200"), json!({"id": early["id"]}));
    shop.does(&early, "confirm", json!({})).await;
    says(hold(shop, "ticket", "late", with(one(), json!({"buyer": "ann"}))).await, "201");
}

pub(super) async fn definition_drops_no_rule_unasked(shop: Clerk<'_>) {
    let (opens_at, closes_at) = ("2020-01-01T00:00:00Z", "2100-01-01T00:00:00Z");
    let limit = || json!({"limit_per_buyer": 4});
    let short = json!({"ttl_ms": 1_000, "max_lifetime_ms": 60_000});
    // Each row: the rules, a definition that omits one, its field, and the words that end it.
    let rows = [
        (limit(), json!({}), "limit_per_buyer", json!({"limit_per_buyer": null})),
        (
            json!({"buyer_required": true}),
            json!({}),
            "buyer_required",
            json!({"buyer_required": false}),
        ),
        (
            json!({"sale": {"opens_at": opens_at}}),
            json!({}),
            "sale.opens_at",
            json!({"sale": null}),
        ),
        (
            json!({"sale": {"opens_at": opens_at, "closes_at": closes_at}}),
            json!({"sale": {"opens_at": opens_at}}),
            "sale.closes_at",
            json!({"sale": {"opens_at": opens_at, "closes_at": null}}),
        ),
        (with(limit(), json!({"waiting": {}})), limit(), "waiting", json!({"waiting": null})),
        (json!({"hold": {"max_extends": 3}}), json!({}), "hold", json!({"hold": null})),
        (
            json!({"hold": short}),
            json!({"hold": {"ttl_ms": 1_000}}),
            "hold.max_lifetime_ms",
            json!({"hold": {"ttl_ms": 1_000, "max_lifetime_ms": null}}),
        ),
    ];
    for (rules, omitting, field, ending) in rows {
        let first = with(omitting, json!({"total": 5}));
        says(put(shop, field, first.clone()).await, "201");
        let ruled = shop.define(field, rules).await;
        let refused = asks_for(put(shop, field, first.clone()).await, "dropped-rule");
        has(&refused, json!({"field": field}));
        assert_eq!(shop.read(&format!("/v1/items/{field}")).await, ruled);
        says(put(shop, field, with(first.clone(), ending)).await, "200");
        says(put(shop, field, first).await, "200");
    }
    let revision = &shop.define("mug", with(limit(), json!({"total": 5}))).await["revision"];
    let request = call(shop.token, "PUT /v1/items/mug").header("Holdfast-Tenant", shop.tenant);
    let request = request.header("If-Match", &format!("\"{revision}\"")).json(json!({}));
    let replaced = says(request.on(&mut shop.fleet.caller(shop.node)).await, "200");
    has(&replaced, json!({"limit_per_buyer": null}));
}

pub(super) async fn close_allows_nothing_that_the_pause_refused(shop: Clerk<'_>) {
    shop.stock("cancelled=2 full=2").await;
    let order = shop.sell("o1", "cancelled full").await;
    let unpaid = says(shop.place("o2", "cancelled").await, "201");
    let resale = async |line: usize| {
        let body = with(gift(&order["lines"][line]), json!({"confirm": true}));
        shop.send("POST /v1/orders", &format!("resale-{line}"), body).await
    };
    shop.grant("POST /v1/items/cancelled/pause", json!({})).await;
    says(resale(0).await, "503 item-paused");
    for item in ["cancelled", "full"] {
        shop.grant(&format!("POST /v1/items/{item}/close"), json!({})).await;
    }
    shop.define("cancelled", json!({"metadata": {"why": "rain"}})).await;
    says(resale(0).await, "409 item-closed");
    shop.fails(&unpaid, "extend", json!({"ttl_ms": 900_000}), "409 item-closed").await;
    says(resale(1).await, "201");
    // A pause lets these through too.
    shop.does(&unpaid, "confirm", json!({})).await;
    shop.does(&order["lines"][0], "return", json!({})).await;
}

pub(super) async fn sold_bundles_get_other_parts_only_on_request(shop: Clerk<'_>) {
    shop.stock("friday=7 saturday=7 sunday=7").await;
    let parts = |days| json!({"total": 7, "includes": units(days)});
    shop.define("season", parts("sunday")).await;
    shop.define("season", parts("friday saturday")).await;
    shop.sell("o1", "season=7").await;
    shop.define("season", parts("saturday friday")).await;
    for days in ["friday sunday", "friday saturday=2", "friday", ""] {
        asks_for(put(shop, "season", parts(days)).await, "sold-bundles");
    }
    let meant = with(parts("friday sunday"), json!({"sold_keep_parts": true}));
    has(&shop.define("season", meant).await, json!({"includes": units("friday sunday")}));
    shop.has_sold("friday=7 saturday=7 sunday=0").await;
}

pub(super) async fn exchange_keeps_the_parts_that_were_bought(shop: Clerk<'_>) {
    shop.stock("friday=7 saturday=7 sunday=7").await;
    shop.define("season", json!({"total": 7, "includes": units("friday saturday")})).await;
    let mut line = shop.sell("o1", "season=2").await["lines"][0].take();
    for days in ["friday sunday", ""] {
        shop.define("season", json!({"includes": units(days), "sold_keep_parts": true})).await;
        let gift = with(gift(&line), json!({"confirm": true}));
        let more = with(gift.clone(), json!({"lines": units("season=2")}));
        says(shop.send("POST /v1/orders", "more", more).await, "422 lines");
        let mut passed_on = shop.grant("POST /v1/orders", gift).await;
        assert_eq!(lines_of(&passed_on), "season 1/1, +friday 1/1, +saturday 1/1");
        shop.has_sold("friday=2 saturday=2 sunday=0").await;
        line = passed_on["lines"][0].take();
    }
}

pub(super) async fn deletion_erases_no_unshipped_sale_unasked(shop: Clerk<'_>) {
    let delete =
        async |path: &str| shop.send(&format!("DELETE /v1/items/{path}"), "-", Value::Null).await;
    shop.stock("mug=9 cup=9 ticket=9").await;
    let order = shop.sell("o1", "mug cup ticket").await;
    shop.does(&order["lines"][1], "ship", json!({})).await;
    says(delete("cup").await, "200");
    for item in ["mug", "ticket"] {
        asks_for(delete(item).await, "erase-sales");
        shop.has_sold(item).await;
        let erased = says(delete(&format!("{item}?erase_sales=true")).await, "200");
        has(&erased["sales"][0], json!({"item": item}));
    }

    // Only another shard knows this sale.
    let regions = json!({"eu": {"quota": 1}, "us": {"quota": 8, "floor": 8}});
    shop.define("cam", json!({"total": 9, "regions": regions, "local_regions": false})).await;
    shop.audit_shows("cam", "/buckets/1/available", 8).await;
    let sale = says(hold(shop, "cam", "h1", json!({"quantity": 1, "region": "us"})).await, "201");
    says(delete("cam").await, "409 stock-committed");
    shop.does(&sale, "confirm", json!({})).await;
    asks_for(delete("cam").await, "erase-sales");
    has(&shop.read("/v1/items/cam").await, json!({"state": "open"}));
    shop.does(&sale, "ship", json!({})).await;
    says(delete("cam").await, "200");
}

#[tokio::test]
async fn commands_ask_for_the_same_choices() {
    let fleet = Fleet::start(Plan::new(1, 1)).await;
    let shop = Clerk::of(&fleet, "default");
    shop.stock("mug=9 cup=9").await;
    let first = says(shop.place("7", "mug").await, "201");
    let edit = with(basket("7", &["mug"]), json!({"buyer": "ann", "replaces": first["id"]}));
    let edited = shop.grant("POST /v1/orders", with(edit, json!({"lines": units("mug=5")}))).await;
    let id = edited["id"].as_str().expect("an id");
    is_refused(&fleet, "order confirm 7", 1, &["several versions", id]);
    shop.has_sold("mug=0").await;
    exits(&fleet, &format!("order confirm {id}"), 0);
    exits(&fleet, "order confirm 7", 0);

    let line = edited["lines"][0]["id"].as_str().expect("an id");
    let pass_on = format!("hold place mug --buyer bob --returns {line}=1");
    is_refused(&fleet, &pass_on, 2, &["--confirm", "--no-confirm"]);
    exits(&fleet, &format!("{pass_on} --no-confirm"), 0);

    exits(&fleet, "item create set --total 5 --includes mug", 0);
    shop.sell("8", "set").await;
    is_refused(&fleet, "item set set --includes cup", 1, &["--sold-keep-parts"]);
    exits(&fleet, "item set set --includes cup --sold-keep-parts", 0);

    is_refused(&fleet, "item delete set --yes", 1, &["--erase-sales"]);
    exits(&fleet, "item delete set --erase-sales --yes", 0);

    let regions = "--total 4 --region eu=2 --region us=2:0:1 --limit-per-buyer 1";
    exits(&fleet, &format!("item create cam {regions} --limit-per-region"), 0);
    is_refused(&fleet, "order place --buyer ann --line cam=1", 1, &["--region"]);
    for region in ["eu", "us"] {
        exits(&fleet, &format!("order place --buyer ann --region {region} --line cam=1"), 0);
    }
}

#[tokio::test]
async fn node_without_a_majority_calls_no_item_unknown() {
    let mut fleet = Fleet::start(Plan::new(3, 1)).await;
    fleet.kill(3);
    fleet.wait_ready().await;
    fleet.put_item("recent", &json!({"total": 5})).await;
    assert_eq!(fleet.read(1, "/v1/items/never/availability").await.status, 404);
    fleet.kill(1);
    fleet.kill(2);
    fleet.start_node(3);
    fleet.wait_up(3).await;
    for path in ["recent/availability", "recent?consistency=local"] {
        let read = call("", &format!("GET /v1/items/{path}"));
        says(read.on(&mut fleet.caller(3)).await, "503");
    }
}
