//! The status command, the metrics and the log of real nodes.

use std::time::Duration;

use serde_json::{Value, json};

use crate::changes::clerk::{Clerk, swap};
use crate::harness::{Fleet, Plan, SOON, holdfast, pass, place_path, verb_path, wait_for};
use crate::orders::basket;

#[tokio::test]
async fn status_finds_the_members_in_a_directory_and_compares_their_timings() {
    let mut fleet = Fleet::start(Plan::new(3, 1)).await;
    fleet.kill_all(&[1, 3]);
    fleet.set_on(3, "raft.heartbeat_ms", 41);
    fleet.start_node(3);
    let alone = holdfast(&["status", "--url", &fleet.url(1)]);
    assert!(alone.code == Some(3) && alone.stderr.contains("--data-dir"), "{}", alone.output());
    fleet.wait_ready().await;
    let dir = fleet.data_dir(1).display().to_string();
    let text = holdfast(&["status", "--data-dir", &dir]).output();
    for expected in ["2 of 3 nodes answer", "DOWN", "raft.heartbeat_ms", "41 on node 3"] {
        assert!(text.contains(expected), "{expected}: {text}");
    }
}

#[tokio::test]
async fn status_shows_the_newest_backup_that_any_node_knows_of() {
    let fleet = Fleet::start(Plan::new(3, 1).calm()).await;
    let status = async |flags: &[&str]| {
        wait_for("nothing needs attention", SOON, async || {
            let done = holdfast(&[&["status", "--url", &fleet.url(1)], flags].concat());
            if done.code == Some(0) { Ok(done.stdout) } else { Err(done.output()) }
        })
        .await
    };
    assert!(status(&[]).await.contains("no backup is known"));
    let dir = fleet.dir().join("backups").display().to_string();
    for node in [3, 2] {
        let done = holdfast(&["backup", "--to", &dir, "--url", &fleet.url(node)]);
        assert_eq!(done.code, Some(0), "{}", done.output());
    }
    assert!(status(&[]).await.contains("last backup "));
    let shown: Value = serde_json::from_str(&status(&["--json"]).await).expect("JSON");
    let others = shown["views"].as_array().expect("a list").iter();
    let ages: Vec<_> = others.map(|view| view["backup_age_ms"].as_u64().expect("an age")).collect();
    assert_eq!(shown["backup_age_ms"].as_u64(), ages.into_iter().min());
}

#[tokio::test]
async fn single_node_has_a_fresh_quorum_and_a_histogram_of_syncs() {
    let fleet = Fleet::start(Plan::new(1, 1)).await;
    pass(Duration::from_millis(300)).await;
    wait_for("the quorum is fresh and every sync is counted", SOON, async || {
        let metrics = fleet.metrics(1).await;
        let syncs = metrics.sum("holdfast_log_syncs_total", &[]);
        let is_right = metrics.sum("holdfast_shard_quorum_age_seconds", &[]) == 0.0
            && metrics.sum("holdfast_log_sync_seconds_bucket", &["le=\"+Inf\""]) == syncs
            && metrics.sum("holdfast_log_sync_seconds_sum", &[]) > 0.0
            && metrics.sum("holdfast_log_sync_duration_seconds", &["quantile=\"1\""]) > 0.0;
        if is_right { Ok(()) } else { Err(metrics.0) }
    })
    .await;
}

#[tokio::test]
async fn metrics_and_status_show_resident_memory_and_its_limit() {
    let fleet = Fleet::start(Plan::new(1, 1).calm()).await;
    let metrics = fleet.metrics(1).await;
    let resident = metrics.sum("holdfast_memory_resident_bytes", &[]);
    let limit = metrics.sum("holdfast_memory_limit_bytes", &[]);
    assert!(1e6 < resident && resident < limit, "{resident} of {limit}");
    let shown = holdfast(&["status", "--url", &fleet.url(1)]).output();
    assert!(shown.contains("%) on node 1, the fullest"), "{shown}");
}

#[tokio::test]
async fn start_calls_a_checkpoint_damaged_only_when_it_was_finished() {
    let mut fleet = Fleet::start(Plan::new(1, 1).set("checkpoint.interval_ms", 3_600_000)).await;
    let shard = fleet.data_dir(1).join("shard-0");
    for is_sealed in [false, true] {
        fleet.kill(1);
        std::fs::create_dir_all(shard.join("a")).expect("a database");
        if is_sealed {
            std::fs::write(shard.join("a.seal"), "garbage").expect("a seal");
        }
        fleet.start_node(1);
        fleet.wait_ready().await;
        let log = fleet.stderr_of(1);
        assert_eq!(log.contains("damaged"), is_sealed, "{log}");
        assert!(is_sealed || log.contains("unfinished checkpoint"), "{log}");
    }
}

#[tokio::test]
async fn survivor_counts_each_paused_call_whether_it_led_or_followed() {
    for has_led in [false, true] {
        let mut fleet = Fleet::start(Plan::new(3, 1)).await;
        fleet.put_units("mug", 9).await;
        let order = Clerk::of(&fleet, "default").sell("o1", "mug").await;
        let path = |verb| verb_path(order["id"].as_str().expect("an id"), verb);
        fleet.settle().await;
        let leader = fleet.leader_of("mug").await;
        let survivor = if has_led { leader } else { fleet.others(leader)[0] };
        fleet.kill_all(&fleet.others(survivor));
        let paused =
            async || fleet.metrics(survivor).await.sum("holdfast_paused_refusals_total", &[]);
        for (path, body) in [
            ("/v1/orders".to_owned(), basket("o2", &["mug"])),
            (place_path("mug"), json!({"quantity": 1})),
            (path("confirm"), json!({})),
            (path("change"), swap("mug", "mug")),
            (path("ship"), json!({})),
            (path("return"), json!({})),
        ] {
            let mut attempt = 0;
            let before = wait_for(&path, SOON, async || {
                attempt += 1;
                let (before, key) = (paused().await, format!("k{attempt}"));
                match fleet.caller(survivor).post(&path, &key, &body).await {
                    Ok(answer) if answer.body["reason"] == "quorum-lost" => Ok(before),
                    other => Err(format!("{other:?}")),
                }
            })
            .await;
            assert!(paused().await > before, "{path}, has led: {has_led}");
        }
    }
}

#[tokio::test]
async fn new_line_of_a_change_counts_as_one_grant() {
    let fleet = Fleet::start(Plan::new(1, 1)).await;
    let clerk = Clerk::of(&fleet, "default");
    clerk.stock("mug=9 cap=9").await;
    let order = clerk.sell("o1", "mug").await;
    let grants = async || fleet.metrics(1).await.sum("holdfast_grants_total", &[]) as u64;
    let before = grants().await;
    for _ in 0..2 {
        clerk.act(&order, "change", "swap", swap("mug", "cap")).await;
        assert_eq!(grants().await, before + 1);
    }
}
