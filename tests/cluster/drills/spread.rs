//! Real nodes, real sockets: one item over several buckets on several shards.
//!
//! Covers these faults of other systems:
//! - Spreading counts free units (vendurehq/vendure #4030).
//! - No false sold-out beside a bucket with stock (solidusio/solidus #3020).
//! - Sold-out ends with the first credit (fossasia/open-event-server #6653).
//! - Editing one region leaves the others alone (the-events-calendar/event-tickets #2520).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::harness::buckets::{
    buckets_of, gathered, layout, put_spread, settled_audit, wait_spread,
};
use crate::harness::{Answer, Caller, Fleet, Plan, SOON, rounds, try_again, verb_path, wait_for};
use crate::promises::escrow::sell_out_while_nodes_are_killed;
use crate::promises::race::race;
use serde_json::{Value, json};
use tokio::task::JoinSet;

/// Covers saleor/saleor #543.
#[tokio::test]
async fn ten_thousand_buyers_race_for_a_hundred_spread_units_and_none_is_left_behind() {
    // On a busy machine, a poll of all buckets outlasts the default age of its verdict.
    let plan = Plan::new(3, 4).by_item().calm().set("stock.sold_out_age_ms_max", 2_000);
    let fleet = Fleet::start(plan.set("stock.wait_ms_max", 2_000)).await;
    put_spread(&fleet, "ticket", 100, 4).await;
    let buyers = rounds(10_000);
    let from = std::time::Instant::now();
    let counts = race(&fleet, "ticket", buyers, 96).await;
    println!("{buyers} buyers in {:?}: {counts:?}", from.elapsed());
    assert_eq!(counts.get("201 "), Some(&100), "{counts:?}");
    let refused = |slug: &str| counts.get(&format!("409 {slug}")).copied().unwrap_or(0);
    let (sold_out, insufficient) = (refused("sold-out"), refused("insufficient-stock"));
    assert_eq!(100 + sold_out + insufficient, buyers, "{counts:?}");
    // A quiet machine stays below 1 %; `bench tail` measures the rate.
    assert!(insufficient * 10 < buyers, "few are told to retry: {counts:?}");
    let audit = settled_audit(&fleet, "ticket").await;
    assert_eq!((audit.number_of("held"), audit.number_of("available")), (100, 0));
}

#[tokio::test]
async fn holds_of_every_bucket_are_reached_by_their_ids_and_keys_through_every_node() {
    let fleet = Fleet::start(Plan::new(3, 4).by_item().calm()).await;
    put_spread(&fleet, "ticket", 400, 4).await;
    wait_spread(&fleet, "ticket").await;
    let mut ids = BTreeSet::new();
    for n in 0..24_usize {
        let id = 1 + n % 3;
        let (key, body) = (format!("k{n}"), json!({"quantity": 2, "buyer": format!("b{n}")}));
        let placed = fleet.place(id, "ticket", &key, &body).await;
        assert_eq!(placed.status, 201, "{placed:?}");
        let hold = placed.text_of("id").to_owned();
        for other in fleet.ids() {
            let read = fleet.read_hold(other, &hold).await;
            assert_eq!(read.text_of("state"), "held", "node {other}: {read:?}");
            let again = fleet.place(other, "ticket", &key, &body).await;
            assert_eq!((again.status, again.text_of("id")), (200, hold.as_str()), "{again:?}");
            let receipt = format!("/v1/receipts/{key}?item=ticket&buyer=b{n}");
            let receipt = fleet.read(other, &receipt).await;
            assert_eq!(receipt.text_of("state"), "committed", "node {other}: {receipt:?}");
        }
        let other = 1 + (n + 1) % 3;
        let extended = verb_path(&hold, "extend");
        let extended = fleet.insist(other, &extended, "x", &json!({})).await;
        assert_eq!(extended.status, 200, "{extended:?}");
        let verb = if n % 2 == 0 { "confirm" } else { "release" };
        let ended = fleet.insist(other, &verb_path(&hold, verb), "e", &json!({})).await;
        assert_eq!(ended.status, 200, "{ended:?}");
        ids.insert(hold);
    }
    assert_eq!(ids.len(), 24);
    let seen = layout(&fleet, "ticket").await;
    let sold: Vec<u64> =
        buckets_of(&seen).iter().map(|one| one["sold"].as_u64().unwrap_or(0)).collect();
    assert!(sold.iter().filter(|sold| **sold > 0).count() >= 3, "buyers are spread: {sold:?}");
    let shards: BTreeSet<String> =
        buckets_of(&seen).iter().map(|one| one["shard"].to_string()).collect();
    assert_eq!(shards.len(), 4, "one bucket a shard");
    let audit = settled_audit(&fleet, "ticket").await;
    assert_eq!((audit.number_of("held"), audit.number_of("sold")), (0, 24));
    let listed = fleet.read(2, "/v1/holds?item=ticket&limit=1000").await;
    assert_eq!(listed.body["holds"].as_array().map(Vec::len), Some(24), "{listed:?}");
}

