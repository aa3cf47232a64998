//! An item's stock on one shard.

use serde::{Deserialize, Serialize};

use super::Freeze;
use crate::{self as engine, BucketStock, ItemNumber, Mode, StockFacts, UnixMs};

/// One item's stock on one shard.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Availability {
    /// The item's number.
    pub number: ItemNumber,
    /// The total; `None` except on the home shard.
    pub total: Option<u64>,
    /// Whether the item is open, paused or closed.
    pub mode: Mode,
    /// Whether a broken invariant has paused the item.
    pub invariant_broken: bool,
    /// The start of the sale.
    pub opens_at: Option<UnixMs>,
    /// The end of the sale.
    pub closes_at: Option<UnixMs>,
    /// Buckets on this shard.
    pub buckets: Vec<BucketStock>,
    /// Ledger time of this answer.
    pub as_of: UnixMs,
}

impl From<Availability> for engine::Availability {
    fn from(old: Availability) -> Self {
        Self {
            number: old.number,
            total: old.total,
            mode: old.mode,
            invariant_broken: old.invariant_broken,
            opens_at: old.opens_at,
            closes_at: old.closes_at,
            buckets: old.buckets,
            as_of: old.as_of,
            facts: None,
        }
    }
}

impl Freeze for engine::Availability {
    type Old = Availability;

    fn freeze(self, is_exact: &mut bool) -> Availability {
        *is_exact &= self.facts.is_none();
        Availability {
            number: self.number,
            total: self.total,
            mode: self.mode,
            invariant_broken: self.invariant_broken,
            opens_at: self.opens_at,
            closes_at: self.closes_at,
            buckets: self.buckets,
            as_of: self.as_of,
        }
    }
}

/// The tagged results of schema version 6 that the engine has under another name.
#[derive(Serialize, Deserialize)]
pub(super) enum FormerFound {
    Stock(Box<engine::Availability>, StockFacts),
}

impl FormerFound {
    pub(super) fn of(found: &engine::Found) -> Option<FormerFound> {
        let engine::Found::Availability(stock) = found else { return None };
        stock.facts.map(|facts| FormerFound::Stock(stock.clone(), facts))
    }
}

impl From<FormerFound> for engine::Found {
    fn from(FormerFound::Stock(mut stock, facts): FormerFound) -> Self {
        stock.facts = Some(facts);
        Self::Availability(stock)
    }
}

#[cfg(test)]
mod tests {
    use super::super::codec::write_tagged;
    use super::*;

    /// The variant as schema version 6 released it.
    #[derive(Serialize)]
    enum Released {
        Stock(Availability, StockFacts),
    }

    #[test]
    fn availability_keeps_its_released_bytes_with_and_without_facts() {
        let old = Availability {
            number: ItemNumber(1),
            total: Some(5),
            mode: Mode::Open,
            invariant_broken: false,
            opens_at: Some(UnixMs(2)),
            closes_at: None,
            buckets: Vec::new(),
            as_of: UnixMs(3),
        };
        let facts = StockFacts {
            revision: 4,
            shipped: 1,
            shelf: None,
            on_request: Some(2),
            untracked_short: None,
        };
        let tagged = write_tagged(&|out| Released::Stock(old.clone(), facts).serialize(out));
        let with = bincode::serialize(&(u32::MAX, tagged.expect("small")));
        let without = bincode::serialize(&super::super::Found::Availability(Box::new(old.clone())));
        for (facts, bytes) in [(Some(facts), with), (None, without)] {
            let stock = engine::Availability { facts, ..old.clone().into() };
            let found = engine::Found::Availability(Box::new(stock));
            let bytes = bytes.expect("small");
            assert_eq!(bincode::serialize(&found).expect("small"), bytes);
            assert_eq!(bincode::deserialize::<engine::Found>(&bytes).expect("valid"), found);
        }
    }
}
