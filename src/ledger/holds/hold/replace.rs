//! Replacements: a placement that gives back units of an older hold in the same command.
//!
//! The older hold is the *predecessor*, and the new one its *successor*. Both lie in one bucket.
//! Everything is checked before either changes, and waiting lists are served only after both have.
//!
//! | predecessor | gives back | the successor's life |
//! |---|---|---|
//! | held, in `replaces` | all its units | continues the predecessor's |
//! | expired, in `replaces` | nothing: its units are free already | starts now |
//! | sold, in `returns` | the units named | starts now |
//!
//! The predecessor gets no receipt. The successor is the receipt for both halves. The successor
//! of a cart or a line is outside that cart.

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::grant::{KeyLocation, LocatedKey};
use super::paid::check_paused;
use super::transitions::{HoldEffect, HoldRef};
use crate::format::page::tagged::is_default;
use crate::holds::bucket::Bucket;
use crate::holds::item::StoredItem;
use crate::holds::record::cart_parts::{CartPart, LinePart, ReturnTotals};
use crate::holds::record::parts::{OwnedParts, PartTag, RecordPart};
use crate::holds::record::unit_ids::UnitIds;
use crate::holds::record::{HoldRecord, RecordStatus};
use crate::validate::{self, Checked, check_retry, infeasible, refuse, require};
use crate::{
    Answer, Demand, HoldId, HoldRules, Ledger, Obstacle, PlaceOptions, PlacePlan, PlaceRef,
    RecordAddress, Refusal, ReturnOptions, Rule,
};

/// The sold units that a placement gives back.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReturnedUnits {
    pub hold: HoldId,
    pub quantity: u64,
    /// The units by name. `quantity` must be their number.
    pub units: Option<UnitIds>,
    /// Whether the units stay off sale, so that the successor needs others.
    #[serde(default, skip_serializing_if = "is_default")]
    pub write_off: bool,
    /// Whether the units have shipped.
    #[serde(default, skip_serializing_if = "is_default")]
    pub after_shipment: bool,
    /// Whether the caller has not said if the successor is sold at once. Retries may differ in it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub lacks_confirm: bool,
}

impl ReturnedUnits {
    pub(crate) fn options(&self) -> ReturnOptions {
        let ReturnedUnits { write_off, after_shipment, .. } = *self;
        ReturnOptions { write_off, after_shipment, lines: false }
    }

    /// Returns [`Predecessor::request`]. The order of the names does not matter.
    fn fingerprint(&self, confirm: bool) -> u64 {
        let names = self.units.as_ref().map_or_default(UnitIds::sorted);
        let hash = xxh3_64_with_seed(names.join("\n").as_bytes(), self.quantity);
        let options = [self.write_off, self.after_shipment, confirm].map(u8::from);
        if options == [0, 0, 0] {
            // Records that are older than these options have this hash.
            return hash.max(1);
        }
        xxh3_64_with_seed(&options, hash).max(1)
    }
}

/// The reason why a hold can have no such successor.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplaceObstacle {
    /// `replaces` names a sold hold.
    Sold,
    /// `returns` names a held or expired hold.
    NotSold,
    /// The hold was released, returned or replaced.
    Ended,
    Waiting,
    /// The hold is a bundle or a part, or a cart or a line whose sale is not exchanged.
    InCart,
    OtherItem,
    /// The successor is for another region, or for a buyer whom another bucket may own.
    OtherBucket,
}

impl ReplaceObstacle {
    /// Returns the `reason` of the problem.
    pub fn word(self) -> &'static str {
        match self {
            ReplaceObstacle::Sold => "sold",
            ReplaceObstacle::NotSold => "not-sold",
            ReplaceObstacle::Ended => "ended",
            ReplaceObstacle::Waiting => "waiting",
            ReplaceObstacle::InCart => "in-cart",
            ReplaceObstacle::OtherItem => "other-item",
            ReplaceObstacle::OtherBucket => "other-bucket",
        }
    }

    fn refuse<T>(self, hold: HoldId) -> Checked<T> {
        refuse(Refusal::NotReplaceable { hold, obstacle: self })
    }
}

