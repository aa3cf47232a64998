//! Plans and inserts the lines that one command places: all of them, or none.

use serde::{Deserialize, Serialize};

use super::bundle::{AddedLine, Expansion, fingerprint};
use super::line_check::{BucketCredit, EarlierUnits, Exemptions, LineClaim};
use super::{BundleRole, CartRole, CartTerms, LineKeys, LinePart, UNPLACED_LINE_KEY};
use crate::format::page::tagged::is_default;
use crate::format::page::value;
use crate::holds::bucket::Bucket;
use crate::holds::item::StoredItem;
use crate::holds::pool::PlannedUnits;
use crate::shop::seats::UnitChoice;
use crate::shop::seats::holds::HoldUnits;
use crate::validate::{Checked, require};
use crate::{
    Answer, BucketRef, HoldId, Ledger, NameRef, Place, PlaceOptions, PlacePlan, PlaceRef,
    RecordAddress, Referral, Refusal,
};

/// A line of a whole cart. It has the cart's tenant and buyer.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct WholeLine {
    pub item: String,
    pub quantity: u64,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) region: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub(super) reference: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) choice: Option<UnitChoice>,
    #[serde(skip_serializing_if = "is_default")]
    pub(super) bundle: Option<Box<BundleRole>>,
    #[serde(skip_serializing_if = "is_default")]
    pub(super) alternatives: Option<Box<[String]>>,
}

impl WholeLine {
    pub fn of(line: &Place) -> WholeLine {
        WholeLine {
            item: line.name.item.clone(),
            quantity: line.quantity,
            region: line.region.clone(),
            reference: line.reference.clone(),
            choice: line.options.choice.clone(),
            bundle: line.options.bundle.clone(),
            alternatives: line.options.alternatives.clone(),
        }
    }

    /// Iterates over the items that the line may take, the preferred one first.
    pub fn items(&self) -> impl Iterator<Item = &str> + Clone {
        std::iter::once(&self.item).chain(self.alternatives.iter().flatten()).map(String::as_str)
    }

    /// Returns a hash of the line as it was requested. Receipts store it, so it never changes.
    pub(crate) fn fingerprint(&self) -> u64 {
        let (names, filter) = match &self.choice {
            Some(UnitChoice::Named(ids)) => (ids.sorted(), None),
            Some(UnitChoice::Best(filter)) => (Vec::new(), Some(filter)),
            None => (Vec::new(), None),
        };
        let items = Vec::from_iter(self.items());
        let line = (items, self.quantity, &self.region, &self.reference, names, filter);
        xxhash_rust::xxh3::xxh3_64(&value::to_bytes(&line).unwrap_or_default())
    }

    pub(crate) fn has_from(&self) -> bool {
        self.alternatives.is_some()
    }
}

/// The lines of one command, with the values that they share.
#[derive(Debug, Clone, Copy)]
pub(crate) struct NewLines<'a> {
    pub(crate) tenant: &'a str,
    pub(crate) buyer: Option<&'a str>,
    /// The reference of a line that has none.
    pub(crate) reference: Option<&'a str>,
    /// The requested lines, and then the parts in `expansion`.
    pub(crate) lines: &'a [WholeLine],
    /// The number that the first of them gets in its cart.
    pub(crate) first: u8,
    pub(crate) expansion: Option<&'a Expansion>,
    /// The expired order whose seats they take again.
    pub(crate) renews: Option<&'a HoldId>,
    pub(crate) exemptions: Exemptions,
    pub(crate) referrals: &'a [Referral],
}

impl<'a> NewLines<'a> {
    /// Returns a line's placement of step 2, without its options.
    fn placement(self, line: &'a WholeLine, key: &'a str) -> PlaceRef<'a> {
        PlaceRef {
            name: NameRef { tenant: self.tenant, item: &line.item },
            region: line.region.as_deref(),
            buyer: self.buyer,
            key,
            quantity: line.quantity,
            ttl_ms: None,
            reference: line.reference.as_deref().or(self.reference),
            options: PlaceOptions::none(),
        }
    }
}

impl PlacePlan {
    /// Iterates over a whole cart's own plan and those of its lines.
    fn with_lines(&self) -> impl Iterator<Item = &PlacePlan> {
        std::iter::once(self).chain(&self.lines)
    }

    pub(crate) fn units_of(&self, bucket: BucketRef) -> u64 {
        let own = self.with_lines().filter(|plan| plan.location.bucket == bucket);
        own.fold(0, |sum, plan| sum.saturating_add(plan.demand.quantity))
    }

    /// Returns what a cart takes from a bucket, and what its predecessor gives back there.
    fn planned_in(&self, bucket: BucketRef) -> PlannedUnits {
        let given_back = self.credit_in(bucket).map_or(0, |credit| credit.units);
        PlannedUnits { taken: self.units_of(bucket), given_back }
    }

