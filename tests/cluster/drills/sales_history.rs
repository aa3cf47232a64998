//! The reports that nodes give each other: the history of sales, and their views of the cluster.

use serde_json::{Value, json};

use crate::access::call;
use crate::catalog::{sell, sum};
use crate::harness::{Fleet, Plan, SOON, verb_path, wait_for};

/// Waits until a node's history has these units, and returns it.
async fn history_with(fleet: &Fleet, node: usize, query: &str, units: u64) -> Value {
    wait_for("the history", SOON, async || {
        let history = fleet.read(node, &format!("/v1/sales-history{query}")).await;
        let steps = ["minutes", "seconds"].map(|name| history.body.get(name).map(sum));
        if steps == [Some(units); 2] { Ok(history.body) } else { Err(history.text) }
    })
    .await
}

#[tokio::test]
async fn restarted_node_has_the_history_of_the_others_or_says_what_is_missing() {
    let mut fleet = Fleet::start(Plan::new(3, 1).calm()).await;
    for (item, quantity) in [("a+b", 3), ("c", 4)] {
        fleet.put_units(item, 10).await;
        let id = sell(&fleet, item, json!({"quantity": quantity})).await;
        fleet.insist(1, &verb_path(&id, "return"), "back", &json!({"quantity": 1})).await;
    }
    let views = fleet.read(2, "/admin/v1/cluster/views").await.body["views"].take();
    assert_eq!([0, 1, 2].map(|at| &views[at]["node"]), [2, 1, 3]);
    assert!(views[2]["data_dir"] != views[0]["data_dir"] && views[2]["disk"].is_object());

    // The leader's checkpoint takes these sales out of the log that its start applies again.
    let victim = fleet.leader_of("c").await;
    call("", "POST /admin/v1/shards/0/checkpoint").gets(200, &fleet, 1).await;
    sell(&fleet, "c", json!({"quantity": 1})).await;
    fleet.kill(victim);
    fleet.start_node(victim);
    fleet.wait_ready().await;
    for (query, units) in [("", 8), ("?item=a+b", 3), ("?item=c", 5)] {
        let history = history_with(&fleet, victim, query, units).await;
        assert_eq!(history["complete_from"], Value::Null, "{query}");
    }

    fleet.kill_all(&[1, 2, 3]);
    fleet.start_node(victim);
    let alone = fleet.read(victim, "/v1/sales-history").await.body;
    assert!(alone["complete_from"].is_string() && sum(&alone["minutes"]) <= 1, "{alone}");
}
