//! `replaces` and `returns`: their requests and problems, and their rules for named units.

use serde_json::{Value, json};

use crate::backend::{JSON, Read, Shop};

/// These tests only hold their exchanges.
fn unconfirmed(mut body: Value) -> Value {
    if body["returns"].is_object() {
        body["confirm"] = json!(false);
    }
    body
}

async fn place(shop: &Shop, key: &str, body: Value) -> Read {
    shop.place("gig", key, &unconfirmed(body).to_string()).await
}

async fn hold(shop: &Shop, key: &str, body: Value) -> String {
    shop.placed("gig", key, &unconfirmed(body).to_string()).await
}

async fn buy(shop: &Shop, key: &str, body: Value) -> String {
    let id = hold(shop, key, body).await;
    assert_eq!(shop.post(&format!("/v1/holds/{id}/confirm"), "pay", "{}").await.status, 200);
    id
}

/// Returns a hold's state and named units.
async fn seats_of(shop: &Shop, id: &str) -> Value {
    let hold = shop.get(&format!("/v1/holds/{id}")).await.json();
    json!([hold["state"], hold["units"]])
}

/// Sends a placement alone and in a batch, and returns the problem that both get.
async fn refused(shop: &Shop, body: Value) -> Value {
    let mut body = unconfirmed(body);
    let single = place(shop, "refused", body.clone()).await;
    single.slug();
    (body["op"], body["item"], body["key"]) = ("place".into(), "gig".into(), "refused".into());
    let batch = shop.post("/v1/holds:batch", "-", &json!({"operations": [body]}).to_string()).await;
    assert_eq!(batch.json()["results"][0]["problem"], single.json());
    single.json()
}

async fn put_section(shop: &Shop, body: Value) {
    let path = "/v1/items/gig/sections/s";
    let known = shop.get(path).await;
    let mut headers = vec![JSON];
    headers.extend(known.header("etag").map(|tag| ("If-Match", tag)));
    assert!(shop.call("PUT", path, &headers, body.to_string()).await.status.is_success());
}

