//! Expiry against confirmation on real nodes.
//!
//! Covers these faults of other systems:
//! - Cancelling a lapsed hold credits nothing (pretix/pretix #165).
//! - A payment after the deadline sells nothing twice (liedekef/events-made-easy #496).
//! - Confirm and expire of one hold never both happen
//!   (woocommerce/woocommerce-gateway-stripe #5486).

use std::collections::BTreeMap;
use std::time::Duration;

use crate::harness::{
    Answer, Buying, Caller, Dice, Fleet, Plan, SOON, all_holds, hold_path, pass, rounds, seed,
    try_again, verb_path, wait_for,
};
use holdfast::api::Timestamp;
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::Instant;

/// A hold and its deadline, as reported to its buyer.
#[derive(Debug, Clone)]
struct Placed {
    id: String,
    lapses: Instant,
    /// The deadline's uncertainty, in either direction.
    about: Duration,
}

/// Places holds in batches, with lifetimes from `ttl_ms` on, a little longer each.
async fn place_all(fleet: &Fleet, count: usize, ttl_ms: u64, apart: f64) -> Vec<Placed> {
    let mut placed = Vec::new();
    let keys: Vec<usize> = (0..count).collect();
    for part in keys.chunks(500) {
        let operations: Vec<Value> = part
            .iter()
            .map(|n| {
                let ttl = ttl_ms + (*n as f64 * apart) as u64;
                json!({"op": "place", "key": format!("k-{n}"), "item": "ticket", "quantity": 1,
                       "buyer": format!("b-{n}"), "ttl_ms": ttl})
            })
            .collect();
        let sent_at = Instant::now();
        let results = fleet.place_batch(2, &operations).await;
        // The holds were placed between the request and the response.
        let about = sent_at.elapsed() / 2;
        let granted_at = sent_at + about;
        for result in results {
            let left = result["hold"]["expires_in_ms"].as_u64().expect("a lifetime");
            let id = result["hold"]["id"].as_str().expect("an id").to_owned();
            placed.push(Placed { id, lapses: granted_at + Duration::from_millis(left), about });
        }
    }
    placed
}

/// Confirms until there is a definite answer, at whichever node answers.
async fn confirm(caller: &mut Caller, fleet: &[std::net::SocketAddr], id: &str) -> Answer {
    let until = Instant::now() + SOON;
    let mut tries = 0;
    loop {
        let path = verb_path(id, "confirm");
        let sent = caller.post(&path, "paid", &json!({})).await;
        if !try_again(&sent) {
            return sent.expect("definite");
        }
        assert!(Instant::now() < until, "{id} is never answered: {sent:?}");
        tries += 1;
        caller.turn_to(fleet[tries % fleet.len()]);
        pass(Duration::from_millis(10)).await;
    }
}

/// Confirms each hold close to its deadline and returns the responses.
async fn confirm_all(
    fleet: &Fleet,
    placed: &[Placed],
    dice: &mut Dice,
) -> BTreeMap<String, Answer> {
    const TASKS: usize = 40;
    let mut tasks = JoinSet::new();
    for task in 0..TASKS {
        let mine: Vec<_> = placed.iter().skip(task).step_by(TASKS).cloned().collect();
        let (nodes, mut dice) = (fleet.all_http(), Dice(dice.roll()));
        let mut caller = fleet.caller(1 + task % 3);
        tasks.spawn(async move {
            let mut outcomes = Vec::new();
            for hold in mine {
                // From 40 ms before the deadline to 20 ms after it, to allow for latency.
                let early = hold.about + Duration::from_millis(40);
                let span = hold.about * 2 + Duration::from_millis(60);
                let span = u64::try_from(span.as_micros()).expect("not for ever");
                let jitter = Duration::from_micros(dice.below(span));
                let moment = (hold.lapses - early) + jitter;
                pass(moment.saturating_duration_since(Instant::now())).await;
                let answer = confirm(&mut caller, &nodes, &hold.id).await;
                outcomes.push((hold.id, answer));
            }
            outcomes
        });
    }
    let mut outcomes = BTreeMap::new();
    while let Some(mine) = tasks.join_next().await {
        outcomes.extend(mine.expect("a buyer does not fall over"));
    }
    outcomes
}

