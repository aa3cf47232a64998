//! `holdfast bench seats` and `carts`: several measurements, each beside one of counted items.
//!
//! With `--cluster`, every measurement gets a new cluster, so that none inherits another's holds.

mod race;

use std::time::Duration;

use clap::ValueEnum;
use holdfast_client::{Client, ConfirmOptions, path_segment};
use holdfast_server::runtime::{now, sleep};

use super::goods::{CART_ITEMS, Goods, HALL_SEATS_MAX, ROW_SEATS};
use super::items::hold_one;
use super::load::LoadPlan;
use super::memory::{at_rest, growth_each};
use super::readout::Readout;
use super::report::rounded;
use super::tally::LoadTally;
use super::testbed::Testbed;
use super::verdict::require_no_faults;
use super::{Bench, Workload, run, turns};
use crate::json::JsonFields;
use crate::latency::Latencies;
use crate::output::format::millis;
use crate::request::item_path;
use crate::{CliError, GlobalArgs};

/// The seats of a hall whose map or memory is measured.
const ARENA_SEATS: u64 = 50_000;
/// The pause before each timed confirmation, in which the cluster finishes earlier work.
const IDLE: Duration = Duration::from_millis(10);

/// One measurement of `seats` or `carts`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum BenchPart {
    /// One placement per request.
    Single,
    /// Named and best seats in batches (`seats`).
    Batches,
    /// The map of 50,000 seats, whole and as changes (`seats`).
    Map,
    /// The memory of `--halls` halls of 50,000 seats, and of held seats (`seats`, with --cluster).
    Memory,
    /// The latency of a confirmation on an idle cluster (`carts`).
    Confirm,
    /// 10,000 buyers race for 100 seats. With --cluster 3 or more, the leader is killed.
    Race,
}

impl BenchPart {
    fn applies_to(self, bench: &Bench) -> bool {
        match self {
            BenchPart::Single | BenchPart::Race => true,
            BenchPart::Batches | BenchPart::Map => bench.mode == Workload::Seats,
            BenchPart::Memory => bench.mode == Workload::Seats && bench.cluster.is_some(),
            BenchPart::Confirm => bench.mode == Workload::Carts,
        }
    }
}

pub(super) async fn run(bench: &Bench, global: &GlobalArgs) -> Result<Readout, CliError> {
    if bench.spans_shards() || bench.item.is_some() || bench.kill_leader || bench.compare_empty {
        let flags = "--item, --items, --buckets, --regions, --kill-leader and --compare-empty";
        return Err(CliError::Usage(format!("`seats` and `carts` take none of {flags}")));
    }
    if !bench.only.iter().all(|part| part.applies_to(bench)) {
        return Err(CliError::Usage("--only names a part that this run lacks: see --help".into()));
    }
    let parts = if bench.only.is_empty() { BenchPart::value_variants() } else { &bench.only };
    let seats = bench.total.min(HALL_SEATS_MAX).next_multiple_of(ROW_SEATS);
    let named = ("named", Goods::NamedSeats(seats));
    let best = ("best", Goods::BestSeats(seats));
    let single = if bench.mode == Workload::Carts { ("carts", Goods::Carts) } else { named };
    let mut report = Readout::default();
    for part in parts.iter().filter(|part| part.applies_to(bench)) {
        let (name, figures) = match part {
            BenchPart::Single => ("single", rates(bench, global, Workload::Unary, &[single]).await),
            BenchPart::Batches => {
                ("batches", rates(bench, global, Workload::Batch, &[named, best]).await)
            }
            BenchPart::Map => ("map", Box::pin(map(bench, global)).await),
            BenchPart::Memory => ("memory", Box::pin(memory(bench, global)).await),
            BenchPart::Confirm => ("confirm", Box::pin(confirm_latency(bench, global)).await),
            BenchPart::Race => ("race", Box::pin(race::run(bench, global)).await),
        };
        report = report.part(name, name, figures?);
    }
    Ok(report)
}

/// Returns the options of one load. `--total` limits only halls.
fn variant(bench: &Bench, mode: Workload, goods: Goods) -> Bench {
    let items = if goods == Goods::Carts { CART_ITEMS } else { 1 };
    Bench { mode, goods, items, total: 1 << 40, ..bench.with_own_data() }
}

/// Measures counted items and the other goods in turns.
async fn rates(
    bench: &Bench,
    global: &GlobalArgs,
    mode: Workload,
    others: &[(&str, Goods)],
) -> Result<Readout, CliError> {
    let goods = [&[("counted", Goods::Counted)], others].concat();
    let loads = Vec::from_iter(goods.iter().map(|(_, it)| (variant(bench, mode, *it), global)));
    let rates = Box::pin(turns::measure(&loads)).await?;
    let mut all = Readout::default();
    for ((name, goods), own) in goods.into_iter().zip(&rates) {
        if own.per_second() == 0.0 {
            let advice = "shorten --warm-up, or raise --total or --duration";
            return Err(CliError::Usage(format!("{name}: no hold was measured: {advice}")));
        }
        let mut part = figures(own.per_second(), &own.tally, own.disturbed);
        if goods != Goods::Counted {
            let (ratio, margin) = own.ratio_to(&rates[0]);
            part = part.with("of_counted", "ratio to counted", rounded(ratio), "");
            part = part.with("plus_or_minus", "plus or minus", margin.map(rounded), "");
        }
        all = all.part(name, name, part);
    }
    Ok(all)
}

