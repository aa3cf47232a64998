//! Places a hold.
//!
//! [`Ledger::place`] has two steps. [`Ledger::check_place`] changes nothing, and returns either a
//! [`PlacePlan`] or the final answer: a refusal, or the hold of a retry. [`Ledger::apply_plan`]
//! then stores the hold. A cart that brings its lines, as the usual order does, takes the same two
//! steps in [`Ledger::place_whole`].
//!
//! A hold is *due* if its deadline has passed but it still has its units. A *sweep* expires it,
//! which frees them. A record's *parts* are its optional fields, such as its seats.
//!
//! The receipt is checked before mode, limit and stock, so a retry always finds its hold. Runs of
//! similar placements take the faster path in `entry/batch_placement.rs`.

use super::prelude::*;
use crate::holds::bucket::{Bucket, HOUR_MS};
use crate::holds::collapse::ReferredHold;
use crate::holds::hold::buyer_limit::check_buyer;
use crate::holds::hold::grant::{KeyLocation, new_hold};
use crate::holds::hold::replace::Succession;
use crate::holds::hold::transitions::HoldRef;
use crate::holds::key::hashes::KeyHashes;
use crate::holds::record::RecordStatus;
use crate::holds::record::parts::OwnedParts;
use crate::shop::cart::{CartRole, check_expanded};
use crate::shop::order::handover::OrderHandover;
use crate::shop::order::renewal::OrderRepeat;
use crate::shop::seats::UnitPlan;

/// Places a hold. The hold is its own receipt under (tenant, item number, region, buyer, key).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Place {
    /// The item.
    pub name: ItemName,
    /// The region, a property of the buyer; the item's default region when absent.
    pub region: Option<String>,
    /// The buyer, whose limit applies. When absent, the key selects the bucket.
    pub buyer: Option<String>,
    /// The idempotency key.
    pub key: String,
    /// Units, from 1 to [`QUANTITY_MAX`].
    pub quantity: u64,
    /// Lifetime in ms; the item's default when absent.
    pub ttl_ms: Option<u64>,
    /// The caller's reference, ≤ 128 bytes.
    pub reference: Option<String>,
    pub options: PlaceOptions,
}

impl Place {
    /// Borrows the fields.
    #[inline]
    pub fn borrowed(&self) -> PlaceRef<'_> {
        PlaceRef {
            name: self.name.borrowed(),
            region: self.region.as_deref(),
            buyer: self.buyer.as_deref(),
            key: &self.key,
            quantity: self.quantity,
            ttl_ms: self.ttl_ms,
            reference: self.reference.as_deref(),
            options: &self.options,
        }
    }
}

/// A [`Place`] that borrows its fields.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PlaceRef<'a> {
    pub name: NameRef<'a>,
    pub region: Option<&'a str>,
    pub buyer: Option<&'a str>,
    pub key: &'a str,
    pub quantity: u64,
    pub ttl_ms: Option<u64>,
    pub reference: Option<&'a str>,
    pub options: &'a PlaceOptions,
}

impl<'a> PlaceRef<'a> {
    /// Returns the identity by which duplicates of the placement are recognised.
    pub fn scope(&self) -> Scope<'a> {
        Scope::Placing(self.key_scope())
    }

    /// Returns whether the buyer has held units before: this is a late payment, a paid sale, an
    /// edit or an exchange.
    pub fn continues_purchase(&self) -> bool {
        self.options.reacquire || self.options.paid || self.options.predecessor().is_some()
    }

    pub fn owned(&self) -> Place {
        let KeyScope { name, region, buyer, key } = self.key_scope().owned();
        let PlaceRef { quantity, ttl_ms, .. } = *self;
        let reference = self.reference.map(str::to_owned);
        let options = self.options.clone();
        Place { name, region, buyer, key, quantity, ttl_ms, reference, options }
    }

    /// Returns the key with its item, region and buyer.
    pub fn key_scope(&self) -> ScopeRef<'a> {
        let PlaceRef { name, region, buyer, key, .. } = *self;
        ScopeRef { name, region, buyer, key }
    }
}

