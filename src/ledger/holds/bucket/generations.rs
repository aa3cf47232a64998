//! Forgets a bucket's records by *generation*: the records of one hour of placement and one stage.
//!
//! A record begins in [`Stage::Receipts`]. When that generation is over, a record that concerns a
//! sale is *compacted*: it loses its receipts and moves to [`Stage::Sales`]. Any other record, and
//! any record whose second generation is over, is forgotten or retained (`retained.rs`).

use super::retained::RetainRule;
use super::retention::Retention;
use super::{Bucket, HOUR_MS};
use crate::compact::SmallMap;
use crate::context::LedgerContext;
use crate::holds::record::{HoldRecord, RecordStatus};
use crate::{RecordAddress, UnixMs};

/// The purpose for which a record is kept. The number indexes `BucketHolds::forget_slot`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    Receipts = 0,
    Sales = 1,
}

impl Stage {
    #[inline]
    pub(super) fn of(record: &HoldRecord<'_>) -> Stage {
        if record.compacted { Stage::Sales } else { Stage::Receipts }
    }
}

impl Bucket {
    #[inline]
    pub(super) fn join_generation(&mut self, stage: Stage, hour: u64) {
        let records = self.generations_mut(stage).or_default(hour);
        *records = records.saturating_add(1);
    }

    pub(super) fn leave_generation(&mut self, stage: Stage, hour: u64) {
        let Some(records) = self.generations_mut(stage).get_mut(&hour) else { return };
        *records = records.saturating_sub(1);
        if *records == 0 {
            self.remove_generation(stage, hour);
        }
    }

    /// Returns the moment from which a stage's oldest generation is forgotten. Returns `None` if
    /// there is none, or if it must be kept.
    pub(super) fn end_of_oldest(
        &self,
        stage: Stage,
        retention: Retention,
        context: &LedgerContext,
    ) -> Option<u64> {
        self.end_of(self.oldest_hour(stage)?, stage, retention, context)
    }

    /// Returns whether a generation may be forgotten at `now`.
    pub(super) fn is_over(
        &self,
        hour: u64,
        stage: Stage,
        retention: Retention,
        now: UnixMs,
        context: &LedgerContext,
    ) -> bool {
        self.end_of(hour, stage, retention, context).is_some_and(|end| end <= now.0)
    }

    /// Returns the moment from which a generation is forgotten, unless it must be kept.
    fn end_of(
        &self,
        hour: u64,
        stage: Stage,
        retention: Retention,
        context: &LedgerContext,
    ) -> Option<u64> {
        if self.holds.unfinished.contains_key(&hour) {
            return None;
        }
        let end = retention.end_of(hour, stage);
        if stage == Stage::Sales && !context.retains_sales_alone {
            return self.end_of_last_sale(hour, end);
        }
        Some(end)
    }

    /// Before `Rule::SalesAreRetainedAlone`, a sale that must outlive `end` keeps its whole hour.
    fn end_of_last_sale(&self, hour: u64, end: u64) -> Option<u64> {
        if self.keeps_sales_of(hour) {
            return None;
        }
        let latest = self.holds.kept_until.range((hour, 0)..=(hour, u64::MAX)).next_back();
        let kept_until = latest.map_or(0, |((_, until), _)| *until);
        Some(end.max(kept_until))
    }

    /// Forgets up to `budget` records of generations that are over; returns how many.
    pub(super) fn forget_some(
        &mut self,
        retention: Retention,
        rule: Option<RetainRule>,
        budget: usize,
        context: &mut LedgerContext,
    ) -> usize {
        let now = context.settled();
        let mut done = 0_usize;
        for stage in [Stage::Receipts, Stage::Sales] {
            while done < budget {
                let Some(hour) = self.oldest_hour(stage) else { break };
                if !retention.retired && !self.is_over(hour, stage, retention, now, context) {
                    break;
                }
                let Some(at) = self.next_of(hour, stage) else {
                    // The generation is empty, regardless of its count.
                    self.remove_generation(stage, hour);
                    continue;
                };
                self.forget_or_compact(at, retention, rule, context);
                if let Some(records) = self.holds.slots.get_mut(at.slot) {
                    records.shrink_behind(at.sequence);
                }
                done = done.saturating_add(1);
            }
        }
        if retention.retired {
            done = done.saturating_add(self.forget_retained(budget.saturating_sub(done), context));
        }
        done
    }

