//! A shop's commonest wishes around a paid order.

use serde_json::{Value, json};

use super::clerk::{Clerk, has, lines_of, says, swap, units};
use crate::homes::exchange_of;
use crate::orders::{each, with};

pub(super) async fn one_call_changes_a_size_drops_a_mug_and_adds_a_cap(shop: Clerk<'_>) {
    shop.stock("medium large mug=2 cap=0").await;
    let order = shop.sell("o1", "medium mug=2").await;
    has(&order, json!({"changes": null, "line_count": 2}));
    let wish = || swap("medium mug", "large cap");
    let refused = shop.fails(&order, "change", wish(), "409 sold-out").await;
    has(&refused, json!({"line": 1, "item": "cap", "final": true}));
    shop.has_sold("medium=1 mug=2 large=0").await;

    shop.deliver("cap", 1).await;
    let changed = shop.does(&order, "change", wish()).await;
    has(&changed, json!({"id": order["id"], "state": "sold", "changes": 1, "line_count": 4}));
    assert_eq!(lines_of(&changed), "medium 0/0, mug 1/1, large 1/1, cap 1/1");
    assert_eq!(each(&changed["lines"], "change"), json!([null, null, 1, 1]));
    has(&changed["lines"][1], json!({"id": order["lines"][1]["id"], "quantity": 2}));
    let cap = shop.reread(&changed["lines"][3]).await;
    has(&cap, json!({"cart": order["id"], "buyer": "ann", "reference": "o1", "change": 1}));
    let found = shop.read("/v1/orders?reference=o1").await;
    assert_eq!(each(&found["orders"], "id"), json!([order["id"]]));
    let callback = says(shop.place("o1", "medium mug=2").await, "409 hold-confirmed");
    assert_eq!(callback["hold"]["id"], order["id"]);

    has(&shop.ships(&order).await, json!({"lines_not_shipped": null}));
    assert_eq!(shop.lines(&order).await, "medium 0/0, mug 1/0, large 1/0, cap 1/0");
    shop.fails(&order, "return", json!({}), "409 hold-shipped").await;
    shop.does(&order, "return", json!({"after_shipment": true})).await;
    shop.has_sold("medium=0 mug=0 large=0 cap=0").await;
}

pub(super) async fn shipment_names_an_unshipped_exchange(shop: Clerk<'_>) {
    shop.stock("medium large=3 mug=2").await;
    for (number, lines, buyer, is_named) in [
        ("o1", "medium mug", "ann", json!(true)),
        ("o2", "medium", "ann", json!(true)),
        ("o3", "medium mug", "bob", Value::Null),
    ] {
        let order = shop.sell(number, lines).await;
        let exchange = with(exchange_of(&order["lines"][0], "large"), json!({"buyer": buyer}));
        let exchange = shop.grant("POST /v1/orders", exchange).await;
        has(&shop.ships(&order).await, json!({"lines_not_shipped": is_named}));
        assert_eq!(shop.lines(&exchange).await, "large 1/1");
        shop.does(&exchange, "ship", json!({})).await;
        has(&shop.does(&order, "ship", json!({})).await, json!({"lines_not_shipped": null}));
    }
}

pub(super) async fn emptied_order_does_not_ship(shop: Clerk<'_>) {
    shop.stock("lamp").await;
    let cancelled = shop.sell("o1", "lamp").await;
    shop.does(&cancelled["lines"][0], "return", json!({})).await;
    let changed = shop.sell("o2", "lamp").await;
    shop.does(&changed, "change", json!({"returns": units("lamp")})).await;
    let last = shop.sell("o3", "lamp").await;
    for order in [&cancelled, &changed] {
        shop.fails(order, "ship", json!({}), "409 hold-released").await;
        assert_eq!(shop.lines(order).await, "lamp 0/0");
    }
    // The late copy of a real shipment still succeeds.
    shop.does(&last, "ship", json!({})).await;
    shop.does(&last["lines"][0], "return", json!({"after_shipment": true})).await;
    shop.does(&last, "ship", json!({})).await;
    has(&shop.figures("lamp").await, json!({"available": 1, "shipped": 0}));
}