/// The record part of a successor.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Predecessor {
    pub(crate) hold: HoldId,
    /// The ledger time from which the successor's lifetime counts.
    pub(crate) held_since: u64,
    /// A hash of `returns`, for comparison with a retry; zero for `replaces`.
    request: u64,
}

impl HoldRecord<'_> {
    /// Returns whether the record is the receipt of a placement with `returns`.
    pub(crate) fn has_returned_units(&self) -> bool {
        self.parts.get::<Predecessor>().is_some_and(Predecessor::is_returned)
    }
}

impl Predecessor {
    pub(crate) fn new(hold: HoldId, held_since: u64, options: &PlaceOptions) -> Predecessor {
        let request = options.returns.as_ref().map_or(0, |it| it.fingerprint(options.confirm));
        Predecessor { hold, held_since, request }
    }

    /// Returns whether the placement has named the hold in `returns`, not in `replaces`.
    fn is_returned(self) -> bool {
        self.request != 0
    }
}

impl RecordPart for Predecessor {
    const TAG: PartTag = PartTag::Predecessor;
}

/// The record part of a predecessor: its latest successor.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Successor(pub(crate) HoldId);

impl RecordPart for Successor {
    const TAG: PartTag = PartTag::Successor;
}

/// The rules and used extensions that a successor takes over from a held predecessor.
#[derive(Debug, Clone, Copy)]
struct HoldBudget {
    rules: HoldRules,
    extends_used: u16,
}

/// The planned change of a predecessor.
#[derive(Debug, Clone)]
pub(crate) struct Succession {
    pub(crate) at: RecordAddress,
    effect: HoldEffect,
    /// Replaces the predecessor's parts.
    pub(crate) parts: Option<OwnedParts>,
    /// `None` unless the predecessor is still held.
    budget: Option<HoldBudget>,
}

impl Succession {
    pub(crate) fn pass_budget_to(&self, successor: &mut HoldRecord<'_>) {
        if let Some(budget) = self.budget {
            successor.rules.hold = budget.rules;
            successor.extends_used = budget.extends_used;
        }
    }
}

/// The units that a placement would give back.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct GivenBack {
    pub units: u64,
    /// Whether the successor is for the buyer who has them.
    pub is_own: bool,
    /// Whether they are sold or blocked, so that no other request could ever get them.
    pub is_off_sale: bool,
}

impl HoldRecord<'_> {
    /// Refuses a retry that gives back other units than the first request.
    pub(crate) fn check_same_predecessor(&self, options: &PlaceOptions) -> Checked<()> {
        let known = self.parts.get::<Predecessor>();
        let known_return = known.filter(|it| it.is_returned());
        let is_same_return = match (&options.returns, known_return) {
            (Some(returned), Some(first)) => {
                returned.hold == first.hold
                    && returned.fingerprint(options.confirm) == first.request
            }
            (None, None) => true,
            (Some(_), None) | (None, Some(_)) => false,
        };
        check_retry((!is_same_return).then_some("returns"))?;
        let replaced = known.filter(|it| !it.is_returned()).map(|it| it.hold);
        check_retry((options.replaces != replaced).then_some("replaces"))
    }
}

