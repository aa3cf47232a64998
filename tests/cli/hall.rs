//! Hall files against a real ledger.

use serde_json::{Value, json};

use crate::shop_files::cause;
use crate::with_ledger::{holdfast, json as run, shop};

/// Applies a hall file to `hall`, expects an exit code, and returns the output.
fn apply(url: &str, content: impl ToString, code: i32) -> Value {
    apply_with(url, content, &[], code)
}

pub(crate) fn apply_with(url: &str, content: impl ToString, flags: &[&str], code: i32) -> Value {
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, content.to_string()).expect("it is written");
    let line = format!("item sections hall --file {} {}", file.path().display(), flags.join(" "));
    run(url, line.trim_end(), code)
}

/// Serves an item `hall` with the section `old`.
fn hall() -> String {
    let url = shop();
    run(&url, "item create hall --total 0", 0);
    apply(&url, json!([section("old", json!({"numbers": [1, 4]}))]), 0);
    url
}

fn section(name: &str, row: Value) -> Value {
    json!({"section": name, "rows": [row]})
}

#[test]
fn every_error_of_a_file_names_its_cause_and_nothing_is_applied() {
    let long = "x".repeat(33);
    let cases = [
        (
            json!({"numbers": ["1", "10"], "focus": 5}),
            r#"quotes, like [1, 10]; got the list ["1", "10"]"#,
        ),
        (json!({"numbers": ["A", "F"]}), "(`names` lists places with letters)"),
        (json!({"numbers": [1, 2, 3, 4, 5]}), "; got the list [1, 2, 3, 4, …] (5 entries)"),
        (json!({"numbers": [1, 2.5]}), "whole numbers from 0 to 4294967295; got the list [1, 2.5]"),
        (json!({"numbers": "1-10"}), "(`names` lists places); got the string \"1-10\""),
        (json!({"numbers": [1, 5000]}), "4096 units in all; split the section\n"),
        (json!({"row": 12, "numbers": [1, 2]}), "write the number in quotes; got 12"),
        (json!({"names": []}), "at least one place"),
        (json!({"names": ["a", long]}), "32 bytes; got the string \"xxx"),
        (json!({"names": ["a", "a"]}), "must not repeat the place `a`\n"),
    ];
    let url = hall();
    let mut file = vec![section("good", json!({"numbers": [1, 2]}))];
    file.extend(cases.iter().zip(0..).map(|((row, _), at)| section(&at.to_string(), row.clone())));
    file.push(section("old", json!({"numbers": [1, 5]})));
    let problem = &apply(&url, json!({"sections": file}), 1)["problem"];
    assert_eq!(problem["type"], "/problems/validation");
    let errors = problem["errors"].as_array().expect("a list");
    assert_eq!(errors.len(), cases.len() + 1, "{problem}");
    let causes = cases.iter().map(|(_, cause)| *cause).chain(["must keep the section's units"]);
    for ((error, cause), section) in errors.iter().zip(causes).zip(&file[1..]) {
        let rule = format!("{}\n", error["rule"].as_str().expect("a rule"));
        assert!(error["section"] == section["section"] && rule.contains(cause), "{error}");
    }
    assert_eq!(run(&url, "item get hall", 0)["total"], 4);
}

#[test]
fn errors_across_sections_are_found_before_the_first_is_applied() {
    let url = hall();
    let one = |name: &str| section(name, json!({"numbers": [1, 1]}));
    let many = Value::from_iter((0..1_024).map(|at| one(&at.to_string())));
    let error = &apply(&url, many, 1)["problem"]["errors"][0];
    assert!(error["section"] == "1023" && error["field"] == "section", "{error}");
    let twins = apply(&url, json!([one("\u{e9}"), one("e\u{301}")]), 2);
    assert!(twins["error"].to_string().contains("twice"), "{twins}");
    let doubled = r#"[{"section": "a", "rows": [{"names": ["x"]}], "rows": [{"names": ["y"]}]}]"#;
    assert!(apply(&url, doubled, 1)["problem"].to_string().contains("each member once"));
    assert_eq!(run(&url, "item get hall", 0)["total"], 4);
}

#[test]
fn section_is_changed_under_either_spelling_of_its_name() {
    let url = hall();
    let mut loge = section("e\u{301}", json!({"numbers": [1, 2]}));
    apply(&url, json!([loge]), 0);
    loge["category"] = "gold".into();
    assert_eq!(apply(&url, json!([loge]), 0)["sections"][1]["category"], "gold");
}

/// Checks that a file adds nothing unless twins are accepted. Returns the only objection.
fn apply_twin(url: &str, content: &Value) -> String {
    let before = run(url, "item sections hall", 0);
    let refusal = apply(url, content, 2);
    assert_eq!(refusal["errors"].as_array().map(Vec::len), Some(1), "{refusal}");
    assert!(cause(&refusal).ends_with("add --accept twins"), "{refusal}");
    assert_eq!(run(url, "item sections hall", 0), before);
    apply_with(url, content, &["--accept", "twins"], 0);
    apply(url, content, 0);
    cause(&refusal).to_owned()
}

#[test]
fn new_section_that_looks_like_an_existing_one_is_not_created_unasked() {
    let url = hall();
    let sections = ["old", "Old", "new"].map(|name| section(name, json!({"numbers": [1, 4]})));
    let objection = apply_twin(&url, &json!(sections));
    assert!(objection.contains(r#""Old" only looks like "old""#), "{objection}");
    assert_eq!(run(&url, "item get hall", 0)["total"], 12);
}

/// The hall of 6 had 10 seats, and A.1 sold twice.
#[test]
fn renamed_section_is_not_created_unasked() {
    let row = |last: u32| json!({"row": "A", "numbers": [1, last]});
    let balcony = section("balcony", row(2));
    for renamed in [
        json!([section("orchestra", row(4)), balcony]),
        json!([section("orchestra", row(5)), balcony]),
        json!([section("orchestra", row(4))]),
    ] {
        let url = shop();
        run(&url, "item create hall --total 0", 0);
        apply(&url, json!([section("stalls", row(4)), balcony]), 0);
        let objection = apply_twin(&url, &renamed);
        assert!(objection.contains(r#""orchestra" has seats of "stalls""#), "{objection}");
    }
}

#[test]
fn renumbered_section_of_a_whole_plan_is_not_created_unasked() {
    let url = hall();
    let seats = |name: &str| section(name, json!({"numbers": [1, 4]}));
    apply(&url, json!([seats("old"), seats("101")]), 0);
    let objection = apply_twin(&url, &json!([seats("old"), seats("102")]));
    assert!(objection.contains(r#""102" has seats of "101""#), "{objection}");
}

#[test]
fn further_section_needs_no_flag() {
    let url = hall();
    let seats = |name: &str, last: u32| section(name, json!({"numbers": [1, last]}));
    apply(&url, json!([seats("old", 4), seats("same size", 4)]), 0);
    apply(&url, json!([seats("box 1", 2)]), 0);
    apply(&url, json!([seats("box 2", 2)]), 0);
    assert_eq!(run(&url, "item get hall", 0)["total"], 12);
}

#[test]
fn blocked_seats_are_no_disagreement_in_an_export() {
    let (url, file) = (hall(), tempfile::NamedTempFile::new().expect("a file"));
    run(&url, "unit block hall old.1", 0);
    assert!(holdfast(&url, &format!("item export {}", file.path().display())).status.success());
    let report = run(&url, &format!("item import {}", file.path().display()), 0);
    assert!(report["unchanged"] == 1 && report["notes"] == json!([]), "{report}");
}