/// Waits until every hold has ended, and compares the final states with the responses.
async fn judge(fleet: &Fleet, total: u64, outcomes: &BTreeMap<String, Answer>) -> Vec<String> {
    let (mut sold, mut lapsed) = (Vec::new(), Vec::new());
    for (id, answer) in outcomes {
        match (answer.status, answer.slug()) {
            (200, _) => sold.push(id.clone()),
            (410, "hold-expired") => lapsed.push(id.clone()),
            _ => panic!("{id}: {answer:?}"),
        }
    }
    println!("{} sold, {} lapsed", sold.len(), lapsed.len());
    wait_for("all have ended", SOON, async || {
        let audit = fleet.read(1, "/v1/items/ticket/audit").await;
        let held = audit.number_of("held");
        if held == 0 { Ok(()) } else { Err(format!("{held} held")) }
    })
    .await;
    fleet.settle().await;
    let audit = fleet.audit("ticket").await;
    assert_eq!(audit.number_of("sold"), sold.len() as u64, "{}", audit.text);
    assert_eq!(audit.number_of("available"), total - sold.len() as u64, "{}", audit.text);
    for node in fleet.running() {
        let holds = all_holds(fleet, node, "ticket").await;
        assert_eq!(holds.len(), outcomes.len());
        for hold in holds {
            let id = hold["id"].as_str().expect("an id");
            let right = if outcomes[id].status == 200 { "sold" } else { "expired" };
            assert_eq!(hold["state"], right, "node {node}: answered {:?}", outcomes[id]);
        }
    }
    lapsed
}

/// Covers woocommerce/woocommerce-gateway-stripe #5486, pretix/pretix #165 and
/// liedekef/events-made-easy #496.
#[tokio::test]
async fn confirm_and_expire_of_one_hold_never_both_happen() {
    let mut dice = Dice(seed());
    let fleet = Fleet::start(Plan::new(3, 2).by_item().calm().undisturbed()).await;
    let count = rounds(2_000);
    let rules = json!({"ttl_ms": 5_000, "max_ttl_ms": 600_000});
    fleet.put_item("ticket", &json!({"total": count, "hold": rules})).await;
    let placed = place_all(&fleet, count, 2_000, 2.0).await;
    let outcomes = confirm_all(&fleet, &placed, &mut dice).await;
    let lapsed = judge(&fleet, count as u64, &outcomes).await;
    let sold = count - lapsed.len();
    assert!(lapsed.len() > 20 && sold > 20, "{sold} sold, {} lapsed: no race", lapsed.len());

    // A hold refused as expired can be sold later only by `reacquire`.
    let mut caller = fleet.caller(3);
    let mut again = async |id: &str, verb: &str, key: &str, body: Value| {
        let path = verb_path(id, verb);
        caller.post(&path, key, &body).await.expect("an answer")
    };
    for (n, id) in lapsed.iter().take(60).enumerate() {
        let late = again(id, "confirm", "later", json!({})).await;
        assert_eq!(late.slug(), "hold-expired", "{late:?}");
        assert_eq!(again(id, "extend", "later", json!({})).await.slug(), "hold-expired");
        if n % 2 == 0 {
            let taken = again(id, "confirm", "anew", json!({"reacquire": true})).await;
            assert_eq!((taken.status, taken.text_of("state")), (200, "sold"), "{taken:?}");
        } else {
            let freed = again(id, "release", "freed", json!({})).await;
            assert_eq!((freed.status, freed.text_of("state")), (200, "released"), "{freed:?}");
            let never = again(id, "confirm", "anew", json!({"reacquire": true})).await;
            assert_eq!(never.slug(), "hold-released", "{never:?}");
        }
    }
    fleet.settle().await;
    let taken = lapsed.len().min(60).div_ceil(2);
    let audit = fleet.audit("ticket").await;
    assert_eq!(audit.number_of("sold"), (sold + taken) as u64, "{}", audit.text);
}

