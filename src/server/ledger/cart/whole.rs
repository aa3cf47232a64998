//! Places a local cart (`local.rs`) by one command, which has the effects of steps 1 to 3.
//!
//! Events and digests cannot be undone, so every line is checked before anything is inserted.

use serde::{Deserialize, Serialize};

use super::bundle::check_size;
use super::{BundleRole, CartPart, CartRole, CartTerms, LinePart, line_key};
use crate::server::ledger::bucket::Bucket;
use crate::server::ledger::item::StoredItem;
use crate::server::ledger::item::lookup::first_bucket;
use crate::server::ledger::key::hashes::KeyHashes;
use crate::server::ledger::page::tagged::is_default;
use crate::server::ledger::seats::UnitChoice;
use crate::server::ledger::seats::holds::HoldUnits;
use crate::server::ledger::validate::{Checked, require};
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
    pub(super) choice: Option<UnitChoice>,
    #[serde(skip_serializing_if = "is_default")]
    bundle: Option<Box<BundleRole>>,
    #[serde(skip_serializing_if = "is_default")]
    alternatives: Option<Box<[String]>>,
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
            alternatives: line.options.alternatives.clone(),
        }
    }

    /// Iterates over the items that the line may take, the preferred one first.
    pub(crate) fn items(&self) -> impl Iterator<Item = &str> + Clone {
        std::iter::once(&self.item).chain(self.alternatives.iter().flatten()).map(String::as_str)
    }

    pub(super) fn has_from(&self) -> bool {
        self.alternatives.is_some()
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
            reference: self.reference.as_deref().or(cart.reference.filter(|_| cart.is_order())),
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

    /// Refuses a line that has a named unit of this cart.
    fn check_apart(&self, line: PlacePlan) -> Checked<PlacePlan> {
        let others = self.with_lines().filter(|it| it.location.bucket == line.location.bucket);
        let mut taken = others.filter_map(PlacePlan::seats);
        let is_apart = line.seats().is_none_or(|own| !taken.any(|it| it.overlaps(&own)));
        require(is_apart, "units", "must not repeat a unit of the cart").map(|()| line)
    }

    /// Iterates over the buckets of a cart, each with the units that must be available there.
    fn needs(&self) -> impl Iterator<Item = (BucketRef, u64)> {
        self.with_lines().map(|PlacePlan { location, sweeps_first, .. }| {
            let credit = self.credit_in(location.bucket).map_or(0, |credit| credit.units);
            let units = self.units_of(location.bucket).saturating_sub(credit);
            (location.bucket, if *sweeps_first { u64::MAX } else { units })
        })
    }
}

impl Ledger {
    /// Adds the lines to the plan of a cart whose own item grants it.
    pub(super) fn plan_whole(
        &self,
        cart: PlaceRef<'_>,
        request: u64,
        item: &StoredItem,
        plan: &mut PlacePlan,
    ) -> Checked<()> {
        let lines = cart.whole_lines();
        let rule = match cart.is_order() {
            true => "must be at most 100, with the parts of their bundles",
            false => "must have 1 to 32 elements",
        };
        require(lines.len() <= cart.lines_max(), "lines", rule)?;
        self.check_not_split(cart)?;
        let mut terms = self.local_terms(cart, request)?;
        if let Some(predecessor) = cart.options.predecessor() {
            self.plan_handover(cart, predecessor, plan)?;
        }
        // The cart has no id yet. No record has this key, as none has the line's real one.
        let key = line_key(&HoldId::default(), 0);
        plan.lines.reserve_exact(lines.len());
        for (number, line) in lines.iter().enumerate().filter(|(_, line)| !line.has_from()) {
            let bucket = terms.sites[number].bucket;
            let options = &self.options_of_line(cart, number, bucket, &terms);
            let own =
                self.plan_line(PlaceRef { options, ..line.placement(cart, &key) }, bucket, plan);
            plan.lines.push(own.map_err(|answer| answer.of_line(number, &line.item))?);
        }
        for (number, line) in lines.iter().enumerate().filter(|(_, line)| line.has_from()) {
            let own = self.choose_location(cart.name.tenant, (number, line), |item| {
                let name = NameRef { item, ..cart.name };
                let bucket = first_bucket(self.item_named(name)?.0);
                let options = &self.options_of_line(cart, number, bucket, &terms);
                self.plan_line(
                    PlaceRef { name, options, ..line.placement(cart, &key) },
                    bucket,
                    plan,
                )
            })?;
            terms.sites[number].bucket = own.location.bucket;
            plan.lines.insert(number, own);
        }
        self.plan_cart_role(cart, &CartRole::Cart(terms), item, plan)?;
        if cart.is_order() { check_size(&plan.parts) } else { Ok(()) }
    }

