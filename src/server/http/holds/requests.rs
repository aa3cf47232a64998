//! The request bodies of holds and batches, for the OpenAPI document. The handlers read them with
//! `Fields`, which reports every broken rule.

use holdfast_client::api;
use holdfast_ledger::shop::cart::LINES_MAX;
use holdfast_ledger::shop::seats::HOLD_UNITS_MAX;
use serde::Serialize;
use utoipa::openapi::RefOr;
use utoipa::openapi::schema::{ArrayBuilder, Schema};
use utoipa::{PartialSchema, ToSchema};

use crate::http::openapi::nullable;
use crate::http::openapi::parameter::unicode_name;

// `#[schema]` takes only literals. The responses repeat these limits too.
const _: () = assert!(HOLD_UNITS_MAX == 64 && LINES_MAX == 32 && api::TTL_MS_MAX == 31_622_400_000);

/// Declares a body with the members that a placement shares with the lines of its cart.
macro_rules! placement {
    ($(#[$attribute:meta])* $visibility:vis struct $name:ident { $($own:tt)* }) => {
        #[derive(Serialize, ToSchema)]
        #[serde(deny_unknown_fields)]
        $(#[$attribute])*
        $visibility struct $name {
            /// The number of units.
            #[schema(required = false, minimum = 1, maximum = 9_007_199_254_740_991_i64)]
            quantity: u64,
            /// The buyer, whose units count against the item's limit. Required if the item has
            /// `buyer_required`.
            #[schema(min_length = 1, max_length = 128)]
            buyer: Option<String>,
            /// The buyer's region, the same on every retry; the item's default region when absent.
            #[schema(min_length = 1, max_length = 128)]
            region: Option<String>,
            /// The caller's own reference, at most 128 bytes.
            #[schema(min_length = 1, max_length = 128)]
            reference: Option<String>,
            #[schema(schema_with = named_units)]
            units: Option<Vec<String>>,
            /// Chooses the best units of this category.
            category: Option<String>,
            /// Chooses the best units of this section.
            section: Option<String>,
            /// Chooses the best units in rows of this name.
            row: Option<String>,
            /// Accepts only units side by side.
            adjacent: Option<bool>,
            $($own)*
        }
    };
}

placement! {
    /// Reserves units (`POST /v1/items/{item}/holds`).
    #[schema(as = PlaceHold)]
    pub(crate) struct PlaceRequest {
        /// Lifetime in ms; the item's default when absent.
        #[schema(minimum = 1, maximum = 31_622_400_000_i64)]
        ttl_ms: Option<u64>,
        #[doc = "If too few units are free, the hold joins the item's waiting list for up to this \
                 many ms (202). Needs `buyer`, and a `quantity` of at most 100."]
        #[schema(value_type = Option<usize>, minimum = 1, maximum = 31_622_400_000_i64)]
        wait_ms: Option<u64>,
        #[doc = "The id of an unsold hold of this item, which is released in the same step. The \
                 successor of a live hold keeps its deadline and its used extensions."]
        replaces: Option<String>,
        /// Sold units of this item, which are returned in the same step.
        returns: Option<ReturnedRequest>,
        /// Required with `returns`. True sells the successor at once, and false only holds it.
        confirm: Option<bool>,
        /// Further holds, placed all or none. Needs `buyer`. The parts of
        /// bundles are added by the server, and count towards the 32.
        #[schema(max_items = 32)]
        lines: Option<Vec<LineRequest>>,
    }
}

placement! {
    /// A hold that ends with its cart, for the same buyer.
    #[schema(as = CartLine)]
    struct LineRequest {
        #[schema(schema_with = unicode_name)]
        item: String,
    }
}

placement! {
    /// A hold that ends with its order. Needs `item` or `from`.
    #[schema(as = OrderLine)]
    struct OrderLineRequest {
        /// The item.
        #[schema(min_length = 1, max_length = 128)]
        item: Option<String>,
        /// Counted items, of which the first that has the whole quantity is taken.
        #[schema(min_items = 1, max_items = 8)]
        from: Option<Vec<String>>,
    }
}

/// Voids a placing key (`POST /v1/receipts/{key}/void`). Needs `item` or `order`.
#[derive(Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = VoidKey)]
pub(crate) struct VoidRequest {
    /// The item.
    #[schema(required = false)]
    item: String,
    /// True for the key of an order, which needs `buyer` and has no item or region.
    order: Option<bool>,
    /// The buyer that the placement named.
    buyer: Option<String>,
    /// The region that the placement named.
    region: Option<String>,
    /// Send true before a refund. After a restore, the call then waits for the reopening.
    #[serde(rename = "final")]
    is_final: Option<bool>,
}

/// The sold units that a placement gives back. Needs `quantity` or `units`.
#[derive(Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = ReturnedUnits)]
struct ReturnedRequest {
    /// The sold hold's id.
    hold: String,
    /// The number of units.
    #[schema(minimum = 1, maximum = 9_007_199_254_740_991_i64)]
    quantity: Option<u64>,
    /// The named units; required for a part of a hold whose units have names.
    #[schema(min_items = 1, max_items = 64)]
    units: Option<Vec<String>>,
    /// False keeps the units off sale, so the successor needs others.
    restock: Option<bool>,
    /// True takes back shipped units instead of unshipped ones.
    after_shipment: Option<bool>,
}

fn named_units() -> RefOr<Schema> {
    let units = ArrayBuilder::new().items(String::schema());
    let units = units.min_items(Some(1)).max_items(Some(HOLD_UNITS_MAX));
    let about = "Holds these units, all or none. Without it, `quantity` is required.";
    nullable(units.description(Some(about)).into())
}

/// Sells a hold's units (`POST /v1/holds/{id}/confirm`).
#[derive(Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = ConfirmHold)]
pub(crate) struct ConfirmRequest {
    /// The units to sell; all by default. The rest is released.
    #[schema(minimum = 1, maximum = 9_007_199_254_740_991_i64)]
    quantity: Option<u64>,
    /// Whether an expired hold may take stock again in the same step, under the item's current
    /// `limit_per_buyer` and `buyer_required`.
    reacquire: Option<bool>,
    /// The caller's own reference, at most 128 bytes.
    #[schema(min_length = 1, max_length = 128)]
    reference: Option<String>,
    /// The named units to act on; all when absent.
    #[schema(nullable = false, min_items = 1, max_items = 64)]
    units: Option<Vec<String>>,
}

/// Gives a hold's units back (`POST /v1/holds/{id}/release`).
#[derive(Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = ReleaseHold)]
pub(crate) struct ReleaseRequest {
    /// The reason, at most 128 bytes.
    #[schema(min_length = 1, max_length = 128)]
    reason: Option<String>,
    /// Send true before a refund. After a restore, the call then waits for the reopening.
    #[serde(rename = "final")]
    is_final: Option<bool>,
}

/// Brings sold units back to stock (`POST /v1/holds/{id}/return`).
#[derive(Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = ReturnHold)]
pub(crate) struct ReturnRequest {
    /// The units to return; by default all that are sold and not shipped.
    #[schema(minimum = 1, maximum = 9_007_199_254_740_991_i64)]
    quantity: Option<u64>,
    /// The named units to act on; all when absent.
    #[schema(nullable = false, min_items = 1, max_items = 64)]
    units: Option<Vec<String>>,
    /// False keeps the units off sale: they are written off, or blocked if they have names.
    restock: Option<bool>,
    /// True returns a whole cart: all unshipped units of it and of its lines.
    lines: Option<bool>,
    /// True takes back shipped units instead, by default all.
    after_shipment: Option<bool>,
}

/// Records that sold units have left (`POST /v1/holds/{id}/ship`).
#[derive(Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = ShipHold)]
pub(crate) struct ShipRequest {
    /// The hold's units that have shipped so far; by default all that are sold. It never falls.
    #[schema(minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    shipped: Option<u64>,
    /// True ships a bundle's parts too, and without `shipped` all lines of a cart.
    lines: Option<bool>,
    /// The `line_count` that an order had when it was packed; later lines stay.
    /// Both counts are required if the order has changed since its payment.
    #[schema(minimum = 1, maximum = 100)]
    line_count: Option<u8>,
    /// The `unit_count` that the order had then. If units were cancelled since, the
    /// answer is `409 order-changed`. Needs `line_count`.
    #[schema(minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    unit_count: Option<u64>,
    /// True if the units have left although the shelf lacks them.
    have_left: Option<bool>,
}

/// Changes a paid order (`POST /v1/holds/{id}/change`). Needs an element in one of its lists,
/// and homes by tenant.
#[derive(Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = ChangeOrder)]
pub(crate) struct OrderChangeRequest {
    /// The sold units to give back. They count for new lines of the same item.
    #[schema(max_items = 100)]
    returns: Option<Vec<ChangeReturnRequest>>,
    /// The lines to add, which are sold at once. The order has at most 100 in all.
    #[schema(max_items = 100)]
    lines: Option<Vec<OrderLineRequest>>,
    /// A refusal ends the key, so that a surcharge can be paid back. False lets a repeat act.
    #[serde(rename = "final")]
    is_final: Option<bool>,
}

/// The sold units that a change gives back. Needs `item` or `hold`, and `quantity` or `units`.
#[derive(Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = ChangeReturn)]
struct ChangeReturnRequest {
    /// The item, if only one of its lines has such units.
    #[schema(min_length = 1, max_length = 128)]
    item: Option<String>,
    /// The line's id.
    hold: Option<String>,
    /// The number of units.
    #[schema(minimum = 1, maximum = 9_007_199_254_740_991_i64)]
    quantity: Option<u64>,
    /// The named units; required for a part of a line whose units have names.
    #[schema(min_items = 1, max_items = 64)]
    units: Option<Vec<String>>,
    /// False keeps the units off sale, so a new line needs others.
    restock: Option<bool>,
    /// True takes back shipped units instead of unshipped ones.
    after_shipment: Option<bool>,
}

/// Up to 1,000 independent operations (`POST /v1/holds:batch`).
#[derive(Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = Batch)]
pub(crate) struct BatchRequest {
    /// The operations.
    #[schema(max_items = 1_000)]
    operations: Vec<OperationRequest>,
}

/// Declares the operations of a batch. `Sale` gets the members of `Place`, and [`OrderRequest`]
/// those of `Order`.
macro_rules! operations {
    (Place { $($members:tt)* }, Order { $($order:tt)* }, $($others:tt)*) => {
        /// Reserves the units of several items as one thing (`POST /v1/orders`).
        #[derive(Serialize, ToSchema)]
        #[serde(deny_unknown_fields)]
        #[schema(as = PlaceOrder)]
        pub(crate) struct OrderRequest {
            $($order)*
        }

        /// One operation of a batch. Each carries its idempotency key; the other fields are
        /// those of the single call of that name.
        #[derive(Serialize, ToSchema)]
        #[serde(tag = "op", rename_all = "lowercase")]
        #[schema(as = Operation)]
        #[expect(dead_code, reason = "only the schema is used")]
        enum OperationRequest {
            /// Places a hold.
            Place {
                /// The item.
                item: String,
                /// Further holds, placed all or none. Needs `buyer`.
                #[schema(max_items = 32)]
                lines: Option<Vec<LineRequest>>,
                $($members)*
            },
            $($others)*
            /// Places an order.
            Order {
                /// The idempotency key.
                key: String,
                $($order)*
            },
            /// Records that sold units have left. Needs no key.
            Ship {
                /// The hold's id.
                hold: String,
                /// The hold's units that have shipped so far; by default all that are sold.
                shipped: Option<u64>,
                /// True ships a bundle's parts too, and without `shipped` all lines of a cart.
                lines: Option<bool>,
                /// The `line_count` that an order had when it was packed; later lines stay.
                /// Both counts are required if the order has changed since its payment.
                #[schema(minimum = 1, maximum = 100)]
                line_count: Option<u8>,
                /// The `unit_count` that the order had then. If units were cancelled since, the
                /// answer is `409 order-changed`. Needs `line_count`.
                #[schema(minimum = 0, maximum = 9_007_199_254_740_991_i64)]
                unit_count: Option<u64>,
                /// True if the units have left although the shelf lacks them.
                have_left: Option<bool>,
            },
            /// Records a paid sale. Needs the scope `configure` too.
            Sale {
                /// The item. Required without `order`.
                #[schema(required = false)]
                item: String,
                /// True records an order, which has the members of the operation `order`.
                order: Option<bool>,
                /// The lines of a cart, up to 32, or of an order.
                #[schema(max_items = 100)]
                lines: Option<Vec<OrderLineRequest>>,
                $($members)*
            },
            /// Changes a paid order.
            Change {
                /// The idempotency key.
                key: String,
                /// The order's id.
                hold: String,
                /// The sold units to give back. They count for new lines of the same item.
                #[schema(max_items = 100)]
                returns: Option<Vec<ChangeReturnRequest>>,
                /// The lines to add, which are sold at once. The order has at most 100 in all.
                #[schema(max_items = 100)]
                lines: Option<Vec<OrderLineRequest>>,
                /// A refusal ends the key, unless this is false.
                #[serde(rename = "final")]
                is_final: Option<bool>,
            },
        }
    };
}

operations! {
    Place {
        /// The idempotency key.
        key: String,
        /// The number of units.
        #[schema(required = false)]
        quantity: u64,
        /// The buyer.
        buyer: Option<String>,
        /// The buyer's region.
        region: Option<String>,
        /// Lifetime in ms.
        ttl_ms: Option<u64>,
        /// The caller's own reference.
        reference: Option<String>,
        #[schema(schema_with = named_units)]
        units: Option<Vec<String>>,
        /// Chooses the best units of this category.
        category: Option<String>,
        /// Chooses the best units of this section.
        section: Option<String>,
        /// Chooses the best units in rows of this name.
        row: Option<String>,
        /// Accepts only units side by side.
        adjacent: Option<bool>,
        #[doc = "If too few units are free, the hold joins the item's waiting list for up to this \
                 many ms (202). Needs `buyer`, and a `quantity` of at most 100."]
        #[schema(value_type = Option<usize>, minimum = 1, maximum = 31_622_400_000_i64)]
        wait_ms: Option<u64>,
        #[doc = "The id of an unsold hold of this item, which is released in the same step. The \
                 successor of a live hold keeps its deadline and its used extensions."]
        replaces: Option<String>,
        /// Sold units of this item, which are returned in the same step.
        returns: Option<ReturnedRequest>,
        /// Required with `returns`. True sells the successor at once, and false only holds it.
        confirm: Option<bool>,
    },
    Order {
        /// The buyer, whose units count against each item's limit.
        #[schema(min_length = 1, max_length = 128)]
        buyer: String,
        /// The holds, placed all or none. The parts of bundles count too.
        #[schema(min_items = 1, max_items = 100)]
        lines: Vec<OrderLineRequest>,
        /// The shop's order number. It passes to each line, and to a successor, that has none.
        #[schema(min_length = 1, max_length = 128)]
        reference: Option<String>,
        /// Lifetime in ms; the order book's default when absent. An edit keeps its deadline.
        #[schema(minimum = 1, maximum = 31_622_400_000_i64)]
        ttl_ms: Option<u64>,
        /// The id of any buyer's unsold order, which is released in the same step.
        replaces: Option<String>,
        /// Sold units of any item, which are returned in the same step.
        returns: Option<ReturnedRequest>,
        /// Required with `returns`. True sells the order at once, and false only holds it.
        confirm: Option<bool>,
        #[doc = "Begins the payment, which may take this many ms; 0 for the order's own deadline. \
                 The first call with it holds the units that long, as far as the rules allow, and \
                 renews an expired order. It may differ in a retry."]
        #[schema(minimum = 0, maximum = 5_184_000_000_i64)]
        pay_within_ms: Option<u64>,
        #[doc = "True renews the key's order under a new id if it has expired and its units are \
                 free. It may differ in a retry."]
        reacquire: Option<bool>,
    },
    /// Moves a hold's deadline.
    Extend {
        /// The idempotency key.
        key: String,
        /// The hold's id.
        hold: String,
        /// Lifetime from now in ms.
        ttl_ms: Option<u64>,
    },
    /// Sells a hold's units.
    Confirm {
        /// The idempotency key.
        key: String,
        /// The hold's id.
        hold: String,
        /// The units to sell; all by default. The rest is released.
        quantity: Option<u64>,
        /// Whether an expired hold may take stock again.
        reacquire: Option<bool>,
        /// The payment's id. A later confirm with another one gets `409 paid-twice`.
        reference: Option<String>,
        /// The named units to act on; all when absent.
        #[schema(nullable = false, min_items = 1, max_items = 64)]
        units: Option<Vec<String>>,
    },
    /// Gives a hold's units back.
    Release {
        /// The idempotency key.
        key: String,
        /// The hold's id.
        hold: String,
        /// The reason, at most 128 bytes.
        reason: Option<String>,
        /// Send true before a refund. After a restore, the call then waits for the reopening.
        #[serde(rename = "final")]
        is_final: Option<bool>,
    },
    /// Brings sold units back to stock.
    Return {
        /// The idempotency key.
        key: String,
        /// The hold's id.
        hold: String,
        /// The number of units.
        quantity: Option<u64>,
        /// The named units to act on; all when absent.
        #[schema(nullable = false, min_items = 1, max_items = 64)]
        units: Option<Vec<String>>,
        /// False keeps the units off sale: they are written off, or blocked if they have names.
        restock: Option<bool>,
        /// True returns a whole cart: all unshipped units of it and of its lines.
        lines: Option<bool>,
        /// True takes back shipped units instead, by default all.
        after_shipment: Option<bool>,
    },
    /// Voids a placing key permanently.
    Void {
        /// The key to void.
        key: String,
        /// The item.
        #[schema(required = false)]
        item: String,
        /// True for the key of an order, which needs `buyer` and has no item or region.
        order: Option<bool>,
        /// The buyer that the placement named.
        buyer: Option<String>,
        /// The region that the placement named.
        region: Option<String>,
        /// Send true before a refund. After a restore, the call then waits for the reopening.
        #[serde(rename = "final")]
        is_final: Option<bool>,
    },
}
