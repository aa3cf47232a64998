//! `item receive` and `item move`, against a real ledger.

use serde_json::json;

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
fn receive(url: &str, note: &str, flags: &str, code: i32) -> String {
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, note).expect("written");
    text(url, &format!("item receive {} --number {flags}", file.path().display()), code)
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
    let mut adjust = std::process::Command::new(env!("CARGO_BIN_EXE_holdfast"));
    adjust.args(["item", "adjust", "mug", "--delta", "2", "--reason", "delivery 7", "--url", &url]);
    assert!(adjust.env_remove("HOLDFAST_TENANT").output().expect("it runs").status.success());
    assert!(receive(&url, "item,qty\nmug,2\n", "7", 0).contains("already"));
    assert!(receive(&url, "item,qty\nmug,2\ncup,1\n", "7", 1).contains("row 3"));
    assert_eq!(totals(&url), [2, 0]);
}

#[test]
fn doubtful_note_adds_nothing() {
    let url = empty_shelves();
    run(&url, "item create full --total 9007199254740991", 0);
    let long = String::from_iter((0..251).map(|at| format!("sku{at},1\n")));
    for (note, code, words) in [
        ("item,qty\nmug,1\nMug,1\n", 1, "row 3"),
        ("item,qty\nmug,1\n\nfull,1\n", 1, "row 4"),
        ("item,qty,received\nmug,5,4\n", 2, "--column quantity=received"),
        ("Item,SKU,Qty\n1,mug,5\n", 2, "--column item=SKU"),
        ("item,on_hand,shipped,revision\nmug,5,4,1\n", 2, "item import"),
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
