//! A region's stock follows its quota, and no other region borrows the units of its floor.
//! The cases of a shop are in `regions/`.

use serde_json::{Value, json};

use crate::harness::buckets::{buckets_of, layout, settled_audit, wait_spread};
use crate::harness::{Fleet, Plan, SOON, wait_for};
use crate::regions::{FIGURE_CASES, FLOOR_CASES, LOCAL_CASES};
use crate::spread::{plan, run_cases};

#[tokio::test]
async fn floors_are_filled_and_local_regions_take_every_call_of_a_shop() {
    let rounds = [(FLOOR_CASES, 2, false), (LOCAL_CASES, 2, false), (LOCAL_CASES, 1, true)];
    run_cases(plan().shop().set("stock.transit_percent_max", 5), &rounds).await;
}

#[tokio::test]
async fn reads_with_a_region_say_what_its_buyers_can_get() {
    let rounds = [(FIGURE_CASES, 2, false)];
    run_cases(plan().shop().set("stock.transit_percent_max", 5), &rounds).await;
}

#[tokio::test]
async fn regions_keep_their_floors_borrow_above_them_and_go_on_answering_when_closed() {
    // On a busy machine, a transfer outlasts the default wait of a buyer.
    let fleet = Fleet::start(Plan::new(3, 4).calm().set("stock.wait_ms_max", 5_000)).await;
    let regions = json!({
        "eu": {"quota": 60, "floor": 10, "buckets": 2},
        "us": {"quota": 40, "floor": 15, "buckets": 2},
    });
    let body = json!({"total": 100, "regions": regions, "hold": {"ttl_ms": 600_000}});
    fleet.put_item("ticket", &body).await;
    wait_spread(&fleet, "ticket").await;
    // Europe buys all that it may: the other region keeps its floor.
    let mut granted = 0;
    for n in 0..100_usize {
        let body = json!({"quantity": 1, "buyer": format!("b{n}"), "region": "eu"});
        let placed = fleet.place(1 + n % 3, "ticket", &format!("k{n}"), &body).await;
        match placed.status {
            201 => granted += 1,
            // On a slow disk, stock can take longer to arrive than a buyer waits.
            409 if placed.slug() == "insufficient-stock" => {}
            409 => break,
            _ => panic!("{placed:?}"),
        }
    }
    assert_eq!(granted, 85, "all but what the other region keeps");
    let kept = fleet
        .place(2, "ticket", "us", &json!({"quantity": 15, "buyer": "u", "region": "us"}))
        .await;
    assert_eq!(kept.status, 201, "{kept:?}");

    // A closed region refuses new holds and keeps its existing ones.
    let seen = layout(&fleet, "ticket").await;
    let revision = seen.number_of("revision").to_string();
    let closing = json!({"regions": {
        "eu": {"quota": 100, "floor": 0, "buckets": 2},
        "us": {"quota": 0, "floor": 0, "buckets": 2},
    }});
    let put = async |query: &str, revision: &str, body: &Value| {
        let path = format!("/v1/items/ticket/layout{query}");
        let headers = [("If-Match", revision)];
        fleet.caller(1).send("PUT", &path, &headers, Some(body)).await.expect("an answer")
    };
    let dry = put("?dry_run=true", &revision, &closing).await;
    assert_eq!(dry.status, 200, "{dry:?}");
    let changes = dry.body["changes"].to_string();
    assert!(changes.contains("us closes"), "{changes}");
    assert_eq!(put("?dry_run=true", "999", &closing).await.status, 412);
    let closed = put("", &revision, &closing).await;
    assert_eq!(closed.status, 200, "every shard has answered: {closed:?}");
    assert_eq!(closed.body["regions"]["us"]["closed"], json!(true), "{closed:?}");
    let us = json!({"quantity": 1, "buyer": "u2", "region": "us"});
    let refused = fleet.place(3, "ticket", "us2", &us).await;
    assert_eq!((refused.status, refused.slug()), (409, "region-closed"), "{refused:?}");
    let again = fleet
        .place(1, "ticket", "us", &json!({"quantity": 15, "buyer": "u", "region": "us"}))
        .await;
    assert_eq!((again.status, again.text_of("id")), (200, kept.text_of("id")), "{again:?}");
    assert_eq!(fleet.release(2, kept.text_of("id"), "r").await.status, 200);
    // The closed region's stock is available to the other regions.
    let body = json!({"quantity": 15, "buyer": "rest", "region": "eu"});
    let rest = wait_for("what came back is sold", SOON, async || {
        let rest = fleet.place(2, "ticket", "rest", &body).await;
        if rest.status == 201 { Ok(rest) } else { Err(rest.text) }
    })
    .await;
    assert_eq!(rest.status, 201);
    let audit = settled_audit(&fleet, "ticket").await;
    assert_eq!((audit.number_of("held"), audit.number_of("available")), (100, 0));
}

/// A lowered quota takes stock from all of the region's buckets, not only from bucket 0.
#[tokio::test]
async fn changed_quota_brings_stock_from_every_bucket_that_has_more_than_its_share() {
    let fleet = Fleet::start(Plan::new(3, 4).calm()).await;
    let regions = |eu: u64, us: u64| {
        let region = |quota| json!({"quota": quota, "floor": 0, "buckets": 2});
        json!({"regions": {"eu": region(eu), "us": region(us)}})
    };
    let mut body = regions(120, 40);
    body["total"] = json!(160);
    body["hold"] = json!({"ttl_ms": 600_000});
    fleet.put_item("ticket", &body).await;
    let seen = wait_spread(&fleet, "ticket").await;
    let revision = seen.number_of("revision").to_string();
    let headers = [("If-Match", revision.as_str())];
    let path = "/v1/items/ticket/layout";
    // Quotas alone: floors and buckets stay as they are.
    let quotas = json!({"regions": {"eu": {"quota": 40}, "us": {"quota": 120}}});
    let put = fleet.caller(2).send("PUT", path, &headers, Some(&quotas)).await;
    let put = put.expect("an answer");
    assert_eq!(put.status, 200, "every shard has answered: {put:?}");
    // Any node reports the progress of the resulting operation.
    let operation = format!("{}-{}", put.number_of("number"), put.number_of("version"));
    let path = format!("/v1/items/ticket/operations/{operation}");
    let followed = fleet.read(3, &path).await;
    assert_eq!((followed.status, followed.text_of("state")), (200, "done"), "{followed:?}");
    assert_eq!(followed.body["steps"].as_array().map(Vec::len), Some(4), "{followed:?}");
    for unknown in ["1-999999", "999999-1", "nonsense"] {
        let path = format!("/v1/items/ticket/operations/{unknown}");
        assert_eq!(fleet.read(1, &path).await.status, 404, "{unknown}");
    }
    wait_for("the stock lies by the new quotas", SOON, async || {
        let seen = layout(&fleet, "ticket").await;
        let of = |bucket: &Value| bucket["available"].as_u64().unwrap_or(0);
        let available: Vec<u64> = buckets_of(&seen).iter().map(of).collect();
        if available == [20, 20, 60, 60] { Ok(()) } else { Err(format!("{available:?}")) }
    })
    .await;
    settled_audit(&fleet, "ticket").await;
}
