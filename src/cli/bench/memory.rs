//! `holdfast bench preload` and `restart`: memory per hold, and restart time of a full cluster.

use std::time::Duration;

use holdfast_server::runtime::{now, sleep};

use super::items::hold_one;
use super::machine::resident;
use super::readout::Readout;
use super::testbed::Testbed;
use super::{Bench, Workload, run};
use crate::output::progress::spinner;
use crate::request::availability_path;
use crate::{CliError, GlobalArgs, audit};

/// How long a restart may take.
const SERVING_TIMEOUT: Duration = Duration::from_secs(120);
/// The longest wait for idle nodes to release memory.
const RESTING_TIMEOUT: Duration = Duration::from_secs(60);
/// Memory counts as settled after this long without a decrease. Exceeds the allocator's purge
/// delay.
const RESTED: Duration = Duration::from_secs(15);
/// The interval between memory samples.
const REST_STEP: Duration = Duration::from_millis(500);
/// The interval between requests to a restarting cluster.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Places the holds and reports their memory. For `restart`, also restarts all nodes.
pub(super) async fn run(bench: &Bench, global: &GlobalArgs) -> Result<Readout, CliError> {
    let mut testbed = Testbed::open(bench, global).await?;
    let plan = testbed.plan().preload(bench.holds);
    let requests = plan.requests.clone();
    let pids = testbed.pids();
    let before = if bench.items > 1 { at_rest(&pids).await } else { resident(&pids) };
    let result = run::drive(&mut testbed, plan).await?;
    let placed = result.tally.placed.max(1);
    let at_once = resident(&testbed.pids());
    let after = at_rest(&testbed.pids()).await;
    let each = |after: &[u64]| growth_each(&before, after, placed);
    let restarted =
        if bench.mode == Workload::Restart { Some(restart_all(&mut testbed).await?) } else { None };
    let verdict = testbed.finish(&requests, &result.tally).await?;
    let mut figures = Readout::of(&result.what)
        .with("holds", "holds", placed, "")
        .with("placed_in_s", "placed in", result.ran_for.as_secs_f64(), " s")
        .with("resident_before_bytes", "memory before, by node", &*before, " bytes")
        .with("resident_after_bytes", "memory afterwards", &*after, " bytes")
        .with("bytes_a_hold", "a hold, at rest", each(&after), " bytes")
        .with("bytes_a_hold_at_once", "a hold, just after the load", each(&at_once), " bytes");
    if bench.items > 1 {
        let each = growth_each(&testbed.resident_empty, &before, bench.items);
        figures = figures.with("bytes_an_item", "an item", each, " bytes");
    }
    Ok(figures
        .time("kill_9_of_all_to_serving_ms", "from kill -9 of all nodes to a grant", restarted)
        .sync_time(testbed.sync_p50)
        .field("audit_holds", audit::is_conserved(&verdict.audit))
        .audited(Some(verdict.looked_up)))
}

/// Divides each node's growth in bytes by `count`.
pub(super) fn growth_each(before: &[u64], after: &[u64], count: u64) -> Vec<f64> {
    let grown = before.iter().zip(after).map(|(before, after)| after.saturating_sub(*before));
    grown.map(|bytes| bytes as f64 / count as f64).collect()
}

/// Returns each node's memory once it stops shrinking: request buffers are released late.
pub(super) async fn at_rest(pids: &[u32]) -> Vec<u64> {
    let _spinner = spinner("waiting for the nodes to release unused memory");
    let until = now() + RESTING_TIMEOUT;
    let mut least = resident(pids);
    let mut since = now();
    while now() < until && now() - since < RESTED {
        sleep(REST_STEP).await;
        let seen = resident(pids);
        if seen.iter().zip(&least).any(|(seen, least)| seen < least) {
            since = now();
        }
        least = seen;
    }
    least
}

/// Kills and restarts all nodes. Returns the time until a linearizable read and a hold succeed.
async fn restart_all(testbed: &mut Testbed<'_>) -> Result<Duration, CliError> {
    let cluster = testbed.cluster()?;
    cluster.ids().try_for_each(|id| cluster.kill(id))?;
    let begun = now();
    cluster.ids().try_for_each(|id| cluster.start_node(id))?;
    // The audit will also find the hold placed below.
    testbed.before += 1;
    let client = &testbed.client;
    let item = &testbed.item;
    let _spinner = spinner("waiting until the cluster serves again");
    let path = availability_path(item);
    let until = begun + SERVING_TIMEOUT;
    while client.get(&path).await.is_err() {
        if now() > until {
            return Err(CliError::Unavailable("the cluster did not restart in time".into()));
        }
        sleep(POLL_INTERVAL).await;
    }
    match hold_one(client, item, "after-the-restart").await {
        Err(CliError::Refused(problem)) => {
            Err(CliError::Broken(format!("no grant after the restart: {problem}")))
        }
        result => result.map(|()| now() - begun),
    }
}
