//! The view of a hold that callers see.

use serde::{Deserialize, Serialize};

use super::transitions::HoldRef;
use crate::holds::bucket::Bucket;
use crate::holds::collapse::ReferredHold;
use crate::holds::item::StoredItem;
use crate::holds::record::HoldRecord;
use crate::{HoldFacts, HoldId, ItemName, Ledger, SchemaVersion, UnixMs};

/// The state of a hold.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum HoldState {
    /// Units are set aside until the deadline.
    #[default]
    Held,
    /// Units are sold.
    Sold,
    /// Units were given back.
    Released,
    /// The deadline passed.
    Expired,
    /// All sold units came back.
    Returned,
    /// In the item's waiting list, without units.
    Waiting,
}

impl HoldState {
    /// Returns the name used in the API and in metrics.
    pub fn word(self) -> &'static str {
        match self {
            HoldState::Held => "held",
            HoldState::Sold => "sold",
            HoldState::Released => "released",
            HoldState::Expired => "expired",
            HoldState::Returned => "returned",
            HoldState::Waiting => "waiting",
        }
    }
}

/// A hold as its callers see it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HoldView {
    pub id: HoldId,
    /// The item's name.
    pub name: ItemName,
    /// The region's name.
    pub region: String,
    /// The buyer, when one was named.
    pub buyer: Option<String>,
    /// The state at ledger time. A hold is expired from its deadline on, swept or not.
    pub state: HoldState,
    /// Units requested at placement.
    pub quantity: u64,
    /// Units that are sold now (confirmed and not returned).
    pub sold: u64,
    /// Ledger time of the placement.
    pub placed_at: UnixMs,
    /// The deadline.
    pub expires_at: UnixMs,
    /// Ledger time of this answer.
    pub now: UnixMs,
    /// How many extensions are left.
    pub extends_left: u32,
    /// The log index of the last change.
    pub revision: u64,
    /// The placement's reference.
    pub reference: Option<String>,
    /// The `reference` of the confirm that sold the hold, or the `reason` of the release that ended
    /// it. Stored from schema version 4 on.
    pub note: Option<String>,
    /// `None` for an ordinary hold.
    pub facts: Option<Box<HoldFacts>>,
}

impl HoldView {
    /// Returns the first schema version whose nodes can read the view. See
    /// `format/positional/codec.rs`.
    pub(crate) fn since(&self) -> SchemaVersion {
        // Exhaustive, so that a new field must state its version here.
        let HoldView {
            id: _,
            name: _,
            region: _,
            buyer: _,
            state: _,
            quantity: _,
            sold: _,
            placed_at: _,
            expires_at: _,
            now: _,
            extends_left: _,
            revision: _,
            reference: _,
            note: _,
            facts,
        } = self;
        facts.as_ref().map_or(SchemaVersion::FIRST, |facts| facts.since())
    }

    /// Returns the units that have shipped.
    pub fn shipped(&self) -> u64 {
        self.facts.as_ref().map_or(0, |facts| facts.shipped)
    }

    /// Returns the shipped units that were returned.
    pub fn came_back(&self) -> u64 {
        self.facts.as_ref().map_or(0, |facts| facts.came_back)
    }

    /// Returns the shipped units that have not come back.
    pub fn with_buyer(&self) -> u64 {
        self.shipped().saturating_sub(self.came_back())
    }

    /// Returns the limit of [`HoldView::shipped`]: the sold units, and those that came back.
    pub fn shippable(&self) -> u64 {
        self.sold.saturating_add(self.came_back())
    }

    /// Returns the sold units that have not left.
    pub fn unshipped(&self) -> u64 {
        self.shippable().saturating_sub(self.shipped())
    }

    /// Returns false for a line that its order's shipment skips.
    pub fn ships(&self) -> bool {
        self.facts.as_ref().is_none_or(|facts| !facts.never_ships)
    }

