//! `item import` and `item export` against a real ledger.

use std::io::Write;
use std::process::{Command, Stdio};

use serde_json::{Value, json};

use crate::with_ledger::{holdfast, json as run, shop};

/// Imports from stdin, expects an exit code, and returns the report.
fn import(url: &str, flags: &[&str], file: impl AsRef<[u8]>, code: i32) -> Value {
    let mut child = Command::new(env!("CARGO_BIN_EXE_holdfast"))
        .env_clear()
        .args(["item", "import", "-", "--json", "--url", url])
        .args(flags)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the binary runs");
    child.stdin.take().expect("a pipe").write_all(file.as_ref()).expect("the file is read");
    let output = child.wait_with_output().expect("the binary ends");
    let file = String::from_utf8_lossy(file.as_ref());
    assert_eq!(output.status.code(), Some(code), "{file:.200}: {output:?}");
    serde_json::from_slice(&output.stdout).expect("stdout is one JSON object")
}

fn export(url: &str, delimiter: &str) -> String {
    let output = holdfast(url, &format!("item export --delimiter {delimiter}"));
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).expect("UTF-8")
}

#[test]
fn sample_is_created_once_and_a_dry_run_creates_nothing() {
    let (url, sample) = (shop(), include_str!("../../examples/stock.csv"));
    assert_eq!(import(&url, &["--dry-run"], sample, 0)["created"], 5);
    assert_eq!(import(&url, &[], sample, 0)["created"], 5);
    assert_eq!(import(&url, &["--update"], sample, 0)["unchanged"], 5);
    assert_eq!(run(&url, "item get 00123", 0)["total"], 7);
    let item = run(&url, "item get concert-balcony", 0);
    assert_eq!(item["sale"]["opens_at"], "2026-12-01T09:00:00.000Z");
    assert_eq!(item["buyer_required"], true);
}

#[test]
fn every_way_to_save_a_list_gives_the_same_item() {
    let url = shop();
    run(&url, "item create é€ --total 1500", 0);
    let utf16 = |text: &str, order: fn(u16) -> [u8; 2]| -> Vec<u8> {
        text.encode_utf16().flat_map(order).collect()
    };
    let texts = [
        "\u{feff}Item;TOTAL\r\né€;1500,00\r\n",
        "Stock, May;\r;\ritem;total\r\r;\ré€;1 500",
        "item|total\né€|1.500000e+03",
        "sep=~\ntotal~item\n1.500,0~e\u{301}€\n",
        "item, total, note\n \"é€\" , 1500,\"two\n\"\"lines\"\"\"\nitem, total, note\n",
        "item\ttotal\tLimit per buyer\n=\"é€\"\t1'500\n",
    ];
    let encoded = [
        b"item,total\n\xe9\x80,1500,\n".to_vec(),
        utf16("\u{feff}item\ttotal\r\né€\t1500", u16::to_le_bytes),
        utf16("item,total\né€,1500", u16::to_be_bytes),
    ];
    for file in texts.map(Vec::from).into_iter().chain(encoded) {
        let report = import(&url, &[], &file, 0);
        assert_eq!([&report["unchanged"], &report["created"]], [1, 0], "{file:?}");
    }
}

#[test]
fn each_error_has_its_row_and_column_and_nothing_is_imported() {
    let rows = [
        ("a,1.500", "B", "ambiguous"),
        ("b,\"1,000\"", "B", "ambiguous"),
        ("c,1,500,,,", "B", "more cells"),
        ("d,-1", "B", "whole number"),
        ("e,1.5", "B", "whole number"),
        ("f,9007199254740992", "B", "whole number"),
        ("k,1.2E+06", "B", "rounded"),
        ("g,", "B", "empty"),
        ("good,1", "A", "already in row 4"),
        ("4.00638E+12,1", "A", "rounded"),
        ("Total,12", "A", "sums"),
        ("\u{1b}[2J,1", "A", "\\u{1b}"),
        ("h,1,9,5", "C", "at most max_ttl_ms"),
        ("i,1,,,\"open\nj,1", "E", "not closed"),
    ];
    let head = "Title\r\n\r\nitem,total,ttl_ms,max_ttl_ms,note\ngood,1,,,\"two\nlines\"\n\n";
    let url = shop();
    let report = import(&url, &[], head.to_owned() + &rows.map(|row| row.0).join("\n"), 2);
    for (at, (_, column, cause)) in rows.into_iter().enumerate() {
        let error = &report["errors"][at];
        assert!(error["row"] == at + 6 && error["column"] == column, "{at}: {report}");
        assert!(error["message"].as_str().is_some_and(|text| text.contains(cause)), "{error}");
    }
    run(&url, "item get good", 1);
}

