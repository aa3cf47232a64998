//! The flags that a refusal suggests, run exactly as printed. They offer no more than the shop
//! did, and read each figure that its user typed.

use serde_json::Value;

use crate::import::{import, import_despite, notes};
use crate::shop_files::{cause, suggestions, totals};
use crate::with_ledger::{json as run, shop};

const STATES: &str = "Handle,SKU,Location,Unavailable (not editable),Committed (not editable),\
                      Available (not editable),On hand (current),On hand (new)";

/// Runs each suggested line. `mode` is given to the refusal and to the import. Returns the notes.
fn follow(url: &str, file: &str, mode: &[&str]) -> String {
    let mut noted = String::new();
    let refusal = import(url, mode, file, 2);
    let lines = suggestions(&refusal);
    assert!(!lines.is_empty(), "{refusal}");
    for flags in lines {
        let flags: Vec<_> = flags.iter().map(String::as_str).collect();
        let report = import(url, &[mode, &flags].concat(), file, 0);
        assert!(!notes(&report).contains("is not read"), "{file}: {report}");
        noted += &notes(&report);
    }
    noted
}

/// Returns each item as `name=available`.
fn offered(url: &str) -> String {
    let list = run(url, "item export", 0);
    let text = |it: &Value| format!("{}={}", it["item"].as_str().expect("a name"), it["available"]);
    list["items"].as_array().expect("a list").iter().map(text).collect::<Vec<_>>().join(" ")
}

/// Checks the units on sale after the advice for a stock list, and after that for a count.
fn assert_offers(file: &str, expected: &str) {
    assert_offers_with(&[], file, expected);
}

fn assert_offers_with(flags: &[&str], file: &str, expected: &str) {
    let (listed, counted) = (shop(), shop());
    follow(&listed, file, flags);
    assert_eq!(offered(&listed), expected, "as a list: {file}");
    let rows = expected.split(' ').filter_map(|it| it.split_once('=')).map(|(name, _)| name);
    import(&counted, &[], format!("item,total\n{},99", rows.collect::<Vec<_>>().join(",99\n")), 0);
    follow(&counted, file, &[flags, &["--count", "--nothing-moved"]].concat());
    assert_eq!(offered(&counted), expected, "as a count: {file}");
}

#[test]
fn unavailable_and_committed_units_stay_off_sale_and_typed_figures_are_read() {
    for (rows, expected) in [
        ("h,a,X,4,0,6,10,\ni,b,X,0,548,2,550,", "a=6 b=2"),
        ("h,a,X,4,1,5,10,20\ni,b,X,0,0,7,7,\nj,c,X,0,0,7,7,0", "a=15 b=7 c=0"),
        ("h,a,X,0,5,-3,2,\ni,b,X,0,-1,4,3,", "a=0 b=3"),
        ("h,a,X,,,,,8\ni,b,X,not stocked,not stocked,not stocked,not stocked,3", "a=8 b=3"),
        ("h,a,X,,,5,,", "a=5"),
    ] {
        assert_offers(&format!("{STATES}\n{rows}"), expected);
    }
    for (file, expected) in [
        ("Handle,SKU,Location,Committed,Available,On hand\nh,a,X,2,4,10", "a=4"),
        ("Handle,SKU,COO,Unavailable,Committed,Available,On hand\nh,a,,1,2,7,10", "a=7"),
        ("Handle,SKU,COO,X,Y\nh,a,,3,-1", "a/X=3 a/Y=0"),
        ("SKU,On hand,Qty reserved,Reserved by,Damaged\na,10,3,Ann,1", "a=6"),
        ("SKU,On hand,On hand（new）\na,10,4", "a=4"),
        ("SKU,Stock,Available\na,10,4", "a=4"),
        ("SKU,Location,Qty,Counted\na,X,10,4\na,Y,2,", "a/X=4 a/Y=2"),
        (
            "Item Name,Variation Name,SKU,Current Quantity X,New Quantity X,Current Quantity Y,\
             New Quantity Y\nn,v,a,9,2,5,",
            "a/X=2 a/Y=5",
        ),
        (
            "sku,attribute_set_code,product_type,qty,out_of_stock_qty\n\
             a,D,simple,10.0000,3.0000\nb,D,simple,5,-20",
            "a=7 b=5",
        ),
    ] {
        assert_offers(file, expected);
    }
}

#[test]
fn states_that_do_not_add_up_keep_withheld_units_off_sale_once_accepted() {
    for (file, expected) in [
        (&*format!("{STATES}\nh,a,X,1,1,8,4,"), "a=2"),
        ("Handle,SKU,Location,Unavailable,Committed,Available,On hand\nh,a,X,1,2,7,20", "a=17"),
    ] {
        assert_offers_with(&["--accept", "figures"], file, expected);
    }
}

