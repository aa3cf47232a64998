//! Ambiguous, negative, repeated and implausible quantities in a file.

use serde_json::json;

use crate::import::{import, import_despite, notes};
use crate::shop_files::{cause, totals};
use crate::with_ledger::{holdfast, json as run, shop};

fn list(totals: &[&str]) -> String {
    let rows = ('a'..).zip(totals).map(|(name, total)| format!("\n{name};{total}"));
    "item;total".to_owned() + &rows.collect::<String>()
}

#[test]
fn column_decides_the_decimal_mark_and_the_larger_reading_gets_a_note() {
    for (cells, expected) in [
        (["19.000", "0.000"], "a=19 b=0"),
        (["19,000", "1200,000"], "a=19 b=1200"),
        (["'19.000", "1,200.000"], "a=19 b=1200"),
        (["19.000", "1.500.000"], "a=19000 b=1500000"),
        (["19,000", "7.00"], "a=19000 b=7"),
    ] {
        let url = shop();
        let noted = notes(&import(&url, &[], list(&cells), 0));
        assert_eq!(totals(&url), expected);
        assert_eq!(noted.contains("separates thousands"), expected.contains("19000"), "{noted}");
    }
    let url = shop();
    assert!(cause(&import(&url, &[], list(&["1.500", "0.000"]), 2)).contains("whole number"));
    import(&url, &[], "item,total,limit_per_buyer\na,1,2.000\nb,1,1000.000", 0);
    assert_eq!(run(&url, "item get a", 0)["limit_per_buyer"], 2);
}

#[test]
fn flag_settles_only_what_the_column_cannot() {
    for cells in [&["19.000", "1200"][..], &["19.000", "7,000", "0.0"], &["19.000", "0.0", "0,0"]] {
        let refusal = import(&shop(), &[], list(cells), 2);
        let advice = cause(&refusal);
        assert!(advice.contains("--decimal-mark point if it is 19,"), "{advice}");
        assert!(!advice.contains("19000"), "{advice}");
    }
    for (mark, expected) in [("point", "a=19 b=1200"), ("comma", "a=19000 b=1200")] {
        let url = shop();
        import(&url, &["--decimal-mark", mark], list(&["19.000", "1200"]), 0);
        assert_eq!(totals(&url), expected);
    }
    let refusal = import(&shop(), &["--decimal-mark", "comma"], list(&["19.000", "0.000"]), 2);
    assert!(cause(&refusal).contains("\"0.000\" in row 3 has a decimal point"), "{refusal}");
}

#[test]
fn negative_total_becomes_zero_and_a_count_keeps_the_debt() {
    let (url, file) = (shop(), list(&["-3", "4"]));
    assert!(cause(&import(&url, &[], &file, 2)).contains("--negative-as-zero"));
    let noted = notes(&import(&url, &["--negative-as-zero"], &file, 0));
    assert!(noted.contains("read as 0 in row 2 (\"a\": -3)"), "{noted}");
    assert_eq!(totals(&url), "a=0 b=4");
    let count = ["--count", "--nothing-moved", "--negative-as-zero", "--column", "total=total"];
    import(&url, &count, &file, 0);
    run(&url, "item adjust a --delta 10", 0);
    assert_eq!(run(&url, "item availability a", 0)["available"], 7);
}

#[test]
fn repeated_name_takes_the_lowest_or_the_sum_of_its_rows() {
    let file = "item,total\na,5\nb,-2\nc,1\na,3\nb,6\na,4";
    let refusal = import(&shop(), &["--skip-invalid"], file, 2);
    assert!(cause(&refusal).contains("--repeated lowest"), "{refusal}");
    for (mode, expected) in [("lowest", "a=3 b=0 c=1"), ("sum", "a=12 b=4 c=1")] {
        let url = shop();
        let report = import(&url, &["--repeated", mode, "--skip-invalid"], file, 0);
        assert!(notes(&report).contains("joined to its first row in row 5"), "{report}");
        assert_eq!(totals(&url), expected);
    }
    for (file, why) in [
        ("item,total,limit_per_buyer\na,1,2\na,1,3", "other values are equal"),
        ("item,total\na,9007199254740991\na,1", "more than"),
    ] {
        assert!(cause(&import(&shop(), &["--repeated", "sum"], file, 2)).contains(why), "{file}");
    }
}

