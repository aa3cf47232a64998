//! The server's own body types keep their wire format, and callers can decode them as the released
//! types of `holdfast::api`.

use std::collections::BTreeSet;

use holdfast::api;
use holdfast_server::http::document_json;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use utoipa::ToSchema;

use crate::backend::{Read, Shop};

fn schemas() -> Value {
    let mut document: Value = serde_json::from_str(&document_json()).expect("the document is JSON");
    document["components"]["schemas"].take()
}

/// Checks that a body decodes as a `T`, and that `newer` lists the members that a `T` drops.
#[track_caller]
fn decodes_as<T: DeserializeOwned + Serialize>(read: &Read, newer: &[&str]) {
    let released: T = serde_json::from_str(&read.text).unwrap_or_else(|e| panic!("{e}: {read:?}"));
    let (sent, mut kept) = (read.json(), json!(released));
    for pointer in newer {
        let (parent, name) = pointer.rsplit_once('/').expect("a JSON pointer");
        let value = sent.pointer(pointer).unwrap_or_else(|| panic!("no {pointer}: {sent}"));
        kept.pointer_mut(parent).expect("a released parent")[name] = value.clone();
    }
    assert_eq!(kept, sent);
}

/// Returns the names of all members, in the order of the text.
fn members(read: &Read) -> String {
    let (named, _) = read.text.rsplit_once("\":").expect("a member");
    named.split("\":").filter_map(|part| part.rsplit('"').next()).collect::<Vec<_>>().join(" ")
}

