//! A festival's day and weekend passes, on real nodes whose leader is killed.

use std::cell::Cell;
use std::net::SocketAddr;

use futures_util::future::{join, join_all};
use serde_json::json;

use super::carts::decide;
use crate::harness::{Caller, Fleet, Plan, SOON, place_path, rounds, verb_path, wait_for};

const DAYS: [&str; 2] = ["saturday", "sunday"];
const CAPACITY: u64 = 200;
/// Each pass, and the days that it includes.
const PASSES: [(&str, &[usize]); 3] = [("weekend", &[0, 1]), ("day-1", &[0]), ("day-2", &[1])];

/// The shop's own count.
#[derive(Default)]
struct Turnstiles {
    /// The people who may enter on each day: from the confirm's answer until the refund is sent.
    admitted: [Cell<u64>; 2],
    refunds: Cell<u64>,
}

/// Buys a pass. Returns whether the buyer got one.
async fn buy(
    (caller, nodes): (&mut Caller, &[SocketAddr]),
    (buyer, wants_refund): (String, bool),
    (pass, days): (&str, &[usize]),
    count: &Turnstiles,
) -> bool {
    let body = json!({"buyer": buyer, "quantity": 1});
    let placed = decide(caller, nodes, &place_path(pass), &body).await;
    if placed.status >= 300 {
        assert!(matches!(placed.slug(), "sold-out" | "hold-released"), "{placed:?}");
        return false;
    }
    let path = |verb| verb_path(placed.text_of("id"), verb);
    let paid = decide(caller, nodes, &path("confirm"), &json!({})).await;
    assert_eq!(paid.status, 200, "{paid:?}");
    for admitted in days.iter().map(|day| &count.admitted[*day]) {
        admitted.update(|people| people + 1);
        assert!(admitted.get() <= CAPACITY, "{buyer} is one too many");
    }
    if wants_refund {
        days.iter().for_each(|day| count.admitted[*day].update(|people| people - 1));
        let refunded = decide(caller, nodes, &path("return"), &json!({})).await;
        assert_eq!(refunded.status, 200, "{refunded:?}");
        count.refunds.update(|refunds| refunds + 1);
    }
    true
}

#[tokio::test]
async fn passes_never_exceed_a_day_and_sell_its_last_unit_through_the_death_of_a_leader() {
    let mut fleet = Fleet::start(Plan::new(3, 4).by_item()).await;
    for day in DAYS {
        fleet.put_units(day, CAPACITY).await;
    }
    for (pass, days) in PASSES {
        let includes = Vec::from_iter(days.iter().map(|day| json!({"item": DAYS[*day]})));
        fleet.put_item(pass, &json!({"total": 1_000, "includes": includes})).await;
    }
    let (leader, nodes) = (fleet.leader_of("weekend").await, fleet.all_http());
    let (next, count) = (Cell::new(0), Turnstiles::default());
    let queue = async |task: usize| {
        let mut caller = Caller::new(nodes[task % 3]);
        while let buyer = next.replace(next.get() + 1)
            && buyer < rounds(1_000)
        {
            let wish = (format!("b{buyer}"), buyer % 2 == 0);
            buy((&mut caller, &nodes), wish, PASSES[buyer % 3], &count).await;
        }
    };
    let disaster = async {
        let under_way = async || (count.refunds.get() > 40).ok_or_else(String::new);
        wait_for("refunds are under way", SOON, under_way).await;
        fleet.kill(leader);
    };
    join(join_all((0..48).map(queue)), disaster).await;

    // The last refunds may have come after the crowd left. Latecomers buy those units.
    let mut caller = Caller::new(nodes[0]);
    wait_for("both days are full", SOON, async || {
        for pass in PASSES {
            let late = || (format!("b{}", next.replace(next.get() + 1)), false);
            while buy((&mut caller, &nodes), late(), pass, &count).await {}
        }
        let admitted = count.admitted.each_ref().map(Cell::get);
        if admitted == [CAPACITY; 2] { Ok(()) } else { Err(format!("{admitted:?}")) }
    })
    .await;
    println!("{} refunds", count.refunds.get());

    fleet.start_node(leader);
    fleet.wait_ready().await;
    wait_for("no cart owes its lines anything", SOON, async || {
        fleet.settle().await;
        let owing = fleet.metrics(leader).await.sum("holdfast_carts_owing", &[]);
        if owing == 0.0 { Ok(()) } else { Err(format!("{owing} carts")) }
    })
    .await;
    fleet.settle().await;
    let mut passes = [0; 2];
    for (pass, days) in PASSES {
        let sold = fleet.audit(pass).await.number_of("sold");
        days.iter().for_each(|day| passes[*day] += sold);
        let stock = fleet.read(leader, &format!("/v1/items/{pass}/availability")).await;
        assert_eq!((stock.number_of("available"), stock.text_of("state")), (0, "sold-out"));
    }
    for (day, passes) in DAYS.into_iter().zip(passes) {
        assert_eq!([fleet.audit(day).await.number_of("sold"), passes], [CAPACITY; 2], "{day}");
    }
}
