//! Moves stock between the buckets of a spread item.
//!
//! A placement at a dry bucket waits (`dry_bucket`) while its leader pulls stock (`pull`) from
//! another bucket (`donor`). If no bucket has any, the item's home shard proves that (`sold_out`).
//! Background tasks move stock ahead of demand (`balancer`) and repeat lost messages (`delivery`).

mod balancer;
mod delivery;
mod double_collect;
mod lowering;
mod meter;
mod policy;
mod pull;
mod sales_rate;
mod sold_out;
mod spreading;
mod waiters;

pub use balancer::Balancer;
pub use delivery::Delivery;
pub(crate) use double_collect::StockFinding;
pub(crate) use meter::StockMeter;
#[cfg(test)]
pub(crate) use policy::NoTransfers;
pub use policy::{Donor, Rank, StockPolicy, Supply, TransferRequest};
pub(crate) use pull::is_dry;
pub use sales_rate::SalesRatePolicy;
pub(crate) use sold_out::VerdictCache;
pub(crate) use waiters::StockWaiters;
pub use waiters::TransferLimits;
