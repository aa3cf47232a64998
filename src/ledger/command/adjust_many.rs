//! Changes the totals of several items, all or none, in a cluster of one shard.
//!
//! Each item's receipt has a hash of the whole request. Items forget their receipts at different
//! times, so any one of them answers a retry. An item with changes in several regions
//! (`adjust_regions.rs`) lists each as an adjustment, and the last one is its receipt.

use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::prelude::*;
use crate::events::MovementKind;
use crate::format::page::value;
use crate::holds::item::AdjustmentRecord;
use crate::holds::item::adjustments::RecordedChange;
use crate::holds::item::lookup::first_bucket;

/// The most items of one command: a large delivery note, and a few milliseconds of an entry.
pub const JOINT_ITEMS_MAX: usize = 250;

/// Adds and removes units of different items. It only adds to a spread one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdjustMany {
    pub tenant: String,
    /// The caller's idempotency key, which is used up on each item.
    pub key: String,
    /// The caller's reason, at most 256 bytes.
    pub reason: String,
    pub changes: Vec<ItemDelta>,
}

/// One item's share of an [`AdjustMany`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ItemDelta {
    pub item: String,
    /// The units to add or, if negative, to remove.
    pub delta: i64,
    /// See [`Adjust::only_free`].
    pub only_free: bool,
    /// The region whose quota rises with the total.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub region: Option<String>,
    /// See [`Adjust::protect`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub protect: Option<Protection>,
}

/// An item's figures after an [`AdjustMany`]. All are zero if it has been deleted since.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdjustedFigures {
    pub total: u64,
    pub available: u64,
    pub revision: u64,
}

impl Handler for AdjustMany {
    type Plan = Vec<(Adjust, AdjustPlan)>;

    fn since(many: &Self) -> SchemaVersion {
        if many.changes.iter().any(|it| it.region.is_some() || it.protect.is_some()) {
            return SchemaVersion(11);
        }
        SchemaVersion::FIRST
    }

    fn destination(many: &Self) -> Destination<'_> {
        Destination::Home(OrderBook::of(&many.tenant))
    }

    fn scope(many: &Self) -> Scope<'_> {
        let item = many.changes.iter().map(|change| &*change.item).min().unwrap_or_default();
        Scope::Adjustment { name: NameRef { tenant: &many.tenant, item }, key: &many.key }
    }

    fn check(many: &Self, ledger: &Ledger) -> Checked<Self::Plan> {
        require(ledger.keeps_tenants_whole(), "changes", "needs a cluster founded with --shop")?;
        let fits = (1..=JOINT_ITEMS_MAX).contains(&many.changes.len());
        require(fits, "changes", "must have 1 to 250 elements")?;
        many.check_key(ledger)?;
        let plan = |(at, change): (usize, &ItemDelta)| {
            many.plan(at, ledger).map_err(|answer| answer.of_line(at, &change.item))
        };
        many.changes.iter().enumerate().map(plan).collect()
    }

    fn apply(many: &Self, mut plans: Self::Plan, ledger: &mut Ledger) -> Answer {
        let demands = plans.iter().map(|(_, plan)| plan.demand());
        if ledger.sweep_for(demands.filter_map(|it| Some((it.bucket?, it.quantity)))) {
            plans = match Self::check(many, ledger) {
                Ok(plans) => plans,
                Err(answer) => return *answer,
            };
        }
        let request = many.hash();
        let sum = many.changes.iter().map(|change| change.delta).fold(0, i64::saturating_add);
        let is_move = sum == 0 && ledger.follows(Rule::BalancedAdjustmentIsMove);
        let cause = if is_move { MovementKind::Move } else { MovementKind::Delta };
        for (at, (adjust, mut plan)) in plans.into_iter().enumerate() {
            let is_same_item = |other: &ItemDelta| other.item == adjust.name.item;
            if many.changes[..at].iter().any(is_same_item) {
                // An earlier change has outdated the plan.
                let current = Adjust::check(&adjust, ledger);
                debug_assert!(current.is_ok(), "an item's changes were checked together");
                let Ok(current) = current else { continue };
                plan = current;
            }
            let is_last = !many.changes[at..].iter().skip(1).any(is_same_item);
            let caller_key = if is_last { many.key.as_str() } else { "" };
            if let Some((key, _)) = ledger.change_stock(&adjust, plan, cause) {
                let change = RecordedChange::Joint(adjust.change, request);
                ledger.remember_change(key, caller_key, &many.reason, change, None);
            }
        }
        many.answer(ledger, false)
    }
}