    /// Returns the units that belong on a pick list.
    pub fn units_to_ship(&self) -> u64 {
        if self.ships() { self.unshipped() } else { 0 }
    }

    /// Returns the `unit_count` of an order with these lines (`shop/order/shipping.rs`).
    pub fn unit_count(lines: &[HoldView]) -> u64 {
        lines.iter().filter(|it| it.ships()).map(HoldView::shippable).fold(0, u64::saturating_add)
    }

    /// Returns the hold's latest successor.
    pub fn replaced_by(&self) -> Option<HoldId> {
        self.facts.as_ref()?.replaced_by
    }

    /// Returns whether the hold was sold, and its payment has bought a successor.
    pub fn is_exchanged(&self) -> bool {
        matches!(self.state, HoldState::Sold | HoldState::Returned) && self.replaced_by().is_some()
    }

    /// Returns whether the hold's payment may cover units that no return of it reaches: those of a
    /// successor, or the other lines of a lost cart, which a restore sells separately.
    pub fn pays_for_others(&self) -> bool {
        self.is_exchanged() || self.is_separate_sale()
    }

    /// Returns whether the hold joined a waiting list, and has got no units from it.
    pub fn lacks_offer(&self) -> bool {
        let wait = self.facts.as_ref().and_then(|facts| facts.wait);
        wait.is_some_and(|wait| wait.offered_at.is_none())
    }

    /// Adds the facts. A line shows its cart's latest deadline as its own.
    pub(crate) fn set_facts(&mut self, facts: HoldFacts) {
        if let Some(line) = facts.line {
            self.expires_at = line.latest;
            self.extends_left = 0;
        }
        self.facts = Some(Box::new(facts));
    }
}

impl Ledger {
    pub(crate) fn view(
        &self,
        item: &StoredItem,
        bucket: &Bucket,
        slot: u16,
        sequence: u64,
        record: &HoldRecord<'_>,
    ) -> Box<HoldView> {
        if self.context.unanswered {
            return Box::default();
        }
        self.build_view(item, bucket, slot, sequence, record)
    }

    /// Returns a hold's view for a rule. [`Ledger::view`] is empty on a replica without callers.
    pub(crate) fn full_view(&self, hold: &HoldRef<'_>) -> Box<HoldView> {
        self.build_view(hold.item, hold.bucket, hold.location.slot, hold.sequence, &hold.record)
    }

    fn build_view(
        &self,
        item: &StoredItem,
        bucket: &Bucket,
        slot: u16,
        sequence: u64,
        record: &HoldRecord<'_>,
    ) -> Box<HoldView> {
        let id = self.id_of(bucket, slot, sequence, record.placed_at);
        let region = item.region_name(bucket.region);
        let mut view = hold_view(id, item.record.name.clone(), &region, record, self.context.now);
        if !record.parts.is_empty() {
            view.set_facts(self.facts_of(bucket, record));
        }
        view
    }
}

/// Builds the view of a record. It needs no ledger, so events use it too.
pub(crate) fn hold_view(
    id: HoldId,
    name: ItemName,
    region: &str,
    record: &HoldRecord<'_>,
    now: UnixMs,
) -> Box<HoldView> {
    let extends_used = u32::from(record.extends_used);
    Box::new(HoldView {
        id,
        name,
        region: record.parts.get().map_or_else(|| region.to_owned(), |it: ReferredHold| it.name),
        buyer: record.buyer.map(str::to_owned),
        state: record.status_at(now.0).hold_state().unwrap_or(HoldState::Released),
        quantity: record.quantity,
        sold: record.sold,
        placed_at: UnixMs(record.placed_at),
        expires_at: UnixMs(record.expires_at),
        now,
        extends_left: record.rules.hold.extends_max.saturating_sub(extends_used),
        revision: record.revision,
        reference: record.reference.map(str::to_owned),
        note: record.note.map(str::to_owned),
        facts: None,
    })
}
