//! `item import` and `item export` against a real ledger.

use std::io::Write;
use std::net::TcpStream;
use std::process::{Command, Stdio};

use serde_json::{Value, json};

use crate::count_sheet::sheet_with;
use crate::scripted::{self, Scripted, problem};
use crate::shop_files::cause;
use crate::with_ledger::{holdfast, json as run, sell, shop};

/// Imports from stdin, expects an exit code, and returns the report.
pub(crate) fn import(url: &str, flags: &[&str], file: impl AsRef<[u8]>, code: i32) -> Value {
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

/// Checks that a finding of this kind stops an import before any write. Returns the report of the
/// import that accepts it.
#[track_caller]
pub(crate) fn import_despite(url: &str, kind: &str, flags: &[&str], file: &str) -> Value {
    let before = run(url, "item list", 0);
    let refusal = import(url, flags, file, 2);
    assert!(cause(&refusal).ends_with(&format!("add --accept {kind}")), "{file}: {refusal}");
    assert_eq!(run(url, "item list", 0), before, "{file}");
    import(url, &[flags, &["--accept", kind]].concat(), file, 0)
}

pub(crate) fn export(url: &str, delimiter: &str) -> String {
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
fn dry_run_and_import_both_refuse_a_new_item_named_with_dots() {
    let url = shop();
    for flags in [&["--dry-run"][..], &[]] {
        let report = import(&url, flags, "item,total\n..,3\n", 1);
        assert_eq!(report["refused"], 1, "{report}");
        assert!(report.to_string().contains("must not be `.` or `..`"), "{report}");
    }
}

/// A node that needed over 2 s for the concurrent rows imported none, whatever the timeout.
#[test]
fn longer_timeout_gives_a_slow_node_longer_attempts() {
    let node = Scripted::start((0..9).map(|_| problem(403, "forbidden")).collect());
    holdfast(&node.url(), "item import examples/stock.csv --timeout-ms 120000");
    let attempt_ms = node.got()[0].header("holdfast-deadline-ms").and_then(|ms| ms.parse().ok());
    assert!((Some(2_001)..=Some(24_000)).contains(&attempt_ms), "{attempt_ms:?}");
}

/// After a regroup, a node of 0.1.0 answers 404 for the adjustments of a moved item.
#[test]
fn new_total_gets_a_note_if_the_adjustments_are_not_found() {
    let ok = |body: Value| scripted::json(200, &body.to_string());
    let stock = json!({"item": "x", "total": 5, "available": 5, "held": 0, "sold": 0,
        "shipped": 0, "revision": 2, "state": "on-sale"});
    let page = json!({"items": [{"item": scripted::item(&json!({})), "availability": stock}]});
    let steps = vec![ok(json!({})), ok(page.clone()), ok(page)];
    let node = Scripted::start(steps.into_iter().chain([problem(404, "not-found")]).collect());
    let report = import(&node.url(), &[], "item,total\nx,9", 1);
    assert!(node.got()[3].line.contains("/x/adjustments"), "{:?}", node.got());
    assert!(report["notes"].to_string().contains("its total of 9 adds 4 units"), "{report}");
}

/// Each row used to take up to eight calls, and each item of an export or an audit one.
#[test]
fn rows_and_items_travel_many_to_a_request() {
    let url = shop();
    let file = |header: &str, cells: fn(usize) -> &'static str| {
        let rows = (0..250).map(|number| format!("sku-{number},{}\n", cells(number)));
        format!("{header}\n{}", String::from_iter(rows))
    };
    let created = file("item,total", |_| "10");
    let changed = file("item,total,limit_per_buyer", |number| ["5,2", "20,2"][number % 2]);
    assert_eq!(import(&url, &[], created, 0)["created"], 250);
    assert_eq!(import(&url, &["--update", "--dry-run"], &changed, 0)["updated"], 250);
    assert_eq!(import(&url, &["--update"], &changed, 0)["updated"], 250);
    let sheet = sheet_with(&url, &["4"; 250]);
    assert_eq!(import(&url, &["--count", "--dry-run"], sheet, 0)["counted"], 250);
    let exported = run(&url, "item export", 0);
    for item in exported["items"].as_array().expect("a list") {
        let number: usize = item["item"].as_str().expect("a name")[4..].parse().expect("a number");
        assert_eq!([&item["total"], &item["limit_per_buyer"]], [[5, 20][number % 2], 2], "{item}");
    }
    assert_eq!(run(&url, "audit", 0)["items"].as_array().map(Vec::len), Some(250));
    let calls = calls_so_far(&url);
    assert!((20..100).contains(&calls), "{calls} calls");
}

fn calls_so_far(url: &str) -> u64 {
    let address = url.trim_start_matches("http://");
    let mut node = TcpStream::connect(address).expect("the node");
    write!(node, "GET /metrics HTTP/1.0\r\nhost: {address}\r\n\r\n").expect("a request");
    let metrics = std::io::read_to_string(node).expect("the metrics");
    assert!(metrics.contains("holdfast_http_requests_total"), "{metrics}");
    let counts = metrics.lines().filter(|line| line.starts_with("holdfast_http_requests_total"));
    counts.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum::<f64>() as u64
}

/// A write that a leader's death has left unknown is compared again, and counts once.
#[test]
fn undecided_row_is_read_again_before_it_is_repeated() {
    let ok = |body: Value| scripted::json(200, &body.to_string());
    let page = |limit: u64| {
        let item = scripted::item(&json!({"limit_per_buyer": limit}));
        ok(json!({"items": [{"item": item}]}))
    };
    let unknown = json!({"status": 504, "problem": {"type": "/problems/outcome-unknown"}});
    let steps = vec![ok(json!({})), page(1), page(1), ok(json!({"results": [unknown]})), page(2)];
    let node = Scripted::start(steps);
    let report = import(&node.url(), &["--update"], "item,limit_per_buyer\nx,2", 0);
    assert_eq!([&report["updated"], &report["unchanged"]], [1, 0]);
    assert_eq!(node.got().iter().filter(|got| got.line.starts_with("POST")).count(), 1);
}

/// A stopped import said "0 updated" although a batch had lowered its totals.
#[test]
fn stopped_import_counts_the_rows_that_may_have_changed() {
    let ok = |body: Value| scripted::json(200, &body.to_string());
    let page = || ok(json!({"items": [{"item": scripted::item(&json!({"limit_per_buyer": 1}))}]}));
    let node = Scripted::start(vec![ok(json!({})), page(), page(), problem(403, "forbidden")]);
    let report = import(&node.url(), &["--update"], "item,limit_per_buyer\nx,2", 1);
    assert_eq!([&report["updated"], &report["remaining"], &report["in_doubt"]], [0, 1, 1]);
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
        "item,total\né€,１５００",
        "item|total\né€|1.500000e+03",
        "sep=~\ntotal~item\n1.500,0~e\u{301}€\n",
        "item, total, note\n \"é€\" , 1500,\"two\n\"\"lines\"\"\"\nitem, total, note\n",
        "item\ttotal\tLimit per buyer\n=\"é€\"\t1'500\n",
    ];
    let marked = utf16("\u{feff}item\ttotal\r\né€\t1500", u16::to_le_bytes);
    for file in texts.map(Vec::from).into_iter().chain([marked]) {
        let report = import(&url, &[], &file, 0);
        assert_eq!([&report["unchanged"], &report["created"]], [1, 0], "{file:?}");
    }
    for (encoding, file) in [
        ("windows-1252", b"item,total\n\xe9\x80,1500,\n".to_vec()),
        ("windows-1250", b"item,total\n\xe9\x80,1500,\n".to_vec()),
        ("utf-16be", utf16("item,total\né€,1500", u16::to_be_bytes)),
    ] {
        let report = import(&url, &["--encoding", encoding], &file, 0);
        assert_eq!([&report["unchanged"], &report["created"]], [1, 0], "{encoding}");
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
        (b"item,total\n\xe9,1", "--encoding windows-1252"),
        (b"i\0t\0e\0m\0", "--encoding"),
        (b"\xff\xfea", "UTF-16"),
        (&vec![b','; 5 << 20], "4 MiB"),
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
        run(&url, &format!("item create {name} --total 5 --metadata a=b;=1 --accept twins"), 0);
    }
    import_despite(&copy, "twins", &[], &export(&url, "comma"));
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

/// Returns a report's notes, one per line.
pub(crate) fn notes(report: &Value) -> String {
    let notes = report["notes"].as_array().expect("a list");
    notes.iter().filter_map(Value::as_str).collect::<Vec<_>>().join("\n")
}

#[test]
fn total_that_is_money_is_refused() {
    let url = shop();
    for file in [
        "Item,Qty,Price,Total\nmug,4,12.00,48.00",
        "Item,Qty,Unit price,Total\nmug,4,12,48\ncap,0,5,0\npin,7,1,7",
        "Item,Qty,Price,Total\nmug,3,3.33,10\ncap,1,9.99,9.99\npen,2,5,9",
        "Item;Stück;Einzelpreis;Total\nmug;100;12,50 €;1.250,00",
        "item,darab,ár,total\nmug,4,12.00,48.00",
        "item,sold,ticket,total\nmug,4,$12,48",
        "Item,Qty,Price,Tax,Total\nmug,4,12.50,20%,60.00",
        "item,total\nmug,$48",
    ] {
        let error = &import(&url, &[], file, 2)["errors"][0];
        let is_money = error["message"].as_str().is_some_and(|text| text.contains("is money"));
        assert!(is_money && error["row"] == 2 && error["field"] == "total", "{file}: {error}");
    }
    run(&url, "item get mug", 1);
}

#[test]
fn total_beside_prices_is_units_and_a_doubt_is_a_finding() {
    let url = shop();
    for (at, (file, finding, is_doubtful)) in [
        ("item,cases,per case,total\n@,4,12,48", Some("columns"), false),
        ("item,cases,per case,total\n@,4.00,12.00,48.00", Some("columns"), false),
        ("item,total,price,value\n@,48,2.50,120.00", None, false),
        ("item,total,price,reorder at\n@,48,12,4\n@a,50,12,4\n@b,9,2,4", None, false),
        ("item,qty,price,total\n@,48,1.00,48.00", None, false),
        ("item,price,total,available,held,sold\n@,12,48,44,0,4", Some("figures"), false),
        ("item,total,min qty,price\n@,48,1,48", None, false),
        ("item,price,total\n@,12.00,48.00", Some("columns"), true),
        ("item,qty,total\n@,4,48", Some("columns"), true),
    ]
    .into_iter()
    .enumerate()
    {
        let file = file.replace('@', &format!("i{at}"));
        let report = match finding {
            Some(kind) => import_despite(&url, kind, &[], &file),
            None => import(&url, &[], &file, 0),
        };
        assert_eq!(notes(&report).contains("number of units"), is_doubtful, "{file}: {report}");
        assert_eq!(run(&url, &format!("item get i{at}"), 0)["total"], 48, "{file}");
    }
}

#[test]
fn figures_that_disagree_are_a_finding_and_later_sales_are_not() {
    let url = shop();
    run(&url, "item create x --total 10", 0);
    let exported = export(&url, "comma");
    sell(&url, "x", 3);
    for file in [&exported, "item,total,available\nx,10,7", "item,total,sold\nx,10,3"] {
        assert_eq!(notes(&import(&url, &["--update"], file, 0)), "", "{file}");
    }
    for (file, note) in [
        (&*exported.replace(",10,10,", ",10,25,"), "row 2: \"x\" has 25 available, 0 held, 0 sold"),
        ("item,total,available\nx,10,4", "has 4 available, which does not fit a total of 10"),
        ("item,available,held,sold,limit_per_buyer\nx,9,0,3,", "does not fit a total of 10"),
        ("item,total,sold\nx,10,11", "has 11 sold"),
    ] {
        let report = import_despite(&url, "figures", &["--update"], file);
        assert!(report["unchanged"] == 1 && notes(&report).contains(note), "{file}: {report}");
    }
    let report = import(&url, &["--update"], "item,total,available\nx,10,-2", 0);
    let note = "row 2, column C: \"-2\" is ignored";
    assert!(report["unchanged"] == 1 && notes(&report).contains(note), "{report}");
}

#[test]
fn sold_units_that_would_go_on_sale_are_a_finding() {
    let (url, copy) = (shop(), shop());
    import(&url, &[], "item,total\nx,10\ny,5", 0);
    sell(&url, "x", 3);
    run(&url, "hold place x", 0);
    let exported = export(&url, "comma");
    assert_eq!(
        notes(&import_despite(&copy, "figures", &["--dry-run"], &exported)),
        "row 2: \"x\" has 3 sold and 1 held, but a new item has no holds: all 10 units go on \
         sale. To sell only the rest, write a total of 6 with none sold or held"
    );
    run(&copy, "item create x --total 6", 0);
    let report = import(&copy, &[], &exported, 1);
    assert!(notes(&report).contains("has 3 sold, but the item has sold 0"), "{report}");
    import_despite(&copy, "figures", &["--update", "--accept", "old-totals"], &exported);
    let again = import_despite(&copy, "figures", &[], &exported);
    assert!(notes(&again).contains("has 3 sold, but the item has sold 0"), "{again}");
}

#[test]
fn file_older_than_an_adjustment_is_a_finding() {
    let url = shop();
    run(&url, "item create x --total 10", 0);
    let exported = export(&url, "comma");
    run(&url, "item adjust x --delta -6 --reason damaged", 0);
    run(&url, "item adjust x --delta 1 --reason found", 0);
    let flags = ["--update", "--dry-run"];
    for (file, note) in [
        (&*exported, "(-6, \"damaged\"): its total of 10 adds 5 units"),
        ("item,total\nx,10", "(-6, \"damaged\"): its total of 10 adds 5 units"),
        (&exported.replace(",10,10,", ",12,10,"), "(-6, \"damaged\"): its total of 12 adds 7"),
        ("item,total\nx,4", "(+1, \"found\"): its total of 4 removes 1 unit."),
        ("item,total,available\nx,20,20", "may be from an older export"),
    ] {
        let noted = notes(&import_despite(&url, "old-totals", &flags, file));
        assert!(noted.contains(note), "{file}: {noted}");
    }
    let noted = |file: &str| notes(&import(&url, &flags, file, 0));
    assert_eq!(noted("item,total\nx,20"), "");
    assert!(!noted(&export(&url, "comma").replace(",5,5,", ",10,5,")).contains("older"));
}

#[test]
fn file_without_totals_changes_rules_and_creates_nothing() {
    let url = shop();
    run(&url, "item create x --total 4", 0);
    let file = "item,limit_per_buyer\nx,2\nnew,2";
    assert_eq!(import(&url, &[], file, 1)["different"], 1);
    let report = import(&url, &["--update"], file, 1);
    assert_eq!([&report["updated"], &report["refused"], &report["created"]], [1, 1, 0]);
    assert!(report["rows"][1]["reason"].to_string().contains("`total`"), "{report}");
    let item = run(&url, "item get x", 0);
    assert_eq!([&item["total"], &item["limit_per_buyer"]], [4, 2]);
    run(&url, "item get new", 1);
    for stock in ["Quantity", "stock", "totl", "total units"] {
        let report = import(&url, &["--update"], format!("item,{stock},limit_per_buyer\nx,9,2"), 2);
        assert!(report["errors"][0]["message"].to_string().contains("name it `total`"), "{report}");
    }
    let report = import(&url, &["--update"], "item,colour,limit_per_buyer\nx,red,2", 0);
    assert!(notes(&report).contains("no stock is changed"), "{report}");
}

#[test]
fn name_that_only_looks_like_another_is_a_finding() {
    let alike = [
        ("Mug", "mug"),
        ("tour shirt", "tour\u{a0} shirt"),
        ("gift-card", "Gift card"),
        ("a-b", "a–b"),
        ("cap", "\u{441}\u{430}p"),
        ("pin", "pin\u{200b}"),
        ("SKU7", "ＳＫＵ７"),
        ("K101", "K1O1"),
        ("Café", "Cafe"),
        ("Größe", "GrÃ¶ÃŸe"),
        ("Łódź", "?ód?"),
        ("00123", "123"),
        ("1.10", "1.1"),
        ("456", "456.0"),
        ("12345678901234567", "12345678901234500"),
        ("MARCH1", "1-Mar"),
        ("5-6", "6-May"),
        ("2027-01-04", "1/4/2027"),
    ];
    let distinct = [
        ("1-12", "11-2"),
        ("size S", "size M"),
        ("10", "100"),
        ("かき", "かぎ"),
        ("98765432109876541", "98765432109876542"),
    ];
    let url = shop();
    let (old, new): (Vec<_>, Vec<_>) = alike.into_iter().chain(distinct).unzip();
    let file = |names: &[&str]| format!("item,total\n{},1", names.join(",1\n"));
    assert_eq!(notes(&import(&url, &[], file(&old), 0)), "");
    let noted = notes(&import_despite(&url, "twins", &[], &file(&new)));
    assert_eq!(noted.lines().count(), alike.len(), "{noted}");
    for (note, (old, _)) in noted.lines().zip(alike) {
        assert!(note.contains(&format!("looks like the existing item {old:?}")), "{note}");
    }
    assert!(noted.contains("(U+0441 for U+0063)"), "{noted}");
    assert_eq!(notes(&import(&url, &[], file(&new), 0)), "");
    let twins = notes(&import_despite(&url, "twins", &[], &file(&["hat", "HAT"])));
    assert!(
        twins.starts_with("row 3: \"HAT\" is a new name that only looks like row 2's"),
        "{twins}"
    );
}

#[test]
fn time_with_a_space_before_its_zone_is_that_instant() {
    for time in [
        "2030-01-01 10:00:00 -0500",
        "2030-01-01 16:00:00 +01:00",
        "2030-01-01 15:00:00 UTC",
        "2030-01-01T15:00:00Z",
    ] {
        let url = shop();
        import(&url, &[], format!("item,total,opens_at\nx,1,{time}"), 0);
        assert_eq!(run(&url, "item get x", 0)["sale"]["opens_at"], "2030-01-01T15:00:00.000Z");
    }
    for time in ["2030-01-01 10:00:00", "2030-01-01 10:00:00 CST"] {
        import(&shop(), &[], format!("item,total,opens_at\nx,1,{time}"), 2);
    }
}
