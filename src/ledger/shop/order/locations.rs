//! A line with `from`: it takes the first of several counted items that gives its whole quantity.
//!
//! Replicas choose when they apply the entry. Such lines choose after all others have been planned,
//! so that none takes the units which a line without a choice needs.
//!
//! An item is *short* if it has promised more units than it has. The units that an order gives back
//! to such an item are therefore not really there. From schema version 8 on, a line takes them only
//! if no other item can serve it.
//!
//! From version 10 on, a line does not pass over an item whose other regions on this shard can lend
//! the units. Unless the item is pooled, the line is refused, and the leader borrows them.

use crate::holds::item::StoredItem;
use crate::shop::cart::WholeLine;
use crate::shop::cart::line_check::BucketCredit;
use crate::validate::{Checked, invalid, refuse, require};
use crate::{Answer, BucketRef, Ledger, NameRef, PlacePlan, Refusal, Rule};

/// The most items of one `from`.
pub const LOCATIONS_MAX: usize = 8;

/// The chance that an item which has refused a line grants a later request. Greater is better.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Prospect {
    /// The item or its region is closed, or the sale is over.
    Closed,
    SoldOutForGood,
    /// The item is paused, or its sale has not begun.
    OpensLater,
    /// The item is sold out, but units may come back.
    MayReturn,
    TooFewUnits {
        available: u64,
    },
}

impl Prospect {
    /// Ranks a refusal. Returns `None` if it ends the search, so that no further item is tried.
    fn of(answer: &Answer) -> Option<Prospect> {
        use Refusal::{
            ItemClosed, ItemPaused, RegionClosed, SaleNotOpen, SoldOut, SoldOutWithList,
        };
        let Answer::Refused(why) = answer else { return None };
        if let Refusal::InsufficientStock { available } = why {
            Some(Prospect::TooFewUnits { available: *available })
        } else if let SoldOut { may_return } | SoldOutWithList { may_return, .. } = why {
            Some(if *may_return { Prospect::MayReturn } else { Prospect::SoldOutForGood })
        } else if let ItemPaused { .. } | SaleNotOpen { opens_at: Some(_), .. } = why {
            Some(Prospect::OpensLater)
        } else if let ItemClosed | RegionClosed | SaleNotOpen { .. } = why {
            Some(Prospect::Closed)
        } else {
            None
        }
    }
}

