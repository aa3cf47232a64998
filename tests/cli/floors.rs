//! The commands say when a floor does not cover what their user expects.

use serde_json::{Value, json};

use crate::collapse::with_node;
use crate::endings::stderr;
use crate::with_ledger::{holdfast, json as run};

fn free_units(layout: &Value) -> Value {
    json!(["eu", "us"].map(|region| &layout["regions"][region]["available"]))
}

#[test]
fn change_of_regions_ends_with_the_stock_at_the_floors_or_says_what_they_lack() {
    with_node(|url| {
        run(
            url,
            "item create x --total 40 --region eu=20:20 --region us=20:20 --local-regions=false",
            0,
        );
        assert_eq!(free_units(&run(url, "item layout x", 0)), json!([20, 20]));
        let moved = run(url, "item regions x --set eu=35:35 --set us=5:5", 0);
        assert_eq!(free_units(&moved), json!([35, 5]));

        run(url, "item regions x --set eu=25:0 --set us=15:0", 0);
        run(url, "hold place x --buyer ann --region eu --quantity 30", 0);
        let warning = stderr(url, "item regions x --set eu=25:0 --set us=15:15", 0);
        assert!(warning.contains(r#""us" is not filled yet: it lacks 5 of 15"#), "{warning}");
        let regions = run(url, "item regions x", 0);
        assert_eq!(json!([regions["eu"]["unfilled"], regions["us"]["unfilled"]]), json!([null, 5]));
        let table = String::from_utf8(holdfast(url, "item regions x").stdout).expect("UTF-8");
        assert!(table.contains("floor unfilled"), "{table}");
    });
}

#[test]
fn delivery_says_that_the_floor_does_not_cover_it_unless_it_is_protected() {
    with_node(|url| {
        run(url, "item create x --total 20 --region eu=10:10 --region us=10:10 --local-regions", 0);
        let deliver = "item adjust x --delta 10 --region us --reason van";
        assert_eq!(stderr(url, &format!("{deliver} --protect"), 0), "");
        let warning = stderr(url, deliver, 0);
        assert!(warning.contains("stays at 20") && warning.contains("--protect"), "{warning}");
        let removal = "item adjust x --delta -1 --region us --reason wet --protect";
        assert!(stderr(url, removal, 2).contains("positive"));
    });
}

#[test]
fn recorded_sale_without_a_region_says_where_it_was_booked() {
    with_node(|url| {
        run(url, "item create x --total 20 --region eu=10 --region us=10 --local-regions", 0);
        run(url, "item pause x", 0);
        let record = "sales record x --buyer ann --quantity 1 --key";
        assert!(stderr(url, &format!("{record} k1"), 0).contains(r#"booked to "eu""#));
        assert!(!stderr(url, &format!("{record} k2 --region us"), 0).contains("booked to"));
    });
}

#[test]
fn bundle_without_its_parts_regions_gets_a_warning_and_the_commands_that_mend_it() {
    with_node(|url| {
        run(url, "item create x --total 20 --region eu=10:10 --region us=10:10 --local-regions", 0);
        let warning = stderr(url, "item create kit --total 9 --includes x", 0);
        assert!(warning.contains(r#"default region "eu" for every buyer"#), "{warning}");
        let commands = warning.lines().filter_map(|line| line.trim().strip_prefix("holdfast "));
        let outputs = Vec::from_iter(commands.map(|command| stderr(url, command, 0)));
        assert!(outputs.len() == 2 && !outputs[1].contains("warning"), "{outputs:?}");
        let order = run(url, "order place --buyer ann --region us --line kit=1", 0);
        assert_eq!(order["lines"][1]["region"], "us");

        let regions = "item regions kit --set default=9 --set eu=0 --set us=0 --set uk=0";
        let warning = stderr(url, regions, 0);
        assert!(warning.contains(r#"for buyers in "uk""#), "{warning}");
    });
}

#[test]
fn new_regions_of_a_part_name_the_bundles_that_lack_them() {
    with_node(|url| {
        run(url, "item create x --total 20 --local-regions", 0);
        assert_eq!(stderr(url, "item create kit --total 9 --includes x", 0), "");
        let warning = stderr(url, "item regions x --set default=10:10 --set us=10:10", 0);
        assert!(warning.contains("item regions kit --set default=9 --set"), "{warning}");
    });
}
