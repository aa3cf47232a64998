//! Orders on one shard while leaders die, and while thousands of their lines expire.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::join_all;
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::access::{BATCH, call};
use crate::harness::{
    Answer, Dice, Fleet, Plan, SOON, place_path, rounds, seed, verb_path, wait_for,
};
use crate::orders::{basket, cursor_now, events_after, moving, with};
use crate::workload::link::{Ask, Link};

/// Each buyer competes for a lamp of its own.
const LAMPS: [&str; 4] = ["lamp-0", "lamp-1", "lamp-2", "lamp-3"];
const WAREHOUSES: [&str; 2] = ["berlin", "lyon"];
/// The first stock of each warehouse. Together they always have a unit for each buyer.
const STOCK: i64 = 4;

/// Buyers and a van that work until the race is over.
#[derive(Default)]
struct OrderRace {
    nodes: Vec<SocketAddr>,
    is_over: Cell<bool>,
    /// The finished chains, and how often an edit, the list and a brief order have won.
    chains: Cell<usize>,
    wins: [Cell<usize>; 3],
}

fn act(hold: &Value, verb: &str, body: Value) -> Ask {
    let id = hold["id"].as_str().unwrap_or_else(|| panic!("no hold: {hold}"));
    Ask::post(verb_path(id, verb), verb, body)
}

/// Returns the order that a placement has made, even if it has expired since.
fn placed(mut answer: Answer) -> Option<Value> {
    match answer.status {
        200 | 201 => Some(answer.body),
        410 => Some(answer.body["hold"].take()),
        _ => {
            assert!(matches!(answer.slug(), "not-replaceable" | "sold-out"), "{}", answer.text);
            None
        }
    }
}

impl OrderRace {
    /// Returns the ids of the orders that were acknowledged as sold.
    async fn buy(&self, lamp: &str, mut dice: Dice) -> Vec<String> {
        let mut links = [0; 2].map(|_| Link::new(&self.nodes, dice.roll()));
        let mut sold = Vec::new();
        while !self.is_over.get() {
            sold.extend(Box::pin(self.chain(lamp, &mut links, &mut dice)).await);
            self.chains.update(|chains| chains + 1);
        }
        sold
    }

    /// Orders the only lamp, for which another buyer then waits. Edits race with confirms until no
    /// edit wins. At the end, the lamp is free again.
    async fn chain(&self, lamp: &str, links: &mut [Link; 2], dice: &mut Dice) -> Option<String> {
        let ([link, rival], number) = (links, format!("o{:x}", dice.roll()));
        let (is_brief, is_awaited) = *dice.pick(&[(false, true), (true, true), (true, false)]);
        let ttl_ms = if is_brief { 1 << dice.below(7) } else { 600_000 };
        let order = |edits: usize, replaces: &Value| {
            let mut body = basket(&number, &[lamp, "cap", "cap"][..1 + edits % 3]);
            let either = json!({"from": WAREHOUSES, "quantity": 1});
            body["lines"].as_array_mut().expect("lines").push(either);
            let body = with(body, json!({"ttl_ms": ttl_ms, "replaces": replaces}));
            Ask::post("/v1/orders".to_owned(), &format!("{number}-{edits}"), body)
        };
        let mut last = placed(link.insist(&order(0, &Value::Null)).await).expect("a free lamp");
        let wait = json!({"buyer": "eve", "quantity": 1, "wait_ms": 600_000});
        let wait = Ask::post(place_path(lamp), &number, wait);
        if is_awaited {
            link.insist(&wait).await;
        }
        let mut edits = 0;
        let is_sold = loop {
            edits += 1;
            let edit = order(edits, &last["id"]);
            let confirm = act(&last, "confirm", json!({"reacquire": true}));
            let pay = async {
                // A confirm is the faster call, so half of them start late.
                if dice.chance(50) {
                    rival.read("/v1/items/cap").await;
                }
                rival.insist(&confirm).await
            };
            let (edited, paid) = tokio::join!(link.insist(&edit), pay);
            let Some(next) = placed(edited) else { break paid.status == 200 };
            assert_eq!(paid.status, 409, "an edit and a confirm have both won: {}", paid.text);
            last = next;
        };
        assert!(is_sold || (is_brief && is_awaited), "{number} has lost its units");
        if is_awaited {
            let waiter = link.insist(&wait).await.body;
            assert_eq!(waiter["state"], if is_sold { "waiting" } else { "held" }, "{number}");
            link.enforce(&act(&waiter, "release", json!({}))).await;
        }
        link.enforce(&act(&last, if is_sold { "return" } else { "release" }, json!({}))).await;
        for (wins, has_won) in self.wins.iter().zip([edits > 1, !is_sold, is_sold && is_brief]) {
            wins.update(|count| count + usize::from(has_won));
        }
        last["id"].as_str().filter(|_| is_sold).map(str::to_owned)
    }

