//! The OpenAPI description of each route. Each function is named after its operation id.

use serde_json::json;
use utoipa::ToSchema;
use utoipa::openapi::Required;
use utoipa::openapi::path::Parameter;
use utoipa::openapi::schema::{ArrayBuilder, Object, Type};

pub(crate) use super::access::*;
pub(crate) use super::backup::*;
pub(crate) use super::catalog::*;
pub(crate) use super::draws::*;
pub(crate) use super::events::{list_events, list_movements};
pub(crate) use super::growth::*;
pub(crate) use super::orders::*;
use super::parameter::{
    consistency, cursor, dry_run, id, integer, limit, one_of, query, text, unicode_name,
};
use super::route_doc::RouteDoc;
pub(crate) use super::sales::*;
pub(crate) use super::seats::*;
pub(crate) use super::webhooks::*;
use crate::api::{self, ProblemKind as K};
use crate::server::http::admin::bodies::{ClusterBody, JoinedBody};
use crate::server::http::batch::bodies::BatchBody;
use crate::server::http::holds::bodies::{HoldBody, HoldPage, ReceiptBody};
use crate::server::http::holds::replacements::NOT_REPLACEABLE;
use crate::server::http::holds::requests::{
    BatchRequest, ConfirmRequest, PlaceRequest, ReturnRequest, ShipRequest, VoidRequest,
};
use crate::server::http::items::adjustment_batch::{AdjustmentBatchBody, AdjustmentBatchRequest};
use crate::server::http::items::adjustments::AdjustRequest;
use crate::server::http::items::audit::AuditBody;
use crate::server::http::items::bodies::{ItemBody, ItemPage, ItemRequest, StockBody};
use crate::server::http::items::overview::{NAMED_ITEMS_MAX, StockList};
use crate::server::http::problem::draws::NOT_ADMITTED;
use crate::server::http::problem::holds::{HOLD_GATHERING, HOLD_SHIPPED, PART_OF_CART};
use crate::server::http::problem::waiting::{HOLD_WAITING, WAITING_LIST_FULL};
use crate::server::http::seats::problems::{NOT_ADJACENT, UNITS_ARE_NAMED, UNITS_TAKEN};

const PROPAGATING: &str = "Applied on the home shard; still propagating to the other shards.";
pub(super) const NOT_MODIFIED: &str = "The ETag matches If-None-Match.";
/// The problems of a hold that has ended.
pub(super) const ENDED: [K; 3] = [K::HoldConfirmed, K::HoldReleased, K::HoldExpired];
/// The problems of taking stock, by a placement or by `reacquire`.
pub(super) const NO_STOCK: [K; 5] =
    [K::SoldOut, K::InsufficientStock, K::BuyerLimit, K::ItemClosed, K::RegionClosed];

pub(crate) fn put_item() -> RouteDoc {
    let summary = "Creates an item or replaces its definition; omitted rules get their defaults, \
                   and the total is kept";
    RouteDoc::change("items", summary)
        .conditional()
        .or(&[UNITS_ARE_NAMED])
        .body::<ItemRequest>(Required::False)
        .example(json!({"total": 100, "limit_per_buyer": 2, "buyer_required": true,
            "hold": {"ttl_ms": 600_000}}))
        .returns::<ItemBody>(200, "Updated or unchanged.")
        .returns::<ItemBody>(201, "Created.")
        .returns::<ItemBody>(202, PROPAGATING)
        .or(&[K::UseAdjustments, K::NotImplemented])
}

pub(crate) fn list_items() -> RouteDoc {
    RouteDoc::read("items", "Lists items by name").paged().returns::<ItemPage>(200, "A page.")
}

pub(crate) fn read_item() -> RouteDoc {
    lookup::<ItemBody>("items", "Reads an item").returns_text(304, NOT_MODIFIED)
}

pub(crate) fn delete_item() -> RouteDoc {
    RouteDoc::change("items", "Deletes an item that has no open holds")
        .conditional()
        .returns::<api::DeletedItem>(200, "Deleted.")
        .or(&[K::StockCommitted, K::Validation])
}

pub(crate) fn adjust_item() -> RouteDoc {
    RouteDoc::change("items", "Changes an item's total, counts it or sets its allowance")
        .keyed()
        .conditional()
        .or(&[UNITS_ARE_NAMED])
        .body::<AdjustRequest>(Required::True)
        .example(json!({"delta": 50, "reason": "second batch"}))
        .returns::<ItemBody>(200, "Changed.")
        .or(&[K::StockCommitted, K::PreconditionRequired, K::NotImplemented])
}

