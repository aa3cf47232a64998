//! `item receive` and `item move`, against a real ledger.

use holdfast::client::{Client, ClientConfig, ItemDelta, JointAdjustment};
use serde_json::json;

use crate::import::{import, import_despite, notes};
use crate::scripted::{self, Scripted};
use crate::stock::{sell, text};
use crate::with_ledger::{json as run, shop};

fn empty_shelves() -> String {
    let url = shop();
    for item in ["mug", "cup"] {
        run(&url, &format!("item create {item} --total 0"), 0);
    }
    url
}

fn totals(url: &str) -> [u64; 2] {
    let total = |item| run(url, &format!("item get {item}"), 0)["total"].as_u64().expect("units");
    ["mug", "cup"].map(total)
}

/// Receives a note. `flags` begins with its number.
pub(crate) fn receive(url: &str, note: &str, flags: &str, code: i32) -> String {
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, note).expect("written");
    text(url, &format!("item receive {} --number {flags}", file.path().display()), code)
}

/// Runs the command that a message advises, as a shell would.
pub(crate) fn follow(url: &str, message: &str) {
    let advised = message.lines().find_map(|line| line.split_once("run: holdfast "));
    let script = format!("\"$0\" {} --url {url}", advised.expect(message).1);
    let mut shell = std::process::Command::new("sh");
    shell.args(["-c", &script, env!("CARGO_BIN_EXE_holdfast")]).env_remove("HOLDFAST_TENANT");
    assert!(shell.output().expect("it runs").status.success(), "{script}");
}

#[test]
fn spellings_of_a_number_share_their_booking_and_their_key() {
    // With different keys, two simultaneous runs both received the note.
    let url = empty_shelves();
    for numbers in [
        ["Ü1", "ü1", "U\u{308}1"],
        ["Straße1", "STRASSE1", "STRAẞE1"],
        ["İzmir1", "izmir1", "İZMİR1"],
        ["Işık1", "IŞIK1", "ışık1"],
    ] {
        receive(&url, "item,qty\nmug,2\n", numbers[0], 0);
        let keys = numbers.map(|number| {
            let advice = receive(&url, "item,qty\nmug,1\n", number, 1);
            advice.split_once("--key ").expect(&advice).1.to_owned()
        });
        assert!(keys.iter().all(|key| *key == keys[0]), "{keys:?}");
    }
    assert_eq!(totals(&url), [8, 0]);
    assert_eq!(holdfast_ledger::fold_reason("DN \u{a0}7"), "dn 7");
}

#[test]
fn note_acts_once_however_it_is_saved() {
    let (url, note) = (empty_shelves(), "item,quantity\nmug,1200\ncup,3\n");
    receive(&url, note, "№1 --dry-run", 0);
    assert_eq!(totals(&url), [0, 0]);
    assert!(!receive(&url, note, "№1", 0).contains("already"));
    for (again, flags) in [
        ("\u{feff}Lieferschein 1\r\n\r\nArt.-Nr.;Menge\r\ncup;3,00\r\nmug;1.200,00\r\n", ""),
        ("SKU,Qty ordered,Qty delivered\nmug,9,1000\ncup,9,3\nmug,9,200\njug,9,0\n", ""),
        ("item,quantity,status\nmug,1000,0\nmug,200,1\ncup,3,0\n", ""),
        ("Ref,Qty,Broken\nmug,1201,1\ncup,3,\n", " --column item=Ref --subtract Broken"),
        ("item,qty,counted\nmug,1200,\ncup,4,3\nThanks!,,\n", " --prefer counted --skip-invalid"),
    ] {
        assert!(receive(&url, again, &format!("№1{flags}"), 0).contains("already"), "{again}");
    }
    assert!(receive(&url, "item,qty\nmug,1200\ncup,4\n", "№1", 1).contains("row 3"));
    assert_eq!(totals(&url), [1200, 3]);
    receive(&url, note, "№2", 0);
    assert_eq!(totals(&url), [2400, 6]);
}

