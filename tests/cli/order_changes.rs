//! Changes, pick lists, shipments and write-offs of paid orders, against a real node.

use futures_util::future::join_all;
use holdfast::client::{CallError, Client, ClientConfig, OrderChange, Selection};
use serde_json::{Value, json};

use crate::orders::{ShirtShop, id};
use crate::scripted::{Scripted, Step, json as answer, sale};
use crate::stock::{row, text};
use crate::with_ledger::json as run;

/// Opens a shop that also has `card`, which never ships, and `set`, which includes a cap.
fn open() -> ShirtShop {
    let shop = ShirtShop::open("--shop");
    shop.says("item create card --total 5000 --no-shipping", 0, &[]);
    shop.says("item create set --total 9 --includes cap", 0, &[]);
    shop
}

fn paid(shop: &ShirtShop, number: &str, lines: &str) -> Value {
    shop.order(&format!("place --buyer ann --reference {number} {lines}"));
    shop.order(&format!("confirm {number} --reference pay-{number}"))
}

fn of_lines(order: &Value, member: &str) -> Value {
    order["lines"].as_array().expect("lines").iter().map(|line| line[member].clone()).collect()
}

#[test]
fn list_shows_who_holds_what_and_joins_its_pages() {
    let shop = open();
    paid(&shop, "o1", "--line M=1");
    let held = shop.order("place --buyer bob --reference o2 --line set=1 --line L=2");
    let list = shop.says("order list --state held", 0, &["set=1, L=2", "expires_at"]);
    assert_eq!(row(&list, "bob")[..4], [id(&held), "held", "bob", "o2"]);
    assert!(!list.contains("ann"), "{list}");

    let first = shop.order("list --limit 1");
    let cursor = first["next_cursor"].as_str().expect("a cursor");
    shop.says("order list --limit 1", 0, &[&format!("more: --cursor {cursor}")]);
    let rest = shop.order(&format!("list --cursor {cursor}"));
    let joined = [&first, &rest].map(|page| page["orders"][0]["reference"].clone());
    assert_eq!((joined, &rest["next_cursor"]), ([json!("o2"), json!("o1")], &Value::Null));
    shop.order("change o1 --return M=1");
    assert_eq!(row(&shop.says("order list --state sold", 0, &[]), "o1")[1], "emptied");
    shop.says("order list --state sold --unshipped", 2, &["cannot be used with"]);
}

