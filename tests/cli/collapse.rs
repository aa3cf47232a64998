//! `item collapse`, the notes of the commands that spread an item, and a collapsed item's files.

use serde_json::{Value, json};

use crate::count_sheet::{sheet_with, ship};
use crate::dev::{DevNode, dev};
use crate::endings::stderr;
use crate::import::{export, import};
use crate::scripted::{Scripted, Step, json as answer, problem};
use crate::with_ledger::{holdfast, json as run, shop, shop_with_distant_regions};

const CREATE: &str =
    "item create x --total 40 --region eu=20:5 --region us=20:7 --local-regions=false";

pub(crate) fn with_node(test: impl FnOnce(&str)) {
    let tmp = tempfile::tempdir().expect("a directory");
    let mut node = DevNode::start(dev(tmp.path()).arg("--shop"));
    test(&node.line());
}

#[test]
fn collapse_shows_its_plan_brings_the_stock_home_and_can_be_repeated() {
    with_node(|url| {
        run(url, CREATE, 0);
        let has_quota = |_| run(url, "item layout x", 0)["buckets"][1]["available"] == 20;
        assert!((0..1_000).any(has_quota), "the stock reaches its region");
        let place = "hold place x --buyer ann --region us --quantity 2 --key k";
        let hold = run(url, place, 0);
        let plan = stderr(url, "item collapse x --dry-run", 0);
        let effects = ["held units (2 now)", "1 unpaid single hold (1 held", "early ticket"];
        for part in effects.into_iter().chain(["eu=5, us=7", "confirmed late", "final"]) {
            assert!(plan.contains(part), "{part}: {plan}");
        }
        assert_eq!(run(url, "item get x", 0)["collapsed"], Value::Null);
        for line in ["item collapse x --yes", "item collapse x", "item layout x"] {
            let buckets = &run(url, line, 0)["buckets"];
            let shown = [0, 1].map(|at| json!([buckets[at]["available"], buckets[at]["dormant"]]));
            assert_eq!(shown, [json!([38, null]), json!([0, true])], "{line}");
        }
        let chart = String::from_utf8(holdfast(url, "item layout x").stdout).expect("UTF-8");
        assert!(chart.contains("1 dormant") && !chart.contains("0 dormant"), "{chart}");
        assert_eq!(run(url, "item get x", 0)["layout"]["buckets"][1]["dormant"], true);
        assert_eq!(run(url, place, 0)["id"], hold["id"]);
        assert!(stderr(url, CREATE, 0).contains("is collapsed and has no floors"));
        assert_eq!(stderr(url, "item create set --total 1 --includes x", 0), "");
        for flags in ["eu=20:1", "eu=20:1 --dry-run", "eu=20 --set uk=0 --dry-run"] {
            let refusal = stderr(url, &format!("item regions x --set us=20 --set {flags}"), 1);
            assert!(refusal.contains("after a collapse"), "{refusal}");
        }
        assert_eq!(import(url, &["--update"], "item,total\nx,30", 0)["updated"], 1);
        let refusal = stderr(url, CREATE, 1);
        assert!(refusal.contains("is collapsed and has no floors"), "{refusal}");
        let refusal = stderr(url, "item adjust x --delta 1 --region us --protect", 1);
        assert!(refusal.contains("end with a collapse"), "{refusal}");
    });
}

#[test]
fn choice_of_an_item_with_several_buckets_says_how_to_order_it() {
    with_node(|url| {
        run(url, "item create x --total 10 --buckets 2", 0);
        run(url, "item create y --total 10", 0);
        let refusal = stderr(url, "order place --buyer ann --from x,y=1", 1);
        assert!(
            refusal.contains("cannot choose `x`") && refusal.contains("with `item`"),
            "{refusal}"
        );
        run(url, "order place --buyer ann --line x=1", 0);
    });
}

#[test]
fn collapsed_item_is_imported_exported_and_counted_like_any_other() {
    with_node(|url| {
        let file = "item,total,buckets\nx,40,4";
        assert!(import(url, &[], file, 0)["notes"].to_string().contains("item collapse"));
        (0..6).for_each(|_| ship(url, "x", 1));
        assert!(stderr(url, "item export --count", 0).contains("item collapse"));
        run(url, "item collapse x --yes", 0);
        for file in [file, "item,total,buckets\nx,40,1", &export(url, "comma")] {
            assert_eq!(import(url, &[], file, 0)["unchanged"], 1, "{file}");
        }
        assert_eq!(import(url, &["--count"], sheet_with(url, &["31"]), 0)["counted"], 1);
        let item = run(url, "item get x", 0);
        assert_eq!([&item["on_hand"], &item["shipped"], &item["total"]], [31, 6, 37]);
    });
}