    fn seats(&self) -> Option<HoldUnits> {
        self.parts.borrowed().get()
    }

    /// Refuses a line that has a named unit of this cart.
    fn check_apart(&self, line: PlacePlan) -> Checked<PlacePlan> {
        let Some(seats) = line.seats() else { return Ok(line) };
        let others =
            self.with_lines().filter(|other| other.location.bucket == line.location.bucket);
        let repeats_unit = others.filter_map(PlacePlan::seats).any(|taken| taken.overlaps(&seats));
        require(!repeats_unit, "units", "must not repeat a unit of the cart")?;
        Ok(line)
    }

    /// Iterates over the buckets of a cart, each with the units that must be available there.
    pub(crate) fn needs(&self) -> impl Iterator<Item = (BucketRef, u64)> {
        self.with_lines().map(|PlacePlan { location, sweeps_first, .. }| {
            let units = self.planned_in(location.bucket).needed();
            (location.bucket, if *sweeps_first { u64::MAX } else { units })
        })
    }
}

impl Ledger {
    /// Returns the requested lines, followed by the parts of this shard's bundles among them.
    pub fn with_parts(&self, tenant: &str, requested: &[WholeLine]) -> (Vec<WholeLine>, Expansion) {
        let mut lines = requested.to_vec();
        let mut expansion = Expansion::default();
        for (number, line) in (0..=u8::MAX).zip(requested) {
            let name = NameRef { tenant, item: &line.item };
            let parts = self.includes_of(name).unwrap_or_default();
            let role = |includes| Box::new(BundleRole::Line { includes, parts: Vec::new() });
            lines[usize::from(number)].bundle = fingerprint(parts).map(role);
            for part in parts {
                let item = part.item.clone();
                let quantity = line.quantity.saturating_mul(part.quantity);
                let region = self.region_for_local_part(name, line.region.as_deref(), &item);
                let bundle = Some(Box::new(BundleRole::Part));
                lines.push(WholeLine { item, quantity, region, bundle, ..WholeLine::default() });
                expansion.lines.push(AddedLine { of: Some(number), each: part.quantity });
            }
        }
        (lines, expansion)
    }

    /// Adds the lines to the plan of their cart. Sets the site of each line with `from`.
    pub(crate) fn plan_lines(
        &self,
        new: NewLines<'_>,
        terms: &mut CartTerms,
        plan: &mut PlacePlan,
    ) -> Checked<()> {
        let Err(answer) = self.plan_each_line(new, terms, plan) else { return Ok(()) };
        if let Answer::Refused(why) = &*answer
            && *why.without_line() == Refusal::NotOwner
        {
            self.check_referred(new)?;
        }
        Err(answer)
    }

    fn plan_each_line(
        &self,
        new: NewLines<'_>,
        terms: &mut CartTerms,
        plan: &mut PlacePlan,
    ) -> Checked<()> {
        plan.lines.reserve_exact(new.lines.len());
        for (number, line) in new.lines.iter().enumerate().filter(|(_, line)| !line.has_from()) {
            let bucket = terms.sites[number].bucket;
            let options = &self.options_of_line(new, number, bucket, terms);
            let place = PlaceRef { options, ..new.placement(line, UNPLACED_LINE_KEY) };
            let own =
                self.check_beside(plan, place, bucket, plan.credit_in(bucket), new.exemptions);
            plan.lines.push(own.map_err(|answer| answer.of_line(number, &line.item))?);
        }
        for (number, line) in new.lines.iter().enumerate().filter(|(_, line)| line.has_from()) {
            let own =
                self.choose_location(new.tenant, number, line, plan, |name, bucket, credit| {
                    let options = &self.options_of_line(new, number, bucket, terms);
                    let place =
                        PlaceRef { name, options, ..new.placement(line, UNPLACED_LINE_KEY) };
                    self.check_beside(plan, place, bucket, credit, new.exemptions)
                })?;
            terms.sites[number].bucket = own.location.bucket;
            plan.lines.insert(number, own);
        }
        Ok(())
    }

    /// Returns the options that a line would have in step 2.
    fn options_of_line(
        &self,
        new: NewLines<'_>,
        number: usize,
        bucket: BucketRef,
        terms: &CartTerms,
    ) -> PlaceOptions {
        let line = &new.lines[number];
        let part = LinePart { cart: HoldId::default(), latest: self.now() };
        let role = Some(Box::new(CartRole::Line { part, bucket, life_ms: terms.life_ms }));
        let mut bundle = line.bundle.clone();
        if let Some(BundleRole::Line { parts, .. }) = bundle.as_deref_mut()
            && let Some(expansion) = new.expansion
        {
            *parts = expansion.parts_of(u8::try_from(number).ok(), &terms.sites);
            for part in parts {
                part.line = part.line.saturating_add(new.first);
            }
        }
        PlaceOptions {
            choice: line.choice.clone(),
            cart: role,
            bundle,
            paid: new.exemptions == Exemptions::RecordedSale,
            renews: new.renews.copied().map(Box::new),
            referrals: new.referrals.to_vec(),
            ..PlaceOptions::default()
        }
    }

