//! Chooses the unpaid holds that give way to a paid sale.
//!
//! Each release may cost a shop a payment. So holds are chosen only if together they make the sale
//! fit, those that help most come first, and none is chosen that the others make unnecessary.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use holdfast_ledger::shop::paid::Shards::Offline;
use holdfast_ledger::shop::paid::{cart_id, hold_by_id};
use holdfast_ledger::{BucketId, Found, HoldId, HoldState, ItemName, Ledger, Query};

use super::supply::{BucketUnits, SaleSupply};

/// The holds that one query lists.
const PAGE_HOLDS: u32 = 1_000;

/// The held units of one hold or cart in one bucket. Baskets sort by their units.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Basket {
    units: u64,
    /// The cart, or else the hold itself.
    cart: HoldId,
    /// One of its holds in the bucket.
    pub(super) hold: HoldId,
}

/// The unpaid holds of one item. They are listed once, because a recovery adds none.
pub(super) struct UnpaidBaskets {
    tenant: String,
    buckets: BTreeMap<BucketId, BTreeSet<Basket>>,
}

impl UnpaidBaskets {
    pub(super) fn list(ledgers: &[Ledger], name: &ItemName) -> UnpaidBaskets {
        let mut baskets: BTreeMap<(BucketId, HoldId), Basket> = BTreeMap::new();
        for ledger in ledgers {
            let mut after = None;
            loop {
                let name = name.clone();
                let state = Some(HoldState::Held);
                let query = Query::Holds { name, buyer: None, state, after, limit: PAGE_HOLDS };
                let Found::Holds { holds, more } = ledger.run_query(&query) else { break };
                for hold in &holds {
                    let empty = Basket { units: 0, cart: cart_id(hold), hold: hold.id };
                    baskets.entry((hold.id.bucket, empty.cart)).or_insert(empty).units +=
                        hold.quantity;
                }
                if !more {
                    break;
                }
                after = holds.last().map(|hold| hold.id);
            }
        }
        let mut unpaid = UnpaidBaskets { tenant: name.tenant.clone(), buckets: BTreeMap::new() };
        unpaid.put_back(baskets.into_values());
        unpaid
    }

    /// Returns the baskets whose release covers the shortfall of `supply`, or `None` if none do.
    ///
    /// `later_units` are those of the sales that follow, for which one large basket can spare
    /// several small ones. The sale has the units of the hold or cart `credited` already.
    pub(super) fn choose(
        &mut self,
        ledgers: &[Ledger],
        supply: &SaleSupply<'_>,
        later_units: u64,
        credited: Option<HoldId>,
    ) -> Option<Vec<Basket>> {
        let mut chosen = Vec::new();
        let mut passed = Vec::new();
        let mut freed = BucketUnits::new();
        while let shortfall @ 1.. = supply.shortfall(&freed) {
            let wanted = shortfall.saturating_add(later_units);
            let Some(basket) = self.take_best(supply, &freed, wanted) else { break };
            if Some(basket.cart) == credited {
                passed.push(basket);
            } else if self.is_held(ledgers, basket) {
                *freed.entry(basket.hold.bucket).or_default() += basket.units;
                chosen.push(basket);
            }
        }
        self.put_back(chosen.iter().copied().chain(passed));
        if supply.shortfall(&freed) > 0 {
            return None;
        }
        Some(without_needless(chosen, supply, freed))
    }

    /// Forgets a basket that was released, or cannot be.
    pub(super) fn remove(&mut self, basket: Basket) {
        self.buckets.entry(basket.hold.bucket).or_default().remove(&basket);
    }

    /// Takes out the basket that gives the most of `wanted` units, and among those the smallest.
    fn take_best(
        &mut self,
        supply: &SaleSupply<'_>,
        freed: &BucketUnits,
        wanted: u64,
    ) -> Option<Basket> {
        let candidates = supply.levels.iter().filter_map(|level| {
            let baskets = self.buckets.get(&level.bucket)?;
            let units = supply.helpful_units(level, freed).min(wanted).min(baskets.last()?.units);
            let smallest = baskets.range(Basket { units, ..Basket::default() }..).next()?;
            (units > 0).then_some((Reverse(units), *smallest))
        });
        let (_, best) = candidates.min()?;
        self.remove(best);
        Some(best)
    }

    /// A cart may have been released for another of its items.
    fn is_held(&self, ledgers: &[Ledger], basket: Basket) -> bool {
        let found = hold_by_id(Offline(ledgers), basket.hold, &self.tenant);
        found.is_some_and(|(_, hold)| hold.state == HoldState::Held)
    }

    fn put_back(&mut self, baskets: impl Iterator<Item = Basket>) {
        for basket in baskets {
            self.buckets.entry(basket.hold.bucket).or_default().insert(basket);
        }
    }
}

/// Drops each basket without which the rest suffice, such as one that only fills a floor.
fn without_needless(
    chosen: Vec<Basket>,
    supply: &SaleSupply<'_>,
    mut freed: BucketUnits,
) -> Vec<Basket> {
    let mut needed = Vec::new();
    for basket in chosen.into_iter().rev() {
        let mut without = freed.clone();
        *without.entry(basket.hold.bucket).or_default() -= basket.units;
        if supply.shortfall(&without) == 0 {
            freed = without;
        } else {
            needed.push(basket);
        }
    }
    needed.reverse();
    needed
}
