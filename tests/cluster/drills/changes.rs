//! The slow cases of paid orders, and a race of changes with shipments, returns and a waiting list.

use std::cell::Cell;
use std::net::SocketAddr;

use futures_util::future::join_all;
use serde_json::{Value, json};

use crate::changes::restore::come_back_once;
use crate::changes::{CASES, LONG_CASES, lines_of, run_cases, swap};
use crate::harness::{
    Dice, Fleet, Plan, SOON, hold_path, place_path, rounds, seed, verb_path, wait_for,
};
use crate::orders::{basket, cursor_now, events_after, with};
use crate::workload::link::{Ask, Link};

/// Each buyer competes for a lamp of its own.
const LAMPS: [&str; 3] = ["lamp-0", "lamp-1", "lamp-2"];

#[derive(Default)]
struct ChangeRace {
    nodes: Vec<SocketAddr>,
    is_over: Cell<bool>,
    /// How often a change has lost to a shipment, beaten it, lost to a return, and beaten it.
    outcomes: [Cell<usize>; 4],
}

fn act(hold: &Value, verb: &str, key: &str, body: Value) -> Ask {
    let id = hold["id"].as_str().unwrap_or_else(|| panic!("no hold: {hold}"));
    Ask::post(verb_path(id, verb), key, body)
}

impl ChangeRace {
    async fn buy(&self, lamp: &str, mut dice: Dice) {
        let mut links = [0; 2].map(|_| Link::new(&self.nodes, dice.roll()));
        while !self.is_over.get() {
            Box::pin(self.contest(lamp, &mut links, &mut dice)).await;
        }
    }

    /// Sells the only lamp, for which another buyer then waits. A change that keeps the lamp races
    /// with the order's shipment or return. At the end, the lamp is free again.
    async fn contest(&self, lamp: &str, [link, rival]: &mut [Link; 2], dice: &mut Dice) {
        let number = format!("o{:x}", dice.roll());
        let place = Ask::post("/v1/orders".to_owned(), &number, basket(&number, &[lamp, "mug"]));
        let order = link.enforce(&place).await.body;
        let sold = link.enforce(&act(&order, "confirm", "pay", json!({}))).await;
        let wait = json!({"buyer": "eve", "quantity": 1, "wait_ms": 600_000});
        let wait = Ask::post(place_path(lamp), &number, wait);
        link.insist(&wait).await;

        let wish = with(swap(lamp, &format!("{lamp} cap")), json!({"final": dice.chance(50)}));
        let (change, ships) = (act(&order, "change", "c1", wish), dice.chance(50));
        let parcel =
            |units| act(&order, "ship", "-", json!({"line_count": 2, "unit_count": units}));
        let other = if ships { parcel(2) } else { act(&order, "return", "cancel", json!({})) };
        let (changed, first) = tokio::join!(link.insist(&change), rival.insist(&other));
        // If the change came first, the parcel is packed again without the lamp.
        rival
            .enforce(&if first.slug() == "order-changed" { parcel(1) } else { other.clone() })
            .await;
        let (outcome, expected) = match (ships, changed.slug()) {
            (true, "hold-shipped") => (0, "lamp 1/0, mug 1/0"),
            (true, "") => (1, "lamp 0/0, mug 1/0, lamp 1/1, cap 1/1"),
            (false, "hold-released") => (2, "lamp 0/0, mug 0/0"),
            (false, "") => (3, "lamp 0/0, mug 0/0, lamp 0/0, cap 0/0"),
            _ => panic!("{other:?} leads to {}", changed.text),
        };
        assert_eq!(rival.insist(&change).await.slug(), changed.slug(), "{number}");
        let lines = lines_of(&link.read(&hold_path(sold.text_of("id"))).await.body);
        assert_eq!(lines, expected.replace("lamp", lamp), "{number}");
        let list = link.pages("/v1/orders?unshipped=true&consistency=linearizable", "orders").await;
        let listed = list.iter().find(|it| it["id"] == order["id"]).map(lines_of);
        assert_eq!(listed, (outcome == 1).then_some(lines), "{number}");

        let waiter = link.insist(&wait).await.body;
        assert_eq!(waiter["state"], if ships { "waiting" } else { "held" }, "{number}");
        link.enforce(&act(&waiter, "release", "over", json!({}))).await;
        if ships {
            link.enforce(&act(&order, "return", "back", json!({"after_shipment": true}))).await;
        }
        self.outcomes[outcome].update(|count| count + 1);
    }

    /// Waits until each outcome has occurred again.
    async fn goes_on(&self) {
        let before = self.outcomes.clone();
        wait_for("the race goes on", SOON * 2, async || {
            let have_risen = self.outcomes.iter().zip(&before).all(|(now, before)| now > before);
            have_risen.ok_or(format!("{:?}", self.outcomes))
        })
        .await;
    }
}

#[tokio::test]
async fn change_acts_once_or_never_and_the_list_agrees_while_leaders_die() {
    let (mut fleet, mut dice) = (Fleet::start(Plan::new(3, 1)).await, Dice(seed()));
    for lamp in LAMPS {
        fleet.put_item(lamp, &json!({"total": 1, "limit_per_buyer": 1, "waiting": {}})).await;
    }
    for item in ["mug", "cap"] {
        fleet.put_units(item, LAMPS.len() as u64).await;
    }
    let cursor = &mut cursor_now(&fleet).await;
    let race = ChangeRace { nodes: fleet.all_http(), ..ChangeRace::default() };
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
    tokio::join!(join_all(LAMPS.map(|lamp| race.buy(lamp, Dice(dice.roll())))), kills);
    println!("outcomes: {:?}", race.outcomes);
    fleet.settle().await;
    let events = events_after(&fleet, 1, cursor).await;
    let changes = events.iter().filter(|event| event["type"] == "hold.changed").count();
    assert_eq!(changes, race.outcomes[1].get() + race.outcomes[3].get());
    for item in LAMPS.into_iter().chain(["mug", "cap"]) {
        let audit = fleet.audit(item).await.body;
        assert_eq!(audit["available"], audit["total"], "{audit}");
    }
}

#[tokio::test]
async fn paid_order_keeps_its_rules_on_the_leader_in_batches_and_at_its_limits() {
    run_cases(&[(CASES, 1, false), (CASES, 2, true), (LONG_CASES, 2, false)]).await;
}

#[tokio::test]
async fn changes_come_back_once_after_sales_record_and_outlast_a_recovery() {
    let recover = "recover command --despite-majority --sales paid.csv";
    Box::pin(come_back_once(&[("command", "restore backup", 6), ("recovered", recover, 8)])).await;
}
