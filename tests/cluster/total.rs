//! Real nodes: the total of an item of several buckets, set to a number.

use crate::harness::{Fleet, Plan, SOON, wait_for};
use serde_json::json;

/// A spread total is lowered in steps, and the first step changes the revision. An aborted lowering
/// must report the held units, not a conflict with its own revision.
#[tokio::test]
async fn total_set_below_what_is_held_in_several_buckets_is_refused_with_what_is_held() {
    let fleet = Fleet::start(Plan::new(3, 4).by_item().calm()).await;
    let body = json!({"total": 400, "buckets": 4, "hold": {"ttl_ms": 600_000}});
    fleet.put_item("ticket", &body).await;
    let hold = json!({"quantity": 280, "buyer": "b"});
    wait_for("stock is gathered", SOON, async || {
        let placed = fleet.place(2, "ticket", "k", &hold).await;
        match (placed.status, placed.slug()) {
            (200 | 201, _) => Ok(()),
            (409, "insufficient-stock") => Err(placed.text),
            _ => panic!("{placed:?}"),
        }
    })
    .await;
    let item = fleet.read(1, "/v1/items/ticket").await;
    let revision = item.header("etag").expect("items have an ETag").to_owned();
    let headers = [
        ("Idempotency-Key", "set"),
        ("If-Match", revision.as_str()),
        ("Holdfast-Deadline-Ms", "20000"),
    ];
    let path = "/v1/items/ticket/adjustments";
    let body = json!({"set_total": 200});
    let refused = fleet.caller(1).send("POST", path, &headers, Some(&body)).await;
    let refused = refused.expect("an answer");
    assert_eq!((refused.status, refused.slug()), (409, "stock-committed"), "{refused:?}");
    assert_eq!(refused.number_of("held"), 280, "{refused:?}");

    // A final refusal outlasts the delivery, whether the steps fail or cannot begin.
    let remove = async |node: usize, units: i64, is_final: bool| {
        let body = json!({"delta": -units, "reason": "van", "final": is_final});
        fleet.insist(node, path, &format!("van-{units}"), &body).await
    };
    for (node, is_final) in [(2, true), (3, false)] {
        for units in [200, 500] {
            let refused = remove(node, units, is_final).await;
            assert_eq!((refused.slug(), &refused.body["final"]), ("stock-committed", &json!(true)));
        }
        fleet.insist(1, path, "delivery", &json!({"delta": 900, "reason": "delivery"})).await;
    }
    assert_eq!(remove(1, 100, true).await.number_of("total"), 1_200);
    fleet.digests_equal().await;
}
