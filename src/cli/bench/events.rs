//! `holdfast bench events`: follows the events of a sale, then reads them all again.
//!
//! One reader keeps up with the load of `unary`, on a follower if the cluster is local. Marked
//! placements measure the time from a response to the reader's receipt of its event.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_client::{Client, path_segment};
use holdfast_server::runtime::{Instant, now, sleep};
use memchr::memmem;

use super::items::hold_one;
use super::readout::Readout;
use super::report::per_second;
use super::testbed::Testbed;
use super::{Bench, run};
use crate::latency::Latencies;
use crate::{CliError, GlobalArgs};

/// The pause between two marked placements.
const PROBE_PAUSE: Duration = Duration::from_millis(7);
/// The start of a marked placement's buyer.
const PROBE: &str = "probe-";

/// Reads an item's events. It searches pages as text, because parsing would cost more than serving.
#[derive(Clone)]
struct EventPoller {
    client: Client,
    item: String,
    cursor: String,
    events: u64,
    placements: u64,
}

impl EventPoller {
    /// Returns the next page, and whether it was empty and the last.
    async fn next(&mut self, wait_ms: u64) -> Result<(String, bool), CliError> {
        let item = path_segment(&self.item);
        let after = &self.cursor;
        let path = format!("/v1/events?item={item}&after={after}&limit=10000&wait_ms={wait_ms}");
        let page = self.client.get_text(&path).await?;
        let count = |text: &str| memmem::find_iter(page.as_bytes(), text).count() as u64;
        self.events += count("\"specversion\":");
        self.placements += count("\"type\":\"hold.placed\"");
        texts_after(&page, "\"next\":\"").next().unwrap_or_default().clone_into(&mut self.cursor);
        let is_end = page.ends_with("\"more\":false,\"events\":[]}");
        Ok((page, is_end))
    }

    /// Reads until the load is over. Returns the arrival of each marked placement's event.
    async fn follow(&mut self, is_over: &Cell<bool>) -> Result<BTreeMap<usize, Instant>, CliError> {
        let mut arrivals = BTreeMap::new();
        let marker = format!("\"buyer\":\"{PROBE}");
        loop {
            let was_over = is_over.get();
            let (page, is_end) = self.next(1_000).await?;
            let numbers = texts_after(&page, &marker).filter_map(|text| text.parse::<usize>().ok());
            arrivals.extend(numbers.map(|number| (number, now())));
            if was_over && is_end {
                return Ok(arrivals);
            }
        }
    }
}

/// Iterates over the rests of the JSON strings that `marker` begins.
fn texts_after<'a>(page: &'a str, marker: &'a str) -> impl Iterator<Item = &'a str> {
    let starts = memmem::find_iter(page.as_bytes(), marker);
    starts.filter_map(|at| page[at + marker.len()..].split('"').next())
}

/// Makes marked placements while the load is measured. Returns the time of each response.
async fn probe(bench: &Bench, client: &Client, item: &str) -> Result<Vec<Instant>, CliError> {
    sleep(bench.warm_up).await;
    let mut answered = Vec::new();
    let until = now() + bench.duration;
    while now() < until {
        hold_one(client, item, &format!("{PROBE}{}", answered.len())).await?;
        answered.push(now());
        sleep(PROBE_PAUSE).await;
    }
    Ok(answered)
}

/// Runs the measurement.
pub(super) async fn run(bench: &Bench, global: &GlobalArgs) -> Result<Readout, CliError> {
    let mut testbed = Testbed::open(bench, global).await?;
    // Ids count from 1, so this is the node after the leader.
    let at = testbed.leader.unwrap_or(0) % testbed.urls.len();
    let client = global.client_for(&testbed.urls[at..=at])?;
    let item = testbed.item.clone();
    let mut live = EventPoller { client, item, cursor: "now".into(), events: 0, placements: 0 };
    live.next(0).await?;
    let mut late = live.clone();
    let plan = testbed.plan();
    let is_over = Cell::new(false);
    let leader = testbed.leader.map_or(0, |id| id - 1);
    let seller = global.client_for(&testbed.urls[leader..=leader])?;
    let requests = plan.requests.clone();
    let load = async {
        let sale = Box::pin(run::drive(&mut testbed, plan));
        let both = tokio::try_join!(sale, Box::pin(probe(bench, &seller, &late.item)));
        is_over.set(true);
        both
    };
    let ((sale, answered), arrivals) = tokio::try_join!(load, Box::pin(live.follow(&is_over)))?;
    let begun = now();
    while !late.next(0).await?.1 {}
    let catch_up = now() - begun;
    let holds = sale.tally.placed + answered.len() as u64;
    if live.placements.min(late.placements) < holds || arrivals.len() != answered.len() {
        let live = live.placements;
        let late = late.placements;
        let message = format!("{holds} holds were placed; the readers saw {live} and {late}");
        return Err(CliError::Broken(message));
    }
    let mut delays = Latencies::default();
    for (answered, arrived) in answered.iter().zip(arrivals.values()) {
        delays.record(*arrived.max(answered) - *answered);
    }
    testbed.before += answered.len() as u64;
    testbed.finish(&requests, &sale.tally).await?;
    let catch_up = per_second(late.events, catch_up) as u64;
    Ok(Readout::of(&sale.what)
        .with("granted_per_s", "granted", per_second(sale.tally.placed, sale.ran_for) as u64, "/s")
        .latency("answer_to_event_ms", "from an answer to its event", &delays)
        .with("samples", "timed answers", answered.len(), "")
        .with("events", "events", late.events, "")
        .with("catch_up_events_per_s", "catching up", catch_up, " events/s")
        .sync_time(testbed.sync_p50))
}
