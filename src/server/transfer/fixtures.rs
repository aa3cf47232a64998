//! A policy and limits for the tests that need a stock exchange.

use std::time::Duration;

use super::{Donor, StockPolicy, Supply, TransferLimits};
use crate::routing::TransferRequest;

/// A test policy that never moves stock.
#[derive(Debug)]
pub(crate) struct NoTransfers;

impl StockPolicy for NoTransfers {
    fn wants(&self, _: &Supply) -> u64 {
        0
    }

    fn gives(&self, _: &Donor, _: &TransferRequest) -> u64 {
        0
    }
}

impl TransferLimits {
    pub(crate) fn for_tests() -> TransferLimits {
        let ms = Duration::from_millis;
        TransferLimits {
            wait_max: ms(250),
            waiters_max: 64,
            sold_out_age_max: ms(100),
            collect_every: ms(50),
            transit_percent_max: 5,
        }
    }
}