/// A placement that has passed its checks.
#[derive(Debug)]
pub(crate) struct PlacePlan {
    pub(crate) location: KeyLocation,
    pub(crate) demand: Demand,
    /// Whether due holds must be swept before the units can be chosen.
    pub(crate) sweeps_first: bool,
    /// The optional fields of the new record.
    pub(crate) parts: OwnedParts,
    /// Replaces the deadline that follows from the lifetime.
    pub(crate) expires_at: Option<u64>,
    /// Whether the hold joins the waiting list instead of taking units.
    pub(crate) waits: bool,
    /// The change of the hold that the placement replaces.
    pub(crate) succession: Option<Box<Succession>>,
    /// The plans of the lines that are placed together with a cart.
    pub(crate) lines: Vec<PlacePlan>,
    /// The units and terms that an order takes over from its predecessor.
    pub(crate) handover: Option<Box<OrderHandover>>,
    /// Present if the key has a hold already.
    pub(crate) repeat: Option<OrderRepeat>,
}

impl PlacePlan {
    /// Returns the plan of a hold without options.
    #[inline]
    pub(crate) fn new(location: KeyLocation, demand: Demand) -> PlacePlan {
        let parts = OwnedParts::default();
        PlacePlan {
            location,
            demand,
            sweeps_first: false,
            parts,
            expires_at: None,
            waits: false,
            succession: None,
            lines: Vec::new(),
            handover: None,
            repeat: None,
        }
    }

    /// Adds the choice of named units to the plan.
    #[inline]
    pub(crate) fn take(&mut self, units: UnitPlan) {
        match units {
            UnitPlan::Counted => {}
            UnitPlan::Chosen(units) => self.parts.set(&units),
            UnitPlan::SweepFirst => self.sweeps_first = true,
        }
    }
}

/// The state of a cart that has all its lines (`gathered.rs`).
#[derive(Debug, Clone, Copy)]
pub(crate) struct CompleteCart<'a> {
    pub(crate) parts: &'a OwnedParts,
    /// The cart's longest lifetime.
    pub(crate) life_ms: u64,
}

/// A hold that has just been stored.
#[derive(Debug, Clone, Copy)]
pub(crate) struct InsertedHold {
    /// The number of its record in the key's slot.
    pub(crate) sequence: u64,
    pub(crate) expires_at: u64,
}

impl Handler for Place {
    type Plan = PlacePlan;

    fn since(place: &Self) -> SchemaVersion {
        place.options.since()
    }

    fn destination(place: &Self) -> Destination<'_> {
        Destination::Owner(place.borrowed().key_scope())
    }

    fn check(place: &Self, ledger: &Ledger) -> Checked<Self::Plan> {
        let place = place.borrowed();
        ledger.check_place(place, ledger.hashes(place.buyer, place.key))
    }

    fn demand(plan: &Self::Plan) -> Demand {
        plan.demand
    }

    fn apply(place: &Self, _: Self::Plan, ledger: &mut Ledger) -> Answer {
        // `place` makes its own plan, because it may have to sweep first.
        let place = place.borrowed();
        ledger.place(place, ledger.hashes(place.buyer, place.key))
    }
}

impl Ledger {
    /// Like [`Ledger::precheck`] for a placement, reusing hashes from [`Ledger::prefetch_places`].
    pub(crate) fn precheck_place(&self, place: PlaceRef<'_>, prefetched: Prefetched) -> Precheck {
        let Prefetched(hashes) = prefetched;
        let hashes = hashes.unwrap_or_else(|| self.hashes(place.buyer, place.key));
        self.check_place(place, hashes).map(|plan| plan.demand).into()
    }