/// A retry after its bucket has run dry must find its hold, and no other bucket's unit.
#[tokio::test]
async fn retry_after_exhaustion_takes_no_second_unit() {
    let fleet = Fleet::start(Plan::new(3, 4).by_item().calm()).await;
    put_spread(&fleet, "ticket", 40, 4).await;
    let mut holds = BTreeMap::new();
    for n in 0..40_usize {
        let body = json!({"quantity": 1, "buyer": format!("b{n}")});
        let placed = gathered(&fleet, "ticket", &format!("k{n}"), &body).await;
        holds.insert(n, placed.text_of("id").to_owned());
    }
    let body = json!({"quantity": 1, "buyer": "late"});
    let late = fleet.place(2, "ticket", "late", &body).await;
    assert_eq!((late.status, late.slug()), (409, "sold-out"), "{late:?}");
    assert_eq!(late.body["may_return"], json!(true), "{late:?}");
    // One unit is released. Each retry must return its original hold and leave that unit free.
    assert_eq!(fleet.release(3, &holds[&7], "r").await.status, 200);
    for n in (0..40_usize).filter(|n| *n != 7) {
        let body = json!({"quantity": 1, "buyer": format!("b{n}")});
        let again = fleet.place(1 + (n + 1) % 3, "ticket", &format!("k{n}"), &body).await;
        assert_eq!((again.status, again.text_of("id")), (200, holds[&n].as_str()), "{again:?}");
    }
    // The late buyer's key was not consumed. The verdict may be a moment old.
    let late = wait_for("the unit that came back is sold", SOON, async || {
        let late = fleet.place(3, "ticket", "late", &body).await;
        if late.status == 201 { Ok(late) } else { Err(late.text) }
    })
    .await;
    assert!(!holds.values().any(|hold| hold == late.text_of("id")));
    let audit = settled_audit(&fleet, "ticket").await;
    assert_eq!((audit.number_of("held"), audit.number_of("available")), (40, 0));
}

#[tokio::test]
async fn request_larger_than_any_buckets_rest_is_served_by_all_of_them_together() {
    let fleet =
        Fleet::start(Plan::new(3, 4).by_item().calm().set("stock.wait_ms_max", 1_000)).await;
    put_spread(&fleet, "ticket", 40, 4).await;
    wait_spread(&fleet, "ticket").await;
    // Each of the four buckets has ten units.
    gathered(&fleet, "ticket", "all", &json!({"quantity": 39, "buyer": "b"})).await;
    let two = fleet.place(2, "ticket", "two", &json!({"quantity": 2, "buyer": "c"})).await;
    assert_eq!((two.status, two.slug()), (409, "insufficient-stock"), "{two:?}");
    let one = fleet.place(3, "ticket", "one", &json!({"quantity": 1, "buyer": "d"})).await;
    assert_eq!(one.status, 201, "{one:?}");
    let audit = settled_audit(&fleet, "ticket").await;
    assert_eq!((audit.number_of("held"), audit.number_of("available")), (40, 0));
}

/// Computes a buyer's bucket in the default region from the published layout.
fn owner_of(layout: &Answer, buyer: &str) -> Value {
    let region = layout.text_of("default_region");
    let seed = layout.body["regions"][region]["buyers_seed"].as_str().expect("a seed");
    let seed = u64::from_str_radix(seed, 16).expect("hex");
    let mut mine = buckets_of(layout);
    mine.retain(|bucket| bucket["region"] == json!(region));
    let hash = xxhash_rust::xxh3::xxh3_64_with_seed(buyer.as_bytes(), seed);
    mine[usize::try_from(hash % mine.len() as u64).expect("a place")].clone()
}

