//! Lets the matcher of `shop/paid/` read a filed record like one in memory, without a recall.
//!
//! The ledger reads no file, so the caller supplies the rows. A restore picks them in one pass over
//! the volumes. A running node looks up the records that a run has missed, and runs again.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;

use super::volume::{FiledRecord, FiledRow};
use super::{
    FiledHit, HistoryPoint, HistoryUse, HistoryView, RecordPlace, RowId, RowStatus, Sought, Volume,
};
use crate::holds::hold::substitutes::possible_substitutes;
use crate::holds::hold::transitions::HoldRef;
use crate::holds::record::RecordStatus;
use crate::shop::cart::LineRef;
use crate::shop::paid::WantedRows;
use crate::{
    Command, HoldId, HoldView, Ledger, PlaceRef, Receipt, RecordAddress, ScopeRef, ShardId, UnixMs,
};

/// Hears of each record that may be filed, and is neither in memory nor among the fetched rows.
pub(crate) type MissListener<'a> = dyn Fn(HistoryPoint, Sought) + Sync + 'a;

/// The filed rows that some paid sales name, of all shards.
#[derive(Debug, Default)]
pub struct FetchedRows {
    /// The records of a row share its bytes.
    records: BTreeMap<Sought, FiledHit>,
    /// The placing key of each row's first record.
    heads: BTreeMap<Sought, ShardId>,
    /// For each shard, the time and the number of the newest volume that could not be read.
    unread: BTreeMap<ShardId, (UnixMs, u32)>,
    /// The time of the newest record that a running node has not searched for other spellings.
    pub unsearched: Option<UnixMs>,
}

impl FetchedRows {
    /// Adds every record of a hit's row.
    pub fn add(&mut self, history: HistoryView<'_>, hit: &FiledHit) {
        let Some((_, row)) = hit.decode() else { return };
        for (record, filed) in (0..=u8::MAX).zip(&row.records) {
            let Some(hold) = history.hold_of(filed) else { continue };
            let id = (hold.record.status != RecordStatus::Voided).then(|| hold.id(history.ledger));
            let key = history.terms().key_of(hold.bucket.key, &hold.record);
            self.heads.extend(key.filter(|_| record == 0).zip(Some(history.point().shard)));
            for name in id.map(Sought::Id).into_iter().chain(key) {
                let place = RecordPlace { record, ..hit.place };
                self.records.insert(name, FiledHit { place, row: hit.row.clone() });
            }
        }
    }

    /// Adds a volume's wanted rows.
    pub fn pick(&mut self, history: HistoryView<'_>, volume: &Volume, wanted: &WantedRows) {
        let terms = history.terms();
        let has_head = |filed: &FiledRecord<'_>| {
            filed
                .hold()
                .is_some_and(|(at, head)| wanted.has_head(terms.key_of(at.bucket, &head), &head))
        };
        let has_id = |FiledRecord { name, .. }: &FiledRecord<'_>| {
            wanted.has_address(RecordAddress {
                bucket: name.bucket_ref(),
                slot: name.slot,
                sequence: name.number,
            })
        };
        for (row, bytes) in (0..).zip(volume.rows()) {
            let row = RowId { volume: volume.name().number, row };
            let Some(FiledRow { records, .. }) = FiledRow::decode(bytes) else { continue };
            let is_wanted = records.first().is_some_and(has_head) || records.iter().any(has_id);
            if is_wanted && matches!(history.status_of(row, history.point()), RowStatus::Filed(_)) {
                let place = RecordPlace { row, record: 0 };
                self.add(history, &FiledHit { place, row: Bytes::copy_from_slice(bytes) });
            }
        }
    }

    pub fn note_unread(&mut self, history: HistoryView<'_>, volume: u32) {
        let newest = self.unread.entry(history.point().shard).or_default();
        *newest = (history.newest_in(volume), volume).max(*newest);
    }

    /// Iterates over the first record of each row, with its shard.
    pub(crate) fn heads(&self) -> impl Iterator<Item = (ShardId, &FiledHit)> {
        self.heads.iter().filter_map(|(key, shard)| Some((*shard, self.records.get(key)?)))
    }

    /// Returns the next recall that the gate would make before a placement.
    pub fn recall_for(&self, ledger: &Ledger, place: PlaceRef<'_>) -> Option<Command> {
        let absent = ledger.history().use_by_placement(place).absent;
        Some(absent.iter().find_map(|it| self.records.get(it))?.recall(ledger.context.shard))
    }
}

/// One shard's records: those in memory, and then those of the fetched rows.
#[derive(Clone, Copy)]
pub(crate) struct KnownRecords<'a> {
    pub(crate) ledger: &'a Ledger,
    filed: Option<(&'a FetchedRows, &'a MissListener<'a>)>,
}

impl<'a> KnownRecords<'a> {
    pub(crate) fn new(
        ledger: &'a Ledger,
        filed: Option<(&'a FetchedRows, &'a MissListener<'a>)>,
    ) -> KnownRecords<'a> {
        KnownRecords { ledger, filed: filed.filter(|_| !ledger.history().is_empty()) }
    }

