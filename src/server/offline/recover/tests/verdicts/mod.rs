//! A payment gets one verdict, however two checkouts of its key interleave.
//!
//! Today's Rust client and a copy of the released protocol call the real routes and ledgers. A seed
//! orders their steps among edits, payments, lost and late requests, crashes, rivals, deliveries,
//! the leaders' duties, 100 days and restores.
//!
//! `VERDICT_SEEDS=5000` runs more seeds. A failure prints its seed and every request.

mod cluster;
mod run;
mod shop;
mod wire;

use std::collections::BTreeMap;

use futures_util::FutureExt;
use holdfast_ledger::{HomeRule, Homes, ShardId};
use serde_json::json;

use self::run::{ModelRun, TTL};

const TENANT: &str = "north";
const BUYER: &str = "ann";
const SEEDS: u64 = 260;

/// The events that the seeds must reach on any number of shards, and how often.
const FLOORS: [(&str, usize); 14] = [
    ("second caller", 200),
    ("lost request", 30),
    ("lost response", 30),
    ("late request", 60),
    ("crash", 60),
    ("renewal", 40),
    ("refused renewal", 5),
    ("restore", 30),
    ("lost sale", 2),
    ("recorded verdict", 5),
    ("paused call", 10),
    ("sale", 20),
    ("timely sale after a day", 3),
    ("refund", 5),
];

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum BrokenLaw {
    SoldAndRefunded,
    SoldUnpaid,
    /// A checkout gave up a payment that was in time, while the goods were free.
    NeedlessRefund,
    /// An undisturbed call left a paid key pending, or did not return.
    NoEnd,
    /// The sold units are not those of the checkouts that said "sold".
    WrongStock,
    /// A restore could not record a true file of paid sales.
    ListedRow,
    /// A restore did not find a verdict in the history.
    UnknownWhenFiled,
    /// A key is still in memory at the end.
    NeverForgotten,
}

impl BrokenLaw {
    fn unless(self, holds: bool) -> Result<(), BrokenLaw> {
        if holds { Ok(()) } else { Err(self) }
    }
}

fn by_item(shards: u16) -> Homes {
    Homes { shards, rule: HomeRule::Item }
}

/// Returns the smallest shop in which the tenant does not live on shard 0.
fn by_tenant() -> Homes {
    let shop = |shards| Homes { shards, rule: HomeRule::Tenant };
    (2..).map(shop).find(|it| it.of_tenant(TENANT) != Some(ShardId(0))).expect("some number")
}

async fn keeps_its_laws(homes: Homes, is_spread: bool, further_floors: &[(&str, usize)]) {
    let seeds = std::env::var("VERDICT_SEEDS").map_or(SEEDS, |it| it.parse().expect("a number"));
    let (mut reached, mut failures) = (BTreeMap::<&str, usize>::new(), Vec::new());
    for seed in 0..seeds {
        let mut run = ModelRun::new(homes, seed).stocked(is_spread).await;
        let result = Box::pin(run.play()).await;
        let state = run.wire.state();
        if let Err(law) = result {
            println!("seed {seed}: {law:?}\n{}\n", state.trace.join("\n"));
            failures.push((law, seed));
        }
        state.reached.iter().for_each(|(event, count)| *reached.entry(event).or_default() += count);
    }
    println!("{seeds} seeds reached {reached:?}");
    assert_eq!(failures, []);
    for (event, floor) in FLOORS.iter().chain(further_floors) {
        assert!(reached.get(event) >= Some(floor), "{event:?} is below {floor}");
    }
}

#[tokio::test]
async fn payment_gets_one_verdict_on_one_shard() {
    keeps_its_laws(by_item(1), false, &[("edit", 40), ("filed verdict", 20)]).await;
}

#[tokio::test]
async fn payment_gets_one_verdict_on_the_home_of_its_tenant() {
    keeps_its_laws(by_tenant(), false, &[("edit", 40), ("filed verdict", 20)]).await;
}

#[tokio::test]
async fn payment_gets_one_verdict_with_a_spread_line_away_from_home() {
    keeps_its_laws(by_tenant(), true, &[("overtaken placement", 1), ("filed verdict", 20)]).await;
}

#[tokio::test]
async fn payment_gets_one_verdict_through_the_steps_of_a_cart() {
    keeps_its_laws(by_item(2), false, &[("overtaken placement", 1)]).await;
}

/// The expired lines counted as missing from the order, and the sale got a 422.
#[tokio::test]
async fn sale_is_recorded_at_whichever_step_its_order_expires() {
    for steps in 0.. {
        let run = ModelRun::new(by_item(2), 0).stocked(false).await;
        let (body, cluster) = (json!(run.version(0).purchase), run.wire.cluster.clone());
        assert_eq!(run.wire.call("POST /v1/orders", "k", &body).await.0, 201);
        for item in run.version(0).purchase.lines.iter().flat_map(|line| &line.item) {
            let pause = format!("POST /v1/items/{item}/pause");
            assert_eq!(run.wire.call(&pause, "p", &json!({})).await.0, 200);
        }
        let mut recording = async move {
            let (mut status, mut sale) = run.wire.call("POST /v1/sales", "k", &body).await;
            if status == 504 {
                (status, sale) = run.wire.call("POST /v1/sales", "k", &body).await;
            }
            assert!(status < 300 && sale["state"] == "sold", "after {steps} steps: {sale}");
        }
        .boxed();
        for _ in 0..steps {
            if cluster.step(&mut recording).await {
                return assert!(steps > 5, "{steps} steps");
            }
        }
        cluster.advance_to(2 * TTL);
        cluster.end_lines().await;
        recording.await;
    }
}
