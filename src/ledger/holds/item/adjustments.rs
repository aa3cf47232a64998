//! The history of an item's total: how adjustments are stored, forgotten and listed.
//!
//! An adjustment is its own receipt, found by its key for as long as it is remembered. It stays for
//! the retention of receipts, and then while it is among the item's newest [`HISTORY_MAX`]. With
//! history, the others are filed instead of forgotten, and so are those past the retention of
//! sales. Before [`Rule::AdjustmentKeepsKey`], it lost its key after the retention of receipts.
//!
//! A shop may count everything each hour, so consecutive counts that change nothing share one
//! record. Their revisions make a retry safe without its receipt.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::{ADJUSTMENTS_PER_PAGE, AdjustmentRecord, StoredItem};
use crate::format::page::varint::{put_bytes, put_u64};
use crate::format::page::{PAGE_VERSION, PageId, PageKind, tagged, value};
use crate::validate::{Checked, check_retry, refuse};
use crate::{
    Adjust, Change, ItemName, ItemRef, Ledger, NameRef, Refusal, RegionOrdinal, Rule, ShelfReport,
    UnixMs,
};

/// Adjustments of an item that outlive their receipts. Part of [`Rule::AdjustmentsStayAsHistory`].
pub(crate) const HISTORY_MAX: u64 = 1_000;
/// The adjustments that one step of a search passes. The shard waits for the step.
const STEP_ADJUSTMENTS: usize = 256;

/// The stored variant number of a count. It follows those of [`Change`], which never grows.
const COUNT: u32 = 7;
/// The stored variant number of a removal with `only_free`.
const ONLY_FREE: u32 = 8;
/// The stored variant number of one change among several.
const JOINT: u32 = 9;
/// The stored variant number of a final refusal.
const REFUSED: u32 = 10;
/// The stored variant number of a protected delivery.
const PROTECTED: u32 = 11;

/// The request that an adjustment's receipt keeps.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum RecordedChange {
    Total(Change),
    /// A removal with `only_free`.
    OnlyFree(Change),
    /// A delivery with `protect`.
    Protected(Change),
    Count(Box<CountReceipt>),
    /// One change of an `AdjustMany`, and the hash of that request.
    Joint(Change, u64),
    /// No change: the key has ended with a refusal.
    Refused(Box<StoredRefusal>),
}

impl RecordedChange {
    fn is_equal_count(&self) -> bool {
        matches!(self, RecordedChange::Count(count) if count.is_equal)
    }
}

/// The refusal with which a `FinalAdjust` has ended its key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredRefusal {
    /// The item that has refused a change of several.
    item: Option<String>,
    why: Box<Refusal>,
}

impl StoredRefusal {
    pub(crate) fn of(refusal: Refusal) -> StoredRefusal {
        if let Refusal::Line { item, why, .. } = refusal {
            return StoredRefusal { item: Some(item), why };
        }
        StoredRefusal { item: None, why: Box::new(refusal) }
    }

    /// Refuses a request for these items. A retry may list them in another sequence.
    pub(crate) fn among<'a>(&self, mut names: impl Iterator<Item = NameRef<'a>>) -> Refusal {
        let why = Refusal::Final { why: self.why.clone() };
        let Some(item) = &self.item else { return why };
        let Some(line) = names.position(|name| name.item == item) else { return why };
        Refusal::Line { line, item: item.clone(), why: Box::new(why) }
    }
}

/// A count, and its effect.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CountReceipt {
    pub(crate) if_revision: u64,
    pub(crate) report: ShelfReport,
    /// The change of the wanted total.
    pub(crate) delta: i64,
    /// Whether the count changed no figure of a tracked item.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_equal: bool,
}

/// The adjustments in one stretch of an item's list.
#[derive(Debug)]
pub struct AdjustmentStep {
    pub views: Vec<AdjustmentView>,
    /// The `before` of the next step.
    pub before: u64,
}