    /// Finds the row of the record that `seek` misses in memory.
    fn hit(
        self,
        seek: impl FnOnce(HistoryView<'a>, &mut HistoryUse) -> Option<HoldRef<'a>>,
    ) -> Option<&'a FiledHit> {
        let (rows, note_miss) = self.filed?;
        let mut uses = HistoryUse::default();
        seek(self.ledger.history(), &mut uses);
        let hit = uses.absent.iter().find_map(|sought| rows.records.get(sought));
        for sought in uses.absent.into_iter().filter(|_| hit.is_none()) {
            note_miss(self.ledger.history().point(), sought);
        }
        hit
    }

    fn hit_of_id(self, id: &HoldId, tenant: &str) -> Option<&'a FiledHit> {
        self.hit(|history, uses| history.seek_id(id, tenant, uses))
    }

    pub(crate) fn is_filed(self, id: &HoldId, tenant: &str) -> bool {
        self.hit_of_id(id, tenant).is_some()
    }

    pub(crate) fn hold(self, id: &HoldId, tenant: &str) -> Option<HoldRef<'a>> {
        let filed = || self.ledger.history().record_of(self.hit_of_id(id, tenant)?);
        self.ledger.hold(id, tenant).ok().or_else(filed)
    }

    fn filed_key(self, scope: ScopeRef<'_>) -> Option<HoldRef<'a>> {
        self.ledger.history().record_of(self.hit(|history, uses| history.seek_key(scope, uses))?)
    }

    /// Returns `None` unless the shard owns the key.
    fn key(self, scope: ScopeRef<'_>) -> Option<Option<HoldRef<'a>>> {
        Some(self.ledger.hold_of_key(scope).ok()?.or_else(|| self.filed_key(scope)))
    }

    /// Returns `None` for a void.
    fn view(self, hold: HoldRef<'_>) -> Option<Box<HoldView>> {
        (hold.record.status != RecordStatus::Voided).then(|| self.ledger.view_of(&hold))
    }

    /// Returns `None` unless the shard owns the key.
    pub(crate) fn receipt(self, scope: ScopeRef<'_>) -> Option<Receipt> {
        let receipt = |hold| self.view(hold).map_or(Receipt::Voided, Receipt::Committed);
        Some(self.key(scope)?.map_or(Receipt::Unknown, receipt))
    }

    /// Returns the record of a hit, unless it is a void.
    pub(crate) fn record(self, hit: &'a FiledHit) -> Option<HoldRef<'a>> {
        self.ledger.history().record_of(hit).filter(|it| it.record.status != RecordStatus::Voided)
    }

    pub(crate) fn line(self, line: &LineRef) -> Option<Box<HoldView>> {
        self.ledger.line_view(line).or_else(|| {
            let hit = self.hit(|history, uses| history.seek_cart(line, uses))?;
            self.ledger.history().line_in(hit, line)
        })
    }

    /// Returns the substitute of a placement of `units`, as [`Ledger::substitute_for`] does.
    pub(crate) fn substitute(self, scope: ScopeRef<'_>, units: u64) -> Option<Box<HoldView>> {
        self.view(
            self.ledger
                .substitute_for(scope, units)
                .or_else(|| self.filed_substitute(scope, units))?,
        )
    }

    fn filed_substitute(self, scope: ScopeRef<'_>, units: u64) -> Option<HoldRef<'a>> {
        let now = self.filed.map(|_| self.ledger.now().0)?;
        // Most keys are absent, and a lapsed hold is kept as long as a sale.
        let tries = match self.key(scope)? {
            Some(own) => own.needs_substitute(now).then_some(usize::MAX)?,
            None => 1,
        };
        let keys = possible_substitutes(scope.key, units).take(tries);
        keys.filter_map(|key| self.filed_key(ScopeRef { key: &key, ..scope }))
            .find(|hold| !hold.needs_substitute(now))
    }

    /// Returns whether history has the verdict of a key, so that a refund would change nothing.
    pub(crate) fn has_filed_verdict(self, scope: ScopeRef<'_>) -> bool {
        let is_sale = |hold: HoldRef<'_>| hold.record.confirmed > 0;
        let is_decided = |own: HoldRef<'_>| {
            (own.record.status != RecordStatus::Expired
                && !own.needs_substitute(self.ledger.now().0))
                || self.ledger.is_sold_by_substitute(&own)
        };
        self.filed_key(scope).is_some_and(is_decided)
            || self.filed_substitute(scope, 0).is_some_and(is_sale)
    }

    /// Returns a volume that could not be read, and may have a tenant's sale of `since` or later.
    pub(crate) fn unread_volume(self, tenant: &str, since: UnixMs) -> Option<(ShardId, u32)> {
        let shard = self.ledger.context.shard;
        let (_, volume) = *self.filed?.0.unread.get(&shard).filter(|it| it.0 >= since)?;
        self.ledger.names.with_book(tenant, Bound::Unbounded).next().map(|_| (shard, volume))
    }
}
