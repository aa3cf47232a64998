//! The one check of a line that takes units within a command of its cart or order.
//!
//! | the line | mode and sale window | buyer's limit | waiting list and stock |
//! |---|---|---|---|
//! | new, or expired | on sale | all units | all units |
//! | with a credit | on sale if it takes more, else not paused | the rest | the rest |
//! | of a recorded sale | paused | none | a deficit, where one is allowed |

use std::collections::BTreeMap;

use super::{BundlePart, check_expanded};
use crate::holds::hold::grant::{KeyLocation, LocatedKey};
use crate::holds::hold::paid::check_paused;
use crate::holds::hold::transitions::HoldRef;
use crate::holds::pool::PlannedUnits;
use crate::shop::seats::holds::HoldUnits;
use crate::validate::{self, Checked};
use crate::{BucketRef, Demand, Ledger, PlacePlan, PlaceRef, RegionOrdinal, Rule};

/// A line that needs units.
#[derive(Debug, Clone, Copy)]
pub(crate) enum LineClaim<'a> {
    /// Has the parts of the bundle that the line takes over, if its item now includes others.
    New(PlaceRef<'a>, Option<&'a [BundlePart]>),
    /// Takes its own units again.
    Expired(&'a HoldRef<'a>),
}

impl<'a> LineClaim<'a> {
    fn buyer(self) -> Option<&'a str> {
        match self {
            LineClaim::New(place, _) => place.buyer,
            LineClaim::Expired(hold) => hold.record.buyer,
        }
    }

    fn quantity(self) -> u64 {
        match self {
            LineClaim::New(place, _) => place.quantity,
            LineClaim::Expired(hold) => hold.record.quantity,
        }
    }
}

/// The rules that a line need not obey.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Exemptions {
    None,
    /// A lost log has granted the units already (`holds/hold/paid.rs`).
    RecordedSale,
}

/// The units that a command takes and gives back before one of its lines.
#[derive(Debug, Clone, Copy)]
pub(crate) struct EarlierUnits {
    pub(crate) of_bucket: u64,
    /// The units that count against the same limit as the line: those of its region, or of all.
    pub(crate) of_limit: u64,
    /// The units by which the predecessor frees that limit, if it covers all regions of a pool.
    pub(crate) freed_in_pool: u64,
}

impl EarlierUnits {
    pub(crate) const NONE: EarlierUnits =
        EarlierUnits { of_bucket: 0, of_limit: 0, freed_in_pool: 0 };
}

/// The share of one bucket in what a predecessor gives back.
#[derive(Debug, Default)]
pub(crate) struct BucketCredit {
    /// The units that become free.
    pub(crate) units: u64,
    /// The units that stop counting against the limit of the order's buyer, by region.
    pub(crate) allowance: BTreeMap<RegionOrdinal, u64>,
    /// The same for a collapsed item's dormant buckets, whose count comes with a referral.
    pub(crate) dormant: BTreeMap<RegionOrdinal, u64>,
    /// The named units that the order may keep, for each hold that has some.
    pub(crate) seats: Vec<HoldUnits>,
}

impl BucketCredit {
    /// Returns the units that stop counting against a buyer's limit.
    ///
    /// A referral may be newer than the reading of a dormant line, and already lack its units. It
    /// is only certain that the buyer's other units were within the limit together with them.
    fn freed(&self, at: KeyLocation, limit: u64) -> u64 {
        let own = self.allowance.get(&at.region).copied().unwrap_or(0);
        let dormant = self.dormant.get(&at.region).copied().unwrap_or(0);
        let referred = at.referred.total();
        let others_max = limit.saturating_sub(dormant);
        let still_counted = referred.saturating_sub(others_max).min(dormant);
        own.saturating_add(still_counted)
    }
}