pub(crate) fn batch_adjustments() -> RouteDoc {
    let delivery = json!({"item": "ticket", "key": "note-47", "delta": 5, "reason": "delivery"});
    let count = json!({"item": "mug", "key": "may", "on_hand": 12, "shipped": 2, "revision": 3});
    RouteDoc::new("items", "Runs up to 1,000 independent adjustments")
        .body::<AdjustmentBatchRequest>(Required::True)
        .example(json!({"adjustments": [delivery, count]}))
        .returns::<AdjustmentBatchBody>(200, "One result for each adjustment, in order.")
        .or(&[K::BodyTimeout, K::TooLarge, K::Internal])
}

pub(crate) fn list_adjustments() -> RouteDoc {
    RouteDoc::read("items", "Lists the changes of an item's total, newest first")
        .paged()
        .returns::<api::AdjustmentList>(200, "A page.")
}

pub(crate) fn pause_item() -> RouteDoc {
    mode_change("Pauses an item, so that it grants nothing")
}

pub(crate) fn resume_item() -> RouteDoc {
    mode_change("Resumes a paused item")
}

pub(crate) fn close_item() -> RouteDoc {
    mode_change("Closes an item permanently to new holds")
}

pub(crate) fn read_availability() -> RouteDoc {
    lookup::<StockBody>("items", "Reads an item's stock, from the local replica by default")
        .with(query("detail", one_of(&["buckets"]), "Adds the stock of each region and bucket."))
}

pub(crate) fn audit_item() -> RouteDoc {
    lookup::<AuditBody>("items", "Checks that every unit of an item is accounted for")
}

pub(crate) fn read_layout() -> RouteDoc {
    lookup::<api::ItemLayout>("layout", "Reads the shard and the stock of each bucket of an item")
}

pub(crate) fn put_layout() -> RouteDoc {
    let regions = json!({"eu": {"quota": 60, "floor": 10, "buckets": 2}, "us": {"quota": 40}});
    RouteDoc::change("layout", "Changes quotas and floors, opens and closes regions")
        .conditional()
        .or(&[UNITS_ARE_NAMED])
        .body::<api::PutLayout>(Required::True)
        .example(json!({"regions": regions}))
        .returns_or_plans::<api::ItemLayout, api::LayoutPlan>()
        .returns::<api::ItemLayout>(202, "Still propagating; `Location` names the operation.")
        .or(&[K::PreconditionRequired, K::StockCommitted])
}

pub(crate) fn read_item_operation() -> RouteDoc {
    RouteDoc::read("layout", "Tracks the propagation of a change to an item's shards")
        .returns::<api::ItemOperation>(200, "The progress. Operations survive node failures.")
}

pub(crate) fn list_transfers() -> RouteDoc {
    lookup::<api::Transfers>("layout", "Lists the running transfer totals of each pair of buckets")
}

pub(crate) fn move_stock() -> RouteDoc {
    RouteDoc::change("layout", "Moves stock between two buckets, once per key")
        .keyed()
        .or(&[UNITS_ARE_NAMED])
        .body::<api::MoveStock>(Required::True)
        .example(json!({"from": 0, "to": 1, "quantity": 5}))
        .returns::<api::MovedStock>(200, "Moved.")
        .returns::<api::MovedStock>(202, "Sent; the transfer completes automatically.")
        .or(&[K::StockCommitted])
}

pub(crate) fn list_sold_out() -> RouteDoc {
    RouteDoc::read("items", "Lists the items that cannot be reserved, from this node's replicas")
        .with(query("limit", integer(1, api::SOLD_OUT_LIMIT_MAX.into()), "The page size."))
        .with(cursor())
        .returns::<api::SoldOut>(200, "A page.")
        .returns_text(304, NOT_MODIFIED)
}

