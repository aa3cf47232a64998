//! A line with `from`: it takes the first of several counted items that gives its whole quantity.
//!
//! Replicas choose when they apply the entry. Such lines choose after all others have been planned,
//! so that none takes the units which a line without a choice needs.
//!
//! The units that an order gives back to a short item are not there. From schema version 8 on, a
//! line takes them only if no other item can serve it.

use crate::holds::item::lookup::first_bucket;
use crate::shop::cart::WholeLine;
use crate::shop::cart::line_check::BucketCredit;
use crate::validate::{Checked, refuse, require};
use crate::{Answer, BucketRef, Ledger, NameRef, PlacePlan, Refusal};

/// The most items of one `from`.
pub const LOCATIONS_MAX: usize = 8;

impl Ledger {
    /// Returns the first plan that `plan` makes for one of a line's items. Otherwise refuses the
    /// line `number` for the item that is the most likely to grant a later request.
    pub(crate) fn choose_location(
        &self,
        tenant: &str,
        (number, line): (usize, &WholeLine),
        order: &PlacePlan,
        plan: impl Fn(NameRef<'_>, BucketRef, Option<&BucketCredit>) -> Checked<PlacePlan>,
    ) -> Checked<PlacePlan> {
        require(line.items().count() <= LOCATIONS_MAX, "from", "must have at most 8 elements")?;
        // A shop must find a wrong item before the others have sold out.
        for item in line.items() {
            let (key, stored) = self.item_named(NameRef { tenant, item })?;
            let rule = format!("must list counted items, and `{item}` is a bundle or has seats");
            let is_counted = self.hall(key).is_none() && !stored.is_bundle();
            require(is_counted, "from", &rule).map_err(|it| it.of_line(number, item))?;
        }
        let (mut best, mut last_resort) = (None, None);
        for item in line.items() {
            let name = NameRef { tenant, item };
            let bucket = first_bucket(self.item_named(name)?.0);
            let credit = order.credit_in(bucket);
            let needs_missing_units = |credit: &BucketCredit| {
                let (allowance, dormant) = (credit.allowance.clone(), credit.dormant.clone());
                let no_units = BucketCredit { allowance, dormant, ..BucketCredit::default() };
                self.has_v8_rules()
                    && self
                        .buckets
                        .get(&bucket)
                        .is_some_and(|it| it.short(it.live(self.now().0)) > 0)
                    && plan(name, bucket, Some(&no_units)).is_err()
            };
            let mut answer = match plan(name, bucket, credit) {
                Ok(own) if credit.is_some_and(needs_missing_units) => {
                    last_resort.get_or_insert(own);
                    continue;
                }
                Ok(own) => return Ok(own),
                Err(_) if last_resort.is_some() => continue,
                Err(answer) => answer,
            };
            if let Answer::Refused(
                why @ (Refusal::SoldOut { .. } | Refusal::SoldOutWithList { .. }),
            ) = &mut *answer
                && let Some((key, stored)) = self.named(name)
                && let Some(bucket) = self.buckets_of(key).next()
            {
                // The units of the order's own lines do not come back for its retry.
                *why = self.sold_out(stored, bucket);
            }
            let Some(hope) = hope_of(&answer) else { return Err(answer.of_line(number, item)) };
            if best.as_ref().is_none_or(|(most, _)| hope > *most) {
                best = Some((hope, answer.of_line(number, item)));
            }
        }
        let refused = || best.map_or_else(|| refuse(Refusal::ItemNotFound), |(_, why)| Err(why));
        last_resort.map_or_else(refused, Ok)
    }
}

/// Ranks a refusal that `from` passes over: by its kind, and then by the available units.
fn hope_of(answer: &Answer) -> Option<(u8, u64)> {
    use Refusal::{ItemClosed, ItemPaused, RegionClosed, SaleNotOpen, SoldOut, SoldOutWithList};
    let Answer::Refused(why) = answer else { return None };
    if let Refusal::InsufficientStock { available } = why {
        Some((4, *available))
    } else if let SoldOut { may_return } | SoldOutWithList { may_return, .. } = why {
        Some((if *may_return { 3 } else { 1 }, 0))
    } else if let ItemPaused { .. } | SaleNotOpen { opens_at: Some(_), .. } = why {
        Some((2, 0))
    } else {
        matches!(why, ItemClosed | RegionClosed | SaleNotOpen { .. }).then_some((0, 0))
    }
}
