//! The verbs that ship, count and replace, against a real ledger.

use serde_json::{Value, json};

use crate::import::import;
use crate::scripted::{Scripted, Step, json as answer};
use crate::with_ledger::{holdfast, json as run, shop};

/// Runs a command line, checks its exit code, and returns stdout followed by stderr.
pub(crate) fn text(url: &str, line: &str, code: i32) -> String {
    let output = holdfast(url, line);
    let text = String::from_utf8([output.stdout, output.stderr].concat()).expect("UTF-8");
    assert_eq!(output.status.code(), Some(code), "{line}: {text}");
    text
}

/// Returns the words of the first line of a table that has `word`.
pub(crate) fn row<'a>(table: &'a str, word: &str) -> Vec<&'a str> {
    let words = |line: &'a str| line.split([' ', '│']).filter(|it| !it.is_empty()).collect();
    table.lines().map(words).find(|row: &Vec<&str>| row.contains(&word)).unwrap_or_default()
}

fn place(url: &str, arguments: &str) -> String {
    run(url, &format!("hold place {arguments}"), 0)["id"].as_str().expect("an id").to_owned()
}

pub(crate) fn sell(url: &str, arguments: &str) -> String {
    let id = place(url, arguments);
    run(url, &format!("hold confirm {id}"), 0);
    id
}

fn figures<const N: usize>(url: &str, item: &str, names: [&str; N]) -> Value {
    let stock = run(url, &format!("item availability {item}"), 0);
    names.iter().map(|name| stock[name].clone()).collect()
}

#[test]
fn count_is_the_same_request_in_both_spellings() {
    let url = shop();
    run(&url, "item create mug --total 9", 0);
    run(&url, &format!("hold ship {}", sell(&url, "mug")), 0);
    assert!(text(&url, "item count mug --on-hand 5", 2).contains("then count the shelf"));
    text(&url, "item count mug --shipped 0 --if-match 1", 2);
    let flags = "mug --on-hand 5 --shipped 0 --allowance -1 --if-match 1";
    for verb in ["count", "adjust"] {
        run(&url, &format!("item {verb} {flags} --key k"), 0);
        assert_eq!(figures(&url, "mug", ["on_hand", "available", "revision"]), json!([4, 3, 2]));
    }
    let outdated = text(&url, "item count mug --on-hand 7 --shipped 0 --if-match 1", 1);
    assert!(outdated.contains("count again"), "{outdated}");
}

#[test]
fn only_free_leaves_the_promised_units() {
    let url = shop();
    run(&url, "item create cup --total 5", 0);
    run(&url, "item adjust cup --allowance 9 --if-match 1", 0);
    sell(&url, "cup --quantity 3");
    assert!(text(&url, "item adjust cup --delta -3 --only-free", 1).contains("stock-committed"));
    assert!(text(&url, "item adjust cup --delta 3 --only-free", 2).contains("negative"));
    text(&url, "item adjust cup --allowance 3 --if-match 2 --only-free", 2);
    assert_eq!(run(&url, "item adjust cup --delta -2 --only-free", 0)["on_hand"], 3);
}

#[test]
fn retention_is_kept_by_every_verb_until_it_is_removed() {
    let (url, elsewhere) = (shop(), shop());
    let days = |url: &str| {
        run(url, "item get gig", 0)["sold_retention_ms"].as_u64().map(|ms| ms / 86_400_000)
    };
    for _ in 0..2 {
        run(&url, "item create gig --total 9 --sold-retention 400d", 0);
    }
    let other = text(&url, "item create gig --total 9 --sold-retention 0", 1);
    assert!(other.contains("it is 400d") && other.contains("set gig --sold-retention 0d"));
    for wrong in ["400", "3661d"] {
        text(&url, &format!("item set gig --sold-retention {wrong}"), 2);
    }
    run(&url, "item set gig --max-extends 2", 0);
    import(&url, &["--update"], "item,total,limit_per_buyer\ngig,8,2", 0);
    assert!(row(&text(&url, "item list", 0), "gig").contains(&"400d"));
    let list = text(&url, "item export", 0);
    import(&elsewhere, &[], &list, 0);
    assert_eq!([days(&url), days(&elsewhere)], [Some(400); 2]);
    for outcome in ["updated", "unchanged"] {
        let emptied = import(&elsewhere, &["--update"], "item,total,sold_retention_ms\ngig,7,", 0);
        assert_eq!(emptied[outcome], 1);
    }
    run(&url, "item set gig --sold-retention 0d", 0);
    assert_eq!([days(&url), days(&elsewhere)], [None; 2]);
    assert!(!text(&url, "item export", 0).contains("retention"));
    import(&url, &["--update"], &list, 0);
    assert_eq!(days(&url), Some(400));
}

