//! `holdfast bench overload`: offers multiples of the capacity, to see whether a rush stops sales.
//!
//! The other workloads wait for each answer, so they cannot offer more than a cluster takes. Here
//! buyers arrive by the clock. Each orders, pays, confirms, and retries as the released clients do.
//! A second tenant and a balancer's probes call beside them.

mod caller;
mod checkout;
mod crowd;
mod probes;
mod report;
mod starvation;

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::OptionFuture;
use holdfast_client::Client;
use holdfast_server::node::raise_descriptor_limit;
use holdfast_server::runtime::{Instant, now, sleep_until, timeout_at};
use serde_json::json;

use self::caller::CallerSetup;
use self::checkout::{Checkout, CheckoutOutcome};
use self::crowd::CallerPool;
use self::report::{Phase, RushRecord};
use self::starvation::Starvation;
use super::load::LoadPlan;
use super::readout::Readout;
use super::request::{RequestWriter, TTL_MS};
use super::tally::{IDS_MAX, LoadTally};
use super::testbed::Testbed;
use super::{Bench, items};
use crate::output::format::{duration, grouped};
use crate::output::progress::spinner;
use crate::request::create_trial_item;
use crate::{CliError, GlobalArgs};

/// The callers of the closed loop that finds the capacity, as in `bench shop`.
const CAPACITY_CALLERS: usize = 256;
/// The time for which that loop first runs unmeasured, to open its connections.
const OPENING_TIME: Duration = Duration::from_millis(200);
/// The longest time for which that loop is measured.
const CAPACITY_TIME: Duration = Duration::from_secs(4);
/// How long before its kill the leader is looked up.
const LEADER_LOOKUP_TIME: Duration = Duration::from_secs(2);
/// The descriptors that the crowd leaves to this process's other work.
const DESCRIPTORS_SPARED: usize = 400;
/// The second tenant, its buyers in a second, and its callers.
const QUIET_TENANT: &str = "bench-quiet";
const QUIET_RATE: f64 = 5.0;
const QUIET_CALLERS: usize = 100;

pub(super) async fn run(bench: &Bench, global: &GlobalArgs) -> Result<Readout, CliError> {
    let mut testbed = Box::pin(Testbed::open(bench, global)).await?;
    let descriptors = raise_descriptor_limit().saturating_sub(DESCRIPTORS_SPARED).max(1);
    let callers_max = (bench.connections as usize).min(descriptors);
    let requests = testbed.plan().requests.forwarded();
    // Beyond this number of connections, a caller closes its others before it opens one.
    let mut shop = shop(&testbed, &requests, descriptors - callers_max)?;
    if bench.uses_client() {
        shop.clients = clients(&testbed)?;
    }
    let crowd = CallerPool::new(shop, callers_max);
    let quiet = quiet_crowd(&testbed).await?;

    // A starved node of an older release does not survive even these handshakes.
    crowd.start_closed_loop(CAPACITY_CALLERS, now() + OPENING_TIME);
    let mut first_checkouts = crowd.finish().await;
    let starve = |loops| Starvation::begin(&testbed.pids(), loops);
    let starvation = bench.starve.map(starve).transpose()?;
    let (capacity, checkouts) = find_capacity(bench, &crowd).await?;
    first_checkouts.extend(checkouts);
    global.console().message(&format!("the capacity is {} buyers a second", grouped(capacity)));
    let mut record = rush(&mut testbed, &crowd, quiet.as_ref(), capacity).await?;
    let callers = crowd.callers();
    crowd.disperse();
    drop(starvation);

    let all = || first_checkouts.iter().chain(&record.checkouts);
    let abandoned = find_abandoned(&testbed, &requests, all()).await?;
    let mut tally = tally_of(all());
    tally.placed += abandoned.len() as u64;
    record.abandoned = abandoned;
    let verdict = testbed.finish(&requests, &tally).await?;
    if !global.console().is_json() {
        global.console().table(record.phases_table());
    }
    let recovery = record.recovery();
    let recovery_text = recovery.map_or("NOT within the last phase".to_owned(), duration);
    let advice = "was late or lacked callers, and offered less: lower the capacity with --starve";
    Ok(Readout::of(&super::report::describe_run(bench))
        .with("capacity_per_s", "capacity", capacity.round(), " buyers/s")
        .field("phases", record.phases_json())
        .field("recovery_s", recovery.map(|it| it.as_secs()))
        .row("all buyers served again after", recovery_text)
        .with("callers", "callers", callers, "")
        .field("load_limited", record.was_load_limited())
        .row("the load", record.was_load_limited().then(|| advice.to_owned()))
        .sync_time(testbed.sync_p50)
        .audited(Some(verdict.looked_up)))
}

