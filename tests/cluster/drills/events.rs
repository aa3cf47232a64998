//! A consumer of events ends with the ledger's own state, whatever happens to the nodes.

#[path = "../../kit/feed_reader.rs"]
mod feed_reader;

use std::fs;

use serde_json::{Value, json};

use self::feed_reader::Consumer;
use crate::harness::{Fleet, Plan, SOON, verb_path, wait_for};

fn plan(nodes: usize, shards: u16) -> Plan {
    Plan::new(nodes, shards).by_item().calm().set("checkpoint.interval_ms", 200)
}

/// Places 200 holds and ends a few. One more expires at once.
async fn sell(fleet: &Fleet) {
    let (node, round) = (fleet.running()[0], rand::random::<u64>());
    let place = |n| {
        json!({"op": "place", "item": "ticket", "key": format!("{round}-{n}"), "quantity": 1,
               "buyer": format!("b{n}"), "reference": "r".repeat(100), "ttl_ms": 600_000})
    };
    let placed = fleet.place_batch(node, &(0..200).map(place).collect::<Vec<_>>()).await;
    for (result, action) in placed.iter().zip(["confirm", "release", "confirm"]) {
        let path = verb_path(result["hold"]["id"].as_str().expect("an id"), action);
        assert_eq!(fleet.insist(node, &path, action, &json!({})).await.status, 200);
    }
    let brief = json!({"quantity": 1, "ttl_ms": 50});
    fleet.place(node, "ticket", &round.to_string(), &brief).await;
}

/// Sells, and waits until every running node has purged those entries.
///
/// The last entry may only advance time, like the mark of a comparison. No checkpoint is made for
/// such an entry alone, so further holds follow it.
async fn sell_past_a_purge(fleet: &Fleet) {
    sell(fleet).await;
    for shard in fleet.view(fleet.running()[0]).await.expect("a view").shards {
        let label = format!("shard=\"{}\"", shard.shard);
        for id in fleet.running() {
            wait_for("a purge", SOON, async || {
                let purged = fleet.metrics(id).await.sum("holdfast_shard_purged_index", &[&label]);
                if purged >= shard.applied as f64 {
                    return Ok(());
                }
                let key = rand::random::<u64>().to_string();
                fleet.place(id, "ticket", &key, &json!({"quantity": 1})).await;
                Err(format!("node {id} has purged {purged} of {} in {label}", shard.applied))
            })
            .await;
        }
    }
}

/// Sends each request to the next node.
async fn catch_up(fleet: &Fleet, consumer: &mut Consumer) {
    let mut nodes = fleet.running().into_iter().cycle();
    wait_for("the consumer catches up", SOON * 2, async || {
        let (node, path) = (nodes.next().expect("a node"), consumer.request(70));
        let answer = fleet.caller(node).get(&path).await.map_err(|lost| format!("{lost:?}"))?;
        consumer.receive(answer.status, &answer.body).expect("the feed keeps its promises");
        if consumer.is_caught_up { Ok(()) } else { Err(answer.text) }
    })
    .await;
}

async fn agree(fleet: &Fleet, consumer: &mut Consumer) {
    wait_for("the consumer has the ledger's state", SOON, async || {
        let mut snapshot = Consumer::by_snapshot();
        catch_up(fleet, &mut snapshot).await;
        catch_up(fleet, consumer).await;
        consumer.equals(&snapshot)
    })
    .await;
}

/// Cuts every event file of a stopped node in half: more than a power cut can lose.
fn tear_files(fleet: &Fleet, id: usize) {
    for file in fs::read_dir(fleet.data_dir(id).join("events")).expect("event files") {
        let path = file.expect("a file").path();
        let bytes = fs::read(&path).expect("readable");
        fs::write(path, &bytes[..bytes.len() / 2]).expect("written");
    }
}

async fn warnings(fleet: &Fleet, id: usize) -> String {
    let path = format!("/admin/v1/nodes/{id}?dry_run=true&allow_fewer=true");
    let plan = fleet.order("DELETE", &path, &Value::Null).await;
    assert_eq!(plan.status, 200, "{}", plan.text);
    plan.body["warnings"].to_string()
}

