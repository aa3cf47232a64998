//! Writes due rows and old adjustments into a volume. The figures change as if they were forgotten.

use super::Volume;
use super::list::NewVolume;
use super::volume::{FiledRecord, FiledRow, MAGIC};
use crate::Ledger;
use crate::format::page::varint::put_bytes;
use crate::format::page::{PageId, PageKind};
use crate::holds::bucket::filed_units::Counted;
use crate::holds::hold::transitions::HoldRef;
use crate::holds::record::{HoldRecord, RecordStatus};
use crate::shop::cart::LinePart;
use crate::shop::shelf::shipments::Shipped;
use crate::{ARCHIVED_RECORDS_MAX, ItemRef, RecordAddress, Rule, UnixMs};

/// The size of the largest row, in bytes. A recall carries it through the log.
pub(super) const ROW_BYTES_MAX: usize = 128 << 10;
/// A bound on the bytes that a row has for each record, beside that record and its item's name.
const RECORD_OVERHEAD_BYTES: usize = 48;
/// The most adjustments of one row.
const ADJUSTMENTS_MAX: usize = 64;

/// The volume of the command that is being applied.
#[derive(Debug)]
pub(crate) struct VolumeDraft {
    bytes: Vec<u8>,
    /// The records that the command may still file or forget.
    room: usize,
    newest: u64,
    newest_hold: u64,
}

impl VolumeDraft {
    pub(crate) fn new() -> VolumeDraft {
        VolumeDraft { bytes: MAGIC.to_vec(), room: ARCHIVED_RECORDS_MAX, newest: 0, newest_hold: 0 }
    }

    /// Counts records, and appends their row if they have one. Returns `None` if they do not fit.
    fn take(&mut self, records: usize, row: Option<&[u8]>) -> Option<()> {
        /// The bytes of a row's length.
        const LENGTH_BYTES_MAX: usize = 3;
        let end = self.bytes.len().saturating_add(row.map_or(0, <[u8]>::len));
        let fits = end <= Volume::BYTES_MAX - LENGTH_BYTES_MAX;
        self.room = self.room.checked_sub(records).filter(|_| fits)?;
        row.into_iter().for_each(|row| put_bytes(&mut self.bytes, row));
        Some(())
    }
}

