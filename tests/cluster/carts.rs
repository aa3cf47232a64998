//! The HTTP contract of carts, on real nodes.

use crate::harness::{Answer, Fleet, Plan, SOON, verb_path, wait_for};
use serde_json::{Value, json};

/// Places with a long deadline: a retry would turn the first answer into a replay.
async fn place(fleet: &Fleet, node: usize, key: &str, body: &Value) -> Answer {
    let sent = fleet.caller(node).place_within("concert", key, body, SOON).await;
    sent.expect("an answer")
}

fn cart(parking: u64) -> Value {
    let lines =
        json!([{"item": "parking", "quantity": parking}, {"item": "shirt", "quantity": 30}]);
    json!({"buyer": "ann", "quantity": 2, "reference": "order-1", "lines": lines})
}

fn states(cart: &Answer) -> Vec<&str> {
    let lines = cart.body["lines"].as_array().into_iter().flatten();
    [&cart.body].into_iter().chain(lines).filter_map(|hold| hold["state"].as_str()).collect()
}

async fn act(fleet: &Fleet, hold: &str, verb: &str) -> Answer {
    fleet.insist(2, &verb_path(hold, verb), verb, &json!({})).await
}

async fn wait_states(fleet: &Fleet, hold: &str, expected: [&str; 3]) {
    for consistency in ["leader", "linearizable", "local"] {
        let path = format!("/v1/holds/{hold}?consistency={consistency}");
        wait_for("the lines follow their cart", SOON, async || {
            let read = fleet.read(3, &path).await;
            if states(&read) == expected { Ok(()) } else { Err(read.text) }
        })
        .await;
    }
}

#[tokio::test]
async fn cart_is_placed_refused_and_ended_as_one() {
    let fleet = Fleet::start(Plan::new(3, 4).by_item().calm()).await;
    fleet.put_units("concert", 10).await;
    fleet.put_units("parking", 2).await;
    fleet.put_item("shirt", &json!({"total": 4_000, "buckets": 4})).await;
    wait_for("the buyer's bucket has stock", SOON, async || {
        let body = json!({"buyer": "ann", "quantity": 200});
        let placed = fleet.place(1, "shirt", "first", &body).await;
        if placed.status < 300 { Ok(()) } else { Err(placed.text) }
    })
    .await;
    malformed_carts_name_their_field(&fleet).await;
    refused_carts_keep_nothing(&fleet).await;
    sold_lines_are_returned_singly(&fleet).await;

    let released = place(&fleet, 1, "released", &cart(2)).await;
    act(&fleet, released.text_of("id"), "release").await;
    wait_states(&fleet, released.text_of("id"), ["released"; 3]).await;
    fleet.settle().await;
    let mut brief = cart(2);
    brief["ttl_ms"] = json!(300);
    let brief = place(&fleet, 3, "brief", &brief).await;
    assert!(matches!(brief.status, 200 | 201 | 410), "{brief:?}");
    for item in ["parking", "concert"] {
        wait_for("the expired cart frees its items", SOON, async || {
            let sent = fleet
                .caller(1)
                .send("DELETE", &format!("/v1/items/{item}?erase_sales=true"), &[], None)
                .await;
            let answer = sent.expect("an answer");
            if answer.status == 200 { Ok(()) } else { Err(answer.text) }
        })
        .await;
    }
    fleet.settle().await;
    let shirts = fleet.audit("shirt").await;
    assert_eq!((shirts.number_of("held"), shirts.number_of("sold")), (200, 30));
}