/// Opens a shop with a shirt, and a ticket that has a waiting list and is held by Ann.
async fn sold_out_shop() -> (Shop, String) {
    let shop = Shop::selling("shirt", 9).await;
    let ticket = r#"{"total":1,"limit_per_buyer":1,"buyer_required":true,"waiting":{}}"#;
    decodes_as::<api::Item>(&shop.put("ticket", ticket).await, &["/buyer_required", "/waiting"]);
    let id = shop.placed("ticket", "ann", r#"{"quantity":1,"buyer":"ann"}"#).await;
    (shop, id)
}

#[tokio::test]
async fn bodies_with_newer_members_decode_as_the_released_types() {
    let (shop, id) = sold_out_shop().await;
    let newer = ["/items/1/buyer_required", "/items/1/waiting"];
    decodes_as::<api::ItemList>(&shop.get("/v1/items").await, &newer);
    let stock = shop.get("/v1/items/ticket/availability?detail=buckets").await;
    decodes_as::<api::Availability>(
        &stock,
        &["/waiting", "/waiting_holds", "/revision", "/shipped"],
    );
    decodes_as::<api::Audit>(&shop.get("/v1/items/ticket/audit").await, &["/shipped", "/excess"]);
    let refused = shop.place("ticket", "bob", r#"{"quantity":1,"buyer":"bob"}"#).await;
    decodes_as::<api::Problem>(&refused, &["/waiting"]);

    let sold = shop.post(&format!("/v1/holds/{id}/confirm"), "pay", r#"{"reference":"r"}"#).await;
    decodes_as::<api::Hold>(&sold, &["/confirm_reference"]);
    decodes_as::<api::Problem>(&shop.post(&format!("/v1/holds/{id}/release"), "r", "").await, &[]);
    let list = shop.get("/v1/holds?item=ticket").await;
    decodes_as::<api::HoldList>(&list, &["/holds/0/confirm_reference"]);
    let receipt = shop.get("/v1/receipts/ann?item=ticket&buyer=ann").await;
    decodes_as::<api::Receipt>(&receipt, &["/hold/confirm_reference"]);
    let voided = shop.post("/v1/receipts/v/void", "v", r#"{"item":"shirt"}"#).await;
    decodes_as::<api::Receipt>(&voided, &["/detail"]);

    let cart = r#"{"quantity":1,"buyer":"ann","lines":[{"item":"shirt","quantity":1}]}"#;
    decodes_as::<api::Hold>(&shop.place("shirt", "cart", cart).await, &["/line_count", "/lines"]);
    let newer = ["/memory_resident_bytes", "/memory_limit_bytes", "/tenants", "/homes"];
    decodes_as::<api::Cluster>(&shop.get("/admin/v1/cluster").await, &newer);
}

#[tokio::test]
async fn waiting_holds_and_batch_results_keep_the_released_order_of_members() {
    const HOLD: &str = "hold id item state quantity sold buyer region placed_at expires_at \
                        expires_in_ms extends_left revision";
    const PROBLEM: &str = "problem type title status detail retryable retry_same_key";
    let (shop, _) = sold_out_shop().await;
    let place =
        |item, key| json!({"op": "place", "item": item, "key": key, "buyer": key, "quantity": 1});
    for (operation, expected, newer) in [
        (place("shirt", "bob"), format!("{HOLD} commit"), None),
        (place("ticket", "ann"), format!("commit replayed {HOLD}"), None),
        (place("hat", "bob"), format!("{PROBLEM} commit"), None),
        (
            place("ticket", "bob"),
            format!("commit {PROBLEM} may_return waiting"),
            Some("/results/0/problem/waiting"),
        ),
    ] {
        let batch = json!({"operations": [operation]}).to_string();
        let read = shop.post("/v1/holds:batch", "", &batch).await;
        assert_eq!(members(&read), format!("results status {expected}"));
        decodes_as::<api::BatchResults>(&read, newer.as_slice());
    }
    let waiting = shop.place("ticket", "cy", r#"{"quantity":1,"buyer":"cy","wait_ms":9000}"#).await;
    let sorted = "ahead buyer expires_at expires_in_ms extends_left id item placed_at quantity \
                  region revision sold state wait_ms";
    assert_eq!(members(&waiting), sorted);
}

#[test]
fn each_member_of_a_released_type_is_in_the_schema_of_the_server() {
    fn check<T: ToSchema>(schemas: &Value) {
        let (released, current) = (json!(T::schema()), &schemas[&*T::name()]);
        for name in released["properties"].as_object().expect("an object").keys() {
            assert!(current["properties"][name].is_object(), "{}.{name}", T::name());
        }
        // A request must need no more than before, and a response must send no less.
        let is_relaxed = T::name() == "PlaceHold" && current["required"].is_null();
        assert!(is_relaxed || current["required"] == released["required"], "{}", T::name());
    }
    let checks = [
        check::<api::AdjustItem>,
        check::<api::Availability>,
        check::<api::Cluster>,
        check::<api::ConfirmHold>,
        check::<api::Hold>,
        check::<api::Item>,
        check::<api::Joined>,
        check::<api::OperationResult>,
        check::<api::PlaceHold>,
        check::<api::Problem>,
        check::<api::PutItem>,
        check::<api::Receipt>,
        check::<api::ReturnHold>,
    ];
    let schemas = schemas();
    checks.iter().for_each(|check| check(&schemas));
}

/// Finds members by name and description. Build a new position from `HttpCall::positions`, and
/// extend `hidden_positions_appear_in_no_header_and_no_body`, before you list it here.
#[test]
fn each_member_that_may_be_a_log_position_is_hidden_or_known_to_be_safe() {
    let hidden = "BucketAudit.applied Hold.revision OperationResult.commit UnitMap.revision";
    let refused_to_such_tenants = "Digest.applied ItemEvent.revision ReplicaOf.applied \
                                   Shard.applied Shard.last_log ShardMembers.committed \
                                   StockEvent.revision HoldEvent.revision EventState.revision";
    let no_positions = "AccessChange.revision AccessStatus.revision Availability.revision \
                        Item.revision ItemLayout.revision LayoutPlan.revision \
                        NodeAccess.revision Problem.revision Section.revision \
                        TenantLimits.hide_positions AdjustedItem.revision \
                        DeletedTenant.revision \
                        ItemLayoutOrLayoutPlan.revision";
    let known = [hidden, refused_to_such_tenants, no_positions];
    let mut found = BTreeSet::new();
    for (schema, body) in schemas().as_object().expect("schemas") {
        let parts = body["allOf"].as_array().into_iter().flatten().chain([body]);
        for (name, member) in parts.filter_map(|part| part["properties"].as_object()).flatten() {
            let about = member["description"].as_str().unwrap_or_default().replace('\n', " ");
            if ["revision", "applied", "commit", "index", "position"].contains(&name.as_str())
                || ["log index", "log position", "last index"].iter().any(|it| about.contains(it))
            {
                found.insert(format!("{schema}.{name}"));
            }
        }
    }
    assert_eq!(found, known.iter().flat_map(|it| it.split(' ')).map(str::to_owned).collect());
}
