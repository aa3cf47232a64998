//! `item export --count` and `item import --count` against a real ledger.

use std::fs::File;
use std::time::{Duration, SystemTime};

use holdfast::client::{Client, ClientConfig};
use serde_json::{Value, json};

use crate::import::{import, notes};
use crate::scripted::{self, Scripted, json as answer, problem};
use crate::shop_files::{cause, sample, suggestions};
use crate::with_ledger::{holdfast, json as run, sell, shop};

const COUNT: &[&str] = &["--count"];

fn export(url: &str) -> String {
    let output = holdfast(url, "item export --count");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).expect("UTF-8")
}

/// Exports a sheet, and enters the counts into its first rows.
pub(crate) fn sheet_with(url: &str, counts: &[&str]) -> String {
    let sheet = export(url);
    let mut rows: Vec<Vec<_>> = sheet.lines().map(|line| line.split(',').collect()).collect();
    for (row, count) in rows[1..].iter_mut().zip(counts) {
        row[1] = count;
    }
    rows.iter().map(|row| row.join(",") + "\n").collect()
}

/// Sells units and ships them.
pub(crate) fn ship(url: &str, item: &str, quantity: u64) {
    let hold = run(url, &format!("hold place {item} --quantity {quantity}"), 0);
    let id = hold["id"].as_str().expect("an id");
    run(url, &format!("hold confirm {id}"), 0);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.expect("an event loop").block_on(async {
        let client = Client::new(ClientConfig::new([url])).expect("a client");
        let (path, body) = (format!("/v1/holds/{id}/ship"), json!({}));
        let sent = client.send(http::Method::POST, &path, Some(&body), None, client.deadline());
        sent.await.expect("the hold ships");
    });
}

fn stock(url: &str, item: &str) -> Value {
    run(url, &format!("item availability {item}"), 0)
}

#[test]
fn units_shipped_during_the_count_are_not_sold_again_and_a_repetition_changes_nothing() {
    let url = shop();
    import(&url, &[], "item,total\ncap,9\nmug,100", 0);
    ship(&url, "mug", 30);
    assert_eq!(export(&url), "item,on_hand,shipped,revision\n\"cap\",,0,1\n\"mug\",,30,1\n");
    let sheet = sheet_with(&url, &["9", "60"]);
    ship(&url, "mug", 2);
    assert_eq!(import(&url, &["--count", "--dry-run"], &sheet, 0)["counted"], 2);
    assert_eq!(stock(&url, "mug")["available"], 68);
    let report = import(&url, COUNT, &sheet, 0);
    assert_eq!(report["rows"][1]["changes"], json!([{"field": "on_hand", "from": null, "to": 58}]));
    assert_eq!(stock(&url, "mug")["available"], 58);
    ship(&url, "mug", 3);
    let again = import(&url, COUNT, &sheet, 0);
    assert_eq!([&again["counted"], &again["already_counted"]], [0, 2]);
    assert_eq!(import(&url, COUNT, export(&url), 0)["unchanged"], 2);
    assert_eq!(stock(&url, "mug")["on_hand"], 55);
    let history = run(&url, "item adjustments mug", 0);
    assert_eq!(history["adjustments"].as_array().map(Vec::len), Some(2), "{history}");
}

#[test]
fn recount_that_confirms_the_item_makes_the_first_sheet_stale() {
    let url = shop();
    run(&url, "item create mug --total 10", 0);
    import(&url, COUNT, sheet_with(&url, &["10"]), 0);
    let (first, recount) = (sheet_with(&url, &["12"]), sheet_with(&url, &["10"]));
    for flags in [&["--count", "--dry-run"], COUNT] {
        assert_eq!(import(&url, flags, &recount, 0)["unchanged"], 1);
    }
    assert_eq!(import(&url, COUNT, first, 1)["stale"], 1);
}

