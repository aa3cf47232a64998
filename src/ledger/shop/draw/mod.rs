//! Draws: the order in which buyers are admitted to a sale.
//!
//! The source is a setting of the item, so every copy knows that there is a draw. The value and the
//! mark are on the home shard only. The ledger stores them, and `shard/admission.rs` enforces them.

mod mark;
mod number;
mod pages;

use serde::{Deserialize, Serialize};

pub(crate) use self::mark::DrawMark;
pub use self::mark::RAISE_EVERY_MS;
pub use self::number::{DrawKey, NUMBER_RANGE, Numbering};
pub(crate) use self::pages::DrawPages;
use self::pages::StoredDraw;
use crate::holds::bucket::Bucket;
use crate::holds::item::StoredItem;
use crate::holds::record::RecordStatus;
use crate::holds::slot::HoldSlot;
use crate::validate::{Checked, infeasible, require};
use crate::{Definition, ItemRef, Ledger, Mode, NameRef, Obstacle, Rule, ShardId, UnixMs};

/// The longest source and the longest value, in bytes.
pub const DRAW_TEXT_BYTES_MAX: usize = 256;

/// The setting that gives an item a draw.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrawRules {
    /// Names the public random value in advance.
    pub source: String,
}

/// The stock of an item, or of its buckets on some shards.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DrawStock {
    /// Omits blocked units and those about to be removed. Zero unless the home shard is included.
    total: u64,
    held: u64,
    sold: u64,
}

impl DrawStock {
    pub fn plus(self, other: DrawStock) -> DrawStock {
        DrawStock {
            total: self.total.saturating_add(other.total),
            held: self.held.saturating_add(other.held),
            sold: self.sold.saturating_add(other.sold),
        }
    }

    pub fn taken(self) -> u64 {
        self.held.saturating_add(self.sold)
    }

    /// Returns the units that are neither held nor sold, including those in transit.
    pub fn free(self) -> u64 {
        self.total.saturating_sub(self.taken())
    }

    pub fn is_all_sold(self) -> bool {
        self.sold >= self.total
    }
}

/// An item's draw on one shard. On a copy it has no value, and its mark is 0.
#[derive(Clone, Copy)]
pub struct DrawRef<'a> {
    pub item: ItemRef,
    pub source: &'a str,
    ledger: &'a Ledger,
    stored: &'a StoredItem,
    drawn: Option<&'a StoredDraw>,
}

impl<'a> DrawRef<'a> {
    /// Returns the key. It is valid only on the home shard.
    pub fn key(self) -> DrawKey {
        let secret = &self.ledger.context.settings.tag_key;
        DrawKey::derive(secret, self.item, self.stored.record.created_at)
    }

    pub fn value(self) -> Option<&'a str> {
        Some(&self.drawn?.page.get().value)
    }

    /// Returns a buyer's number, once the value is drawn.
    pub fn number(self, buyer: &str) -> Option<u64> {
        Some(self.drawn?.numbering.of(buyer))
    }

    pub fn mark(self) -> DrawMark {
        let opens_at = self.stored.opening(&self.ledger.context).unwrap_or_default();
        self.drawn.map(|drawn| drawn.page.get().mark).unwrap_or_default().not_before(opens_at)
    }

    /// Returns the stock on this shard.
    pub fn stock_here(self) -> DrawStock {
        let total = self.stored.record.home.as_ref().map_or(0, |home| home.total);
        let buckets = self.ledger.buckets_of(self.item);
        let now = self.ledger.now().0;
        buckets.fold(DrawStock { total, held: 0, sold: 0 }, |sum, bucket| DrawStock {
            total: sum.total.saturating_sub(bucket.earmarked(now)),
            held: sum.held.saturating_add(bucket.live(now)),
            sold: sum.sold.saturating_add(bucket.stock.sold()),
        })
    }

    /// Returns the shards that have the rest of the stock. A copy knows none.
    pub fn copies(self) -> Vec<ShardId> {
        let copies = self.stored.record.home.iter().flat_map(|home| &home.copies);
        copies.map(|copy| copy.shard).collect()
    }

    pub fn is_spread(self) -> bool {
        self.stored.record.layout.len() > 1
    }

    pub fn is_on_sale(self) -> bool {
        let record = &self.stored.record;
        record.mode == Mode::Open
            && !record.invariant_broken
            && self.ledger.check_sale_window(self.stored).is_ok()
    }

    /// Returns whether the sale has ended. A sold-out item can get units back, so it has not.
    pub fn is_over(self) -> bool {
        let end = self.stored.end_of_draw(&self.ledger.context);
        self.stored.record.mode == Mode::Closed || end.is_some_and(|end| end <= self.ledger.now())
    }
}

/// The earlier use of an item, which decides whether it can get a draw.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum ItemUse {
    #[default]
    Unused,
    /// Its only records are voided keys.
    VoidedKeys,
    Holds,
}

