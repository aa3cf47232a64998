//! The refusals, the keys and the limits of a change.

use serde_json::{Value, json};

use super::clerk::{Clerk, has, lines_of, says, swap, units};
use crate::backup::is_refused;
use crate::harness::{Answer, Fleet, Plan, SOON, wait_for};
use crate::orders::{basket, with};

fn at_last(body: Value) -> Value {
    with(body, json!({"final": true}))
}

fn is_replay(answer: &Answer) -> bool {
    answer.header("idempotent-replayed").is_some() || answer.text.contains(r#""replayed":true"#)
}

pub(super) async fn only_a_paid_order_of_the_tenant_changes(shop: Clerk<'_>) {
    shop.stock("mug=9").await;
    let more = || swap("", "mug");
    let held = says(shop.place("held", "mug").await, "201");
    shop.fails(&held, "change", more(), "409 hold-not-sold").await;
    shop.does(&held, "release", json!({})).await;
    let brief = with(basket("brief", &["mug"]), json!({"ttl_ms": 1}));
    let expired = wait_for("the order expires", SOON, async || {
        let mut answer = shop.send("POST /v1/orders", "brief", brief.clone()).await;
        if answer.status == 410 { Ok(answer.body["hold"].take()) } else { Err(answer.text) }
    })
    .await;
    shop.fails(&expired, "change", more(), "410 hold-expired").await;
    let (returned, emptied) = (shop.sell("back", "mug").await, shop.sell("empty", "mug").await);
    shop.does(&returned, "return", json!({})).await;
    shop.does(&emptied["lines"][0], "return", json!({})).await;
    for order in [&held, &returned, &emptied] {
        shop.fails(order, "change", more(), "409 hold-released").await;
    }
    let cart = json!({"buyer": "ann", "quantity": 1, "lines": units("mug")});
    let cart = shop.grant("POST /v1/items/mug/holds", cart).await;
    let order = shop.sell("paid", "mug").await;
    for hold in [&shop.does(&cart, "confirm", json!({})).await, &order["lines"][0]] {
        shop.fails(hold, "change", more(), "422").await;
    }

    let stranger = Clerk { tenant: "stranger", ..shop };
    stranger.stock("mug=9 secret=9").await;
    says(stranger.act(&order, "change", "k", at_last(more())).await, "404 not-found");
    assert_eq!(json!(stranger.to_ship(100).await), json!([]));
    shop.fails(&order, "change", swap("", "secret"), "404 not-found").await;
    says(shop.act(&order, "change", "k", more()).await, "200");
    stranger.has_sold("mug=0").await;
    shop.has_sold("mug=4").await;
}

pub(super) async fn return_names_one_line_and_units_that_it_has(shop: Clerk<'_>) {
    shop.stock("mug=9 pen=9 cap=9").await;
    let (order, other) = (shop.sell("o1", "mug mug pen=2").await, shop.sell("o2", "cap").await);
    let id = |line: usize| order["lines"][line]["id"].as_str().expect("an id");
    for empty in [json!({}), swap("", "")] {
        shop.fails(&order, "change", empty, "422").await;
    }
    let unclear = shop.fails(&order, "change", swap("pen mug", ""), "422 returns.1.item").await;
    assert!([0, 1].iter().all(|line| unclear.to_string().contains(id(*line))), "{unclear}");
    for wrong in [
        json!({"item": "cap", "quantity": 1}),
        json!({"item": "pen", "quantity": 2}),
        json!({"item": "pen", "quantity": 0}),
        json!({"item": "pen", "quantity": 1, "after_shipment": true}),
        json!({"item": "pen", "units": ["a.1"]}),
        json!({"item": "pen"}),
        json!({"quantity": 1}),
        json!({"hold": other["lines"][0]["id"], "quantity": 1}),
        json!({"hold": order["id"], "quantity": 1}),
    ] {
        let body = json!({"returns": [units("pen")[0], wrong], "lines": units("cap")});
        shop.fails(&order, "change", body, "422 returns.1").await;
    }

    for line in [0, 2] {
        shop.does(&order["lines"][line], "ship", json!({})).await;
    }
    for body in [swap("pen", "cap"), json!({"returns": [{"hold": id(0), "quantity": 1}]})] {
        shop.fails(&order, "change", body, "409 hold-shipped").await;
    }
    // Only one line of mugs has unshipped units, and only one has shipped ones.
    let changed = shop.does(&order, "change", swap("mug", "mug")).await;
    assert_eq!(lines_of(&changed), "mug 1/0, mug 0/0, pen 2/0, mug 1/1");
    let parcel = json!({"returns": [{"item": "mug", "quantity": 1, "after_shipment": true}]});
    let changed = shop.does(&order, "change", parcel).await;
    assert_eq!(lines_of(&changed), "mug 0/0, mug 0/0, pen 2/0, mug 1/1");
}

pub(super) async fn key_acts_once_and_shows_the_present_order(shop: Clerk<'_>) {
    shop.stock("mug=9 pen=9 cap=9").await;
    let order = shop.sell("o1", "mug=3 pen=3").await;
    let send = async |body| shop.act(&order, "change", "c1", body).await;
    let wish = || swap("mug pen", "cap cap=2");
    says(
        send(with(swap("mug", "cap=10"), json!({"final": false}))).await,
        "409 insufficient-stock",
    );
    let copies = <[Answer; 2]>::from(tokio::join!(send(wish()), send(wish())));
    assert_eq!(copies.iter().filter(|it| is_replay(it)).count(), 1, "{copies:?}");
    shop.does(&order, "change", swap("pen", "")).await;
    for body in [swap("pen mug", "cap=2 cap"), at_last(wish())] {
        let again = says(send(body).await, "200");
        has(&again, json!({"changes": 2}));
        assert_eq!(lines_of(&again), "mug 2/2, pen 1/1, cap 1/1, cap 2/2");
    }
    let mut broken = wish();
    broken["returns"][0]["restock"] = json!(false);
    for body in [swap("mug", "cap cap=2"), swap("cap cap=2", "mug pen"), at_last(broken)] {
        has(&says(send(body).await, "422 idempotency-key-reused"), json!({"final": null}));
    }
    says(shop.act(&order, "return", "c1", json!({})).await, "422 idempotency-key-reused");
    shop.does(&order, "return", json!({})).await;
    has(&says(send(wish()).await, "200"), json!({"state": "returned"}));
    shop.has_sold("mug=0 pen=0 cap=0").await;
}

pub(super) async fn final_refusal_outlasts_its_cause(shop: Clerk<'_>) {
    shop.stock("mug=9 cap=0").await;
    let order = says(shop.place("o1", "mug").await, "201");
    let send = async |key, body| shop.act(&order, "change", key, body).await;
    let (wish, stored) = (|| swap("mug", "cap"), || json!({"final": true}));
    has(&says(send("early", at_last(wish())).await, "409 hold-not-sold"), stored());
    shop.does(&order, "confirm", json!({})).await;
    for body in [at_last(wish()), wish()] {
        has(&says(send("empty", body).await, "409 sold-out"), stored());
    }
    shop.deliver("cap", 1).await;
    for (key, body) in [("early", wish()), ("empty", wish()), ("empty", at_last(wish()))] {
        has(&says(send(key, body).await, "409 key-voided"), stored());
    }
    has(&shop.reread(&order).await, json!({"changes": null, "line_count": 1}));

    // Neither a pause nor a malformed request ends the key.
    shop.grant("POST /v1/items/cap/pause", json!({})).await;
    for (body, why) in [(wish(), "503 item-paused"), (swap("", "cap=0"), "422")] {
        has(&says(send("open", at_last(body)).await, why), json!({"final": null}));
    }
    shop.grant("POST /v1/items/cap/resume", json!({})).await;
    let changed = says(send("open", at_last(wish())).await, "200");
    assert_eq!(lines_of(&changed), "mug 0/0, cap 1/1");
    has(&changed["lines"][1], json!({"change": 1}));
}

pub(super) async fn order_has_at_most_100_lines(shop: Clerk<'_>) {
    shop.stock("mug=999 pen=999").await;
    shop.define("set", json!({"total": 9, "includes": units("mug")})).await;
    let order = shop.sell("o1", "pen=200").await;
    shop.fails(&order, "change", swap("", &"mug ".repeat(101)), "422 lines").await;
    shop.fails(&order, "change", swap(&"pen ".repeat(101), ""), "422 returns").await;
    shop.does(&order, "change", swap(&"pen ".repeat(100), &"mug ".repeat(98))).await;
    for lines in ["set", "mug mug"] {
        let refused = shop.fails(&order, "change", swap("pen", lines), "422").await;
        assert!(refused.to_string().contains("second order"), "{refused}");
    }
    has(&shop.does(&order, "change", swap("", "mug")).await, json!({"line_count": 100}));
    shop.does(&order, "change", swap("pen", "")).await;
    shop.has_sold("mug=99 pen=99").await;
    shop.ships(&order).await;
    shop.does(&order, "return", json!({"after_shipment": true})).await;
    shop.has_sold("mug=0 pen=0").await;
}

pub(super) async fn order_without_room_still_comes_back(shop: Clerk<'_>) {
    shop.stock("mug=99 pen=99").await;
    let order = shop.sell("o1", "pen=50").await;
    let send = async |n: u64| shop.act(&order, "change", &n.to_string(), swap("pen", "mug")).await;
    let mut made = 0;
    while send(made).await.status == 200 {
        made += 1;
    }
    assert!((25..40).contains(&made), "{made} changes");
    let refused = says(send(made).await, "422");
    assert!(refused.to_string().contains("second order"), "{refused}");
    has(&says(send(0).await, "200"), json!({"changes": made}));
    shop.does(&order["lines"][0], "ship", json!({"shipped": 50 - made})).await;
    for body in [json!({}), json!({"after_shipment": true})] {
        shop.does(&order, "return", body).await;
    }
    shop.has_sold("mug=0 pen=0").await;
}

#[tokio::test]
async fn refusals_advise_an_edit_before_the_payment_and_a_change_after_it() {
    let fleet = Fleet::start(Plan::new(1, 1)).await;
    let shop = Clerk::of(&fleet, "default");
    shop.build_hall(4).await;
    let order = says(shop.place("7", "hall=2").await, "201");
    let partial = shop.fails(&order, "confirm", json!({"units": ["a.1"]}), "422").await;
    assert!(partial["detail"].to_string().contains("edit it"), "{partial}");
    shop.does(&order, "confirm", json!({})).await;
    let edit = with(basket("7", &["hall"]), json!({"replaces": order["id"]}));
    let paid = says(shop.send("POST /v1/orders", "edit", edit).await, "409 not-replaceable");
    let detail = paid["detail"].to_string();
    assert!(detail.contains("The order") && detail.contains("/change"), "{detail}");
    is_refused(&fleet, "order edit 7 --line hall=1", 1, &["order is paid", "order change hld_"]);
}
