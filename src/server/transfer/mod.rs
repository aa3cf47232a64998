//! Moves stock between the buckets of a spread item.
//!
//! A placement at a dry bucket waits (`dry_bucket`) while its leader pulls stock (`pull`) from
//! another bucket (`donor`). If no bucket has any, the item's home shard proves that (`sold_out`).
//! A purchase that has begun is refused only on new readings (`evidence`). For a new order, any
//! node can keep the proof (`verdict_reader`).
//! Background tasks fill floors and quotas (`distribution`), move stock ahead of demand
//! (`balancer`) and repeat lost messages (`delivery`).
//!
//! An item whose regions are all on one shard needs only the quotas from here. The ledger does the
//! rest within each command (`ledger/holds/pool/mod.rs`).

mod agenda;
mod balancer;
mod cancellation;
mod delivery;
mod distribution;
mod donor;
mod double_collect;
mod dry_bucket;
mod dry_change;
mod evidence;
mod exchange;
#[cfg(test)]
mod fixtures;
mod kept_verdicts;
mod layout_upkeep;
mod levels;
mod lowering;
mod meter;
mod policy;
mod pull;
mod sales_rate;
mod sold_out;
mod spreading;
#[cfg(all(test, not(feature = "sim")))]
mod tests;
mod timeouts;
mod verdict_cache;
mod verdict_reader;
mod waiters;

pub use balancer::Balancer;
pub use delivery::Delivery;
pub(crate) use exchange::{StockExchange, transit_bound};
#[cfg(test)]
pub(crate) use fixtures::NoTransfers;
pub(crate) use levels::pair_of;
pub use meter::StockTraffic;
pub use policy::{Donor, StockPolicy, Supply};
pub use sales_rate::SalesRatePolicy;
pub(crate) use verdict_reader::SoldOutFinding;
pub use verdict_reader::VerdictReader;
pub use waiters::TransferLimits;