#[test]
fn shipment_is_a_running_total() {
    let url = shop();
    run(&url, "item create mug --total 5", 0);
    let id = sell(&url, "mug --quantity 3");
    assert_eq!(run(&url, &format!("hold ship {id} --shipped 2"), 0)["shipped"], 2);
    assert!(text(&url, &format!("hold ship {id} --shipped 1"), 0).contains("already done"));
    assert!(text(&url, &format!("hold ship {id} --shipped -1"), 2).contains("whole number"));
    assert_eq!(row(&text(&url, &format!("hold show {id}"), 0), "shipped"), ["shipped", "2"]);
    let refusal = text(&url, &format!("hold return {id} --quantity 2"), 1);
    assert!(refusal.contains("hold-shipped") && refusal.contains("--after-shipment"), "{refusal}");
    assert_eq!(run(&url, &format!("hold return {id} --no-restock"), 0)["sold"], 2);
    assert_eq!(figures(&url, "mug", ["total", "available", "shipped"]), json!([4, 2, 2]));
}

#[test]
fn unanswered_shipment_asks_for_a_repetition_without_a_key() {
    let server = Scripted::start(vec![Step::Break]);
    let message = text(&server.url(), "--timeout-ms 2000 hold ship hld_1", 3);
    assert!(message.contains("safe to repeat") && !message.contains("--key"), "{message}");
    assert_eq!(server.got()[0].header("idempotency-key"), None);
}

#[test]
fn count_without_its_figures_says_where_they_come_from() {
    let server = Scripted::start(Vec::new());
    for flags in ["--on-hand 3", "--on-hand 3 --shipped 0", "--on-hand 3 --if-match 1"] {
        let message = text(&server.url(), &format!("item adjust mug {flags}"), 2);
        assert!(message.contains("`holdfast item availability mug`, then count"), "{message}");
    }
    for (flags, cause) in [
        ("--allowance 5", "needs --if-match"),
        ("--allowance 5 --shipped 0 --if-match 1", "--on-hand"),
        ("--on-hand 2.5 --shipped 0 --if-match 1", "whole number"),
        ("--allowance -9007199254740992 --if-match 1", "whole number"),
        ("--on-hand 1 --shipped 0 --set-total 1 --if-match 1", "cannot be used with"),
        ("--delta 1 --shipped 0", "cannot be used with"),
        ("--delta 1 --set-total 1", "cannot be used with"),
    ] {
        let message = text(&server.url(), &format!("item adjust mug {flags}"), 2);
        assert!(message.contains(cause), "{flags}: {message}");
    }
    assert!(server.got().is_empty());
}