impl Ledger {
    /// Checks a line, after other lines of its command have taken `earlier` units. `elsewhere` has
    /// the command's effect so far on other buckets, which matters if they share a pool.
    pub(crate) fn check_line(
        &self,
        line: LineClaim<'_>,
        earlier: EarlierUnits,
        credit: Option<&BucketCredit>,
        elsewhere: &dyn Fn(BucketRef) -> PlannedUnits,
        exemptions: Exemptions,
    ) -> Checked<PlacePlan> {
        let is_exempt = exemptions == Exemptions::RecordedSale;
        let now = self.now().0;
        // A recorded sale names its seats, as a successor does.
        let nothing = BucketCredit::default();
        let credit = credit.or(is_exempt.then_some(&nothing));
        let found;
        let mut exchange = None;
        match line {
            LineClaim::Expired(hold) => found = (hold.location, hold.item, hold.bucket),
            LineClaim::New(place, bought_parts) => {
                validate::quantity("quantity", place.quantity)?;
                validate::reference("reference", place.reference)?;
                found = self.locate_placement(self.hashes(place.buyer, place.key), place)?;
                let (_, item, bucket) = found;
                self.check_region_is_named(place, item)?;
                check_expanded(place, bought_parts.unwrap_or(item.settings().parts()), bucket)?;
                if let Some(credit) = credit {
                    exchange = bucket.units_of_line(place, &credit.seats)?;
                }
            }
        }
        let (location, item, bucket) = found;
        let quantity = line.quantity();
        let wanted = earlier.of_bucket.saturating_add(quantity);
        let given = credit.unwrap_or(&nothing);
        let mut own = PlannedUnits { taken: wanted, given_back: given.units };
        let is_one_shelf =
            bucket.is_pooled && item.is_collapsed() && self.follows(Rule::CollapsedPoolNetsCredit);
        if is_one_shelf {
            // The predecessor's units may be in a dormant bucket, and the line's never are.
            let others = self.buckets_of(location.item).filter(|other| other.key != bucket.key);
            own = others.map(|other| elsewhere(other.key)).fold(own, PlannedUnits::with);
        }
        let extra = own.needed();
        if is_exempt {
            check_paused(item)?;
        } else {
            let takes_more = exchange.as_ref().map_or(extra > 0, |seats| seats.takes_others());
            self.check_successor_mode(item, location, takes_more)?;
        }
        let demand = Demand { bucket: Some(location.bucket), quantity, ..Demand::default() };
        let mut plan = PlacePlan::new(location, demand);
        match (line, exchange) {
            (_, Some(seats)) => plan.parts = seats.into_parts(bucket, now)?,
            (LineClaim::New(place, _), None) => plan.take(self.choose_units(place, bucket)?),
            (LineClaim::Expired(hold), None) => {
                plan.parts = hold.sell_units(quantity, None, now)?.unwrap_or_default();
            }
        }
        let limit = if is_exempt { None } else { item.rules.limit };
        let freed = match limit {
            Some(_) if self.has_one_limit(location) => earlier.freed_in_pool,
            Some(limit) => given.freed(location, limit),
            None => 0,
        };
        let counted = earlier.of_limit.saturating_add(quantity).saturating_sub(freed);
        self.check_allowance(location, bucket, line.buyer(), limit, counted)?;
        let planned = |key| {
            if key == bucket.key {
                own
            } else if is_one_shelf {
                PlannedUnits::default()
            } else {
                elsewhere(key)
            }
        };
        plan.demand.free = self.check_line_stock(found, &planned, exemptions)?;
        if let LineClaim::New(place, _) = line
            && let Some(role) = &place.options.cart
        {
            self.plan_cart_role(place, role, item, &mut plan)?;
        }
        Ok(plan)
    }

    /// Checks the stock of a line, given all units that its command has `planned` with it. Returns
    /// [`Demand::free`].
    #[inline]
    fn check_line_stock(
        &self,
        (location, item, bucket): LocatedKey<'_>,
        planned: &dyn Fn(BucketRef) -> PlannedUnits,
        exemptions: Exemptions,
    ) -> Checked<u64> {
        let extra = planned(bucket.key).needed();
        // In a pool, an earlier line may have counted on the credit that this one takes.
        if extra == 0 && !bucket.is_pooled {
            return Ok(0);
        }
        if exemptions == Exemptions::RecordedSale {
            return self.check_paid_stock(location, item, bucket, planned);
        }
        if !bucket.is_pooled {
            return self.check_extra_stock(location, bucket, extra);
        }
        if extra > 0 {
            self.check_not_promised(bucket)?;
        }
        self.check_pool(bucket, planned)
    }
}