    /// Moves stock to and fro. Returns the units that the second warehouse has gained.
    async fn drive_van(&self, mut dice: Dice) -> i64 {
        let (mut link, mut moved) = (Link::new(&self.nodes, dice.roll()), 0);
        while !self.is_over.get() {
            let (units, key) = (*dice.pick(&[-3, -1, 1, 3]), dice.roll().to_string());
            let body = moving(units, WAREHOUSES[0], WAREHOUSES[1]);
            let answer = link.insist(&Ask::post("/v1/adjustments".to_owned(), &key, body)).await;
            assert!(matches!(answer.slug(), "" | "stock-committed"), "{}", answer.text);
            moved += if answer.status == 200 { units } else { 0 };
        }
        moved
    }

    /// Waits for twenty more chains, and until each side has won again.
    async fn goes_on(&self) {
        let (chains, wins) = (self.chains.get() + 20, self.wins.clone());
        wait_for("the race goes on", SOON * 2, async || {
            let have_won = self.wins.iter().zip(&wins).all(|(now, before)| now > before);
            (have_won && self.chains.get() >= chains)
                .then_some(())
                .ok_or(format!("{:?}", self.wins))
        })
        .await;
    }
}

/// Checks the state after each entry. Returns the ids of the sold orders.
fn judge_entries(events: &[Value]) -> BTreeSet<String> {
    let text = |value: &Value| value.as_str().expect("text").to_owned();
    let (mut live, mut sold, mut totals) = (BTreeMap::new(), BTreeMap::new(), [STOCK; 2]);
    for entry in events.chunk_by(|one, next| one["data"]["revision"] == next["data"]["revision"]) {
        for (kind, data) in entry.iter().map(|event| (text(&event["type"]), &event["data"])) {
            let warehouse = WAREHOUSES.iter().position(|item| data["item"] == *item);
            if let Some(at) = warehouse.filter(|_| kind == "stock.changed") {
                let figures = ["available", "held", "sold"].map(|name| data[name].as_i64());
                totals[at] = figures.into_iter().flatten().sum();
            } else if kind.starts_with("hold.") {
                live.insert(text(&data["id"]), data);
            }
            if kind == "hold.confirmed" && data["order"] == true {
                let earlier = sold.insert(text(&data["reference"]), text(&data["id"]));
                assert_eq!(earlier, None, "a chain is sold twice: {data}");
            }
        }
        assert_eq!(totals[0] + totals[1], 2 * STOCK, "half a move: {}", json!(entry));
        live.retain(|_, hold| hold["state"] == "held" || hold["state"] == "sold");
        let having = |name, value: &Value| live.values().filter(|it| it[name] == *value).count();
        for lamp in LAMPS {
            assert!(having("item", &json!(lamp)) <= 1, "{lamp} is promised twice: {live:?}");
        }
        for hold in live.values() {
            if let Some(order) = hold["cart"].as_str() {
                let state = live.get(order).map(|order| &order["state"]);
                assert_eq!(state, Some(&hold["state"]), "a line has left its order: {hold}");
            } else if hold["order"] == true {
                assert_eq!(hold["line_count"], having("cart", &hold["id"]), "{}", json!(entry));
            }
        }
    }
    assert!(live.is_empty(), "nobody knows of {live:?}");
    sold.into_values().collect()
}

