//! Reports the units on an item's shelf, or sets its allowance. `shop/shelf/mod.rs` has the model.

use super::prelude::*;
use crate::format::page::tagged::is_default;
use crate::holds::bucket::Bucket;
use crate::holds::item::adjustments::{CountReceipt, RecordedChange};
use crate::holds::item::lookup::first_bucket;
use crate::shop::shelf::ShelfChange;

/// Sets the wanted total of an item, and makes the item tracked.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Count {
    pub name: ItemName,
    /// The idempotency key. Counts and other adjustments of an item share their keys.
    pub key: String,
    /// The revision that the caller read before counting.
    pub if_revision: u64,
    pub report: ShelfReport,
    /// The caller's reason, at most 256 bytes.
    pub reason: String,
    /// For a collapsed item: the units that its other shards have shipped, as read just now.
    #[serde(default, skip_serializing_if = "is_default")]
    pub shipped_elsewhere: Option<u64>,
    /// With `shipped_elsewhere`: the units that those shards hold or have sold, shipped or not.
    #[serde(default, skip_serializing_if = "is_default")]
    pub promised_elsewhere: Option<u64>,
}

/// The figures of a count. At least one must be given.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShelfReport {
    pub counted: Option<CountedUnits>,
    /// The units to sell beyond the shelf; unchanged when absent.
    pub allowance: Option<i64>,
}

/// The result of counting a shelf.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct CountedUnits {
    pub on_hand: i64,
    /// The item's shipped units, as read before counting.
    pub shipped: u64,
}

pub(crate) struct CountPlan {
    change: ShelfChange,
    receipt: CountReceipt,
}

impl Handler for Count {
    type Plan = CountPlan;

    fn since(count: &Self) -> SchemaVersion {
        if count.promised_elsewhere.is_some() {
            return SchemaVersion(10);
        }
        count.shipped_elsewhere.map_or(SchemaVersion(6), |_| SchemaVersion(9))
    }

    fn destination(count: &Self) -> Destination<'_> {
        Destination::Home(count.name.borrowed())
    }

    fn scope(count: &Self) -> Scope<'_> {
        Scope::Adjustment { name: count.name.borrowed(), key: &count.key }
    }

    fn check(count: &Self, ledger: &Ledger) -> Checked<Self::Plan> {
        count.validate()?;
        let Count { if_revision, report, .. } = *count;
        let (key, item) = ledger.item_at_home(&count.name)?;
        if let Some(known) = ledger.known_adjustment(item, "", &count.key) {
            return count.repeat(key, known, ledger);
        }
        let Some(home) = &item.record.home else { return refuse(Refusal::NotOwner) };
        let bucket = ledger.live_bucket(first_bucket(key))?;
        let field = if report.counted.is_some() { "on_hand" } else { "allowance" };
        let rule = if ledger.has_local_regions(item) {
            "needs schema version 11 on local regions: run `holdfast cluster upgrade`. A collapse \
             would allow it too, but ends the floors"
        } else {
            "needs an item on one shard: use `delta` or `set_total`, or collapse the item"
        };
        require(item.has_only(bucket) || item.is_collapsed() || bucket.is_pooled, field, rule)?;
        require(bucket.hall.is_none(), field, "needs an item without sections: block units")?;
        ledger.check_not_linked(key, field)?;
        ledger.check_idle(home)?;
        check_revision(if_revision, item.record.revision)?;
        // The old sales of a ticket would keep its allowance waiting for ever.
        let waits_for_dormant = item.is_collapsed() && (report.counted.is_some() || item.ships());
        let mut shipped_elsewhere = bucket.stock.units_elsewhere();
        if bucket.is_pooled {
            shipped_elsewhere =
                ledger.shelf_view(bucket).shipped().saturating_sub(bucket.shipped());
        } else if waits_for_dormant {
            shipped_elsewhere =
                ledger.check_dormant_units(count, field, key)?.min(shipped_elsewhere);
        }
        let change = report.change_of(key, bucket, shipped_elsewhere)?;
        let is_equal = bucket.has_shelf(change);
        if !is_equal {
            bucket.check_shelf(field, change)?;
        } else if !ledger.follows(Rule::EqualCountHasReceipt) {
            return ledger.item_unchanged(key);
        }
        let delta = change.wanted.saturating_sub(bucket.wanted());
        Ok(CountPlan { change, receipt: CountReceipt { if_revision, report, delta, is_equal } })
    }

    fn apply(count: &Self, plan: Self::Plan, ledger: &mut Ledger) -> Answer {
        let CountPlan { change, receipt } = plan;
        let is_equal = receipt.is_equal;
        if count.promised_elsewhere.is_some() || ledger.has_pool(change.item) {
            ledger.share_shelf(change.item);
        }
        if is_equal {
            // The new revision fails an older count, which would undo this one.
            ledger.revise_without_event(change.item);
        } else {
            ledger.note_count(count, change);
            ledger.set_shelf(change);
        }
        let recorded = RecordedChange::Count(Box::new(receipt));
        ledger.remember_change(change.item, &count.key, &count.reason, recorded, None);
        ledger.answer_item(change.item, false, is_equal)
    }
}