#[test]
fn note_is_recognised_without_its_key() {
    let url = empty_shelves();
    follow(&url, "run: holdfast item adjust mug --delta 2 --reason 'delivery 7'");
    assert!(receive(&url, "item,qty\nmug,2\n", "7", 0).contains("already"));
    assert!(receive(&url, "item,qty\nmug,2\ncup,1\n", "7", 1).contains("row 3"));
    assert_eq!(totals(&url), [2, 0]);
}

#[test]
fn node_that_cannot_search_by_reason_is_read_beyond_the_date_of_the_note() {
    let page = |year: u32, reason: &str, cursor: Option<&str>| {
        let entry =
            json!({"at": format!("{year}-01-01T00:00:00.000Z"), "delta": 2, "reason": reason});
        scripted::json(200, &json!({"adjustments": [entry], "next_cursor": cursor}).to_string())
    };
    for (status, slug) in [(400, "malformed"), (501, "not-implemented")] {
        let node = Scripted::start(vec![
            scripted::json(200, "{}"),
            scripted::json(200, &scripted::item(&json!({})).to_string()),
            scripted::problem(status, slug),
            page(2016, "delivery 7", None),
            page(2025, "found", Some("2")),
            page(2020, "found", Some("1")),
            page(2016, "delivery 7", None),
        ]);
        assert!(
            receive(&node.url(), "item,qty\nx,2\n", "7 --date 2026-01-01", 0).contains("already")
        );
        assert!(node.got()[2].line.ends_with("reason=delivery%207"), "{:?}", node.got());
    }
}

#[test]
fn doubtful_note_adds_nothing() {
    let url = empty_shelves();
    run(&url, "item create full --total 9007199254740991 --accept barcodes", 0);
    let long = String::from_iter((0..251).map(|at| format!("sku{at},1\n")));
    for (note, code, words) in [
        ("item,qty\nmug,1\nMug,1\n", 1, "row 3"),
        ("item,qty\nmug,1\n\nfull,1\n", 1, "row 4"),
        ("item,qty,received\nmug,5,4\n", 2, "--column quantity=received"),
        ("Item,SKU,Qty\n1,mug,5\n", 2, "--column item=SKU"),
        ("item,on_hand,shipped,revision\nmug,5,4,1\n", 2, "item import"),
        ("item,qty,short\nmug,5,-1\n", 2, "without its sign"),
        ("item,total\nmug,5\n", 2, "no header"),
        ("item,qty\nmug,5\nmug,-1\n", 2, "negative"),
        ("item,qty\nmug,4006381333931\n", 2, "barcode"),
        ("item;qty\nmug;1.200\n", 2, "--decimal-mark"),
        ("item,qty\nmug,0\n", 2, "no units"),
        (&format!("item,qty\n{long}"), 2, "250"),
    ] {
        let message = receive(&url, note, "1", code);
        assert!(message.contains(words), "{note}: {message}");
    }
    assert_eq!(totals(&url), [0, 0]);
}

#[test]
fn move_takes_only_free_units_and_keeps_the_sum() {
    let url = empty_shelves();
    run(&url, "item adjust mug --on-hand 5 --shipped 0 --if-match 1", 0);
    sell(&url, "mug --quantity 3");
    assert!(text(&url, "item move mug cup --quantity 3", 1).contains("stock-committed"));
    text(&url, "item move mug jug --quantity 1", 1);
    text(&url, "item move mug mug --quantity 1", 2);
    let line = "item move mug cup --quantity 2 --key van";
    assert_eq!(run(&url, line, 0)["items"][1]["available"], json!(2));
    assert!(text(&url, line, 0).contains("already"));
    assert_eq!(totals(&url), [3, 2]);
}