pub(crate) fn list_stock() -> RouteDoc {
    let order = "`name` by default. `busy` lists the items whose holds changed most recently, on \
                 one page and without `cursor` or `prefix`.";
    let names = ArrayBuilder::new().items(unicode_name()).max_items(Some(NAMED_ITEMS_MAX));
    let named = "Only these items, each once, in this order. Unknown items are omitted. Takes no \
                 other parameter.";
    let includes = "Only the bundles that have this item as a part. Not with `order=busy`.";
    RouteDoc::read("items", "Lists items with their stock, from this node's replicas")
        .with(query("item", names.into(), named))
        .with(limit())
        .with(cursor())
        .with(query("prefix", unicode_name(), "Filters by the beginning of the name."))
        .with(query("includes", unicode_name(), includes))
        .with(query("order", one_of(&["name", "busy"]), order))
        .returns::<StockList>(200, "A page.")
}

pub(crate) fn place_hold() -> RouteDoc {
    RouteDoc::change("holds", "Places a hold")
        .keyed()
        .body::<PlaceRequest>(Required::True)
        .example(json!({"quantity": 2, "buyer": "ann", "reference": "cart-81"}))
        .returns::<HoldBody>(201, "Placed.")
        .returns::<HoldBody>(200, "A replay: the hold that this key placed.")
        .returns::<HoldBody>(202, "With `wait_ms`: the hold is `waiting` and has no units yet.")
        .or(&[K::KeyVoided, K::SaleNotOpen])
        .or(&[UNITS_TAKEN, NOT_ADJACENT, UNITS_ARE_NAMED, NOT_ADMITTED, WAITING_LIST_FULL])
        .or(&[NOT_REPLACEABLE, HOLD_SHIPPED])
        .or(&NO_STOCK)
        .or(&ENDED)
}

pub(crate) fn list_holds() -> RouteDoc {
    let states = one_of(&["waiting", "held", "sold", "released", "expired", "returned"]);
    let buyer = "Filters by buyer. Without `item`, lists the buyer's holds of all items: follow \
                 `next_cursor` until it is absent, also after an empty page.";
    let unshipped = "Lists only the sales with units to send, of `item` or of all items. Follow \
                     `next_cursor` until it is absent, also after an empty page.";
    let item = "The item. Required without `buyer` or `unshipped`, and with `unit`.";
    RouteDoc::read("holds", "Lists an item's holds, a buyer's, or the unshipped sales")
        .with(query("item", unicode_name(), item))
        .with(query("buyer", unicode_name(), buyer))
        .with(query("state", states, "Filters by state."))
        .with(query("unshipped", one_of(&["true", "false"]), unshipped))
        .with(query("unit", unicode_name(), "Finds the hold that has this named unit now."))
        .paged()
        .returns::<HoldPage>(200, "A page.")
        .or(&[K::NotFound, K::Validation])
}

pub(crate) fn read_hold() -> RouteDoc {
    lookup::<HoldBody>("holds", "Reads a hold, even after it has ended")
}

pub(crate) fn extend_hold() -> RouteDoc {
    transition::<api::ExtendHold>("Extends a hold within its budget")
        .example(json!({"ttl_ms": 300_000}))
        .or(&ENDED)
        .or(&[K::ExtendBudgetSpent])
        .or(&[HOLD_WAITING, HOLD_GATHERING, PART_OF_CART])
}

pub(crate) fn confirm_hold() -> RouteDoc {
    transition::<ConfirmRequest>("Sells a hold's units")
        .example(json!({"reference": "payment-81"}))
        .or(&[UNITS_TAKEN, NOT_ADMITTED, HOLD_WAITING, HOLD_GATHERING, PART_OF_CART])
        .or(&ENDED)
        .or(&NO_STOCK)
}

pub(crate) fn release_hold() -> RouteDoc {
    transition::<api::ReleaseHold>("Releases a hold's units")
        .example(json!({"reason": "cart emptied"}))
        .or(&[PART_OF_CART])
        .or(&[K::HoldConfirmed, K::HoldReleased])
}

pub(crate) fn return_hold() -> RouteDoc {
    transition::<ReturnRequest>("Returns sold units to stock")
        .example(json!({"quantity": 1}))
        .or(&ENDED)
        .or(&[K::HoldNotSold])
        .or(&[HOLD_WAITING, HOLD_SHIPPED, PART_OF_CART])
}

pub(crate) fn ship_hold() -> RouteDoc {
    RouteDoc::change("holds", "Records that sold units have left")
        .body::<ShipRequest>(Required::False)
        .example(json!({"shipped": 1}))
        .returns::<HoldBody>(200, "The hold's current state.")
        .or(&ENDED)
        .or(&[K::HoldNotSold])
        .or(&[HOLD_WAITING])
}

