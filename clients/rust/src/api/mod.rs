//! The request and response types of the HTTP API.
//!
//! The client serialises these types with serde_json. The server has its own strict parser, which a
//! test keeps consistent with them. A released struct gains no fields, so a body on the wire may
//! have more members than its type here; the OpenAPI document lists them all.

mod adjustment;
mod cluster;
mod hold;
mod index;
mod item;
mod layout;
mod nodes;
mod problem;
mod stock;
mod time;

pub use adjustment::*;
pub use cluster::*;
pub use hold::*;
pub use index::*;
pub use item::*;
pub use layout::*;
pub use nodes::*;
pub use problem::*;
pub use stock::*;
pub use time::*;

use crate::printable::is_printable;

/// Names the tenant while no authentication is configured; `default` when absent.
pub const HEADER_TENANT: &str = "holdfast-tenant";
/// The caller's idempotency key.
pub const HEADER_KEY: &str = "idempotency-key";
/// The caller's timeout in ms, from 1 to [`DEADLINE_MS_MAX`].
pub const HEADER_DEADLINE: &str = "holdfast-deadline-ms";
/// The log position of the response: `shard:term.node:index`.
pub const HEADER_COMMIT: &str = "holdfast-commit";
/// The node that leads the shard, as far as the answering node knows.
pub const HEADER_LEADER: &str = "holdfast-leader";
/// `true` on a replayed response.
pub const HEADER_REPLAYED: &str = "idempotent-replayed";

/// The default request timeout, in ms.
pub const DEADLINE_MS_DEFAULT: u64 = 2_000;
/// The longest request timeout, in ms.
pub const DEADLINE_MS_MAX: u64 = 30_000;
/// The largest quantity or total: 2^53 − 1, the largest integer that every JSON reader keeps exact.
pub const UNITS_MAX: u64 = (1 << 53) - 1;
/// The longest lifetime that any field may name, in ms: 366 days. An item's own maximum is lower.
pub const TTL_MS_MAX: u64 = 366 * 86_400_000;
/// The longest id of a caller (tenant, item, buyer, region, key), in bytes.
pub const ID_BYTES_MAX: usize = 128;
/// The most operations in one `holds:batch`.
pub const BATCH_OPERATIONS_MAX: usize = 1_000;
/// The most entries on one page of a list.
pub const LIST_LIMIT_MAX: u32 = 1_000;
/// The default and maximum page size of the sold-out list.
pub const SOLD_OUT_LIMIT_MAX: u32 = 10_000;
/// Entries on a page when the caller names no limit.
pub const LIST_LIMIT_DEFAULT: u32 = 100;

/// Checks that an id is valid as a tenant, item, buyer, region and key in every schema version.
/// From version 4 on, the server also takes `/` in keys, and `/` and Unicode in items and buyers.
///
/// # Errors
///
/// The rule, as a sentence without its subject.
#[inline]
pub fn check_id(id: &[u8]) -> Result<(), &'static str> {
    if id.is_empty() || id.len() > ID_BYTES_MAX {
        return Err("is 1 to 128 bytes long");
    }
    if !is_printable(id) {
        return Err("is printable ASCII without `/`");
    }
    if id[0] == b' ' || id[id.len() - 1] == b' ' {
        return Err("neither begins nor ends with a space");
    }
    Ok(())
}
