//! Builds the views of filed records, and merges them into the results from memory.

use super::volume::FiledRecord;
use super::{FiledHit, HistoryUse, HistoryView, IndexRange, Sought};
use crate::holds::hold::transitions::HoldRef;
use crate::holds::item::AdjustmentRecord;
use crate::holds::record::RecordStatus;
use crate::shop::cart::LineRef;
use crate::shop::order::references::{PAGE_LINES_MAX, references};
use crate::shop::order::{FoundOrders, OrderPosition};
use crate::{AdjustmentView, Answer, Found, HoldView, ItemName, Query, Receipt, RecordAddress};

impl<'a> HistoryView<'a> {
    /// Returns `None` if the record's item is deleted.
    pub(super) fn hold_of(self, filed: &FiledRecord<'a>) -> Option<HoldRef<'a>> {
        let (RecordAddress { bucket: key, slot, sequence }, record) = filed.hold()?;
        let item = key.item_ref();
        let bucket = self.ledger.buckets.get(&key)?;
        let location = bucket.location_at(slot, sequence, &record);
        Some(HoldRef { location, sequence, item: self.ledger.live_item(item)?, bucket, record })
    }

    pub(super) fn record_of(self, hit: &'a FiledHit) -> Option<HoldRef<'a>> {
        self.hold_of(&hit.decode()?.0)
    }

    /// Returns whether a candidate is the record of this id or key.
    pub fn is_match(self, sought: Sought, hit: &'a FiledHit) -> bool {
        let terms = self.terms();
        match sought {
            Sought::Id(id) => self.record_of(hit).is_some_and(|hold| hold.id(self.ledger) == id),
            Sought::Key(_) => {
                let hold = self.record_of(hit);
                hold.and_then(|it| terms.key_of(it.bucket.key, &it.record)) == Some(sought)
            }
            Sought::Adjustment(_) => {
                hit.decode().and_then(|(filed, _)| terms.key_of_adjustment(&filed)) == Some(sought)
            }
        }
    }

    /// Returns the view of a hold, with its lines if the row has them all. A void has none.
    pub(crate) fn view_of(self, hit: &'a FiledHit) -> Option<Box<HoldView>> {
        let (filed, row) = hit.decode()?;
        let hold = self.hold_of(&filed).filter(|it| it.record.status != RecordStatus::Voided)?;
        let mut view = self.ledger.view_of(&hold);
        if view.cart().is_some_and(|cart| self.ledger.has_all_lines(cart)) {
            let lines = row.records.iter().skip(1);
            let lines = lines.filter_map(|line| self.ledger.attached(&self.hold_of(line)?));
            view.facts.get_or_insert_default().lines = Some(lines.collect());
        }
        Some(view)
    }

    /// Returns the candidates for the row of a line that is not in memory.
    pub fn range_of_line(self, line: &LineRef) -> Option<IndexRange> {
        let mut uses = HistoryUse::default();
        self.seek_cart(line, &mut uses);
        Some(self.terms().range_of(uses.absent.pop()?))
    }

    /// Returns the view of a line if a candidate's row has it.
    pub fn line_in(self, hit: &'a FiledHit, line: &LineRef) -> Option<Box<HoldView>> {
        let (_, row) = hit.decode()?;
        let mut holds = row.records.iter().filter_map(|filed| self.hold_of(filed));
        let hold =
            holds.find(|it| it.bucket.key == line.site.bucket && it.record.key == line.key)?;
        (hold.record.status != RecordStatus::Voided).then(|| self.ledger.view_of(&hold))
    }

    /// Answers `ReadLine` with its match.
    pub fn answer_line(self, line: &LineRef, hit: &'a FiledHit) -> Answer {
        self.line_in(hit, line).map_or(Answer::Noted, |hold| Answer::Hold { hold, replayed: false })
    }

    /// Answers the query for a hold or a receipt with its match.
    pub fn answer(self, query: &Query, hit: &'a FiledHit) -> Found {
        match matches!(query, Query::Receipt(_)) {
            true => Found::Receipt(self.view_of(hit).map_or(Receipt::Voided, Receipt::Committed)),
            false => self.view_of(hit).map_or(Found::NotFound, Found::Hold),
        }
    }

    /// Completes a page of up to `limit` orders with the first `limit + 1` candidates.
    pub fn merge_orders(
        self,
        (tenant, reference): (&str, &str),
        FoundOrders { mut orders, next }: FoundOrders,
        hits: &'a [FiledHit],
        limit: usize,
    ) -> FoundOrders {
        let position = |HoldView { id, placed_at, .. }: &HoldView| OrderPosition {
            placed_at: placed_at.0,
            slot: id.slot,
            sequence: id.sequence,
        };
        let is_wanted = |HoldRef { item, record, .. }: HoldRef<'_>| {
            item.record.name.tenant == tenant && references(&record).contains(&Some(reference))
        };
        let wanted = hits.iter().filter(|hit| self.record_of(hit).is_some_and(is_wanted));
        orders.extend(wanted.filter_map(|hit| Some(*self.view_of(hit)?)));
        // Both sources are complete down to this position.
        let last = hits.get(limit).and_then(|hit| hit.decode()?.0.hold());
        let mut next = next.max(last.map(|(at, head)| OrderPosition::of(at, &head)));
        orders.retain(|order| Some(position(order)) >= next);
        orders.sort_by_key(|order| std::cmp::Reverse(position(order)));
        let mut lines = 0_usize;
        let has_room = |order: &&HoldView| {
            let with_order = lines.saturating_add(order.sites().count());
            std::mem::replace(&mut lines, with_order) < PAGE_LINES_MAX
        };
        let kept = orders.iter().take(limit).take_while(has_room).count();
        if kept < orders.len() {
            orders.truncate(kept);
            next = orders.last().map(position);
        }
        FoundOrders { orders, next }
    }

    /// Returns the candidates for an item's adjustments that are numbered below `before`.
    pub fn range_of_adjustments(
        self,
        (name, reason): (&ItemName, Option<&str>),
        before: u64,
    ) -> Option<IndexRange> {
        let (key, item) = self.ledger.named(name.borrowed())?;
        let first = item.adjustments.first_key();
        let home = item.record.home.as_ref()?;
        let before = before.min(first.copied().unwrap_or(home.next_adjustment));
        (before > 0).then(|| self.terms().adjustments((key, reason), before))
    }

    /// Returns a candidate if it is an adjustment of this item.
    pub fn adjustment(self, name: &ItemName, hit: &FiledHit) -> Option<AdjustmentView> {
        let (filed, _) = hit.decode()?;
        let item = self.ledger.live_item(filed.name.item_ref());
        let item = item.filter(|item| item.record.name == *name)?;
        AdjustmentRecord::decode(filed.bytes)?.view(filed.name.number, item)
    }
}