fn figures(rate: f64, tally: &LoadTally, disturbed: bool) -> Readout {
    let figures = Readout::default().with("per_s", "rate", rate.round() as u64, "/s");
    figures.time("p99_ms", "p99", tally.latency.at(0.99)).disturbed(disturbed)
}

/// Reads a partly held hall: its whole map, and the change that one more hold made.
async fn map(bench: &Bench, global: &GlobalArgs) -> Result<Readout, CliError> {
    let bench = &variant(bench, Workload::Unary, Goods::NamedSeats(ARENA_SEATS));
    let mut testbed = Testbed::open(bench, global).await?;
    let plan = testbed.plan();
    let filling = LoadPlan { connections: 1, ..plan.clone() }.preload(ARENA_SEATS / 50);
    run::drive(&mut testbed, filling).await?;
    let client = testbed.client.clone();
    let whole = item_path(&testbed.item, "/units");
    let before = client.get(&format!("{whole}?consistency=leader")).await?.body;
    let changes = format!("{whole}?since={}", path_segment(before.text("revision")));
    hold_one(&client, &testbed.item, "last").await?;
    let counted = item_path(&testbed.item, "/availability");
    let mut all = Readout::default();
    let mut baseline = None::<f64>;
    for (name, path) in [("availability", counted), ("whole", whole), ("changes", changes)] {
        let reading = LoadPlan { read: Some(plan.requests.get(&path)), ..plan.clone() };
        let report = run::drive(&mut testbed, reading).await?;
        require_no_faults(&report.tally.faults)?;
        let rate = report.per_second(report.tally.requests);
        let mut part = figures(rate, &report.tally, report.disturbed());
        part = part.with("bytes", "size", client.get_text(&path).await?.len(), " bytes");
        if let Some(base) = baseline {
            part = part.with("of_availability", "ratio to availability", rounded(rate / base), "");
        }
        all = all.part(name, name, part);
        baseline = baseline.or(Some(rate));
    }
    testbed.stop().await?;
    Ok(all)
}

/// Measures the resident memory of empty halls, of counted holds, and of holds of one seat.
async fn memory(bench: &Bench, global: &GlobalArgs) -> Result<Readout, CliError> {
    let median = |mut nodes: Vec<f64>| {
        nodes.sort_by(f64::total_cmp);
        nodes[nodes.len() / 2]
    };
    let arena = variant(bench, Workload::Preload, Goods::NamedSeats(ARENA_SEATS));
    let arenas = Bench { items: bench.halls, ..arena };
    let mut testbed = Testbed::open(&arenas, global).await?;
    let halls = median(growth_each(&testbed.resident_empty, &at_rest(&testbed.pids()).await, 1));
    testbed.stop().await?;
    let mut bytes_a_hold = Vec::new();
    for goods in [Goods::Counted, Goods::NamedSeats(HALL_SEATS_MAX)] {
        let bench = &variant(bench, Workload::Preload, goods);
        let mut testbed = Testbed::open(bench, global).await?;
        let plan = testbed.plan().preload(bench.holds.min(HALL_SEATS_MAX));
        let requests = plan.requests.clone();
        let before = at_rest(&testbed.pids()).await;
        let tally = run::drive(&mut testbed, plan).await?.tally;
        let after = at_rest(&testbed.pids()).await;
        bytes_a_hold.push(median(growth_each(&before, &after, tally.placed.max(1))));
        testbed.finish(&requests, &tally).await?;
    }
    let seats = bench.halls * ARENA_SEATS;
    let more = bytes_a_hold[1] - bytes_a_hold[0];
    Ok(Readout::default()
        .with("halls", "halls", bench.halls, "")
        .with("halls_mb", "all halls", rounded(halls / 1e6), " MB")
        .with("bytes_a_seat", "a seat", rounded(halls / seats as f64), " bytes")
        .with("bytes_a_counted_hold", "a counted hold", rounded(bytes_a_hold[0]), " bytes")
        .with("bytes_more_a_held_seat", "a held seat", rounded(more), " bytes more"))
}

/// Confirms plain holds and carts in turn, one at a time.
async fn confirm_latency(bench: &Bench, global: &GlobalArgs) -> Result<Readout, CliError> {
    let bench = &variant(bench, Workload::Unary, Goods::Carts);
    let mut testbed = Testbed::open(bench, global).await?;
    let client = testbed.selling_client(global).await?;
    let cart = testbed.plan().requests.purchase(0);
    let mut plain = cart.clone();
    plain.lines.clear();
    let mut timed = [plain, cart].map(|order| (order, Latencies::default()));
    let until = now() + bench.duration;
    while now() < until {
        for (order, latencies) in &mut timed {
            let hold = client.reserve(order, &client.fresh_key(), client.deadline()).await?;
            sleep(IDLE).await;
            let begun = now();
            confirm(&client, &hold.id).await?;
            latencies.record(now() - begun);
        }
    }
    testbed.stop().await?;
    let [counted, cart] = timed.map(|(_, latencies)| millis(latencies.at(0.5)));
    Ok(Readout::default()
        .with("counted_p50_ms", "a single hold, p50", counted, " ms")
        .with("cart_p50_ms", "a cart, p50", cart, " ms")
        .with("of_counted", "ratio", rounded(cart / counted), ""))
}

async fn confirm(client: &Client, hold: &str) -> Result<(), CliError> {
    client
        .confirm(hold, &ConfirmOptions::default(), &client.fresh_key(), client.deadline())
        .await?;
    Ok(())
}
