//! Items, their buckets, and the holds that set a bucket's units aside.
//!
//! | module | content |
//! |---|---|
//! | `item/` | definitions, regions and layouts, copies, lowering, deletion |
//! | `bucket/` | a bucket's records, their expiry and retention, and its pages |
//! | `hold/` | ids, grants, the limit per buyer, transitions, replacements |
//! | `key/` | idempotency keys |
//! | `record/`, `slot/` | a hold as bytes, and the indexes of holds in memory |
//! | `pool/` | regions on one shard, which sell like one shelf |
//! | `collapse/` | a spread item that sells from one bucket again |
//! | `totals.rs`, `recent_sales.rs`, `spread_changes.rs` | sums and lists over all buckets |

pub(crate) mod bucket;
pub(crate) mod collapse;
pub(crate) mod hold;
pub(crate) mod item;
pub(crate) mod key;
pub(crate) mod pool;
pub mod recent_sales;
pub(crate) mod record;
pub(crate) mod slot;
pub(crate) mod spread_changes;
pub(crate) mod totals;
