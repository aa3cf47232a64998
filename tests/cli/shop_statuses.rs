//! Columns of any shop's file that say whether a product is for sale.

use crate::import::{export, import, notes};
use crate::shop_files::{cause, sample, suggestions, totals};
use crate::with_ledger::{sell, shop};

const FLAGS: [&str; 4] = ["--column", "item=Code", "--column", "total=Units"];

/// Imports a file with the flags that end the note of its dry run. Returns the totals.
fn follow_note(file: &str) -> String {
    let url = shop();
    let dry_run = [&FLAGS[..], &["--dry-run", "--accept", "off-sale"]].concat();
    let noted = notes(&import(&url, &dry_run, file, 0));
    assert!(noted.contains("looks like a status"), "{file}: {noted}");
    assert!(!noted.contains('\u{1b}'), "{noted}");
    let advised = &noted[noted.find("--zero-if").expect("a flag")..];
    let words = suggestions(&serde_json::json!({"error": format!("\n{advised}")})).remove(0);
    let flags = Vec::from_iter(FLAGS.into_iter().chain(words.iter().map(String::as_str)));
    let noted = notes(&import(&url, &flags, file, 0));
    assert!(noted.contains("gets 0 units") && !noted.contains("status"), "{file}: {noted}");
    totals(&url)
}

#[test]
fn status_is_named_with_a_flag_that_keeps_its_rows_off_sale() {
    for (header, shown, hidden) in [
        ("Online", "yes", "no"),
        ("Active (0/1)", "1", "0"),
        ("isActive", "1.0", "0.0"),
        ("Im Shop sichtbar", "WAHR", "FALSCH"),
        ("Artikelstatus", "lieferbar", "ausgelistet"),
        ("État", "En ligne", "Désactivé"),
        ("Gesperrt", "", "x"),
        ("Allow Purchases?", "Y", "N"),
        ("Can be Sold", "True", "False"),
        ("Aktiv", "x", ""),
        ("Not for sale", "N", "Y"),
        ("Published (not editable)", "yes", "no"),
        ("Available", "yes", "no"),
        ("Visibility", "both", "none"),
        ("Show on Ann's $SITE", "true", "false"),
        ("Phase", "Active", "Draft"),
        ("", "live", "Sold out"),
        ("Status", "A", "Z"),
        ("-Status=\u{1b}", "active", "ended\u{1b}"),
    ] {
        let file = format!("Code;Units;{header};x\na;5;{shown}\nb;9;{hidden}\nc;2;{shown}");
        assert_eq!(follow_note(&file), "a=5 b=0 c=2", "{file}");
    }
    let several = "Code,Units,State\na,5,active\nb,9,draft\nc,2,Expired\nd,1,DRAFT";
    assert_eq!(follow_note(several), "a=5 b=0 c=0 d=0");
}

#[test]
fn variant_has_the_status_of_its_product() {
    for file in [
        "id,parent_id,Code,active,Units\n7,,p,0,0\n8,7,a,,4\n9,,q,1,0\n10,9,b,,5",
        "Row type,Code,Visible,Units\nProduct,p,N,0\n  SKU,a,,4\nProduct,q,Y,0\n  SKU,b,,5",
        "kind,Code,visible,Units\nProduct,p,false,0\nVariant,a,true,4\nProduct,q,true,0\n\
         Variant,b,true,5",
        "Listing,Code,Status,Units\n7,p,ended,0\n7,a,,4\n9,q,active,0\n9,b,,5",
        "Code,Parent,Visibility,Units\na,p,visible,4\nb,q,visible,5\np,,hidden,0\nq,,visible,0",
    ] {
        assert_eq!(follow_note(file), "a=0 b=5 p=0 q=0", "{file}");
    }
}

