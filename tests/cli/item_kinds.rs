//! Stock lists and tables for each kind of item.

use serde_json::{Value, json};

use crate::count_sheet::ship;
use crate::import::{export, import, import_despite, notes};
use crate::shop_files::totals;
use crate::with_ledger::{holdfast, json as run, sell, shop};

/// Serves one item of each kind.
fn every_kind() -> String {
    let url = shop();
    for line in [
        "item create plain --total 10",
        "item create preorder --total 0",
        "item adjust preorder --allowance 50 --if-match 1",
        "item create safety --total 10",
        "item adjust safety --allowance -2 --if-match 1",
        "item create shelf --total 0",
        "item adjust shelf --on-hand 10 --shipped 0 --if-match 1",
        "item create short --total 10",
        "item create bundle --total 100 --includes plain=2",
        "item create regions --total 4 --region eu=2 --region us=2",
        "item create hall --total 0",
    ] {
        run(&url, line, 0);
    }
    let hall = tempfile::NamedTempFile::new().expect("a file");
    let sections = json!([{"section": "s", "rows": [{"numbers": [1, 4]}]}]);
    std::fs::write(&hall, sections.to_string()).expect("it is written");
    run(&url, &format!("item sections hall --file {}", hall.path().display()), 0);
    run(&url, "unit block hall s.1", 0);
    ship(&url, "shelf", 3);
    sell(&url, "short", 6);
    run(&url, "item adjust short --on-hand 4 --shipped 0 --if-match 1", 0);
    url
}

/// Returns the export's header and one of its rows, with a new value in one column.
fn edited(url: &str, item: &str, column: &str, value: &str) -> String {
    let text = export(url, "comma");
    let header = text.lines().next().expect("a header");
    let row = text.lines().find(|row| row.starts_with(&format!("{item:?},"))).expect("a row");
    let cells = header.split(',').zip(row.split(','));
    let cells: Vec<_> =
        cells.map(|(name, cell)| if name == column { value } else { cell }).collect();
    format!("{header}\n{}", cells.join(","))
}

#[test]
fn lists_show_why_a_total_is_not_on_the_shelf_or_not_for_sale() {
    let url = every_kind();
    let list = run(&url, "item export", 0);
    let figures = |item: &str| -> Value {
        let row = list["items"].as_array().expect("a list").iter().find(|it| it["item"] == item);
        let names = ["total", "available", "on_hand", "allowance", "earmarked", "limited_by"];
        names.iter().map(|name| row.expect("a row")[name].clone()).collect()
    };
    assert_eq!(figures("preorder"), json!([50, 50, 0, 50, null, null]));
    assert_eq!(figures("safety"), json!([8, 8, 10, -2, null, null]));
    assert_eq!(figures("shelf"), json!([10, 7, 7, 0, null, null]));
    assert_eq!(figures("bundle"), json!([100, 5, null, null, null, "plain"]));
    assert_eq!(figures("hall"), json!([4, 3, null, null, 1, null]));
    let table = String::from_utf8(holdfast(&url, "item stock hall bundle").stdout).expect("UTF-8");
    assert!(table.contains("earmarked") && table.contains("plain"), "{table}");
    run(&url, "item pause plain", 0);
    for (line, note) in [("item export", "holdfast_omitted"), ("item export --count", "its parts")]
    {
        assert!(String::from_utf8_lossy(&holdfast(&url, line).stderr).contains(note), "{line}");
    }
}

#[test]
fn unchanged_export_changes_nothing_and_has_no_note_even_after_a_shipment() {
    let url = every_kind();
    let exported = export(&url, "comma");
    ship(&url, "shelf", 1);
    let mut before = run(&url, "item list", 0);
    let report = import(&url, &["--update"], exported, 0);
    assert!(report["unchanged"] == 8 && report["notes"] == json!([]), "{report}");
    let sheet = holdfast(&url, "item export --count").stdout;
    assert_eq!(import(&url, &["--count", "--skip-invalid"], sheet, 0)["unchanged"], 4);
    let items = before["items"].as_array_mut().expect("a list");
    for counted in items.iter_mut().filter(|item| item["on_hand"].is_number()) {
        counted["revision"] = counted["revision"].as_u64().map(|revision| revision + 1).into();
    }
    assert_eq!(run(&url, "item list", 0), before);
}

