//! Deliveries to regions on a real node: notes, repeats with a used key, and repeats after a
//! restore.

use std::process::Command;

use serde_json::{Value, json};

use crate::collapse::with_node;
use crate::deliveries::{follow, receive};
use crate::dev::{DevNode, dev};
use crate::stock::text;
use crate::with_ledger::{holdfast, json as run};

const CREATE: &str = "item create x --total 30 --region eu=20:5 --region us=10:10";
const NOTE: &str = "item,qty,region,protect\nx,10,us,yes\nx,4,eu,no\n";

fn create(url: &str) {
    run(url, &format!("{CREATE} --local-regions"), 0);
}

/// Returns the total of `x`, and the quota and floor of `eu` and `us`.
fn plans(url: &str) -> Value {
    let item = run(url, "item get x", 0);
    let plan = |name| json!([item["regions"][name]["quota"], item["regions"][name]["floor"]]);
    json!([item["total"], plan("eu"), plan("us")])
}

#[track_caller]
fn says(output: &str, words: &[&str]) {
    assert!(words.iter().all(|word| output.contains(word)), "{words:?} in {output}");
}

#[test]
fn note_names_and_protects_its_regions_once_however_it_is_saved() {
    for options in [" --local-regions", " --local-regions=false"] {
        with_node(|url| {
            run(url, &format!("{CREATE}{options}"), 0);
            says(&receive(url, NOTE, "1 --regions --dry-run", 0), &["14 units of 1 item"]);
            assert_eq!(plans(url), json!([30, [20, 5], [10, 10]]));
            says(&receive(url, NOTE, "1 --regions", 0), &["received 14 units of 1 item"]);
            for (again, flags) in [
                (NOTE, " --accept columns"),
                (
                    "\u{feff}SKU;Menge;Markt;Geschützt\r\nx;4;EU;\r\n\
                     x;7; US ;X\r\nx;3;us;WAHR\r\n",
                    " --regions",
                ),
                (
                    "item,qty,To,Keep\nx,10,us,1\nx,4,eu,0\n",
                    " --column region=To --column protect=Keep",
                ),
            ] {
                says(&receive(url, again, &format!("1{flags}"), 0), &["already received"]);
            }
            assert_eq!(plans(url), json!([44, [24, 5], [20, 20]]));
        });
    }
}

