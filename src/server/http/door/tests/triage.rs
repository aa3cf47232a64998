//! Tests whom an overloaded thread sheds, on one shard. No turn ends, so no waiter starts.

use axum::body::{Body, Bytes};
use axum::http::{Request, header};
use axum::response::Response;
use futures_util::FutureExt;
use holdfast_ledger::{Command, NodeId};
use serde_json::{Value, json};

use super::*;
use crate::http::Limits;
use crate::http::access::guard::Clearance;
use crate::http::request::HttpCall;
use crate::http::route::Route;
use crate::http::state::HttpState;
use crate::kit;
use crate::raft::fixtures::{Alone, define, item, network, open_book, order_of};
use crate::service::Service;
use crate::service::fixtures::ServiceNode;
use crate::shard::{ShardLimits, open_shard};
use crate::transfer::{NoTransfers, TransferLimits};

const PLACEMENTS: [Route; 2] = [Route::PlaceHold, Route::PlaceOrder];
/// A deadline in ms with which a request is shed soon, and one that no stall uses up.
const BRIEF: u64 = 40;
const AMPLE: u64 = 10_000;

/// A shop in which `ann` has a hold and an order, each under the key `old`.
struct Crowded {
    state: Arc<HttpState>,
    door: Arc<Door>,
    _first_in_line: oneshot::Receiver<Pass>,
    _alone: Alone,
}

impl Crowded {
    /// Opens the shop, with a placement of `tenant` that has been in the line for two seconds.
    async fn behind(tenant: &str) -> Crowded {
        let alone = Alone::start().await;
        let old = kit::place(item(1), Some("ann"), "old", 1);
        alone.apply(&[define(item(1), 9), open_book("t")]).await;
        alone.apply(&[order_of(vec![old.clone()]).whole(), Command::Place(old)]).await;
        let limits = ShardLimits::for_tests();
        let shards =
            [open_shard(alone.group.clone(), limits, Arc::new(|| None), Default::default())];
        let node = NodeId(1);
        let transfers = TransferLimits::for_tests();
        let policy = Arc::new(NoTransfers);
        let service = Service::open(node, &shards, Vec::new(), network(node), transfers, policy);
        let state = HttpState::of_node(Arc::new(ServiceNode(service)), Limits::default());

        let door = door();
        overload(&door, runtime::now());
        let first_in_line = door.join_line(ticket(tenant, runtime::now() - 2 * SECOND));
        Crowded { state, door, _first_in_line: first_in_line, _alone: alone }
    }

    /// Returns the response to a single request that does not pass the door.
    async fn refusal(&self, route: Route, key: &str, body: Value) -> Option<Response> {
        let (parts, _) = request(route, key, BRIEF, &body).into_parts();
        let body = Bytes::from(body.to_string());
        let clearance = Clearance::default();
        let mut call = HttpCall { parts, body, arrived: runtime::now(), clearance };
        let passed = Arc::clone(&self.door).serve(self.state.pass_door(route, &mut call)).await;
        passed.err().map(|failure| failure.into_response(&call.parts.uri))
    }

    async fn batch(&self, deadline_ms: u64, operations: &[Value]) -> Response {
        let body = json!({"operations": operations});
        let request = request(Route::BatchHolds, "batch", deadline_ms, &body);
        let response = Arc::clone(&self.state).handle(Route::BatchHolds, request);
        Arc::clone(&self.door).serve(response).await
    }
}

fn request(route: Route, key: &str, deadline_ms: u64, body: &Value) -> Request<Body> {
    let request = Request::post(route.path().replace("{item}", "i1").replace(['{', '}'], ""))
        .header("Content-Type", "application/json")
        .header("Holdfast-Tenant", "t")
        .header("Holdfast-Deadline-Ms", deadline_ms)
        .header("Idempotency-Key", key);
    request.body(body.to_string().into()).expect("a request")
}

/// Returns the operations of a batch that place a hold and an order.
fn placements(key: &str) -> [Value; 2] {
    let line = json!({"item": "i1", "quantity": 1});
    [
        json!({"op": "place", "key": key, "buyer": "ann", "item": "i1", "quantity": 1}),
        json!({"op": "order", "key": key, "buyer": "ann", "lines": [line]}),
    ]
}

async fn statuses(response: Response) -> Vec<u64> {
    let body = axum::body::to_bytes(response.into_body(), usize::MAX).await.expect("a body");
    let body: Value = serde_json::from_slice(&body).expect("JSON");
    let results = body["results"].as_array().unwrap_or_else(|| panic!("no results: {body}"));
    results.iter().filter_map(|result| result["status"].as_u64()).collect()
}

fn assert_shed(response: Option<Response>) {
    let response = response.expect("it is shed");
    assert_eq!(response.status(), StatusCode::SERVICE_UNAVAILABLE);
    assert_eq!(response.headers()[header::CONNECTION], "close");
}

#[test]
fn new_placements_and_costly_reads_are_shed_and_lose_their_connections() {
    run(async {
        let shop = Crowded::behind("t").await;
        for route in PLACEMENTS {
            assert_shed(shop.refusal(route, "new", json!({"buyer": "ann"})).await);
            assert_shed(shop.refusal(route, "old", json!({"buyer": "bob"})).await);
        }
        assert_shed(shop.refusal(Route::ListItems, "new", Value::Null).await);
        assert_shed(Some(shop.batch(BRIEF, &placements("new")).await));
    });
}

#[test]
fn buyer_who_holds_units_passes_a_long_line_without_a_wait() {
    run(async {
        let shop = Crowded::behind("t").await;
        let passes = |route, key, body| {
            shop.refusal(route, key, body).now_or_never().is_some_and(|it| it.is_none())
        };
        for route in PLACEMENTS {
            assert!(passes(route, "old", json!({"buyer": "ann"})), "{route:?}");
            for body in
                [json!({"reacquire": true}), json!({"replaces": ""}), json!({"returns": {}})]
            {
                assert!(passes(route, "new", body.clone()), "{route:?}: {body}");
            }
        }
        for route in [Route::ConfirmHold, Route::ReadHold, Route::ReadReceipt, Route::ListEvents] {
            assert!(passes(route, "new", Value::Null), "{route:?}");
        }
    });
}

/// The request expects a short wait, so its key is looked up only when that wait runs out.
#[test]
fn repeat_of_a_known_key_is_not_shed_after_its_wait() {
    run(async {
        for route in PLACEMENTS {
            let shop = Crowded::behind("another").await;
            assert!(shop.refusal(route, "old", json!({"buyer": "ann"})).await.is_none());
        }
    });
}

#[test]
fn batch_loses_only_its_new_placements() {
    run(async {
        let shop = Crowded::behind("t").await;
        let [new_hold, new_order] = placements("new");
        for repeat in placements("old") {
            let batch = [new_hold.clone(), repeat, new_order.clone()];
            assert_eq!(statuses(shop.batch(AMPLE, &batch).await).await, [503, 200, 503]);
        }
        let [_, mut late_payment] = placements("paid");
        late_payment["reacquire"] = true.into();
        assert_eq!(statuses(shop.batch(AMPLE, &[late_payment, new_order]).await).await, [201, 503]);
    });
}
