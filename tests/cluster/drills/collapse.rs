//! A spread shoe is collapsed in the middle of its rush, while its leader is killed.
//! `HOLDFAST_COLLAPSE_BUYERS` sets the number of buyers.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::net::SocketAddr;

use futures_util::future::join_all;
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::changes::clerk::{Clerk, has, says, swap};
use crate::harness::{Fleet, Plan, SOON, seed, verb_path, wait_for};
use crate::homes::Till;
use crate::orders::each;
use crate::spread::{CASES, SHOP_CASES, basket_of, plan, run_cases};
use crate::workload::link::{Ask, Link};

/// The buyers who are at the till at once.
const TILLS: u64 = 32;

/// Does a job for each number below `count`, at all tills.
async fn at_tills(nodes: &[SocketAddr], count: usize, job: impl AsyncFn(&mut Link, usize)) {
    let (seed, next) = (seed(), Cell::new(0));
    let serve = async |till: u64| {
        let mut link = Link::new(nodes, seed ^ till);
        while next.get() < count {
            job(&mut link, next.replace(next.get() + 1)).await;
        }
    };
    join_all((0..TILLS).map(|till| Box::pin(serve(till)))).await;
}

fn act(order: &Value, verb: &str) -> Ask {
    Ask::post(verb_path(order["id"].as_str().expect("an id"), verb), verb, json!({}))
}

/// Orders a shoe until it is paid or sold out. Returns the winning request and its order.
async fn buy(link: &mut Link, buyer: &str, is_batched: bool) -> Option<(Ask, Value)> {
    let (until, mut attempt) = (Instant::now() + SOON * 2, 0);
    loop {
        attempt += 1;
        let key = format!("k{attempt}");
        let ask = Ask::post("/v1/orders".to_owned(), &key, basket_of(buyer, "shoe"));
        let ask = if is_batched { ask.in_batch(&[("op", "order")]) } else { ask };
        let answer = link.insist(&ask).await;
        if answer.status < 300 {
            link.enforce(&act(&answer.body, "confirm")).await;
            return Some((ask, answer.body));
        } else if answer.slug() == "sold-out" && answer.body["may_return"] == false {
            return None;
        }
        // An outage can end an order that is gathering. Its line counts until it has ended too.
        let causes = ["sold-out", "insufficient-stock", "hold-released", "hold-expired"];
        let may_pass =
            causes.contains(&answer.slug()) || (attempt > 1 && answer.slug() == "buyer-limit");
        assert!(may_pass && Instant::now() < until, "{buyer}: {}", answer.text);
    }
}

/// Lets all buyers try, and returns the winners.
async fn rush(fleet: &mut Fleet, buyers: usize) -> Vec<(Ask, Value)> {
    let (nodes, winners, served) = (fleet.all_http(), RefCell::new(Vec::new()), Cell::new(0));
    let crowd = at_tills(&nodes, buyers, async |link, number| {
        let won = buy(link, &format!("fan-{number}"), number % 4 == 0).await;
        winners.borrow_mut().extend(won);
        served.update(|count| count + 1);
    });
    let operator = async {
        let mut link = Link::new(&nodes, seed());
        let has_served = |count: usize| {
            let served = &served;
            wait_for("the rush goes on", SOON * 10, async move || {
                if served.get() >= count { Ok(()) } else { Err(served.get().to_string()) }
            })
        };
        has_served(buyers * 2 / 5).await;
        let leader = fleet.leader_of("shoe").await;
        let collapse = Ask::post("/v1/items/shoe/collapse".to_owned(), "k", json!({}));
        // The kill follows a brief attempt, so it falls before, into or after the collapse.
        let first = link.attempt(&collapse, 1 + seed() % 30).await;
        fleet.kill(leader);
        has(&link.enforce(&collapse).await.body, json!({"collapsed": true}));
        println!("collapsed after {} buyers; first: {:?}", served.get(), first.map(|it| it.status));
        has_served(buyers * 3 / 5).await;
        fleet.start_node(leader);
        fleet.wait_ready().await;
    };
    tokio::join!(Box::pin(crowd), Box::pin(operator));
    winners.into_inner()
}

#[tokio::test]
async fn shoe_that_is_collapsed_in_its_rush_sells_exactly_and_is_changed_shipped_and_counted() {
    let buyers = std::env::var("HOLDFAST_COLLAPSE_BUYERS").ok();
    let buyers: usize = buyers.map_or(1_000, |it| it.parse().expect("a number"));
    let stock = buyers as u64 / 5 * 4;
    let mut fleet = Fleet::start(Plan::new(3, 4).brisk()).await;
    fleet.put_item("shoe", &json!({"total": stock, "buckets": 4, "limit_per_buyer": 1})).await;
    fleet.put_units("larger", 1).await;
    let nodes = fleet.all_http();
    let far = Till::of(&fleet, "default").buyers_by_bucket("shoe").await.remove(3);
    let early = buy(&mut Link::new(&nodes, seed()), &far, false).await.expect("the first shoe");
    let mut winners = Box::pin(rush(&mut fleet, buyers - 1)).await;
    winners.push(early.clone());

    let shop = Clerk::of(&fleet, "default");
    let lines = BTreeSet::from_iter(winners.iter().map(|it| it.1["lines"][0]["id"].to_string()));
    assert_eq!([winners.len(), lines.len()], [stock as usize; 2]);
    shop.audit_shows("shoe", "/sold", stock).await;
    fleet.settle().await;
    let sold = each(&fleet.audit("shoe").await.body["buckets"], "sold");
    println!("sold by bucket: {sold}");
    assert!(sold[0].as_u64() > Some(stock / 3), "the collapse came too late: {sold}");

    // With a free unit, a repeat that was taken for a new key would buy.
    shop.deliver("shoe", 1).await;
    at_tills(&nodes, winners.len(), async |link, number| {
        let (ask, order) = &winners[number];
        let again = says(link.insist(ask).await, "409 hold-confirmed");
        has(&again["hold"], json!({"id": order["id"]}));
        let second = basket_of(order["buyer"].as_str().expect("a buyer"), "shoe");
        let second = Ask::post("/v1/orders".to_owned(), "second", second);
        says(link.insist(&second).await, "409 buyer-limit");
    })
    .await;

    shop.does(&early.1, "change", swap("shoe", "larger")).await;
    let listed = shop.to_ship(100).await;
    assert_eq!(listed.len(), winners.len());
    at_tills(&nodes, listed.len(), async |link, number| {
        let order = &listed[number];
        let parcel = json!({"line_count": order["line_count"], "unit_count": 1});
        link.enforce(&Ask { body: Some(parcel), ..act(order, "ship") }).await;
    })
    .await;
    assert_eq!(json!(shop.to_ship(100).await), json!([]));
    assert_eq!(shop.lines(&early.1).await, "shoe 0/0, larger 1/0");

    shop.audit_shows("shoe", "/buckets/0/available", 2).await;
    says(shop.count("shoe", 1).await, "200");
    let counted = json!({"total": stock, "shipped": stock - 1, "on_hand": 1, "available": 1});
    has(&shop.figures("shoe").await, counted);
    fleet.settle().await;
    fleet.audit("shoe").await;
}

#[tokio::test]
async fn spread_and_collapsed_items_keep_their_rules_at_the_other_doors() {
    let rounds =
        [(SHOP_CASES, 1, true), (SHOP_CASES, 3, true), (CASES, 2, false), (CASES, 3, false)];
    drop(run_cases(plan().shop(), &rounds).await);
    run_cases(plan(), &[(CASES, 1, true), (CASES, 3, false)]).await;
}