/// Their lines went to the default region, where the buyer had the whole limit again.
#[test]
fn edit_change_and_exchange_keep_the_buyers_region() {
    with_node(|url| {
        run(url, &format!("{CREATE} --limit-per-buyer 2 --limit-per-region"), 0);
        run(url, "item create sock --total 9", 0);
        run(url, "item collapse x --yes", 0);
        run(url, "order place --buyer ann --reference o --region us --line x=1", 0);
        let edited = run(url, "order edit o --line x=2 --line sock=1", 0);
        assert_eq!([0, 1].map(|at| &edited["lines"][at]["region"]), ["us", "default"]);
        run(url, &format!("order confirm {}", edited["id"].as_str().expect("an id")), 0);
        for line in [
            "order change o --line x=1",
            "order change o --from x=1",
            "order exchange o --return x=1 --line x=2",
        ] {
            assert!(stderr(url, line, 1).contains("buyer-limit"), "{line}");
        }
        let changed = run(url, "order change o --return x=1 --line x=1 --region eu", 0);
        assert_eq!(changed["lines"][2]["region"], "eu");
    });
}

#[test]
fn spreading_and_its_refusals_name_the_collapse() {
    let url = shop_with_distant_regions();
    assert!(stderr(&url, CREATE, 0).contains("`holdfast item collapse x`"));
    assert_eq!(stderr(&url, "item create y --total 9", 0), "");
    assert!(stderr(&url, "item collapse y", 0).contains("nothing was changed"));
    let regions = "item regions y --set default=5 --set eu=4";
    for line in [&format!("{regions} --dry-run"), regions] {
        assert!(stderr(&url, line, 0).contains("`holdfast item collapse y`"), "{line}");
    }
    assert_eq!(stderr(&url, regions, 0), "");
    for line in [
        "item set x --limit-per-buyer 1 --waiting",
        "item adjust x --allowance 3 --if-match 1",
        "item move x y --quantity 1",
    ] {
        assert!(stderr(&url, line, 1).contains("collapse"), "{line}");
    }
    let count = "item count x --on-hand 9 --shipped 0 --if-match 1";
    assert!(stderr(&url, count, 1).contains("cluster upgrade"));
}

#[test]
fn region_that_stays_open_at_quota_0_is_named() {
    with_node(|url| {
        run(url, "item create x --total 9 --region eu=9 --region us=0", 0);
        let set = |us| stderr(url, &format!("item regions x --set eu=8 --set us={us}"), 0);
        assert_eq!([0, 1, 0].map(|us| set(us).contains("keeps selling")), [true, false, false]);
        assert_eq!(run(url, "item regions x", 0)["us"]["closed"], true);
    });
}

#[test]
fn closing_the_default_region_warns_of_requests_without_a_region() {
    with_node(|url| {
        run(url, "item create x --total 9 --region us=5 --region default=4", 0);
        let warns =
            |flags| stderr(url, &format!("item regions x {flags}"), 0).contains("no region");
        assert!(!warns("--set default=9 --set us=0 --dry-run"));
        assert!(warns("--set default=0 --set us=9 --dry-run"));
        assert!(warns("--set default=0 --set us=9"));
        assert!(stderr(url, "hold place x --buyer ann", 1).contains("region-closed"));
        assert!(!warns("--set default=1 --set us=8"));
        assert_eq!(run(url, "item regions x", 0)["default"]["closed"], false);
    });
}

#[test]
fn refused_transfer_names_the_limits_of_its_donor() {
    with_node(|url| {
        run(url, CREATE, 0);
        let refusal = stderr(url, "item transfer x --from 0 --to 1 --quantity 3", 1);
        assert!(refusal.contains("floor is 5, and its limit in transit 2."), "{refusal}");
    });
}

#[test]
fn collapse_succeeds_only_once_all_shards_know_and_the_stock_is_home() {
    let url = shop();
    let item = run(&url, CREATE, 0).to_string();
    let home = run(&url, "item layout x", 0);
    let layout = |in_transit: u64, dormant: u64| {
        let mut layout = home.clone();
        layout["in_transit"] = in_transit.into();
        layout["buckets"][1]["in_transit"] = in_transit.into();
        layout["buckets"][1]["available"] = dormant.into();
        answer(200, &layout.to_string())
    };
    let collapse = |steps: Vec<Step>, flags: &str, code| {
        let no_holds = || answer(200, r#"{"holds": []}"#);
        let plan = [layout(0, 9), answer(200, &item), no_holds(), no_holds()];
        let node = Scripted::start(plan.into_iter().chain(steps).collect());
        (stderr(&node.url(), &format!("item collapse x --yes{flags}"), code), node.got().len())
    };
    let election = || problem(503, "not-serving");
    let mut steps = vec![Step::Break, answer(202, &item), election(), answer(200, &item)];
    steps.extend([layout(0, 9), election(), layout(9, 0), layout(0, 0)]);
    assert_eq!(collapse(steps, "", 0).1, 12);
    let lagging = (0..99).map(|_| answer(202, &item)).collect();
    assert!(collapse(lagging, " --timeout-ms 1500", 3).0.contains("has not reached all"));
    let stuck = [answer(200, &item)].into_iter().chain((0..99).map(|_| layout(4, 0))).collect();
    assert!(collapse(stuck, " --timeout-ms 1500", 3).0.contains("still lacks 4"));
}