/// One change of an item's total.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AdjustmentView {
    /// The position among the item's adjustments and manual transfers, from 0.
    pub number: u64,
    pub at: UnixMs,
    /// Units added or removed. Unknown for a total that was set before
    /// [`Rule::AdjustmentsStayAsHistory`].
    pub delta: Option<i64>,
    pub set_total: Option<u64>,
    pub region: Option<String>,
    /// Empty unless the adjustment is a count.
    pub report: ShelfReport,
    pub reason: String,
}

/// The fields of an [`AdjustmentView`] that depend on the kind of change.
#[derive(Default)]
struct Effect {
    delta: Option<i64>,
    set_total: Option<u64>,
    region: Option<RegionOrdinal>,
}

impl AdjustmentRecord {
    /// Appends the stored form. The previous total, if known, or the count follows the other
    /// fields.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        let AdjustmentRecord { key, change, reason, at, total_before } = self;
        match change {
            RecordedChange::Total(change) => value::encode(&(key, change, reason, at), out),
            RecordedChange::OnlyFree(change) => {
                value::encode(&(key, ONLY_FREE, reason, at, change), out);
            }
            RecordedChange::Protected(change) => {
                value::encode(&(key, PROTECTED, reason, at, change), out);
            }
            RecordedChange::Joint(change, request) => {
                value::encode(&(key, JOINT, reason, at, change, request), out);
            }
            RecordedChange::Count(count) => {
                value::encode(&(key, COUNT, reason, at), out);
                tagged::encode(count, out);
            }
            RecordedChange::Refused(refusal) => {
                value::encode(&(key, REFUSED, reason, at), out);
                tagged::encode(refusal, out);
            }
        }
        if let Some(total) = total_before {
            value::encode(total, out);
        }
    }

    /// Reads the stored form.
    pub(crate) fn decode(bytes: &[u8]) -> Option<AdjustmentRecord> {
        if let Some(((key, change, reason, at), rest)) = value::split(bytes) {
            let total_before = if rest.is_empty() { None } else { Some(value::decode(rest)?) };
            let change = RecordedChange::Total(change);
            return Some(AdjustmentRecord { key, change, reason, at, total_before });
        }
        let ((key, variant, reason, at), rest) = value::split(bytes)?;
        let change = match variant {
            COUNT => RecordedChange::Count(tagged::decode(rest)?),
            REFUSED => RecordedChange::Refused(tagged::decode(rest)?),
            ONLY_FREE => RecordedChange::OnlyFree(value::decode(rest)?),
            PROTECTED => RecordedChange::Protected(value::decode(rest)?),
            JOINT => {
                let (change, request) = value::decode(rest)?;
                RecordedChange::Joint(change, request)
            }
            _ => return None,
        };
        Some(AdjustmentRecord { key, change, reason, at, total_before: None })
    }

    /// Returns whether the adjustment still answers its idempotency key.
    pub(crate) fn is_receipt(&self) -> bool {
        !self.key.is_empty()
    }

    pub(crate) fn is_refusal(&self) -> bool {
        matches!(self.change, RecordedChange::Refused(_))
    }

    /// Repeats a stored refusal, whatever the request that has its key now.
    pub(crate) fn check_not_refused(&self) -> Checked<()> {
        let RecordedChange::Refused(stored) = &self.change else { return Ok(()) };
        refuse(Refusal::Final { why: stored.why.clone() })
    }

    /// Returns `None` for a manual transfer or a refusal, which leave the total unchanged.
    pub(crate) fn view(&self, number: u64, item: &StoredItem) -> Option<AdjustmentView> {
        let mut report = ShelfReport::default();
        let Effect { delta, set_total, region } = match &self.change {
            RecordedChange::Total(change)
            | RecordedChange::OnlyFree(change)
            | RecordedChange::Protected(change)
            | RecordedChange::Joint(change, _) => self.effect(*change)?,
            RecordedChange::Count(count) => {
                report = count.report;
                Effect { delta: Some(count.delta), ..Effect::default() }
            }
            RecordedChange::Refused(_) => return None,
        };
        let region = region.map(|region| (*item.region_name(region)).to_owned());
        let reason = self.reason.clone();
        Some(AdjustmentView { number, at: self.at, delta, set_total, region, report, reason })
    }

    /// Returns `None` for a manual transfer.
    fn effect(&self, change: Change) -> Option<Effect> {
        let mut effect = Effect::default();
        match change {
            Change::Raise(units) => effect.delta = difference(units, 0),
            Change::Lower(units) => effect.delta = difference(0, units),
            Change::RaiseIn { units, region } => {
                effect.delta = difference(units, 0);
                effect.region = Some(region);
            }
            Change::LowerIn { units, region } => {
                effect.delta = difference(0, units);
                effect.region = Some(region);
            }
            Change::Set { total, .. } => {
                effect.delta = self.total_before.and_then(|before| difference(total, before));
                effect.set_total = Some(total);
            }
            Change::Claim(_) | Change::Move(_) => return None,
        }
        Some(effect)
    }
}

