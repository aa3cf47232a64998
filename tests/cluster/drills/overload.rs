//! A short form of `bench overload`. It checks recovery and safety, and never a rate.

use serde_json::Value;

use crate::harness::holdfast_with_machine;

/// The command fails if the units do not add up, a sale is missing, or a shed order has a hold.
/// Buyers retry for ten seconds, so two calm phases come before the one that is judged.
fn expect_recovery(flags: &str) {
    let line = format!(
        "bench overload --cluster 3 --starve 1 --loads 3,0.2,0.2,0.2 --duration 6 --warm-up 1 \
         --set http.threads=1 --json {flags}"
    );
    let done = holdfast_with_machine(&Vec::from_iter(line.split_whitespace()));
    assert_eq!(done.code, Some(0), "{}", done.output());
    let report: Value = serde_json::from_str(&done.stdout).expect("the output is JSON");
    let last = &report["phases"][3];
    assert!(last["paid"].as_u64() > Some(0), "{report}");
    assert_eq!(last["paid_unconfirmed"], 0, "{report}");
    assert_eq!(last["gave_up"], 0, "{report}");
}

#[test]
fn cluster_sells_again_after_a_rush() {
    expect_recovery("--connections 1500");
}

#[test]
fn cluster_with_tls_sells_again_after_a_rush_and_the_loss_of_its_leader() {
    // The handshakes of more callers would overload the load's own core, in a debug build.
    expect_recovery("--tls --kill-leader --connections 400");
}
