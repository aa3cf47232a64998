//! A shard that is cut off affects only its own tenants and buckets, and hides none of them.

use serde_json::json;

use super::{Till, home_of, tenant_on};
use crate::harness::{Plan, SOON, Sluices, wait_for};

const HOME: u16 = 3;
const ITEMS: [&str; 3] = ["cap", "mug", "jar"];

/// Sends one linearizable read with a short deadline, and returns its status.
async fn status_of(till: Till<'_>, query: &str) -> u16 {
    let path = format!("{query}consistency=linearizable");
    let headers = [("Holdfast-Tenant", till.tenant), ("Holdfast-Deadline-Ms", "500")];
    till.fleet.caller(till.node).send("GET", &path, &headers, None).await.expect("an answer").status
}

#[tokio::test]
async fn tenant_sells_and_reads_without_the_shards_that_have_none_of_its_buckets() {
    let (fleet, sluices) = Sluices::start(Plan::new(2, 4).calm()).await;
    let mut names = (0..).map(|n| format!("north-{n}"));
    let (plain, spread) = (tenant_on(HOME), names.find(|it| home_of(it) == HOME));
    let spread = spread.expect("some name");
    let [plain, spread] = [&plain, &spread].map(|tenant| Till::of(&fleet, tenant));
    plain.define("cap", json!({"total": 9})).await;
    spread.define("ticket", json!({"total": 8, "buckets": 4})).await;
    (0..HOME).for_each(|shard| sluices.shut(shard));

    plain.sell(&["cap"]).await;
    for node in [1, 2] {
        for query in ["/v1/items?", "/v1/holds?buyer=ann&", "/v1/orders?reference=o7&"] {
            let read = format!("{query}consistency=linearizable");
            let found = Till { node, ..plain }.read(&read).await.to_string();
            assert!(found.contains("\"cap\""), "{query}: {found}");
        }
        assert_eq!(status_of(Till { node, ..spread }, "/v1/holds?buyer=ann&").await, 503);
    }
}

/// A node that learnt the rule from its log would first ask the shard of the item's hash.
#[tokio::test]
async fn joining_node_without_a_log_never_misses_an_item() {
    let (mut fleet, sluices) = Sluices::start(Plan::new(2, 4).calm().spares(1)).await;
    let tenant = &tenant_on(HOME);
    for item in ITEMS {
        Till::of(&fleet, tenant).define(item, json!({"total": 9})).await;
    }
    for shard in [0, HOME] {
        sluices.isolate(3, shard);
    }
    let token = fleet.begin("POST", "/admin/v1/nodes").await.1.expect("a token");
    fleet.join(3, 1, &token).await;
    let home = wait_for("the new node opens its shards", SOON, async || {
        let view = fleet.view(3).await?;
        view.shards.into_iter().nth(HOME.into()).ok_or_else(|| "none".to_owned())
    });
    assert_eq!(home.await.last_log, 0);
    let till = Till { fleet: &fleet, tenant, node: 3 };
    for item in ITEMS {
        assert_eq!(status_of(till, &format!("/v1/items/{item}?")).await, 503);
    }
    sluices.open_all();
    for item in ITEMS {
        till.read(&format!("/v1/items/{item}?consistency=linearizable")).await;
    }
}