impl Ledger {
    fn revise_without_event(&mut self, key: ItemRef) {
        let Some(item) = self.touch_item(key) else { return };
        item.revise();
        if let Some(events) = &mut self.context.events {
            events.skip_revision(key);
        }
    }
}

impl Count {
    fn validate(&self) -> Checked<()> {
        validate::key(&self.key)?;
        validate::reason(&self.reason)?;
        let ShelfReport { counted, allowance } = self.report;
        require(counted.is_some() || allowance.is_some(), "on_hand", "or `allowance` is needed")?;
        let on_hand = counted.map(|counted| counted.on_hand);
        for (field, units) in [("on_hand", on_hand), ("allowance", allowance)] {
            let rule = "must be from -9007199254740991 to 9007199254740991";
            require(units.unwrap_or(0).unsigned_abs() <= QUANTITY_MAX, field, rule)?;
        }
        Ok(())
    }

    /// Answers a count whose key has this receipt.
    pub(crate) fn repeat<T>(
        &self,
        key: ItemRef,
        known: &AdjustmentRecord,
        ledger: &Ledger,
    ) -> Checked<T> {
        known.check_not_refused()?;
        check_retry(self.conflict_with(known))?;
        ledger.item_unchanged(key)
    }

    /// Returns the first field in which the count differs from the receipt of its key.
    fn conflict_with(&self, known: &AdjustmentRecord) -> Option<&'static str> {
        let RecordedChange::Count(first) = &known.change else { return Some("on_hand") };
        let new = self.report;
        let old = first.report;
        let on_hand = |report: ShelfReport| report.counted.map(|counted| counted.on_hand);
        let fields = [
            ("on_hand", on_hand(new) != on_hand(old)),
            ("shipped", new.counted != old.counted),
            ("allowance", new.allowance != old.allowance),
            ("if_revision", self.if_revision != first.if_revision),
            ("reason", self.reason != known.reason),
        ];
        fields.into_iter().find(|(_, differs)| *differs).map(|(field, _)| field)
    }
}

impl ShelfReport {
    fn change_of(
        self,
        item: ItemRef,
        bucket: &Bucket,
        shipped_elsewhere: u64,
    ) -> Checked<ShelfChange> {
        let elsewhere = bucket.stock.units_elsewhere();
        let most = bucket.shipped().saturating_add(shipped_elsewhere);
        let real_units = match self.counted {
            None => bucket.wanted().saturating_sub(bucket.shelf_allowance()),
            Some(CountedUnits { shipped, .. }) if shipped > most => {
                let rule = format!("must be at most {most}: send the item's figure, as read");
                return invalid("shipped", &rule);
            }
            Some(CountedUnits { on_hand, shipped }) => {
                on_hand.saturating_add_unsigned(shipped).saturating_sub_unsigned(elsewhere)
            }
        };
        let allowance = self.allowance.unwrap_or(bucket.shelf_allowance());
        let wanted = real_units.saturating_add(allowance);
        Ok(ShelfChange { item, wanted, allowance, region: None })
    }
}
