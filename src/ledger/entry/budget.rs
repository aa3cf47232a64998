//! The budget of an entry, and the beginning of an entry under its rules.

use serde::{Deserialize, Serialize};

use crate::holds::bucket::Bucket;
use crate::holds::bucket::expiry::SWEPT_FOR_COMMANDS_MAX;
use crate::{Commands, Ledger, Rule, SchemaVersion};

/// Upper bounds on the clean-up work of one log entry.
///
/// The leader chooses the bounds and writes them into the entry, so replicas of different builds
/// forget and sweep the same records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct EntryBudget {
    /// Records past their retention that the entry forgets.
    pub forgotten_records: u32,
    /// Receipts of adjustments past their retention that each new adjustment forgets.
    pub forgotten_adjustments: u32,
    /// Expired holds that the entry's commands sweep, in total, to get their units.
    pub swept_holds: u32,
}

impl EntryBudget {
    /// Returns the budget that this build proposes for an entry of `commands` commands.
    ///
    /// The values may change between builds without a new schema version.
    pub fn proposed(commands: usize) -> EntryBudget {
        // A sweep takes about a microsecond, so the entry stays far below an election timeout.
        EntryBudget { swept_holds: 16_384, ..EntryBudget::implied(commands) }
    }

    /// Returns the budget of an entry that carries none. These values are part of the log format
    /// of versions 1 to 3 and must never change.
    pub(crate) fn implied(commands: usize) -> EntryBudget {
        let commands = u32::try_from(commands).unwrap_or(u32::MAX);
        EntryBudget {
            forgotten_records: commands.saturating_mul(2).max(512),
            forgotten_adjustments: 4,
            swept_holds: SWEPT_FOR_COMMANDS_MAX,
        }
    }
}

impl Ledger {
    /// Sets the rules and the budget for the entry that is about to be applied.
    pub(crate) fn begin_entry(&mut self, entry: &impl Commands) {
        let carried = entry.budget();
        if carried.is_some() && !self.follows(Rule::EntryCarriesBudget) {
            self.start_tracking_revisions();
        }
        if let Some(newer) = entry.written_in().filter(|it| it > self.rules_version.get()) {
            self.switch_rules(newer);
        }
        self.context.shares_watermarks = self.shares_watermarks();
        self.context.budget = carried.unwrap_or_else(|| EntryBudget::implied(entry.count()));
        self.context.sweeps_left = self.context.budget.swept_holds;
        self.context.carts.begin_entry();
        let may_omit = self.follows(Rule::EventsOmitUsualFacts) && self.context.takes_shortcuts();
        if let Some(events) = &mut self.context.events {
            events.omits_usual_facts = may_omit;
        }
    }

    /// Switches this shard to the rules of a newer version.
    fn switch_rules(&mut self, newer: SchemaVersion) {
        let had_pools = self.follows(Rule::LocalBucketsArePooled);
        let had_lasting_limits = self.follows(Rule::LimitOutlastsRetention);
        let had_one_limit = self.follows(Rule::LimitCoversRegions);
        let kept_unshipped = self.follows(Rule::UnshippedSaleStays);
        self.rules_version.update(&mut self.context, |version| *version = newer);
        if self.follows(Rule::LocalBucketsArePooled) && !had_pools {
            self.begin_pools();
        }
        if self.follows(Rule::SalesAreRetainedAlone) && !self.context.retains_sales_alone {
            self.context.retains_sales_alone = true;
            self.begin_grace();
        }
        if self.follows(Rule::LimitOutlastsRetention) && !had_lasting_limits {
            self.begin_limit_periods();
        }
        if self.follows(Rule::LimitCoversRegions) && !had_one_limit {
            self.mark_limits_per_region();
        }
        if self.follows(Rule::UnshippedSaleStays) && !kept_unshipped {
            self.note_earlier_parcels();
        }
        // An unshipped sale may have stopped the timer of its bucket.
        let stopped = self.buckets.values().filter(|it| it.has_kept_sales()).map(|it| it.key);
        for key in Vec::from_iter(stopped) {
            self.schedule_forgetting(key);
        }
    }

    /// Sets the sweep budget that the gate assumes for the next entry.
    pub(crate) fn expect_next_entry(&mut self) {
        if !self.follows(Rule::EntryCarriesBudget) {
            self.context.sweeps_left = EntryBudget::implied(0).swept_holds;
            return;
        }
        self.context.sweeps_left = EntryBudget::proposed(0).swept_holds;
    }

    /// Returns the stock figure for a refusal. `reachable` counts only the expired holds that the
    /// entry's budget can sweep.
    pub(crate) fn reported_stock(&self, bucket: &Bucket, reachable: u64) -> u64 {
        if !self.follows(Rule::RefusalCountsAllFreeUnits) {
            return reachable;
        }
        bucket.sellable(self.context.now.0)
    }
}
