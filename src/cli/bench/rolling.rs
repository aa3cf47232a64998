//! `holdfast bench rolling`: gracefully restarts each node in turn under a steady load of single
//! placements, and reports the effect on buyers.
//!
//! The load is open-loop: requests are due at a fixed rate, and latency counts from the due time.
//! Like a well-behaved service, a buyer retries with the same key until the outcome is definite.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use holdfast_client::{CallError, Client};
use holdfast_server::runtime::{Instant, now, sleep, spawn, timeout};
use parking_lot::Mutex;
use serde_json::json;

use super::Bench;
use super::readout::Readout;
use super::request::RequestWriter;
use super::tally::LoadTally;
use super::testbed::Testbed;
use super::timeline::GrantGaps;
use crate::local_cluster::LocalCluster;
use crate::output::progress::spinner;
use crate::{CliError, GlobalArgs};

/// How long a buyer tries to place one unit, including retries.
const BUYER_TIMEOUT_MS: u64 = 10_000;
/// The limit of concurrent buyers. Further requests start late, which counts in their latency.
const BUYERS_MAX: u64 = 20_000;
/// The interval at which due requests are sent: the timer resolution.
const TICK: Duration = Duration::from_millis(1);
/// How long a node may take to stop, and to be ready again.
const STEP_TIMEOUT: Duration = Duration::from_secs(60);
/// The interval between polls of a stopping or starting node.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// State shared by all buyers.
struct OpenLoad {
    client: Client,
    requests: RequestWriter,
    tally: Mutex<LoadTally>,
    buying: AtomicU64,
    over: AtomicBool,
    gaps: Mutex<GrantGaps>,
}

/// Runs the measurement.
pub(super) async fn run(bench: &Bench, global: &GlobalArgs) -> Result<Readout, CliError> {
    let mut testbed = Testbed::open(bench, global).await?;
    let client = testbed.selling_client(&global.with_timeout_ms(BUYER_TIMEOUT_MS)).await?;
    let begun = now();
    let tenant = global.tenant.as_deref();
    let buyers = Arc::new(OpenLoad {
        client,
        requests: RequestWriter::new(&testbed.item, tenant, bench.buyers, 1),
        tally: Mutex::new(LoadTally::new(super::tally::IDS_MAX)),
        buying: AtomicU64::new(0),
        over: AtomicBool::new(false),
        gaps: Mutex::new(GrantGaps::new(0)),
    });
    let indicator = spinner(format!("warming up at {} placements/s", bench.rate));
    let load = super::on_thread(load(Arc::clone(&buyers), bench.rate))?;
    sleep(bench.warm_up).await;
    let what = format!("rolling restart under {} unary requests/s", bench.rate);
    let cluster = testbed.cluster()?;
    let mut figures = Readout::of(&what).field("restarts", json!([]));
    for node in cluster.ids() {
        indicator.set_message(format!("restarting node {node}"));
        *buyers.gaps.lock() = GrantGaps::new(0);
        let times = restart(cluster, node, global, &buyers).await?;
        figures = figures.part("restarts", &format!("node {node}"), times);
    }
    buyers.over.store(true, Ordering::Release);
    load.await.map_err(super::load::died)?;
    indicator.finish_and_clear();
    let seconds = (now() - begun).as_secs_f64();
    let tally = buyers.tally.lock().clone();
    let verdict = testbed.finish(&buyers.requests, &tally).await?;
    let unresolved = tally.unknown_keys();
    let figures = figures
        .field("item", testbed.item)
        .with("measured_s", "measured", seconds, " s")
        .field("granted", tally.granted)
        .with("granted_per_s", "granted", tally.granted as f64 / seconds.max(1e-9), "/s")
        .latency("latency_ms", "latency of grants", &tally.latency)
        .part("refused", "refused", tally.refusals())
        .with("lost", "lost", verdict.faults.len(), "")
        .with("unresolved", "unresolved", unresolved, "")
        .sync_time(testbed.sync_p50);
    if unresolved > 0 {
        figures.print(global);
        return Err(CliError::Broken(format!("{unresolved} outcomes stayed unknown")));
    }
    Ok(figures)
}

impl OpenLoad {
    /// Places one unit, with retries.
    async fn buy(&self, number: u64, due: Instant) {
        let purchase = self.requests.purchase(number);
        let key = self.requests.key(number);
        let placing = self.client.reserve(&purchase, &key, self.client.deadline()).await;
        let mut tally = self.tally.lock();
        match placing {
            Ok(hold) => {
                tally.measured(now() - due, 1);
                tally.placed += 1;
                tally.granted += 1;
                tally.keep(hold.id);
                self.gaps.lock().sample(tally.placed, now());
            }
            Err(CallError::Refused(problem)) => tally.refused(&problem.slug, 1),
            Err(CallError::Unavailable(last)) => tally.refused(&format!("gave up: {last}"), 1),
            Err(CallError::Unknown { .. }) => tally.unknown.push(number..number + 1),
            Err(CallError::Invalid(message)) => tally.fault(message),
        }
        self.buying.fetch_sub(1, Ordering::AcqRel);
    }
}

/// Starts the requests that are due at each tick, until the load is over.
async fn load(buyers: Arc<OpenLoad>, rate: u64) {
    let begun = now();
    let mut number = 0;
    while !buyers.over.load(Ordering::Acquire) {
        let passed = now() - begun;
        let due = u64::try_from(passed.as_micros()).unwrap_or(u64::MAX).saturating_mul(rate);
        while number < due / 1_000_000 && buyers.buying.load(Ordering::Acquire) < BUYERS_MAX {
            let at = begun + Duration::from_micros(number.saturating_mul(1_000_000) / rate.max(1));
            buyers.buying.fetch_add(1, Ordering::AcqRel);
            let buyer = Arc::clone(&buyers);
            drop(spawn(async move { buyer.buy(number, at).await }));
            number += 1;
        }
        sleep(TICK).await;
    }
    let until = now() + Duration::from_millis(2 * BUYER_TIMEOUT_MS);
    while buyers.buying.load(Ordering::Acquire) > 0 && now() < until {
        sleep(POLL_INTERVAL).await;
    }
}

/// Restarts one node with SIGTERM and waits until all nodes are ready. Returns the timings.
async fn restart(
    local: &mut LocalCluster,
    node: usize,
    global: &GlobalArgs,
    buyers: &OpenLoad,
) -> Result<Readout, CliError> {
    let begun = now();
    local.terminate(node)?;
    let late = |what: &str| CliError::Unavailable(format!("node {node} did not {what} in time"));
    while local.is_running(node)? {
        if now() - begun > STEP_TIMEOUT {
            return Err(late("stop"));
        }
        sleep(POLL_INTERVAL).await;
    }
    let stopped_in = now() - begun;
    let again = now();
    local.restart(node, global).await?;
    for url in local.urls() {
        let client = global.with_timeout_ms(1_000).client_for(&[url])?;
        let ready = async {
            while client.get_text("/readyz").await.is_err() {
                sleep(POLL_INTERVAL).await;
            }
        };
        timeout(STEP_TIMEOUT, ready).await.map_err(|_| late("become ready"))?;
    }
    let ready_in = now() - again;
    // Wait for the grants that this restart delayed, so that their gap is attributed to it.
    sleep(Duration::from_millis(500)).await;
    Ok(Readout::default()
        .field("node", node)
        .time("stopped_in_ms", "stopped in", stopped_in)
        .time("ready_again_in_ms", "ready again in", ready_in)
        .time("longest_without_a_grant_ms", "longest gap", buyers.gaps.lock().longest))
}