#[test]
fn product_that_the_shop_does_not_sell_gets_no_units() {
    for file in [
        "Handle,Variant SKU,Variant Inventory Qty,Status\nh,a,5,draft\nk,c,5,active\nh,b,5,",
        "URL handle,SKU,Inventory quantity,Status\nh,a,5,Archived\nh,b,5,\nk,c,5,Active",
        "SKU,Published,In stock?,Stock\na,-1,1,5\nb,1,0,5\nc,1,1,5",
        "Item Name,Variation Name,SKU,Archived,Enabled X,Current Quantity X\n\
         n,v,a,Y,Y,5\nn,v,b,N,N,5\nn,v,c,N,Y,5",
        "Handle,Variant SKU,Variant Inventory Qty,Published\nh,a,5,FALSE\nh,b,5,\nk,c,5,TRUE",
        "ID,SKU,Published,In stock?,Stock,Parent\n\
         1,p,0,1,,\n2,a,1,1,9,p\n3,b,1,1,9,id:4\n4,,-1,1,,\n5,c,1,1,5,",
        "ID,SKU,Published,In stock?,Stock,Parent\n1,a,0,1,3,\n2,b,1,1,9,id:1\n\
         3,q,1,0,,\n4,c,1,1,5,q",
        "sku,attribute_set_code,product_type,product_online,qty,visibility,\
         configurable_variations\na,D,simple,1,5,Not Visible Individually,\nb,D,simple,1,5,,\n\
         c,D,simple,1,5,Catalog,\np,D,configurable,2,0,Catalog,\"sku=a,size=S|sku=b|sku=c\"",
        "source_code,sku,status,quantity\nX,a,0,5\nX,b,0.0,5\nX,c,1,5",
        "sku,attribute_set_code,product_type,product_online,is_in_stock,qty\n\
         a,D,simple,2,1,5\nb,D,simple,1,0,5\nc,D,simple,1,1,5",
    ] {
        assert_offers(file, "a=0 b=0 c=5");
    }
}

#[test]
fn negative_stock_repeated_names_and_three_decimals_need_no_edit() {
    assert_offers("SKU,In stock?,Stock\na,1,5\nb,1,'-3\na,1,2\nc,1,4\nc,1,-1", "a=2 b=0 c=0");
    assert_offers("SKU,Qty\na,19.000\nb,0.000\nc,1200.000", "a=19 b=0 c=1200");
}

#[test]
fn file_that_hides_withheld_units_gets_a_warning_or_no_flags() {
    let url = shop();
    for file in [
        "Handle,SKU,Location,Available,On hand (current),On hand (new)\nh,a,X,6,10,12",
        "Handle,SKU,Location,Available,On hand (new)\nh,a,X,6,12",
    ] {
        let refusal = import(&url, &[], file, 2);
        assert!(cause(&refusal).contains("with all states"), "{refusal}");
        assert!(suggestions(&refusal).is_empty(), "{refusal}");
    }
    for (file, warning) in [
        ("Handle,SKU,Location,On hand\nh,a,X,6", "Unless the shop has none"),
        ("Handle,SKU,Location,Available,On hand\nh,a,X,3,6", "units on hand are not read"),
        ("source_code,sku,quantity\nX,a,6", "unshipped orders"),
        ("SKU,Qty\na,19.000", "--decimal-mark point if 19.000 is 19"),
    ] {
        let refusal = import(&url, &[], file, 2);
        assert!(cause(&refusal).contains(warning), "{refusal}");
    }
}

#[test]
fn flags_that_leave_out_a_typed_figure_or_a_status_are_a_finding() {
    let url = shop();
    let flags = ["--column", "item=SKU", "--column", "total=On hand (current)"];
    let noted =
        notes(&import_despite(&url, "columns", &flags, &format!("{STATES}\nh,a,X,4,0,6,10,12")));
    assert!(noted.contains("(\"On hand (new)\") is not read, but row 2 has \"12\""), "{noted}");
    assert!(noted.contains("--subtract 'Unavailable (not editable)'"), "{noted}");
    assert!(!noted.contains("Committed"), "{noted}");
    let flags = ["--column", "item=SKU", "--column", "total=Stock"];
    let noted = notes(&import_despite(&url, "off-sale", &flags, "SKU,Published,Stock\nb,0,5"));
    assert!(noted.contains("does not sell goes on sale in row 2"), "{noted}");
    assert_eq!(totals(&url), "a=10 b=5");
}

#[test]
fn row_that_is_off_sale_does_not_count_beside_one_that_is_on_sale() {
    let header = "Handle,Variant SKU,Variant Inventory Qty,Status";
    for (rows, expected) in [
        ("h,a,5,archived\ni,a,40,active\nj,b,5,draft\nk,b,7,draft", "a=40 b=0"),
        ("h,a,40,active\ni,a,0,archived", "a=40"),
        ("h,a,-2,draft\ni,a,30,active\nj,a,1,draft\nk,a,40,active", "a=30"),
    ] {
        assert_offers(&format!("{header}\n{rows}"), expected);
    }
    let noted = follow(&shop(), &format!("{header}\nh,a,5,archived\ni,a,40,active"), &[]);
    assert!(noted.contains("left out in row 2") && !noted.contains("gets 0"), "{noted}");
}

#[test]
fn active_product_outside_the_online_store_is_named() {
    let file = "URL handle,SKU,Inventory quantity,Published on online store,Status\n\
                h,a,0,FALSE,active\nh,b,5,,\nk,c,5,TRUE,active";
    let noted = follow(&shop(), file, &["--accept", "off-sale"]);
    assert!(noted.contains("does not show goes on sale in row 3 (\"b\": 5)."), "{noted}");
}

#[test]
fn row_whose_states_do_not_add_up_is_named_before_and_during_the_import() {
    let older = "Handle,SKU,Location,Unavailable,Committed,Available,On hand";
    for (header, available, read) in [(older, 2, 10), (STATES, 2, 2), (STATES, 12, 10)] {
        let (url, file) = (shop(), format!("{header}\na,a,x,1,2,7,10\nb,b,x,0,0,{available},10"));
        let refusal = import(&url, &[], &file, 2);
        assert!(cause(&refusal).contains("those on hand in row 3:"), "{refusal}");
        let noted = follow(&url, &file, &["--accept", "figures"]);
        assert!(noted.contains(&format!("those on hand in row 3 (\"b\": {read}).")), "{noted}");
    }
}
