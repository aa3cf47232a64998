//! Lets the matcher of `paid/` read a filed record like one in memory, without a recall.
//!
//! The ledger reads no file, so the caller supplies the rows. A restore picks them in one pass over
//! the volumes. A running node looks up the records that a run has missed, and runs again.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use bytes::Bytes;

use super::volume::{FiledRecord, FiledRow};
use super::{
    FiledHit, HistoryPoint, HistoryUse, HistoryView, RecordPlace, RowId, RowStatus, Sought, Volume,
};
use crate::server::ledger::cart::{LineRef, RecordAddress, line_key};
use crate::server::ledger::hold::substitutes::{is_paid_key, possible_substitutes};
use crate::server::ledger::hold::transitions::HoldRef;
use crate::server::ledger::record::{HoldRecord, RecordStatus};
use crate::server::ledger::{
    Command, HoldId, HoldView, Ledger, PlaceRef, Receipt, ScopeRef, ShardId,
};

/// Hears of each record that may be filed, and is neither in memory nor among the fetched rows.
pub(crate) type MissListener<'a> = dyn Fn(HistoryPoint, Sought) + Sync + 'a;

/// The filed rows that some paid sales name, of all shards.
#[derive(Debug, Default)]
pub(crate) struct FetchedRows {
    /// The records of a row share its bytes.
    records: BTreeMap<Sought, FiledHit>,
    /// For each shard, the first volume that could not be read.
    unread: BTreeMap<ShardId, u32>,
}

impl FetchedRows {
    /// Adds every record of a hit's row.
    pub(crate) fn add(&mut self, history: HistoryView<'_>, hit: &FiledHit) {
        let Some((_, row)) = hit.decode() else { return };
        for (record, filed) in (0..=u8::MAX).zip(&row.records) {
            let Some(hold) = history.hold_of(filed) else { continue };
            let id = (hold.record.status != RecordStatus::Voided).then(|| hold.id(history.ledger));
            let key = history.terms().key_of(hold.bucket.key, &hold.record);
            for name in id.map(Sought::Id).into_iter().chain(key) {
                let place = RecordPlace { record, ..hit.place };
                self.records.insert(name, FiledHit { place, row: hit.row.clone() });
            }
        }
    }

    /// Adds a volume's wanted rows. It also adds the substitutes of earlier recoveries, which are
    /// few, because their keys follow from records that the caller has not seen yet.
    pub(crate) fn pick(
        &mut self,
        history: HistoryView<'_>,
        volume: &Volume,
        wanted: &BTreeSet<Sought>,
    ) {
        let (terms, has_ids) = (history.terms(), matches!(wanted.first(), Some(Sought::Id(_))));
        let has_key = |(at, head): (RecordAddress, HoldRecord<'_>)| {
            terms
                .key_of(at.0, &head)
                .is_some_and(|it| is_paid_key(head.key) || wanted.contains(&it))
        };
        let has_id = |filed: &FiledRecord<'_>| {
            let id = history.hold_of(filed).map(|hold| hold.id(history.ledger));
            id.is_some_and(|id| wanted.contains(&Sought::Id(id)))
        };
        for (row, bytes) in (0..).zip(volume.rows()) {
            let row = RowId { volume: volume.name().number, row };
            let Some(FiledRow { records, .. }) = FiledRow::decode(bytes) else { continue };
            let is_wanted = records.first().and_then(FiledRecord::hold).is_some_and(has_key)
                || (has_ids && records.iter().any(has_id));
            if is_wanted && matches!(history.status_of(row, history.point()), RowStatus::Filed(_)) {
                let place = RecordPlace { row, record: 0 };
                self.add(history, &FiledHit { place, row: Bytes::copy_from_slice(bytes) });
            }
        }
    }

    pub(crate) fn note_unread(&mut self, shard: ShardId, volume: u32) {
        self.unread.entry(shard).or_insert(volume);
    }

    /// Returns the next recall that the gate would make before a placement.
    pub(crate) fn recall_for(&self, ledger: &Ledger, place: PlaceRef<'_>) -> Option<Command> {
        let absent = ledger.history().use_by_placement(place).absent;
        Some(absent.iter().find_map(|it| self.records.get(it))?.recall(ledger.context.shard))
    }
}

/// One shard's records: those in memory, and then those of the fetched rows.
#[derive(Clone, Copy)]
pub(in crate::server::ledger) struct KnownRecords<'a> {
    pub(in crate::server::ledger) ledger: &'a Ledger,
    filed: Option<(&'a FetchedRows, &'a MissListener<'a>)>,
}

impl<'a> KnownRecords<'a> {
    pub(in crate::server::ledger) fn new(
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
        let ((rows, note_miss), mut uses) = (self.filed?, HistoryUse::default());
        seek(self.ledger.history(), &mut uses);
        let sought = uses.absent.pop()?;
        let hit = rows.records.get(&sought);
        if hit.is_none() {
            note_miss(self.ledger.history().point(), sought);
        }
        hit
    }

    fn hit_of_id(self, id: &HoldId, tenant: &str) -> Option<&'a FiledHit> {
        self.hit(|history, uses| history.seek_id(id, tenant, uses))
    }

    pub(in crate::server::ledger) fn is_filed(self, id: &HoldId, tenant: &str) -> bool {
        self.hit_of_id(id, tenant).is_some()
    }

    pub(in crate::server::ledger) fn hold(self, id: &HoldId, tenant: &str) -> Option<HoldRef<'a>> {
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
    pub(in crate::server::ledger) fn receipt(self, scope: ScopeRef<'_>) -> Option<Receipt> {
        let receipt = |hold| self.view(hold).map_or(Receipt::Voided, Receipt::Committed);
        Some(self.key(scope)?.map_or(Receipt::Unknown, receipt))
    }

    /// Finds a cart's line, unless it is filed on another shard than its cart.
    pub(in crate::server::ledger) fn line(
        self,
        cart: &HoldView,
        (number, line): (usize, &LineRef),
    ) -> Option<Box<HoldView>> {
        self.ledger.line_view(line).or_else(|| {
            let (_, row) = self.hit_of_id(&cart.id, &cart.name.tenant)?.decode()?;
            let key = line_key(&cart.id, number);
            let mut lines = row.records.iter().filter_map(|it| self.ledger.history().hold_of(it));
            self.view(lines.find(|line| line.record.key == key)?)
        })
    }

    /// Returns the substitute of a placement of `units`, as [`Ledger::substitute_for`] does.
    pub(in crate::server::ledger) fn substitute(
        self,
        scope: ScopeRef<'_>,
        units: u64,
    ) -> Option<Box<HoldView>> {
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
    pub(in crate::server::ledger) fn has_filed_verdict(self, scope: ScopeRef<'_>) -> bool {
        let is_sale = |hold: HoldRef<'_>| hold.record.confirmed > 0;
        let is_decided = |own: HoldRef<'_>| {
            (own.record.status != RecordStatus::Expired
                && !own.needs_substitute(self.ledger.now().0))
                || self.ledger.is_sold_by_substitute(&own)
        };
        self.filed_key(scope).is_some_and(is_decided)
            || self.filed_substitute(scope, 0).is_some_and(is_sale)
    }

    /// Returns a volume that may have a sale of this tenant, and that could not be read.
    pub(in crate::server::ledger) fn unread_volume(self, tenant: &str) -> Option<(ShardId, u32)> {
        let shard = self.ledger.context.shard;
        let volume = *self.filed?.0.unread.get(&shard)?;
        self.ledger.names.with_book(tenant, Bound::Unbounded).next().map(|_| (shard, volume))
    }
}