#[test]
fn edit_that_has_no_single_meaning_is_refused_also_in_a_dry_run() {
    let url = every_kind();
    let before = run(&url, "item list", 0);
    for (item, column, why) in [
        ("preorder", "total", "would rewrite the shelf"),
        ("safety", "total", "would rewrite the shelf"),
        ("short", "total", "would undo that count"),
        ("hall", "total", "its sections set its total"),
        ("regions", "total", "several regions"),
        ("preorder", "allowance", "was edited or is old"),
        ("shelf", "on_hand", "was edited or is old"),
    ] {
        for flags in [&["--update", "--dry-run"][..], &["--update"]] {
            let report = import(&url, flags, edited(&url, item, column, "60"), 1);
            assert!(report["rows"][0]["reason"].to_string().contains(why), "{report}");
            assert!(!notes(&report).contains("number of units"), "{report}");
        }
    }
    assert_eq!(run(&url, "item list", 0), before);
}

#[test]
fn edit_whose_effect_depends_on_the_kind_gets_a_note() {
    let url = every_kind();
    for (item, column, note) in [
        ("shelf", "total", "takes its on_hand from 7 to 197"),
        ("bundle", "total", "its part \"plain\" allows 5"),
    ] {
        let report = import(&url, &["--update"], edited(&url, item, column, "200"), 0);
        assert!(notes(&report).contains(note), "{report}");
    }
    assert_eq!(run(&url, "item get shelf", 0)["on_hand"], 197);
    let uncounted = edited(&url, "plain", "on_hand", "200");
    let report = import_despite(&url, "figures", &["--update"], &uncounted);
    assert!(notes(&report).contains("was never counted"), "{report}");
    let preorder = edited(&url, "preorder", "total", "50");
    let elsewhere = import_despite(&shop(), "figures", &["--dry-run"], &preorder);
    assert!(notes(&elsewhere).contains("0 on hand and an allowance of 50"), "{elsewhere}");
}

/// Closed items and bundles went freely on sale in the second shop.
#[test]
fn exported_item_arrives_elsewhere_as_it_was_or_not_at_all() {
    let (url, copy) = (shop(), shop());
    for line in [
        "item create plain --total 10",
        "item create bundle --total 100 --includes plain=2",
        "item create closed --total 5",
        "item close closed --yes",
        "item create paused --total 5",
        "item pause paused",
        "item create queue --total 5 --limit-per-buyer 1 --waiting",
        "item create regional --total 4 --region eu=2 --region us=2",
        "item create seats --total 0",
        "item sections seats --file examples/hall.json",
    ] {
        run(&url, line, 0);
    }
    let exported = export(&url, "comma");
    for flags in [&["--dry-run"][..], &[]] {
        let report = import(&copy, flags, &exported, 1);
        assert_eq!([&report["created"], &report["refused"]], [1, 6], "{report}");
        let lacking = ["parts", "closed", "paused", "waiting", "regions", "sections"];
        for (row, lacking) in report["rows"].as_array().expect("a list").iter().zip(lacking) {
            assert!(row["reason"].to_string().contains(&format!("({lacking})")), "{row}");
        }
    }
    assert_eq!(totals(&copy), "plain=10");

    run(&copy, "item create bundle --total 0 --includes plain=2", 0);
    assert_eq!(import(&copy, &["--update"], &exported, 1)["updated"], 1);
    assert_eq!(run(&copy, "item availability bundle", 0)["available"], 5);
    import(&copy, &[], edited(&url, "closed", "holdfast_omitted", ""), 0);
    assert_eq!(totals(&copy), "bundle=100 closed=5 plain=10");
}