fn difference(after: u64, before: u64) -> Option<i64> {
    i64::try_from(after).ok()?.checked_sub_unsigned(before)
}

/// Removes the letter case and spacing of a reason. The history's index hashes the result.
pub fn fold_reason(reason: &str) -> String {
    // Capitals unite `ß` with `ss`, and `ı` with `i`. A small `İ` has a separate dot.
    let small = reason.to_lowercase().to_uppercase().to_lowercase().replace("i\u{307}", "i");
    Vec::from_iter(small.split_whitespace()).join(" ")
}

/// Iterates over an item's adjustments with these numbers and this reason, newest first.
fn views_of(
    item: &StoredItem,
    numbers: Range<u64>,
    reason: Option<&str>,
) -> impl Iterator<Item = AdjustmentView> {
    let wanted = reason.map(fold_reason);
    let stored = item.adjustments.range(numbers).rev();
    stored
        .filter(move |(_, record)| {
            wanted.as_ref().is_none_or(|wanted| fold_reason(&record.reason) == *wanted)
        })
        .filter_map(move |(number, record)| record.view(*number, item))
}

impl Ledger {
    /// Answers the adjustment as a replay or a conflict if its key has a receipt.
    pub(crate) fn check_adjustment_key(
        &self,
        key: ItemRef,
        item: &StoredItem,
        adjust: &Adjust,
    ) -> Checked<()> {
        let known = self.known_adjustment(item, "", &adjust.key);
        known.map_or(Ok(()), |known| self.repeat_adjustment(key, item, adjust, known))
    }

    /// Answers an adjustment whose key has this receipt.
    pub(crate) fn repeat_adjustment(
        &self,
        key: ItemRef,
        item: &StoredItem,
        adjust: &Adjust,
        known: &AdjustmentRecord,
    ) -> Checked<()> {
        known.check_not_refused()?;
        check_retry(self.adjustment_conflict(item, adjust, known))?;
        self.item_unchanged(key)
    }

    /// Stores the receipt of an adjustment or a manual transfer.
    pub(crate) fn remember_adjustment(
        &mut self,
        key: ItemRef,
        adjust: &Adjust,
        total_before: Option<u64>,
    ) {
        let is_set = matches!(adjust.change, Change::Set { .. });
        let keeps_total = is_set && self.follows(Rule::AdjustmentsStayAsHistory);
        let total_before = if keeps_total { total_before } else { None };
        let change = if adjust.protect.is_some() {
            RecordedChange::Protected(adjust.change)
        } else if adjust.only_free {
            RecordedChange::OnlyFree(adjust.change)
        } else {
            RecordedChange::Total(adjust.change)
        };
        self.remember_change(key, &adjust.key, &adjust.reason, change, total_before);
    }

