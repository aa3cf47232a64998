//! `holdfast bench --against`: two workloads in turns, each on a cluster of its own.

use serde_json::Value;

use crate::harness::holdfast_with_cluster;

#[test]
fn comparison_reports_a_ratio_and_refuses_workloads_without_a_rate() {
    let small = ["--cluster", "1", "--duration", "1", "--warm-up", "0.1", "--connections", "2"];
    let compare = |first: &[&str], against: &str| {
        holdfast_with_cluster(&[&["bench", "--json", "--against", against], first, &small].concat())
    };
    let done = compare(&["--dashboards", "20"], "batch --batch 10 --connections 1");
    assert_eq!(done.code, Some(0), "{}", done.output());
    let report: Value = serde_json::from_str(&done.stdout).expect("the output is JSON");
    assert!(report["turns"] == 4 && report["ratio"].as_f64() > Some(0.0), "{report}");
    assert!(report["what"].as_str().is_some_and(|what| what.contains("20 dashboards")));
    for (against, cause) in [
        ("unary --itmes 3", "--itmes"),
        ("restart", "compares two of"),
        ("--duration 9", "outside"),
    ] {
        let refused = compare(&[], against);
        assert!(
            refused.code == Some(2) && refused.output().contains(cause),
            "{}",
            refused.output()
        );
    }
}
