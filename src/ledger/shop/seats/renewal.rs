//! The seats of a renewed order (`shop/order/renewal.rs`). The buyer has seen them, so a wish for
//! the best ones gets those of its expired line or none, while that line is remembered.

use super::holds::HoldUnits;
use super::rules::fingerprint;
use super::{UnitChoice, UnitPlan};
use crate::holds::bucket::Bucket;
use crate::shop::cart::line_key;
use crate::shop::order::ORDER_LINES_MAX;
use crate::validate::Checked;
use crate::{Ledger, PlaceRef};

impl Ledger {
    /// Chooses the named units of a new hold or line.
    #[inline]
    pub(crate) fn choose_units(&self, place: PlaceRef<'_>, bucket: &Bucket) -> Checked<UnitPlan> {
        let choice = place.options.choice.as_ref();
        let choose = || bucket.plan_units(choice, place.quantity, &self.context);
        self.former_seats(place, bucket).unwrap_or_else(choose)
    }

    /// Plans the seats that a line had before its renewal. Returns `None` if it chooses anew.
    #[inline]
    fn former_seats(&self, line: PlaceRef<'_>, bucket: &Bucket) -> Option<Checked<UnitPlan>> {
        let order = line.options.renews.as_deref()?;
        let hall = bucket.hall.as_ref()?;
        let choice = line.options.choice.as_ref();
        if matches!(choice, Some(UnitChoice::Named(_))) {
            return None;
        }
        // A repeat may have its lines in another sequence.
        let had = (0..ORDER_LINES_MAX).filter_map(|number| {
            let key = line_key(order, number);
            let hashes = self.hashes(line.buyer, &key);
            let (slot, sequence) = self.known_placement(bucket, hashes, line.buyer, &key)?;
            let old = bucket.record(slot, sequence).filter(|it| it.quantity == line.quantity)?;
            old.parts.get::<HoldUnits>().filter(|it| it.choice == fingerprint(choice))
        });
        let plans = had.map(|seats| {
            bucket.check_free(hall, &seats.units, self.now().0).map(|()| UnitPlan::Chosen(seats))
        });
        plans.reduce(Result::or)
    }
}
