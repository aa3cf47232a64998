//! A node as its supervisor and its balancer see it: limits, loading, failing and stopping.

use std::fs;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use serde_json::json;
use tokio::net::TcpStream;

use crate::harness::{Answer, Caller, Fleet, Plan, SOON, wait_for};

fn small_segments(nodes: usize) -> Plan {
    Plan::new(nodes, 1).set("log.segment_bytes", 1 << 20).set("peer.append_bytes_max", 1 << 18)
}

/// Polls a path of node 1 until it answers with this status.
async fn until_status(fleet: &Fleet, path: &str, status: u16) -> Answer {
    wait_for(path, SOON, async || match fleet.caller(1).get(path).await {
        Ok(answer) if answer.status == status => Ok(answer),
        other => Err(format!("{other:?}")),
    })
    .await
}

/// Appends more than 2 MiB to the log: a segment and its spare.
async fn lengthen_log(caller: &mut Caller) {
    for round in 0..560 {
        let body = json!({"total": 1, "metadata": {"padding": format!("{round:04000}")}});
        let put = async || match caller.send("PUT", "/v1/items/filler", &[], Some(&body)).await {
            Ok(answer) if answer.status < 300 => Ok(()),
            other => Err(format!("{other:?}")),
        };
        wait_for("the item is redefined", SOON, put).await;
    }
}

#[tokio::test]
async fn silent_clients_cannot_take_the_descriptors_of_the_log() {
    let mut fleet = Fleet::prepare(small_segments(1).set("http.header_timeout_ms", 600_000));
    fleet.limit_open_files(1, (64, 400));
    fleet.set_on(1, "http.threads", 1);
    fleet.unite().await;
    let log = fleet.stderr_of(1);
    assert!(log.contains("http.connections_max is lowered"), "{log}");
    assert!(log.contains("the limit of open files is 400"), "the soft limit was raised: {log}");
    let mut caller = fleet.caller(1);
    caller.get("/livez").await.expect("an answer");
    let mut silent = Vec::new();
    for _ in 0..420 {
        silent.push(TcpStream::connect(fleet.http(1)).await.expect("the backlog has room"));
    }
    // Each is turned away, or closed to make room for a later one.
    let ends = silent.iter().map(|stream| stream.readable());
    let mut ends = FuturesUnordered::from_iter(ends).skip(200);
    let ended = tokio::time::timeout(SOON, ends.next()).await.expect("the node keeps too many");
    ended.expect("there are more").expect("a socket");
    drop(ends);
    lengthen_log(&mut caller).await;
    drop(silent);
    fleet.wait_ready().await;
    assert!(!fleet.stderr_of(1).contains("Too many open files"));
}

#[tokio::test]
async fn node_with_too_few_descriptors_refuses_to_start_and_names_the_limit() {
    let mut fleet = Fleet::prepare(Plan::new(1, 1));
    fleet.limit_open_files(1, (64, 64));
    let (status, log) = fleet.start_refused(1).await;
    assert_eq!(status.code(), Some(3));
    assert!(log.contains("open files is 64") && log.contains("ulimit -n"), "{log}");
}

#[tokio::test]
async fn read_error_of_the_log_ends_the_process() {
    let plan = small_segments(3).set("log.memory_tail_bytes", 1 << 20);
    let mut fleet = Fleet::start(plan.set("checkpoint.interval_ms", 86_400_000)).await;
    fleet.kill(3);
    lengthen_log(&mut fleet.caller(1)).await;
    // Node 1 alone has the entries that node 3 lacks, and must read the oldest from its disk.
    fleet.kill(2);
    let files = fs::read_dir(fleet.data_dir(1).join("log")).expect("a log");
    let oldest = files.map(|file| file.expect("a file").path()).min().expect("a segment");
    fs::write(oldest, []).expect("the segment is emptied");
    fleet.start_node(3);
    assert_eq!(fleet.wait_exit(1, SOON).await.code(), Some(3));
    assert!(fleet.stderr_of(1).contains("the replica of shard 0 has stopped"));
}

/// Starts node 1 with a pipe in the place of a checkpoint's seal, so that opening it never ends.
fn start_loading_for_ever(fleet: &mut Fleet) {
    let pipe = fleet.dir().join("pipe");
    let made = std::process::Command::new("mkfifo").arg(&pipe).status();
    assert!(made.expect("mkfifo runs").success());
    fs::rename(pipe, fleet.data_dir(1).join("shard-0/a.seal")).expect("the shard has a directory");
    fleet.start_node(1);
}

#[tokio::test]
async fn loading_node_is_alive_but_not_ready_and_stops_on_sigterm() {
    let mut fleet = Fleet::start(Plan::new(1, 1)).await;
    fleet.kill(1);
    start_loading_for_ever(&mut fleet);
    until_status(&fleet, "/livez", 200).await;
    assert!(until_status(&fleet, "/readyz", 503).await.text.contains("loading"));
    let refused = fleet.caller(1).place("ticket", "k", &json!({"quantity": 1})).await;
    let refused = refused.expect("an answer");
    assert_eq!((refused.status, refused.slug()), (503, "not-serving"));
    fleet.terminate(1);
    assert!(fleet.wait_exit(1, SOON).await.success());
}

#[tokio::test]
async fn loading_node_names_its_reason_and_keeps_the_phrase_for_older_commands() {
    let mut fleet = Fleet::start(Plan::new(1, 1)).await;
    fleet.kill(1);
    start_loading_for_ever(&mut fleet);
    let refused = until_status(&fleet, "/v1/items", 503).await;
    assert_eq!(refused.text_of("reason"), "loading");
    assert!(refused.text_of("detail").contains("is loading its data"), "{}", refused.text);
}

#[tokio::test]
async fn recovery_counts_a_loading_node_as_running() {
    let mut fleet = Fleet::start(Plan::new(3, 1)).await;
    fleet.settle().await;
    fleet.kill_all(&[1, 2, 3]);
    start_loading_for_ever(&mut fleet);
    until_status(&fleet, "/livez", 200).await;
    let [from, to] =
        [fleet.data_dir(2), fleet.dir().join("new")].map(|dir| dir.display().to_string());
    let refused = fleet.recover(&[&from, "--to", &to, "--accept-loss", "--no-sales", "--yes"]);
    assert_eq!(refused.code, Some(2), "{}", refused.output());
    assert!(refused.stderr.contains("is loading its data"), "{}", refused.output());
}

#[tokio::test]
async fn node_sells_with_readyz_at_503_during_the_stop_delay() {
    let mut fleet = Fleet::prepare(Plan::new(1, 1));
    fleet.environment_on(1, "HOLDFAST_STOP_DELAY_MS", 600_000);
    fleet.unite().await;
    fleet.put_units("ticket", 1).await;
    fleet.terminate(1);
    assert!(until_status(&fleet, "/readyz", 503).await.text.contains("stopping"));
    until_status(&fleet, "/livez", 200).await;
    let granted = fleet.place(1, "ticket", "k", &json!({"quantity": 1})).await;
    assert_eq!((granted.status / 100, granted.header("connection")), (2, Some("close")));
    fleet.terminate(1);
    assert_eq!(fleet.wait_exit(1, SOON).await.code(), Some(130));
}

#[tokio::test]
async fn node_exits_in_order_after_the_stop_delay() {
    let mut fleet = Fleet::prepare(Plan::new(1, 1));
    fleet.start_node_with(1, &["--stop-delay-ms=100".to_owned()]);
    fleet.wait_up(1).await;
    fleet.terminate(1);
    assert!(fleet.wait_exit(1, SOON).await.success());
}
