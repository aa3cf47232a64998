//! Real nodes, real sockets: many buyers race for few units.
//!
//! Covers these faults of other systems:
//! - The last unit is sold once in any race (saleor/saleor #543).
//! - Held and sold are the sums of the holds, under any interleaving
//!   (django-oscar/django-oscar #2102).
//! - Sold-out ends with the first credit (fossasia/open-event-server #6653).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::harness::{self, Dice, Fleet, Plan, holdfast, place_path, rounds, seed, verb_path};
use serde_json::json;
use tokio::sync::Barrier;
use tokio::task::JoinSet;

/// Lets `buyers` place one unit each, `at_once` at a time on connections of their own, and counts
/// the answers by status and problem.
pub(crate) async fn race(
    fleet: &Fleet,
    item: &str,
    buyers: usize,
    at_once: usize,
) -> BTreeMap<String, usize> {
    let next = Arc::new(AtomicUsize::new(0));
    let barrier = Arc::new(Barrier::new(at_once));
    let nodes = fleet.all_http().len();
    let mut tasks = JoinSet::new();
    for task in 0..at_once {
        let (next, barrier) = (Arc::clone(&next), Arc::clone(&barrier));
        let path = place_path(item);
        let mut caller = fleet.caller(1 + task % nodes);
        tasks.spawn(async move {
            caller.connected().await.expect("the nodes are up");
            barrier.wait().await;
            let mut counts: BTreeMap<String, usize> = BTreeMap::new();
            loop {
                let buyer = next.fetch_add(1, Ordering::AcqRel);
                if buyer >= buyers {
                    return counts;
                }
                let body = json!({"quantity": 1, "buyer": format!("buyer-{buyer}")});
                let key = format!("key-{buyer}");
                let answer = caller.post(&path, &key, &body).await.expect("an answer");
                *counts.entry(format!("{} {}", answer.status, answer.slug())).or_default() += 1;
            }
        });
    }
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    while let Some(one) = tasks.join_next().await {
        for (what, count) in one.expect("a buyer does not fall over") {
            *counts.entry(what).or_default() += count;
        }
    }
    counts
}

fn expected(granted: usize, buyers: usize) -> BTreeMap<String, usize> {
    BTreeMap::from([("201 ".to_owned(), granted), ("409 sold-out".to_owned(), buyers - granted)])
}

/// Covers saleor/saleor #543.
#[tokio::test]
async fn ten_thousand_buyers_for_a_hundred_units_get_exactly_a_hundred() {
    let fleet = Fleet::start(Plan::new(3, 4).calm()).await;
    fleet.put_units("ticket", 100).await;
    let buyers = rounds(10_000);
    let from = std::time::Instant::now();
    let counts = race(&fleet, "ticket", buyers, 96).await;
    println!("{buyers} buyers in {:?}: {counts:?}", from.elapsed());
    assert_eq!(counts, expected(100, buyers));
    fleet.settle().await;
    let audit = fleet.audit("ticket").await;
    assert_eq!((audit.number_of("held"), audit.number_of("available")), (100, 0));
    let verdict = holdfast(&["audit", "--item", "ticket", "--url", &fleet.url(2)]);
    assert_eq!(verdict.code, Some(0), "{}", verdict.output());
}

/// Covers saleor/saleor #543.
#[tokio::test]
async fn last_unit_is_granted_once_to_two_hundred_who_ask_at_the_same_moment() {
    let fleet = Fleet::start(Plan::new(3, 4).calm()).await;
    for round in 0..rounds(10) {
        let item = format!("last-{round}");
        fleet.put_units(&item, 1).await;
        let counts = race(&fleet, &item, 200, 200).await;
        assert_eq!(counts, expected(1, 200), "round {round}");
    }
    fleet.settle().await;
    for round in 0..rounds(10) {
        let audit = fleet.audit(&format!("last-{round}")).await;
        assert_eq!(audit.number_of("held"), 1, "round {round}");
    }
}

/// Covers django-oscar/django-oscar #2102.
#[tokio::test]
async fn figures_are_the_sums_of_what_was_acknowledged_under_any_interleaving() {
    let fleet = Fleet::start(Plan::new(3, 2).calm()).await;
    fleet.put_units("ticket", 1_000).await;
    let seed = seed();
    let mut tasks = JoinSet::new();
    for task in 0..40_usize {
        let mut caller = fleet.caller(1 + task % 3);
        let mut dice = Dice(seed ^ ((task as u64) << 32));
        tasks.spawn(async move {
            let (mut held, mut sold) = (0_u64, 0_u64);
            for n in 0..10 {
                let key = format!("k-{task}-{n}");
                let body = json!({"quantity": 1, "buyer": key});
                let placed = caller.place("ticket", &key, &body).await;
                let placed = placed.expect("an answer");
                assert_eq!(placed.status, 201, "{placed:?}");
                held += 1;
                let verb = match dice.below(4) {
                    0 => "confirm",
                    1 | 2 => "release",
                    _ => continue,
                };
                let path = verb_path(placed.text_of("id"), verb);
                let ended = caller.post(&path, &key, &json!({})).await.expect("an answer");
                assert_eq!(ended.status, 200, "{ended:?}");
                held -= 1;
                sold += u64::from(verb == "confirm");
            }
            (held, sold)
        });
    }
    let (mut held, mut sold) = (0, 0);
    while let Some(sums) = tasks.join_next().await {
        let sums = sums.expect("a buyer does not fall over");
        held += sums.0;
        sold += sums.1;
    }
    fleet.settle().await;
    let audit = fleet.audit("ticket").await;
    assert_eq!((audit.number_of("held"), audit.number_of("sold")), (held, sold));
    let states = harness::all_holds(&fleet, 3, "ticket").await;
    let count = |label: &str| states.iter().filter(|hold| hold["state"] == label).count() as u64;
    assert_eq!((count("held"), count("sold")), (held, sold));
}

/// Covers fossasia/open-event-server #6653.
#[tokio::test]
async fn sold_out_ends_with_the_first_credit_on_every_node() {
    let fleet = Fleet::start(Plan::new(3, 4).calm()).await;
    fleet.put_units("ticket", 1).await;
    let mut seen = BTreeSet::new();
    let mut caller = fleet.caller(1);
    let body = json!({"quantity": 1, "buyer": "first"});
    let mut hold = caller.place("ticket", "k", &body).await.expect("an answer");
    for round in 0..rounds(60) {
        assert_eq!(hold.status, 201, "round {round}: {hold:?}");
        assert!(seen.insert(hold.text_of("id").to_owned()), "a new hold each time");
        let (refused_at, granted_at) = (1 + round % 3, 1 + (round / 3) % 3);
        let body = json!({"quantity": 1, "buyer": "other"});
        let key = format!("refused-{round}");
        let refused = fleet.caller(refused_at).place("ticket", &key, &body).await;
        assert_eq!(refused.expect("an answer").slug(), "sold-out", "round {round}");
        let path = verb_path(hold.text_of("id"), "release");
        let freed = caller.post(&path, &key, &json!({})).await.expect("an answer");
        assert_eq!(freed.status, 200, "round {round}: {freed:?}");
        // The refused buyer's own key, too: it was not consumed.
        let mut other = fleet.caller(granted_at);
        hold = other.place("ticket", &key, &body).await.expect("an answer");
    }
}
