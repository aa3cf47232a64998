//! Stock moves between buckets by bounded transfers, which lose no unit and double none.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use serde_json::json;
use tokio::task::JoinSet;

use crate::harness::buckets::{
    buckets_of, gathered, layout, put_spread, settled_audit, wait_spread,
};
use crate::harness::{Caller, Fleet, Plan, SOON, holdfast, pass, try_again};

#[tokio::test]
async fn leaders_killed_during_transfers_lose_no_unit_and_sell_none_twice() {
    // On a busy machine, a poll of all buckets outlasts the default age of its verdict.
    let plan = Plan::new(3, 4).patient().set("stock.sold_out_age_ms_max", 2_000);
    let mut fleet = Fleet::start(plan).await;
    put_spread(&fleet, "ticket", 3_000, 4).await;
    sell_out_while_nodes_are_killed(&mut fleet, 3_000, &[]).await;
}

#[tokio::test]
async fn operator_moves_stock_once_per_key_though_the_call_is_repeated() {
    let fleet = Fleet::start(Plan::new(3, 4).calm()).await;
    put_spread(&fleet, "ticket", 400, 4).await;
    wait_spread(&fleet, "ticket").await;
    let before = fleet.read(1, "/v1/items/ticket/transfers").await;
    assert_eq!(before.number_of("bound"), 20);
    // The first spreading may have passed units through these pairs.
    let [to_second, to_third] = [sent(&before.body, 1, 2), sent(&before.body, 2, 3)];
    let path = "/v1/items/ticket/transfers";
    let body = json!({"from": 1, "to": 2, "quantity": 20});
    let moved = fleet.insist(2, path, "m", &body).await;
    assert_eq!((moved.status, moved.number_of("sent")), (200, to_second + 20), "{moved:?}");
    assert_eq!(moved.header("idempotent-replayed"), None, "{moved:?}");
    // The key still replays its own outcome after another transfer between the same buckets.
    let other = json!({"from": 1, "to": 2, "quantity": 5});
    assert_eq!(fleet.insist(1, path, "n", &other).await.number_of("sent"), to_second + 25);
    for id in [3, 1, 2] {
        let again = fleet.insist(id, path, "m", &body).await;
        assert_eq!((again.status, again.number_of("sent")), (200, to_second + 20), "{again:?}");
        assert_eq!(again.header("idempotent-replayed"), Some("true"), "{again:?}");
    }
    for (field, of) in [("quantity", 19), ("to", 3), ("from", 0)] {
        let mut other = body.clone();
        other[field] = json!(of);
        let reused = fleet.insist(3, path, "m", &other).await;
        assert_eq!((reused.status, reused.slug()), (422, "idempotency-key-reused"), "{reused:?}");
        assert_eq!(reused.text_of("field"), field, "{reused:?}");
    }
    let back = json!({"from": 2, "to": 1, "quantity": 5});
    assert_eq!(fleet.insist(3, path, "back", &back).await.status, 200);
    let too_much = json!({"from": 1, "to": 2, "quantity": 21});
    let refused = fleet.insist(3, path, "much", &too_much).await;
    assert_eq!((refused.status, refused.slug()), (409, "stock-committed"), "{refused:?}");
    let keyless = fleet.caller(1).send("POST", path, &[], Some(&body)).await;
    let keyless = keyless.expect("an answer");
    assert_eq!((keyless.status, keyless.slug()), (400, "idempotency-key-missing"), "{keyless:?}");
    let seen = layout(&fleet, "ticket").await;
    let available: Vec<u64> =
        buckets_of(&seen).iter().map(|one| one["available"].as_u64().unwrap_or(0)).collect();
    assert_eq!(available, [100, 80, 120, 100]);
    // The same from the command line.
    let url = fleet.url(3);
    let run = |line: &[&str]| {
        let finished = holdfast(&[&["item"], line, &["--url", &url]].concat());
        assert_eq!(finished.code, Some(0), "{line:?}: {}", finished.output());
        finished.output()
    };
    let moved =
        ["transfer", "ticket", "--from", "2", "--to", "3", "--quantity", "10", "--key", "c"];
    for _ in 0..2 {
        assert!(run(&moved).contains("accepted"), "{}", run(&["transfer", "ticket"]));
    }
    let moved = fleet.read(2, path).await;
    assert_eq!(sent(&moved.body, 2, 3), to_third + 10, "{moved:?}");
    let picture = run(&["layout", "ticket"]);
    assert_eq!(picture.lines().filter(|line| line.contains("░░░")).count(), 4, "{picture}");
    let dry = ["regions", "ticket", "--set", "default=300", "--set", "asia=100:0:2", "--dry-run"];
    assert!(run(&dry).contains("asia is opened with 2 buckets"), "{}", run(&dry));
    let opened = run(&["regions", "ticket", "--set", "default=300", "--set", "asia=100:0:2"]);
    assert_eq!(opened.lines().filter(|line| line.contains("asia")).count(), 2, "{opened}");
    assert!(run(&["regions", "ticket"]).contains("asia"));
    let body = json!({"quantity": 30, "buyer": "a", "region": "asia"});
    gathered(&fleet, "ticket", "asia", &body).await;
    let audit = settled_audit(&fleet, "ticket").await;
    assert_eq!((audit.number_of("available"), audit.number_of("held")), (370, 30));
}