pub(crate) fn batch_holds() -> RouteDoc {
    let place =
        json!({"op": "place", "key": "order-81", "item": "ticket", "quantity": 2, "buyer": "ann"});
    let confirm = json!({"op": "confirm", "key": "pay-80", "hold": "hld_..."});
    RouteDoc::new("holds", "Runs up to 1,000 independent operations")
        .body::<BatchRequest>(Required::True)
        .example(json!({"operations": [place, confirm]}))
        .returns::<BatchBody>(200, "One result for each operation, in order.")
        .or(&[K::BodyTimeout, K::TooLarge, K::Internal])
}

pub(crate) fn read_receipt() -> RouteDoc {
    RouteDoc::read("holds", "Reads the outcome of a placement by its key")
        .with(query("item", unicode_name(), "The item. Required without `order`."))
        .with(query("order", one_of(&["true", "false"]), "True for the key of an order."))
        .with(query("buyer", unicode_name(), "The buyer that the placement named."))
        .with(query("region", id(), "The region that the placement named."))
        .returns::<ReceiptBody>(200, "The receipt.")
}

pub(crate) fn void_key() -> RouteDoc {
    RouteDoc::change("holds", "Voids a placing key permanently")
        .body::<VoidRequest>(Required::True)
        .example(json!({"item": "ticket", "buyer": "ann"}))
        .returns::<ReceiptBody>(200, "Voided, or the hold that the key had already made.")
        .or(&[K::KeyReused])
}

pub(crate) fn read_cluster() -> RouteDoc {
    RouteDoc::new("cluster", "Reads this node's view of the cluster")
        .returns::<ClusterBody>(200, "The cluster.")
}

pub(crate) fn read_digest() -> RouteDoc {
    RouteDoc::new("cluster", "Reads the digests of this node's replicas")
        .returns::<api::Digests>(200, "The digests.")
        .or(&[K::NotServing])
}

pub(crate) fn adopt_node() -> RouteDoc {
    init_step::<api::Adopt, api::Adopted>("Step 1 of cluster init: gives an empty node an identity")
}

pub(crate) fn begin_cluster() -> RouteDoc {
    init_step::<api::Begin, api::Begun>("Step 2 of cluster init: starts the shards")
}

pub(crate) fn accept_invitation() -> RouteDoc {
    init_step::<api::JoinInvitation, api::Join>("Returns an empty node's body for /admin/v1/join")
}

pub(crate) fn accept_admission() -> RouteDoc {
    init_step::<JoinedBody, api::Begun>("Starts an empty node with the response of /admin/v1/join")
}

pub(crate) fn list_nodes() -> RouteDoc {
    membership_read::<api::NodeList>("Lists the nodes and their operations")
}

pub(crate) fn add_node() -> RouteDoc {
    membership_change("Issues a join token for one new machine")
        .body::<api::AddNode>(Required::False)
        .example(json!({"learner": false, "valid_ms": 3_600_000}))
}

pub(crate) fn remove_node() -> RouteDoc {
    membership_change("Removes a node permanently from every shard").with(allow_fewer())
}

pub(crate) fn promote_node() -> RouteDoc {
    membership_change("Makes a learner a voter in every shard")
}

pub(crate) fn demote_node() -> RouteDoc {
    membership_change("Makes a voter a learner in every shard").with(allow_fewer())
}

pub(crate) fn drain_node() -> RouteDoc {
    membership_change("Moves all leaderships off a node and keeps them off")
}

pub(crate) fn undrain_node() -> RouteDoc {
    membership_change("Lets a drained node lead again")
}

pub(crate) fn replace_node() -> RouteDoc {
    membership_change("Issues a join token for a machine that replaces a node")
        .body::<api::ReplaceNode>(Required::False)
        .example(json!({"valid_ms": 3_600_000}))
}

pub(crate) fn join_cluster() -> RouteDoc {
    RouteDoc::change("nodes", "Admits a new machine that presents a join token")
        .body::<api::Join>(Required::True)
        .returns::<JoinedBody>(200, "Admitted.")
}

pub(crate) fn upgrade_cluster() -> RouteDoc {
    immediate_change("Upgrades the cluster to the next schema version")
}

pub(crate) fn list_shards() -> RouteDoc {
    membership_read::<api::ShardList>("Lists the shards and their members")
}