    /// Plans a placement. The error is the final answer: a refusal, or the hold of a retry.
    pub(crate) fn check_place(&self, place: PlaceRef<'_>, hashes: KeyHashes) -> Checked<PlacePlan> {
        // Without `..`, a new option does not compile until it has been considered here.
        let PlaceOptions {
            choice: _,
            wait_ms: _,
            cart,
            replaces: _,
            returns,
            bundle: _,
            confirm,
            paid,
            alternatives,
            pay_within_ms: _,
            reacquire: _,
            renews: _,
            referrals: _,
        } = place.options;
        require(alternatives.is_none(), "from", "can only be used in a line of an order")?;
        if *paid {
            return self.plan_paid(place).map(|paid| paid.plan);
        }
        require(!confirm || returns.is_some(), "confirm", "needs `returns`")?;
        place.check_payment()?;
        validate::quantity("quantity", place.quantity)?;
        validate::reference("reference", place.reference)?;
        if place.ttl_ms == Some(0) {
            return invalid("ttl_ms", "must be at least 1");
        }

        let found = self.locate_placement(hashes, place)?;
        let (location, item, _) = found;
        if let Some(order) = place.order() {
            return self.plan_order(order, found);
        }
        if let Some(hold) = &HoldRef::at(found) {
            // The key has a record, so this is a retry.
            self.check_comparable(place, hold)?;
            self.check_same_request(place, hold, hold.record.check_same_lines(cart.as_deref()))?;
            return self.plan_calling_off(hold).map_or_else(|| self.replay(hold), Ok);
        }

        self.check_terms(place, location, item)?;
        match place.options.predecessor() {
            Some(predecessor) => self.plan_replacement(place, predecessor, found),
            None => self.plan_grant(place, found),
        }
    }

    /// Checks the role, lifetime, buyer, region and `confirm` of a placement under an unused key.
    #[inline]
    pub(crate) fn check_terms(
        &self,
        place: PlaceRef<'_>,
        location: KeyLocation,
        item: &StoredItem,
    ) -> Checked<()> {
        self.check_cart_role(place, location, item)?;
        let ttl_ms_max = item.rules.hold.ttl_ms_max;
        // A renewal must repeat the lifetime that earlier rules have allowed.
        if place.ttl_ms.is_some_and(|ttl| ttl > ttl_ms_max) && place.options.renews.is_none() {
            return invalid("ttl_ms", &format!("must be at most {ttl_ms_max}"));
        }
        check_buyer(item, place.buyer)?;
        if place.buyer.is_none() && self.limit_needs_buyer(item) {
            return refuse(Refusal::Undecided(Choice::Buyer));
        }
        // A probe has asked for a line's region. Its refusal in step 2 would use up the cart's key.
        if !matches!(place.options.cart.as_deref(), Some(CartRole::Line { .. })) {
            self.check_region_is_named(place, item)?;
        }
        let lacks_confirm = place.options.returns.as_ref().is_some_and(|it| it.lacks_confirm);
        if lacks_confirm && self.follows(Rule::ExchangeNeedsConfirm) {
            return refuse(Refusal::Undecided(Choice::Confirm));
        }
        Ok(())
    }

    /// Plans the units of a new hold that takes over none.
    #[inline]
    pub(crate) fn plan_grant(
        &self,
        place: PlaceRef<'_>,
        (location, item, bucket): (KeyLocation, &StoredItem, &Bucket),
    ) -> Checked<PlacePlan> {
        let PlaceOptions { wait_ms, cart, .. } = place.options;
        let buyer = place.buyer;
        check_expanded(place, item.settings().parts(), bucket)?;
        self.check_on_sale(item, location.region)?;
        self.check_sale_window(item)?;
        if wait_ms.is_some() {
            self.check_counted(location.item)?;
        }
        let units = self.choose_units(place, bucket)?;
        if let Some(wait_ms) = *wait_ms {
            return self.plan_wait(place, wait_ms, (location, item, bucket));
        }
        let demand = self.grant(location, bucket, buyer, item.rules.limit, place.quantity)?;
        let mut plan = PlacePlan::new(location, demand);
        plan.take(units);
        if let Some(role) = cart {
            self.plan_cart_role(place, role, item, &mut plan)?;
        }
        Ok(plan)
    }

    /// Plans the release of a retry's hold, if one of its items is cancelled.
    pub(crate) fn plan_calling_off(&self, hold: &HoldRef<'_>) -> Option<PlacePlan> {
        self.cancellation_of(hold)?;
        let repeat = Some(OrderRepeat::IsCalledOff(hold.address()));
        Some(PlacePlan { repeat, ..PlacePlan::new(hold.location, Demand::default()) })
    }

