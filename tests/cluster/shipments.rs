//! A shipment with `lines` while the shard of a line or a part does not answer.

use std::time::Duration;

use futures_util::future::join_all;
use holdfast_ledger::{NameRef, ShardId, home_shard};
use serde_json::{Value, json};

use crate::harness::{Fleet, Plan, SOON, verb_path, wait_for};
use crate::sales::sell;

/// The leader of the lines' shard. Node 1 leads that of the carts.
const FAR_NODE: usize = 3;
/// A deadline that ends long before a calm cluster elects another leader.
const BRIEF: Duration = Duration::from_millis(500);

/// Returns a name whose home is this one of two shards.
pub(crate) fn item_on(shard: u16, stem: &str) -> String {
    let is_there =
        |item: &String| home_shard(NameRef { tenant: "default", item }, 2) == ShardId(shard);
    (0..99).map(|number| format!("{stem}-{number}")).find(is_there).expect("some name")
}

pub(crate) async fn hand_over(fleet: &Fleet, shard: u16, node: usize) {
    wait_for(&format!("node {node} leads shard {shard}"), SOON, async || {
        let path = format!("/admin/v1/shards/{shard}/leader");
        let id = fleet.view(node).await?.node;
        let answer = fleet.order("POST", &path, &json!({"node": id})).await;
        if fleet.leader_of_shard(shard).await.0 == node { Ok(()) } else { Err(answer.text) }
    })
    .await;
}

/// Ships a whole sale, alone or in a batch, and returns the status. A bundle names its total.
async fn ship(fleet: &Fleet, (sale, is_batch): &(Value, bool), within: Duration) -> u64 {
    let id = sale["id"].as_str().expect("a hold");
    let total = (sale["item"] == item_on(0, "set")).then_some(1);
    let operation = json!({"op": "ship", "hold": id, "shipped": total, "lines": true});
    let (path, body) = match is_batch {
        true => ("/v1/holds:batch".to_owned(), json!({"operations": [operation]})),
        false => (verb_path(id, "ship"), json!({"shipped": total, "lines": true})),
    };
    let answer = fleet.caller(1).post_within(&path, "k", &body, within).await.expect("an answer");
    answer.body["results"][0]["status"].as_u64().unwrap_or(answer.status.into())
}

async fn shipped(fleet: &Fleet, item: &str) -> u64 {
    let path = format!("/v1/items/{item}/availability?consistency=linearizable");
    fleet.read(1, &path).await.number_of("shipped")
}

#[tokio::test]
async fn shipment_is_unknown_while_a_line_is_silent_and_its_repeat_completes_it_once() {
    let fleet =
        Fleet::start(Plan::new(3, 2).by_item().calm().set("raft.prefer_every_ms", 86_400_000))
            .await;
    hand_over(&fleet, 0, 1).await;
    hand_over(&fleet, 1, FAR_NODE).await;
    let (bag, set, mug) = (item_on(0, "bag"), item_on(0, "set"), item_on(1, "mug"));
    fleet.put_units(&bag, 20).await;
    fleet.put_units(&mug, 20).await;
    let mugs = json!([{"item": mug, "quantity": 2}]);
    fleet.put_item(&set, &json!({"total": 20, "includes": mugs})).await;
    let mut sales = Vec::new();
    let sets = json!([{"item": set, "quantity": 1}]);
    for (item, lines) in [(&bag, mugs), (&set, json!([])), (&bag, sets)] {
        for is_batch in [false, true] {
            let buyer = format!("b{}", sales.len());
            let order = json!({"buyer": buyer, "quantity": 1, "lines": lines});
            sales.push((sell(&fleet, item, order).await, is_batch));
        }
    }
    let ship_all = |within| join_all(sales.iter().map(|sale| ship(&fleet, sale, within)));

    fleet.freeze(FAR_NODE);
    // In the second round, a bundle's own shipment is a replay. The carts wait for their lines.
    for _ in 0..2 {
        assert_eq!(ship_all(BRIEF).await, [504; 6]);
    }
    fleet.thaw(FAR_NODE);
    assert_eq!(join_all([&bag, &set, &mug].map(|it| shipped(&fleet, it))).await, [0, 2, 0]);

    for _ in 0..2 {
        assert_eq!(ship_all(SOON).await, [200; 6]);
        assert_eq!(join_all([&bag, &set, &mug].map(|it| shipped(&fleet, it))).await, [4, 4, 12]);
    }
    fleet.settle().await;
    assert_eq!(fleet.read(1, "/v1/holds?unshipped=true").await.body["holds"], json!([]));
    wait_for("one event for each hold", SOON, async || {
        let page = fleet.read(1, "/v1/events?type=hold.shipped").await;
        let count = page.body["events"].as_array().expect("events").len();
        if count == 4 + 4 + 6 { Ok(()) } else { Err(page.text) }
    })
    .await;
}
