//! The limits of buyers, tenants and connections.

use tokio::io::AsyncReadExt;

use super::*;
use crate::harness::hold_path;

async fn limit(fleet: &Fleet, limits: Value) {
    everywhere(fleet, "PUT /admin/v1/tenants/shop", limits).await;
}

#[tokio::test]
async fn buyer_above_the_limit_can_still_retry_confirm_and_void_on_every_node() {
    let fleet = secured(Plan::new(3, 1).calm()).await;
    let token = shop(&fleet, "shop", 4).await;
    limit(&fleet, json!({"buyer_attempts_per_minute": 3})).await;
    for node in 1..=3 {
        place(&token, "ann", &format!("k{node}")).gets(201, &fleet, node).await;
    }
    for node in 1..=3 {
        let over = place(&token, "ann", "more").gets(429, &fleet, node).await;
        let wait = over.header("retry-after").expect("a time");
        assert_eq!(over.header("ratelimit-policy"), Some("\"buyer\";q=3;w=60"));
        assert_eq!(over.header("ratelimit"), Some(&*format!("\"buyer\";r=0;t={wait}")));
        let results = batch(&token, "ann", "more", 2).gets(200, &fleet, node).await.body;
        assert_eq!(results["results"][1]["problem"]["reason"], "buyer", "{results}");
        let hold = place(&token, "ann", &format!("k{node}")).gets(200, &fleet, node).await;
        let confirm = format!("POST /v1/holds/{}/confirm", hold.text_of("id"));
        call(&token, &confirm).key("pay").gets(200, &fleet, node).await;
    }
    let void = call(&token, "POST /v1/receipts/more/void");
    void.json(json!({"item": "ticket", "buyer": "ann"})).gets(200, &fleet, 1).await;
    place(&token, "bob", "last").gets(201, &fleet, 1).await;
    // Polling a sold-out item counts, even with one key.
    for (node, status) in [(1, 409), (2, 409), (3, 409), (1, 429), (2, 429), (3, 429)] {
        place(&token, "bot", "poll").gets(status, &fleet, node).await;
    }
}

#[tokio::test]
async fn repeats_of_a_granted_key_in_one_batch_are_one_attempt() {
    let fleet = secured(Plan::new(1, 1)).await;
    let token = shop(&fleet, "shop", 20).await;
    limit(&fleet, json!({"buyer_attempts_per_minute": 3})).await;
    let one = |item| [json!({"item": item, "quantity": 1})];
    let kit = json!({"total": 9, "includes": one("ticket")});
    call(&token, "PUT /v1/items/kit").json(kit).gets(201, &fleet, 1).await;
    // Ann's orders open the book, Bob's travel together, and Eve's need their parts first.
    for (buyer, item) in [("ann", "ticket"), ("bob", "ticket"), ("eve", "kit")] {
        let statuses = async |keys: &[&str]| {
            let order =
                |key| json!({"op": "order", "key": key, "buyer": buyer, "lines": one(item)});
            let body = json!({"operations": Vec::from_iter(keys.iter().map(order))});
            let batch = call(&token, "POST /v1/holds:batch").json(body);
            crate::orders::each(&batch.gets(200, &fleet, 1).await.body["results"], "status")
        };
        assert_eq!(statuses(&["a"; 4]).await, json!([201, 200, 200, 200]), "{buyer}");
        let expected = json!([201, 200, 201, 429, 429]);
        assert_eq!(statuses(&["b", "b", "c", "d", "d"]).await, expected, "{buyer}");
    }
}

#[tokio::test]
async fn batch_of_adjustments_counts_each_and_stays_within_its_tenant() {
    let fleet = secured(Plan::new(1, 1)).await;
    let (token, other) = (shop(&fleet, "shop", 5).await, shop(&fleet, "other", 5).await);
    limit(&fleet, json!({"calls_per_second": 1})).await;
    let deliver = |token: &str, count: usize| {
        let one = |n| json!({"item": "ticket", "key": format!("d{n}"), "delta": 1, "reason": "r"});
        let adjustments: Vec<_> = (0..count).map(one).collect();
        call(token, "POST /v1/adjustments:batch").json(json!({"adjustments": adjustments}))
    };
    deliver(&token, 300).gets(200, &fleet, 1).await;
    let over = deliver(&token, 1).gets(429, &fleet, 1).await;
    let wait_s = over.header("retry-after").and_then(|seconds| seconds.parse::<u64>().ok());
    assert!(wait_s > Some(10), "{over:?}");
    let own = deliver(&other, 1).gets(200, &fleet, 1).await.body;
    assert_eq!(own["results"][0]["item"]["total"], 6);
}