/// The leader is killed while holds expire. Covers woocommerce/woocommerce-gateway-stripe #5486.
#[tokio::test]
async fn leader_killed_among_the_deadlines_leaves_each_hold_one_end() {
    let mut dice = Dice(seed());
    let mut fleet = Fleet::start(Plan::new(3, 1)).await;
    let count = rounds(600);
    let rules = json!({"ttl_ms": 5_000, "max_ttl_ms": 600_000});
    fleet.put_item("ticket", &json!({"total": count, "hold": rules})).await;
    let placed = place_all(&fleet, count, 1_500, 5.0).await;
    let leader = fleet.leader_of("ticket").await;
    pass(placed[count / 3].lapses.saturating_duration_since(Instant::now())).await;
    fleet.kill(leader);
    let outcomes = confirm_all(&fleet, &placed[count / 3..], &mut dice).await;
    fleet.start_node(leader);
    fleet.wait_ready().await;
    // The first third was never confirmed and has expired.
    let mut all = outcomes;
    for hold in &placed[..count / 3] {
        let mut caller = fleet.caller(1);
        let answer = confirm(&mut caller, &fleet.all_http(), &hold.id).await;
        assert_eq!(answer.slug(), "hold-expired", "{answer:?}");
        all.insert(hold.id.clone(), answer);
    }
    judge(&fleet, count as u64, &all).await;
}

/// Ledger time keeps pace with the clock under load. If each entry lost its commit latency, holds
/// would expire far too late.
#[tokio::test]
async fn holds_lapse_on_time_under_load() {
    let seed = seed();
    let fleet = Fleet::start(Plan::new(3, 1).calm().undisturbed()).await;
    fleet.put_units("load", 1_000_000).await;
    let rules = json!({"ttl_ms": 2_000, "max_ttl_ms": 600_000});
    fleet.put_item("ticket", &json!({"total": 100, "hold": rules})).await;
    let load = Buying::start("load", fleet.all_http(), 16, seed);
    load.wait_grants(50).await;
    let mut caller = fleet.caller(1);
    for round in 0..rounds(3) {
        let body = json!({"quantity": 1, "buyer": "b"});
        let sent_at = Instant::now();
        let key = format!("k-{round}");
        let held = caller.place("ticket", &key, &body).await.expect("an answer");
        assert_eq!(held.status, 201, "{held:?}");
        let held_at = Instant::now();
        let path = hold_path(held.text_of("id"));
        wait_for("it lapses", SOON, async || {
            let state = caller.get(&path).await.expect("an answer").text_of("state").to_owned();
            if state == "expired" { Ok(()) } else { Err(state) }
        })
        .await;
        println!("lapsed {:?} after its answer", held_at.elapsed());
        assert!(sent_at.elapsed() > Duration::from_millis(1_900), "it lapsed early");
        assert!(held_at.elapsed() < Duration::from_millis(2_600), "it lapsed late");
    }
    let records = load.finish().await;
    println!("{} holds beside it", records.kept.len());
    records.verify(&fleet, "load").await;
    fleet.audit("ticket").await;
}

/// Ledger time advances only with entries, yet a sale must open on an idle shard. The opening time
/// is later than the last time mark that follows the item's creation.
#[tokio::test]
async fn sale_opens_and_closes_at_its_moments_though_nothing_else_happens() {
    let fleet = Fleet::start(Plan::new(3, 1)).await;
    let sent_at = Instant::now();
    let begun = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    let begun = u64::try_from(begun.expect("a clock").as_millis()).expect("this century");
    let at = |after_ms: u64| Timestamp(begun + after_ms).to_string();
    let sale = json!({"opens_at": at(8_000), "closes_at": at(12_000)});
    fleet.put_item("ticket", &json!({"total": 5, "sale": sale})).await;
    let state = async || {
        let read = fleet.read(2, "/v1/items/ticket/availability").await;
        read.text_of("state").to_owned()
    };
    for (wanted, ms) in [("scheduled", 0), ("on-sale", 8_000), ("over", 12_000)] {
        wait_for(wanted, Duration::from_secs(14), async || match state().await {
            state if state == wanted => Ok(()),
            other => Err(other),
        })
        .await;
        let took = sent_at.elapsed();
        let due = Duration::from_millis(ms);
        assert!(took + Duration::from_millis(100) > due, "{wanted} after {took:?}");
        assert!(took < due + Duration::from_secs(2), "{wanted} after {took:?}");
    }
}