#[test]
fn change_mixes_shipped_and_unshipped_returns_acts_once_and_the_books_follow() {
    let shop = open();
    let order = paid(&shop, "o7", "--line M=2 --line set=1");
    let (shirt, order) = (id(&order["lines"][0]), id(&order));
    shop.says(&format!("hold ship {shirt}"), 0, &[]);
    assert_eq!(shop.books("daily", 100).len(), 3);
    shop.says("order change o7 --return M=1", 1, &["after-shipment"]);
    shop.says("order change o7 --return set=1 --line L=10", 1, &["insufficient"]);
    let change = format!(
        "change o7 --return {shirt}=1:after-shipment:no-restock --return set=1 --from L,M=3 --key c"
    );
    let changed = shop.order(&change);
    assert_eq!((id(&changed), of_lines(&changed, "sold")), (order, json!([1, 0, 0, 3])));
    shop.says(&format!("order {change}"), 0, &["already done"]);
    assert_eq!(shop.order("show o7"), changed);
    assert_eq!(run(&shop.url, "item get M", 0)["total"], 8);
    let shown = shop.says("order show o7", 0, &[]);
    assert_eq!(row(&shown, "L")[1..], ["L", "sold", "3", "3", "3", "1"]);
    assert_eq!(row(&shown, "line_count"), ["line_count", "4"]);
    shop.says("order find o7", 0, &["M=1, L=3"]);
    shop.says("events --type hold.changed", 0, &["(order)", "changes=1"]);

    let rows = ["L|3", "M|-1", "M|2", "cap|-1", "cap|1", "set|-1", "set|1"];
    let rows = rows.map(|change| format!("{change}|{order}|o7|pay-o7|"));
    assert_eq!(shop.books("daily", 100), rows);
    assert_eq!(shop.books("row-by-row", 1), rows);
    let opening = shop.opening_balance();
    let cells = format!(r#""{order}","ann","o7","pay-o7""#);
    assert_eq!((opening.lines().count(), opening.matches(&cells).count()), (3, 2), "{opening}");
}

#[test]
fn repeated_change_never_acts_on_an_exchange_or_after_a_final_refusal() {
    let shop = open();
    let order = paid(&shop, "o7", "--line M=1");
    shop.says("order change o7 --line L=10 --key lost", 1, &[]);
    shop.says("order change o7 --line XL=1 --key unknown", 1, &["not-found", "final"]);
    shop.says("item adjust L --delta 9", 0, &[]);
    shop.says("order change o7 --line L=10 --key lost", 1, &["key-voided"]);
    shop.order("change o7 --line cap=1 --key c");
    shop.order("exchange o7 --return cap=1 --line L=1 --reference other");
    let exchange = shop.order("exchange o7 --return M=1 --line L=1");
    shop.says("order change o7 --line cap=1 --key c", 1, &[id(&order), id(&exchange)]);
}

#[test]
fn unanswered_change_names_its_key_and_invalid_flags_send_nothing() {
    let found = json!({"orders": [sale(&json!({"order": true}))]});
    let node = Scripted::start(vec![answer(200, &found.to_string()), Step::Break]);
    for flags in ["", "--return M=1:broken", "--line M=1 --no-restock"] {
        text(&node.url(), format!("order change o7 {flags}").trim(), 2);
    }
    assert!(node.got().is_empty());
    let message = text(&node.url(), "--timeout-ms 2000 order change o7 --line M=1 --key c", 3);
    assert!(message.contains("--key c"), "{message}");
}

#[test]
fn packer_ships_only_the_lines_that_the_pick_list_had() {
    let shop = open();
    let first = paid(&shop, "o1", "--line M=2 --line card=100");
    paid(&shop, "o2", "--line card=100");
    let last = paid(&shop, "o3", "--line set=1");
    let list = shop.says("order list --unshipped", 0, &[]);
    assert_eq!(row(&list, "M"), [id(&first), "o1", "ann", "2", "2", "M", "2"]);
    assert_eq!(row(&list, "cap"), [id(&last), "o3", "ann", "2", "2", "cap", "1", "yes"]);
    assert!(row(&list, "card").is_empty(), "{list}");
    let page = shop.order("list --unshipped --limit 1");
    let cursor = page["next_cursor"].as_str().expect("a cursor");
    assert_eq!(
        id(&shop.order(&format!("list --unshipped --cursor {cursor}"))["orders"][0]),
        id(&last)
    );

    shop.order("change o1 --return M=1 --line L=1");
    shop.says("order ship o1 --line-count 2", 2, &["--unit-count"]);
    shop.says("order ship o1 --line-count 2 --unit-count 2", 1, &["order-changed"]);
    shop.says("order ship o1 --line-count 2 --unit-count 1", 0, &["have not shipped"]);
    shop.says("order ship o1", 1, &["--line-count"]);
    assert_eq!(of_lines(&shop.order("show o1"), "to_ship"), json!([0, 0, 1]));
    assert!(
        !shop.says("order ship o1 --line-count 3 --unit-count 2", 0, &[]).contains("not shipped")
    );
    shop.order("ship o3");
    assert_eq!(shop.order("list --unshipped"), json!({"orders": []}));
}

#[test]
fn number_shows_the_exchanges_of_the_same_buyer_and_ships_none() {
    let shop = open();
    let order = paid(&shop, "o7", "--line M=3");
    let exchange = shop.order("exchange o7 --return M=1 --line L=1");
    let both = [id(&order), id(&exchange)];
    shop.says("order show o7", 0, &both);
    shop.says("order ship o7", 1, &both);
    let counts = "--line-count 1 --unit-count 2";
    shop.says(&format!("order ship o7 {counts}"), 1, &both);
    shop.says(&format!("order ship {} {counts}", id(&order)), 0, &["have not shipped"]);
    shop.order(&format!("ship {}", id(&exchange)));
    let shown = shop.order("show o7");
    assert_eq!([id(&shown), id(&shown["exchanges"][0])], both);
    assert_eq!(of_lines(&shown["exchanges"][0], "shipped"), json!([1]));
    let gift = shop.order("exchange o7 --return M=1 --line M=1 --after-shipment --buyer bob");
    shop.says("order ship o7", 1, &[id(&gift)]);
}

#[test]
fn return_names_each_write_off_and_restocks_a_gift_card() {
    let shop = open();
    paid(&shop, "o7", "--line set=1 --line card=1250");
    shop.order("change o7 --line M=2");
    shop.order("ship o7 --line-count 4 --unit-count 4");
    let both = "order change o7 --return M=1 --return card=5 --after-shipment --no-restock";
    shop.says(both, 2, &["never ships"]);
    let broken = "order return o7 --after-shipment --no-restock --key r";
    let written_off = "written off just now: set=1, cap=1 (in a bundle), M=2\n";
    shop.says(broken, 0, &["came back just now: card=1250\n", written_off]);
    assert!(!shop.says(broken, 0, &["written off just now: nothing"]).contains("came back"));
    let total = |item| run(&shop.url, &format!("item get {item}"), 0)["total"].take();
    assert_eq!(["card", "set", "cap", "M"].map(total), [5000, 8, 8, 7]);
}

#[test]
fn edit_passes_an_order_to_a_guest_who_signs_in() {
    let shop = ShirtShop::open("--shop");
    shop.order("place --buyer guest --reference o7 --line M=9");
    shop.says("order change o7 --line L=1", 1, &["order edit"]);
    let [edited, repeated] = [(); 2].map(|()| shop.order("edit o7 --buyer ann --line M=9 --key e"));
    assert_eq!((&edited["buyer"], id(&edited)), (&json!("ann"), id(&repeated)));
}

#[tokio::test]
async fn concurrent_changes_of_one_client_each_get_their_own_result() {
    let shop = open();
    let order = paid(&shop, "o7", "--line M=1");
    let client = Client::new(ClientConfig::new([&shop.url])).expect("a client");
    let cap = OrderChange::default().with_line("cap", Selection::any(1));
    let keys = Vec::from_iter((0..12).map(|_| client.fresh_key()));
    for is_repeat in [false, true] {
        let calls =
            keys.iter().map(|key| client.change_order(id(&order), &cap, key, client.deadline()));
        let results = join_all(calls).await;
        let done = results.iter().flatten().filter(|order| order.replayed == is_repeat);
        let refused = results.iter().filter(|it| matches!(it, Err(CallError::Refused(_))));
        assert_eq!((done.count(), refused.count()), (9, 3), "{results:?}");
    }
    let waiting = client.orders_to_ship().collect().await.expect("a list");
    assert_eq!(Vec::from_iter(waiting.iter().map(|it| (it.changes, it.lines.len()))), [(9, 10)]);
    shop.order("change o7 --line L=1");
    let shipped = client.ship_order(&waiting[0], client.deadline()).await.expect("shipped");
    assert!(shipped.lines_not_shipped && shipped.lines[10].to_ship == Some(1), "{shipped:?}");
}
