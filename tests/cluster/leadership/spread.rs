//! Probes of items on several shards.

use std::rc::Rc;

use serde_json::{Value, json};

use super::stage::{A, STRANDED, Stage, Step, get, is_held, one, order, post, put, release};
use crate::access::{Call, call};

/// Returns the rules of an item whose region `dry` has only the units that it pulls.
fn with_dry_region(total: u64) -> Value {
    json!({"total": total, "regions": {"all": {"quota": total}, "dry": {"quota": 0}}})
}

fn in_region(item: &str, region: &str, key: &str, quantity: u64) -> Call {
    order(item, key, json!({"quantity": quantity, "region": region}))
}

fn delete(item: &str) -> Call {
    call("", &format!("DELETE /v1/items/{item}"))
}

/// Each of these calls answers 200 only when the home shard's leader has done its part.
pub(super) async fn definitions_lowerings_and_deletions_reach_every_shard(stage: Rc<Stage>) {
    let item = stage.create("defined", 1, json!({"total": 100, "buckets": 2})).await;
    // The last lowering needs units of both buckets.
    for (step, limit, delta) in [(Step::Warm, 1, -1), (Step::Away, 2, -1), (Step::Back, 3, -97)] {
        stage.enter(step).await;
        let rules = put(&item, json!({"limit_per_buyer": limit}));
        stage.until("every shard has the rules", rules, |item| item.status == 200).await;
        let path = format!("/v1/items/{item}/adjustments");
        stage
            .gets(
                200,
                post(&path, &format!("{step:?}"), json!({"delta": delta, "reason": "damaged"})),
            )
            .await;
    }
    assert_eq!(stage.gets(200, get(&format!("/v1/items/{item}"))).await.number_of("total"), 1);
    stage.gets(200, delete(&item)).await;
}

pub(super) async fn new_stock_is_distributed(stage: Rc<Stage>) {
    for step in [Step::Warm, Step::Away, Step::Back] {
        stage.enter(step).await;
        let rules = json!({"total": 10, "buckets": 2});
        let item = stage.create(&format!("shared-{step:?}"), 0, rules).await;
        let layout = get(&format!("/v1/items/{item}/layout"));
        stage.until("a share", layout, |it| it.body["buckets"][1]["available"] == 5).await;
    }
}

/// Before an election, A's pull is still running when its fence closes.
pub(super) async fn dry_bucket_pulls(stage: Rc<Stage>) {
    let item = stage.create("pulled", 0, with_dry_region(1_000)).await;
    // Refills ahead of demand bring at most half of the stock, so the last order needs a pull.
    let buy = |key, quantity| in_region(&item, "dry", key, quantity);

    stage.enter(Step::Leaving).await;
    if stage.is_cut_off() {
        let mut caller = stage.fleet().caller(A);
        let body = json!({"quantity": 1, "region": "dry"});
        let answer = caller.place_within(&item, "leaving", &body, STRANDED).await;
        assert!(answer.as_ref().is_ok_and(|it| matches!(it.status, 409 | 503)), "{answer:?}");
    } else {
        stage.until("a pull", buy("leaving", 1), is_held).await;
    }

    stage.enter(Step::Away).await;
    stage.until("a pull", buy("away", 1), is_held).await;

    stage.enter(Step::Back).await;
    stage.until("a pull", buy("back", 998), is_held).await;
}

/// The unit returns to another bucket, so the counters of the dry one do not change.
pub(super) async fn sold_out_verdict_is_forgotten(stage: Rc<Stage>) {
    let item = stage.create("verdict", 0, with_dry_region(1)).await;
    let late = || in_region(&item, "dry", "late", 1);

    stage.enter(Step::Warm).await;
    let hold = stage.until("a hold", in_region(&item, "all", "first", 1), is_held).await;
    stage.until("a verdict", late(), |refused| refused.slug() == "sold-out").await;

    stage.enter(Step::Away).await;
    stage.gets(200, release(&hold)).await;

    stage.enter(Step::Back).await;
    let answer = stage.until("a decision", late(), |it| it.slug() != "insufficient-stock").await;
    assert!(is_held(&answer), "a verdict from the past: {}", answer.text);
}

/// The same keys make new holds in the successor, which has a single bucket.
pub(super) async fn layout_of_a_deleted_item_is_forgotten(stage: Rc<Stage>) {
    const BUYERS: [&str; 4] = ["ann", "bob", "cat", "dan"];
    let item = stage.create("replaced", 0, json!({"total": 8, "buckets": 2})).await;

    stage.enter(Step::Warm).await;
    for buyer in BUYERS {
        let hold = stage.until("a hold", one(&item, "k", buyer), is_held).await;
        stage.gets(200, release(&hold)).await;
    }

    stage.enter(Step::Away).await;
    stage.gets(200, delete(&item)).await;
    stage.gets(201, put(&item, json!({"total": BUYERS.len()}))).await;

    stage.enter(Step::Back).await;
    for buyer in BUYERS {
        stage.gets(201, one(&item, "k", buyer)).await;
    }
    assert_eq!(stage.gets(409, one(&item, "k", "eve")).await.slug(), "sold-out");
}
