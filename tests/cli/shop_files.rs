//! `item import` of the files that shop systems export.

use std::process::Command;

use serde_json::{Value, json};

use crate::import::{import, import_despite, notes};
use crate::with_ledger::{holdfast, json as run, shop};

const SKU_AND_QTY: [&str; 4] = ["--column", "item=SKU", "--column", "total=Qty"];

pub(crate) fn sample(name: &str) -> String {
    let path = format!("{}/examples/shops/{name}.csv", env!("CARGO_MANIFEST_DIR"));
    std::fs::read_to_string(path).expect("a sample")
}

/// Returns the message of a report's first error.
pub(crate) fn cause(report: &Value) -> &str {
    let message = report["errors"][0]["message"].as_str().or(report["error"].as_str());
    message.unwrap_or_else(|| panic!("no error: {report}"))
}

/// Splits each suggested line of a refusal into words, as a shell does.
pub(crate) fn suggestions(refusal: &Value) -> Vec<Vec<String>> {
    let split = |line: &str| {
        let output = Command::new("sh").arg("-c").arg(format!("printf '%s\\n' {line}")).output();
        let words = String::from_utf8(output.expect("a shell").stdout).expect("UTF-8");
        words.lines().map(str::to_owned).collect()
    };
    cause(refusal).lines().skip(1).map(split).collect()
}

/// Returns each item as `name=total`.
pub(crate) fn totals(url: &str) -> String {
    let list = run(url, "item list", 0);
    let items = list["items"].as_array().expect("a list").iter();
    let items = items.map(|it| format!("{}={}", it["item"].as_str().expect("a name"), it["total"]));
    items.collect::<Vec<_>>().join(" ")
}

/// Follows the refusal of a file. Returns the totals and the numbers of the skipped rows.
fn import_as_suggested(file: &str, layout: &str) -> (String, Value) {
    let url = shop();
    let refusal = import(&url, &[], file, 2);
    assert!(cause(&refusal).contains(layout), "{refusal}");
    let mut skipped = Vec::new();
    for flags in suggestions(&refusal) {
        let report = import(&url, &flags.iter().map(String::as_str).collect::<Vec<_>>(), file, 0);
        let rows = report["rows"].as_array().expect("a list");
        assert_eq!(report["skipped"], rows.len(), "{report}");
        skipped.extend(rows.iter().map(|row| row["row"].clone()));
    }
    (totals(&url), skipped.into())
}

#[test]
fn each_sample_is_imported_with_the_flags_that_its_refusal_suggests() {
    for (name, layout, items, skipped) in [
        (
            "shopify-products",
            "Shopify",
            "00123=70 SHIRT-L=0 SHIRT-M=0 SHIRT-S=12",
            json!([5, 7, 8]),
        ),
        ("shopify-inventory", "Shopify", "mug/berlin=67 mug/leeds=8 poster/berlin=15", json!([5])),
        ("woocommerce", "WooCommerce", "cap=31 hoodie-m=0 hoodie-s=9", json!([2, 5, 7])),
        (
            "square",
            "Square",
            "BEANS-1000/Market Hall=11 BEANS-250/Kiosk=6 BEANS-250/Market Hall=40",
            json!([4, 5, 3, 4, 5]),
        ),
        ("magento-products", "Magento", "BAG-01=100 SCARF-RED=12", json!([3, 5, 6])),
        (
            "magento-sources",
            "Magento",
            "BAG-01/default=100 BAG-01/north=1500 SCARF-RED/default=12 SCARF-RED/north=0",
            json!([]),
        ),
    ] {
        assert_eq!(import_as_suggested(&sample(name), layout), (items.to_owned(), skipped));
    }
}

#[test]
fn suggestion_fits_the_columns_that_the_shop_uses() {
    for (file, layout, items) in [
        ("Handle,SKU,COO,Ann's $HOME,B\nh,a,,1,2", "Shopify", "a/Ann's $HOME=1 a/B=2"),
        ("Handle;SKU;Location;Available;On hand\nh;a;Main;3;4\ni;b;Main;5;5", "Shopify", "a=3 b=5"),
        (
            "URL handle,SKU,Inventory tracker,Inventory quantity\nh,a,shopify,3\ni,b,,0",
            "Shop",
            "a=3",
        ),
        ("Handle,Option1 Value,Variant SKU,Variant Inventory Qty\nh,S,,3", "SKUs", "h/S=3"),
        ("\nItem Name,Variation Name,SKU,Current Quantity Main\nx,y,a,2", "Square", "a=2"),
        (
            "sku,attribute_set_code,product_type,qty,manage_stock,use_config_manage_stock\n\
             a,D,simple,2.0,1.0,0.0\nb,D,simple,0.0,0.0,0.0",
            "Magento",
            "a=2",
        ),
        ("Stock in May\nName,SKU,\"In\nstock\"\nMug,a,2", "If these", "a=2"),
    ] {
        assert_eq!(import_as_suggested(file, layout).0, items, "{file}");
    }
    let without = import(&shop(), &[], "Handle,Variant SKU,Variant Price\nh,a,3", 2);
    assert!(cause(&without).contains("no column of quantities"), "{without}");
}

