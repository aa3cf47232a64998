//! `item sections` of a venue's sheet, which has one seat in each row.

use serde_json::json;

use crate::hall::apply_with as apply;
use crate::shop_files::cause;
use crate::with_ledger::{json as run, shop};

const SHEET: &str = "Block;Row;Seat;Category\nStalls;A;12;front\nStalls;A;13;front\n\
                     Stalls;A;21;front\nStalls;B;1;middle\nBalcony;1;1;rear\nBalcony;1;2;rear\n";

fn empty_hall() -> String {
    let url = shop();
    run(&url, "item create hall --total 0", 0);
    url
}

#[test]
fn sheet_gives_its_seats_and_a_gap_separates_neighbours() {
    let url = empty_hall();
    let plan = apply(&url, SHEET, &[], 0);
    assert_eq!(apply(&url, SHEET, &[], 0), plan);
    assert_eq!(run(&url, "item get hall", 0)["total"], 6);
    let rows = plan["sections"][0]["rows"].as_array().expect("a list").iter();
    let rows = rows.map(|row| json!([row["row"], row["numbers"], row["category"]]));
    let expected =
        json!([["A", [12, 13], "front"], ["A", [21, 21], "front"], ["B", [1, 1], "middle"]]);
    assert_eq!(json!(Vec::from_iter(rows)), expected);
    run(&url, "unit block hall Stalls.A.21", 0);
    run(&url, "unit block hall Balcony.1.2", 0);
}

#[test]
fn dry_run_shows_the_runs_of_neighbours_and_adds_no_seat() {
    // The item need not exist.
    let planned = apply(&shop(), SHEET, &["--dry-run"], 0);
    let url = empty_hall();
    assert_eq!(apply(&url, SHEET, &["--dry-run"], 0), planned);
    assert_eq!(run(&url, "item get hall", 0)["total"], 0);
    let sections = planned["sections"].as_array().expect("a list").iter();
    let rows = sections.flat_map(|section| section["rows"].as_array().expect("a list"));
    let runs = Vec::from_iter(rows.map(|row| json!([row["row"], row["numbers"]])));
    let expected = json!([["A", [12, 13]], ["A", [21, 21]], ["B", [1, 1]], ["1", [1, 2]]]);
    assert_eq!(json!(runs), expected);
    apply(&url, format!("{SHEET}Stalls;A;13;rear"), &["--dry-run"], 2);
    let counted = shop();
    run(&counted, "item create hall --total 5", 0);
    assert!(cause(&apply(&counted, SHEET, &["--dry-run"], 1)).contains("a total of 0"));

    // Its output is a hall file for the same seats.
    assert_eq!(apply(&url, &planned, &[], 0), apply(&empty_hall(), SHEET, &[], 0));
    assert_eq!(run(&url, "item get hall", 0)["total"], 6);
}

#[test]
fn other_headers_map_with_a_flag() {
    let url = empty_hall();
    let sheet = SHEET.replace("Block;Row;Seat", "Sektor;Reihe;Platz");
    assert!(cause(&apply(&url, &sheet, &[], 2)).contains("--column section=HEADER"));
    let flags = ["--column=section=Sektor", "--column=row=Reihe", "--column=seat=Platz"];
    assert_eq!(apply(&url, &sheet, &flags, 0), apply(&empty_hall(), SHEET, &[], 0));
}

#[test]
fn mistake_in_a_row_adds_no_seat() {
    let url = empty_hall();
    for (row, advice) in [
        ("C.1;A;1;rear", "write C-1"),
        ("Stalls;A;;front", "is empty"),
        ("Stalls;A;13;rear", "already in row 3"),
        ("Stalls;A;013;rear", "already in row 3"),
        ("Balcony;1.0;2.0;rear", "already in row 7"),
        ("Total;;6;", "row of sums"),
        ("Stalls;C;1-20;rear", "looks like a range"),
        ("Stalls;;30;rear", "merged cells"),
    ] {
        let refusal = apply(&url, format!("{SHEET}{row}"), &[], 2);
        assert!(refusal["errors"][0]["row"] == 8 && cause(&refusal).contains(advice), "{refusal}");
    }
    assert!(cause(&apply(&url, "Block;Row;Seat\n", &[], 2)).contains("no seats"));
    assert_eq!(run(&url, "item get hall", 0)["total"], 0);
}

#[test]
fn renamed_block_is_not_created_unasked() {
    let url = empty_hall();
    apply(&url, SHEET, &[], 0);
    let refusal = apply(&url, SHEET.replace("Stalls", "Orchestra"), &[], 2);
    assert!(cause(&refusal).ends_with("--accept twins"), "{refusal}");
    assert_eq!(run(&url, "item get hall", 0)["total"], 6);
}
