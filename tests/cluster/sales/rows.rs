//! The rows that each kind of sale makes.

use serde_json::{Value, json};

use super::{Accountant, change, place, post, read_rows, sell, sell_many};
use crate::access::{self, call, secured, shop, token};
use crate::harness::{Fleet, Plan};

#[tokio::test]
async fn only_changes_of_sold_units_make_rows() {
    let fleet = Fleet::start(Plan::new(1, 1)).await;
    let mut books = Accountant::new(&fleet, "books");
    let rules = json!({"total": 5, "limit_per_buyer": 5, "buyer_required": true, "waiting": {}});
    fleet.put_item("lamp", &rules).await;
    let ann = place(&fleet, "lamp", json!({"quantity": 5, "buyer": "ann", "reference": "o"})).await;
    let bob =
        place(&fleet, "lamp", json!({"quantity": 1, "buyer": "bob", "wait_ms": 60_000})).await;
    assert_eq!(bob["state"], "waiting");
    assert!(books.export("", 0).stdout.contains("no new sales") && books.visible().is_empty());

    change(&fleet, &ann, "confirm", json!({"quantity": 3, "reference": "paid"})).await;
    change(&fleet, &ann, "confirm", json!({})).await;
    change(&fleet, &bob, "confirm", json!({})).await;
    change(&fleet, &ann, "return", json!({"quantity": 1})).await;
    change(&fleet, &ann, "return", json!({})).await;
    let columns = "type item region units units_kept buyer reference confirm_reference cart";
    let expected = [
        "sale|lamp|default|3|3|ann|o|paid|",
        "sale|lamp|default|1|1|bob|||",
        "return|lamp|default|-1|2|ann|o|paid|",
        "return|lamp|default|-2|0|ann|o|paid|",
    ];
    assert_eq!(books.next("", columns), expected);
    assert_eq!(books.rows[0]["hold"], ann["id"]);

    let eve = place(&fleet, "lamp", json!({"quantity": 2, "buyer": "eve", "ttl_ms": 50})).await;
    let expired = fleet.read(1, "/v1/events?type=hold.expired&wait_ms=30000").await;
    assert_eq!(expired.body["events"][0]["data"]["id"], eve["id"]);
    change(&fleet, &eve, "confirm", json!({"reacquire": true})).await;
    assert_eq!(books.next("", "buyer units"), ["eve|2"]);
    books.agrees_with_audit(&fleet, "lamp").await;

    change(&fleet, &eve, "return", json!({"quantity": 1})).await;
    assert!(call("", "DELETE /v1/items/lamp?erase_sales=true").to(&fleet, 1).await.status < 300);
    assert_eq!(books.next("", "item buyer units"), ["lamp|eve|-1"], "a deletion returns nothing");
}

#[tokio::test]
async fn each_line_of_a_cart_has_its_rows_and_seats_are_named_where_they_are_known() {
    let fleet = Fleet::start(Plan::new(1, 2).by_item()).await;
    let mut books = Accountant::new(&fleet, "books");
    fleet.put_units("hall", 0).await;
    let section = json!({"rows": [{"row": "A", "numbers": [1, 9]}]});
    call("", "PUT /v1/items/hall/sections/s").json(section).gets(201, &fleet, 1).await;
    fleet.put_item("parking", &json!({"total": 100, "buckets": 2})).await;
    let lines = json!([{"item": "parking", "quantity": 4}, {"item": "hall", "units": ["s.A.9"]}]);
    let cart = json!({"units": ["s.A.1", "s.A.2"], "buyer": "ann", "lines": lines});
    let cart = place(&fleet, "hall", cart).await;
    let sold = change(&fleet, &cart, "confirm", json!({})).await;
    assert_eq!(sold["lines"][0]["state"], "sold");
    let columns = "item units seats seats_kept";
    let mut rows = books.next("", columns);
    rows.sort();
    assert_eq!(rows, ["hall|1|s.A.9|s.A.9", "hall|2|s.A.1, s.A.2|s.A.1, s.A.2", "parking|4||"]);
    for (hold, body, row) in [
        (&cart["lines"][0], json!({"quantity": 1}), "parking|-1||"),
        (&cart, json!({}), "hall|-2|s.A.1, s.A.2|"),
        (&cart["lines"][0], json!({}), "parking|-3||"),
    ] {
        change(&fleet, hold, "return", body).await;
        assert_eq!(books.next("", columns), [row]);
    }
    assert!(books.rows.iter().all(|row| row["cart"] == cart["id"]), "{:?}", books.rows);

    let hold = place(&fleet, "hall", json!({"units": ["s.A.3", "s.A.4", "s.A.5"]})).await;
    change(&fleet, &hold, "confirm", json!({"units": ["s.A.3", "s.A.5"]})).await;
    change(&fleet, &hold, "return", json!({"units": ["s.A.3"]})).await;
    change(&fleet, &hold, "return", json!({})).await;
    let expected = ["hall|2|s.A.3, s.A.5|s.A.3, s.A.5", "hall|-1||s.A.5", "hall|-1||"];
    assert_eq!(books.next("", columns), expected);
    books.agrees_with_audit(&fleet, "hall").await;
    books.agrees_with_audit(&fleet, "parking").await;
}