#[test]
fn rows_travel_together_and_alone_only_if_their_batch_fails() {
    let shelf = |item| {
        json!({"item": item, "on_hand": 5, "shipped": 0, "revision": 2, "short": 0, "total": 5,
            "available": 5, "held": 0, "sold": 0, "earmarked": 0, "in_transit": 0,
            "state": "on-sale"})
    };
    let ok = |body: Value| answer(200, &body.to_string());
    // The figures of the shelf are optional in an accepted count.
    let written = json!({"status": 200, "item": scripted::item(&json!({"item": "a"}))});
    let results = |list: Value| ok(json!({"results": list}));
    for (batches, alone) in [
        (vec![results(json!([written, written]))], 0),
        (vec![results(json!([written, {"status": 503}])), results(json!([written]))], 0),
        (vec![results(json!([{"status": 412}, written]))], 1),
        (vec![problem(413, "too-large")], 2),
    ] {
        let reading = |name| {
            let item = scripted::item(&json!({"item": name}));
            json!({"item": item, "availability": shelf(name)})
        };
        let page = || ok(json!({"items": [reading("a"), reading("b")]}));
        let mut steps = vec![ok(json!({})), page()];
        steps.extend(batches);
        // A page also passes for the answer to a single adjustment.
        steps.extend((0..4).map(|_| page()));
        let node = Scripted::start(steps);
        let report =
            import(&node.url(), COUNT, "item,on_hand,shipped,revision\na,4,0,2\nb,5,0,2", 0);
        assert_eq!([&report["counted"], &report["unchanged"]], [1, 1]);
        let got = node.got();
        assert_eq!(got[2].line, "POST /v1/adjustments:batch");
        assert_eq!(got.iter().filter(|it| it.line.ends_with("/adjustments")).count(), alone);
    }
}

#[test]
fn stale_unknown_and_uncountable_rows_are_listed_and_the_others_are_counted() {
    let url = shop();
    import(&url, &[], "item,total\na,5\nb,5\nc,5\nhall,0", 0);
    run(&url, "item sections hall --file examples/hall.json", 0);
    run(&url, "item create local --total 4 --region eu=2 --region us=2", 0);
    let sheet = sheet_with(&url, &["4", "4", "4", "3"]).replace("\"c\",4,0", "c,4,7");
    assert_eq!(sheet.lines().count(), 5, "{sheet}");
    let sheet = sheet + "gone,1,0,1\nhall,1,0,1\n";
    run(&url, "item adjust a --delta 20", 0);
    for flags in [&["--count", "--dry-run"], COUNT] {
        let report = import(&url, flags, &sheet, 1);
        let rows = report["rows"].as_array().expect("a list");
        let outcomes: Vec<_> = rows.iter().map(|row| &row["outcome"]).collect();
        assert_eq!(outcomes, ["stale", "counted", "refused", "counted", "unknown", "refused"]);
        assert!(cause(&report).contains("Export a new sheet"), "{report}");
    }
    let available = ["a", "b", "c", "local"].map(|item| stock(&url, item)["available"].clone());
    assert_eq!(available, [25, 4, 5, 3]);
}

#[test]
fn count_may_be_short_or_negative_and_an_empty_allowance_is_kept() {
    let url = shop();
    run(&url, "item create mug --total 10", 0);
    sell(&url, "mug", 6);
    run(&url, "hold place mug --quantity 2", 0);
    let count = |on_hand: &str, allowance: &str| {
        let revision = &stock(&url, "mug")["revision"];
        let row = format!("mug;{on_hand};0;{revision};{allowance}");
        import(&url, COUNT, format!("Item;On hand;Shipped;Revision;Allowance\n{row}"), 0)
    };
    let first = count("7", "");
    assert!(notes(&first).contains("has 6 units sold and not shipped"), "{first}");
    assert_eq!([&first["rows"][0]["short"], &stock(&url, "mug")["short"]], [1, 1]);
    assert_eq!(notes(&count("7", "50")), "");
    count("'-3", "");
    assert_eq!(count("－３", "")["unchanged"], 1);
    let mug = stock(&url, "mug");
    assert_eq!([&mug["on_hand"], &mug["allowance"], &mug["available"]], [-3, 50, 39]);
    assert_eq!(import(&url, COUNT, export(&url), 0)["unchanged"], 1);
}

