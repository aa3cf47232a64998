//! `item resume --from` during outages.

use serde_json::json;

use crate::harness::{Plan, Sluices};
use crate::resume::resume;

#[tokio::test]
async fn dead_shard_fails_only_its_rows_and_a_dead_cluster_stops_the_command() {
    let (mut fleet, sluices) = Sluices::start(Plan::new(3, 2).by_item().calm()).await;
    let (mut rows, mut alive) = (String::new(), 0);
    for item in (0..12).map(|number| format!("item-{number}")) {
        fleet.put_units(&item, 1).await;
        alive += u64::from(fleet.shard_of(&item).await == 0);
        rows += &format!("default,{item}\n");
        fleet.insist(1, &format!("/v1/items/{item}/pause"), &item, &json!({})).await;
    }
    sluices.shut(1);
    let report = resume(&fleet, "", &rows, "2000", 3);
    assert_eq!([&report["resumed"], &report["unknown"]], [alive, 12 - alive], "{report}");
    sluices.open(1);
    assert_eq!(resume(&fleet, "", &rows, "20000", 0)["resumed"], 12);

    let many: String = (0..10_000).map(|number| format!("default,item-{number}\n")).collect();
    for victims in [&[2, 3][..], &[1]] {
        fleet.kill_all(victims);
        let report = resume(&fleet, "", &many, "300", 3);
        assert!(report["remaining"].as_u64() > Some(5_000), "{}", report["error"]);
    }
}
