//! Decides whether a request takes units, joins the list, or is refused for the list's sake.

use super::HoldWait;
use super::list::{WAITING_UNITS_MAX, WaitList};
use crate::holds::bucket::Bucket;
use crate::holds::hold::grant::KeyLocation;
use crate::holds::item::StoredItem;
use crate::validate::{Checked, invalid, refuse, require};
use crate::{Answer, Demand, Ledger, PlacePlan, PlaceRef, Refusal, WaitingRules};

impl Ledger {
    /// Plans a placement with `wait_ms` for an item that is on sale.
    pub(crate) fn plan_wait(
        &self,
        place: PlaceRef<'_>,
        wait_ms: u64,
        (location, item, bucket): (KeyLocation, &StoredItem, &Bucket),
    ) -> Checked<PlacePlan> {
        let is_linked = self.is_linked(bucket.key.item_ref());
        let WaitingRules { max, .. } = check_wait(place, wait_ms, item, is_linked)?;
        let now = self.context.now.0;
        let mut wait = HoldWait { wait_ms, offered_at: None, ticket: 0 };
        let mut plan = PlacePlan::new(location, Demand::default());
        let limit = item.rules.limit;
        match self.grant(location, bucket, place.buyer, limit, place.quantity) {
            Ok(demand) => (plan.demand, wait.offered_at) = (demand, Some(now)),
            Err(answer) if lacks_units(&answer) => {
                let list = self.context.waiting.lists.get(&bucket.key);
                if list.is_some_and(|list| list.totals.holds >= max.into()) {
                    return refuse(Refusal::WaitingListFull { max });
                }
                wait.ticket = list.map_or(0, WaitList::next_ticket);
                (plan.waits, plan.expires_at) = (true, Some(now.saturating_add(wait_ms)));
            }
            Err(answer) => return Err(answer),
        }
        plan.parts.set(&wait);
        Ok(plan)
    }

    /// Refuses while the bucket's free units would serve a waiting hold.
    #[inline]
    pub(crate) fn check_not_promised(&self, bucket: &Bucket) -> Checked<()> {
        let Some(list) = self.context.waiting.lists.get(&bucket.key) else { return Ok(()) };
        let free = self.on_sale_with(bucket);
        if list.first_covered_by(free).is_none() {
            return Ok(());
        }
        refuse(Refusal::InsufficientStock { available: free.saturating_sub(list.totals.units) })
    }

    /// Returns the refusal of a sold-out item, with the units waited for if it has a list.
    #[inline]
    pub(crate) fn sold_out(&self, item: &StoredItem, bucket: &Bucket) -> Refusal {
        let may_return = self.may_return_to(bucket) || self.is_linked(bucket.key.item_ref());
        if item.waiting_rules().is_none() && !self.context.waiting.has(bucket.key) {
            return Refusal::SoldOut { may_return };
        }
        let waiting = self.context.waiting.totals(bucket.key).units;
        Refusal::SoldOutWithList { may_return, waiting }
    }
}

/// Checks the conditions of a wait. They apply whatever the stock, so that a shop finds its mistake
/// before the item sells out.
fn check_wait(
    place: PlaceRef<'_>,
    wait_ms: u64,
    item: &StoredItem,
    is_linked: bool,
) -> Checked<WaitingRules> {
    let Some(rules) = item.waiting_rules() else {
        return invalid("wait_ms", "must be left out: the item has no waiting list (`waiting`)");
    };
    if !(1..=rules.longest_ms).contains(&wait_ms) {
        return invalid("wait_ms", &format!("must be from 1 to {}", rules.longest_ms));
    }
    require(place.buyer.is_some(), "buyer", "is required with `wait_ms`")?;
    // A total of zero means that the stock is still to come. A linked item's total is a share.
    let total =
        item.record.home.as_ref().map(|home| home.total).filter(|total| *total > 0 && !is_linked);
    let most = total.unwrap_or(u64::MAX).min(WAITING_UNITS_MAX.into());
    if place.quantity > most {
        let rule = format!(
            "must be at most {most} with `wait_ms`: no more than {WAITING_UNITS_MAX} units or the \
             item's total can be waited for"
        );
        return invalid("quantity", &rule);
    }
    Ok(rules)
}

fn lacks_units(answer: &Answer) -> bool {
    let Answer::Refused(refusal) = answer else { return false };
    matches!(refusal, Refusal::InsufficientStock { .. }) || refusal.is_shortage()
}
