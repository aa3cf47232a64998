//! Access control through founding, restarts, joins, recovery, outages and floods.

use std::cell::Cell;
use std::time::Duration;

use futures_util::future::{join, join_all};
use serde_json::json;
use tokio::time::Instant;

use crate::access::{
    OPERATOR, batch, call, everywhere, id_of, place, place_on, prepare, run, secured, shop,
};
use crate::harness::{Fleet, Plan, SOON, Sluices, pass, wait_for};

/// Polls a starting node without a token until it refuses. It must never serve the call.
async fn assert_closed(fleet: &Fleet, node: usize) {
    let answer = wait_for("a decision", SOON, async || {
        let sent = fleet.caller(node).get("/admin/v1/digest").await;
        sent.ok().filter(|answer| answer.status != 503).ok_or_else(String::new)
    });
    assert_eq!(answer.await.status, 401, "node {node}");
}

#[tokio::test]
async fn required_cluster_is_closed_while_founding_joining_restarting_and_recovered() {
    let mut fleet = prepare(Plan::new(1, 1).spares(1));
    fleet.set_on(1, "access.mode", "required");
    fleet.start_node(1);
    assert_closed(&fleet, 1).await;
    // A 401 would keep the clients of a wiped or removed node from trying another node.
    let stored = call("hft_0123456789_secret", "GET /v1/self").on(&mut fleet.caller(1)).await;
    assert_eq!((stored.status, stored.text_of("reason")), (503, "access-stale"));
    let dir = fleet.dir().display().to_string();
    let flags = format!("--shards 1 --plan {dir}/plan --token-file {dir}/operator");
    run(&fleet, &format!("cluster init --nodes {} {flags}", fleet.url(1)));
    let token = shop(&fleet, "shop", 5).await;
    fleet.kill(1);
    fleet.set_on(1, "access.mode", "open");
    fleet.start_node(1);
    assert_closed(&fleet, 1).await;
    fleet.wait_ready().await;

    let invite = call(OPERATOR, "POST /admin/v1/nodes").json(json!({}));
    let invited = invite.gets(202, &fleet, 1).await;
    fleet.join(2, 1, invited.text_of("token")).await;
    assert_closed(&fleet, 2).await;
    place(&token, "ann", "k").gets(201, &fleet, 2).await;

    fleet.kill_all(&[1, 2]);
    let (old, new) = (fleet.data_dir(1).display().to_string(), format!("{dir}/new"));
    let flags = ["--accept-loss", "--no-sales", "--yes", "--despite-majority"];
    let made = fleet.recover(&[&[&old, "--to", &new], &flags[..]].concat());
    assert_eq!(made.code, Some(0), "{}", made.output());
    fleet.set_on(1, "node.data_dir", new);
    fleet.start_node(1);
    assert_closed(&fleet, 1).await;
    let read = call(&token, "GET /v1/items/ticket");
    assert_eq!(read.gets(401, &fleet, 1).await.body["reason"], "suspended");
    run(&fleet, &format!("token resume {} --token-file {dir}/operator", id_of(&token)));
    read.gets(200, &fleet, 1).await;
}

#[tokio::test]
async fn restart_revives_neither_open_access_nor_a_revoked_token() {
    let mut fleet = prepare(Plan::new(3, 1));
    fleet.unite().await;
    fleet.kill(3);
    let token = shop(&fleet, "shop", 5).await;
    let leader = fleet.leader_of_shard(0).await.0;
    call("", "POST /admin/v1/shards/0/checkpoint").gets(200, &fleet, leader).await;
    let require = call(OPERATOR, "PUT /admin/v1/access").json(json!({"mode": "required"}));
    assert_eq!(require.gets(202, &fleet, 1).await.body["pending_nodes"], json!([3]));
    fleet.start_node(3);
    assert_closed(&fleet, 3).await;
    everywhere(&fleet, &format!("DELETE /admin/v1/tokens/{}", id_of(&token)), json!({})).await;
    // Without a quorum the node has only its checkpoint: open, and with the token active.
    fleet.kill_all(&[1, 2, 3]);
    fleet.start_node(leader);
    assert_closed(&fleet, leader).await;
    let refused = call(&token, "GET /v1/self").on(&mut fleet.caller(leader)).await;
    assert!(matches!(refused.text_of("reason"), "access-stale" | "revoked"), "{refused:?}");
    call(OPERATOR, "GET /admin/v1/cluster").gets(200, &fleet, leader).await;
}

