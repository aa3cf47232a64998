//! Holds, batches and receipts on the wire.

use serde::{Deserialize, Serialize};

use super::problem::Problem;
use super::time::Timestamp;

/// Reserves units (`POST /v1/items/{item}/holds`).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct PlaceHold {
    /// The number of units.
    #[cfg_attr(feature = "openapi", schema(minimum = 1, maximum = 9_007_199_254_740_991_i64))]
    pub quantity: u64,
    /// The buyer, whose units count against the item's limit. Required if the item has
    /// `buyer_required`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false, min_length = 1, max_length = 128))]
    pub buyer: Option<String>,
    /// The buyer's region, the same on every retry; the item's default region when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false, min_length = 1, max_length = 128))]
    pub region: Option<String>,
    /// Lifetime in ms; the item's default when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(
        feature = "openapi",
        schema(nullable = false, minimum = 1, maximum = 31_622_400_000_i64)
    )]
    pub ttl_ms: Option<u64>,
    /// The caller's own reference, at most 128 bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false, min_length = 1, max_length = 128))]
    pub reference: Option<String>,
}

/// Extends a hold (`POST /v1/holds/{id}/extend`). The deadline never moves earlier. An extension
/// that would not move it succeeds without using the budget, even if the budget is spent.
/// `expires_at` in the response is the effective deadline.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct ExtendHold {
    /// Lifetime from now in ms; by default the `ttl_ms` of the rules for orders, or of the item.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(
        feature = "openapi",
        schema(nullable = false, minimum = 1, maximum = 31_622_400_000_i64)
    )]
    pub ttl_ms: Option<u64>,
}

/// Sells a hold's units (`POST /v1/holds/{id}/confirm`).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct ConfirmHold {
    /// The units to sell; all by default. The rest is released.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(
        feature = "openapi",
        schema(nullable = false, minimum = 1, maximum = 9_007_199_254_740_991_i64)
    )]
    pub quantity: Option<u64>,
    /// Whether an expired hold may take stock again in the same step, under the item's current
    /// `limit_per_buyer` and `buyer_required`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub reacquire: Option<bool>,
    /// The caller's own reference, at most 128 bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false, min_length = 1, max_length = 128))]
    pub reference: Option<String>,
}

/// Gives a hold's units back (`POST /v1/holds/{id}/release`).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct ReleaseHold {
    /// The reason, at most 128 bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false, min_length = 1, max_length = 128))]
    pub reason: Option<String>,
}

/// Brings sold units back to stock (`POST /v1/holds/{id}/return`).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct ReturnHold {
    /// The units to return; by default all that are still sold.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(
        feature = "openapi",
        schema(nullable = false, minimum = 1, maximum = 9_007_199_254_740_991_i64)
    )]
    pub quantity: Option<u64>,
}

/// The state of a hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "lowercase")]
pub enum HoldState {
    /// Units are set aside until the deadline.
    Held,
    /// Units are sold.
    Sold,
    /// Units were given back.
    Released,
    /// The deadline passed.
    Expired,
    /// All sold units came back.
    Returned,
}

/// A hold.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Hold {
    /// The hold's opaque id.
    pub id: String,
    /// The item.
    pub item: String,
    /// The state, which is `expired` from the deadline on.
    pub state: HoldState,
    /// The units originally reserved.
    pub quantity: u64,
    /// Units sold now: confirmed and not returned.
    pub sold: u64,
    /// The buyer, when one was named.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub buyer: Option<String>,
    /// The region.
    pub region: String,
    /// The time of the placement.
    pub placed_at: Timestamp,
    /// The hold's deadline. While the hold is `waiting`, the end of its wait.
    pub expires_at: Timestamp,
    /// The ledger time left until the deadline, in ms; 0 unless the hold is `held` or `waiting`.
    pub expires_in_ms: u64,
    /// How many extensions are left.
    pub extends_left: u32,
    /// The log index of the hold's last change.
    pub revision: u64,
    /// The `reference` of the placement or, if that had none, of the confirm.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub reference: Option<String>,
}

/// A page of holds.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct HoldList {
    /// The holds, in the order of their ids.
    pub holds: Vec<Hold>,
    /// The cursor of the next page; absent on the last.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub next_cursor: Option<String>,
}

/// Up to 1,000 independent operations (`POST /v1/holds:batch`).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct Batch {
    /// The operations.
    #[cfg_attr(feature = "openapi", schema(max_items = 1_000))]
    pub operations: Vec<Operation>,
}

