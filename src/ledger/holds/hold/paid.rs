//! Records a sale that a lost log had granted: a placement with the option `paid`.
//!
//! The key is checked first and the pause second, both when the entry is applied. The sale window,
//! the buyer's limit and the waiting list do not apply.
//!
//! | the key has | result |
//! |---|---|
//! | a sale | a replay |
//! | a held, waiting or expired hold | that hold is sold |
//! | a held cart | a replay; the caller confirms it |
//! | nothing | a new hold is sold; a cart or a line is only held |
//! | a hold that needs a substitute (`substitutes.rs`) | the same, under another key |
//! | a released hold, or a void | refused |
//!
//! An order is such a cart. The mode of its book does not matter: its new lines need paused items.
//!
//! A counted item of one bucket or one pool takes the units that it lacks as a deficit. An
//! unrecorded sale would let the next count, delivery or transfer put its units on sale again.

use super::grant::KeyLocation;
use super::replace::{Predecessor, ReturnedUnits, Successor};
use super::substitutes::is_paid_key;
use super::transitions::{HoldEffect, HoldRef};
use crate::holds::bucket::Bucket;
use crate::holds::item::StoredItem;
use crate::holds::item::lookup::first_bucket;
use crate::holds::pool::{PlannedUnits, PoolNeeds};
use crate::holds::record::cart_parts::CartPart;
use crate::holds::record::parts::OwnedParts;
use crate::holds::record::unit_ids::{UnitChoice, UnitIds};
use crate::holds::record::{HoldRecord, RecordStatus};
use crate::shop::cart::check_expanded;
use crate::shop::cart::line_check::{EarlierUnits, Exemptions, LineClaim};
use crate::validate::{Checked, check_retry, infeasible, invalid, refuse, require};
use crate::{
    Answer, BucketRef, Confirm, Demand, HoldId, HoldView, HoldWait, KeyScope, Ledger, Mode,
    Obstacle, OrderBook, PauseReason, Place, PlaceOptions, PlacePlan, PlaceRef, RecordAddress,
    Refusal, Rule, ScopeRef, validate,
};

/// The note of a recorded sale, and the key of the operations that record one. Stored data has it.
pub const PAID_NOTE: &str = "holdfast --sales";

/// The rule for the `units` of a lost sale in a hall.
pub(crate) const PAID_SEATS: &str = "is required: name the `seats` that the buyer has paid for";

pub(crate) struct PaidPlan {
    /// Its location has a sequence if an existing hold is sold.
    pub(crate) plan: PlacePlan,
    /// The placement as it is stored.
    place: Place,
    /// The hold that the placement is a substitute for.
    lapsed: Option<RecordAddress>,
}

/// A paid placement, and the holds that its key has already.
pub(crate) struct ResolvedSale<'a> {
    /// The placement as it is stored.
    pub(crate) place: Place,
    /// The existing hold that the placement sells or replays.
    known: Option<HoldRef<'a>>,
    /// The hold that the placement is a substitute for.
    lapsed: Option<RecordAddress>,
}

impl HoldRecord<'_> {
    /// Returns whether the record is a sale that may lack fields of its original placement.
    pub(crate) fn is_recorded_sale(&self) -> bool {
        self.confirmed > 0 && self.note == Some(PAID_NOTE)
    }
}

impl PlaceOptions {
    pub fn named_seats(&self) -> Option<&UnitIds> {
        if let Some(UnitChoice::Named(ids)) = &self.choice { Some(ids) } else { None }
    }
}

impl KeyScope {
    /// Returns the scope of an order with this buyer and key.
    pub fn in_book(&self) -> KeyScope {
        KeyScope { name: OrderBook::of(&self.name.tenant).owned(), region: None, ..self.clone() }
    }
}

impl HoldView {
    /// Returns whether `--sales` or `/sales` has sold the hold.
    pub fn is_recorded_sale(&self) -> bool {
        self.sells_lines() == Some(true) && self.note.as_deref() == Some(PAID_NOTE)
    }

    /// Returns whether the hold is a recorded sale that may be one line of a lost cart or order.
    pub fn is_separate_sale(&self) -> bool {
        self.is_recorded_sale() && self.requested_lines() == 0
    }

