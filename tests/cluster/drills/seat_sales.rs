//! The demo and the benchmarks of seats and carts, each of which verifies its own sale.

use serde_json::Value;

use crate::harness::holdfast_with_cluster;

fn run(line: &str) -> Value {
    let done = holdfast_with_cluster(&Vec::from_iter(line.split(' ').chain(["--json"])));
    assert_eq!(done.code, Some(0), "{line}: {}", done.output());
    serde_json::from_str(&done.stdout).expect("the output is JSON")
}

#[test]
fn demo_sells_every_seat_although_the_leader_is_killed() {
    let sale = &run("demo --seats --once --buyers 300")["sale"];
    assert!(sale["seats_sold"] == 504 && sale["killed_node"].is_u64(), "{sale}");
}

#[test]
fn benchmarks_of_seats_and_carts_pass_their_own_verdicts() {
    // The buyers of a race queue at once, which outlasts the usual timeout on a busy machine.
    let small = "--cluster 1 --duration 1 --warm-up 0 --connections 2 --total 2000 --buyers 500 \
        --timeout-ms 60000";
    let seats = run(&format!("bench seats {small} --batch 10 --only single,batches,map,race"));
    assert_eq!(seats["race"]["seats_with_one_buyer"], 100);
    let bytes = |name: &str| seats["map"][name]["bytes"].as_u64().expect("a size");
    assert!(bytes("changes") * 10 < bytes("whole") && bytes("whole") <= 24_000, "{seats}");
    let carts = run(&format!("bench carts {small}"));
    assert!(carts["single"]["carts"]["of_counted"].is_number(), "{carts}");
    let batched = run(&format!("bench carts {small} --only single --client-batching"));
    assert!(batched["single"]["carts"]["of_counted"].is_number(), "{batched}");
}