impl Ledger {
    /// Plans a placement under a new key that names the predecessor `id`.
    #[inline(never)]
    pub(crate) fn plan_replacement(
        &self,
        place: PlaceRef<'_>,
        id: HoldId,
        found: LocatedKey<'_>,
    ) -> Checked<PlacePlan> {
        let (location, item, bucket) = found;
        let options = place.options;
        let now = self.context.now.0;
        let is_plain = options.cart.is_none() && options.wait_ms.is_none();
        if is_plain && self.is_lost_predecessor(options, location.bucket) {
            return self.plan_without_predecessor(place, id);
        }
        let old = self.predecessor(place, id, location)?;
        let is_alone = options.replaces.is_none() || options.returns.is_none();
        require(is_alone, "returns", "cannot be combined with `replaces`")?;
        require(options.wait_ms.is_none(), "wait_ms", "cannot be used in a replacement")?;
        require(options.cart.is_none(), "lines", "cannot be used in a replacement")?;
        let succession = match options.returns.as_deref() {
            Some(returned) => self.plan_return_half(&old, returned)?,
            None => self.plan_release_half(&old, id)?,
        };
        let credit = self.credit(&old, options);
        let seats = old.exchange_units(place, credit, succession.parts.as_ref())?;
        let extra = place.quantity.saturating_sub(credit);
        if options.paid {
            check_paused(item)?;
        } else {
            let takes_more = seats.as_ref().map_or(extra > 0, |seats| seats.takes_others());
            self.check_successor_mode(item, location, takes_more)?;
        }
        let mut plan = PlacePlan::new(location, Demand::default());
        if let Some(seats) = seats {
            plan.parts = seats.into_parts(bucket, now)?;
        }
        let counted = units_against_limit(place, &old.record, extra);
        let is_limited = counted > 0 && !options.paid;
        let limit = if is_limited { item.rules.limit } else { None };
        let buyer = self.check_allowance(location, bucket, place.buyer, limit, counted)?;
        let free = if extra == 0 {
            0
        } else if options.paid {
            self.paid_demand(location, item, bucket, extra)?.free
        } else {
            self.check_extra_stock(location, bucket, extra)?
        };
        plan.demand = Demand { bucket: Some(location.bucket), quantity: extra, free, buyer };
        let is_live = succession.budget.is_some();
        plan.expires_at = is_live.then_some(old.record.expires_at);
        let held_since = if is_live { old.record.held_since() } else { now };
        plan.parts.set(&Predecessor::new(id, held_since, options));
        plan.succession = Some(Box::new(succession));
        Ok(plan)
    }

    /// Plans a plain placement that only remembers its lost predecessor, to recognise a retry.
    fn plan_without_predecessor(&self, place: PlaceRef<'_>, lost: HoldId) -> Checked<PlacePlan> {
        let options = &PlaceOptions { replaces: None, ..place.options.clone() };
        let hashes = self.hashes(place.buyer, place.key);
        let mut plan = self.check_place(PlaceRef { options, ..place }, hashes)?;
        plan.parts.set(&Predecessor::new(lost, self.context.now.0, place.options));
        Ok(plan)
    }

    /// A closed sale lets a successor keep units, but not take more. A pause stops both.
    pub(crate) fn check_successor_mode(
        &self,
        item: &StoredItem,
        location: KeyLocation,
        takes_more: bool,
    ) -> Checked<()> {
        if !takes_more {
            return self.check_not_paused(item);
        }
        self.check_on_sale(item, location.region)?;
        self.check_sale_window(item)
    }

