//! Moves stock between the buckets of a spread item.
//!
//! A placement at a dry bucket waits (`dry_bucket`) while its leader pulls stock (`pull`) from
//! another bucket (`donor`). If no bucket has any, the item's home shard proves that (`sold_out`).
//! Background tasks move stock ahead of demand (`balancer`) and repeat lost messages (`delivery`).

pub(crate) mod balancer;
pub(crate) mod delivery;
pub(crate) mod double_collect;
pub(crate) mod lowering;
pub(crate) mod meter;
pub(crate) mod policy;
pub(crate) mod pull;
pub(crate) mod sales_rate;
pub(crate) mod sold_out;
pub(crate) mod spreading;
pub(crate) mod waiters;
