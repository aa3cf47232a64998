//! Moves stock between buckets.

pub use crate::server::transfer::{
    Balancer, Delivery, Donor, SalesRatePolicy, StockPolicy, StockTraffic, Supply, TransferLimits,
};
