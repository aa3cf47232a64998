//! Stock lists and tables for each kind of item.

use serde_json::{Value, json};

use crate::count_sheet::ship;
use crate::import::{export, import, notes};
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
    for (line, note) in [("item export", "paused or closed"), ("item export --count", "its parts")]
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
        ("plain", "on_hand", "was never counted"),
    ] {
        let report = import(&url, &["--update"], edited(&url, item, column, "200"), 0);
        assert!(notes(&report).contains(note), "{report}");
    }
    assert_eq!(run(&url, "item get shelf", 0)["on_hand"], 197);
    let elsewhere = import(&shop(), &["--dry-run"], edited(&url, "preorder", "total", "50"), 0);
    assert!(notes(&elsewhere).contains("0 on hand and an allowance of 50"), "{elsewhere}");
}