/// Each command of a batch is routed as it would be alone, even if the receiving node does not know
/// some of the layouts yet.
#[tokio::test]
async fn every_command_of_a_mixed_batch_finds_its_bucket_whichever_item_it_is_of() {
    let fleet = Fleet::start(Plan::new(3, 4).by_item().calm()).await;
    for round in 0..4_usize {
        let items: Vec<String> = (0..6).map(|n| format!("item-{round}-{n}")).collect();
        for item in &items {
            put_spread(&fleet, item, 80, 4).await;
        }
        let place = |n: usize| {
            let item = &items[n % items.len()];
            json!({"op": "place", "item": item, "key": format!("k{n}"), "buyer": format!("b{n}"),
                "quantity": 1})
        };
        let mut operations: Vec<Value> = (0..60).map(place).collect();
        operations.insert(7, json!({"op": "void", "item": items[5], "key": "v", "buyer": "v"}));
        operations.insert(9, json!({"op": "place", "item": "none", "key": "k", "quantity": 1}));
        let mars = json!({"op": "place", "item": items[3], "region": "mars", "key": "k",
            "quantity": 1});
        operations.insert(11, mars);
        let id = 1 + round % 3;
        let body = json!({"operations": operations});
        let sent = fleet.caller(id).post("/v1/holds:batch", "batch", &body).await;
        let results = sent.expect("an answer").body["results"].as_array().cloned();
        let results = results.expect("results");
        assert_eq!(results.len(), operations.len());
        for (at, (operation, result)) in operations.iter().zip(&results).enumerate() {
            // The reason "moving" means that routing did not find the bucket.
            let moving = result["problem"]["reason"] == json!("moving");
            assert!(!moving, "round {round}, place {at}, {operation}: {result}");
            let wanted = if at == 9 || at == 11 {
                404
            } else if at == 7 {
                200
            } else {
                continue;
            };
            assert_eq!(result["status"], json!(wanted), "{operation}: {result}");
        }
        // Placements that timed out waiting for stock succeed on retry.
        let places: Vec<Value> = (0..60).map(place).collect();
        let placed = fleet.place_batch(1 + (round + 1) % 3, &places).await;
        for item in &items {
            let seen = layout(&fleet, item).await;
            for (operation, result) in places.iter().zip(&placed) {
                if operation["item"] == json!(item) {
                    let buyer = operation["buyer"].as_str().expect("a buyer");
                    let commit = result["commit"].as_str().expect("a commit");
                    let owner = format!("{}:", owner_of(&seen, buyer)["shard"]);
                    assert!(commit.starts_with(&owner), "{owner} owns {buyer}: {result}");
                }
            }
        }
        let ids = placed.iter().filter_map(|one| one["hold"]["id"].as_str());
        let holds: BTreeSet<String> = ids.map(str::to_owned).collect();
        assert_eq!(holds.len(), 60, "each has a hold of its own");
        let release = |hold: &String| json!({"op": "release", "hold": hold, "key": "r"});
        let releases: Vec<Value> = holds.iter().map(release).collect();
        fleet.place_batch(1 + (round + 2) % 3, &releases).await;
        for item in &items {
            let audit = settled_audit(&fleet, item).await;
            assert_eq!((audit.number_of("held"), audit.number_of("available")), (0, 80));
        }
    }
}

#[tokio::test]
async fn leaders_of_eight_buckets_over_four_shards_are_killed_and_all_is_sold_once() {
    let mut fleet = Fleet::start(Plan::new(3, 4).by_item()).await;
    let regions = json!({
        "eu": {"quota": 1_400, "buckets": 4},
        "us": {"quota": 1_600, "buckets": 4},
    });
    let body = json!({"total": 3_000, "regions": regions, "hold": {"ttl_ms": 600_000}});
    fleet.put_item("ticket", &body).await;
    sell_out_while_nodes_are_killed(&mut fleet, 3_000, &["eu", "us"]).await;
}

