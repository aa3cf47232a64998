//! Places a *local* cart by one command, which has the effects of steps 1 to 3.
//!
//! A cart is local if each of its items has one bucket, on the cart's shard; no line's item has a
//! draw; and several wishes for one hall all name their seats. The ledger decides that when it
//! applies the entry, after the key and the cart's own item.
//!
//! Events and digests cannot be undone, so every line is checked before anything is inserted.

use serde::{Deserialize, Serialize};

use super::{
    BundleRole, CartOrder, CartPart, CartRole, CartTerms, LINES_MAX, LinePart, LineSite, line_key,
};
use crate::server::ledger::bucket::Bucket;
use crate::server::ledger::item::StoredItem;
use crate::server::ledger::item::lookup::first_bucket;
use crate::server::ledger::key::hashes::KeyHashes;
use crate::server::ledger::page::tagged::is_default;
use crate::server::ledger::seats::UnitChoice;
use crate::server::ledger::seats::holds::HoldUnits;
use crate::server::ledger::validate::{Checked, refuse, require};
use crate::server::ledger::{
    Answer, BucketRef, HoldId, Ledger, NameRef, Place, PlaceOptions, PlacePlan, PlaceRef, Refusal,
    UnixMs,
};

/// A line of a whole cart. It has the cart's tenant and buyer.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct WholeLine {
    pub(crate) item: String,
    quantity: u64,
    #[serde(skip_serializing_if = "is_default")]
    region: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    reference: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    choice: Option<UnitChoice>,
    #[serde(skip_serializing_if = "is_default")]
    bundle: Option<Box<BundleRole>>,
}

impl WholeLine {
    pub(super) fn of(line: &Place) -> WholeLine {
        WholeLine {
            item: line.name.item.clone(),
            quantity: line.quantity,
            region: line.region.clone(),
            reference: line.reference.clone(),
            choice: line.options.choice.clone(),
            bundle: line.options.bundle.clone(),
        }
    }

    /// Returns the placement of step 2, without its options.
    fn placement<'a>(&'a self, cart: PlaceRef<'a>, key: &'a str) -> PlaceRef<'a> {
        PlaceRef {
            name: NameRef { item: &self.item, ..cart.name },
            region: self.region.as_deref(),
            buyer: cart.buyer,
            key,
            quantity: self.quantity,
            ttl_ms: None,
            reference: self.reference.as_deref(),
            options: PlaceOptions::none(),
        }
    }
}

impl<'a> PlaceRef<'a> {
    /// Returns the lines of a whole cart. Any other placement has none.
    #[inline]
    pub(crate) fn whole_lines(&self) -> &'a [WholeLine] {
        let Some(CartRole::Whole { lines, .. }) = self.options.cart.as_deref() else { return &[] };
        lines
    }
}

impl PlacePlan {
    /// Iterates over a whole cart's own plan and those of its lines.
    fn with_lines(&self) -> impl Iterator<Item = &PlacePlan> {
        std::iter::once(self).chain(&self.lines)
    }

    /// Returns the units that the cart and its lines take from a bucket.
    fn units_of(&self, bucket: BucketRef) -> u64 {
        let own = self.with_lines().filter(|plan| plan.location.bucket == bucket);
        own.fold(0, |sum, plan| sum.saturating_add(plan.demand.quantity))
    }

    fn seats(&self) -> Option<HoldUnits> {
        self.parts.borrowed().get()
    }
}

impl Ledger {
    /// Returns whether this replica would take an expanded order by one command.
    pub(crate) fn is_local(&self, order: &CartOrder) -> bool {
        let parts = order.parts().map(|(_, it)| (it.name.borrowed(), it.options.choice.as_ref()));
        self.has_v7_rules()
            && !order.cart.options.paid
            && (1..=LINES_MAX).contains(&order.lines.len())
            && self.local_terms(parts).is_some()
    }