impl Ledger {
    /// Tries `plan` on each item of the line `number`, and returns the first plan that succeeds.
    /// If none does, it returns the refusal of the item with the best [`Prospect`].
    pub(crate) fn choose_location(
        &self,
        tenant: &str,
        number: usize,
        line: &WholeLine,
        order: &PlacePlan,
        plan: impl Fn(NameRef<'_>, BucketRef, Option<&BucketCredit>) -> Checked<PlacePlan>,
    ) -> Checked<PlacePlan> {
        self.check_locations(tenant, number, line)?;
        // The first plan that needs the units which the order gives back to a short item.
        let mut last_resort = None;
        let mut best_prospect = None;
        let mut best_refusal = None;
        for item in line.items() {
            let name = NameRef { tenant, item };
            let (key, stored) = self.item_named(name)?;
            let bucket = stored.bucket_of_line(key, line.region.as_deref());
            let credit = order.credit_in(bucket);
            let needs_missing_units = |credit: &BucketCredit| {
                if !self.follows(Rule::ShortItemIsChosenLast) {
                    return false;
                }
                self.is_short(bucket) && plan(name, bucket, Some(&without_units(credit))).is_err()
            };
            let mut refusal = match plan(name, bucket, credit) {
                Ok(planned) if credit.is_some_and(needs_missing_units) => {
                    last_resort.get_or_insert(planned);
                    continue;
                }
                Ok(planned) => return Ok(planned),
                Err(_) if last_resort.is_some() => continue,
                Err(refusal) => refusal,
            };
            self.restate_sold_out(stored, bucket, &mut refusal);
            let Some(prospect) = Prospect::of(&refusal) else {
                return Err(refusal.of_line(number, item));
            };
            let is_dry = matches!(prospect, Prospect::TooFewUnits { .. });
            if is_dry
                && !stored.sells_from_one_bucket()
                && self.can_borrow(bucket, line.quantity, order)
            {
                return Err(refusal.of_line(number, item));
            }
            if best_prospect.is_none_or(|best| prospect > best) {
                best_prospect = Some(prospect);
                best_refusal = Some(refusal.of_line(number, item));
            }
        }
        match (last_resort, best_refusal) {
            (Some(planned), _) => Ok(planned),
            (None, Some(refusal)) => Err(refusal),
            (None, None) => refuse(Refusal::ItemNotFound),
        }
    }

    /// Checks every item of `from`, even if the first one has stock. Otherwise a shop would notice
    /// a wrong item only when the items before it have sold out.
    fn check_locations(&self, tenant: &str, number: usize, line: &WholeLine) -> Checked<()> {
        require(line.items().count() <= LOCATIONS_MAX, "from", "must have at most 8 elements")?;
        let has_local_regions = line.items().any(|item| {
            let found = self.named(NameRef { tenant, item });
            found.is_some_and(|(_, stored)| stored.settings().has_local_regions())
        });
        for item in line.items() {
            let (key, stored) = self.item_named(NameRef { tenant, item })?;
            if self.hall(key).is_some() || stored.is_bundle() {
                let rule =
                    format!("must list counted items, and `{item}` is a bundle or has seats");
                return invalid("from", &rule).map_err(|answer| answer.of_line(number, item));
            }
            if has_local_regions && stored.region(line.region.as_deref()).is_none() {
                return refuse(Refusal::RegionNotFound).map_err(|it| it.of_line(number, item));
            }
        }
        Ok(())
    }

    /// Returns whether the item's other buckets on this shard can complete `quantity` units in the
    /// bucket `at`, beside the order's other lines.
    fn can_borrow(&self, at: BucketRef, quantity: u64, order: &PlacePlan) -> bool {
        if !self.follows(Rule::ChoiceCountsBorrowableUnits) || self.has_pool(at.item_ref()) {
            return false;
        }
        let now = self.now().0;
        let given_back = order.credit_in(at).map_or(0, |credit| credit.units);
        let within_reach = self.buckets_of(at.item_ref()).map(|bucket| {
            if bucket.key == at {
                return bucket.sellable(now).saturating_add(given_back);
            }
            let unused = bucket.sellable(now).saturating_sub(order.units_of(bucket.key));
            unused.min(bucket.stock.lendable(bucket.due(now)))
        });
        let needed = quantity.saturating_add(order.units_of(at));
        within_reach.fold(0, u64::saturating_add) >= needed
    }

    fn is_short(&self, key: BucketRef) -> bool {
        let Some(bucket) = self.buckets.get(&key) else { return false };
        self.shelf_view(bucket).short(self.now().0) > 0
    }

    /// Replaces a "sold out" by the one that the item gives without this order. The units of the
    /// order's own lines do not come back for its retry, so they must not count as `may_return`.
    fn restate_sold_out(&self, item: &StoredItem, at: BucketRef, answer: &mut Answer) {
        let Answer::Refused(why) = answer else { return };
        if matches!(why, Refusal::SoldOut { .. } | Refusal::SoldOutWithList { .. })
            && let Some(bucket) = self.buckets.get(&at)
        {
            *why = self.sold_out(item, bucket);
        }
    }
}

/// Returns a credit that frees as much of the buyer's limit, but no stock.
fn without_units(credit: &BucketCredit) -> BucketCredit {
    BucketCredit {
        allowance: credit.allowance.clone(),
        dormant: credit.dormant.clone(),
        ..BucketCredit::default()
    }
}