#[tokio::test]
async fn totals_modes_and_the_end_of_a_spread_item_are_the_same_on_all_its_shards() {
    let fleet = Fleet::start(Plan::new(3, 4).by_item().calm()).await;
    put_spread(&fleet, "ticket", 100, 4).await;
    wait_spread(&fleet, "ticket").await;
    let more = json!({"delta": 20, "reason": "more"});
    let more = fleet.insist(1, "/v1/items/ticket/adjustments", "more", &more).await;
    assert_eq!((more.status, more.number_of("total")), (200, 120), "{more:?}");
    // The decrease exceeds any one bucket's stock, so the stock is gathered first.
    let fewer = json!({"delta": -90, "reason": "fewer"});
    let lowered = fleet.insist(2, "/v1/items/ticket/adjustments", "fewer", &fewer).await;
    assert_eq!((lowered.status, lowered.number_of("total")), (200, 30), "{lowered:?}");
    let again = fleet.insist(3, "/v1/items/ticket/adjustments", "fewer", &fewer).await;
    assert_eq!((again.status, again.number_of("total")), (200, 30), "{again:?}");
    let placed = gathered(&fleet, "ticket", "k", &json!({"quantity": 20, "buyer": "b"})).await;
    let too_low = json!({"delta": -11, "reason": "too low"});
    let too_low = fleet.insist(1, "/v1/items/ticket/adjustments", "low", &too_low).await;
    assert_eq!((too_low.status, too_low.slug()), (409, "stock-committed"), "{too_low:?}");
    let audit = settled_audit(&fleet, "ticket").await;
    let figures = ["total", "held", "available", "written_off"].map(|name| audit.number_of(name));
    assert_eq!(figures, [30, 20, 10, 90]);

    let paused = fleet.insist(2, "/v1/items/ticket/pause", "p", &json!({})).await;
    assert_eq!(paused.status, 200, "every shard has answered: {paused:?}");
    for n in 0..12_usize {
        let body = json!({"quantity": 1, "buyer": format!("p{n}")});
        let refused = fleet.caller(1 + n % 3).place("ticket", &format!("p{n}"), &body).await;
        let refused = refused.expect("an answer");
        assert_eq!((refused.status, refused.text_of("reason")), (503, "operator"), "{refused:?}");
    }
    let resumed = fleet.insist(2, "/v1/items/ticket/resume", "p", &json!({})).await;
    assert_eq!(resumed.status, 200, "{resumed:?}");

    let delete = async |id: usize| {
        let path = "/v1/items/ticket?erase_sales=true";
        fleet.caller(id).send("DELETE", path, &[], None).await.expect("an answer")
    };
    let held = delete(3).await;
    assert_eq!((held.status, held.slug()), (409, "stock-committed"), "{held:?}");
    let hold = placed.text_of("id");
    let sold = fleet.confirm(1, hold, "c").await;
    assert_eq!(sold.status, 200, "it was opened again: {sold:?}");
    let gone = delete(1).await;
    assert_eq!(gone.status, 200, "{gone:?}");
    let none = fleet.place(2, "ticket", "z", &json!({"quantity": 1, "buyer": "z"})).await;
    assert_eq!(none.status, 404, "{none:?}");
    // The recreated item does not know the deleted item's keys.
    put_spread(&fleet, "ticket", 8, 4).await;
    let fresh = gathered(&fleet, "ticket", "k", &json!({"quantity": 8, "buyer": "b"})).await;
    assert_ne!(fresh.text_of("id"), hold);
}

/// Units reserved for lowering a total cannot be sold. They return to sale if the lowering fails
/// and are written off if it succeeds, even while buyers race for them.
#[tokio::test]
async fn units_earmarked_for_a_lower_total_are_sold_to_nobody_and_come_back_if_too_few() {
    let fleet = Fleet::start(Plan::new(3, 4).by_item().calm()).await;
    put_spread(&fleet, "ticket", 400, 4).await;
    wait_spread(&fleet, "ticket").await;
    let most = json!({"quantity": 280, "buyer": "most"});
    gathered(&fleet, "ticket", "most", &most).await;
    let path = "/v1/items/ticket/adjustments";
    // 120 are free, in one bucket or another.
    let too_many = json!({"delta": -121, "reason": "more than is free"});
    let refused = fleet.insist(2, path, "too-many", &too_many).await;
    assert_eq!((refused.status, refused.slug()), (409, "stock-committed"), "{refused:?}");
    let audit = settled_audit(&fleet, "ticket").await;
    assert_eq!((audit.number_of("total"), audit.number_of("held")), (400, 280));
    assert_eq!(audit.number_of("available"), 120, "{}", audit.text);
    let seen = layout(&fleet, "ticket").await;
    let earmarked: u64 = buckets_of(&seen).iter().filter_map(|b| b["earmarked"].as_u64()).sum();
    assert_eq!((earmarked, &seen.body["operation"]), (0, &Value::Null), "{}", seen.text);

    // Buyers race with a lowering that needs half of what is free.
    let lower = json!({"delta": -60, "reason": "half"});
    let racing = race(&fleet, "ticket", 400, 24);
    let lowering = fleet.insist(3, path, "half", &lower);
    let (counts, lowered) = tokio::join!(racing, lowering);
    let granted = counts.get("201 ").copied().unwrap_or(0) as u64;
    let gone = match (lowered.status, lowered.slug()) {
        (200, _) => 60,
        (409, "stock-committed") => 0,
        _ => panic!("{lowered:?}"),
    };
    println!("{granted} granted beside a lowering of {gone}: {counts:?}");
    let audit = settled_audit(&fleet, "ticket").await;
    assert_eq!(audit.number_of("total"), 400 - gone, "{}", audit.text);
    assert_eq!(audit.number_of("held"), 280 + granted, "{}", audit.text);
    assert_eq!(audit.number_of("available"), 120 - gone - granted, "{}", audit.text);
    // Every remaining unit is sold, and no written-off unit.
    let left = 120 - gone - granted;
    for n in 0..left {
        let body = json!({"quantity": 1, "buyer": format!("last-{n}")});
        gathered(&fleet, "ticket", &format!("last-{n}"), &body).await;
    }
    let none = fleet.place(1, "ticket", "none", &json!({"quantity": 1, "buyer": "none"})).await;
    assert_eq!((none.status, none.slug()), (409, "sold-out"), "{none:?}");
    fleet.settle().await;
}