    /// Returns the terms of a local cart, given the item and choice of the cart and of each line.
    fn local_terms<'a>(
        &self,
        parts: impl Iterator<Item = (NameRef<'a>, Option<&'a UnitChoice>)>,
    ) -> Option<CartTerms> {
        let mut terms = CartTerms { life_ms: u64::MAX, ..CartTerms::default() };
        let mut halls = Vec::new();
        for (at, (name, choice)) in parts.enumerate() {
            let (key, item) = self.named(name)?;
            let bucket = self.buckets.get(&first_bucket(key))?;
            // Only the gate enforces a draw, and only that of the cart's own item.
            if item.record.layout.len() != 1 || (at > 0 && item.draw_rules().is_some()) {
                return None;
            }
            if bucket.hall.is_some() {
                let is_named = matches!(choice, Some(UnitChoice::Named(_)));
                if halls.iter().any(|&(hall, was_named)| hall == key && !(was_named && is_named)) {
                    return None;
                }
                halls.push((key, is_named));
            }
            terms.life_ms = terms.life_ms.min(item.rules.hold.lifetime_ms_max);
            terms.sites.extend(
                (at > 0).then_some(LineSite { shard: self.context.shard, bucket: bucket.key }),
            );
        }
        Some(terms)
    }

    /// Adds the lines to the plan of a cart whose own item grants it.
    pub(super) fn plan_whole(
        &self,
        cart: PlaceRef<'_>,
        request: u64,
        item: &StoredItem,
        plan: &mut PlacePlan,
    ) -> Checked<()> {
        let lines = cart.whole_lines();
        require(lines.len() <= LINES_MAX, "lines", "must have 1 to 32 elements")?;
        let parts =
            lines.iter().map(|it| (NameRef { item: &it.item, ..cart.name }, it.choice.as_ref()));
        let parts = std::iter::once((cart.name, cart.options.choice.as_ref())).chain(parts);
        let Some(terms) = self.local_terms(parts).filter(|_| !cart.options.paid) else {
            return refuse(Refusal::NotLocal);
        };
        // The cart has no id yet. No record has this key, as none has the line's real one.
        let key = line_key(&HoldId::default(), 0);
        let part = LinePart { cart: HoldId::default(), latest: self.now() };
        plan.lines.reserve_exact(lines.len());
        for ((number, line), site) in (0..=u8::MAX).zip(lines).zip(&terms.sites) {
            let role = CartRole::Line { part, bucket: site.bucket, life_ms: terms.life_ms };
            let mut bundle = line.bundle.clone();
            if let Some(BundleRole::Line { parts, .. }) = bundle.as_deref_mut()
                && let Some(BundleRole::Cart { expansion, .. }) = cart.options.bundle.as_deref()
            {
                *parts = expansion.parts_of(Some(number), &terms.sites);
            }
            let (choice, role) = (line.choice.clone(), Some(Box::new(role)));
            let options = &PlaceOptions { choice, cart: role, bundle, ..PlaceOptions::default() };
            match self
                .plan_line(PlaceRef { options, ..line.placement(cart, &key) }, site, plan)
                .map_err(|it| *it)
            {
                Ok(line) => plan.lines.push(line),
                Err(Answer::Refused(why)) => {
                    return refuse(Refusal::Line { line: number.into(), why: Box::new(why) });
                }
                Err(_) => return refuse(Refusal::NotLocal),
            }
        }
        self.plan_cart_role(cart, &CartRole::Cart(CartTerms { request, ..terms }), item, plan)
    }

    /// Checks a line alone, and together with the cart's earlier units of its item.
    fn plan_line(
        &self,
        line: PlaceRef<'_>,
        site: &LineSite,
        cart: &PlacePlan,
    ) -> Checked<PlacePlan> {
        let hashes = self.hashes(line.buyer, line.key);
        let plan = self.check_place(line, hashes);
        let earlier @ 1.. = cart.units_of(site.bucket) else { return plan };
        let (location, item, bucket) = self.locate(hashes, line.key_scope())?;
        let together = plan.and_then(|plan| {
            let others = cart.with_lines().filter(|it| it.location.bucket == location.bucket);
            let mut taken = others.filter_map(PlacePlan::seats);
            let is_apart = plan.seats().is_none_or(|own| !taken.any(|it| it.overlaps(&own)));
            require(is_apart, "units", "must not repeat a unit of the cart")?;
            let units = earlier.saturating_add(line.quantity);
            self.grant(location, bucket, line.buyer, item.rules.limit, units).map(|_| plan)
        });
        together.map_err(|mut answer| {
            if let Answer::Refused(why) = &mut *answer {
                self.count_as_held(why, earlier, (item, bucket));
            }
            answer
        })
    }

    /// Gives a line the refusal of step 2, at which the cart's `earlier` units are already held.
    fn count_as_held(
        &self,
        why: &mut Refusal,
        earlier: u64,
        (item, bucket): (&StoredItem, &Bucket),
    ) {
        if let Refusal::BuyerLimit { held, .. } = why {
            *held = held.saturating_add(earlier);
        } else if let Refusal::InsufficientStock { available } = why {
            *available = available.saturating_sub(earlier);
            if *available == 0 {
                *why = self.sold_out(item, bucket);
            }
        }
        if let Refusal::SoldOut { may_return } | Refusal::SoldOutWithList { may_return, .. } = why {
            *may_return = true;
        }
    }

    /// Applies the placement of a whole cart.
    #[inline(never)]
    pub(in crate::server::ledger) fn place_whole(
        &mut self,
        cart: PlaceRef<'_>,
        hashes: KeyHashes,
    ) -> Answer {
        let mut plan = self.check_place(cart, hashes);
        // Each line has counted on the entry's whole budget of sweeps. After the sweeps, either
        // every bucket has its units, or no budget is left to count on.
        if plan.as_ref().is_ok_and(|plan| self.sweep_for(plan)) {
            plan = self.check_place(cart, hashes);
        }
        match plan {
            Ok(plan) => {
                self.insert_whole(cart, hashes, plan).unwrap_or(Answer::Refused(Refusal::NotOwner))
            }
            Err(answer) => *answer,
        }
    }

    /// Sweeps the due holds whose units a cart needs. Returns whether it needs any.
    fn sweep_for(&mut self, cart: &PlacePlan) -> bool {
        let mut needs_any = false;
        for PlacePlan { location, sweeps_first, .. } in cart.with_lines() {
            let units = if *sweeps_first { u64::MAX } else { cart.units_of(location.bucket) };
            if let Some(bucket) = self.buckets.get_mut(&location.bucket) {
                needs_any |= bucket.stock.available < units;
                bucket.reclaim(units, &mut self.context);
            }
        }
        needs_any
    }

    fn insert_whole(
        &mut self,
        cart: PlaceRef<'_>,
        hashes: KeyHashes,
        mut plan: PlacePlan,
    ) -> Option<Answer> {
        let part = CartPart { is_gathered: true, ..plan.parts.borrowed().get::<CartPart>()? };
        let (sequence, _) = self.insert_record(cart, hashes, &plan)?;
        let (at, now) = ((plan.location.bucket, plan.location.slot, sequence), self.now().0);
        let id = self.id_of(self.buckets.get(&at.0)?, at.1, at.2, now);
        let link = LinePart { cart: id, latest: UnixMs(now.saturating_add(part.terms.life_ms)) };
        for (number, (line, plan)) in cart.whole_lines().iter().zip(&mut plan.lines).enumerate() {
            let key = line_key(&id, number);
            plan.parts.set(&link);
            self.insert_record(line.placement(cart, &key), self.hashes(cart.buyer, &key), plan)?;
        }
        plan.parts.set(&part);
        let mut answer = self.complete_cart(at, &plan.parts, part.terms.life_ms);
        if let Answer::Hold { hold, .. } = &mut answer {
            self.attach_lines(hold);
        }
        Some(answer)
    }
}
