//! The rules that carts and lines add to placements and to operations on holds.

use super::{CartPart, CartRole, CartTerms, GATHERING_MS_MAX, LineRef, LineSite, is_line_key};
use crate::holds::hold::grant::KeyLocation;
use crate::holds::hold::transitions::HoldRef;
use crate::holds::item::StoredItem;
use crate::holds::item::lookup::first_bucket;
use crate::holds::record::parts::OwnedParts;
use crate::holds::record::{HoldOperation, HoldRecord, RecordStatus};
use crate::shop::order::typed::HoldKind;
use crate::shop::shelf::shipments::NeverShips;
use crate::validate::{Checked, answer_now, check_retry, invalid, refuse, require};
use crate::{
    Answer, HoldId, Ledger, NameRef, Place, PlacePlan, PlaceRef, RecordAddress, Refusal, UnixMs,
};

/// The times from now to a new cart's deadlines, in ms.
struct CartLife {
    /// To its first deadline.
    ttl_ms: u64,
    /// To the latest one that it can get.
    life_ms: u64,
}

impl HoldRecord<'_> {
    pub(crate) fn sell_all(&mut self, sold_at: Option<u64>) {
        self.sold_at = sold_at;
        self.status = RecordStatus::Sold;
        self.sold = self.quantity;
        self.confirmed = self.quantity;
    }

    /// Refuses a retry whose lines differ from those of the first request.
    pub(crate) fn check_same_lines(&self, role: Option<&CartRole>) -> Checked<()> {
        let requested = role.and_then(CartRole::request);
        let known = self.parts.get::<CartPart>().map(|cart| cart.terms.request);
        if role.is_none() && known.is_some() && !self.has_requested_lines() {
            // The key has a bundle's cart, which only the cart protocol can replay or complete.
            return refuse(Refusal::Unexpanded { includes: Vec::new() });
        }
        check_retry((requested != known).then_some("lines"))
    }
}

impl Ledger {
    /// Checks a new cart or line, before the checks of mode and stock.
    #[inline]
    pub(crate) fn check_cart_role(
        &self,
        place: PlaceRef<'_>,
        location: KeyLocation,
        item: &StoredItem,
    ) -> Checked<()> {
        let Some(role) = place.options.cart.as_deref() else { return Ok(()) };
        require(place.buyer.is_some(), "buyer", "must be given for a cart")?;
        require(place.options.wait_ms.is_none(), "wait_ms", "cannot be used in a cart")?;
        let CartRole::Line { part, bucket, life_ms } = role else { return Ok(()) };
        require(is_line_key(place.key), "key", "must be the key of a line")?;
        if location.bucket != *bucket {
            // An older item of this name is a leftover copy, which a fresh layout avoids.
            // The same item's copy has yet to hear of a collapse.
            let is_older =
                location.bucket.item < bucket.item || *bucket == first_bucket(location.item);
            return refuse(if is_older { Refusal::NotOwner } else { Refusal::ItemNotFound });
        }
        let allowed = item.rules.hold.lifetime_ms_max;
        if *life_ms > allowed {
            let rule =
                format!("must allow holds of {life_ms} ms; its max_lifetime_ms is {allowed}");
            return invalid("item", &rule);
        }
        // From this time on, the record that voids the line's key may be forgotten.
        if self.now().0 >= part.latest.0.saturating_add(self.context.settings.receipt_retention_ms)
        {
            return refuse(Refusal::KeyVoided);
        }
        Ok(())
    }