#[test]
fn item_that_was_not_counted_needs_skip_invalid() {
    let url = shop();
    import(&url, &[], "item,total\na,5\nb,5", 0);
    assert!(notes(&import(&url, COUNT, "item,on_hand,shipped,revision", 0)).contains("no rows"));
    let sheet = sheet_with(&url, &["3"]);
    assert!(cause(&import(&url, &[], &sheet, 2)).contains("add --count"));
    assert_eq!(import(&url, COUNT, &sheet, 2)["errors"][0]["row"], 3);
    let report = import(&url, &["--count", "--skip-invalid"], &sheet, 0);
    assert_eq!([&report["counted"], &report["skipped"]], [1, 1]);
    assert_eq!(stock(&url, "b")["available"], 5);
}

#[test]
fn shops_file_is_counted_only_with_earlier_figures_or_an_explicit_statement() {
    let (url, dir) = (shop(), tempfile::tempdir().expect("a directory"));
    import(&url, &[], "item,total\nmug/berlin,99\nmug/leeds,99", 0);
    let before = dir.path().join("before.csv").display().to_string();
    assert!(holdfast(&url, &format!("item export --count {before}")).status.success());
    run(&url, "item create poster/berlin --total 99", 0);
    let file = sample("shopify-inventory");
    ship(&url, "mug/berlin", 2);
    let suggested = suggestions(&import(&url, COUNT, &file, 2)).remove(0);
    let count = |more: &[&str], code| {
        let flags: Vec<_> = suggested.iter().map(String::as_str).collect();
        import(&url, &[COUNT, &flags, more].concat(), &file, code)
    };
    assert!(cause(&count(&[], 2)).contains("sold a second time"));
    let report = count(&["--figures-from", &before], 1);
    assert_eq!([&report["counted"], &report["refused"], &report["skipped"]], [2, 1, 1]);
    assert_eq!(stock(&url, "mug/berlin")["on_hand"], 65);
    assert_eq!(count(&["--figures-from", &before], 1)["already_counted"], 2);
    let report = count(&["--nothing-moved"], 0);
    assert_eq!([&report["counted"], &report["unchanged"]], [2, 1]);
    assert_eq!(stock(&url, "mug/berlin")["on_hand"], 67);
    let both = import(&url, &["--count", "--nothing-moved"], export(&url), 2);
    assert!(cause(&both).contains("Leave the flag out"), "{both}");
}

#[test]
fn figures_from_after_the_count_are_refused_and_so_are_a_shops_own() {
    let (url, dir) = (shop(), tempfile::tempdir().expect("a directory"));
    run(&url, "item create a --total 9", 0);
    let [file, sheet] =
        ["shop.csv", "sheet.csv"].map(|it| dir.path().join(it).display().to_string());
    std::fs::write(&file, "SKU,Qty,Shipped,Revision\na,4,0,1").expect("a file");
    std::fs::write(&sheet, export(&url)).expect("a file");
    let date = |path: &str, seconds| {
        let time = SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
        File::open(path).and_then(|file| file.set_modified(time)).expect("a time");
    };
    let line = format!("item import --count {file} --column item=SKU --column total=Qty");
    assert!(cause(&run(&url, &line, 2)).contains("only the named columns"));
    let line = format!("{line} --figures-from {sheet}");
    date(&file, 2_000);
    assert!(cause(&run(&url, &line, 2)).contains("is newer than"));
    date(&sheet, 1_000);
    assert_eq!(run(&url, &line, 0)["counted"], 1);
}

#[test]
fn sheet_of_many_long_and_odd_names_imports_as_itself() {
    let url = shop();
    let long = (0..30).map(|number| format!("{}{number}", "é".repeat(60)));
    let odd = ["'=1+1", "a b", "a+b&item=c", "'total", "'007"].map(str::to_owned);
    let names: Vec<_> =
        (0..110).map(|number| format!("i{number}")).chain(long).chain(odd).collect();
    import(&url, &[], format!("item,total\n{},1", names.join(",1\n")), 0);
    assert_eq!(import(&url, COUNT, export(&url).replace(",,", ",4,"), 0)["counted"], names.len());
    assert_eq!(import(&url, COUNT, export(&url), 0)["unchanged"], names.len());
}
