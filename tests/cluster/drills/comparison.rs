//! The benchmarks that run several loads: `--against`, in turns, and `shop`, at falling rates.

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

/// A busy machine may reach no rate at all. The orders are audited in either case.
#[test]
fn shop_tries_falling_rates_and_audits_its_orders() {
    let line = "bench shop --cluster 1 --items 5 --connections 4 --duration 0.2 --json";
    let done = holdfast_with_cluster(&Vec::from_iter(line.split(' ')));
    if done.code != Some(0) {
        return assert!(done.output().contains("at any rate"), "{}", done.output());
    }
    let report: Value = serde_json::from_str(&done.stdout).expect("the output is JSON");
    let number = |name: &str| report[name].as_u64().expect("a number");
    assert!((10..=number("unpaced_orders_per_s")).contains(&number("orders_per_s")), "{report}");
    assert!(number("holds_looked_up") > 0 && report["order_ms"]["p50"].as_f64() < Some(50.0));
    assert_eq!(report["cpu_us_an_order_by_node"].as_array().map(Vec::len), Some(1), "{report}");
}