    /// Turns the plan of a granted placement into that of a cart or line.
    pub(crate) fn plan_cart_role(
        &self,
        place: PlaceRef<'_>,
        role: &CartRole,
        item: &StoredItem,
        plan: &mut PlacePlan,
    ) -> Checked<()> {
        match role {
            CartRole::Probe { .. } => return answer_now(Answer::Noted),
            CartRole::Whole { request, .. } => return self.plan_whole(place, *request, item, plan),
            CartRole::Cart(terms)
                if !(1..=place.name.cart_limits().lines_max).contains(&terms.sites.len()) =>
            {
                return invalid("lines", "must have 1 to 32 elements");
            }
            CartRole::Cart(terms) => {
                let CartLife { ttl_ms, life_ms } = self.life_of_cart(place, terms, item, plan);
                if ttl_ms > life_ms {
                    let rule = format!("must be at most {life_ms}, a line's max_lifetime_ms");
                    return invalid("ttl_ms", &rule);
                }
                let terms = CartTerms { life_ms, ..terms.clone() };
                plan.parts.set(&CartPart { terms, is_gathered: false, lines_ended: false });
                let now = self.now();
                let mut held_ms = ttl_ms;
                if let Some(end) = place.pay_by(now, now.0.saturating_add(ttl_ms)) {
                    plan.parts.set(&end);
                    held_ms = end.0.saturating_sub(now.0).clamp(ttl_ms, life_ms);
                }
                plan.expires_at = Some(now.0.saturating_add(held_ms.min(GATHERING_MS_MAX)));
            }
            CartRole::Line { part, .. } => {
                plan.parts.set(part);
                plan.expires_at = Some(u64::MAX);
            }
        }
        if !item.ships() {
            plan.parts.set(&NeverShips);
        }
        if let Some(bundle) = &place.options.bundle {
            bundle.add_part(role, &mut plan.parts)?;
        }
        Ok(())
    }

    fn life_of_cart(
        &self,
        cart: PlaceRef<'_>,
        terms: &CartTerms,
        item: &StoredItem,
        plan: &PlacePlan,
    ) -> CartLife {
        let rules = item.rules.hold;
        let now = self.now().0;
        if let Some(life) = plan.inherited_life() {
            let latest = life.held_since.saturating_add(life.longest_ms.min(terms.life_ms));
            let latest = if life.is_lengthened() { life.expires_at } else { latest };
            return CartLife {
                ttl_ms: life.expires_at.saturating_sub(now),
                life_ms: latest.saturating_sub(now),
            };
        }
        let life_ms = terms.life_ms.min(rules.lifetime_ms_max);
        // A book needs no set-up, so its default must suit every item.
        let default_ms =
            if cart.order().is_some() { rules.ttl_ms.min(life_ms) } else { rules.ttl_ms };
        let mut ttl_ms = cart.ttl_ms.unwrap_or(default_ms);
        if cart.options.renews.is_some() {
            ttl_ms = ttl_ms.min(life_ms);
        }
        CartLife { ttl_ms, life_ms }
    }

    /// Refuses an operation that would separate a cart from its lines.
    pub(crate) fn check_cart_operation(
        &self,
        hold: &HoldRef<'_>,
        arguments: HoldOperation,
    ) -> Checked<()> {
        let record = &hold.record;
        let now = self.now().0;
        if let HoldOperation::Confirm { reacquire: true, .. } = arguments
            && hold.item.is_bundle()
            && record.status_at(now) == RecordStatus::Expired
            && !record.parts.has::<CartPart>()
        {
            // The hold is older than `includes`, and would be sold without the parts.
            return self.ended(hold);
        }
        // `returns.rs` has the rules of returns.
        if record.parts.is_empty() || matches!(arguments, HoldOperation::Return { .. }) {
            return Ok(());
        }
        let may_reacquire = match hold.kind() {
            HoldKind::Single => return Ok(()),
            HoldKind::Line(cart) => return refuse(Refusal::PartOfCart { cart }),
            HoldKind::Cart => false,
            HoldKind::Order(_) => self.keeps_tenants_whole(),
        };
        if matches!(arguments, HoldOperation::Release { .. }) {
            return Ok(());
        }
        if record.is_gathering(now) {
            return refuse(Refusal::Gathering);
        }
        if record.status_at(now) == RecordStatus::Expired && !may_reacquire {
            return self.ended(hold);
        }
        if let HoldOperation::Confirm { quantity, .. } = arguments
            && (1..record.quantity).contains(&quantity)
        {
            return invalid("quantity", "must be the whole quantity: a cart is not sold in part");
        }
        Ok(())
    }

    /// Returns the items of a cart's lines on this shard. Other holds have none.
    pub(crate) fn items_of_local_lines(
        &self,
        record: &HoldRecord<'_>,
    ) -> impl Iterator<Item = &StoredItem> {
        let sites = record.parts.get::<CartPart>().into_iter().flat_map(|cart| cart.terms.sites);
        let local = sites.filter(|site| site.shard == self.context.shard);
        local.filter_map(|site| self.live_item(site.bucket.item_ref()))
    }