    /// Stores a receipt under the caller's key, with the caller's reason.
    pub(crate) fn remember_change(
        &mut self,
        key: ItemRef,
        caller_key: &str,
        reason: &str,
        change: RecordedChange,
        total_before: Option<u64>,
    ) {
        self.forget_adjustments(key);
        // Even a change without effect raises the item's counter.
        let Some(item) = self.touch_item(key) else { return };
        let newest = item.adjustments.range(..u64::MAX).next_back();
        let number = if let Some((number, newest)) = newest
            && newest.change.is_equal_count()
            && change.is_equal_count()
        {
            // Consecutive counts that change nothing share one record.
            *number
        } else if let Some(home) = &mut item.record.home {
            let number = home.next_adjustment;
            home.next_adjustment = number.saturating_add(1);
            number
        } else {
            // A copy has no counter and continues after its last receipt.
            item.adjustments.keys().next_back().map_or(0, |last| last.saturating_add(1))
        };
        let receipt = AdjustmentRecord {
            key: caller_key.to_owned(),
            change,
            reason: reason.to_owned(),
            at: self.context.now,
            total_before,
        };
        self.set_adjustment(key, number, Some(receipt));
    }

    /// Writes or forgets the receipt of an adjustment.
    pub(crate) fn set_adjustment(
        &mut self,
        key: ItemRef,
        number: u64,
        receipt: Option<AdjustmentRecord>,
    ) {
        let Ledger { items, context, .. } = self;
        let Some(item) = items.get_mut(&key) else { return };
        let page = number / ADJUSTMENTS_PER_PAGE;
        let name = PageId::of_item(PageKind::Adjustments, key, page);
        context.pages.touch(name, || item.encode_adjustments(page));
        let name = PageId::of_item(PageKind::Adjustments, key, number);
        if let Some(was) = item.adjustments.remove(&number) {
            item.keys.remove(&was.index_key());
            context.remove_from_digest(name, |out| was.encode(out));
        }
        if let Some(receipt) = receipt {
            context.add_to_digest(name, |out| receipt.encode(out));
            if receipt.is_receipt() {
                item.keys.insert(receipt.index_key(), number);
            }
            item.adjustments.insert(number, receipt);
        }
    }

    /// Returns up to `limit` adjustments numbered below `before`, newest first, or `None` if the
    /// item is not at home on this shard. A `reason` matches after [`fold_reason`].
    pub fn adjustments(
        &self,
        (name, reason): (&ItemName, Option<&str>),
        before: u64,
        limit: usize,
    ) -> Option<Vec<AdjustmentView>> {
        let (_, item) = self.item_at_home(name).ok()?;
        Some(views_of(item, 0..before, reason).take(limit).collect())
    }

    /// As [`Self::adjustments`], but passes only a bounded number. Returns `None` if no more than
    /// that are left.
    pub fn adjustments_step(
        &self,
        (name, reason): (&ItemName, Option<&str>),
        before: u64,
        limit: usize,
    ) -> Option<AdjustmentStep> {
        let (_, item) = self.item_at_home(name).ok()?;
        let (oldest, _) = item.adjustments.range(..before).nth_back(STEP_ADJUSTMENTS - 1)?;
        let views = views_of(item, *oldest..before, reason).take(limit).collect();
        Some(AdjustmentStep { views, before: *oldest })
    }

    /// Iterates over an item's oldest adjustments, as far as they are due to be filed at `now`.
    pub(crate) fn due_adjustments(
        &self,
        key: ItemRef,
        UnixMs(now): UnixMs,
    ) -> impl Iterator<Item = (u64, &AdjustmentRecord)> {
        let item = if self.has_history() { self.live_item(key) } else { None };
        let at_home = item.and_then(|item| Some((item, item.record.home.as_ref()?)));
        at_home.into_iter().flat_map(move |(item, home)| {
            let all = item.adjustments.iter().map(|(number, record)| (*number, record));
            all.take_while(move |(number, record)| {
                let is_surplus = number.saturating_add(HISTORY_MAX) < home.next_adjustment;
                let may_leave = !record.is_receipt()
                    || (self.follows(Rule::AdjustmentKeepsKey)
                        && self.end_of_receipt(item, record) <= now);
                (is_surplus && may_leave) || self.end_of_key(key, record.at.0) <= now
            })
        })
    }

