//! Pages of an item that has more holds than one step reads.

use serde_json::{Value, json};

use crate::backend::{JSON, Shop};

#[tokio::test]
async fn pages_of_a_rare_state_have_each_of_its_holds_once() {
    let (shop, mut sold) = (Shop::selling("cap", 9_000).await, Vec::new());
    for batch in 0..5 {
        let keys = (0..1_000).map(|n| format!("{batch}-{n}"));
        let place = |key| json!({"op": "place", "item": "cap", "key": key, "quantity": 1});
        let body = json!({"operations": Vec::from_iter(keys.map(place))}).to_string();
        let placed = shop.call("POST", "/v1/holds:batch", &[JSON], body).await.json();
        let id = placed["results"][0]["hold"]["id"].as_str().expect("a hold");
        assert_eq!(shop.post(&format!("/v1/holds/{id}/confirm"), "pay", "{}").await.status, 200);
        sold.push(id.to_owned());
    }

    let (mut listed, mut sizes, mut cursor) = (Vec::new(), Vec::new(), String::new());
    loop {
        let page = shop.get(&format!("/v1/holds?item=cap&state=sold&limit=2{cursor}")).await.json();
        let holds = page["holds"].as_array().expect("a page");
        sizes.push(holds.len());
        listed.extend(holds.iter().map(|hold| hold["id"].as_str().expect("an id").to_owned()));
        let Value::String(next) = &page["next_cursor"] else { break };
        cursor = format!("&cursor={next}");
    }
    listed.sort();
    sold.sort();
    assert_eq!((listed, sizes), (sold, vec![2, 2, 1]));
}