impl AdjustMany {
    /// Identifies the request, in any sequence of its changes. Stored data has the result.
    fn hash(&self) -> u64 {
        let mut changes = Vec::from_iter(&self.changes);
        changes.sort_unstable_by_key(|it| (&it.item, it.delta, it.only_free, &it.region));
        changes.iter().fold(xxh3_64(self.reason.as_bytes()), |hash, change| {
            let bytes = value::to_bytes(&(&change.item, change.delta, change.only_free));
            let hash = xxh3_64_with_seed(&bytes.unwrap_or_default(), hash);
            let Some(region) = &change.region else { return hash };
            // A retry may bring other facts with its protection.
            let bytes = value::to_bytes(&(region, change.protect.is_some()));
            xxh3_64_with_seed(&bytes.unwrap_or_default(), hash)
        })
    }

    fn name_of<'a>(&'a self, change: &'a ItemDelta) -> NameRef<'a> {
        NameRef { tenant: &self.tenant, item: &change.item }
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = NameRef<'_>> {
        self.changes.iter().map(|change| self.name_of(change))
    }

    /// Answers a request whose key any of its items knows.
    fn check_key(&self, ledger: &Ledger) -> Checked<()> {
        let items = self.names().filter_map(|name| ledger.named(name));
        let receipts = items.filter_map(|(_, item)| ledger.known_adjustment(item, "", &self.key));
        self.check_receipts(receipts, ledger)
    }

    /// Answers a request whose key has these receipts, unless there are none.
    pub(crate) fn check_receipts<'a>(
        &self,
        receipts: impl IntoIterator<Item = &'a AdjustmentRecord>,
        ledger: &Ledger,
    ) -> Checked<()> {
        let request = self.hash();
        let mut conflict = None;
        let mut refusal = None;
        for known in receipts {
            if matches!(known.change, RecordedChange::Joint(_, hash) if hash == request) {
                return answer_now(self.answer(ledger, true));
            }
            if let RecordedChange::Refused(stored) = &known.change {
                refusal = Some(stored);
            }
            conflict = Some(if known.reason == self.reason { "changes" } else { "reason" });
        }
        if let Some(stored) = refusal {
            return refuse(stored.among(self.names()));
        }
        check_retry(conflict)
    }

    fn plan(&self, at: usize, ledger: &Ledger) -> Checked<(Adjust, AdjustPlan)> {
        let own = &self.changes[at];
        let ItemDelta { item, delta, only_free, protect, region: _ } = own;
        let mut of_item = Vec::from_iter(self.changes[..at].iter().filter(|it| it.item == *item));
        of_item.iter().try_for_each(|earlier| own.check_beside(earlier))?;
        let name = self.name_of(own).owned();
        let rule =
            "must have one bucket: adjust a spread item by a call of its own, or collapse it";
        let (_, stored) = ledger.item_at_home(&name)?;
        if !stored.sells_from_one_bucket() && !ledger.is_pooled(name.borrowed()) {
            let may_raise = ledger.follows(Rule::JointAdjustmentMayRaiseSpreadItem);
            require(may_raise && *delta > 0, "item", rule)?;
        }
        let change = own.resolve(stored)?;
        let key = self.key.clone();
        let reason = self.reason.clone();
        let adjust = Adjust { name, key, change, reason, only_free: *only_free, protect: *protect };
        let plan = Adjust::check(&adjust, ledger)?;
        if !of_item.is_empty() {
            of_item.push(own);
            ledger.check_deliveries_together(&adjust.name, &of_item)?;
        }
        Ok((adjust, plan))
    }

    fn answer(&self, ledger: &Ledger, replayed: bool) -> Answer {
        let figures = |change| {
            let (key, item) = ledger.named(self.name_of(change))?;
            let available = ledger.on_sale_with(ledger.buckets.get(&first_bucket(key))?);
            let total = item.record.home.as_ref()?.total;
            let revision = item.record.revision;
            Some(AdjustedFigures { total, available, revision })
        };
        let items = self.changes.iter().map(|it| figures(it).unwrap_or_default()).collect();
        Answer::Adjusted { items, replayed }
    }
}