#[test]
fn suggested_flags_keep_hidden_products_off_sale() {
    for file in [
        "sku\tquantity\tstatus\na\t5\tActive\nb\t9\tInactive",
        "SKU;Menge;Aktiv\na;5;ja\nb;9;nein",
        "SKU,Published,Visibility in catalog,In stock?,Stock\na,1,visible,1,5\nb,1,hidden,1,9",
        "Handle,Variant SKU,Variant Inventory Qty,Status\nh,a,5,active\ni,b,9,unlisted",
    ] {
        let url = shop();
        let flags = suggestions(&import(&url, &[], file, 2)).remove(0);
        import(&url, &Vec::from_iter(flags.iter().map(String::as_str)), file, 0);
        assert_eq!(totals(&url), "a=5 b=0", "{file}");
    }
    let refusal = import(&shop(), &[], sample("shopify-inventory"), 2);
    assert!(cause(&refusal).contains("export only the products that the shop sells"), "{refusal}");
}

#[test]
fn column_that_hides_no_units_gets_no_note() {
    let url = shop();
    for (header, first, second) in [
        ("Tax status", "taxable", "none"),
        ("Is featured?", "1", "0"),
        ("Backorders enabled", "yes", "no"),
        ("Show condition", "1", "0"),
        ("Out of stock action", "1", "2"),
        ("On sale (0/1)", "1", "0"),
        ("Available", "1", "0"),
        ("Available (not editable)", "1", "0"),
        ("Online", "12", "0"),
        ("Status", "In stock", "Low stock"),
        ("Archived", "N", ""),
        ("Beer", "Bottle", "Draft"),
        ("Visibility", "Catalog", "Not Visible Individually"),
    ] {
        let file = format!("Code,Units,{header},Active\na,5,{first},1\nb,9,{second},1\nc,0,,0");
        assert_eq!(notes(&import(&url, &FLAGS, &file, 0)), "", "{file}");
    }
}

#[test]
fn setting_and_parent_are_not_suggested_as_quantity_or_name() {
    let file = "item,total,Backorders enabled,Parent SKU\ntee,0,no,\ntee-s,4,yes,tee";
    let noted = notes(&import(&shop(), &[], file, 0));
    assert!(!noted.contains("--subtract") && !noted.contains("--column"), "{noted}");
}

#[test]
fn samples_and_own_export_get_no_note_on_statuses_parents_or_quotes() {
    let url = shop();
    let mut noted = String::new();
    import(&url, &["--accept", "parents"], "item,total\ndraft,2\ndraft-a,1\ndraft-b,1", 0);
    sell(&url, "draft-a", 1);
    noted += &notes(&import(&url, &[], export(&url, "comma"), 0));
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/examples/shops");
    for entry in std::fs::read_dir(directory).expect("the samples") {
        let file = std::fs::read(entry.expect("a sample").path()).expect("a file");
        for flags in suggestions(&import(&url, &[], &file, 2)) {
            assert!(!flags.contains(&"--zero-if".to_owned()), "{flags:?}");
            let flags = Vec::from_iter(flags.iter().map(String::as_str).chain(["--dry-run"]));
            noted += &notes(&import(&url, &flags, &file, 0));
        }
    }
    assert!(["status", "variants", "quotation"].iter().all(|it| !noted.contains(it)), "{noted}");
}

#[test]
fn condition_that_finds_nothing_is_reported_and_a_count_obeys_it() {
    let url = shop();
    let file = "item,total,Shelf\na,5,old\nb,9,new";
    let refusal = import(&url, &["--zero-if", "Bin=old"], file, 2);
    assert!(cause(&refusal).contains("names no column"), "{refusal}");
    let noted = notes(&import(&url, &["--zero-if", "Shelf=odl"], file, 0));
    assert_eq!(noted, "--zero-if has no effect: no row has \"odl\" under \"Shelf\"");
    let count = ["--count", "--nothing-moved", "--zero-if", "shelf=OLD"];
    import(&url, &count, file.replace("total", "on_hand"), 0);
    assert_eq!(totals(&url), "a=0 b=9");
}
