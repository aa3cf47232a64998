//! The response to a batch whose results are large.

use axum::body::Body;
use axum::http::Request;
use http_body_util::BodyExt;
use serde_json::{Value, json};
use tower::ServiceExt;

use crate::backend::{JSON, Shop};

/// Returns the pieces of the response's body.
async fn pieces(shop: &Shop, operations: &[Value]) -> Vec<String> {
    let request = Request::post("/v1/holds:batch").header(JSON.0, JSON.1);
    let request = request.body(Body::from(json!({"operations": operations}).to_string()));
    let Ok(mut response) = shop.router.clone().oneshot(request.expect("a request")).await;
    assert_eq!(response.headers()[JSON.0], JSON.1);
    let mut pieces = Vec::new();
    while let Some(frame) = response.body_mut().frame().await {
        let bytes = frame.expect("a frame").into_data().expect("no trailers");
        pieces.push(String::from_utf8(bytes.to_vec()).expect("whole results"));
    }
    assert_eq!(response.headers().contains_key("connection"), pieces.len() > 1);
    pieces
}

#[tokio::test]
async fn large_response_is_streamed_in_small_pieces_with_every_result_in_its_place() {
    let (shop, long) = (Shop::selling("cap", 1_000).await, "\"".repeat(128));
    shop.put("set", r#"{"total": 1000, "includes": [{"item": "cap", "quantity": 1}]}"#).await;
    let mut lines = Vec::new();
    for item in (0..90).map(|number| format!("{number:0128}")) {
        shop.put(&item, r#"{"total": 9}"#).await;
        lines.push(json!({"item": item, "quantity": 2}));
    }
    let mut body = json!({"buyer": long, "reference": long, "lines": lines});
    let order = shop.post("/v1/orders", "k", &body.to_string()).await.json();
    let replay = shop.post("/v1/orders", "k", &body.to_string()).await.text;
    (body["op"], body["key"]) = (json!("order"), json!("k"));
    assert!(pieces(&shop, &[body]).await[0].contains(&replay));
    let id = order["id"].as_str().unwrap_or_else(|| panic!("no order: {order}"));
    shop.post(&format!("/v1/holds/{id}/confirm"), "pay", "{}").await;
    let change = json!({"op": "change", "hold": id, "key": "c", "returns": [lines[0]]});
    let small = pieces(&shop, &[change.clone(), change.clone()]).await;
    let (_, hold) = small[0].rsplit_once(r#""replayed":true"#).expect("a replay");

    let round = |at: usize| {
        let buyer = format!("b{at}");
        let place =
            |it| json!({"op": "place", "item": it, "buyer": buyer, "key": "k", "quantity": 1});
        [change.clone(), place("set"), json!({"op": buyer}), place("cap")]
    };
    let pieces = pieces(&shop, &Vec::from_iter((0..250).flat_map(round))).await;
    let sizes = Vec::from_iter(pieces.iter().map(String::len));
    assert!(sizes.len() > 3 && sizes[0] < 17 << 20, "{sizes:?}");
    assert!(sizes[1..].iter().all(|bytes| *bytes < 5 << 18), "{sizes:?}");
    let rest = pieces.concat().replace(&hold[..hold.len() - 2], r#","same":true}"#);
    let rest: Value = serde_json::from_str(&rest).expect("one document");
    let results = rest["results"].as_array().expect("a list");
    assert_eq!(results.len(), 1_000);
    for (at, round) in results.chunks(4).enumerate() {
        let buyer = format!("b{at}");
        assert_eq!(round[0]["same"], true);
        assert!(round[2]["problem"]["detail"].to_string().contains(&buyer), "{}", round[2]);
        for (hold, item) in [(&round[1]["hold"], "set"), (&round[3]["hold"], "cap")] {
            assert_eq!((&hold["item"], &hold["buyer"]), (&json!(item), &json!(buyer)));
        }
    }
}

/// The answers to 1,000 repeats of a change were all in memory together, each with every seat.
#[tokio::test]
async fn many_changes_go_in_rounds_and_keep_their_results_in_place() {
    let shop = Shop::selling("cap", 1_000).await;
    let lines = json!([{"item": "cap", "quantity": 3}]);
    let order = json!({"buyer": "ann", "lines": lines}).to_string();
    let order = shop.post("/v1/orders", "k", &order).await.json();
    let id = order["id"].as_str().expect("an id");
    assert_eq!(shop.post(&format!("/v1/holds/{id}/confirm"), "pay", "{}").await.status, 200);

    let change = |key| json!({"op": "change", "hold": id, "key": key, "lines": lines});
    let mut operations = vec![change("first"); 300];
    operations[5] = json!({"op": "unknown"});
    operations[200] = json!({"op": "place", "item": "cap", "key": "k", "quantity": 1});
    operations[299] = change("second");
    let body: Value =
        serde_json::from_str(&pieces(&shop, &operations).await.concat()).expect("JSON");
    assert_eq!(shop.backend.most_at_once(), 129, "128 changes and the placement");

    let results = body["results"].as_array().expect("results");
    let line_count = |at: usize| results[at]["hold"]["lines"].as_array().map(Vec::len);
    assert_eq!((results.len(), line_count(0), line_count(299)), (300, Some(2), Some(3)));
    assert_eq!([&results[5]["status"], &results[200]["status"]], [422, 201]);
    for at in (1..299).filter(|at| ![5, 200].contains(at)) {
        assert_eq!(results[at]["hold"], results[1]["hold"], "{at}");
    }
    assert_eq!(line_count(1), Some(2));
}
