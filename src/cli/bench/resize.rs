//! `holdfast bench resize`: lets a machine into a full cluster that sells, then takes out the node
//! that leads every shard, and tells what the buyers noticed of either.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use comfy_table::Table;
use http::Method;
use serde_json::{Value, json};

use super::load::{self, LoadState};
use super::report::{describe_run, grouped};
use super::run::{BenchItem, Testbed, drive, plan_of, probe, watch};
use super::{Bench, Workload, verdict};
use crate::cli::demo::leader_of_commit;
use crate::cli::item::send;
use crate::cli::output::progress::spinner;
use crate::cli::output::table;
use crate::cli::{Failure, GlobalArgs, audit};
use crate::client::{CallError, path_segment};
use crate::runtime::{Instant, now, sleep};

/// The longest time that placing the holds may take.
const PLACING_TIMEOUT: Duration = Duration::from_secs(3_600);
/// The longest time that all the steps may take; the load ends then.
const LOAD_TIMEOUT: Duration = Duration::from_secs(1_800);
/// The longest time that one change of the members may take.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(600);
/// How often an operation, and a leadership on its way, is looked at.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How often the grants are counted: the grain of the longest time without one.
const COUNT_EVERY: Duration = Duration::from_millis(5);
/// The pause between two changes: what the first left behind is over by then.
const SETTLED: Duration = Duration::from_secs(5);

/// What the buyers noticed of one stretch of the run.
#[derive(Debug, Clone, PartialEq)]
struct Phase {
    name: &'static str,
    took: Duration,
    grants: u64,
    /// The longest time without a grant.
    gap: Duration,
}

impl Phase {
    fn per_second(&self) -> f64 {
        self.grants as f64 / self.took.as_secs_f64().max(1e-9)
    }
}

/// Runs the measurement.
pub(super) async fn run(mut bench: Bench, global: &GlobalArgs) -> Result<(), Failure> {
    let console = global.console();
    let sync_p50 = probe(bench.data.as_deref(), true)?;
    let mut testbed = Testbed::open(&mut bench, global).await?;
    let stage = BenchItem::set(&bench, &testbed.client).await?;
    let mut filling = plan_of(&bench, &stage.item, global);
    (filling.mode, filling.holds) = (Workload::Preload, Some(bench.holds));
    (filling.warm_up, filling.duration) = (Duration::ZERO, PLACING_TIMEOUT);
    let filled = drive(&bench, filling, &mut testbed, stage.leader, global).await?;
    if let Some(fault) = filled.tally.faults.first() {
        return Err(Failure::Broken(format!("the run does not count:\n{fault}")));
    }
    let found = audit::read(&testbed.client, &stage.item).await?;
    let before = audit::sum(&found, "held") + audit::sum(&found, "sold");

    let mut plan = plan_of(&bench, &stage.item, global);
    plan.duration = LOAD_TIMEOUT;
    let requests = plan.requests.clone();
    let nodes = testbed.addresses()?;
    let target = *nodes.first().ok_or_else(|| Failure::Usage("needs --cluster N".into()))?;
    let shared = Arc::new(LoadState::new(plan, nodes, target));
    let running = load::start(&shared)?;
    let steps = async {
        let made = steps(&bench, &mut testbed, &stage.item, &shared).await;
        shared.stop();
        made
    };
    let message = describe_run(&bench);
    let (tally, phases) = tokio::join!(watch(&shared, running, &message), steps);
    let (tally, phases) = (tally?, phases?);
    let verdict =
        verdict::verify(&testbed.client, &stage.item, Workload::Unary, before, &requests, &tally)
            .await?;
    if !verdict.passed() {
        let faults = verdict.faults.join("\n");
        return Err(Failure::Broken(format!("the run does not count:\n{faults}")));
    }
    testbed.close().await?;
    let report = json!({
        "what": message,
        "item": stage.item,
        "holds_before": before,
        "stretches": report(&phases),
        "unknown": tally.unknown_keys(),
        "refused": tally.refused,
        "latency_ms": tally.latency_json(),
        "fdatasync_p50_ms": sync_p50.map(|time| time.as_secs_f64() * 1e3),
        "audit": verdict.audit,
        "holds_looked_up": verdict.looked_up,
    });
    console.data(&report, || rows(&report));
    Ok(())
}

