//! The benchmarks that compare loads or sell orders: `--against`, `shop` and `rush`.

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
        ("shop --items 2", "at least 3"),
        ("batch --client-unbatched", "works with"),
        ("batch --orders --cluster 1", "--orders works with"),
        ("rush --kill-leader --cluster 1", "takes neither"),
    ] {
        let refused = compare(&[], against);
        assert!(
            refused.code == Some(2) && refused.output().contains(cause),
            "{}",
            refused.output()
        );
    }
}

#[test]
fn shop_takes_turns_with_and_without_the_client_and_its_batching() {
    let small = "shop --cluster 1 --items 5 --connections 8";
    for (first, second, named) in [
        ("--client-batching", "--client-unbatched", "without batching"),
        ("--token", "--homes item --client-batching", "carts"),
    ] {
        let line = format!("bench {small} {first} --duration 0.5 --warm-up 0 --json");
        let against = format!("{small} {second}");
        let words = Vec::from_iter(line.split(' ').chain(["--against", against.as_str()]));
        let done = holdfast_with_cluster(&words);
        assert_eq!(done.code, Some(0), "{}", done.output());
        let report: Value = serde_json::from_str(&done.stdout).expect("the output is JSON");
        assert!(report["what"].as_str().is_some_and(|it| it.contains("/v1/orders")), "{report}");
        assert!(report["against"].as_str().is_some_and(|it| it.contains(named)), "{report}");
        for rate in ["decisions_per_s", "against_per_s"] {
            assert!(report[rate].as_u64() > Some(0), "{report}");
        }
    }
}

/// Returns the rate and the percentage in time of each trial that `bench shop` has printed.
fn trials(output: &str) -> Vec<(u64, f64)> {
    let trial = |line: &str| {
        let (rate, rest) = line.split_once(" orders/s for ")?;
        let share = rest.split_once(": ")?.1.split_once(" % within 50 ms")?.0;
        Some((rate.parse().ok()?, share.parse().ok()?))
    };
    output.lines().filter_map(trial).collect()
}

/// A busy machine may reach no rate at all, so the verdict is checked against the trials.
#[test]
fn shop_tries_falling_rates_and_audits_its_orders() {
    let line = "bench shop --cluster 1 --items 5 --connections 4 --duration 0.2 --rate 40 --json";
    let done = holdfast_with_cluster(&Vec::from_iter(line.split(' ')));
    let (output, trials) = (done.output(), trials(&done.stderr));
    let &(last_rate, last_share) = trials.last().expect(&output);
    assert!(trials[0].0 <= 40 && last_rate >= 10, "{output}");
    for ((rate, share), (next, _)) in trials.iter().zip(&trials[1..]) {
        assert!(if *share >= 99.0 { next == rate } else { next < rate }, "{output}");
    }
    if last_share < 99.0 {
        assert!(last_rate < 12 && output.contains("at any rate"), "{output}");
        return assert_ne!(done.code, Some(0));
    }
    assert_eq!(done.code, Some(0), "{output}");
    let report: Value = serde_json::from_str(&done.stdout).expect("the output is JSON");
    assert!(report["orders_per_s"] == last_rate && report["holds_looked_up"].as_u64() > Some(0));
    let unpaced = report["unpaced_orders_per_s"].as_u64().expect("a number");
    assert!(last_rate <= unpaced.max(10), "{report}");
    assert!(report["order_ms"]["p50"].as_f64() < Some(50.0), "{report}");
    assert_eq!(report["cpu_us_an_order_by_node"].as_array().map(Vec::len), Some(1), "{report}");
}

/// Returns the output of a small benchmark that succeeds.
fn bench(flags: &str) -> String {
    let line = format!("bench {flags} --cluster 1 --connections 4 --warm-up 0");
    let done = holdfast_with_cluster(&Vec::from_iter(line.split(' ')));
    assert_eq!(done.code, Some(0), "{}", done.output());
    done.stdout
}

fn figures(flags: &str) -> Value {
    serde_json::from_str(&bench(&format!("{flags} --json"))).expect("the output is JSON")
}

#[test]
fn rush_sells_every_unit_and_its_losers_write_no_entries() {
    let report = figures("rush --buyers 2000 --total 20");
    let refused = report["refused"].as_object().expect("reasons").values();
    assert!(refused.filter_map(Value::as_u64).sum::<u64>() >= 1_980, "{report}");
    assert!(report["granted"] == 20 && report["holds_looked_up"] == 20, "{report}");
    assert!(report["entries"].as_f64().is_some_and(|entries| entries < 100.0), "{report}");
    assert!(report["sold_out_after_ms"].is_number() && report["memory_left_bytes"][0].is_number());
}

#[test]
fn rush_on_buckets_reports_the_busiest_thread_within_its_node() {
    let report = figures("rush --buyers 300 --buckets 2 --regions 2");
    assert!(report["sold_out_after_ms"].is_null(), "units are left: {report}");
    let us = |part| report[format!("cpu_us_a_unit_{part}")].as_f64().expect("a time");
    assert!(0.0 < us("busiest_thread") && us("busiest_thread") <= us("busiest_node"), "{report}");
    assert_eq!(us("busiest_node"), us("all_nodes"));
}

#[test]
fn tables_have_words_and_units_instead_of_keys() {
    for (flags, words) in [
        ("unary --orders", " µs a unit"),
        ("sold-out --orders", "refused: sold-out"),
        ("events", " events/s"),
        ("carts --only confirm", "confirm: a cart, p50"),
    ] {
        let table = bench(&format!("{flags} --duration 1"));
        assert!(table.contains(words) && !table.contains('_'), "{table}");
    }
}