#[test]
fn unusable_file_is_refused_with_the_cause() {
    let url = shop();
    for (file, cause) in [
        (&b""[..], "empty"),
        (b"PK\x03\x04", "workbook"),
        (b"sku,stock\na,1", "no header"),
        (b"item,total,Total\na,1,2", "twice"),
        (b"item,total\n\xc3\xa9,1\n\xe9,1", "line 3"),
        (b"\xff\xfea", "UTF-16"),
        (&[b','; 70_000], "64 KiB"),
    ] {
        let report = import(&url, &[], file, 2).to_string();
        assert!(report.contains(cause), "{cause}: {report}");
    }
}

#[test]
fn update_is_opt_in_and_keeps_rules_without_a_column() {
    let url = shop();
    let rules = "--limit-per-buyer 2 --buyer-required --ttl-ms 5000 --metadata a=b \
                 --closes-at 2999-01-01T00:00:00Z";
    let before = run(&url, &format!("item create x --total 5 {rules}"), 0);
    let report = import(&url, &[], "item,total\nx,9\nnew,1", 1);
    assert_eq!(report["rows"][0]["changes"], json!([{"field": "total", "from": 5, "to": 9}]));
    assert_eq!(report["created"], 1);
    assert_eq!(import(&url, &["--update", "--dry-run"], "item,total\nx,9", 0)["updated"], 1);
    assert_eq!(run(&url, "item get x", 0), before);
    for number in [9, 3] {
        import(&url, &["--update"], format!("item,total,max_extends\nx,{number},{number}"), 0);
        let after = run(&url, "item get x", 0);
        assert_eq!([&after["total"], &after["hold"]["max_extends"]], [number; 2]);
        for kept in ["/limit_per_buyer", "/buyer_required", "/hold/ttl_ms", "/metadata", "/sale"] {
            assert_eq!(after.pointer(kept), before.pointer(kept), "{kept}");
        }
    }
    let emptied = "item,total,limit_per_buyer,ttl_ms,closes_at\nx,3,,,";
    assert_eq!(import(&url, &["--update"], emptied, 0)["updated"], 1);
    assert_eq!(import(&url, &[], emptied, 0)["unchanged"], 1);
    assert_eq!(run(&url, "item get x", 0)["limit_per_buyer"], Value::Null);
}

#[test]
fn total_below_held_units_is_refused_and_changes_no_rule() {
    let url = shop();
    let before = run(&url, "item create x --total 5", 0);
    run(&url, "hold place x --quantity 3", 0);
    for flags in [&["--update", "--dry-run"][..], &["--update"]] {
        let report = import(&url, flags, "item,total,limit_per_buyer\nx,2,1\ny,1,", 1);
        assert_eq!([&report["refused"], &report["created"]], [1, 1]);
    }
    assert_eq!(run(&url, "item get x", 0), before);
}

#[test]
fn export_keeps_formulas_as_text_and_imports_as_itself() {
    let (url, copy) = (shop(), shop());
    let names = ["=1+1", "'=1+1", "'tis", "＠a", "00123", "1E+5", "total", "\"a,b;c\"", "=\"x\""];
    for name in names {
        run(&url, &format!("item create {name} --total 5 --metadata a=b;=1"), 0);
    }
    import(&copy, &[], export(&url, "comma"), 0);
    assert_eq!(run(&copy, "item export", 0), run(&url, "item export", 0));
    run(&url, "hold place =1+1 --quantity 2", 0);
    let text = export(&url, "comma");
    assert!(text.starts_with("\u{feff}item,total,available,held,sold,"), "{text}");
    assert!(text.contains("\n\"'=1+1\",5,3,2,0,") && !text.contains(";="), "{text}");
    for delimiter in ["comma", "semicolon", "tab"] {
        let report = import(&url, &["--update"], export(&url, delimiter), 0);
        assert!(report["unchanged"] == names.len() && report["notes"] == json!([]), "{report}");
    }
}

#[test]
fn export_lists_more_items_than_one_page() {
    let url = shop();
    let rows: Vec<_> = (0..1_001).map(|number| format!("i+{number},1")).collect();
    import(&url, &[], format!("item,total\n{}", rows.join("\n")), 0);
    assert_eq!(export(&url, "comma").lines().count(), 1 + rows.len());
}