#[tokio::test]
async fn limits_of_holds_and_calls_apply_to_batches_and_to_one_tenant_only() {
    let fleet = secured(Plan::new(1, 1)).await;
    let (token, other) = (shop(&fleet, "shop", 999).await, shop(&fleet, "other", 999).await);
    limit(&fleet, json!({"holds": 3})).await;
    let results = batch(&token, "ann", "k", 5).gets(200, &fleet, 1).await.body["results"].take();
    assert_eq!([0, 1, 2, 3, 4].map(|at| &results[at]["status"]), [201, 201, 201, 429, 429]);
    let release = |at: usize| {
        let id = results[at]["hold"]["id"].as_str().expect("an id");
        call(&token, &format!("POST /v1/holds/{id}/release")).key("r")
    };
    release(0).gets(200, &fleet, 1).await;
    // Any change of limits makes the leader count again. The released hold still counts.
    limit(&fleet, json!({"holds": 3, "calls_per_second": 9_999})).await;
    assert_eq!(place(&token, "ann", "new").gets(429, &fleet, 1).await.body["reason"], "holds");
    place(&token, "ann", "k-1").gets(200, &fleet, 1).await;
    place(&other, "ann", "first").gets(201, &fleet, 1).await;

    limit(&fleet, json!({"calls_per_second": 1})).await;
    batch(&token, "ann", "large", 300).gets(200, &fleet, 1).await;
    for refused in [batch(&token, "ann", "b", 1), call(&token, "GET /v1/items")] {
        let over = refused.gets(429, &fleet, 1).await;
        assert_eq!(over.header("ratelimit-policy"), Some("\"tenant\";q=1;w=1"));
    }
    release(1).gets(200, &fleet, 1).await;
    place(&other, "ann", "second").gets(201, &fleet, 1).await;
    limit(&fleet, json!({})).await;
    place(&token, "ann", "new").gets(201, &fleet, 1).await;
}

#[tokio::test]
async fn hidden_positions_appear_in_no_header_and_no_body() {
    let fleet = secured(Plan::new(1, 1)).await;
    let token = shop(&fleet, "shop", 3).await;
    limit(&fleet, json!({"hide_positions": true})).await;
    let buyer = "a,\"revision\":7";
    let hold = place(&token, buyer, "k").gets(201, &fleet, 1).await;
    assert_eq!((hold.number_of("revision"), hold.text_of("buyer")), (0, buyer));
    let path = hold_path(hold.text_of("id"));
    for request in [
        batch(&token, "ann", "b", 3),
        call(&token, &format!("POST {path}/confirm")).key("c"),
        call(&token, &format!("POST {path}/release")).key("r"),
        call(&token, "GET /v1/holds?item=ticket"),
        call(&token, "GET /v1/holds?buyer=ann"),
        call(&token, "GET /v1/receipts/b-0?item=ticket&buyer=ann"),
        call(&token, "GET /v1/items/ticket/audit"),
    ] {
        let answer = request.to(&fleet, 1).await;
        let count = |tail| {
            ["revision", "applied", "commit"]
                .map(|name| answer.text.matches(&format!("\"{name}\":{tail}")).count())
        };
        assert!(count("") == count("0") && count("") != [0; 3], "{answer:?}");
        assert!(answer.body.is_object() && answer.header("holdfast-commit").is_none());
    }
    assert_eq!(call(&token, "GET /v1/items/ticket").to(&fleet, 1).await.body["revision"], 1);
    let read = call(OPERATOR, &format!("GET {path}")).header("Holdfast-Tenant", "shop");
    assert!(read.gets(200, &fleet, 1).await.number_of("revision") > 0);
}

#[tokio::test]
async fn connections_without_a_token_cannot_take_all_places() {
    let fleet = secured(Plan::new(1, 1).set("http.connections_max", 16)).await;
    let (read, mut trusted) = (call(OPERATOR, "GET /v1/self"), fleet.caller(1));
    assert_eq!(read.on(&mut trusted).await.status, 200);
    let mut strangers: Vec<Caller> = (0..40).map(|_| fleet.caller(1)).collect();
    for at in 0..strangers.len() {
        assert_eq!(call("", "GET /livez").on(&mut strangers[at]).await.status, 200);
        if let Some(oldest) = at.checked_sub(8) {
            let stream = strangers[oldest].connected().await.expect("a stream");
            assert!(tokio::time::timeout(SOON, stream.read_u8()).await.expect("closed").is_err());
        }
    }
    assert_eq!(read.on(&mut trusted).await.status, 200);
    assert_eq!(read.on(&mut fleet.caller(1)).await.status, 200);
}

#[tokio::test]
async fn positions_in_lines_waiting_holds_and_problems_follow_the_tenants_setting() {
    let fleet = secured(Plan::new(1, 1)).await;
    let token = shop(&fleet, "shop", 9).await;
    let rare = json!({"total": 0, "limit_per_buyer": 2, "waiting": {}});
    call(&token, "PUT /v1/items/rare").json(rare).gets(201, &fleet, 1).await;
    for (key, is_hidden) in [("shown", false), ("hidden", true)] {
        limit(&fleet, json!({"hide_positions": is_hidden})).await;
        let lines = json!([{"item": "ticket", "quantity": 1}]);
        let cart = json!({"quantity": 1, "buyer": key, "lines": lines});
        let cart = place_on(&token, "ticket").key(key).json(cart).gets(201, &fleet, 1).await;
        let wait = json!({"quantity": 1, "buyer": key, "wait_ms": 60_000});
        let wait = place_on(&token, "rare").key(key).json(wait);
        let give_back = json!({"op": "return", "hold": cart.body["id"], "key": "back"});
        let batch = call(&token, BATCH).json(json!({"operations": [give_back]}));
        let single = call(&token, &format!("POST /v1/holds/{}/return", cart.text_of("id")));
        let (wait, batch) = (wait.gets(202, &fleet, 1).await, batch.gets(200, &fleet, 1).await);
        let (single, result) =
            (single.key("b").gets(409, &fleet, 1).await, &batch.body["results"][0]);
        for hold in
            [&cart.body["lines"][0], &wait.body, &single.body["hold"], &result["problem"]["hold"]]
        {
            assert_eq!(hold["revision"].as_u64().map(|it| it == 0), Some(is_hidden), "{hold}");
        }
        assert_eq!(result.get("commit").is_none(), is_hidden, "{result}");
    }
}
