//! All nodes run short of disk space or memory together, as equal machines do.

use serde_json::{Value, json};

use super::{HEALTHY, NOT_SERVING, until_status};
use crate::drills::disk::SmallDisk;
use crate::drills::memory_limit::{AMPLE, MemoryLimit, TINY};
use crate::harness::{Answer, Fleet, Plan, SOON, wait_for};
use crate::skip::skip;

const MIB: u64 = 1 << 20;
/// After so many grants in a row, a leader sends repeats to its gate like new orders.
const ORDERS_IN_ROW: usize = 70;
/// The life of an order that is paid late.
const BRIEF_MS: u64 = 1;
const MANIFEST: &str = include_str!("../../../../packaging/kubernetes.yaml");

#[tokio::test]
async fn three_short_disks_finish_paid_orders_and_status_names_the_space_that_ends_it() {
    let plan = Plan::new(3, 1)
        .set("peer.append_bytes_max", MIB / 4)
        .set("log.segment_bytes", MIB)
        .set("log.ballast_bytes", 8 * MIB);
    let mut fleet = Fleet::prepare(plan);
    let mount = |id| SmallDisk::mount(&fleet.data_dir(id), 64);
    let Some(disks) = fleet.ids().map(mount).collect::<Option<Vec<_>>>() else {
        return skip("the right to mount a tmpfs");
    };
    fleet.unite().await;
    begin_checkouts(&fleet).await;

    disks.iter().for_each(|disk| disk.fill(6 << 20));
    // A quarter more than two segments and the ballast, and twice the ballast.
    let findings = ["until more than 29 MiB are free", "its leader's disk is full"];
    until_status(&fleet, NOT_SERVING, &findings).await;
    for id in fleet.ids() {
        until_probe(&fleet, id, "/readyz", 503).await;
    }
    until_refused(&fleet, "overloaded").await;
    finish_checkouts(&fleet).await;

    let leader = fleet.leader_of("mug").await;
    fleet.kill(leader);
    fleet.start_node(leader);
    fleet.wait_up(leader).await;
    until_probe(&fleet, leader, "/readyz", 503).await;
    until_probes_of_manifest_pass(&fleet).await;
    pay(&fleet, leader, "order-9", &order()).await;

    for (id, disk) in fleet.ids().zip(&disks) {
        let free = fleet.metrics(id).await.sum("holdfast_disk_free_bytes", &[]) as u64;
        disk.free_more(30 * MIB - free);
    }
    until_status(&fleet, HEALTHY, &[]).await;
    assert_eq!(fleet.insist(1, "/v1/orders", "afterwards", &order()).await.status, 201);
    drop(fleet);
    drop(disks);
}

#[tokio::test]
async fn short_memory_finishes_paid_orders_and_fails_status_until_it_ends() {
    let mut fleet = Fleet::prepare(Plan::new(3, 1));
    let Some(limit) = MemoryLimit::unite(&mut fleet).await else { return };
    begin_checkouts(&fleet).await;

    limit.set(TINY);
    let findings = ["its memory is nearly full", "raise the limit", "leader's memory"];
    until_status(&fleet, NOT_SERVING, &findings).await;
    until_refused(&fleet, "not-serving").await;
    // `HoldfastSalesFailing` watches this counter.
    let mut shed = 0.0;
    for id in fleet.ids() {
        shed += fleet.metrics(id).await.sum("holdfast_shed_total", &[]);
    }
    assert!(shed >= 3.0, "{shed}");
    finish_checkouts(&fleet).await;
    for id in fleet.ids() {
        until_probe(&fleet, id, "/readyz", 200).await;
    }

    limit.set(AMPLE);
    until_status(&fleet, HEALTHY, &["nothing to act on"]).await;
    assert_eq!(fleet.insist(1, "/v1/orders", "afterwards", &order()).await.status, 201);
}

#[tokio::test]
async fn high_memory_is_only_a_note_if_the_limit_is_turned_off() {
    let mut fleet = Fleet::prepare(Plan::new(3, 1).set("memory.used_percent_max", 100));
    let Some(limit) = MemoryLimit::unite(&mut fleet).await else { return };
    fleet.put_units("mug", 1).await;
    limit.set(TINY);
    until_status(&fleet, HEALTHY, &["· node 2: its memory runs short", "raise the limit"]).await;
    assert_eq!(fleet.insist(1, "/v1/orders", "first", &order()).await.status, 201);
}

