//! A sign of wrong stock stops a file before any write, and names the flags that settle it.

use crate::endings::stderr;
use crate::import::{export, import, import_despite};
use crate::shop_files::{cause, totals};
use crate::with_ledger::{json as run, shop};

const DRAFT: &str = "item,total,status\nA-1,12,active\nA-2,500,draft\n";
const BARCODE: &str = "item,total\nB-0,3\nB-1,4006381333931\n";

#[test]
fn draft_does_not_go_on_sale() {
    let url = shop();
    let refusal = import(&url, &[], DRAFT, 2);
    for part in ["row 3", "--zero-if status=draft"] {
        assert!(cause(&refusal).contains(part), "{part}: {refusal}");
    }
    import(&url, &["--zero-if", "status=draft"], DRAFT, 0);
    assert_eq!(totals(&url), "A-1=12 A-2=0");
    let url = shop();
    import_despite(&url, "off-sale", &[], DRAFT);
    assert_eq!(totals(&url), "A-1=12 A-2=500");
}

/// 14 units went on sale, and the shop had 7.
#[test]
fn parent_does_not_count_beside_its_variants() {
    let url = shop();
    let flags = ["--column=item=Listing", "--column=item=Options", "--column=total=Units"];
    let file = "Listing,Options,Units\n77,Size=S;M,7\n77,Size=S,3\n77,Size=M,4\n";
    assert!(cause(&import(&url, &flags, file, 2)).contains("row 2"));
    import_despite(&url, "parents", &flags, file);
    assert_eq!(totals(&url), "77/Size=M=4 77/Size=S=3 77/Size=S;M=7");
}

#[test]
fn barcode_does_not_become_the_stock() {
    let url = shop();
    assert!(cause(&import(&url, &[], BARCODE, 2)).contains("row 3"));
    import_despite(&url, "barcodes", &[], BARCODE);
    assert_eq!(totals(&url), "B-0=3 B-1=4006381333931");
}

/// The import offered 10 mugs again, and 2 existed.
#[test]
fn export_from_before_a_write_off_changes_no_row() {
    let url = shop();
    import(&url, &[], "item,total\nmug,10", 0);
    let file = export(&url, "comma").replacen('\n', "\ncap,4\n", 1);
    run(&url, "item adjust mug --delta -8 --reason broken", 0);
    assert!(cause(&import(&url, &["--update"], &file, 2)).contains("row 3: \"mug\""));
    assert_eq!(totals(&url), "mug=2");
    import_despite(&url, "old-totals", &["--update"], &file);
    assert_eq!(totals(&url), "cap=4 mug=10");
}

#[test]
fn twin_in_the_last_row_stops_all_rows_before_it() {
    let url = shop();
    run(&url, "item create mug --total 10", 0);
    let rows = String::from_iter((100..200).map(|number| format!("cap-{number},1\n")));
    let refusal = import(&url, &[], format!("item,total\n{rows}Mug,10"), 2);
    assert!(cause(&refusal).starts_with("row 102: \"Mug\""), "{refusal}");
    assert_eq!(totals(&url), "mug=10");
}

#[test]
fn twin_of_an_item_is_not_created_unasked() {
    let url = shop();
    run(&url, "item create t-shirt --total 10", 0);
    let refusal = run(&url, "item create T_Shirt --total 10", 2);
    assert!(refusal["error"].to_string().contains("--accept twins"), "{refusal}");
    assert_eq!(totals(&url), "t-shirt=10");
    run(&url, "item create T_Shirt --total 4 --accept twins", 0);
    run(&url, "item create T_Shirt --total 4", 0);
    assert_eq!(totals(&url), "T_Shirt=4 t-shirt=10");
}

#[test]
fn each_kind_is_accepted_by_its_own_name() {
    let url = shop();
    let file = format!("{DRAFT}B-1,4006381333931,active\n");
    assert_eq!(import(&url, &[], &file, 2)["errors"].as_array().map(Vec::len), Some(2));
    for (accepted, other) in [("off-sale", "barcodes"), ("barcodes", "off-sale")] {
        let refusal = import(&url, &["--accept", accepted, "--skip-invalid"], &file, 2);
        assert!(cause(&refusal).ends_with(&format!("--accept {other}")), "{refusal}");
    }
    assert_eq!(totals(&url), "");
    assert_eq!(import(&url, &["--accept", "off-sale,barcodes"], &file, 0)["created"], 3);
    assert!(stderr(&url, "item import examples/stock.csv --accept all", 2).contains("invalid"));
}

/// `(not editable)` negated its header, so a row without unavailable units seemed to be hidden.
#[test]
fn ordinary_columns_beside_the_stock_are_no_finding() {
    let url = shop();
    import(&url, &[], "item,total,Min qty,Max qty,Reorder qty\na,7,1,50,20", 0);
    let flags = ["--column=item=SKU", "--column=total=Available (not editable)"];
    let file = "SKU,Unavailable (not editable),Available (not editable)\nb,1,1\nc,0,9";
    import(&url, &flags, file, 0);
    assert_eq!(totals(&url), "a=7 b=1 c=9");
}

#[test]
fn count_with_a_finding_counts_no_row() {
    let url = shop();
    import(&url, &[], "item,total\nA-1,1\nA-2,1", 0);
    let sheet = DRAFT.replace("total", "on_hand");
    import_despite(&url, "off-sale", &["--count", "--nothing-moved"], &sheet);
    assert_eq!(totals(&url), "A-1=12 A-2=500");
}