    /// Answers a retry with the current state of its hold.
    pub(crate) fn replay(&self, hold: &HoldRef<'_>) -> Checked<PlacePlan> {
        let is_live = hold.record.status_at(self.context.now.0).is_live();
        if is_live { self.already_done(hold) } else { self.ended(hold) }
    }

    /// Answers the retry of a key whose record does not show the first request.
    pub(crate) fn check_comparable(&self, place: PlaceRef<'_>, hold: &HoldRef<'_>) -> Checked<()> {
        let record = &hold.record;
        if record.status == RecordStatus::Voided {
            return refuse(Refusal::KeyVoided);
        }
        // A recorded sale has lost the fields of its placement, so none can be compared.
        let mut sale = self.sale_instead_of(hold)?;
        if sale.is_none() && record.is_recorded_sale() {
            sale = Some(*hold);
        }
        if let Some(sale) = sale {
            self.check_return_recorded(place, &[*hold, sale])?;
            return self.ended(&sale);
        }
        Ok(())
    }

    /// Refuses a retry that differs from the request which has placed `hold`. `lines` is the
    /// comparison of their lines.
    pub(crate) fn check_same_request(
        &self,
        place: PlaceRef<'_>,
        hold: &HoldRef<'_>,
        lines: Checked<()>,
    ) -> Checked<()> {
        let PlaceOptions {
            choice,
            wait_ms,
            cart: _,
            replaces: _,
            returns: _,
            bundle: _,
            confirm: _,
            paid: _,
            alternatives: _,
            pay_within_ms: _,
            reacquire: _,
            renews: _,
            referrals: _,
        } = place.options;
        let record = &hold.record;
        record.check_same_predecessor(place.options)?;
        hold.check_same_choice(choice.as_ref())?;
        check_retry((place.quantity != record.quantity).then_some("quantity"))?;
        lines?;
        check_retry((!self.is_same_ttl(place.ttl_ms, record)).then_some("ttl_ms"))?;
        check_retry((place.reference != record.reference).then_some("reference"))?;
        let known_wait_ms = record.parts.get::<HoldWait>().map(|wait| wait.wait_ms);
        check_retry((*wait_ms != known_wait_ms).then_some("wait_ms"))
    }

    /// Checks a placement and carries it out.
    pub(crate) fn place(&mut self, place: PlaceRef<'_>, hashes: KeyHashes) -> Answer {
        // A sale that has been paid already is recorded, not held.
        if place.options.paid {
            return self.place_paid(place);
        }
        // A cart that brings its lines is placed together with them.
        if !place.whole_lines().is_empty() {
            return self.place_whole(place, hashes);
        }

        let mut checked = self.check_place(place, hashes);
        // Due holds may have the best named units. A check cannot sweep them, so that
        // happens here, as far as the entry's budget allows, and the choice is made again.
        if let Ok(plan) = &checked
            && plan.sweeps_first
            && let Some(bucket) = self.buckets.get_mut(&plan.location.bucket)
        {
            bucket.reclaim(u64::MAX, &mut self.context);
            checked = self.check_place(place, hashes);
        }
        if let Ok(plan) = &checked
            && plan.location.is_pooled
            && self.sweep_pool(plan.location.item, plan.demand.quantity)
        {
            checked = self.check_place(place, hashes);
        }
        let plan = match checked {
            Ok(plan) => plan,
            Err(answer) => return *answer,
        };

        if let Some(answer) = self.apply_repeat(&plan) {
            return answer;
        }
        self.apply_plan(place, hashes, &plan)
    }

    /// Inserts a checked hold, and ends its predecessor.
    #[inline]
    pub(crate) fn apply_plan(
        &mut self,
        place: PlaceRef<'_>,
        hashes: KeyHashes,
        plan: &PlacePlan,
    ) -> Answer {
        let insert = |ledger: &mut Ledger| ledger.insert_hold(place, hashes, plan);
        match &plan.succession {
            Some(succession) => self.replace(succession, place.options, hashes.slot, insert),
            None => insert(self),
        }
    }