    /// Returns the time until which an adjustment stays in memory, however many follow it.
    fn end_of_receipt(&self, item: &StoredItem, record: &AdjustmentRecord) -> u64 {
        let retention_ms = self.context.settings.receipt_retention_ms;
        record.at.0.saturating_add(item.record.lifetime_ms_ever).saturating_add(retention_ms)
    }

    /// Forgets an item's oldest adjustments, within the entry's budget.
    fn forget_adjustments(&mut self, key: ItemRef) {
        if !self.follows(Rule::AdjustmentKeepsKey) {
            return self.expire_receipts(key);
        }
        let Some(item) = self.items.get(&key) else { return };
        let budget = self.context.budget.forgotten_adjustments as usize;
        let now = self.settled_time().0;
        let old = item.adjustments.range(..self.first_adjustment_in_history(item)).take(budget);
        let over = old.filter(|(_, record)| match item.record.home {
            Some(_) => self.end_of_receipt(item, record) <= now,
            // A copy has only the receipts of manual transfers, which its home keeps as long.
            None => self.end_of_key(key, record.at.0) <= now,
        });
        for number in Vec::from_iter(over.map(|(number, _)| *number)) {
            self.set_adjustment(key, number, None);
        }
    }

    /// Before [`Rule::AdjustmentKeepsKey`]: takes the keys of old receipts, and trims the rest.
    fn expire_receipts(&mut self, key: ItemRef) {
        let Some(item) = self.items.get(&key) else { return };
        let budget = self.context.budget.forgotten_adjustments as usize;
        let history_from = self.first_adjustment_in_history(item);
        let candidates = item
            .adjustments
            .iter()
            .filter(|(number, old)| old.is_receipt() || **number < history_from);
        let mut changes = Vec::new();
        for (&number, old) in candidates.take(budget) {
            if self.end_of_receipt(item, old) > self.context.now.0 {
                continue;
            }
            let kept = if old.is_refusal() || number < history_from {
                None
            } else {
                Some(AdjustmentRecord { key: String::new(), ..old.clone() })
            };
            changes.push((number, kept));
        }
        for (number, kept) in changes {
            self.set_adjustment(key, number, kept);
        }
    }

    /// Returns the number from which adjustments outlive their receipts, or `u64::MAX` if none do.
    fn first_adjustment_in_history(&self, item: &StoredItem) -> u64 {
        if !self.follows(Rule::AdjustmentsStayAsHistory) {
            return u64::MAX;
        }
        let Some(home) = &item.record.home else { return u64::MAX };
        if self.has_history() {
            // They stay until they are filed.
            return 0;
        }
        // The adjustment that is being applied counts too.
        home.next_adjustment.saturating_add(1).saturating_sub(HISTORY_MAX)
    }
}

impl StoredItem {
    /// Encodes one page of receipts: (number in the page, length, bytes) of each.
    pub(crate) fn encode_adjustments(&self, page: u64) -> Option<Vec<u8>> {
        let first = page.saturating_mul(ADJUSTMENTS_PER_PAGE);
        let last = first.saturating_add(ADJUSTMENTS_PER_PAGE.saturating_sub(1));
        let mut out = vec![PAGE_VERSION];
        let mut bytes = Vec::new();
        for (number, receipt) in self.adjustments.range(first..=last) {
            bytes.clear();
            receipt.encode(&mut bytes);
            put_u64(&mut out, number % ADJUSTMENTS_PER_PAGE);
            put_bytes(&mut out, &bytes);
        }
        (out.len() > 1).then_some(out)
    }
}