#[test]
fn row_without_a_quantity_refuses_the_file_unless_it_is_skipped_and_listed() {
    let url = shop();
    let line = "item import examples/shops/woocommerce.csv --column item=SKU --column total=Stock";
    let refusal = run(&url, line, 2);
    assert!(refusal["error"].to_string().contains("--skip-invalid"), "{refusal}");
    assert_eq!(refusal["errors"].as_array().map(Vec::len), Some(4), "{refusal}");
    assert_eq!(totals(&url), "");
    let output = holdfast(&url, &format!("{line} --skip-invalid"));
    let text = String::from_utf8(output.stdout).expect("UTF-8");
    for expected in [
        "row 2: \"hoodie\" skipped: total is empty\n",
        "row 4: \"hoodie-m\" skipped: total \"'-3\" is negative",
        "row 5: \"hoodie-l\" skipped: total \"parent\" is not a number\n",
        "2 created, 0 updated, 0 unchanged, 0 different, 0 refused, 4 skipped\n",
    ] {
        assert!(text.contains(expected), "{expected}: {text}");
    }
}

#[test]
fn skipping_hides_no_duplicate_no_damaged_name_and_no_wrong_column() {
    let (url, flags) = (shop(), [&SKU_AND_QTY[..], &["--skip-invalid"]].concat());
    for (file, expected) in [
        ("SKU,Qty\na,1\na,2", "another --column item="),
        ("SKU,Qty\n1,1\n'1,2", "already in row 2"),
        ("SKU,Qty\na,1\n4.00638E+12,2", "rounded"),
        ("SKU,Qty\na,1\nb,1,500", "more cells"),
        ("SKU,Qty,Text\na,1,\"<p>\nb,2,", "not closed"),
        ("SKU,Qty\na,yes\n,3", "no row has both a name and a quantity"),
        ("SKU,Qty,Qty\na,1,2", "twice"),
        ("SKU,Bestand\na,1", "no column \"Qty\" for `total`. Each --column names one of \"SKU\""),
        ("a,1", "must name the columns \"SKU\", \"Qty\""),
    ] {
        let report = import(&url, &flags, file, 2);
        assert!(cause(&report).contains(expected), "{file}: {report}");
    }
    assert_eq!(totals(&url), "");
}

#[test]
fn flags_that_cannot_work_are_refused_with_the_cause() {
    let url = shop();
    for (flags, expected) in [
        ("--column SKU=item".to_owned(), "field comes first"),
        ("--column item".to_owned(), "FIELD=HEADER"),
        ("--column total=a --column total=b".to_owned(), "--item-suffix"),
        ("--column on_hand=a".to_owned(), "needs --count"),
        ("--count --column ttl_ms=a".to_owned(), "is a rule"),
        (["--column item=item"; 9].join(" "), "8 times at most"),
        (format!("--item-suffix {}", "x".repeat(128)), "1 to 128 bytes"),
    ] {
        let report = run(&url, &format!("item import examples/stock.csv {flags}"), 2);
        assert!(cause(&report).contains(expected), "{flags}: {report}");
    }
}

#[test]
fn column_with_one_of_our_names_is_read_only_if_a_flag_names_it() {
    let url = shop();
    let file = "Item,SKU,Qty,Price,Total,Buckets,Sold,Max\nMug,a,4,12.00,48.00,9,77,2";
    let noted = notes(&import(&url, &SKU_AND_QTY, file, 0));
    assert!(noted.starts_with("column F (\"Buckets\") is not read") && noted.lines().count() == 1);
    let rule = ["--update", "--column", "item=sku", "--column", "limit_per_buyer=Max"];
    assert!(notes(&import(&url, &rule, file, 0)).contains("(\"Total\") is not read"));
    let item = run(&url, "item get a", 0);
    assert_eq!([&item["total"], &item["limit_per_buyer"]], [4, 2]);
    assert!(cause(&import(&url, &SKU_AND_QTY[..2], file, 2)).contains("is money"));
    import_despite(&url, "columns", &["--column", "total=Total"], file);
    assert_eq!(totals(&url), "Mug=48 a=4");
}

#[test]
fn name_that_differs_from_its_cells_gets_a_note() {
    let (url, flags) = (shop(), [&SKU_AND_QTY[..], &["--column", "item=Ort"]].concat());
    let report = import(&url, &flags, "SKU;ORT;Qty\n'007;Köln;'5\n'tis;;1,00\n'-a;Total;2", 0);
    let noted = notes(&report);
    assert!(noted.contains("row 2, column A: names lose an apostrophe"), "{noted}");
    assert!(noted.contains("row 3, column B: names leave out an empty cell"), "{noted}");
    assert_eq!(totals(&url), "'tis=1 -a/Total=2 007/Köln=5");
}

#[test]
fn description_may_have_long_lines_and_many_of_them_up_to_the_limit_of_a_row() {
    let url = shop();
    let file = |lines| {
        let html = format!("<img src=\"\"data:{}\"\">,\r\n", "A".repeat(100_000)).repeat(lines);
        format!("SKU,Body,Qty\r\na,\"{html}\",3\r\nb,,4\r\n")
    };
    assert!(cause(&import(&url, &SKU_AND_QTY, file(42), 2)).contains("longer than 4 MiB"));
    import(&url, &SKU_AND_QTY, file(3), 0);
    assert_eq!(totals(&url), "a=3 b=4");
}