fn shop(
    testbed: &Testbed<'_>,
    requests: &RequestWriter,
    connections_max: usize,
) -> Result<CallerSetup, CliError> {
    let via = testbed.bench.via;
    Ok(CallerSetup {
        nodes: via.map_or_else(|| testbed.addresses(), |balancer| Ok(vec![balancer]))?,
        tls: testbed.plan().tls.filter(|_| via.is_none()),
        requests: requests.clone(),
        clients: Vec::new(),
        connections_max,
        connections: 0.into(),
    })
}

/// Returns the crowd's clients, which begin at the nodes in turn.
fn clients(testbed: &Testbed<'_>) -> Result<Vec<Client>, CliError> {
    let bench = testbed.bench;
    let mut urls =
        bench.via.map_or_else(|| testbed.urls.clone(), |it| vec![format!("http://{it}")]);
    let new = |_| {
        urls.rotate_left(1);
        let config = testbed.global.client_config(&urls);
        let client = Client::with_credentials(config, testbed.seller.clone())?;
        Ok(client.with_batching(bench.client_batching))
    };
    (0..bench.clients).map(new).collect()
}

/// Creates the item of the second tenant. A `sell` token has only one tenant.
async fn quiet_crowd(testbed: &Testbed<'_>) -> Result<Option<CallerPool>, CliError> {
    if testbed.bench.token {
        return Ok(None);
    }
    let mut global = testbed.global.clone();
    global.tenant = Some(QUIET_TENANT.to_owned());
    let client = global.client_for(&testbed.urls)?;
    create_trial_item(&client, &testbed.item, json!({"total": 1_000_000_000}), TTL_MS).await?;
    let plan = LoadPlan::new(testbed.bench, &testbed.item, Some(QUIET_TENANT));
    let shop = shop(testbed, &plan.requests.forwarded(), usize::MAX)?;
    Ok(Some(CallerPool::new(shop, QUIET_CALLERS)))
}

/// Returns the buyers that a closed loop serves in a second, and its checkouts.
async fn find_capacity(
    bench: &Bench,
    crowd: &CallerPool,
) -> Result<(f64, Vec<Checkout>), CliError> {
    let _spinner = spinner("finding the capacity");
    let begin = now() + bench.warm_up;
    let lasts = CAPACITY_TIME.min(bench.duration);
    crowd.start_closed_loop(CAPACITY_CALLERS, begin + lasts);
    let checkouts = crowd.finish().await;
    let counts = |it: &&Checkout| it.is_served() && (begin..begin + lasts).contains(&it.ended);
    let served = checkouts.iter().filter(counts).count();
    if served == 0 {
        let why = "no buyer was served, so the capacity is unknown: try a longer --duration";
        return Err(CliError::Unavailable(why.to_owned()));
    }
    Ok((served as f64 / lasts.as_secs_f64(), checkouts))
}