#[tokio::test]
async fn chain_of_edits_sells_one_whole_order_and_moves_keep_their_sum_while_leaders_die() {
    let (mut fleet, mut dice) = (Fleet::start(Plan::new(3, 1)).await, Dice(seed()));
    for lamp in LAMPS {
        fleet.put_item(lamp, &json!({"total": 1, "limit_per_buyer": 1, "waiting": {}})).await;
    }
    for (item, total) in [("cap", 8), (WAREHOUSES[0], STOCK), (WAREHOUSES[1], STOCK)] {
        fleet.put_units(item, total.cast_unsigned()).await;
    }
    let cursor = &mut cursor_now(&fleet).await;
    let race = OrderRace { nodes: fleet.all_http(), ..OrderRace::default() };
    let kills = async {
        for _ in 0..rounds(2) {
            race.goes_on().await;
            let (leader, _) = fleet.leader_of_shard(0).await;
            fleet.kill(leader);
            race.goes_on().await;
            fleet.start_node(leader);
            fleet.wait_ready().await;
        }
        race.is_over.set(true);
    };
    let buyers = join_all(LAMPS.map(|lamp| race.buy(lamp, Dice(dice.roll()))));
    let (sold, moved, ()) = tokio::join!(buyers, race.drive_van(dice), kills);
    println!("{} chains; wins: {:?}", race.chains.get(), race.wins);
    fleet.settle().await;
    let events = events_after(&fleet, 1, cursor).await;
    assert_eq!(judge_entries(&events), sold.into_iter().flatten().collect());
    for (item, total) in WAREHOUSES.into_iter().zip([STOCK - moved, STOCK + moved]) {
        assert_eq!(fleet.audit(item).await.body["available"], total, "{item}");
    }
}

/// One batch has more than twice the lines that an entry expires.
const ORDERS_PER_BATCH: usize = 25;

/// Places orders of 100 lines that all end `lead` from now. A buyer shops until they have expired.
async fn expire_together(plan: Plan, batches: usize, lead: Duration) {
    let fleet = Fleet::start(plan).await;
    let (items, orders) =
        (Vec::from_iter((0..100).map(|n| format!("i{n}"))), batches * ORDERS_PER_BATCH);
    join_all(items.iter().map(|item| fleet.put_units(item, orders as u64))).await;
    fleet.put_units("cap", 1_000_000).await;
    let long = basket("long", &Vec::from_iter(items.iter().map(String::as_str)));
    let ((leader, before), deadline) = (fleet.leader_of_shard(0).await, Instant::now() + lead);
    for batch in 0..batches {
        let left = deadline.checked_duration_since(Instant::now());
        let ttl_ms = left.expect("the orders are placed before their deadline").as_millis();
        let operation = |n| {
            let buyer = format!("b{batch}-{n}");
            with(long.clone(), json!({"op": "order", "key": "k", "buyer": buyer, "ttl_ms": ttl_ms}))
        };
        let body = json!({"operations": Vec::from_iter((0..ORDERS_PER_BATCH).map(operation))});
        let answer = call("", BATCH).json(body).gets(200, &fleet, leader).await;
        for result in answer.body["results"].as_array().expect("a list") {
            assert!(result["status"] == 201 || result["status"] == 410, "{result}");
        }
    }
    println!("placed {:?} before the deadline", deadline.duration_since(Instant::now()));
    let mut slowest = Duration::ZERO;
    wait_for("every line has expired", lead + SOON * 4, async || {
        let sent = Instant::now();
        crate::sales::place(&fleet, "cap", json!({"quantity": 1})).await;
        slowest = slowest.max(sent.elapsed());
        let stock = fleet.read(leader, "/v1/items/i99/availability").await;
        if stock.body["available"] == orders { Ok(()) } else { Err(stock.text) }
    })
    .await;
    println!("{orders} orders expired in {:?}; slowest hold: {slowest:?}", deadline.elapsed());
    fleet.settle().await;
    assert_eq!(fleet.leader_of_shard(0).await.1.term, before.term, "there was an election");
    for item in &items {
        let audit = fleet.read(leader, &format!("/v1/items/{item}/audit")).await;
        assert_eq!(audit.body["available"], orders, "{}", audit.text);
    }
}

/// `HOLDFAST_FULL_EXPIRY` selects 10,000 orders and the usual timers, for a release binary.
#[tokio::test]
async fn long_orders_expire_together_without_an_election() {
    let (plan, batches, lead_ms) = match std::env::var_os("HOLDFAST_FULL_EXPIRY") {
        Some(_) => (Plan::new(3, 1).undisturbed(), 10_000 / ORDERS_PER_BATCH, 150_000),
        None => (Plan::new(3, 1).calm(), 1, 500),
    };
    expire_together(plan, batches, Duration::from_millis(lead_ms)).await;
}
