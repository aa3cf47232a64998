//! `holdfast order`, and the other verbs that meet an order, against a real node.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::dev::{DevNode, dev};
use crate::stock::{row, text};
use crate::with_ledger::json as run;

/// A node with nine units each of `cap`, `M` and `L`.
pub(crate) struct ShirtShop {
    node: DevNode,
    dir: tempfile::TempDir,
    pub(crate) url: String,
}

impl ShirtShop {
    pub(crate) fn open(founding: &str) -> ShirtShop {
        let dir = tempfile::tempdir().expect("a directory");
        let mut node = DevNode::start(dev(dir.path()).arg(founding));
        let url = node.line();
        for item in ["cap", "M", "L"] {
            run(&url, &format!("item create {item} --total 9"), 0);
        }
        ShirtShop { node, dir, url }
    }

    pub(crate) fn order(&self, line: &str) -> Value {
        run(&self.url, &format!("order {line}"), 0)
    }

    pub(crate) fn says(&self, line: &str, code: i32, words: &[&str]) -> String {
        let output = text(&self.url, line, code);
        assert!(words.iter().all(|word| output.contains(word)), "{words:?} in {line}: {output}");
        output
    }

    /// Exports the books, and returns the sorted rows of all files of the directory.
    pub(crate) fn books(&self, name: &str, rows_max: usize) -> Vec<String> {
        let dir = self.dir.path().join(name);
        run(&self.url, &format!("sales export --to {} --rows-max {rows_max}", dir.display()), 0);
        let files = (1..).map(|number| dir.join(format!("sales-{number:06}.csv")));
        let files = files.map_while(|file| csv::Reader::from_path(file).ok());
        let rows = files.flat_map(|file| file.into_deserialize::<BTreeMap<String, String>>());
        let columns = ["item", "units", "cart", "reference", "confirm_reference", "replaces"];
        let rows = rows.map(|row| row.expect("a row"));
        let mut rows = Vec::from_iter(rows.map(|row| columns.map(|it| &*row[it]).join("|")));
        rows.sort();
        rows
    }

    /// Restores a backup, and returns its opening balance.
    pub(crate) fn opening_balance(self) -> String {
        let dir = self.dir.path().display();
        self.says(&format!("backup --to {dir}/backup"), 0, &[]);
        drop(self.node);
        let restore = format!("restore {dir}/backup --to {dir}/new --accept-loss --no-sales --yes");
        text(&self.url, &restore, 0);
        std::fs::read_to_string(format!("{dir}/new.books.csv")).expect("a file")
    }
}

pub(crate) fn id(hold: &Value) -> &str {
    hold["id"].as_str().expect("an id")
}

#[test]
fn order_is_edited_exchanged_and_returned_by_its_number_and_the_books_follow() {
    let shop = ShirtShop::open("--shop");
    let first = shop.order("place --buyer ann --reference o7 --line M=1");
    let edit = "edit o7 --line M=2 --from cap,L=3 --key e";
    let order = shop.order(edit);
    assert_eq!((id(&shop.order(edit)), &order["replaces"]), (id(&order), &first["id"]));
    shop.says(&format!("order confirm {}", id(&first)), 1, &[id(&order)]);
    shop.order(&format!("confirm {} --reference pay", id(&order)));
    shop.says("order edit o7 --line L=1", 1, &["order change"]);
    shop.order("ship pay");
    shop.says("order return o7", 1, &["--after-shipment"]);
    assert_eq!(shop.books("daily", 100).len(), 2);

    let exchange = "exchange o7 --return M=1 --line L=1 --line M=1 --after-shipment --key x";
    let new = shop.order(exchange);
    assert_eq!((id(&shop.order(exchange)), &new["state"]), (id(&new), &json!("sold")));
    let (first, line, order, new) = (id(&first), id(&order["lines"][0]), id(&order), id(&new));
    let shown = shop.says(&format!("order show {order}"), 0, &[first]);
    assert_eq!(row(&shown, line), [line, "M", "sold", "2", "1", "2", "1", new, "2"]);
    shop.says("order find o7", 0, &[first, order, new]);
    shop.says("order return o7", 1, &[order, new]);
    shop.says("order exchange o7 --return M=1 --line L=1", 1, &["several lines", line]);
    // The buyer keeps what the exchanged unit has paid for.
    shop.says(&format!("order return {order} --after-shipment"), 4, &["now: M=1, cap=3"]);

    let old = |change| format!("{change}|{order}|o7|pay|{first}");
    let mut rows = Vec::from(["M|2", "cap|3", "M|-1", "M|-1", "cap|-3"].map(old));
    rows.extend(["L|1", "M|1"].map(|change| format!("{change}|{new}|o7||{line}")));
    rows.sort();
    assert_eq!(shop.books("daily", 100), rows);
    assert_eq!(shop.books("row-by-row", 1), rows);
}

#[test]
fn number_passes_over_an_order_whose_units_were_all_exchanged() {
    let shop = ShirtShop::open("--shards=1");
    let old = shop.order("place --buyer ann --reference 7 --line M=2 --region eu");
    shop.order("confirm 7 --reference pay");
    shop.says("order confirm 7 --reference again", 1, &["paid-twice", "Refund"]);
    let new = shop.order("exchange 7 --return M=2 --line L=2");
    shop.says("order ship 7", 1, &["was exchanged", id(&old), id(&new)]);
    assert_eq!(id(&shop.order("ship 7 --line-count 1 --unit-count 2")), id(&new));
    assert_eq!(id(&shop.order("ship 7")), id(&new));
}

