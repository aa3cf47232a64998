//! The files that `item resume --from` reads, against a real ledger. `tests/cluster/resume.rs` has
//! the tokens.

use serde_json::{Value, json};

use crate::scripted::{self, Scripted};
use crate::with_ledger::{holdfast, json as run, shop};

fn resume(url: &str, flags: &str, content: impl AsRef<[u8]>, code: i32) -> Value {
    let file = tempfile::NamedTempFile::new().expect("a temporary file");
    std::fs::write(&file, content).expect("the file is writable");
    run(url, format!("item resume --from {} {flags}", file.path().display()).trim_end(), code)
}

fn create_paused(url: &str, item: &str) {
    run(url, &format!("item create {item} --total 5"), 0);
    run(url, &format!("item pause {item}"), 0);
}

fn state(url: &str, item: &str) -> Value {
    run(url, &format!("item get {item}"), 0)["state"].clone()
}

#[test]
fn every_way_to_save_the_file_resumes_the_same_item() {
    let url = shop();
    create_paused(&url, "=é");
    let texts = [
        "tenant,item\ndefault,'=é\n",
        "\u{feff}Item;TENANT;Checked by\r\n\"'=é\"; default ;ann\r\n;;\r\n",
        "After the fire\r\ritem\r=e\u{301}",
        "sep=~\nitem~tenant\n=é~default\nitem~tenant\n=é~default\n",
        "item\t\n=é\t\n",
    ];
    let utf16 = "\u{feff}item\r\n=é".encode_utf16().flat_map(u16::to_le_bytes).collect();
    let others = [utf16, holdfast(&url, "item export").stdout];
    for file in texts.map(Vec::from).into_iter().chain(others) {
        run(&url, "item pause =é", 0);
        assert_eq!(resume(&url, "", &file, 0)["resumed"], 1, "{file:?}");
        assert_eq!(state(&url, "=é"), "open", "{file:?}");
    }
    assert_eq!(resume(&url, "", "tenant,item\n", 0)["resumed"], 0);
}

#[test]
fn file_with_an_error_resumes_nothing() {
    let url = shop();
    create_paused(&url, "a");
    let rows = "tenant,item\ndefault,a\n,b\n\nx/y,c\ndefault,4.00638E+12\ndefault,d,e\nx,\"f\nx,g";
    let report = resume(&url, "", rows, 2);
    let errors = report["errors"].as_array().expect("a list").iter();
    let places: Value = errors.map(|error| json!([error["row"], error["column"]])).collect();
    assert_eq!(places, json!([[3, "A"], [5, "A"], [6, "B"], [7, "C"], [8, "B"]]), "{report}");
    for (file, cause) in [
        ("", "empty"),
        ("a\nb", "no header"),
        ("item,Item\na,a", "twice"),
        ("item,tennant\na,shop", "is the column `tenant`"),
        ("item,Tenant ID\na,shop", "is the column `tenant`"),
    ] {
        let report = resume(&url, "", file, 2).to_string();
        assert!(report.contains(cause), "{cause}: {report}");
    }
    run(&url, "item resume", 2);
    resume(&url, "a", "item\na", 2);
    assert_eq!(state(&url, "a"), "paused");
    assert_eq!(run(&url, "item resume a", 0)["state"], "open");
}

#[test]
fn refused_rows_are_listed_and_the_others_are_resumed() {
    let url = shop();
    for item in ["closed", "item", "unlisted"] {
        create_paused(&url, item);
    }
    run(&url, "item close closed --yes", 0);
    let report = resume(&url, "", "item\nmissing\n\nclosed\nitem\n", 1);
    assert_eq!([&report["resumed"], &report["refused"]], [1, 2], "{report}");
    for (at, (row, cause)) in [(2, "not-found"), (4, "item-closed")].into_iter().enumerate() {
        let failed = &report["rows"][at];
        assert!(failed["row"] == row && failed["outcome"] == "refused", "{failed}");
        assert!(failed["reason"].as_str().is_some_and(|text| text.starts_with(cause)), "{failed}");
    }
    assert_eq!([state(&url, "item"), state(&url, "unlisted")], ["open", "paused"]);
}

#[test]
fn tenant_flag_fills_a_missing_column_and_filters_a_present_one() {
    let url = shop();
    for item in ["a", "a --tenant one", "a --tenant two"] {
        create_paused(&url, item);
    }
    let states = || ["a", "a --tenant one", "a --tenant two"].map(|item| state(&url, item));
    resume(&url, "--tenant one", "item\na", 0);
    assert_eq!(states(), ["paused", "open", "paused"]);
    let file = "tenant,item\ndefault,a\ntwo,a";
    resume(&url, "--tenant three", file, 2);
    assert_eq!(resume(&url, "--tenant two", file, 0)["skipped"], 1);
    assert_eq!(states(), ["paused", "open", "open"]);
}

#[test]
fn item_counts_as_resumed_only_when_it_is_open_on_all_shards() {
    let (open, broken) =
        (r#"{"item":"x","state":"open"}"#, r#"{"item":"x","paused_reason":"invariant"}"#);
    for (answers, code) in [([(202, open), (200, open)], 0), ([(202, broken), (200, broken)], 1)] {
        let steps = [(200, r#"{"tenant":"default"}"#)].into_iter().chain(answers);
        let node = Scripted::start(steps.map(|(code, body)| scripted::json(code, body)).collect());
        resume(&node.url(), "", "item\na", code);
        assert_eq!(node.got().len(), 3);
    }
}