    /// Finds the next record of a generation, by slot and sequence. Reads one record per slot and
    /// never rescans compacted sales.
    fn next_of(&mut self, hour: u64, stage: Stage) -> Option<RecordAddress> {
        let bucket = self.key;
        let holds = self.holds.allocated()?;
        let resume = &mut holds.forget_slot[stage as usize];
        for (slot, records) in holds.slots.iter_mut_from(*resume) {
            *resume = slot;
            let first = match stage {
                Stage::Receipts => records.first_receipt(),
                Stage::Sales => records.first_sale(),
            };
            if let Some((sequence, summary)) = first
                && summary.placed_at / HOUR_MS <= hour
            {
                return Some(RecordAddress { bucket, slot, sequence });
            }
        }
        None
    }

    /// Compacts a sold hold whose sale must be kept. Retains or forgets any other record.
    fn forget_or_compact(
        &mut self,
        at: RecordAddress,
        retention: Retention,
        rule: Option<RetainRule>,
        context: &mut LedgerContext,
    ) {
        let RecordAddress { slot, sequence, .. } = at;
        let Some(summary) = self.slot(slot).and_then(|records| records.summary(sequence)) else {
            return;
        };
        if summary.status.is_live() {
            self.sweep(slot, sequence, context);
        }
        let may_compact = !summary.compacted && !retention.retired;
        if may_compact && self.is_kept_as_sale(at, summary.status, retention) {
            let hour = summary.placed_at / HOUR_MS;
            self.update(slot, sequence, None, context, |it| it.compact(retention.keeps_returns));
            self.leave_generation(Stage::Receipts, hour);
            self.join_generation(Stage::Sales, hour);
        } else if let Some(rule) = rule
            && self.record(slot, sequence).is_some_and(|record| rule.covers(self, &record))
        {
            self.retain(slot, sequence, context);
        } else {
            if retention.counts_sales {
                self.count_leaving(slot, sequence, context);
            }
            self.forget(slot, sequence, context);
        }
    }

    /// Returns whether a record outlives its receipts. Decodes it only if `status` does not tell.
    fn is_kept_as_sale(
        &self,
        at: RecordAddress,
        status: RecordStatus,
        retention: Retention,
    ) -> bool {
        let is_returned = status == RecordStatus::Returned;
        if status == RecordStatus::Sold || (is_returned && retention.keeps_returns) {
            return true;
        }
        let Some(record) = self.record(at.slot, at.sequence) else { return false };
        if is_returned && retention.keeps_carts && record.may_have_sold_lines() {
            return true;
        }
        record.names_substitute() || (retention.keeps_returns && record.has_returned_units())
    }

    fn remove_generation(&mut self, stage: Stage, hour: u64) {
        self.generations_mut(stage).remove(&hour);
        self.holds.forget_slot[stage as usize] = 0;
    }

    fn oldest_hour(&self, stage: Stage) -> Option<u64> {
        match stage {
            Stage::Receipts => self.holds.generations.first_key().copied(),
            Stage::Sales => self.holds.sales.first_key().copied(),
        }
    }

    /// Returns the number of a stage's records by hour of placement.
    #[inline]
    fn generations_mut(&mut self, stage: Stage) -> &mut SmallMap<u64, u64> {
        match stage {
            Stage::Receipts => &mut self.holds.generations,
            Stage::Sales => &mut self.holds.sales,
        }
    }
}