#[test]
fn tables_show_the_shelf_only_where_there_is_one() {
    let url = shop();
    run(&url, "item create cap --total 9", 0);
    run(&url, "item adjust cap --delta 1", 0);
    sell(&url, "cap");
    let views = ["item show cap", "item adjustments cap", "hold list cap", "audit cap"];
    for line in views.into_iter().chain(["item list", "audit"]) {
        let table = text(&url, line, 0);
        let added = ["on_hand", "allowance", "short", "shipped", "excess", "includes"];
        assert!(!added.iter().any(|name| table.contains(name)), "{line}: {table}");
    }
    let revision = run(&url, "item create mug --total 10", 0)["revision"].clone();
    run(&url, &format!("hold ship {} --shipped 1", sell(&url, "mug --quantity 4")), 0);
    let count = format!("item adjust mug --on-hand -1 --shipped 1 --if-match {revision}");
    assert_eq!(run(&url, &format!("{count} --allowance -2"), 0)["short"], 4);
    assert!(text(&url, &count, 1).contains("and then count again"));
    assert_eq!(row(&text(&url, "item show mug", 0), "on_hand"), ["on_hand", "-1"]);
    let list = text(&url, "item list", 0);
    assert!(row(&list, "item").ends_with(&["on_hand", "allowance", "short", "shipped"]), "{list}");
    assert!(row(&list, "mug").ends_with(&["-1", "-2", "4", "1"]), "{list}");
    let changes = text(&url, "item adjustments mug", 0);
    assert!(row(&changes, "operator").ends_with(&["-1", "1", "-2", "operator"]), "{changes}");
    assert_eq!(row(&text(&url, "audit mug", 0), "excess"), ["excess", "6"]);
    assert!(row(&text(&url, "audit", 0), "mug").ends_with(&["1", "6"]));
}

#[test]
fn audit_says_in_plain_words_that_the_units_add_up() {
    let url = shop();
    run(&url, "item create cap --total 9", 0);
    let all = text(&url, "audit", 0);
    assert!(row(&all, "item").starts_with(&["item", "adds", "up"]), "{all}");
    assert!(row(&all, "cap").starts_with(&["cap", "yes"]), "{all}");
    let one = text(&url, "audit cap", 0);
    assert_eq!(row(&one, "adds"), ["adds", "up", "yes"]);
    assert!(row(&one, "default").ends_with(&["yes"]) && !one.contains("holds"), "{one}");
    assert_eq!(run(&url, "audit cap", 0)["buckets"][0]["holds"], true);
}

#[test]
fn imported_total_does_not_undo_a_count_that_found_too_few() {
    let url = shop();
    let revision = run(&url, "item create mug --total 10", 0)["revision"].clone();
    sell(&url, "mug --quantity 6");
    run(&url, &format!("item adjust mug --on-hand 2 --shipped 0 --if-match {revision}"), 0);
    let report = import(&url, &["--update"], "item,total\nmug,7\n", 1);
    assert!(report["rows"].to_string().contains("would undo that count"), "{report}");
    assert_eq!(figures(&url, "mug", ["on_hand", "available"]), json!([2, 0]));
    run(&url, "item adjust mug --delta 4", 0);
    import(&url, &["--update"], "item,total\nmug,7\n", 0);
    assert_eq!(figures(&url, "mug", ["on_hand", "available"]), json!([7, 1]));
}

#[test]
fn sold_out_item_lets_a_buyer_change_a_hold_or_pass_units_on() {
    let url = shop();
    run(&url, "item create gig --total 4", 0);
    let sold = sell(&url, "gig --quantity 2 --buyer bob");
    let held = place(&url, "gig --quantity 2 --buyer ann");
    let passed =
        run(&url, &format!("hold place gig --buyer cy --returns {sold}=2 --no-confirm"), 0);
    assert_eq!((&passed["quantity"], &passed["replaces"]), (&json!(2), &json!(sold)));
    let fewer = sell(&url, &format!("gig --buyer ann --replaces {held}"));
    assert_eq!(row(&text(&url, &format!("hold show {fewer}"), 0), "replaces"), ["replaces", &held]);
    assert_eq!(figures(&url, "gig", ["available", "held", "sold"]), json!([1, 2, 1]));
    for (flag, code, advice) in [
        (format!("--replaces {fewer}"), 1, "use --returns"),
        (format!("--replaces {held}"), 1, "has ended"),
        (
            format!("--confirm --returns {}=1", passed["id"].as_str().expect("an id")),
            1,
            "use --replaces",
        ),
        (format!("--returns {fewer}"), 2, "must look like hld_...=1"),
        (format!("--replaces {held} --wait 1h"), 2, "cannot be used with"),
    ] {
        let message = text(&url, &format!("hold place gig --buyer ann {flag}"), code);
        assert!(message.contains(advice), "{flag}: {message}");
    }
}

