//! Reads over several items: the stock of named items, and a buyer's holds.

use holdfast::client::path_segment;
use holdfast_server::shard::{Consistency, Outcome};
use serde_json::{Value, json};

use crate::backend::{JSON, Shop};

const OTHER: (&str, &str) = ("Holdfast-Tenant", "other");

/// Returns one member of each element of a list.
fn column(list: &Value, member: &str) -> Vec<String> {
    let list = list.as_array().unwrap_or_else(|| panic!("not a list: {list}"));
    list.iter().map(|it| it[member].as_str().expect("a text").to_owned()).collect()
}

async fn shop_with(items: &[&str]) -> Shop {
    let shop = Shop::new();
    for item in items {
        assert_eq!(shop.put(&path_segment(item), r#"{"total":1000}"#).await.status, 201);
    }
    shop
}

async fn hold(shop: &Shop, item: &str, buyer: &str, key: &str) -> String {
    shop.placed(item, key, &json!({"quantity": 1, "buyer": buyer}).to_string()).await
}

/// Follows the cursors, and returns the ids of each page.
async fn pages(shop: &Shop, query: &str) -> Vec<Vec<String>> {
    let (mut pages, mut cursor) = (Vec::new(), String::new());
    loop {
        let page = shop.get(&format!("/v1/holds?{query}{cursor}")).await.json();
        pages.push(column(&page["holds"], "id"));
        let Some(next) = page["next_cursor"].as_str() else { return pages };
        cursor = format!("&cursor={next}");
    }
}

#[tokio::test]
async fn stock_of_named_items_keeps_their_order_and_omits_unknown_and_repeated_ones() {
    let shop =
        shop_with(&["mug", "cup", "mug/berlin", "a b", "c+d", "c d", "+1", "caf\u{e9}"]).await;
    shop.call("PUT", "/v1/items/theirs", &[JSON, OTHER], r#"{"total":1}"#).await;
    hold(&shop, "cup", "ann", "k").await;
    for (query, expected) in [
        ("item=mug&item=none&item=cup&item=mug", &["mug", "cup"][..]),
        ("item=theirs", &[]),
        ("item=mug/berlin&item=mug%2Fberlin", &["mug/berlin"]),
        ("item=a+b&item=c+d&item=+1", &["a b", "c+d", "+1"]),
        ("item=a%2Bb&item=c%20d", &["c d"]),
        ("item=cafe%CC%81&item=caf%C3%A9", &["caf\u{e9}"]),
    ] {
        let page = shop.get(&format!("/v1/stock?{query}")).await.json();
        assert_eq!(column(&page["items"], "item"), expected, "{query}");
        assert_eq!(page["next_cursor"], Value::Null);
    }
    let named = shop.get("/v1/stock?item=cup").await.json();
    assert_eq!(named["items"][0]["held"], 1);
    assert_eq!(named, shop.get("/v1/stock?prefix=cup").await.json());
    let theirs = shop.call("GET", "/v1/stock?item=mug&item=theirs", &[OTHER], "").await.json();
    assert_eq!(column(&theirs["items"], "item"), ["theirs"]);
}

#[tokio::test]
async fn wrong_query_for_many_items_is_refused_with_its_cause() {
    let shop = shop_with(&["mug"]).await;
    let names = |count| format!("stock?{}", "item=mug&".repeat(count));
    assert_eq!(shop.get(&format!("/v1/{}", names(100))).await.status, 200);
    for (query, cause) in [
        (names(101).as_str(), "at most 100"),
        ("stock?item=mug&limit=5", "Leave out `limit`"),
        ("stock?cursor=a&item=mug", "Leave out `cursor`"),
        ("stock?item=mug&prefix=m", "Leave out `prefix`"),
        ("stock?item=mug&order=name", "Leave out `order`"),
        ("stock?item=mug&item=", "1 to 128 bytes"),
        ("stock?item=%zz", "percent-encoded"),
        ("stock?items=mug", "are item, limit"),
        ("stock?limit=1&limit=2", "twice"),
        ("holds?state=sold", "`item` or `buyer`"),
        ("holds?buyer=", "1 to 128 bytes"),
        ("holds?buyer=ann&buyer=bob", "twice"),
        ("holds?buyer=ann&unit=a.1", "needs `item`"),
        ("holds?buyer=ann&state=gone", "state"),
        ("holds?buyer=ann&limit=1001", "1 to 1000"),
        ("holds?buyer=ann&cursor=mug", "`next_cursor`"),
    ] {
        let refused = shop.get(&format!("/v1/{query}")).await;
        assert_eq!(refused.slug(), "malformed", "{query}");
        assert!(refused.text.contains(cause), "{query}: {}", refused.text);
    }
}

#[tokio::test]
async fn holds_of_a_buyer_are_listed_by_item_in_pages_of_any_size() {
    let shop = shop_with(&["c", "b", "a", "unwanted"]).await;
    let mut ids = vec![hold(&shop, "a", "ann", "k").await];
    // More than one step of the search takes.
    for key in 0..140 {
        ids.push(hold(&shop, "b", "ann", &key.to_string()).await);
        hold(&shop, "b", &format!("buyer-{key}"), "k").await;
    }
    ids.push(hold(&shop, "c", "ann", "k").await);
    shop.post("/v1/receipts/void/void", "-", r#"{"item":"a","buyer":"ann"}"#).await;
    for limit in [13, 141, 142, 1_000] {
        let listed = pages(&shop, &format!("buyer=ann&limit={limit}")).await;
        assert_eq!(listed, Vec::from_iter(ids.chunks(limit)), "{limit}");
    }
    shop.post(&format!("/v1/holds/{}/confirm", ids[141]), "pay", "{}").await;
    assert_eq!(pages(&shop, "buyer=ann&state=sold").await, [&ids[141..]]);
    assert_eq!(shop.get("/v1/holds?buyer=cy").await.json(), json!({"holds": []}));
    assert_eq!(shop.call("GET", "/v1/holds?buyer=ann", &[OTHER], "").await.text, r#"{"holds":[]}"#);

    let first = shop.get("/v1/holds?buyer=ann&limit=2").await.json();
    shop.backend.pass(86_400_000);
    assert_eq!(pages(&shop, "buyer=ann&state=expired&limit=1000").await, [&ids[..141]]);
    assert_eq!(shop.call("DELETE", "/v1/items/b", &[], "").await.status, 200);
    let cursor = first["next_cursor"].as_str().expect("a cursor in the deleted item");
    assert_eq!(pages(&shop, &format!("buyer=ann&cursor={cursor}")).await, [&ids[141..]]);
}

#[tokio::test]
async fn search_of_a_large_catalogue_pauses_at_a_cursor_that_other_tenants_do_not_move() {
    let shop = shop_with(&["a", "z"]).await;
    // Each region adds a bucket, which lengthens the search.
    let regions = (0..16).map(|number| (format!("r{number}"), json!({"quota": 0})));
    let wide = json!({"total": 0, "regions": Value::from_iter(regions)}).to_string();
    for number in 0..4_100 {
        let made = shop.put(&format!("m{number:04}"), &wide).await;
        assert_eq!(made.status, 201, "{}", made.text);
    }
    let ann = hold(&shop, "z", "ann lee", "k").await;
    assert_eq!(pages(&shop, "buyer=ann%20lee").await, [vec![ann.clone()]]);
    // Only a buyer with this many records makes the search visit every item.
    for buyer in ["ann lee", "ann+lee", "bob+lee"] {
        let void = |number| {
            let item = format!("m{number:04}");
            json!({"op": "void", "key": "k", "item": item, "region": "r0", "buyer": buyer})
        };
        for some in Vec::from_iter((0..2_048).map(void)).chunks(1_000) {
            shop.post("/v1/holds:batch", "-", &json!({"operations": some}).to_string()).await;
        }
    }
    let first = shop.get("/v1/holds?buyer=ann%20lee").await;
    assert_eq!(pages(&shop, "buyer=ann%20lee").await, [vec![], vec![ann.clone()]]);
    for number in 0..9 {
        let path = format!("/v1/items/m{number:04}");
        assert_eq!(shop.call("PUT", &path, &[JSON, OTHER], wide.clone()).await.status, 201);
    }
    assert_eq!(shop.get("/v1/holds?buyer=ann%20lee").await.text, first.text);

    // A raw plus means one buyer on all pages: the one with a plus, if that has any hold.
    assert_eq!(pages(&shop, "buyer=ann+lee").await.concat(), [ann]);
    let plus = hold(&shop, "a", "ann+lee", "k").await;
    assert_eq!(pages(&shop, "buyer=ann+lee").await.concat(), [plus]);
    hold(&shop, "a", "bob lee", "k").await;
    let plus = hold(&shop, "z", "bob+lee", "k").await;
    assert_eq!(pages(&shop, "buyer=bob+lee").await.concat(), [plus]);
}

#[tokio::test]
async fn list_of_a_buyer_asks_the_leaders_unless_it_is_local() {
    let shop = shop_with(&["a"]).await;
    for (query, expected) in
        [("", Consistency::Leader), ("&consistency=linearizable", Consistency::Linearizable)]
    {
        assert_eq!(shop.get(&format!("/v1/holds?buyer=ann{query}")).await.status, 200);
        assert_eq!(shop.backend.last_options().0, expected);
    }
    shop.backend.force(Outcome::Late);
    assert_eq!(shop.get("/v1/holds?buyer=ann&consistency=local").await.status, 200);
    assert_eq!(shop.get("/v1/holds?buyer=ann").await.slug(), "deadline-passed");
}