impl Ledger {
    /// Returns whether history keeps a due row. A bundle whose cart has left this shard could not
    /// find its parts again.
    pub(crate) fn keeps_row(&self, row: &[HoldRef<'_>], now: UnixMs) -> bool {
        let Some(HoldRef { record: head, .. }) = row.first() else { return false };
        let is_kept = |it: &HoldRef<'_>| self.is_within_history(it.record.placed_at, now);
        let is_abandoned = head.status == RecordStatus::Expired
            && !head.names_substitute()
            && !head.has_returned_units()
            && !self.follows(Rule::ExpiredOrderStaysExpired);
        let is_orphan = self.is_orphaned_bundle(head);
        !is_abandoned && !is_orphan && row.iter().any(is_kept)
    }

    /// Returns whether a bundle is the line of a cart, and has no row without that cart.
    fn is_orphaned_bundle(&self, record: &HoldRecord<'_>) -> bool {
        let Some(LinePart { cart, .. }) = record.parts.get() else { return false };
        if !record.has_bundle_parts() {
            return false;
        }
        if !self.follows(Rule::DistantBundleIsFiledAlone) {
            return true;
        }
        self.buckets.contains_key(&cart.address().bucket)
    }

    /// Returns whether a bundle has a row of its own, so that its absent parts may be filed.
    pub(crate) fn is_filed_alone(&self, bundle: &HoldRecord<'_>) -> bool {
        if !self.follows(Rule::DistantBundleIsFiledAlone) || !self.has_history() {
            return false;
        }
        let Some(LinePart { cart, .. }) = bundle.parts.get() else { return false };
        !self.buckets.contains_key(&cart.address().bucket)
    }

    pub(crate) fn fits_row(row: &[HoldRef<'_>]) -> bool {
        let sizes = row.iter().flat_map(|HoldRef { location, sequence, item, bucket, .. }| {
            let stored = bucket.slot(location.slot).and_then(|slot| slot.bytes(*sequence));
            [stored.map_or(0, <[u8]>::len), item.record.name.item.len(), RECORD_OVERHEAD_BYTES]
        });
        let tenant = row.first().map_or(0, |head| head.item.record.name.tenant.len());
        sizes.fold(tenant, usize::saturating_add) <= ROW_BYTES_MAX
    }

    fn is_within_history(&self, at: u64, now: UnixMs) -> bool {
        now.0 < at.saturating_add(self.history_ms())
    }

    /// Files or forgets a row if it is due. Returns `None` if the command has no room for it.
    pub(crate) fn archive_row(
        &mut self,
        first: RecordAddress,
        draft: &mut VolumeDraft,
    ) -> Option<()> {
        let Some(row) = self.due_row(first, self.settled_time()) else { return Some(()) };
        let bytes = self.keeps_row(&row, self.settled_time()).then(|| self.encode_row(&row));
        draft.take(row.len(), bytes.as_deref())?;
        let filed = row.iter().filter(|_| bytes.is_some());
        let times = filed.map(|it| it.record.sold_at.unwrap_or(it.record.placed_at));
        draft.newest_hold = times.fold(draft.newest_hold, u64::max);
        for at in Vec::from_iter(row.iter().map(HoldRef::address)) {
            if self.counts_old_sales(at.bucket.item_ref())
                && let Some(bucket) = self.buckets.get_mut(&at.bucket)
            {
                bucket.count_leaving(at.slot, at.sequence, &mut self.context);
            }
            self.forget_at(at);
        }
        Some(())
    }

    /// A forgotten sale counts as shipped, and a later count relies on that. The row therefore
    /// shows the shipment, or its recall would put the units back on the shelf.
    fn encode_row(&self, row: &[HoldRef<'_>]) -> Vec<u8> {
        let tenant = row.first().map_or("", |head| &head.item.record.name.tenant);
        let mut out = FiledRow::begin(tenant);
        let mut bytes = Vec::new();
        for hold @ HoldRef { location, sequence, item, record, .. } in row {
            let ships = match hold.order() {
                Some(_) if !record.awaits_shipment() => false,
                Some(order) => {
                    order.may_ship_elsewhere(self) || row.iter().any(HoldRef::has_units_to_ship)
                }
                None => hold.has_units_to_ship(),
            };
            let mut parts = None;
            if record.units_to_count() > 0 && self.counts_old_sales(location.item) {
                parts = Some(record.parts.with(&Counted));
            } else if record.parts.has::<Counted>() {
                parts = Some(record.parts.without::<Counted>());
            }
            if ships {
                record.parts.amend(&mut parts, &Shipped(record.shippable()));
            }
            let parts = parts.as_ref().map_or(record.parts, |parts| parts.borrowed());
            bytes.clear();
            HoldRecord { parts, ..*record }.encode(&mut bytes);
            let name =
                PageId::of_bucket(PageKind::Records, location.bucket, location.slot, *sequence);
            FiledRecord { name, item: &item.record.name.item, bytes: &bytes }.encode(&mut out);
        }
        out
    }

    /// Files an item's due adjustments. Returns `None` if the command has no room for all.
    pub(crate) fn archive_adjustments(
        &mut self,
        key: ItemRef,
        draft: &mut VolumeDraft,
    ) -> Option<()> {
        loop {
            let due = Vec::from_iter(
                self.due_adjustments(key, self.settled_time()).take(ADJUSTMENTS_MAX),
            );
            let Some(item) = self.live_item(key).filter(|_| !due.is_empty()) else {
                return Some(());
            };
            let mut row = FiledRow::begin(&item.record.name.tenant);
            let mut newest = None;
            let keeps_refusals = self.follows(Rule::AdjustmentKeepsKey);
            for (number, record) in &due {
                let is_kept_refusal = keeps_refusals && record.is_refusal();
                if !is_kept_refusal && record.view(*number, item).is_none() {
                    continue;
                }
                let name = PageId::of_item(PageKind::Adjustments, key, *number);
                let mut bytes = Vec::new();
                record.encode(&mut bytes);
                FiledRecord { name, item: &item.record.name.item, bytes: &bytes }.encode(&mut row);
                newest =
                    Some(record.at.0).filter(|at| self.is_within_history(*at, self.settled_time()));
            }
            draft.take(due.len(), newest.map(|_| &*row))?;
            draft.newest = draft.newest.max(newest.unwrap_or(0));
            for number in Vec::from_iter(due.iter().map(|(number, _)| *number)) {
                self.set_adjustment(key, number, None);
            }
        }
    }

    /// Lists and queues the volume, unless it has no row.
    pub(crate) fn finish_volume(&mut self, draft: VolumeDraft) {
        let VolumeDraft { bytes, newest, newest_hold, .. } = draft;
        if bytes.len() > MAGIC.len() {
            let volume = Volume::new(self.history().end(), bytes.into());
            let new = NewVolume { keys: self.history().terms().fingerprints_of(&volume), volume };
            self.volumes.push(new, (newest.max(newest_hold), newest_hold), &mut self.context);
        }
    }
}