pub(super) async fn tickets_and_cents_are_never_packed(shop: Clerk<'_>) {
    shop.stock("mug=9 ticket=9 card=5000").await;
    let mixed = shop.sell("o1", "ticket mug=2 card=1250").await;
    let tickets = shop.sell("o2", "ticket=2").await;
    says(shop.place("unpaid", "mug").await, "201");
    let single = shop.grant("POST /v1/items/ticket/holds", json!({"quantity": 1})).await;
    shop.does(&single, "confirm", json!({})).await;
    assert_eq!(each(&mixed["lines"], "ships"), json!([false, null, false]));
    let listed = Vec::from_iter(shop.to_ship(100).await.iter().map(lines_of));
    assert_eq!(listed, ["ticket 1/0, mug 2/2, card 1250/0"]);
    let picks = shop.read("/v1/holds?unshipped=true").await;
    assert_eq!(each(&picks["holds"], "item"), json!(["mug"]));

    for order in [&mixed, &tickets] {
        has(&shop.does(order, "ship", json!({})).await, json!({"lines_not_shipped": null}));
    }
    assert_eq!(each(&shop.reread(&mixed).await["lines"], "shipped"), json!([null, 2, null]));
    has(&shop.figures("ticket").await, json!({"sold": 4, "shipped": 0}));
    shop.fails(&mixed, "return", json!({}), "409 hold-shipped").await;
    // A check-in ships the ticket by its own id.
    has(&shop.does(&mixed["lines"][0], "ship", json!({})).await, json!({"shipped": 1}));
}

pub(super) async fn broken_parcel_keeps_the_cents_of_its_gift_card(shop: Clerk<'_>) {
    shop.stock("vase=5 card=5000").await;
    let order = shop.sell("o1", "vase card=1250").await;
    shop.does(&order, "ship", json!({})).await;
    let broken = || json!({"after_shipment": true, "restock": false});
    shop.does(&order, "return", broken()).await;
    assert_eq!(each(&shop.reread(&order).await["lines"], "came_back"), json!([1, null]));
    has(&shop.figures("vase").await, json!({"total": 4, "available": 4}));
    has(&shop.figures("card").await, json!({"total": 5000, "available": 5000}));

    // A write-off that names the line is honoured.
    let order = shop.sell("o2", "card=1000").await;
    shop.does(&order["lines"][0], "return", json!({"quantity": 100, "restock": false})).await;
    let returns = [with(broken(), json!({"item": "card", "quantity": 20}))];
    shop.does(&order, "change", json!({"returns": returns})).await;
    has(&shop.figures("card").await, json!({"total": 4880, "sold": 880}));
}

pub(super) async fn guest_signs_in_and_keeps_the_ticket(shop: Clerk<'_>) {
    shop.define("gig", json!({"total": 2, "limit_per_buyer": 1, "waiting": {}})).await;
    shop.sell("o1", "gig").await;
    let basket = |buyer: &str| json!({"buyer": buyer, "lines": units("gig")});
    let guest = shop.grant("POST /v1/orders", basket("guest")).await;
    let waiter = shop.join_list("gig").await;
    let sign_in = async |buyer| {
        let edit = with(basket(buyer), json!({"replaces": guest["id"]}));
        shop.send("POST /v1/orders", "v2", edit).await
    };
    says(sign_in("ann").await, "409 buyer-limit");
    let own = says(sign_in("bob").await, "201");
    has(&says(sign_in("bob").await, "200"), json!({"id": own["id"]}));
    has(&own, json!({"buyer": "bob", "expires_at": guest["expires_at"]}));
    shop.fails(&guest, "confirm", json!({}), "409 hold-released").await;
    has(&shop.does(&own, "confirm", json!({})).await["lines"][0], json!({"buyer": "bob"}));
    has(&shop.reread(&waiter).await, json!({"state": "waiting"}));

    shop.deliver("gig", 2).await;
    says(shop.send("POST /v1/orders", "more", basket("bob")).await, "409 buyer-limit");
    says(shop.send("POST /v1/orders", "more", basket("guest")).await, "201");
}
