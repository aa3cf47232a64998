//! A real node with a wrong wall clock, set by libfaketime. Without that library the tests report
//! that they were skipped.
//!
//! Covers these faults of other systems:
//! - A clock set back freezes nothing (etcd-io/etcd #12291).

use crate::harness::{Buying, Clock, Fleet, Plan, SOON, holdfast, seed, wait_for};
use serde_json::Value;

async fn leads_anything(fleet: &Fleet, node: usize) -> bool {
    for shard in 0..2 {
        if fleet.leader_of_shard(shard).await.0 == node {
            return true;
        }
    }
    false
}

/// Every status report shows the wrong clock. Covers etcd-io/etcd #12291.
#[tokio::test]
async fn node_with_a_wrong_clock_does_not_lead_and_reports_it() {
    let seed = seed();
    let plan = Plan::new(3, 2).by_item().set("clock.offset_ms_max", 1_500);
    let Some((fleet, clocks)) = Clock::for_each_node(plan).await else { return };
    fleet.put_units("ticket", 1_000_000).await;
    let buying = Buying::start("ticket", fleet.all_http(), 8, seed);
    buying.wait_grants(30).await;
    let leader = fleet.leader_of("ticket").await;
    // An offset within the bound has no effect. The clock is then set back by an hour.
    clocks[leader - 1].set(1);
    buying.wait_grants(30).await;
    assert!(!fleet.stderr_of(leader).contains("its clock is"), "{}", fleet.stderr_of(leader));
    clocks[leader - 1].set(-3_600);
    let answer = wait_for("it says so in /readyz", SOON, async || {
        match fleet.caller(leader).get("/readyz?verbose").await {
            Ok(ready) if ready.status == 503 && ready.text.contains("its clock is") => Ok(ready),
            other => Err(format!("{other:?}")),
        }
    })
    .await;
    println!("{}", answer.text);
    assert!(answer.text.contains("more than 1500 ms") && answer.text.contains("chronyc makestep"));
    wait_for("it leads nothing", SOON, async || {
        if leads_anything(&fleet, leader).await { Err("it leads".to_owned()) } else { Ok(()) }
    })
    .await;
    let metrics = fleet.metrics(leader).await;
    assert_eq!(metrics.sum("holdfast_clock_wild", &[]), 1.0);
    assert_eq!(metrics.sum("holdfast_abstains", &[]), 1.0);
    assert!(metrics.sum("holdfast_clock_offset_seconds", &["peer="]) > 3_600.0);
    fleet.wait_logged(leader, "set the clock right", 1).await;
    buying.wait_grants(30).await;

    // Another node reports the offset too.
    let other = fleet.others(leader)[0];
    let people = holdfast(&["status", "--url", &fleet.url(other)]);
    println!("{}", people.output());
    assert_eq!(people.code, Some(4), "{}", people.output());
    let warning = format!("node {leader}: its clock is more than 1500 ms");
    assert!(people.stdout.contains(&warning), "{}", people.stdout);
    let programs = holdfast(&["status", "--json", "--url", &fleet.url(other)]);
    let view: Value = serde_json::from_str(&programs.stdout).expect("JSON");
    let node = &view["nodes"][leader - 1];
    let offset = node["clock_offset_ms"].as_i64().expect("an offset");
    assert!((-3_610_000..=-3_590_000).contains(&offset), "{offset}");

    clocks[leader - 1].set(0);
    wait_for("it stands again", SOON, async || {
        let status = holdfast(&["status", "--url", &fleet.url(other)]);
        if status.code == Some(0) { Ok(()) } else { Err(status.output()) }
    })
    .await;
    let records = buying.finish().await;
    println!("{} holds; {:?}", records.kept.len(), records.problems);
    records.verify(&fleet, "ticket").await;
}