    /// Finds the predecessor in the placement's own bucket. Never answers `NotOwner`, which would
    /// route the placement again.
    fn predecessor(
        &self,
        place: PlaceRef<'_>,
        id: HoldId,
        location: KeyLocation,
    ) -> Checked<HoldRef<'_>> {
        if id.item_ref() != location.item {
            // Only the hold's own shard knows its tenant. See `service/reads/predecessor.rs`.
            return match self.hold(&id, place.name.tenant) {
                Ok(_) => ReplaceObstacle::OtherItem.refuse(id),
                Err(_) => refuse(Refusal::HoldNotFound),
            };
        }
        if id.bucket != location.bucket.bucket && self.has_tag(&id) {
            return ReplaceObstacle::OtherBucket.refuse(id);
        }
        let old = self.hold(&id, place.name.tenant)?;
        // Two buyers may share a bucket by chance. A shop must not come to rely on that.
        let is_spread = old.bucket.place.buckets > 1 && !old.item.is_collapsed();
        let is_same_buyer = place.buyer.is_some() && place.buyer == old.record.buyer;
        if is_spread && !is_same_buyer {
            return ReplaceObstacle::OtherBucket.refuse(id);
        }
        if old.location.region != location.region {
            return ReplaceObstacle::OtherBucket.refuse(id);
        }
        let parts = old.record.parts;
        let is_in_cart = parts.has::<CartPart>() || parts.has::<LinePart>();
        if is_in_cart && !self.may_leave_cart(&old.record, place.options) {
            return ReplaceObstacle::InCart.refuse(id);
        }
        // An expired hold may be older than its item's `includes`. Its successor would lack parts.
        if old.item.is_bundle() {
            return ReplaceObstacle::InCart.refuse(id);
        }
        Ok(old)
    }

    /// Returns whether a cart or a line may have a successor: only in the exchange of its sale.
    fn may_leave_cart(&self, old: &HoldRecord<'_>, options: &PlaceOptions) -> bool {
        if !self.follows(Rule::CartMayBeExchanged) {
            return false;
        }
        let is_exchange = options.returns.is_some() && old.confirmed > 0;
        is_exchange && !old.is_bundled()
    }

    pub(crate) fn plan_release_half(&self, old: &HoldRef<'_>, id: HoldId) -> Checked<Succession> {
        let record = &old.record;
        let (effect, budget) = match record.status_at(self.context.now.0) {
            RecordStatus::Held => {
                let budget =
                    HoldBudget { rules: record.rules.hold, extends_used: record.extends_used };
                (HoldEffect::Release, Some(budget))
            }
            // The release is final, so a late `reacquire` cannot sell both holds.
            RecordStatus::Expired => (HoldEffect::Release, None),
            RecordStatus::Sold => return ReplaceObstacle::Sold.refuse(id),
            RecordStatus::Waiting => return ReplaceObstacle::Waiting.refuse(id),
            RecordStatus::Released | RecordStatus::Returned | RecordStatus::Voided => {
                return ReplaceObstacle::Ended.refuse(id);
            }
        };
        Ok(Succession { at: old.address(), effect, parts: None, budget })
    }

    pub(crate) fn plan_return_half(
        &self,
        old: &HoldRef<'_>,
        returned: &ReturnedUnits,
    ) -> Checked<Succession> {
        let record = &old.record;
        let id = returned.hold;
        let units = returned.quantity;
        validate::quantity("returns.quantity", units)?;
        match record.status_at(self.context.now.0) {
            RecordStatus::Sold => {}
            RecordStatus::Held | RecordStatus::Expired => {
                return ReplaceObstacle::NotSold.refuse(id);
            }
            RecordStatus::Waiting => return ReplaceObstacle::Waiting.refuse(id),
            RecordStatus::Released | RecordStatus::Returned | RecordStatus::Voided => {
                return ReplaceObstacle::Ended.refuse(id);
            }
        }
        let mut named = None;
        if let Some(ids) = &returned.units {
            let (bits, _) = old.unit_bits(ids, units).map_err(within_returns)?;
            named = Some(bits);
        }
        if named.is_none() && units > record.sold {
            return infeasible("returns.quantity", Obstacle::Sold(record.sold));
        }
        let seats = old.return_units(units, named).map_err(within_returns)?;
        self.check_returnable(old, units, returned.options()).map_err(within_returns)?;
        let totals = ReturnTotals::of(units, returned.write_off);
        let mut parts = self.parts_after_return(old, seats, totals, returned.options());
        let is_counted = self.follows(Rule::ExchangeCountsUnits) && record.is_line();
        if is_counted && let Some(total) = record.exchanged_with(units) {
            record.parts.amend(&mut parts, &total);
        }
        let effect = HoldEffect::Return { units };
        Ok(Succession { at: old.address(), effect, parts, budget: None })
    }

    /// Returns the units that the predecessor gives back. A due hold's units count as free
    /// already, and must not count twice.
    fn credit(&self, old: &HoldRef<'_>, options: &PlaceOptions) -> u64 {
        match (old.record.status_at(self.context.now.0), &options.returns) {
            (RecordStatus::Held, None) => old.record.quantity,
            (RecordStatus::Sold, Some(returned)) if !returned.write_off => {
                returned.quantity.min(old.record.sold)
            }
            (_, None | Some(_)) => 0,
        }
    }

    /// Checks the units that the successor needs beyond those given back. Returns the free units.
    pub(crate) fn check_extra_stock(
        &self,
        at: KeyLocation,
        bucket: &Bucket,
        extra: u64,
    ) -> Checked<u64> {
        self.check_not_promised(bucket)?;
        self.check_stock(at, bucket, extra)
    }

    /// Applies a replacement. `insert` adds the successor as the next record of `slot`.
    pub(crate) fn replace(
        &mut self,
        succession: &Succession,
        options: &PlaceOptions,
        slot: u16,
        insert: impl FnOnce(&mut Ledger) -> Answer,
    ) -> Answer {
        let Some(bucket) = self.buckets.get(&succession.at.bucket) else {
            return Answer::Refused(Refusal::NotOwner);
        };
        let sequence = bucket.holds.slots.next_sequence(slot);
        let successor = self.id_of(bucket, slot, sequence, self.now().0);
        let returned = options.returns.as_ref().map(|it| it.options()).unwrap_or_default();
        self.take_back(succession.at, returned, |ledger| {
            ledger.end_predecessor(succession, successor);
            let held = insert(ledger);
            if options.confirm {
                ledger.sell_at(RecordAddress { bucket: succession.at.bucket, slot, sequence })
            } else {
                held
            }
        })
    }

    pub(crate) fn end_predecessor(&mut self, succession: &Succession, successor: HoldId) {
        let Succession { at, effect, parts, .. } = succession;
        let RecordAddress { slot, sequence, .. } = *at;
        let mut parts = parts.clone();
        let names_successor = self.follows(Rule::PredecessorNamesSuccessor);
        let Ledger { buckets, context, .. } = self;
        let Some(bucket) = buckets.get_mut(&at.bucket) else { return };
        if names_successor && let Some(record) = bucket.record(slot, sequence) {
            record.parts.amend(&mut parts, &Successor(successor));
        }
        if bucket.record(slot, sequence).is_some_and(|record| record.is_due(context.now.0)) {
            bucket.sweep(slot, sequence, context);
        }
        let revision = context.index.0;
        bucket.update_with(slot, sequence, None, parts.as_ref(), context, |record| {
            if effect.on(record) {
                record.revision = revision;
            }
        });
    }

    /// Returns what a placement would give back now: nothing, unless it is a valid replacement.
    pub fn given_back(&self, place: PlaceRef<'_>) -> GivenBack {
        let Some(id) = place.options.predecessor() else { return GivenBack::default() };
        let Ok(old) = self.hold(&id, place.name.tenant) else { return GivenBack::default() };
        if old.item.record.name.borrowed() != place.name {
            return GivenBack::default();
        }
        GivenBack {
            units: self.credit(&old, place.options),
            is_own: place.buyer.is_some() && place.buyer == old.record.buyer,
            is_off_sale: old.record.status == RecordStatus::Sold || old.has_blocked_unit(),
        }
    }
}

/// Returns the units that a successor adds to its buyer's count. `extra` are those that it takes
/// from the stock.
fn units_against_limit(place: PlaceRef<'_>, old: &HoldRecord<'_>, extra: u64) -> u64 {
    if place.buyer != old.buyer {
        return place.quantity;
    }
    // Units that are written off return to no stock, but they do leave the buyer's count.
    let growth = match &place.options.returns {
        Some(returned) => place.quantity.saturating_sub(returned.quantity),
        None => extra,
    };
    // Before `Rule::LimitNeedsBuyer`, a hold without a buyer is limited by its own quantity.
    if place.buyer.is_none() && growth > 0 {
        return place.quantity;
    }
    growth
}

/// Restates the refusal of a return as one of the placement's `returns`.
fn within_returns(mut answer: Box<Answer>) -> Box<Answer> {
    if let Answer::Refused(Refusal::Invalid { field, .. }) = &mut *answer {
        *field = if field == "key" { "returns".to_owned() } else { format!("returns.{field}") };
    }
    answer
}
