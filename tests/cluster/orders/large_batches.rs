//! Batches whose statements or replies exceed a frame between two nodes.

use serde_json::{Value, json};

use super::{basket, with};
use crate::harness::{Fleet, Plan};

const FRAME_BYTES: usize = 64 << 10;

/// Returns a shop with the smallest frames, and its items, which have the longest names.
async fn shop(items: usize) -> (Fleet, Vec<String>) {
    let limits = [
        "batch.entry_bytes_max",
        "peer.append_bytes_max",
        "peer.chunk_bytes_max",
        "http.body_bytes_max",
    ];
    let plan = Plan::new(2, 1).calm().set("peer.frame_bytes_max", FRAME_BYTES);
    let fleet =
        Fleet::start(limits.iter().fold(plan, |it, key| it.set(key, FRAME_BYTES - 1))).await;
    let items = Vec::from_iter((0..items).map(|number| format!("{number:0128}")));
    for item in &items {
        fleet.put_units(item, 1_000).await;
    }
    (fleet, items)
}

/// Sends a batch to the follower and then to the leader. Returns the results, which must be equal
/// but for the time and the log position of the answer.
async fn results_on_both(fleet: &Fleet, operations: Vec<Value>) -> Vec<Value> {
    let (leader, body) = (fleet.leader_of_shard(0).await.0, json!({"operations": operations}));
    let mut both = Vec::new();
    for node in [fleet.others(leader)[0], leader] {
        let mut answer = fleet.insist(node, "/v1/holds:batch", "batch", &body).await;
        forget_moment(&mut answer.body);
        both.push(answer.body["results"].as_array().expect("results").clone());
    }
    assert!(both[0] == both[1], "{} differs from {}", both[0][0], both[1][0]);
    both.remove(0)
}

fn forget_moment(value: &mut Value) {
    if let Some(members) = value.as_object_mut() {
        members.retain(|name, _| !["now", "expires_in_ms", "commit"].contains(&name.as_str()));
        members.values_mut().for_each(forget_moment);
    }
    value.as_array_mut().into_iter().flatten().for_each(forget_moment);
}

/// A follower answered 504 to each of these operations, and to each retry.
#[tokio::test]
async fn follower_passes_on_replies_that_fill_several_frames() {
    let (fleet, items) = shop(20).await;
    let body = basket("r", &Vec::from_iter(items.iter().map(String::as_str)));
    let order = fleet.insist(1, "/v1/orders", "k", &body).await;
    let id = order.text_of("id");
    assert_eq!(fleet.confirm(1, id, "pay").await.status, 200);
    let change = json!({"op": "change", "hold": id, "key": "c", "returns": [body["lines"][0]]});
    fleet.insist(1, "/v1/holds:batch", "batch", &json!({"operations": [change]})).await;

    assert_eq!(fleet.insist(1, "/v1/orders", "unpaid", &body).await.status, 201);
    let replay = with(body, json!({"op": "order", "key": "unpaid"}));
    for operations in [vec![change; 80], vec![replay; 19]] {
        let count = operations.len();
        let results = results_on_both(&fleet, operations).await;
        assert_eq!(results.len(), count);
        for result in results {
            assert_eq!(result["hold"]["lines"].as_array().map(Vec::len), Some(20), "{result}");
        }
    }
}

/// Each statement repeats its tenant, which the batch names only once.
#[tokio::test]
async fn follower_divides_statements_that_exceed_a_frame() {
    let (fleet, _) = shop(0).await;
    let (tenant, follower) = ("t".repeat(64), fleet.others(fleet.leader_of_shard(0).await.0)[0]);
    let void = |key| json!({"op": "void", "item": "a", "key": format!("{key}")});
    let body = json!({"operations": Vec::from_iter((0..1_000).map(void))});
    let headers = [("Holdfast-Tenant", tenant.as_str())];
    let mut caller = fleet.caller(follower);
    let made = caller.send("PUT", "/v1/items/a", &headers, Some(&json!({"total": 1}))).await;
    assert_eq!(made.expect("an answer").status, 201);
    let answer = caller.send("POST", "/v1/holds:batch", &headers, Some(&body)).await;
    let results = answer.expect("an answer").body["results"].take();
    let statuses =
        Vec::from_iter(results.as_array().expect("results").iter().map(|it| &it["status"]));
    assert_eq!(statuses, [200; 1_000], "{}", results[0]);
}