#[test]
fn note_is_corrected_region_by_region() {
    with_node(|url| {
        create(url);
        receive(url, NOTE, "1 --regions", 0);
        let more = "item,qty,region,protect\nx,12,us,yes\nx,4,eu,\nx,1,,\n";
        says(&receive(url, more, "1 --regions", 1), &[r#"got 10 in "us", not 12"#]);
        receive(url, more, "1 --regions --complete", 0);
        assert_eq!(plans(url), json!([47, [24, 5], [22, 22]]));

        let fewer = "item,qty,region,protect\nx,12,us,yes\nx,3,eu,\nx,1,,\n";
        follow(url, &receive(url, fewer, "1 --regions", 1));
        says(&receive(url, fewer, "1 --regions", 0), &["already received"]);
        let moved = "item,qty,region\nx,15,us\nx,1,\n";
        says(&receive(url, moved, "1 --regions --complete", 1), &[r#"but 3 in "eu""#]);
        assert_eq!(plans(url), json!([46, [23, 5], [22, 22]]));
    });
}

/// A second correction took the same units out again.
#[test]
fn correction_without_the_flag_is_not_advised_again_with_it() {
    with_node(|url| {
        create(url);
        receive(url, "item,qty,region\nx,20,us\n", "1 --regions", 0);
        let corrected = "item,qty,region\nx,10,us\n";
        follow(url, &receive(url, corrected, "1 --accept columns", 1));
        let again = receive(url, corrected, "1 --regions", 1);
        says(&again, &["but -10 without a region", "without --regions"]);
        assert!(!again.contains("item adjust"), "{again}");
        assert_eq!(plans(url)[0], 40);
    });
}

#[test]
fn removal_that_concerns_a_floor_says_so() {
    with_node(|url| {
        create(url);
        receive(url, "item,qty,region,protect\nx,100,us,yes\n", "1 --regions", 0);
        let advice = receive(url, "item,qty,region,protect\nx,10,us,yes\n", "1 --regions", 1);
        says(&advice, &[r#"First lower the floor of "us" by 90"#]);
        run(url, "item create y --total 0", 0);
        says(&text(url, "item move x y --quantity 120", 0), &["have fallen for good"]);
    });
}

#[test]
fn note_for_two_regions_first_covers_a_shortage() {
    with_node(|url| {
        create(url);
        run(url, "hold place x --buyer ann --region eu --quantity 20", 0);
        let revision = &run(url, "item get x", 0)["revision"];
        run(url, &format!("item count x --on-hand 17 --shipped 0 --if-match {revision}"), 0);
        let floors = || plans(url).as_array().map(|it| [it[1][1].clone(), it[2][1].clone()]);
        let before = floors();
        receive(url, "item,qty,region,protect\nx,2,eu,\nx,1,us,yes\n", "1 --regions", 0);
        assert_eq!(run(url, "item availability x", 0)["on_hand"], 20);
        assert_eq!(floors(), before);
    });
}

#[test]
fn unread_regions_stop_a_note_and_are_not_booked_again_once_ignored() {
    with_node(|url| {
        create(url);
        let ignored = r#"--regions, the command ignores "region", "protect""#;
        says(&receive(url, NOTE, "1", 2), &[ignored, "add --regions", "--accept columns"]);
        assert_eq!(plans(url), json!([30, [20, 5], [10, 10]]));
        says(&receive(url, NOTE, "1 --accept columns", 0), &[ignored]);
        for flags in ["1 --regions", "1 --regions --complete"] {
            says(&receive(url, NOTE, flags, 1), &["14 without a region", "item regions"]);
        }
        assert_eq!(plans(url), json!([44, [20, 5], [10, 10]]));
    });
}

#[test]
fn mistake_in_a_region_refuses_the_note_and_its_dry_run() {
    with_node(|url| {
        create(url);
        run(url, "item regions x --set eu=0 --set us=30", 0);
        for (rows, code, words) in [
            ("x,1,asia,", 1, r#"no region "asia", only "eu", "us""#),
            ("x,1,eu,", 1, "row 3"),
            ("x,1,US,no", 1, "another `protect`"),
            ("x,1,,yes", 2, "`protect` needs a region"),
            ("x,1,us,maybe", 2, "yes or no"),
            ("y,1,us,", 1, "does not exist"),
        ] {
            let note = format!("item,qty,region,protect\nx,1,us,yes\n{rows}\n");
            for flags in ["1 --regions --dry-run", "1 --regions"] {
                says(&receive(url, &note, flags, code), &[words]);
            }
        }
        says(&receive(url, "item,qty\nx,1\n", "1 --regions", 2), &["--column region="]);
        assert_eq!(run(url, "item get x", 0)["total"], 30);

        run(url, "item create y --total 0", 0);
        let plain = "item,qty,region,protect\ny,1,us,yes\ny,2,eu,\n";
        says(&receive(url, plain, "1 --regions", 0), &["no regions", "received 3 units"]);
        says(&receive(url, plain, "1 --regions", 0), &["already received"]);
    });
}

#[test]
fn advice_after_a_used_key_books_nothing() {
    // The advice was to omit the key, which booked the delivery twice.
    with_node(|url| {
        create(url);
        run(url, "item create y --total 0", 0);
        run(url, "hold place x --buyer ann --region us --quantity 12", 0);
        let deliver = "item adjust x --delta 10 --region us --key van";
        run(url, deliver, 0);
        follow(url, &text(url, &format!("{deliver} --protect"), 1));
        assert_eq!(plans(url), json!([40, [18, 5], [22, 22]]));

        let other = text(url, "item adjust x --delta 12 --region us --key van", 1);
        says(&other, &["only the difference"]);
        run(url, "item create z --total 9", 0);
        run(url, "item move z y --quantity 1 --key van", 0);
        says(&text(url, "item move z y --quantity 2 --key van", 1), &["in addition"]);
    });
}

#[test]
fn delivery_that_is_repeated_after_a_restore_gives_its_first_floor() {
    // The lost sale had taken the delivery's units, and the floor rose to 30.
    repeat_after_restore("--total 30 --region eu=20:5 --region us=10:10", 20);
    // Here the restore finds no units for a part of the sale.
    repeat_after_restore("--total 10 --region eu=0 --region us=10:10", 15);
    repeat_after_restore("--total 20 --region eu=10:10 --region us=10:10", 20);
}

/// Loses a protected delivery of 10 units to `us`, and a later sale there.
fn repeat_after_restore(stock: &str, sold: u64) {
    let tmp = tempfile::tempdir().expect("a directory");
    let dir = tmp.path().display();
    let mut node = DevNode::start(dev(tmp.path()).arg("--shop"));
    let url = &node.line();
    run(url, &format!("item create x {stock} --local-regions"), 0);
    text(url, &format!("backup --to {dir}/backup"), 0);
    let deliver = "item adjust x --delta 10 --region us --protect --key van";
    run(url, deliver, 0);
    let before = plans(url);
    drop(node);

    let header = "item,buyer,key,quantity,region,as_order,order_reference";
    let paid = format!("{header}\nx,ann,k,{sold},us,yes,1\n");
    std::fs::write(tmp.path().join("paid.csv"), paid).expect("written");
    let restore = format!("restore {dir}/backup --to {dir}/new --accept-loss --yes");
    // Exit code 4 reports a deficit.
    let restored = holdfast(url, &format!("{restore} --sales {dir}/paid.csv"));
    assert!(matches!(restored.status.code(), Some(0 | 4)), "{restored:?}");
    let mut serve = Command::new(env!("CARGO_BIN_EXE_holdfast"));
    serve.args(["serve", "--set=peer.listen=127.0.0.1:0"]);
    serve.arg(format!("--set=node.data_dir={dir}/new"));
    serve.arg(format!("--set=http.listen={}", url.trim_start_matches("http://")));
    let _node = DevNode::start(&mut serve);
    says(&text(url, deliver, 0), &[r#"the floor of "us" is now 20"#, "after a restore"]);
    assert_eq!(plans(url), before, "{stock}");
    // The restore refuses a sale that only another floor could serve.
    text(url, &format!("sales record --from {dir}/paid.csv"), 0);
    assert_eq!(run(url, "item regions x", 0)["us"]["sold"], sold);
}
