//! Builds the views of filed records, and merges them into the results from memory.

use super::volume::FiledRecord;
use super::{FiledHit, HistoryView, IndexRange, Sought};
use crate::server::ledger::hold::grant::KeyLocation;
use crate::server::ledger::hold::transitions::HoldRef;
use crate::server::ledger::item::AdjustmentRecord;
use crate::server::ledger::order::references::{PAGE_LINES_MAX, references};
use crate::server::ledger::order::{FoundOrders, OrderPosition};
use crate::server::ledger::record::RecordStatus;
use crate::server::ledger::{
    AdjustmentView, BucketId, Found, FoundHolds, HoldSearch, HoldState, HoldView, ItemName, Query,
    Receipt, SearchPoint,
};

impl<'a> HistoryView<'a> {
    /// Returns `None` if the record's item is deleted.
    pub(super) fn hold_of(self, filed: &FiledRecord<'a>) -> Option<HoldRef<'a>> {
        let ((key, slot, sequence), record) = filed.hold()?;
        let (item, bucket) = ((key.home, key.item), self.ledger.buckets.get(&key)?);
        let region = bucket.stock.region;
        let location = KeyLocation { item, bucket: key, region, slot, sequence: Some(sequence) };
        Some(HoldRef { location, sequence, item: self.ledger.live_item(item)?, bucket, record })
    }

    pub(super) fn record_of(self, hit: &'a FiledHit) -> Option<HoldRef<'a>> {
        self.hold_of(&hit.decode()?.0)
    }

    /// Returns whether a candidate is the record of this id or key.
    pub(crate) fn is_match(self, sought: Sought, hit: &'a FiledHit) -> bool {
        self.record_of(hit).is_some_and(|hold| match sought {
            Sought::Id(id) => hold.id(self.ledger) == id,
            Sought::Key(_) => self.terms().key_of(hold.bucket.key, &hold.record) == Some(sought),
        })
    }

    /// Returns the view of a hold, with the lines of its row if it is a cart. A void has none.
    pub(crate) fn view_of(self, hit: &'a FiledHit) -> Option<Box<HoldView>> {
        let (filed, row) = hit.decode()?;
        let hold = self.hold_of(&filed).filter(|it| it.record.status != RecordStatus::Voided)?;
        let mut view = self.ledger.view_of(&hold);
        if view.cart().is_some() {
            let lines = row.records.iter().skip(1);
            let lines = lines.filter_map(|line| self.ledger.attached(&self.hold_of(line)?));
            view.facts.get_or_insert_default().lines = Some(lines.collect());
        }
        Some(view)
    }

    /// Answers the query for a hold or a receipt with its match.
    pub(crate) fn answer(self, query: &Query, hit: &'a FiledHit) -> Found {
        match matches!(query, Query::Receipt(_)) {
            true => Found::Receipt(self.view_of(hit).map_or(Receipt::Voided, Receipt::Committed)),
            false => self.view_of(hit).map_or(Found::NotFound, Found::Hold),
        }
    }

    /// Completes a page of up to `limit` orders with the first `limit + 1` candidates.
    pub(crate) fn merge_orders(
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

    /// Returns the candidates for a step of a search, unless it can find no filed hold.
    pub(crate) fn range_of_step(
        self,
        search: HoldSearch<'_>,
        from: &SearchPoint,
        step: &FoundHolds,
    ) -> Option<IndexRange> {
        let is_open = matches!(search.state, Some(HoldState::Held | HoldState::Waiting));
        let buyer = search.buyer.filter(|_| !is_open && !search.only_unshipped)?;
        let first = search.item.map(|it| SearchPoint { item: it.into(), ..SearchPoint::default() });
        let end = first.clone().map(|first| SearchPoint { bucket: BucketId(u16::MAX), ..first });
        let from = first.as_ref().map_or(from, |first| first.max(from));
        Some(self.terms().holds((search.tenant, buyer), from, step.next.as_ref().or(end.as_ref())))
    }

    /// Completes a step with its candidates. If there are over `limit`, the step ends earlier.
    pub(crate) fn merge_step(
        self,
        search: HoldSearch<'_>,
        FoundHolds { mut holds, next }: FoundHolds,
        hits: &'a [FiledHit],
        limit: usize,
    ) -> FoundHolds {
        let views = hits.iter().filter_map(|hit| Some(*self.ledger.view_of(&self.record_of(hit)?)));
        holds.extend(views.filter(|hold| {
            (&*hold.name.tenant, hold.buyer.as_deref()) == (search.tenant, search.buyer)
                && search.item.is_none_or(|item| item == hold.name.item)
                && search.state.is_none_or(|state| state == hold.state)
        }));
        let next = hits.get(limit).and_then(|hit| Some(hit.decode()?.0.search_point())).or(next);
        holds.retain(|hold| next.as_ref().is_none_or(|next| search.point_of(hold) < *next));
        holds.sort_by_cached_key(|hold| search.point_of(hold));
        FoundHolds { holds, next }
    }

    /// Returns the candidates for an item's adjustments that are numbered below `before`.
    pub(crate) fn range_of_adjustments(self, name: &ItemName, before: u64) -> Option<IndexRange> {
        let (key, item) = self.ledger.named(name.borrowed())?;
        let (first, home) = (item.adjustments.first_key(), item.record.home.as_ref()?);
        let before = before.min(first.copied().unwrap_or(home.next_adjustment));
        (before > 0).then(|| self.terms().adjustments(key, before))
    }

    /// Returns a candidate if it is an adjustment of this item.
    pub(crate) fn adjustment(self, name: &ItemName, hit: &FiledHit) -> Option<AdjustmentView> {
        let (filed, _) = hit.decode()?;
        let item = self.ledger.live_item((filed.name.home, filed.name.item));
        let item = item.filter(|item| item.record.name == *name)?;
        AdjustmentRecord::decode(filed.bytes)?.view(filed.name.number, item)
    }
}