#[test]
fn column_that_could_change_a_row_needs_a_flag() {
    let url = empty_shelves();
    for item in ["mug/a", "mug/b"] {
        run(&url, &format!("item create {item} --total 0"), 0);
    }
    for (note, flags, result) in [
        ("SKU,Quantity,Backorder\nmug,10,4", "--subtract Backorder", "6 units of 1"),
        ("SKU,Quantity,Backorder\nmug,10,4", "--column quantity=Quantity", "10 units of 1"),
        ("Artikel;Menge;Restmenge\ncup;1;0\nmug;10;4", "--subtract Restmenge", "7 units of 2"),
        ("SKU,Qty,B/O\nmug,10,yes", "--column quantity=Qty", "10 units of 1"),
        ("SKU,Shipped,QtyDamaged\nmug,10,1", "--subtract QtyDamaged", "9 units of 1"),
        ("SKU,Qty,Accepted\nmug,10,8", "--prefer Accepted", "8 units of 1"),
        ("SKU,Qty,Pack size\nmug,2,6", "--column quantity=Qty", "2 units of 1"),
        ("SKU,Qty,Unit\nmug,2,Box", "--column quantity=Qty", "2 units of 1"),
        ("SKU,Qty,UOM\nmug,2,PK6", "--column quantity=Qty", "2 units of 1"),
        ("SKU,Qty,Status\nmug,2,backordered", "--column quantity=Qty", "2 units of 1"),
        ("SKU,Qty,Damaged\nmug,10,-4", "--subtract Damaged", "not subtracted"),
        ("Item,Part_No,Qty\n1,mug,2", "--column item=Part_No", "2 units of 1"),
        ("Item,Your_SKU,Qty\nx1,mug,2", "--column item=Your_SKU", "2 units of 1"),
        ("SKU,Size,Qty\nmug,a,2\nmug,b,3", "--column item=SKU --column item=Size", "5 units of 2"),
        ("SKU,Warehouse,Qty\nmug,a,2\ncup,b,3", "--column item=SKU", "5 units of 2"),
    ] {
        assert!(receive(&url, note, "1 --skip-invalid", 2).contains(flags), "{note}");
        assert!(receive(&url, note, &format!("1 --dry-run {flags}"), 0).contains(result), "{note}");
    }
    let unusual = receive(&url, "SKU,Stk,Backorder\nmug,9,4", "1 --column quantity=Stk", 2);
    assert!(unusual.contains("--subtract Backorder"), "{unusual}");
    assert_eq!(totals(&url), [0, 0]);
    for note in [
        "SKU,Qty,Backorder,Pack size,Unit,Unit price,Box no\nmug,6,0,1,pcs,3.50,7",
        "SKU,Qty ordered,Shipped,Backorder,Short description\nmug,10,6,4,Mug 2",
        "SKU,Size,Warehouse,Qty\nmug,a,x,2\ncup,b,x,4",
    ] {
        assert!(receive(&url, note, "1 --dry-run", 0).contains("6 units"), "{note}");
    }
}

#[test]
fn lists_and_counts_name_the_flag_for_a_second_column() {
    let url = empty_shelves();
    let count = "item,on_hand,shipped,revision,Counted\nmug,9,0,1,7";
    for (file, flag) in [(count, "--count"), ("item,total,Counted\ncup,9,4", "--update")] {
        assert!(import(&url, &[flag], file, 2).to_string().contains("--prefer Counted"));
        import(&url, &[flag, "--prefer", "Counted"], file, 0);
    }
    assert_eq!(totals(&url), [7, 4]);
    let noted =
        notes(&import_despite(&url, "columns", &[], "item,SKU,total,Backorder\nJug,j1,10,4"));
    assert!(noted.contains("item=SKU") && noted.contains("--subtract Backorder"), "{noted}");
}