/// One operation of a batch. Each carries its idempotency key; the other fields are those of the
/// single call of that name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(tag = "op", rename_all = "lowercase")]
pub enum Operation {
    /// Places a hold.
    Place {
        /// The idempotency key.
        key: String,
        /// The item.
        item: String,
        /// The number of units.
        quantity: u64,
        /// The buyer.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[cfg_attr(feature = "openapi", schema(nullable = false))]
        buyer: Option<String>,
        /// The buyer's region.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[cfg_attr(feature = "openapi", schema(nullable = false))]
        region: Option<String>,
        /// Lifetime in ms.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[cfg_attr(feature = "openapi", schema(nullable = false))]
        ttl_ms: Option<u64>,
        /// The caller's own reference.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[cfg_attr(feature = "openapi", schema(nullable = false))]
        reference: Option<String>,
    },
    /// Moves a hold's deadline.
    Extend {
        /// The idempotency key.
        key: String,
        /// The hold's id.
        hold: String,
        /// Lifetime from now in ms.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[cfg_attr(feature = "openapi", schema(nullable = false))]
        ttl_ms: Option<u64>,
    },
    /// Sells a hold's units.
    Confirm {
        /// The idempotency key.
        key: String,
        /// The hold's id.
        hold: String,
        /// The units to sell; all by default. The rest is released.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[cfg_attr(feature = "openapi", schema(nullable = false))]
        quantity: Option<u64>,
        /// Whether an expired hold may take stock again.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[cfg_attr(feature = "openapi", schema(nullable = false))]
        reacquire: Option<bool>,
        /// The caller's own reference.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[cfg_attr(feature = "openapi", schema(nullable = false))]
        reference: Option<String>,
    },
    /// Gives a hold's units back.
    Release {
        /// The idempotency key.
        key: String,
        /// The hold's id.
        hold: String,
        /// The reason, at most 128 bytes.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[cfg_attr(feature = "openapi", schema(nullable = false))]
        reason: Option<String>,
    },
    /// Brings sold units back to stock.
    Return {
        /// The idempotency key.
        key: String,
        /// The hold's id.
        hold: String,
        /// The number of units.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[cfg_attr(feature = "openapi", schema(nullable = false))]
        quantity: Option<u64>,
    },
    /// Voids a placing key permanently.
    Void {
        /// The key to void.
        key: String,
        /// The item.
        item: String,
        /// The buyer that the placement named.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[cfg_attr(feature = "openapi", schema(nullable = false))]
        buyer: Option<String>,
        /// The region that the placement named.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[cfg_attr(feature = "openapi", schema(nullable = false))]
        region: Option<String>,
    },
}

/// The results of a batch, one for each operation, in order.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct BatchResults {
    /// The results.
    pub results: Vec<OperationResult>,
}

/// The result of one operation: a hold or a problem. A voided key has neither.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct OperationResult {
    /// The status that the single call would have had.
    pub status: u16,
    /// The hold as it is now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub hold: Option<Hold>,
    /// The problem.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub problem: Option<Box<Problem>>,
    /// The log position of the response: `shard:term.node:index`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub commit: Option<String>,
    /// Whether this is a replay, which changed nothing.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub replayed: bool,
}

/// The `detail` of a receipt whose state is `voided`.
#[doc(hidden)]
pub const VOIDED_MEANS: &str = "No placement with this key has made or will make a hold. A \
    void concerns placing keys only: it neither stops nor undoes a confirm.";

/// The outcome of a placing key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum ReceiptState {
    /// The key made a hold.
    Committed,
    /// The placement is proposed but undecided. Ask again.
    InFlight,
    /// The key was voided and will never make a hold.
    Voided,
    /// No attempt with this key is known. One may still arrive; void the key to be sure.
    NotFound,
}

/// The receipt of a placing key (`GET /v1/receipts/{key}`).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Receipt {
    /// The outcome of a placing key.
    pub state: ReceiptState,
    /// The hold that the key made.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub hold: Option<Hold>,
}

/// Voids a placing key permanently (`POST /v1/receipts/{key}/void`). A void neither stops nor
/// undoes any other operation. The key of another completed operation answers
/// `422 idempotency-key-reused` with `reason: not-a-placing-key`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct VoidKey {
    /// The item.
    pub item: String,
    /// The buyer that the placement named.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub buyer: Option<String>,
    /// The region that the placement named.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub region: Option<String>,
}