/// Returns the units that one bucket has ever sent to another, from a list of transfers.
fn sent(list: &serde_json::Value, from: u64, to: u64) -> u64 {
    let pairs = list["transfers"].as_array().expect("a list");
    let pair = pairs.iter().find(|pair| pair["from"] == from && pair["to"] == to);
    pair.map_or(0, |pair| pair["sent"].as_u64().expect("a number"))
}

/// Lets buyers buy everything while each node is killed once, and counts what they got.
pub(crate) async fn sell_out_while_nodes_are_killed(
    fleet: &mut Fleet,
    total: u64,
    regions: &'static [&'static str],
) {
    let stop = Arc::new(AtomicBool::new(false));
    let mut buyers = JoinSet::new();
    for task in 0..12 {
        buyers.spawn(buy_until_sold_out(fleet.all_http(), regions, task, Arc::clone(&stop)));
    }
    // Each node is killed once, while stock travels and buyers buy.
    for id in 1..=3 {
        pass(Duration::from_millis(600)).await;
        fleet.kill(id);
        pass(Duration::from_millis(300)).await;
        fleet.start_node(id);
        fleet.wait_ready().await;
    }
    let mut granted = BTreeSet::new();
    let late = tokio::time::Instant::now() + SOON * 10;
    while let Ok(Some(one)) = tokio::time::timeout_at(late, buyers.join_next()).await {
        granted.extend(one.expect("a buyer does not fall over"));
    }
    stop.store(true, Ordering::Release);
    while let Some(one) = buyers.join_next().await {
        granted.extend(one.expect("a buyer does not fall over"));
    }
    let audit = settled_audit(fleet, "ticket").await;
    println!("granted {}, audit {}", granted.len(), audit.text);
    assert_eq!(audit.number_of("total"), total);
    assert_eq!(audit.number_of("held"), granted.len() as u64, "every grant is one hold");
    assert_eq!(granted.len() as u64, total, "none is left behind");
    fleet.settle().await;
}

/// Places holds, each with a new key, until the item is sold out.
async fn buy_until_sold_out(
    nodes: Vec<std::net::SocketAddr>,
    regions: &'static [&'static str],
    task: usize,
    stop: Arc<AtomicBool>,
) -> BTreeSet<String> {
    let mut granted = BTreeSet::new();
    let mut caller = Caller::new(nodes[task % nodes.len()]);
    for n in 0_usize.. {
        let (key, buyer) = (format!("k-{task}-{n}"), format!("b-{task}-{n}"));
        let mut body = json!({"quantity": 1, "buyer": buyer});
        if !regions.is_empty() {
            body["region"] = json!(regions[n % regions.len()]);
        }
        let mut turn = task;
        loop {
            if stop.load(Ordering::Acquire) {
                return granted;
            }
            let within = Duration::from_millis(1_500);
            let sent = caller.place_within("ticket", &key, &body, within).await;
            if try_again(&sent) {
                // The same key, at another node.
                turn += 1;
                caller.turn_to(nodes[turn % nodes.len()]);
                pass(Duration::from_millis(5)).await;
                continue;
            }
            let answer = sent.expect("a definite answer");
            match (answer.status, answer.slug()) {
                (200 | 201, _) => {
                    granted.insert(answer.text_of("id").to_owned());
                    break;
                }
                (409, "sold-out") => return granted,
                (409, "insufficient-stock") => pass(Duration::from_millis(5)).await,
                _ => panic!("{answer:?}"),
            }
        }
    }
    granted
}