/// The stretches of the run, one after the other.
async fn steps(
    bench: &Bench,
    testbed: &mut Testbed,
    item: &str,
    shared: &Arc<LoadState>,
) -> Result<Vec<Phase>, Failure> {
    sleep(bench.warm_up).await;
    let (alone, ()) = phase(shared, "undisturbed", rest(bench.duration)).await?;
    let (joined, ()) = phase(shared, "a machine joins", join(testbed)).await?;
    sleep(SETTLED).await;
    let (four, ()) = phase(shared, "with one node more", rest(bench.duration)).await?;
    let leader = gather_leaderships(testbed, item).await?;
    sleep(SETTLED).await;
    let gone = phase(shared, "the leader of every shard goes", remove(testbed, leader)).await?.0;
    Ok(vec![alone, joined, four, gone])
}

async fn rest(duration: Duration) -> Result<(), Failure> {
    sleep(duration).await;
    Ok(())
}

/// Counts the grants until `work` is done.
async fn phase<T>(
    shared: &LoadState,
    name: &'static str,
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<(Phase, T), Failure> {
    let shown = spinner(name);
    let (begun, placed) = (now(), || shared.placed.load(Ordering::Relaxed));
    let mut gaps = Gaps { count: placed(), since: begun, longest: Duration::ZERO };
    let first = gaps.count;
    tokio::pin!(work);
    let done = loop {
        tokio::select! {
            done = &mut work => break done,
            () = sleep(COUNT_EVERY) => gaps.sample(placed(), now()),
        }
    };
    gaps.sample(placed(), now());
    shown.finish_and_clear();
    let (took, grants) = (now() - begun, placed() - first);
    Ok((Phase { name, took, grants, gap: gaps.longest }, done?))
}

/// The longest time in which a count stood still.
#[derive(Debug)]
struct Gaps {
    count: u64,
    since: Instant,
    longest: Duration,
}

impl Gaps {
    fn sample(&mut self, count: u64, at: Instant) {
        let stood = at - self.since;
        self.longest = self.longest.max(stood);
        if count != self.count {
            (self.count, self.since) = (count, at);
        }
    }
}

/// Brings a new node in and waits until it votes in every shard.
async fn join(testbed: &mut Testbed) -> Result<(), Failure> {
    let body = json!({"learner": false});
    let report = send(&testbed.client, Method::POST, "/admin/v1/nodes", Some(&body)).await?;
    let token = report["token"].as_str().unwrap_or_default();
    let local = testbed.local.as_mut().ok_or_else(|| Failure::Usage("needs --cluster N".into()))?;
    local.start_new_node(token)?;
    until_done(testbed, &report).await
}

/// Gives the leaderships of all shards to the node that leads the item's, and returns that node.
async fn gather_leaderships(testbed: &Testbed, item: &str) -> Result<u64, Failure> {
    let path = format!("/v1/items/{}/availability?consistency=linearizable", path_segment(item));
    let commit = testbed.client.get(&path).await?.commit;
    let nobody = || Failure::Unavailable("the item's shard does not say who leads it".into());
    let leader = commit.as_deref().and_then(leader_of_commit).ok_or_else(nobody)?;
    let until = now() + CHANGE_TIMEOUT;
    loop {
        let report = testbed.client.get("/admin/v1/shards").await?.body;
        let shards = report["shards"].as_array().cloned().unwrap_or_default();
        let others: Vec<&Value> =
            shards.iter().filter(|shard| shard["leader"] != json!(leader)).collect();
        if others.is_empty() && !shards.is_empty() {
            return Ok(leader);
        }
        if now() > until {
            return Err(Failure::Unavailable(format!("not all shards go to node {leader}")));
        }
        for shard in others {
            let path = format!("/admin/v1/shards/{}/leader", shard["shard"]);
            let body = json!({"node": leader});
            match send(&testbed.client, Method::POST, &path, Some(&body)).await {
                // A refusal speaks of this moment: a change of members, a member that is behind.
                Ok(_) | Err(Failure::Unavailable(_) | Failure::Refused(_)) => {}
                Err(failure) => return Err(failure),
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}

async fn remove(testbed: &Testbed, node: u64) -> Result<(), Failure> {
    let path = format!("/admin/v1/nodes/{node}");
    let report = send(&testbed.client, Method::DELETE, &path, None).await?;
    until_done(testbed, &report).await
}

/// Waits until the operation that was begun has ended.
async fn until_done(testbed: &Testbed, begun: &Value) -> Result<(), Failure> {
    let id = begun["operation"]["id"].as_u64().unwrap_or_default();
    let (path, until) = (format!("/admin/v1/operations/{id}"), now() + CHANGE_TIMEOUT);
    loop {
        let report = match testbed.client.get(&path).await {
            Ok(report) => report.body,
            // The node that was asked may be the one that goes.
            Err(CallError::Unavailable(_)) if now() < until => Value::Null,
            Err(error) => return Err(error.into()),
        };
        match report["state"].as_str() {
            Some("done") => return Ok(()),
            Some("cancelled") => {
                return Err(Failure::Broken(format!("operation {id} was given up: {report}")));
            }
            _ if now() > until => {
                return Err(Failure::Unavailable(format!("operation {id} is not done: {report}")));
            }
            _ => sleep(POLL_INTERVAL).await,
        }
    }
}

fn report(phases: &[Phase]) -> Vec<Value> {
    let undisturbed = phases.first().map_or(0.0, Phase::per_second);
    let report = |one: &Phase| {
        json!({
            "stretch": one.name,
            "took_s": one.took.as_secs_f64(),
            "grants_per_s": one.per_second(),
            "of_undisturbed": one.per_second() / undisturbed.max(1e-9),
            "longest_without_a_grant_ms": one.gap.as_secs_f64() * 1e3,
        })
    };
    phases.iter().map(report).collect()
}

fn rows(report: &Value) -> Table {
    let mut shown = table(&[]);
    let mut row = |name: &str, value: String| {
        shown.add_row(vec![name.to_owned(), value]);
    };
    row("run", report["what"].as_str().unwrap_or_default().to_owned());
    let held = report["holds_before"].as_f64().unwrap_or_default();
    row("held before", grouped(held));
    for one in report["stretches"].as_array().into_iter().flatten() {
        let of = |name: &str| one[name].as_f64().unwrap_or_default();
        row(
            one["stretch"].as_str().unwrap_or_default(),
            format!(
                "{:.1} s, {} grants/s ({:.2} of undisturbed), longest without one {:.0} ms",
                of("took_s"),
                grouped(of("grants_per_s")),
                of("of_undisturbed"),
                of("longest_without_a_grant_ms")
            ),
        );
    }
    for (reason, times) in report["refused"].as_object().into_iter().flatten() {
        row(&format!("refused: {reason}"), times.to_string());
    }
    row("unknown outcomes, looked up", report["unknown"].to_string());
    let looked_up = &report["holds_looked_up"];
    row("audit", format!("the laws hold; {looked_up} acknowledged holds looked up, none missing"));
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_gap_is_the_longest_time_in_which_the_count_stood_still() {
        let begun = now();
        let at = |ms| begun + Duration::from_millis(ms);
        let mut gaps = Gaps { count: 7, since: begun, longest: Duration::ZERO };
        for (count, ms) in [(8, 5), (8, 10), (8, 300), (9, 305), (10, 310), (10, 320)] {
            gaps.sample(count, at(ms));
        }
        assert_eq!(gaps.longest, Duration::from_millis(300), "from the look at 5 ms to 305 ms");
        gaps.sample(10, at(900));
        assert_eq!(gaps.longest, Duration::from_millis(590), "also one that has not ended");
    }

    #[test]
    fn stretches_are_told_as_shares_of_the_first() {
        let of = |name, grants, s| {
            let (took, gap) = (Duration::from_secs(s), Duration::from_millis(110));
            Phase { name, took, grants, gap }
        };
        let report = report(&[of("undisturbed", 20_000, 2), of("a machine joins", 80_000, 10)]);
        assert_eq!(report[1]["of_undisturbed"], 0.8);
        assert_eq!(report[1]["longest_without_a_grant_ms"], 110.0);
        let shown = rows(&json!({"stretches": report, "holds_before": 1e6})).to_string();
        assert!(shown.contains("10.0 s, 8,000 grants/s (0.80 of undisturbed)"), "{shown}");
    }
}