    /// As [`HoldView::paid_confirm`], but lets the shop's own order be found by `reference`.
    pub fn paid_confirm_as(&self, reference: Option<&str>) -> Confirm {
        let is_new =
            self.is_order() && self.note.is_none() && self.reference.as_deref() != reference;
        let reference = if is_new { reference.unwrap_or(PAID_NOTE) } else { PAID_NOTE };
        Confirm { reference: Some(reference.to_owned()), ..self.paid_confirm() }
    }

    /// Returns the confirm that sells all of a held hold or cart as a paid sale.
    pub fn paid_confirm(&self) -> Confirm {
        Confirm {
            hold: self.id,
            tenant: self.name.tenant.clone(),
            key: PAID_NOTE.to_owned(),
            quantity: None,
            reacquire: false,
            reference: Some(PAID_NOTE.to_owned()),
            units: None,
        }
    }
}

impl Ledger {
    #[inline(never)]
    pub(crate) fn plan_paid(&self, request: PlaceRef<'_>) -> Checked<PaidPlan> {
        validate::quantity("quantity", request.quantity)?;
        validate::reference("reference", request.reference)?;
        let ResolvedSale { place, known, lapsed } = self.resolve_paid(request)?;
        let plan = match known {
            Some(hold) => self.plan_known_sale(request, &hold)?,
            None => self.plan_lost_sale(place.borrowed())?,
        };
        Ok(PaidPlan { plan, place, lapsed })
    }

