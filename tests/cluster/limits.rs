//! `holdfast cluster limits` on real nodes.

use serde_json::json;

use crate::access::call;
use crate::backup::{exits, is_refused, report_of};
use crate::harness::{Fleet, Plan, SOON, Sluices, wait_for};

#[tokio::test]
async fn full_shard_takes_items_again_after_its_limit_is_raised_and_keeps_it_through_a_restart() {
    let mut fleet = Fleet::start(Plan::new(1, 1).calm()).await;
    let limits = report_of(&fleet, "cluster limits", 0);
    assert_eq!((&limits["items_per_shard"], &limits["missing"]), (&json!(65_536), &json!([])));
    exits(&fleet, "cluster limits --items-per-shard 1 --sold-retention 14d", 0);
    fleet.put_units("first", 1).await;
    let create = "item create second --total 1";
    is_refused(&fleet, create, 1, &["its limit of 1 items", "holdfast cluster limits"]);
    let plan =
        exits(&fleet, "cluster limits --items-per-shard 2 --sold-retention 36h --dry-run", 0);
    assert!(
        plan.stdout.contains("36h") && plan.stderr.contains("would be forgotten: 0"),
        "{plan:?}"
    );
    is_refused(&fleet, create, 1, &["its limit of 1 items"]);
    let unchanged = exits(&fleet, "cluster limits --items-per-shard 1", 0);
    assert!(unchanged.stderr.contains("refuse new items: 0"), "{unchanged:?}");
    exits(&fleet, "cluster limits --items-per-shard 2", 0);
    fleet.kill(1);
    fleet.start_node(1);
    fleet.wait_ready().await;
    exits(&fleet, create, 0);
    let shard = json!({
        "shard": 0, "items": 2, "items_per_shard": 2, "items_max": 2, "sales": 0,
        "sold_retention_ms": 1_209_600_000,
        "history_ms": 316_224_000_000_u64, "filed": 0, "volumes": 0, "history_bytes": 0
    });
    assert_eq!(report_of(&fleet, "cluster limits", 0)["shards"], json!([shard]));

    is_refused(&fleet, "cluster limits --sold-retention 1h", 1, &["86400000", "24 hours"]);
    is_refused(&fleet, "cluster limits --sold-retention 14", 2, &["with its unit"]);
    is_refused(&fleet, "cluster limits --items-per-shard 0", 2, &["16000000"]);
    is_refused(&fleet, "cluster limits --dry-run", 2, &["--items-per-shard"]);
    call("", "PUT /admin/v1/limits").json(json!({})).gets(422, &fleet, 1).await;
}

#[tokio::test]
async fn shard_without_quorum_is_named_and_a_repetition_reaches_it() {
    let (fleet, sluices) = Sluices::start(Plan::new(3, 2).by_item()).await;
    let history = call("", "PUT /admin/v1/limits").json(json!({"history_ms": 1}));
    assert_eq!(history.gets(409, &fleet, 1).await.text_of("reason"), "several-shards");
    sluices.shut(1);
    let change = call("", "PUT /admin/v1/limits").json(json!({"items_per_shard": 99}));
    wait_for("only the other shard has the limit", SOON, async || {
        let answer = change.on(&mut fleet.caller(1)).await;
        let is_partial = answer.status == 202 && answer.body["missing"] == json!([1]);
        assert_ne!(answer.status, 200, "{}", answer.text);
        if is_partial { Ok(()) } else { Err(answer.text) }
    })
    .await;
    sluices.open(1);
    wait_for("every shard has it", SOON, async || {
        let answer = change.to(&fleet, 2).await;
        if answer.status == 200 { Ok(()) } else { Err(answer.text) }
    })
    .await;
    fleet.settle().await;
    assert_eq!(report_of(&fleet, "cluster limits", 0)["shards"][1]["items_per_shard"], 99);
}