/// Covers solidusio/solidus #3020.
#[tokio::test]
async fn last_unit_in_another_bucket_is_sold_to_exactly_one_of_fifty_at_once() {
    let fleet = Fleet::start(Plan::new(3, 4).by_item().calm()).await;
    for round in 0..rounds(4) {
        let item = format!("last-{round}");
        // The one unit lies in bucket 0; three of four buyers belong to others.
        put_spread(&fleet, &item, 1, 4).await;
        let counts = race(&fleet, &item, 50, 50).await;
        // On a busy machine a bucket may time out, and some buyers get a retryable error.
        let definite = ["201 ", "409 sold-out", "409 insufficient-stock"];
        assert!(counts.keys().all(|what| definite.contains(&what.as_str())), "{round}: {counts:?}");
        assert_eq!(counts.get("201 "), Some(&1), "round {round}: {counts:?}");
        let mut winners = 0;
        for buyer in 0..50 {
            let body = json!({"quantity": 1, "buyer": format!("buyer-{buyer}")});
            let again = wait_for("a buyer is told for good", SOON, async || {
                let again = fleet.place(2, &item, &format!("key-{buyer}"), &body).await;
                if again.slug() == "insufficient-stock" { Err(again.text) } else { Ok(again) }
            })
            .await;
            match (again.status, again.slug()) {
                (200, _) => winners += 1,
                (409, "sold-out") => {}
                _ => panic!("round {round}: {again:?}"),
            }
        }
        assert_eq!(winners, 1, "round {round}: the one has its hold still");
        let audit = settled_audit(&fleet, &item).await;
        assert_eq!(audit.number_of("held"), 1);
    }
    // One unit in each of two buckets: a hold of two gathers them.
    put_spread(&fleet, "pair", 2, 2).await;
    wait_spread(&fleet, "pair").await;
    gathered(&fleet, "pair", "both", &json!({"quantity": 2, "buyer": "b"})).await;
}

/// Sets the quotas of both regions and the floor of the second.
async fn change_regions(fleet: &Fleet, eu: u64, us: u64, floor: u64) -> Answer {
    wait_for("a change of the regions is answered", SOON, async || {
        let revision = layout(fleet, "ticket").await.number_of("revision");
        let regions = json!({
            "eu": {"quota": eu, "buckets": 2},
            "us": {"quota": us, "floor": floor, "buckets": 2},
        });
        let if_match = format!("\"{revision}\"");
        let headers = [("If-Match", if_match.as_str())];
        let body = json!({"regions": regions});
        let path = "/v1/items/ticket/layout";
        let sent = fleet.caller(3).send("PUT", path, &headers, Some(&body)).await;
        if try_again(&sent) { Err(format!("{sent:?}")) } else { Ok(sent.expect("definite")) }
    })
    .await
}

