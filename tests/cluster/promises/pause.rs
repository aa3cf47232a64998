//! A shard without a majority grants nothing, and the other shards sell from their buckets.
//! `drills/quorum.rs` checks how soon the refusals come.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Value, json};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::harness::buckets::{shards_of, wait_available};
use crate::harness::{Answer, Fleet, Plan, SOON, Sluices, pass, wait_for};

/// One shard loses its majority and pauses while the others keep selling.
#[tokio::test]
async fn a_shard_without_its_majority_pauses_its_own_bucket_and_the_others_sell_on() {
    let (fleet, sluices) = Sluices::start(Plan::new(3, 4).patient()).await;
    let total = 400_u64;
    let body = json!({"total": total, "buckets": 4, "hold": {"ttl_ms": 600_000}});
    fleet.put_item("ticket", &body).await;
    let seen = wait_available(&fleet, &[total / 4; 4]).await;
    let region = seen.text_of("default_region").to_owned();
    let paused = shards_of(&seen, &region)[2];
    let (mine, others): (Vec<usize>, Vec<usize>) =
        (0..4_000).partition(|n| shard_of_buyer(&seen, &format!("b{n}")) == paused);
    sluices.shut(paused);

    let within = Duration::from_millis(900);
    let mut mine = mine.into_iter();
    wait_for("the shard is paused", SOON, async || {
        let one = attempt(&fleet, mine.next().expect("a buyer"), within).await;
        if one.slug() == "item-paused" { Ok(()) } else { Err(one.text) }
    })
    .await;
    // The other shards sell all their stock and never report the item as sold out.
    let (mut granted, mut counts) = (0_u64, BTreeMap::<String, u64>::new());
    for n in others {
        let mut answer = attempt(&fleet, n, Duration::from_secs(2)).await;
        // On a busy machine a grant can outlast its deadline, and must still be counted.
        if answer.is_unknown() {
            answer = fleet.place(1, "ticket", &format!("k{n}"), &one_unit_for(n)).await;
        }
        match (answer.status, answer.slug()) {
            (200 | 201, _) => granted += 1,
            (409, "insufficient-stock") if granted >= total * 3 / 4 => break,
            (409 | 503 | 504, slug) => *counts.entry(slug.to_owned()).or_default() += 1,
            _ => panic!("{answer:?}"),
        }
    }
    println!("{granted} granted while shard {paused} was paused; besides {counts:?}");
    assert_eq!(granted, total * 3 / 4, "all but what the paused bucket has: {counts:?}");
    assert_eq!(counts.get("sold-out"), None, "a bucket that does not answer may have stock");
    let refused = attempt(&fleet, mine.next().expect("a buyer"), within).await;
    assert_eq!((refused.status, refused.slug()), (503, "item-paused"), "{refused:?}");
    stays_behind_a_balancer(&fleet).await;

    sluices.open(paused);
    let mut rest = 0;
    for n in 10_000.. {
        let answer = attempt(&fleet, n, Duration::from_secs(2)).await;
        match (answer.status, answer.slug()) {
            (201, _) => rest += 1,
            (409, "sold-out") => break,
            (409 | 503 | 504, _) => pass(Duration::from_millis(20)).await,
            _ => panic!("{answer:?}"),
        }
        assert!(n < 20_000, "it ends");
    }
    let audit = wait_for("an audit with nothing under way", SOON, async || {
        let audit = fleet.read(1, "/v1/items/ticket/audit").await;
        let is_settled = audit.status == 200 && audit.body["in_transit"] == json!(0);
        if is_settled { Ok(audit) } else { Err(audit.text) }
    })
    .await;
    assert_eq!(audit.body["conserved"], json!(true), "{audit:?}");
    // An unanswered attempt may have been granted, but never beyond the total.
    assert_eq!((audit.number_of("held"), audit.number_of("available")), (total, 0));
    assert!(granted + rest <= total, "{granted} and {rest}");
}

/// Computes a buyer's shard from the published layout.
fn shard_of_buyer(layout: &Answer, buyer: &str) -> u16 {
    let region = layout.text_of("default_region");
    let shards = shards_of(layout, region);
    let seed = layout.body["regions"][region]["buyers_seed"].as_str().expect("a seed");
    let seed = u64::from_str_radix(seed, 16).expect("in hex");
    let place = xxh3_64_with_seed(buyer.as_bytes(), seed) % shards.len() as u64;
    shards[usize::try_from(place).expect("a small number")]
}

fn one_unit_for(buyer: usize) -> Value {
    json!({"quantity": 1, "buyer": format!("b{buyer}")})
}

/// One attempt, through node 1 + n % 3.
async fn attempt(fleet: &Fleet, n: usize, within: Duration) -> Answer {
    let body = one_unit_for(n);
    let mut caller = fleet.caller(1 + n % 3);
    let sent = caller.place_within("ticket", &format!("k{n}"), &body, within).await;
    sent.expect("a node that lives answers")
}

/// Checks that every node fails the strict readiness check and passes the one for balancers.
async fn stays_behind_a_balancer(fleet: &Fleet) {
    for id in fleet.ids() {
        wait_for(&format!("node {id} reports one paused shard"), SOON, async || {
            let all = fleet.caller(id).get("/readyz").await.expect("an answer");
            let any = fleet.caller(id).get("/readyz?shards=any").await.expect("an answer");
            if (all.status, any.status) == (503, 200) { Ok(()) } else { Err(all.text + &any.text) }
        })
        .await;
    }
}