    /// Stores the record of a checked hold. Returns `None` if its bucket or item is not here.
    ///
    /// A cart usually begins with a short deadline, and gets its full one from [`Gathered`]. With
    /// `complete_cart` it is stored in that later state at once, which saves a second write.
    #[inline]
    pub(crate) fn insert_record(
        &mut self,
        place: PlaceRef<'_>,
        hashes: KeyHashes,
        plan: &PlacePlan,
        complete_cart: Option<CompleteCart<'_>>,
    ) -> Option<InsertedHold> {
        if plan.location.is_pooled && !plan.waits {
            self.borrow(plan.location.bucket, place.quantity);
        }
        let fits_extensions = self.follows(Rule::ExtensionsFitRecord);
        let Ledger { buckets, items, context, .. } = self;
        let location = plan.location;
        let bucket = buckets.get_mut(&location.bucket)?;
        let item = items.get(&location.item)?;

        let mut record = new_hold(place, item, context);
        if let Some(succession) = &plan.succession {
            succession.pass_budget_to(&mut record);
        }
        if plan.waits {
            record.status = RecordStatus::Waiting;
        } else {
            // The check has counted on the units of due holds, so those are swept now.
            bucket.reclaim_units(plan.parts.borrowed(), context);
            bucket.reclaim(place.quantity, context);
        }
        if let Some(expires_at) = plan.expires_at {
            record.expires_at = expires_at;
        }
        // The record of a key that a dormant bucket has referred here gets one more part.
        let referred = ReferredHold::of(location, item, bucket);
        let parts_with_referral = referred.map(|part| plan.parts.borrowed().with(&part));
        record.parts = parts_with_referral.as_ref().unwrap_or(&plan.parts).borrowed();
        if fits_extensions {
            record.fit_extensions();
        }

        if let Some(cart) = complete_cart {
            // The events still get the first state, as if the cart were written twice.
            if let Some(events) = &mut context.events {
                let sequence = bucket.holds.slots.get_or_new(hashes.slot).next;
                let address = RecordAddress { bucket: bucket.key, slot: hashes.slot, sequence };
                events.hold(address, None, &record);
            }
            record.parts = cart.parts.borrowed();
            record.begin_full_life(cart.life_ms);
            record.await_payment(0);
        }

        let is_first_receipt = bucket.holds.generations.is_empty();
        let expires_at = record.expires_at;
        let sequence = bucket.insert(hashes, record, context);

        // The first receipt needs a timer even if kept sales have one: theirs may be much later.
        if is_first_receipt {
            self.schedule_forgetting(location.bucket);
        }
        // An unfinished cart or line is not forgotten, which may move that timer.
        let hour = self.context.now.0 / HOUR_MS;
        let is_finished = false;
        self.schedule_after_cart(location.bucket, hour, is_finished);
        if let Some(OrderRepeat::Renews(expired)) = plan.repeat {
            let renewed = RecordAddress { bucket: location.bucket, slot: location.slot, sequence };
            self.finish_renewal(expired, renewed);
        }
        Some(InsertedHold { sequence, expires_at })
    }

    /// Stores a checked hold, and builds its answer.
    fn insert_hold(&mut self, place: PlaceRef<'_>, hashes: KeyHashes, plan: &PlacePlan) -> Answer {
        let Some(inserted) = self.insert_record(place, hashes, plan, None) else {
            return Answer::Refused(Refusal::NotOwner);
        };
        if self.context.unanswered {
            return Answer::Settled;
        }
        let InsertedHold { sequence, expires_at } = inserted;
        let location = plan.location;
        let Some(item) = self.items.get(&location.item) else { return Answer::Settled };
        let Some(bucket) = self.buckets.get(&location.bucket) else { return Answer::Settled };
        // Only the full view shows a hold's parts. A plain hold gets the short answer.
        if !plan.parts.borrowed().is_empty()
            && let Some(record) = bucket.record(location.slot, sequence)
        {
            let hold = self.view(item, bucket, location.slot, sequence, &record);
            return Answer::Hold { hold, replayed: false };
        }
        let id = self.id_of(bucket, location.slot, sequence, self.context.now.0);
        Answer::Placed(Placed { id, terms: self.hold_terms(item, location.region, expires_at) })
    }
}
