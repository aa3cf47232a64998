//! `holdfast demo --seats`: a crowd buys a hall, which is drawn in the terminal while it fills.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use holdfast_client::{CallError, Purchase, Selection};
use holdfast_server::runtime::{now, sleep};
use http::Method;
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::{BuyerStep, Shop};
use crate::hall::{HallChart, SeatState, section_path};
use crate::json::JsonFields;
use crate::local_cluster::LocalCluster;
use crate::output::progress::spinner;
use crate::output::{is_interactive, members};
use crate::request::create_trial_item;
use crate::{CliError, audit};

const CONCURRENCY: usize = 16;
/// The lifetime of a hold: short, so that abandoned seats come back during the demo.
const TTL_MS: u64 = 3_000;
/// A buyer's mean time to pay while somebody watches, in ms.
const PAYING_MS: u64 = 500;
/// The interval between two drawings.
const FRAME: Duration = Duration::from_millis(100);
/// How long one operation may take, and how long the leftover seats may take to sell.
const TIMEOUT: Duration = Duration::from_secs(60);
const PARKING_PLACES: u64 = 25;

pub(super) struct HallSale<'a> {
    shop: &'a Shop<'a>,
    hall: String,
    parking: String,
    tally: Mutex<HallTally>,
}

/// The responses that the buyers received.
#[derive(Default)]
struct HallTally {
    buyers: u64,
    /// The seats of all confirmed holds.
    sold: Vec<String>,
    carts: u64,
    released: u64,
    abandoned: u64,
    refused: BTreeMap<String, u64>,
}

/// Returns three sections. The rows of the stalls widen, and those further back have an aisle.
fn sections() -> [Value; 3] {
    let stalls = ('A'..='G')
        .zip(0..)
        .map(|(row, at)| json!({"row": row, "numbers": [1, 24 + 2 * at], "rank": at + 1}));
    let with_aisle = |rows: &str, half: u64, first_rank: u64| -> Value {
        let halves = rows.chars().zip(first_rank..).flat_map(|(row, rank)| {
            [([1, half], half), ([half + 1, 2 * half], half + 1)].map(|(numbers, focus)| {
                json!({"row": row, "numbers": numbers, "focus": focus, "rank": rank})
            })
        });
        halves.collect()
    };
    let blocked = ["G.17", "G.18", "G.19", "G.20"];
    let stalls: Value = stalls.collect();
    [
        json!({"section": "stalls", "category": "gold", "rows": stalls, "blocked": blocked}),
        json!({"section": "circle", "category": "silver", "rows": with_aisle("HJKL", 20, 10)}),
        json!({"section": "balcony", "category": "bronze", "rows": with_aisle("MNP", 23, 20)}),
    ]
}

