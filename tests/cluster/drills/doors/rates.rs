//! A tenant's calls per second and operations in flight, at each door. Both count on the node that
//! takes the call: a cart is one call, and a batch as many as it has operations.

use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt};
use tokio::time::Instant;

use super::door::{Door, REACQUIRES};
use super::shop::{NODES, Shop, Step};
use super::{Expectation, because, granted};
use crate::access::BATCH;
use crate::harness::{Caller, place_line};

/// A tenant's operations in flight on one node, of which placements may use three quarters.
const SHARE: usize = 16;
/// The seconds that a placement costs at one call per second, because a quarter is kept.
const CALL_S: f64 = 4.0 / 3.0;

#[tokio::test]
async fn calls_of_a_tenant_count_alike_at_every_door() {
    let [_, plan] = Shop::plans();
    let plan = plan.set("batch.queue_max", SHARE * 2 * NODES);
    let mut shop = Shop::secured(plan.set("http.body_timeout_ms", 600_000)).await;
    shop.open_tenant("rate").await;
    shop.apply("lamp", &Step::counted_item()).await;
    each_operation_is_one_call(&mut shop).await;
    exhausted_rate_closes_every_door(&mut shop).await;
    shop.open_tenant("in-flight").await;
    shop.apply("lamp", &Step::counted_item()).await;
    each_operation_is_in_flight_once(&mut shop).await;
    shop.close().await;
}

/// Limits the tenant to one call per second. Any change of its limits forgets earlier calls.
async fn start_rate(shop: &mut Shop) -> Instant {
    let limits = json!({"calls_per_second": 1, "holds": 1_000_000 + shop.next_serial()});
    shop.limit(limits).await;
    Instant::now()
}

/// Checks by the `Retry-After` of the next call that a node has counted `calls` since `began`.
async fn expect_calls(shop: &mut Shop, is_forwarded: bool, calls: usize, began: Instant, of: &str) {
    let next = shop.send(is_forwarded, &shop.call("GET /v1/self")).await;
    let wait_s: f64 = next.header("retry-after").map_or(0.0, |it| it.parse().expect("seconds"));
    let (cost_s, passed_s) = (calls as f64 * CALL_S, began.elapsed().as_secs_f64());
    shop.require((cost_s - passed_s..=cost_s.ceil()).contains(&wait_s), || {
        format!("{of}: a wait of {wait_s} s after {passed_s} s is not that of {calls} calls")
    });
}

async fn each_operation_is_one_call(shop: &mut Shop) {
    for door in Door::all() {
        let mut wishes = shop.wishes(door, "lamp", &json!({})).await;
        if door.is_run() {
            wishes.extend((0..6).map(|_| shop.wish("lamp", &json!({}))));
        }
        let (began, name) = (start_rate(shop).await, format!("{door:?}"));
        assert_eq!(shop.pass(door, &wishes).await, vec![granted(); wishes.len()], "{name}");
        expect_calls(shop, door.is_forwarded, wishes.len(), began, &name).await;
        expect_calls(shop, !door.is_forwarded, 0, began, &name).await;
    }
    for line in [place_line("lamp").as_str(), BATCH] {
        for (operations, status) in [(json!(1), 422), (json!("x".repeat(1 << 20)), 413)] {
            let refused = shop.call(line).key("k").json(json!({"operations": operations}));
            for is_forwarded in [false, true] {
                let began = start_rate(shop).await;
                assert_eq!(shop.send(is_forwarded, &refused).await.status, status);
                expect_calls(shop, is_forwarded, 1, began, &format!("{status} at {line}")).await;
            }
        }
    }
}

async fn exhausted_rate_closes_every_door(shop: &mut Shop) {
    start_rate(shop).await;
    let cells = Expectation::refusing(because(429, "too-many-requests", "tenant")).cells();
    let door = Door::all().find(is_urgent).expect("a door");
    let expired = shop.wish_at(door, "lamp", &json!({})).await;
    let releases = vec![json!({"op": "release", "key": "r", "hold": expired["hold"]}); 60];
    let batch = shop.call(BATCH).json(json!({"operations": releases}));
    // The first batch takes the ordinary part of the rate, and the second the reserve.
    for is_forwarded in [false, true, false, true] {
        assert_eq!(shop.send(is_forwarded, &batch).await.status, 200);
        shop.count_batch(is_forwarded, "general");
    }
    for cell in cells {
        let wishes = shop.wishes(cell.door, "lamp", &json!({})).await;
        let verdicts = shop.pass(cell.door, &wishes).await;
        shop.compare("calls per second", &cell, &cell.forbidden, &verdicts);
    }
}

/// Returns whether the door may use the quarter that is kept for confirms.
fn is_urgent(door: &Door) -> bool {
    REACQUIRES.contains(&door.way)
}

async fn each_operation_is_in_flight_once(shop: &mut Shop) {
    // The limit applies once two tenants have limits.
    shop.limit(json!({"holds": 1_000_000})).await;
    let cells = Expectation::refusing(because(429, "too-many-requests", "in-flight")).cells();
    let mut stalled = Vec::new();
    for in_flight in 1..=SHARE {
        for is_forwarded in [false, true] {
            stalled.push(stall(shop, is_forwarded).await);
        }
        for cell in &cells {
            let room = if is_urgent(&cell.door) { SHARE } else { SHARE - SHARE / 4 };
            let expected: &Value = match (in_flight + cell.door.width()).checked_sub(room) {
                Some(0) => &cell.allowed,
                Some(1) => &cell.forbidden,
                Some(_) | None => continue,
            };
            let wishes = shop.wishes(cell.door, "lamp", &json!({})).await;
            let verdicts = shop.pass(cell.door, &wishes).await;
            shop.compare(&format!("{in_flight} in flight"), cell, expected, &verdicts);
        }
    }
}

/// Sends the head of a confirm, and returns when the node has admitted it and waits for the body.
async fn stall(shop: &Shop, is_forwarded: bool) -> Caller {
    let mut caller = shop.fleet.caller(shop.node(is_forwarded));
    let head = format!(
        "POST /v1/holds/none/confirm HTTP/1.1\r\nHost: {}\r\n{}Content-Length: 2\r\n\
         Expect: 100-continue\r\n\r\n",
        caller.at,
        shop.credentials()
    );
    let (stream, mut line) = (caller.connected().await.expect("a connection"), String::new());
    stream.write_all(head.as_bytes()).await.expect("the head is sent");
    stream.read_line(&mut line).await.expect("a status line");
    assert!(line.starts_with("HTTP/1.1 100"), "{line}");
    caller
}
