//! Every operation that changes stock is sent under faults, or has a reason why it is not.

use std::collections::BTreeSet;

use serde_json::Value;

use super::assert_none;
use super::project::{read, sources};
use super::senders::{claims, fits};

const TABLE: &str = "tests/senders/operations.txt";

/// Returns the operations that only the document or only the table has.
fn unmatched(document: &Value) -> Vec<String> {
    let mut known = BTreeSet::new();
    for (path, methods) in document["paths"].as_object().expect("the document has paths") {
        let writes = ["post", "put", "patch", "delete"].into_iter();
        // A second path of a call reaches the same handler.
        let is_own = |operation: &Value| operation.get("x-same-as").is_none();
        let writes = writes.filter(|method| methods.get(method).is_some_and(is_own));
        known.extend(writes.map(|method| format!("{} {path}", method.to_uppercase())));
    }
    let listed: BTreeSet<_> = claims().map(|claim| claim.0.to_owned()).collect();
    let new = known.difference(&listed).map(|it| format!("{TABLE}: say who sends {it}"));
    new.chain(listed.difference(&known).map(|it| format!("{TABLE}: the API lacks {it}"))).collect()
}

/// Returns the path of the module that plays a workload, without an extension.
fn module_of(workload: &str) -> Option<String> {
    let text = read("jepsen/src/workload/mod.rs");
    let arms = || text.lines().filter_map(|line| line.trim().split_once(" => "));
    let (variant, _) = arms().find(|arm| arm.1 == format!("\"{workload}\","))?;
    let (_, call) = arms().find(|arm| arm.0 == variant && arm.1.contains("turn("))?;
    let (module, _) = call.split('(').find(|it| it.ends_with("turn"))?.split_once("::")?;
    Some(format!("jepsen/src/workload/{module}"))
}

/// Returns whether the code has a literal for `path`. Its last placeholder may stand for `verb`.
fn has_path(code: &str, path: &str, verb: &str) -> bool {
    let is_same = |literal: &str| fits(literal, path) && fits(path, literal);
    code.split('"').any(|literal| {
        let open = literal.rsplit_once("/{").filter(|_| literal.ends_with('}'));
        is_same(literal) || open.is_some_and(|(start, _)| is_same(&format!("{start}/{verb}")))
    })
}

fn check_workload(workload: &str, call: &str, path: &str) -> Result<(), &'static str> {
    let module = module_of(workload).ok_or("the partition suite has no such workload")?;
    let (files, action) = (sources(&[&module]), format!("Action::{call}"));
    let (file, separator) = if files.iter().any(|file| file.uses(&action).next().is_some()) {
        ("jepsen/src/wire/mod.rs", "\n        Action::")
    } else if files.iter().any(|file| file.text.contains(&format!("worker.{call}("))) {
        ("jepsen/src/worker.rs", " fn ")
    } else {
        return Err("the workload does not make that call");
    };
    // Each piece is an arm or a function, whose first line names its calls.
    let is_sent = read(file).split(separator).any(|code| {
        let mut names = code.lines().take(1).flat_map(|it| it.split(|c: char| !c.is_alphabetic()));
        names.any(|name| name == call) && has_path(code, path, &call.to_lowercase())
    });
    if is_sent { Ok(()) } else { Err("that call has another path") }
}

fn check_claim(operation: &str, claim: &str) -> Result<(), &'static str> {
    let path = operation.split_once(' ').map_or("", |it| it.1);
    match claim.split(' ').collect::<Vec<_>>()[..] {
        ["workload", name, call] => check_workload(name, call, path),
        ["scene", name] => {
            let is_in = |file| read(file).contains(&format!("(\"{name}\""));
            let is_played = is_in("tests/simulation/stage.rs") && is_in("tests/simulation/main.rs");
            if is_played { Ok(()) } else { Err("no test of the simulator plays such a scene") }
        }
        ["unsent:", _, ..] | ["no", "stock"] => Ok(()),
        _ => Err("use one of the forms at the top of the file"),
    }
}

#[test]
fn every_operation_that_may_write_is_listed() {
    let mut document: Value = serde_json::from_str(&read("docs/openapi.json")).unwrap();
    assert_none(unmatched(&document));

    document["paths"]["/v1/new"] = document["paths"]["/v1/sales"].take();
    assert_eq!(unmatched(&document).len(), 2, "a new and a removed route are noticed");
}

#[test]
fn every_listed_sender_exists_and_has_its_operation() {
    assert_none(claims().filter_map(|(operation, claim)| {
        let why = check_claim(operation, claim).err()?;
        Some(format!("{TABLE}: {operation} | {claim}: {why}"))
    }));
}

#[test]
fn false_claim_is_noticed() {
    let check = |claim| check_claim("POST /v1/holds/{id}/extend", claim);
    assert_eq!(check("workload life-cycle Extend"), Ok(()));
    let calls = ["workload storm Extend", "workload life-cycle Confirm", "workload batches batch"];
    for claim in calls.into_iter().chain(["workload none Extend", "scene none", "unsent:", ""]) {
        assert!(check(claim).is_err(), "{claim}");
    }
}