impl<'a> HallSale<'a> {
    pub(super) fn new(shop: &'a Shop<'a>) -> HallSale<'a> {
        let suffix = rand::random::<u16>();
        let hall = format!("concert-{suffix:04x}");
        let parking = format!("parking-{suffix:04x}");
        HallSale { shop, hall, parking, tally: Mutex::default() }
    }

    /// Sells the hall out, verifies the sale and returns the hall's name. With `kill`, the hall's
    /// leader is killed once a third of the seats are sold.
    pub(super) async fn run(self, cluster: &mut LocalCluster) -> Result<String, CliError> {
        let Shop { client, global, buyers, kill, .. } = *self.shop;
        create_trial_item(client, &self.parking, json!({"total": PARKING_PLACES}), TTL_MS).await?;
        let created = create_trial_item(client, &self.hall, json!({"total": 0}), TTL_MS).await?;
        for section in sections() {
            let path = section_path(&self.hall, section.text("section"));
            client.send(Method::PUT, &path, Some(&section), None, client.deadline()).await?;
        }
        let mut chart = HallChart::read(client, &self.hall).await?;
        let seats: Vec<String> = chart.units_in(SeatState::Free).collect();
        let mut victim = created.leader.filter(|_| kill);
        let mut killed = None;
        let mut selling = Box::pin(self.sell(buyers, &seats));
        let indicator = spinner("");
        loop {
            let frame = async {
                sleep(FRAME).await;
                // During the election the last drawing stays.
                if is_interactive() {
                    chart.refresh(client).await.ok();
                }
            };
            tokio::select! {
                done = &mut selling => break done?,
                () = frame => {}
            }
            if let Some(id) = victim.take_if(|_| self.tally.lock().sold.len() > seats.len() / 3) {
                cluster.kill(id)?;
                killed = Some(id);
            }
            if !is_interactive() {
                continue;
            }
            let note = killed.map(|id| format!("; kill -9 of the leader, node {id}"));
            let buyers = self.tally.lock().buyers;
            let note = note.unwrap_or_default();
            indicator.set_message(format!("{buyers} buyers so far{note}\n\n{}", chart.draw()));
        }
        drop((indicator, selling));
        if let Some(id) = killed {
            cluster.restart(id, global).await?;
        }
        chart.refresh(client).await?;
        self.report(&chart, killed).await?;
        Ok(self.hall)
    }

    /// Lets the crowd buy, then sends in extra buyers until every seat is sold.
    async fn sell(&self, buyers: u32, seats: &[String]) -> Result<(), CliError> {
        let visit = |buyer| self.buy(self.wish(buyer, seats), rand::random_range(0..10));
        stream::iter(0..buyers).map(Ok).try_for_each_concurrent(CONCURRENCY, visit).await?;
        let until = now() + TIMEOUT;
        loop {
            let left = seats.len().saturating_sub(self.tally.lock().sold.len());
            let audit = audit::read(self.shop.client, &self.parking).await?;
            if (left == 0 && audit::sum(&audit, "held") == 0) || now() > until {
                return Ok(());
            }
            let chart = HallChart::read(self.shop.client, &self.hall).await?;
            let visit = |seat: String| {
                self.buy(
                    Purchase::of(&self.hall, Selection::named([&seat]), format!("late-{seat}")),
                    0,
                )
            };
            let free = stream::iter(chart.units_in(SeatState::Free));
            free.map(Ok).try_for_each_concurrent(CONCURRENCY, visit).await?;
            sleep(FRAME).await;
        }
    }

    /// Some buyers pick a seat, most ask for the best of a category, and some also need parking.
    fn wish(&self, buyer: u32, seats: &[String]) -> Purchase {
        let party = rand::random_range(1..=4);
        let selection = match buyer % 5 {
            0 => Selection::named([&seats[rand::random_range(0..seats.len())]]),
            1 => Selection::adjacent(party).in_category("gold"),
            2 => Selection::adjacent(party).in_category("silver"),
            3 => Selection::adjacent(party).in_category("bronze"),
            _ => Selection::any(party),
        };
        let order = Purchase::of(&self.hall, selection, format!("buyer-{buyer}"));
        if buyer.is_multiple_of(7) {
            order.with_line(&self.parking, Selection::any(1))
        } else {
            order
        }
    }

    /// Places an order. By `dice`, from 0 to 9, the buyer then pays, releases or walks away.
    async fn buy(&self, order: Purchase, dice: u8) -> Result<(), CliError> {
        let client = self.shop.client;
        let key = self.shop.client.fresh_key();
        self.tally.lock().buyers += 1;
        let refused = |slug| {
            *self.tally.lock().refused.entry(slug).or_default() += 1;
            Ok(())
        };
        let hold = match client.reserve(&order, &key, now() + TIMEOUT).await {
            Err(CallError::Refused(problem)) => return refused(problem.slug),
            result => result?,
        };
        let mean_ms = if is_interactive() { PAYING_MS } else { PAYING_MS / 10 };
        sleep(Duration::from_millis(rand::random_range(0..2 * mean_ms))).await;
        let step = match dice {
            0..8 => BuyerStep::Pay,
            8 => BuyerStep::GiveBack,
            _ => {
                self.tally.lock().abandoned += 1;
                return Ok(());
            }
        };
        match step.take(client, &hold.id, now() + TIMEOUT).await {
            Ok(changed) if changed.sold == 0 => self.tally.lock().released += 1,
            Ok(_) => {
                let mut tally = self.tally.lock();
                tally.sold.extend(hold.units);
                tally.carts += order.lines.len() as u64;
            }
            Err(CallError::Refused(problem)) => return refused(problem.slug),
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    /// Prints the hall and the tally. Fails unless the map and the audits agree with the buyers.
    async fn report(&self, chart: &HallChart, killed: Option<usize>) -> Result<(), CliError> {
        let audited = audit::read(self.shop.client, &self.hall).await?;
        let parking = audit::read(self.shop.client, &self.parking).await?;
        let tally = self.tally.lock();
        let mut faults = audit::violations(&audited, audit::sum(&audited, "total"));
        faults.extend(audit::violations(&parking, PARKING_PLACES));
        let sold = BTreeSet::from_iter(tally.sold.iter().cloned());
        for (is_broken, fault) in [
            (sold.len() < tally.sold.len(), "a seat was sold twice"),
            (sold != chart.units_in(SeatState::Sold).collect(), "the map differs from the sales"),
            (audit::sum(&parking, "sold") != tally.carts, "a cart was sold in part"),
        ] {
            faults.extend(is_broken.then(|| fault.to_owned()));
        }
        let sale = json!({
            "item": self.hall,
            "buyers": tally.buyers,
            "seats_sold": sold.len(),
            "sold_with_parking": tally.carts,
            "released": tally.released,
            "walked_away": tally.abandoned,
            "refused": tally.refused,
            "killed_node": killed,
        });
        let data = json!({"sale": sale, "audit": audited, "faults": faults});
        let text = || format!("\n{}\n\n{}", chart.draw(), members(&sale));
        self.shop.global.console().report(&data, text);
        if faults.is_empty() { Ok(()) } else { Err(CliError::Broken(faults.join("\n"))) }
    }
}
