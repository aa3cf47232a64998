//! `holdfast bench resize`: adds a node to a preloaded cluster under load, then removes the node
//! that leads all shards, and reports the effect on buyers.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::FutureExt;
use holdfast_client::CallError;
use holdfast_server::runtime::{now, sleep};
use http::Method;
use serde_json::{Value, json};

use super::Bench;
use super::load::{LoadPlan, LoadState};
use super::readout::Readout;
use super::report::per_second;
use super::run::drive;
use super::testbed::{Testbed, units_taken};
use super::timeline::GrantGaps;
use super::verdict::require_no_faults;
use crate::json::JsonFields;
use crate::output::progress::spinner;
use crate::request::{availability_path, leader_of_commit, send};
use crate::{CliError, GlobalArgs};

/// The time limit of the load, which covers all phases.
const LOAD_TIMEOUT: Duration = Duration::from_secs(1_800);
/// How long one membership change may take.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(600);
/// The interval between polls of an operation or a leadership transfer.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The interval between samples of the grant count, and so the resolution of a gap.
const COUNT_EVERY: Duration = Duration::from_millis(5);
/// The pause that lets the cluster settle between two changes.
const SETTLED: Duration = Duration::from_secs(5);

/// The throughput during one phase of the run.
#[derive(Debug, Clone, PartialEq)]
struct ResizePhase {
    name: &'static str,
    took: Duration,
    grants: u64,
    /// The longest time without a grant.
    gap: Duration,
}

/// Runs the measurement.
pub(super) async fn run(bench: &Bench, global: &GlobalArgs) -> Result<Readout, CliError> {
    let mut testbed = Testbed::open(bench, global).await?;
    let preload = testbed.plan().preload(bench.holds);
    let filled = drive(&mut testbed, preload).await?;
    require_no_faults(&filled.tally.faults)?;
    testbed.before = units_taken(&testbed.client, &testbed.item, 1).await?;

    let plan = LoadPlan { duration: LOAD_TIMEOUT, ..testbed.plan() };
    let requests = plan.requests.clone();
    let load = testbed.start(plan)?;
    let shared = Arc::clone(&load.shared);
    let steps = async {
        let made = steps(&mut testbed, &shared).await;
        shared.stop();
        made
    };
    let (tally, phases) = tokio::join!(load.watch(&filled.what), steps);
    let tally = tally?;
    let phases = phases?;
    let verdict = testbed.finish(&requests, &tally).await?;
    Ok(report(&filled.what, &phases)
        .field("item", testbed.item)
        .with("holds_before", "held before", testbed.before, "")
        .part("refused", "refused", tally.refusals())
        .with("unknown", "unknown outcomes, looked up", tally.unknown_keys(), "")
        .latency("latency_ms", "latency", &tally.latency)
        .sync_time(testbed.sync_p50)
        .field("audit", verdict.audit)
        .audited(Some(verdict.looked_up)))
}

/// Runs the phases in order.
async fn steps(testbed: &mut Testbed<'_>, load: &LoadState) -> Result<Vec<ResizePhase>, CliError> {
    let bench = testbed.bench;
    let rest = || sleep(bench.duration).map(Ok);
    sleep(bench.warm_up).await;
    let alone = phase(load, "undisturbed", rest()).await?;
    let joined = phase(load, "a machine joins", join(testbed)).await?;
    sleep(SETTLED).await;
    let four = phase(load, "with one node more", rest()).await?;
    let leader = gather_leaderships(testbed).await?;
    sleep(SETTLED).await;
    let gone = phase(load, "the leader of every shard goes", remove(testbed, leader)).await?;
    Ok(vec![alone, joined, four, gone])
}

/// Counts the grants until `work` is done.
async fn phase(
    shared: &LoadState,
    name: &'static str,
    work: impl Future<Output = Result<(), CliError>>,
) -> Result<ResizePhase, CliError> {
    let _spinner = spinner(name);
    let begun = now();
    let placed = || shared.placed.load(Ordering::Relaxed);
    let first = placed();
    let mut gaps = GrantGaps::new(first);
    tokio::pin!(work);
    let done = loop {
        tokio::select! {
            done = &mut work => break done,
            () = sleep(COUNT_EVERY) => gaps.sample(placed(), now()),
        }
    };
    gaps.sample(placed(), now());
    let took = now() - begun;
    let grants = placed() - first;
    done.map(|()| ResizePhase { name, took, grants, gap: gaps.longest })
}