/// On an item of regions, each kind of credit ends sold-out at every node, and a change of one
/// region's quota leaves the other alone. Covers fossasia/open-event-server #6653 and
/// the-events-calendar/event-tickets #2520.
#[tokio::test]
async fn every_credit_ends_a_regions_sold_out_and_quotas_cover_holds() {
    let fleet = Fleet::start(Plan::new(3, 4).by_item().calm()).await;
    let regions = json!({
        "eu": {"quota": 6, "buckets": 2},
        "us": {"quota": 4, "floor": 4, "buckets": 2},
    });
    let hold = json!({"ttl_ms": 600_000});
    let body = json!({"total": 10, "regions": regions, "hold": hold});
    fleet.put_item("ticket", &body).await;
    // The first bucket of `us` must hold the floor's units; the second would lend them.
    wait_for("the stock is spread", SOON, async || {
        let seen = layout(&fleet, "ticket").await;
        let of = |bucket: &Value| bucket["available"].as_u64().unwrap_or(0);
        let available: Vec<u64> = buckets_of(&seen).iter().map(of).collect();
        if available == [3, 3, 4, 0] { Ok(()) } else { Err(seen.text) }
    })
    .await;
    let mut holds = Vec::new();
    for n in 0..6 {
        let body = json!({"quantity": 1, "buyer": format!("b{n}"), "region": "eu"});
        let held = gathered(&fleet, "ticket", &format!("k{n}"), &body).await;
        holds.push(held.text_of("id").to_owned());
    }
    let sold = verb_path(&holds[0], "confirm");
    assert_eq!(fleet.insist(1, &sold, "s", &json!({})).await.status, 200);

    // Nothing is left for eu: the others keep their floor, in whichever bucket it is.
    let buyer = json!({"quantity": 1, "buyer": "us", "region": "us"});
    let theirs = gathered(&fleet, "ticket", "us", &buyer).await;
    let none = async |key: &str| {
        let body = json!({"quantity": 1, "buyer": key, "region": "eu"});
        let none = wait_for("eu is sold out", SOON, async || {
            let none = fleet.place(2, "ticket", key, &body).await;
            if none.slug() == "insufficient-stock" { Err(none.text) } else { Ok(none) }
        })
        .await;
        assert_eq!((none.status, none.slug()), (409, "sold-out"), "{none:?}");
    };
    none("first").await;
    assert_eq!(fleet.release(1, theirs.text_of("id"), "r").await.status, 200);
    none("second").await;
    // The region has used six units, so a lower quota is refused.
    let set = async |eu, us, floor| change_regions(&fleet, eu, us, floor).await;
    let refused = set(5, 4, 4).await;
    assert_eq!((refused.status, refused.slug()), (409, "stock-committed"), "{refused:?}");
    let (held, sold) = (refused.number_of("held"), refused.number_of("sold"));
    assert_eq!((held + sold, sold), (6, 1), "{refused:?}");
    let us = |seen: &Answer| seen.body["regions"]["us"].clone();
    let before = us(&layout(&fleet, "ticket").await);
    let too_many = set(7, 4, 4).await;
    assert_eq!(too_many.status, 422, "{too_many:?}");
    assert_eq!(us(&layout(&fleet, "ticket").await), before);

    let mut n = 0;
    let mut granted_at_last = async |id: usize, ttl_ms: u64, why: &str| {
        n += 1;
        let buyer = format!("c{n}");
        let body = json!({"quantity": 1, "buyer": buyer, "region": "eu", "ttl_ms": ttl_ms});
        let key = format!("c{n}");
        wait_for(why, SOON, async || {
            let placed = fleet.place(id, "ticket", &key, &body).await;
            match (placed.status, placed.slug()) {
                (201, _) => Ok(()),
                (409, "sold-out" | "insufficient-stock") => Err(placed.text),
                _ => panic!("{placed:?}"),
            }
        })
        .await;
    };
    let released = verb_path(&holds[1], "release");
    assert_eq!(fleet.insist(2, &released, "r", &json!({})).await.status, 200);
    granted_at_last(2, 1_000, "a unit that was released is held again").await;
    granted_at_last(1, 600_000, "a unit whose hold expires is held again").await;
    let more = json!({"delta": 1, "region": "eu", "reason": "more"});
    let more = fleet.insist(1, "/v1/items/ticket/adjustments", "more", &more).await;
    assert_eq!((more.status, more.number_of("total")), (200, 11), "{more:?}");
    granted_at_last(3, 600_000, "a unit that came in is sold").await;
    let lent = set(8, 3, 3).await;
    assert!([200, 202].contains(&lent.status), "{lent:?}");
    granted_at_last(1, 600_000, "a unit that another region keeps no more").await;

    none("last").await;
    let audit = settled_audit(&fleet, "ticket").await;
    assert_eq!((audit.number_of("total"), audit.number_of("available")), (11, 3));
}

