//! `holdfast bench waiting`: the latency of other requests while a restock serves a long list.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::try_join_all;
use holdfast_client::{Client, Purchase, Selection};
use holdfast_server::runtime::{now, sleep};
use http::Method;
use serde_json::{Value, json};

use super::Bench;
use super::items::hold_one;
use super::readout::Readout;
use super::request::TTL_MS;
use super::testbed::Testbed;
use super::verdict::require_no_faults;
use crate::json::JsonFields;
use crate::latency::Latencies;
use crate::output::progress;
use crate::request::{availability_path, create_trial_item, item_path};
use crate::{CliError, GlobalArgs, audit};

/// The callers whose latency is measured. More would measure their own queue.
const PROBES: usize = 4;
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The longest time for all offers.
const OFFERS_TIMEOUT: Duration = Duration::from_secs(120);

/// Lets `--holds` holds wait, and adds units for half of them.
pub(super) async fn run(bench: &Bench, global: &GlobalArgs) -> Result<Readout, CliError> {
    let mut testbed = Testbed::open(bench, global).await?;
    let client = &testbed.client;
    let item = &format!("{}-waiting", testbed.item);
    let rules = json!({"total": 0, "limit_per_buyer": 1, "waiting": {"max": bench.holds}});
    create_trial_item(client, item, rules, TTL_MS).await?;
    let ids = fill(bench, client, item).await?;
    let units = bench.holds.div_ceil(2);
    let before = Box::pin(probe_during(client, item, sleep(bench.warm_up).map(Ok))).await?;
    let begun = now();
    let during = Box::pin(probe_during(client, item, restock(client, item, units))).await?;
    let took = now() - begun;
    let mut faults = audit::violations(&audit::read(client, item).await?, units);
    for (id, state) in ids.iter().skip(units as usize - 1).zip(["held", "waiting"]) {
        let hold = client.get(&format!("/v1/holds/{id}")).await?.body;
        if (hold.text("state"), hold.count("ahead")) != (state, 0) {
            faults.push(format!("the list was served out of order: {hold}"));
        }
    }
    testbed.stop().await?;
    require_no_faults(&faults)?;
    Ok(Readout::default()
        .with("holds_waiting", "waiting", bench.holds, " holds")
        .with("units_added", "restock", units, " units")
        .time("all_offered_in_ms", "all offered in", took)
        .part("requests_before", "before the restock", before)
        .part("requests_during", "during the restock", during)
        .sync_time(testbed.sync_p50))
}

/// Returns the ids of the waiting holds, in the order of the list.
async fn fill(bench: &Bench, client: &Client, item: &str) -> Result<Vec<String>, CliError> {
    let bar = progress::bar(bench.holds, "waiting holds");
    let mut places = Vec::new();
    for first in (0..bench.holds).step_by(bench.batch as usize) {
        let operations = (first..bench.holds.min(first + bench.batch)).map(|n| {
            json!({"op": "place", "key": "wait", "item": item, "quantity": 1,
                "buyer": format!("b{n}"), "ttl_ms": TTL_MS, "wait_ms": TTL_MS})
        });
        let body = json!({"operations": Value::from_iter(operations)});
        for result in send_batch(client, &body).await?.list("results") {
            if result["status"] != 202 {
                let message = format!("a hold did not join the list: {result}");
                return Err(CliError::Unavailable(message));
            }
            places.push((result["hold"].count("ahead"), result["hold"].text("id").to_owned()));
            bar.inc(1);
        }
    }
    places.sort();
    Ok(places.into_iter().map(|(_, id)| id).collect())
}

/// Sends a batch, and repeats it until the deadline while a result is undecided.
async fn send_batch(client: &Client, body: &Value) -> Result<Value, CliError> {
    let until = client.deadline();
    loop {
        let answer = client.send(Method::POST, "/v1/holds:batch", Some(body), None, until).await?;
        let is_decided = answer.body.list("results").iter().all(|it| it.count("status") < 500);
        if is_decided || now() >= until {
            return Ok(answer.body);
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Adds the units, and waits until all are held.
async fn restock(client: &Client, item: &str, units: u64) -> Result<(), CliError> {
    let path = item_path(item, "/adjustments");
    let body = json!({"delta": units, "reason": "bench"});
    client.send(Method::POST, &path, Some(&body), Some("restock"), client.deadline()).await?;
    let until = now() + OFFERS_TIMEOUT;
    while client.get(&availability_path(item)).await?.body.count("held") < units {
        if now() > until {
            return Err(CliError::Broken("units lie idle although holds wait".into()));
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Sends requests for the item until `work` ends, and summarises their latency.
async fn probe_during(
    client: &Client,
    item: &str,
    work: impl Future<Output = Result<(), CliError>>,
) -> Result<Readout, CliError> {
    let is_done = Cell::new(false);
    let times = RefCell::new(Latencies::default());
    let probes = try_join_all((0..PROBES).map(|_| probe(client, item, &is_done, &times)));
    tokio::try_join!(probes, async { work.await.map(|()| is_done.set(true)) })?;
    let times = times.into_inner();
    Ok(Readout::default()
        .with("count", "requests", times.0.len(), "")
        .time("p50_ms", "p50", times.at(0.5))
        .time("p99_ms", "p99", times.at(0.99))
        .time("max_ms", "max", times.at(1.0)))
}

/// Alternates a placement, which must be refused, and a void, which goes through the log.
async fn probe(
    client: &Client,
    item: &str,
    is_done: &Cell<bool>,
    times: &RefCell<Latencies>,
) -> Result<(), CliError> {
    while !is_done.get() {
        let key = client.fresh_key();
        let begun = now();
        match hold_one(client, item, &key).await {
            Ok(()) => return Err(CliError::Broken("a newcomer passed the waiting list".into())),
            Err(CliError::Refused(_)) => times.borrow_mut().record(now() - begun),
            Err(failure) => return Err(failure),
        }
        let begun = now();
        client
            .void_key(&Purchase::of(item, Selection::any(1), &key), &key, client.deadline())
            .await?;
        times.borrow_mut().record(now() - begun);
    }
    Ok(())
}
