//! Moves stock between buckets.

pub use crate::transfer::{
    Balancer, Delivery, Donor, SalesRatePolicy, StockPolicy, StockTraffic, Supply, TransferLimits,
};
