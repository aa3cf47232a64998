//! A thousand clients try to take an item's units ahead of its waiting list while leaders die.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::harness::{Caller, Dice, Fleet, Plan, SOON, all_holds, pass, seed, verb_path, wait_for};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde_json::{Value, json};
use tokio::task::JoinSet;

const CLIENTS: usize = 1_000;
/// The clients that never pause. With more, unoptimised nodes miss the operator's deadlines.
const RESTLESS: usize = if holdfast_ledger::IS_DEV_PROFILE { 24 } else { CLIENTS };
const WAITING: usize = 100;
/// The last holds want one unit each. While one of them waits, the rule leaves newcomers nothing.
const SINGLES: usize = 40;

/// Asks for one unit for ever, and counts the refusals.
async fn hammer(client: usize, node: SocketAddr, refusals: Arc<AtomicU64>) {
    let mut caller = Caller::new(node);
    let body = json!({"quantity": 1, "buyer": format!("sniper-{client}")});
    loop {
        match caller.place("lamp", "snipe", &body).await {
            Ok(answer) if answer.status < 500 => {
                assert!(matches!(answer.slug(), "sold-out" | "insufficient-stock"), "{answer:?}");
                refusals.fetch_add(1, Ordering::Relaxed);
                if client >= RESTLESS {
                    pass(Duration::from_millis(1_000 + 3 * client as u64)).await;
                }
            }
            Ok(_) | Err(_) => pass(Duration::from_millis(500)).await,
        }
    }
}

/// The expected state of a hold.
struct Expected {
    id: String,
    quantity: u64,
    /// Whether the buyer lets the offer run out.
    is_absent: bool,
    state: &'static str,
}

/// Hands out `units` by the rule. The offers of absent buyers expire together and pass on.
fn hand_out(list: &mut [Expected], mut units: u64) {
    let mut returning = 0;
    for hold in list.iter_mut().filter(|hold| hold.state == "waiting") {
        if hold.quantity <= units {
            units -= hold.quantity;
            returning += if hold.is_absent { hold.quantity } else { 0 };
            hold.state = if hold.is_absent { "expired" } else { "held" };
        }
    }
    assert_eq!(units, 0, "the test must leave no unit to newcomers");
    if returning > 0 {
        hand_out(list, returning);
    }
}

/// Waits until a node's replica has exactly the expected holds.
async fn expect(fleet: &Fleet, node: usize, list: &[Expected]) {
    wait_for("every freed unit goes by the rule", SOON, async || {
        // A restarted node is ready before it has replayed its log.
        if fleet.read(node, "/v1/holds?item=lamp&limit=1&consistency=local").await.status == 404 {
            return Err("the replica lacks the item".into());
        }
        let holds = all_holds(fleet, node, "lamp").await;
        assert!(holds.len() <= WAITING, "a newcomer got a unit");
        list.iter().try_for_each(|Expected { id, state, .. }| {
            let found = holds.iter().find(|hold| hold["id"] == *id).unwrap_or(&Value::Null);
            if found["state"] == *state { Ok(()) } else { Err(format!("not {state}: {found}")) }
        })
    })
    .await;
}

/// Chooses a call that frees units. Returns its path, its body and the units.
fn free_some(list: &mut [Expected], round: usize) -> (String, Value, u64) {
    let from = if round % 4 == 3 { "sold" } else { "held" };
    let hold = list.iter_mut().filter(|it| it.state == from).max_by_key(|it| it.quantity);
    let Some(hold) = hold.filter(|_| !round.is_multiple_of(4)) else {
        return ("/v1/items/lamp/adjustments".into(), json!({"delta": 4, "reason": "more"}), 4);
    };
    let (verb, state, body, units) = match round % 4 {
        1 => ("release", "released", json!({}), hold.quantity),
        2 => ("confirm", "sold", json!({"quantity": 1}), hold.quantity - 1),
        _ => ("return", "returned", json!({}), 1),
    };
    hold.state = state;
    (verb_path(&hold.id, verb), body, units)
}

#[tokio::test]
async fn thousand_clients_never_pass_a_hundred_waiting_while_leaders_die() {
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).expect("within the limit");
    let mut dice = Dice(seed());
    // The timers outlast the load, and still allow three elections in a short test.
    let plan = Plan::new(3, 1)
        .undisturbed()
        .set("raft.election_min_ms", 1_000)
        .set("raft.election_max_ms", 1_500)
        .set("raft.pause_after_ms", 900);
    let mut fleet = Fleet::start(plan).await;
    fleet.put_item("lamp", &json!({"total": 0, "limit_per_buyer": 3, "waiting": {}})).await;
    let mut list = Vec::new();
    for n in 0..WAITING {
        let quantity = if n < WAITING - SINGLES { 1 + dice.below(3) } else { 1 };
        let is_absent = n % 5 == 2;
        let body = json!({"quantity": quantity, "buyer": format!("buyer-{n}"),
            "wait_ms": 3_600_000, "ttl_ms": if is_absent { 30 } else { 3_600_000 }});
        let hold = fleet.place(1 + n % 3, "lamp", "wait", &body).await;
        assert_eq!((hold.status, hold.number_of("ahead")), (202, n as u64));
        list.push(Expected {
            id: hold.text_of("id").into(),
            quantity,
            is_absent,
            state: "waiting",
        });
    }
    let (refusals, mut clients) = (Arc::new(AtomicU64::new(0)), JoinSet::new());
    for client in 0..CLIENTS {
        clients.spawn(hammer(client, fleet.http(1 + client % 3), Arc::clone(&refusals)));
    }
    for round in 0..24 {
        let enough = refusals.load(Ordering::Relaxed) + CLIENTS as u64 / 2;
        wait_for("the clients hammer", SOON, async || {
            if refusals.load(Ordering::Relaxed) > enough { Ok(()) } else { Err("too few".into()) }
        })
        .await;
        let (path, body, units) = free_some(&mut list, round);
        let (key, mut node, mut killed) = (format!("free-{round}"), 1 + round % 3, None);
        if round % 7 == 5 {
            // The leader dies with the call in flight.
            let leader = fleet.leader_of("lamp").await;
            let mut caller = fleet.caller(leader);
            let headers = [("Idempotency-Key", key.as_str())];
            caller.write("POST", &path, &headers, Some(&body)).await.expect("the leader runs");
            pass(Duration::from_millis(dice.below(40))).await;
            fleet.kill(leader);
            (node, killed) = (fleet.others(leader)[0], Some(leader));
        }
        let freed = fleet.insist(node, &path, &key, &body).await;
        assert_eq!(freed.status, 200, "{freed:?}");
        hand_out(&mut list, units);
        expect(&fleet, node, &list).await;
        if let Some(leader) = killed {
            fleet.start_node(leader);
            fleet.wait_ready().await;
        }
    }
    assert!(clients.try_join_next().is_none(), "a client was not refused");
    clients.shutdown().await;
    let served = list.iter().filter(|hold| hold.state != "waiting").count();
    println!("{served} holds served, {refusals:?} attempts refused");
    fleet.settle().await;
    for node in fleet.ids() {
        expect(&fleet, node, &list).await;
    }
    assert_eq!(fleet.audit("lamp").await.number_of("available"), 0);
}
