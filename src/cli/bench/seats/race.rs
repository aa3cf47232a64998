//! The race: 10,000 buyers want 100 seats, and the leader is killed half-way.
//!
//! The buyers of one seat start together, so that seats are contested when the leader dies. With
//! carts, each buyer wants that seat in two halls, and half of them begin with the second.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::time::Duration;

use holdfast_client::{Purchase, Selection};
use holdfast_server::runtime::{now, sleep};
use serde_json::Value;

use super::{confirm, variant};
use crate::bench::goods::{Goods, seat_id};
use crate::bench::items::{audit_all, for_each, item_name};
use crate::bench::readout::Readout;
use crate::bench::testbed::Testbed;
use crate::bench::verdict::require_no_faults;
use crate::bench::{Bench, Workload};
use crate::json::JsonFields;
use crate::output::format::millis;
use crate::{CliError, GlobalArgs, audit};

const BUYERS: u64 = 10_000;
const SEATS: u64 = 100;
/// The interval between audits while the last lines end.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Runs the race. Fails if a buyer gets no definite answer, or the sales differ from the answers.
pub(super) async fn run(bench: &Bench, global: &GlobalArgs) -> Result<Readout, CliError> {
    let items = if bench.mode == Workload::Carts { 2 } else { 1 };
    let halls = Bench { items, ..variant(bench, Workload::Unary, Goods::NamedSeats(SEATS)) };
    let mut testbed = Testbed::open(&halls, global).await?;
    let client = testbed.client.clone().with_batching(false);
    let first = testbed.item.clone();
    let victim = testbed.leader.filter(|_| bench.cluster >= Some(3));
    let buyers = bench.buyers.clamp(SEATS, BUYERS);
    let shared = RefCell::new(&mut testbed);
    let buy = async |number| {
        if let Some(leader) = victim.filter(|_| number == buyers / 2) {
            shared.borrow_mut().cluster()?.kill(leader)?;
        }
        let seat = seat_id(number * SEATS / buyers, SEATS);
        let buyer = format!("b{number}");
        let hall = |at| item_name(&first, (number + at) % items);
        let add_line = |cart: Purchase, at| cart.with_line(hall(at), Selection::named([&seat]));
        let order =
            (1..items).fold(Purchase::of(hall(0), Selection::named([&seat]), &buyer), add_line);
        let begun = now();
        let placed = client.reserve(&order, &buyer, client.deadline()).await;
        let took = now() - begun;
        match placed.map_err(CliError::from) {
            Ok(hold) => confirm(&client, &hold.id).await.map(|()| (took, Some((seat, buyer)))),
            // The retry of a refused cart finds that cart released.
            Err(CliError::Refused(problem))
                if matches!(&*problem.slug, "units-taken" | "hold-released") =>
            {
                Ok((took, None))
            }
            Err(failure) => Err(failure),
        }
    };
    let results = for_each(buyers, "buyers", buy).await?;
    let longest = results.iter().map(|(took, _)| millis(*took)).fold(0.0, f64::max);
    let winners = BTreeSet::from_iter(results.into_iter().filter_map(|(_, won)| won));
    let faults = verify(&testbed, items, &winners).await?;
    testbed.stop().await?;
    require_no_faults(&faults)?;
    Ok(Readout::default()
        .with("buyers", "buyers", buyers, "")
        .with("seats", "seats", SEATS, "")
        .with("seats_with_one_buyer", "seats with one buyer", winners.len(), "")
        .with("killed_node", "killed node", victim, "")
        .with("longest_wait_ms", "longest wait", longest.round(), " ms"))
}

/// Compares each hall's sales with the winners, which are pairs of a seat and a buyer.
async fn verify(
    testbed: &Testbed<'_>,
    halls: u64,
    winners: &BTreeSet<(String, String)>,
) -> Result<Vec<String>, CliError> {
    let client = &testbed.client;
    let until = testbed.client.deadline();
    let mut audited = audit_all(client, &testbed.item, halls).await?;
    while audit::sum(&audited, "held") > 0 && now() < until {
        sleep(POLL_INTERVAL).await;
        audited = audit_all(client, &testbed.item, halls).await?;
    }
    let mut faults = audit::violations(&audited, halls * SEATS);
    let seats = BTreeSet::from_iter(winners.iter().map(|(seat, _)| seat)).len();
    // Carts that cross may all be refused.
    if seats < winners.len() || (halls == 1 && seats as u64 != SEATS) {
        faults.push(format!("{} buyers won {seats} of {SEATS} seats", winners.len()));
    }
    if let held @ 1.. = audit::sum(&audited, "held") {
        faults.push(format!("{held} seats stay held without a buyer"));
    }
    for hall in (0..halls).map(|at| item_name(&testbed.item, at)) {
        let list = client.get(&format!("/v1/holds?item={hall}&state=sold&limit=1000")).await?.body;
        let seat = |hold: &Value| hold["units"][0].as_str().unwrap_or_default().to_owned();
        let sales = list.list("holds").iter().map(|it| (seat(it), it.text("buyer").to_owned()));
        if BTreeSet::from_iter(sales) != *winners {
            faults.push(format!("the sales of {hall} differ from the buyers' answers"));
        }
    }
    Ok(faults)
}