async fn malformed_carts_name_their_field(fleet: &Fleet) {
    let line = json!({"item": "parking", "quantity": 1});
    for (member, value, field) in [
        ("buyer", Value::Null, "buyer"),
        ("lines", json!("parking"), "lines"),
        ("lines", json!(vec![&line; 33]), "lines"),
        ("lines", json!([line, 7]), "lines.1"),
        ("lines", json!([{"quantity": 1}]), "lines.0.item"),
        ("lines", json!([{"item": "parking", "quantity": 0}]), "lines.0.quantity"),
        ("lines", json!([{"item": "parking", "quantity": 1, "buyer": "bob"}]), "lines.0.buyer"),
        ("lines", json!([{"item": "parking", "quantity": 1, "ttl_ms": 5}]), "lines.0.ttl_ms"),
        ("lines", json!([{"item": "parking", "quantity": 1, "wait_ms": 5}]), "lines.0.wait_ms"),
        ("lines", json!([{"item": "parking", "quantity": 1, "lines": [line]}]), "lines.0.lines"),
    ] {
        let mut body = cart(1);
        body[member] = value;
        let answer = place(fleet, 1, "k", &body).await;
        assert_eq!(answer.body["errors"][0]["field"], field, "{answer:?}");
    }
}

async fn refused_carts_keep_nothing(fleet: &Fleet) {
    let verdict = |it: &Answer| json!([it.slug(), it.body["line"], it.body["retry_same_key"]]);
    let early = place(fleet, 1, "k", &cart(3)).await;
    assert_eq!(verdict(&early), json!(["insufficient-stock", 0, true]), "{early:?}");
    let mut body = cart(2);
    body["lines"][1]["item"] = json!("hat");
    let unknown = place(fleet, 2, "k", &body).await;
    assert_eq!((unknown.status, unknown.text_of("item")), (404, "hat"), "{unknown:?}");
    // Each line fits alone. Only a cart on one shard is refused before it is placed.
    body["lines"][1] = body["lines"][0].clone();
    fleet.digests_equal().await;
    let whole = place(fleet, 3, "late", &body).await;
    assert_eq!(verdict(&whole), json!(["sold-out", 1, true]), "{whole:?}");
    assert_eq!(whole.body["retryable"], false, "{whole:?}");
    body["lines"].as_array_mut().expect("a list").push(cart(2)["lines"][1].take());
    let late = place(fleet, 3, "late", &body).await;
    assert_eq!(verdict(&late), json!(["sold-out", 1, false]), "{late:?}");
    assert!(!late.text_of("detail").contains("same key"), "{late:?}");
    assert_eq!(place(fleet, 1, "late", &body).await.slug(), "hold-released");
    fleet.settle().await;
}

async fn sold_lines_are_returned_singly(fleet: &Fleet) {
    let placed = place(fleet, 1, "k", &cart(2)).await;
    assert_eq!((placed.status, states(&placed)), (201, vec!["held"; 3]), "{placed:?}");
    let (id, line) = (placed.text_of("id"), &placed.body["lines"][0]);
    assert_eq!(json!([line["item"], line["cart"]]), json!(["parking", id]));
    let old: holdfast::api::Hold = serde_json::from_str(&placed.text).expect("an ordinary hold");
    assert_eq!(old.reference.as_deref(), Some("order-1"));
    let again = place(fleet, 2, "\"k\"", &cart(2)).await;
    assert_eq!((again.status, &again.body["lines"][0]["id"]), (200, &line["id"]), "{again:?}");
    assert_eq!(place(fleet, 3, "k", &cart(1)).await.text_of("field"), "lines");

    let line = line["id"].as_str().expect("an id");
    let alone = act(fleet, line, "release").await;
    assert_eq!((alone.slug(), alone.text_of("cart")), ("part-of-cart", id));
    assert_eq!(act(fleet, id, "extend").await.status, 200);
    let operations = json!({"operations": [
        {"op": "confirm", "key": "c", "hold": line},
        {"op": "void", "key": format!("{id}\u{1f}0"), "item": "parking", "buyer": "ann"},
        {"op": "place", "key": "p", "item": "concert", "quantity": 1, "lines": cart(1)["lines"]},
        {"op": "confirm", "key": "c", "hold": id},
    ]});
    let results = fleet.insist(1, "/v1/holds:batch", "-", &operations).await.body["results"].take();
    assert_eq!([0, 1, 2, 3].map(|at| results[at]["status"].clone()), [409, 422, 422, 200]);
    assert_eq!(results[0]["problem"]["cart"], id);
    wait_states(fleet, id, ["sold"; 3]).await;
    assert_eq!(act(fleet, line, "return").await.status, 200);
    wait_states(fleet, id, ["sold", "returned", "sold"]).await;
}