/// Covers vendurehq/vendure #4030.
#[tokio::test]
async fn what_is_taken_in_one_bucket_is_not_given_again_from_another() {
    let fleet = Fleet::start(Plan::new(3, 4).by_item().calm()).await;
    put_spread(&fleet, "ticket", 25, 2).await;
    wait_spread(&fleet, "ticket").await;
    for (key, quantity) in [("a", 13), ("b", 12)] {
        gathered(&fleet, "ticket", key, &json!({"quantity": quantity, "buyer": key})).await;
    }
    let last = fleet.place(2, "ticket", "c", &json!({"quantity": 1, "buyer": "c"})).await;
    assert_eq!(last.slug(), "sold-out", "{last:?}");
    settled_audit(&fleet, "ticket").await;
}

/// Before a dead leader is replaced, the other shards keep selling and its own shards refuse at
/// once.
#[tokio::test]
async fn other_buckets_sell_on_while_the_leader_of_one_is_dead() {
    let mut fleet = Fleet::start(Plan::new(3, 4).by_item().calm()).await;
    put_spread(&fleet, "ticket", 40_000, 4).await;
    wait_spread(&fleet, "ticket").await;
    let shard = buckets_of(&layout(&fleet, "ticket").await)[1]["shard"].as_u64().expect("a shard");
    let (dead, _) = fleet.leader_of_shard(u16::try_from(shard).expect("a shard's number")).await;
    fleet.kill(dead);
    let alive = fleet.running();
    let killed = tokio::time::Instant::now();
    let (mut granted, mut paused) = (0, 0);
    for n in 0..120_usize {
        let body = json!({"quantity": 1, "buyer": format!("b{n}")});
        let mut caller = fleet.caller(alive[n % alive.len()]);
        let within = Duration::from_millis(500);
        let key = format!("k{n}");
        let sent = caller.place_within("ticket", &key, &body, within).await;
        let answer = sent.expect("a node that lives answers");
        match answer.status {
            201 => granted += 1,
            503 | 504 => paused += 1,
            _ => panic!("{answer:?}"),
        }
    }
    // Elections begin after six seconds of silence; a slow machine may reach them.
    println!("{granted} granted, {paused} not, in {:?}", killed.elapsed());
    assert!(granted >= 20, "the others sell: {granted} of 120");
    fleet.start_node(dead);
    fleet.wait_ready().await;
    let audit = settled_audit(&fleet, "ticket").await;
    assert!(audit.number_of("held") >= granted);
}

#[tokio::test]
async fn eight_buckets_of_two_regions_over_four_shards_sell_out_to_the_last_unit() {
    let fleet = Fleet::start(Plan::new(3, 4).by_item().calm()).await;
    let regions = json!({
        "eu": {"quota": 150, "buckets": 4},
        "us": {"quota": 50, "buckets": 4},
    });
    let body = json!({"total": 200, "regions": regions, "hold": {"ttl_ms": 600_000}});
    fleet.put_item("ticket", &body).await;
    let nodes = fleet.all_http();
    let mut tasks = JoinSet::new();
    for task in 0..16_usize {
        let mut caller = Caller::new(nodes[task % nodes.len()]);
        tasks.spawn(async move {
            let mut granted = 0_u64;
            for n in 0.. {
                let region = if (task + n) % 2 == 0 { "eu" } else { "us" };
                let (key, buyer) = (format!("k-{task}-{n}"), format!("b-{task}-{n}"));
                let body = json!({"quantity": 1, "buyer": buyer, "region": region});
                let sent = caller.place("ticket", &key, &body).await;
                let answer = sent.expect("an answer");
                match (answer.status, answer.slug()) {
                    (201, _) => granted += 1,
                    (409, "sold-out") => return granted,
                    (409 | 503, _) => {}
                    _ => panic!("{answer:?}"),
                }
            }
            granted
        });
    }
    let mut granted = 0;
    while let Some(one) = tasks.join_next().await {
        granted += one.expect("a buyer does not fall over");
    }
    assert_eq!(granted, 200);
    let audit = settled_audit(&fleet, "ticket").await;
    assert_eq!((audit.number_of("held"), audit.number_of("available")), (200, 0));
}
