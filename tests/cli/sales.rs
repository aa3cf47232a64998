//! `holdfast sales` against responses that a healthy node of this build does not give on demand.

use std::fmt::Display;
use std::path::Path;

use holdfast_ledger::HoldId;
use serde_json::{Value, json};

use crate::scripted::{self, Scripted, Step};
use crate::with_ledger::holdfast;

fn page(next: impl Display, events: &[Value]) -> Step {
    let page = json!({"next": format!("c1.0000abcd.{next}"), "more": true, "events": events});
    scripted::json(200, &page.to_string())
}

fn event(kind: &str, index: u64, sold: u64) -> Value {
    json!({"id": format!("0-{index}-0"), "type": kind, "time": "2027-01-08T10:00:01.204Z",
           "subject": "x",
           "data": scripted::sale(&json!({"buyer": null, "quantity": 3, "sold": sold}))})
}

/// Runs an export whose end is entry 10. Returns its exit code, stderr and last request.
fn export(dir: &Path, pages: Vec<Step>) -> (Option<i32>, String, String) {
    let start = [scripted::json(200, r#"{"tenant": "shop"}"#), page(10, &[])];
    let node = Scripted::start(start.into_iter().chain(pages).collect());
    let output = holdfast(&node.url(), &format!("sales export --to {}", dir.display()));
    let last = node.got().pop().expect("a request").line;
    (output.status.code(), String::from_utf8_lossy(&output.stderr).into_owned(), last)
}

fn first_file(dir: &Path) -> String {
    std::fs::read_to_string(dir.join("sales-000001.csv")).expect("a file")
}

#[test]
fn run_ends_at_the_position_of_its_start_although_sales_go_on() {
    let dir = tempfile::tempdir().expect("a directory");
    let sale = |index| page(index, &[event("hold.confirmed", index, 3)]);
    // The first page comes from a node that lags.
    let pages = [page(0, &[])].into_iter().chain((9..20).map(sale));
    let (code, message, last) = export(dir.path(), pages.collect());
    assert_eq!(code, Some(0), "{message}");
    assert!(last.ends_with("after=c1.0000abcd.9"), "{last}");
    assert_eq!(first_file(dir.path()).lines().count(), 3);
}

/// Each order was read by itself, and each such read took a whole volume of history.
#[test]
fn orders_that_follow_their_lines_on_the_next_page_are_taken_from_there() {
    let events = |is_order: bool| {
        Vec::from_iter((1..=9).map(|sequence| {
            let id = HoldId { sequence, ..HoldId::default() }.to_string();
            let mut sale = event("hold.confirmed", 10, 3);
            if is_order {
                let order = json!({"id": id, "order": true, "confirm_reference": "pi_7"});
                sale["data"] = scripted::sale(&order);
            } else {
                sale["data"]["cart"] = json!(id);
            }
            sale
        }))
    };
    let dir = tempfile::tempdir().expect("a directory");
    let pages =
        vec![page("10-9", &events(false)), page(10, &events(true)), page(10, &events(true))];
    let (code, message, last) = export(dir.path(), pages);
    assert!(code == Some(0) && last.ends_with("after=c1.0000abcd.10-9"), "{message} {last}");
    assert_eq!(first_file(dir.path()).matches("pi_7").count(), 9);
}

#[test]
fn return_of_an_older_build_has_no_units_and_exits_4() {
    let dir = tempfile::tempdir().expect("a directory");
    let (code, message, _) = export(dir.path(), vec![page(10, &[event("hold.returned", 7, 1)])]);
    assert_eq!(code, Some(4), "{message}");
    assert!(message.contains("sales-000001.csv: `units` is empty in 1 row"), "{message}");
    let row = r#""evt_0000abcd_0-7-0","return","x","default",,"hld_1",,,,,,1,,,"#;
    assert!(first_file(dir.path()).trim_end().ends_with(row), "{}", first_file(dir.path()));
}

#[test]
fn failure_keeps_the_rows_before_it_and_the_next_run_begins_there() {
    let mut incomplete = event("hold.confirmed", 8, 3);
    incomplete["data"]["sold"].take();
    for (failure, expected) in
        [(scripted::problem(410, "cursor-expired"), 4), (page(10, &[incomplete]), 2)]
    {
        let dir = tempfile::tempdir().expect("a directory");
        let pages = vec![page(5, &[event("hold.confirmed", 5, 3)]), failure];
        let (code, message, _) = export(dir.path(), pages);
        assert_eq!(code, Some(expected), "{message}");
        assert_eq!(first_file(dir.path()).lines().count(), 2);
        let (_, _, last) = export(dir.path(), vec![page(10, &[])]);
        assert!(last.ends_with("after=c1.0000abcd.5"), "{last}");
    }
}

/// The HTTP API refuses control characters, but the ledger accepts them from an embedding program.
#[test]
fn line_break_stays_inside_its_cell_and_other_control_characters_are_spelled_out() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut sale = event("hold.confirmed", 7, 1);
    sale["data"]["reference"] = json!(" a\n=1\r\0");
    assert_eq!(export(dir.path(), vec![page(10, &[sale])]).0, Some(0));
    let file = first_file(dir.path());
    assert!(file.contains(",\"' a\n'=1\\r\\u{0}\","), "{file}");
}

#[test]
fn node_that_cannot_compare_sales_gets_none() {
    let problem = r#"{"type": "/problems/not-found", "title": "Not found", "status": 404}"#;
    let node = Scripted::start(vec![scripted::json(404, problem)]);
    let output = holdfast(&node.url(), "sales record mug --key k --quantity 1");
    let message = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(1) && message.contains("Upgrade it"), "{message}");
    assert!(node.got().iter().all(|request| request.line.contains("/v1/sales:check")));
}