#[test]
fn sold_seat_is_exchanged_by_name() {
    let url = shop();
    run(&url, "item create hall --total 0", 0);
    let file = tempfile::NamedTempFile::new().expect("a file");
    let plan = json!([{"section": "a", "rows": [{"row": "1", "numbers": [1, 4]}]}]);
    std::fs::write(&file, plan.to_string()).expect("it is written");
    run(&url, &format!("item sections hall --file {}", file.path().display()), 0);
    let sold = sell(&url, "hall --unit a.1.1 --unit a.1.2");
    place(&url, &format!("hall --unit a.1.4 --returns {sold}=a.1.2 --no-confirm"));
    assert_eq!(run(&url, &format!("hold get {sold}"), 0)["units"], json!(["a.1.1"]));
}

#[test]
fn line_of_an_event_has_the_figures_that_the_event_has() {
    let event = |kind: &str, data| {
        json!({"id": "0-1-0", "time": "2026-01-01T00:00:00Z", "type": kind, "subject": "x",
            "data": data})
    };
    let parts = json!([{"item": "sat", "quantity": 1}, {"item": "sun", "quantity": 2}]);
    let events = [
        event("stock.changed", json!({"sold": 2})),
        event("stock.changed", json!({"shipped": 1, "on_hand": -1, "allowance": 0, "short": 2})),
        event("hold.placed", json!({"id": "b", "replaces": "a"})),
        event("item.changed", json!({"definition": {"total": 1, "includes": parts}})),
    ];
    let page = json!({"events": events, "next": "c", "more": false});
    let server = Scripted::start(vec![answer(200, &page.to_string())]);
    let output = text(&server.url(), "events", 0);
    let ends: Vec<_> = output.lines().filter_map(|line| Some(line.split_once("x  ")?.1)).collect();
    let shelf = "shipped=1 on_hand=-1 allowance=0 short=2";
    assert_eq!(ends, ["sold=2", shelf, "id=b replaces=a", "total=1 includes=sat=1,sun=2"]);
}

#[test]
fn bundle_keeps_its_parts_through_other_changes() {
    let url = shop();
    for day in ["sat", "sun"] {
        run(&url, &format!("item create {day} --total 9"), 0);
    }
    let create = "item create pass --total 5";
    let parts = json!([{"item": "sat", "quantity": 1}, {"item": "sun", "quantity": 2}]);
    assert_eq!(
        run(&url, &format!("{create} --includes sat --includes sun=2"), 0)["includes"],
        parts
    );
    run(&url, &format!("{create} --includes sun=2 --includes sat=1"), 0);
    let refusal = text(&url, &format!("{create} --includes sat"), 1);
    assert!(refusal.contains("holdfast item set pass --includes 'sat=1'"), "{refusal}");
    assert!(text(&url, &format!("{create} --includes sat=0"), 2).contains("whole number"));
    assert_eq!(run(&url, "item set pass --ttl-ms 5000", 0)["includes"], parts);
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, "item,total,ttl_ms\npass,4,6000\n").expect("it is written");
    run(&url, &format!("item import {} --update", file.path().display()), 0);
    let item = run(&url, "item get pass", 0);
    assert_eq!((&item["includes"], &item["hold"]["ttl_ms"]), (&parts, &json!(6000)));
    assert!(row(&text(&url, "item list", 0), "pass").ends_with(&["sat=1,", "sun=2"]));
    assert!(text(&url, "item export", 0).contains("holdfast_omitted"));
    assert_eq!(run(&url, "item set pass --includes sun", 0)["includes"][0]["item"], "sun");
    assert_eq!(run(&url, "item set pass --no-includes", 0)["includes"], Value::Null);
}