#[tokio::test]
async fn consumer_hops_through_kills_checkpoints_and_a_replacement() {
    let mut fleet = Fleet::start(plan(3, 2).spares(1)).await;
    fleet.put_item("ticket", &json!({"total": 100_000, "buckets": 2})).await;
    let [mut quick, mut late] = [Consumer::default(), Consumer::default()];
    catch_up(&fleet, &mut late).await;
    sell_past_a_purge(&fleet).await;
    fleet.kill(3);
    sell_past_a_purge(&fleet).await;
    catch_up(&fleet, &mut quick).await;
    fleet.start_node(3);
    fleet.wait_ready().await;
    sell(&fleet).await;
    fleet.settle().await;
    assert!(fleet.metrics(3).await.sum("holdfast_events_holes_total", &[]) > 0.0);
    agree(&fleet, &mut quick).await;

    sell(&fleet).await;
    fleet.kill_all(&[1, 2, 3]);
    tear_files(&fleet, 3);
    [1, 2, 3].into_iter().for_each(|id| fleet.start_node(id));
    fleet.wait_ready().await;
    agree(&fleet, &mut quick).await;

    fleet.kill(2);
    let (operation, token) = fleet.begin("POST", "/admin/v1/nodes/2/replace").await;
    fleet.join(4, 1, &token.expect("a token")).await;
    fleet.done(operation).await;
    sell(&fleet).await;
    for consumer in [&mut quick, &mut late, &mut Consumer::default()] {
        agree(&fleet, consumer).await;
        assert!(consumer.events > 1_000 && consumer.snapshots == 0);
    }
    assert!(fleet.metrics(4).await.sum("holdfast_events_hops_total", &[]) > 0.0);
    assert!(warnings(&fleet, 1).await.contains("node 1 has older events"));
    assert!(!warnings(&fleet, 4).await.contains("events"));
}

#[tokio::test]
async fn cursor_expires_behind_the_size_limit_and_while_events_were_off() {
    let mut fleet = Fleet::start(plan(1, 1).set("events.bytes_max", 65_536)).await;
    fleet.put_units("ticket", 100_000).await;
    let mut consumer = Consumer::default();
    catch_up(&fleet, &mut consumer).await;
    for _ in 0..4 {
        sell(&fleet).await;
    }
    sell_past_a_purge(&fleet).await;
    assert!(fleet.metrics(1).await.sum("holdfast_events_file_bytes", &[]) <= 65_536.0);
    agree(&fleet, &mut consumer).await;
    assert_eq!(consumer.snapshots, 1);
    for (bytes_max, status) in [(0, 503), (65_536, 200)] {
        fleet.kill(1);
        fleet.set_on(1, "events.bytes_max", bytes_max);
        fleet.start_node(1);
        fleet.wait_ready().await;
        sell_past_a_purge(&fleet).await;
        assert_eq!(fleet.caller(1).get("/v1/events").await.expect("a response").status, status);
    }
    agree(&fleet, &mut consumer).await;
    assert_eq!(consumer.snapshots, 2);
}

/// A recovered cluster uses log indexes again, so an old cursor would skip new events.
#[tokio::test]
async fn cursor_from_before_a_recovery_leads_to_a_snapshot() {
    let mut fleet = Fleet::start(plan(3, 1)).await;
    fleet.put_units("ticket", 100_000).await;
    sell(&fleet).await;
    fleet.settle().await;
    fleet.kill(3);
    sell(&fleet).await;
    let mut consumer = Consumer::default();
    agree(&fleet, &mut consumer).await;
    fleet.kill_all(&[1, 2]);
    let [from, to] =
        [fleet.data_dir(3), fleet.dir().join("new")].map(|dir| dir.display().to_string());
    let recovered = fleet.recover(&[&from, "--to", &to, "--accept-loss", "--no-sales", "--yes"]);
    assert_eq!(recovered.code, Some(0), "{}", recovered.output());
    fleet.set_on(3, "node.data_dir", &to);
    fleet.start_node(3);
    fleet.wait_ready().await;
    assert_eq!(fleet.insist(3, "/v1/items/ticket/resume", "k", &json!({})).await.status, 200);
    agree(&fleet, &mut consumer).await;
    sell(&fleet).await;
    agree(&fleet, &mut consumer).await;
    assert_eq!(consumer.snapshots, 1);
}

#[tokio::test]
async fn follower_of_a_leader_without_a_quorum_sends_readers_away() {
    let mut fleet = Fleet::start(Plan::new(4, 1).calm()).await;
    let others = fleet.others(fleet.leader_of_shard(0).await.0);
    fleet.kill_all(&others[1..]);
    let read = fleet.caller(others[0]).get("/v1/events?wait_ms=10000").await.expect("a response");
    assert_eq!(read.slug(), "not-serving", "{}", read.text);
}