/// Opens with the seats `s.1` to `s.6`.
async fn hall(resale: bool) -> Shop {
    let shop = Shop::new();
    assert_eq!(shop.put("gig", r#"{"total": 0}"#).await.status, 201);
    put_section(&shop, json!({"resale": resale, "rows": [{"numbers": [1, 6]}]})).await;
    shop
}

#[tokio::test]
async fn successor_shows_its_predecessor_in_every_answer() {
    let shop = Shop::selling("gig", 3).await;
    let old = place(&shop, "a", json!({"quantity": 2})).await.json();
    assert!(old.get("replaces").is_none());
    shop.backend.pass(5_000);
    let body = json!({"quantity": 3, "ttl_ms": 1_000, "replaces": old["id"], "returns": null});
    let placed = place(&shop, "b", body.clone()).await;
    let new = placed.json();
    assert_eq!((placed.status.as_u16(), &new["replaces"]), (201, &old["id"]));
    assert_eq!(new["expires_at"], old["expires_at"]);
    let again = place(&shop, "b", body.clone()).await;
    assert_eq!((again.header("idempotent-replayed"), again.json()), (Some("true"), new.clone()));
    assert_eq!(shop.get(placed.header("location").expect("a path")).await.json(), new);
    assert_eq!(shop.get("/v1/holds?item=gig&state=held").await.json()["holds"], json!([new]));
    assert_eq!(shop.get("/v1/receipts/b?item=gig").await.json()["hold"], new);

    let operation = json!({"op": "place", "item": "gig", "key": "c", "quantity": 1,
        "replaces": new["id"]});
    let batch = json!({"operations": [operation, operation]}).to_string();
    let results = shop.post("/v1/holds:batch", "-", &batch).await.json()["results"].take();
    assert_eq!((&results[0]["status"], &results[1]["status"]), (&json!(201), &json!(200)));
    assert_eq!(results[0]["hold"]["replaces"], new["id"]);
    let ended = place(&shop, "b", body).await;
    assert_eq!(ended.slug(), "hold-released");
    assert_eq!(ended.json()["hold"]["replaces"], old["id"]);
    assert_eq!(shop.stock("gig").await, (2, 1, 0));
}

#[tokio::test]
async fn not_replaceable_names_the_hold_and_the_reason_but_shows_no_hold() {
    let shop = Shop::selling("gig", 9).await;
    shop.put("mug", r#"{"total": 9}"#).await;
    let sold = buy(&shop, "s", json!({"quantity": 1})).await;
    let ended = hold(&shop, "e", json!({"quantity": 1})).await;
    let held = hold(&shop, "h", json!({"quantity": 1, "replaces": ended})).await;
    let other = shop.placed("mug", "m", r#"{"quantity": 1}"#).await;
    let lines = json!([{"item": "gig", "quantity": 1}]);
    let cart =
        place(&shop, "c", json!({"quantity": 1, "buyer": "ann", "lines": lines})).await.json();
    for (id, is_return, reason) in [
        (json!(sold), false, "sold"),
        (json!(held), true, "not-sold"),
        (json!(ended), false, "ended"),
        (json!(other), false, "other-item"),
        (cart["id"].clone(), false, "in-cart"),
        (cart["lines"][0]["id"].clone(), false, "in-cart"),
        (cart["lines"][0]["id"].clone(), true, "in-cart"),
    ] {
        let body = match is_return {
            true => json!({"quantity": 1, "returns": {"hold": id, "quantity": 1}}),
            false => json!({"quantity": 1, "replaces": id}),
        };
        let problem = refused(&shop, body).await;
        assert_eq!(
            json!([problem["type"], problem["reason"], problem["replaces"], problem["retryable"]]),
            json!(["/problems/not-replaceable", reason, id, false])
        );
        assert!(problem.get("hold").is_none(), "a client would take it for the key's own");
    }
    assert_eq!(shop.stock("gig").await, (5, 3, 1));
}

#[tokio::test]
async fn wrong_replacement_is_refused_by_field() {
    let shop = Shop::selling("gig", 9).await;
    let id = buy(&shop, "s", json!({"quantity": 2})).await;
    let one = json!({"hold": id, "quantity": 1});
    for (mut body, field) in [
        (json!({"replaces": "3f"}), "replaces"),
        (json!({"replaces": 7}), "replaces"),
        (json!({"replaces": id, "wait_ms": 5}), "wait_ms"),
        (json!({"replaces": id, "returns": one}), "returns"),
        (json!({"returns": id}), "returns"),
        (json!({"returns": {"quantity": 1}}), "returns.hold"),
        (json!({"returns": {"hold": id}}), "returns.quantity"),
        (json!({"returns": {"hold": id, "quantity": 0}}), "returns.quantity"),
        (json!({"returns": {"hold": id, "quantity": 3}}), "returns.quantity"),
        (json!({"returns": {"hold": id, "quantity": 2, "units": ["s.1"]}}), "returns.quantity"),
        (json!({"returns": {"hold": id, "units": ["s.1"]}}), "returns.units"),
        (json!({"returns": {"hold": id, "units": vec!["s.1"; 65]}}), "returns.units"),
        (json!({"returns": {"hold": id, "quantity": 1, "restock": "no"}}), "returns.restock"),
        (json!({"returns": {"hold": id, "quantity": 1, "lines": true}}), "returns.lines"),
        (json!({"returns": one, "units": ["s.1"]}), "units"),
    ] {
        body["quantity"] = 1.into();
        let problem = refused(&shop, body.clone()).await;
        assert_eq!(problem["errors"][0]["field"], field, "{body}: {problem}");
    }
    let line = json!({"item": "gig", "quantity": 1});
    let replacing = json!({"item": "gig", "quantity": 1, "replaces": id});
    for (own, line, field) in [(one, line, "returns"), (Value::Null, replacing, "lines.0.replaces")]
    {
        let cart = json!({"quantity": 1, "buyer": "ann", "returns": own, "lines": [line]});
        assert_eq!(place(&shop, "c", cart).await.json()["errors"][0]["field"], field);
    }
    assert_eq!(shop.stock("gig").await, (7, 0, 2));
}

#[tokio::test]
async fn shortage_is_retryable_if_the_difference_can_come_back() {
    let shop = Shop::new();
    shop.put("gig", r#"{"total": 5, "limit_per_buyer": 4}"#).await;
    let sold = buy(&shop, "s", json!({"quantity": 2, "buyer": "ann"})).await;
    let held = hold(&shop, "h", json!({"quantity": 2, "buyer": "bob"})).await;
    hold(&shop, "o", json!({"quantity": 1, "buyer": "cat"})).await;
    let returns = |quantity: u64| json!({"hold": sold, "quantity": quantity});
    for (body, is_retryable) in [
        (json!({"buyer": "bob", "quantity": 3, "replaces": held}), true),
        (json!({"buyer": "bob", "quantity": 4, "replaces": held}), false),
        (json!({"buyer": "ann", "quantity": 4, "returns": returns(2)}), true),
        (json!({"buyer": "dan", "quantity": 4, "returns": returns(1)}), true),
    ] {
        let problem = refused(&shop, body.clone()).await;
        assert_eq!(problem["type"], "/problems/sold-out", "{body}");
        assert_eq!(problem["retryable"], is_retryable, "{body}");
    }
    let hopeless = refused(&shop, json!({"buyer": "bob", "quantity": 4, "replaces": held})).await;
    let figures = "Units requested: 4. Available now: 2; if every hold ends: 3.";
    assert!(hopeless["detail"].as_str().is_some_and(|it| it.starts_with(figures)), "{hopeless}");
}

#[tokio::test]
async fn buyer_at_the_limit_moves_to_other_seats_or_keeps_all() {
    let shop = hall(true).await;
    shop.put("gig", r#"{"limit_per_buyer": 2}"#).await;
    let old = hold(&shop, "a", json!({"buyer": "ann", "units": ["s.1", "s.2"]})).await;
    hold(&shop, "b", json!({"buyer": "bob", "units": ["s.4"]})).await;
    let moving = |units: Value| json!({"buyer": "ann", "units": units, "replaces": old});
    let taken = refused(&shop, moving(json!(["s.2", "s.4"]))).await;
    assert_eq!((&taken["units"], &taken["retryable"]), (&json!(["s.4"]), &json!(true)));
    let more = refused(&shop, moving(json!(["s.1", "s.2", "s.3"]))).await;
    assert_eq!(more["type"], "/problems/buyer-limit");
    let best = refused(&shop, json!({"buyer": "ann", "quantity": 1, "replaces": old})).await;
    assert_eq!(best["errors"][0]["field"], "units");
    assert_eq!(seats_of(&shop, &old).await, json!(["held", ["s.1", "s.2"]]));

    let new = hold(&shop, "a2", moving(json!(["s.2", "s.3"]))).await;
    assert_eq!(seats_of(&shop, &new).await, json!(["held", ["s.2", "s.3"]]));
    hold(&shop, "c", json!({"buyer": "cat", "units": ["s.1"]})).await;
    assert_eq!(shop.get("/v1/holds?item=gig&unit=s.2").await.json()["holds"][0]["id"], new);

    assert_eq!(shop.post("/v1/items/gig/close", "-", "").await.status, 200);
    let moving = |seat: &str| json!({"buyer": "ann", "units": [seat], "replaces": new});
    assert_eq!(refused(&shop, moving("s.5")).await["type"], "/problems/item-closed");
    hold(&shop, "a3", moving("s.3")).await;
    assert_eq!(shop.stock("gig").await, (3, 3, 0));
}

#[tokio::test]
async fn successor_keeps_a_blocked_seat_only_of_a_predecessor_that_has_it() {
    let shop = hall(true).await;
    let held = hold(&shop, "a", json!({"units": ["s.1", "s.2"]})).await;
    let sold = buy(&shop, "b", json!({"units": ["s.3"]})).await;
    let expired = hold(&shop, "c", json!({"units": ["s.4"], "ttl_ms": 10})).await;
    put_section(&shop, json!({"rows": [{"numbers": [1, 6]}], "blocked": ["1", "2", "3", "4"]}))
        .await;
    shop.backend.pass(10);
    let kept = hold(&shop, "a2", json!({"units": ["s.1", "s.5"], "replaces": held})).await;
    hold(&shop, "b2", json!({"units": ["s.3"], "returns": {"hold": sold, "quantity": 1}})).await;
    for (seat, old) in [("s.4", expired), ("s.2", kept)] {
        let problem = refused(&shop, json!({"units": [seat], "replaces": old})).await;
        assert_eq!((&problem["units"], &problem["retryable"]), (&json!([seat]), &json!(false)));
    }
    assert_eq!(shop.stock("gig").await, (1, 3, 0));
}

#[tokio::test]
async fn sold_seat_is_passed_on_by_its_name() {
    let shop = hall(true).await;
    let sold = buy(&shop, "a", json!({"buyer": "ann", "units": ["s.1", "s.2"]})).await;
    let passing = |seats: &[&str], returned: &[&str]| {
        let returns = json!({"hold": sold, "units": returned});
        json!({"buyer": "bob", "units": seats, "returns": returns})
    };
    let unnamed = json!({"units": ["s.1"], "returns": {"hold": sold, "quantity": 1}});
    for body in [unnamed, passing(&["s.3"], &["s.3"])] {
        assert_eq!(refused(&shop, body).await["errors"][0]["field"], "returns.units");
    }
    assert_eq!(refused(&shop, passing(&["s.2"], &["s.1"])).await["units"], json!(["s.2"]));
    let passed = hold(&shop, "b", passing(&["s.1"], &["s.1"])).await;
    assert_eq!(seats_of(&shop, &sold).await, json!(["sold", ["s.2"]]));
    assert_eq!(seats_of(&shop, &passed).await, json!(["held", ["s.1"]]));
    assert_eq!(place(&shop, "b", passing(&["s.1"], &["s.2"])).await.json()["field"], "returns");
    let twice = refused(&shop, passing(&["s.3"], &["s.1"])).await;
    assert_eq!(twice["errors"][0]["field"], "returns.units");

    let sold = buy(&shop, "c", json!({"units": ["s.3", "s.4"]})).await;
    for (order, status) in [(["s.3", "s.4"], 201), (["s.4", "s.3"], 200)] {
        let body = json!({"units": order, "returns": {"hold": sold, "units": order}});
        assert_eq!(place(&shop, "d", body).await.status, status);
    }
}

#[tokio::test]
async fn sold_unit_without_resale_is_exchanged_but_not_handed_over() {
    let shop = hall(false).await;
    let held = hold(&shop, "a", json!({"units": ["s.1", "s.2"]})).await;
    let sold = buy(&shop, "a2", json!({"units": ["s.1"], "replaces": held})).await;
    let taking = |seat: &str| json!({"units": [seat], "returns": {"hold": sold, "quantity": 1}});
    assert_eq!(refused(&shop, taking("s.1")).await["type"], "/problems/units-taken");
    hold(&shop, "b", taking("s.2")).await;
    assert_eq!(shop.get("/v1/items/gig/sections/s").await.json()["blocked"], json!(["1"]));
    assert_eq!(shop.stock("gig").await, (4, 1, 0));
}

#[tokio::test]
async fn shipped_seats_are_not_passed_on() {
    let shop = hall(true).await;
    let sold = buy(&shop, "a", json!({"units": ["s.1", "s.2"]})).await;
    assert_eq!(shop.post(&format!("/v1/holds/{sold}/ship"), "-", "{}").await.status, 200);
    let body = json!({"units": ["s.1"], "returns": {"hold": sold, "units": ["s.1"]}});
    assert_eq!(refused(&shop, body).await["type"], "/problems/hold-shipped");
    assert_eq!(shop.stock("gig").await, (4, 0, 2));
}

/// A receipt for each would fill the sale's record after 40.
#[tokio::test]
async fn sale_passes_on_any_number_of_units_one_by_one() {
    let shop = Shop::selling("gig", 60).await;
    let sold = buy(&shop, "s", json!({"quantity": 60})).await;
    let body = json!({"quantity": 1, "returns": {"hold": sold, "quantity": 1}});
    for key in 0..60 {
        hold(&shop, &key.to_string(), body.clone()).await;
    }
    assert_eq!(refused(&shop, body).await["reason"], "ended");
    assert_eq!(shop.stock("gig").await, (0, 60, 0));
}