impl Bucket {
    fn earlier_use(&self) -> ItemUse {
        let slots = &self.holds.slots;
        let mut records = slots.iter().flat_map(|(_, slot)| slot.summaries_from(0));
        // A forgotten record leaves a watermark or a gap. If it was a hold, its units were
        // credited.
        let has_gap = |slot: &HoldSlot| slot.summaries_from(0).next().is_some_and(|it| it.0 > 1);
        let has_forgotten = !slots.watermarks.is_empty() || slots.iter().any(|it| has_gap(it.1));
        let accepted = self.stock.pairs().iter().map(|(_, pair)| pair.accepted);
        let came_in = accepted.fold(self.stock.received(), u64::saturating_add);
        let has_forgotten_holds = has_forgotten && self.stock.credits() > came_in;
        if self.stock.sold() > 0
            || has_forgotten_holds
            || records.any(|(_, record)| record.status != RecordStatus::Voided)
        {
            ItemUse::Holds
        } else if self.is_forgotten() {
            ItemUse::Unused
        } else {
            ItemUse::VoidedKeys
        }
    }
}

impl StoredItem {
    pub(crate) fn draw_rules(&self) -> Option<&DrawRules> {
        self.settings().draw.as_ref().filter(|_| !self.record.retired)
    }
}

impl Ledger {
    /// Returns whether any item or copy on this shard has a draw.
    #[inline]
    pub fn has_draws(&self) -> bool {
        !self.context.totals.with_draws.is_empty()
    }

    pub fn draw_named(&self, name: NameRef<'_>) -> Option<DrawRef<'_>> {
        let (item, stored) = self.named(name)?;
        self.draw_in(item, stored)
    }

    /// Shows the simulator an item's mark. It is 0 before the value, and on a copy.
    #[cfg(feature = "sim")]
    pub fn mark_for_test(&self, name: NameRef<'_>) -> Option<u64> {
        self.draw_named(name).map(|draw| draw.mark().level)
    }

    pub fn draw_of(&self, item: ItemRef) -> Option<DrawRef<'_>> {
        self.draw_in(item, self.items.get(&item)?)
    }

    fn draw_in<'a>(&'a self, item: ItemRef, stored: &'a StoredItem) -> Option<DrawRef<'a>> {
        let source = &stored.draw_rules()?.source;
        let drawn = self.stored_draw(item);
        Some(DrawRef { item, source, ledger: self, stored, drawn })
    }

    /// Returns the earlier use of an item's buckets on this shard.
    pub fn use_of(&self, item: ItemRef) -> ItemUse {
        self.buckets_of(item).map(Bucket::earlier_use).max().unwrap_or_default()
    }

    /// Checks the draw of a new or changed definition. A draw is added before the sale, and stays.
    pub(crate) fn check_draw(
        &self,
        draw: Option<&DrawRules>,
        definition: &Definition,
        existing: Option<(ItemRef, &StoredItem)>,
    ) -> Checked<()> {
        if let Some(current) = existing.and_then(|(_, item)| item.draw_rules()) {
            return if draw == Some(current) {
                Ok(())
            } else {
                infeasible("draw", Obstacle::FixedDraw)
            };
        }
        let Some(DrawRules { source }) = draw else { return Ok(()) };
        let rule = "must be 1-256 bytes without control characters or a space at either end";
        require(is_draw_text(source), "draw.source", rule)?;
        let is_ahead = |opens_at: Option<UnixMs>| {
            opens_at.is_some_and(|at| self.context.ledger_time_of(at) > self.now())
        };
        let rule = "must be in the future when a draw is added";
        require(is_ahead(definition.opens_at), "sale.opens_at", rule)?;
        let Some((key, StoredItem { record, .. })) = existing else { return Ok(()) };
        let is_unused = self.buckets_of(key).all(|bucket| self.is_unused_for_draw(bucket));
        require(is_unused, "draw", "cannot be added to an item that has had holds")?;
        // The home shard does not know the holds of the other shards.
        let is_known = record.layout.len() <= 1 || is_ahead(record.definition.terms.opens_at);
        require(is_known, "draw", "cannot be added to a spread item whose sale has opened")
    }

    /// Returns whether a bucket's past allows its item to get a draw.
    fn is_unused_for_draw(&self, bucket: &Bucket) -> bool {
        if !self.follows(Rule::DrawNeedsUnusedItem) {
            return bucket.is_forgotten() && bucket.stock.sold() == 0;
        }
        bucket.earlier_use() != ItemUse::Holds
    }
}

/// Returns whether a source or a value can be published and copied without ambiguity.
pub(crate) fn is_draw_text(text: &str) -> bool {
    (1..=DRAW_TEXT_BYTES_MAX).contains(&text.len())
        && !text.contains(char::is_control)
        && text.trim_ascii() == text
}