#[tokio::test]
async fn text_stays_text_with_every_delimiter() {
    let fleet = Fleet::start(Plan::new(1, 1)).await;
    fleet.put_units("007", 100).await;
    let guarded = "=cmd|+1|-2|@x|＝1|00123|4006381333931123456|1.50|12E3|1-2|2027-01-08|9 am|5%|$5|\
                   MARCH1|Sept 2|Mon 1/2/2027|TRUE|#N/A|'x";
    let plain = "Zoë \"z\", Jr.|チケット|a;b|#1001|order-81|3f2a-77|7@x.org|May|pi_3";
    let mut cases: Vec<_> = guarded.split('|').map(|text| (text, format!("'{text}"))).collect();
    cases.extend(plain.split('|').map(|text| (text, text.to_owned())));
    let inner = [("a;=1", "a;'=1"), ("a,\"@b", "a,'\"@b")];
    cases.extend(inner.map(|(text, cell)| (text, cell.to_owned())));
    for (text, _) in &cases {
        sell(&fleet, "007", json!({"quantity": 1, "buyer": "=1+1", "reference": text})).await;
    }
    for (name, delimiter) in [("comma", b','), ("semicolon", b';'), ("tab", b'\t')] {
        let books = Accountant::new(&fleet, name);
        books.export(&format!("--delimiter {name}"), 0);
        let path = books.dir.join("sales-000001.csv");
        assert!(std::fs::read_to_string(&path).expect("UTF-8").starts_with("\u{feff}time"));
        let rows = read_rows(&path, delimiter);
        assert_eq!(rows.len(), cases.len());
        for (row, (_, cell)) in rows.iter().zip(&cases) {
            let cells = ["item", "buyer", "units", "reference"].map(|name| row[name].as_str());
            assert_eq!(cells, ["'007", "'=1+1", "1", cell.as_str()]);
        }
    }
}

#[tokio::test]
async fn file_ends_at_its_row_limit_even_inside_a_batch() {
    let fleet = Fleet::start(Plan::new(1, 2).by_item()).await;
    let mut books = Accountant::new(&fleet, "books");
    fleet.put_item("ticket", &json!({"total": 1_000, "buckets": 2})).await;
    sell_many(&fleet, "ticket", 20).await;
    post(&fleet, "/v1/items/ticket/pause", json!({})).await;
    books.is_refused("--rows-max 1048576", 2, &["1048575"]);
    let report = books.export("--rows-max 10 --json", 0).stdout;
    let report: Value = serde_json::from_str(&report).expect("JSON");
    let files = report["files"].as_array().expect("files");
    assert_eq!(
        files.iter().map(|file| file["rows"].clone()).collect::<Value>(),
        json!([10, 10, 5])
    );
    assert_eq!(books.take().len(), 25);
    books.agrees_with_audit(&fleet, "ticket").await;
}

#[tokio::test]
async fn read_token_exports_its_own_tenant_into_its_own_directory() {
    let fleet = secured(Plan::new(1, 1)).await;
    let mut flags = Vec::new();
    for tenant in ["own", "other"] {
        let seller = shop(&fleet, tenant, 5).await;
        let hold = access::place(&seller, tenant, "k").gets(201, &fleet, 1).await;
        let confirm = format!("POST /v1/holds/{}/confirm", hold.text_of("id"));
        call(&seller, &confirm).key("pay").json(json!({})).gets(200, &fleet, 1).await;
        let file = fleet.dir().join(tenant);
        std::fs::write(&file, token(&fleet, Some(tenant), &["read"]).await).expect("written");
        flags.push(format!("--token-file {}", file.display()));
    }
    let mut books = Accountant::new(&fleet, "books");
    books.export("", 1);
    assert_eq!(books.next(&flags[0], "buyer"), ["own"]);
    let other = format!("{} --accept-gap", flags[1]);
    books.is_refused(&other, 2, &[".sales-state.json", "\"own\"", "\"other\"", "own directory"]);
    assert_eq!(Accountant::new(&fleet, "theirs").next(&flags[1], "buyer"), ["other"]);
}

#[tokio::test]
async fn shipment_makes_no_row_and_exchanges_and_bundles_name_their_links() {
    let fleet = Fleet::start(Plan::new(1, 2).by_item()).await;
    let mut books = Accountant::new(&fleet, "books");
    Box::pin(crate::formats::shop::add_records(&fleet, 0)).await;
    books.export("", 0);
    let rows = books.take();
    let of = |item: &str| {
        let show = |row: &super::SalesRow| {
            let link = if row["replaces"].is_empty() { "" } else { " replaces" };
            format!(
                "{} {}{link}{}",
                row["buyer"],
                row["units"],
                row["included"].replace("yes", " part")
            )
        };
        let mut shown: Vec<_> = rows.iter().filter(|row| row["item"] == item).map(show).collect();
        shown.sort();
        shown.join(", ")
    };
    assert_eq!(of("mug-0"), "ann -1, ann 6");
    assert_eq!(of("gig-0"), "ann -1 replaces, ann 3 replaces, bob 1 replaces");
    assert_eq!(of("kit-0"), "ann -1, ann 3, bob -1, bob 1");
    assert_eq!(of("day-0"), "ann -2 part, ann 6 part, bob -1, bob -2 part, bob 1, bob 2 part");
    for item in ["mug-0", "gig-0", "stalls-0", "day-0", "kit-0"] {
        books.agrees_with_audit(&fleet, item).await;
    }
}
