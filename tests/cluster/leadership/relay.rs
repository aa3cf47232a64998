//! Moves the leadership of all shards from A to B and back, and takes the probes through each step.

use std::rc::Rc;
use std::time::Duration;

use futures_util::future::{LocalBoxFuture, join_all};
use serde_json::json;
use tokio::sync::watch;
use tokio::time::Instant;

use super::PROBES;
use super::stage::{A, B, BYSTANDER, SHARDS, STRANDED, Stage, Step, Venue};
use crate::harness::{Fleet, Plan, SOON, Sluices, pass, wait_for};
use crate::webhooks::Receiver;

/// An idle duty wakes once a second. It would sleep through a shorter absence of A.
const AWAY_MIN: Duration = Duration::from_secs(2);

pub(super) type Probe = fn(Rc<Stage>) -> LocalBoxFuture<'static, ()>;

/// The way in which A loses its leaderships. They always return by a handover.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Loss {
    Handover,
    /// A is cut off with entries in flight, and then frozen until the others have elected a leader.
    Election,
}

/// Runs every probe on one cluster.
pub(crate) async fn run_probes(loss: Loss) {
    let receiver = Receiver::start().await;
    let (fleet, sluices) = start(loss, &receiver).await;
    let started = Instant::now();
    let venue = Rc::new(Venue { fleet, receiver, loss, step: watch::Sender::new(Step::Start) });
    let stages: Vec<_> = PROBES.iter().map(|_| Rc::new(Stage::new(&venue))).collect();
    let probes = PROBES.iter().zip(&stages).map(async |(probe, stage)| {
        stage.enter(Step::Setup).await;
        probe(Rc::clone(stage)).await;
        stage.leave();
    });
    tokio::join!(join_all(probes), Box::pin(conduct(&venue, &stages, sluices.as_ref())));
    for node in venue.fleet.ids() {
        let at_least_ms = started.elapsed().as_millis();
        let uptime_ms = venue.fleet.read(node, "/admin/v1/cluster").await.number_of("uptime_ms");
        assert!(u128::from(uptime_ms) >= at_least_ms, "node {node} has restarted");
    }
    venue.fleet.settle().await;
}

async fn start(loss: Loss, receiver: &Receiver) -> (Fleet, Option<Sluices>) {
    let plan = Plan::new(3, SHARDS)
        .by_item()
        .calm()
        // A handover needs an answer within two heartbeats, also on a busy machine.
        .set("raft.heartbeat_ms", 400)
        // Only the test moves leadership.
        .set("raft.prefer_every_ms", 86_400_000)
        // A cut-off leader still has a queue and a running pull when its fence closes.
        .set("batch.entry_bytes_max", 4_096)
        .set("stock.wait_ms_max", 5_000)
        .set("stock.transit_percent_max", 100)
        .set("events.webhook_origins", &receiver.url);
    match loss {
        Loss::Handover => (Fleet::start(plan).await, None),
        Loss::Election => {
            let plan = plan
                .set("raft.pause_after_ms", STRANDED.as_millis() - 1_000)
                .set("raft.election_min_ms", 1_000)
                .set("raft.election_max_ms", 3_500);
            let (fleet, sluices) = Sluices::start(plan).await;
            (fleet, Some(sluices))
        }
    }
}

async fn conduct(venue: &Venue, stages: &[Rc<Stage>], sluices: Option<&Sluices>) {
    let fleet = &venue.fleet;
    let run = async |step: Step| {
        let began = Instant::now();
        venue.step.send_replace(step);
        join_all(stages.iter().map(|stage| stage.has_finished(step))).await;
        println!("{step:?} took {:?}", began.elapsed());
    };
    let stay = async |node: usize, steps: &[Step]| {
        let terms = hand_all_to(fleet, node).await;
        for step in steps {
            run(*step).await;
            assert_eq!(terms_led_by(fleet, node).await.as_ref(), Ok(&terms), "after {step:?}");
        }
    };
    stay(A, &[Step::Setup, Step::Warm]).await;
    if let Some(sluices) = sluices {
        (0..SHARDS).for_each(|shard| sluices.shut(shard));
        run(Step::Leaving).await;
        elect_another(fleet, sluices).await;
    } else {
        run(Step::Leaving).await;
    }
    stay(B, &[Step::Away]).await;
    pass(AWAY_MIN).await;
    stay(A, &[Step::Back, Step::Quiet]).await;
}

/// Returns the term of each shard, if `node` leads them all and may answer.
async fn terms_led_by(fleet: &Fleet, node: usize) -> Result<Vec<u64>, String> {
    let shards = fleet.view(node).await?.shards;
    match shards.iter().find(|shard| shard.role != "leader" || shard.paused.is_some()) {
        Some(shard) => Err(format!("node {node}: {shard:?}")),
        None => Ok(shards.iter().map(|shard| shard.term).collect()),
    }
}

/// Hands every shard to `node`, and returns the terms once all nodes follow it.
async fn hand_all_to(fleet: &Fleet, node: usize) -> Vec<u64> {
    wait_for(&format!("node {node} leads every shard"), SOON, async || {
        for shard in fleet.view(node).await?.shards.iter().filter(|it| it.role != "leader") {
            let path = format!("/admin/v1/shards/{}/leader", shard.shard);
            let moved = fleet.caller(node).post(&path, "-", &json!({"node": node})).await;
            if !moved.as_ref().is_ok_and(|moved| moved.status == 200) {
                return Err(format!("{moved:?}"));
            }
        }
        for other in fleet.others(node) {
            let shards = fleet.view(other).await?.shards;
            if shards.iter().any(|it| it.leader != Some(node as u64) || it.paused.is_some()) {
                return Err(format!("node {other}: {shards:?}"));
            }
        }
        terms_led_by(fleet, node).await
    })
    .await
}

/// Lets the others elect leaders without A, whose longer logs would win.
async fn elect_another(fleet: &Fleet, sluices: &Sluices) {
    let others_are = async |paused: bool| {
        for node in [B, BYSTANDER] {
            let shards = fleet.view(node).await?.shards;
            if shards.iter().any(|shard| shard.paused.is_some() != paused) {
                return Err(format!("node {node}: {shards:?}"));
            }
        }
        Ok(())
    };
    fleet.freeze(A);
    wait_for("A's leases have ended", SOON, async || others_are(true).await).await;
    (0..SHARDS).for_each(|shard| sluices.open(shard));
    wait_for("the others have leaders", SOON, async || others_are(false).await).await;
    fleet.thaw(A);
}