#[test]
fn answer_without_a_revision_is_an_error_and_nothing_is_written() {
    let node = Scripted::start(vec![answer(200, r#"{"item":"mug"}"#)]);
    let message = text(&node.url(), "item set mug --max-extends 2", 2);
    assert!(message.contains("missing field `revision`"), "{message}");
    assert_eq!(node.got().len(), 1);
}

#[test]
fn item_of_a_newer_node_may_have_unknown_members_and_words() {
    let mut item = run(&shop(), "item create mug --total 5", 0);
    (item["state"], item["paused_reason"]) = (json!("archived"), json!("age"));
    (item["hold"]["grace_ms"], item["regions"]["default"]["cap"]) = (json!(1), json!(2));
    let list = json!({"items": [item]});
    let pages = [&list, &json!({"items": []}), &item];
    let node = Scripted::start(pages.map(|page| answer(200, &page.to_string())).into());
    assert_eq!(run(&node.url(), "item list", 0), list);
    assert_eq!(run(&node.url(), "item create mug --total 5", 0), item);
}

#[test]
fn stock_in_a_state_of_a_newer_node_is_exported() {
    let url = shop();
    let item = run(&url, "item create mug --total 5", 0);
    let mut stock = run(&url, "item availability mug", 0);
    stock["state"] = json!("archived");
    let page = json!({"items": [{"item": item, "availability": stock}]});
    let node = Scripted::start([json!({}), page].map(|it| answer(200, &it.to_string())).into());
    assert_eq!(run(&node.url(), "item export", 0)["items"][0]["available"], 5);
}

#[test]
fn item_that_never_ships_is_set_shown_exported_and_imported() {
    let (url, other) = (shop(), shop());
    run(&url, "item create mug --total 5", 0);
    let header = text(&url, "item export", 0).lines().next().expect("a header").to_owned();
    for _ in 0..2 {
        assert_eq!(run(&url, "item create card --total 5 --no-shipping", 0)["ships"], false);
    }
    assert!(text(&url, "item create card --total 5 --shipping", 1).contains("set card --shipping"));
    assert_eq!(run(&url, "item set card --max-extends 3", 0)["ships"], false);
    assert_eq!(row(&text(&url, "item list", 0), "card").last(), Some(&"false"));
    let sheet = text(&url, "item export", 0);
    assert!(sheet.starts_with(&format!("{header},holdfast_ships\n")), "{sheet}");
    import(&other, &[], &sheet, 0);
    assert_eq!(text(&other, "item export", 0), sheet);
    import(&other, &["--update"], "item,total,holdfast_ships\ncard,4,\nmug,5,no", 0);
    let ships = ["card", "mug"].map(|it| run(&other, &format!("item get {it}"), 0)["ships"].take());
    assert_eq!(json!(ships), json!([null, false]));
    assert_eq!(import(&other, &[], "item,holdfast_ships\ncard,yes\nmug,no", 0)["unchanged"], 2);
    sell(&other, "mug");
    assert_eq!(run(&other, "item close mug --yes", 0)["affects"]["unshipped"], 0);
    assert_eq!(run(&url, "item set card --shipping", 0)["ships"], Value::Null);
}

#[test]
fn stock_is_shown_for_a_buyers_region() {
    let url = shop();
    run(&url, "item create mug --total 9", 0);
    run(&url, "item create cam --total 5 --region eu=5", 0);
    assert_eq!(figures(&url, "cam --region eu", ["state", "available"]), json!(["on-sale", 5]));
    assert_eq!(figures(&url, "cam --region us", ["state", "available"]), json!(["closed", 0]));
    let table = text(&url, "item stock cam mug --region us", 0);
    assert_eq!(row(&table, "cam")[..3], ["cam", "closed", "0"]);
    assert_eq!(row(&table, "mug")[..3], ["mug", "on-sale", "9"]);
}
