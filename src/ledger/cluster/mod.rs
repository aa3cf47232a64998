//! The replicated state that describes the cluster itself.
//!
//! | module | content |
//! |---|---|
//! | `roster.rs` | the nodes and their roles |
//! | `schema.rs` | the schema version |
//! | `access/` | tokens, tenants, the audit log |
//! | `webhooks.rs` | webhooks and their progress |
//! | `capacity.rs` | the limits that an operator can change |
//! | `homes.rs`, `regroup/` | each item's home shard, and the move of all items to new homes |

pub mod access;
pub mod capacity;
pub(crate) mod homes;
pub(crate) mod regroup;
pub(crate) mod roster;
pub(crate) mod schema;
pub mod webhooks;
