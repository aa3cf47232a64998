//! `item close` and `item delete` say what depends on the item. No command exits 0 for a change
//! that is incomplete, or for output that is lost.

use std::fs::File;
use std::process::Command;

use serde_json::json;

use crate::scripted::{Scripted, json as answer, problem};
use crate::with_ledger::{holdfast, json as run, sell, shop};

pub(crate) fn stderr(url: &str, line: &str, code: i32) -> String {
    let output = holdfast(url, line);
    let text = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(code), "{line}: {text}");
    text
}

#[test]
fn ending_an_item_names_its_bundles_and_unshipped_orders() {
    let url = shop();
    for item in ["mug", "tea"] {
        run(&url, &format!("item create {item} --total 9"), 0);
    }
    run(&url, "item create gift --total 9 --includes mug --includes tea", 0);
    run(&url, "item create other --total 9 --includes tea", 0);
    let order = |line: &str| {
        let id = run(&url, line, 0)["id"].as_str().expect("an id").to_owned();
        run(&url, &format!("hold confirm {id}"), 0);
        id
    };
    let shipped = order("hold place mug");
    let open = order("hold place mug --quantity 3 --buyer ann --reference o-7");
    run(&url, &format!("hold ship {shipped}"), 0);
    run(&url, &format!("hold ship {open} --shipped 1"), 0);

    let closed = stderr(&url, "item close mug --yes", 0);
    for part in ["1 bundle", "\"gift\"", "2 paid units", "can still be shipped", &open, "o-7"] {
        assert!(closed.contains(part), "{part}: {closed}");
    }
    assert!(!closed.contains("other") && !closed.contains(&shipped), "{closed}");
    let affects = &run(&url, "item delete mug --erase-sales --yes", 0)["affects"];
    assert_eq!((&affects["bundles"], &affects["unshipped"]), (&json!(["gift"]), &json!(2)));
    let orders = json!([{"id": open, "unshipped": 2, "buyer": "ann", "reference": "o-7"}]);
    assert_eq!((&affects["unshipped_orders"], &affects["unchecked"]), (&orders, &json!([])));
    assert_eq!(stderr(&url, "item delete other", 0), "");
}

#[test]
fn ending_an_item_names_its_holds_and_waits() {
    let url = shop();
    run(&url, "item create x --total 1 --limit-per-buyer 1 --waiting", 0);
    run(&url, "hold place x --buyer ann", 0);
    run(&url, "hold place x --buyer bob --wait 1h", 0);
    assert!(stderr(&url, "item delete x --yes", 1).contains("1 held unit. Open holds prevent"));
    assert!(stderr(&url, "item close x --yes", 0).contains("1 waiting hold. All waits expire"));
}

#[test]
fn survey_that_fails_is_reported_and_does_not_prevent_closing() {
    let mut steps = Vec::from_iter((0..5).map(|_| problem(501, "not-implemented")));
    steps.push(answer(200, r#"{"item":"x","state":"closed"}"#));
    let closed = run(&Scripted::start(steps).url(), "item close x --yes", 0);
    assert_eq!(closed["affects"]["unchecked"], json!(["stock", "rules", "bundles", "orders"]));
}

#[test]
fn change_that_a_shard_lacks_is_no_success() {
    let stored =
        |status| answer(status, r#"{"item":"x","revision":1,"state":"paused","accepted":0}"#);
    let transfer = "item transfer x --from 0 --to 1 --quantity 1";
    for line in ["item pause x", "item resume x", "item set x --ttl-ms 5000", transfer] {
        let lagging = Scripted::start((0..99).map(|_| stored(202)).collect());
        let text = stderr(&lagging.url(), &format!("{line} --timeout-ms 1500"), 3);
        assert!(text.contains("by itself") || text.contains("by themselves"), "{line}: {text}");
        let late = Scripted::start([202, 202, 200, 200].map(stored).into());
        stderr(&late.url(), line, 0);
    }
}

#[test]
fn item_that_stays_paused_is_not_resumed() {
    let server = Scripted::start(vec![answer(200, r#"{"item":"x","paused_reason":"invariant"}"#)]);
    assert!(stderr(&server.url(), "item resume x", 1).contains("stays paused"));
}

#[test]
fn mistyped_filter_and_repeated_region_are_pointed_out() {
    let empty = answer(200, r#"{"events":[],"next":"c","more":false}"#);
    let server = Scripted::start(vec![empty, problem(404, "not-found")]);
    assert!(stderr(&server.url(), "events --item mgu", 0).contains("no item \"mgu\""));
    let twice = "item create x --total 9 --region eu=4 --region eu=9";
    assert!(stderr(&shop(), twice, 2).contains("given twice"));
}

#[test]
fn output_on_a_full_disk_is_no_success() {
    let url = shop();
    run(&url, "item create x --total 9", 0);
    sell(&url, "x", 1);
    let tokens =
        Scripted::start(vec![answer(201, r#"{"id":"t1","scopes":[],"token":"secret"}"#)]).url();
    for (url, line, advice) in [
        (&url, "hold list x --json", "output is lost"),
        (&url, "hold place x", "output is lost"),
        (&url, "completions bash", "output is lost"),
        (&url, "--help", "output is lost"),
        (&tokens, "token create --name n --scope read --all-tenants", "token revoke t1"),
    ] {
        let output = Command::new(env!("CARGO_BIN_EXE_holdfast"))
            .env_remove("HOLDFAST_TENANT")
            .env("HOLDFAST_URL", url)
            .args(line.split(' '))
            .stdout(File::options().write(true).open("/dev/full").expect("Linux has it"))
            .output()
            .expect("the binary runs");
        let text = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(4) && text.contains(advice), "{line}: {text}");
    }
}

#[test]
fn renewal_without_hosts_never_drops_the_names_of_a_certificate() {
    let dir = tempfile::tempdir().expect("a directory");
    let (url, at) = ("http://127.0.0.1:1", dir.path().display());
    stderr(url, &format!("tls ca {at}/ca"), 0);
    let issue = |to: &str, flags: &str, code| {
        stderr(url, format!("tls node {at}/ca --to {at}/{to} {flags}").trim_end(), code)
    };
    issue("named", "--host n1.example.com,192.0.2.1,2001:db8::1", 0);
    for _ in 0..2 {
        assert!(
            issue("named", "--renew", 0).ends_with(" n1.example.com, 192.0.2.1, 2001:db8::1\n")
        );
    }
    assert!(issue("named", "--renew --host n2", 0).ends_with("valid for n2\n"));
    assert!(issue("local", "--renew", 0).ends_with("valid for localhost, 127.0.0.1, ::1\n"));
}