#[tokio::test]
async fn node_that_requires_tokens_becomes_open_when_it_joins_an_open_cluster() {
    let mut fleet = Fleet::start(Plan::new(1, 1).spares(1)).await;
    fleet.set_on(2, "access.mode", "required");
    let (_, invitation) = fleet.begin("POST", "/admin/v1/nodes").await;
    fleet.join(2, 1, &invitation.expect("a token")).await;
    fleet.wait_ready().await;
    for node in [1, 2] {
        let status = call("", "GET /admin/v1/access").gets(200, &fleet, node).await;
        assert_eq!((status.text_of("mode"), status.number_of("revision")), ("open", 0));
    }
}

#[tokio::test]
async fn outage_of_shard_0_stops_neither_sales_nor_a_pause_and_loses_no_audit_record() {
    let (fleet, sluices) = Sluices::start(Plan::new(3, 2).by_item()).await;
    let created = run(&fleet, "token create --tenant default --scope sell,configure --name all");
    let (token, mut item) = (created.stdout.trim(), "a".to_owned());
    fleet.put_units(&item, 5).await;
    while fleet.shard_of(&item).await == 0 {
        item.push('a');
        fleet.put_units(&item, 5).await;
    }
    sluices.shut(0);
    pass(Duration::from_secs(10)).await;
    let hold = place_on(token, &item).json(json!({"quantity": 1}));
    for node in 1..=3 {
        hold.clone().key(&node.to_string()).gets(201, &fleet, node).await;
    }
    call(token, &format!("POST /v1/items/{item}/pause")).gets(200, &fleet, 1).await;
    sluices.open(0);
    wait_for("the record of the pause", SOON, async || {
        let log = call("", "GET /admin/v1/actions").to(&fleet, 2).await.text;
        if log.matches("/pause\",\"status\":200").count() == 1 { Ok(()) } else { Err(log) }
    })
    .await;
}

/// The flood is three times the queue, so without the share it would displace the other tenant.
#[tokio::test]
async fn flood_of_batches_from_one_tenant_refuses_nothing_of_another() {
    let plan = Plan::new(3, 1).calm().undisturbed().set("batch.queue_age_ms_max", 20_000);
    let fleet = secured(plan.set("batch.queue_max", 2_000)).await;
    let (loud, quiet) = (shop(&fleet, "a", 1 << 40).await, shop(&fleet, "b", 1_000).await);
    let (is_over, throttled) = (Cell::new(false), Cell::new(0));
    let p99 = async |round: &str| {
        let (mut callers, mut times) = ([1, 2, 3].map(|node| fleet.caller(node)), Vec::new());
        for n in 0..100 {
            let begun = Instant::now();
            let placed = place(&quiet, "ann", &format!("{round}{n}")).on(&mut callers[n % 3]).await;
            assert_eq!(placed.status, 201, "{placed:?}");
            times.push(begun.elapsed());
        }
        times.sort();
        times[98]
    };
    let flood = async |worker: usize| {
        let mut caller = fleet.caller(1 + worker % 3);
        for round in (0..).take_while(|_| !is_over.get()) {
            let batch = batch(&loud, "bot", &format!("{worker}-{round}"), 200);
            while batch.on(&mut caller).await.body["reason"] == "in-flight" {
                throttled.set(throttled.get() + 1);
                pass(Duration::from_millis(100)).await;
            }
        }
    };
    let alone = p99("alone").await;
    let measure = async {
        let beside = p99("beside").await;
        is_over.set(true);
        beside
    };
    let (beside, _) = join(measure, join_all((0..30).map(&flood))).await;
    println!("p99 alone {alone:?}, beside the flood {beside:?}");
    assert!(throttled.get() > 0, "the flood never reached its share");
}