    /// Runs [`Ledger::check_line`] beside the cart's earlier units of the line's bucket.
    fn check_beside(
        &self,
        cart: &PlacePlan,
        line: PlaceRef<'_>,
        at: BucketRef,
        credit: Option<&BucketCredit>,
        exemptions: Exemptions,
    ) -> Checked<PlacePlan> {
        let earlier = self.earlier_units(cart, line, at);
        let elsewhere = |bucket| cart.planned_in(bucket);
        let bought_parts = cart.bought_parts_of(at.item_ref());
        let check = |earlier| {
            let claim = LineClaim::New(line, bought_parts);
            cart.check_apart(self.check_line(claim, earlier, credit, &elsewhere, exemptions)?)
        };
        if earlier.of_bucket == 0 || credit.is_some() || exemptions != Exemptions::None {
            return check(earlier);
        }
        // The line's own shortage comes before the limit of both, so that `from` passes over it.
        let (_, item, bucket) = self.locate_placement(self.hashes(line.buyer, line.key), line)?;
        let alone = EarlierUnits { freed_in_pool: earlier.freed_in_pool, ..EarlierUnits::NONE };
        let mut checked = check(alone).and_then(|_| check(earlier));
        if let Err(answer) = &mut checked
            && let Answer::Refused(why) = &mut **answer
        {
            self.count_as_held(why, earlier, item, bucket);
        }
        checked
    }

    /// Returns the effect of a cart's plan so far on its next line, whose bucket is `at`.
    #[inline]
    fn earlier_units(&self, cart: &PlacePlan, line: PlaceRef<'_>, at: BucketRef) -> EarlierUnits {
        // Most lines are alone in their bucket, and need not look up their region.
        let region_of_line = || {
            let (_, item) = self.named(line.name)?;
            Some(item.region(line.region)?.ordinal)
        };
        let item = at.item_ref();
        let mut earlier = EarlierUnits::NONE;
        for PlacePlan { location, demand, .. } in cart.with_lines() {
            if location.item != item {
                continue;
            }
            let is_same_bucket = location.bucket == at;
            if is_same_bucket {
                earlier.of_bucket = earlier.of_bucket.saturating_add(demand.quantity);
            }
            if self.has_one_limit(*location)
                || (is_same_bucket && Some(location.region) == region_of_line())
            {
                earlier.of_limit = earlier.of_limit.saturating_add(demand.quantity);
            }
        }
        earlier.freed_in_pool = cart.handover.as_ref().map_or(0, |old| old.allowance_of(item));
        earlier
    }

    /// Gives a line the refusal of step 2, at which the cart's `earlier` units are already held.
    fn count_as_held(
        &self,
        why: &mut Refusal,
        earlier: EarlierUnits,
        item: &StoredItem,
        bucket: &Bucket,
    ) {
        if let Refusal::BuyerLimit { held, .. } = why {
            *held = held.saturating_add(earlier.of_limit);
        } else if let Refusal::InsufficientStock { available } = why {
            *available = available.saturating_sub(earlier.of_bucket);
            if *available == 0 && item.record.layout.len() == 1 {
                *why = self.sold_out(item, bucket);
            }
        }
        if let Refusal::SoldOut { may_return } | Refusal::SoldOutWithList { may_return, .. } = why {
            *may_return = true;
        }
    }

    /// Inserts checked lines as held, and calls `inserted` after each.
    pub(crate) fn insert_lines(
        &mut self,
        new: NewLines<'_>,
        link: LinePart,
        plans: &mut [PlacePlan],
        mut inserted: impl FnMut(&mut Ledger, RecordAddress),
    ) -> Option<()> {
        let mut keys = LineKeys::of(&link.cart);
        for ((line, plan), number) in new.lines.iter().zip(plans).zip(usize::from(new.first)..) {
            let key = keys.nth(number);
            plan.parts.set(&link);
            let hashes = self.hashes(new.buyer, key);
            let sequence =
                self.insert_record(new.placement(line, key), hashes, plan, None)?.sequence;
            inserted(
                self,
                RecordAddress { bucket: plan.location.bucket, slot: plan.location.slot, sequence },
            );
        }
        Some(())
    }
}