#[test]
fn advice_completes_a_delivery_once() {
    let (url, note) = (empty_shelves(), "SKU,Qty\nmug,10\ncup,3\nmug,2\n");
    let faulty = "SKU,Qty\nmug,10\ncup,3x\n,2\n";
    assert!(receive(&url, faulty, "7 --skip-invalid", 0).contains("--complete"));
    assert!(receive(&url, note, "7", 1).contains("--complete"));
    assert!(receive(&url, note, "8 --complete", 1).contains("Check --number"));
    assert!(receive(&url, note, "7 --complete --dry-run", 0).contains("5 units of 2"));
    assert_eq!(totals(&url), [10, 0]);
    assert!(receive(&url, note, "7 --complete", 0).contains("received 5 units of 2"));
    for flags in ["7", "7 --complete"] {
        assert!(receive(&url, note, flags, 0).contains("already"));
    }
    assert_eq!(totals(&url), [12, 3]);

    let fewer = "SKU,Qty\nmug,11\ncup,3\n";
    let advice = receive(&url, fewer, "7 --complete", 1);
    (0..2).for_each(|_| follow(&url, &advice));
    assert!(receive(&url, fewer, "7", 0).contains("already"));
    assert_eq!(totals(&url), [11, 3]);

    // Runs that race must send one key, in whatever case they spell the number.
    receive(&url, note, "a8", 0);
    let zero = "SKU,Qty\nmug,0\ncup,3\njug,0\n";
    let keys = ["a8", "A8"].map(|number| {
        let advice = receive(&url, zero, &format!("{number} --complete"), 1);
        assert!(advice.contains("got 12, not 0") && !advice.contains("jug"), "{advice}");
        advice.split_once("--key").expect("an adjustment").1.to_owned()
    });
    assert_eq!(keys[0], keys[1]);
}

#[tokio::test]
async fn note_is_found_behind_a_thousand_adjustments() {
    let (url, note) = (empty_shelves(), "SKU,Qty\nmug,10\ncup,3\n");
    receive(&url, note, "7", 0);
    let client = Client::new(ClientConfig::new([url.as_str()])).expect("a right URL");
    let found = JointAdjustment::new([ItemDelta::new("mug", 1)], "found");
    for _ in 0..1_000 {
        let key = client.fresh_key();
        client.adjust_together(&found, &key, client.deadline()).await.expect("adjusted");
    }
    assert!(receive(&url, "SKU,Qty\nmug,10\n", "7", 0).contains("already"));
    receive(&url, "SKU,Qty\nmug,12\ncup,3\n", "7 --complete", 0);
    assert_eq!(totals(&url), [1_012, 3]);
}

#[test]
fn every_change_of_a_bundle_says_that_its_parts_stay() {
    let url = empty_shelves();
    run(&url, "item adjust mug --delta 5", 0);
    for (set, part) in [("here", "mug"), ("there", "cup"), ("gift", "mug")] {
        run(&url, &format!("item create {set} --total 100 --includes {part}"), 0);
    }
    let line = "item move here there --quantity 5 --key van";
    let moved = run(&url, line, 0)["items"].take();
    let end = |at: usize| json!([moved[at]["available"], moved[at]["parts_unchanged"]]);
    assert_eq!([0, 1].map(end), [json!([5, ["mug"]]), json!([0, ["cup"]])]);
    for message in [
        text(&url, line, 0),
        text(&url, "item adjust here --delta -1 --only-free", 0),
        receive(&url, "SKU,Qty\nhere,2", "1 --dry-run", 0),
    ] {
        assert!(message.contains("do not follow") && message.contains("\"mug\""), "{message}");
    }
    assert!(!text(&url, "item move here gift --quantity 1", 0).contains("follow"));
    assert!(text(&url, "audit", 0).contains("moved to another item"));
}

#[test]
fn bundle_is_warned_of_a_part_with_regions() {
    let url = empty_shelves();
    run(&url, "item create console --total 10 --region eu=2:2 --region us=8:8", 0);
    for line in ["item create pack --total 9", "item set mug"] {
        assert!(text(&url, &format!("{line} --includes console"), 0).contains("region \"eu\""));
    }
}