#[test]
fn dry_run_of_a_delivery_fails_where_the_delivery_would() {
    let shop = ShirtShop::open("--set=cluster.homes=item");
    let note = shop.dir.path().join("note.csv");
    std::fs::write(&note, "item,quantity\ncap,1\n").expect("written");
    shop.says(
        &format!("item receive {} --number 1 --dry-run", note.display()),
        1,
        &["homes by tenant", "regroup"],
    );
}

#[test]
fn number_of_two_orders_changes_neither() {
    let shop = ShirtShop::open("--shop");
    let ann = shop.order("place --buyer ann --reference 7 --line M=1 --line cap=1");
    let bob = shop.order("place --buyer bob --reference 7 --line L=1");
    for verb in ["show 7", "confirm 7", "release 7", "extend 7", "edit 7 --line M=2"] {
        shop.says(&format!("order {verb}"), 1, &[id(&ann), id(&bob)]);
    }
    shop.order(&format!("confirm {}", id(&ann)));
    shop.order(&format!("confirm {}", id(&bob)));
    shop.says("order exchange 7 --return M=1 --line L=1", 1, &[id(&ann), id(&bob)]);
    shop.says("order find 8", 1, &["no order"]);
    let line = id(&ann["lines"][0]);
    shop.says(&format!("order ship {line}"), 1, &[id(&ann)]);
    shop.says(&format!("hold ship {line}"), 0, &[]);
    shop.says(&format!("order return {}", id(&ann)), 4, &["still sold"]);
}

#[test]
fn refused_late_confirm_does_not_advise_another() {
    let shop = ShirtShop::open("--shop");
    run(&shop.url, "item create set --total 8 --includes cap", 0);
    let order = shop.order("place --buyer ann --line M=1 --ttl-ms 1");
    let bundle = run(&shop.url, "hold place set --buyer ann --quantity 1 --ttl-ms 1", 0);
    for hold in [&order, &bundle] {
        let state = || run(&shop.url, &format!("hold get {}", id(hold)), 0)["state"].take();
        assert!((0..1_000).any(|_| state() == "expired"));
    }
    run(&shop.url, "item delete M --erase-sales --yes", 0);
    for (noun, id) in [("order", id(&order)), ("hold", id(&bundle))] {
        let late = format!("{noun} confirm {id} --reacquire");
        let refusal = shop.says(&late, 1, &["--reacquire cannot sell it", "before you refund"]);
        assert!(!refusal.contains("confirm --reacquire"), "{refusal}");
    }
}

#[test]
fn late_confirm_numbers_the_order_in_the_books_and_in_a_restore() {
    let shop = ShirtShop::open("--shop");
    let order = shop.order("place --buyer ann --line M=2 --ttl-ms 1");
    let order = id(&order);
    assert!((0..1_000).any(|_| shop.order(&format!("show {order}"))["state"] == "expired"));
    shop.says(&format!("order confirm {order}"), 1, &["--reacquire"]);
    shop.order(&format!("confirm {order} --reacquire --reference o9"));
    assert_eq!(shop.books("books", 100), [format!("M|2|{order}|o9|o9|")]);
    let gift = shop.order("exchange o9 --return M=1 --line L=1 --buyer bob --no-confirm");
    assert_eq!(
        json!([gift["reference"], gift["buyer"], gift["state"]]),
        json!(["o9", "bob", "held"])
    );
    let opening = shop.opening_balance();
    let cells = format!(r#""{order}","ann","o9","o9""#);
    assert!(opening.lines().count() == 2 && opening.contains(&cells), "{opening}");
}

#[test]
fn other_verbs_show_an_order_as_one_and_never_its_book() {
    let shop = ShirtShop::open("--set=cluster.homes=item");
    shop.order("rules --ttl-ms 120000 --max-extends 5");
    shop.order("rules --sold-retention 400d");
    let rules = shop.order("rules --max-extends 3");
    assert!(rules["hold"]["ttl_ms"] == 120_000 && rules["sold_retention_ms"].is_u64(), "{rules}");
    let order = shop.order("place --buyer ann --reference o7 --line M=2 --line cap=1 --key k");
    let order = id(&order);
    shop.says("order edit o7 --line M=1", 1, &["homes by tenant", "regroup"]);
    shop.says("item move M L --quantity 1", 1, &["homes by tenant", "regroup", "item adjust"]);
    shop.says("hold receipt k --order --buyer ann", 0, &["committed", order]);
    shop.says("hold void k --order --buyer ann", 0, &["order release"]);
    shop.says("hold void never --order --buyer ann", 0, &["voided"]);
    shop.says("order place --buyer ann --line M=1 --key never", 1, &["key-voided"]);
    shop.order("confirm o7 --reference pay");
    assert_eq!(
        shop.says(&format!("hold show {order}"), 0, &[]),
        shop.says("order show o7", 0, &[])
    );
    let list = shop.says("hold list --buyer ann", 0, &[]);
    assert_eq!(row(&list, "(order)")[..4], [order, "(order)", "sold", "default"]);
    let events = shop.says("events --type hold.confirmed", 0, &[]);
    assert!(row(&events, "(order)").contains(&"line_count=2"), "{events}");
    assert_eq!(shop.books("books", 1), ["M|2", "cap|1"].map(|it| format!("{it}|{order}|o7|pay|")));
    for verb in ["audit", "item export", "item list", "hold list --unshipped", "events"] {
        assert!(!shop.says(verb, 0, &["cap"]).contains(" orders"), "{verb}");
    }
}