/// Runs the phases. The last one lasts twice as long, to show a late recovery.
async fn rush(
    testbed: &mut Testbed<'_>,
    crowd: &CallerPool,
    quiet: Option<&CallerPool>,
    capacity: f64,
) -> Result<RushRecord, CliError> {
    let bench = testbed.bench;
    let mut nodes = testbed.addresses()?;
    if let Some(local) = testbed.local.as_ref().filter(|it| !it.probe_addresses().is_empty()) {
        nodes = local.probe_addresses().to_vec();
    }
    let begin = now();
    let count = bench.loads.len() as u32;
    let end = begin + bench.duration * (count + 1);
    let probing = probes::probe_all(nodes.clone(), testbed.plan().tls, end);
    let quiet_buyers = OptionFuture::from(quiet.map(|it| it.arrive(QUIET_RATE, begin, end)));
    let kill_at = begin + bench.duration * count.saturating_sub(2) + bench.duration / 2;
    let killing = OptionFuture::from(bench.kill_leader.then(|| kill_leader(testbed, kill_at)));
    let arriving = async {
        let indicator = spinner("");
        let mut phases = Vec::new();
        for (at, &load) in (0..).zip(&bench.loads) {
            indicator.set_message(format!("offering {load} times the capacity"));
            let begin = begin + bench.duration * at;
            let end = if at + 1 == count { end } else { begin + bench.duration };
            let arrivals = crowd.arrive(capacity * load, begin, end).await;
            phases.push(Phase { load, begin, end, arrivals });
        }
        phases
    };
    let (phases, mut probes, killed, _) = tokio::join!(arriving, probing, killing, quiet_buyers);
    if let Some(killed) = killed.transpose()? {
        // A probe that began a moment earlier may fail too.
        let last_alive = kill_at - probes::PROBE_TIME;
        probes.retain(|probe| probe.node != nodes[killed - 1] || probe.began < last_alive);
    }
    let _spinner = spinner("waiting for the last buyers");
    let checkouts = crowd.finish().await;
    let quiet = OptionFuture::from(quiet.map(CallerPool::finish)).await.unwrap_or_default();
    let shows_attempts = !bench.uses_client();
    let abandoned = BTreeSet::new();
    Ok(RushRecord { capacity, phases, checkouts, shows_attempts, abandoned, quiet, probes })
}

/// Kills the node that leads the shop, and returns its id.
async fn kill_leader(testbed: &mut Testbed<'_>, at: Instant) -> Result<usize, CliError> {
    sleep_until(at - LEADER_LOOKUP_TIME).await;
    let view = timeout_at(at, testbed.client.get("/admin/v1/cluster")).await;
    let view = view.ok().and_then(Result::ok).map_or_default(|answer| answer.body);
    let present = view["shards"][testbed.homes[0]]["leader"].as_u64().map(|id| id as usize);
    let leader = present.or(testbed.leader).unwrap_or(1);
    sleep_until(at).await;
    testbed.cluster()?.kill(leader)?;
    Ok(leader)
}

/// Returns the numbers of the buyers who have a hold and never learned of it. It voids their keys,
/// because an attempt may still wait in a backlog or a balancer.
async fn find_abandoned(
    testbed: &Testbed<'_>,
    requests: &RequestWriter,
    checkouts: impl Iterator<Item = &Checkout>,
) -> Result<BTreeSet<u64>, CliError> {
    let unknown = checkouts.filter(|it| it.outcome == CheckoutOutcome::Unknown);
    let numbers = Vec::from_iter(unknown.map(|it| it.number));
    let look_up = async |at: u64| {
        let number = numbers[at as usize];
        let client = &testbed.client;
        let purchase = requests.purchase(number);
        let order = client.void_key(&purchase, &requests.key(number), client.deadline()).await?;
        Ok(order.map(|_| number))
    };
    let found = items::for_each(numbers.len() as u64, "looking for abandoned holds", look_up);
    Ok(found.await?.into_iter().flatten().collect())
}

/// Counts the holds that buyers know of. A hold for a buyer who was only shed fails it.
fn tally_of<'a>(checkouts: impl Iterator<Item = &'a Checkout>) -> LoadTally {
    let mut tally = LoadTally::new(IDS_MAX);
    for checkout in checkouts {
        match &checkout.outcome {
            CheckoutOutcome::Sold { order, .. } => {
                tally.placed += 1;
                tally.sold(order.clone());
            }
            CheckoutOutcome::Unconfirmed => tally.placed += 1,
            CheckoutOutcome::Refused | CheckoutOutcome::GaveUp | CheckoutOutcome::Unknown => {}
            CheckoutOutcome::Failed(status) => {
                tally.fault(format!("the confirm of a held order got {status}"));
            }
        }
    }
    tally
}