    /// Finds the holds of a paid placement, and decides the key and options that it is stored with.
    pub(crate) fn resolve_paid(&self, request: PlaceRef<'_>) -> Checked<ResolvedSale<'_>> {
        let request = self.in_expected_region(request);
        let found = self.locate(self.hashes(request.buyer, request.key), request.key_scope())?;
        let own = HoldRef::at(found);
        let mut place = request.owned();
        let mut lapsed = None;
        // The lapsed hold may be forgotten before its substitute.
        let mut known = self.substitute_for(request.key_scope(), request.quantity).or(own);
        if let Some(hold) = known.take_if(|hold| hold.needs_substitute(self.now().0)) {
            let Some(key) = self.unused_substitute_key(request.key_scope()) else {
                return self.ended(&hold);
            };
            // The shop finds the sale by its reference.
            let own_key = std::mem::replace(&mut place.key, key);
            let order_reference = if hold.order().is_some() { hold.record.reference } else { None };
            place.reference.get_or_insert(order_reference.map_or(own_key, str::to_owned));
            if hold.record.parts.has::<Predecessor>() {
                // The lapsed hold has made that replacement.
                place.options.replaces = None;
                place.options.returns = None;
            }
            lapsed = Some(hold.address());
        }
        place.options.wait_ms = None;
        place.options.confirm = false;
        self.fit_to_predecessor(request, &mut place);
        if let Some(sale) = known.filter(|it| it.record.is_recorded_sale()) {
            self.check_return_recorded(place.borrowed(), &[own.unwrap_or(sale), sale])?;
        } else if known.is_none() && is_paid_key(request.key) {
            // A dormant bucket would take this key for that of a substitute.
            self.admit_key(found, request.key_scope(), &request.options.referrals)?;
        }
        Ok(ResolvedSale { place, known, lapsed })
    }

    /// Adapts the stored form of a paid placement to the state in which its predecessor is now.
    fn fit_to_predecessor(&self, request: PlaceRef<'_>, place: &mut Place) {
        let options = &mut place.options;
        let Some(id) = options.predecessor() else { return };
        let Ok(old) = self.hold(&id, request.name.tenant) else {
            options.replaces = None;
            options.returns = None;
            return;
        };
        if request.order().is_some() && place.reference.is_none() {
            place.reference = old.record.reference.map(str::to_owned);
        }
        let gives_way = matches!(
            old.record.status,
            RecordStatus::Held | RecordStatus::Expired | RecordStatus::Sold
        );
        if !gives_way {
            options.replaces = None;
            options.returns = None;
            return;
        }
        if !self.follows(Rule::PaidExchangeMayFollowShipment) {
            return;
        }
        // A file of sales does not say whether the units had shipped.
        if let Some(returned) = &mut options.returns
            && returned.quantity > old.record.unshipped()
        {
            returned.after_shipment = true;
        }
    }

    fn plan_known_sale(&self, place: PlaceRef<'_>, hold: &HoldRef<'_>) -> Checked<PlacePlan> {
        let record = &hold.record;
        let now = self.now().0;
        let status = record.status_at(now);
        let role = place.options.cart.as_deref();
        if status == RecordStatus::Voided {
            return refuse(Refusal::KeyVoided);
        }
        if status == RecordStatus::Released {
            return self.ended(hold);
        }
        let is_sold = record.confirmed > 0;
        if record.parts.has::<CartPart>() || record.is_line() {
            if !is_sold && record.note != Some(PAID_NOTE) && hold.order().is_none() {
                check_paused(hold.item)?;
            }
            if record.is_gathering(now) {
                record.check_same_lines(role)?;
            }
            return self.already_done(hold);
        }
        check_retry((place.quantity > record.quantity).then_some("quantity"))?;
        let mut named = None;
        if let Some(ids) = place.options.named_seats() {
            let (bits, _) = hold.unit_bits(ids, place.quantity)?;
            named = Some(bits);
        }
        if is_sold {
            return self.already_done(hold);
        }
        record.check_same_lines(role)?;
        check_paused(hold.item)?;
        let parts = hold.sell_units(place.quantity, named, now)?;
        let units = if status == RecordStatus::Held { 0 } else { place.quantity };
        let demand = self.paid_demand(hold.location, hold.item, hold.bucket, units)?;
        let mut plan = PlacePlan::new(hold.location, demand);
        plan.parts = parts.unwrap_or_default();
        // An item with named units has no waiting list.
        if let Some(mut wait) = record.parts.get::<HoldWait>() {
            wait.offered_at.get_or_insert(now);
            plan.parts = record.parts.with(&wait);
        }
        Ok(plan)
    }

    fn plan_lost_sale(&self, place: PlaceRef<'_>) -> Checked<PlacePlan> {
        let found = self.locate_placement(self.hashes(place.buyer, place.key), place)?;
        let (location, item, bucket) = found;
        self.check_cart_role(place, location, item)?;
        if let Some(order) = place.order() {
            order.check_form()?;
            check_expanded(place, item.settings().parts(), bucket)?;
            let demand = self.paid_demand(location, item, bucket, place.quantity)?;
            let mut plan = PlacePlan::new(location, demand);
            if let Some(role) = &place.options.cart {
                self.plan_cart_role(place, role, item, &mut plan)?;
            }
            return Ok(plan);
        }
        check_paused(item)?;
        require(
            place.options.named_seats().is_some() || bucket.hall.is_none(),
            "units",
            PAID_SEATS,
        )?;
        match place.options.predecessor() {
            Some(predecessor) => self.plan_replacement(place, predecessor, found),
            None => self.check_line(
                LineClaim::New(place, None),
                EarlierUnits::NONE,
                None,
                &|_| PlannedUnits::default(),
                Exemptions::RecordedSale,
            ),
        }
    }

    /// Checks that a bucket can give units to a paid sale, if need be as a deficit.
    pub(crate) fn paid_demand(
        &self,
        location: KeyLocation,
        item: &StoredItem,
        bucket: &Bucket,
        quantity: u64,
    ) -> Checked<Demand> {
        let planned = PlannedUnits::only(bucket.key, quantity);
        let free = self.check_paid_stock(location, item, bucket, &planned)?;
        Ok(Demand { bucket: Some(location.bucket), quantity, free, buyer: None })
    }

    /// As [`Ledger::paid_demand`], for a line of a command with these `planned` units. Returns
    /// [`Demand::free`].
    pub(crate) fn check_paid_stock(
        &self,
        location: KeyLocation,
        item: &StoredItem,
        bucket: &Bucket,
        planned: &dyn Fn(BucketRef) -> PlannedUnits,
    ) -> Checked<u64> {
        let quantity = planned(bucket.key).needed();
        let allows_deficit = self.allows_deficit(item, bucket);
        // A deficit would take the units that other floors keep.
        if bucket.is_pooled && (!allows_deficit || self.is_kept_from(bucket, planned)) {
            return self.check_pool(bucket, planned);
        }
        if !allows_deficit {
            return self.check_stock(location, bucket, quantity);
        }
        let shelf = self.shelf_view(bucket);
        let missing = quantity.saturating_sub(shelf.available());
        if !shelf.has_room_for_deficit(missing) {
            return infeasible("quantity", Obstacle::LargestTotal);
        }
        Ok(u64::MAX)
    }

    fn allows_deficit(&self, item: &StoredItem, bucket: &Bucket) -> bool {
        let Some(home) = &item.record.home else { return false };
        if home.lowering.is_some() || bucket.hall.is_some() {
            return false;
        }
        if !self.follows(Rule::UntrackedItemMayHaveDeficit) && !bucket.is_tracked() {
            return false;
        }
        let sells_for_all = item.is_collapsed() && !item.is_dormant(bucket.key);
        item.has_only(bucket) || sells_for_all || bucket.is_pooled
    }

    #[inline(never)]
    pub(crate) fn place_paid(&mut self, request: PlaceRef<'_>) -> Answer {
        let PaidPlan { plan, place, lapsed } = match self.plan_paid(request) {
            Ok(checked) => checked,
            Err(answer) => return *answer,
        };
        let place = place.borrowed();
        let hashes = self.hashes(place.buyer, place.key);
        let is_whole = !plan.lines.is_empty();
        if !is_whole {
            self.provide_units(&plan);
        } else if let refused @ Answer::Refused(_) = self.place_whole(place, hashes) {
            return refused;
        }
        let slot = plan.location.slot;
        let mut parts = None;
        let sequence = if let Some(sequence) = plan.location.sequence {
            // A new record is made with its parts. An existing one gets them with the sale.
            if !plan.parts.borrowed().is_empty() {
                parts = Some(&plan.parts);
            }
            sequence
        } else {
            if !is_whole {
                self.apply_plan(place, hashes, &plan);
            }
            let Ok(Some(placed)) = self.hold_of_key(place.key_scope()) else {
                return Answer::Refused(Refusal::NotOwner);
            };
            placed.sequence
        };
        let sale = RecordAddress { bucket: plan.location.bucket, slot, sequence };
        let note = self.follows(Rule::NotesAreStored).then_some(PAID_NOTE);
        let Some(bucket) = self.buckets.get_mut(&sale.bucket) else {
            return Answer::Refused(Refusal::NotOwner);
        };
        let revision = self.context.index.0;
        bucket.update_with(slot, sequence, note, parts, &mut self.context, |record| {
            if place.options.cart.is_none() {
                HoldEffect::Confirm { units: place.quantity }.on(record);
                record.revision = revision;
            }
        });
        if let Some(lapsed) = lapsed
            && self.follows(Rule::PredecessorNamesSuccessor)
        {
            let parts = self.parts_naming_substitute(lapsed, sale);
            self.set_parts(lapsed, parts.as_ref());
        }
        match self.view_at(sale) {
            Some(hold) => Answer::Hold { hold, replayed: false },
            None => Answer::Settled,
        }
    }

    /// Returns the parts of a lapsed hold, with a substitute that is placed now as its successor.
    fn parts_naming_substitute(
        &self,
        lapsed: RecordAddress,
        substitute: RecordAddress,
    ) -> Option<OwnedParts> {
        let bucket = self.buckets.get(&substitute.bucket)?;
        let id = self.id_of(bucket, substitute.slot, substitute.sequence, self.now().0);
        Some(self.hold_at(lapsed)?.record.parts.with(&Successor(id)))
    }

    /// Takes as a deficit the units that a paid order lacks in its buckets, which must be swept.
    pub(crate) fn cover_needs(&mut self, needs: impl Iterator<Item = (BucketRef, u64)>) {
        let mut of_pools = PoolNeeds::default();
        for (key, units) in needs {
            let Some(bucket) = self.buckets.get(&key) else { continue };
            if bucket.is_pooled {
                of_pools.note(key, units);
            } else if bucket.hall.is_none() {
                self.cover_need(key, units);
            }
        }
        for (item, units) in of_pools.by_item() {
            self.cover_need(first_bucket(item), units);
        }
    }

    /// Takes a deficit, so that the shelf of a bucket has `units` available.
    fn cover_need(&mut self, key: BucketRef, units: u64) {
        let Some(bucket) = self.buckets.get(&key) else { return };
        let missing = units.saturating_sub(self.shelf_view(bucket).available());
        self.take_deficit(key.item_ref(), missing);
    }

    /// Answers the retry of a one-command order whose lines a restore has sold separately.
    /// `service/carts/paid_orders.rs` does the same for an order that is placed in steps.
    pub(crate) fn check_not_split(&self, order: PlaceRef<'_>) -> Checked<()> {
        if !self.is_recovered() || order.order().is_none() || order.options.paid {
            return Ok(());
        }
        let lines = order.whole_lines().iter();
        let scopes = lines.flat_map(|line| line.scopes(order.name.tenant, order.buyer));
        let mut sales = Vec::new();
        for scope in scopes {
            // Before this rule, sales were looked for only in the default region.
            let region =
                if self.follows(Rule::RegionOnHomeShardIsLocal) { scope.region } else { None };
            let scope = ScopeRef { key: order.key, region, ..scope };
            if let Ok(Some(hold)) = self.hold_of_key(scope)
                && self.full_view(&hold).is_separate_sale()
            {
                sales.push(hold);
            }
        }
        let Some(first) = sales.first() else { return Ok(()) };
        self.check_return_recorded(order, &sales)?;
        self.ended(first)
    }

    /// Refuses the repeat of an exchange whose key was recorded as a plain sale, in `records`.
    /// The usual answer would tell the shop that the old units came back.
    pub(crate) fn check_return_recorded(
        &self,
        place: PlaceRef<'_>,
        records: &[HoldRef<'_>],
    ) -> Checked<()> {
        let Some(ReturnedUnits { hold, quantity, .. }) = place.options.returns.as_deref() else {
            return Ok(());
        };
        if records.iter().any(|it| it.record.has_returned_units())
            || self.has_given_back(hold, place.name.tenant, *quantity)
        {
            return Ok(());
        }
        let rule = format!(
            "is missing from the sale that was recorded for this key. The new units are sold, so \
             do not refund them. Return {quantity} of hold {hold}, or of the sale that was \
             recorded in its place"
        );
        invalid("returns", &rule)
    }

    /// Returns whether at least this many units of a sale on this shard came back.
    pub(crate) fn has_given_back(&self, hold: &HoldId, tenant: &str, units: u64) -> bool {
        self.hold(hold, tenant)
            .is_ok_and(|it| it.record.confirmed.saturating_sub(it.record.sold) >= units)
    }

    /// Makes the plan's units available. Due holds are swept first, the sale's own included, so
    /// that their units count once.
    fn provide_units(&mut self, plan: &PlacePlan) {
        let PlacePlan { location, demand, parts, .. } = plan;
        let Ledger { buckets, context, .. } = self;
        let Some(bucket) = buckets.get_mut(&location.bucket) else { return };
        if let Some(sequence) = location.sequence
            && bucket.record(location.slot, sequence).is_some_and(|it| it.is_due(context.now.0))
        {
            bucket.sweep(location.slot, sequence, context);
        }
        bucket.reclaim_units(parts.borrowed(), context);
        bucket.reclaim(demand.quantity, context);
        if !location.is_pooled {
            return self.cover_need(location.bucket, demand.quantity);
        }
        self.sweep_pool(location.item, demand.quantity);
        self.cover_need(location.bucket, demand.quantity);
        self.borrow(location.bucket, demand.quantity);
    }
}

/// Refuses unless an operator has paused or cancelled the item. On sale, others could have bought
/// the units.
pub(crate) fn check_paused(item: &StoredItem) -> Checked<()> {
    if item.record.invariant_broken {
        return refuse(Refusal::ItemPaused { reason: PauseReason::Invariant });
    }
    match item.record.mode {
        Mode::Paused => Ok(()),
        Mode::Open => invalid("item", "must be paused while a paid sale is recorded"),
        Mode::Closed if item.is_cancelled() => Ok(()),
        Mode::Closed => refuse(Refusal::ItemClosed),
    }
}