pub(crate) fn move_leader() -> RouteDoc {
    immediate_change("Transfers a shard's leadership to an up-to-date voter")
        .body::<api::MoveLeader>(Required::False)
        .example(json!({"node": 2}))
}

pub(crate) fn checkpoint_shard() -> RouteDoc {
    immediate_change("Writes a checkpoint on a shard's leader")
}

pub(crate) fn list_operations() -> RouteDoc {
    membership_read::<api::OperationList>("Lists the membership operations")
}

pub(crate) fn read_operation() -> RouteDoc {
    membership_read::<api::NodeOperation>("Reads an operation and its progress")
}

pub(crate) fn cancel_operation() -> RouteDoc {
    RouteDoc::change("nodes", "Cancels an operation whose machine has not joined")
        .returns::<api::NodeDone>(200, "Cancelled.")
}

pub(crate) fn livez() -> RouteDoc {
    RouteDoc::new("node", "Checks that the node responds").returns_text(200, "Alive.")
}

pub(crate) fn readyz() -> RouteDoc {
    let verbose = "Adds a table of the shards. Needs the same token as /metrics.";
    let shards = "With `any`, one ready shard is enough; the response still lists the others. Use \
                  `any` for load balancers, and the default, `all`, between rolling restarts.";
    RouteDoc::new("node", "Checks that every shard has a leader, is not paused, and runs here")
        .with(query("shards", one_of(&["all", "any"]), shards))
        .with(query("verbose", text(), verbose))
        .returns_text(200, "Ready.")
        .returns_text(503, "Not ready, with the reasons.")
}

pub(crate) fn metrics() -> RouteDoc {
    RouteDoc::new("node", "Reads the node's metrics").returns_text(200, "Prometheus text.")
}

pub(crate) fn index() -> RouteDoc {
    RouteDoc::new("node", "Lists the entry points; a browser gets the dashboard instead")
        .returns::<api::Index>(200, "Their paths.")
}

pub(crate) fn list_problems() -> RouteDoc {
    RouteDoc::new("node", "Lists the problem types").returns_text(200, "The list.")
}

pub(crate) fn read_problem() -> RouteDoc {
    RouteDoc::new("node", "Explains a problem type").returns_text(200, "The page.")
}

pub(crate) fn openapi() -> RouteDoc {
    let mut doc = RouteDoc::new("node", "Reads the API description");
    doc.successes.push((200, "This document.", Some(Object::with_type(Type::Object).into())));
    doc
}

pub(super) fn lookup<T: ToSchema>(tag: &'static str, summary: &'static str) -> RouteDoc {
    RouteDoc::read(tag, summary).with(consistency()).returns::<T>(200, "Found.")
}

fn mode_change(summary: &'static str) -> RouteDoc {
    RouteDoc::change("items", summary)
        .returns::<ItemBody>(200, "The updated item.")
        .returns::<ItemBody>(202, PROPAGATING)
        .or(&[K::ItemClosed, K::Validation])
}

fn transition<B: ToSchema>(summary: &'static str) -> RouteDoc {
    RouteDoc::change("holds", summary)
        .keyed()
        .body::<B>(Required::False)
        .returns::<HoldBody>(200, "The hold's current state.")
}

fn init_step<B: ToSchema, T: ToSchema>(summary: &'static str) -> RouteDoc {
    let doc = RouteDoc::new("cluster", summary).body::<B>(Required::True);
    doc.returns::<T>(200, "Done.").or(&[K::BodyTimeout, K::TooLarge, K::ClusterRefused])
}

fn membership_read<T: ToSchema>(summary: &'static str) -> RouteDoc {
    RouteDoc::read("nodes", summary).returns::<T>(200, "The current state.")
}

fn membership_change(summary: &'static str) -> RouteDoc {
    RouteDoc::change("nodes", summary)
        .with(dry_run())
        .returns::<api::NodePlan>(200, "The plan of a dry run.")
        .returns::<api::NodeChange>(202, "Started; `Location` names the operation.")
        .or(&[K::NotFound])
}

fn immediate_change(summary: &'static str) -> RouteDoc {
    RouteDoc::change("nodes", summary)
        .returns_or_plans::<api::NodeDone, api::NodePlan>()
        .or(&[K::NotFound])
}

fn allow_fewer() -> Parameter {
    let description = "Proceeds even if fewer than three voters remain, which tolerate no failure.";
    query("allow_fewer", one_of(&["true", "false"]), description)
}