#[test]
fn correction_that_cannot_be_read_is_refused() {
    let url = shop();
    for (flags, file, why) in [
        (["--subtract", "gone"], "item,total,x\na,5,1", "names no column"),
        (["--subtract", "total"], "item,total,x\na,5,1", "already read"),
        (["--prefer", "x"], "item,ttl_ms,x\na,5,1", "needs a column `total`"),
        (["--subtract", "x"], "item,total,x\na,5,some", "\"some\" is not a number"),
        (["--prefer", "x"], "item,total,x\na,5,ten", "\"ten\" is not a number"),
        (["--subtract", "x"], "item,total,x\na,5,6", "less the subtracted units is negative"),
    ] {
        let refusal = import(&url, &flags, file, 2);
        assert!(cause(&refusal).contains(why), "{refusal}");
    }
}

#[test]
fn barcode_is_a_finding_wherever_a_quantity_is_typed() {
    let url = shop();
    let noted =
        notes(&import_despite(&url, "barcodes", &[], &list(&["2500000", "999999", "96385074"])));
    assert!(noted.ends_with("like a barcode in row 4 (\"c\": 96385074)"), "{noted}");
    let sheet = "item,on_hand,allowance\na,4006381333931,\nb,1,4006380000000";
    let noted = notes(&import_despite(
        &url,
        "barcodes",
        &["--count", "--nothing-moved", "--dry-run"],
        sheet,
    ));
    assert!(noted.contains("barcode in row 2 (\"a\": 4006381333931), row 3"), "{noted}");
    for line in [
        "item create x --total @",
        "item adjust x --set-total @ --if-match 1",
        "item adjust a --delta @",
        "item adjust b --on-hand @ --shipped 0 --if-match 1",
        "item adjust c --allowance @ --if-match 1",
        "item count b --on-hand @ --shipped 0 --if-match 2",
    ] {
        let line = line.replace('@', "4006381333931");
        let before = run(&url, "item list", 0);
        assert!(cause(&run(&url, &line, 2)).ends_with("add --accept barcodes"), "{line}");
        assert_eq!(run(&url, "item list", 0), before, "{line}");
        run(&url, &format!("{line} --accept barcodes"), 0);
    }
}

#[test]
fn dry_run_shows_the_five_largest_changes() {
    let url = shop();
    import(&url, &[], list(&["100", "5"]), 0);
    let file = list(&["10", "5", "1", "70", "2", "3", "400"]);
    let report = import(&url, &["--update", "--dry-run"], file, 0);
    let largest = report["largest_changes"].as_array().expect("a list");
    assert_eq!(largest.iter().map(|it| &it["item"]).collect::<Vec<_>>(), ["g", "a", "d", "f", "e"]);
    let count = ["--count", "--nothing-moved", "--dry-run"];
    assert_eq!(
        import(&url, &count, "item,on_hand\na,100\nb,50", 0)["largest_changes"],
        json!([{"row": 3, "item": "b", "field": "on_hand", "from": 5, "to": 50}])
    );
    let output = holdfast(&url, "item import examples/stock.csv --dry-run");
    assert!(String::from_utf8_lossy(&output.stderr).contains("largest changes:\n  +"));
}

#[test]
fn flag_gets_a_note_only_if_it_finds_nothing_to_act_on() {
    let url = shop();
    let noted = |flag: &str, file: &str| {
        let flags =
            format!("--dry-run --accept off-sale --column item=SKU --column total=Stock {flag}");
        notes(&import(&url, &Vec::from_iter(flags.split(' ')), file, 0))
    };
    for (flag, row) in [
        ("--off-sale-as-zero", "b,5,0,"),
        ("--negative-as-zero", "b,-5,1,"),
        ("--repeated sum", "a,5,0,"),
        ("--skip-invalid", "b,,1,"),
        ("--decimal-mark point", "b,5.000,1,"),
        ("--prefer Other", "b,5,1,2"),
        ("--subtract Other", "b,5,1,2"),
    ] {
        let (file, name) = ("SKU,Stock,Published,Other\na,5,1,", flag.split(' ').next().unwrap());
        assert!(noted(flag, file).contains(&format!("{name} has no effect")), "{flag}");
        assert!(!noted(flag, &format!("{file}\n{row}")).contains("no effect"), "{flag}");
    }
    let unknown = noted("--off-sale-as-zero", "SKU,Stock,Active\na,5,no");
    assert!(unknown.contains("no status column of a known shop"), "{unknown}");
}