/// Adds a node and waits until it votes in every shard.
async fn join(testbed: &mut Testbed<'_>) -> Result<(), CliError> {
    let body = json!({"learner": false});
    let report = send(&testbed.client, Method::POST, "/admin/v1/nodes", Some(&body)).await?;
    testbed.cluster()?.start_new_node(report.text("token"))?;
    until_done(testbed, &report).await
}

/// Moves all leaderships to the node that leads the item's shard, and returns that node.
async fn gather_leaderships(testbed: &Testbed<'_>) -> Result<usize, CliError> {
    let commit = testbed.client.get(&availability_path(&testbed.item)).await?.commit;
    let nobody = || CliError::Unavailable("the leader of the item's shard is unknown".into());
    let leader = commit.as_deref().and_then(leader_of_commit).ok_or_else(nobody)?;
    let until = now() + CHANGE_TIMEOUT;
    loop {
        let report = testbed.client.get("/admin/v1/shards").await?.body;
        let shards = report.list("shards");
        let others: Vec<&Value> =
            shards.iter().filter(|shard| shard["leader"] != json!(leader)).collect();
        if others.is_empty() && !shards.is_empty() {
            return Ok(leader);
        }
        if now() > until {
            return Err(CliError::Unavailable(format!("cannot move all shards to node {leader}")));
        }
        for shard in others {
            let path = format!("/admin/v1/shards/{}/leader", shard["shard"]);
            let body = json!({"node": leader});
            match send(&testbed.client, Method::POST, &path, Some(&body)).await {
                // Refusals are transient here: a membership change or a lagging member.
                Ok(_) | Err(CliError::Unavailable(_) | CliError::Refused(_)) => {}
                Err(failure) => return Err(failure),
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}

async fn remove(testbed: &Testbed<'_>, node: usize) -> Result<(), CliError> {
    let path = format!("/admin/v1/nodes/{node}");
    let report = send(&testbed.client, Method::DELETE, &path, None).await?;
    until_done(testbed, &report).await
}

/// Waits until the operation has finished.
async fn until_done(testbed: &Testbed<'_>, begun: &Value) -> Result<(), CliError> {
    let id = begun["operation"].count("id");
    let path = format!("/admin/v1/operations/{id}");
    let until = now() + CHANGE_TIMEOUT;
    loop {
        let report = match testbed.client.get(&path).await {
            Ok(report) => report.body,
            // The polled node may be the one being removed.
            Err(CallError::Unavailable(_)) if now() < until => Value::Null,
            Err(error) => return Err(error.into()),
        };
        match report["state"].as_str() {
            Some("done") => return Ok(()),
            Some("cancelled") => {
                return Err(CliError::Broken(format!("operation {id} was cancelled: {report}")));
            }
            _ if now() > until => {
                return Err(CliError::Unavailable(format!("operation {id} is not done: {report}")));
            }
            _ => sleep(POLL_INTERVAL).await,
        }
    }
}

fn report(what: &str, phases: &[ResizePhase]) -> Readout {
    let undisturbed = phases.first().map_or(0.0, |first| per_second(first.grants, first.took));
    phases.iter().fold(Readout::of(what).field("stretches", json!([])), |all, one| {
        let rate = per_second(one.grants, one.took);
        let own = Readout::default()
            .field("stretch", one.name)
            .with("took_s", "took", one.took.as_secs_f64(), " s")
            .with("grants_per_s", "grants", rate, "/s")
            .with("of_undisturbed", "rate", rate / undisturbed.max(1e-9), " of undisturbed")
            .time("longest_without_a_grant_ms", "longest gap", one.gap);
        all.part("stretches", one.name, own)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn phases_are_reported_relative_to_the_first() {
        let of = |name, grants, s| {
            let (took, gap) = (Duration::from_secs(s), Duration::from_millis(110));
            ResizePhase { name, took, grants, gap }
        };
        let all = report("", &[of("undisturbed", 20_000, 2), of("a machine joins", 80_000, 10)]);
        assert_eq!(all.json["stretches"][1]["of_undisturbed"], 0.8);
        assert_eq!(all.json["stretches"][1]["longest_without_a_grant_ms"], 110.0);
        let texts = Vec::from_iter(all.rows[4..].iter().map(|[_, text]| text));
        assert_eq!(texts, ["10 s", "8,000/s", "0.800 of undisturbed", "110 ms"]);
    }
}