fn order() -> Value {
    json!({"buyer": "ann", "lines": [{"item": "mug", "quantity": 1}]})
}

fn order_with(member: &str, value: impl Into<Value>) -> Value {
    let mut order = order();
    order[member] = value.into();
    order
}

/// Places one order that expires at once, and many that stay held.
async fn begin_checkouts(fleet: &Fleet) {
    fleet.put_units("mug", 10_000).await;
    wait_for("an expired order", SOON, async || {
        let placed = fleet.insist(1, "/v1/orders", "late", &order_with("ttl_ms", BRIEF_MS)).await;
        if placed.status == 410 { Ok(()) } else { Err(placed.text) }
    })
    .await;
    for number in 0..ORDERS_IN_ROW {
        let placed = fleet.insist(1, "/v1/orders", &format!("order-{number}"), &order()).await;
        assert!(placed.status < 300, "{placed:?}");
    }
}

/// Ends checkouts through every node, each after the repeat of its order.
async fn finish_checkouts(fleet: &Fleet) {
    until_probes_of_manifest_pass(fleet).await;
    for id in fleet.ids() {
        pay(fleet, id, &format!("order-{id}"), &order()).await;
    }
    pay(fleet, 2, "order-0", &order_with("pay_within_ms", 600_000)).await;
    let mut late = order_with("ttl_ms", BRIEF_MS);
    late["reacquire"] = true.into();
    // The renewed order may be shown as expired again, and is then confirmed late.
    let renewed = fleet.insist(3, "/v1/orders", "late", &late).await;
    assert!(matches!(renewed.status, 200 | 201 | 410), "{renewed:?}");
    let id = renewed.body["id"].as_str().or(renewed.body["hold"]["id"].as_str()).expect("an id");
    let confirm = format!("/v1/orders/{id}/confirm");
    let paid = fleet.insist(3, &confirm, "paid", &json!({"reacquire": true})).await;
    assert_eq!(paid.text_of("state"), "sold", "{paid:?}");
}

async fn pay(fleet: &Fleet, node: usize, key: &str, order: &Value) {
    let found = fleet.insist(node, "/v1/orders", key, order).await;
    assert!(found.status < 300, "{key}: {found:?}");
    let confirm = format!("/v1/orders/{}/confirm", found.text_of("id"));
    let paid = fleet.insist(node, &confirm, "paid", &json!({})).await;
    assert_eq!(paid.text_of("state"), "sold", "{key}: {paid:?}");
}

/// Waits until every node refuses a new order with this problem.
async fn until_refused(fleet: &Fleet, slug: &str) {
    let mut attempts = 0;
    for id in fleet.ids() {
        wait_for(slug, SOON, async || {
            attempts += 1;
            let key = format!("new-{attempts}");
            let sent = fleet.caller(id).post("/v1/orders", &key, &order()).await;
            let is_refusal = |answer: &Answer| answer.status == 503 && answer.slug() == slug;
            if sent.as_ref().is_ok_and(is_refusal) { Ok(()) } else { Err(format!("{sent:?}")) }
        })
        .await;
    }
}

async fn until_probes_of_manifest_pass(fleet: &Fleet) {
    for probe in ["startupProbe:", "readinessProbe:", "livenessProbe:"] {
        let (_, rest) = MANIFEST.split_once(probe).expect("the probe");
        let (_, rest) = rest.split_once("path: ").expect("its path");
        let (path, _) = rest.split_once(',').expect("its port");
        for id in fleet.ids() {
            until_probe(fleet, id, path.trim_matches('"'), 200).await;
        }
    }
}

async fn until_probe(fleet: &Fleet, node: usize, path: &str, status: u16) {
    wait_for(&format!("{status} for {path} at node {node}"), SOON, async || {
        let probed = fleet.caller(node).get(path).await;
        let is_wanted = probed.as_ref().is_ok_and(|answer| answer.status == status);
        if is_wanted { Ok(()) } else { Err(format!("{probed:?}")) }
    })
    .await;
}
