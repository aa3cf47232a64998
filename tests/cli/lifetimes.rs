//! An item's lifetimes, of which only `max_lifetime_ms` limits an order.

use serde_json::json;

use crate::import::{import, notes};
use crate::with_ledger::{holdfast, json as run, shop};

fn messages(url: &str, line: &str) -> String {
    let output = holdfast(url, line);
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stderr).expect("text")
}

#[test]
fn lifetime_that_spares_orders_is_answered_with_the_command_that_limits_them() {
    let tmp = tempfile::tempdir().expect("a directory");
    let mut node = crate::dev::DevNode::start(crate::dev::dev(tmp.path()).arg("--shards=1"));
    let url = node.line();
    for flag in ["ttl-ms", "max-ttl-ms"] {
        let note = messages(&url, &format!("item create {flag} --total 5 --{flag} 120000"));
        let place = format!("order place --buyer ann --line {flag}=1 --ttl-ms 3600000");
        run(&url, &place, 0);
        let (_, advised) = note.trim_end().split_once(": holdfast ").expect("a command");
        assert_eq!(messages(&url, advised), "");
        run(&url, &place, 1);
    }
    let rules = run(&url, "order rules --max-lifetime-ms 900000 --hold-for-payment 14d", 0);
    let expected = json!({
        "ttl_ms": 600_000, "max_ttl_ms": 900_000, "max_extends": 1, "max_lifetime_ms": 900_000,
    });
    assert_eq!(rules["hold"], expected);
    let note = messages(&url, "item create drop --total 5 --max-lifetime-ms 120000");
    assert!(note.contains("--hold-for-payment") && note.contains("14 d"), "{note}");
    let note = messages(&url, "order rules --max-lifetime-ms 604800000");
    assert!(note.contains(r#""drop" (120000 ms)"#) && note.contains("7200000 ms"), "{note}");
    assert_eq!(messages(&url, "order rules --max-lifetime-ms 120000"), "");
}

#[test]
fn import_notes_lifetimes_that_spare_orders() {
    for (column, is_noted) in [("max_ttl_ms", true), ("max_lifetime_ms", false)] {
        let report = import(&shop(), &[], format!("item,total,{column}\ndrop,5,120000"), 0);
        assert_eq!(notes(&report).contains("single holds"), is_noted, "{report}");
    }
}