    /// Returns the options that a line would have in step 2.
    fn options_of_line(
        &self,
        cart: PlaceRef<'_>,
        number: usize,
        bucket: BucketRef,
        terms: &CartTerms,
    ) -> PlaceOptions {
        let line = &cart.whole_lines()[number];
        let part = LinePart { cart: HoldId::default(), latest: self.now() };
        let role = Some(Box::new(CartRole::Line { part, bucket, life_ms: terms.life_ms }));
        let mut bundle = line.bundle.clone();
        if let Some(BundleRole::Line { parts, .. }) = bundle.as_deref_mut()
            && let Some(BundleRole::Cart { expansion, .. }) = cart.options.bundle.as_deref()
        {
            *parts = expansion.parts_of(u8::try_from(number).ok(), &terms.sites);
        }
        PlaceOptions {
            choice: line.choice.clone(),
            cart: role,
            bundle,
            paid: cart.options.paid,
            renews: cart.options.renews.clone(),
            ..PlaceOptions::default()
        }
    }

    /// Checks a line alone, and together with the cart's earlier units of its item.
    fn plan_line(&self, line: PlaceRef<'_>, at: BucketRef, cart: &PlacePlan) -> Checked<PlacePlan> {
        let earlier = cart.units_of(at);
        let units = earlier.saturating_add(line.quantity);
        if let Some(credit) = cart.credit_in(at) {
            return cart.check_apart(self.plan_credited_line(line, units, credit)?);
        } else if line.options.paid {
            return cart.check_apart(self.plan_credited_line(line, units, &Default::default())?);
        }
        let hashes = self.hashes(line.buyer, line.key);
        let plan = self.check_place(line, hashes);
        if earlier == 0 {
            return plan;
        }
        let (location, item, bucket) = self.locate(hashes, line.key_scope())?;
        let together = plan.and_then(|plan| {
            let plan = cart.check_apart(plan)?;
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
        if plan.as_ref().is_ok_and(|plan| self.sweep_for(plan.needs())) {
            plan = self.check_place(cart, hashes);
        }
        let mut plan = match plan {
            Ok(plan) => plan,
            Err(answer) => return *answer,
        };
        if let Some(answer) = self.begin_payment(&plan) {
            return answer;
        } else if cart.options.paid {
            plan.needs().for_each(|need| self.cover_need(need));
        }
        let inherited = plan.handover.as_mut().and_then(|it| it.reference.take());
        let cart = PlaceRef { reference: cart.reference.or(inherited.as_deref()), ..cart };
        let (succession, location) = (plan.succession.clone(), plan.location);
        let insert = |ledger: &mut Ledger| {
            ledger.insert_whole(cart, hashes, plan).unwrap_or(Answer::Refused(Refusal::NotOwner))
        };
        if let Some(succession) = succession {
            return self.hand_over(cart, &succession, location, insert);
        }
        let mut answer = insert(self);
        if let Answer::Hold { hold, .. } = &mut answer {
            self.attach_lines(hold);
        }
        answer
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
        Some(match plan.inherited_life() {
            None => self.complete_cart(at, &plan.parts, part.terms.life_ms),
            Some(life) => self.change_deadline(at, &plan.parts, |record| {
                record.expires_at = life.expires_at;
                record.rules.hold.lifetime_ms_max =
                    link.latest.0.saturating_sub(life.held_since).min(life.longest_ms);
            }),
        })
    }
}