    /// Changes a record without leaving a receipt, and answers with its hold.
    pub(crate) fn change_at(
        &mut self,
        at: RecordAddress,
        parts: Option<&OwnedParts>,
        change: impl FnOnce(&mut HoldRecord<'_>),
    ) -> Answer {
        self.revise_at(at, parts, change);
        self.answer_at(at, false)
    }

    pub(crate) fn answer_at(&self, at: RecordAddress, replayed: bool) -> Answer {
        let Some(hold) = self.view_at(at) else { return Answer::Refused(Refusal::HoldNotFound) };
        Answer::Hold { hold, replayed }
    }

    /// As [`Ledger::change_at`], without the answer.
    pub(crate) fn revise_at(
        &mut self,
        at: RecordAddress,
        parts: Option<&OwnedParts>,
        change: impl FnOnce(&mut HoldRecord<'_>),
    ) {
        let revision = self.context.index.0;
        if let Some(bucket) = self.buckets.get_mut(&at.bucket) {
            bucket.update_with(at.slot, at.sequence, None, parts, &mut self.context, |record| {
                change(record);
                record.revision = revision;
            });
        }
    }

    /// Replaces a record's parts without a new revision, so that the change is no event.
    pub(crate) fn set_parts(&mut self, at: RecordAddress, parts: Option<&OwnedParts>) {
        if let Some(bucket) = self.buckets.get_mut(&at.bucket) {
            bucket.update_with(at.slot, at.sequence, None, parts, &mut self.context, |_| {});
        }
    }

    pub(crate) fn sell_at(&mut self, at: RecordAddress) -> Answer {
        self.sell_dated(at, self.time_of_new_sale())
    }

    pub(crate) fn sell_dated(&mut self, at: RecordAddress, sold_at: Option<u64>) -> Answer {
        self.change_at(at, None, |record| record.sell_all(sold_at))
    }

    pub(crate) fn release_at(&mut self, at: RecordAddress) -> Answer {
        self.change_at(at, None, |record| record.status = RecordStatus::Released)
    }

    /// Finds the place of a line's key. Returns `None` if this shard does not have the line's item.
    pub(crate) fn locate_line(&self, line: &LineRef) -> Option<KeyLocation> {
        self.locate_line_key(line.site, &line.buyer, &line.key)
    }

    pub(super) fn locate_line_key(
        &self,
        site: LineSite,
        buyer: &str,
        key: &str,
    ) -> Option<KeyLocation> {
        let item = site.bucket.item_ref();
        self.live_item(item)?;
        let bucket = self.buckets.get(&site.bucket)?;
        let hashes = self.hashes(Some(buyer), key);
        Some(bucket.location_of(hashes, self.known_placement(bucket, hashes, Some(buyer), key)))
    }

    /// Returns whether this replica shows that a line is ended, or can no longer be placed.
    pub fn has_ended(&self, line: &LineRef) -> bool {
        self.locate_line(line).is_some_and(|at| self.has_ended_at(at))
    }

    pub(super) fn has_ended_at(&self, at: KeyLocation) -> bool {
        let status = || self.buckets.get(&at.bucket)?.status(at.slot, at.sequence?);
        status().is_some_and(|status| status != RecordStatus::Held)
    }

    /// Returns a line's site and the longest life that its item allows, in ms, if this shard has
    /// the buyer's bucket.
    pub fn site_of(&self, line: &Place) -> Option<(LineSite, u64)> {
        let scope = line.borrowed().key_scope();
        let (location, item, _) = self.locate(self.hashes(scope.buyer, scope.key), scope).ok()?;
        let mut site = LineSite { shard: self.context.shard, bucket: location.bucket };
        if item.is_collapsed() {
            site = LineSite {
                shard: self.homes().of(scope.name),
                bucket: first_bucket(location.item),
            };
        }
        Some((site, item.rules.hold.lifetime_ms_max))
    }

    /// Returns whether a hold is a cart, or `None` if this shard does not have the hold.
    pub fn is_cart(&self, hold: &HoldId, tenant: &str) -> Option<bool> {
        Some(self.hold(hold, tenant).ok()?.record.parts.has::<CartPart>())
    }

    /// Returns the start of an item's sale, if it has one.
    pub fn opening_of(&self, name: NameRef<'_>) -> Option<UnixMs> {
        self.named(name)?.1.record.definition.terms.opens_at
    }
}
